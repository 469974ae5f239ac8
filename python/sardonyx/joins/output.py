"""What a `JoinEngine` has found: `JoinOutput` has it as Arrow tables, and `Joined` as Python objects."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from itertools import groupby, pairwise, repeat
from typing import Any, Literal, NamedTuple

lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.joins.reception import Arrived
from sardonyx.model import JOIN_ERRORS, DeadLetter, Document, Notification, from_microseconds
from sardonyx.notification_objects import from_rows
from sardonyx.system.arrays import scalar_of

__all__ = [
    "HOT_KEY",
    "JOIN_ERRORS",
    "TIME_WARNINGS",
    "UNCERTAIN_RESULT",
    "UNFINDABLE_NAME",
    "UNREADABLE_VALUE",
    "JoinOutput",
    "JoinWarning",
    "Joined",
    "WarningLog",
    "sharing",
    "summarised",
]

HOT_KEY = (
    "Many documents in its window have the same key, and each new one is compared or paired with over a hundred of "
    "them. Add an equality to the key, or shorten the window. In a chain, use NEXT if the first partner is enough"
)
UNCERTAIN_RESULT = (
    "Another join counts that result like any document, in an absence, NEXT, QUIET or HAVING, and may therefore omit a "
    "true notification. Check the uncertain notifications of the publishing join"
)
UNFINDABLE_NAME = (
    "Its sx:mentions has read a name of several words, such as a company's, which it finds only in a text that equals "
    "the name. The function is for reference numbers; for other names, register a filter with sx:search for each name"
)
UNREADABLE_VALUE = (
    "Its WHERE cannot read a blank or malformed value, a date in arithmetic without xs:date, or a local time beside a "
    "time with a zone. A backtest or `sardonyx match` shows malformed values, but no blank or repeated ones. If the "
    "join expects such values, test them, as in `normalize-space(due)` or `due castable as xs:date`"
)
_WARNINGS = {
    "belated_reply": (
        "absences that may be false, because a document with their key and a timestamp in their window came only after "
        "they were reported: %s, such as one of the join %r. Raise JoinSettings.grace to the delay of its publisher"
    ),
    "hot_key": f"joins that get slower with each document of a key: %s, such as %r. {HOT_KEY}",
    "nearly_full": (
        "times that the state of joins has become seven eighths full: %s, such as at the document %r. Until it "
        "shrinks, an absence whose reply came just before its request may not be marked as uncertain. Raise "
        "JoinSettings.state_bytes"
    ),
    "tie": (
        "joins for which equal timestamps have prevented a pair, or decided a step of NEXT: %s, such as %r. NEXT needs "
        "a later partner, so give the documents finer timestamps. Two documents that both match the left block pair at "
        "equal timestamps only if WHERE compares them, for example their ids with x != y. This is logged once for each "
        "join"
    ),
    "unfindable_name": f"joins that may miss a name in a text: %s, such as %r. {UNFINDABLE_NAME}",
    "unreadable_value": f"cases in which a join may have given a wrong answer: %s, such as in %r. {UNREADABLE_VALUE}",
    "uncertain_result": f"published results that are uncertain: %s, such as one of the join %r. {UNCERTAIN_RESULT}",
}
TIME_WARNINGS = {
    "time_zone_changed": (
        "the time_zone of %s has changed since the state of joins was saved, so new timestamps are shifted against the "
        "saved ones. For the length of that shift, documents may be late, or open deadlines may fire too early. Check "
        "the dead letters and the absences of that period"
    ),
}
"""The warnings about event times. Each is given once, and its subject is a phrase."""
_log = logging.getLogger("sardonyx")


class JoinWarning(NamedTuple):
    """Something that the user should know, although the answers follow the rules."""

    kind: Literal[
        "belated_reply",
        "hot_key",
        "nearly_full",
        "tie",
        "time_zone_changed",
        "uncertain_result",
        "unfindable_name",
        "unreadable_value",
    ]
    subject: str
    """The id of the document, subscription or notification that it is about; but see `TIME_WARNINGS`."""


def summarised(warnings: Counter[JoinWarning]) -> Counter[JoinWarning]:
    """For each kind of warning, the first subject with the count of all."""
    by_kind = (list(own) for _, own in groupby(sorted(warnings), lambda each: each.kind))
    return Counter({own[0]: sum(warnings[each] for each in own) for own in by_kind})


class WarningLog:
    """Logs the warnings of one runner. Thread-safe."""

    def __init__(self) -> None:
        self._logged: set[JoinWarning] = set()

    def add(self, warnings: Counter[JoinWarning]) -> None:
        """Log one line for each kind of warning."""
        new = Counter({each: count for each, count in warnings.items() if each not in self._logged})
        self._logged.update(each for each in new if each.kind in ("tie", "hot_key"))
        for (kind, subject), count in summarised(new).items():
            # On Spark, every task gives the warnings of extraction, and the driver logs each topic once.
            if kind in TIME_WARNINGS:
                _log.warning(TIME_WARNINGS[kind], subject, extra={"sardonyx_topic": kind})
            else:
                _log.warning(_WARNINGS[kind], f"{count:,}", subject)


@dataclass(frozen=True, slots=True)
class Joined:
    """What documents joined with."""

    notifications: tuple[Notification, ...]
    """The notifications."""
    derived: tuple[Document, ...]
    """Results that are documents of derived streams; joins have received them already."""
    origins: tuple[int, ...]
    """For each of these the number of the document that it comes from, ascending."""
    dead_letters: tuple[DeadLetter, ...]
    """Documents that joins refused, and subscriptions that failed on one."""
    repetitions: int
    """Documents received before."""
    budgets: tuple[int, ...] = ()
    """For each derived document a number, for `sharing`: those of one document or of one deadline share a budget."""

    @classmethod
    def of(
        cls,
        notifications: Iterable[Notification],
        derived: Sequence[_core.DerivedRow],
        arrivals_us: Iterable[int],
        errors: Iterable[DeadLetter],
        repetitions: int,
    ) -> Joined:
        """From the core's output. `arrivals_us` has the arrival of each derived document."""
        letters = [each for each in errors if each.kind in JOIN_ERRORS or each.subscription_id is not None]
        if not derived:
            return cls(tuple(notifications), (), (), tuple(letters), repetitions)
        made = [
            Document(name, payload, stream, from_microseconds(time_us), arrival=from_microseconds(arrival_us))
            for (_, stream, name, time_us, payload, _), arrival_us in zip(derived, arrivals_us, strict=False)
        ]
        origins, *_, budgets = zip(*derived, strict=True)
        return cls(tuple(notifications), tuple(made), origins, tuple(letters), repetitions, budgets)

    def __len__(self) -> int:
        """How many notifications, dead letters and derived documents it has; the `limit` of an advance counts these."""
        return len(self.notifications) + len(self.dead_letters) + len(self.derived)

    def derived_uncertainties(self) -> dict[str, Any]:
        """By the id of a derived document, the `uncertainty` of the notification that has published it, if any."""
        publishers = self.notifications if self.derived else ()
        return {found.notification_id: found.uncertainty for found in publishers if found.uncertainty}

    def with_uncertainties(self, matches: list[Notification]) -> list[Notification]:
        """The matches of the derived documents, each as uncertain as its document."""
        marks = self.derived_uncertainties() if matches else None
        return [replace(found, uncertainty=marks.get(found.document_id)) for found in matches] if marks else matches


