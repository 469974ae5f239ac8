"""Who gets the notices about conditions, such as a failing source."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from sardonyx.model import Document, Subscription
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["CONDITION_ID", "without_bystanders"]

CONDITION_ID = "condition-"
"""Begins the id of such a notice."""


def without_bystanders(
    find: Callable[[str], Subscription | None], document: Document, matched: Sequence[str]
) -> Sequence[str]:
    """Only subscriptions that name the stream get such a notice: a subscriber of `/*` expects published documents."""
    if not document.document_id.startswith(CONDITION_ID) or document.stream != prefix_in(document.stream) + NOTICES:
        return matched
    return [name for name in matched if (known := find(name)) is None or known.stream is not None]
