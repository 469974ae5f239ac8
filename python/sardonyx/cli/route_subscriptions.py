"""`sardonyx route subscribe` and `unsubscribe`: at the site of a file, or at the best one for a subscriber."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from sardonyx.cli import codes, common
from sardonyx.cli.route_site import FILE, opened
from sardonyx.explanation import printable

if TYPE_CHECKING:
    from sardonyx.routing.hosts import Host

__all__ = ["subscribe", "unsubscribe"]


def _place(_context: click.Context, parameter: click.Parameter, value: str | None) -> tuple[float, float] | None:
    if value is None:
        return None
    try:
        latitude, longitude = map(float, value.split(","))
    except ValueError:
        latitude = longitude = 1000.0
    if not (-90 <= latitude <= 90 and -180 <= longitude <= 180):
        raise click.BadParameter(f"{value!r} is not a location; give degrees as in 59.9,10.7", param=parameter)
    return latitude, longitude


@click.command()
@FILE
@common.sources_option()
@click.option("--near", callback=_place, metavar="LATITUDE,LONGITUDE",
              help="Register new ones at a site near this location.")  # fmt: skip
@click.option("--anywhere", is_flag=True, help="Register new ones at any site that can be reached.")
@click.option("--dry-run", is_flag=True, help="Only say where each one would be registered.")
@common.naming_options
@click.pass_context
def subscribe(
    context: click.Context,
    file: Path,
    sources: tuple[Path, ...],
    near: tuple[float, float] | None,
    anywhere: bool,
    dry_run: bool,
    namespaces: dict[str, str],
    ignore_namespaces: bool,
) -> None:
    """Register subscriptions, at a site or near a subscriber.

    Existing ids are replaced at the site that hosts them. New ones go to SITE or, with --near or --anywhere, to the
    eligible site that already receives most of their documents. Subscribers read their notifications there.

    Other sites forward matching documents within a second, if workers run there and here. What cannot be registered is
    listed and changes nothing, and the exit code is 3. The limits are those of SITE.

    \b
    Examples:
      sardonyx route subscribe london.yaml -s alerts.yaml
      sardonyx route subscribe london.yaml -s alerts.yaml --near 59.9,10.7
    """
    if near is not None and anywhere:
        raise click.UsageError("--near and --anywhere are mutually exclusive")
    with opened(file) as settings:
        from sardonyx.routing.hosts import Host
        from sardonyx.routing.kafka.admin import hosts
        from sardonyx.routing.kafka.admin.state import has_workers

        reading = common.settings_from(limits=settings.limits)
        population = common.load_population(sources, namespaces, ignore_namespaces, reading)
        broker, refused = population.broker, population.report.refused
        subscriptions = [broker[name] for name in broker]
        found: dict[str, Host] | None = None
        if near is not None or anywhere:
            found = hosts.find_hosts(settings, subscriptions, near)
        elif dry_run:
            there = hosts.known_hosts(settings)
            found = {name: Host(there.get(name, settings.site), is_known=name in there) for name in broker}
        for name, host in (found or {}).items():
            click.echo(f"{printable(name)}: {_said(host)}")
        registered = {} if dry_run else hosts.subscribe(settings, subscriptions, found)
        for site in registered:
            if not has_workers(settings.at(site)):
                common.warn(
                    f"no worker of {site} is running. Unless the site runs on Spark, other sites send nothing for "
                    "these subscriptions until one does"
                )
        if joins := [name for name in broker if broker[name].language == "xscl"]:
            common.warn(f"joins run only where the site runs on Spark (route run --spark): {', '.join(joins[:10])}")
    if refused:
        common.console(stderr=True).print(common.refusals("refused subscriptions", refused))
    if not dry_run:
        for site, count in (registered or {settings.site: 0}).items():
            click.echo(f"{common.counted(count, 'subscription')} registered at {site}")
    context.exit(codes.REFUSED if refused else codes.FOUND)


def _said(host: Host) -> str:
    """The site that hosts a subscription, and why."""
    if host.is_known:
        return f"{host.site}, where it is already"
    away = "" if host.km is None else f", {host.km:,.0f} km away"
    if host.wanted is None:
        return host.site
    if not host.wanted:
        return f"{host.site}{away}; no recent document matches"
    fitting = f"{common.counted(host.wanted, 'recent document')} that match{'es' if host.wanted == 1 else ''}"
    return f"{host.site}{away}; already gets {host.there:,} of {fitting}"


@click.command()
@FILE
@click.argument("subscription_ids", nargs=-1, required=True, metavar="ID...")
@click.pass_context
def unsubscribe(context: click.Context, file: Path, subscription_ids: tuple[str, ...]) -> None:
    """Remove subscriptions, whichever site hosts them.

    SITE is the one that was given when they were registered.

    \b
    Examples:
      sardonyx route unsubscribe london.yaml big-orders books
    """
    with opened(file) as settings:
        from sardonyx.routing.kafka.admin import hosts

        unknown = hosts.unsubscribe(settings, subscription_ids)
    for name in unknown:
        common.warn(
            f"no subscription {name!r} was registered with the file of {settings.site}: use the file that registered it"
        )
    context.exit(codes.REFUSED if unknown else codes.FOUND)
