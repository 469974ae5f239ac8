"""`Health`: counts the failures of a source, and logs its errors without repeating them."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable
from datetime import datetime, timedelta

from sardonyx.inputs.feeds.links import mask_tokens
from sardonyx.inputs.repair.references import FORBIDDEN_CHARACTERS
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service.clock import Clock
from sardonyx.service.contracts.sources import SourceError
from sardonyx.service.notices.conditions import Reporter

__all__ = ["Health", "NoProducerError", "printable"]

_logger = logging.getLogger("sardonyx")
_PASSWORD = re.compile(r"(?<=://)[^/\s@:]*:[^/\s]*@")
_ERRORS_INTERVAL = timedelta(hours=1)
_TOLD_AFTER = {True: timedelta(minutes=5), False: timedelta(hours=1)}
"""For so long a pushed source, and a polled source, may fail before its owner is told."""
_OF_BATCH = "batch: "
"""Begins the cause of a warning that a batch has brought."""
_NUMBER = re.compile(r"\d[\d,.]*")


def printable(text: str, characters: int = 1000) -> str:
    """A source's text for the store and the console: short, and without secrets of URLs or control characters."""
    return FORBIDDEN_CHARACTERS.sub("\ufffd", mask_tokens(_PASSWORD.sub("***@", text))[:characters])


class NoProducerError(SourceError):
    """The process that feeds a pushed source has not started yet, or was stopped on purpose."""


class Health:
    """How one source has fared since the service started. For one event loop.

    A pushed source logs its 1st, 2nd, 4th failure in a row, and so on. Polled sources are many and often fail for days,
    so each logs at most hourly that it fails, and that some of its entries do.
    """

    def __init__(self, name: str, stream: str, clock: Clock, reporter: Reporter, *, is_pushed: bool) -> None:
        self.name = shown_url(name) + (f" (stream {stream})" if stream else "")
        self.failures = 0
        """Failures in a row."""
        self.duplicates = 0
        """The documents that were dropped because the stream had them."""
        self.is_disconnected = is_pushed
        """Whether it is a pushed source that fails or is still connecting."""
        self.caught_up_at: datetime | None = None
        """All that the source had at this time is published; None from a start or a failure until it catches up."""
        self.failing_since: datetime | None = None
        """While it fails, or some of its entries do: when it had last caught up without an error, or was made."""
        self.entry_failed_at: datetime | None = None
        """When a single entry last failed."""
        self.is_answering = False
        """Whether it has brought documents, or ended a poll well, since its last error."""
        self.warnings: tuple[str, ...] = ()
        """The warnings of the latest batch."""
        self.started_at = clock.now()
        self._read_at: datetime | None = None
        """As `caught_up_at`, but it outlasts a failure."""
        self._loss: tuple[datetime, datetime | None] | None = None
        self._clock, self._reporter, self._is_pushed = clock, reporter, is_pushed
        self._reported_warnings: tuple[str, ...] | None = None
        self._logged_at: dict[bool, datetime] = {}
        self._is_reported = False

    def note(self, error: str | None, *, is_partial: bool = False, lacks_producer: bool = False) -> None:
        """Take the outcome of a poll or a pushed batch. The end of a logged error is logged too.

        A producer takes time to start or restart, so `lacks_producer` is logged as an error only after some minutes.
        """
        has_failed = error is not None and not is_partial
        self.is_answering = error is None
        self.failures = self.failures + 1 if has_failed else 0
        self.is_disconnected = self._is_pushed and has_failed
        if error is not None:
            self.failing_since = self.failing_since or self.caught_up_at or self.started_at
            if is_partial:
                self.entry_failed_at = self._clock.now()
        self.caught_up_at = None if has_failed else self.caught_up_at
        self._report(error, is_partial=is_partial)
        if error is None:
            if self._is_reported:
                _logger.info("%s %s again", self.name, "works" if self._is_pushed else "is read without errors")
            self._is_reported = False
        elif lacks_producer and self._clock.now() - (self.failing_since or self.started_at) < _TOLD_AFTER[True]:
            if self.failures == 1:
                _logger.info("%s is waiting: %s", self.name, error)
        elif self.is_disconnected:
            is_first, self._is_reported = not self._is_reported, True
            if is_first or self.failures.bit_count() == 1:
                _logger.error("%s: %s; retrying (attempt %d)", self.name, error, self.failures)
        else:
            now, last = self._clock.now(), self._logged_at.get(is_partial)
            if last is None or abs(now - last) >= _ERRORS_INTERVAL:
                self._logged_at[is_partial], self._is_reported = now, True
                what = "has entries that are not published" if is_partial else "is failing"
                line = " ".join(error.split())
                _logger.warning("%s %s: %s; retrying, and logged at most hourly", self.name, what, line)

    def _report(self, error: str | None, *, is_partial: bool) -> None:
        reporter, after = self._reporter, _TOLD_AFTER[self._is_pushed]
        if error is not None and not is_partial:
            reporter.begin("source-failing", error, after=after)
            return
        reporter.end("source-failing")
        if error is None:
            reporter.end("source-warning", cause="entries")
        else:
            reporter.begin("source-warning", f"some entries are not published: {error}", cause="entries", after=after)

    def note_warnings(self, warnings: Iterable[str]) -> None:
        """Replace the warnings, and log and report the new ones."""
        if (given := tuple(map(printable, warnings))) != self._reported_warnings:
            self._reported_warnings = given
            by_cause = {_OF_BATCH + _NUMBER.sub("", each)[:100]: each for each in given}
            self._reporter.end_each(lambda key: key.cause.startswith(_OF_BATCH) and key.cause not in by_cause)
            for cause, text in by_cause.items():
                self._reporter.begin("source-warning", text, cause=cause)
        earlier, self.warnings = self.warnings, given
        for each in self.warnings:
            if each not in earlier:
                _logger.warning("%s: %s", self.name, each)

    def note_caught_up(self, moment: datetime, *, has_problem: bool) -> None:
        """Note that all that the source had at a moment is published, or all but some entries."""
        self._read_at, self._loss = moment, self.loss(self._clock.now())
        self.caught_up_at, self.failing_since = moment, self.failing_since if has_problem else None

    def note_loss(self, read_before_start: datetime | None, text: str) -> None:
        """Note that documents were lost since the source last caught up, in this run or else in an earlier one.

        The `text` is reported unless the source has just described a loss itself.
        """
        is_new = self._loss is None or self._loss[1] is not None
        if is_new and not self._reporter.has_described("source-loss"):
            self._reporter.event("source-loss", text, logs=False)
        self._loss = (self.unread_since(read_before_start), None)

    def unread_since(self, read_before_start: datetime | None) -> datetime:
        """When the source last caught up, in this run or else in an earlier one; for a new source, its start."""
        return self._read_at or read_before_start or self.started_at

    def loss(self, now: datetime) -> tuple[datetime, datetime] | None:
        """The start and end of the latest loss. Thread-safe.

        A loss lasts until the source has caught up: any request in the backlog may have had its reply lost.
        """
        return None if (loss := self._loss) is None else (loss[0], loss[1] or now)
