"""Published generations of an index, and which of them each micro-batch uses.

A directory holds immutable files `index-<generation>-<hash>.sdx` and a pointer `current`, replaced atomically. A stream
*pins* a generation for each batch, durably and before the batch runs; a batch that is replayed after a crash finds its
pin and gives the same answers, whatever has been published meanwhile. Publishing, pinning and cleaning take turns under
one lock of the directory, so that no file vanishes between its choice and its pin.

Each checkpoint registers in `users/`, with the files that it has pinned, for hosts that cannot see the checkpoint.
Other files in the directory are left alone. Directories and checkpoints are local or mounted: every function raises
`SettingsError` for a URI other than `file:`.
"""

from __future__ import annotations

import hashlib
import logging
import os
import re
import socket
import uuid
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.compat.members import OldGeneration
from sardonyx.errors import GenerationError
from sardonyx.system.durable import file_lock, fsync_path, read_json, write_json
from sardonyx.system.locations import local_path

__all__ = [
    "Generation",
    "clean",
    "current",
    "is_published",
    "pin",
    "pinned",
    "pinned_batches",
    "publish_generation",
    "unpin",
]

POINTER = "current"
PINS = "sardonyx-pins"
USERS = "users"

_INDEX = re.compile(r"index-([0-9]+)-[0-9a-f]{16}\.sdx")
_REGISTRATION = re.compile(r"[0-9a-f]{16}\.json")
_POINTER_KEYS = ("generation", "content_hash", "file", "subscriptions", "source_digest")
_LOG = logging.getLogger("sardonyx")


@dataclass(frozen=True, slots=True)
class Generation(OldGeneration):
    """One published index."""

    number: int
    """Counts up by publication within its directory; never below the generation of the index itself."""
    content_hash: str
    """What `Index.save` said of the file."""
    path: str
    """The file, absolute."""
    subscriptions: int
    """Live subscriptions in it."""
    source_digest: str | None = None
    """Digest of the subscriptions file that it was built from, where it was built from one."""
    joins: int = 0
    """How many of its subscriptions are joins."""

    def _to_json(self) -> dict[str, Any]:
        return {
            "generation": self.number,
            "content_hash": self.content_hash,
            "file": Path(self.path).name,
            "subscriptions": self.subscriptions,
            "source_digest": self.source_digest,
            "joins": self.joins,
        }

    @classmethod
    def _from_json(cls, value: dict[str, Any], directory: Path) -> Generation:
        return cls(
            value["generation"],
            value["content_hash"],
            str(directory / value["file"]),
            value["subscriptions"],
            value["source_digest"],
            value.get("joins", 0),
        )


def publish_generation(
    index: Broker | _core.Index, directory: str | Path, *, source_digest: str | None = None
) -> Generation:
    """Save an index into the directory and make it the current generation.

    The pointer moves only when the file is whole and on the disk, so that a reader sees the former generation or this
    one. An index with the content of the current generation keeps that generation's number and file. Raises
    `GenerationError` if the directory has a `current` that is not such a pointer.
    """
    root = _root(directory)
    _read_current(root)  # refuse before writing anything
    root.mkdir(parents=True, exist_ok=True)
    aside = root / f".new-{uuid.uuid4().hex}.sdx"
    try:
        content_hash = index.save(str(aside))
        fsync_path(aside)
        with _turn(root):
            last = _read_current(root)
            if last is not None and last.content_hash == content_hash:
                # The former file may be of another version of Sardonyx.
                aside.replace(last.path)
                fsync_path(root)
                generation = replace(last, source_digest=source_digest)
            else:
                number = max(index.generation, 1 if last is None else last.number + 1)
                final = root / f"index-{number}-{content_hash[:16]}.sdx"
                aside.replace(final)
                fsync_path(root)
                generation = Generation(
                    number, content_hash, str(final), len(index), source_digest, index.stats()["joins"]
                )
            write_json(root / POINTER, generation._to_json())
            return generation
    finally:
        aside.unlink(missing_ok=True)


def is_published(directory: str | Path) -> bool:
    """Whether a directory holds published generations."""
    root = _root(directory)
    # Beside index files, an unreadable pointer is a damaged one, which `current` reports.
    return (root / POINTER).is_file() and bool(_read_own(root / POINTER, *_POINTER_KEYS) or _index_files(root))


def current(directory: str | Path) -> Generation:
    """The generation that the pointer names; raises `GenerationError` where nothing has been published."""
    generation = _read_current(_root(directory))
    if generation is None:
        raise GenerationError(f"{directory} holds no published index; publish_generation(index, directory) makes one")
    return generation


def pin(directory: str | Path, checkpoint: str | Path, batch_id: int) -> Generation:
    """The generation of a batch: what it was pinned to before, else the current one, pinned durably now.

    Raises `GenerationError` where nothing has been published, or the pinned file is gone.
    """
    root, home = _root(directory), _home(checkpoint)
    place = home / PINS / f"{batch_id}.json"
    with _turn(root):
        value = read_json(place)
        if value is None:
            chosen = current(root)
            _register(root, home, chosen)
            write_json(place, chosen._to_json())
        else:
            chosen = Generation._from_json(value, root)
    if not Path(chosen.path).exists():
        raise GenerationError(
            f"batch {batch_id} is pinned to {chosen.path}, which is gone: it would be replayed with other answers; "
            f"restore the file, or delete {place} to accept the current generation"
        )
    return chosen


def pinned(directory: str | Path, checkpoint: str | Path, batch_id: int) -> Generation | None:
    """What a batch was pinned to; None if it was not, or no longer is."""
    value = read_json(_home(checkpoint) / PINS / f"{batch_id}.json")
    return None if value is None else Generation._from_json(value, _root(directory))


