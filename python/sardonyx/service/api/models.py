"""What requests and answers look like; the description of the API is made of these."""

from __future__ import annotations

import json
from datetime import date, datetime, timedelta
from typing import Annotated, Any, Literal, Self, cast

from fastapi import Query
from pydantic import AfterValidator, BaseModel, BeforeValidator, ConfigDict, Field, NonNegativeFloat, PositiveFloat

from sardonyx.errors import InvalidFieldError
from sardonyx.inputs.given_times import parse_given_time
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.model import Language, Subscription
from sardonyx.service.accounts.changes import Definition
from sardonyx.service.delivery.timed import outage_fields
from sardonyx.service.joins import OpenDeadlines
from sardonyx.store import Delivery
from sardonyx.store.details import OutageCause, UnpaidReason
from sardonyx.store.records import StoredSubscription
from sardonyx.store.status import Status


def _time(given: object) -> datetime:
    try:
        return parse_given_time(str(given))
    except ValueError as error:
        if str(error).endswith("of the years 1 to 9999"):
            # The request is well-formed, so this is not a validation error.
            raise InvalidFieldError(str(error)) from None
        raise


Number = Annotated[int, Field(ge=0, lt=2**63)]
Replay = Annotated[
    bool | None,
    Query(description="Whether a new join starts from the stored documents. By default it does if it looks back."),
]
"""A place in the store."""
Time = Annotated[datetime, BeforeValidator(_time)]
"""A time in any of the forms that event times may have."""


class Model(BaseModel):
    """What all have in common."""

    model_config = ConfigDict(from_attributes=True, extra="forbid")


class Draft(Model):
    """The query of a subscription, which need not be registered. It is unrelated to drafted fields."""

    query: str = Field(description="The text of the query.", examples=["//info[severity = 'Severe']"])
    language: str = Field(
        default="xpath", description="`xpath` or `xpath3` (a filter), `xquery` (a transformation) or `xscl` (a join)."
    )
    namespaces: dict[str, str | list[str]] | None = Field(
        default=None, description="Prefixes with their URIs. Without any the stream's profile gives them."
    )
    stream: str | None = Field(default=None, description="The only stream whose documents it receives.")
    ignore_namespaces: bool = Field(default=False, description="Whether the query compares local names only.")
    notify_empty: bool = Field(default=False, description="Whether a transformation that selects nothing notifies too.")

    def subscription(self, subscription_id: str) -> Subscription:
        """The subscription that it describes."""
        return Subscription(
            subscription_id, self.query, cast("Language", self.language), self.namespaces, self.stream,
            self.ignore_namespaces, self.notify_empty,
        )  # fmt: skip


class Wishes(Model):
    """A subscription with what the service does for it."""

    endpoint: str | None = Field(default=None, description="The endpoint that gets its notifications.")
    area: dict[str, Any] | None = Field(
        default=None,
        description="GeoJSON: documents about other areas are left out. The stream needs a profile with areas.",
    )
    delay_seconds: PositiveFloat | None = Field(
        default=None, description="How long notifications may be delayed and batched.", le=86_400 * 36_500
    )
    expect_every_seconds: PositiveFloat | None = Field(
        default=None, description="If no document matches for this long, one notice is sent.", le=1e10
    )
    once_per: str | None = Field(
        default=None,
        description="An XPath 1.0 expression for a key, with the subscription's prefixes. Further documents with a key "
        "that has notified it are suppressed, except cancellations. Not for joins.",
    )
    once_per_seconds: PositiveFloat | None = Field(
        default=None, description="For how long a key suppresses repeats; by default a week.", le=1e10
    )

    def wishes(self) -> Delivery:
        """The same as the store has it."""
        area = None if self.area is None else json.dumps(self.area, separators=(",", ":"))
        return Delivery(self.endpoint, area, self.expect_every_seconds, self.once_per, self.once_per_seconds)

    @property
    def delay(self) -> timedelta | None:
        """How long notifications may wait."""
        return None if self.delay_seconds is None else timedelta(seconds=self.delay_seconds)


