"""The results of transformations and of joins with `SELECT`, whose queries choose all that a recipient may see."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Sequence
from dataclasses import replace

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.contents import select_among
from sardonyx.store.interests import IS_PAYMENT_RULE
from sardonyx.store.records import StoredNotification

__all__ = ["StreamTest", "chosen_among", "hidden_id", "without_document"]

StreamTest = Callable[[str | None], bool]

_DEFAULT_RESULT = "<result"
_CONSTRUCTOR = re.compile(r"\bSELECT\s*[<(]", re.IGNORECASE)
"""A comment after `SELECT` counts as a constructor too, which can only deliver less."""
_subscription = tables.subscription.c
_JOINS = sa.select(_subscription.subscription_id, _subscription.query).where(
    (_subscription.language == "xscl") | IS_PAYMENT_RULE,
    _subscription.subscription_id.in_(sa.bindparam("keys", expanding=True)),
)


def chosen_among(connection: sa.Connection, notifications: Sequence[StoredNotification]) -> set[int]:
    """The numbers of the notifications that have a result, except the default result of a join or payment rule."""
    results = [each for each in notifications if each.result is not None]
    may_be_default = [each for each in results if (each.result or "").startswith(_DEFAULT_RESULT)]
    joins = select_among(connection, _JOINS, {each.subscription_id for each in may_be_default})
    without_select = {name for name, query in joins if not _CONSTRUCTOR.search(query)}
    default = {each.number for each in may_be_default if each.subscription_id in without_select}
    return {each.number for each in results} - default


def hidden_id(document_id: str) -> str:
    """The hash that stands for an id which its document states."""
    return hashlib.blake2b(document_id.encode("utf-8", "surrogatepass"), digest_size=16).hexdigest()


def without_document(notification: StoredNotification, has_stated_ids: StreamTest) -> StoredNotification:
    """A notification without its document's content and number, and without the summary, which quotes a join's keys.

    In a stream that `has_stated_ids`, the id is a part of the document too, such as an account number or a link.
    """
    details = notification.details and replace(notification.details, summary=None, document=None)
    document_id = notification.document_id
    if has_stated_ids(notification.stream):
        document_id = hidden_id(document_id)
    return replace(notification, document=None, document_id=document_id, payload=None, details=details)
