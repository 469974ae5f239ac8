"""A new join that looks back starts from the stored documents, and joins that came one by one share a state."""

import json
import random
from dataclasses import replace
from datetime import timedelta
from unittest.mock import Mock

import pytest

from sardonyx import Document, Subscription
from sardonyx.service.accounts import editing
from sardonyx.store import Store, suspension
from tests.service.deadlines.conftest import (
    GRACE,
    SPENT,
    UNSHIPPED,
    at,
    for_both_owners,
    order,
    payment,
    ship,
)
from tests.service.deadlines.inputs import send
from tests.service.tenants.conftest import site as site
from tests.support.expired import expire

UNORDERED = "depot/ship[order->b] NOT PRECEDED BY{b = a, 7 d} shop/order[id->a]"
PREPAID = UNSHIPPED.replace("1 min", "-1 h TO 1 min")
WAIT = 60 + 2 * GRACE
"""The default `lateness`, and enough for `grace`."""


def join(query=UNORDERED, name="watch"):
    return Subscription(name, query, "xscl")


def engine_of(rig):
    return rig.service.stages.joins._deadlines.engine(rig.account.scope.prefix)


def finish_replays(rig):
    while rig.service.stages.joins.rebuild():
        pass


@pytest.mark.parametrize(
    ("way", "tenant"),
    [
        ("register", None),
        ("register", "acme"),
        ("import", "acme"),
        ("store", None),
        ("edit", None),
        ("created paused", None),
        ("suspended", "acme"),
    ],
)
def test_a_new_look_back_reports_only_what_the_store_does_not_refute(past, way, tenant):
    past.start()
    past.become(tenant)
    send(past, *map(order, range(10)), ship("old", 0))
    if way == "register":
        past.account.register(join())
    elif way == "import":
        past.account.register_many([join()])
    elif way == "store":
        past.stop()
        with Store(past.folder / "data" / "sardonyx.db") as store:
            store.register_many([join()])
        past.start()
    elif way == "edit":
        past.subscribe(UNSHIPPED.replace("NOT ", ""))
        past.subscribe(UNORDERED)
    else:
        past.account.register(join(), paused=way == "created paused")
        if way == "suspended":
            with past.service.store.writing() as connection:
                suspension.suspend(connection, {"@acme:watch": "it costs too much"}, past.clock.now(), None)
            past.service.stages.publishing.refresh()
        assert "notify nobody" in str(editing.resume(past.account, "watch").warnings)
    past.idle(9)
    send(past, *(ship(number, 0) for number in range(11)))
    past.idle(WAIT)
    assert past.absent() == ["s10"]
    assert not past.told()[0].details.outages


def test_the_api_and_the_console_replay_unless_they_are_told_not_to(site):
    user = site.start()
    user.publish("depot", "s1", ship(1, 0).payload)
    fields = {"query": PREPAID, "language": "xscl"}
    as_json = {"Content-Type": "application/json"}
    for name, option in (("default", ""), ("empty", "?replay=false")):
        user.ok("PUT", f"/v1/subscriptions/put-{name}{option}", fields)
        user.ok("POST", f"/v1/subscriptions{option}", json.dumps([{"id": f"import-{name}", **fields}]), headers=as_json)
    form = {**fields, "subscription_id": "console"}
    user.ask("POST", "/try", data=form | {"do": "save"})
    user.ask("POST", "/try", data=form | {"do": "save", "subscription_id": "declined", "replay": ""})
    while site.service.is_rebuilding():
        site.service.stages.joins.rebuild()
    user.publish("shop", "o1", order(1).payload)
    names = ["put-default", "import-default", "console", "put-empty", "import-empty", "declined"]
    assert [site.service.pending(name).open for name in names] == [0, 0, 0, 1, 1, 1]


def test_earlier_documents_count_for_new_results_but_notify_nobody(rig):
    queries = {
        "either order": "shop/order[id->a] JOIN{a = b, 1 h} depot/ship[order->b]",
        "ordered": UNORDERED.replace("NOT ", ""),
        "spent": SPENT,
        "small": SPENT.replace("sum(v) > 1000", "max(v) < 500"),
        "followed": UNSHIPPED.replace("NOT ", ""),
        "unshipped": UNSHIPPED,
        "quiet": "shop/payment[card->c] QUIET{c, 1 h}",
    }
    rig.start()
    rig.publish(order(1, 0), ship(1, 1), order(2, 2), order(3, 3), payment("p1", 900, 4))
    for name, query in queries.items():
        rig.subscribe(query, name)
    rig.publish(ship(2, 10), payment("p2", 200, 11))
    rig.idle(60 + WAIT)
    assert {name: rig.absent(name) for name in queries} == {
        "either order": ["s2"],
        "ordered": ["o2"],
        "spent": ["p2"],
        "small": [],
        "followed": [],
        "unshipped": [],
        "quiet": ["p2"],
    }


def test_a_rebuilt_state_follows_a_registration_without_compiling_its_joins(rig):
    rig.start()
    rig.publish(order(0, 0))
    rig.account.register_many([join(name=f"imported {number}") for number in range(30)])
    finish_replays(rig)
    state = engine_of(rig).rebuilt[0]
    index = Mock(wraps=engine_of(rig).index)
    state.follow(index)
    assert (len(state.joins), index.join_meaning.call_count, index.join_outline.call_count) == (30, 0, 1)


def test_a_request_that_became_overdue_after_the_last_document_is_no_news(past):
    past.start()
    send(past, order("overdue"))
    past.clock.move(timedelta(seconds=50))
    send(past, order("open"))
    past.clock.move(timedelta(seconds=20))
    past.subscribe(PREPAID)
    past.idle(WAIT)
    assert past.absent() == ["oopen"]


