"""`GROUP … HAVING`: crossings, exact sums, time, changing subscriptions, limits and shared series."""

from __future__ import annotations

import hashlib
from bisect import bisect_left
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from itertools import accumulate
from pathlib import Path
from random import Random
from typing import Any

import pytest

from sardonyx import Broker, Document, Notification, PublishReport
from sardonyx.model import to_microseconds
from sardonyx.settings import BrokerSettings, JoinSettings, Limits

START = datetime(2020, 5, 1, tzinfo=UTC)
BLOCK = "/e[k->c][v->v]"
END = 10**7
AGGREGATES: dict[str, Callable[[list[Any]], Any]] = {
    "count()": len,
    "count(distinct v)": lambda values: len(set(values)),
    "sum(v)": sum,
}


def at(second: float) -> datetime:
    return START + timedelta(seconds=second)


def event(second: float, *values: object, key: str = "K", name: str | None = None) -> Document:
    content = "".join(f"<v>{value}</v>" for value in values or (1,))
    return Document(name or f"d{second}", f"<e><k>{key}</k>{content}</e>", None, at(second))


def total(having: str, window: str = "10 s") -> str:
    return f"{BLOCK} GROUP{{c, {window}}} HAVING {having}"


def watching(query: str, lateness: int = 0, cost_limit: int | None = None, **joins: Any) -> Broker:
    limits = Limits() if cost_limit is None else Limits(cost_limit=cost_limit)
    settings = BrokerSettings(joins=JoinSettings(lateness=timedelta(seconds=lateness), **joins), limits=limits)
    broker = Broker(settings)
    broker.register("total", query, language="xscl")
    return broker


def crossings(*reports: PublishReport, of: str = "total") -> list[tuple[float, str]]:
    """The second and the total of each notification."""
    told = [one for report in reports for one in report if one.subscription_id == of]
    return [((one.due - START).total_seconds(), one.result.split("<total>")[1].split("<")[0]) for one in told]  # type: ignore[operator, union-attr]


def played(broker: Broker, documents: Iterable[Document]) -> list[PublishReport]:
    return [broker.publish_many(documents), broker.advance(at(END))]


def run(query: str, documents: Iterable[Document], lateness: int = 0) -> list[tuple[float, str]]:
    reports = played(watching(query, lateness), documents)
    assert [letter for report in reports for letter in report.dead_letters] == []
    return crossings(*reports)


def test_twelve_failed_logins_give_one_notification() -> None:
    broker = watching("/login[@ok = 'no'][user->u] GROUP{u, 10 min} HAVING count() >= 5")
    logins = [Document(f"l{n}", "<login ok='no'><user>a&amp;b</user></login>", None, at(10 * n)) for n in range(12)]
    (told,) = broker.publish_many(logins)
    assert (told.kind, told.due, told.documents, told.document_id) == ("total", at(40), ("l4",), "l4")
    assert told.result == '<result><key name="u">a&amp;b</key><total>5</total></result>'
    named = b"".join(len(text).to_bytes(8, "little") + text for text in (b"total", b"a&b"))
    named += to_microseconds(at(40)).to_bytes(8, "little")
    assert told.notification_id == hashlib.blake2b(named, digest_size=16).hexdigest()
    assert len(broker.advance(at(END))) == 0


def test_first_seen_is_told_again_once_the_window_is_empty() -> None:
    events = [event(0), event(5), event(6, key="L"), event(15), event(25.000001)]
    assert run(total("count() >= 1"), events) == [(0, "1"), (6, "1"), (25.000001, "1")]
    assert run(total("count() >= 1", "INF"), events) == [(0, "1"), (6, "1")]
    assert run(total("count() >= 1", "0 s"), events) == [(second, "1") for second in (0, 5, 6, 15, 25.000001)]
    assert run(total("count() >= 0"), events) == []


def test_the_documents_of_one_timestamp_are_judged_together() -> None:
    broker = watching(total("sum(v) > 5"))
    assert len(broker.publish_many([event(1, 9, name="b"), event(1, -2, name="a")])) == 0
    assert len(broker.advance(at(1))) == 0
    (told,) = report = broker.publish(event(2, key="L"))
    assert (told.documents, crossings(report)) == (("a", "b"), [(1, "7")])
    assert run(total("sum(v) > 5"), [event(1, 9, name="b"), event(1, -4, name="a")]) == []


