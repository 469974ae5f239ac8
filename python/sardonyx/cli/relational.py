"""`sardonyx relational`: subscriptions in a database that matches."""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, get_args

import click

from sardonyx.cli import codes, common
from sardonyx.cli.documents import RECORD, read_all
from sardonyx.inputs.documents import FileReader
from sardonyx.losses import NO_LOG
from sardonyx.model import DeadLetter, Document, join_fields_as_text
from sardonyx.notification_ids import IdRule
from sardonyx.subscriptions.tabular import Defaults
from sardonyx.system.locations import redacted
from sardonyx.wording import counted

if TYPE_CHECKING:
    from sardonyx.store import Store
    from sardonyx.store.db.catalog import Catalog

_TOLD = 100

STORE = click.argument("store", metavar="STORE")
SCHEMA = click.option(
    "--schema", metavar="NAME",
    help="The PostgreSQL schema of the store.  [default: that of the existing store, or sardonyx]",
)  # fmt: skip


@contextmanager
def _opened(
    name: str,
    schema: str | None,
    check: Callable[[Catalog], None] | None = None,
    makes: bool = False,
    notification_ids: IdRule | None = None,
) -> Iterator[Store]:
    """A store; errors of the library and of the database end the command. Only with `makes` a new file is made.

    `check` may refuse the database before anything is written to it.
    """

    def precheck(catalog: Catalog) -> None:
        _check_schema(catalog, makes, is_named=schema is not None)
        if check is not None:
            check(catalog)

    with common.failures():
        # Its packages are an extra, and take a while to load.
        from sardonyx.store import Store

        if not makes and "://" not in name and not os.path.exists(name):
            raise click.UsageError(f"no such store: {name}")
        import sqlite3

        import sqlalchemy.exc

        databases: list[type[Exception]] = [sqlalchemy.exc.SQLAlchemyError, sqlite3.Error]
        if "://" in name:
            import psycopg

            databases.append(psycopg.Error)
        try:
            with Store(name, schema=schema, precheck=precheck, notification_ids=notification_ids) as opened:
                yield opened
        except tuple(databases) as error:
            cause = getattr(error, "orig", None) or error
            raise click.ClickException(f"{redacted(name)}: {cause}") from error


def _check_schema(catalog: Catalog, makes: bool, *, is_named: bool) -> None:
    """A mistyped or forgotten --schema must not silently create a second, empty store."""
    from sardonyx.store.db.schema import has_store, schemas_with_stores

    if catalog.dialect == "postgresql" and not has_store(catalog):
        others = schemas_with_stores(catalog)
        if makes and others:
            common.warn(f"the schema {catalog.namespace.schema} gets a new store, beside: {', '.join(others)}")
        elif not makes and (others or is_named):
            advice = f"use --schema with one of: {', '.join(others)}" if others else "register subscriptions first"
            raise click.UsageError(f"no store in the schema {catalog.namespace.schema}; {advice}")


def _check_matching(catalog: Catalog) -> None:
    from sardonyx.relational.tables import MATCHING

    catalog.check(MATCHING)


def _tell(letters: list[DeadLetter]) -> None:
    for letter in letters[:_TOLD]:
        common.warn(str(letter))
    if len(letters) > _TOLD:
        common.warn(f"SQL cannot match {len(letters) - _TOLD:,} more subscriptions")


def _delay(_context: click.Context, parameter: click.Parameter, seconds: float | None) -> timedelta | None:
    try:
        return None if seconds is None else timedelta(seconds=seconds)
    except ValueError, OverflowError:
        raise click.BadParameter(f"{seconds} is not a valid number of seconds", param=parameter) from None


@click.group()
def relational() -> None:
    """Keep subscriptions in a database, and match there.

    STORE is a SQLite file, or the URL of a PostgreSQL database, such as postgresql://user@host/name. A new store in
    PostgreSQL goes into the schema sardonyx.

    \b
    Examples:
      sardonyx relational register alerts.db -s alerts.yaml
      sardonyx relational explain alerts.db message.xml
      sardonyx relational match-waiting alerts.db
      sardonyx relational install postgresql://localhost/shop
      sardonyx relational listen postgresql://localhost/shop
    """


@relational.command()
@STORE
@SCHEMA
@common.sources_option()
@click.option(
    "-n", "--namespace", "namespaces", multiple=True, callback=common.pairs("PREFIX=URI"), metavar="PREFIX=URI",
    help="Bind a prefix for all subscriptions that do not bind it. May be repeated.",
)  # fmt: skip
@click.option(
    "--delay", type=click.FloatRange(min=0, min_open=True), callback=_delay, metavar="SECONDS",
    help="Delay the notifications of these subscriptions; match-waiting creates them.  [default: no delay]",
)  # fmt: skip
@click.pass_context
def register(
    context: click.Context,
    store: str,
    schema: str | None,
    sources: tuple[Path, ...],
    namespaces: dict[str, str],
    delay: timedelta | None,
) -> None:
    """Register the subscriptions of files in STORE.

    A row changes the subscription of its id. A field that the row lacks, such as stream, keeps its value.

    \b
    Examples:
      sardonyx relational register rules.db -s rules.csv
      sardonyx relational register postgresql://localhost/shop -s rules.csv --delay 3600
    """
    with _opened(store, schema, _check_matching, makes=True) as opened:
        from sardonyx.relational import Matcher, undecidable_in_database

        refused, opened._losses = 0, NO_LOG  # the command prints the reports
        for source in sources:
            with common.progress("subscriptions") as advance:
                report = opened.register_many(
                    source,
                    defaults=Defaults(namespaces or None),
                    delay=delay,
                    on_progress=advance,
                )
            for warning in report.warnings:
                common.warn(warning)
            if report.refused:
                common.console(stderr=True).print(common.refusals("refused subscriptions", report.refused))
            refused += len(report.refused)
        matcher = Matcher(opened)
        with common.progress("conditions") as advance:
            matcher.update(advance)
        _tell([*matcher.refused, *undecidable_in_database(opened)])
        if always := matcher.population.always_candidates():
            hint = "filters without an indexable condition, which are evaluated on every document"
            click.echo(f"hint: {hint}: {always:,}", err=True)
        matcher.close()
        click.echo(f"{counted(len(opened), 'subscription')} in the store")
        context.exit(codes.REFUSED if refused else codes.FOUND)


