"""A feed of alerts that is published whole, again and again."""

import asyncio

from sardonyx import Document, Subscription
from sardonyx.publishing import references
from tests.service.conftest import make
from tests.support.formats import NEAR, alert, edxl, refer


def test_a_snapshot_does_not_parse_the_earlier_ones_again(tmp_path, monkeypatch):
    parsed, read = [], references._read_contents
    monkeypatch.setattr(references, "_read_contents", lambda *given: parsed.append(given[2]) or read(*given))
    alerts = [alert(f"a{n}", NEAR) for n in range(3)]
    updates = [alert(f"u{n}", NEAR, kind="Update", references=refer(f"a{n}")) for n in range(3)]

    async def run():
        service = make(tmp_path, streams={"s": {"profile": "cap", "unwrap": False}})
        service.register(Subscription("first", "//*[local-name() = 'identifier'] = 'new0'", stream="s"))
        for number in range(6):
            parsed.clear()
            snapshot = edxl(*alerts, *updates, alert(f"new{number}", NEAR))
            assert (await service.publish(Document(f"v{number}", snapshot, "s"))).subscriptions == ("first",)
            assert len(parsed) == 1
        await service.close()

    asyncio.run(run())
