"""The state of one bucket of a stream: immutable segments in Spark's state store, cached as files on the executor.

The store maps names to bytes. `head` is JSON with the watermarks, how far deadlines have fired, the counters and the
list of segments. A segment is named by its checksum, and stored as compressed pieces `<checksum>/<number>`. Spark
commits all changes of a batch atomically.
"""

from __future__ import annotations

import json
import os
import shutil
import tempfile
import uuid
from collections import defaultdict
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Protocol, TypedDict

import pyarrow as pa

from sardonyx import _core
from sardonyx.errors import JoinStateError

__all__ = ["STATE_NAME", "BucketState", "byte_array", "scratch_directory"]

STATE_NAME = "sardonyx"
"""The name of the map in Spark's state store."""

FORMAT = 2
"""Of the head. A head without `watermarks`, as in a new bucket, has its `clock_us` for all streams."""
PIECE_BYTES = 2 * 1024 * 1024
"""Part of the format."""

MERGED = 4
LARGE_BYTES = 16 * 1024 * 1024
"""`MERGED` segments of similar size become one, until they are this large."""

SOON_BATCHES = 20
"""A segment of garbage is left to expire only if the watermark, at its present pace, passes it in so many batches."""

IDLE_S = 3600
"""The cache of a bucket that stopped running on an executor so long before the others is deleted."""

_COUNTERS = ("documents", "late_documents", "repetitions", "loaded_units")


class Store(Protocol):
    """The part of Spark's `MapState` that is used."""

    def containsKey(self, key: tuple[str]) -> bool: ...  # noqa: N802
    def getValue(self, key: tuple[str]) -> tuple[Any, ...] | None: ...  # noqa: N802
    def updateValue(self, key: tuple[str], value: tuple[bytes]) -> None: ...  # noqa: N802
    def removeKey(self, key: tuple[str]) -> None: ...  # noqa: N802


class _Entry(TypedDict):
    bytes: int
    units: int
    since_us: int
    """The lowest watermark when it was written."""
    until_us: int


def scratch_directory() -> Path:
    """A local directory of this executor, which Spark deletes with it."""
    return Path(os.environ.get("SPARK_LOCAL_DIRS", "").split(",")[0] or tempfile.gettempdir())


def byte_array(content: Any) -> pa.Array:
    """A buffer as the core takes it, without a copy."""
    return pa.Array.from_buffers(pa.uint8(), len(content), [None, pa.py_buffer(content)])


