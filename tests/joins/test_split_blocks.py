"""Blocks that differ in unindexed constants share their nodes, and give the same answers as separate patterns."""

from datetime import timedelta
from pathlib import Path

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits
from tests.joins.sharing import SLOTS, assert_sharing_changes_no_answer, rows_of
from tests.support.drivers.composed import Population, assert_growth
from tests.support.generators.composed import compose
from tests.support.generators.composed.documents import NOW
from tests.support.generators.composed.slots import Shape

TEMPLATES = {
    "left": "S/order#[code->a] FOLLOWED BY{a = b, «1» min} S/shipment[code->b]",
    "right": "S/order/line[code->a][qty->p] JOIN{a = b WHERE q > p - «1», 5 min} S/shipment/line#[code->b][qty->q]",
    "twins": "S/order#[code->a] NOT FOLLOWED BY{a = b, -«1» min TO 1 min} S/order[code->b]",
    "next": "S/order[code->a] NEXT{a = b, «1» min} S/shipment#[code->b]",
    "chain": "S/order#[code->a] JOIN{a = b, 3 min} S/shipment[code->b] FOLLOWED BY{b = c, «1» min} S/payment[code->c]",
    "total": "S/*/line#[code->a][qty->q] GROUP{a, «1» min} HAVING sum(q) > 9",
    "quiet": "S/*#[code->a] QUIET{a, «1» min}",
    "both": "S/order/line#[code->a] JOIN{a = b, «1» min} S/shipment/line[list * 1.«0» > 190][code->b]",
    "replies": "S/order[qty * «0» > 600][code->a] NOT FOLLOWED BY{a = b, -2 min TO «1» min} S/*#[code->b]",
    "parents": "S/*[qty != «1»]/line#/code",
    "positions": "S/order/line#[1]",
    "average": "S/*/line#[code->a][qty->q] GROUP{a, «1» min} HAVING avg(q) > «1» OR min(q) > 7",
    "silence": "S/*[price > «0»][cat->c] GROUP{«1»0 s} HAVING count() < 2 OR count(distinct c) > 2",
}


@pytest.mark.parametrize("name", TEMPLATES)
def test_answers_across_edits_and_a_restart(name: str) -> None:
    template = TEMPLATES[name].replace("#", "[price > «0» or qty < «1» - 2]")
    assert assert_sharing_changes_no_answer(Shape("xscl", 0, template, SLOTS))


@pytest.mark.parametrize("seed", [23, 50])
def test_answers_of_generated_shapes(seed: int) -> None:
    assert_sharing_changes_no_answer(compose("xscl", seed, matching=True))


@pytest.mark.parametrize("condition", ["title != «2»", "price * 1.«0» > 170"])
def test_the_state_does_not_grow_with_the_entries(condition: str, tmp_path: Path) -> None:
    shape = Shape("xscl", 0, TEMPLATES["left"].replace("#", f"[{condition}]"), SLOTS)
    small, large = (Population(shape, count).broker for count in (100, 400))
    large.save(tmp_path / "large.sdx")
    large = Broker.load(tmp_path / "large.sdx")
    for broker in (small, large):
        broker.publish("<order><code/><title/><price>148</price></order>", stream="S", timestamp=NOW)
    assert 0 < small.stats()["join_state_units"] == large.stats()["join_state_units"] <= 2


@pytest.mark.parametrize(
    "rest",
    [
        "JOIN{a = b WHERE q > p + 900, 1 h} S/shipment/line[list * 1.«0»«1» > 190][code->b][price->q]",
        "NOT FOLLOWED BY{a = b, 1 h} S/shipment/line[list * 1.«0»«1» > 190][code->b]",
        "GROUP{a, 1 h} HAVING avg(p) > «0»0 OR count() < «1»",
    ],
    ids=["pair", "absence", "total"],
)
def test_the_work_for_lines_hardly_grows_with_the_entries(rest: str) -> None:
    shape = Shape("xscl", 0, f"S/order/line[price * 1.«0»«1» > 170][code->a][price->p] {rest}", SLOTS)
    assert_growth(shape, *(Population(shape, count).cost(lines=4) for count in (60, 240)), factor=1.5, allowance=0)


@pytest.mark.parametrize(
    "rest", ["GROUP{k, 1 h} HAVING avg(k) > 0", "JOIN{k = j, 1 h} /b[@customer = '#'][@k != 0][@k->j]"]
)
def test_the_joins_of_different_customers_do_not_meet(rest: str) -> None:
    def work(count: int) -> int:
        broker, query = Broker(lateness=0), f"/a[@customer = '#'][@k != 0][@k->k] {rest}"
        broker.register_many((str(n), query.replace("#", str(n)), "xscl") for n in range(count))
        texts = [f"<{name} customer='{n}' k='1'/>" for name in "ab" for n in range(count)]
        broker.publish_many(
            [Document(text, text, timestamp=NOW + timedelta(seconds=n)) for n, text in enumerate(texts)]
        )
        return broker.stats()["join_pairs"] + broker.stats()["join_threshold_searches"]

    assert work(80) <= 2 * work(40)


def test_a_costly_entry_fails_alone() -> None:
    broker = Broker(BrokerSettings(threads=1, limits=Limits(cost_limit=200_000)))
    query = "/a/b[count(for $i in 1 to {} return $i + @k) != 0]"
    assert not broker.register_many(
        (str(size), query.format(size), "xscl") for size in [*range(1, 30), 900_000]
    ).refused
    report = broker.publish_many([Document("d", "<a><b k='1'/></a>", timestamp=NOW)])
    assert len(report.notifications) == 29
    assert [(letter.subscription_id, letter.kind) for letter in report.dead_letters] == [("900000", "cost_limit")]


