"""Deadlines fire without documents, once, and are written like any other notification."""

import json
import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest
import sqlalchemy as sa

from sardonyx import Broker, Document, Subscription
from sardonyx.service.joins.engines import deadlines
from sardonyx.service.operations.backup import backup, restore
from sardonyx.store import Delivery, Store, notifications
from tests.service.deadlines.conftest import (
    GRACE,
    SPENT,
    UNSHIPPED,
    Rig,
    at,
    for_both_owners,
    on_both,
    order,
    payment,
    ship,
    without_lateness,
)
from tests.support.expired import expire


def execute(rig, statement):
    with rig.service.store.writing() as connection:
        result = connection.execute(sa.text(statement))
        return result.all() if result.returns_rows else None


@without_lateness
@on_both
@for_both_owners
def test_an_absence_fires_after_its_window_and_the_grace(rig, tenant):
    rig.start()
    rig.become(tenant)
    rig.subscribe()
    first, *_ = rig.publish(order(1), order(2), ship(2, 5))
    rig.idle(55 + GRACE)
    assert (rig.absent(), rig.account.deadlines().open) == ([], 1)
    rig.idle(1)
    (told,) = rig.told()
    assert (told.document_id, told.document, told.stream) == ("o1", first.number, "shop")
    assert (told.details.kind, told.details.due, told.details.outages) == ("absence", at(60), ())
    assert told.details.summary == "No ship followed order 1 within 1 minute"
    assert rig.account.deadlines().open == 0
    broker = Broker()
    broker.register(rig.account.scope.stored("watch"), UNSHIPPED, language="xscl")
    broker.publish(order(1))
    assert [each.notification_id for each in broker.advance(at(61)).notifications] == [told.notification_id]
    assert b"sardonyx_notifications_total 1.0" in rig.service.metrics.text()


@without_lateness
@for_both_owners
def test_a_total_and_what_it_publishes(rig, tenant):
    rig.start(streams={"shop": {"keep_days": 30}})
    rig.become(tenant)
    rig.subscribe(f"{SPENT} PUBLISH spent")
    rig.account.register(Subscription("large", "/result[total > 1100]", stream="spent"))
    rig.publish(payment("p1", 1000, 0), payment("p2", "200.50", 1))
    rig.idle(GRACE + 1)
    (total,), (large,) = rig.told(), rig.told("large")
    assert (total.document_id, total.details.key, total.details.total) == ("p2", {"c": "4711"}, "1200.50")
    assert total.details.summary == "Sum of amount for card 4711 is 1200.50 within 10 minutes (more than 1000)"
    assert (large.stream, large.payload.decode()) == ("spent", total.result)
    rig.clock.move(timedelta(days=31))
    rig.run(rig.service.tidy())
    assert execute(rig, "SELECT * FROM sardonyx_derived_document") == rig.told("large") == []


@for_both_owners
def test_next_waits_for_the_watermark_and_keeps_its_order(rig, tenant):
    rig.start(broker={"joins": {"lateness": "20 s"}})
    rig.become(tenant)
    rig.subscribe("shop/train[@id->a][@at->p] NEXT{a = b WHERE p != q, 1 h} shop/train[@id->b][@at->q]")
    trains = [Document(f"t{n}", f"<train id='7' at='{n}'/>", "shop", at(30 * n)) for n in range(5)]
    rig.publish(*trains[:2])
    rig.publish(*trains[2:])
    assert rig.absent() == ["t1", "t2", "t3"]
    rig.idle(21 + GRACE)
    assert [(each.document_id, each.document) for each in rig.told()] == [(f"t{n}", n + 1) for n in range(1, 5)]


@pytest.mark.parametrize("rule", [None, "with_stream"])
@pytest.mark.parametrize("lateness", ["0 s", "5 s"])
def test_a_next_pair_has_the_id_of_the_library_and_no_second_after_a_crash(rig, rule, lateness):
    query = "shop/train[@id->a] NEXT{a = b, 1 h} shop/train[@id->b]"
    trains = [Document(f"t{n}", f"<train id='{n // 2}'/>", "shop", at(30 * n)) for n in range(3)]
    (broker := Broker(lateness=0)).register("watch", query, language="xscl")
    (expected,) = [each.notification_id for each in broker.publish_many(trains)]
    rig.start(broker={"notification_ids": rule, "joins": {"lateness": lateness}})
    rig.subscribe(query)
    for _ in range(2):
        for each in trains:
            rig.publish(each)
        rig.idle(6 + GRACE)
        assert [each.notification_id for each in rig.told()] == [expected]
        rig.crash()
        rig.start()


