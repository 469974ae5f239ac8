"""`sardonyx check`: whether subscriptions can be registered, for continuous integration."""

from __future__ import annotations

import json
from itertools import batched
from pathlib import Path

import click

from sardonyx.broker import Broker, CheckingBroker
from sardonyx.cli import codes, common
from sardonyx.errors import MisleadingQueryError
from sardonyx.explanation import printable
from sardonyx.model import DeadLetter, Language, Subscription
from sardonyx.subscriptions import is_index
from sardonyx.subscriptions.upgrade import changed_searches
from sardonyx.wording import counted

_CHECKED_AT_ONCE = 100_000


@click.command()
@common.sources_option("a folder of these, or a saved index", required=False)
@common.query_options
@common.reading_options
@click.option("--upgrade", is_flag=True,
              help="Also list the searches that earlier releases read differently. A saved index of theirs needs no "
                   "option.")  # fmt: skip
@click.option("--json", "as_json", is_flag=True, help="One JSON object per refusal instead of a line of text.")
@click.argument("files", nargs=-1, type=common.SOURCES, metavar="[FILE]...")
@click.pass_context
def check(
    context: click.Context,
    sources: tuple[Path, ...],
    queries: tuple[str, ...],
    language: Language | None,
    namespaces: dict[str, str],
    ignore_namespaces: bool,
    limits: dict[str, str],
    upgrade: bool,
    as_json: bool,
    files: tuple[Path, ...],
) -> None:
    """Find subscriptions that cannot be registered.

    Each is printed with its file, line number and reason. FILE is a file or folder of subscriptions, as for -s;
    docs/reference/subscriptions.md describes the formats. All are checked together, to find duplicate ids. Notes on
    standard error list the ignored columns. The exit code is 0 if all can be registered, 3 if any is refused, and 2
    if a file is unreadable.

    Every query that cannot mean what it says counts as refused, also one that still loads from a file or an index.

    \b
    Examples:
      sardonyx check alerts.yaml
      sardonyx check -q '/order[@total > 100]'
      sardonyx check subscriptions/ -n v=http://www.ivoa.net/xml/VOEvent/v2.0
    """
    if not sources and not files and not queries:
        raise click.UsageError("Missing argument 'FILE...', or option '-s' / '--subscriptions', or '-q' / '--query'.")
    given: list[Path | list[Subscription]] = [*sources, *files, common.inline_subscriptions(queries, language)]
    with common.failures():
        settings = common.settings_from(limits=limits)
        population = common.load_population(
            given, namespaces, ignore_namespaces, settings, on_note=_print_note, kind=CheckingBroker
        )
        has_index = any(map(is_index, (*sources, *files)))
        saved = _misleading(population.broker) if has_index else []
    if upgrade or population.broker.index.recompiled:
        for subscription_id, change in changed_searches(map(population.broker.__getitem__, population.broker)):
            _print_note(f"subscription {subscription_id!r} has another meaning than before the upgrade: {change}")
    refused = [*saved, *population.report.refused]
    for letter in refused:
        if as_json:
            click.echo(json.dumps({"subscription_id": letter.subscription_id, "error": letter.error()}))
        else:
            click.echo(printable(str(letter)))
    if not as_json:
        accepted = counted(len(population.broker) - len(saved), "subscription")
        click.echo(f"{accepted} can be registered, {len(refused):,} refused")
    context.exit(codes.REFUSED if refused else codes.FOUND)


def _misleading(broker: Broker) -> list[DeadLetter]:
    """The subscriptions of a broker that a new registration would refuse as misleading."""
    letters: list[DeadLetter] = []
    for names in batched(broker, _CHECKED_AT_ONCE, strict=False):
        report = CheckingBroker(broker.settings).register_many([broker[name] for name in names])
        letters += (letter for letter in report.refused if letter.kind in MisleadingQueryError.kinds)
    return letters


def _print_note(note: str) -> None:
    click.echo(printable(f"note: {note}"), err=True)
