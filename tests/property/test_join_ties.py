"""Ties on random scenarios: each rule against a query that says the same in other words."""

import random
from collections import Counter, defaultdict
from dataclasses import replace
from datetime import timedelta

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from tests.property.profiles import SEED, rounds
from tests.support.drivers import join_runs
from tests.support.generators.join_text import to_text
from tests.support.generators.joins_over_time import for_each_witness, reports_pauses, scenario_over_time
from tests.support.oracles.join_queries import Subscription
from tests.support.oracles.join_reader import read
from tests.support.oracles.join_witnesses import Plan


def notifications(made, subscription, query, grace_us=0):
    """What a query notifies of all documents, under the id of a subscription."""
    settings = join_runs.settings(made.lateness_us, threads=1)
    joins = settings.joins.model_copy(update={"grace": timedelta(microseconds=grace_us)})
    broker = Broker(settings.model_copy(update={"joins": joins}))
    join_runs.register(broker, join_runs.subscribed(subscription, to_text(replace(query, publish=None))))
    found = []
    for action in made.actions:
        found += broker.publish_many(list(map(join_runs.document, action.messages)), together=made.together)
    return [*found, *broker.advance(join_runs.timestamp(10**17))]


def marks_by_id(*arguments):
    return {found.notification_id: found.uncertainty for found in notifications(*arguments)}


@rounds(60, 2000, few=60)
def test_an_absence_is_uncertain_if_minus_grace_would_have_prevented_it(count):
    met = Counter()
    for seed in range(SEED, SEED + count):
        made = scenario_over_time(seed)
        times = sorted({each.timestamp_us for each in made.messages})
        grace_us = times[min(seed % 3, len(times) - 1)] - times[0] if times else 0
        for subscription in (each.subscription for each in made.actions if each.subscription):
            if not (query := subscription.query).is_absence or ((last := query.operators[-1]).lower_us or 0) > 1:
                continue
            if last.window_us == 0 and not last.is_look_back:
                # The wider window would be a look-back, which has other partners.
                query = replace(query, operators=(*query.operators[:-1], last := replace(last, window_us=1)))
            untied = {None, "before_start"} if (last.lower_us or 0) < 0 else {None}
            if last.is_look_back and Plan(query).is_reflexive(len(query.operators), subscription):
                assert set(marks_by_id(made, subscription, query, grace_us).values()) <= untied
                continue
            if Plan(query).compares_sides(len(query.operators)) and not last.is_two_sided:
                continue  # In a window that reaches to both sides, a document of the same kind would count as well.
            wider = replace(last, lower_us=min(-grace_us, last.lower_us or 0))
            kept = marks_by_id(made, subscription, replace(query, operators=(*query.operators[:-1], wider)))
            found = marks_by_id(made, subscription, query, grace_us)
            assert kept.keys() <= found.keys(), (seed, to_text(query))
            for name, mark in found.items():
                # A notification has one mark, and that of a late document prevails.
                if name not in kept:
                    assert mark in ("tie", "unread_input"), (seed, to_text(query))
                else:
                    # No window lets a document answer itself, so a reply within the request is a tie in both queries.
                    assert mark in ({kept[name]} if kept[name] in ("unread_input", "tie") else untied), seed
            met.update(found.values())
    assert met[None] > count < 10 * met["tie"], met


def test_where_also_decides_which_earlier_document_is_a_tie_in_a_window_to_both_sides():
    broker = Broker(BrokerSettings(joins=JoinSettings(grace=timedelta(seconds=5))))
    query = "/*[id->a][n->p] NOT FOLLOWED BY{a = b WHERE q > p, -1 s TO 3 s} /ship[id->b][n->q]"
    broker.register("unanswered", query, language="xscl")
    documents = [
        Document(name, f"<{name}><id>1</id><n>{n}</n></{name}>", timestamp=join_runs.timestamp(second * 10**6))
        for name, n, second in (("ship", 2, 0), ("order", 1, 2))
    ]
    found = [*broker.publish_many(documents), *broker.advance(timedelta(days=1))]
    assert {each.document_id: each.uncertainty for each in found}["order"] == "tie"


