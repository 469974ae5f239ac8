"""The file of a broker's join state: a whole state, and a frame with the changes of each later save.

This module decides when a save appends. The format is in `rust/join/src/engine/saved/file.rs`. If the program saves
offsets too, the state begins with `_WITH_OFFSETS`, at least one frame follows it, and each frame holds two lengths, the
offsets as JSON, and the changes.
"""

from __future__ import annotations

import logging
import os
import struct
import threading
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple
lazy import json

from sardonyx import _core
from sardonyx.errors import IndexFormatError
from sardonyx.joins.engine import JoinEngine, replayed
from sardonyx.system import durable

__all__ = ["LastSave", "StateWriter", "last_save"]

_WITH_OFFSETS = b"SDXOFFS1"
_LENGTHS = struct.Struct("<QQ")
_WAITING_BYTES = 32 * 2**20
"""The most memory for the changes between two saves. After more, the state is written whole."""
_SMALL_BYTES = 256 * 2**10
"""Frames may take as many bytes as the state, or this many."""
_REPLAY_WORK = 10**8
"""The `join_work` that a restore may have to repeat, which takes about a second."""
_REPLAY_WORK_PER_BYTE = 10
"""The further `join_work` that a restore may repeat for each byte of the state."""


class LastSave(NamedTuple):
    """The last complete save in a file."""

    state: bytes
    """The argument of `JoinEngine.restore`."""
    offsets: dict[str, int] | None


class _Written(NamedTuple):
    """A file as the last save has left it."""

    path: Path
    status: tuple[int, ...]
    file_head: bytes
    last_frame: bytes
    """The head of the last frame, or of the file if it has none."""
    last_frame_at: int
    size: int
    most_bytes: int
    most_work: int
    offsets_json: bytes | None


class StateWriter:
    """Saves the state of one engine. It appends to the file that it wrote last, if that is unchanged. Thread-safe."""

    def __init__(self, engine: JoinEngine) -> None:
        self._engine = engine
        self._lock = threading.Lock()
        self._written: _Written | None = None

    def save(self, path: Path, offsets: Mapping[str, int] | None = None) -> None:
        """Bring a file up to date, which only its owner may read. Raises `OSError` and `TypeError`."""
        offsets_json = None if offsets is None else _as_json(offsets)
        with self._lock:
            written = self._written
            self._written = None  # whatever fails below, the file lacks changes that the engine has handed over
            if written is not None and written.path == path and (written.offsets_json is None) == (offsets is None):
                with suppress(OSError):  # the file is gone, or its storage cannot append
                    self._written = self._appended(written, offsets_json)
            if self._written is None:
                self._written = self._replaced(path, offsets_json)

    def _appended(self, written: _Written, offsets_json: bytes | None) -> _Written | None:
        """Returns None if the file must be replaced."""
        changes = self._engine.take_changes()
        if changes is None:
            return None
        if offsets_json is not None and (changes or offsets_json != written.offsets_json):
            changes = _with_offsets(changes, offsets_json)
        if self._work() > written.most_work or written.size + len(changes) > written.most_bytes:
            return None
        with written.path.open("r+b", buffering=0) as file:
            if not _is_unchanged(file, written):
                return None
            if not changes:
                return written
            head = _core.state_frame_head(written.file_head, written.last_frame, changes)
            _append(file, written.size, head + changes)
        return written._replace(
            status=_status(written.path),
            last_frame=head,
            last_frame_at=written.size,
            size=written.size + len(head) + len(changes),
            offsets_json=offsets_json,
        )

    def _replaced(self, path: Path, offsets_json: bytes | None) -> _Written | None:
        work = self._work()
        state = self._engine.save(log_bytes=min(_WAITING_BYTES, self._engine.settings["state_bytes"]))
        if offsets_json is not None:
            state = _WITH_OFFSETS + state
        head = _core.state_file_head(state)
        parts = [head, state]
        if offsets_json is not None:
            frame = _with_offsets(b"", offsets_json)
            parts += (_core.state_frame_head(head, head, frame), frame)
        durable.delete_leftovers(path.parent, lambda name: name == path.name)
        with durable.replacing(path, mode=0o600) as temporary, temporary.open("wb") as file:
            file.writelines(parts)
        size = sum(map(len, parts))
        most_bytes = size + max(size, _SMALL_BYTES)
        most_work = work + _REPLAY_WORK + _REPLAY_WORK_PER_BYTE * size
        if self._engine.rebuilt:  # the log covers only the main state
            return None
        last_head = parts[-2]
        last_head_at = sum(map(len, parts[:-2]))
        return _Written(path, _status(path), head, last_head, last_head_at, size, most_bytes, most_work, offsets_json)

    def _work(self) -> int:
        return self._engine.stats()["join_work"]


def _status(file: Path | int) -> tuple[int, ...]:
    """What changes if a file is written, replaced, moved or linked, or if this process has forked."""
    try:
        status = os.stat(file)
    except FileNotFoundError:  # another program has taken it already
        return ()
    place = (os.getpid(), status.st_dev, status.st_ino, status.st_nlink, status.st_mode)
    return (*place, status.st_size, status.st_mtime_ns, status.st_ctime_ns)


def _is_unchanged(file: BinaryIO, written: _Written) -> bool:
    """The times of files are coarse, so the content counts too. The last frame depends on all before it."""
    if _status(file.fileno()) != written.status or file.seek(0, os.SEEK_END) != written.size:
        return False
    file.seek(written.last_frame_at)
    return file.read(len(written.last_frame)) == written.last_frame


def _append(file: BinaryIO, end: int, frame: bytes) -> None:
    """Add a frame and force it to the disk, or else try to leave the file as it was."""
    try:
        file.seek(end)
        rest = memoryview(frame)
        while rest:
            rest = rest[file.write(rest) :]
        os.fsync(file.fileno())
    except BaseException:
        with suppress(OSError):
            file.truncate(end)
        raise


def _as_json(offsets: Mapping[str, int]) -> bytes:
    """JSON would turn other keys into strings, under which the program would not find its offsets again."""
    for name, offset in offsets.items():
        if not isinstance(name, str) or not isinstance(offset, int):
            raise TypeError(f"offsets has {name!r}: {offset!r}; it must map strings to integers, as in {{'a/0': 17}}")
    return json.dumps(dict(offsets)).encode()


def _with_offsets(changes: bytes, offsets_json: bytes) -> bytes:
    return _LENGTHS.pack(len(offsets_json), len(changes)) + offsets_json + changes


def _split_offsets(frames: bytes) -> tuple[bytes, dict[str, int]]:
    """The changes of all frames that `_with_offsets` made, and the offsets of the last frame."""
    if not frames:
        raise IndexFormatError("the saved state of joins is damaged or cut off: its offsets are missing")
    changes = []
    end = 0
    while end < len(frames):
        offsets_length, changes_length = _LENGTHS.unpack_from(frames, end)
        offsets_at = end + _LENGTHS.size
        changes_at = offsets_at + offsets_length
        end = changes_at + changes_length
        changes.append(frames[changes_at:end])
    return b"".join(changes), json.loads(frames[offsets_at:changes_at])


def last_save(content: bytes) -> LastSave:
    """Read the content of a file. Raises `IndexFormatError`."""
    state, log, has_remains = _core.read_state_file(content)
    if has_remains:
        logging.getLogger("sardonyx").info("the last save of the join state is incomplete; the one before is restored")
    offsets = None
    if state.startswith(_WITH_OFFSETS):
        state = state.removeprefix(_WITH_OFFSETS)
        log, offsets = _split_offsets(log)
    return LastSave(replayed(state, log) if log else state, offsets)