def test_an_idle_service_with_nothing_due_logs_no_advance(rig):
    rig.start()
    rig.subscribe(UNSHIPPED.replace("1 min", "2 d"))
    statements = []
    sa.event.listen(rig.service.store.engine, "before_cursor_execute", lambda *given: statements.append(given[2]))
    rig.idle(130)
    assert not [each for each in statements if each.startswith(("INSERT", "UPDATE", "DELETE"))]
    rig.publish(order(1))
    rig.idle(130)
    assert sum(each.startswith("INSERT INTO sardonyx_uptime") for each in statements) == 3
    assert execute(rig, "SELECT * FROM sardonyx_join_advance WHERE calls > 0 OR document > 0") == []


@without_lateness
def test_the_deadline_of_a_tenant_fires_while_only_other_streams_are_busy(rig):
    rig.start()
    rig.become("acme")
    rig.subscribe()
    rig.publish(order(1))
    names = iter(range(100))
    rig.idle(61 + GRACE, lambda: rig.publish(Document(str(next(names)), "<order><id>9</id></order>", "other")))
    assert rig.absent() == ["o1"]


@without_lateness
def test_a_document_fires_the_deadlines_of_its_streams_without_taking_their_place(rig):
    rig.start()
    rig.subscribe()
    (first,) = rig.publish(order(1))
    rig.publish(Document("x", "<private/>", "other", at(100)))
    assert rig.told() == []
    (namesake,) = rig.publish(Document("o1", "<private/>", "depot", at(100)))
    assert namesake.subscriptions == ()
    assert [(each.document, each.stream) for each in rig.told()] == [(first.number, "shop")]


@without_lateness
def test_the_derived_stream_of_a_tenant_does_not_lead_to_a_document_of_the_operator(rig):
    rig.start()
    rig.become("acme")
    rig.subscribe("SELECT <order><id>1</id></order> FROM shop/order[id->a] PUBLISH private", "copy")
    rig.subscribe(UNSHIPPED.replace("shop/", "private/"))
    rig.publish(order(1))
    rig.publish(Document(rig.told("copy")[0].notification_id, "<secret/>", "private"))
    rig.idle(61 + GRACE)
    (told,) = rig.told()
    assert (told.document, told.stream) == (None, "private")
    assert b"secret" not in (told.payload or b"")


@without_lateness
@on_both
def test_a_notification_outlives_its_document(rig):
    rig.start()
    rig.subscribe()
    rig.publish(order(1), order(2, 40))
    rig.idle(21 + GRACE)
    for name in ("o1", "o2"):
        expire(rig.service.store, "shop", name)
    rig.run(rig.service.tidy())
    assert rig.service.documents() == []
    rig.crash()
    rig.start()
    rig.idle(60)
    assert [(each.document_id, each.document, each.stream) for each in rig.told()] == [
        ("o1", None, "shop"),
        ("o2", None, "shop"),
    ]
    assert rig.service.ends()[0] == 0


@without_lateness
def test_an_absence_keeps_to_the_area_of_its_subscription(rig):
    rig.start(streams={"alerts": {"profile": "cap"}})
    query = "alerts/cap:alert[cap:identifier->a] NOT FOLLOWED BY{a = b, 1 min} depot/ship[order->b]"
    square = {"type": "Polygon", "coordinates": [[[9, 47], [10, 47], [10, 48], [9, 48], [9, 47]]]}
    rig.account.register(Subscription("watch", query, "xscl", stream="alerts"), Delivery(area=json.dumps(square)))
    alert = "<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>{}</identifier><info><area><circle>{} 5"
    for name, centre in (("here", "47.5,9.5"), ("far", "10,10")):
        rig.publish(Document(name, alert.format(name, centre) + "</circle></area></info></alert>", "alerts", at(0)))
    rig.idle(61 + GRACE)
    assert rig.absent() == ["here"]


def test_a_pair_keeps_to_the_area_if_its_last_block_came_first(rig):
    rig.start(streams={"alerts": {"profile": "cap"}})
    query = "depot/ship[order->b] JOIN{a = b, 1 min} alerts/cap:alert[cap:identifier->a]"
    square = {"type": "Polygon", "coordinates": [[[9, 47], [10, 47], [10, 48], [9, 48], [9, 47]]]}
    rig.account.register(Subscription("watch", query, "xscl", stream="alerts"), Delivery(area=json.dumps(square)))
    alert = "<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>{}</identifier><info><area><circle>{} 5"
    for name, centre in (("here", "47.5,9.5"), ("far", "10,10")):
        rig.publish(Document(name, alert.format(name, centre) + "</circle></area></info></alert>", "alerts", at(0)))
        rig.publish(Document(f"ship-{name}", f"<ship><order>{name}</order></ship>", "depot", at(0)))
    assert [notification.document_id for notification in rig.service.notifications()] == ["here"]


def lose_snapshots(rig):
    execute(rig, "DELETE FROM sardonyx_join_snapshot")
    rig.crash()
    for path in (rig.folder / "data" / "joins").glob("*"):
        path.unlink()