@relational.command()
@STORE
@SCHEMA
@click.argument("subscription_ids", nargs=-1, required=True, metavar="ID...")
def unregister(store: str, schema: str | None, subscription_ids: tuple[str, ...]) -> None:
    """Remove subscriptions from STORE.

    \b
    Examples:
      sardonyx relational unregister rules.db big-orders books
    """
    with _opened(store, schema, _check_matching) as opened:
        from sardonyx.relational import update

        for name in opened.unregister(subscription_ids):
            common.warn(f"{name}: there was no such subscription")
        update(opened)


@relational.command("match-waiting")
@STORE
@SCHEMA
def match_waiting(store: str, schema: str | None) -> None:
    """Create the delayed notifications that are due.

    Run it periodically, for example from cron. With in-database matching, the store's SQL function match_waiting
    does the same.

    \b
    Examples:
      sardonyx relational match-waiting rules.db
    """
    with _opened(store, schema) as opened:
        from sardonyx.store import match_waiting

        report = match_waiting(opened)
        for letter in report.dead_letters:
            common.warn(str(letter))
        found = counted(len(report), "notification")
        documents = counted(report.documents, "document")
        click.echo(f"{found} for {documents}")


@relational.command()
@STORE
@SCHEMA
@click.argument("documents", nargs=-1, required=True, metavar="DOCUMENT...")
@click.option("--stream", metavar="NAME", help="The stream that the documents belong to.")
@RECORD
@common.LIMITS
@click.option("--json", "as_json", is_flag=True, help="One JSON object per step.")
def explain(
    store: str,
    schema: str | None,
    documents: tuple[str, ...],
    stream: str | None,
    record: str | None,
    limits: dict[str, str],
    as_json: bool,
) -> None:
    """Show the SQL, query plan and row count of each step of matching a DOCUMENT.

    \b
    Examples:
      sardonyx relational explain rules.db message.xml
    """
    with _opened(store, schema, _check_matching) as opened:
        from sardonyx.relational import Matcher

        settings = common.settings_from(limits=limits)
        read: list[Document] = []
        for document in read_all(common.expand(documents), stream, FileReader.of(record, None, settings.limits)):
            if isinstance(document, Document):
                read.append(document)
            else:
                common.warn(str(document))
        matcher = Matcher(opened, settings=settings)
        for step in matcher.explain(read):
            if as_json:
                click.echo(json.dumps({"step": step.name, "rows": step.rows, "sql": step.sql, "plan": step.plan}))
            else:
                click.echo(f"{step.name}: {counted(step.rows, 'row')}\n\n{step.sql}\n\n{step.plan}\n")
        matcher.close()


@relational.command()
@click.argument("store", metavar="[STORE]", required=False)
@SCHEMA
@click.option(
    "--print", "prints", is_flag=True, help="Only print the SQL, for the schema sardonyx or that of --schema."
)
def install(store: str | None, schema: str | None, prints: bool) -> None:
    """Install in-database matching in a PostgreSQL STORE.

    INSERT INTO sardonyx.document then creates the notifications in the same transaction, with a NOTIFY on the channel
    "sardonyx.notification". With --schema NAME it is "NAME.notification", and for a store in the schema public or
    elsewhere on the search path, "notification". The command is idempotent.

    \b
    Examples:
      sardonyx relational install postgresql://localhost/shop
      sardonyx relational install --print
    """
    with common.failures():
        from sardonyx.relational import installation, undecidable_in_database

    if prints:
        with common.failures():
            click.echo(installation.statements(schema))
        return
    if store is None:
        raise click.UsageError("STORE is missing")
    with _opened(store, schema, installation.check_installing, makes="://" in store) as opened:
        installation.install(opened)
        _tell(undecidable_in_database(opened))
    click.echo("in-database matching is installed", err=True)


@relational.command()
@STORE
@SCHEMA
@click.option("--after", default="0,0", metavar="POSITION", help="Resume after this position, as printed before.")
@click.option("--timeout", type=float, metavar="SECONDS", help="Exit after this long without a notification.")
@click.option(
    "--notification-ids",
    type=click.Choice(get_args(IdRule)),
    help="Whether ids depend on the stream.  [default: with_stream]",
)
def listen(store: str, schema: str | None, after: str, timeout: float | None, notification_ids: IdRule | None) -> None:
    """Print the notifications of in-database matching as JSON lines, and follow new ones.

    \b
    Examples:
      sardonyx relational listen postgresql://localhost/shop
    """
    with common.failures():
        from sardonyx.relational import listening

    try:
        transaction, number = map(int, after.split(","))
    except ValueError:
        raise click.BadParameter("it must be two numbers with a comma", param_hint="--after") from None
    with _opened(store, schema, listening.check_listening, notification_ids=notification_ids) as opened:
        start = listening.Position(transaction, number)
        for position, news in listening.listen(opened, start, timeout):
            fields = {
                "position": f"{position.transaction},{position.number}",
                "notification_id": news.notification_id,
                "document_id": news.document_id,
                "subscription_id": news.subscription_id,
                **join_fields_as_text(news),
            }
            click.echo(json.dumps(fields | ({} if news.result is None else {"result": news.result})))