class SubscriptionFields(Draft, Wishes):
    """What is registered under an id."""

    display_name: str | None = Field(
        default=None, description="What pages and messages call it in place of its id. If it is left out, it stays."
    )
    paused: bool | None = Field(default=None, description="Whether it is paused. If it is left out, it stays.")

    def definition(self, subscription_id: str, stored: StoredSubscription | None) -> Definition:
        """The definition to register in place of the `stored` subscription."""
        fields = self if stored is None else self.model_copy(update=self._kept_values(stored))
        is_named = "display_name" in self.model_fields_set
        status = Status((self.display_name or "").strip() if is_named else None, self.paused)
        return Definition(fields.subscription(subscription_id), fields.wishes(), fields.delay, status)

    def _kept_values(self, stored: StoredSubscription) -> dict[str, Any]:
        """The stored fields that stay because they are left out."""
        omitted = self._lasting_fields() - self.model_fields_set
        if self.once_per is None and "once_per" in self.model_fields_set:
            omitted.discard("once_per_seconds")
        if stored.subscription.language == "xquery" and "language" not in self.model_fields_set:
            omitted.add("language")  # as a filter, the query would deliver whole documents
        kept = {name: getattr(stored.subscription if name in Draft.model_fields else stored, name) for name in omitted}
        if kept.get("once_per") and "namespaces" not in self.model_fields_set | omitted:
            bound = (stored.subscription.namespaces or {}).items()
            kept["namespaces"] = {
                prefix: uri for prefix, uri in bound if f"{prefix}:" in kept["once_per"] and prefix
            } or None
        return kept | {"area": json.loads(kept["area"])} if kept.get("area") else kept

    def _lasting_fields(self) -> set[str]:
        """The fields that may be left out and then stay. The other fields describe the query, and go with it."""
        return {"stream", *Wishes.model_fields}


def _without_defaults(schema: dict[str, Any]) -> None:
    """Remove the defaults from the schema of a change, in which a field that is left out keeps its stored value."""
    for field in schema["properties"].values():
        field.pop("default", None)


class SubscriptionChanges(SubscriptionFields):
    """The fields of a subscription that change; the others stay."""

    model_config = ConfigDict(json_schema_extra=_without_defaults)

    query: str = Field(default="", description="The text of the query.")

    def _lasting_fields(self) -> set[str]:
        return {*Draft.model_fields, *Wishes.model_fields}


class SubscriptionState(SubscriptionFields):
    """A subscription as it is registered."""

    subscription_id: str = Field(description="Its id.")
    number: Number = Field(description="The cursor for the next page.")
    changed_at: datetime = Field(description="When it was registered.")
    match_count: Number = Field(description="Matches since then; the count may lag by some minutes.")
    last_matched_at: datetime | None = Field(description="When it last matched.")
    silence_told_at: datetime | None = Field(description="When the notice for `expect_every_seconds` was sent.")
    paused_at: datetime | None = Field(default=None, description="Since when it is paused, and not matched.")
    suspended_at: datetime | None = Field(default=None, description="Since when it is suspended, and not matched.")
    suspended_reason: str | None = Field(default=None, description="Why.")
    suppressed_count: Number = Field(default=0, description="How many repeats `once_per` has suppressed in all.")
    last_suppressed_at: datetime | None = Field(default=None, description="When it suppressed the last one.")

    @classmethod
    def of(cls, stored: StoredSubscription) -> Self:
        """The state of a stored subscription."""
        known = stored.subscription
        return cls(
            **{name: getattr(known, name) for name in (*Draft.model_fields, "subscription_id")},
            **{
                name: getattr(stored, name)
                for name in SubscriptionState.model_fields.keys() & set(stored.__slots__) - {"area"}
            },
            area=None if stored.area is None else json.loads(stored.area),
            paused=stored.paused,
        )


class RegisteredState(Model):
    """What became of a subscription."""

    subscription_id: str = Field(description="The subscription.")
    version: Number = Field(description="The version of the subscriptions that it is part of.")
    warnings: list[str] = Field(description="What may be a mistake, such as a query that no stored document matches.")


