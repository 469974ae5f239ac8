"""The state of joins on the driver, and what it takes to have it again after any crash.

Layout, below a stream's checkpoint:

    sardonyx-joins/state-N.bin        the state before batch N
    sardonyx-joins/batch-N.arrow      what the documents of batch N have to join with, with the generation, the settings
                                      and when they arrived; or the time to which a batch without documents advanced

Both hold a hash of the rest: a damaged file is an error, and never leads to another answer.

A batch is written whole before it is joined, and a state only when the batches before it are done. So the state before
any batch that can still be replayed is the newest one on disk not after it, and the batches between; a replayed batch
is joined again as it was written, with the generation and settings of that time. Two states are kept, because a
power cut may take back the last commits of Spark, which it does not force to the disk.
"""

from __future__ import annotations

import json
import logging
import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import blake2b
from typing import Any

import pyarrow as pa

from sardonyx import _core
from sardonyx.errors import GenerationError, IndexFormatError, JoinStateError
from sardonyx.generations import Generation, pinned
from sardonyx.joins.restarts import dropped_state_warnings
from sardonyx.settings import JoinSettings, Limits
from sardonyx.system.storage import Folder, Location, open_folder

__all__ = ["DurableJoins", "JoinEngine", "oldest_batch", "witness_table"]

FOLDER = "sardonyx-joins"
KEPT_STATES = 2
SNAPSHOT_BATCHES = 10
"""Batches after which the state is written: after a crash at most so many are joined again."""

_LOG = logging.getLogger("sardonyx")
_WITNESSES = pa.schema(
    [
        ("document", pa.uint32()),
        ("document_id", pa.string()),
        ("stream", pa.string()),
        ("timestamp_us", pa.int64()),
        ("witnesses", pa.large_binary()),
    ]
)
_METADATA = b"sardonyx"
_HASH_BYTES = 16
_NUMBERING = 2
"""How a logged batch numbers pattern nodes. Releases up to 0.2.0 name none, and have a node for each threshold."""


def witness_table(rows: pa.Table) -> pa.Table:
    """Documents with their witnesses as the core takes them, numbered as they come."""
    columns: dict[str, Any] = {name: rows.column(name) for name in _WITNESSES.names[1:]}
    return pa.table({"document": pa.array(range(rows.num_rows), pa.uint32()), **columns}).cast(_WITNESSES)


def oldest_batch(checkpoint: Location) -> int | None:
    """The first batch that joins may still need the pinned generation of; None if a stream has had no joins."""
    return min((open_folder(checkpoint, "checkpoint") / FOLDER).numbers("state-", ".bin"), default=None)


class JoinEngine:
    """An index, and the state of its joins."""

    def __init__(self, generation: Generation, settings: Mapping[str, Any], limits: Limits) -> None:
        """An empty state; `settings` are those of `JoinSettings.for_core`. Raises what loading an index raises."""
        self.generation = generation
        self.settings = dict(settings)
        self._limits = limits
        self.index = _core.Index.load(
            generation.path, verify=False, cost_limit=limits.cost_limit, limits=limits.for_core()
        )
        if self.index.content_hash != generation.content_hash:
            raise GenerationError(f"{generation.path} holds a different index than generation {generation.number} did")
        self._state = _core.JoinState(cost_limit=limits.cost_limit, **settings)

    def join(self, witnesses: pa.Table, arrival_us: int | None, *, as_written: bool = False) -> dict[str, Any]:
        """What documents join with, all of them as one batch that arrived then; see `_core.JoinState.hear`."""
        said: dict[str, Any] = self._state.hear(self.index, witnesses, arrival_us=arrival_us, as_written=as_written)
        return said

    def advance(self, time_us: int, now_us: int) -> dict[str, Any]:
        """What is due before a time; see `_core.JoinState.advance`."""
        said: dict[str, Any] = self._state.advance(self.index, time_us, now_us)
        return said

    @property
    def times(self) -> tuple[int | None, int | None]:
        """The largest timestamp and the first deadline, in microseconds."""
        return self._state.clock_us, self._state.next_deadline_us

    def save(self) -> bytes:
        """The state, for another engine."""
        saved: bytes = self._state.save(self.index)
        return saved

    def restore(self, saved: bytes) -> None:
        """Go on with what `save` gave, with this generation or another; raises `IndexFormatError`."""
        changed, _ = self._state.restore(self.index, saved)
        for warning in dropped_state_warnings(changed, ()):
            _LOG.warning("%s", warning)

    def moved(self, generation: Generation, settings: Mapping[str, Any]) -> JoinEngine:
        """The same state with another generation or other settings; this engine if they are the same."""
        if (generation.content_hash, settings) == (self.generation.content_hash, self.settings):
            return self
        engine = JoinEngine(generation, settings, self._limits)
        engine.restore(self.save())
        return engine

    def stats(self) -> dict[str, int | None]:
        """The watermark (`watermark_us`, None before the first document) and sizes; see docs/internals/joins.md."""
        return {"watermark_us": self._state.watermark_us, **self._state.stats()}