@pytest.mark.parametrize(
    ("having", "values", "expected"),
    [
        ("sum(v) > 0.3", ["0.1", "0.2"], []),
        ("sum(v) >= 0.3", ["0.1", "0.2"], [(1, "0.3")]),
        ("sum(v) > 1000", ["1e3", " 200.50 "], [(1, "1200.50")]),
        ("sum(v) > 0", ["+1.5E-3"], [(0, "0.0015")]),
        ("sum(v) > 10", ["11", "-2", "2", "1"], [(0, "11"), (2, "11")]),
        ("sum(v) > -1", ["-3", "2.75", "-1", "1.25"], [(1, "-0.25"), (3, "0.00")]),
        (f"sum(v) > {'9' * 24}", ["9" * 24] * 2, [(1, "1" + "9" * 23 + "8")]),
        (f"sum(v) > {'9' * 50}", ["9" * 24] * 2, []),
        (f"sum(v) >= 1.{'0' * 40}1", ["1", "1e-36"], [(1, f"1.{'0' * 35}1")]),
        (f"sum(v) > -1.{'0' * 40}1", ["-2", "1"], [(1, "-1")]),
        ("count() > 1.5", ["x", "y"], [(1, "2")]),
        ("count(distinct v) >= 3", ["a", "a", "1", "a", "1.0"], [(4, "3")]),
        ("count(distinct v) >= 2", ["x" * 99, "x" * 99, "x" * 98 + "y"], [(2, "2")]),
    ],
)
def test_aggregates_are_exact(having: str, values: list[str], expected: list[tuple[float, str]]) -> None:
    assert run(total(having), [event(second, value) for second, value in enumerate(values)]) == expected


def test_values_leave_the_window() -> None:
    assert run(total("sum(v) > 5"), [event(0, "0.125"), event(5, "0.5"), event(11, 5)]) == [(11, "5.5")]
    events = [event(0, "a"), event(1, "b"), event(9, "a"), event(12, "c"), event(19, "d")]
    assert run(total("count(distinct v) >= 3"), events) == [(19, "3")]


@pytest.mark.parametrize(
    "value", ["", "n/a", "NaN", "INF", "1,200", "1e", ".", "1" + "0" * 24, "1e-37", "1e99999999999"]
)
def test_a_value_that_cannot_be_added_is_a_dead_letter(value: str) -> None:
    broker = watching(total("sum(v) > 5"))
    broker.register("other", total("sum(v) > 50"), language="xscl")
    broker.register("count", total("count() >= 1"), language="xscl")
    published, advanced = played(broker, [event(1, value, 6, value)] * 2)
    assert [(one.subscription_id, one.document_id) for one in published.dead_letters] == [
        ("other", "d1"),
        ("total", "d1"),
    ]
    assert f'leaves out the value "{value}"' in published.dead_letters[0].message
    assert (crossings(advanced), crossings(advanced, of="count")) == ([(1, "6")], [(1, "1")])


def results(query: str, xml: str) -> list[str | None]:
    return sorted(one.result for one in played(watching(query), [Document("d", xml, None, START)])[1])  # type: ignore[type-var]


def test_several_keys_roots_and_values_in_one_document() -> None:
    select = "SELECT <r>{$c}={$total}</r> FROM "
    lines = "<o><l><k>A</k><v>1</v><v>1</v></l><l><k>A</k><k>A</k><k>B</k><v>5</v></l><l><k>C</k></l></o>"
    for block, aggregate, expected in [
        ("//l[k->c][v->v]", "count()", ["A=2", "B=1"]),
        ("//l[k->c][v->v]", "sum(v)", ["A=7", "B=5"]),
        ("//l[k->c][v->v]", "count(distinct v)", ["A=2", "B=1"]),
        ("/o[l[k->c][v->v]]", "count()", ["A=1", "B=1"]),
        ("/o[l[k->c][v->v]]", "sum(v)", ["A=7", "B=5"]),
        ("//*[.//k->c][.//v->v]", "sum(v)", ["A=7", "B=7", "C=7"]),
        ("//l[k->c][v[. > 1]->v]", "sum(v)", ["A=5", "B=5"]),
    ]:
        told = results(f"{select}{block} GROUP{{c, 1 s}} HAVING {aggregate} > 0", lines)
        assert told == [f"<r>{one}</r>" for one in expected], (block, aggregate)


def test_a_key_may_have_several_parts_of_any_length() -> None:
    long = "L" * 200
    told = results("/e[a->x][b->y] GROUP{y, x, 1 s} HAVING count() > 0", f"<e><a>{long}</a><a/><b>1</b></e>")
    assert told == [
        '<result><key name="y">1</key><key name="x"/><total>1</total></result>',
        f'<result><key name="y">1</key><key name="x">{long}</key><total>1</total></result>',
    ]


