"""Who gets the notices about conditions, such as a failing source."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from sardonyx.model import Document, Subscription
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["CONDITION_ID", "READER_NOTICE_ID", "without_bystanders"]

CONDITION_ID = "condition-"
"""Begins the id of such a notice."""
READER_NOTICE_ID = f"{CONDITION_ID}reader-"
"""Begins the id of a notice that only one named subscription gets, whatever other queries it matches."""


def without_bystanders(
    find: Callable[[str], Subscription | None], document: Document, matched: Sequence[str]
) -> Sequence[str]:
    """Only subscriptions that name the stream get such a notice: a subscriber of `/*` expects published documents."""
    if not document.document_id.startswith(CONDITION_ID) or document.stream != prefix_in(document.stream) + NOTICES:
        return matched
    if document.document_id.startswith(READER_NOTICE_ID):
        return []
    return [name for name in matched if (known := find(name)) is None or known.stream is not None]
