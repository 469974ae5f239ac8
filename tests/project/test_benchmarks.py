"""The harness of the benchmarks: what is measured is written, drawn and judged."""

from __future__ import annotations

import asyncio
import json
import os
import re
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace

import pyarrow as pa
import pytest
from benchmarks import (
    contenders,
    corpora,
    data,
    endpoints,
    events,
    joins,
    million_quotes,
    mixed,
    plans,
    relational_plans,
    routing,
    searches,
    transformations,
    xpush,
)
from benchmarks.__main__ import BENCHMARKS, PAPERS, main
from benchmarks.bushy_queries import BushyQueries
from benchmarks.measure import Figure, _draw_curves, median_ms, on_one_core, write
from benchmarks.peers.lxml_loop import LxmlLoop
from benchmarks.peers.sql_plans import MODELLED, PLANS
from benchmarks.population import bare_parse_ms, time_population
from benchmarks.quotes import Quotes
from click.testing import CliRunner
from matplotlib.figure import Figure as Drawing

from sardonyx import Broker
from sardonyx.workloads import load


def test_results_are_written_and_drawn(tmp_path: Path) -> None:
    figures = [
        Figure("curve", "ours", 1.5, "ms", 2.0, at=10, axis="queries"),
        Figure("curve", "ours", 2.5, "ms", 2.0, at=100, axis="queries"),
        Figure("bars", "ratio", 3.0, "times", 2.0, at_least=True, about="how much longer theirs takes"),
    ]
    page = write(figures, {"broken": "ValueError: no"}, tmp_path, {"cores": 2}).read_text()
    assert page.index("## Ratios") < page.index("## Absolute numbers")
    assert page.count("**missed**") == 1
    assert "- bars: how much longer theirs takes.\n" in page
    assert "**broken broke off**: ValueError: no" in page
    assert [entry["reached"] for entry in json.loads((tmp_path / "results.json").read_text())["figures"]] == [
        True,
        False,
        True,
    ]
    assert {path.name for path in tmp_path.glob("*.png")} == {"curve.png", "bars.png"}