class JoinOutput(NamedTuple):
    """What some documents, or an advance, have led to.

    In each table, `document` is the position of a document in its batch. For what a deadline causes, that is the
    document which moved the watermark; in an advance it is 0.
    """

    notifications: pa.RecordBatch
    """`document`, `subscription_id`, `notification_id`, `document_ids`, `nodes`, `timestamp_us`, `result`, `kind`,
    `uncertainty`, and for absences and totals `time_us`, the due time, and `key`; see `Notification`."""
    derived: pa.RecordBatch
    """`document`, `stream`, `document_id`, `timestamp_us`, `payload`, and `budget`, which is equal for the derived
    documents that share a budget."""
    errors: pa.RecordBatch
    """As from `Index.match_batch`, and `document_id`, which names the document that a failed deadline was about."""
    repetitions: int
    """How many documents had been joined before."""
    warnings: Sequence[JoinWarning]
    view: _core.View | None = None
    """The subscriptions with which the documents were joined; None for witnesses."""
    matched: Sequence[pa.RecordBatch] = ()
    """The tables of `Index.match_batch`, if filters and transformations were asked in the same parse."""
    marks: pa.Array | None = None
    """In a bucket, the marks of each notification."""
    error_marks: pa.Array | None = None
    """In a bucket, the marks of each error."""

    @classmethod
    def of(cls, answer: Mapping[str, Any]) -> JoinOutput:
        """From the dictionary that the core gives."""
        return cls(**{**answer, "warnings": [JoinWarning(*each) for each in answer["warnings"]]})

    @property
    def row_count(self) -> int:
        """How many notifications, derived documents and errors it has; the `limit` of an advance counts these."""
        return int(self.notifications.num_rows + self.derived.num_rows + self.errors.num_rows)

    @property
    def is_empty(self) -> bool:
        """Whether it has no notification, derived document or error."""
        return not (self.notifications.num_rows or self.derived.num_rows or self.errors.num_rows)

    def columns(self) -> dict[str, pa.Array]:
        """The notifications, with a column for each field of `Notification` that a join fills."""
        table, documents = self.notifications, self.notifications["document_ids"]
        # Every notification has at least one document; the offsets of a slice do not start at 0.
        last = documents.values.take(pc.subtract(documents.offsets[1:], scalar_of(1, pa.int32())))
        renamed = {"document_id": last, "documents": documents, "due": table["time_us"]}
        names = (name for name in Notification.__slots__ if name != "hits")
        return {name: renamed[name] if name in renamed else table[name] for name in names}

    def derived_uncertainties(self) -> pa.Array:
        """For each derived document, the `uncertainty` of the notification that has published it."""
        causes = self.notifications["uncertainty"]
        if causes.null_count == len(causes):
            return pa.nulls(self.derived.num_rows, causes.type)
        return causes.take(pc.index_in(self.derived["document_id"], self.notifications["notification_id"]))

    def named_errors(self, ids: pa.Array | None) -> pa.RecordBatch:
        """The errors, with `document_id` filled in from the `ids` of the batch, and without `document`."""
        errors, names = self.errors, self.errors["document_id"]
        if ids is not None and names.null_count:
            names = names.fill_null(ids.take(errors["document"]).cast(names.type))
        return errors.drop_columns(["document", "document_id"]).append_column("document_id", names)

    def objects(self, arrived: Arrived | int) -> Joined:
        """As Python objects, given the documents, or the moment of the advance in microseconds.

        What is wrong with a document altogether (not well-formed, ...) is left out; matching reports that.
        """
        if self.is_empty:
            return Joined((), (), (), (), self.repetitions)
        ids, now_us = (None, arrived) if isinstance(arrived, int) else (arrived.ids, arrived.now_us)
        derived = list(zip(*(column.to_pylist() for column in self.derived.columns), strict=True))
        arrivals_us = repeat(now_us) if isinstance(now_us, int) else now_us.take(self.derived["document"]).to_pylist()
        letters = [DeadLetter(**error) for error in self.named_errors(ids).to_pylist()]
        return Joined.of(_notifications(self.notifications), derived, arrivals_us, letters, self.repetitions)


