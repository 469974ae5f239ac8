"""`sardonyx route`: sites that exchange documents by what their subscribers want."""

from __future__ import annotations

import json
import logging
import signal
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from rich.table import Column, Table
from rich.text import Text

from sardonyx.cli import codes, common
from sardonyx.cli.documents import RECORD, read_one
from sardonyx.cli.route_demo import demo
from sardonyx.cli.route_reroute import reroute
from sardonyx.cli.route_site import FILE, opened
from sardonyx.cli.route_subscriptions import subscribe, unsubscribe
from sardonyx.cli.run import load_spark, spark_failures
from sardonyx.explanation import printable
from sardonyx.inputs.documents import FileReader
from sardonyx.system.shutdown import end_within
from sardonyx.wording import counted

if TYPE_CHECKING:
    from sardonyx.routing.kafka.admin.shard_status import ShardsStatus
    from sardonyx.routing.kafka.admin.status import LinkStatus

_END_SECONDS = 10.0
"""A transaction in hand has so long to end."""


@click.group()
def route() -> None:
    """Route documents by content between sites, each with its own Kafka.

    SITE is a YAML file that describes one site; docs/guides/routing.md has an example. Needs the extra "kafka": see
    docs/install.md.

    \b
    Examples:
      sardonyx route demo
      sardonyx route topics london.yaml --create
      sardonyx route subscribe london.yaml -s alerts.yaml
      sardonyx route run london.yaml
      sardonyx route status london.yaml
    """


@route.command()
@FILE
@click.option("--metrics", type=click.IntRange(1, 65535), metavar="PORT", help="Serve Prometheus metrics on this port.")
@click.option("--spark", "checkpoint", type=click.Path(file_okay=False), metavar="CHECKPOINT",
              help="Run on Spark, which also joins documents. CHECKPOINT is its checkpoint folder.")  # fmt: skip
@click.option("--trigger", type=click.FloatRange(0), default=1.0, show_default=True, metavar="SECONDS",
              help="On Spark, the time between batches.")  # fmt: skip
@click.option("--shard", "shards", type=click.IntRange(0), multiple=True, metavar="NUMBER",
              help="Match the subscriptions of this shard, from 0, instead of routing. May be repeated.")  # fmt: skip
def run(file: Path, metrics: int | None, checkpoint: str | None, trigger: float, shards: tuple[int, ...]) -> None:
    """Route the documents of a site until it is stopped.

    Each document is forwarded to the neighbours that want it, and matched with the subscriptions of this site, in Kafka
    transactions: nothing is lost or duplicated, whenever a worker stops. Start as many as you like; they share the
    work. With --spark start one, and no others. With the setting "shards", each shard needs a worker, too.

    \b
    Examples:
      sardonyx route run london.yaml
      sardonyx route run london.yaml --metrics 9100
      sardonyx route run london.yaml --spark state/
      sardonyx route run london.yaml --shard 3
    """
    if shards and checkpoint is not None:
        raise click.UsageError(
            "Spark does not tie a shard to a host: run --spark as the routing stage, and --shard without it"
        )
    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
    logging.getLogger("sardonyx").setLevel(logging.INFO)
    _raise_open_file_limit()
    with opened(file) as settings:
        runner: Any
        failures: AbstractContextManager[None] = nullcontext()
        if checkpoint is None:
            from sardonyx.routing.kafka.data.shard_worker import ShardWorker
            from sardonyx.routing.kafka.worker import Worker
            from sardonyx.system.memory import tune_garbage_collector

            tune_garbage_collector(has_large_tables=True)
            runner = ShardWorker(settings, shards) if shards else Worker(settings)
        else:
            load_spark()
            from sardonyx.spark.sites.runner import SparkRunner

            runner, failures = SparkRunner(settings, checkpoint, trigger), spark_failures()
        stop_metrics: Callable[[], None] | None = None
        if metrics is not None:
            from sardonyx.routing.kafka.admin.metrics import serve

            stop_metrics = serve(metrics, settings.site, lambda: runner.progress.counts, lambda: runner.lag)
        try:
            with failures:
                _run_until_stopped(runner)
        finally:
            if stop_metrics is not None:
                stop_metrics()