PAUSES = (
    "/*[id->a] NOT FOLLOWED BY{a = b, 1 s} /*[id->b]",
    "/*[.//id->a][n->p] NOT FOLLOWED BY{a = b, 1 s} /*[.//id->b][n->q]",
    "//line[id->a][n->p] NOT FOLLOWED BY{a = b AND p = q, 1 s} //line[id->b][n->q]",
    "//*[n > 1][id->a] NOT FOLLOWED BY{a = b, 1 s} //*[n > 1][id->b]",
)


@rounds(40, 2000)
def test_a_pause_notifies_once_under_the_smallest_id(count):
    spared = 0
    for seed in range(SEED, SEED + 2 * count, 2):
        made, query = scenario_over_time(seed), read(PAUSES[seed // 2 % len(PAUSES)])
        operator = replace(query.operators[0], window_us=made.lateness_us + seed % 3)
        subscription = Subscription("silent", replace(query, operators=(operator,)))
        assert reports_pauses(subscription)
        witnesses = defaultdict(list)
        for each in notifications(made, subscription, for_each_witness(subscription)):
            witnesses[each.due, each.key].append(each.notification_id)
        if any(None in key for _, key in witnesses):
            continue  # long keys cannot be told apart
        found = [each.notification_id for each in notifications(made, subscription, subscription.query)]
        assert sorted(found) == sorted(map(min, witnesses.values())), seed
        spared += sum(map(len, witnesses.values())) - len(found)
    assert spared > count


EVENTS = {
    "sent": "<sent id='{}'/>",
    "ack": "<ack id='{}'/>",
    "down": "<state id='{}'>down</state>",
    "up": "<state id='{}'>up</state>",
}
BLOCKS = {"sent": "//sent", "ack": "//ack", "down": "//state[. = 'down']", "up": "//state[. = 'up']"}
IN_MESSAGES = {
    f"{request} {operator} {reply}": f"{BLOCKS[request]}[@id->a] {operator} {BLOCKS[reply]}[@id->b]"
    for request, reply in [("sent", "ack"), ("down", "up"), ("up", "down"), ("sent", "sent"), ("down", "ack")]
    for operator in ("NOT FOLLOWED BY{a = b, 1 s}", "NOT FOLLOWED BY{a = b, 0 s TO 2 s}", "NOT PRECEDED BY{a = b, 1 s}")
}


@rounds(12, 300)
def test_an_absence_is_uncertain_if_its_own_document_has_a_reply(count):
    """Messages are a minute apart, so no other document answers. Few keys in long messages make hot keys."""
    met = Counter()
    for seed in range(SEED, SEED + count):
        draw, broker = random.Random(seed), Broker(lateness="1 h")
        chosen = draw.sample(sorted(IN_MESSAGES), draw.choice([1, 3, len(IN_MESSAGES)]))
        broker.register_many((name, IN_MESSAGES[name], "xscl") for name in chosen)
        messages = [
            [(draw.choice(list(EVENTS)), str(draw.randrange(3))) for _ in range(draw.choice([1, 2, 5, 200]))]
            for _ in range(8)
        ]
        documents = [
            Document(
                str(number),
                f"<batch>{''.join(EVENTS[kind].format(key) for kind, key in events)}</batch>",
                timestamp=join_runs.timestamp(number * 60_000_000),
            )
            for number, events in enumerate(messages)
        ]
        draw.shuffle(documents)
        found = [*broker.publish_many(documents, together=False), *broker.advance(timedelta(days=1))]
        for name in chosen:
            request, *_, reply = name.split()
            expected = {
                (str(number), key, request != reply and (reply, key) in events)
                for number, events in enumerate(messages)
                for kind, key in events
                if kind == request
            }
            marks = {
                (each.document_id, each.key[0], each.uncertainty == "tie")
                for each in found
                if each.subscription_id == name
            }
            assert marks == expected, (seed, name)
            met.update(is_tied for *_, is_tied in marks)
    assert met[True] and met[False]
