"""The checkpoint folder of a site on Spark.

Spark's own checkpoint outranks `startingOffsets`, and knows neither topic ids nor what workers have routed. So every
start is a new streaming query with a checkpoint of its own, in `sardonyx-query-N`. `sardonyx-site.json` says where that
query began. Batch numbers continue across queries, since the join state is kept by batch.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.routing.kafka import SiteSettings
from sardonyx.spark.sinks.kafka import checkpoint_id
from sardonyx.spark.sources.logs import SparkLogs
from sardonyx.system.storage import Folder, Location, open_folder

__all__ = ["SiteCheckpoint"]

_STATE = "sardonyx-site.json"
_WRITTEN = ("here", "wanted", "population", "sardonyx-joins")
"""The subfolders in which a site writes and deletes indexes and join state."""


class SiteCheckpoint:
    """Where the last query of a site stopped. Not thread-safe."""

    def __init__(self, home: Location, settings: SiteSettings) -> None:
        """Raises `SettingsError` if the folder is that of another site. Writes nothing."""
        home = open_folder(home, "the checkpoint of a site")
        self._home, self._site = home, settings.site
        self._state = home.read_json(_STATE)
        owner = self._site if self._state is None else self._state["site"]
        if owner != self._site:
            raise SettingsError(f"{home} is the checkpoint of the site {owner}: give {self._site} its own folder")

    def check_not_foreign(self) -> None:
        """Raise `SettingsError` if the folder is no site's, and yet a stream has used it."""
        if self._state is not None:
            return
        if SparkLogs(self._home).last_planned() >= 0 or not set(self._home.names()).isdisjoint(_WRITTEN):
            raise SettingsError(
                f"{self._home} holds the files of another stream: give the site {self._site} its own folder"
            )

    def position(self, committed: Mapping[str, int]) -> tuple[int, dict[str, dict[int, int]]]:
        """The number of the next batch, and the offsets before it by source, as far as they are known.

        `committed` is `Progress.batches`: Spark may have died before recording a batch that Kafka has committed.
        """
        last_in_kafka = committed.get(checkpoint_id(self._home), -1)
        if self._state is None:
            return last_in_kafka + 1, {}
        first = self._state["first_batch"]
        last = max(self._logs().last_committed(), last_in_kafka - first)
        if last < 0:
            found = dict(self._state["sources"])
        else:
            sources = zip(self._state["sources"], self._offsets(last), strict=False)
            found = {name: offsets for (name, _), source in sources for offsets in source.values()}
        offsets = {name: {int(number): offset for number, offset in its.items()} for name, its in found.items()}
        return first + last + 1, offsets

    def ends(self, number: int) -> list[dict[int, int]]:
        """Where a batch of the current query ends in each source, and batch -1 where that query began."""
        assert self._state is not None, "it has begun"
        found = [offsets for _, offsets in self._state["sources"]]
        if number >= 0:
            logged = zip(found, self._offsets(number), strict=False)
            found = [next(iter(source.values()), start) for start, source in logged]
        return [{int(partition): offset for partition, offset in offsets.items()} for offsets in found]

    def begin(self, first_batch: int, starts: Mapping[str, Mapping[int, int]]) -> Folder:
        """Record a new query with the starting offsets of its sources, and return the folder for Spark."""
        former = None if self._state is None else self._folder()
        self.detach(first_batch, starts)
        if former is not None:
            with suppress(OSError):
                former.delete_tree()
        return self._folder()

    def detach(self, first_batch: int, starts: Mapping[str, Mapping[int, int]]) -> None:
        """Make this the `position`, whatever the current query still commits. The caller deletes its folder."""
        number = 1 if self._state is None else self._state["query"] + 1
        while f"sardonyx-query-{number}" in self._home.plain_names():
            number += 1
        self._state = {"site": self._site, "query": number, "first_batch": first_batch, "sources": [*starts.items()]}
        self._home.write_json(_STATE, self._state)

    def _folder(self) -> Folder:
        assert self._state is not None, "it has begun"
        return self._home / f"sardonyx-query-{self._state['query']}"

    def _logs(self) -> SparkLogs:
        return SparkLogs(self._folder())

    def _offsets(self, batch: int) -> list[dict[str, Any]]:
        """The end of a batch in Spark's offset log: `{topic: offsets}` for each topic, and then that of the ticks."""
        return [json.loads(end) if end and end.startswith("{") else {} for end in self._logs().source_ends(batch)]
