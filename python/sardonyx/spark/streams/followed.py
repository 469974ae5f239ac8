"""Following subscriptions while a stream runs: what changed between two micro-batches takes effect with the next.

In a directory of published generations, the publisher moves the pointer. Any other source is polled before each batch
and, if it has changed, indexed and published into a directory of the stream's own.
"""

from __future__ import annotations

import os
from dataclasses import asdict
from typing import Any

from sardonyx import _core
from sardonyx.errors import IndexFormatError, SardonyxError, SettingsError
from sardonyx.generations import Generation, current, is_published, publish_generation
from sardonyx.model import DeadLetter
from sardonyx.settings import BrokerSettings, Limits
from sardonyx.spark.column.population import Population, local_dtd
from sardonyx.spark.subscriptions import Source, open_source
from sardonyx.subscriptions.tabular import Defaults
from sardonyx.system.storage import Folder, Location, open_folder

__all__ = ["FollowedSubscriptions"]


class FollowedSubscriptions:
    """Keeps the current generation of `directory` up to date with a source. Not thread-safe."""

    def __init__(
        self,
        path: Any,
        own_directory: Location,
        limits: Limits,
        dtd: str | os.PathLike[str] | None = None,
        defaults: Defaults | None = None,
        spark: Any = None,
    ) -> None:
        """`path` is what `open_source` takes. Its indexes go to `own_directory`, unless it has published generations.

        Raises what `open_source` raises, and `SettingsError` for a `dtd` beside published generations.
        """
        source = self._source = open_source(path, spark)
        self._settings = BrokerSettings(limits=limits, dtd=local_dtd(dtd, spark))
        self._defaults = defaults
        self._taken: tuple[object, Population] | None = None
        """The source's version that was last published."""
        self.owned = isinstance(source, Source)
        """Whether `directory` is the stream's own, and so its to clean."""
        if dtd is not None and not self.owned:
            raise SettingsError(f"dtd: {source} holds published generations, which keep their own")
        self.directory = source if isinstance(source, Folder) else open_folder(own_directory, "checkpoint", spark)
        """Where the generations are, for `generations.pin`."""

    def refresh(self) -> tuple[Population, str | None]:
        """Take up a change, if there is one; returns what is current, and why a change could not be taken up.

        Subscriptions that cannot be read as a whole (half written, deleted, unreachable) leave the former generation
        in force. Raises the error where there is none yet.
        """
        if isinstance(self._source, Folder):
            return self._current(), None
        try:
            version = self._source.poll()
            if self._taken is None or version != self._taken[0]:
                self._taken = None  # a failure may come after the pointer has moved
                self._taken = self._take(self._source, version)
            return self._taken[1], None
        except (SardonyxError, OSError) as error:
            if not is_published(self.directory):
                raise
            return self._current(), f"subscriptions unchanged, for {self._source.name} cannot be read: {error}"

    def population(self, generation: Generation) -> Population:
        """A generation of `directory`, with what it had to refuse, published by this run or an earlier one."""
        found = (self.directory.read_json(_report(generation)) if self.owned else None) or {}
        refused = tuple(DeadLetter(**letter) for letter in found.get("refused", ()))
        return Population(generation, refused, tuple(found.get("warnings", ())))

    def _current(self) -> Population:
        return self.population(current(self.directory))

    def _take(self, source: Source, version: object) -> tuple[object, Population]:
        digest = source.digest(self._settings, self._defaults)
        if digest is not None and self._is_current(digest):
            return version, self._current()
        built = source.build(self._settings, self._defaults)
        generation = publish_generation(built.broker, self.directory, source_digest=digest)
        report = {"refused": [asdict(letter) for letter in built.refused], "warnings": built.warnings}
        self.directory.write_json(_report(generation), report)
        return built.version, Population(generation, built.refused, built.warnings)

    def _is_current(self, digest: str) -> bool:
        """Whether the current generation has this digest, its report, and a format that this version reads."""
        if not is_published(self.directory) or (generation := current(self.directory)).source_digest != digest:
            return False
        try:
            _core.Index.load(generation.path, verify=False)
        except IndexFormatError:
            return False
        return _report(generation) in self.directory.names()


def _report(generation: Generation) -> str:
    return f"refused-{generation.number}.json"
