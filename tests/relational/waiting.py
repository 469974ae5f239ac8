"""Matchers that wait for documents."""

from __future__ import annotations

from collections import Counter
from datetime import timedelta

from sardonyx.store import Store

SOON = timedelta(microseconds=1)


def told(store: Store) -> Counter[tuple[str, str]]:
    """How often each pair of document and subscription was notified."""
    return Counter((news.document_id, news.subscription_id) for _, news in store.notifications(limit=1_000_000))


def make(store: Store) -> int:
    """Let PostgreSQL make the notifications that wait; returns how many."""
    with store.writing() as connection:
        return int(connection.exec_driver_sql("SELECT match_waiting()").scalar() or 0)
