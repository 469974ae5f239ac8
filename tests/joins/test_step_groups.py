"""Chains that differ in the constants of earlier steps share their partial matches, and keep their answers."""

import re
from datetime import timedelta

import pytest
import xxhash

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from tests.joins.sharing import SLOTS, assert_sharing_changes_no_answer, rows_of
from tests.support.drivers.composed import Population
from tests.support.generators.composed.documents import NOW, events
from tests.support.generators.composed.slots import Shape

FIRST_STEPS = {
    "thresholds": "S/order/line[price > «0»][code->a][qty->p] JOIN{a = b, «1» min} S/shipment/line[code->b]",
    "where": "S/order[code->a][qty->p] FOLLOWED BY{a = b WHERE q > «0» or p < «1», «1» min} S/*[code->b][price->q]",
    "sources": "S/order[line/tag = 't«1»'][code->a][qty->p] PRECEDED BY{a = b, «0» s} S/*[line/qty != «1»][code->b]",
    "next": "SELECT <r>{$a}</r> FROM S/order[line/code->a][qty->p] NEXT{a = b, «1» min} S/*/line[price > «0»][code->b]",
}
LATER_STEPS = {
    "pair": " JOIN{a = c WHERE r > p - «1», «0» s} S/payment[.//code->c][qty->r]",
    "absence": " NOT FOLLOWED BY{a = c, «0» s} S/payment[tag = 't«1»'][.//code->c]",
    "two": " NEXT{a = c, «0» s} S/payment[.//code->c] FOLLOWED BY{c = d, «0» s} S/order[.//code->d] QUIET{a, «1» s}",
}


def event(name: str, second: int, content: str = "") -> Document:
    return Document(f"{name}{second}", f"<{name}><k/>{content}</{name}>", timestamp=NOW + timedelta(seconds=second))


@pytest.mark.parametrize("later", LATER_STEPS)
@pytest.mark.parametrize("first", FIRST_STEPS)
def test_answers_across_edits_and_a_restart(first: str, later: str) -> None:
    assert assert_sharing_changes_no_answer(Shape("xscl", 0, FIRST_STEPS[first] + LATER_STEPS[later], SLOTS))


@pytest.mark.parametrize("operator", ["JOIN", "NEXT", "NOT FOLLOWED BY", "NOT PRECEDED BY"])
def test_answers_with_a_later_block_in_a_pattern_table(operator: str) -> None:
    last = f" {operator}{{a = c, «1» min}} S/*/line[price * 1.«0» > 170][code->c]"
    assert assert_sharing_changes_no_answer(Shape("xscl", 0, FIRST_STEPS["thresholds"] + last, SLOTS))


def test_the_state_does_not_grow_with_the_variants_of_a_later_block() -> None:
    shape = Shape("xscl", 0, FIRST_STEPS["sources"] + " JOIN{a = c, 1 h} S/refund[title != «2»][code->c]", SLOTS)
    broker = Population(shape, 200).broker
    broker.publish("<refund><code/><title/></refund>", stream="S", timestamp=NOW)
    assert 0 < broker.stats()["join_state_units"] < 20


@pytest.mark.parametrize("first", FIRST_STEPS)
def test_the_state_does_not_grow_with_the_chains(first: str) -> None:
    shape = Shape("xscl", 0, FIRST_STEPS[first] + " NOT FOLLOWED BY{a = c, «0» h} S/refund[code->c]", SLOTS)
    small, large = (Population(shape, count).broker for count in (100, 400))
    for broker in (small, large):
        broker.publish_many(events(12, lines=2, keys=1, gap=timedelta(minutes=1)))
    assert 0 < large.stats()["join_deadlines"] < 1.5 * small.stats()["join_deadlines"]


@pytest.mark.parametrize("last", ["FOLLOWED BY{a = c, 1 h} /c", "NOT FOLLOWED BY{a = c, 1 h} /c[n = '#']"])
@pytest.mark.parametrize("period", [3, 290])
def test_only_the_chains_of_a_partial_match_continue(last: str, period: int) -> None:
    query = "/a[k->a] FOLLOWED BY{a = b WHERE v = %d, 1# s} /b[k->b][v->v] " + last + "[k->c]"
    broker = Broker()
    broker.register_many((str(n), query.replace("#", str(n)) % (n % period), "xscl") for n in range(600))
    documents = [event("a", 0), event("b", 1, "<v>2</v>"), event("c", 2), event("c", 10_000)]
    assert sorted(int(item.subscription_id) for item in broker.publish_many(documents)) == list(range(2, 600, period))


def test_chains_of_different_versions_share_the_pairs_of_next() -> None:
    broker = Broker()
    for n in range(1, 30):
        query = f"/a[k->a] NEXT{{a = b, {n} h}} /b[k->b] NOT FOLLOWED BY{{a = c, 9 h}} /c[k->c]"
        broker.register(str(n), query, language="xscl")
    broker.publish_many([event("a", 0), event("b", 1), event("b", 10_000)])
    assert broker.stats()["join_deadlines"] == 5
    assert len(broker.advance(NOW + timedelta(days=1)).notifications) == 29


