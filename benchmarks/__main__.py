"""Run the benchmarks: `python -m benchmarks [--full | --papers] [--only NAME] [--output FOLDER]`.

Each figure is written as soon as it is measured, so a benchmark that fails, or Ctrl-C, loses no earlier figure.
"""

from __future__ import annotations

from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import click
from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, SpinnerColumn, TextColumn, TimeElapsedColumn
from rich.table import Table
from rich.text import Text

from benchmarks import data
from benchmarks.measure import Figure, machine, write

BENCHMARKS = {
    "mixed": "100,000 filters of nine everyday shapes, some of which match, on six corpora beside pugixml",
    "corpora": "100,000 equalities that do not match on six corpora, beside the parse of pugixml and simdxml",
    "events": "10 to 100,000 subscriptions of two equalities, beside Event Ruler, pugixml and simdxml",
    "rules": "the 1,785 business rules of EN 16931 as xpath3 filters, beside SaxonC running them as one stylesheet",
    "keywords": "100,000 subscriptions of words, patterns or dates on real feed items, against plain contains",
    "searches": "100,000 searches with groups of alternatives on whole real feeds, beside two plain words",
    "percolator": "20,000 text searches on records of PubMed, with and without hits, beside Lucene Monitor",
    "searches_from_forms": "100,000 saved searches with optional fields, beside NumPy by hand and Event Ruler",
    "beside": "a million subscriptions; filters, transformations and joins beside lxml, mokaccino, Saxon and SQLite",
    "yfilter": "paths and predicates over NITF articles (Diao et al. 2003), beside lxml, Saxon and parsers",
    "stock": "a million subscriptions to quotes (Tian et al. 2004), beside mokaccino",
    "relational": "matching in SQL on DuckDB, SQLite and PostgreSQL, beside the index in memory",
    "relational_plans": "our plan for matching in SQL beside those of Tian et al. 2004",
    "registration": "registering, memory by subscription, opening a saved index",
    "languages": "memory and restart of 100,000 filters, transformations and joins; the cost of the first documents",
    "xpush": "bushy queries over protein entries (Gupta and Suciu 2003): states, hits and options of the XPush machine",
    "transformations": "FLWR expressions (Diao and Franklin 2003): what sharing brings; beside Saxon",
    "joins": "joins of pairs of documents (Hong et al. 2007): queries, equalities, leaves, feeds; beside their SQL",
    "esper": "each operator of joins beside Esper, with one subscription for each of 10,000 customers",
    "stateful": "each operator of joins with 100,000 thresholds and windows against 1,000; a million open deadlines",
    "block_lists": "the state and the time of 10,000 joins with their own lists in a block, against one join",
    "optional_conditions": "the state of 10,000 joins with five optional conditions, against joins with all five",
    "text_joins": "joins with keyword searches beside the same filters; their state beside keeping no XML",
    "payments": "the rule for missing payments: the first page and a statement, with 50,000 invoices against 5,000",
    "totals": "GROUP … HAVING on a key with a million documents, and with thresholds among the totals of 1,000 windows",
    "shapes": "many subscriptions of one shape, of which few match: over 100 shapes, each against the bare parse",
    "alternatives": "rules with nested alternatives or local-name(), beside the plain filters with the same answers",
    "plan_shapes": "10,000 transformations or joins that differ in their thresholds, against the bare parse",
    "composed": "10,000 subscriptions of each of 200 generated shapes in each language, against the bare parse",
    "records": "queries that relate records, such as joins, ranks and running totals, against the bare parse",
    "parsing": "bare parsing, beside expat and libxml2",
    "fields": "CPU time of the fields of invoices beside the bare parse, and with a rescued column",
    "calls": "CPU time of the public calls and the local commands, on one item and on many, each beside a floor",
    "startup": "CPU time of starting a command, beside importing all commands first",
    "command_line": "CPU time of the commands: beside xml2arrow and match_batch; tables and CSV beside JSON lines",
    "small_changes": "CPU time of a checkpoint beside the change that it saves; of a PUT beside a PATCH and matching",
    "drafts": "CPU time and memory of convert with a draft, on a uniform and a sorted dump, beside the saved draft",
    "dumps": "splitting gzipped dumps of 100 MB and 1 GB; refusing archives past the limits",
    "worst_cases": "CPU time and memory of the costliest documents; parsers stay linear on degenerate input",
    "latency": "matching while another thread registers",
    "areas": "alerts and the areas of subscriptions: who is told",
    "routing": "documents between sites (Diao et al. 2004): links, partitions of a population, wire formats",
    "aggregation": "routing tables and traffic of 200 and 1,000 simulated sites, beside flooding",
    "sites": "documents between sites on Kafka: latency and costs of a hop",
    "propagation": "CPU time and memory until 100,000 new subscriptions are in force two hops away on Kafka",
    "shards": "the second stage of a site: memory of shards, forwarding beside a costly transformation",
    "service": "`sardonyx serve` from end to end: import, publishing, delivery, event streams",
    "queues": "routing between queues with 1,000 XPath filters, beside the XPath selectors of ActiveMQ Artemis",
    "publishing": "CPU time of the service for each alert: singly and in bulk, with and without a profile",
    "storing": "CPU time of PostgreSQL for Store.publish beside COPY, and of the service in bulk beside match_batch",
    "counters": "CPU time that the counters of the charts add to bulk publishing, with up to a million filters",
    "growing": "CPU time of executors, driver, PostgreSQL and service on Spark, beside the service alone",
    "turns": "how long an alert waits while `run --service` catches up on another topic",
    "catching_up": "the peak join state of the service with a backlog, and with ten times as much",
    "rebuilding": "publishing while the service rebuilds an edited join from the stored documents",
    "look_backs": "publishing to the service after look-backs were registered one at a time, and after one import",
    "retention": "CPU time of retention beside the tasks of Spark that store the documents; bytes for a document",
    "once": "CPU time of publishing with `once_per` and a million live keys, beside publishing without it",
    "documents": "CPU time of the page Documents with ten times the invoices, and what its index adds to publishing",
    "pages": "CPU time of the lists of matches with 300,000 notifications beside 30,000, on SQLite and PostgreSQL",
    "endpoints": "CPU time of the service with 10,000 endpoints: start-up, metrics, first page, keys, publishing",
    "fan_out": "CPU time and memory of importing webhooks and of one alert to all, beside a bare aiohttp client",
    "tenants": "CPU time of publishing with 10,000 tenants, and beside one with costly filters and an endless join",
    "lookups": "CPU time of a store whose filters all use one look-up, beside the same filters with a constant",
    "feeds": "polling 1,000 feeds: threads, CPU time and bursts; repairing feeds",
    "spark_throughput": "Spark from end to end, beside the same work in process and xpath_boolean",
    "spark_column": "CPU time of the Spark column on six corpora, in the JVM and the Python workers",
    "spark_files": "CPU time of `sardonyx run` on many small files, beyond its start-up, once and as a stream",
    "spark_fields": "ten filters and two typed fields on Spark, beside match_batch, from_xml and xpath_boolean",
    "spark_lines": "tables of invoices and their lines on Spark, beside from_xml",
    "spark_read": "Parquet, small files and a dump that Spark's workers read, beside match_batch and Spark's XML",
    "spark_inference": "inferring and reading all columns of invoices on Spark, beside Spark's XML reader",
    "spark_dump": "elapsed time and memory of one dump of 1 GB on Spark, on one core and on two",
    "spark_batches": "CPU time of a micro-batch from Kafka with and without a join, beside a bare stream",
    "spark_edits": "CPU time of a micro-batch after edits of a million filters, and after a restart",
    "spark_once": "CPU time of a micro-batch with and without `once_per`, and after 5 and after 200 batches",
    "spark_buckets": "CPU time of stream joins on the driver and on the executors, and with ten times the state",
    "spark_table_joins": "CPU time of `join` on a table, beside from_xml and a join in SQL",
    "spark_joins": "joins in micro-batches on Spark, beside its own stream-stream join over the same rows",
}
PAPERS = {
    "xpush": "Gupta and Suciu 2003, figures 5a and 5b",
    "transformations": "Diao and Franklin 2003, figures 11 and 12",
    "relational_plans": "Tian et al. 2004, tables 5.1 and 5.2, and a million subscriptions",
    "routing": "Diao, Rizvi and Franklin 2004, figure 9",
    "joins": "Hong et al. 2007, figure 8",
}
"""The benchmarks that have a function `main_experiment`, and the part of a paper that it repeats."""
_GENERATED = (
    "The folder ../shared/data is absent, so generated documents and queries stand in for the third-party corpora, "
    "under the same names. Their figures are not comparable with those in docs/benchmarks.md."
)
_COMPARING = (
    "mixed",
    "corpora",
    "events",
    "keywords",
    "percolator",
    "beside",
    "registration",
    "sites",
    "propagation",
    "publishing",
    "endpoints",
    "spark_batches",
    "spark_column",
    "spark_edits",
    "spark_files",
)
_SIZED = (
    "alternatives",
    "percolator",
    "searches_from_forms",
    "esper",
    "stateful",
    "propagation",
    "fan_out",
    "storing",
    "counters",
    "growing",
)


