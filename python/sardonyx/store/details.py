"""What the log keeps of a notification that was made because time passed."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Literal

from pydantic import TypeAdapter

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.model import DeadLetter, Notification, join_fields

__all__ = ["Details", "Outage", "OutageCause", "Unpaid", "UnpaidReason", "digest_of_key", "plain_details"]

OutageCause = Literal[
    "down", "failing", "paused", "backlog", "bypassed", "refused", "rebuilt", "lost", "overtaken", "unpublished"
]
UnpaidReason = Literal["no_payment", "partly_paid", "returned", "shared_transfer", "unreadable_amount"]


@dataclass(frozen=True, slots=True)
class Outage:
    """A time in which documents may not have reached the service."""

    cause: OutageCause
    """`down` if the service itself was stopped, too busy or unable to write. A source is `failing` or `paused`,
    or has a `backlog`.

    An absence also names when a document `bypassed` the service or was `refused`, when a source has `lost` documents,
    when its state was `rebuilt`, when its reply may have `overtaken` its request, and since when a derived stream is
    `unpublished`."""
    since: datetime
    """The last time at which all was known to be well."""
    until: datetime | None = None
    """The first such time afterwards; None while the outage lasts."""
    source: str | None = None
    """The name of the source. Tenants are not told."""
    stream: str | None = None
    """The stream of the source; None if it may concern every stream."""

    def __str__(self) -> str:
        """A sentence for people.

        >>> print(Outage("failing", datetime(2026, 5, 1, 9), stream="shop"))
        A source of the stream shop has been failing since 2026-05-01 09:00:00 UTC.
        """
        since = f"{self.since:%Y-%m-%d %H:%M:%S}"
        of_stream = f" of the stream {self.stream}" if self.stream else ""
        if self.cause == "bypassed":
            return f"Another program has stored documents{of_stream} after {since} UTC, which joins did not get."
        if self.cause == "refused":
            return f"A document{of_stream} could not be joined at {since} UTC, and became a dead letter."
        if self.cause == "rebuilt":
            return f"The state of the join was rebuilt at {since} UTC, without some of the earlier documents."
        if self.cause == "unpublished":
            return f"No join has published to the stream {self.stream} since {since} UTC."
        if self.cause == "overtaken":
            return f"A reply arrived shortly before its request, which has no timestamp and arrived at {since} UTC."
        who = ("A source" if self.source is None else f"The source {shown_url(self.source)}") + of_stream
        state: str = self.cause
        if self.cause == "down":  # the service only knows that its time stood still, and not why
            who, state = "The service", "stopped, too busy or unable to write"
        if self.cause == "lost":
            until = f"{self.until or self.since:%Y-%m-%d %H:%M:%S}"
            return f"{who} may have lost documents between {since} and {until} UTC."
        if self.until is None:
            state = "has had unread documents" if self.cause == "backlog" else f"has been {state}"
            return f"{who} {state} since {since} UTC."
        state = "had unread documents" if self.cause == "backlog" else f"was {state}"
        return f"{who} {state} between {since} and {self.until:%Y-%m-%d %H:%M:%S} UTC."


@dataclass(frozen=True, slots=True)
class Unpaid:
    """The amount owed on an invoice that a rule for missing payments has reported."""

    owed: str | None
    """An exact decimal; None if the invoice's amount cannot be read."""
    currency: str
    reason: UnpaidReason
    message: str
    """The same, for people."""


@dataclass(frozen=True, slots=True)
class Details:
    """What happened, for an absence, a total, or a `NEXT` pair that has waited for the watermark."""

    kind: Literal["match", "absence", "total"]
    """As `Notification.kind`."""
    due: datetime | None = None
    """As `Notification.due`."""
    summary: str | None = None
    """One line for people."""
    window_seconds: float | None = None
    """The window; None for `INF`."""
    key: Mapping[str, str] | None = None
    """The key of a total with the default result, by variable."""
    total: str | None = None
    """Its total; of several aggregates, the first."""
    outages: tuple[Outage, ...] = ()
    """Why the awaited document of an absence may exist after all, or which sources time has passed without."""
    document: int | None = None
    """The number of the notification's document, which retention may delete before the notification."""
    stream: str | None = None
    """The stream of that document, as it is stored."""
    uncertainty: str | None = None
    """As `Notification.uncertainty`."""
    is_reordered: bool = False
    """Whether this is an ordinary match whose document was joined before its partner. Readers get such a match as if
    the documents had come in order."""
    caveat: str | None = None
    """A plain sentence that people read in place of the uncertainty, if earlier payments were not seen."""
    unpaid: Unpaid | None = None
    key_digest: str | None = None
    """For a total, `digest_of_key`. It identifies the key also if `key` is missing or shortened."""

    @property
    def is_uncertain(self) -> bool:
        """Whether the notification may be false."""
        return bool(self.outages or self.uncertainty)

    def json(self) -> str:
        """The text that the column `notification.details` holds."""
        return _DETAILS.dump_json(self, exclude_defaults=True).decode()

    @staticmethod
    def of(text: str) -> Details:
        """The inverse of `json`."""
        return _DETAILS.validate_json(text)


_DETAILS = TypeAdapter(Details)


def digest_of_key(key: Sequence[str | None]) -> str:
    """A short hash of the `Notification.key` of a total."""
    return hashlib.blake2b(json.dumps(list(key)).encode(), digest_size=12).hexdigest()


def plain_details(
    found: Sequence[Notification], _new: Collection[str], _letters: list[DeadLetter], _earlier: Collection[str]
) -> Mapping[str, Details | None]:
    """By notification id, the details that absences, totals and uncertain notifications state themselves."""
    timed = (each for each in found if each.kind != "match" or each.uncertainty)
    return {each.notification_id: Details(**join_fields(each)) for each in timed}