def test_a_costly_entry_makes_only_its_own_total_uncertain() -> None:
    broker = Broker(BrokerSettings(threads=1, limits=Limits(cost_limit=200_000)))
    query = "/a/b[@cheap or count(for $i in 1 to {} return $i + @k) != 0][@k->k] GROUP{{k, 1 min}} HAVING count() > 0"
    broker.register_many((str(size), query.format(size), "xscl") for size in [*range(1, 30), 900_000])
    documents = [Document(name, f"<a><b k='1' {name}=''/></a>", timestamp=NOW) for name in ("costly", "cheap")]
    reports = [broker.publish_many(documents), broker.advance(NOW + timedelta(hours=1))]
    marks = {item.subscription_id: item.uncertainty for report in reports for item in report}
    assert marks.pop("900000") == "unread_input"
    assert list(marks.values()) == [None] * 29
    assert {letter.subscription_id for report in reports for letter in report.dead_letters} == {"900000"}


def outcomes(query: str, numbers: range, stream: list[tuple[int, str]], settings: BrokerSettings) -> list[object]:
    """The marks and dead letters of the subscriptions in which a number replaces `#`, for documents at some minutes."""
    broker = Broker(settings)
    assert not broker.register_many((str(n), query.replace("#", str(n)), "xscl") for n in numbers).refused
    reports = [
        broker.publish_many([Document(str(minute), text, timestamp=NOW + timedelta(minutes=minute))])
        for minute, text in stream
    ]
    reports.append(broker.advance(NOW + timedelta(days=1)))
    found = [(item.subscription_id, item.uncertainty) for report in reports for item in report]
    found += [(letter.subscription_id, letter.kind) for report in reports for letter in report.dead_letters]
    return [[outcome for name, outcome in found if name == str(n)] for n in numbers]


REQUEST = (0, "<a k='1'/>")
LARGE = "<b k='1' v='5'>" + "<c>1</c>" * 3000 + "</b>"


@pytest.mark.parametrize(
    ("query", "stream"),
    [
        (
            "/a[@k->k] NEXT{k = j, 1 h} /b[@v * # > 100][@k->j]",
            [REQUEST, (20, "<a k='2'/>"), (1, "<b k='1' v='5'/>"), (30, "<b k='1' v='200'/>")],
        ),
        (
            "/a[@k->k] NOT FOLLOWED BY{k = j, 1 h} /b[@v * # > 100 and xs:date(@on) > xs:date('2020-01-01')][@k->j]",
            [REQUEST, (1, "<b k='1' v='5' on='soon'/>")],
        ),
        ("/a[@k->k] NOT FOLLOWED BY{k = j, 1 h} /b[@v * # > 100][c->j]", [REQUEST, (1, LARGE)]),
        (
            "/b[@v * # > 100][@k->k][c->c] GROUP{k, 1 h} HAVING avg(c) > 0",
            [(0, LARGE), (1, "<b k='1' v='200'><c>1</c></b>")],
        ),
        (
            "/a[@k->k] NOT FOLLOWED BY{k = j, 1 h} /a/b[count(for $i in 1 to # idiv 30 * 900000 return @k) > 0][@k->j]",
            [REQUEST, (1, "<a><b k='1'/></a>")],
        ),
        (
            "/b[@v * # > 100][@k->k] GROUP{k, 1 h} HAVING avg(k) < 2",
            [(20, "<b k='2' v='200'/>"), (1, "<b k='1' v='5'/>"), (30, "<b k='1' v='200'/>")],
        ),
    ],
    ids=["late partner", "unreadable reply", "refused reply", "refused value", "costly reply", "late value"],
)
def test_a_lost_document_affects_only_the_entries_that_select_it(query: str, stream: list[tuple[int, str]]) -> None:
    joins = JoinSettings(lateness=timedelta(minutes=1), state_bytes=100_000)
    settings = BrokerSettings(threads=1, joins=joins, limits=Limits(cost_limit=1_000_000))
    shared = outcomes(query, range(1, 31), stream, settings)
    assert shared[0] != shared[-1]
    for number in (1, 20, 21, 29, 30):
        assert [shared[number - 1]] == outcomes(query, range(number, number + 1), stream, settings)


def test_entries_read_derived_streams() -> None:
    broker = Broker()
    rows = [(str(number), f"hits/hit/n[. != {number}]", "xscl") for number in range(30)]
    broker.register_many([("first", "SELECT <hit>{$n}</hit> FROM S/a[n->n] PUBLISH hits", "xscl"), *rows])
    report = broker.publish_many([Document("d", "<a><n>25</n></a>", "S", NOW)])
    assert {name for name, *_ in rows} - {item.subscription_id for item in report} == {"25"}


def test_the_meaning_of_a_join_does_not_depend_on_its_table() -> None:
    rows = rows_of(Shape("xscl", 0, TEMPLATES["left"].replace("#", "[title != «2»]"), SLOTS), 30)
    crowded, alone = Broker(), Broker()
    crowded.register_many(rows)
    alone.register_many(rows[-1:])
    assert crowded.index.join_meaning("29") == alone.index.join_meaning("29") != crowded.index.join_meaning("28")