def test_select_reads_keys_and_the_total_as_values() -> None:
    select = "SELECT <r card='{$c}'>{if ($total > 5 and $c = '') then $total * 2 else 0}:{$total}</r> FROM "
    assert results(select + total("sum(v) > 5"), "<e><k/><v>6.50</v></e>") == ['<r card="">13:6.50</r>']


def test_subscriptions_that_share_a_query_keep_their_own_names() -> None:
    broker = watching("/e[k->c] GROUP{c, 1 s} HAVING count() > 0")
    broker.register("card", "/e[k->card] GROUP{card, 1 s} HAVING count() > 0", language="xscl")
    told = {one.subscription_id: one.result for one in played(broker, [event(0)])[1]}
    names = {"total": "c", "card": "card"}
    assert told == {own: f'<result><key name="{name}">K</key><total>1</total></result>' for own, name in names.items()}


@pytest.mark.parametrize("with_results", [True, False])
def test_five_failures_and_then_a_success(with_results: bool) -> None:
    failures = "/login[@ok = 'no'][user->u] GROUP{u, 10 min} HAVING count() >= 5 PUBLISH guessing"
    broker = watching(failures, results=with_results)
    success = "guessing/result[key->a] FOLLOWED BY{a = b, 5 min} /login[@ok = 'yes'][user->b]"
    broker.register("guessed", success, language="xscl")
    attempts = [("eve", "no")] * 4 + [("bob", "no"), ("eve", "no"), ("eve", "yes"), ("bob", "yes")]
    logins = [
        Document(f"l{n}", f"<login ok='{ok}'><user>{user}</user></login>", None, at(n))
        for n, (user, ok) in enumerate(attempts)
    ]
    crossed, guessed = broker.publish_many(logins)
    assert (crossed.documents, guessed.documents) == (("l5",), (crossed.notification_id, "l6"))
    assert (crossed.result is not None) == with_results


def test_disorder_and_duplicates_change_nothing() -> None:
    events = [event(second, second % 4 - 1) for second in range(0, 60, 3)] + [event(30, 2, name="twin")]
    for having in ("sum(v) >= 3", "count() >= 4", "count(distinct v) >= 4"):
        expected = run(total(having), sorted(events, key=lambda one: one.timestamp))  # type: ignore[arg-type, return-value]
        assert expected
        assert run(total(having), Random(1).sample(events * 2, 2 * len(events)), lateness=60) == expected


def test_a_document_behind_an_advance_counts_and_repeats_nothing(tmp_path: Path) -> None:
    broker = watching(total("count() >= 2"), lateness=20)
    assert crossings(*played(broker, [event(10)])) == []
    assert crossings(*played(broker, [event(9)])) == [(10, "2")]
    broker.save_state(tmp_path / "state")
    broker = watching(total("count() >= 2"), lateness=20)
    broker.restore_state(tmp_path / "state")
    assert crossings(*played(broker, [event(10, name="twin")])) == []
    assert crossings(*played(broker, [event(21), event(22), event(100)])) == [(22, "2")]


@pytest.mark.parametrize("aggregate", list(AGGREGATES))
def test_a_later_subscription_sees_only_later_documents(aggregate: str) -> None:
    query = total(f"{aggregate} >= 3", "1 min")
    values = iter(["1", "01", "1", "001", "0001", "01"])
    broker = watching(query, lateness=30)
    before = broker.publish_many([event(2, next(values)), event(4, next(values), name="old")])
    broker.register("later", query, language="xscl")
    reports = [before, *played(broker, [event(second, next(values)) for second in (1, 3, 4, 5)])]
    assert crossings(*reports) == ([(4, "4")] if "distinct" in aggregate else [(3, "3")])
    (later,) = [one for report in reports for one in report if one.subscription_id == "later"]
    assert (later.documents, crossings(*reports, of="later")) == (("d4",), [(4, "3")])


def test_a_restored_state_goes_on_with_the_same_ids(tmp_path: Path) -> None:
    def made() -> Broker:
        broker = watching(total("sum(v) > 4.5"), lateness=2)
        broker.register("distinct", total("count(distinct v) >= 3"), language="xscl")
        broker.register("count", total("count() >= 4"), language="xscl")
        return broker

    events = [event(second, f"{second % 5 - 1}.5", key="KL"[second % 2]) for second in range(30)]
    expected = [one for report in played(made(), events) for one in report]
    assert {one.subscription_id for one in expected} == {"total", "distinct", "count"}
    broker = made()
    told: list[Notification] = []
    for one in events:
        told += broker.publish(one)
        broker.save_state(tmp_path / "state")
        broker = made()
        broker.restore_state(tmp_path / "state")
    assert told + list(broker.advance(at(END))) == expected


