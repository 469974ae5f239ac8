"""Plain words for the kinds of dead letters and conditions, with what a user can do about each."""

from __future__ import annotations

from typing import NamedTuple

__all__ = ["CONDITION_REMEDIES", "SUSPENSION_REMEDY", "letter_kind"]


class LetterKind(NamedTuple):
    """A kind of dead letter in plain words."""

    title: str
    remedy: str


_CORRECT = "Correct each document and publish it again, or ask the sender for a new copy."
_RETRY = "and then retry them. Alerts on totals, pairs and missing replies cannot be retried."
_CHANGE = f"Change the alert so that it can read these documents, {_RETRY}"
_RAISE = "The operator can raise the limit that the message names."
_LETTERS = {
    "not_well_formed": ("Documents are not well formed XML", _CORRECT),
    "encoding": ("Documents have unreadable characters", _CORRECT),
    "doctype_forbidden": ("Documents have a DOCTYPE, which is not allowed", _CORRECT),
    "unread_entity": ("Documents refer to text in other files", _CORRECT),
    "timestamp": ("Documents have an unreadable date", _CORRECT),
    "invalid_field": ("Documents came with an unusable id, stream or date", _CORRECT),
    "limit": ("Documents are too large", _RAISE),
    "missing_payload": ("Messages came without a document", "Check what the sender publishes."),
    "missing_document_id": ("Documents came without an id", "Ask the sender to give each document an id."),
    "document_differs": ("Different documents came with the same id", "Publish each new version with a new id."),
    "source": (
        "Files or messages could not be read",
        "Remove the cause that the dead letter names, or ask the sender for a new copy.",
    ),
    "source_format": ("A source delivered an unexpected format", "Check the source's address and format."),
    "late_document": (
        "Documents came too late for totals and missing replies",
        "The operator can time their stream by arrival, or allow more lateness.",
    ),
    "future_timestamp": ("Documents are dated in the future", "Check the sender's clock and time zone."),
    "state_limit": ("Totals and missing replies have run out of memory", f"Shorten their windows. {_RAISE}"),
    "cost_limit": ("An alert needed too much work for some documents", f"Simplify the alert, {_RETRY}"),
    "cast": ("An alert could not read a number or date", _CHANGE),
    "dynamic_error": ("An alert failed on some documents", _CHANGE),
    "once_per": ("An alert could not recognise repeats", "Change the key by which the alert recognises repeats."),
    "area": ("The area of some documents could not be read", "Ask the sender to correct the coordinates."),
    "lookup_failed": ("An alert could not read its reference data", "Check the database, and then retry."),
    "quota": ("A quota was used up", _RAISE),
    "refused_by_endpoint": (
        "A recipient refused some messages",
        "Repair the receiver, and deliver again from its page.",
    ),
    "unreadable_row": ("Stored matches could not be read", "Check the programs that write to the database."),
}

CONDITION_REMEDIES = {
    "source-failing": "Check its address, and that it can be reached. Sardonyx keeps trying.",
    "source-stuck": "Check its server. If the source stays stuck, restart the service.",
    "source-loss": "Look for missing documents, and ask the sender to publish them again.",
    "source-repeat": "Readers may have got a match twice. Nothing needs to be repaired.",
    "subscription-incomplete": "Check the documents by hand. For an optional field, add the condition “has a value”.",
    "rules-unchecked": "Open the pages of important rules, which show the recent documents that they have left out.",
    "subscription-repeat": "Change the key by which the alert recognises repeats.",
    "subscription-warning": "Try the alert on this document, and change the alert if its answer is wrong.",
    "subscription-rebuilt": "Check the older documents by hand.",
    "endpoint-repeat": "If this happens often, check why the receiver responds slowly.",
    "deadlines-held": "Deadlines wait until it has caught up. Repair or remove the source.",
    "joins-waiting": "Repair the source that is behind, or check it more often.",
    "delivery-held": "Commit or end that transaction.",
    "service-interrupted": "If nobody stopped it, look for the cause in the system's log.",
}
"""The remedies for the kinds of conditions whose messages give no advice."""

SUSPENSION_REMEDY = "It matches nothing until you change it, or remove the cause and resume it."
"""The advice for a suspended subscription, in its notice and on the page Health."""


def letter_kind(kind: str) -> LetterKind:
    """The title and the remedy of any kind of dead letter."""
    other = f"Documents could not be processed ({kind.replace('_', ' ')})", f"Remove the cause, {_RETRY}"
    return LetterKind(*_LETTERS.get(kind, other))
