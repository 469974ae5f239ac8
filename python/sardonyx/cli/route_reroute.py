"""`sardonyx route reroute`: the last step of removing a site or a link."""

from __future__ import annotations

from datetime import datetime
from pathlib import Path

import click

from sardonyx.cli import common
from sardonyx.cli.route_site import FILE, opened
from sardonyx.model import parse_time
from sardonyx.wording import counted

__all__ = ["reroute"]


def _time(_context: click.Context, parameter: click.Parameter, value: str | None) -> datetime | None:
    try:
        return None if value is None else parse_time(value, small_numbers=False)
    except ValueError as error:
        raise click.BadParameter(f"{value!r} is not a time such as 2026-05-04T10:00:00Z", param=parameter) from error


@click.command()
@FILE
@click.option("--since", callback=_time, metavar="TIME",
              help="Also send what a removed site has read since this time, and may have lost.")  # fmt: skip
def reroute(file: Path, since: datetime | None) -> None:
    """Send the documents that wait on a removed link along the remaining links.

    Run it at each site that has lost a neighbour, when all sites run with the new "links". You can interrupt it, and
    run it again. Notifications keep their ids; with --since, or after a crash of the removed site, some may repeat.

    \b
    Examples:
      sardonyx route reroute london.yaml
      sardonyx route reroute london.yaml --since 2026-05-04T10:00:00Z
    """
    with opened(file) as settings, common.progress("rerouting") as progress:
        from sardonyx.routing.kafka.admin.reroute import reroute as send

        counts = send(settings, since, progress)
    for site, count in counts.items():
        click.echo(f"{counted(count, 'document')} rerouted from the link to {site}")
        if count and site not in settings.sites.neighbours:
            read = "since that time" if since else "in its last seconds, if it crashed,"
            common.warn(f"what {site} handed on {read} is notified again, under the same notification ids")
    if not counts:
        click.echo(f"{settings.site} has no topic of a removed link")