def test_removing_subscriptions_frees_their_state() -> None:
    broker = watching(total("count() > 500", "1 d"))
    broker.register("short", total("count() > 500", "5 s"), language="xscl")
    broker.register("join", "/x->a JOIN{a = b, 1 s} /y->b", language="xscl")
    broker.publish_many(event(second, key=str(second % 10)) for second in range(100))
    assert (broker.stats()["join_state_series"], broker.stats()["join_state_series_values"]) == (10, 99)
    broker.unregister("total")
    broker.publish(event(100))
    assert (broker.stats()["join_state_series"], broker.stats()["join_state_series_values"]) == (6, 5)
    broker.unregister("short")
    broker.publish(event(101))
    assert [broker.stats()[name] for name in ("join_state_series", "join_deadlines", "join_state_bytes")] == [0, 0, 0]


def test_a_week_of_ever_new_keys_keeps_the_state_flat() -> None:
    broker = watching(total("count() >= 1", "1 h"), lateness=600)
    broker.register("sum", total("sum(v) > 1000000", "2 h"), language="xscl")
    broker.register("distinct", total("count(distinct v) > 1000", "2 h"), language="xscl")
    sizes = []
    for day in range(7):
        seconds = range(day * 86_400, (day + 1) * 86_400, 600)
        keys = [(second, key) for second in seconds for key in ("hot", f"{second:07}")]
        report = broker.publish_many(event(s, f"{s:07}.0e-7", key=key, name=f"{key}{s:07}") for s, key in keys)
        assert len(report) + len(broker.advance(at(seconds[-1] + 1))) == 144 + (day == 0)
        sizes.append(broker.stats())
    for name in ("join_state_series", "join_state_series_values", "join_state_bytes"):
        assert 0 < max(size[name] for size in sizes[1:]) <= 1.2 * sizes[0][name]
    assert sizes[-1]["join_state_series"] < 50


def test_series_count_towards_state_bytes_and_a_gap_is_reported() -> None:
    broker = watching(total("count() >= 2", "1 min"), state_bytes=20_000)
    assert broker.publish(event(0, key="first")).dead_letters == ()
    filled = broker.publish_many(event(1, key=f"{n}", name=f"f{n}") for n in range(100))
    assert {letter.kind for letter in filled.dead_letters} == {"state_limit"}
    assert 10_000 < broker.stats()["join_state_bytes"] <= 30_000
    assert [letter.kind for letter in broker.publish(event(30)).dead_letters] == ["state_limit"]
    broker.publish(Document("tick", "<tick/>", None, at(70)))
    reports = played(broker, [event(71), event(72), event(73, key="L"), event(74, key="L"), event(200), event(201)])
    assert crossings(*reports) == [(72, "2"), (74, "2"), (201, "2")]
    (letter,) = [letter for report in reports for letter in report.dead_letters]
    assert (letter.kind, letter.subscription_id, letter.document_id) == ("state_limit", "total", "d72")
    assert "may be incomplete" in letter.message
    assert [crossing.uncertainty for report in reports for crossing in report] == ["unread_input", None, None]


def test_a_document_beyond_the_budget_is_left_out_of_the_costly_total_alone() -> None:
    broker = watching(total("sum(v) >= 2"), cost_limit=200_000)
    broker.register("count", "/e[k->c] GROUP{c, 10 s} HAVING count() >= 2", language="xscl")
    keys = "".join(f"<k>{n}</k>" for n in range(100))
    wide = Document("wide", f"<e><k>K</k>{keys}{'<v>1</v>' * 100}</e>", None, at(0))
    reports = played(broker, [wide, event(1), event(2), event(50), event(51)])
    assert crossings(*reports, of="count") == [(1, "2"), (51, "2")]
    assert crossings(*reports) == [(2, "2"), (51, "2")]
    letters = [(one.kind, one.subscription_id, one.document_id) for report in reports for one in report.dead_letters]
    assert letters == [("cost_limit", "total", "wide"), ("cost_limit", "total", "d2")]


