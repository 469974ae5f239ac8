"""Documents, subscriptions, endpoints and dead letters as they are stored: what the service answers."""

from __future__ import annotations

import json
from dataclasses import dataclass, replace
from datetime import date, datetime, timedelta

from sardonyx.model import DeadLetter, Subscription
from sardonyx.store.details import Details
from sardonyx.store.subscriptions import Delivery
from sardonyx.subscriptions.unreadable import CUT_SHORT, Unreadable

__all__ = [
    "Attempt",
    "Backtest",
    "BlockTrial",
    "Cause",
    "DeliveryTotals",
    "EndpointState",
    "PipelineStatus",
    "Published",
    "Registered",
    "SourceState",
    "StoredDocument",
    "StoredLetter",
    "StoredNotification",
    "StoredSubscription",
    "Story",
]


@dataclass(frozen=True, slots=True)
class Published:
    """What became of a document that was published."""

    document_id: str
    """The document."""
    stream: str | None
    """Its stream."""
    generation: int
    """The generation of the index that it was matched with."""
    number: int | None = None
    """Its number in the store; None if it was refused."""
    subscriptions: tuple[str, ...] = ()
    """The subscriptions that are notified."""
    is_duplicate: bool = False
    """Whether the store had it already. Nothing happens again."""
    undecided: tuple[DeadLetter, ...] = ()
    """Subscriptions that could not be evaluated on it."""
    refused: DeadLetter | None = None
    """Why it was refused; then nothing was stored but the dead letter."""
    dead_letter: int | None = None
    """The number of that dead letter."""
    warning: str | None = None
    """Set if its stream's profile does not recognise it. It is stored and matched all the same."""


@dataclass(frozen=True, slots=True)
class Registered:
    """What became of a subscription that was registered."""

    subscription_id: str
    """The subscription."""
    version: int
    """The version of the subscriptions that it is part of."""
    is_new: bool
    """Whether there was none of this id."""
    warnings: tuple[str, ...] = ()
    """What may be a mistake, such as a filter that no stored document matches."""


@dataclass(frozen=True, slots=True)
class StoredSubscription:
    """A subscription with what the service does for it."""

    number: int
    """Its number in the store; pages go on after it."""
    subscription: Subscription
    """The query and its fields."""
    endpoint: str | None
    """The endpoint that gets its notifications."""
    area: str | None
    """The area that documents must be about, as GeoJSON."""
    delay_seconds: float | None
    """How long its notifications may wait."""
    expect_every_seconds: float | None
    """If no document matches for so long, its owner is told."""
    changed_at: datetime
    """When it was registered."""
    match_count: int
    """How many documents matched since then."""
    last_matched_at: datetime | None
    """When the last one did."""
    silence_told_at: datetime | None
    """When its owner was told that nothing matches any more."""
    suspended_at: datetime | None = None
    """Since when it is not matched; registering it again ends that."""
    suspended_reason: str | None = None
    """Why."""
    once_per: str | None = None
    """The XPath of the key by which repeats are suppressed."""
    once_per_seconds: float | None = None
    """For how long; None for a week."""
    suppressed_count: int = 0
    """How many repeats were suppressed, also before its last change."""
    last_suppressed_at: datetime | None = None
    """When the last one was."""
    display_name: str | None = None
    """What pages and messages call it in place of its id."""
    paused_at: datetime | None = None
    """Since when a user has paused it. A paused subscription is not matched, even if it is registered again."""

    @property
    def shown_name(self) -> str:
        """Its display name, or else its id."""
        return self.display_name or self.subscription.subscription_id

    @property
    def paused(self) -> bool:
        """Whether a user has paused it."""
        return self.paused_at is not None

    @property
    def is_active(self) -> bool:
        """Whether it is neither paused nor suspended."""
        return self.paused_at is None and self.suspended_at is None

    @property
    def delay(self) -> timedelta | None:
        """How long its notifications may wait."""
        return None if self.delay_seconds is None else timedelta(seconds=self.delay_seconds)

    @property
    def wishes(self) -> Delivery:
        """What the service does for it."""
        return Delivery(self.endpoint, self.area, self.expect_every_seconds, self.once_per, self.once_per_seconds)

    def matches_like(self, subscription: Subscription) -> bool:
        """Whether a subscription is stored as this one is; a prefix's namespaces come back as a list, not a tuple."""
        namespaces = subscription.namespaces and json.loads(json.dumps(dict(subscription.namespaces)))
        return self.subscription == replace(subscription, namespaces=namespaces)

    def is_the_same(self, subscription: Subscription, wishes: Delivery, delay: timedelta | None) -> bool:
        """Whether registering this would change nothing."""
        seconds = None if delay is None else delay.total_seconds()
        is_equal = (self.subscription, self.wishes, self.delay_seconds) == (subscription, wishes, seconds)
        return is_equal and self.suspended_at is None