def _raise_open_file_limit() -> None:
    """The clients of each neighbour take dozens of file descriptors, and the usual soft limit is 1,024."""
    with suppress(ImportError, ValueError, OSError):
        import resource

        _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


def _run_until_stopped(runner: Any) -> None:
    """Run until a signal comes, and end soon after it, whatever is down then.

    Calls of Kafka's client may wait for half a minute, and Python handles no signal on their thread.
    """
    outcome: Future[None] = Future()
    is_ending = False

    def run() -> None:
        try:
            runner.run()
        except BaseException as error:  # noqa: BLE001  the thread that waits raises it
            outcome.set_exception(error)
        else:
            outcome.set_result(None)

    def stop(*_: object) -> None:
        nonlocal is_ending
        is_ending = True
        end_within(_END_SECONDS)
        runner.stop()

    before = {kind: signal.signal(kind, stop) for kind in (signal.SIGINT, signal.SIGTERM)}
    try:
        threading.Thread(target=run, name="sardonyx-route", daemon=True).start()
        outcome.result()
    finally:
        if not is_ending:  # otherwise a second signal must not disturb the shutdown
            for kind, handler in before.items():
                signal.signal(kind, handler)


@route.command("source")
@FILE
@click.argument("source_id", metavar="ID")
@click.option("--stream", metavar="NAME", help="The stream that all its documents belong to.")
@click.option("--schema-url", metavar="URL", help="Where the DTD or schema of its documents is.")
@click.option(
    "--documents-per-day", type=click.FloatRange(0), metavar="NUMBER", help="The expected number of documents per day."
)
@click.option("--document-bytes", type=click.IntRange(0), metavar="NUMBER", help="The typical document size.")
@click.option("--remove", is_flag=True, help="Remove the source instead.")
def source_(file: Path, source_id: str, remove: bool, **fields: Any) -> None:
    """Register a source: a publisher at a site.

    Its documents carry the header "source" with this ID. Documents that name an unknown source, or another stream than
    the source's, become dead letters. All sites see the source in "route sources".

    \b
    Examples:
      sardonyx route source london.yaml newsroom --stream news --documents-per-day 2000
    """
    with opened(file) as settings:
        from sardonyx.routing.kafka.control import registrations

        if remove:
            registrations.unregister_source(settings, source_id)
        else:
            registrations.register_source(settings, registrations.Source(source_id=source_id, **fields))


@route.command()
@FILE
@click.option("--json", "as_json", is_flag=True, help="One JSON object per source.")
def sources(file: Path, as_json: bool) -> None:
    """List the sources of all sites.

    \b
    Examples:
      sardonyx route sources london.yaml
    """
    with opened(file) as settings:
        from sardonyx.routing.kafka.admin.state import interests

        announced, sites = interests(settings).by_site, settings.sites.neighbours
    rows = [
        {"site": site, "source_id": name, **fields}
        for site, said in sorted(announced.items())
        if site in sites  # and has not left
        for name, fields in sorted(said.sources.items())
    ]
    columns = ("site", "source_id", "stream", "content_type", "schema_url", "documents_per_day", "document_bytes")
    table = Table(*columns)
    for row in rows:
        if as_json:
            click.echo(json.dumps(row))
        else:
            table.add_row(*(_cell(row.get(column)) for column in columns))
    if not as_json:
        common.console().print(table)


@route.command()
@FILE
@click.option("--create", is_flag=True, help="Create missing topics.")
@click.option("--partitions", type=click.IntRange(1), default=1, show_default=True,
              help="With --create: the partition count, which limits the number of workers.")  # fmt: skip
