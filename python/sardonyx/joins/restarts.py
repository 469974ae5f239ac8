"""Warnings for joins that are registered again or restored in part, and so forget the documents that they have seen."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.subscriptions.cautions import caution

__all__ = ["RESTARTED", "dropped_state_warnings", "join_rows", "restart_warnings", "restarted"]

RESTARTED = (
    "it replaces a join of the same id and starts with an empty state, so the documents published before no longer "
    "join; do not register an unchanged join again"
)


def join_rows(table: pa.Table) -> list[dict[str, Any]]:
    """The `subscription_id` and `language` of each join in a table of subscriptions."""
    if "language" not in table.column_names:
        return []
    ids = table.column("id" if "id" in table.column_names else "subscription_id")
    joins = ids.filter(pc.equal(table.column("language").cast(pa.string()), "xscl")).drop_null()
    return [{"subscription_id": name, "language": "xscl"} for name in joins.to_pylist()]


def restarted(index: _core.Index, rows: Iterable[Mapping[str, Any]]) -> list[str]:
    """The ids of those joins among some new subscriptions that would replace a join of the index."""
    ids = (row["subscription_id"] for row in rows if row["language"] == "xscl")
    return [name for name in ids if (known := index.get(name)) is not None and known["language"] == "xscl"]


def restart_warnings(ids: Collection[str]) -> list[str]:
    """One warning for all joins that were replaced, or none."""
    return [caution(min(ids), RESTARTED, others=len(ids) - 1)] if ids else []


def dropped_state_warnings(changed: Collection[str], missing: Collection[str]) -> list[str]:
    """The warnings for saved joins whose state was not restored."""
    reasons = {
        "have changed since, and start with an empty state": changed,
        "are not registered, and lose their state (register joins before you restore it)": missing,
    }
    return [f"saved joins that {why}: {len(ids):,}, such as {min(ids)!r}" for why, ids in reasons.items() if ids]