@pytest.mark.parametrize("aggregate", list(AGGREGATES))
def test_many_windows_and_thresholds_share_one_series(aggregate: str) -> None:
    """Subscriptions come in three waves between disordered documents, and each is compared with its definition."""
    random, broker = Random(aggregate), watching("/x->a JOIN{a = b, 1 s} /y->b", lateness=8)
    asked: list[tuple[int, int, int]] = []
    seen: list[tuple[int, Decimal]] = []
    reports = []
    for wave in range(3):
        more = [(len(seen), random.randrange(40), random.randrange(1, 25)) for _ in range(60)]
        queries = [total(f"{aggregate} >= {least}", f"{window} s") for _, window, least in more]
        broker.register_many((f"s{n}", query, "xscl") for n, query in enumerate(queries, len(asked)))
        asked += more
        for second in range(30 * wave, 30 * wave + 30):
            seen.append((second + random.randrange(8), Decimal(random.randrange(-6, 12))))
            reports.append(broker.publish(event(*seen[-1], name=f"d{second}")))
    reports.append(broker.advance(at(END)))
    assert broker.stats()["join_state_series"] == 1
    of = AGGREGATES[aggregate]
    for number, (since, window, least) in enumerate(asked):
        expected = []
        for now in sorted({second for second, _ in seen[since:]}):
            before, after = (of([v for s, v in seen[since:] if now - window <= s < end]) for end in (now, now + 1))
            expected += [(now, str(after))] if before < least <= after else []
        assert crossings(*reports, of=f"s{number}") == expected


@pytest.mark.parametrize("aggregate", list(AGGREGATES))
def test_a_long_series_with_many_windows_gives_each_crossing(aggregate: str) -> None:
    random, broker = Random(aggregate), Broker()
    seconds = list(accumulate(random.choice([1, 1, 1, 2, 3]) + 60 * (n % 250 == 0) for n in range(700)))
    values = [random.randrange(-150, 300) * (20 if n % 170 == 0 else 1) for n in range(700)]
    highest = 50_000 if aggregate == "sum(v)" else 500
    asked = [(400 * (n % 9 == 0), random.randrange(600), random.randrange(1, highest)) for n in range(150)]
    reports = []
    for start, end in ((0, 400), (400, 700)):
        queries = [
            (f"s{n}", total(f"{aggregate} >= {least}", f"{window} s")) for n, (_, window, least) in enumerate(asked)
        ]
        broker.register_many((*query, "xscl") for query, one in zip(queries, asked, strict=True) if one[0] == start)
        reports.append(broker.publish_many(map(event, seconds[start:end], values[start:end], strict=False)))
        reports.append(broker.advance(at(seconds[end - 1] + 1)))
    assert sum(map(len, reports)) > 50
    for number, (since, window, least) in enumerate(asked):
        expected = []
        for now in range(since, 700):
            own = values[max(since, bisect_left(seconds, seconds[now] - window)) : now + 1]
            if AGGREGATES[aggregate](own) >= least > AGGREGATES[aggregate](own[:-1]):
                expected.append((seconds[now], str(AGGREGATES[aggregate](own))))
        assert crossings(*reports, of=f"s{number}") == expected


def test_windows_that_cannot_cross_are_not_looked_at() -> None:
    broker = watching(total("count() > 1000"))
    broker.register_many((f"s{n}", total(f"count() > {500 + n}", f"{n} s"), "xscl") for n in range(1, 500))
    assert crossings(*played(broker, [event(second) for second in range(200)])) == []
    assert broker.stats()["join_threshold_searches"] <= 200


@pytest.mark.parametrize("others", ["", "[v >= -1][v < 99][v <= 99]"], ids=["one", "four"])
def test_blocks_that_differ_in_thresholds_share_their_series(others: str) -> None:
    broker = Broker()
    queries = [
        (f"s{n}", f"/e[v > {n}]{others}[k->c] GROUP{{c, 1 min}} HAVING count() >= 2", "xscl") for n in range(120)
    ]
    assert not broker.register_many(queries).warnings
    reports = played(broker, [event(0, 3), event(1, 1), event(2, 2)])
    assert [crossings(*reports, of=f"s{n}") for n in range(3)] == [[(1, "2")], [(2, "2")], []]
    assert broker.stats()["join_state_series_values"] == 3


def test_thresholds_below_the_root_get_a_warning() -> None:
    broker = Broker()
    query = "/e[v[. > {n}]->v][k->c] GROUP{{c, 1 min}} HAVING count(distinct v) >= 2"
    report = broker.register_many((f"s{n}", query.format(n=n), "xscl") for n in range(120))
    assert len(report.warnings) == 1
    reports = played(broker, [event(0, 3), event(1, 1), event(2, 2)])
    assert [crossings(*reports, of=f"s{n}") for n in range(3)] == [[(1, "2")], [(2, "2")], []]


