"""Conditions with operands in `xpath3`, against filters that `naive` evaluates for each pair of documents."""

from collections import Counter
from datetime import timedelta
from itertools import product
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits, Subscription
from sardonyx.model import to_microseconds
from tests.property.profiles import SEED, rounds
from tests.support.drivers import join_runs

SETTINGS = JoinSettings(lateness=timedelta(0))
WINDOW_S = 200
QUERY = "/m[k->a][v->p][day->d] {}{{a = b WHERE {}, {} s}} /m->r[k->b][v->q][day->e]"
NUMBERS = ["0", "0.1", "0.3", "0.2", "1", "1.5", "-2", "3", "2.25", " +3 ", "0.30000000000000001", "1e1", "INF", "n/a"]
DATES = ["2026-05-01", "2026-05-02", "2026-05-02+02:00", "2026-05-04Z", "2026-05-07", "2026-06-01", "soon"]
CONSTANTS = {
    "N": ["0", "0.1", "0.2", "0.3", "1", "1.5", "2", "-2", "3", "0.0000001", "0.30000000000000001", "1e0"],
    "T": [f"xs:dayTimeDuration('{each}')" for each in ("PT0S", "P1D", "PT22H", "PT36H", "P3D", "-P1D")],
    "Y": [f"xs:date('{each}')" for each in DATES[:-1]],
    "M": [f"xs:yearMonthDuration('{months}')" for months in ("P0M", "P1M", "-P1M", "P2M")],
    "S": ["'1'", "'inf'", "'0.3'", "'3'"],
}
XPATH3 = [
    *(f"xs:decimal(q) {{op}} xs:decimal(p) {sign} {{N}}" for sign in ("+", "-", "*", "div")),
    "xs:decimal(q) - xs:decimal(p) {op} {N}",
    "{N} * xs:double(p) {op} xs:float(q)",
    "{N} {op} xs:integer(q)",
    "abs(p - q) {op} {N}",
    "q {op} xs:decimal({N})",
    "(p, q) {op} {N}",
    "sum(r/v/xs:decimal(.)) {op} {N}",
    "xs:date(e) {op} xs:date(d) + {T}",
    "xs:date(e) - xs:date(d) {op} {T}",
    "xs:date(e) {op} {Y}",
    "e {op} xs:date(d)",
    "xs:date(r/day) {op} xs:date(d) - {T} * {N}",
    "xs:date(e) {op} xs:date(d) + {M}",
    "days-from-duration(xs:date(e) - xs:date(d)) {op} {N}",
    "lower-case(xs:string(q)) {op} {S}",
]
XPATH = ["p {op} q", "q {op} 1", "q {op} p * 2 - 1", "p {op} {S}", "contains(q, {S})"]
FORMULAS = ["{0}", "{0}", "{0} and {1}", "{0} or {1}", "not({0})", "not({0} and {1})"]


def conditions(random):
    """Conditions that differ in their constants, each as a formula and its operands with their languages."""
    formula = random.choice(FORMULAS)
    templates = [
        (random.choice(XPATH3), "xpath3"),
        random.choice([(random.choice(XPATH3), "xpath3"), (random.choice(XPATH), "xpath")]),
    ]
    operators = [random.choice(("<", "<=", ">", ">=", "=", "!=")) for _ in templates]
    for _ in range(random.choice((4, 4, 4, 20))):
        constants = {name: random.choice(values) for name, values in CONSTANTS.items()}
        yield (
            formula,
            [(text.format(op=op, **constants), own) for (text, own), op in zip(templates, operators, strict=True)],
        )


def holds(formula, truths):
    """Kleene's logic, where a truth is 0, 1, or 0.5 if unknown."""
    combined = min(truths) if " and " in formula else max(truths) if " or " in formula else truths[0]
    return combined == (0 if formula.startswith("not") else 1)


def expected(all_conditions, events):
    """The rows of the three operators for each condition."""
    filters, partners = Broker(BrokerSettings(matcher="naive")), {}
    for number, (_, operands) in enumerate(all_conditions):
        for (place, (text, language)), wanted in product(enumerate(operands), ("boolean", "not")):
            filters.register(f"{number} {place} {wanted}", f"/w[{wanted}({text})]", language=language)
    matches = {}
    for (left, (p, d)), (right, (q, e)) in product(enumerate(events), repeat=2):
        if 0 < right - left <= WINDOW_S:
            xml = f"<w><p>{p}</p><d>{d}</d><q>{q}</q><e>{e}</e><r><v>{q}</v><day>{e}</day></r></w>"
            if xml not in matches:
                matches[xml] = set(filters.match(xml))
            for number, (formula, _) in enumerate(all_conditions):
                truths = [
                    (1 + (f"{number} {at} boolean" in matches[xml]) - (f"{number} {at} not" in matches[xml])) / 2
                    for at in (0, 1)
                ]
                partners.setdefault((number, left), []).extend([right] * holds(formula, truths))
    rows = Counter()
    for number, left in product(range(len(all_conditions)), range(len(events))):
        own = partners.get((number, left), [])
        rows.update((f"FOLLOWED BY {number}", f"d{left}", f"d{right}") for right in own)
        rows.update([(f"NEXT {number}", f"d{left}", f"d{left + 1}")] * (left + 1 in own))
        rows.update([(f"NOT FOLLOWED BY {number}", f"d{left}")] * (not own))
    return rows


