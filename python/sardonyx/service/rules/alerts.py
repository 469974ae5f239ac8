"""Alerts: a filter that searches for words, saved together with the endpoint that it needs.

An alert is recognised by its query, so every route and command can handle it.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from itertools import product
from typing import Any

from sardonyx.errors import InvalidFieldError, SettingsError
from sardonyx.model import FILTER_LANGUAGES, Language, Subscription
from sardonyx.service.accounts import editing, endpoints
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.changes import Definition, existing
from sardonyx.service.accounts.consent import TooManyConfirmationsError
from sardonyx.service.accounts.moving import on_new_thread
from sardonyx.service.accounts.names import alert_named, name_of_words, new_id
from sardonyx.service.delivery.passages import searches_in
from sardonyx.service.rules.queries import rule_of
from sardonyx.service.rules.rule import Rule
from sardonyx.service.rules.searches import LONGEST_WORDS, Formats
from sardonyx.service.schedules import Schedule, is_hourly
from sardonyx.store import Delivery
from sardonyx.store.once import DEFAULT_SECONDS
from sardonyx.store.records import EndpointState, StoredSubscription
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.delivery.endpoints import PAUSED_BY_USER
from sardonyx.store.status import Status
from sardonyx.wording import numbered

__all__ = ["Alert", "Target", "alert_of", "has_articles", "remove_alert", "remove_if_useless", "save_alert"]

_LONGEST_NAME = 60
_LONGEST_QUERY = 20 * LONGEST_WORDS
_CANDIDATES = 1000
"""Endpoints of one recipient among which one is reused."""


@dataclass(frozen=True, slots=True)
class Alert:
    """What an alert looks for."""

    words: str
    """The result of `read_words`."""
    stream: str | None = None
    only_title: bool = False
    area: str | None = None
    """GeoJSON."""
    is_once: bool = False
    """Whether repeats of an article are suppressed."""

    def subscription(self, account: Account, name: str) -> Subscription:
        """Its filter."""
        return Formats.of(account.profile(self.stream)).subscription(name, self.words, self.only_title, self.stream)


@dataclass(frozen=True, slots=True)
class Target:
    """Where and when an alert is sent: to an `endpoint`, to a `recipient` on a `channel`, or to neither."""

    schedule: Schedule
    """If it is empty, an `endpoint` follows its own."""
    endpoint: str | None = None
    channel: str | None = None
    recipient: str | None = None
    delay: timedelta | None = None
    """Only the API gives a subscription a delay, and an edit may keep it."""
    has_reader_links: bool = False
    expect_every_seconds: float | None = None


def alert_of(account: Account, known: StoredSubscription) -> Alert | None:
    """The alert that a subscription of the account itself is; None for any other subscription."""
    stored = known.subscription
    if stored.language not in FILTER_LANGUAGES or len(stored.query) > _LONGEST_QUERY:
        return None
    if prefix_in(stored.subscription_id) or len(searches := searches_in(stored.query, stored.language)) != 1:
        return None
    formats = Formats.of(account.profile(stored.stream))
    language: Language = "xpath3" if stored.language == "xpath3" else "xpath"
    for only_title, has_option in product((False, True), repeat=2):
        alike = formats.subscription(
            "", searches[0], only_title, stored.stream, has_option=has_option, language=language
        )
        if stored.query == alike.query:
            return Alert(searches[0], stored.stream, only_title, known.area, formats.is_article_key(known.once_per))
    return None


def has_articles(account: Account, stream: str) -> bool:
    """Whether a stream may have articles, whose repeats an alert can suppress."""
    return Formats.of(account.profile(stream)).article_key is not None


async def save_alert(
    account: Account,
    alert: Alert | Rule,
    target: Target,
    name: str = "",
    *,
    replaces: bool = False,
    display_name: str | None = None,
    replay: bool | None = None,
    words: str = "",
) -> str:
    """Register an alert or a rule, with a new endpoint if none fits, and return its id.

    A new alert gets the `name`, or is named after `words` or its keywords, and gets an id that was never used. With
    `replaces` or a `display_name`, `name` is the id instead. An alert that it `replaces` stays paused, and its
    undelivered matches follow it to a new endpoint. `display_name` and `replay` are as in `Account.register`, and
    `replay=True` includes the samples. Saving the same again changes nothing. No other subscription's schedule changes,
    and a refusal leaves nothing behind. Calls for one account must take turns.

    Raises `SubscriptionError`, `SettingsError` and `QuotaError`.
    """
    known = await asyncio.to_thread(account.subscription, name) if replaces else None
    endpoint, settings = await asyncio.to_thread(_endpoint_for, account, target, known)

    def wishes_for(stored: StoredSubscription | None) -> Delivery:
        return replace(_wishes(account, alert, endpoint, stored), expect_every_seconds=target.expect_every_seconds)

    def change(stored: StoredSubscription | None) -> Definition:
        wishes = wishes_for(existing(stored, name) if replaces else None)
        if stored is not None and not replaces and not _is_the_same(account, stored, alert, wishes, target.delay):
            raise InvalidFieldError(f"there is an alert {stored.shown_name!r} already; choose another name")
        status = Status(display_name, None if replaces else False, reader_links=target.has_reader_links)
        return Definition(alert.subscription(account, name), wishes, target.delay, status)

    if not replaces and display_name is None:
        words = words or alert.words
        name, shown = await asyncio.to_thread(_id_and_name, account, alert, wishes_for(None), target.delay, name, words)
        display_name = "" if shown == name else shown
    async with AsyncExitStack() as undo:
        state = None
        if endpoint is not None and settings is not None:
            former = await asyncio.to_thread(account.endpoint, endpoint)
            state = await endpoints.put(account, endpoint, **settings, ask=False)
            if former is None:
                undo.push_async_callback(endpoints.remove, account, endpoint)
            else:
                undo.push_async_callback(endpoints.put, account, endpoint, **_settings_of(former), ask=False)
        await editing.edit(account, name, change, replay=replay, with_samples=True)
        undo.pop_all()
    if known is not None and known.endpoint not in (None, endpoint):
        await remove_if_useless(account, known.endpoint or "")
    if state is not None and state.confirmation == "unsent":  # last, because a mail cannot be taken back
        with suppress(TooManyConfirmationsError):  # the alert's page says that the link was not sent
            await endpoints.ask_to_confirm(account, state.endpoint_id)
    return name


async def remove_alert(account: Account, subscription_id: str) -> None:
    """Remove an alert, and discard its undelivered notifications. Raises `UnknownSubscriptionError`."""
    known = await asyncio.to_thread(editing.require, account, subscription_id)
    await on_new_thread(partial(editing.remove_and_discard, account, subscription_id))
    if known.endpoint is not None:
        await remove_if_useless(account, known.endpoint)


async def remove_if_useless(account: Account, endpoint_id: str) -> None:
    """Remove a failing address that no alert uses any longer, so that a mistyped address is not tried again."""
    left = await asyncio.to_thread(account.endpoint, endpoint_id)
    if left is None or left.recipient is None or left.waiting or left.confirmation == "unsubscribed":
        return
    if left.attempts or left.paused_reason not in (None, PAUSED_BY_USER):
        with suppress(SettingsError):  # another subscription is delivered there
            await endpoints.remove(account, endpoint_id)


def _wishes(account: Account, alert: Alert | Rule, endpoint: str | None, known: StoredSubscription | None) -> Delivery:
    """The options of an alert; those that only the API or the page Try can set stay."""
    wishes = replace(Delivery() if known is None else known.wishes, endpoint=endpoint, area=alert.area)
    formats = Formats.of(account.profile(alert.stream))
    # Another expression would make the alert forget what it has sent.
    key = wishes.once_per if formats.is_article_key(wishes.once_per) else formats.article_key
    if alert.is_once and key is not None:
        longest = DEFAULT_SECONDS if account.quotas is None else account.quotas.once_per_seconds
        seconds = wishes.once_per_seconds or (longest if longest < DEFAULT_SECONDS else None)
        return replace(wishes, once_per=key, once_per_seconds=seconds) if longest else wishes
    former = None if known is None else alert_of(account, known) or rule_of(account, known)
    return replace(wishes, once_per=None, once_per_seconds=None) if former is not None and former.is_once else wishes


def _id_and_name(
    account: Account, alert: Alert | Rule, wishes: Delivery, delay: timedelta | None, given: str, words: str
) -> tuple[str, str]:
    """A new id, with the `given` name or a free name made of `words`; or else the id and name of the same alert."""
    if given.startswith("@") or given in (".", ".."):
        raise InvalidFieldError(f"an alert cannot be called {given!r}; begin its name with a letter")
    for name in [given] if given else numbered(name_of_words(words), " "):
        if (found := alert_named(account, name)) is None or (known := account.subscription(found)) is None:
            return new_id(account, name), name
        if _is_the_same(account, known, alert, wishes, delay):
            return found, name
    raise InvalidFieldError(f"there is an alert {given!r} already; change that alert, or choose another name")


def _is_the_same(
    account: Account, known: StoredSubscription, alert: Alert | Rule, wishes: Delivery, delay: timedelta | None
) -> bool:
    subscription_id = known.subscription.subscription_id
    wanted = alert.subscription(account, subscription_id)
    if (saved := alert_of(account, known)) is not None and saved.subscription(account, subscription_id) == wanted:
        wanted = known.subscription  # its query may spell the same search differently
    return replace(known, suspended_at=None).is_the_same(wanted, wishes, delay)


def _endpoint_for(
    account: Account, target: Target, known: StoredSubscription | None
) -> tuple[str | None, dict[str, Any] | None]:
    """The name of the endpoint, and the arguments of `endpoints.put` if it has to be made or changed."""
    channel = target.channel
    recipient = target.recipient
    schedule = target.schedule.columns()
    is_scheduled = any(schedule.values())
    if target.endpoint is not None:
        chosen = account.endpoint(target.endpoint)
        if chosen is None:
            raise InvalidFieldError(f"there is no endpoint {target.endpoint!r}")
        if not is_scheduled or _has_schedule(chosen, schedule):
            return chosen.endpoint_id, None
        if chosen.channel is None:
            raise InvalidFieldError(
                f"the webhook {chosen.endpoint_id!r} has one schedule for all its subscriptions; set its digests "
                "and quiet hours on its page under Recipients"
            )
        channel = chosen.channel
        recipient = chosen.recipient
    if channel is None:
        if is_scheduled and not _is_every_hour(schedule):
            raise InvalidFieldError("a time of day and quiet hours need somewhere to send to")
        return None, None

    def fits(each: EndpointState) -> bool:
        is_own = not prefix_in(each.endpoint_id)  # the operator sees those of tenants too
        return is_own and each.channel == channel and _spelling(each.recipient) == _spelling(recipient)

    current = None if known is None or known.endpoint is None else account.endpoint(known.endpoint)
    current = current if current is not None and fits(current) else None
    for each in filter(None, (current, *account.endpoints(recipient or channel, limit=_CANDIDATES))):
        if fits(each) and _has_schedule(each, schedule):
            return each.endpoint_id, None
    digest_at = (schedule["digest_at"] or "").split()
    times = {**schedule, "digest_at": digest_at}
    if current is not None and len(account.users_of(current.endpoint_id, 2)) == 1:
        return current.endpoint_id, _settings_of(current) | times
    stem = re.sub(r"[^A-Za-z0-9._]+", "-", recipient or channel).strip("-.")[:_LONGEST_NAME] or "alerts"
    if is_scheduled:
        stem += "-hourly" if is_hourly(digest_at, schedule["quiet_hours"]) else "-daily" if digest_at else "-quiet"
    name = next(each for each in numbered(stem, "-") if account.endpoint(each) is None)
    has_links = current is not None and current.reader_links
    return name, {"channel": channel, "recipient": recipient, "reader_links": has_links, **times}


def _spelling(recipient: str | None) -> str | None:
    """Case does not count in a mail address, but does in a topic."""
    return recipient.lower() if recipient is not None and "@" in recipient[1:] else recipient


def _is_every_hour(schedule: Mapping[str, str | None]) -> bool:
    """Whether a schedule is hourly around the clock. The form then asks for neither a time nor a time zone."""
    return schedule["quiet_hours"] is None and is_hourly((schedule["digest_at"] or "").split(), None)


def _has_schedule(endpoint: EndpointState, schedule: Mapping[str, str | None]) -> bool:
    times = (" ".join(endpoint.digest_at) or None, endpoint.quiet_hours)
    is_zone_right = endpoint.time_zone == schedule["time_zone"] or _is_every_hour(schedule)
    return is_zone_right and times == (schedule["digest_at"], schedule["quiet_hours"])


def _settings_of(endpoint: EndpointState) -> dict[str, Any]:
    names = ("channel", "recipient", "owner", "digest_at", "quiet_hours", "time_zone")
    return {name: getattr(endpoint, name) for name in names}
