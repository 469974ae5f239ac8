"""`Transport`: what a connector implements so that endpoints can be of its kind.

The service keeps each endpoint's cursor and order, retries with backoff, pauses, logs and counts. A transport only
sends a message, and says what came of it.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import Any, ClassVar, Literal, Protocol

from pydantic import Field
from pydantic_core import to_json

from sardonyx.errors import SettingsError
from sardonyx.model import Hit
from sardonyx.profiles import Facts
from sardonyx.service.clock import Clock
from sardonyx.service.contracts import registry
from sardonyx.service.contracts.settings import ConnectorSettings
from sardonyx.store.records import EndpointState, StoredNotification
from sardonyx.store.scope import tenant_of

__all__ = [
    "ALL_TENANTS",
    "CONFIRMATION_DAYS",
    "ChannelSettings",
    "Destination",
    "Digest",
    "Endpoint",
    "LogEntry",
    "Outcome",
    "OutgoingMessage",
    "Pair",
    "ReaderLinks",
    "Transport",
    "TransportContext",
    "Verdict",
]

CONFIRMATION_DAYS = 7
"""How long a confirmation link is valid."""

Verdict = Literal["accepted", "retry", "refused", "gone"]


class LogEntry(Protocol):
    """A notification in a message."""

    number: int
    """Its position in the log."""
    timestamp: datetime | None
    """The time of its document, if the document has a time and the notification has its payload."""

    @property
    def shown(self) -> StoredNotification:
        """Its fields, with ids as the endpoint's tenant writes them."""

    @property
    def json(self) -> bytes:
        """The notification as one line of JSON."""


ALL_TENANTS = "*"
"""Among the `tenants` of a channel."""


@dataclass(frozen=True, slots=True)
class Destination:
    """Where a user wants an endpoint's messages to go: a webhook's `url`, or a `channel` and perhaps a `recipient`."""

    url: str | None = None
    secret: str | None = field(default=None, repr=False)
    headers: Mapping[str, str] | None = field(default=None, repr=False)
    channel: str | None = None
    recipient: str | None = None
    tenant: str | None = None
    """The owner of the endpoint, for `Transport.check`; None for the operator."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The endpoint that a message is for."""

    endpoint_id: str
    """A tenant's begins with `@TENANT:`."""
    recipient: str | None = None
    row: Any = field(default=None, repr=False)
    """Its row in the table `endpoint`."""
    state: dict[str, Any] = field(default_factory=dict, repr=False)
    """What the transport wants to remember between messages, until the endpoint changes or the service stops."""

    @property
    def tenant(self) -> str | None:
        """None for an endpoint of the operator."""
        return tenant_of(self.endpoint_id)


@dataclass(frozen=True, slots=True)
class Digest:
    """Notifications that were delayed or held, or a long backlog: they belong in one message, however many."""

    count: int
    """How many they are."""
    last: int
    """The number of the last one."""
    read: Callable[[], Iterator[StoredNotification]]
    """Reads them in their order, a part at a time, with ids as the endpoint's tenant writes them. It blocks."""
    most_shown: int | None = None
    """After a refusal: how many of them the message may quote."""
    urgent: frozenset[int] = frozenset()
    """The numbers of undelayed notifications that fell among delayed ones. `read` gives these first."""


@dataclass(frozen=True, slots=True)
class OutgoingMessage:
    """What is sent to an endpoint in one attempt."""

    kind: Literal["notifications", "test", "gap", "confirmation"]
    """A `gap` says that notifications were deleted before they could be delivered, beyond a tenant's quota."""
    endpoint: Endpoint
    created_at: datetime
    notifications: Sequence[LogEntry] = ()
    """From 1 to 100, in the order of the log. Messages of other kinds have none."""
    up_to: int = 0
    """For a `gap`, the number of the last deleted notification."""
    link: str = field(default="", repr=False)
    """For a `confirmation`, the URL at which the recipient agrees."""
    digest: Digest | None = None
    """Only for a transport that `makes_digests`: all that the message is to cover. It begins with `notifications`."""

    @property
    def records(self) -> list[bytes]:
        """Lines of JSON: one for each notification, or else a single one whose `type` is the kind."""
        if self.notifications:
            return [entry.json for entry in self.notifications]
        gap = {"up_to": self.up_to} if self.kind == "gap" else {}
        return [to_json({"type": self.kind, "timestamp": self.created_at, "data": [], **gap})]