@click.option("--replicas", type=click.IntRange(1), help="With --create: the replication factor.  [default: Kafka's]")
@click.pass_context
def topics(context: click.Context, file: Path, create: bool, partitions: int, replicas: int | None) -> None:
    """List the topics that a site needs with their settings, and say which are missing.

    The exit code is 1 if any is missing. Existing topics are never changed; "route check" checks their settings.

    \b
    Examples:
      sardonyx route topics london.yaml
      sardonyx route topics london.yaml --create --partitions 6 --replicas 3
    """
    with opened(file) as settings:
        from sardonyx.kafka.clients import missing_topics
        from sardonyx.routing.kafka.topics import create_topics, requirements

        # Kafka may list new topics a moment later only.
        made = create_topics(settings, partitions, replicas or -1) if create else []
        missing = [] if create else missing_topics(settings.cluster(), settings.own_topics())
        # People copy names and settings from here, so neither is cut off in a narrow terminal.
        table = Table(Column("topic", no_wrap=True, overflow="fold"), "", "holds")
        for topic, about in settings.own_topics().items():
            table.add_row(topic, "made" if topic in made else "missing" if topic in missing else "", about)
    common.console().print(table)
    for topic, needs in requirements(settings).items():
        if topic in made or not create:
            click.echo(f"{topic} {'was made with' if create else 'needs'} {needs}")
    context.exit(codes.NOTHING if missing else codes.FOUND)


@route.command()
@FILE
@click.pass_context
def check(context: click.Context, file: Path) -> None:
    """Check a site's topics, shards, neighbours, heartbeats, link configuration and joins.

    The exit code is 0 if nothing is wrong, and else 3.

    \b
    Examples:
      sardonyx route check london.yaml
    """
    with opened(file) as settings:
        from sardonyx.routing.kafka.admin import shard_status
        from sardonyx.routing.kafka.admin.check import check as find_problems
        from sardonyx.routing.kafka.admin.propagation import is_running

        problems = list(find_problems(settings))
        # Both would report a Kafka that cannot be reached.
        if not any(problem.startswith(f"the Kafka of {settings.site} ") for problem in problems):
            problems += shard_status.check(settings)
        if not problems and not is_running(settings):
            common.warn(f"no worker of {settings.site} is running, nor is Spark, so nothing is routed")
    for problem in problems:
        click.echo(problem)
    if not problems:
        click.echo(f"{settings.site} and its links are in order")
    context.exit(codes.REFUSED if problems else codes.FOUND)


@route.command()
@FILE
@click.option("--json", "as_json", is_flag=True, help="One JSON object.")
def status(file: Path, as_json: bool) -> None:
    """Show the traffic, lag and routing state of each link.

    "share" is the fraction of eligible documents that were forwarded on a link. "waiting there" is the neighbour's
    consumer lag. Shards follow, with their sizes and the fraction of them that documents visit.

    \b
    Examples:
      sardonyx route status london.yaml
    """
    with opened(file) as settings:
        from sardonyx.routing.kafka.admin import shard_status
        from sardonyx.routing.kafka.admin import status as reading

        found, second = reading.status(settings), shard_status.status(settings)
    if as_json:
        click.echo(json.dumps(asdict(found) | ({} if second is None else asdict(second))))
        return
    out = common.console()
    out.print(
        f"{found.site}: {counted(found.subscriptions, 'subscription')}; published here: {found.published:,}, "
        f"waiting: {found.waiting:,}; notifications: {found.notifications:,}, dead letters: {found.dead_letters:,}"
    )
    table = Table("link", "in", "waiting", "out", "share", "waiting there", "its interests here", "ours there")
    for link in found.links:
        table.add_row(
            link.site,
            f"{link.received:,}",
            "unreachable" if link.waiting_here is None else f"{link.waiting_here:,}",
            f"{link.forwarded:,}",
            "" if link.share is None else f"{link.share:.1%}",
            "unknown" if link.waiting_there is None else f"{link.waiting_there:,}",
            *_tables(link, found.generation),
        )
    out.print(table)
    if found.not_in_force_at:
        click.echo(f"the newest subscriptions are not known to be in force at {', '.join(found.not_in_force_at)}")
    else:
        click.echo("all subscriptions are in force at all sites")
    for site, seconds in ((found.site, found.silent_seconds), *((one.site, one.silent_seconds) for one in found.links)):
        if seconds is not None:
            click.echo(f"{site} is silent: no heartbeat for {seconds:,.0f} s")
    for link in found.links:
        if link.stale:
            click.echo(f"the link to {link.site} takes every document: no current heartbeat of {', '.join(link.stale)}")
        if link.queries is not None:
            click.echo(f"aggregated routing queries for {link.site}: {link.queries:,}")
    if second is not None:
        _print_shards(second)


