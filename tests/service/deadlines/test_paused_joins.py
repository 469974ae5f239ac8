"""Resuming a join reports nothing of its pause: no false absence, and no flood."""

import json

import pytest

from sardonyx import Document, Subscription
from sardonyx.errors import InvalidFieldError
from sardonyx.service.accounts import editing
from sardonyx.store import tables
from tests.service.deadlines.conftest import GRACE, SPENT, START, for_both_owners, on_both, order, payment, ship


@pytest.mark.combinations_in_soak
@for_both_owners
@pytest.mark.parametrize("restart", [None, "while paused", "after resuming"])
def test_a_resumed_join_starts_empty(rig, tenant, restart):
    def restart_if(moment):
        if restart == moment:
            rig.crash()
            rig.start()

    rig.start()
    rig.become(tenant)
    rig.subscribe()
    rig.subscribe(SPENT, "spent")
    rig.publish(order("answered"), order("unanswered"), payment("p1", 600, 1))
    assert "2 open deadlines are dropped" in str(editing.pause(rig.account, "watch").warnings)
    editing.pause(rig.account, "spent")
    rig.publish(ship("answered", 5), order("meanwhile", 6))
    restart_if("while paused")
    rig.idle(61 + GRACE)
    for name in ("watch", "spent"):
        assert "it was paused" in str(editing.resume(rig.account, name).warnings)
    restart_if("after resuming")
    rig.publish(order("later", 100), payment("p2", 600, 101))
    rig.idle(161 + GRACE)
    assert (rig.absent(), rig.told("spent")) == (["olater"], [])


def test_a_request_of_the_pause_that_arrives_after_it_is_uncertain(past):
    def dated(name, document):
        return Document(name, document.payload, document.stream, past.clock.now())

    past.start(broker={"joins": {"lateness": "30 s"}})
    past.subscribe()
    editing.pause(past.account, "watch")
    late = dated("late", order(1))
    past.idle(2)
    past.publish(dated("reply", ship(1, 0)))
    past.idle(2)
    editing.resume(past.account, "watch")
    past.idle(2)
    past.publish(late, dated("new", order(2)))
    past.idle(120 + GRACE)
    assert {each.document_id: each.details.is_uncertain for each in past.told()} == {"late": True, "new": False}


def test_a_name_and_an_endpoint_change_no_deadline(rig):
    rig.start()
    rig.subscribe()
    rig.publish(order(1))
    editing.rename(rig.account, "watch", "Unshipped orders")
    known = rig.account.subscription("watch")
    rig.account.register(known.subscription, display_name="Late orders")
    rig.idle(61 + GRACE)
    assert (rig.absent(), rig.account.subscription("watch").shown_name) == (["o1"], "Late orders")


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
        rig.publish(order(tenant, start := 0 if tenant else 1000), ship(tenant, start + 5), order(start, start + 6))
        rig.idle(67 + GRACE)
        assert rig.absent() == [f"o{start}"]
        editing.pause(rig.account, "watch")
        assert not load(clean=True, relay=True)
        with pytest.raises(InvalidFieldError, match="the paused join 'relay'; resume that join first"):
            editing.resume(rig.account, "watch")
        with pytest.raises(InvalidFieldError, match="the paused join 'relay'"):
            rig.subscribe(queries["watch"], "second")
        assert load(watch=False, relay=False) == {"watch", "relay"}
        assert not load(watch=False, relay=False, clean=False)
        assert not load(watch=True, relay=True, clean=True)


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
    for tenant, start in (("acme", 0), (None, 1000)):
        rig.become(tenant)
        rig.subscribe(clean, "clean")
        rig.subscribe("SELECT <sent>{$o}</sent> FROM shipped/sent[order->o] PUBLISH relayed", "relay")
        rig.subscribe("shop/order[id->a] NOT FOLLOWED BY{a = b, 1 min} relayed/sent[order->b]")
        rig.subscribe(clean, "successor")
        rig.account.unregister("clean")
        assert (letters(), doubts(start)) == ([], [])
        rig.account.unregister("successor")
        assert letters() == [("no_publisher", "watch")]
        rig.run(rig.service._maintenance._watch.look())
        told = [key.subject for key in rig.service.stages.publishing.conditions.all() if key.cause == "no_publisher"]
        assert rig.account.scope.prefix in told
        with rig.service.store.writing() as connection:  # it outlasts the window, and retention
            connection.execute(tables.dead_letter.update().values(refused_at=START))
        rig.run(rig.service.tidy())
        assert doubts(start + 200) == [("unpublished", "shipped")]
        rig.subscribe(clean, "clean")
        assert letters() == [("join_state", "watch")]
        edited = rig.account.register(Subscription("relay", "/sent", stream="shop"))
        assert any("no join publishes to the stream 'relayed'" in each for each in edited.warnings)
        assert ("no_publisher", "watch") in letters()
        rig.account.unregister("watch")
        assert letters() == [("join_state", "watch")]
        with rig.service.store.writing() as connection:
            connection.execute(tables.dead_letter.delete())
