"""`sardonyx check`: whether subscriptions can be registered, for continuous integration."""

from __future__ import annotations

import json
from pathlib import Path

import click

from sardonyx.cli import codes, common
from sardonyx.explanation import printable
from sardonyx.model import Language, Subscription
from sardonyx.subscriptions.upgrade import changed_searches
from sardonyx.wording import counted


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
        population = common.load_population(given, namespaces, ignore_namespaces, settings, on_note=_print_note)
    if upgrade or population.broker.index.recompiled:
        for subscription_id, change in changed_searches(map(population.broker.__getitem__, population.broker)):
            _print_note(f"subscription {subscription_id!r} has another meaning than before the upgrade: {change}")
    refused = population.report.refused
    for letter in refused:
        if as_json:
            click.echo(json.dumps({"subscription_id": letter.subscription_id, "error": letter.error()}))
        else:
            click.echo(printable(str(letter)))
    if not as_json:
        accepted = counted(len(population.broker), "subscription")
        click.echo(f"{accepted} can be registered, {len(refused):,} refused")
    context.exit(codes.REFUSED if refused else codes.FOUND)


def _print_note(note: str) -> None:
    click.echo(printable(f"note: {note}"), err=True)
