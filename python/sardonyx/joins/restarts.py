"""Warnings for joins that are changed or restored in part, and so forget the documents that they have seen."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.joins.engine import JoinEngine
from sardonyx.setting_values import JoinValues
from sardonyx.subscriptions.cautions import caution
from sardonyx.system.arrays import scalar_of

__all__ = ["changed_joins", "dropped_state_warnings", "join_ids", "meanings", "restart_warnings", "saved_join_count"]

_RESTARTED = (
    "it replaces a join of the same id and starts with an empty state, so the documents published before no longer join"
)


def join_ids(table: pa.Table) -> list[str]:
    """The ids of the joins in a table of subscriptions."""
    if "language" not in table.column_names:
        return []
    ids = table.column("id" if "id" in table.column_names else "subscription_id")
    is_join = pc.equal(table.column("language").cast(pa.string()), scalar_of("xscl", pa.string()))
    return list(ids.filter(is_join).drop_null().to_pylist())


def meanings(index: _core.Index, ids: Iterable[str]) -> dict[str, bytes]:
    """For each of the ids that is a join, a hash that layout, comments and unused prefixes do not change."""
    return {name: meaning for name in ids if (meaning := index.join_meaning(name)) is not None}


def restart_warnings(index: _core.Index, before: Mapping[str, bytes]) -> list[str]:
    """One warning for all changed joins, which have lost their state, or none. `before` has their former `meanings`."""
    changed = [name for name, meaning in before.items() if index.join_meaning(name) != meaning]
    return [caution(min(changed), _RESTARTED, others=len(changed) - 1)] if changed else []


def changed_joins(before: _core.Index, after: _core.Index) -> list[str]:
    """The joins that both indexes have, but with different meanings."""
    former, later = (JoinEngine(index, JoinValues().for_core(), cost_limit=1) for index in (before, after))
    return later.restore(former.save())[0]


def saved_join_count(engine: JoinEngine, saved: bytes) -> int:
    """The number of joins in a state that the engine can read."""
    _, missing = engine.new_engine().restore(saved, checks_time_zones=False)
    return len(missing)


def dropped_state_warnings(changed: Collection[str], missing: Collection[str]) -> list[str]:
    """The warnings for saved joins whose state was not restored."""
    reasons = {
        "have changed since, and start with an empty state": changed,
        "are not registered, and lose their state (register joins before you restore it)": missing,
    }
    return [f"saved joins that {why}: {len(ids):,}, such as {min(ids)!r}" for why, ids in reasons.items() if ids]
