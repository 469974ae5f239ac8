"""`RebuiltState`: the state that a replay has made for some joins, beside the state of the engine that has these joins.

The core cannot add old documents to a running state, whose watermark has passed them. Replaying all joins instead would
take from the others what retention has deleted. So a replay has its own engine, which then gets the same documents and
reports as the main engine, and answers for its joins. The main engine has run those joins since their edit. It takes
over once its own documents cover their windows. Until then, the service merges similar states by a further replay.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from operator import attrgetter
from typing import Any, NamedTuple, Protocol

lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.errors import IndexFormatError
from sardonyx.joins.outline import outline_of
from sardonyx.joins.output import JoinOutput
from sardonyx.subscriptions import tabular

__all__ = [
    "FOREVER_US",
    "Key",
    "RebuiltState",
    "Settled",
    "add_publishers",
    "as_table",
    "combined",
    "copy_joins",
    "filtered",
    "main_part",
    "pack",
    "reach_us",
    "unpack",
]

type Key = tuple[str | None, ...]
"""The key of a total, as in `Notification.key`."""
FOREVER_US = 2**62
_MAGIC = b"SDXPARTS"
"""Begins a saved state that has rebuilt states. A line of JSON follows, and then the core's saved states."""


class _Engine(Protocol):
    """The members of `JoinEngine` that this module uses."""

    index: _core.Index

    @property
    def clock_us(self) -> int | None: ...
    @property
    def watermark_us(self) -> int | None: ...
    def stream_sets(self) -> Sequence[Any]: ...
    def save(self) -> bytes: ...
    def restore(self, saved: bytes) -> tuple[list[str], list[str]]: ...


class Settled(NamedTuple):
    """The results of a rebuilt join that notify nobody, and those that missing documents make uncertain."""

    until_us: int
    """The results of the replayed documents up to this time notify nobody."""
    requests: Collection[str] | None = None
    """For an absence, the ids of the replayed requests that notify nobody. A late request can be due at any time."""
    uncertain_until_us: int = -FOREVER_US
    """Earlier absences may have had a partner that is not stored."""
    past_keys: Collection[Key] | None = None
    """For a new or edited total, the keys that the replayed documents have taken past the limit. `until_us` applies
    only to these keys, since a new document may have an earlier timestamp."""


