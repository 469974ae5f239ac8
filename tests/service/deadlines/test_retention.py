"""Retention spares the documents within the window of a join, and whatever an undelivered alarm needs."""

import shutil
from dataclasses import replace
from datetime import timedelta

import pytest

from sardonyx import Document, Subscription
from sardonyx.joins.engine import Pause
from sardonyx.model import to_microseconds
from sardonyx.service.accounts import editing, endpoints
from sardonyx.store import Delivery, completeness, tables
from sardonyx.store.joins import join_advances
from sardonyx.store.joins.open_deadlines import open_since_us
from sardonyx.store.migrations import former_retention
from sardonyx.store.service.maintenance import window_quotas
from tests.service.conftest import stop_jobs
from tests.service.deadlines.conftest import GRACE, UNSHIPPED, for_both_owners, on_both, order, ship
from tests.support.databases import sql

LIMITED = {name: {"keep_days": 30} for name in ("shop", "depot")}
LOOK_BACKS = {
    "preceded": "shop/order[id->a] NOT PRECEDED BY{a = b, 60 d} depot/ship[order->b]",
    "around": UNSHIPPED.replace("1 min", "-60 d TO 40 d"),
}


def within(window):
    return UNSHIPPED.replace("1 min", window)


def backdate(rig, column):
    """The store dates registrations and notifications by the machine's clock."""
    with rig.service.store.writing() as connection:
        connection.execute(column.table.update().values({column: rig.clock.now()}))


def publish(rig, *documents):
    rig.publish(*(replace(document, timestamp=None, arrival=rig.clock.now()) for document in documents))


def wait(rig, days):
    """Let days pass, and run retention."""
    rig.clock.move(timedelta(days=days))
    rig.run(rig.service.tidy())


def stored(rig):
    return sorted(row.document_id for row in rig.service.documents() if row.stream != "notices")


def conditions(rig):
    known = rig.service.stages.publishing.conditions.all()
    return sorted((key.kind, key.stream, key.cause) for key in known if key.kind.startswith(("retention", "subscr")))


def reported(rig):
    """The requests of the alarms, after a document has shown the time."""
    publish(rig, Document(f"tick {rig.clock.now()}", "<tick/>", "shop"), ship(rig.clock.now().timestamp(), 0))
    rig.idle(3 * GRACE)
    return [(row.document_id, row.details.uncertainty) for row in rig.told()]


def paused_endpoint(rig):
    rig.run(endpoints.put(rig.account, "desk", "http://127.0.0.1:9/"))
    rig.run(endpoints.pause(rig.account, "desk"))
    return Delivery(endpoint="desk")


@pytest.fixture
def rig(rig, monkeypatch):
    """A year ago. Jumps of the clock count as downtime, after which deadlines would wait for publishers' retries."""
    stop_jobs(monkeypatch, "retention")
    rig.settings = {"publisher_retry_seconds": 0}
    rig.clock.move(timedelta(days=-365))
    return rig


@on_both
@for_both_owners
def test_open_orders_outlast_keep_days_and_an_edit(rig, tenant):
    rig.start(streams=LIMITED | {"other": {"keep_days": 30}})
    rig.become(tenant)
    rig.subscribe(within("60 d"))
    backdate(rig, tables.subscription.c.changed_at)
    publish(rig, order(1), order(2), ship(1, 0), Document("x", "<x/>", "other"))
    wait(rig, 31)
    assert stored(rig) == ["o1", "o2", "s1"]
    holder = f"join '{rig.account.scope.prefix}watch'"
    assert conditions(rig) == [("retention-held", stream, holder) for stream in ("depot", "shop")]
    rig.subscribe(within("50 d"))
    wait(rig, 40)  # the deadline is overdue, but has not fired
    assert stored(rig) == ["o1", "o2", "s1"]
    assert reported(rig) == [("o2", None)]
    wait(rig, 52)
    assert (stored(rig), conditions(rig)) == ([], [])


@for_both_owners
def test_the_window_of_a_paused_join_counts_from_its_pause(rig, tenant):
    rig.start(streams=LIMITED)
    rig.become(tenant)
    publish(rig, order("old"))
    wait(rig, 20)
    rig.subscribe(within("10 d"))
    backdate(rig, tables.subscription.c.changed_at)
    publish(rig, order(1), order(2))
    editing.pause(rig.account, "watch")
    publish(rig, ship(1, 0))
    rig.stop()
    rig.start()
    wait(rig, 100)
    assert stored(rig) == ["o1", "o2", "s1"]
    editing.resume(rig.account, "watch")
    assert reported(rig) == [("o2", None)]
    assert "subscription-rebuilt" not in str(conditions(rig))


@pytest.mark.parametrize("has_traffic", [False, True])
def test_a_pause_keeps_the_requests_whose_deadlines_an_outage_holds(rig, has_traffic):
    rig.start(streams=LIMITED, publisher_retry_seconds=60 * has_traffic)
    rig.subscribe(within("10 d"))
    backdate(rig, tables.subscription.c.changed_at)
    publish(rig, order(1))
    rig.idle(1)
    wait(rig, 35)
    if has_traffic:
        publish(rig, ship(2, 0))
    editing.pause(rig.account, "watch")
    wait(rig, 0)
    assert "o1" in stored(rig)
    editing.resume(rig.account, "watch")
    rig.idle(90)
    assert [name for name, _ in reported(rig)] == ["o1"]


