"""Chains on busy keys in hash buckets give the rows of a `Broker`, and store documents instead of pairs."""

from collections import Counter
from dataclasses import replace
from datetime import timedelta
from random import Random

import pytest

pytest.importorskip("pyspark")
from sardonyx import Document, JoinSettings, Subscription
from tests.property.profiles import SEED, rounds
from tests.support.drivers import join_runs
from tests.support.drivers.join_buckets import Cluster, Oracle
from tests.support.generators.busy_chains import (
    SECOND_US,
    chain,
    chain_with_changing_keys,
    message,
    message_with_outliers,
    selective_chain,
)

CHAIN = "S/t[k->a] FOLLOWED BY{a = b, 1 h} S/t[k->b] FOLLOWED BY{a = c, 1 h} S/z[k->c]"
PUBLISHER = "T/draft PUBLISH S"


class Both:
    """A cluster that is compared with a broker after each batch."""

    def __init__(self, folder, *queries, lateness=0, buckets=3):
        settings = JoinSettings(lateness=timedelta(seconds=lateness))
        self.oracle, self.cluster = Oracle(settings), Cluster(folder, settings, buckets)
        self.change(*queries)

    def change(self, *queries):
        subscriptions = [Subscription(query, query, "xscl") for query in queries]
        self.oracle.change(subscriptions)
        self.cluster.change(subscriptions)

    def publish(self, documents, as_table=False):
        found, wanted = self.cluster.publish(documents, as_table), self.oracle.publish(documents)
        if as_table:
            wanted += self.oracle.advance(self.oracle.broker.joins.clock_us + 1)
        assert (found - wanted, wanted - found) == ({}, {})
        return found.total()

    @property
    def stored(self):
        return self.cluster.counts["join_state_units"]


def readings(numbers, name="t"):
    return [
        Document(f"{name}{n}", f"<{name}><k>A</k></{name}>", "S", join_runs.timestamp(n * SECOND_US)) for n in numbers
    ]


def queries_of(random, chain=chain):
    templates = [chain(random) for _ in range(random.choice((1, 1, 2)))]
    return sorted({each.replace("#", str(n)) for each in templates for n in random.sample(range(7), 2)})


@pytest.mark.parametrize(
    ("chain", "message"),
    [(chain, message), (chain_with_changing_keys, message), (selective_chain, message_with_outliers)],
)
@rounds(12, 400, few=12)
def test_random_streams(tmp_path, count, chain, message):
    met = Counter()
    for seed in range(SEED, SEED + count):
        random = Random(seed)
        queries, lateness = queries_of(random, chain), random.choice((0, 0, 2, 20))
        queries += ["S/x PUBLISH D"] * any("D//" in each for each in queries)
        both = Both(tmp_path / str(seed), *queries, lateness=lateness, buckets=random.choice((1, 2, 5)))
        documents = [join_runs.document(message(random, number, lateness)) for number in range(90)]
        while documents:
            size = random.choice((1, 3, 10, 20))
            batch, documents = documents[:size], documents[size:]
            edit = random.choice([None] * 12 + [PUBLISHER, chain(random).replace("#", "2"), queries[0]])
            if edit is not None:
                queries = sorted({*queries} ^ {edit}) or queries
                both.change(*queries)
            first = both.cluster.attempt(batch) if random.random() < 0.1 else None
            try:
                met.update(rows=both.publish(batch), moved=len(both.cluster.plan.moved))
            except AssertionError as error:
                error.add_note(f"seed {seed}: {queries}")
                raise
            assert first in (None, both.cluster.stores), "a retry writes the same state"
    assert met["rows"] > 20 * count
    assert met["moved"] or chain is chain_with_changing_keys


@rounds(4, 100)
def test_random_tables(tmp_path, count):
    for seed in range(SEED, SEED + count):
        random = Random(seed)
        both = Both(tmp_path, *queries_of(random), "S/x PUBLISH D", buckets=random.choice((1, 2, 5)))
        both.publish([join_runs.document(message(random, number, 0)) for number in range(90)], as_table=True)


@pytest.mark.parametrize(
    "text", [CHAIN, f"{CHAIN} PUBLISH out", CHAIN.replace("S/z[k->c]", "S/t[k->c] FOLLOWED BY{a = d, 1 h} S/z[k->d]")]
)
def test_a_busy_key_stores_documents_and_not_pairs(tmp_path, text):
    both = Both(tmp_path, text)
    for start in range(0, 1000, 200):
        assert both.publish(readings(range(start, start + 200))) == 0
    assert 1000 <= both.stored < 1100


def test_a_last_step_that_is_rejected_forms_no_pairs(tmp_path):
    cluster = Cluster(tmp_path, JoinSettings(state_bytes=1_000_000), 3)
    cluster.change([Subscription("chain", CHAIN.replace("a = c,", "a = c WHERE a != c,"), "xscl")])
    for start in range(0, 300, 100):
        assert not cluster.publish(readings([start], "z") + readings(range(start, start + 100)))


def test_a_table_with_a_busy_key_fits_in_a_small_state(tmp_path):
    cluster = Cluster(tmp_path, JoinSettings(state_bytes=4_000_000), 3)
    cluster.change([Subscription("chain", CHAIN, "xscl")])
    assert not cluster.publish(readings(range(2000)), as_table=True)


