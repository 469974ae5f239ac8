"""Joins that begin at different times, among duplicates and late documents: together, in buckets, and each alone."""

import re
from collections import Counter
from datetime import UTC, datetime, timedelta
from random import Random

import pytest

pytest.importorskip("pyspark")
from sardonyx import Document, JoinSettings, Subscription
from sardonyx.model import to_microseconds
from tests.property.profiles import SEED, rounds
from tests.support.drivers.join_buckets import Cluster, Oracle

START = datetime(2026, 5, 1, tzinfo=UTC)
END_US = to_microseconds(START + timedelta(days=1))
SETTINGS = JoinSettings(lateness="5 s", grace="1 s")
LEFT, RIGHT = "S//m[@v > #][k->a]", "S//n[k->b]"
TEMPLATES = [
    f"{LEFT} JOIN{{a = b, # s}} {RIGHT}",
    f"SELECT <r/> FROM {LEFT} FOLLOWED BY{{a = b, # s}} {RIGHT}",
    f"{LEFT} PRECEDED BY{{a = b, # s}} S//m[k->b]",
    f"{LEFT} NEXT{{a = b, # s}} {RIGHT}",
    f"SELECT <r/> FROM {LEFT} NEXT{{a = b, # s}} S//m[k->b]",
    f"{LEFT} NOT FOLLOWED BY{{a = b, # s}} {RIGHT}",
    f"{LEFT} NOT FOLLOWED BY{{a = b, -# s TO # s}} S//*[k->b]",
    f"{LEFT} NOT PRECEDED BY{{a = b, # s}} {RIGHT}",
    f"{LEFT} NOT PRECEDED BY{{a = b, # s}} S//n[xs:integer(@v) > 4][k->b]",
    "S//m[k->a] NOT FOLLOWED BY{a = b, # s} S//m[k->b]",
    "S//m[k->a] NOT PRECEDED BY{a = b, # s} S//m[k->b]",
    f"{LEFT} FOLLOWED BY{{a = b, # s}} {RIGHT} FOLLOWED BY{{b = c, # s}} S//m[k->c]",
    f"{LEFT} NEXT{{a = b, # s}} {RIGHT} NOT FOLLOWED BY{{b = c, -# s TO # s}} S//m[k->c]",
    f"{LEFT} GROUP{{a, # s}} HAVING count() >= 2",
    "S//m[k->a][@v->v] GROUP{a, # s} HAVING avg(v) > # or count() < 2",
    LEFT,
]
CHAINS = [
    f"S//m[k->a] {first}{{a = b, # s}} S//n[k->b][@v->v] {second}{{{key}, # s}} S//m[k->c][@v->w]"
    for first in ("JOIN", "FOLLOWED BY", "NEXT")
    for second in ("FOLLOWED BY", "NEXT", "NOT FOLLOWED BY")
    for key in ("b = c", "v = w")
]


def scenario(random, templates=TEMPLATES):
    """Returns the subscriptions and the documents of each batch."""
    choice, batches, subscriptions, documents = random.choice, [], {}, []
    templates = [template + choice(["", "", " QUIET{a, # s}"]) for template in random.sample(templates, 3)]

    def element():
        name, keys = choice("mmn"), "".join(f"<k>{choice('1123')}</k>" for _ in range(choice([1, 1, 2])))
        return f"<{name} v='{choice('35799x')}'>{keys}</{name}>"

    for number in range(8):
        for slot in random.sample(range(9), choice([0, 2, 4]) if number else 4):
            query = "".join(choice("1248") if letter == "#" else letter for letter in choice(templates))
            subscriptions[slot] = Subscription(f"s{number}.{slot}", query, "xscl")
        if random.random() < 0.15:  # a publisher of their stream moves all joins to the serial bucket
            subscriptions["publisher"] = Subscription("publisher", "T/draft PUBLISH S", "xscl")
        for _ in range(4):
            time = START + timedelta(seconds=2 * number - choice([0, 0, 1, 3, 6, 8, 9]))
            documents.append(Document(f"d{len(documents)}", f"<d>{element()}{choice(['', element()])}</d>", "S", time))
        batches.append((list(subscriptions.values()), documents[-4:] + random.choices(documents[-14:], k=5)))
    return batches


def marked(report):
    return Counter((each.subscription_id, each.notification_id, each.result, each.uncertainty) for each in report)


def together(batches):
    library, found = Oracle(SETTINGS), Counter()
    for subscriptions, documents in batches:
        library.change(subscriptions)
        library.publish(documents)
        found += marked(library.report)
        if len(found) % 2:
            library.broker.joins.restore(library.broker.joins.save())
    library.advance(END_US)
    return found + marked(library.report)


def alone(subscription, batches):
    """Of the earlier documents, the broker gets only the timestamps, from which the join has its first watermark."""
    idle = Subscription("idle", "S/idle", "xscl")
    return together(
        ([subscription], documents)
        if subscription in subscriptions
        else ([idle], [Document("tick", "<tick/>", "S", max(each.timestamp for each in documents))])
        for subscriptions, documents in batches
    )


