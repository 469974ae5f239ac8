"""Second alerts, which report the documents for which a total, or an absence with equal keys, could raise no alarm.

A second alert's id is the first alert's id with a suffix, and its rule and delivery are derived from the stored first
alert. The console applies its changes to both alerts. The API and the command line change only the subscription that
they name, and a background job then calls `catch_up`. The synchronous functions that take an account block.
"""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from datetime import UTC
from decimal import Decimal
from typing import NamedTuple

from sardonyx.errors import InvalidFieldError, SardonyxError
from sardonyx.service.accounts import editing
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.changes import Definition, existing
from sardonyx.service.rules import alerts
from sardonyx.service.rules.queries import MOST_CONDITIONS, rule_in, rule_of
from sardonyx.service.rules.rule import SECONDS, Condition, Rule
from sardonyx.service.schedules import Schedule
from sardonyx.service.summaries.rule_comments import without_comment
from sardonyx.store.records import StoredSubscription
from sardonyx.store.service.activity import resumed_at
from sardonyx.store.service.delivery import readers
from sardonyx.store.status import Status

__all__ = [
    "SUFFIX",
    "catch_up",
    "first_alert_of",
    "ids_with_second_alerts",
    "second_alert_mismatch",
    "second_alerts_of",
    "update_second_alerts",
]

SUFFIX = "~second-alert"
"""It is part of stored ids, so it must not change."""
_DEFAULT_NAME = re.compile(r"Left out of the total in \S+|Same .+ twice: check the payments by hand")


class _Safeguard(NamedTuple):
    name: str
    rule: Rule


def second_alerts_of(account: Account, first_id: str) -> list[StoredSubscription]:
    """The second alerts of an alert."""
    return list(filter(None, [_second(account, first_id + SUFFIX)]))


def first_alert_of(account: Account, known: StoredSubscription) -> StoredSubscription | None:
    """The alert that a second alert follows; None if it is removed, and for any other subscription."""
    return account.subscription(known.subscription.subscription_id.removesuffix(SUFFIX)) if _is_second(known) else None


def ids_with_second_alerts(account: Account, first_id: str) -> list[str]:
    """The id of an alert, followed by the ids of its second alerts."""
    return [first_id, *(second.subscription.subscription_id for second in second_alerts_of(account, first_id))]


def second_alert_mismatch(account: Account, known: StoredSubscription) -> str | None:
    """How an active second alert differs from its first alert, with the remedy; otherwise None."""
    if not (known.is_active and _is_second(known)):
        return None
    if (first := first_alert_of(account, known)) is None:
        return "Its first alert was removed, but this second alert still runs. Remove it unless you need it."
    if first.paused:
        return "Its first alert is paused, but this second alert still runs. Pause it too."
    remedy = "Save the first alert again in the console, or remove this second alert."
    if (first.endpoint, first.delay) != (known.endpoint, known.delay):
        return f"Its first alert has another recipient or schedule. {remedy}"
    owner, first_id = _owned(account, first.subscription.subscription_id)
    if (rule := rule_of(owner, owner.subscription(first_id) or first)) is None:
        return "Its first alert has a hand-written query, which this rule cannot follow. Check that it still fits."
    safeguard = _safeguard_of(owner, rule)
    stored = (without_comment(known.subscription.query), known.area)
    if safeguard is None or (without_comment(safeguard.rule.query), safeguard.rule.area) != stored:
        return f"This rule no longer fits its first alert. {remedy}"
    return None


async def update_second_alerts(account: Account, first_id: str, *, is_wanted: bool | None = None) -> None:
    """Create, update or remove the second alerts of an alert that has just been saved.

    If `is_wanted` is None, only existing second alerts are updated. Raises `InvalidFieldError`.
    """
    try:
        owner, first_id = await asyncio.to_thread(_owned, account, first_id)
        await _follow(owner, first_id, is_wanted=is_wanted)
    except SardonyxError as error:
        raise InvalidFieldError(f"the second alert ({error}). The first alert is saved.") from error


async def catch_up(account: Account, second_id: str) -> None:
    """Apply an edit, a pause or a resumption of a first alert to its second alert. Raises `SardonyxError`.

    A second alert does not follow a later subscription that has only taken the id of its first alert.
    """
    owner, second_id = await asyncio.to_thread(_owned, account, second_id)
    second = await asyncio.to_thread(owner.subscription, second_id)
    first = None if second is None else await asyncio.to_thread(first_alert_of, owner, second)
    if second is None or first is None or first.number > second.number:
        return
    first_id = first.subscription.subscription_id
    if second.paused_at is not None and not first.paused:
        resumed = await asyncio.to_thread(resumed_at, owner, first_id)
        if resumed is not None and resumed >= second.paused_at:
            await asyncio.to_thread(editing.resume, owner, second_id, may_publish=False)
            second = await asyncio.to_thread(editing.require, owner, second_id)
    if await asyncio.to_thread(second_alert_mismatch, owner, second):
        await _follow(owner, first_id, is_wanted=None)
        if first.paused and await asyncio.to_thread(_second, owner, second_id) is not None:
            await asyncio.to_thread(editing.pause, owner, second_id)


