"""A subscription gets documents in the order of their acknowledgement, and each delay takes its own time."""

import pytest
import sqlalchemy as sa

from sardonyx import Document
from sardonyx.relational import install
from sardonyx.store import tables
from tests.sql.test_embedded import insert
from tests.store.conftest import DAY, SOON, Start, Way

CROWD = [(f"crowd{number}", "/alert") for number in range(9)]


@pytest.fixture(autouse=True)
def small_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sardonyx.store.notifications.MANY", 8)


def received(way: Way, name: str = "z") -> str:
    return "".join(each.document_id for each in way.settle() if each.subscription_id == name)


def test_nothing_overtakes_a_large_fan_out(start: Start) -> None:
    way, other = start(), start(Way)
    way.register(*CROWD, ("z", "/*"), ("text", "for $u in /update return $u", "xquery"))
    way.publish(Document("1", "<alert/>"), Document("2", "<cancel/>"))
    way.publish(Document("3", "<cancel/>"))
    assert way.service.notifications() == []
    way.publish(Document("4", "<alert/>"), Document("5", "<update/>"), Document("6", "<alert/>"))
    other.publish(Document("7", "<cancel/>"))
    assert received(way) == "1234567"


def test_bulk_publishers_do_not_grow_the_queue(start: Start) -> None:
    way = start()
    way.register(*CROWD, ("z", "/*"))
    way.publish(Document("0", "<alert/>"))
    for names in ("abcde", "fghij", "klmno", "pqrst"):
        way.publish(*(Document(name, "<cancel/>") for name in names))
    assert len(way.column(tables.notification_batch.c.number)) <= 10
    assert received(way) == "0abcdefghijklmnopqrst"


@pytest.mark.parametrize("start", ["postgresql"], indirect=True)
def test_an_insert_in_sql_does_not_overtake(start: Start) -> None:
    way = start()
    way.register(*CROWD, ("z", "/*"))
    install(way.store)
    way.publish(Document("1", "<alert/>"))
    insert(way.store, [Document("2", "<cancel/>")])
    assert received(way) == "12"


@pytest.mark.parametrize("delay", [None, SOON])
def test_a_shortened_delay_keeps_the_order(start: Start, kind: type[Way], delay: object) -> None:
    way = start(kind)
    way.register(("z", "/a"), ("daily", "/a"), delay=DAY)
    way.register(("soon", "/b"), delay=SOON)
    way.publish(Document("1", "<a/>"))
    assert way.log() == []
    way.publish(Document("2", "<a/>"))
    way.register(("z", "/a"), delay=delay)
    way.publish(Document("3", "<a/>"))
    assert way.log() == ["1:z", "2:z", "3:z"]


def test_notifications_of_one_delay_arrive_together(start: Start, kind: type[Way]) -> None:
    way = start(kind)
    for name, delay in {"soon": SOON, "daily": DAY, "weekly": 7 * DAY}.items():
        way.register((name, "/a"), delay=delay)
    way.publish(Document("1", "<a/>"), Document("2", "<a/>"))
    assert way.log() == ["1:soon", "2:soon"]
    way.publish(Document("3", "<a/>"))
    with way.store.writing() as connection:
        oldest = sa.update(tables.held_notification).filter_by(document_id="1", subscription_id="daily")
        connection.execute(oldest.values(due_at=sa.func.current_timestamp()))
    assert (received(way, "daily"), received(way, "weekly")) == ("123", "")