@pytest.mark.parametrize("aggregate", AGGREGATES)
@pytest.mark.parametrize(
    ("step", "seconds"), [(7, 260), pytest.param(1, 600, marks=pytest.mark.soak)], ids=["some", "all"]
)
def test_shared_thresholds_on_a_busy_key_answer_as_each_alone(
    aggregate: str, step: int, seconds: int, tmp_path: Path
) -> None:
    """Windows are long, so that totals slide; documents come after advances, so that totals slide back."""
    random, settings = Random(aggregate), BrokerSettings(joins=JoinSettings(lateness=timedelta(seconds=20)))
    least = {"count()": (10, 70), "count(distinct v)": (8, 28), "sum(v)": (-50, 400)}[aggregate]
    queries = [
        f"/e[n > {random.randrange(6)}][n <= {random.randrange(6, 10)}][k->c][v->v]"
        f" GROUP{{c, {random.choice((40, 90, 150))} s}} HAVING {aggregate} >= {random.randint(*least)}"
        for _ in range(40)
    ]
    shared, alone = Broker(settings), [Broker(settings) for _ in queries]
    found: list[list[Notification]] = [[], []]
    for second in range(seconds):
        for number in range(20) if second == 0 else range(20, 40) if second % 100 == 50 else ():
            if number % 6 == second // 100 or second == 0:
                for broker in (shared, alone[number]):
                    broker.register(f"s{number}", queries[number], language="xscl")
        value = Decimal(random.randrange(-10, 25)) / random.choice((1, 1, 1, 4))
        xml = f"<e><k>K</k><n>{random.randrange(11)}</n><v>{value}</v></e>"
        document = Document(f"d{second}", xml, None, at(second - random.choice((0, 0, 0, 1, 7))))
        for own, brokers in zip(found, ([shared], alone[::step]), strict=True):
            for broker in brokers:
                own += [*broker.publish(document), *(broker.advance(at(second + 1)) if second % 3 == 0 else ())]
        if second % 170 == 169:
            shared.save_state(tmp_path / "state")
            shared.restore_state(tmp_path / "state")
    compared = [one for one in found[0] if int(one.subscription_id[1:]) % step == 0], found[1]
    together, apart = (sorted((one.notification_id, one.documents, one.result) for one in side) for side in compared)
    assert together == apart != []
    assert len({one.subscription_id for one in found[0]}) > 10
    assert shared.stats()["join_state_series"] == 1


def test_a_value_of_nested_roots_counts_once_if_either_root_passes() -> None:
    broker = Broker()
    bounds = {"outer": (5, 0), "inner": (0, 5), "both": (0, 0), "neither": (5, 5)}
    for name, (x, y) in bounds.items():
        query = f"//e[@x > {x}][@y > {y}][.//k->c][.//v->v] GROUP{{c, 1 s}} HAVING sum(v) > 0"
        broker.register(name, query, language="xscl")
    xml = '<e x="9" y="1"><e x="1" y="9"><k>K</k><v>7</v></e></e>'
    reports = played(broker, [Document("d", xml, None, at(0))])
    assert [crossings(*reports, of=name) for name in bounds] == [[(0, "7")]] * 3 + [[]]


def test_a_value_that_is_no_number_fails_only_for_the_thresholds_that_it_passes() -> None:
    broker = Broker()
    for least in (1, 5):
        broker.register(f"s{least}", f"/e[n > {least}][k->c][v->v] GROUP{{c, 1 s}} HAVING sum(v) > 0", language="xscl")
    report = broker.publish(Document("d", "<e><k>K</k><n>3</n><v>many</v></e>", None, at(0)))
    assert [letter.subscription_id for letter in report.dead_letters] == ["s1"]


def test_a_dead_letter_names_a_document_that_its_own_total_counts() -> None:
    broker, query = Broker(), "/e[v > {}][k->c] GROUP{{c, 1 min}} HAVING count() >= 1"
    broker.register("loose", query.format(0), language="xscl")
    broker.register("failing", "SELECT <r>{xs:integer($c)}</r> FROM " + query.format(5), language="xscl")
    _, report = played(broker, [event(0, 9, name="a"), event(0, 1, name="z")])
    assert [(letter.subscription_id, letter.document_id) for letter in report.dead_letters] == [("failing", "a")]