class Refusal(Model):
    """Why a subscription or document was refused."""

    kind: str = Field(description="The kind of the error.")
    message: str = Field(description="What is wrong.")
    document_id: str | None = Field(default=None, description="The document.")
    subscription_id: str | None = Field(default=None, description="The subscription.")
    line: Number | None = Field(default=None, description="Line of the error, from 1.")
    column: Number | None = Field(default=None, description="Column of the error, from 1.")
    source: str | None = Field(default=None, description="Where the subscription is defined, as FILE:LINE.")


class ImportState(Model):
    """What became of many subscriptions."""

    registered: Number = Field(description="How many are registered.")
    refused_count: Number = Field(description="How many were refused.")
    refused: list[Refusal] = Field(description="The first 1,000 of these, with the reasons.")
    warnings: list[str] = Field(description="What may be a mistake.")
    version: Number = Field(description="The version of the subscriptions that they are part of.")


class PublishedState(Model):
    """What became of a document."""

    document_id: str = Field(description="The document.")
    number: Number = Field(description="Its number in the store.")
    generation: Number = Field(description="The generation of the index that it was matched with.")
    notifications: Number = Field(description="How many subscriptions are notified.")
    subscriptions: list[str] = Field(description="The first 100 of these.")
    duplicate: bool = Field(description="Whether it was a duplicate, and so changed nothing.")
    undecided: list[Refusal] = Field(default=[], description="Subscriptions that could not be evaluated on it.")
    warning: str | None = Field(default=None, description="Present if the stream's profile does not recognise it.")
    documents: list[dict[str, Any]] = Field(
        default=[], description="Present for an envelope of several documents: the result for each."
    )


class DocumentState(Model):
    """A document of the store."""

    number: Number = Field(description="Its number; `/v1/documents/NUMBER` has its bytes.")
    document_id: str = Field(description="The id that the publisher gave it.")
    stream: str | None = Field(description="Its stream.")
    timestamp: datetime | None = Field(description="The event time, as its publisher gave it.")
    received_at: datetime = Field(description="When it was received: what `current-dateTime()` is for it.")
    size: Number = Field(description="Bytes.")
    notifications: Number = Field(description="How many subscriptions it matched.")
    is_sample: bool = Field(default=False, description="Whether it was uploaded as a sample, and not published.")


class OutageState(Model):
    """A time in which documents may not have reached the service."""

    cause: OutageCause = Field(
        description="`down` for the service; a source is `failing`, `paused` or has a `backlog`. An absence also names "
        "when a document `bypassed` the service or was `refused`, when a source has `lost` documents, when the "
        "join's state was `rebuilt` without some, when a reply may have `overtaken` its request, and since when a "
        "derived stream is `unpublished`."
    )
    since: datetime = Field(description="The last time before it at which all was well.")
    until: datetime | None = Field(description="The first such time after it; null while it lasts.")
    source: str | None = Field(description="The name of the source; null for tenants, and for the service itself.")
    stream: str | None = Field(description="The stream of the source; null if it may concern every stream.")
    message: str = Field(description="The same as a sentence.")


class PendingState(Model):
    """An open deadline."""

    documents: list[str] = Field(description="The ids of the documents that opened it.")
    due: datetime = Field(description="When it is due, in the time of the documents.")


class DeadlinesState(Model):
    """What waits for time to pass."""

    open: Number = Field(description="How many deadlines are open.")
    next_due: datetime | None = Field(description="When the first is due, in the time of the documents.")
    held: list[OutageState] = Field(description="The outages for which deadlines wait now.")
    pending: list[PendingState] = Field(description="A subscription's first 20 deadlines; empty in `/v1/deadlines`.")
    is_estimate: bool = Field(
        description="Whether joins times deadlines exceed 400,000, so that `open` counts shared and dropped timers."
    )
    is_rebuilding: bool = Field(
        description="Whether the replay of an edited join is unfinished, so that its earlier deadlines are missing."
    )

    @classmethod
    def of(cls, state: OpenDeadlines) -> Self:
        """The state of an account or a subscription."""
        held = [OutageState(**outage_fields(each)) for each in state.held]
        pending = [PendingState(documents=list(each.documents), due=each.due) for each in state.pending]
        flags = {"is_estimate": state.is_estimate, "is_rebuilding": state.is_rebuilding}
        return cls(open=state.open, next_due=state.next_due, held=held, pending=pending, **flags)


