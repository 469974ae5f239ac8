"""The one state that the console shows for an alert or a recipient, and the recipient's address."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime
from typing import Literal, NamedTuple

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.grants import NO_GRANT
from sardonyx.store.reading.queries import as_endpoint
from sardonyx.store.records import EndpointState, StoredSubscription
from sardonyx.store.scope import tenant_of
from sardonyx.store.service.activity import Failures
from sardonyx.store.service.delivery import endpoints
from sardonyx.wording import cut

__all__ = [
    "NO_CHANNEL",
    "State",
    "address_of",
    "addresses",
    "alert_state",
    "can_use_channel",
    "delivery_state",
    "endpoints_named",
]

_ADDRESS_CHARACTERS = 80


class State(NamedTuple):
    """A state in a few words. Only the tone `bad` has the colour of errors."""

    tone: Literal["good", "wait", "quiet", "warn", "bad"]
    text: str
    remedy: str = ""


NO_CHANNEL = State(
    "bad", "no channel", "The channel is missing or no longer allowed. Choose another, or have the operator restore it."
)


def address_of(endpoint: EndpointState) -> str:
    """The recipient, or else the channel, or else the webhook's host."""
    host = shown_url(endpoint.url or "").partition("://")[2].partition("/")[0]
    address = endpoint.recipient or endpoint.channel or host
    return cut(address, _ADDRESS_CHARACTERS) or endpoint.endpoint_id


def endpoints_named(account: Account, names: Iterable[str | None]) -> dict[str, EndpointState]:
    """Some of an account's endpoints by id, without a count of their waiting notifications. It blocks."""
    stored_ids = {account.scope.stored(name) for name in names if name}
    rows = endpoints.named(account.store, stored_ids) if stored_ids else ()
    return {account.scope.shown(row.endpoint_id): account.scope.record(as_endpoint(row)) for row in rows}


def addresses(account: Account) -> dict[str, str] | None:
    """By id, the label of each endpoint in a menu; None if there are too many. Equal addresses get their ids too."""
    if (names := account.endpoint_names()) is None:
        return None
    labels = {name: address_of(endpoint) for name, endpoint in sorted(endpoints_named(account, names).items())}
    every = list(labels.values())
    return {name: f"{label} ({name})" if every.count(label) > 1 else label for name, label in labels.items()}


def can_use_channel(account: Account, name: str, tenant: str | None) -> bool:
    """Whether a channel exists, and a tenant or else the operator may send with it."""
    channel = account.stages.channels.get(name)
    return channel is not None and channel.allows(tenant)


def delivery_state(account: Account, endpoint: EndpointState) -> State:
    """Whether messages reach an endpoint."""
    if endpoint.confirmation == "unsubscribed":
        return State("warn", "unsubscribed", "The recipient has unsubscribed. A new confirmation restarts delivery.")
    tenant = tenant_of(account.scope.stored(endpoint.endpoint_id))
    if endpoint.channel is not None and not can_use_channel(account, endpoint.channel, tenant):
        return NO_CHANNEL
    if endpoint.paused_at and endpoint.paused_reason == endpoints.PAUSED_BY_USER:
        return State("warn", "delivery paused", "Matches wait until you resume delivery.")
    if endpoint.paused_reason == NO_GRANT:
        return State("bad", "not allowed", "Matches wait until the operator allows the address, or you correct it.")
    if endpoint.paused_at:
        return State("bad", "not delivered", "Correct the address, or resume delivery once the receiver works again.")
    if endpoint.confirmation == "unsent":
        return State("bad", "confirmation not sent", "Check the address and its channel, and then ask again.")
    if endpoint.confirmation == "pending":
        return State(
            "wait", "awaiting confirmation", "The recipient was sent a link. Messages wait until it is confirmed."
        )
    if endpoint.attempts and endpoint.channel is not None:
        remedy = f"The server of the channel “{endpoint.channel}” is down, or does not accept the message."
        return State("bad", "delivery failing", f"{remedy} Sardonyx keeps trying.")
    if endpoint.attempts:
        return State("bad", "delivery failing", "Check the address, and that its server runs. Sardonyx keeps trying.")
    conditions = account.stages.publishing.conditions.of("", "").items()
    if any(key.kind == "delivery-held" and condition.until is None for key, condition in conditions):
        return State("bad", "delivery held", "An open database transaction delays messages. The operator can end it.")
    return State("good", "healthy")


def alert_state(
    known: StoredSubscription,
    last_matched_at: datetime | None,
    delivery: State | None,
    failures: Failures,
    *,
    since: datetime,
    is_stopped: bool,
    is_held: bool,
) -> State:
    """The first obstacle between a document and the alert's reader.

    `delivery` is the state of its endpoint. Dead letters after `since` are recent.
    `is_held` says whether its deadlines wait for a source.
    """
    if not known.is_active:
        return State("quiet", "paused") if known.paused else State("bad", "suspended")
    if is_stopped:
        return State("warn", "stopped by its reader", "Only the reader can undo that. You can choose another address.")
    if known.endpoint is not None and delivery is None:
        return State("bad", "no recipient", "Its recipient does not exist. Change the alert to choose another.")
    if delivery is not None and delivery.tone != "good":
        return delivery._replace(remedy="")  # the page shows the remedy with the recipient
    if failures.refused_at and last_matched_at and failures.refused_at >= last_matched_at.replace(microsecond=0):
        return State("bad", "message refused", "Its dead letter has the reason. Remove the cause, and then discard it.")
    if is_held:
        return State("warn", "waiting for a source")
    if failures.last_at and failures.last_at >= max(since, known.changed_at.replace(microsecond=0)):
        return State("warn", "recent errors", "Some documents were not checked or delivered. Health has the reasons.")
    told = known.silence_told_at
    if told is not None and max(last_matched_at or told, known.last_suppressed_at or told) <= told:
        return State("warn", "silent", "Nothing has matched for longer than expected. Have the documents changed?")
    return State("good", "active")
