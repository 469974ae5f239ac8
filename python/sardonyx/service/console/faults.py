"""Collects what is wrong for an account into one list, in which each fault appears once.

The present states of recipients, alerts and sources come first. A condition adds only what these do not say.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from functools import partial

from sardonyx.service.accounts import notices, sources
from sardonyx.service.accounts.account import Account
from sardonyx.service.console.rendering import counted, place
from sardonyx.service.console.states import NO_CHANNEL, address_of, can_use_channel, delivery_state, endpoints_named
from sardonyx.service.notices.condition_texts import readable_sizes
from sardonyx.service.notices.conditions import KINDS
from sardonyx.service.notices.remedies import CONDITION_REMEDIES, SUSPENSION_REMEDY, letter_kind
from sardonyx.store.reading.queries import MANY
from sardonyx.store.records import Cause
from sardonyx.store.scope import tenant_of
from sardonyx.store.service.activity import channels_in_use

__all__ = ["RECENT", "Entry", "faults_of"]

RECENT = timedelta(days=1)
"""For so long after an event, such as a dead letter, the event needs attention."""
_LISTED = 10
"""Recipients, alerts or outages that are listed one by one."""
_ERRORS = ("source-failing", "source-stuck", "endpoint-loss", "disk-full", "delivery-held", "store-rewound")
_OF_QUERY = ("subscription-incomplete", "subscription-repeat", "subscription-warning")
"""The kinds of events that an edit of the alert may have repaired. If it has not, the next event shows that."""
_REMEDIES = CONDITION_REMEDIES | {
    "dead-letters": "Review the dead letters.",
    "stream-warning": "Look at the stream's latest documents, and tell their sender if they are wrong.",
    "source-warning": "Check what the source delivers, and its settings.",
}
_Key = tuple[str | None, ...]


@dataclass(slots=True)
class Entry:
    """One fault. All of its text is plain, and untrusted."""

    tone: str
    title: str
    details: list[str] = field(default_factory=list)
    remedy: str = ""
    action: tuple[str, str] | None = None
    """The label and the path of a link to where the fault can be repaired."""
    since: datetime | None = None
    until: datetime | None = None
    """When it has ended, or when the last of its events has happened."""
    events: int = 0


def faults_of(account: Account) -> tuple[list[Entry], list[Entry]]:
    """The faults that need attention, errors first, and the earlier faults of the last week. It blocks."""
    causes, now = account.causes(), account.clock.now()
    listed = sources.listed(account, with_internal=True)
    addresses = {source.address for source in listed}
    finders = (_channels, _recipients, _alerts, partial(_sources, listed=listed), _streams)
    current = {key: entry for find in finders for key, entry in find(account)}
    current.update(_letters(causes, now))
    has_all_letters, earlier = sum(cause.count for cause in causes) < MANY, []
    for condition in notices.faults(account, with_new=True):
        is_letters = condition.kind == "dead-letters"
        key: _Key = (
            (condition.kind, condition.title) if is_letters else (condition.kind, condition.subject, condition.stream)
        )
        if is_letters and key in current:
            # Only the advice about a stream's clock has a stream. Newer dead letters must not displace that advice.
            if condition.stream and current[key].details[0][:200] not in condition.text:
                current[key].details.append(condition.text)
        elif (
            not condition.is_recent(now)
            or (is_letters and has_all_letters)  # they were retried or deleted
            or _has_lost_cause(account, condition, addresses)
        ):
            earlier.append(_entry(condition, is_over=True))
        elif key in current:
            entry = current[key]
            entry.since = entry.since or condition.since
            if condition.kind != "source-failing" and not any(text in condition.text for text in entry.details):
                entry.details.append(condition.text)
        elif condition.kind != "endpoint-unreachable":
            current[key] = _entry(condition, is_over=False)
    return sorted(current.values(), key=lambda entry: entry.tone != "bad"), earlier


def _has_lost_cause(account: Account, condition: notices.Fault, addresses: Collection[str]) -> bool:
    """Whether the subject of a recent condition is removed, or is an alert that was changed after its fault."""
    noun = KINDS[condition.kind].noun
    if not condition.subject:
        return False
    if noun == "source":
        return condition.subject not in addresses
    if noun == "endpoint":
        return not endpoints_named(account, [condition.subject])
    if noun != "subscription":
        return False
    if (known := account.subscription(condition.subject)) is None:
        return True
    return condition.kind in _OF_QUERY and condition.until is not None and condition.until < known.changed_at


def _channels(account: Account) -> Iterator[tuple[_Key, Entry]]:
    excluded: dict[str, list[str]] = {}
    for channel, prefix in channels_in_use(account):
        if not can_use_channel(account, channel, tenant := tenant_of(prefix)):
            excluded.setdefault(channel, []).append(tenant or "the operator")
    for channel, owners in excluded.items():
        title, action = f"The channel {channel} cannot be used", ("List its recipients", place("endpoints", q=channel))
        problem = None if account.tenant_id else account.stages.channels.problems.get(channel)
        if account.tenant_id is None and account.stages.channels.get(channel) is not None:
            others = f" and {counted(len(owners) - _LISTED, 'other tenant')}" if owners[_LISTED:] else ""
            title += f" by {', '.join(owners[:_LISTED])}{others}"
        yield ("channel", channel), Entry("bad", title, [problem] if problem else [], NO_CHANNEL.remedy, action)


def _recipients(account: Account) -> Iterator[tuple[_Key, Entry]]:
    found = account.endpoints(only_unhealthy=True, limit=_LISTED + 1)
    for endpoint in found[:_LISTED]:
        name, state = endpoint.endpoint_id, delivery_state(account, endpoint)
        if state is NO_CHANNEL:
            continue
        reason = endpoint.paused_reason or next(
            (last.answer or f"it answered {last.status}" for last in account.attempts(name, 1)), None
        )
        waiting = f"{counted(endpoint.waiting, 'notification')} {'waits' if endpoint.waiting == 1 else 'wait'}."
        title, details = f"Messages do not reach {address_of(endpoint)}", [reason] if reason else []
        action, since = ("Open the recipient", place("endpoints", name)), endpoint.failing_since or endpoint.paused_at
        yield ("endpoint", name), Entry(state.tone, title, details, f"{state.remedy} {waiting}", action, since)
    if len(found) > _LISTED:
        action = "List them all", place("endpoints", unhealthy="true")
        yield ("endpoint",), Entry("bad", "More recipients are failing or paused", action=action)


def _alerts(account: Account) -> Iterator[tuple[_Key, Entry]]:
    found, is_last = next(account.subscription_parts(only_suspended=True, limit=_LISTED + 1))
    for known in found[:_LISTED]:
        name, title = known.subscription.subscription_id, f"The alert “{known.shown_name}” is suspended"
        reasons, action = [known.suspended_reason or ""], ("Open the alert", place("subscriptions", name))
        yield ("alert", name), Entry("bad", title, reasons, SUSPENSION_REMEDY, action, known.suspended_at)
    if len(found) > _LISTED or not is_last:
        action = "List them all", place("subscriptions", suspended="true")
        yield ("alert",), Entry("bad", "More alerts are suspended", action=action)
    if account.tenant_id is None and (in_force := account.stages.in_force) is not None:
        remedy = "Check that Kafka and the sites are running."
        if in_force.problem:
            yield ("sites",), Entry("warn", "It is not known where the alerts are in force", [in_force.problem], remedy)
        elif in_force.waiting:
            title = f"The newest alerts are not yet in force at {', '.join(in_force.waiting)}"
            yield ("sites",), Entry("warn", title, remedy=remedy)


def _sources(account: Account, listed: list[sources.Listed]) -> Iterator[tuple[_Key, Entry]]:
    wordings = {
        "failing": ("source-failing", "cannot be read", CONDITION_REMEDIES["source-failing"]),
        "entries_failing": ("source-warning", "has unreadable entries", "If this lasts, tell the source's publisher."),
        "suspended": ("source-failing", "is suspended", "Ask the operator of this service, or remove the source."),
    }
    for source in listed:
        if source.tenant == account.tenant_id and source.status in wordings:
            kind, verb, remedy = wordings[source.status]
            title = f"The source {f'“{source.title}”' if source.title else source.address} {verb}"
            reason = readable_sizes(source.suspended_reason or source.state.error or "")
            action = "Open the source", place("sources", q=source.address)
            yield (kind, source.address, source.stream or None), Entry("bad", title, [reason], remedy, action)
    status = account.stages.joins.status
    # Every source has a backlog when it starts. That is a fault only if it delays a deadline.
    is_overdue = account.scope.prefix in (status.overdue or ())
    holding = status.holding_outages(account.scope)
    if outages := [str(outage) for outage in holding if is_overdue or outage.cause != "backlog"]:
        outages[_LISTED:] = [f"And {counted(len(outages) - _LISTED, 'more source')}."] if outages[_LISTED:] else []
        kind, action = "deadlines-held", ("Open the sources", place("sources"))
        yield (kind, None, None), Entry("warn", KINDS[kind].begun, outages, CONDITION_REMEDIES[kind], action)


def _streams(account: Account) -> Iterator[tuple[_Key, Entry]]:
    for stream, found in () if account.tenant_id else list(account.stages.remarks.unrecognised.items()):
        last = account.documents(numbers=[found.last.number or 0], limit=1)
        if not last or account.clock.now() - last[0].received_at >= RECENT:
            continue
        title = f"The stream {stream} has received {counted(found.total, 'unrecognised document')}"
        remedy = "Alerts may miss these documents. Check whether the sender has changed its format."
        action = "Open the last document", place("documents", found.last.number)
        yield ("stream-warning", stream, stream), Entry("warn", title, [found.last.warning or ""], remedy, action)


def _letters(causes: list[Cause], now: datetime) -> Iterator[tuple[_Key, Entry]]:
    for cause in causes:
        if now - (last := cause.newest).refused_at < RECENT:
            title, remedy = letter_kind(cause.kind)
            action = "Review them", place("dead-letters", kind=cause.kind)
            entry = Entry(
                "bad", title, [readable_sizes(last.message)], remedy, action, until=last.refused_at, events=cause.count
            )
            yield ("dead-letters", title), entry


def _entry(condition: notices.Fault, *, is_over: bool) -> Entry:
    kind, subject = KINDS[condition.kind], condition.subject
    entry = Entry(
        "quiet", condition.title, [condition.text], "", None, condition.since, condition.until, condition.events
    )
    if condition.stream and kind.noun != "stream" and condition.kind != "dead-letters":
        entry.details.append(f"Stream: {condition.stream}")
    if not is_over:
        actions = {
            "source": ("Open the source", place("sources", q=subject)),
            "endpoint": ("Open the recipient", place("endpoints", subject)),
            "subscription": ("Open the alert", place("subscriptions", subject)),
            "stream": ("Open its documents", place("documents", stream=subject)),
        }
        entry.tone = "bad" if condition.kind in _ERRORS else "warn"
        entry.remedy, entry.action = _REMEDIES.get(condition.kind, ""), actions.get(kind.noun)
    return entry
