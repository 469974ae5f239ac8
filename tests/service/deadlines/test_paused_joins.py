"""A paused join keeps its open requests. When it is resumed, it reports these, and nothing else of its pause."""

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from sardonyx import Document, Subscription
from sardonyx.errors import InvalidFieldError
from sardonyx.service.accounts import editing
from sardonyx.store import tables
from tests.service.deadlines.conftest import (
    GRACE,
    SPENT,
    START,
    UNSHIPPED,
    for_both_owners,
    on_both,
    order,
    payment,
    ship,
    without_lateness,
)
from tests.service.deadlines.inputs import Feed, send, start
from tests.support.migrated import BACK_TO_0031


def undated(document):
    return replace(document, timestamp=None)


def backdate(past):
    """Give new documents and subscriptions the simulated time. The store has noted the time of the machine."""
    now = past.clock.now()
    with past.service.store.writing() as connection:
        for column in (tables.document.c.received_at, tables.subscription.c.changed_at):
            connection.execute(column.table.update().where(column > now + timedelta(days=1)).values({column: now}))


@without_lateness
@pytest.mark.combinations_in_soak
@on_both
@for_both_owners
@pytest.mark.parametrize("restart", [None, "while paused", "after resuming"])
def test_a_resumed_join_reports_what_has_gone_unanswered_once(rig, tenant, restart):
    def restart_if(moment):
        if restart == moment:
            rig.crash()
            rig.start()

    rig.start()
    rig.become(tenant)
    rig.subscribe()
    rig.subscribe(SPENT, "spent")
    rig.publish(order("reported", 0), order("answered", 70), order("unanswered", 70), payment("p1", 600, 71))
    assert editing.pause(rig.account, "watch").warnings == editing.pause(rig.account, "spent").warnings == ()
    rig.publish(ship("answered", 75), order("meanwhile", 76), order("open", 190), payment("p2", 600, 191))
    restart_if("while paused")
    rig.idle(GRACE)
    assert rig.absent() == ["oreported"]
    assert editing.resume(rig.account, "watch").warnings == ()
    assert "UTC notify nobody" in str(editing.resume(rig.account, "spent").warnings)
    restart_if("after resuming")
    rig.idle(2 * GRACE)
    assert (rig.absent(), rig.told("spent")) == (["oreported", "ounanswered", "omeanwhile"], [])
    editing.pause(rig.account, "watch")
    editing.resume(rig.account, "watch")
    rig.publish(payment("p3", -1000, 220), payment("p4", 900, 221))
    rig.idle(60 + GRACE)
    assert rig.absent() == ["oreported", "ounanswered", "omeanwhile", "oopen"]
    assert [told.details.total for told in rig.told("spent")] == ["1100"]
    assert restart or not any(told.details.is_uncertain for told in rig.told())


@for_both_owners
@pytest.mark.parametrize("how", ["pause", "put", "edit"])
def test_time_passes_in_a_pause_without_documents_and_a_late_reply_does_not_count(past, tenant, how):
    def register(query=UNSHIPPED, **status):
        past.account.register(Subscription("watch", query, "xscl"), **status)

    def publish(*documents):
        past.publish(*map(undated, documents))
        backdate(past)

    past.start()
    past.become(tenant)
    register()
    publish(order("late"), order("never"))
    editing.pause(past.account, "watch") if how == "pause" else register(paused=True)
    past.idle(100)
    publish(ship("late", 0), order("due"))
    past.idle(30)
    publish(order("open"))
    past.idle(45)
    query = UNSHIPPED.replace("1 min", "61 s") if how == "edit" else UNSHIPPED
    register(query)
    register(query, paused=False)
    past.idle(0)
    assert past.absent() == ["olate", "onever", "odue"]
    past.idle(36)
    assert past.absent() == ["olate", "onever", "odue", "oopen"]


