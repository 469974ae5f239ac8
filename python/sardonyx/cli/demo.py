"""`sardonyx demo`: a week of a generated marketplace, matched against many subscriptions on Spark."""

from __future__ import annotations

import textwrap
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import UTC
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from sardonyx._core import BUILD
from sardonyx.cli import common
from sardonyx.cli.demo_tour import show_tour
from sardonyx.cli.run import load_spark
from sardonyx.model import Document

if TYPE_CHECKING:
    from sardonyx.workloads.marketplace import DescribedSubscription

_SUBSCRIPTIONS = 100_000
_ORDERS_PER_DAY = 800
_NEXT_STEPS = {
    "sardonyx serve": "make an alert for a news feed in your browser",
    "sardonyx match --help": "match your own files",
    "sardonyx demo --tour": "see real messages from satellites, dead letters and an explanation",
    "docs/tutorial.md": "learn the rest in ten minutes",
}


@click.command()
@click.option("--tour", is_flag=True, help="Show the long tour instead.")
@click.option("--keep", type=click.Path(file_okay=False, path_type=Path), metavar="FOLDER",
              help="Show the tour, and keep its results as Parquet in this folder.")  # fmt: skip
def demo(tour: bool, keep: Path | None) -> None:
    """Match a week of orders against 100,000 subscriptions on Spark.

    The orders and subscriptions are generated. The demo shows a match, a transformed result, a missing reply and the
    measured rate. Needs the extra: pip install '.[spark]'.

    The tour matches 100 astronomical alerts against 38 subscriptions. These alerts are real messages of satellites;
    one was truncated on purpose and one subscription has a mistake, to show dead letters.

    \b
    Examples:
      sardonyx demo
      sardonyx demo --tour --keep results/
    """
    with common.failures():
        load_spark()
        if tour or keep is not None:
            show_tour(keep)
        else:
            _show_marketplace()


def _show_marketplace() -> None:
    from sardonyx.spark.demo_marketplace import MarketplaceJobs
    from sardonyx.spark.session import local_session
    from sardonyx.workloads import marketplace

    click.echo("Starting Spark ...")
    spark = local_session()
    _heading(f"A marketplace with {_SUBSCRIPTIONS:,} subscriptions")
    click.echo("  Orders and shipments arrive as XML, and each subscription asks for a few of them.")
    click.echo("  All this data is generated. The results and times come from this run.\n")
    described = {entry.subscription.subscription_id: entry for entry in marketplace.subscriptions(_SUBSCRIPTIONS)}
    subscriptions = [entry.subscription for entry in described.values()]
    counts = Counter(subscription.language for subscription in subscriptions)
    click.echo(
        f"  Indexing {counts['xpath']:,} filters, {counts['xquery']} transformations and {counts['xscl']} joins ..."
    )
    jobs = MarketplaceJobs(spark, subscriptions)

    days = [list(marketplace.documents(day, _ORDERS_PER_DAY)) for day in range(len(marketplace.DAYS))]
    notifications, seconds = [], []
    for name, documents in zip(marketplace.DAYS, days, strict=True):
        click.echo(f"  {name:<10} {len(documents):,} documents -> ", nl=False)
        started = time.perf_counter()
        found = jobs.match(documents)
        seconds.append(time.perf_counter() - started)
        click.echo(f"{len(found):,} notifications in {seconds[-1]:.1f} s")
        notifications += found
    week = [document for documents in days for document in documents]
    click.echo("  Joining the week's orders with their shipments -> ", nl=False)
    absences = jobs.join(week, marketplace.end_of_week())
    click.echo(f"{len(absences)} orders were not shipped")

    unshipped = {absence["document_id"] for absence in absences}
    candidates = [document for document in week if document.document_id in unshipped]
    order = min(candidates, key=lambda candidate: len(candidate.payload or b""))
    _show_order(order, [*notifications, *absences], described)

    _heading(f"Speed, with the {BUILD} build")
    rate = sum(map(len, days[1:])) / sum(seconds[1:])
    click.echo(f"  {rate:,.0f} documents a second against all filters and transformations; half are tiny shipments.")
    click.echo("  That includes the cost of a Spark job for each day, but not Monday, when the workers started.")
    if BUILD != "release":
        click.echo("  The release build is faster, above all for joins. In a checkout: make release-core")
    _heading("Try next (in a checkout, after: source .venv/bin/activate)")
    for step, purpose in _NEXT_STEPS.items():
        click.echo(f"  {step:<24}{purpose}")


def _show_order(
    order: Document, notifications: Sequence[Mapping[str, Any]], described: Mapping[str, DescribedSubscription]
) -> None:
    """Show an order with one of its notifications in each language."""
    received = {row["subscription_id"]: row for row in notifications if row["document_id"] == order.document_id}
    _heading(f"This order of {order.timestamp:%A at %H:%M} concerned {len(received)} of the subscriptions")
    assert isinstance(order.payload, bytes)
    click.secho(textwrap.indent(order.payload.decode(), "  "), fg="cyan")
    examples = {described[name].subscription.language: received[name] for name in sorted(received)}
    due = examples["xscl"]["due"].astimezone(UTC)
    for language, title, outcome in (
        ("xpath", "A match", f"{order.document_id} matches."),
        ("xquery", "A transformed result", examples["xquery"]["result"]),
        ("xscl", "A missing reply", f"{order.document_id} had no shipment by {due:%A at %H:%M}."),
    ):
        subscription, sentence = described[examples[language]["subscription_id"]]
        _heading(f'{title}: "{sentence}"')
        click.secho(textwrap.indent(subscription.query, "  "), dim=True)
        click.secho(f"  -> {outcome}", fg="green")


def _heading(title: str) -> None:
    click.secho(f"\n{title}", bold=True)