@pytest.mark.parametrize("long_windows", [[3600], [3600, 3601]])
def test_only_the_chains_with_many_partial_matches_fail(long_windows: list[int]) -> None:
    broker = Broker(BrokerSettings(joins=JoinSettings(state_bytes=1_000_000)))
    query = "/a[k->a] FOLLOWED BY{a = b, %d s} /b[k->b] NOT FOLLOWED BY{a = c, 1 h} /c[k->c]"
    broker.register_many((str(window), query % window, "xscl") for window in [*range(1, 9), *long_windows])
    documents = [*(event("a", n) for n in range(60)), *(event("b", n) for n in range(60, 160))]
    letters = broker.publish_many(documents).dead_letters
    assert {letter.subscription_id for letter in letters} == set(map(str, long_windows))


def test_a_document_does_not_meet_the_partial_matches_of_other_customers() -> None:
    broker, customers = Broker(), range(100)
    query = "/a[n = '#'][k->a] FOLLOWED BY{a = b, 1 h} /b[n = '#'][k->b] FOLLOWED BY{a = c, 1 h} /c[n = '#'][k->c]"
    broker.register_many((str(n), query.replace("#", str(n)), "xscl") for n in customers)
    documents = [event(name, 100 * step + n, f"<n>{n}</n>") for step, name in enumerate("abc") for n in customers]
    assert len(broker.publish_many(documents).notifications) == 100
    assert broker.stats()["join_pairs"] < 1000


def test_the_chains_of_a_group_are_warned_of_a_busy_key() -> None:
    broker, windows = Broker(), [1, 2, 3, 4, 500, 600]
    query = "/a[k->a] FOLLOWED BY{a = b, %d s} /b[k->b] NEXT{a = c, 1 h} /c[k->c]"
    broker.register_many((str(window), query % window, "xscl") for window in windows)
    broker.publish_many(event("ab"[n >= 130], n) for n in range(150))
    assert {subject for kind, subject in broker.joins.for_owners if kind == "hot_key"} == {"500", "600"}


def test_only_the_chains_that_read_a_malformed_value_are_warned() -> None:
    broker = Broker()
    query = "/a[n = '%d'][k->a][v->v] FOLLOWED BY{a = b, 1 h} /b[k->b] JOIN{a = c WHERE v > 1, 1 h} /c[k->c]"
    broker.register_many((str(n), query % n, "xscl") for n in range(9))
    broker.publish(event("a", 0, "<n>7</n><v>1,50</v>"))
    assert [subject for _, subject in broker.joins.for_owners] == ["7"]


def test_decisions_do_not_grow_with_the_combinations_of_matching_patterns() -> None:
    broker = Broker()
    query = "/a[n = '%d'][k->a] FOLLOWED BY{a = b, 1 s} /b[k->b] FOLLOWED BY{a = c, 1 s} /c[k->c]"
    broker.register_many((str(n), query % n, "xscl") for n in range(6))
    for key in range(64):
        names = "".join(f"<n>{n}</n>" for n in range(6) if key >> n & 1)
        for payload in (f"<a><k>{key}</k>{names}</a>", f"<b><k>{key}</k></b>"):
            broker.publish(payload, timestamp=NOW + timedelta(seconds=2 * key + payload.startswith("<b")))
    assert broker.stats()["join_decisions"] < 20


def test_the_meaning_of_a_chain_does_not_depend_on_its_group() -> None:
    rows = rows_of(Shape("xscl", 0, FIRST_STEPS["thresholds"] + LATER_STEPS["pair"], SLOTS), 10)
    crowded, alone = Broker(), Broker()
    crowded.register_many(rows)
    alone.register_many(rows[-1:])
    assert crowded.index.join_meaning("9") == alone.index.join_meaning("9") != crowded.index.join_meaning("8")


def test_packed_partial_matches_may_list_their_steps_as_release_0_5_did() -> None:
    query = "/a[p < {}][k->x] JOIN{{x = y, 1 h}} /b[k->y] NOT FOLLOWED BY{{x = z, 1 h}} /c[k->z]"
    settings = BrokerSettings(joins=JoinSettings(state_bytes=100_000, lateness=timedelta(0)))
    first, second = Broker(settings), Broker(settings)
    for broker in (first, second):
        broker.register_many((str(number), query.format(number), "xscl") for number in range(8))
        broker.unregister(["0", "1", "2", "3"])  # the first steps of a structure are in no group
    for key in range(40):
        for name in "ab":
            first.publish(f"<{name}><k>{key}</k><p>4</p></{name}>", timestamp=NOW + timedelta(seconds=key))
    saved = first.joins.save()
    # A packed cell has the length of its key times 4, then the tag 3 and the digest of a set. The joins 5 to 7 accept
    # the pairs, and have the steps 1 to 3. A bitmap has the tag 2, its first word and its bits.
    (cell,) = {found[0] for found in re.finditer(rb"(?s)\x00D\x03.{16}", saved) if saved.count(found[0]) > 2}
    content = saved[24:].replace(cell, b"\x00D\x02\x00\x00\x0e".ljust(len(cell), b"\x00"))
    second.joins.restore(saved[:8] + xxhash.xxh3_128_digest(content, seed=9)[::-1] + content)
    expected = list(first.advance(NOW + timedelta(days=1)))
    assert list(second.advance(NOW + timedelta(days=1))) == expected
    assert len(expected) == 3 * 40
