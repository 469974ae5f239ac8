"""Retention in a store of release 30c70b4, in which a declared stream kept its documents for 30 days by default."""

import json
from datetime import timedelta
from pathlib import Path
from xml.etree.ElementTree import fromstring

import pytest

from sardonyx.store import completeness
from sardonyx.store.migrations import former_retention
from tests.releases.archives import extract
from tests.releases.writers import backlogs
from tests.support.databases import empty_database, sql

FIXTURE = Path(__file__).with_name("fixtures") / "30c70b4" / "backlogs"


@pytest.mark.parametrize("kind", ["sqlite", "postgresql"])
def test_an_endpoint_that_was_paused_for_40_days_gets_everything(kind, tmp_path, request, monkeypatch):
    """With `keep_days: 30` in all streams but one, which a notice names. The notifications have their issued ids."""
    settings_of = backlogs.settings_of

    def with_limits(*arguments, **options):
        settings = settings_of(*arguments, **options)
        declared = {"letters": settings.streams["shop"], **settings.streams}
        streams = {name: stream.model_copy(update={"keep_days": 30}) for name, stream in declared.items()}
        return settings.model_copy(update={"streams": streams | {"roads": declared["roads"]}})

    monkeypatch.setattr(backlogs, "settings_of", with_limits)
    extract(FIXTURE / f"{kind}.tar.xz", tmp_path)
    url = empty_database(request.getfixturevalue("server")) if kind == "postgresql" else None
    recorded = json.loads((FIXTURE / f"{kind}.json").read_text())
    owed = [row for row in recorded["delivered"] if row[0] == "/desk" and row[1:] in recorded["notifications stored"]]
    with backlogs.resumed(tmp_path, url) as (session, site):
        service = session.service
        call = session.client.portal.call
        call(service.clock.move, timedelta(days=40))
        call(service.tidy)
        assert set(completeness.complete_since(service.store, None)) >= {"memos", "news"}, "delivered documents go"
        call(service.report_conditions)
        notices = [fromstring(service.document(row.number).payload) for row in service.documents(stream="notices")]
        assert [notice.get("stream") for notice in notices if notice.get("kind") == "retention-off"] == ["roads"]
        assert not former_retention.is_unrecorded(service.store)

        session.operator.ok("POST", "/v1/endpoints/desk/resume", {})
        session.wait_for_mail()
        assert len(owed) > 10
        assert sorted(row for row in site.received if row[0] == "/desk" and row[2] != "notices") == owed
        assert sql(url or tmp_path / "data/sardonyx.db", "SELECT count(gap_up_to) FROM endpoint") == [(0,)]
        call(service.tidy)
        assert service.documents(stream="memos") == []