@dataclass(frozen=True, slots=True)
class StoredDocument:
    """A document of the store."""

    number: int
    """Its number; later documents have greater ones."""
    document_id: str
    """The publisher's name for it."""
    stream: str | None
    """Its stream."""
    timestamp: datetime | None
    """When it happened, as its publisher said."""
    received_at: datetime
    """When it came."""
    size: int
    """Bytes of its payload."""
    notifications: int
    """How many subscriptions it matched."""
    payload: bytes | None = None
    """The bytes as received; None in lists."""
    is_sample: bool = False
    """Whether it was uploaded as a sample or as history, and not published."""


@dataclass(frozen=True, slots=True)
class Attempt:
    """A request to an endpoint."""

    endpoint: str
    """The endpoint."""
    first_notification: int
    """The number of the first notification that it brought."""
    last_notification: int
    """The number of the last one."""
    attempted_at: datetime
    """When it was sent."""
    duration_ms: float
    """How long the answer took, in milliseconds."""
    status: int | None
    """The HTTP status; None if there was no answer."""
    answer: str | None
    """The start of the answer, or why there was none."""
    number: int | None = None
    """Its number in the store, the cursor for the next page."""


@dataclass(frozen=True, slots=True)
class StoredNotification:
    """A notification of the log."""

    number: int
    """Its place in the log."""
    notification_id: str
    """Its stable name."""
    document: int | None
    """The number of the document in the store."""
    document_id: str
    """The document."""
    stream: str | None
    """The document's stream."""
    subscription_id: str
    """The subscription."""
    endpoint: str | None
    """Where it is delivered."""
    result: str | None
    """What a transformation or join made."""
    notified_at: datetime
    """When it was made."""
    payload: bytes | None = None
    """The document's bytes, if they were asked for."""
    details: Details | None = None
    """What happened, if the notification was made because time passed."""


@dataclass(frozen=True, slots=True)
class Story:
    """What happened to a document, from its arrival to its delivery."""

    document: StoredDocument
    """The document, with its payload."""
    notifications: tuple[StoredNotification, ...]
    """Who was notified; at most 1,000."""
    attempts: tuple[Attempt, ...]
    """The requests that brought these notifications to endpoints, in their order."""
    delivered_up_to: dict[str, int]
    """For each endpoint the number of the last notification that arrived there."""
    dead_letters: tuple[StoredLetter, ...]
    """What went wrong with it."""
    shortened: tuple[str, ...] = ()
    """Those of `notifications`, `attempts` and `dead_letters` that have only the first entries."""