class TimedSubscriptionState(SubscriptionState):
    """A join with `NEXT`, `NOT FOLLOWED BY` or `GROUP`, as it is registered."""

    deadlines: DeadlinesState = Field(description="What is pending.")


class StoryNotificationState(Model):
    """A notification that a document has caused."""

    number: Number = Field(description="Its position in the log, and the cursor for `after`.")
    notification_id: str = Field(description="Its unique id, which stays the same on redelivery.")
    subscription_id: str = Field(description="The subscription.")
    document_id: str = Field(description="The document.")
    stream: str | None = Field(description="The document's stream.")
    document: Number | None = Field(description="The document's number; `/v1/documents/NUMBER` has its bytes.")
    notified_at: datetime = Field(description="When it was created.")
    result: str | None = Field(default=None, description="The result of a transformation or join, as XML.")
    payload: str | None = Field(default=None, description="The document as text, if it has at most 20,000 bytes.")


class UnpaidState(Model):
    """The amount owed on a reported invoice, and the reason."""

    owed: str | None = Field(description="The amount, as an exact decimal; null if the invoice states none.")
    currency: str = Field(description="The invoice's currency.")
    reason: UnpaidReason = Field(description="Why the invoice is open.")
    message: str = Field(description="The same, for people.")


class NotificationState(StoryNotificationState):
    """A notification, as endpoints and event streams receive it. The fields from `kind` on are for joins over time."""

    content_type: Literal["application/json"] | None = Field(default=None, description="Set if `payload` is JSON.")
    kind: Literal["match", "absence", "total"] = Field(default="match", description="What happened.")
    due: datetime | None = Field(default=None, description="The deadline of an absence, or the time of a total.")
    summary: str | None = Field(default=None, description="What happened, as one line for people.")
    window_seconds: float | None = Field(default=None, description="The window, unless it is `INF`.")
    key: dict[str, str] | None = Field(
        default=None, description="The key of a total with the default result, by variable."
    )
    total: str | None = Field(default=None, description="That total, as an exact decimal.")
    unpaid: UnpaidState | None = Field(default=None, description="Set by a rule for missing payments.")
    uncertainty: str | None = Field(
        default=None,
        description="Why it may be false, besides `outages`: `unread_input` if a document was unread, late or "
        "refused, `tie` if equal or nearly equal timestamps have decided it, `unreadable_value` if a possible "
        "partner has a value that cannot be cast, or `before_start` if the window starts before the first document "
        "that the join has received.",
    )
    outages: list[OutageState] = Field(
        default=[], description="Up to three reasons why it may be false, such as outages in its window."
    )


class AttemptState(Model):
    """A request to an endpoint."""

    endpoint: str = Field(description="The endpoint.")
    number: Number | None = Field(default=None, description="The cursor for the next page; null for a test.")
    first_notification: Number = Field(description="The number of the first notification in the request.")
    last_notification: Number = Field(description="The number of the last one.")
    attempted_at: datetime = Field(description="When it was sent.")
    duration_ms: NonNegativeFloat = Field(description="The response time.")
    status: int | None = Field(description="The HTTP status; null if there was no response.")
    answer: str | None = Field(description="The start of the response, or why there was none.")


class LetterState(Model):
    """A dead letter."""

    number: Number = Field(description="Its number.")
    kind: str = Field(description="The kind of the error.")
    message: str = Field(description="What is wrong.")
    document_id: str | None = Field(description="The document.")
    stream: str | None = Field(description="Its stream.")
    subscription_id: str | None = Field(description="The subscription, if only it could not be evaluated.")
    endpoint: str | None = Field(description="The endpoint that refused a notification.")
    line: Number | None = Field(description="Line of the error, from 1.")
    column: Number | None = Field(description="Column of the error, from 1.")
    refused_at: datetime = Field(description="When it happened.")
    has_payload: bool = Field(description="Whether the document can be published again from here.")
    document: Number | None = Field(default=None, description="The number of the document, if it is stored.")
    can_retry: bool = Field(
        default=False,
        description="Whether its subscription can be matched with the stored document again. A dead letter can be "
        "retried if this or `has_payload` is true.",
    )