@pytest.mark.parametrize("outage", ["downtime", "failing source"])
@pytest.mark.parametrize("is_paused", [False, True])
def test_a_late_reply_counts_only_within_an_outage_whether_or_not_the_join_is_paused(past, outage, is_paused):
    def arrive(document):
        depot.poll(replace(undated(document), arrival=past.clock.now()))
        backdate(past)

    start(past, depot := Feed(past, "depot"))
    past.subscribe()
    depot.poll()
    send(past, order("late"))
    backdate(past)
    if is_paused:
        editing.pause(past.account, "watch")
    past.idle(100, depot.poll)
    arrive(ship("late", 0))
    send(past, order("delayed"), order("never"))
    backdate(past)
    past.idle(9, depot.poll)
    if outage == "downtime":
        past.stop()
        past.clock.move(timedelta(seconds=120))
        start(past, depot)
    else:
        depot.is_up = False
        past.idle(120, depot.poll)
        depot.is_up = True
    arrive(ship("delayed", 0))
    past.idle(200, depot.poll)
    if is_paused:
        editing.resume(past.account, "watch")
    past.idle(27, depot.poll)
    assert past.absent() == ["olate", "onever"]


def test_downtime_in_a_pause_counts_once(past):
    past.start(publisher_retry_seconds=1)
    past.subscribe(UNSHIPPED.replace("1 min", "10 min"))
    past.subscribe("other/a[id->a] NOT FOLLOWED BY{a = b, 1 d} other/b[id->b]", "keeps the clock")
    past.publish(undated(order(1)), Document("a", "<a><id>1</id></a>", "other"))
    editing.pause(past.account, "watch")
    past.idle(9)
    past.stop()
    past.clock.move(timedelta(seconds=400))
    past.start()
    past.idle(9)
    editing.resume(past.account, "watch")
    past.idle(170)
    assert past.absent() == []
    past.idle(27)
    assert past.absent() == ["o1"]


@without_lateness
def test_a_request_is_not_reported_again_after_a_pause_that_outlasts_its_notification(rig):
    rig.start()
    rig.subscribe()
    rig.publish(order(1))
    rig.idle(61 + GRACE)
    editing.pause(rig.account, "watch")
    with rig.service.store.writing() as connection:
        assert connection.execute(tables.notification.delete()).rowcount == 1
        connection.execute(tables.join_advance.update().values(calls=0))  # as if it were among many later ones
    editing.resume(rig.account, "watch")
    rig.idle(2 * GRACE)
    assert rig.absent() == []


@without_lateness
def test_pairs_and_look_backs_of_a_pause_notify_nobody(rig):
    queries = {
        "pairs": "shop/order[id->a] FOLLOWED BY{a = b, 1 min} depot/ship[order->b]",
        "unordered": "depot/ship[order->b] NOT PRECEDED BY{b = a, 1 min} shop/order[id->a]",
    }
    rig.start()
    for name, query in queries.items():
        rig.subscribe(query, name)
        editing.pause(rig.account, name)
    rig.publish(order(0, 0), order(1, 100), order(2, 101), ship(1, 102), ship(3, 103))
    for name in queries:
        editing.resume(rig.account, name)
    rig.publish(ship(2, 110), ship(4, 111))
    rig.idle(2 * GRACE)
    assert (rig.absent("pairs"), rig.absent("unordered")) == (["s2"], ["s4"])


def test_a_join_that_was_created_paused_starts_empty(past):
    def dated(name, document):
        return Document(name, document.payload, document.stream, past.clock.now())

    past.start(broker={"joins": {"lateness": "30 s"}})
    past.account.register(Subscription("watch", UNSHIPPED, "xscl"), paused=True)
    late = dated("late", order(1))
    past.idle(2)
    past.publish(dated("reply", ship(1, 0)), dated("meanwhile", order(3)))
    past.idle(2)
    assert "the join starts empty" in str(editing.resume(past.account, "watch").warnings)
    past.idle(2)
    past.publish(late, dated("new", order(2)))
    past.idle(120 + GRACE)
    assert {each.document_id: each.details.is_uncertain for each in past.told()} == {"late": True, "new": False}