@pytest.mark.parametrize("moves", [False, True])
def test_each_last_step_gets_every_pair_once_and_no_pair_is_stored(tmp_path, moves):
    both = Both(tmp_path, CHAIN)
    both.publish(readings(range(30)))
    both.publish(readings(range(30, 60)))
    if moves:
        both.change(CHAIN, PUBLISHER)
    assert both.publish(readings([60, 61], "z")) == 2 * (60 * 59 // 2)
    assert both.publish(readings(range(62, 72)) + readings([72], "z")) == 70 * 69 // 2
    assert both.publish(readings([73], "z")) == 70 * 69 // 2
    assert both.stored < 2 * 70


def test_a_chain_whose_keys_change_keeps_its_deferred_documents_when_it_moves(tmp_path):
    text = "S/t[k->a][k->e] FOLLOWED BY{a = b AND e = f, 1 h} S/t[k->b][./k[1]->f] FOLLOWED BY{a = c, 1 h} S/z[k->c]"
    both = Both(tmp_path, text)
    both.publish(readings(range(40)))
    both.change(text, PUBLISHER)
    both.publish(readings(range(40, 45)))
    assert both.publish(readings([45], "z")) == 45 * 44 // 2


def test_partners_stay_for_the_pairs_of_a_later_batch_and_no_longer(tmp_path):
    both = Both(tmp_path, CHAIN.replace("b, 1 h", "b, 20 s"))
    both.publish(readings(range(7)))
    both.publish(readings(range(7, 20)))
    for start in range(100, 1000, 100):
        both.publish(readings([start]))
    assert both.publish(readings([1000], "z")) == 20 * 19 // 2
    assert both.stored < 70
    both.publish(readings([5000]))
    assert both.publish(readings([5001], "z")) == 0
    assert both.stored < 5


def test_the_twins_of_partners_stay_too(tmp_path):
    both = Both(
        tmp_path, "S/t[l][k->a] FOLLOWED BY{a = b, -30 s TO 30 s} S/t[r][k->b] FOLLOWED BY{a = c, 1 h} S/z[k->c]"
    )
    for numbers, sides in (([0], "<l/><r/>"), (range(1, 11), "<r/>"), (range(11, 14), "<l/>"), ([100], "")):
        both.publish([replace(each, payload=f"<t><k>A</k>{sides}</t>") for each in readings(numbers)])
    assert both.publish(readings([200], "z")) == 4 * 10


def test_each_last_step_that_lacks_pairs_gets_a_dead_letter(tmp_path):
    cluster = Cluster(tmp_path, JoinSettings(state_bytes=1_000_000), 3)
    cluster.change([Subscription("chain", CHAIN, "xscl")])
    assert not cluster.publish(readings(range(120)))
    rows = cluster.publish(readings([300, 301], "z"))
    assert {row[:3] for row in rows if row[2] == "state_limit"} == {
        (f"z{n}", "chain", "state_limit") for n in (300, 301)
    }


def parcels(name, numbers, fields):
    """Documents with some fields, in which `{n}` is the number of the document."""
    xml = "".join(f"<{field}>{value}</{field}>" for field, value in fields.items())
    return [
        replace(each, payload=f"<{name}>{xml}</{name}>".format(n=n)) for n in numbers for each in readings([n], name)
    ]


SHIPPED = "S/order[k->a] FOLLOWED BY{a = b, 1 h} S/ship[k->b][parcel->c] FOLLOWED BY{c = d, 1 h} "


def test_a_busy_chain_whose_key_changes_stores_documents_and_not_pairs(tmp_path):
    both = Both(tmp_path, SHIPPED + "S/z[parcel->d]")
    both.publish(parcels("order", range(100), {"k": "A"}))
    for start in range(100, 400, 100):
        assert both.publish(parcels("ship", range(start, start + 100), {"k": "A", "parcel": "{n}"})) == 0
    assert both.stored < 1000
    assert both.publish(parcels("z", [400, 401], {"parcel": 150})) == 2 * 100
    assert both.publish(parcels("z", [402], {"parcel": 399})) == 100
    assert both.stored < 1000


def test_a_last_step_finds_the_deferred_documents_of_all_earlier_keys(tmp_path):
    both = Both(tmp_path, SHIPPED + "S/load[parcel->d][van->e] FOLLOWED BY{e = f, 1 h} S/z[van->f]")
    both.publish(parcels("order", range(30), {"k": "A"}))
    both.publish(parcels("ship", range(30, 60), {"k": "A", "parcel": "P"}))
    both.publish(parcels("load", range(60, 90), {"parcel": "P", "van": "{n}"}))
    assert both.stored < 200
    assert both.publish(parcels("z", [90], {"van": 70}) + parcels("z", [91], {"van": 71})) == 2 * 30 * 30
    assert both.publish(parcels("z", [92], {"van": 72})) == 30 * 30


def test_a_last_step_with_another_key_that_came_early_gets_its_pairs(tmp_path):
    both = Both(tmp_path, SHIPPED + "S/z[parcel->d]", lateness=100)
    both.publish(parcels("order", range(30), {"k": "A"}) + parcels("z", [90], {"parcel": 45}))
    assert both.publish(parcels("ship", range(30, 60), {"k": "A", "parcel": "{n}"})) == 30