class StoryState(Model):
    """What happened to a document."""

    document: DocumentState = Field(description="The document.")
    # A generated client takes the first type that fits, so the type with more fields comes first.
    notifications: list[NotificationState | StoryNotificationState] = Field(
        description="Who was notified, also of its absences and totals; at most 1,000."
    )
    attempts: list[AttemptState] = Field(description="Their delivery attempts.")
    delivered_up_to: dict[str, Number] = Field(description="For each endpoint the last delivered notification.")
    dead_letters: list[LetterState] = Field(description="What went wrong.")
    shortened: list[str] = Field(
        default=[], description="Those of `notifications`, `attempts` and `dead_letters` that have only the first ones."
    )


class _Destination(Model):
    url: str | None = Field(
        default=None,
        description="For a webhook: where notifications are posted.",
        examples=["https://example.org/hook"],
    )
    secret: str | None = Field(
        default=None,
        description="The signing secret. Without it the endpoint keeps its own secret, or gets one.",
        pattern=r"^whsec_([A-Za-z0-9+/]{4}){8,}([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$",
    )
    owner: str | None = Field(default=None, description="Another endpoint, which is notified when this one fails.")
    channel: str | None = Field(default=None, description="For mail, chat or push, instead of `url`: the channel.")
    recipient: str | None = Field(default=None, description="A mail address, topic or number on that channel.")
    digest_at: list[str] = Field(
        default=[], description="Times of day, such as `08:00`. Notifications are held until the next of them."
    )
    quiet_hours: str | None = Field(default=None, description="When notifications are held, such as `22:00-07:00`.")
    time_zone: str | None = Field(
        default=None, description="The IANA time zone of both, such as `Europe/Zurich`. Null: the setting `time_zone`."
    )


class EndpointFields(_Destination):
    """An endpoint: a webhook, or a recipient on a channel."""

    digest_at: list[str] | None = Field(  # type: ignore[assignment]
        default=None, description=_Destination.model_fields["digest_at"].description
    )
    headers: dict[str, str] | None = Field(
        default=None, description="Custom headers of a webhook; values are never shown again. Null keeps them."
    )
    reader_links: bool | None = Field(
        default=None,
        description="For mail, chat or push: whether messages have links that open a match, or stop a subscription, "
        "without an API key. Null keeps the setting, which is off at first.",
    )
    with_document: bool | None = Field(
        default=None,
        description="Whether the result of a transformation, or of a join with `SELECT`, comes with its document: its "
        "payload, number, title and link. Null keeps the setting, which is off at first.",
    )


class EndpointState(_Destination):
    """An endpoint, and how delivery to it goes."""

    url: Annotated[str, AfterValidator(shown_url)] | None = Field(
        default=None,
        description="For a webhook: its scheme, its host and a hash. An edit that sends this back keeps the URL.",
        examples=["https://example.org/***5d41402a"],
    )
    endpoint_id: str = Field(description="Its name.")
    reader_links: bool = Field(default=False, description="Whether all its messages have links that need no API key.")
    with_document: bool = Field(default=False, description="Whether the results of queries come with their documents.")
    cursor: Number = Field(description="The number of the last delivered notification.")
    waiting: Number = Field(description="Pending notifications; counted up to 10,000.")
    attempts: Number = Field(description="Consecutive failures.")
    failing_since: datetime | None = Field(description="When the first of them was.")
    due_at: datetime | None = Field(description="When the next attempt is.")
    paused_at: datetime | None = Field(description="When delivery was paused.")
    paused_reason: str | None = Field(description="Why.")
    held_until: datetime | None = Field(
        default=None, description="Until when its notifications are held for a digest, or by quiet hours."
    )
    header_names: list[str] = Field(default=[], description="The names of its custom headers.")
    confirmation: Literal["unsent", "pending", "confirmed", "unsubscribed"] | None = Field(
        default=None,
        description="Whether its recipient agrees; null if none is asked. For `unsent` its attempts have the reason.",
    )


