"""Averages, extremes, "fewer than", operators without a key, and quiet periods, by example and by their work."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from datetime import timedelta
from itertools import permutations
from pathlib import Path
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits, Notification
from sardonyx.joins.progress import InputProgress
from sardonyx.model import to_microseconds
from tests.joins.readings import START, at, broker_with, reading

READING = "/r[@host->h][@v->v]"
HOT = "/r[@v > 100][@host->a] NOT FOLLOWED BY{a = b, 10 min} /r[@v <= 100][@host->b]"


def notified(query: str, documents: Iterable[Document], until: float = 10**6) -> list[Notification]:
    broker = broker_with(query)
    return [*broker.publish_many(documents), *broker.advance(at(until))]


def dues(found: Iterable[Notification]) -> list[float]:
    return [(each.due - START).total_seconds() for each in found if each.due]


def work(broker: Broker) -> int:
    return broker.stats()["join_threshold_searches"]


@pytest.mark.parametrize(
    ("having", "values", "total"),
    [
        ("avg(v) > 1", (1, 1, 2), "1.333333"),
        ("avg(v) < 1", (1, 1, 0), "0.666667"),
        ("avg(v) >= 0.15", ("0.10", "0.2"), "0.15"),
        ("avg(v) < 0", (1, -2), "-0.5"),
        (f"avg(v) > 0.{'3' * 36}", (0, 0, 1), "0.333333"),
        ("max(v) > 5", ("1.50", 7), "7.00"),
        ("min(v) <= -1", (3, -1), "-1"),
    ],
)
def test_aggregates_are_exact(having: str, values: tuple[object, ...], total: str) -> None:
    (found,) = notified(f"{READING} GROUP{{h, INF}} HAVING {having}", map(reading, range(9), values, strict=False))
    assert found.result == f'<result><key name="h">A</key><total>{total}</total></result>'
    assert (found.key, found.documents) == (("A",), (f"A{len(values) - 1}",))


def test_an_average_that_rises_as_a_value_leaves_names_that_document() -> None:
    (found,) = notified(f"{READING} GROUP{{h, 10 s}} HAVING avg(v) > 100", [reading(0, 0), reading(4, 150)])
    assert (dues([found]), found.documents, found.kind) == ([10], ("A0",), "total")


def test_a_result_has_each_aggregate_and_select_may_ask_for_more() -> None:
    total, documents = f"{READING} GROUP{{1 min}} HAVING avg(v) > 2 and count() >= 2", [reading(0, 1), reading(1, 4)]
    (found,) = notified(total, documents)
    assert found.result == '<result><total name="avg(v)">2.5</total><total name="count()">2</total></result>'
    assert found.key == ()
    (found,) = notified(f"SELECT <r>{{$total, $count, $sum, $avg, $min, $max}}</r> FROM {total}", documents)
    assert found.result == "<r>2.5 2 5 2.5 1 4</r>"


def test_a_key_may_have_the_name_of_an_aggregate() -> None:
    (found,) = notified("SELECT <r>{$max}</r> FROM /r[@host->max] GROUP{max, 1} HAVING count() > 0", [reading(0)])
    assert found.result == "<r>A</r>"


def test_fewer_than_waits_for_a_whole_window_and_fires_without_a_document() -> None:
    broker = broker_with("/r GROUP{5 min} HAVING count() < 300")
    assert not [*broker.publish_many(map(reading, range(1000))), *broker.advance(at(1000))]
    (found,) = broker.advance(at(10**6))
    assert (dues([found]), found.result) == ([1000], "<result><total>299</total></result>")
    assert dues(notified("/r GROUP{5 min} HAVING count() < 300", map(reading, range(0, 1000, 2)))) == [300]


def test_a_key_whose_window_has_emptied_is_forgotten() -> None:
    broker = broker_with(f"{READING} GROUP{{h, 10 s}} HAVING count() < 1 QUIET{{h, 5 s}}")
    found = broker.publish_many([reading(0), reading(5), reading(100), Document("end", "<e/>", timestamp=at(200))])
    assert dues(found) == [15, 110]
    stats = broker.stats()
    assert [stats[f"join_{name}"] for name in ("state_series", "state_quiet_periods", "deadlines")] == [0, 0, 0]


def test_always_above_needs_a_whole_window_too() -> None:
    query = f"{READING} GROUP{{h, 10 min}} HAVING min(v) > 100"
    assert dues(notified(query, (reading(n, 150) for n in range(0, 3600, 10)))) == [600]
    assert dues(notified(query, (reading(n, 150 if n % 500 else 90) for n in range(0, 3600, 10)), until=3600)) == []


@pytest.mark.parametrize("query", ["/r GROUP{10 s} HAVING count() < 2", "/r QUIET{10 s}"])
def test_rules_wait_for_a_backlog_and_are_uncertain_past_an_unread_input(query: str) -> None:
    broker, read_us = broker_with(query), to_microseconds(at(-5))
    broker.joins.report_progress([InputProgress(None, read_us)])
    assert not [*broker.publish(reading(0)), *broker.advance(at(100))]
    broker.joins.report_progress([InputProgress(None, read_us, holds=False)])
    assert [each.uncertainty for each in broker.advance(at(100))] == ["unread_input"]


@pytest.mark.parametrize("query", ["/r GROUP{10 s} HAVING count() < 1", "/r QUIET{10 s}"])
def test_a_late_document_makes_uncertain_what_it_might_have_prevented(query: str) -> None:
    broker = broker_with(query)
    broker.publish(Document("ahead", "<e/>", timestamp=at(5)))
    assert [each.kind for each in broker.publish(reading(4)).dead_letters] == ["late_document"]
    found = [*broker.publish_many([reading(6), reading(100)]), *broker.advance(at(200))]
    assert [each.uncertainty for each in found] == ["unread_input", None]


def test_silence_without_a_key_is_one_notification_for_each_pause() -> None:
    documents = [reading(0), reading(5, host="B"), reading(5, host="C"), reading(100)]
    found = notified("/r NOT FOLLOWED BY{10 s} /r", documents)
    assert (dues(found), [each.key for each in found]) == ([15, 110], [(), ()])


def test_the_way_round_a_missing_predecessor() -> None:
    query = "/r[@v = 2][@host->a] NOT FOLLOWED BY{a = b, -1 h TO 0 s} /r[@v = 1][@host->b]"
    assert [each.key for each in notified(query, [reading(0, 1), reading(9, 2), reading(9, 2, "B")])] == [("B",)]


def test_one_hot_hour_is_one_alert() -> None:
    documents = [reading(n, 150 if n % 7200 <= 3600 else 50) for n in range(0, 14_400, 10)]
    assert len(notified(HOT, documents)) == 2 * 301
    assert dues(notified(f"{HOT} QUIET{{a, 30 min}}", documents)) == [600, 7800]


def test_a_total_that_keeps_crossing_is_one_alert() -> None:
    query, documents = f"{READING} GROUP{{h, 1 min}} HAVING count() >= 5", list(map(reading, range(0, 1300, 13)))
    every = notified(query, documents)
    (first,) = notified(f"{query} QUIET{{h, 1 min}}", documents)
    assert (len(every), first) == (96, every[0])


def test_a_quiet_period_follows_event_time_and_ties_go_to_the_smallest_id(tmp_path: Path) -> None:
    tied = [reading(1, name=name) for name in "xyz"]
    documents = [reading(22), reading(11), *tied, reading(3, host="B")]
    smallest = min(notified(f"{READING} QUIET{{h, 10 s}}", [each])[0].notification_id for each in tied)
    for order in (documents, documents[::-1]):
        broker = broker_with(f"{READING} QUIET{{h, 10 s}}", lateness=60)
        for document in order:
            assert not broker.publish(document)
            broker.save_state(tmp_path / "state")
            broker.restore_state(tmp_path / "state")
        assert broker.joins.pending("q0", 0)[0] == 3
        first, *others = broker.advance(at(100))
        assert (first.notification_id, first.kind, first.key) == (smallest, "match", ("A",))
        assert [each.document_id for each in others] == ["B3", "A22"]


def test_only_what_is_notified_is_published() -> None:
    broker = broker_with(f"{READING} QUIET{{10 s}} PUBLISH first", "first/result GROUP{INF} HAVING count() >= 2")
    found = broker.publish_many([reading(0), reading(1, host="B"), reading(50), reading(99, name="end")])
    assert [(each.subscription_id, each.due) for each in found] == [("q0", None), ("q0", None), ("q1", at(50))]


def test_an_edit_keeps_a_quiet_period_only_with_its_meaning() -> None:
    broker = broker_with(f"{READING} QUIET{{h, INF}}")
    assert len(broker.publish_many([reading(0), reading(1)])) == 1
    broker.register("q0", f"{READING}  quiet{{$h, INF}}", language="xscl", keep_state=True)
    assert not broker.publish_many([reading(2), reading(3)])
    broker.register("q0", f"{READING} QUIET{{h, 1 d}}", language="xscl", keep_state=True)
    assert [each.document_id for each in broker.publish_many([reading(4), reading(5)])] == ["A4"]
    assert broker.stats()["join_state_quiet_periods"] == 1


def test_a_key_is_remembered_only_for_the_periods_of_the_rules_that_it_has_matched() -> None:
    broker = broker_with("/r[@v > 0][@host->h] QUIET{h, 1 s}", "/r[@v > 100][@host->h] QUIET{h, INF}")
    broker.publish_many([reading(0, 200), reading(1), *(reading(10 * n, host=f"B{n}") for n in range(1, 30))])
    assert broker.stats()["join_state_quiet_periods"] <= 3
    found = [*broker.publish(reading(500, 200)), *broker.advance(at(600))]
    assert [result.subscription_id for result in found if result.document_id == "A500"] == ["q0"]


@pytest.mark.parametrize("count", [1, 12])
def test_results_with_one_timestamp_are_not_all_held(count: int) -> None:
    rules = [f"/r[@v >= {n}]" for n in range(count)]
    documents = [reading(0, n % count, host="x" * 5000, name=f"d{n}") for n in range(120)]
    plain, quiet = broker_with(*rules), broker_with(*(f"{rule} QUIET{{1 h}}" for rule in rules))
    results = list(plain.publish_many(documents))
    ids = [[result.notification_id for result in results if result.subscription_id == f"q{n}"] for n in range(count)]
    assert not quiet.publish_many(documents)
    size = quiet.stats()["join_state_bytes"]
    found = [*quiet.publish(reading(5, count)), *quiet.advance(at(9))]
    assert sorted(result.notification_id for result in found) == sorted(map(min, ids))
    assert size < 50 * 5000


def test_a_burst_takes_no_more_state_than_one_result() -> None:
    broker, sizes = broker_with(f"{READING} QUIET{{h, 1 d}}"), set()
    for second in range(1000, 1500):
        broker.publish(reading(second))
        sizes.add(broker.stats()["join_state_bytes"])
    assert len(sizes) <= 2


@pytest.mark.parametrize("having", ["avg(v) > 1", "count() < ", "count() >= 1 and max(v) > 1"])
def test_thresholds_share_one_series_and_are_searched(having: str) -> None:
    broker = broker_with(*(f"{READING} GROUP{{h, 20 s}} HAVING {having}{n}" for n in range(100, 2100)))
    broker.publish_many(reading(n, n % 7) for n in range(50))
    searched = work(broker)
    assert not broker.publish_many(reading(n, n % 7) for n in range(50, 150))
    assert broker.stats()["join_state_series"] == 1
    assert work(broker) - searched < 100 * 50


def test_single_edits_reach_the_index() -> None:
    total = f"{READING} GROUP{{h, 1 s}} HAVING max(v) > "
    broker, live = broker_with(*(f"{total}{n}" for n in range(100))), set(range(100))
    for step in range(60):
        assert {
            each.subscription_id for each in broker.publish_many([reading(9 * step, 500), reading(9 * step + 5, -1)])
        } == {f"q{n}" for n in live}
        broker.unregister(f"q{step}")
        broker.register(f"q{100 + step}", f"{total}{step // 2}", language="xscl")
        live ^= {step, 100 + step}


def test_extremes_of_a_long_window_equal_a_scan() -> None:
    values = [(n * 7919) % 1009 for n in range(1500)]
    query = f"SELECT <r>{{$min, $max}}</r> FROM {READING} GROUP{{h, 299 s}} HAVING count() < 300 and max(v) >= 0"
    found = notified(query, map(reading, range(1500), values, strict=False), until=1499)
    # Each second, the count falls to 299 as the oldest value leaves.
    windows = (values[end - 298 : end + 1] for end in range(299, 1499))
    assert [each.result for each in found] == [f"<r>{min(own)} {max(own)}</r>" for own in windows]


@pytest.mark.parametrize(
    ("form", "warns"),
    [
        ("/r[@v > {}] GROUP{{1 s}} HAVING count() < 5", True),
        ("/r[@v > {}][@w->w] GROUP{{1 s}} HAVING avg(w) > 5", True),
        ("/r[v[. > {}]->v] GROUP{{1 s}} HAVING max(v) > 5", True),
        ("/r[@v > 1] GROUP{{{0} s}} HAVING count() < {0}", False),
        ("/r[@v > {0}][@w->w] GROUP{{{0} s}} HAVING max(w) > {0}", True),
    ],
)
def test_registration_warns_of_many_totals_that_share_no_series(form: str, warns: bool) -> None:
    assert bool(Broker().register_many((f"q{n}", form.format(n), "xscl") for n in range(200)).warnings) == warns


def test_explain_shows_what_leaves_the_window_and_the_quiet_period() -> None:
    broker = broker_with(f"{READING} GROUP{{10 s}} HAVING count() < 2 and avg(v) > 0 QUIET{{1 h}}")
    text = str(broker.explain("q0", reading(0, 1), reading(4, 3)))
    assert "no whole window has been seen yet" in text
    assert 'count(), avg(v) go from 2, 2 to 1, 3 without "A0": it crosses' in text
    assert "QUIET for 1 h" in text


def after_late(queries: Iterable[str], late: Iterable[Document]) -> Broker:
    """A broker with a clock, for which some documents before second 10,000 have come too late."""
    broker = broker_with(*queries)
    broker.publish(Document("ahead", "<e/>", timestamp=at(10_000)))
    assert {each.kind for each in broker.publish_many(late).dead_letters} == {"late_document"}
    return broker


@pytest.mark.parametrize(
    "query",
    [
        f"{READING} QUIET{{h, INF}}",
        f"{READING} QUIET{{v, h, 1 h}}",
        f"{READING} GROUP{{h, 1 h}} HAVING max(v) > 0",
        f"{READING} GROUP{{v, h, INF}} HAVING max(v) > 0",
        f"{READING} GROUP{{h, 1 h}} HAVING count() > 0",
        f"{READING} GROUP{{v, h, INF}} HAVING sum(v) > 0",
        f"{READING} GROUP{{v, h, 1 h}} HAVING count() > 0 QUIET{{h, 1 h}}",
        "/r[@host->a] NOT FOLLOWED BY{a = b, 1 s} /s[@host->b] QUIET{a, 1 h}",
        "/r[@host->a] JOIN{a = b, 1 s} /t[@host->b] QUIET{b, 1 h}",
        "/r[@host->a] JOIN{a = b, 1 s} /t->x[@host->b] QUIET{x, b, 1 h}",
        "/r[@host->a] JOIN{a = b, 1 s} /t[@host->b] JOIN{b = c, 1 s} /u[@host->c] QUIET{c, 1 h}",
        "/t[@host->a] JOIN{a = b, 1 s} /u[@host->b] JOIN{b = c, 1 s} /r[@host->c] QUIET{a, 1 h}",
        "/t[@host->a] JOIN{a = b, 1 s} /r[@host->b] NOT FOLLOWED BY{b = c, 1 s} /s[@host->c] QUIET{a, 1 h}",
    ],
)
def test_a_late_document_makes_only_its_own_key_uncertain(query: str, tmp_path: Path) -> None:
    broker = after_late([query], [reading(9_999, host="Z")])
    partners = [
        Document(name + host, f'<{name} host="{host}"/>', timestamp=at(10_001)) for name in "tu" for host in "BZ"
    ]
    assert not broker.publish_many([reading(10_001, host="B"), reading(10_001, host="Z"), *partners])
    broker.save_state(tmp_path / "state")
    broker.restore_state(tmp_path / "state")
    found = {"Z" in each.key: each.uncertainty for each in broker.advance(at(10_100))}
    assert found == {True: "unread_input", False: None}


def test_a_late_document_concerns_all_values_of_a_key_that_it_does_not_determine() -> None:
    broker = after_late(
        ["/r[@host->a] JOIN{a = b, 1 min} /t[@host->b][@to->c] QUIET{c, 1 h}"], [reading(9_999, host="Z")]
    )
    broker.publish_many([reading(10_001), Document("t", '<t host="A" to="x"/>', timestamp=at(10_001))])
    assert [each.uncertainty for each in broker.advance(at(10_100))] == ["unread_input"]


def test_two_values_that_an_absence_compares_with_one_may_differ() -> None:
    pair = "/r[@host->a][@v->v] JOIN{v = w, 1 h} /t[@host->c][@v->w]"
    broker = broker_with(pair + " NOT FOLLOWED BY{a = b and c = b, 1 s} /s[@host->b] QUIET{a, 1 h}")
    late, timely = (Document(f"t{n}", '<t host="B" v="1"/>', timestamp=at(n)) for n in (50, 101))
    broker.publish_many([reading(0), Document("ahead", "<e/>", timestamp=at(100)), late, timely], together=False)
    assert [each.uncertainty for each in broker.advance(at(1000))] == ["unread_input"]


@pytest.mark.parametrize("host", ["Z", "Z" * 100])
def test_a_late_reply_ends_only_its_own_absence(host: str) -> None:
    broker = broker_with("/t[@host->a][@to->c] NOT FOLLOWED BY{a = b, 1 h} /r[@host->b] QUIET{c, 1 h}")
    broker.publish_many(Document(each, f'<t host="{each}" to="{each}"/>', timestamp=at(0)) for each in ("B", host))
    broker.publish_many([Document("ahead", "<e/>", timestamp=at(100)), reading(50, host=host)], together=False)
    found = {each.document_id: each.uncertainty for each in broker.advance(at(10_000))}
    assert found == {"B": None}


def marks_beside(others: list[str], late: Iterable[Document]) -> list[str | None]:
    """The uncertainty of the hosts A and Z in a small state, after some late documents and then a late one of Z."""
    broker = Broker(BrokerSettings(joins=JoinSettings(state_bytes=1 << 20, lateness=timedelta(0)), threads=1))
    queries = [f"{READING} QUIET{{h, 1 d}}", *others]
    broker.register_many((f"q{number}", query, "xscl") for number, query in enumerate(queries))
    broker.publish(Document("ahead", "<e/>", timestamp=at(10_000)))
    broker.publish_many([*late, reading(9_999, host="Z")])
    assert broker.stats()["join_state_bytes"] < 1 << 18
    found = [*broker.publish_many([reading(10_001), reading(10_002, host="Z")]), *broker.advance(at(10_100))]
    return [each.uncertainty for each in found if each.subscription_id == "q0"]


@pytest.mark.parametrize("rules", [1, 40])
def test_the_late_documents_of_other_rules_make_no_key_uncertain(rules: int) -> None:
    others = [f"/s{number}[@host->h] QUIET{{h, 1 d}}" for number in range(rules)]
    late = (Document(f"d{n}", f'<s{n % rules} host="h{n}"/>', timestamp=at(n)) for n in range(3000))
    assert marks_beside(others, late) == [None, "unread_input"]


def test_a_long_backlog_of_few_keys_makes_no_other_key_uncertain() -> None:
    late = (reading(n, n, host=f"h{n % 5}") for n in range(1000))
    assert marks_beside([f"{READING} QUIET{{v, 1 d}}"], late) == [None, "unread_input"]


def test_late_documents_expire_although_another_stream_stands_still() -> None:
    broker = broker_with(f"A{READING} QUIET{{h, 1 min}}", "B/r QUIET{1 min}")
    broker.publish_many([Document("b", "<e/>", "B", at(0)), Document("a", "<e/>", "A", at(100))])
    before = broker.stats()["join_state_bytes"]
    broker.publish_many(replace(reading(n, host=f"h{n}"), stream="A") for n in range(50))
    assert broker.stats()["join_state_bytes"] > before
    broker.publish(Document("z", "<e/>", "A", at(1000)))
    assert broker.stats()["join_state_bytes"] == before


def test_late_documents_are_remembered_only_for_the_rules_that_read_them_and_as_long() -> None:
    def sizes(late: int, *queries: str) -> list[int]:
        broker = after_late(["/other QUIET{INF}", *queries], [reading(n, host=f"h{n % 50}") for n in range(late)])
        before = broker.stats()["join_state_bytes"]
        broker.publish(Document("end", "<e/>", timestamp=at(10**6)))
        return [before, broker.stats()["join_state_bytes"]]

    plain, hourly = "/r[@host->a] JOIN{a = b, 1 s} /s[@host->b]", f"{READING} QUIET{{h, 3 h}}"
    assert sizes(1, plain) == sizes(200, plain)
    few, many = sizes(1, hourly), sizes(200, hourly)
    assert (few[0] < many[0], few[1]) == (True, many[1])
    assert sizes(50, f"{READING} QUIET{{h, INF}}") == sizes(200, f"{READING} QUIET{{h, INF}}")


@pytest.mark.parametrize("order", [1, -1])
def test_late_documents_take_a_small_share_of_the_state(order: int) -> None:
    broker = Broker(BrokerSettings(joins=JoinSettings(state_bytes=1 << 20, lateness=timedelta(0)), threads=1))
    broker.register("q", f"{READING} QUIET{{h, 1 d}}", language="xscl")
    broker.publish_many([Document("ahead", "<e/>", timestamp=at(10_000))])
    for n in range(3000)[::order]:
        broker.publish(reading(n, host=f"h{n}"))
    assert broker.stats()["join_state_bytes"] < 1 << 18
    found = [*broker.publish(reading(10_001, host="h2999")), *broker.advance(at(10_100))]
    assert [each.uncertainty for each in found] == ["unread_input"]


def test_a_result_that_cannot_be_made_suppresses_nothing_and_is_always_reported() -> None:
    for order in permutations([reading(0, "x"), reading(1, 1), reading(2, "y"), reading(3, 2)]):
        broker = broker_with(f"SELECT <r>{{xs:integer($v)}}</r> FROM {READING} QUIET{{h, 1 h}}", lateness=10)
        reports = [*map(broker.publish, order), broker.advance(at(100))]
        assert [each.result for report in reports for each in report] == ["<r>1</r>"]
        assert sorted(each.document_id for report in reports for each in report.dead_letters) == ["A0", "A2"]


@pytest.mark.parametrize(
    ("query", "seconds"),
    [
        ("/r GROUP{10 s} HAVING count() > 1", 10),
        ("/r->a JOIN{a = b, 10 s} /s->b FOLLOWED BY{b = c, 5 s} /t->c", 10),
        ("/r GROUP{10 s} HAVING count() < 1", 20),
        ("/r->a FOLLOWED BY{a = b, 10 s} /s->b QUIET{5 s}", 15),
    ],
)
def test_the_extent_of_a_rule_is_all_that_it_remembers(query: str, seconds: int) -> None:
    assert broker_with(query).index.join_extent("q0") == ([], seconds * 10**6)


def limited(query: str, cost_limit: int) -> Broker:
    joins = JoinSettings(lateness=timedelta(0))
    broker = Broker(BrokerSettings(joins=joins, limits=Limits(cost_limit=cost_limit), threads=1))
    broker.register("q", query, language="xscl")
    return broker


@pytest.mark.parametrize(
    ("block", "content"),
    [
        ("[l/q->q][l/p->p]", "<l><q>1</q><p>2</p></l>" * 600),
        ("[l[q->q][p->p]]", f"<l>{'<q>1</q><p>2</p>' * 600}</l>"),
    ],
    ids=["apart", "below one node"],
)
def test_conditions_on_several_variables_form_no_cross_product(block: str, content: str) -> None:
    broker = limited(f"/o[@c->c]{block} GROUP{{c, 1 h}} HAVING sum(q) > 1 or sum(p) > 1 or count() > 1", 500_000)
    assert not broker.publish(Document("d", f'<o c="1">{content}</o>', timestamp=at(0))).dead_letters
    (found,) = broker.advance(at(5))
    totals = '<total name="sum(q)">600</total><total name="sum(p)">1200</total><total name="count()">1</total>'
    assert found.result == f'<result><key name="c">1</key>{totals}</result>'


def test_unrelated_edits_add_no_work_to_a_total() -> None:
    broker = broker_with(f"{READING} GROUP{{h, 1 d}} HAVING avg(v) > 5")
    for second in range(30):
        broker.register("other", f"/x->a JOIN{{a = b, {second + 1} s}} /y->b", language="xscl")
        broker.publish(reading(second))
    broker.register("new", f"{READING} GROUP{{h, 1 d}} HAVING avg(v) > 6", language="xscl")
    searched = work(broker)
    broker.publish_many(map(reading, range(100, 200)))
    assert work(broker) - searched <= 100 * 4


def behind(query: str, values: Iterable[object], cause: str) -> tuple[set[str], int]:
    """The notification ids and the work of a rule on the stream A, if time runs far ahead after each document."""
    broker, reports = limited(f"A{query}", 20_000), []
    for second, value in enumerate(values):
        reports.append(broker.publish(replace(reading(second, value), stream="A")))
        if cause == "advance":
            reports.append(broker.advance(at(10**4 * (1 + second))))
        elif cause == "stream":
            reports.append(broker.publish(Document(f"b{second}", "<e/>", "B", at(10**4 * (1 + second)))))
    reports.append(broker.advance(at(10**8)))
    assert not [each for report in reports for each in report.dead_letters]
    ids = [each.notification_id for report in reports for each in report]
    assert len(ids) == len(set(ids))
    return set(ids), work(broker)


@pytest.mark.parametrize(
    ("having", "cause"),
    [
        ("avg(v) > 1003", "advance"),
        ("avg(v) > 1010", "stream"),
        ("min(v) > 1003", "stream"),
        ("max(v) < 1003", "advance"),
        ("count() < 100", "stream"),
        ("sum(v) <= 50000", "advance"),
        ("count(distinct v) < 3", "advance"),
        ("count() >= 50 and avg(v) < 1001 or max(v) > 2000", "stream"),
    ],
)
def test_time_that_runs_ahead_costs_each_document_a_search_and_loses_nothing(having: str, cause: str) -> None:
    query, values = f"{READING} GROUP{{h, 1 h}} HAVING {having}", [1000 + n * n % 7 for n in range(300)]
    ids, cost = behind(query, values, cause)
    assert behind(query, values, "nothing")[0] <= ids
    # To judge every departure again would take 150 searches for the average document.
    assert cost < 50 * len(values)


@pytest.mark.parametrize("seed", range(4))
def test_skipped_departures_hide_no_crossing_of_a_long_window(seed: int, tmp_path: Path) -> None:
    """One advance skips departures. Steps of one second leave none to skip."""
    random, functions = Random(seed), ["avg(v)", "min(v)", "max(v)", "sum(v)", "count()", "count(distinct v)"]

    def comparison() -> str:
        return f"{random.choice(functions)} {random.choice(['<', '<=', '>', '>='])} {random.randint(-6, 24) / 2}"

    def rule() -> str:
        words = [f"{random.choice(['and', 'or'])} {comparison()}" for _ in range(random.randrange(3))]
        return f"{READING} GROUP{{h, 60 s}} HAVING {comparison()} {' '.join(words)}"

    # A rule with a block of its own shares no series, so no other rule has its departures judged.
    queries = [rule().replace("[@v->v]", f"[@v->v][{n} = {n}]" if seed % 2 else "[@v->v]") for n in range(16)]
    brokers, second = [broker_with(*queries), broker_with(*queries)], 0
    for _ in range(4):
        seconds = range(second, second := second + random.randint(5, 50))
        values = [random.choice([random.randint(-4, 12), random.randint(0, 900) / 100, "none"]) for _ in seconds]
        found, added = [], rule()
        for broker, step in zip(brokers, (1, 70), strict=True):
            broker.register(f"since {second}", added, language="xscl")
            reports = [broker.publish_many(map(reading, seconds, values, strict=False))]
            reports += [broker.advance(at(second + ahead)) for ahead in range(step, 71, step)]
            found.append(sorted((each.notification_id, each.result) for report in reports for each in report))
            broker.save_state(tmp_path / "state")
            broker.restore_state(tmp_path / "state")
        assert found[0] == found[1] != []


@pytest.mark.parametrize(
    "having",
    [
        "max(v) > 5 * avg(v)",
        "max(v) > avg(v)",
        "count(v > 5) > 1",
        "sum(v > 5) > 1",
        "sum(v) div count() > 1",
        "p95(v) > 9",
        "avg(if (v >= 500) then 1 else 0) > 0.25",
    ],
)
def test_a_calculation_in_having_points_to_the_guide(having: str) -> None:
    (refusal,) = Broker().register_many([("j", f"/r[@v->v] GROUP{{1 h}} HAVING {having}", "xscl")]).refused
    assert "docs/guides/joins.md#watch-an-error-rate" in refusal.message