async def _follow(account: Account, first_id: str, *, is_wanted: bool | None) -> None:
    second = await asyncio.to_thread(_second, account, second_id := first_id + SUFFIX)
    if second is None and not is_wanted:
        return
    first = await asyncio.to_thread(editing.require, account, first_id)
    rule = await asyncio.to_thread(rule_of, account, first)
    safeguard = None if rule is None or is_wanted is False else _safeguard_of(account, rule)

    def with_new_recipient(stored: StoredSubscription | None) -> Definition:
        stored = existing(stored, second_id)
        wishes = replace(stored.wishes, endpoint=first.endpoint)
        return Definition(stored.subscription, wishes, first.delay, Status())

    if second is not None:
        if is_wanted is False or (rule is not None and safeguard is None):
            await asyncio.to_thread(account.unregister, second_id)
            second = None
        else:  # the recipient changes first, because the new rule may be refused
            await editing.edit(account, second_id, with_new_recipient, may_publish=False)
            if second.endpoint is not None and second.endpoint != first.endpoint:
                await alerts.remove_if_useless(account, second.endpoint)
    if safeguard is None or (second is None and not is_wanted):
        return
    _, has_links = await asyncio.to_thread(readers.link_status, account.store, account.scope.stored(first_id))
    target = alerts.Target(Schedule(UTC), first.endpoint, delay=first.delay, has_reader_links=has_links)
    name = safeguard.name if second is None or _DEFAULT_NAME.fullmatch(second.shown_name) else None
    await alerts.save_alert(account, safeguard.rule, target, second_id, replaces=second is not None, display_name=name)
    if first.paused:
        await asyncio.to_thread(editing.pause, account, second_id)


def _second(account: Account, second_id: str) -> StoredSubscription | None:
    known = account.subscription(second_id)
    return known if known is not None and _is_second(known) else None


def _is_second(known: StoredSubscription) -> bool:
    """A user's own query is no rule of the form, even if its id has the suffix."""
    name = known.subscription.subscription_id
    query = known.subscription.query
    return name.endswith(SUFFIX) and (without_comment(query) != query or rule_in(query) is not None)


def _owned(account: Account, subscription_id: str) -> tuple[Account, str]:
    """The owner of a subscription and its id there, since the operator also sees the alerts of tenants."""
    owner = account.account_of(stored_id := account.scope.stored(subscription_id))
    return owner, owner.scope.shown(stored_id)


def _safeguard_of(account: Account, rule: Rule) -> _Safeguard | None:
    if rule.kind == "filter" or rule.awaits_payments:
        return None
    return _repeated_keys(account, rule) if rule.kind == "absence" else _other_currencies(rule)


def _other_currencies(total: Rule) -> _Safeguard | None:
    documents = total.documents
    if documents.vocabulary is None or not (amounts := total.restricted_amounts(documents)):
        return None
    currency = next(name for name, named in documents.fields.items() if named.paths == amounts[0].unit_paths)
    other = Condition(currency, "is_not", documents.currency)
    left_out = replace(documents, conditions=(other, *documents.conditions)[:MOST_CONDITIONS], key="", currency="")
    rule = Rule("filter", left_out, notation=total.notation, namespaces=total.namespaces, area=total.area)
    return _Safeguard(f"Left out of the total in {documents.currency}", rule)


def _repeated_keys(account: Account, absence: Rule) -> _Safeguard:
    """It has no conditions, because the payment for an invoice that the rule ignores also ends a deadline."""
    requests = replace(absence.documents, conditions=(), currency="")
    window = Decimal(absence.window) + Decimal(absence.earlier or 0)
    unit = absence.unit
    longest = None if account.quotas is None else account.quotas.join_window_seconds
    if longest is not None and window * SECONDS[unit] > longest:
        window = max(Decimal(absence.window), Decimal(longest // SECONDS[unit]))
    rule = Rule("total", requests, None, f"{window:f}", unit, "count", threshold="1", namespaces=absence.namespaces)
    return _Safeguard(f"Same {requests.label(requests.key)} twice: check the payments by hand", rule)
