"""Registration validates and then writes."""

from collections.abc import Iterator
from unittest import mock

import pyarrow as pa
import pytest
import sqlalchemy as sa

from sardonyx.errors import InvalidFieldError
from sardonyx.store import Delivery, Store, subscriptions, tables
from sardonyx.store.incoming import Incoming
from sardonyx.subscriptions.tabular import SCHEMA, SubscriptionBatch
from tests.store.conftest import ServiceWay, Start

POINT = '{"type":"Point","coordinates":[9.2,47.6]}'


def add_endpoints(way: ServiceWay, *names: str) -> None:
    with way.store.writing() as connection:
        insert = sa.insert(tables.endpoint).values(url="http://127.0.0.1:9/", secret="", cursor=0)
        connection.execute(insert, [{"endpoint_id": name} for name in names])


def test_each_row_has_its_own_options(start: Start) -> None:
    way = start(streams={"alerts": {"profile": "cap"}})
    add_endpoints(way, "own", "default")
    way.register(("lost", "/former"))
    rows = {
        "full": {"endpoint": "own", "area": POINT, "delay_seconds": 60, "expect_every_seconds": 1.5},
        "plain": {"query": "//cap:info", "stream": "alerts"},
        "unbound": {"query": "//cap:info"},
        "lost": {"endpoint": "nobody"},
        "nowhere": {"area": "north"},
        "never": {"delay_seconds": float("nan")},
        "join": {"query": "//a->x JOIN{x = y, 1 h} //b->y", "language": "xscl", "delay_seconds": 1},
    }
    records = pa.array([{"id": name, "query": "/a", **row} for name, row in rows.items()])
    batch = SubscriptionBatch(pa.Table.from_struct_array(records), locate="rows:{}".format)
    report = way.service.register_many([SubscriptionBatch(SCHEMA.empty_table()), batch], Delivery("default"))
    assert report.registered == 2
    refused = {each.subscription_id: each.source for each in report.refused}
    assert refused == {name: f"rows:{row}" for row, name in enumerate(rows) if row >= 2}
    lost, full, plain = way.service.subscriptions()
    assert lost.subscription.query == "/former"
    assert (full.wishes, full.delay_seconds) == (Delivery("own", POINT, 1.5), 60)
    assert (plain.wishes, plain.delay_seconds) == (Delivery("default"), None)


def test_an_endpoint_goes_during_validation(start: Start) -> None:
    way = start()
    add_endpoints(way, "e")
    way.register(("a", "/former"))
    before = way.service.subscriptions(), way.store.version

    def rows() -> Iterator[tuple[str, str]]:
        yield "a", "/a"
        with way.store.writing() as connection:
            connection.execute(sa.delete(tables.endpoint))

    with pytest.raises(InvalidFieldError, match="no endpoint 'e'"):
        way.service.register_many(rows(), Delivery("e"))
    assert (way.service.subscriptions(), way.store.version) == before


def test_another_process_completes_a_cycle_during_validation(start: Start) -> None:
    way = start()
    way.register(("two", "/former"))
    one, two = (f"{read}//a->x JOIN{{x = y, 1 h}} {read}//b->y PUBLISH {write}" for read, write in ("ST", "TS"))

    def rows() -> Iterator[tuple[str, str, str]]:
        yield "two", two, "xscl"
        way.store.register_many([("one", one, "xscl")])

    assert [each.kind for each in way.service.register_many(rows()).refused] == ["cycle"]
    assert way.column(tables.subscription.c.query) == ["/former", one]
    assert way.column(tables.unregistered.c.subscription_id) == []


def test_a_failed_change_leaves_no_row_for_the_next(store: Store) -> None:
    def fail(_connection: sa.Connection) -> None:
        raise OSError("the disk is full")

    store.register_many({"kept": "/a"})
    with mock.patch.object(Incoming, "write", side_effect=OSError), pytest.raises(OSError):
        store.register_many({"failed": "/b"})
    with pytest.raises(OSError, match="full"):
        subscriptions.unregister(store, ["kept"], fail)
    assert subscriptions.unregister(store, ["absent"]) == ["absent"]
    store.register_many({"next": "/c"})
    with store.reading() as connection:
        assert set(connection.scalars(sa.select(tables.subscription.c.subscription_id))) == {"kept", "next"}