def test_deadlines_are_open_since_the_last_frontier_of_a_source_that_fails(rig):
    store = rig.start().store
    publish(rig, order(1))
    now = rig.clock.now()
    reads = [[("depot", 5)], [("depot", 7), ("other", 1)], [("depot", None), ("other", 1)], []]
    pauses = [Pause([], [], [], read, documents_follow=False) for read in reads]
    logged = [join_advances.Advance("", 0, [], 0, now + timedelta(hours=n), 0, each) for n, each in enumerate(pauses)]
    with store.writing() as connection:
        join_advances.write(connection, [*logged, join_advances.Advance("", 0, [], 0, now + timedelta(days=1))], None)
    found = [open_since_us(store, "", ["shop", "depot"], 1, advance) for advance in (1, 3, 5)]
    assert found == [5, 7, to_microseconds(now)]


@on_both
def test_the_joins_of_a_tenant_keep_no_more_than_its_quota(rig, monkeypatch):
    """Two documents fit."""
    monkeypatch.setattr(window_quotas, "_RUN_BYTES", 1)
    rig.start(streams=LIMITED)
    rig.become("acme", backlog_bytes=700)
    rig.subscribe()
    editing.pause(rig.account, "watch")
    for document in (order(1), ship(2, 0), order(3), order(4)):
        publish(rig, document)
        rig.clock.move(timedelta(days=1))
    wait(rig, 27.5)
    assert stored(rig) == ["o1", "o3", "o4", "s2"]
    assert "subscription-rebuilt" not in str(conditions(rig))
    for _ in range(2):
        wait(rig, 5)
        assert stored(rig) == ["o3", "o4"]
        known = rig.service.stages.publishing.conditions.of("@acme:watch", "")
        assert [(key.kind, loss.events) for key, loss in known.items()] == [("subscription-rebuilt", 1)]


def test_a_lost_snapshot_keeps_the_overdue_alarms_also_of_a_chain(rig):
    rig.start(streams=LIMITED | {"other": {"keep_days": 1}})
    rig.subscribe("shop/order[id->a] FOLLOWED BY{a = b, 10 d} shop/order[id->b] PUBLISH again", "publisher")
    rig.subscribe("again//id->a NOT FOLLOWED BY{a = b, 1 d} depot/ship[order->b]", "chained")
    rig.subscribe(within("10 d"))
    backdate(rig, tables.subscription.c.changed_at)
    publish(rig, order(1))
    publish(rig, replace(order(1), document_id="o1 again"), Document("x", "<x/>", "other"))
    wait(rig, 35)
    rig.stop()
    shutil.rmtree(rig.folder / "data" / "joins")
    rig.start()
    assert sorted(name for name, _ in reported(rig)) == ["o1", "o1 again"]
    assert rig.told("chained")


def test_a_join_that_holds_documents_through_a_large_ahead_is_named(rig):
    rig.start(streams=LIMITED, broker={"joins": {"ahead_by_stream": {"shop": timedelta(days=60)}}})
    rig.subscribe()
    publish(rig, ship(1, 0))
    wait(rig, 35)
    assert (stored(rig), conditions(rig)) == (["s1"], [("retention-held", "depot", "join 'watch'")])


@pytest.mark.parametrize(
    ("queries", "kept"),
    [
        (["shop/order[id->a] FOLLOWED BY{a = b, INF} depot/ship[order->b]"], []),
        (["shop/order[id->a] FOLLOWED BY{a = b, 40 d} shop/paid[order->b]"], ["o1"]),
        (["/order[id->a] FOLLOWED BY{a = b, 40 d} /paid[order->b]"], ["o1", "s1"]),
        (
            [
                "shop/order[id->a] FOLLOWED BY{a = b, 20 d} shop/paid[order->b] PUBLISH paid",
                "paid//id->a FOLLOWED BY{a = b, 20 d} paid//order->b",
            ],
            ["o1"],
        ),
    ],
    ids=["infinite", "one stream", "all streams", "chain"],
)
def test_a_finite_window_holds_the_streams_that_its_join_depends_on(rig, queries, kept):
    rig.start(streams=LIMITED)
    for number, query in enumerate(queries):
        rig.subscribe(query, f"join {number}")
    publish(rig, order(1), ship(1, 0))
    wait(rig, 35)
    assert stored(rig) == kept


@pytest.mark.parametrize("cause", ["edit", "pause", "lost snapshot"])
def test_an_order_that_only_an_endpoint_holds_gives_no_false_alarm_in_a_replay(rig, cause):
    rig.start(streams=LIMITED)
    rig.account.register(Subscription("orders", "/order"), paused_endpoint(rig))
    rig.subscribe()
    backdate(rig, tables.subscription.c.changed_at)
    publish(rig, order(1), ship(1, 0))
    wait(rig, 31)
    assert stored(rig) == ["o1"]
    assert conditions(rig) == [("retention-held", "shop", "endpoint 'desk'")]
    if cause == "edit":
        rig.subscribe(within("2 min"))
    elif cause == "pause":
        editing.pause(rig.account, "watch")
        editing.resume(rig.account, "watch")
    else:
        rig.stop()
        shutil.rmtree(rig.folder / "data" / "joins")
        rig.start()
    assert reported(rig) == []
    assert conditions(rig) == [("retention-held", "shop", "endpoint 'desk'")]