def test_joins_that_wait_for_one_replay_each_notify_from_their_registration_on(rig, stepwise):
    rig.start()
    rig.publish(order(0, 0))
    for number in range(3):
        rig.subscribe(UNORDERED, f"unordered {number}")
        rig.subscribe(UNORDERED.replace("NOT ", ""), f"ordered {number}")
        rig.publish(ship(f"x{number}", 1 + number), replace(ship(0, 1 + number), document_id=f"s{number}"))
    finish_replays(rig)
    assert len(engine_of(rig).rebuilt) == 1
    rig.idle(WAIT)
    for number in range(3):
        assert rig.absent(f"unordered {number}") == [f"sx{later}" for later in range(number, 3)]
        assert rig.absent(f"ordered {number}") == ["o0"] * (3 - number)


@for_both_owners
def test_look_backs_that_came_one_by_one_cost_no_more_than_an_import(rig, tenant):
    def work():
        engines = [engine_of(rig), *(state.engine for state in engine_of(rig).rebuilt)]
        return sum(engine.stats()["join_documents"] for engine in engines)

    def cost(seconds):
        rig.idle(WAIT)
        before = work()
        rig.publish(order(seconds, seconds))
        return work() - before, len(engine_of(rig).rebuilt)

    joins = [join(UNORDERED.replace("7 d", f"{30 + number} min"), f"watch {number}") for number in range(12)]
    rig.start()
    rig.become(tenant)
    rig.publish(*(order(number, number) for number in range(50)))
    rig.account.register_many(joins)
    imported = cost(100)
    for subscription in joins:
        rig.account.unregister(subscription.subscription_id)
    for number, subscription in enumerate(joins):
        rig.account.register(subscription)
        rig.publish(order(200 + number, 200 + number))
    assert cost(300) == imported == (2, 1)


KINDS = {
    "look-back": "depot/ship[order->b] NOT PRECEDED BY{{b = a, {} s}} shop/order[id->a]",
    "both sides": "shop/order[id->a] NOT FOLLOWED BY{{a = b, -{} s TO 90 s}} depot/ship[order->b]",
    "pairs": "shop/order[id->a] JOIN{{a = b, {} s}} depot/ship[order->b]",
    "total": "shop/order[id->a] GROUP{{a, {} s}} HAVING count() > 1",
}


@pytest.mark.parametrize(("is_dated", "tenant"), [(True, None), (False, "acme")])
def test_merging_changes_no_notification(past, stepwise, is_dated, tenant):
    """Each join has a twin that has run from the start. Documents and time go on between the steps of a merge."""
    rig, draws, registered_at, most_states = past, random.Random(7), {}, 0
    queries = {f"{kind} {seconds}": KINDS[kind].format(seconds) for seconds in (100, 300, 200) for kind in KINDS}
    rig.start()
    rig.become(tenant)
    rig.account.register_many([join(query, f"twin of {name}") for name, query in queries.items()])
    waiting, orders = list(queries), []
    for step in range(90):
        rig.clock.move(timedelta(seconds=9))
        document = replace(draws.choice((order, ship))(draws.randrange(12), 0), document_id=str(step))
        rig.publish(replace(document, timestamp=rig.clock.now() if is_dated else None, arrival=rig.clock.now()))
        if document.stream == "shop":
            orders.append((step, document.payload, rig.clock.now()))
        if step >= 20 and step % 2 and waiting:
            rig.subscribe(queries[name := waiting.pop()], name)
            registered_at[name] = (step, rig.clock.now(), len(rig.told(f"twin of {name}")))
            while rig.account.is_rebuilding():
                rig.service.stages.joins.rebuild()
        for _ in range(8):
            rig.service.stages.joins.rebuild()
        rig.run(rig.service._maintenance.fire_deadlines())
        most_states = max(most_states, len(engine_of(rig).rebuilt))
    assert len(engine_of(rig).rebuilt) == 3 < most_states
    rig.crash()
    rig.start(publisher_retry_seconds=1)
    rig.idle(90 + 2 * WAIT)
    for name, (step, moment, count) in registered_at.items():
        twins = rig.told(f"twin of {name}")
        if name.startswith("both sides"):
            expected = [told.document_id for told in twins if told.details.due >= moment]
        elif name.startswith("pairs"):
            expected = [told.document_id for told in twins[count:]]
        elif name.startswith("look-back"):
            expected = [told.document_id for told in twins if int(told.document_id) > step]
        else:
            past = [entry for entry in orders if entry[0] <= step]
            start = (past[-1][2] if is_dated else moment) - timedelta(seconds=int(name.split()[1]))
            by_key = {}
            for number, key, time in past:
                by_key.setdefault(key, []).extend([number] if time >= start else [])
            standing = sorted(numbers[-1] for numbers in by_key.values() if len(numbers) > 1)
            assert sorted(map(int, rig.absent(name)[: len(standing)])) == standing
            later = [told.document_id for told in twins if int(told.document_id) > step]
            expected = rig.absent(name)[: len(standing)] + later
        assert rig.absent(name) == expected != [], name


def test_a_state_with_documents_that_retention_has_deleted_is_not_merged(rig):
    rig.clock.move(at(200) - rig.clock.now())
    rig.start(streams={"shop": {"keep_days": 1}})
    rig.publish(replace(order(1, 0), arrival=at(0)), Document("other", "<other/>", "shop", at(1), arrival=at(1)))
    rig.subscribe(UNORDERED)
    expire(rig.service.store, "shop", "o1")
    rig.subscribe(UNORDERED, "later")
    rig.idle(WAIT)
    rig.publish(ship(1, 200))
    rig.idle(WAIT)
    assert (rig.absent(), rig.absent("later")) == ([], ["s1"])