def test_each_figure_is_written_at_once_and_stand_ins_are_announced(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run(full: bool) -> Iterator[Figure]:
        yield Figure("early", "one", 1.0, "s")
        written = json.loads((tmp_path / "results.json").read_text())
        assert [figure["name"] for figure in written["figures"]] == ["one"]
        assert written["machine"]["documents"] == "generated"

    monkeypatch.setattr(data, "SHARED", tmp_path / "absent")
    monkeypatch.setattr(routing, "run", run)
    monkeypatch.setattr("benchmarks.measure._draw", lambda figures, path: path.touch())
    done = CliRunner().invoke(main, ["--only", "routing", "--output", str(tmp_path)])
    assert done.exit_code == 0, done.output
    assert "generated documents" in " ".join(done.output.split())
    assert (tmp_path / "early.png").exists()


def test_names_of_figures_and_errors_are_no_markup(tmp_path, monkeypatch):
    def run(full):
        yield Figure("paths", "/a[b][/c]", 1.0, "s")
        raise ValueError("/d[/e]")

    monkeypatch.setattr(routing, "run", run)
    monkeypatch.setattr("benchmarks.measure._draw", lambda figures, path: path.touch())
    done = CliRunner().invoke(main, ["--only", "routing", "--output", str(tmp_path)])
    assert (done.exit_code, done.output.count("/a[b][/c]"), done.output.count("/d[/e]")) == (1, 2, 1)


@pytest.mark.soak
def test_each_call_and_command_of_the_sweep_runs():
    figures = list(import_module("benchmarks.calls").run(False))
    assert {figure.benchmark for figure in figures} == {"calls", "commands"}
    assert len({figure.name for figure in figures}) == len(figures)
    assert all(figure.value > 0 for figure in figures)


def test_generated_inputs_stand_in_for_the_shared_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(data, "SHARED", tmp_path / "absent")
    for name in data.REAL_CORPORA:
        assert not Broker().match_batch(data.corpus(name)).errors.num_rows
    assert len(searches.vocabulary(searches.feeds())) > 1_000
    assert all(len(data.rules_of(syntax).asserts) > 300 for syntax in ("UBL", "CII"))


_TINY_EXPERIMENTS = {
    "xpush": lambda: xpush.main_experiment(counts=(50,), entries=5),
    "transformations": lambda: transformations.main_experiment(transformations.Sizes(2, bib=(20,), plans=(20,))),
    "relational_plans": lambda: relational_plans.tables_beside_paper(200, messages=3, rounds=1),
    "routing": lambda: routing.main_experiment(2_000, repetitions=(3,), messages=5),
    "joins": lambda: joins.main_experiment(counts=(20,), pairs=1),
}


@pytest.mark.parametrize("name", PAPERS)
def test_the_main_experiment_of_a_paper_in_a_tiny_size(name: str) -> None:
    """The experiment itself compares the answers of its methods."""
    figures = list(_TINY_EXPERIMENTS[name]())
    curves = [figure for figure in figures if figure.at is not None]
    assert len({figure.name for figure in curves if not figure.is_from_paper}) >= 3
    assert all(figure.value > 0 for figure in curves)
    for title in {figure.benchmark for figure in curves}:
        chart = [figure for figure in figures if figure.benchmark == title]
        unit = next(figure.unit for figure in curves if figure.benchmark == title)
        has_paper_values = any(figure.is_from_paper and figure.unit == unit for figure in chart)
        assert has_paper_values or any("paper's text gives no" in figure.caption for figure in chart), title
        assert any("Broker" in figure.name + figure.caption for figure in chart), title


def test_values_of_a_paper_are_marked_and_drawn_apart(tmp_path):
    figures = [
        Figure("curve", "plan", 1, "s", at=10, axis="queries", caption="On SQLite."),
        Figure("curve", "other plan", 2, "s", at=10, axis="queries"),
        Figure("curve", "plan", 70, "s", at=10, axis="queries", is_from_paper=True),
    ]
    assert "| paper: plan, 10 queries | 70.000 s |" in write(figures, {}, tmp_path, {}, redraw=[]).read_text()
    drawing = Drawing()
    _draw_curves(figures, drawing)
    (axes,) = drawing.axes
    lines = {line.get_label(): line for line in axes.lines}
    assert {name: (list(line.get_ydata()), line.get_linestyle()) for name, line in lines.items()} == {
        "plan": ([1], "-"),
        "other plan": ([2], "-"),
        "paper: plan": ([70], "--"),
    }
    assert lines["paper: plan"].get_color() == lines["plan"].get_color() != lines["other plan"].get_color()
    assert axes.get_title() == "On SQLite."


def test_transformations_are_timed_with_their_xml():
    drawn = plans.draw("bib-flwr", 20, 3)
    index = plans.build(drawn.queries)
    results = [text for document in drawn.documents for _, text in index.transform(document)]
    measured = plans.measure(index, drawn.parsed, rounds=1)
    assert measured.text_bytes == sum(map(len, results)) / 3 > 0


def test_every_branch_of_a_bushy_query_ends_in_a_predicate():
    generator = BushyQueries([b"<a k='1'><b><c>x</c><d>y</d></b><e/></a>"])
    assert set(generator.draw(30, 1)) == {'/a[@k="1"]', '/a/b/c[text()="x"]', '/a/b/d[text()="y"]'}
    assert set(generator.draw(30, 2)) == {
        '/a[@k="1" and b/c[text()="x"]]',
        '/a[@k="1" and b/d[text()="y"]]',
        '/a/b[c[text()="x"] and d[text()="y"]]',
    }


def test_bushy_queries_take_their_values_from_all_documents():
    queries = BushyQueries(f"<a>{number}</a>".encode() for number in range(300)).draw(5_000, 1)
    assert set(queries) == {f'/a[text()="{number}"]' for number in range(300)}


@pytest.mark.parametrize("mean", [1.15, 10.45])
def test_bushy_queries_match_and_have_the_mean_number_of_predicates(mean):
    documents = list(load("psd", documents=5).documents)
    queries = BushyQueries(documents).draw(400, mean)
    assert sum(len(re.findall('="[^"]*"', query)) for query in queries) / 400 == pytest.approx(mean, abs=0.06)
    matching = {number for document in documents for number in LxmlLoop(queries).match(document)}
    assert matching == set(range(400))


def test_coarse_thresholds_only_round_the_constants():
    fine = Quotes.draw(500, 10, 100, symbols=1)
    coarse = Quotes.draw(500, 10, 100, symbols=1, step=100)
    assert (coarse.predicates == fine.predicates).all()
    assert abs(coarse.constants - fine.constants).max() <= 50
    assert set((coarse.constants[:, 1:] % 100).ravel()) == {0, 99}


@pytest.mark.soak
def test_the_headline_of_tian_in_a_tiny_size():
    """The experiment itself compares the notifications of the two matchers."""
    figures = {figure.series: figure for figure in million_quotes.headline(300, messages=20)}
    for method in ("Broker", "matcher in SQL"):
        assert 100 < figures[f"{method}, matching"].details["found"] < 400
        assert figures[f"{method}, peak RSS of matching"].value > figures[f"{method}, size of the file"].value > 0
    assert figures["paper: unrolled plan, matching"].value == 70


def test_populations_are_timed() -> None:
    documents = [b"<a><b/></a>", b"<a/>"]
    timing = time_population(["/a/b", "/a"], documents, rounds=1)
    assert timing.matches == 1.5
    assert min(timing.cold_ms, timing.warm_ms, timing.all_ms, bare_parse_ms(documents, 1)) > 0


def test_the_median_is_in_milliseconds_for_each_item(monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(perf_counter=iter([0, 1, 1, 10, 10, 12]).__next__)
    monkeypatch.setattr("benchmarks.measure.time", clock)
    assert median_ms(lambda: None, 3, per=4) == 500


@pytest.mark.soak
def test_transformations_in_tiny_sizes(tmp_path: Path) -> None:
    sizes = transformations.Sizes(
        documents=5,
        bib=(20, 40),
        book=(20, 40),
        plans=(30, 60),
        basic=30,
        registered=50,
        beside=20,
        predicates=(1, 2),
        returns=(1, 3),
        rounds=1,
    )
    figures = list(transformations.figures(sizes))
    assert all(figure.value > 0 for figure in figures if figure.unit == "ms/document")
    titles = {figure.benchmark for figure in figures}
    assert titles >= {f"transformations, figure {number}" for number in range(7, 13)}
    assert titles >= {f"transformations, table {number}" for number in range(2, 6)}
    assert {figure.name for figure in figures if figure.benchmark.endswith("figure 7")} == {
        f"{name}, Opt({level})" for name in ("F", "FW", "FWR", "shared") for level in ("q", "q+dtd")
    }
    for number, places in ((8, {1, 2}), (9, {1, 3}), (11, {20, 40})):
        assert {figure.at for figure in figures if figure.benchmark.endswith(f"figure {number}")} == places
    saved = {figure.name: figure.value for figure in figures if figure.benchmark.endswith("table 3")}
    assert saved["Opt(q+dtd), paths"] < saved["Opt(q), paths"]
    page = write(figures, {}, tmp_path, {}).read_text()
    assert "that FWR is slower than shared" in page


@pytest.mark.soak
def test_endpoints_in_tiny_sizes(tmp_path: Path) -> None:
    figures = asyncio.run(endpoints.measure(tmp_path, [sys.executable], customers=5, rounds=1, seconds=0.005))
    assert {"/metrics", "first page", "new key", "publish and deliver to all"} < {each.name for each in figures}


def test_plans_in_sql_agree() -> None:
    """The benchmark itself compares how many notifications each plan finds."""
    figures = list(relational_plans.plans(Quotes.draw(1_000, 60, 1_200, symbols=2), "plans", 1, "axis"))
    names = {figure.name for figure in figures}
    assert {
        f"{engine}, {plan}" for engine in ("sqlite", "duckdb") for plan in ("Sardonyx's matcher in SQL", *PLANS)
    } < names
    assert figures[0].details["found"] > 500
    for metric in ("index lookups", "rows retrieved"):
        cost = {figure.name: figure.value for figure in figures if figure.benchmark.endswith(metric)}
        assert cost["buckets"] < cost["shared"] < cost["recursive"]
        for plan in MODELLED:
            assert cost[f"{plan} by the cost model"] == pytest.approx(cost[plan], rel=0.15)


@pytest.mark.soak
def test_joins_in_tiny_sizes(tmp_path: Path) -> None:
    sizes = joins.Sizes(
        queries=(10, 60),
        deep_queries=(60,),
        sql=60,
        varied=40,
        items=300,
        feed_queries=(20, 60),
        sql_items=30,
        sql_feed_queries=(20, 60),
        alone=20,
        each=3,
        pairs=3,
        value_joins=(1, 3),
        leaves=(2, 5),
        skews=(0, 1.6),
        views=(1, 64),
    )
    # It compares what the engine and its peers find.
    figures = list(joins.figures(sizes))
    assert all(figure.value > 0 for figure in figures if figure.unit in ("pairs/s", "items/s", "bytes/item"))
    counts = {(figure.name, figure.at): figure.value for figure in figures if figure.benchmark.endswith("table 3")}
    assert [counts["two levels", number] for number in (1, 2, 3, 4)] == [1, 3, 6, 16]
    assert [counts["three levels", number] for number in (1, 2, 3)] == [1, 3, 16]
    numbered = [figure for figure in figures if figure.benchmark == "joins, figures 8-10, two levels, 6 leaves, joins"]
    assert {figure.name for figure in numbered if figure.at == 60} == {
        "Sardonyx",
        "Sardonyx, first pair",
        "SQL",
        "SQL, views",
        "SQL, one query at a time",
        "loop, one query at a time",
        "Sardonyx, one query at a time",
    }
    page = write(figures, {}, tmp_path, {}).read_text()
    assert "time of an item, 60 queries against 20" in page


@pytest.mark.parametrize("name", sorted(BENCHMARKS))
def test_each_benchmark_can_be_loaded(name: str) -> None:
    if name in ("beside", "stock"):
        pytest.importorskip("mokaccino", reason="the extra bench is not installed")
    assert callable(import_module(f"benchmarks.{name}").run)


def test_contenders_are_compared_by_their_answers() -> None:
    work = events.orders(30, items=2, count=6)
    wanted = [
        [number for number, rule in enumerate(work.rules) if all(event[name] in rule[name] for name in rule)]
        for event in work.events
    ]
    assert list(map(len, wanted)) == [1, 0] * 3
    with contenders.sardonyx(sys.executable, work.json_queries(), work.json_documents(), json_documents=True) as ours:
        assert ours.answers == wanted
    with contenders.sardonyx(sys.executable, work.queries, work.documents) as ours:
        assert ours.answers == wanted
        both = {"ours": ours, "lxml": contenders.Local(LxmlLoop(work.queries).match, work.documents[:2])}
        contenders.require_same_answers(both)
        assert contenders.interleaved_us(both, 1).keys() == both.keys()
        with pytest.raises(AssertionError, match=r"document 0: idle finds \[\], ours \[\d+\]"):
            contenders.require_same_answers({**both, "idle": contenders.Local(lambda _: [], work.documents)})


def test_the_filters_of_a_corpus_reach_its_leaves() -> None:
    document = b"<a xmlns='urn:a'><b xmlns=''>value 1</b><c>x</c><c>value 2</c><d/></a>"
    assert LxmlLoop(*corpora.leaf_filters([document], 4)).match(document) == [1, 2]


def test_the_mixed_filters_have_every_shape_and_few_constants_of_the_documents() -> None:
    documents = [f"<r xmlns='urn:r'><i><t>Title  {at}</t><p v='{at}.5'/></i></r>".encode() for at in range(5)]
    made = mixed.workload(documents, 9_000)
    assert made == mixed.workload(documents, 9_000)
    assert 40 < len(made.plausible) < 110
    broker = Broker()
    rows = [{"id": str(at), "query": query, "ignore_namespaces": True} for at, query in enumerate(made.queries)]
    assert not broker.register_many(pa.Table.from_pylist(rows)).refused
    answers = [list(map(int, found)) for found in broker.match_batch(documents).ids()]
    matching = {number for found in answers for number in found}
    assert matching <= set(made.plausible)
    assert {number % len(mixed.SHAPES) for number in matching} == set(range(len(mixed.SHAPES)))
    mixed.require_naive_answers(made, documents, answers)
    with pytest.raises(AssertionError, match="the naive matcher disagrees"):
        mixed.require_naive_answers(made, documents, [found[1:] for found in answers])


def test_contenders_share_one_core_in_each_round_and_get_all_back():
    cores = os.sched_getaffinity(0)
    with contenders.started(sys.executable, "-uc", "import os, sys; print(os.getpid()); sys.stdin.read()") as child:
        for number, core in enumerate(sorted(cores) * 2):
            with on_one_core(number):
                assert os.sched_getaffinity(0) == os.sched_getaffinity(child.answers) == {core}
        assert os.sched_getaffinity(0) == os.sched_getaffinity(child.answers) == cores
