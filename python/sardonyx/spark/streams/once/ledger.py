"""The keys of `once_per` in a checkpoint, as the driver sees them.

`sardonyx-once/before-N.json` lists the runs that are in force before batch N and, unless a later file exists, before
the later batches. Each run is a folder of Parquet files in `runs/`, which never changes. It counts only once a list
names it, so Spark's writer need not be atomic.
"""

from __future__ import annotations

import logging
import uuid
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from sardonyx.errors import GenerationError
from sardonyx.generations import pinned, pinned_batches
from sardonyx.spark.joins.buckets.batches import RETAINED_BATCHES
from sardonyx.system.storage import Folder

__all__ = ["Ledger", "Run", "runs_to_merge"]

FOLDER = "sardonyx-once"
MERGED_RUNS = 8
"""So many runs are merged at least, since each merge is a job."""

_PREFIX = "before-"
_SUFFIX = ".json"
_LOG = logging.getLogger("sardonyx")


class Run(NamedTuple):
    """The keys of one batch, or of several that were merged."""

    name: str
    size: int
    """A measure of the work of reading it."""
    latest_ms: int
    """The time of its newest keys."""
    files: int = 0
    """How many Parquet files it was written with. Spark reads a folder that has lost a file without an error."""


def runs_to_merge(runs: Sequence[Run]) -> int:
    """How many of the last runs to merge. A run is rewritten once the later runs together have reached its size.

    So the number of runs, and the number of times that a key is rewritten, grow with the logarithm of the total size.

    >>> [runs_to_merge([Run("", size, 0) for size in (first, *[1] * 8)]) for first in (8, 9)]
    [9, 8]
    """
    later = sum(run.size for run in runs)
    for position, run in enumerate(runs[: max(0, len(runs) - MERGED_RUNS + 1)]):
        later -= run.size
        if run.size <= later:
            return len(runs) - position
    return 0


class Ledger:
    """The lists of runs of one stream. Not thread-safe."""

    def __init__(self, checkpoint: Folder, generations: Folder, *, allow_state_loss: bool) -> None:
        """`generations` has the files of rules, whose tags say which subscription a key belongs to."""
        self._checkpoint = checkpoint
        self._generations = generations
        self._allow_state_loss = allow_state_loss
        self._folder = checkpoint / FOLDER
        self._runs = self._folder / "runs"

    def is_unused(self) -> bool:
        """Whether no list names a run."""
        return not any(map(self._read, self._numbers()))

    def open(self, batch_id: int) -> None:
        """Check that the keys before a batch exist, or begin without keys. Raises `GenerationError` for a loss."""
        numbers = self._numbers()
        if numbers and numbers[0] <= batch_id:
            if (damaged := self._incomplete_folder(batch_id)) is None:
                return
            self._accept_loss(batch_id, damaged)
        elif numbers or any(self._earlier_rules(batch_id)):
            self._accept_loss(batch_id, self._folder)
        self._write(batch_id, [])

    def before(self, batch_id: int) -> list[Run]:
        """The runs that are in force before a batch, oldest first."""
        earlier = [number for number in self._numbers() if number <= batch_id]
        return self._read(earlier[-1]) if earlier else []

    def leave(self, batch_id: int, runs: Sequence[Run]) -> None:
        """Record the runs that are in force after a batch, in place of the runs of any earlier attempt."""
        numbers = self._numbers()
        for number in reversed(numbers):
            if number > batch_id + 1:  # Spark has gone back
                self._folder.delete(_name(number))
        if batch_id + 1 in numbers or list(runs) != self.before(batch_id):
            self._write(batch_id + 1, runs)

    def new_run(self, batch_id: int) -> str:
        """A name that no other attempt uses."""
        return f"{batch_id}-{uuid.uuid4().hex[:12]}"

    def written(self, run_name: str, size: int, latest_ms: int) -> Run:
        """The run that Spark has just written."""
        return Run(run_name, size, latest_ms, self._count_files(run_name))

    def uri(self, run_name: str) -> str:
        """Where Spark reads and writes a run."""
        return (self._runs / run_name).uri

    def clean(self, batch_id: int) -> None:
        """After a batch, delete the lists and the runs that no replay needs."""
        numbers = self._numbers()
        outdated = [number for number in numbers if number <= batch_id - RETAINED_BATCHES + 1][:-1]
        for number in outdated:
            self._folder.delete(_name(number))
        needed = {run.name for number in numbers[len(outdated) :] for run in self._read(number)}
        for name in set(self._runs.plain_names()) - needed:
            (self._runs / name).delete_tree()

    def _incomplete_folder(self, batch_id: int) -> Folder | None:
        """The folder that lacks keys before a batch, or the rules of these keys. New rules would get other tags."""
        if not (runs := self.before(batch_id)):
            return None
        if not {run.name for run in runs}.issubset(self._runs.plain_names()):
            return self._folder
        for run in runs:
            if self._count_files(run.name) < run.files:
                return self._runs / run.name
        rules = next(self._earlier_rules(batch_id), None)
        return None if rules is None or rules in self._generations.names() else self._generations

    def _count_files(self, run_name: str) -> int:
        return sum(name.endswith(".parquet") for name in (self._runs / run_name).plain_names())

    def _earlier_rules(self, batch_id: int) -> Iterator[str | None]:
        """The `Generation.once_per` of each pin before a batch, newest first."""
        home = self._checkpoint
        for number in reversed(pinned_batches(home)):
            if number < batch_id and (generation := pinned(home, home, number)) is not None:
                yield generation.once_per

    def _accept_loss(self, batch_id: int, folder: Folder) -> None:
        loss = f"the stream is at batch {batch_id}, but files for the keys of once_per in {folder} are missing"
        if not self._allow_state_loss:
            raise GenerationError(
                f"{loss}. Restore the checkpoint, or set allow_state_loss (--allow-state-loss) for one run: repeats "
                "of earlier documents then notify again"
            )
        _LOG.warning("%s; continuing, as allow_state_loss asks", loss)

    def _numbers(self) -> list[int]:
        return self._folder.numbers(_PREFIX, _SUFFIX)

    def _read(self, number: int) -> list[Run]:
        try:
            return [Run(*run) for run in (self._folder.read_json(_name(number)) or {})["runs"]]
        except (ValueError, KeyError, TypeError) as error:
            file = self._folder / _name(number)
            raise GenerationError(f"{file} is damaged: restore it from a copy of the checkpoint") from error

    def _write(self, number: int, runs: Sequence[Run]) -> None:
        self._folder.write_json(_name(number), {"runs": runs})


def _name(number: int) -> str:
    return f"{_PREFIX}{number}{_SUFFIX}"
