"""What the service remembers of a source: what it has published of it, and how the last look at it went."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Any

from sardonyx.service.service import Service
from sardonyx.store import sources

__all__ = ["Memory"]

_QUIET = timedelta(minutes=1)
"""So often it is written down that nothing is new."""
_KEPT = timedelta(days=7)
"""So long it is remembered what is no longer in its source: a feed that is empty by mistake is soon as before."""
_MOST_GONE = 10_000
_GONE = " gone "
"""Stands in the store between the mark of such an item and the time since when it is gone, in seconds."""


class Memory:
    """One source in the store.

    `items` are the entries or files that were published, each with a mark of its content; also those that have lately
    gone from the source.
    """

    def __init__(self, service: Service, source_id: str, stream: str) -> None:
        self.source_id = source_id
        self.stream = stream
        self._service = service
        row, stored = sources.load(service.store, source_id, stream)
        marks = {item: mark.partition(_GONE) for item, mark in stored.items()}
        self.items: dict[str, str] = {item: mark for item, (mark, _, _) in marks.items()}
        self._gone: dict[str, int] = {item: int(since) for item, (_, _, since) in marks.items() if since}
        self.etag: str | None = row.etag
        self.last_modified: str | None = row.last_modified
        self.failures: int = row.failures
        self.due_at: datetime | None = row.due_at
        self.checked_at: datetime | None = row.checked_at
        self.repairs: str | None = row.repairs
        self._written: tuple[str | None, str | None] = (row.error, row.repairs)
        self._written_at: datetime | None = None

    @property
    def present(self) -> dict[str, str]:
        """The items that were in the source at the last look."""
        return {item: mark for item, mark in self.items.items() if item not in self._gone}

    def keep(
        self, items: Mapping[str, str], error: str | None, next_look: timedelta, *, is_partial: bool = False
    ) -> None:
        """Write down the items that are published now, all others being gone, and how it went.

        An error that `is_partial` concerns single items, and does not count as a failure of the source.
        """
        now = self._service.clock.now()
        changed = {item: mark for item, mark in items.items() if self.items.get(item) != mark or item in self._gone}
        all_gone = {item: self._gone.get(item, int(now.timestamp())) for item in self.items.keys() - items.keys()}
        last = sorted(all_gone.items(), key=lambda each: each[1], reverse=True)[:_MOST_GONE]
        gone = {item: since for item, since in last if since > (now - _KEPT).timestamp()}
        changed |= {item: f"{self.items[item]}{_GONE}{since}" for item, since in gone.items() if item not in self._gone}
        forgotten = all_gone.keys() - gone.keys()
        self.failures = 0 if error is None or is_partial else self.failures + 1
        self.due_at = now + next_look
        is_quiet = not changed and not forgotten and error is None and self._written == (None, self.repairs)
        quiet_polls, key = self._service.intake.quiet_polls, (self.source_id, self.stream)
        if is_quiet and self._written_at is not None and now - self._written_at < _QUIET:
            quiet_polls[key] = (now, self.due_at)
            return
        values: dict[str, Any] = {
            "etag": self.etag,
            "last_modified": self.last_modified,
            "checked_at": now,
            "due_at": self.due_at,
            "failures": self.failures,
            "error": error,
            "repairs": self.repairs,
        }
        if error is None:
            values["succeeded_at"] = now
        elif key in quiet_polls:
            values["succeeded_at"] = quiet_polls[key][0]
        sources.save(self._service.store, self.source_id, self.stream, values, changed, forgotten)
        quiet_polls.pop(key, None)
        self.items = {**{item: self.items[item] for item in gone}, **items}
        self._gone = gone
        self._written_at, self._written = now, (error, self.repairs)