def scenario(seed):
    random = Random(seed)
    all_conditions = list(conditions(random))
    # Beyond 64 documents, the extremes of a key decide which of them are looked at.
    numbers = random.sample(NUMBERS, random.choice((2, 4, len(NUMBERS))))
    events = [(random.choice(numbers), random.choice(DATES)) for _ in range(80 if seed % 4 == 0 else 14)]
    subscriptions = [
        Subscription(
            f"{operator} {number}",
            QUERY.format(operator, formula.format(*(text for text, _ in operands)), WINDOW_S),
            "xscl",
        )
        for number, (formula, operands) in enumerate(all_conditions)
        for operator in ("FOLLOWED BY", "NEXT", "NOT FOLLOWED BY")
    ]
    documents = [
        Document(f"d{n}", f"<m><k>A</k><v>{v}</v><day>{day}</day></m>", None, join_runs.timestamp(n * 1_000_000))
        for n, (v, day) in enumerate(events)
    ]
    return subscriptions, documents, expected(all_conditions, events)


@rounds(16, 1500, few=8)
def test_agrees_with_filters_across_a_restart(tmp_path, count):
    kinds = Counter()
    for seed in range(SEED, SEED + count):
        subscriptions, documents, wanted = scenario(seed)
        first, second = (Broker(BrokerSettings(joins=SETTINGS)) for _ in range(2))
        assert not first.register_many(subscriptions).refused
        reports = [first.publish_many(documents[:7])]
        first.save_state(tmp_path / "state")
        second.register_many(subscriptions[::-1])
        second.restore_state(tmp_path / "state")
        reports += [second.publish_many(documents[7:]), second.advance(join_runs.timestamp(10**9))]
        found = Counter((each.subscription_id, *each.documents) for report in reports for each in report)
        assert (found - wanted, wanted - found) == ({}, {}), (seed, [each.query for each in subscriptions[::3]])
        kinds.update(name[:2] for name, *_ in found)
    assert min(kinds[name] for name in ("FO", "NE", "NO")) > 10 * count


@rounds(6, 100)
def test_buckets_agree_with_filters(tmp_path, count):
    cluster_of = pytest.importorskip("tests.support.drivers.join_buckets").Cluster
    for seed in range(SEED + 1, SEED + 1 + count):
        subscriptions, documents, wanted = scenario(seed)
        cluster = cluster_of(tmp_path / str(seed), SETTINGS, 3)
        cluster.change(subscriptions)
        rows = cluster.publish(documents[:7]) + cluster.publish(documents[7:])
        rows += cluster.advance(to_microseconds(join_runs.timestamp(10**9)))
        letters = {row for row in rows if row[2] == "dynamic_error"}
        notified = (row for row in rows.elements() if row not in letters)
        found = Counter((row[1], *(row[4:5] if "absence" in row else row[4:6])) for row in notified)
        assert found == wanted, seed

        broker = Broker(BrokerSettings(joins=SETTINGS))
        broker.register_many(subscriptions)
        reports = [broker.publish_many(documents), broker.advance(join_runs.timestamp(10**9))]
        doubted = {(letter.document_id, letter.subscription_id) for report in reports for letter in report.dead_letters}
        assert {row[:2] for row in letters} == doubted, seed


@pytest.mark.parametrize(
    "condition",
    [
        "xs:decimal(q) > xs:decimal(p) * 2.{n}",
        "abs(q - p) > 1{n}",
        "xs:date(e) > xs:date(d) + xs:dayTimeDuration('P1{n}D')",
        "xs:date(e) - xs:date(d) = xs:dayTimeDuration('P1{n}D')",
    ],
)
@pytest.mark.parametrize("operator", ["FOLLOWED BY", "NEXT"])
def test_conditions_that_differ_in_a_constant_are_evaluated_once(operator, condition):
    """The budget would not pay for evaluating each of them."""
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=20_000)))
    query = f"/m[k->a][v->p][day->d] {operator}{{a = b WHERE #, 1 h}} /m[k->b][v->q][day->e]"
    report = broker.register_many(
        Subscription(str(n), query.replace("#", condition.format(n=n)), "xscl") for n in range(1500)
    )
    assert not report.refused and not report.warnings
    for n in range(3):
        xml = f"<m><k>A</k><v>{5 + n}</v><day>2026-05-0{1 + n}</day></m>"
        report = broker.publish(Document(f"d{n}", xml, None, join_runs.timestamp(n * 1_000_000)))
        assert (report.notifications, report.dead_letters) == ((), ())