class BucketState:
    """One bucket during one micro-batch. Raises `JoinStateError` for damaged state."""

    def __init__(self, store: Store, cache: Path) -> None:
        """`cache` is this bucket's directory; its siblings are those of others."""
        self._store, self._cache = store, cache
        stored = store.getValue(("head",)) if store.containsKey(("head",)) else None  # Spark logs a miss
        empty: Any = {"format": FORMAT, "clock_us": None, "batches": 0, "segments": {}, **dict.fromkeys(_COUNTERS, 0)}
        self._head: dict[str, Any] = empty if stored is None else json.loads(stored[0])
        if self._head["format"] > FORMAT:
            raise JoinStateError("a newer release of Sardonyx wrote this join state: upgrade it on the executors")
        self._fired: dict[str, Any] | None = self._head.get("fired")
        """How far deadlines have fired, as `JoinBucket.finish` gave it; None while no join has deadlines."""
        self._entries: dict[str, _Entry] = dict(self._head["segments"])
        self._new: dict[str, pa.Buffer] = {}
        cache.mkdir(parents=True, exist_ok=True)
        self._last_run = cache.stat().st_mtime
        os.utime(cache)

    def segments(self) -> list[_core.JoinSegment]:
        """All segments, memory-mapped."""
        return [self._open(name) for name in self._entries]

    def time(self, plan: _core.JoinPlan, lateness_us: int) -> _core.JoinTime:
        """The watermarks after the last batch, how far deadlines have fired, and which records are still needed."""
        saved = self._head.get("watermarks")
        return plan.time(lateness_us, self._head["clock_us"], bytes.fromhex(saved) if saved else None, self._fired)

    def discard(self, plan: _core.JoinPlan, is_serial: bool, void: bytes, lateness_us: int) -> None:
        """Drop the units of duplicates that the last batch joined; `void` has their marks."""
        time = self.time(plan, lateness_us)
        for name in list(self._entries):
            if (segment := self._open(name)).has_any(void):
                since_us = self._entries.pop(name)["since_us"]
                self._add(plan.merge([segment], is_serial, time, void), since_us)

    def receive(self, plan: _core.JoinPlan, segments: Iterable[bytes], lateness_us: int) -> None:
        """Add segments that were carried over from other buckets."""
        for content in segments:
            self._add(pa.py_buffer(content), watermark := self.time(plan, lateness_us).needed_from_us)
            if self._fired is not None:  # their alarms have yet to ring, and no floor is theirs
                rung_us, epoch = min(self._fired["rung_us"], watermark), self._fired["epoch"] + 1
                self._fired = self._fired | {"rung_us": rung_us, "epoch": epoch}

    def commit(
        self, plan: _core.JoinPlan, is_serial: bool, summary: Mapping[str, Any], lateness_us: int
    ) -> dict[str, Any]:
        """Store what `JoinBucket.finish` gave, and compact; returns this bucket's part of `EachBatch.join_stats`."""
        former_us = self.time(plan, lateness_us).needed_from_us
        head, self._fired = self._head, summary["fired"]
        head.update(format=FORMAT, clock_us=summary["clock_us"], watermarks=summary["watermarks"].hex())
        time = self.time(plan, lateness_us)
        watermark = time.needed_from_us
        self._entries = {name: entry for name, entry in self._entries.items() if entry["until_us"] >= watermark}
        sparse = self._sparse(plan, is_serial, time, watermark - former_us)
        self._add(summary["segment"], watermark)
        while names := sparse or self._similar():
            merged, sparse = plan.merge([self._open(name) for name in names], is_serial, time, b""), []
            for name in names:
                del self._entries[name]
            self._add(merged, watermark)
        self._write()
        head.update({name: head[name] + summary[name] for name in _COUNTERS}, batches=head["batches"] + 1)
        head.update(fired=self._fired, segments=self._entries)
        self._store.updateValue(("head",), (json.dumps(head).encode(),))
        self._clean_cache()
        counts = {f"join_{name}": head[name] for name in _COUNTERS} | {
            "repetitions": summary["repetitions"],
            "join_state_units": sum(entry["units"] for entry in self._entries.values()),
            "join_state_bytes": sum(entry["bytes"] for entry in self._entries.values()),
            "join_state_segments": len(self._entries),
        }
        return {"watermark_us": time.watermark_us, "counts": counts}

    def _sparse(self, plan: _core.JoinPlan, is_serial: bool, time: _core.JoinTime, step_us: int) -> list[str]:
        """Segments that are mostly garbage and will not expire soon. Each batch samples two, in turn.

        Whole segments expire with the slowest stream, whose watermark this batch has moved by `step_us`.
        """
        names, watermark, sparse = list(self._entries), time.needed_from_us, []
        for turn in range(min(2, len(names))):
            name = names[(2 * self._head["batches"] + turn) % len(names)]
            entry = self._entries[name]
            lasts = entry["until_us"] - watermark > min(watermark - entry["since_us"], SOON_BATCHES * step_us)
            if lasts and plan.live_share(self._open(name), is_serial, time) < 0.5:
                sparse.append(name)
        return sparse

    def _similar(self) -> list[str]:
        tiers = defaultdict(list)
        for name, entry in self._entries.items():
            if entry["bytes"] < LARGE_BYTES:
                tiers[(entry["bytes"].bit_length() + 1) // 2].append(name)
        return next((names for names in tiers.values() if len(names) >= MERGED), [])

    def _add(self, content: pa.Buffer | None, watermark: int) -> None:
        if content is not None:
            segment = _core.JoinSegment(byte_array(content))
            self._new[name := segment.checksum()] = content
            self._entries[name] = _Entry(
                bytes=len(content), units=segment.units, since_us=watermark, until_us=segment.until_us
            )

    def _write(self) -> None:
        """Bring the store from the segments in the head to the current ones."""
        before = self._head["segments"]
        for name in before.keys() - self._entries.keys():
            for key, _, _ in _pieces(name, before[name]):
                self._store.removeKey(key)
        for name in self._entries.keys() - before.keys():
            for key, start, size in _pieces(name, self._entries[name]):
                self._store.updateValue(key, (pa.compress(self._new[name].slice(start, size), "lz4", asbytes=True),))
            self._cache_file(name, self._new[name])

    def _open(self, name: str) -> _core.JoinSegment:
        if name in self._new:
            return _core.JoinSegment(byte_array(self._new[name]))
        try:
            content = _mapped(self._cache / name)
        except FileNotFoundError:
            content = self._cache_file(name, self._fetch(name))
        return _core.JoinSegment(byte_array(content))

    def _fetch(self, name: str) -> bytearray:
        content, damaged = bytearray(), f"segment {name} in Spark's state store is damaged: restore the checkpoint"
        for key, _, size in _pieces(name, self._entries[name]):
            if (stored := self._store.getValue(key)) is None:
                raise JoinStateError(damaged)
            try:
                content += pa.decompress(stored[0], size, "lz4", asbytes=True)
            except OSError as error:
                raise JoinStateError(damaged) from error
        if _core.JoinSegment(byte_array(content)).checksum() != name:
            raise JoinStateError(damaged)
        return content

    def _cache_file(self, name: str, content: Any) -> pa.Buffer:
        # Another attempt of this task may delete files at any time.
        temporary = self._cache / uuid.uuid4().hex
        with suppress(FileNotFoundError):
            temporary.write_bytes(content)
            return _mapped(temporary.replace(self._cache / name))
        return pa.py_buffer(content)

    def _clean_cache(self) -> None:
        with suppress(FileNotFoundError):
            for name in set(os.listdir(self._cache)) - self._entries.keys():
                (self._cache / name).unlink()
            for other in self._cache.parent.iterdir():
                if other.stat().st_mtime < self._last_run - IDLE_S:
                    shutil.rmtree(other, ignore_errors=True)


def _mapped(path: Path) -> pa.Buffer:
    with pa.memory_map(str(path)) as file:
        return file.read_buffer()


def _pieces(name: str, entry: _Entry) -> list[tuple[tuple[str], int, int]]:
    """The key, offset and size of each piece of a segment."""
    starts = enumerate(range(0, entry["bytes"], PIECE_BYTES))
    return [((f"{name}/{number}",), start, min(PIECE_BYTES, entry["bytes"] - start)) for number, start in starts]
