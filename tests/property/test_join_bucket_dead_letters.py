"""Buckets give the dead letters of a `Broker`: none is lost, merged with another, or repeated."""

from collections import Counter
from datetime import timedelta

import pytest

pytest.importorskip("pyspark")
from sardonyx import Document, JoinSettings, Limits
from tests.support.drivers.bucket_deadlines import Both, at
from tests.support.generators.mixed_joins import START

ORDER = "S/order[id->a][n->p]"
FAILING = f"SELECT <r>{{xs:integer($p)}}</r> FROM {ORDER}"
SHIP = "{a = b, 4 s} S/ship[id->b]"
UNSHIPPED = f"{ORDER} NOT FOLLOWED BY{SHIP}"
COMPARING = ORDER + " NOT FOLLOWED BY{a = b WHERE xs:integer(q) > xs:integer(p), 4 s} S/ship[id->b][n->q]"
TWICE = ORDER + " GROUP{a, 4 s} HAVING count() > 1"
COPY = f"SELECT <copy>{{$a, $p}}</copy> FROM {ORDER}"
SUM_OF_COPIES = "X/copy[id->a][n->p] GROUP{a, 4 s} HAVING sum(p) > 1"
UNRELATED = "S/ship[id->a] NEXT{a = b, 4 s} S/bill[id->b]"
"""Sends shipments to the hash buckets, and makes the results of timers pass the deduplication."""
SMALL_BUDGET, TOO_MANY = Limits(cost_limit=5000), range(9000)


def event(id_, second, keys="1", values="1", name=None):
    """By default, the element is named after the first word of the id."""
    name = name or id_.split()[0]
    content = "".join(f"<id>{key}</id>" for key in keys) + "".join(f"<n>{value}</n>" for value in values)
    return Document(id_, f"<{name}>{content}</{name}>", "S", START + timedelta(seconds=second))


@pytest.fixture(params=[1, 5])
def letters(request, tmp_path):
    """Runs batches, and advances to the given seconds. Returns the sorted document ids of the dead letters."""

    def run(queries, *steps, **options):
        both, rows = Both(tmp_path, *queries, buckets=request.param, **options), Counter()
        run.cluster = both.cluster
        for step in (*steps, 30):
            rows += both.publish(step) if isinstance(step, list) else both.advance(at(step))
        return sorted(row[0] for row in rows.elements() if row[2] in ("dynamic_error", "cost_limit", "state_limit"))

    return run


@pytest.mark.parametrize(
    ("operator", "keys", "blamed"), [("NEXT", "12", "order"), ("JOIN", "12", "ship"), ("NOT FOLLOWED BY", "2", "order")]
)
def test_each_failed_result_is_one_letter(letters, operator, keys, blamed):
    batch = [event("order", 0, values="xyy"), event("ship", 1, keys)]
    assert letters([f"{FAILING} {operator}{SHIP}", UNRELATED], batch, 9, [event("order 2", 2)]) == [blamed] * 3


@pytest.mark.parametrize("queries", [[f"{FAILING} NEXT{SHIP}"], [f"{COPY} NEXT{SHIP} PUBLISH X", SUM_OF_COPIES]])
def test_a_failure_does_not_hide_another_with_the_same_deadline(letters, queries):
    steps = [event("order", 0, "12", "x"), event("ship 1", 1, "1")], 2, [event("ship 2", 1, "2")]
    assert letters(queries, *steps) == ["order"] * 2


@pytest.mark.parametrize(("failing_total", "expected"), [(2, ["order 2"]), (3, [])])
def test_a_belated_document_does_not_report_a_total_again(letters, failing_total, expected):
    query = f"SELECT <r>{{1 idiv ($total - {failing_total})}}</r> FROM {TWICE}"
    assert letters([query], [event("order 1", 1), event("order 2", 2)], 3, [event("order 3", 2)]) == expected


@pytest.mark.parametrize("between", [[], [2]], ids=["the timer is last", "the bill is last"])
def test_a_failed_chain_names_its_last_document(letters, between):
    query = f"{FAILING} NEXT{SHIP} JOIN{{b = c, 9 s}} S/bill[id->c]"
    assert letters([query], [event("order", 0, values="x"), event("ship", 1)], *between, [event("bill", 3)]) == ["bill"]


def test_a_silence_that_has_failed_is_not_reported_again(letters):
    query = "SELECT <r>{xs:integer($a)}</r> FROM S/order[id->a] NOT FOLLOWED BY{a = b, 4 s} S/order[id->b]"
    assert letters([query], [event("order 2", 0, "x")], 9, [event("order 1", 0, "x")]) == ["order 2"]


@pytest.mark.parametrize("advance", [1, 4.5])
@pytest.mark.parametrize(
    ("query", "keys", "expected"),
    [(COMPARING, "1", ["ship", "ship"]), (UNSHIPPED, TOO_MANY, ["order", "order", "ship"])],
)
def test_requests_with_the_same_id_have_a_letter_each(letters, advance, query, keys, expected):
    steps = [event("order", 0), event("order", 1)], [event("ship", 2, keys, "x")], advance
    assert letters([query], *steps, limits=SMALL_BUDGET) == expected


def test_each_error_of_a_comparison_is_a_letter(letters):
    assert letters([COMPARING], [event("order", 0, values="xy"), event("ship", 2)]) == ["ship"] * 2


@pytest.mark.parametrize(
    ("query", "belated", "expected"),
    [
        (COMPARING, event("ship", 2, values="x"), []),
        (UNSHIPPED, event("ship", 2, TOO_MANY), ["ship"]),
        (TWICE, event("order 3", 0, TOO_MANY), ["order 3"]),
    ],
)
def test_a_belated_document_causes_no_letter_for_a_notified_result(letters, query, belated, expected):
    steps = [event("order 1", 0), event("order 2", 1)], 9, [belated], [event("order 4", 3)]
    assert letters([query], *steps, limits=SMALL_BUDGET) == expected


def test_each_derived_document_with_an_unreadable_value_is_a_letter(letters):
    orders = [event("order 1", 0, values="x"), event("order 2", 0, values="y")]
    queries = [f"{COPY} JOIN{SHIP} PUBLISH X", SUM_OF_COPIES, UNRELATED]
    assert letters(queries, orders, [event("ship", 1, "123")]) == ["ship"] * 2


@pytest.mark.parametrize("queries", [[f"{FAILING} JOIN{SHIP}"], [f"{COPY} JOIN{SHIP} PUBLISH X", SUM_OF_COPIES]])
def test_a_revision_causes_a_letter_for_its_partner_unless_it_is_refused(letters, queries):
    originals = [event(f"order {n}", 0, [20 + n], name="bill") for n in range(9)]
    revisions = [event(f"order {n}", 0, [n], "x") for n in range(9)]
    found = letters([*queries, UNRELATED], originals, [*revisions, event("ship", 1, range(9))])
    assert len(found) == 9 - letters.cluster.refused_revisions


@pytest.mark.parametrize("step", [9, [event("ship", 20, "2")]], ids=["advance", "document"])
def test_a_refused_result_of_a_deadline_names_its_request(letters, step):
    publisher = f"SELECT <copy>{{for $i in 1 to 3000 return <id>{{$i}}</id>}}</copy> FROM {UNSHIPPED} PUBLISH X"
    queries = [publisher, "X/copy[id->a] JOIN{a = b, 4 s} S/bill[id->b]"]
    settings = JoinSettings(state_bytes=100_000, lateness=timedelta(0))
    assert letters(queries, [event("order", 0)], step, settings=settings) == ["order"]