def sharing(origins: Sequence[int]) -> Iterator[tuple[int, int, int]]:
    """Among how many documents of one origin its budget is shared, and the rows, from and to, for which that is so.

    >>> list(sharing([0, 1, 1, 1, 2, 3]))
    [(1, 0, 1), (3, 1, 4), (1, 4, 6)]
    """
    counts, start = Counter(origins), 0
    for count, rows in groupby(counts[origin] for origin in origins):
        end = start + sum(1 for _ in rows)
        yield count, start, end
        start = end


def _notifications(table: pa.RecordBatch) -> list[Notification]:
    # Column by column: a row at a time takes several times as long, and there may be a hundred thousand.
    if not table.num_rows:
        return []
    documents = table["document_ids"]
    ids, ends = documents.values.to_pylist(), documents.offsets.to_pylist()
    columns = [table[name].to_pylist() for name in ("subscription_id", "notification_id")]
    results = table["result"]
    texts: list[str | None] = [*results.dictionary.to_pylist(), None]
    due: Iterable[datetime | None] = repeat(None)
    kinds: Iterable[Any] = repeat("match")
    keys: Iterable[tuple[str | None, ...]] = repeat(())
    if (times := table["time_us"]).null_count < len(times):
        due = (None if us is None else from_microseconds(us) for us in times.to_pylist())
        kinds = table["kind"].to_pylist()
    if table["key"].null_count < table.num_rows:
        keys = (tuple(key or ()) for key in table["key"].to_pylist())
    causes = table["uncertainty"]
    uncertainties = causes.to_pylist() if causes.null_count < len(causes) else repeat(None)
    tuples = [tuple(ids[start:end]) for start, end in pairwise(ends)]
    last_ids = [own[-1] for own in tuples]
    xml = [texts[-1 if text is None else text] for text in results.indices.to_pylist()]
    return from_rows(zip(last_ids, *columns, xml, tuples, kinds, due, keys, uncertainties, repeat(()), strict=False))
