"""Subscriptions on their way into a store, which does not remember the text files that it has read."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.changes import ROWS
from sardonyx.store.db.database import Database
from sardonyx.store.documents import is_storable
from sardonyx.subscriptions.sources import LazyBatches, batches_of
from sardonyx.subscriptions.tabular import Defaults
from sardonyx.subscriptions.text_files import TextFiles

__all__ = ["read_batches"]


def read_batches(database: Database, subscriptions: Any, defaults: Defaults | None) -> LazyBatches:
    """As `batches_of`. Reading raises `SubscriptionFileError` for a text file that would replace stored queries."""
    text_files = TextFiles(partial(_queries, database))
    return LazyBatches(map(text_files.named, batches_of(subscriptions, defaults, ROWS)))


def _queries(database: Database, ids: Sequence[str]) -> dict[str, str]:
    known = tables.subscription.c
    rows = sa.select(known.subscription_id, known.query).where(known.subscription_id.in_(sa.bindparam("ids")))
    with database.reading() as connection:
        parts = (list(filter(is_storable, ids[start : start + 1000])) for start in range(0, len(ids), 1000))
        return {name: query for part in parts for name, query in connection.execute(rows, {"ids": part})}
