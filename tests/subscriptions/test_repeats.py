"""Ids that are given twice: nothing is replaced without a word, and what is refused replaces nothing."""

import itertools
from pathlib import Path

import pyarrow as pa
import pytest

from sardonyx import Broker, RegisterReport
from sardonyx.broker import open_broker

QUERIES = {
    "xpath": "/a",
    "xquery": "<r>{/a}</r>",
    "xscl": "//order->o[sku->a] JOIN{a = b, 1 h} //ship->s[sku->b]",
}
BROKEN = {"xpath": "/a[", "xquery": "for $x in", "xscl": "//a->"}
PAIRS = list(itertools.product(QUERIES, repeat=2))


def told(report: RegisterReport) -> list[tuple[str | None, str | None]]:
    assert {letter.kind for letter in report.refused} <= {"duplicate_id"}
    return [(letter.subscription_id, letter.source) for letter in report.refused]


def test_within_one_call() -> None:
    broker = Broker()
    report = broker.register_many([("x", "/a"), ("y", "/a"), ("x", "/b"), ("z", "/a"), ("x", "/c")])
    assert (report.registered, told(report)) == (3, [("x", None), ("x", None)])
    assert broker.match("<c/>") == ["x"]
    assert broker.match("<b/>") == []


@pytest.mark.parametrize("key", ["id", "subscription_id"])
def test_in_tables_small_and_large(key: str) -> None:
    count = 3000
    names = [str(number) for number in range(count)] + ["7"]
    table = pa.table({key: names, "query": ["/a"] * count + ["/b"]})
    report = Broker().register_many(table)
    assert (report.registered, told(report)) == (count, [("7", None)])


def test_a_later_call_replaces_as_it_always_did() -> None:
    broker = Broker()
    for query in ("/a", "/b"):
        report = broker.register_many([("x", query), ("y", query)])
        assert (report.registered, report.refused) == (2, ())
    assert broker.match("<b/>") == ["x", "y"]


def test_changes_by_others_hide_nothing() -> None:
    """The population grows by as many as were accepted, because somebody else registers one meanwhile."""
    broker = Broker()
    report = broker.register_many([("x", "/a"), ("x", "/b")], on_progress=lambda _: broker.register("other", "/a"))
    assert (len(broker), report.registered, told(report)) == (2, 1, [("x", None)])


def test_across_files_both_places_are_named(tmp_path: Path) -> None:
    one, two, three = (tmp_path / name for name in ("one.jsonl", "two.csv", "three.txt"))
    one.write_text('\n{"id": "x", "query": "/a"}\n{"id": "x", "query": "/b"}\n{"id": "y", "query": "/a"}\n')
    two.write_text('id,query\n"long\nid",/a\nx,/c\n')
    three.write_text("/a\n")
    broker, report = open_broker([one, two, three])
    assert told(report) == [("x", f"{one}:2"), ("x", f"{one}:3")]
    assert all(f"again at {two}:4," in letter.message for letter in report.refused)
    assert (report.registered, len(broker), broker.match("<c/>")) == (4, 4, ["x"])


def test_what_a_saved_index_loses_is_counted(tmp_path: Path) -> None:
    base = Broker()
    base.register_many([("1", "/a"), ("2", "/a"), ("3", "/a")])
    base.save(tmp_path / "base.sdx")
    (tmp_path / "more.csv").write_text("id,query\n1,/b\n2,/b\n4,/b\n")
    broker, report = open_broker([tmp_path / "more.csv", tmp_path / "base.sdx"])
    assert (len(broker), report.refused) == (4, ())
    assert report.warnings == (
        f"{tmp_path / 'base.sdx'}: 2 of its 3 subscriptions are replaced by others of the same id",
    )
    assert open_broker(tmp_path / "base.sdx")[1].warnings == ()


@pytest.mark.parametrize(("first", "second"), PAIRS)
def test_the_last_one_counts_in_any_language(first: str, second: str) -> None:
    broker = Broker()
    report = broker.register_many([("x", QUERIES[first], first), ("x", QUERIES[second], second)])
    assert (report.registered, told(report)) == (1, [("x", None)])
    known = broker.index.get("x")
    assert known is not None
    assert (len(broker), known["language"]) == (1, second)


@pytest.mark.parametrize("calls", [1, 2])
@pytest.mark.parametrize(("first", "second"), PAIRS)
def test_what_is_refused_replaces_nothing(first: str, second: str, calls: int) -> None:
    broker = Broker()
    rows = [("x", QUERIES[first], first), ("x", BROKEN[second], second)]
    reports = [broker.register_many(rows)] if calls == 1 else [broker.register_many([row]) for row in rows]
    assert [letter.kind for report in reports for letter in report.refused] == ["query_syntax"]
    known = broker.index.get("x")
    assert known is not None, "the former subscription is gone"
    assert known["language"] == first