def in_buckets(folder, batches):
    cluster, rows = Cluster(folder, SETTINGS, 3), []
    for subscriptions, documents in batches:
        cluster.change(subscriptions)
        cluster.publish(documents)
        rows += cluster.rows
        if cluster.fires_again:
            cluster.advance(None)
            rows += cluster.rows
    cluster.advance(END_US)
    names = ("subscription_id", "notification_id", "result", "uncertainty")
    return Counter(tuple(map(row.get, names)) for row in rows + cluster.rows if not row["error"])


@rounds(10, 300)
def test_a_join_answers_as_if_it_were_alone(tmp_path, count):
    for seed in range(SEED, SEED + count):
        batches = scenario(Random(seed))
        by_id = {each.subscription_id: each for subscriptions, _ in batches for each in subscriptions}
        expected = sum((alone(each, batches) for each in by_id.values()), Counter())
        assert expected
        for actual in (together(batches), in_buckets(tmp_path / str(seed), batches)):
            assert (actual - expected, expected - actual) == ({}, {}), seed


def test_buckets_keep_the_thresholds_of_late_documents_when_operands_are_renumbered(tmp_path):
    batches = scenario(Random(125))
    assert in_buckets(tmp_path, batches) == together(batches)


def with_lists(batches):
    """Gives each join three subscribers with their own lists. The last one publishes, in the serial bucket."""

    def copies(subscription):
        random = Random(subscription.subscription_id)

        def listed(match):
            return f"{match[0]}[@v = {tuple(random.sample('3579x', random.randint(2, 4)))}]"

        for number, end in enumerate(["", "", " PUBLISH U" * ("PUBLISH" not in subscription.query)]):
            query = re.sub("S//[mn]", listed, subscription.query) + end
            yield Subscription(f"{subscription.subscription_id}.{number}", query, "xscl")

    return [
        ([copy for each in subscriptions for copy in copies(each)], documents) for subscriptions, documents in batches
    ]


@pytest.mark.parametrize("templates", [TEMPLATES, CHAINS], ids=["all", "chains"])
@rounds(6, 150)
def test_buckets_keep_the_lists_and_steps_of_changing_subscribers(tmp_path, count, templates):
    for seed in range(SEED, SEED + count):
        batches = with_lists(scenario(Random(seed), templates))
        actual, expected = in_buckets(tmp_path / str(seed), batches), together(batches)
        assert (actual - expected, expected - actual) == ({}, {}), seed


@pytest.mark.parametrize("tied_key", "12")
@pytest.mark.parametrize("left", ["<m><k>1</k></m><m><k>2</k></m>", "<m><k>1</k><k>2</k></m>"])
@pytest.mark.parametrize("quiet", ["", " QUIET{c, 1 s}"])
def test_a_pair_of_several_keys_is_marked_if_any_key_has_a_tie(tmp_path, tied_key, left, quiet):
    query = "SELECT <r/> FROM S//m[k->a] NEXT{a = b, # s} S//n[k->b][@c->c]" + quiet
    subscriptions = [Subscription(window, query.replace("#", window), "xscl") for window in "456"]
    contents = [(0, f"<d>{left}</d>"), (1, "<n c='1'><k>1</k><k>2</k></n>"), (1, f"<n c='2'><k>{tied_key}</k></n>")]
    batches = [(subscriptions, [Document(xml, xml, "S", START + timedelta(seconds=at)) for at, xml in contents])]
    for found in (together(batches), in_buckets(tmp_path, batches)):
        assert [mark for *_, mark in found.elements()] == ["tie"] * 6


@pytest.mark.parametrize("window", ["-1 s TO 4 s", "4 s"])
@pytest.mark.parametrize("is_serial", [False, True])
@pytest.mark.parametrize("last", ["<m v='3'><k>1</k></m>", "<pair c='1'/>"], ids=["other key", "other join"])
def test_a_bucket_loads_a_reply_with_its_twins(tmp_path, window, is_serial, last):
    """The first document answers the second only for key 1. The last loads that reply, but not its other keys."""
    queries = [
        f"S//m[k->a] NOT FOLLOWED BY{{a = b, {window}}} S//n[k->b]",
        *(f"S//{name}[@c->a] JOIN{{a = b, 1 h}} S//pair[@c->b]" for name in "mn"),
        *["T/draft PUBLISH S"] * is_serial,
    ]
    keys = "".join(f"<k>{key}</k>" for key in range(2, 12))
    contents = {0: f"<m>{keys}</m><n c='1'><k>1</k>{keys}</n>", 1: f"<m c='1'><k>1</k>{keys}</m>", 11: last}
    subscriptions = [Subscription(query, query, "xscl") for query in queries]
    batches = [
        (subscriptions, [Document(f"d{second}", f"<d>{content}</d>", "S", START + timedelta(seconds=second))])
        for second, content in contents.items()
    ]
    assert in_buckets(tmp_path, batches) == together(batches)