@dataclass(slots=True)
class RebuiltState[E: _Engine]:
    """An engine with the rebuilt joins, and with the joins that publish their input streams."""

    engine: E
    joins: Mapping[str, Settled]
    """The joins for which this state answers. The mapping is replaced whole, since other threads read it."""
    reach_us: int
    """The longest time from a document to a result that depends on it."""
    replayed_us: int
    """The largest timestamp of the replay."""
    until_us: int = FOREVER_US
    """The main engine answers after this time, which the first document after the replay decides."""
    ended_us: int = -FOREVER_US
    """When the replay ended, by the runner's clock. Earlier deadlines could not fire on time."""
    answered_us: int = FOREVER_US
    """The time of the latest result that was notified, or else of the replay's start. FOREVER_US if it is unknown."""

    def follow(self, index: _core.Index) -> None:
        """Give up the joins that the main engine's index has changed or removed, and adopt its publishers."""
        own = self.engine.index
        self.joins = {name: settled for name, settled in self.joins.items() if self.answers_for(index, name)}
        needed = add_publishers(index, own, self.joins)
        own.unregister([name for name in own.ids().to_pylist() if name not in needed])

    def answers_for(self, index: _core.Index, name: str) -> bool:
        """Whether it has rebuilt a join as that is in the main engine's index."""
        if name not in self.joins:
            return False
        rebuilt = self.engine.index  # a meaning is much slower to get than a text
        return rebuilt.get(name) == index.get(name) or rebuilt.join_meaning(name) == index.join_meaning(name)

    def is_needed(self) -> bool:
        """Whether it has results to come. Call it after each batch of documents."""
        engine = self.engine
        if self.until_us == FOREVER_US and (clock_us := engine.clock_us) is not None and clock_us > self.replayed_us:
            self.until_us = min(clock_us + self.reach_us, FOREVER_US)
        if (engine.watermark_us or -FOREVER_US) <= self.until_us:
            return True
        times_us = (time_us for each in engine.stream_sets() for time_us in (each.watermark_us, each.next_deadline_us))
        return any(time_us is not None and time_us <= self.until_us for time_us in times_us)

    def notifies(self, name: str, document_id: str, time_us: int, key: Key | None = None) -> bool:
        """Whether a result of one of its joins is news, given its last document, its time and its key."""
        if (settled := self.joins.get(name)) is None:  # another thread has just given up the join
            return False
        if settled.past_keys is not None and key is not None and key not in settled.past_keys:
            return True
        if settled.requests is None:
            return time_us > settled.until_us
        return document_id not in settled.requests or time_us > self.replayed_us + self.reach_us

    def own_part(self, output: JoinOutput, written: Container[str] = ()) -> JoinOutput:
        """What it answers for in an output of its engine, without the notifications whose ids are `written`."""
        if output.is_empty:
            return output
        columns = ["subscription_id", "notification_id", "document_ids", "timestamp_us", "kind", "uncertainty", "key"]
        is_kept, marks = [], []
        for name, notification_id, documents, time_us, kind, mark, key in zip(
            *output.notifications.select(columns).to_pydict().values(), strict=True
        ):
            is_own = name in self.joins and time_us <= self.until_us and notification_id not in written
            is_kept.append(is_own and self.notifies(name, documents[-1], time_us, tuple(key or ())))
            if is_kept[-1]:
                self.answered_us = max(self.answered_us, time_us)
            is_uncertain = is_own and kind == "absence" and time_us < self.joins[name].uncertain_until_us
            marks.append(mark or ("before_start" if is_uncertain else None))
        table, errors = output.notifications, output.errors
        table = table.set_column(
            table.schema.get_field_index("uncertainty"), "uncertainty", pa.array(marks, pa.string())
        )
        has_error = pc.or_(self._is_about(errors), pc.equal(errors["kind"], "state_limit"))
        return filtered(output._replace(notifications=table), pa.array(is_kept, pa.bool_()), has_error)

    def other_part(self, output: JoinOutput) -> JoinOutput:
        """An output of the main engine, without the results that this state has taken over. Call `own_part` first."""
        if output.is_empty:
            return output
        table = output.notifications
        is_about = self._is_about(table)
        is_own = pc.and_(is_about, pc.less_equal(table["timestamp_us"], self.until_us))
        if self.until_us < FOREVER_US and (latest_us := pc.max(table["timestamp_us"].filter(is_about)).as_py()):
            self.answered_us = max(self.answered_us, latest_us if latest_us > self.until_us else -FOREVER_US)
        return filtered(output, pc.invert(is_own), pc.invert(self._is_about(output.errors)))

    def _is_about(self, table: pa.RecordBatch) -> pa.Array:
        return pc.is_in(table["subscription_id"], pa.array(list(self.joins), pa.string()))


def filtered(output: JoinOutput, is_notified: pa.Array, has_error: pa.Array) -> JoinOutput:
    """An output with some of its notifications and their derived documents, and with some of its errors."""
    notifications, derived = output.notifications.filter(is_notified), output.derived
    derived = derived.filter(pc.is_in(derived["document_id"], notifications["notification_id"]))
    return output._replace(notifications=notifications, derived=derived, errors=output.errors.filter(has_error))


def combined(outputs: Sequence[JoinOutput]) -> JoinOutput:
    """The first output with the rows and warnings of the others, in the order of their documents."""
    derived, budgets = list[pa.RecordBatch](), 0
    for table in filter(len, (output.derived for output in outputs)):
        numbers = pc.add(table["budget"], pa.scalar(budgets, pa.uint32()))
        derived.append(table.set_column(table.schema.get_field_index("budget"), table.field("budget"), numbers))
        budgets = pc.max(numbers).as_py() + 1
    return outputs[0]._replace(
        notifications=_by_document([output.notifications for output in outputs]),
        derived=_by_document([outputs[0].derived[:0], *derived] if derived else [outputs[0].derived]),
        errors=_by_document([output.errors for output in outputs]),
        warnings=list(dict.fromkeys(warning for output in outputs for warning in output.warnings)),
    )


def _by_document(tables: Sequence[pa.RecordBatch]) -> pa.RecordBatch:
    if len(filled := list(filter(len, tables))) < 2:
        return (filled or tables)[0]
    return pa.Table.from_batches(filled).combine_chunks().sort_by("document").to_batches()[0]


def as_table(index: _core.Index, name: str) -> pa.Table | None:
    """A join of an index as a table of one subscription; None if the index lacks it."""
    if (join := index.get(name)) is None:
        return None
    row = join | {"subscription_id": name, "namespaces": json.dumps(join["namespaces"] or {})}
    return pa.Table.from_pylist([row], tabular.SCHEMA)