@without_lateness
@pytest.mark.combinations_in_soak
@on_both
@for_both_owners
@pytest.mark.parametrize("end", [Rig.stop, Rig.crash, lose_snapshots])
def test_after_a_restart_nothing_fires_again_or_early(rig, tenant, end):
    """The second order lies behind the advance, which must not be applied to it in the replay."""
    rig.start()
    rig.become(tenant)
    rig.subscribe()
    rig.publish(order(1))
    rig.idle(90 + GRACE)
    rig.publish(order(2, 1))
    end(rig)
    rig.start()
    assert (rig.absent(), rig.account.deadlines().open) == (["o1"], 1)
    rig.idle(61 + GRACE)
    assert rig.absent() == ["o1", "o2"]


@without_lateness
@for_both_owners
def test_an_advance_that_cannot_be_written_is_repeated(rig, tenant, monkeypatch):
    rig.start()
    rig.become(tenant)
    rig.subscribe()
    rig.publish(order(1))
    with monkeypatch.context() as patch:
        patch.setattr(notifications, "append", lambda *_: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            rig.idle(61 + GRACE)
    assert rig.absent() == []
    rig.idle(20)
    assert rig.absent() == ["o1"]


@without_lateness
def test_a_restored_backup_fires_what_it_lacks_under_the_same_id(rig, tmp_path):
    settings = rig.start().settings
    rig.subscribe()
    rig.publish(order(1), order(2, 30))
    rig.idle(31 + GRACE)
    backup(settings, tmp_path / "copy.db")
    rig.idle(30)
    ids = [each.notification_id for each in rig.told()]
    rig.stop()
    for path in settings.data.glob("sardonyx.db*"):
        path.unlink()
    restore(settings, tmp_path / "copy.db")
    rig.start()
    assert rig.absent() == ["o1"]
    rig.idle(60)
    assert [each.notification_id for each in rig.told()] == ids


@without_lateness
@for_both_owners
@pytest.mark.parametrize("by_document", [False, True])
def test_many_deadlines_fire_in_steps(rig, tenant, by_document, monkeypatch):
    monkeypatch.setattr(deadlines, "_STEP_NOTIFICATIONS", 5)
    monkeypatch.setattr(deadlines, "_TURN_SIZE", 1200)
    monkeypatch.setattr(deadlines, "_MAX_NOTIFICATIONS", 10)
    rig.start()
    rig.become(tenant)
    rig.subscribe()
    rig.publish(*map(order, range(95)))
    rig.publish(Document("broken", "<order>", "shop", at(100)))
    assert rig.absent() == []
    if by_document:
        rig.publish(ship(0, 1), Document("x", "<a/>", "other", at(2)), order("late", 100), ship(1, 101))
    else:
        rig.publish(ship(0, 1))
        rig.idle(61 + GRACE)
    assert len(execute(rig, "SELECT * FROM sardonyx_join_advance WHERE calls = 2")) >= 8
    rig.crash()
    rig.start()
    rig.idle(1)
    assert sorted(rig.absent()) == sorted(f"o{number}" for number in range(1, 95))


@without_lateness
def test_a_tenant_pays_for_what_its_deadlines_fire(rig):
    rig.start()
    rig.become("acme", notification_bytes_per_day=1000)
    rig.subscribe()
    rig.publish(*map(order, range(3)))
    rig.idle(61 + GRACE)
    letters = [(each.kind, each.document_id) for each in rig.account.dead_letters()]
    assert len(rig.absent()) == 2
    assert sorted(letters + [("quota", name) for name in rig.absent()]) == [("quota", f"o{n}") for n in range(3)]


def test_a_store_writes_what_a_broker_fires(tmp_path):
    with Store(tmp_path / "store.db") as store:
        store.register_many([("watch", UNSHIPPED, "xscl")])
        broker = store.broker()
        store.publish([order(1), order(2, 70)], broker)
        assert len(store.advance(at(200), broker)) == 2
        found = [(each.document_id, each.kind, each.due) for _, each in store.notifications()]
    assert found == [("o1", "absence", at(60)), ("o2", "absence", at(130))]
    with closing(sqlite3.connect(tmp_path / "store.db")) as database:
        assert database.execute("SELECT document FROM notification").fetchall() == [(None,), (None,)]


@without_lateness
def test_another_stream_that_runs_ahead_empties_no_window_of_a_total(rig):
    rig.start()
    rig.subscribe("shop/payment[card->c][amount->v] GROUP{c, 10 min} HAVING avg(v) > 100")
    rig.subscribe("depot/ship[order->b] GROUP{b, 1 min} HAVING count() > 1", "other")
    for second, amount in enumerate((10, 150, 10, 150)):
        rig.publish(payment(f"p{second}", amount, second))
        rig.publish(ship(second, 86_400 + second))
    rig.idle(GRACE + 5)
    assert (rig.told(), rig.service.dead_letters()) == ([], [])
