"""Lists an account's sources, and previews, adds, edits, checks, pauses and removes its feeds."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any, Literal, NamedTuple

from sardonyx.errors import QuotaError, SardonyxError, SettingsError
from sardonyx.inputs.feeds.links import feed_address, public_url
from sardonyx.inputs.feeds.opml import Outline, read_opml, write_opml
from sardonyx.inputs.shown_urls import hide_url, shown_url, whole_url
from sardonyx.publishing.clocks import has_business_dates
from sardonyx.publishing.quotas import exceeded
from sardonyx.service import outgoing
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.placement import Place, document_profiles, is_new, place_of
from sardonyx.service.connectors.feed.preview import TITLE_CHARACTERS, Finding, Previewer
from sardonyx.service.sources.fetching import FeedPool, Fetcher, FetchError, own_network
from sardonyx.service.sources.health import printable
from sardonyx.store import feeds
from sardonyx.store.feeds import AddedFeed, AddedStream
from sardonyx.store.records import SourceState
from sardonyx.store.withholding import SourceKey

__all__ = [
    "ImportReport",
    "Listed",
    "Preview",
    "SourceConflictError",
    "UnknownSourceError",
    "add",
    "change",
    "check",
    "export_opml",
    "find",
    "import_opml",
    "listed",
    "may_add",
    "pause",
    "preview",
    "remove",
    "remove_all",
]

_PREVIEW_SECONDS = 30
_SECONDS, _IMPORT_SECONDS = 60.0, 900.0
"""The default polling intervals."""
_IMPORT_FEEDS = 10_000
_REMEMBERED = 1000
"""So many removed feeds of the operator keep their items; of a tenant, as many as it may have."""

Status = Literal["healthy", "waiting", "entries_failing", "failing", "paused", "suspended", "warning"]


class UnknownSourceError(SettingsError):
    """The account has no source with this id."""


class SourceConflictError(SettingsError):
    """The stream has the feed already, or the source cannot do what is asked, as when it is from the settings."""


@dataclass(frozen=True, slots=True)
class Listed:
    """A source as its owner sees it: with its URL masked."""

    id: str
    address: str
    stream: str
    state: SourceState
    is_configured: bool
    """Whether it is from the settings file, and so cannot be changed."""
    title: str | None = None
    tenant: str | None = None
    every_seconds: float | None = None
    notify_backlog: bool = True
    added_at: datetime | None = None
    paused_at: datetime | None = None
    suspended_reason: str | None = None

    @property
    def status(self) -> Status:
        """How it fares, in a word."""
        if self.suspended_reason or self.paused_at:
            return "suspended" if self.suspended_reason else "paused"
        if self.state.error:
            return "failing" if self.state.failures else "entries_failing"
        if self.state.warnings:
            return "warning"
        return "healthy" if self.state.succeeded_at else "waiting"


class Preview(NamedTuple):
    """What an address holds, and where it would be published; `place` is None while a feed has to be chosen."""

    found: Finding
    place: Place | None


class Refusal(NamedTuple):
    """An outline that was not imported."""

    line: int
    title: str | None
    reason: str


class ImportReport(NamedTuple):
    """What became of the feeds in a file. Duplicates are in the file twice, or are followed already."""

    added: int
    duplicates: int
    refused: list[Refusal]


def listed(account: Account, *, with_internal: bool = False) -> list[Listed]:
    """Its sources, by id; for the operator also those of the settings and of tenants. Blocks.

    `with_internal` adds the operator's other sources that have a stored state, such as the topics of a site.
    """
    stages, found = account.stages, dict[SourceKey, Listed]()
    rows = feeds.listed(account.store, None if account.scope.is_everything else account.tenant_id or "")
    for (feed, _), state in zip(rows, stages.supervisor.with_quiet_polls([state for _, state in rows]), strict=True):
        address, reason, seconds = public_url(feed.url), stages.feeds.suspension(feed), stages.feeds.interval(feed)
        found[feed.key] = Listed(
            _id(feed.key), address, feed.stream, replace(state, source_id=address), False, feed.title,
            feed.tenant or None, seconds, feed.notify_backlog, feed.added_at, feed.paused_at, reason,
        )  # fmt: skip
    if account.tenant_id is None:
        states = {(each.source_id, each.stream): each for each in account.sources()}
        for runner in stages.supervisor.runners:
            if (key := (runner.name, runner.stream)) in stages.feeds.configured:
                state = states.get(key) or SourceState(*key, None, None, None, 0, None)
                interval, notifies = runner.poll_seconds, runner.notifies_backlog
                found[key] = Listed(_id(key), *key, state, True, every_seconds=interval, notify_backlog=notifies)
        for key in states.keys() - found.keys() if with_internal else ():
            found[key] = Listed(_id(key), *key, states[key], True)
    return sorted(map(_masked, found.values()), key=lambda each: each.id)


def _masked(source: Listed) -> Listed:
    name = source.address
    state = source.state
    warnings = tuple(hide_url(each, name) for each in state.warnings)
    error = state.error and hide_url(state.error, name)
    address = shown_url(name)
    return replace(source, address=address, state=replace(state, source_id=address, error=error, warnings=warnings))


def find(account: Account, source_id: str) -> Listed:
    """One of its sources. Raises `UnknownSourceError`; blocks."""
    for each in listed(account):
        if each.id == source_id:
            return each
    raise UnknownSourceError(f"there is no source {source_id!r}")


def may_add(account: Account) -> bool:
    """Whether the account may have feeds at all."""
    tenant, quotas = account.scope.tenant, account.quotas
    return tenant is None or bool(quotas is not None and quotas.feeds and tenant.publish_streams)


async def preview(
    account: Account, address: str, stream: str | None = None, profile: str | None = None, choice: str | None = None
) -> Preview:
    """Fetch a feed, or the one that a site names; `choice` is its address if the site names several.

    Raises `SettingsError` with the cause, `QuotaError`, and `InvalidFieldError` for a stream that is not open to it.
    """
    _require_feeds(account)
    if stream is not None:
        account.require_publishing(stream)
    url, stages = _address(address), account.stages

    def metered(blocking: Callable[[], Any]) -> Any:
        with account.metered():
            return blocking()

    fetcher = Fetcher(stages.supervisor.shared.pool(FeedPool), url, tenant=account.scope.prefix)
    profiles = await asyncio.to_thread(document_profiles, account)
    previewer = Previewer(fetcher, profiles, account.settings.broker.limits, lambda it: asyncio.to_thread(metered, it))
    streams = [stream] if stream or account.scope.tenant is None else account.scope.tenant.publish_streams
    expects_links = all((own := stages.intake.profile(each)) and own.feed is None for each in streams)
    try:
        async with asyncio.timeout(_PREVIEW_SECONDS):
            found = await previewer.look(url, choice, expects_links=expects_links)
    except TimeoutError:
        raise SettingsError(f"{shown_url(url)} did not respond within {_PREVIEW_SECONDS} seconds") from None
    except FetchError as error:
        raise SettingsError(printable(str(error))) from None
    place = None if found.url is None else await asyncio.to_thread(place_of, account, stream, profile, found)
    return Preview(found, place)


async def add(
    account: Account,
    seen: Preview,
    title: str | None,
    every_seconds: float | None,
    *,
    notify_backlog: bool,
    keep_days: float | None = None,
) -> Listed:
    """Follow a feed that was previewed. Raises `SourceConflictError`, `QuotaError`, and what `preview` raises.

    `keep_days` is the retention of the feed's stream, if that is new.
    """
    assert seen.found.url is not None
    assert seen.place is not None
    url, (stream, profile, is_guess) = seen.found.url, seen.place
    if is_guess:
        raise SettingsError(
            "the feed has no entries now, so its format cannot be detected; give the profile `rss` for the entries "
            "themselves, or the format of the documents that they will link to, such as `cap` for public alerts"
        )

    def store() -> SourceKey:
        additions = _Additions(account, every_seconds, _SECONDS, notify_backlog)
        key = additions.take(url, title or seen.found.title, stream, profile)
        additions.store(keep_days)
        return key

    async with account.stages.feeds.changing:
        key = await asyncio.to_thread(store)
        await account.stages.feeds.follow(account.tenant_id or "")
        return await asyncio.to_thread(find, account, _id(key))


async def import_opml(
    account: Account,
    payload: bytes,
    content_type: str | None,
    stream: str | None,
    every_seconds: float | None,
    *,
    notify_backlog: bool,
    keep_days: float | None = None,
) -> ImportReport:
    """Add the feeds of a file as `add` does, without fetching them first. Raises `DocumentError` and `QuotaError`."""
    _require_feeds(account)
    if stream is not None:
        account.require_publishing(stream)

    def read() -> list[Outline]:
        with account.metered():
            return list(read_opml(payload, content_type))

    if len(outlines := await asyncio.to_thread(read)) > _IMPORT_FEEDS:
        raise SettingsError(f"the file has {len(outlines):,} feeds; import at most {_IMPORT_FEEDS:,} at a time")

    def store() -> ImportReport:
        additions, duplicates, refused = _Additions(account, every_seconds, _IMPORT_SECONDS, notify_backlog), 0, []
        for each in outlines:
            try:
                place = (stream, None) if stream else (each.stream, each.profile)
                additions.take(_imported_address(account, each.url), each.title, *place)
            except SourceConflictError:
                duplicates += 1
            except SardonyxError as error:
                refused.append(Refusal(each.line, _title(each.title), printable(error.message, 400)))
        additions.store(keep_days)
        return ImportReport(len(additions.new), duplicates, refused)

    async with account.stages.feeds.changing:
        report = await asyncio.to_thread(store)
        await account.stages.feeds.follow(account.tenant_id or "")
    return report


def export_opml(account: Account, *, has_whole_urls: bool) -> bytes:
    """Its own feeds as OPML, without credentials; for the operator also those of the settings. Blocks."""
    configured = account.settings.streams if account.tenant_id is None else {}
    found = {
        (source.name, name): None
        for name, stream in configured.items()
        for source in stream.sources
        if source.connector == "feed"
    }
    own = (feed for feed, _ in feeds.listed(account.store, account.tenant_id or ""))
    titles = found | {(public_url(each.url), each.stream): each.title for each in own}
    shown = str if has_whole_urls else shown_url
    return write_opml(
        Outline(shown(url), title, stream, profile.name if (profile := account.profile(stream)) else None)
        for (url, stream), title in titles.items()
    )


async def change(
    account: Account,
    source_id: str,
    address: str | None = None,
    title: str | None = None,
    every_seconds: float | None = None,
    notify_backlog: bool | None = None,
) -> Listed:
    """Edit a feed; None keeps a value, and so does the address as it is shown. A new address gives it a new id.

    Raises `UnknownSourceError`, `SourceConflictError`, and for a new address, which is fetched, what `preview` raises.
    """
    feed, url = await asyncio.to_thread(_changeable, account, source_id), None
    name = public_url(feed.url)
    if address is not None and whole_url(address.strip(), name) != name:
        # A tenant's feed must not reach further when the operator edits it.
        found, _ = await preview(account.account_of(feed.source_id), address, feed.stream)
        if (url := found.url) is None:
            choices = ", ".join(each.url for each in found.choices)
            raise SettingsError(f"the site names several feeds; give the address of one: {choices}")

    def edited() -> tuple[AddedFeed, AddedFeed]:
        old = _changeable(account, source_id)
        owner = account.account_of(old.source_id)
        if every_seconds is not None and every_seconds != old.every_seconds:
            _check_interval(owner, every_seconds)
        new = replace(
            old,
            source_id=old.source_id if url is None else owner.scope.stored(public_url(url)),
            url=url or old.url,
            title=old.title if title is None else _title(title),
            every_seconds=every_seconds or old.every_seconds,
            notify_backlog=old.notify_backlog if notify_backlog is None else notify_backlog,
        )
        taken = {each.key for each, _ in feeds.listed(account.store, old.tenant)} | account.stages.feeds.configured
        if new.key != old.key and new.key in taken:
            raise SourceConflictError(f"{shown_url(new.url)} is already a source of the stream {new.stream!r}")
        return old, new

    async with account.stages.feeds.changing:
        old, new = await asyncio.to_thread(edited)
        if new != old:
            await account.stages.feeds.change(old, new)
            await asyncio.to_thread(_forget_removed, account.account_of(old.source_id), old.tenant)
        return await asyncio.to_thread(find, account, _id(new.key))


async def check(account: Account, source_id: str) -> Listed:
    """Poll a source, and wait up to 30 seconds for the result. Raises `UnknownSourceError`, `SourceConflictError`."""
    source = await asyncio.to_thread(find, account, source_id)
    runner = next((each for each in account.stages.supervisor.runners if _id(each.key) == source_id), None)
    if runner is None:
        raise SourceConflictError(source.suspended_reason or "the feed is paused; resume it first")
    if runner.poll_seconds is None:
        raise SourceConflictError("the source stays connected, and is not polled")
    with suppress(TimeoutError):
        await asyncio.wait_for(runner.poll_now(), _PREVIEW_SECONDS)
    return await asyncio.to_thread(find, account, source_id)


async def pause(account: Account, source_id: str, *, is_paused: bool = True) -> Listed:
    """Stop polling a feed, or go on. Raises `UnknownSourceError` and `SourceConflictError`."""
    async with account.stages.feeds.changing:
        feed = await asyncio.to_thread(_changeable, account, source_id)
        since = (feed.paused_at or account.clock.now()) if is_paused else None
        await asyncio.to_thread(feeds.set_paused, account.store, feed.key, since)
        await account.stages.feeds.follow(feed.tenant)
        return await asyncio.to_thread(find, account, source_id)


async def remove(account: Account, source_id: str) -> None:
    """Remove a feed; its documents stay. Raises `UnknownSourceError` and `SourceConflictError`."""
    async with account.stages.feeds.changing:
        feed = await asyncio.to_thread(_changeable, account, source_id)
        await _remove(account.account_of(feed.source_id), feed.tenant, feed.key)


async def remove_all(account: Account) -> None:
    """Remove the feeds of a tenant, and all that is remembered of them."""
    assert account.tenant_id is not None
    async with account.stages.feeds.changing:
        await _remove(account, account.tenant_id, None)


async def _remove(account: Account, tenant: str, key: SourceKey | None) -> None:
    await asyncio.to_thread(feeds.remove, account.store, tenant, key, account.clock.now())
    await account.stages.feeds.follow(tenant)
    await asyncio.to_thread(_forget_removed, account, tenant, keeps_latest=key is not None)


def _forget_removed(owner: Account, tenant: str, *, keeps_latest: bool = True) -> None:
    kept = _REMEMBERED if owner.quotas is None else owner.quotas.feeds
    feeds.forget_removed(owner.store, tenant, kept if keeps_latest else 0, owner.stages.feeds.configured)


def _check_interval(owner: Account, seconds: float) -> None:
    if owner.quotas is not None and seconds < (shortest := owner.quotas.feed_interval_seconds):
        raise exceeded("feed_interval_seconds", shortest, "the polling interval is too short")


class _Additions:
    """Checks new feeds, and stores them together. Its methods block; hold `AddedFeeds.changing`."""

    def __init__(self, caller: Account, seconds: float | None, default_seconds: float, notify_backlog: bool) -> None:
        # The tenant may have lost rights while its feed was fetched.
        self._account = account = caller.account_of(caller.scope.prefix)
        if account.tenant_id != caller.tenant_id:
            raise SettingsError("the tenant has been removed")
        shortest = 0 if account.quotas is None else account.quotas.feed_interval_seconds
        if seconds is not None:
            _check_interval(account, seconds)
        self._seconds, self._notifies = seconds or max(default_seconds, shortest), notify_backlog
        self._tenant = account.tenant_id or ""
        self._known = {feed.key for feed, _ in feeds.listed(account.store, self._tenant)}
        self._places: dict[tuple[str | None, str | None], Place] = {}
        self._streams: dict[str, str | None] = {}
        self.new: list[AddedFeed] = []

    def take(self, url: str, title: str | None, stream: str | None, profile: str | None) -> SourceKey:
        account, address = self._account, public_url(url)
        if (place := self._places.get((stream, profile))) is None:
            place = self._places[stream, profile] = place_of(account, stream, profile)
        key = (account.scope.stored(address), place.stream)
        if key in self._known or key in account.stages.feeds.configured:
            raise SourceConflictError(f"{shown_url(address)} is already a source of the stream {place.stream!r}")
        if account.quotas is not None and len(self._known) >= account.quotas.feeds:
            raise exceeded("feeds", account.quotas.feeds, "too many feeds")
        if self._streams.setdefault(place.stream, place.profile) != place.profile:
            raise SettingsError(f"an earlier feed has given the stream {place.stream!r} another profile")
        self._known.add(key)
        now = account.clock.now()
        self.new.append(AddedFeed(*key, self._tenant, url, _title(title), self._seconds, self._notifies, now))
        return key

    def store(self, keep_days: float | None) -> None:
        population = self._account.stages.publishing.population
        made = [
            _new_stream(name, profile, keep_days) if is_new(self._account, name) else AddedStream(name)
            for name, profile in self._streams.items()
            if name not in population.streams.added
        ]
        feeds.add(self._account.store, self.new, made)
        population.load_streams()


def _new_stream(name: str, profile: str | None, keep_days: float | None) -> AddedStream:
    return AddedStream(name, profile, keep_days, "arrival" if has_business_dates(profile) else None)


def _require_feeds(account: Account) -> None:
    if not may_add(account):
        raise QuotaError("you may not add feeds: that needs quotas.feeds above 0, and a stream to publish to")


def _address(given: str) -> str:
    try:
        return feed_address(whole_url(given, None) or "")
    except ValueError as error:
        raise SettingsError(str(error)) from None


def _imported_address(account: Account, given: str) -> str:
    """Unlike an address that the operator types, one in a file does not allow its own network."""
    if not given.strip():
        raise SettingsError("it has no xmlUrl; add it by the address of its site")
    url = _address(given)
    allowed, _ = outgoing.networks_of(account.settings, is_tenant=account.tenant_id is not None)
    for network in own_network(url):
        if not outgoing.is_allowed(str(network.network_address), allowed):
            advice = "" if account.tenant_id else "; add it by itself, or to allowed_networks"
            raise SettingsError(f"{shown_url(url)} has an internal address{advice}")
    return url


def _title(given: str | None) -> str | None:
    return printable(" ".join((given or "").split()), TITLE_CHARACTERS) or None


def _changeable(account: Account, source_id: str) -> AddedFeed:
    configured: Sequence[SourceKey] = [] if account.tenant_id else list(account.stages.feeds.configured)
    if source_id in map(_id, configured):
        raise SourceConflictError("the source is from the settings file or the command line; change it there")
    for feed, _ in feeds.listed(account.store, account.tenant_id):
        if _id(feed.key) == source_id:
            return feed
    raise UnknownSourceError(f"there is no source {source_id!r}")


def _id(key: SourceKey) -> str:
    return hashlib.blake2b("\0".join(key).encode(errors="replace"), digest_size=8).hexdigest()
