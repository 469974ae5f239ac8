"""Subscriptions on their way into a store, which does not remember the text files that it has read."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.changes import ROWS
from sardonyx.store.db.database import Database
from sardonyx.store.documents import is_storable
from sardonyx.store.subscriptions import KEPT, OMITTED, OPTIONS
from sardonyx.subscriptions.sources import LazyBatches, batches_of, read
from sardonyx.subscriptions.tabular import LACKING, Defaults, SubscriptionBatch
from sardonyx.subscriptions.text_files import TextFiles

__all__ = ["read_batches"]

_DELIVERY_BITS = sum(KEPT[name] for name in OPTIONS.names if name != "delay_seconds")


def read_batches(
    database: Database, subscriptions: Any, defaults: Defaults | None, *, keeps_delivery: bool
) -> LazyBatches:
    """As `batches_of`. The rows of files keep the stored fields that they lack, and perhaps the delivery options.

    Reading raises `SubscriptionFileError` for a text file that would replace stored queries.
    """
    if isinstance(subscriptions, str | os.PathLike):
        with_omitted = partial(_with_omitted, _DELIVERY_BITS if keeps_delivery else 0)
        subscriptions = LazyBatches(map(with_omitted, read(subscriptions, defaults, for_store=True)))
    text_files = TextFiles(partial(_queries, database))
    return LazyBatches(map(text_files.named, batches_of(subscriptions, defaults, ROWS)))


def _with_omitted(option_bits: int, batch: SubscriptionBatch) -> SubscriptionBatch:
    if not batch.table.num_rows:
        return batch
    omitted = pc.bit_wise_or(batch.table[LACKING.name].cast(OMITTED.type), pa.scalar(option_bits, OMITTED.type))
    return replace(batch, table=batch.table.append_column(OMITTED, omitted))


def _queries(database: Database, ids: Sequence[str]) -> dict[str, str]:
    known = tables.subscription.c
    rows = sa.select(known.subscription_id, known.query).where(known.subscription_id.in_(sa.bindparam("ids")))
    with database.reading() as connection:
        parts = (list(filter(is_storable, ids[start : start + 1000])) for start in range(0, len(ids), 1000))
        return {name: query for part in parts for name, query in connection.execute(rows, {"ids": part})}