def test_absences_are_uncertain_if_only_wanted_documents_were_stored_in_the_pause(past, monkeypatch):
    past.start()
    monkeypatch.setattr(past.service.stages.joins._rebuilds, "_selective_streams", lambda: ["depot"])
    past.subscribe()
    past.publish(undated(order(1)))
    backdate(past)
    editing.pause(past.account, "watch")
    past.idle(200)
    editing.resume(past.account, "watch")
    past.idle(0)
    assert [told.details.uncertainty for told in past.told()] == ["before_start"]
    assert "subscription-rebuilt" in [key.kind for key in past.service.stages.publishing.conditions.all()]


@without_lateness
def test_a_name_and_an_endpoint_change_no_deadline(rig):
    rig.start()
    rig.subscribe()
    rig.publish(order(1))
    editing.rename(rig.account, "watch", "Unshipped orders")
    known = rig.account.subscription("watch")
    rig.account.register(known.subscription, display_name="Late orders")
    rig.idle(61 + GRACE)
    assert (rig.absent(), rig.account.subscription("watch").shown_name) == (["o1"], "Late orders")


@without_lateness
@on_both
def test_no_join_runs_while_the_join_that_feeds_it_is_paused(rig, tmp_path):
    def load(**paused):
        rows = [{"id": name, "query": queries[name], "language": "xscl", "paused": paused[name]} for name in paused]
        (tmp_path / "joins.jsonl").write_text("\n".join(map(json.dumps, rows)))
        return {each.subscription_id for each in rig.account.register_many(tmp_path / "joins.jsonl").refused}

    queries = {
        "clean": "SELECT <sent>{$o}</sent> FROM depot/ship[order->o] PUBLISH shipped",
        "relay": "SELECT <sent>{$o}</sent> FROM shipped/sent[order->o] PUBLISH relayed",
        "watch": "shop/order[id->a] NOT FOLLOWED BY{a = b, 1 min} relayed/sent[order->b]",
    }
    rig.start()
    for tenant in ("acme", None):  # the tenant's paused joins are nothing to the operator's
        rig.become(tenant)
        for name, query in queries.items():
            rig.subscribe(query, name)
        with pytest.raises(InvalidFieldError, match="the join 'watch' reads its stream 'relayed'"):
            editing.pause(rig.account, "relay")
        assert load(clean=True, relay=True) == {"clean", "relay"}
        rig.publish(order(tenant, first := 0 if tenant else 1000), ship(tenant, first + 5), order(first, first + 6))
        rig.idle(67 + GRACE)
        assert rig.absent() == [f"o{first}"]
        editing.pause(rig.account, "watch")
        assert not load(clean=True, relay=True)
        with pytest.raises(InvalidFieldError, match="the paused join 'relay'; resume that join first"):
            editing.resume(rig.account, "watch")
        with pytest.raises(InvalidFieldError, match="the paused join 'relay'"):
            rig.subscribe(queries["watch"], "second")
        assert load(watch=False, relay=False) == {"watch", "relay"}
        assert not load(watch=False, relay=False, clean=False)
        assert not load(watch=True, relay=True, clean=True)