def _figures(name: str, papers: bool, full: bool, against: str | None, size: int | None) -> Iterator[Figure]:
    module = import_module(f"benchmarks.{name}")
    options: dict[str, object] = {"against": against} if name in _COMPARING else {}
    options |= {"size": size} if name in _SIZED else {}
    yield from module.main_experiment() if papers else module.run(full, **options)


@click.command(epilog="\b\n" + "\n".join(f"{name}: {about}" for name, about in BENCHMARKS.items()))
@click.option("--full", is_flag=True, help="Full sizes instead of sizes that take minutes.")
@click.option("--papers", is_flag=True, help=f"Repeat only the main experiment of the papers, in: {', '.join(PAPERS)}.")
@click.option("--only", type=click.Choice(list(BENCHMARKS)), multiple=True, help="Run these only.")
@click.option(
    "--against",
    type=click.Path(exists=True, dir_okay=False),
    metavar="PYTHON",
    help=f"The interpreter of another installation, measured interleaved with this one in: {', '.join(_COMPARING)}.",
)
@click.option("--size", type=click.IntRange(300), help=f"The number of subscriptions in: {', '.join(_SIZED)}.")
@click.option("--output", type=click.Path(path_type=Path), default=Path(__file__).parent / "results", show_default=True)
def main(full: bool, papers: bool, only: tuple[str, ...], against: str | None, size: int | None, output: Path) -> None:
    """Measure Sardonyx beside its peers and write JSON, a Markdown page and plots.

    Without --only all run. docs/benchmarks.md and docs/internals/papers.md have the methods.
    """
    descriptions = PAPERS if papers else BENCHMARKS
    names = only or tuple(descriptions)
    if papers and (full or not set(names) <= set(PAPERS)):
        raise click.UsageError(f"--papers has one size, and runs only these benchmarks: {', '.join(PAPERS)}")
    console = Console(soft_wrap=True)
    has_stand_ins = data.is_generated() and not papers
    about = machine() | ({"documents": "generated"} if papers or has_stand_ins else {})
    console.print(f"Measuring the {about['core']} build. The results go to {output}.")
    if about["core"] != "release":
        console.print("This core is not fully optimised. For figures to publish, run `make release-core` first.")
    if has_stand_ins:
        console.print(_GENERATED)
    figures: list[Figure] = []
    failures: dict[str, str] = {}
    columns = (
        SpinnerColumn(),
        TextColumn("{task.description}"),
        BarColumn(),
        MofNCompleteColumn(),
        TimeElapsedColumn(),
    )
    with Progress(*columns, console=console, transient=True) as progress:
        task = progress.add_task("", total=len(names))
        try:
            for number, name in enumerate(names, 1):
                progress.update(task, description=f"{name}: {descriptions[name]}")
                progress.console.print(f"[bold]{number} of {len(names)}, {name}[/]: {descriptions[name]}")
                first = len(figures)
                try:
                    for figure in _figures(name, papers, full, against, size):
                        figures.append(figure)
                        line = f"{figure.benchmark}: {figure.label}: {figure.value:,.3f} {figure.unit}"
                        progress.console.print(Text(line))
                        # Other benchmarks may yield while their servers run, and drawing would disturb them.
                        write(figures, failures, output, about, redraw=[figure] if papers else [])
                except Exception as error:
                    failures[name] = f"{type(error).__name__}: {error}"
                    progress.console.print(Text.assemble((f"{name} broke off", "red"), f": {failures[name]}"))
                page = write(figures, failures, output, about, redraw=[] if papers else figures[first:])
                progress.advance(task)
        except KeyboardInterrupt:
            page = write(figures, {**failures, "all": "stopped by hand"}, output, about)
    shown = Table("benchmark", "figure", "value", "bar", "", title="Benchmarks")
    for figure in figures:
        bar = "" if figure.bar is None else f"{'≥' if figure.at_least else '≤'} {figure.bar:g}"
        verdict = {None: "", True: "[green]reached[/]", False: "[red]missed[/]"}[figure.reached]
        shown.add_row(*map(Text, (figure.benchmark, figure.label, f"{figure.value:,.3f} {figure.unit}")), bar, verdict)
    console.print(shown)
    if has_stand_ins:
        console.print(_GENERATED)
    console.print(f"written to {page}")
    if failures:
        raise SystemExit(1)


if __name__ == "__main__":
    main()
