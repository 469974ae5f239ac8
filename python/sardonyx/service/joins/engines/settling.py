"""Decides which results of a replay are new, by comparing them with the former query's results and with the log."""

from __future__ import annotations

from collections.abc import Collection, Generator, Mapping, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from sardonyx.joins.engine import JoinEngine, Pause
from sardonyx.joins.rebuilt import FOREVER_US, Key, Settled
from sardonyx.model import to_microseconds
from sardonyx.store.details import digest_of_key

__all__ = ["EditTimes", "PastResults", "Result", "fire_all", "settle_absences", "settle_others"]

_STEP_RESULTS = 200


class EditTimes(NamedTuple):
    """Where the time of a join stood when it was edited."""

    open_from_us: int
    """All deadlines before this time had fired."""
    passed_us: int
    """The largest timestamp, or the progress of an input that was behind."""
    fired_us: int
    """The latest time to which the clock had fired deadlines."""
    logged_from_us: int
    """Retention may have deleted earlier notifications."""


class Result(NamedTuple):
    """A result that a timer gives if no further document comes."""

    document_id: str
    time_us: int
    notification_id: str
    key: Key


class PastResults(NamedTuple):
    """The results of a total for the documents before its edit."""

    former: Sequence[Result]
    new: Sequence[Result]
    logged: Collection[str]
    """The ids of the notifications in the log."""
    until_us: int
    """`Settled.until_us`."""
    reported_us: Mapping[str, int]
    """By `digest_of_key`, the time of the latest total in the log."""

    def silent_keys(self) -> set[Key]:
        """The keys with a result that notifies nobody."""
        return {result.key for result in self.new if result.time_us <= self.until_us}

    def owed_keys(self, now_us: int) -> set[Key]:
        """The keys of which the former query was about to notify."""
        unlogged = (result for result in self.former if result.notification_id not in self.logged)
        return {result.key for result in unlogged if self.until_us < result.time_us <= now_us}

    def notified_keys(self, now_us: int) -> set[Key]:
        """The keys that were reported at or since their last result up to a time, or are about to be reported."""
        last = {result.key: result for result in self.new if result.time_us <= now_us}
        return {
            key
            for key, result in last.items()
            if result.time_us > self.until_us
            or result.notification_id in self.logged
            or result.time_us <= self.reported_us.get(digest_of_key(key), -FOREVER_US)
        }

    def lasting_ids(self, now_us: int) -> dict[Key, str]:
        """For a comparison of a whole window, the id of the last result of each key that is newly past the limit.

        A key that is not past such a limit at `now_us` passes it as its documents leave the window, in a later result.
        """
        new, former = ({result.key: result for result in results} for results in (self.new, self.former))
        known = {key for key, result in former.items() if result.time_us <= now_us}
        return {key: last.notification_id for key, last in new.items() if last.time_us <= now_us and key not in known}


def fire_all(engine: JoinEngine) -> Generator[None, None, dict[str, list[Result]]]:
    """Fire all deadlines of an engine in steps, and return the results by subscription."""
    found: dict[str, list[Result]] = {}
    now_us = to_microseconds(datetime.now(UTC))
    count = _STEP_RESULTS
    engine.report_progress([])
    engine.pause(now_us, Pause((), (), (), (), documents_follow=True))
    while count >= _STEP_RESULTS:
        output = engine.advance(FOREVER_US, now_us, limit=_STEP_RESULTS)
        columns = ["subscription_id", "document_ids", "timestamp_us", "notification_id", "key"]
        for name, documents, time_us, notification_id, key in zip(
            *output.notifications.select(columns).to_pydict().values(), strict=True
        ):
            found.setdefault(name, []).append(Result(documents[-1], time_us, notification_id, tuple(key or ())))
        count = output.row_count
        yield
    return found


def settle_absences(
    former: Sequence[Result], new: Sequence[Result], reported: Collection[str], earlier: Settled, times: EditTimes
) -> Settled:
    """An absence is news unless its request was reported, or it is overdue although its deadline was not open.

    `reported` are the requests in the log, and `earlier` is from the join's previous rebuild.
    """
    open_from_us = max(times.open_from_us, earlier.until_us + 1, min(times.fired_us, times.logged_from_us))
    requests = {*reported, *(result.document_id for result in former if result.time_us < open_from_us)}
    requests |= {result.document_id for result in (*former, *new)}.intersection(earlier.requests or ())
    still_open = {result.document_id for result in former} - requests
    until_us = min([times.open_from_us, *(result.time_us for result in new if result.document_id in still_open)]) - 1
    overdue = {result.document_id for result in new if result.time_us < max(times.passed_us, until_us + 1)}
    requests |= overdue - still_open
    return Settled(until_us, requests)


def settle_others(
    former: Sequence[Result], new: Sequence[Result], logged: Collection[str], earlier: Settled, times: EditTimes
) -> Settled:
    """Totals and pairs are news only after the edit, or from the first result that the former query still owed.

    `logged` are the ids of the notifications in the log.
    """
    open_from_us = max(times.open_from_us, earlier.until_us + 1, min(times.fired_us, times.logged_from_us))
    past_us = [result.time_us for result in new if result.time_us <= max(times.passed_us, times.fired_us)]
    past_us += (result.time_us for result in former if result.notification_id in logged)
    owed_us = (each.time_us for each in former if each.time_us >= open_from_us and each.notification_id not in logged)
    return Settled(min(max(open_from_us - 1, *past_us, -FOREVER_US), min(owed_us, default=FOREVER_US) - 1))