class EndpointRefusal(Model):
    """Why an endpoint was not imported."""

    kind: str = Field(description="The kind of the error.")
    message: str = Field(description="What is wrong.")
    endpoint_id: str | None = Field(description="The endpoint.")
    source: str | None = Field(description="Where it is defined, as FILE:LINE.")


class EndpointImportState(Model):
    """What became of many endpoints."""

    imported: Number = Field(description="How many were created or changed.")
    refused_count: Number = Field(description="How many were refused.")
    refused: list[EndpointRefusal] = Field(description="The first 1,000 of these, with the reasons.")
    warnings: list[str] = Field(description="What may be a mistake.")
    secrets: dict[str, str] = Field(description="By name, the secrets made for new webhooks. They are shown only here.")


class ChannelState(Model):
    """A mail server, chat or push service that endpoints can name."""

    name: str = Field(description="Its name.")
    takes_recipient: bool = Field(description="Whether an endpoint gives a recipient.")


class RemovedState(Model):
    """What became of an endpoint that was removed."""

    undelivered: Number = Field(description="Notifications that were discarded; counted up to 10,000.")


class Place(Model):
    """Where delivery goes on; without anything where it stopped."""

    after: Number | None = Field(default=None, description="Resume after this notification number.")
    since: datetime | None = Field(default=None, description="Replay the notifications created since this time.")
    newest: bool = Field(default=False, description="Skip the backlog, and deliver only new notifications.")


class OtherDocument(Model):
    """A further document for the explanation of a join."""

    document: Number | None = Field(default=None, description="The number of a stored document.")
    payload: str | None = Field(default=None, description="Or any document.")
    stream: str | None = Field(default=None, description="The stream of `payload`.")
    timestamp: Time | None = Field(
        default=None, description="The timestamp of `payload`; by default one second after the document before."
    )


class Question(Model):
    """A subscription and a document; for a join, several."""

    subscription_id: str | None = Field(default=None, description="A registered subscription.")
    draft: Draft | None = Field(default=None, description="Or a subscription that is not registered.")
    document: Number | None = Field(default=None, description="The number of a stored document.")
    payload: str | None = Field(default=None, description="Or any document.")
    stream: str | None = Field(default=None, description="The stream of `payload`.")
    arrival: Time | None = Field(
        default=None, description="The value of `current-dateTime()` for `payload`; by default now."
    )
    area: dict[str, Any] | None = Field(default=None, description="The area of `draft`, as GeoJSON.")
    timestamp: Time | None = Field(default=None, description="For a join, the timestamp of `payload`.")
    others: list[OtherDocument] = Field(
        default=[],
        max_length=50,
        description="For a join, the documents of its further blocks in their order; then possible partners of `NEXT` "
        "and `NOT FOLLOWED BY`, or further members of a total.",
    )

    def asked(self) -> Subscription | str:
        """The subscription. Raises `InvalidFieldError` unless exactly one is given."""
        if (self.subscription_id is None) == (self.draft is None):
            raise InvalidFieldError("give either `subscription_id` or `draft`")
        return self.subscription_id or (self.draft or Draft(query="")).subscription("draft")


class PartState(Model):
    """A part of a query."""

    text: str = Field(description="The subexpression, in the syntax of its language.")
    depth: Number = Field(description="Its nesting depth in the query.")
    held: bool | None = Field(description="Whether it is true of the document; null if that does not apply.")
    reason: str = Field(description="Why.")
    nodes: list[dict[str, Any]] = Field(description="The first nodes that it selected, with path, line and offsets.")


class ExplanationState(Model):
    """Why a document does or does not satisfy a subscription."""

    matched: bool = Field(description="Whether the document matches.")
    query: str = Field(description="The query.")
    parts: list[PartState] = Field(description="Its parts, outer ones before their inner ones.")
    result: str | None = Field(description="The result of a transformation.")
    error: str | None = Field(description="Why it could not be evaluated.")
    hints: list[str] = Field(
        default=[],
        description="Values that it cannot read, look-alike characters that may make it miss, and whether it is slow.",
    )


