"""Following subscriptions while a stream runs: what changed between two micro-batches takes effect with the next.

A directory of published generations follows itself: whoever publishes moves its pointer. A subscriptions file or
folder, or a saved index, is looked at before each batch and, when it changed, built anew and published into a
directory of the stream's own.
"""

from __future__ import annotations

import hashlib
import os
from dataclasses import asdict
from pathlib import Path

from sardonyx import _core
from sardonyx.broker import Broker, load_index
from sardonyx.errors import IndexFormatError, SardonyxError, SettingsError
from sardonyx.generations import Generation, current, is_published, publish_generation
from sardonyx.inputs.element_graph import read_schema
from sardonyx.model import DeadLetter
from sardonyx.settings import BrokerSettings, Limits
from sardonyx.spark.column.population import Population, build_index, local_dtd
from sardonyx.spark.inputs.growing import wait_for_writer
from sardonyx.subscriptions import is_index
from sardonyx.subscriptions.sources import files_of
from sardonyx.subscriptions.tabular import Defaults
from sardonyx.system.locations import local_path
from sardonyx.system.storage import Location, open_folder

__all__ = ["FollowedSubscriptions"]

Stamp = tuple[tuple[str, int, int, int], ...]


class FollowedSubscriptions:
    """Keeps `directory` holding, as its current generation, what `path` says."""

    def __init__(
        self,
        path: str | Path,
        own_directory: Location,
        limits: Limits,
        dtd: str | os.PathLike[str] | None = None,
        defaults: Defaults | None = None,
    ) -> None:
        """Watch `path`; indexes built of it go to `own_directory`, unless it holds published generations itself.

        Raises `SettingsError` for a `dtd` beside published generations, which keep their own.
        """
        self._path = local_path(path, "subscriptions")
        self._settings = BrokerSettings(limits=limits, dtd=local_dtd(dtd))
        self._defaults = defaults
        self._stamp: Stamp | None = None
        self._population: Population | None = None
        self.owned = not is_published(self._path)
        """Whether `directory` is the stream's own, and so its to clean."""
        if dtd is not None and not self.owned:
            raise SettingsError(f"dtd: {self._path} holds published generations, which keep their own")
        self.directory = open_folder(own_directory if self.owned else self._path, "subscriptions")
        """Where the generations are, for `generations.pin`."""

    def refresh(self) -> tuple[Population, str | None]:
        """Take up a change, if there is one; returns what is current, and why a change could not be taken up.

        Subscriptions that cannot be read as a whole (half written, deleted, unreachable) leave the former generation
        in force. Raises the error where there is none yet.
        """
        if not self.owned:
            return Population(current(self.directory)), None
        try:
            stamp = self._look()
            if self._population is None or stamp != self._stamp:
                self._population = self._build(self._digest())
                self._stamp = stamp
            return self._population, None
        except (SardonyxError, OSError) as error:
            if self._population is None:
                if not is_published(self.directory):
                    raise
                self._population = self._restore()
            return self._population, f"subscriptions unchanged, for {self._path} cannot be read: {error}"

    def _files(self) -> list[Path]:
        return files_of(self._path)[0]

    def _look(self) -> Stamp:
        found = []
        for file in self._files():
            status = wait_for_writer(str(file))
            found.append((str(file), status.st_ino, status.st_size, status.st_mtime_ns))
        return tuple(found)

    def _digest(self) -> str:
        digest = hashlib.sha256(repr(self._settings.limits).encode())
        if self._defaults is not None:
            digest.update(repr(self._defaults).encode())
        if self._settings.dtd is not None:
            digest.update(repr(read_schema(self._settings.dtd)).encode())
        for file in self._files():
            digest.update(os.fsencode(file.relative_to(self._path.parent)) + b"\0")
            with open(file, "rb") as content:
                digest.update(hashlib.file_digest(content, "sha256").digest())
        return digest.hexdigest()

    def _build(self, digest: str) -> Population:
        if is_published(self.directory) and current(self.directory).source_digest == digest and self._can_open():
            return self._restore()
        index: Broker | _core.Index
        refused: tuple[DeadLetter, ...] = ()
        left_out: tuple[str, ...] = ()
        if is_index(self._path):
            index = load_index(self._path, self._settings)
        else:
            index, refused, left_out = build_index(
                self._path, self._settings.limits, self._settings.dtd, self._defaults
            )
        if self._digest() != digest:
            raise SardonyxError("it changed while it was read; it will be looked at again", kind="subscription_file")
        generation = publish_generation(index, self.directory, source_digest=digest)
        told = {"refused": [asdict(letter) for letter in refused], "warnings": left_out}
        self.directory.write_json(self._refused_file(generation.number), told)
        return Population(generation, refused, left_out)

    def population(self, generation: Generation) -> Population:
        """A generation of `directory`, with what it had to refuse, published by this run or an earlier one."""
        found = (self.directory.read_json(self._refused_file(generation.number)) if self.owned else None) or {}
        refused = tuple(DeadLetter(**letter) for letter in found.get("refused", ()))
        return Population(generation, refused, tuple(found.get("warnings", ())))

    def _restore(self) -> Population:
        return self.population(current(self.directory))

    def _can_open(self) -> bool:
        """Whether this version of Sardonyx reads the current index; one of another version is built anew."""
        try:
            _core.Index.load(current(self.directory).path, verify=False)
        except IndexFormatError:
            return False
        return True

    def _refused_file(self, number: int) -> str:
        return f"refused-{number}.json"
