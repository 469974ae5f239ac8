"""On PostgreSQL, join state goes from one service to the next through the database."""

import asyncio

import pytest

from sardonyx import Document, Subscription
from tests.service.conftest import make
from tests.service.orders import SHIPPED, order, ship
from tests.service.tenants.conftest import Site
from tests.support.databases import sql


@pytest.fixture
def serve(database, tmp_path):
    """A function that publishes documents in a folder's service, and closes it; returns who was notified of each."""

    def run(folder, *documents, claims=True):
        service = make(tmp_path / folder, store=database)
        if claims:
            service.claim()
        service.register(Subscription("shipped", SHIPPED, "xscl"))
        told = [asyncio.run(service.publish(each)).subscriptions for each in documents]
        asyncio.run(service.close())
        return told

    return run


def test_state_outlives_the_retention_of_its_documents(database, serve):
    serve("first", order("o1", "A"))
    sql(database, "DELETE FROM document")
    assert serve("second", ship("s1", "A")) == [("shipped",)]


def test_a_state_file_moves_into_the_database(database, serve, tmp_path):
    """A service without a claim writes the file that earlier releases wrote."""
    serve("first", order("o1", "A"), order("o2", "B"), claims=False)
    sql(database, "DELETE FROM document WHERE document_id = 'o1'")
    assert sql(database, "SELECT 1 FROM sardonyx_join_snapshot") == []
    serve("first")
    assert list((tmp_path / "first" / "data" / "joins").iterdir()) == []
    assert serve("second", ship("s1", "A")) == [("shipped",)]


@pytest.mark.parametrize("claims", [False, True])
def test_a_service_that_was_opened_earlier_does_not_spoil_it(database, serve, tmp_path, claims):
    serve("first")
    early = make(tmp_path / "early", store=database)
    serve("first", order("o1", "A"))
    if claims:
        early.claim()
    asyncio.run(early.close())
    assert serve("second", ship("s1", "A")) == [("shipped",)]


def test_a_script_beside_the_service_leaves_the_snapshots_of_tenants(database, tmp_path):
    site = Site(tmp_path / "active", database)
    with site.running:
        operator = site.start()
        site.tenant("acme").subscribe("shipped", SHIPPED, language="xscl")
        operator.publish("shop", "o1", order("o1", "A").payload)
        script = make(tmp_path / "script", store=database)
        operator.publish("shop", "o2", order("o2", "B").payload)
        asyncio.run(script.close())
        successor = make(tmp_path / "successor", store=database)
        published = asyncio.run(successor.publish(Document("s2", ship("s2", "B").payload, "shop")))
        asyncio.run(successor.close())
    assert published.subscriptions == ("@acme:shipped",)


def test_a_snapshot_that_is_ahead_of_the_documents_is_dropped(database, serve, caplog):
    serve("first", order("o1", "A"), order("o2", "B"))
    sql(database, "DELETE FROM document WHERE number = 2", "SELECT setval('document_number_seq', 1)")
    assert serve("second", ship("s1", "A"), ship("s2", "B")) == [("shipped",), ()]
    assert "its snapshot is newer" in caplog.text


def test_a_damaged_snapshot_is_replaced_by_replay(database, serve, caplog):
    serve("first", order("o1", "A"))
    sql(database, "UPDATE sardonyx_join_snapshot SET content = substr(content, 1, 30)")
    assert serve("second", ship("s1", "A")) == [("shipped",)]
    assert "the snapshot in the database" in caplog.text


def test_it_is_written_when_it_has_changed_and_goes_with_the_last_join(database, tmp_path):
    def saved():
        asyncio.run(service.tidy())
        return sql(database, "SELECT xmin::text FROM sardonyx_join_snapshot")

    service = make(tmp_path, store=database)
    service.claim()
    service.register(Subscription("shipped", SHIPPED, "xscl"))
    empty = saved()
    asyncio.run(service.publish(order("o1", "A")))
    assert empty != saved() == saved()
    service.unregister("shipped")
    assert sql(database, "SELECT 1 FROM sardonyx_join_snapshot") == []
    asyncio.run(service.close())
