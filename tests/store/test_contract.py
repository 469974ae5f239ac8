"""What holds for `Store`, `Service` and delayed matching alike."""

import pytest
import sqlalchemy as sa

from sardonyx import Document
from sardonyx.store import tables
from tests.store.conftest import ServiceWay, Way


def test_each_document_notifies_once_and_in_order(way: Way) -> None:
    way.register(("all", "/a"), ("part", "for $b in /a/b return $b", "xquery"), ("none", "/c"))
    first = Document("2", "<a><b/></a>", "s")
    way.publish(first, first, Document("1", "<a>" * 1500 + "</a>" * 1500), Document("2", "<a/>", "t"))
    way.publish(first, Document("1", "<c/>"))
    assert way.log() == ["2:all", "2:part", "1:all", "2:all"]
    assert way.column(tables.notification.c.result) == [None, "<b/>", None, None]
    assert way.letters() == ["document_differs"]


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
    assert ("bad:all" in way.log()) == isinstance(way, ServiceWay)
    assert ("document_differs" in way.letters()) != isinstance(way, ServiceWay)


def test_a_failed_transaction_leaves_nothing(way: Way) -> None:
    def fail(_connection: object, _cursor: object, statement: str, *_: object) -> None:
        if "INSERT INTO notification" in statement or "INSERT INTO waiting_document" in statement:
            raise OSError("the disk is full")

    way.register(("all", "/a"))
    sa.event.listen(way.store.engine, "after_cursor_execute", fail)
    with pytest.raises(OSError, match="the disk is full"):
        way.publish(Document("1", "<a/>"))
    sa.event.remove(way.store.engine, "after_cursor_execute", fail)
    assert way.column(tables.document.c.document_id) == way.log() == []
    way.publish(Document("1", "<a/>"))
    assert way.log() == ["1:all"]
