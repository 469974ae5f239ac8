"""`sardonyx serve`, and copies of what it stores."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import click

from sardonyx.cli import codes, common
from sardonyx.cli.relational import SCHEMA
from sardonyx.system.logs import LIFECYCLE, json_line, start_log
from sardonyx.wording import counted

DATA = click.option(
    "--data", type=click.Path(file_okay=False, path_type=Path), metavar="DIR",
    help="The data folder.  [default: sardonyx-data]",
)  # fmt: skip
CONFIG = click.option(
    "--config", type=click.Path(exists=True, dir_okay=False), metavar="FILE",
    help="A YAML file of settings; docs/reference/service-settings.md lists them.",
)  # fmt: skip


@click.command()
@DATA
@CONFIG
@click.option(
    "--profile", metavar="NAME", help="The format of the documents, such as cap, or a folder that describes one."
)
@click.option("--feed", "feeds", multiple=True, metavar="URL", help="An RSS or Atom feed to read. May be repeated.")
@click.option(
    "--host", metavar="ADDRESS", help="The address to listen on; 0.0.0.0 accepts other machines.  [default: 127.0.0.1]"
)
@click.option(
    "--port", type=click.IntRange(0, 65535), help="The port to listen on; 0 picks a free one.  [default: 8484]"
)
@SCHEMA
@click.option("--log-format", type=click.Choice(["text", "json"]), help="The format of the log.  [default: text]")
@click.option("--standby", is_flag=True, help="Wait while another process serves the PostgreSQL store, then take over.")
def serve(
    data: Path | None,
    config: str | None,
    profile: str | None,
    feeds: tuple[str, ...],
    host: str | None,
    port: int | None,
    schema: str | None,
    log_format: str | None,
    standby: bool,
) -> None:
    """Publish and subscribe over HTTP and in the browser, with one process and one folder.

    By default it listens on localhost only. It prints a sign-in link; programs use the API key in the file DIR/key.

    \b
    Examples:
      sardonyx serve --profile cap --feed https://example.org/alerts.rss
      sardonyx serve --config service.yaml
    """
    with _failures(log_format):
        # Its packages are an extra, and take a while to load.
        from sardonyx.service import ServiceSettings
        from sardonyx.service.operations.server import run

        given: dict[str, Any] = {"data": data, "host": host, "port": port, "schema": schema, "log_format": log_format}
        settings = ServiceSettings.read(config, **given)
        if profile or feeds:
            stream = {"profile": profile, "sources": [{"feed": feed} for feed in feeds]}
            streams = {**settings.streams, Path(profile or "feeds").resolve().name: stream}
            settings = ServiceSettings.read(config, **given, streams=streams)

    start_log(settings.log_format)
    logging.getLogger("sardonyx.notices").setLevel(logging.INFO)

    def show(*lines: str) -> None:
        # The sign-in link is a secret, so it goes to standard output, and not through a logger.
        click.echo("\n".join(map(json_line, lines) if settings.log_format == "json" else lines))

    def started(address: str, link: str) -> None:
        show(f"Sardonyx listens at {address}", f"Sign in, once:  {link}", "Stop it with Ctrl-C.")

    def waiting(address: str, reason: str) -> None:
        show(f"Standing by at {address}: {reason}")

    with _failures(settings.log_format):
        run(settings, started, waiting if standby else None)


@contextmanager
def _failures(log_format: str | None) -> Iterator[None]:
    """As `common.failures`, but in a JSON log the message that ends the command is JSON too."""
    try:
        with common.failures():
            yield
    except (click.ClickException, KeyboardInterrupt) as error:
        if log_format != "json":
            raise
        start_log("json")
        is_interrupt = isinstance(error, KeyboardInterrupt)
        logging.getLogger(LIFECYCLE).error("%s", "interrupted" if is_interrupt else error)
        raise click.exceptions.Exit(codes.INTERRUPTED if is_interrupt else codes.FAILED) from error


@click.command()
@click.argument("file", type=click.Path(path_type=Path))
@DATA
@CONFIG
def backup(file: Path, data: Path | None, config: str | None) -> None:
    """Back up the service's store to FILE, also while it runs.

    \b
    Examples:
      sardonyx backup monday.db
    """
    with common.failures():
        from sardonyx.service import ServiceSettings
        from sardonyx.service.operations.backup import backup

        size = backup(ServiceSettings.read(config, data=data), file)
    click.echo(f"{file}: {counted(size, 'byte')}, checked")


@click.command()
@click.argument("file", type=click.Path(exists=True, dir_okay=False, path_type=Path))
@DATA
@CONFIG
def restore(file: Path, data: Path | None, config: str | None) -> None:
    """Restore the service's store from the backup FILE; the store must not exist yet.

    Notifications that were delivered after the backup are delivered again.

    If the settings name a store in PostgreSQL, it is filled from FILE. That also moves a stopped service there, if
    FILE is the sardonyx.db in its data folder.

    \b
    Examples:
      sardonyx restore monday.db --data new-data
      sardonyx restore sardonyx-data/sardonyx.db --config service.yaml
    """
    with common.failures():
        from sardonyx.service import ServiceSettings
        from sardonyx.service.operations.backup import restore

        with common.interruptible(), common.progress("rows", None) as advance:
            size = restore(ServiceSettings.read(config, data=data), file, advance)
    click.echo(f"restored {counted(size, 'byte')}")