@dataclass(frozen=True, slots=True)
class EndpointState:
    """An endpoint, and how delivery to it goes."""

    endpoint_id: str
    """Its name."""
    url: str | None
    """Where notifications are posted to; None if it has a channel."""
    secret: str | None
    """The key that requests are signed with; None where it is not shown."""
    owner: str | None
    """Another endpoint, which is told when this one is paused."""
    cursor: int
    """The number of the last notification that arrived."""
    waiting: int
    """Notifications that have not arrived yet; counted up to 10,000."""
    attempts: int
    """Failures in a row."""
    failing_since: datetime | None
    """When the first of them was."""
    due_at: datetime | None
    """When the next attempt is."""
    paused_at: datetime | None
    """When delivery was paused."""
    paused_reason: str | None
    """Why."""
    channel: str | None = None
    """For mail, chat or push: the channel's name in the settings."""
    recipient: str | None = None
    """Who gets the messages on that channel."""
    confirmation: str | None = None
    """`unsent`, `pending`, `confirmed` or `unsubscribed`; None if the recipient need not agree."""
    header_names: tuple[str, ...] = ()
    """The names of a webhook's custom headers."""
    time_zone: str | None = None
    """The IANA time zone of `digest_at` and `quiet_hours`."""
    digest_at: tuple[str, ...] = ()
    """The times of day at which it gets its notifications, such as `08:00`."""
    quiet_hours: str | None = None
    """When it gets nothing, such as `22:00-07:00`."""
    held_until: datetime | None = None
    """Until when its notifications are held for a digest, or by quiet hours."""
    reader_links: bool = False
    """Whether all its messages have links that open a match, or stop a subscription, without an API key."""
    with_document: bool = False
    """Whether the results of transformations and of joins with `SELECT` come with their documents."""


@dataclass(frozen=True, slots=True)
class DeliveryTotals:
    """Sums over all endpoints."""

    waiting: int
    """Undelivered notifications that are not `held`, counted up to 10,000 for each endpoint."""
    failing: int
    """Endpoints whose last request failed."""
    paused: int
    """Endpoints that are paused."""
    unhealthy: int
    """Endpoints that are failing, paused or both."""
    held: int = 0
    """Notifications that are held for a digest, or by quiet hours; counted as `waiting` is."""


@dataclass(frozen=True, slots=True)
class StoredLetter:
    """A dead letter of the store."""

    number: int
    """Its number."""
    kind: str
    """The kind of the error."""
    message: str
    """What is wrong."""
    document_id: str | None
    """The document."""
    stream: str | None
    """Its stream."""
    subscription_id: str | None
    """The subscription, if only it could not be evaluated."""
    endpoint: str | None
    """The endpoint that refused a notification."""
    line: int | None
    """Line of the fault, from 1."""
    column: int | None
    """Column of the fault, from 1."""
    refused_at: datetime
    """When it happened."""
    has_payload: bool
    """Whether the document can be published again from here."""
    document: int | None = None
    """The number of the document, if it is stored."""
    is_matchable: bool = True
    """Whether its subscription exists and is no join, so that it can be matched with a single document."""

    @property
    def is_undecided(self) -> bool:
        """Whether it is about a subscription that was undecided on a stored document."""
        is_pair = self.document is not None and self.subscription_id is not None and self.endpoint is None
        return is_pair and self.kind != "once_per"

    @property
    def can_retry(self) -> bool:
        """Whether its subscription can be matched with the stored document again."""
        return self.is_undecided and self.is_matchable


@dataclass(frozen=True, slots=True)
class Cause:
    """Dead letters of one kind."""

    kind: str
    """The kind of the error."""
    count: int
    """How many there are."""
    newest: StoredLetter
    """The last one."""


@dataclass(frozen=True, slots=True)
class BlockTrial:
    """What one block of a join matches among stored documents."""

    block: int
    """Its number, from 1."""
    path: str
    """The block without its stream and variables, shortened."""
    stream: str | None
    """The stream that it reads; None for all."""
    tried: int
    """How many documents of that stream it was tried on."""
    matched: int
    """How many of these have all of its nodes."""

    def __str__(self) -> str:
        """A sentence for people."""
        where = "" if self.stream is None else f" of the stream {self.stream}"
        count = f"{self.matched:,}" if self.matched else "none"
        return f"block {self.block} ({self.path}) matches {count} of the last {self.tried:,} documents{where}"