def pinned_batches(checkpoint: str | Path) -> list[int]:
    """The batches that have a pin, in ascending order."""
    return sorted(batch_id for batch_id, _ in _pins(_home(checkpoint)))


def unpin(checkpoint: str | Path, before_batch: int) -> None:
    """Forget the pins of the batches before the given one, which cannot be replayed any more."""
    for batch_id, place in _pins(_home(checkpoint)):
        if batch_id < before_batch:
            place.unlink(missing_ok=True)


def clean(directory: str | Path, keep: int = 2) -> list[str]:
    """Delete index files that are neither among the newest `keep` nor current nor pinned; returns their names.

    The pins of a checkpoint that this host cannot see still count, unless it was on this host and has been deleted.
    To release those of a retired stream, delete its file in `users/`. Raises what `current` raises.
    """
    root = _root(directory)
    current(root)  # refuse before creating the lock file
    with _turn(root):
        wanted = {Path(current(root).path).name} | _pinned_files(root)
        files = _index_files(root)
        doomed = [(number, name) for number, name in files[: max(0, len(files) - keep)] if name not in wanted]
        for number, name in doomed:
            (root / name).unlink()
            if _read_own(refused := root / f"refused-{number}.json", "refused"):
                refused.unlink()
        return [name for _, name in doomed]


def _root(directory: str | Path) -> Path:
    return local_path(directory, "the directory of generations").resolve()


def _home(checkpoint: str | Path) -> Path:
    return local_path(checkpoint, "checkpoint").resolve()


def _turn(root: Path) -> Any:
    return file_lock(root / ".lock")


def _read_own(file: Path, *keys: str) -> dict[str, Any] | None:
    """A JSON object with these keys; `None` if the file is missing or holds anything else."""
    try:
        value = read_json(file)
    except (ValueError, IsADirectoryError, NotADirectoryError):
        return None
    return value if isinstance(value, dict) and all(key in value for key in keys) else None


def _read_current(root: Path) -> Generation | None:
    if not os.path.lexists(root / POINTER):
        return None
    value = _read_own(root / POINTER, *_POINTER_KEYS)
    if value is None:
        raise GenerationError(
            f"{root / POINTER} is not a pointer to a generation: use another directory, or, if it is a damaged "
            "pointer, delete it and publish again"
        )
    return Generation._from_json(value, root)


def _index_files(root: Path) -> list[tuple[int, str]]:
    return sorted((int(found[1]), found[0]) for found in map(_INDEX.fullmatch, os.listdir(root)) if found)


def _register(root: Path, checkpoint: Path, chosen: Generation) -> None:
    """Record a checkpoint and the files that it needs, before it pins `chosen`."""
    if os.path.lexists(root / USERS) and not (root / USERS).is_dir():
        raise GenerationError(f"{root / USERS} is a file, where streams register: publish to another directory")
    # Two hosts may have different checkpoints at the same path.
    identity = _identity(checkpoint)
    if identity is None:
        identity = uuid.uuid4().hex
        write_json(checkpoint / PINS / "identity", {"id": identity})
    place, name = _registration(root, f"{checkpoint}{identity}"), Path(chosen.path).name
    where = {"checkpoint": str(checkpoint), "id": identity, "volume": _volume(checkpoint)}
    known = _read_own(place, "files")
    if known is None or name not in known["files"] or known["volume"] != where["volume"]:
        write_json(place, {**where, "files": sorted({name, *_files_of(checkpoint)})})
        _registration(root, str(checkpoint)).unlink(missing_ok=True)  # as earlier releases named it


def _registration(root: Path, key: str) -> Path:
    return root / USERS / f"{hashlib.sha256(key.encode('utf-8', 'surrogatepass')).hexdigest()[:16]}.json"


def _identity(checkpoint: Path) -> str | None:
    return (_read_own(checkpoint / PINS / "identity", "id") or {}).get("id")


def _volume(path: Path) -> str:
    """The host and the file system that a path is on, or would be on."""
    existing = next(place for place in (path, *path.parents) if place.exists())
    return f"{socket.gethostname()}:{existing.stat().st_dev}"


def _pins(checkpoint: Path) -> list[tuple[int, Path]]:
    try:
        places = list((checkpoint / PINS).iterdir())  # `glob` would hide a `PermissionError`
    except (FileNotFoundError, NotADirectoryError):
        return []
    return [(int(place.stem), place) for place in places if place.suffix == ".json" and place.stem.isdigit()]


def _files_of(checkpoint: Path) -> set[str]:
    return {value["file"] for _, place in _pins(checkpoint) if (value := read_json(place)) is not None}


def _pinned_files(root: Path) -> set[str]:
    """The files that any checkpoint may need; removes the registrations of deleted checkpoints."""
    # A stream's own directory is inside its checkpoint, and moves with it.
    enclosing = _files_of(root.parent)
    names = set(enclosing)
    for place in list((root / USERS).iterdir()) if (root / USERS).is_dir() else ():
        user = _read_own(place, "checkpoint") if _REGISTRATION.fullmatch(place.name) else None
        if user is None:
            continue
        checkpoint = Path(user["checkpoint"])
        with suppress(PermissionError):
            if _identity(checkpoint) == user["id"] if "id" in user else (checkpoint / PINS).is_dir():
                names |= _files_of(checkpoint)
                continue
            if user.get("volume") == _volume(checkpoint):
                place.unlink()
                continue
        if "files" in user:
            names.update(user["files"])
        elif not enclosing:
            _LOG.warning(
                "keeping all generations: this host cannot see the pins of %s; if that stream is retired, delete %s",
                checkpoint,
                place,
            )
            names.update(name for _, name in _index_files(root))
    return names