@on_both
def test_an_undelivered_alarm_keeps_its_request(rig):
    rig.start(streams=LIMITED)
    rig.subscribe(wishes=paused_endpoint(rig))
    rig.subscribe(name="polled")
    publish(rig, order(1))
    rig.idle(60 + 3 * GRACE)
    assert rig.absent() == rig.absent("polled") == ["o1"]
    backdate(rig, tables.notification.c.notified_at)
    wait(rig, 40)
    assert (stored(rig), rig.absent(), rig.absent("polled")) == (["o1"], ["o1"], [])
    rig.account.unregister("watch")
    rig.run(endpoints.remove(rig.account, "desk", discard=True))
    wait(rig, 0)
    assert (stored(rig), rig.absent()) == ([], [])


def test_a_stream_that_a_former_release_has_deleted_from_is_known_to_be_incomplete(rig):
    rig.start()
    publish(rig, order(1))
    rig.clock.move(timedelta(days=50))
    publish(rig, order(2), Document("x", "<x/>", "undeclared"))
    rig.stop()
    former = ("DELETE FROM document WHERE number = 1", "INSERT INTO sardonyx_retention (stream) VALUES ('')")
    sql(rig.folder / "data" / "sardonyx.db", *former)
    store = rig.start(streams={"shop": {}, "depot": {"keep_days": None}}).store
    assert completeness.complete_since(store, None) == {"shop": rig.clock.now() - timedelta(days=30)}
    assert conditions(rig) == [("retention-off", "shop", "")]
    assert not former_retention.is_unrecorded(store)


@pytest.mark.parametrize("cause", ["pause", "edit", "lost snapshot"])
def test_a_reply_that_the_quota_has_deleted_gives_no_false_alarm(rig, monkeypatch, cause):
    """Two replies fit, and all requests stay."""
    monkeypatch.setattr(window_quotas, "_RUN_BYTES", 1)
    rig.start(streams={"shop": {}, "depot": {"keep_days": 30}})
    rig.become("acme", backlog_bytes=700)
    rig.subscribe(within("60 d"))
    backdate(rig, tables.subscription.c.changed_at)
    if cause == "pause":
        editing.pause(rig.account, "watch")
    for number in range(1, 5):
        publish(rig, order(number), ship(number, 0))
        rig.clock.move(timedelta(days=1))
    publish(rig, order(5))
    wait(rig, 35)
    assert stored(rig) == ["o1", "o2", "o3", "o4", "o5", "s3", "s4"]
    if cause == "pause":
        editing.resume(rig.account, "watch")
    elif cause == "edit":
        rig.subscribe(within("59 d"))
    else:
        rig.stop()
        sql(rig.folder / "data" / "sardonyx.db", "DELETE FROM sardonyx_join_snapshot")
        rig.start()
    rig.idle(1)
    rig.clock.move(timedelta(days=30))
    assert [name for name, _ in reported(rig)] == ["o5"]


@pytest.mark.parametrize("cause", ["pause", "edit", "lost snapshot"])
@pytest.mark.parametrize("join", LOOK_BACKS)
def test_an_earlier_partner_that_the_quota_has_deleted_gives_no_certain_alarm(rig, monkeypatch, join, cause):
    """Only the last two of four earlier partners fit. The windows begin after the join's first document."""
    monkeypatch.setattr(window_quotas, "_RUN_BYTES", 1)
    rig.start(streams={"shop": {}, "depot": {"keep_days": 30}})
    rig.become("acme", backlog_bytes=700)
    rig.subscribe(LOOK_BACKS[join])
    backdate(rig, tables.subscription.c.changed_at)
    publish(rig, order(0))
    rig.clock.move(timedelta(days=15))
    for number in range(1, 5):
        publish(rig, ship(number, 0))
        rig.clock.move(timedelta(days=1))
    if cause == "pause":
        editing.pause(rig.account, "watch")
    wait(rig, 35)
    assert [name for name in stored(rig) if name in ("s1", "s2", "s3", "s4")] == ["s3", "s4"]
    if cause == "pause":
        editing.resume(rig.account, "watch")
    elif cause == "edit":
        rig.subscribe(LOOK_BACKS[join].replace("60 d", "59 d"))
    else:
        rig.stop()
        sql(rig.folder / "data" / "sardonyx.db", "DELETE FROM sardonyx_join_snapshot")
        rig.start()
    rig.idle(1)
    rig.clock.move(timedelta(days=10))
    publish(rig, order(1), order(4), order(5))
    rig.clock.move(timedelta(days=41))
    assert [each for each in reported(rig) if each[0] != "o0"] == [("o1", "before_start"), ("o5", "before_start")]