class TimedExplanationState(ExplanationState):
    """The same for a registered join with `NEXT`, `NOT FOLLOWED BY` or `GROUP`."""

    deadlines: DeadlinesState = Field(description="What is pending.")


class Test(Model):
    """An unregistered subscription, and how many stored documents to try it on."""

    draft: Draft = Field(description="The subscription.")
    area: dict[str, Any] | None = Field(default=None, description="Its area, as GeoJSON.")
    documents: int = Field(default=1000, ge=1, le=100_000, description="How many of the newest documents.")


class DayState(Model):
    """A day of a back-test."""

    day: date = Field(description="The day, in UTC.")
    tried: Number = Field(description="Documents of this day.")
    matched: Number = Field(description="How many of these matched.")


class UnreadableValueState(Model):
    """One value that the query could not read."""

    value: str = Field(description="Its first 80 characters.")
    path: str = Field(description="The node that it is the value of, or that it was computed at.")
    document: Number = Field(description="The number of its document.")
    advice: str | None = Field(description="What to write so that the value is read, if that is known.")


class UnreadableState(Model):
    """The values that the query could not read at nodes of one name, for one reason."""

    name: str = Field(description="The name of the nodes.", examples=["@value"])
    problem: str = Field(description="What is wrong with each value.", examples=["is not a number"])
    values: Number = Field(description="How many values there are.")
    documents: Number = Field(description="How many documents have any.")
    examples: list[UnreadableValueState] = Field(description="Up to five different values.")


class BlockState(Model):
    """What one block of a join matches by itself."""

    block: Number = Field(description="Its number, from 1.")
    path: str = Field(description="The block without its stream and variables.")
    stream: str | None = Field(description="The stream that it reads; null for all.")
    tried: Number = Field(description="How many documents of that stream it was evaluated on.")
    matched: Number = Field(description="How many of these have all of its nodes.")


class BacktestState(Model):
    """What an unregistered subscription would have matched."""

    tried: Number = Field(description="How many documents it was evaluated on.")
    matched: Number = Field(description="How many matched.")
    documents: list[DocumentState] = Field(description="The newest 100 of these.")
    per_day: list[DayState] = Field(description="The counts per day.")
    cut_short: str | None = Field(default=None, description="The setting whose limit ended the backtest early, if any.")
    undecided: Number = Field(default=0, description="Documents on which the query could not be evaluated, if any.")
    undecided_reason: str | None = Field(default=None, description="The error on the newest of these.")
    unreadable: list[UnreadableState] = Field(default=[], description="Values that the query could not read, if any.")
    unsearched: Number = Field(
        default=0, description="Documents in which the search for unreadable values reached its limit, if any."
    )
    notifications: Number | None = Field(default=None, description="For a join, how many it would have made.")
    open_deadlines: Number | None = Field(
        default=None, description="For a join over time, the deadlines that are open at the largest timestamp."
    )
    blocks: list[BlockState] = Field(default=[], description="For a join, what each block matches by itself.")


class KeyFields(Model):
    """A key to be made."""

    name: str = Field(description="What it is for.", max_length=200)
    scopes: list[Literal["publish", "subscribe", "read", "admin"]] = Field(description="What it allows.", min_length=1)
    expires_at: datetime | None = Field(default=None, description="When it expires.")
    tenant: str | None = Field(default=None, description="The tenant that it belongs to; null: the operator.")


class KeyState(KeyFields):
    """A key as it is stored."""

    number: Number = Field(description="Its number.")
    made_at: datetime = Field(description="When it was created.")


class FeedFields(Model):
    """A feed to be opened."""

    subscription_id: str = Field(description="The subscription.")


class NewFeed(Model):
    """The address of a feed."""

    url: str = Field(description="The URL, with its API key. It is shown only once.")


class NewKey(Model):
    """A key that was just made."""

    key: str = Field(description="The API key. It is shown only once.")