@dataclass(frozen=True, slots=True)
class Outcome:
    """What came of sending a message. Immutable.

    >>> str(Outcome("retry", "the queue is full", wait=timedelta(seconds=30)))
    'the queue is full'
    """

    verdict: Verdict
    """What the service does next.

    - `accepted`: the endpoint has the message for good, so its cursor moves on.
    - `retry`: the message is sent again later. An endpoint that fails for three days is paused.
    - `refused`: the endpoint works, but not with this content. The service finds the notification at fault, and makes
      it a dead letter once the endpoint accepts a later one.
    - `gone`: the endpoint no longer exists. It is paused, and its notifications wait.
    """
    text: str = ""
    """The response, or the reason of a failure. The endpoint's tenant reads it, so it must hold no secret."""
    wait: timedelta | None = None
    """How long the endpoint wants to be left alone after a failure, up to a day. By default the service backs off."""
    status: int | None = None
    """The protocol's status code, only for display and metrics. An accepted message without one shows 200."""
    protocol: str = ""
    """What stands before the status in logs and notices, such as `HTTP`. Without it they show only the text."""
    count: int | None = None
    """If not all notifications had room: how many were sent, from the first on. The others come in the next message."""
    seconds: float | None = None
    """The response time, if it is shorter than `send` took, as after a wait for a connection."""
    cause: str = ""
    """Why the channel fails, for the operator's log only."""
    is_channel_fault: bool = False
    """Whether all endpoints of the channel may be failing alike, so that pausing this one would not help."""
    is_unsent: bool = False
    """Whether the message certainly never left. A confirmation request then counts against no limit."""
    is_final: bool = False
    """Whether a refusal is certain to recur. A single notification then becomes a dead letter at once."""
    is_only_copy: bool = False
    """For an accepted message: whether it is certain that the earlier attempts have delivered no further copy."""

    @property
    def is_accepted(self) -> bool:
        """Whether the endpoint has the message now."""
        return self.verdict == "accepted"

    def __str__(self) -> str:
        """Status and text, for logs and notices."""
        has_status = self.protocol and self.status is not None
        return f"{self.protocol} {self.status} {self.text[:200]}".rstrip() if has_status else self.text


@dataclass(frozen=True, slots=True)
class Pair:
    """What people are told of a match of `NEXT` or `WHERE`."""

    title: str
    """One line, such as "platform of train 7 changed from 2 to 3"."""
    sides: list[tuple[str, str]]
    """For each block, a label and the XML of its root."""


@dataclass(frozen=True, slots=True)
class ReaderLinks:
    """The URLs that the reader of a notification can use without an API key."""

    match: str
    """Shows what the subscription delivers for this notification."""
    stop: str
    """Stops the subscription for this reader. Empty unless the endpoint's recipient is a mail address."""


@dataclass(slots=True)
class TransportContext:
    """What the service offers its transports. The fields from `identity` on are final only at the first `send`."""

    settings: Any
    """The `ServiceSettings`."""
    clock: Clock
    base_url: str
    """Where links to the service begin."""
    identity: str = ""
    """Tells this service from others on one message broker; a standby has the same."""
    facts_of: Callable[[str | None, StoredNotification], Facts] = lambda *_: Facts(None, None, None, None)
    """Title, text and link of a notification's document, for a tenant or the operator. It blocks."""
    pair_of: Callable[[str | None, StoredNotification], Pair | None] = lambda *_: None
    """What has changed or held, for the default result of a join with `NEXT` or `WHERE`. It blocks."""
    searches_of: Callable[[str | None, str], tuple[str, ...]] = lambda *_: ()
    """What a subscription of a tenant or the operator looks for with `sx:search`. It blocks."""
    hits_of: Callable[[str | None, StoredNotification], tuple[Hit, ...]] = lambda *_: ()
    """The terms that a notification's filter finds in its document. It blocks."""
    name_of: Callable[[str | None, str], str | None] = lambda *_: None
    """The display name of a subscription of a tenant or the operator, if it has one. It blocks."""
    links_for: Callable[[Endpoint], Callable[[StoredNotification], ReaderLinks | None]] = lambda _: lambda _: None
    """For one message, a blocking function that gives a notification's reader links, or None if they are off."""
    excerpt_of: Callable[[str | None, StoredNotification], str] = lambda *_: ""
    """The records that a rule over clicked fields has matched, as lines of names and values. It blocks."""
    is_finished_filter: Callable[[str | None, str | None, str], bool] = lambda *_: False
    """Given a tenant, a stream and the name of an alert, whether that name is the title of a ready-made filter."""


