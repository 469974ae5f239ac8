"""`sardonyx route subscribe` and `unsubscribe`: at the site of a file, or at the best one for a subscriber."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from sardonyx.cli import codes, common
from sardonyx.cli.route_site import FILE, opened
from sardonyx.explanation import printable
from sardonyx.subscriptions.text_files import refuse_replacing
from sardonyx.wording import counted

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from sardonyx.broker import Broker
    from sardonyx.routing.hosts import Host
    from sardonyx.routing.kafka import SiteSettings

__all__ = ["subscribe", "unsubscribe"]

_PROGRESS_SECONDS = 2.0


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
@click.option("--wait", is_flag=True, help="Return only when all sites route by the subscriptions.")
@click.option("--timeout", type=click.FloatRange(0), default=600, show_default=True, metavar="SECONDS",
              help="The longest wait for the sites, after registering. With 0, it does not wait.")  # fmt: skip
@common.naming_options
@click.pass_context
def subscribe(
    context: click.Context,
    file: Path,
    sources: tuple[Path, ...],
    near: tuple[float, float] | None,
    anywhere: bool,
    dry_run: bool,
    wait: bool,
    timeout: float,
    namespaces: dict[str, str],
    ignore_namespaces: bool,
) -> None:
    """Register subscriptions, at a site or near a subscriber.

    Existing ids are replaced at the site that hosts them. New ones go to SITE or, with --near or --anywhere, to the
    eligible site that already receives most of their documents. Subscribers read their notifications there.

    The command returns when each site routes by the subscriptions or, in an outage, keeps all documents for them. With
    --wait only the first counts: after the timeout it names the other sites, and the exit code is 2.

    What cannot be registered is listed and changes nothing, and the exit code is 3. The limits are those of SITE. A
    site refuses joins if it runs on workers, and not on Spark.

    \b
    Examples:
      sardonyx route subscribe london.yaml -s alerts.yaml
      sardonyx route subscribe london.yaml -s alerts.yaml --wait --timeout 60
      sardonyx route subscribe london.yaml -s alerts.yaml --near 59.9,10.7
    """
    if near is not None and anywhere:
        raise click.UsageError("--near and --anywhere are mutually exclusive")
    with opened(file) as settings:
        from sardonyx.routing.hosts import Host
        from sardonyx.routing.kafka.admin import hosts
        from sardonyx.routing.kafka.admin.joins import refused_joins
        from sardonyx.routing.kafka.admin.propagation import is_running

        reading = common.settings_from(limits=settings.limits)
        population = common.load_population(sources, namespaces, ignore_namespaces, reading)
        broker, refused = population.broker, population.report.refused
        _refuse_replaced_lines(settings, broker)
        found: dict[str, Host] | None = None
        if near is not None or anywhere:
            found = hosts.find_hosts(settings, [broker[name] for name in broker], near)
        elif dry_run:
            there = hosts.known_hosts(settings)
            found = {name: Host(there.get(name, settings.site), is_known=name in there) for name in broker}
        joins = _hosts_of_joins(settings, broker, found)
        unrunnable = refused_joins(settings, joins)
        refused = (*refused, *unrunnable)
        left_out = [str(letter.subscription_id) for letter in unrunnable]
        broker.unregister(left_out)
        for name in left_out:
            del joins[name]
            if found is not None:
                del found[name]
        for name, host in (found or {}).items():
            click.echo(f"{printable(name)}: {_said(host)}")
        registered = {} if dry_run else hosts.subscribe(settings, broker, found)
        switched_off = population.report.switched_off
        absent = hosts.unsubscribe(settings, switched_off) if switched_off and not dry_run else switched_off
        for site in registered:
            if not is_running(settings.at(site)):
                common.warn(f"no worker of {site} is running, nor is Spark, so nobody is notified until the site runs")
    if refused:
        common.console(stderr=True).print(common.refusals("refused subscriptions", refused))
    if not dry_run:
        for site, count in (registered or {settings.site: 0}).items():
            click.echo(f"{counted(count, 'subscription')} registered at {site}")
        if removed := len(switched_off) - len(absent):
            click.echo(f"{counted(removed, 'subscription')} switched off, and removed")
    deadline = time.monotonic() + timeout
    in_force = [_await(settings.at(site), deadline, wait) for site in registered if wait or timeout]
    if wait and not all(in_force):
        context.exit(codes.FAILED)
    if wait and joins:  # a site that had never run has started meanwhile, perhaps on workers
        with opened(file):
            unrunnable = refused_joins(settings, joins)
        if unrunnable:
            common.console(stderr=True).print(common.refusals("registered, but refused by the workers", unrunnable))
    context.exit(codes.REFUSED if refused or unrunnable else codes.FOUND)


def _refuse_replaced_lines(settings: SiteSettings, broker: Broker) -> None:
    """A site does not remember text files, so their line numbers must not be the ids of other queries there."""
    from sardonyx.routing.kafka.admin.hosts import known_hosts
    from sardonyx.routing.kafka.admin.state import registered

    def queries_of(ids: Sequence[str]) -> dict[str, str]:
        places = known_hosts(settings)
        hosted = {site: registered(settings.at(site)) for site in {places[name] for name in ids if name in places}}
        return {name: there[name].query for there in hosted.values() for name in ids if name in there}

    for file, ids in broker._text_files.ids.items():
        refuse_replacing(file, {name: broker[name].query for name in map(str, ids) if name in broker}, queries_of)


def _hosts_of_joins(settings: SiteSettings, broker: Broker, found: Mapping[str, Host] | None) -> dict[str, str]:
    """The site at which each join of a broker would be registered, by id."""
    from sardonyx.routing.kafka.admin.hosts import known_hosts

    if not broker.index.joins:
        return {}
    sites = known_hosts(settings) if found is None else {name: host.site for name, host in found.items()}
    return {name: sites.get(name, settings.site) for name in broker if broker[name].language == "xscl"}


def _await(settings: SiteSettings, deadline: float, is_strict: bool) -> bool:
    """Wait for the subscriptions of a site; returns whether they are in force everywhere, and says where not."""
    from sardonyx.kafka.clients import KafkaException
    from sardonyx.routing.kafka.admin.propagation import Propagation, wait_in_force, wait_until_safe

    shown, show_at = "", time.monotonic() + _PROGRESS_SECONDS

    def show(found: Propagation) -> None:
        nonlocal shown, show_at
        # The last offset is the marker of the transaction, and no subscription.
        left = {site: max(1, found.offset - 1 - found.acknowledged[site]) for site in found.waiting}
        text = ", ".join(
            f"{site} ({'not heard' if site in found.unheard else f'up to {count:,} to go'})"
            for site, count in left.items()
        )
        if text not in ("", shown) and time.monotonic() >= show_at:
            shown, show_at = text, time.monotonic() + _PROGRESS_SECONDS
            click.echo(f"waiting for {text}", err=True)

    try:
        found = (wait_in_force if is_strict else wait_until_safe)(settings, deadline - time.monotonic(), show)
    except KafkaException as error:
        common.warn(f"cannot tell when the subscriptions of {settings.site} are in force: {error.args[0].str()}")
        return False
    if not found.waiting:
        if is_strict:
            click.echo(f"the subscriptions of {settings.site} are in force at all sites")
        return True
    consequence = "Until they are, they may miss documents"
    if not is_strict and time.monotonic() < deadline and settings.stale_after_seconds is not None:
        consequence = "Meanwhile all documents are kept for them"
        consequence += ", except by sites that run with other `links`" if found.unheard else ""
    elif is_strict:
        consequence = "They stay registered; `sardonyx route check` names the cause"
    common.warn(
        f"the subscriptions of {settings.site} are not yet in force at {', '.join(found.waiting)}. {consequence}"
    )
    return False


def _said(host: Host) -> str:
    """The site that hosts a subscription, and why."""
    if host.is_known:
        return f"{host.site}, where it is already"
    away = "" if host.km is None else f", {host.km:,.0f} km away"
    if host.wanted is None:
        return host.site
    if not host.wanted:
        return f"{host.site}{away}; no recent document matches"
    fitting = f"{counted(host.wanted, 'recent document')} that match{'es' if host.wanted == 1 else ''}"
    return f"{host.site}{away}; already gets {host.there:,} of {fitting}"


@click.command()
@FILE
@click.argument("subscription_ids", nargs=-1, metavar="[ID]...")
@click.option("--prefix", metavar="TEXT", help="Also remove all subscriptions whose ids begin with this text.")
@click.pass_context
def unsubscribe(context: click.Context, file: Path, subscription_ids: tuple[str, ...], prefix: str | None) -> None:
    """Remove subscriptions, whichever site hosts them.

    SITE is the one that was given when they were registered.

    \b
    Examples:
      sardonyx route unsubscribe london.yaml big-orders books
      sardonyx route unsubscribe london.yaml --prefix acme/
    """
    if prefix == "":
        raise click.UsageError("--prefix is empty, which would remove every subscription")
    if not subscription_ids and prefix is None:
        raise click.UsageError("give the ids of subscriptions, or --prefix")
    with opened(file) as settings:
        from sardonyx.routing.kafka.admin import hosts

        prefixed = [name for name in hosts.known_hosts(settings) if name.startswith(prefix)] if prefix else []
        unknown = hosts.unsubscribe(settings, dict.fromkeys([*subscription_ids, *prefixed]))
    if prefixed:
        click.echo(f"{counted(len(prefixed), 'subscription')} with the prefix {prefix!r} removed")
    elif prefix:
        common.warn(f"no subscription with the prefix {prefix!r} was registered with the file of {settings.site}")
    for name in unknown:
        common.warn(
            f"no subscription {name!r} was registered with the file of {settings.site}: use the file that registered it"
        )
    context.exit(codes.REFUSED if unknown or (prefix and not prefixed) else codes.FOUND)