def _print_shards(found: ShardsStatus) -> None:
    out = common.console()
    if found.paths is not None:
        visited = "" if found.visited is None else f"; documents visited {found.visited:.0%} of the shards"
        out.print(_cell(f"partitioned by {', '.join(found.paths) or 'subscription id'}{visited}"))
    table = Table("topic", "subscriptions", "in", "waiting", "workers")
    for queue in found.queues:
        sizes = (
            "" if count is None else f"{count:,}" for count in (queue.subscriptions, queue.received, queue.waiting)
        )
        table.add_row(queue.name, *sizes, "running" if queue.has_workers else "none")
    out.print(table)


def _tables(link: LinkStatus, generation: int | None) -> tuple[str, str]:
    """The state of a link's routing table here, and of the neighbour's table for this site."""
    here = _agreed(link.generation_here, link.generation_announced, "unknown: gets everything")
    there = _agreed(link.generation_there, generation, "unknown there: sends everything")
    if link.waiting_here is None or link.silent_seconds is not None:
        there = "unknown"
    elif link.stale_there:
        there = "stale there: sends everything"
    return "stale: gets everything" if link.stale and link.generation_here is not None else here, there


def _agreed(known: int | None, announced: int | None, unknown: str) -> str:
    if known is None:
        return unknown
    return "unknown" if announced is None else "up to date" if announced == known else "behind"


@route.command()
@FILE
@RECORD
@click.option("--stream", metavar="NAME", help="The stream that the document belongs to.")
@click.option("--json", "as_json", is_flag=True, help="One JSON object per subscription.")
@click.argument("document", metavar="DOCUMENT")
@click.pass_context
def explain(
    context: click.Context, file: Path, record: str | None, stream: str | None, as_json: bool, document: str
) -> None:
    """Show the subscriptions and links that a DOCUMENT would reach from a site.

    Without --json, it also says whether a link carries it whole, projected or restructured. Nothing is sent.
    The exit code is 1 if nothing matches.

    \b
    Examples:
      sardonyx route explain london.yaml message.xml
    """
    with opened(file) as settings:
        from sardonyx.routing.kafka.admin import explain as reading

        given = read_one(document, stream, FileReader.of(record, None, settings.limits))
        takers = reading.explain(settings, given)
        carried = [] if as_json else reading.link_payloads(settings, given)
    table = Table("link", "site", "subscription", "query")
    for taker in takers:
        if as_json:
            click.echo(json.dumps(asdict(taker)))
        elif taker.subscription_id is None:
            table.add_row(taker.link, taker.site, "", "it has announced nothing yet, and gets everything")
        else:
            table.add_row(*map(_cell, (taker.link, taker.site, taker.subscription_id, taker.query)))
    if not as_json:
        common.console().print(table)
    for link, form, size_bytes, steps in carried:
        click.echo(f"The link to {link} carries it {form}, in {size_bytes:,} bytes.")
        for step in steps:
            click.echo(f"  step: {printable(step)}")
    context.exit(codes.FOUND if takers else codes.NOTHING)


def _cell(value: object) -> Text:
    """A cell that shows brackets as they are."""
    return Text("" if value is None else printable(str(value)))


for _command in (demo, reroute, subscribe, unsubscribe):
    route.add_command(_command)
