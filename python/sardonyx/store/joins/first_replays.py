"""Decides which joins of a registration start from the stored documents. Call it before their rows are written."""

from __future__ import annotations

from collections.abc import Callable, Collection

import pyarrow as pa
import pyarrow.compute as pc
import sqlalchemy as sa

from sardonyx import _core
from sardonyx.joins.outline import outline_of
from sardonyx.store import tables
from sardonyx.store.joins import join_rebuilds
from sardonyx.subscriptions import tabular
from sardonyx.subscriptions.tabular import FIELDS

__all__ = ["choose"]


def choose(
    connection: sa.Connection,
    table: pa.Table,
    edited_ids: Collection[str],
    judge: Callable[[], _core.Index],
    replay: bool | None,
) -> list[str]:
    """The ids of the staged joins that get earlier documents. `replay` is `RegistrationPolicy.replays_new_joins`.

    These joins are new, or start again without a state, or are among `edited_ids` and did not look back before.
    """
    joins = table.filter(pc.equal(table["language"], "xscl")).select(FIELDS)
    if not joins.num_rows or replay is False or not (replay or _has_documents(connection)):
        return []
    ids = joins["subscription_id"].to_pylist()
    continuing = {row["subscription_id"]: row for row in join_rebuilds.continuing(connection, ids)}
    new = [name for name in ids if name not in continuing]
    edited = sorted(continuing.keys() & edited_ids)
    if edited:
        former = pa.Table.from_pylist([continuing[name] for name in edited], tabular.SCHEMA)
        edited = sorted(_looking_back(joins, edited, judge) - _looking_back(former, edited, judge))
    return [*(new if replay else sorted(_looking_back(joins, new, judge))), *edited]


def _has_documents(connection: sa.Connection) -> bool:
    return bool(connection.scalar(sa.select(sa.exists().select_from(tables.document))))


def _looking_back(joins: pa.Table, ids: list[str], judge: Callable[[], _core.Index]) -> set[str]:
    if not ids:
        return set()
    index = judge()
    index.register(joins.filter(pc.is_in(joins["subscription_id"], pa.array(ids))), stored=True)
    return {name for name in ids if (outline := outline_of(index, name)) is not None and outline.looks_back}