@dataclass(frozen=True, slots=True)
class _Written:
    """A batch as it is on disk."""

    content_hash: str
    settings: dict[str, Any]
    arrival_us: int | None
    witnesses: pa.Table
    as_written: bool = False
    advance_us: int | None = None

    def run(self, engine: JoinEngine) -> dict[str, Any]:
        """Join the documents, or advance if there are none."""
        if self.advance_us is None or self.arrival_us is None:
            return engine.join(self.witnesses, self.arrival_us, as_written=self.as_written)
        return engine.advance(self.advance_us, self.arrival_us)


class DurableJoins:
    """The joins of one stream: a batch gives the same as often as Spark repeats it."""

    def __init__(self, directory: Location, checkpoint: Location, settings: JoinSettings, limits: Limits) -> None:
        """`directory` is where the generations are that batches are pinned to, `checkpoint` the stream's."""
        self._directory = open_folder(directory, "the directory of generations")
        self._checkpoint = open_folder(checkpoint, "checkpoint")
        self._folder = self._checkpoint / FOLDER
        self._settings = settings.for_core()
        self._limits = limits
        self._engine: JoinEngine | None = None
        self._next: int | None = None
        """The batch that `_engine` is ready for."""
        # A mistake in the settings is reported here, and not by a worker.
        _core.JoinState(cost_limit=limits.cost_limit, **self._settings)
        self._folder.sweep(re.compile(r"state-[0-9]+\.bin|batch-[0-9]+\.arrow").fullmatch)

    def join(
        self, batch_id: int, generation: Generation, arrival_us: int, rows: pa.Table, advance_us: int | None = None
    ) -> tuple[JoinEngine, pa.Table, dict[str, Any]]:
        """Join a batch, which is pinned to a generation; returns the engine, the witnesses and what it said.

        `rows` are the batch's documents with their witnesses. Where the batch has been joined before, what was written
        then is used again, provided that it is of the same documents: as if they arrived when they did first. That
        time is `arrival_us` in what it said. A batch without documents may fire what is due before `advance_us`.
        """
        engine = self._before(batch_id, generation)
        self._engine = None
        written = self._written(batch_id, generation, arrival_us, witness_table(rows), advance_us)
        engine = engine.moved(generation, written.settings)
        said = written.run(engine)
        self._engine, self._next = engine, batch_id + 1
        return engine, written.witnesses, said | {"arrival_us": written.arrival_us}

    def _before(self, batch_id: int, generation: Generation) -> JoinEngine:
        """The state before a batch; what is no longer needed is dropped, and what will be is written."""
        if self._engine is not None and self._next == batch_id:
            engine = self._engine
        elif self._numbers("state", "bin"):
            engine = self._rebuilt(batch_id, generation)
        else:
            engine = JoinEngine(generation, self._settings, self._limits)
        # Also after a restart: a scheduled job may never run two batches in one process.
        states = self._numbers("state", "bin")
        if not states or batch_id - states[-1] >= SNAPSHOT_BATCHES:
            self._write_state(batch_id, engine)
        return engine

    def _rebuilt(self, batch_id: int, generation: Generation) -> JoinEngine:
        start = max((number for number in self._numbers("state", "bin") if number <= batch_id), default=None)
        if start is None:
            raise JoinStateError(
                f"{self._folder} has no join state before batch {batch_id}; it is newer than "
                "Spark's own files in the checkpoint"
            )
        for number in self._numbers("state", "bin"):
            if number > batch_id:
                # Spark has gone back; what comes now need not be what came then.
                self._folder.delete(f"state-{number}.bin")
        engine: JoinEngine | None = None
        for number in range(start, batch_id):
            written = self._read(number)
            used = pinned(self._directory, self._checkpoint, number)
            if written is None or used is None or used.content_hash != written.content_hash:
                raise self._unusable(
                    self._folder,
                    f"cannot rebuild the join state before batch {batch_id}: batch {number} is missing, or its pin is",
                )
            engine = (
                self._restored(start, used, written.settings)
                if engine is None
                else engine.moved(used, written.settings)
            )
            written.run(engine)
        return self._restored(start, generation, self._settings) if engine is None else engine

    def _restored(self, number: int, generation: Generation, settings: Mapping[str, Any]) -> JoinEngine:
        engine = JoinEngine(generation, settings, self._limits)
        name = f"state-{number}.bin"
        try:
            engine.restore(self._folder.read(name) or b"")
        except IndexFormatError as error:
            raise self._unusable(self._folder / name, error.message) from error
        return engine

    def _write_state(self, batch_id: int, engine: JoinEngine) -> None:
        self._folder.write(f"state-{batch_id}.bin", engine.save())
        kept = sorted(self._numbers("state", "bin"))[-KEPT_STATES:]
        # States go last: a batch without a state before it is of no use, a state without batches is.
        for name, suffix in (("batch", "arrow"), ("state", "bin")):
            for number in self._numbers(name, suffix):
                if number < kept[0]:
                    self._folder.delete(f"{name}-{number}.{suffix}")

    def _written(
        self, batch_id: int, generation: Generation, arrival_us: int, witnesses: pa.Table, advance_us: int | None
    ) -> _Written:
        """The batch as it was written before, or as it is written now."""
        former = self._read(batch_id)
        if (
            former is not None
            and former.content_hash == generation.content_hash
            and _documents(former.witnesses) == _documents(witnesses)
        ):
            return former
        written = _Written(generation.content_hash, self._settings, arrival_us, witnesses, advance_us=advance_us)
        about = {
            "content_hash": generation.content_hash,
            "settings": self._settings,
            "arrival_us": arrival_us,
            "numbering": _NUMBERING,
            "advance_us": advance_us,
        }
        schema = _WITNESSES.with_metadata({_METADATA: json.dumps(about).encode()})
        out = pa.BufferOutputStream()
        with pa.ipc.new_stream(out, schema, options=pa.ipc.IpcWriteOptions(compression="zstd")) as stream:
            stream.write_table(witnesses.cast(schema))
        data = out.getvalue().to_pybytes()
        self._folder.write(f"batch-{batch_id}.arrow", data + _hash(data))
        return written

    def _read(self, batch_id: int) -> _Written | None:
        name = f"batch-{batch_id}.arrow"
        if (found := self._folder.read(name)) is None:
            return None
        if found.startswith(b"ARROW1"):
            try:
                return _read_unhashed(found)
            except (pa.ArrowException, OSError, ValueError, KeyError, TypeError) as error:
                raise self._unusable(self._folder / name, f"the file is damaged: {error}") from error
        data = found[:-_HASH_BYTES]
        if _hash(data) != found[-_HASH_BYTES:]:
            raise self._unusable(self._folder / name, "the file is damaged: its hash does not match its content")
        table = pa.ipc.open_stream(data).read_all()
        about = json.loads(table.schema.metadata[_METADATA])
        known = about["content_hash"], about["settings"], about["arrival_us"]
        return _Written(*known, table, "numbering" not in about, about.get("advance_us"))

    def _unusable(self, place: Folder, reason: str) -> JoinStateError:
        return JoinStateError(
            f"{place}: {reason}. Restore a copy of {self._folder}, or remove the folder and set allow_state_loss "
            "for one run: then joins start from empty state"
        )

    def _numbers(self, name: str, suffix: str) -> list[int]:
        return self._folder.numbers(f"{name}-", f".{suffix}")


def _read_unhashed(content: bytes) -> _Written:
    """A batch as release 3cc8c1a logged it: an Arrow file without arrival time, so no timestamp is too far ahead."""
    table = pa.ipc.open_file(content).read_all()
    about = json.loads(table.schema.metadata[_METADATA])
    # Its witnesses lack the list that now comes first; eight zero bytes encode an empty one.
    encoded = [bytes(8) + old if old else old for old in table["witnesses"].to_pylist()]
    table = table.drop_columns("witnesses").append_column("witnesses", pa.array(encoded, pa.large_binary()))
    return _Written(about["content_hash"], JoinSettings().for_core() | about["settings"], None, table, as_written=True)


def _hash(data: bytes) -> bytes:
    return blake2b(data, digest_size=_HASH_BYTES).digest()


def _documents(witnesses: pa.Table) -> Counter[tuple[str | None, str]]:
    return Counter(zip(witnesses["stream"].to_pylist(), witnesses["document_id"].to_pylist(), strict=True))
