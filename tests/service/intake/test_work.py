"""The work of publishing, in statements and connections; and the short way of single documents through the server."""

import asyncio

import pytest
import sqlalchemy as sa

from sardonyx import Document, Subscription
from sardonyx.store import publishing
from sardonyx.store.db import engines
from tests.service.conftest import listening, make
from tests.service.tenants.conftest import JOIN, Site


def test_a_single_document_takes_five_statements_and_no_new_connection(tmp_path, monkeypatch):
    service, statements, checkouts, execute = make(tmp_path), [], [], engines.execute
    service.register(Subscription("all", "/a"))
    asyncio.run(service.publish(Document("first", "<a/>", "s")))

    def note(connection, statement, *parameters):
        statements.append(statement.split()[0])
        return execute(connection, statement, *parameters)

    with monkeypatch.context() as counting:
        counting.setattr(engines, "execute", note)
        sa.event.listen(service.store.engine, "checkout", lambda *given: checkouts.append(given))
        sa.event.listen(service.store.engine, "before_cursor_execute", lambda *given: statements.append(given[2]))
        assert asyncio.run(service.publish(Document("second", "<a/>", "s"))).subscriptions == ("all",)
    assert (statements, checkouts) == (["BEGIN", "INSERT", "SELECT", "INSERT", "COMMIT"], [])
    asyncio.run(service.close())
    assert not (tmp_path / "data" / "sardonyx.db-wal").exists()  # the last connection removes it


@pytest.mark.parametrize(("copies", "writes"), [(1, [40]), (300, [7, 7, 7, 7, 7, 5])])  # 7 results exceed 2 MiB
def test_with_tenants_matches_are_written_when_their_results_are_large(tmp_path, monkeypatch, copies, writes):
    site, written, let_wait = Site(tmp_path, None), [], publishing.let_wait

    def note(connection, numbers, *others):
        written.append(len(numbers))
        let_wait(connection, numbers, *others)

    with site.running:
        operator, acme = site.start(), site.tenant("acme")
        acme.subscribe("copies", f"<r>{'{/*}' * copies}</r>", language="xquery")
        acme.subscribe("join", JOIN, language="xscl")
        monkeypatch.setattr(publishing, "let_wait", note)
        kinds = 20 * ["order"] + 20 * ["ship"]
        payloads = {f"d{n}": f"<{kind}><sku>{n % 20}</sku>{'x' * 1000}</{kind}>" for n, kind in enumerate(kinds)}
        answers = operator.publish_many("shop", payloads)
        assert written == writes
        assert [each["notifications"] for each in answers] == 20 * [1] + 20 * [2]
        assert acme.told("join") == list(payloads)[20:]


def test_the_short_way_checks_keys_scopes_streams_and_sizes(tmp_path):
    async def run():
        async with listening(make(tmp_path, broker={"limits": {"document_bytes": 100}})) as client:

            async def key(**fields):
                async with client.post("/v1/keys", json={"name": "k", **fields}, raise_for_status=True) as response:
                    return {"Authorization": f"Bearer {(await response.json())['key']}"}

            async def put(path, headers=None, payload="<a/>"):
                async with client.put(f"/v1/streams/{path}", data=payload, headers=headers) as response:
                    return response.status

            await (await client.put("/v1/tenants/acme", json={"streams": ["own"], "publish_streams": ["own"]})).read()
            reader, tenant = await key(scopes=["read"], tenant=None), await key(scopes=["publish"], tenant="acme")
            assert await put("s/documents/1", {"Authorization": "Bearer wrong"}) == 401
            assert await put("s/documents/1", {"Authorization": "Bearer wrong", "Accept": "text/html"}) == 401
            assert await put("s/documents/1", reader) == 403
            assert await put("s/documents/1", tenant) == 403
            assert await put("s/documents/1", payload=f"<a>{'x' * 100}</a>") == 413
            assert [await put(f"own/documents/{n}", tenant) for n in range(6)] == 6 * [200]  # more than its turns
            async with client.get("/metrics") as response:
                assert 'sardonyx_documents_total{outcome="accepted",stream="other"} 6.0' in await response.text()

    asyncio.run(run())
