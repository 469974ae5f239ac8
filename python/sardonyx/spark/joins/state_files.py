"""The files that keep the state of joins on the driver, below a stream's checkpoint.

    sardonyx-joins/state-N.bin            the state before batch N
    sardonyx-joins/batch-N.arrow          the witnesses of the documents of batch N, with the rest of its `LoggedBatch`
    sardonyx-joins/placements-HASH.bin    `Index.join_placements`, once for all batches that name the file

Each has a hash of its content: a damaged file is an error, and never leads to another answer.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from hashlib import blake2b
from typing import Any

import pyarrow as pa

from sardonyx.errors import JoinStateError
from sardonyx.joins.outage import InputOutage, frontier_us
from sardonyx.spark.joins.timing import Timing
from sardonyx.system.storage import Folder, Location, open_folder

__all__ = ["FOLDER", "METADATA", "NUMBERING", "WITNESSES", "LoggedBatch", "StateFiles", "oldest_batch"]

FOLDER = "sardonyx-joins"
KEPT_STATES = 2
"""A power cut may take back the last commits of Spark, which it does not force to the disk."""

WITNESSES = pa.schema(
    [
        ("document", pa.uint32()),
        ("document_id", pa.string()),
        ("stream", pa.string()),
        ("timestamp_us", pa.int64()),
        ("witnesses", pa.large_binary()),
        ("undated", pa.bool_()),
    ]
)
METADATA = b"sardonyx"
"""The key of the JSON in the schema of a batch."""
NUMBERING = 6
"""Says that the logged placements number the witnesses. A reader that would ignore them refuses this value."""

_HASH_BYTES = 16
_PLACEMENTS = re.compile(r"placements-[0-9a-f]{32}\.bin")
_OTHER_FILES = re.compile(r"state-[0-9]+\.bin|batch-[0-9]+\.arrow")


@dataclass(frozen=True, slots=True)
class LoggedBatch:
    """All that it takes to join a batch again."""

    content_hash: str
    """That of its generation."""
    placements: bytes
    """`Index.join_placements`. The ids in the witnesses depend only on these and on the generation."""
    settings: Mapping[str, Any]
    arrival_us: int | None
    """None if it is unknown, so that no timestamp is too far ahead."""
    witnesses: pa.Table
    timing: Timing
    outage: InputOutage | None = None

    @property
    def frontier_us(self) -> int | None:
        """The time before which no input has an unread document after the batch."""
        return frontier_us(self.timing.progress, self.settings["lateness_us"])


def oldest_batch(checkpoint: Location) -> int | None:
    """The first batch that joins may still need the pinned generation of; None if a stream has had no joins."""
    return min(StateFiles(open_folder(checkpoint, "checkpoint")).states(), default=None)


class StateFiles:
    """The files of one stream. Methods raise `JoinStateError` for a damaged file. Not thread-safe."""

    def __init__(self, checkpoint: Folder) -> None:
        self.folder = checkpoint / FOLDER
        self._last_placements: tuple[str, bytes] | None = None
        """The name and the content of the file that was used last."""
        self._placements_of: dict[int, str] = {}
        """By batch, so that cleaning need not read the batches again."""

    def sweep(self) -> None:
        """Delete the remains of interrupted writes."""
        self.folder.sweep(lambda name: _OTHER_FILES.fullmatch(name) or _PLACEMENTS.fullmatch(name))

    def states(self) -> list[int]:
        """The batches before which the state is saved, ascending."""
        return self.folder.numbers("state-", ".bin")

    def batches(self) -> list[int]:
        """The logged batches, ascending."""
        return self.folder.numbers("batch-", ".arrow")

    def read_state(self, batch_id: int) -> bytes | None:
        """The saved state before a batch. The core checks its hash."""
        return self.folder.read(f"state-{batch_id}.bin")

    def write_state(self, batch_id: int, saved: bytes) -> None:
        """Save the state before a batch, and delete the files that the kept states do not need."""
        self.folder.write(f"state-{batch_id}.bin", saved)
        first_kept = self.states()[-KEPT_STATES:][0]
        # States go last: a batch without a state before it is of no use, a state without batches is.
        for number in self.batches():
            if number < first_kept:
                self.folder.delete(f"batch-{number}.arrow")
                self._placements_of.pop(number, None)
        self._delete_unused_placements()
        for number in self.states():
            if number < first_kept:
                self.delete_state(number)

    def delete_state(self, batch_id: int) -> None:
        """Delete the state before a batch."""
        self.folder.delete(f"state-{batch_id}.bin")

    def read_batch(self, batch_id: int) -> LoggedBatch | None:
        """A logged batch; None if there is none."""
        if (found := self.read_table(batch_id)) is None:
            return None
        witnesses, about = found
        if about.get("numbering") != NUMBERING:
            reason = "another release has written it. If its process still runs, stop it and start this stream again"
            raise self.unusable(reason, f"batch-{batch_id}.arrow")
        self._placements_of[batch_id] = about["placements"]
        placements = self._read_placements(about["placements"])
        outage = None if about["outage"] is None else InputOutage(*about["outage"])
        timing = Timing.of_logged(about)
        return LoggedBatch(
            about["content_hash"], placements, about["settings"], about["arrival_us"], witnesses, timing, outage
        )

    def read_table(self, batch_id: int) -> tuple[pa.Table, dict[str, Any]] | None:
        """The witnesses and the JSON in the file of a batch; None if there is none."""
        name = f"batch-{batch_id}.arrow"
        if (content := self.folder.read(name)) is None:
            return None
        data = content[:-_HASH_BYTES]
        if _hash(data) != content[-_HASH_BYTES:]:
            raise self.unusable("the file is damaged: its hash does not match its content", name)
        table = pa.ipc.open_stream(data).read_all()
        return table, json.loads(table.schema.metadata[METADATA])

    def write_batch(self, batch_id: int, batch: LoggedBatch) -> None:
        """Log a batch, after its placements if no file has them yet."""
        about = {
            "content_hash": batch.content_hash,
            "numbering": NUMBERING,
            "placements": self._write_placements(batch.placements),
            "settings": batch.settings,
            "arrival_us": batch.arrival_us,
            **batch.timing.logged(),
            "outage": batch.outage,
        }
        schema = WITNESSES.with_metadata({METADATA: json.dumps(about).encode()})
        out = pa.BufferOutputStream()
        with pa.ipc.new_stream(out, schema, options=pa.ipc.IpcWriteOptions(compression="zstd")) as stream:
            stream.write_table(batch.witnesses.cast(schema))
        data = out.getvalue().to_pybytes()
        self.folder.write(f"batch-{batch_id}.arrow", data + _hash(data))
        self._placements_of[batch_id] = about["placements"]

    def unusable(self, reason: str, name: str | None = None) -> JoinStateError:
        """The error for a fault of the folder, or of one file."""
        return JoinStateError(
            f"{self.folder if name is None else self.folder / name}: {reason}. Restore a copy of {self.folder}, or "
            "remove the folder and set allow_state_loss for one run: then joins start from empty state"
        )

    def _read_placements(self, name: str) -> bytes:
        if self._last_placements is None or self._last_placements[0] != name:
            content = self.folder.read(name)
            if content is None or _placements_name(content) != name:
                raise self.unusable("the file is missing or damaged", name)
            self._last_placements = name, content
        return self._last_placements[1]

    def _write_placements(self, content: bytes) -> str:
        if self._last_placements is None or self._last_placements[1] != content:
            self._last_placements = _placements_name(content), content
        name = self._last_placements[0]
        if name not in self.folder.names():
            self.folder.write(name, content)
        return name

    def _delete_unused_placements(self) -> None:
        names = set(filter(_PLACEMENTS.fullmatch, self.folder.names()))
        if len(names) < 2:
            return
        for number in set(self.batches()) - self._placements_of.keys():
            try:
                self.read_batch(number)
            except JoinStateError:  # it is reported if a replay needs it
                return
        for name in sorted(names - set(self._placements_of.values())):
            self.folder.delete(name)


def _hash(data: bytes) -> bytes:
    return blake2b(data, digest_size=_HASH_BYTES).digest()


def _placements_name(content: bytes) -> str:
    return f"placements-{_hash(content).hex()}.bin"
