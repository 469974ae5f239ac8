"""What holds for `Store`, `Service` and delayed matching alike."""

import sqlite3
from datetime import datetime
from typing import Any
from unittest.mock import patch

import pytest

from sardonyx import Document
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.store import Store, tables
from sardonyx.store.documents import write_documents
from sardonyx.store.waiting import let_wait
from tests.store.conftest import ServiceWay, Start, Way
from tests.support import modern


def test_each_document_notifies_once_and_in_order(way: Way) -> None:
    way.register(("all", "/a"), ("part", "for $b in /a/b return $b", "xquery"), ("none", "/c"))
    first = Document("2", "<a><b/></a>", "s")
    way.publish(first, first, Document("1", "<a>" * 1500 + "</a>" * 1500), Document("2", "<a/>", "t"))
    way.publish(first, Document("1", "<c/>"))
    revised = [] if isinstance(way, ServiceWay) else [f"1#{fingerprint('<c/>')}:none"]
    assert way.log() == ["2:all", "2:part", "1:all", "2:all", *revised]
    assert way.column(tables.notification.c.result) == [None, "<b/>", None, None] + [None] * len(revised)
    # Only the service refuses other content under a stated id. A store keeps it as a revision.
    assert way.letters() == ["document_differs"] * isinstance(way, ServiceWay)


def test_a_document_meets_the_subscriptions_of_its_time(way: Way) -> None:
    way.register(("removed", "/a"), ("replaced", "/a"))
    way.publish(Document("1", "<a/>"))
    way.unregister("removed")
    way.register(("replaced", "/b"), ("new", "/a"))
    way.publish(Document("2", "<a/>"), Document("3", "<b/>"))
    assert sorted(way.log()) == ["1:removed", "1:replaced", "2:new", "3:replaced"]


def test_bad_input_stops_nothing_else(way: Way) -> None:
    way.register(("all", "/a"), ("sum", "for $a in /a return 1 + $a", "xquery"))
    way.publish(Document("bad", "<a"), Document("\0", "<a/>"), Document("1", "<a>x</a>"), Document("2", "<a>2</a>"))
    assert way.log() == ["1:all", "2:all", "2:sum"]
    assert sorted(way.letters()) == ["dynamic_error", "invalid_field", "not_well_formed"]
    way.publish(Document("bad", "<a>3</a>"))
    # Only the service keeps the id of a malformed document free for its repair.
    name = "bad" if isinstance(way, ServiceWay) else f"bad#{fingerprint('<a>3</a>')}"
    assert way.log()[3:] == [f"{name}:all", f"{name}:sum"]


def test_a_failed_transaction_leaves_nothing(way: Way) -> None:
    def fail(*arguments: Any) -> None:
        let_wait(*arguments)  # the last step
        raise OSError("the disk is full")

    way.register(("all", "/a"))
    with patch("sardonyx.store.publishing.let_wait", fail), pytest.raises(OSError, match="the disk is full"):
        way.publish(Document("1", "<a/>"))
    assert way.column(tables.document.c.document_id) == way.log() == []
    way.publish(Document("1", "<a/>"))
    assert way.log() == ["1:all"]


def test_timestamps_are_stored_alike_alone_and_in_bulk(start: Start) -> None:
    way, moment = start(), datetime.fromisoformat("2026-05-01T12:00:00.000001+02:00")
    for names in ("1", "23"):
        way.publish(*(Document(name, "<a/>", timestamp=moment) for name in names))
    assert way.column(tables.document.c.timestamp) == [moment] * 3


@pytest.mark.parametrize("start", ["postgresql"], indirect=True)
def test_the_service_retries_when_the_connection_is_lost_in_the_transaction(start: Start) -> None:
    way, calls = start(), list[object]()

    def cut_off(connection: Any, documents: Any) -> Any:
        calls.append(documents)
        if len(calls) == 1:
            process = connection.connection.driver_connection.info.backend_pid
            with way.store.reading() as other:
                other.exec_driver_sql(f"SELECT pg_terminate_backend({process}, 60000)")
        return write_documents(connection, documents)

    way.register(("all", "/a"))
    with patch("sardonyx.store.publishing.write_documents", cut_off):
        way.publish(Document("1", "<a/>"))
    assert (len(calls), way.log()) == (2, ["1:all"])


def test_modern_filters_and_the_arrival_that_is_stored(way: Way) -> None:
    way.register(*modern.FILTERS)
    way.publish(*modern.DOCUMENTS)
    pairs = zip(modern.DOCUMENTS, modern.EXPECTED, strict=True)
    assert sorted(way.log()) == [f"{document.document_id}:{name}" for document, names in pairs for name in names]
    assert way.column(tables.document.c.received_at) == [document.arrival for document in modern.DOCUMENTS]


def test_now_is_when_a_document_was_received(way: Way) -> None:
    way.register(modern.NOW)
    way.publish(Document("1", modern.SENT, timestamp=modern.NOON))
    (told,), (received,) = way.settle(), way.column(tables.document.c.received_at)
    assert datetime.fromisoformat(told.result[5:-6]) == received > modern.NOON


def test_a_connection_that_outlives_its_store_is_closed_when_it_is_returned(tmp_path) -> None:
    store = Store(tmp_path / "store.db")
    with store.reading() as connection:
        driver = connection.connection.driver_connection
        store.close()
    with pytest.raises(sqlite3.ProgrammingError, match="closed"):
        driver.execute("SELECT 1")