@dataclass(frozen=True, slots=True)
class Backtest:
    """What a draft would have matched among stored documents."""

    tried: int
    """How many documents it was tried on, the newest ones."""
    matched: int
    """How many matched."""
    documents: tuple[StoredDocument, ...]
    """The newest of them; at most 100."""
    per_day: dict[date, tuple[int, int]]
    """For each day (UTC) how many were tried and how many matched."""
    since: datetime | None
    """When the oldest of the tried documents came."""
    cut_short: str | None = None
    """The setting whose limit ended the backtest early."""
    undecided: int = 0
    """On how many documents the draft could not be evaluated, for example because of `cost_limit`."""
    undecided_reason: str | None = None
    """The error on the newest of these."""
    unreadable: tuple[Unreadable, ...] = ()
    """The values that the draft could not read, such as `1,5` where it compares a number."""
    unsearched: int = 0
    """In how many documents the search for unreadable values reached its limit."""
    notifications: int | None = None
    """For a join, how many notifications it would have made; one document may lead to several."""
    open_deadlines: int | None = None
    """For a join over time, how many deadlines were still open at the largest timestamp."""
    blocks: tuple[BlockTrial, ...] = ()
    """For a join, what each block matches by itself."""
    samples: int = 0
    """For a join, how many of the tried documents are samples."""
    has_older: bool = False
    """For a join, whether its streams have stored documents that are older than the tried ones."""

    @property
    def faults(self) -> list[str]:
        """What the draft could not read or evaluate, each with an example, for messages."""
        found = [str(each) for each in self.unreadable]
        if self.unsearched:
            found.append(f"{CUT_SHORT} in {self.unsearched:,} of the documents")
        found += (str(each) for each in self.blocks if each.tried and not each.matched)
        return found if self.undecided_reason is None else [*found, f"error: {self.undecided_reason}"]

    @property
    def shortcomings(self) -> list[str]:
        """Why documents may be missing from the result, for messages."""
        found = [f"it could not be evaluated on {self.undecided:,} of them"] if self.undecided else []
        return [*found, f"the backtest was cut short by {self.cut_short}"] if self.cut_short else found

    @property
    def caveats(self) -> list[str]:
        """Why the result may be incomplete, for messages."""
        if not self.open_deadlines:
            return self.shortcomings
        count = "1 deadline was" if self.open_deadlines == 1 else f"{self.open_deadlines:,} deadlines were"
        return [f"{count} still open after the last document", *self.shortcomings]


@dataclass(frozen=True, slots=True)
class PipelineStatus:
    """How far Spark has published a source. The counts are of its completed batches."""

    lag_seconds: float | None
    """All that the source had so long ago is published; None if that is unknown."""
    lag_records: int | None
    """For a topic, the offsets that were unread when the driver last looked."""
    documents: int
    """The documents that were read."""
    stored: int
    """Those that were wanted."""
    duplicates: int
    """Those that the store had already."""
    dead_letters: int
    """The dead letters that they caused."""
    notifications: int
    """The notifications that they caused, without those of joins and delayed subscriptions."""


@dataclass(frozen=True, slots=True)
class SourceState:
    """A feed or folder, and how reading it goes."""

    source_id: str
    """Its URL or path."""
    stream: str
    """The stream that its documents join."""
    checked_at: datetime | None
    """When it was last looked at."""
    succeeded_at: datetime | None
    """When that last went well."""
    due_at: datetime | None
    """When it is looked at next."""
    failures: int
    """Failures in a row."""
    error: str | None
    """Why the last look failed."""
    repairs: str | None = None
    """The kinds of faults that were repaired in its last response, separated by spaces."""
    withheld_count: int | None = None
    """How many old documents it has stored without notifying; None if its first poll did notify."""
    warnings: tuple[str, ...] = ()
    """What the operator should know although it works, such as a loss. Only the running service has these."""
    pipeline: PipelineStatus | None = None
    """For a source that Spark publishes. Only the running service has this."""
