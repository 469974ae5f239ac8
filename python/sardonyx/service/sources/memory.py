"""What the service remembers of a source: what it has published of it, and how the last look at it went."""

from __future__ import annotations

import math
import re
from collections.abc import Collection, Mapping
from datetime import datetime, timedelta
from typing import Any

from sardonyx.service.clock import Clock
from sardonyx.service.sources.masking import MASKED
from sardonyx.store import sources
from sardonyx.store.store import Store

__all__ = ["Memory"]

_QUIET = timedelta(minutes=1)
"""So often it is written down that nothing is new."""
_KEPT = timedelta(days=7)
"""So long it is remembered what is no longer in its source: a feed that is empty by mistake is soon as before."""
_MOST_GONE = 10_000
_GONE = " gone "
"""Stands in the store between the mark of such an item and the time since when it is gone, in seconds."""
_GONE_SINCE = re.compile(rf"{_GONE}(\d{{9,}})$")


class Memory:
    """One source in the store.

    `items` are the entries or files that were published, each with a mark of its content; also those that have lately
    gone from the source.
    """

    def __init__(self, store: Store, clock: Clock, source_id: str, stream: str) -> None:
        self.source_id = source_id
        self.stream = stream
        self._store, self._clock = store, clock
        row, stored = sources.load(store, source_id, stream)
        marks = {item: _GONE_SINCE.split(mark, 1) for item, mark in stored.items()}
        self.items: dict[str, str] = {item: parts[0] for item, parts in marks.items()}
        self._gone: dict[str, int] = {item: int(parts[1]) for item, parts in marks.items() if len(parts) > 1}
        self._unsaved: set[str] = set()
        self.etag: str | None = row.etag
        self.last_modified: str | None = row.last_modified
        self.redirected_to: str | None = None
        """The redirect's target that sent `etag` and `last_modified`, if any. Its validators are not stored."""
        self._stores_validators = True
        self.failures: int = row.failures
        self.due_at: datetime | None = row.due_at
        self.checked_at: datetime | None = row.checked_at
        self.succeeded_at: datetime | None = row.succeeded_at
        """When the source had last been read without an error, when this was loaded."""
        kinds = (row.repairs or "").split()
        self.repairs = " ".join(each for each in kinds if each != MASKED) or None
        """Those of the last response."""
        self.has_masked = MASKED in kinds
        """Whether a secret was masked in any response."""
        self.backlog_since: datetime | None = row.backlog_since
        """When a first poll began that does not notify, until it is complete."""
        self.first_polled_at: datetime | None = row.first_polled_at
        """When the first such poll began."""
        self.had_failed_entries = row.error is not None and not row.failures
        """Whether single entries were failing when this was loaded."""
        self.was_polled = bool(row.succeeded_at or stored or self.had_failed_entries or row.withheld_count is not None)
        """Whether a poll had found anything, even an empty source, when this was loaded."""
        self.has_had_backlog = row.withheld_count is not None
        """Whether a poll that does not notify had begun by then, since the feed was last added."""
        self.quiet_poll: tuple[datetime, datetime] | None = None
        """When a poll found nothing new and was not stored, and when the next is due."""
        self._written: tuple[str | None, str | None] = (row.error, row.repairs)
        self._written_at: datetime | None = None

    @property
    def present(self) -> dict[str, str]:
        """The items that were in the source at the last look."""
        return {item: mark for item, mark in self.items.items() if item not in self._gone}

    def present_within(self, period: timedelta) -> dict[str, str]:
        """As `present`, and the items that have gone no longer ago than a period."""
        since = (self._clock.now() - period).timestamp()
        return {item: mark for item, mark in self.items.items() if self._gone.get(item, since) >= since}

    def gone_since(self, item: str) -> float:
        """When one of the `items` left the source, in seconds since 1970; infinite if it is present."""
        return self._gone.get(item, math.inf)

    def keep_validators_private(self) -> None:
        """Forget the stored `etag` and `last_modified`, and store no new ones."""
        self.etag, self.last_modified, self._stores_validators = None, None, False

    def note(self, marks: Mapping[str, str | None]) -> None:
        """Set the marks of some items; None forgets an item."""
        for item, mark in marks.items():
            if self._gone.pop(item, None) is not None or self.items.get(item) != mark:
                self._unsaved.add(item)
            if mark is None:
                self.items.pop(item, None)
            else:
                self.items[item] = mark

    def retain(self, present: Collection[str]) -> dict[str, str]:
        """Take all items that are in the source now. The others are gone; returns those forgotten after a week."""
        now = self._clock.now()
        all_gone = {item: self._gone.get(item, int(now.timestamp())) for item in self.items if item not in present}
        last = sorted(all_gone.items(), key=lambda each: each[1], reverse=True)[:_MOST_GONE]
        gone = {item: since for item, since in last if since > (now - _KEPT).timestamp()}
        self._unsaved |= gone.keys() ^ self._gone.keys()
        self._gone = gone
        forgotten = {item: self.items[item] for item in all_gone.keys() - gone.keys()}
        self.note(dict.fromkeys(forgotten))
        return forgotten

    def save_items(self) -> None:
        """Write the items that have changed, in the middle of a poll."""
        self._save({})

    def keep(self, error: str | None, next_look: timedelta, *, is_partial: bool = False) -> None:
        """Write down how it went, and the items that have changed. If that fails, the next call writes them.

        An error that `is_partial` concerns single items, and does not count as a failure of the source.
        """
        now = self._clock.now()
        self.failures = 0 if error is None or is_partial else self.failures + 1
        self.due_at = now + next_look
        repairs = " ".join(filter(None, (self.repairs, MASKED if self.has_masked else None))) or None
        is_quiet = not self._unsaved and error is None and self._written == (None, repairs)
        if is_quiet and self._written_at is not None and now - self._written_at < _QUIET:
            self.quiet_poll = (now, self.due_at)
            return
        stores_validators = self._stores_validators and self.redirected_to is None
        values: dict[str, Any] = {
            "etag": self.etag if stores_validators else None,
            "last_modified": self.last_modified if stores_validators else None,
            "checked_at": now,
            "due_at": self.due_at,
            "failures": self.failures,
            "error": error,
            "repairs": repairs,
        }
        if error is None:
            values["succeeded_at"] = now
        elif self.quiet_poll is not None:
            values["succeeded_at"] = self.quiet_poll[0]
        self._save(values)
        self.quiet_poll, self._written_at, self._written = None, now, (error, repairs)

    def _save(self, values: dict[str, Any]) -> None:
        changed = {
            item: self.items[item] + (f"{_GONE}{self._gone[item]}" if item in self._gone else "")
            for item in self._unsaved
            if item in self.items
        }
        sources.save(self._store, self.source_id, self.stream, values, changed, self._unsaved - changed.keys())
        self._unsaved = set()