def copy_joins(index: _core.Index, names: Iterable[str], target: _core.Index, *, keep_state: bool = True) -> None:
    """Register some joins of an index in another one."""
    if tables := [table for name in names if (table := as_table(index, name)) is not None]:
        target.register(pa.concat_tables(tables).combine_chunks(), stored=True, keep_state=keep_state)


def reach_us(index: _core.Index, name: str) -> int:
    """How far apart the documents of one result of a join can be; `FOREVER_US` for `INF`, and 0 for any other id."""
    if (extent := index.join_extent(name)) is None or (outline := outline_of(index, name)) is None:
        return 0
    spans_us = ((upper_us or 0) - min(lower_us or 0, 0) for lower_us, upper_us in outline.windows_us)
    return FOREVER_US if extent[1] is None else max(extent[1], sum(spans_us))


def add_publishers(index: _core.Index, target: _core.Index, names: Collection[str]) -> set[str]:
    """Copy the joins of `index` whose results reach some joins of `target`. Returns the ids of both."""
    found, readers, publishers = set(names), list(names), dict[str | None, list[str]]()
    # An outline is slow to get, and is needed for only one join of those that read the same streams.
    by_streams = {tuple(extent[0]): name for name in names if (extent := index.join_extent(name)) is not None}
    if any((index.join_outline(name) or {}).get("reads_derived") for name in by_streams.values()):
        ids = index.ids()
        for name in ids[len(ids) - index.joins :].to_pylist():  # the joins are last
            publishers.setdefault(index.published_stream(name), []).append(name)
    while publishers and readers:
        streams, _ = target.join_extent(readers.pop()) or ((), None)
        for name in {name for stream in streams for name in publishers.get(stream, ())} - found:
            copy_joins(index, [name], target)
            found.add(name)
            readers.append(name)
    return found


def pack[E: _Engine](main: bytes, states: Sequence[RebuiltState[E]]) -> bytes:
    """The saved state of a main engine together with its rebuilt states."""
    saved = [state.engine.save() for state in states]
    fields = attrgetter("joins", "reach_us", "replayed_us", "until_us", "ended_us", "answered_us")
    head = [(len(content), *fields(state)) for state, content in zip(states, saved, strict=True)]
    return b"".join([_MAGIC, json.dumps(head, default=sorted).encode(), b"\n", *saved, main]) if states else main


def main_part(saved: bytes) -> bytes:
    """The state of the main engine in the result of `pack`. Raises `IndexFormatError`."""
    if saved[: len(_MAGIC)] != _MAGIC:
        return saved
    start = saved.find(b"\n") + 1
    try:
        return saved[start + sum(size for size, *_ in json.loads(saved[len(_MAGIC) : start])) :]
    except (ValueError, TypeError) as error:
        raise IndexFormatError(f"the saved state of joins is damaged: {error}") from error


def unpack[E: _Engine](
    saved: bytes, index: _core.Index, new_engine: Callable[[], E]
) -> tuple[bytes, list[RebuiltState[E]]]:
    """The inverse of `pack`, for the joins of `index` that have not changed. Raises `IndexFormatError`."""
    if saved[: len(_MAGIC)] != _MAGIC:
        return saved, []
    states, start = [], saved.find(b"\n") + 1
    try:
        head: list[Any] = json.loads(saved[len(_MAGIC) : start])
        for size, joins, *times_us in head:
            engine = new_engine()
            copy_joins(index, filter(index.join_meaning, joins), engine.index)
            add_publishers(index, engine.index, joins)
            changed, missing = engine.restore(saved[start : (start := start + size)])
            settled = {
                name: _from_json(Settled(*fields))
                for name, fields in joins.items()
                if name not in changed and name not in missing
            }
            states.append(RebuiltState(engine, settled, *times_us))
    except (ValueError, TypeError, LookupError) as error:
        raise IndexFormatError(f"the saved state of joins is damaged: {error}") from error
    return saved[start:], states


def _from_json(settled: Settled) -> Settled:
    """Turn the lists of JSON into sets."""
    requests = None if settled.requests is None else frozenset(settled.requests)
    past_keys = None if settled.past_keys is None else frozenset(map(tuple, settled.past_keys))
    return settled._replace(requests=requests, past_keys=past_keys)