class Transport(ABC):
    """Sends the messages of all endpoints that name one channel. Only `send` has to be implemented.

    Making a transport must connect to nothing: a standby makes one just to check its settings.
    """

    service_name = ""
    """What the console calls the service that it sends to. By default the name of the connector."""
    takes_recipient = False
    """Whether each endpoint gives a recipient. By default tenants may then use the channel."""
    is_per_tenant = False
    """Whether each tenant has a destination of its own. By default tenants may then use it; the operator never."""
    batch_bytes: int | None = 256 * 1024
    """The most JSON in a message of several notifications; None for no limit."""
    timeout_seconds: float | None = 60
    """An attempt that takes longer is cancelled, and retried. None if `send` has timeouts of its own."""
    makes_digests = False
    """Whether messages can have a `digest`. An outcome without a `count` then stands for all of the digest."""
    sends_documents = False
    """Whether each notification without a result needs its document as `payload`, whatever its size."""
    confirmations_per_day = 100
    """Unanswered confirmation requests of one tenant."""

    @abstractmethod
    def send(self, message: OutgoingMessage) -> Outcome | Awaitable[Outcome]:
        """Send a message. An exception counts as a `retry`, and its text goes only to the operator's log.

        Write `async def` if nothing in it blocks. A plain method runs in a new thread, up to eight at a time. Calls
        for different endpoints overlap, and so may a `test`; the notifications of one endpoint never do.
        """

    def check(self, destination: Destination) -> None:  # noqa: B027  optional
        """Raise `SettingsError` for a destination that it cannot send to. It runs in a thread, and may block."""

    def credentials(self, destination: Destination, known: EndpointState | None) -> dict[str, Any]:  # noqa: ARG002
        """The columns with the credentials of a new or `known` endpoint. Those of a channel have none of their own."""
        return {"secret": "", "former_secret": None, "headers": None}

    def needs_confirmation(self, tenant: str | None, recipient: str | None) -> bool:  # noqa: ARG002
        """Whether a recipient must first agree. It then gets a message of the kind `confirmation`."""
        return False

    def _queue_of(self, endpoint: Endpoint) -> str | None:  # noqa: ARG002
        """The host for which the endpoint's next message waits in the `StartQueue`; None if it need not."""
        return None

    def close(self) -> Awaitable[None] | None:  # noqa: B027  optional
        """Disconnect, when delivery stops. Like `send`, it may be `async`."""


class ChannelSettings(ConnectorSettings, frozen=True):
    """A mail server, chat, push service, topic or queue that endpoints can name.

    A connector subclasses it, adds a field of its own name, and declares the subclass as an entry point in the group
    `sardonyx.transports`.

    >>> "secret" in repr(ChannelSettings(url="ntfys://user:secret@push.example.org/{recipient}"))
    False
    """

    entry_point_group: ClassVar[registry.Group] = "sardonyx.transports"

    tenants: tuple[str, ...] | None = Field(
        default=None,
        description="The tenants that may use it; `['*']` is all, if it has a recipient. By default none, or all if it "
        "has `{tenant}`.",
    )

    def transport(self, name: str, context: TransportContext) -> Transport:  # noqa: ARG002
        """The transport of the channel `name`. Raises `SettingsError` and `MissingExtraError`."""
        raise SettingsError(f"channels.{name}: the connector {self.connector!r} lacks the method transport")