@without_lateness
@on_both
def test_an_absence_is_uncertain_while_no_join_publishes_to_its_stream(rig):
    def letters():
        return [(each.kind, each.subscription_id) for each in rig.account.dead_letters()]

    def doubts(seconds):
        rig.publish(order(seconds, seconds))
        rig.idle(67 + GRACE)
        assert rig.absent()[-1] == f"o{seconds}"
        return [(each.cause, each.stream) for each in rig.told()[-1].details.outages]

    clean = "SELECT <sent>{$o}</sent> FROM depot/ship[order->o] PUBLISH shipped"
    rig.start()
    for tenant, first in (("acme", 0), (None, 1000)):
        rig.become(tenant)
        rig.subscribe(clean, "clean")
        rig.subscribe("SELECT <sent>{$o}</sent> FROM shipped/sent[order->o] PUBLISH relayed", "relay")
        rig.subscribe("shop/order[id->a] NOT FOLLOWED BY{a = b, 1 min} relayed/sent[order->b]")
        rig.subscribe(clean, "successor")
        rig.account.unregister("clean")
        assert (letters(), doubts(first)) == ([], [])
        rig.account.unregister("successor")
        assert letters() == [("no_publisher", "watch")]
        rig.run(rig.service._maintenance._watch.look())
        told = [key.subject for key in rig.service.stages.publishing.conditions.all() if key.cause == "no_publisher"]
        assert rig.account.scope.prefix in told
        with rig.service.store.writing() as connection:  # it outlasts the window, and retention
            connection.execute(tables.dead_letter.update().values(refused_at=START))
        rig.run(rig.service.tidy())
        assert doubts(first + 200) == [("unpublished", "shipped")]
        rig.subscribe(clean, "clean")
        assert letters() == [("join_state", "watch")]
        edited = rig.account.register(Subscription("relay", "/sent", stream="shop"))
        assert any("no join publishes to the stream 'relayed'" in each for each in edited.warnings)
        assert ("no_publisher", "watch") in letters()
        rig.account.unregister("watch")
        assert letters() == [("join_state", "watch")]
        with rig.service.store.writing() as connection:
            connection.execute(tables.dead_letter.delete())


@without_lateness
@on_both
def test_the_migration_records_the_requests_that_were_reported_before_it(rig):
    def reported():
        with rig.service.store.reading() as connection:
            return connection.execute(tables.reported_request.select().order_by("subscription", "document")).all()

    rig.start()
    for tenant in ("acme", None):
        rig.become(tenant)
        rig.subscribe()
    rig.subscribe(SPENT, "spent")
    rig.publish(order(1), order(2), ship(2, 1), order(3, 2), payment("p", 2000, 3))
    rig.idle(63 + GRACE)
    expected = reported()
    assert (len(expected), len(rig.told("spent"))) == (4, 1)
    with rig.service.store.writing() as connection:
        for statement in BACK_TO_0031:
            connection.exec_driver_sql(statement)
        for table in (tables.reported_request, tables.included_sample):
            table.drop(connection)
        for column in ("paused_us", "paused_document", "paused_advance"):
            connection.exec_driver_sql(f"ALTER TABLE sardonyx_join_rebuild DROP COLUMN {column}")
        connection.exec_driver_sql("UPDATE sardonyx_version SET version_num = '0030'")
    rig.crash()
    rig.start()
    assert reported() == expected


def test_a_pause_that_exceeds_the_state_gives_a_dead_letter(rig):
    rig.start(broker={"joins": {"state_bytes": 100_000}})
    rig.subscribe()
    editing.pause(rig.account, "watch")
    rig.publish(*(order(number, 100 * number) for number in range(2000)))
    editing.resume(rig.account, "watch")
    while rig.service.stages.joins.rebuild():
        pass
    assert ("join_state", "watch") in [(letter.kind, letter.subscription_id) for letter in rig.account.dead_letters()]


def test_downtime_after_a_deadline_in_a_pause_leaves_the_absence_certain(past):
    past.start(publisher_retry_seconds=1)
    past.subscribe()
    past.subscribe("other/a[id->a] NOT FOLLOWED BY{a = b, 1 d} other/b[id->b]", "keeps the clock")
    past.publish(undated(order(1)), Document("a", "<a><id>1</id></a>", "other"))
    backdate(past)
    editing.pause(past.account, "watch")
    past.idle(100)
    past.stop()
    past.clock.move(timedelta(seconds=400))
    past.start()
    past.idle(9)
    editing.resume(past.account, "watch")
    past.idle(27)
    assert [(told.document_id, told.details.outages) for told in past.told()] == [("o1", ())]
