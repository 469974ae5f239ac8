"""Joins among the documents of `sardonyx match`, in the order in which they are named."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import click

from sardonyx.broker import Broker
from sardonyx.cli.pipe_time import PipeTime
from sardonyx.errors import SettingsError, TimestampError
from sardonyx.inputs.file_batches import Batch, ListBatch
from sardonyx.joins.declared_times import ALL_STREAMS, DeclaredTime
from sardonyx.joins.disorder import Disorder, sample_rows
from sardonyx.joins.due import advance_all, advance_each
from sardonyx.joins.engine import JoinEngine
from sardonyx.joins.extraction import Extractor
from sardonyx.joins.file_times import FILE_ORDER, FILE_TIMES, MODIFICATION_TIME, FileTimes
from sardonyx.joins.output import Joined
from sardonyx.joins.progress import InputProgress
from sardonyx.joins.reception import Reception, document_columns, unnamed
from sardonyx.joins.undated import ArrivalClock
from sardonyx.model import DeadLetter, Document, Namespaces, from_microseconds, is_unicode, to_microseconds
from sardonyx.settings import BrokerSettings, JoinSettings
from sardonyx.wording import counted

_ALL_TIMES = timedelta(days=10_000 * 366)
"""More than the years 1 to 9999."""

TIMESTAMP = click.option(
    "--timestamp", metavar="XPATH",
    help="The event time in a document, for joins: ISO 8601, RFC 2822, HL7, or seconds or milliseconds since 1970. "
    f"For files that state no time, give {MODIFICATION_TIME} or {FILE_ORDER} instead.  "
    "[default: the timestamp in a .jsonl or .parquet file; from a pipe, the arrival]",
)  # fmt: skip


TIME_ZONE = click.option(
    "--time-zone",
    metavar="ZONE",
    help="The zone of the event times and of --until, if they state none, such as Europe/Berlin or +02:00. Joins "
    "need it to compare such times with times that have a zone.",
)


def clock_of(
    xpath: str | None, time_zone: str | None, settings: BrokerSettings, namespaces: Namespaces, ignore_namespaces: bool
) -> Clock | None:
    """The clock for `--timestamp` and `--time-zone`, if they name an XPath. Raises `SettingsError`."""
    if xpath is None or xpath in FILE_TIMES:
        return None
    return Clock(DeclaredTime(None, xpath, namespaces, ignore_namespaces, time_zone), settings)


class Clock:
    """Reads the event times that `--timestamp` names."""

    def __init__(self, declared: DeclaredTime, settings: BrokerSettings) -> None:
        """Raises `SettingsError` for an XPath or a zone that is not valid."""
        self.declared = declared
        self._limits = settings.limits
        core_settings = {**JoinSettings().for_core(), "cost_limit": settings.limits.cost_limit, ALL_STREAMS: declared}
        self._extractor = Extractor(core_settings)

    def stamp(self, documents: Sequence[Document]) -> tuple[list[Document], list[DeadLetter]]:
        """The documents that have a time, each with that time, and dead letters for those whose time is unreadable.

        Documents that cannot be parsed are in neither list.
        """
        found, errors = self._extractor.timestamps(documents, self._limits)
        letters = [
            DeadLetter(error["kind"], error["message"], document_id=documents[error["document"]].document_id)
            for error in errors.to_pylist()
            if error["kind"] in TimestampError.kinds
        ]
        times = zip(found["document"].to_pylist(), found["timestamp_us"].to_pylist(), strict=True)
        return [replace(documents[row], timestamp=from_microseconds(time_us)) for row, time_us in times], letters


class _Arrivals(ArrivalClock):
    """Stands at the start of the command until a pipe pauses, so that answers do not depend on the speed of reading."""

    def __init__(self) -> None:
        super().__init__(_ALL_TIMES)
        self.start_us: int | None = time.time_ns() // 1000
        self.stamped = 0

    def read(self, now_us: int) -> int:
        return super().read(self.start_us or now_us)

    def stamp(self, now_us: int, count: int = 1) -> int:
        self.stamped += count
        return super().stamp(self.start_us or now_us, count)


def _documents(batch: Batch) -> list[Document]:
    items = batch.items if isinstance(batch, ListBatch) else batch.run.documents()
    return [each for each in items if isinstance(each, Document)]


def _with_flags(message: str) -> str:
    return message.replace("et time_zone", "et --time-zone")


class Joiner:
    """Joins documents. It holds the watermarks until the input ends, except while it follows a live pipe."""

    def __init__(self, broker: Broker, clock: Clock | None, timestamp: str | None, time_zone: str | None) -> None:
        """Without `--timestamp`, the settings of time apply that a saved index has given the `broker`."""
        settings = broker.settings
        declared = clock and clock.declared
        self.file_time = timestamp if timestamp in FILE_TIMES else None
        if timestamp is None:
            saved = broker._declared_time
            declared = saved and saved._replace(time_zone=time_zone or saved.time_zone)
            self.file_time = broker._file_time
        # No document is too early: the state ends with the command, and nobody else is disturbed.
        changes: dict[str, object] = {"ahead": _ALL_TIMES, "ahead_by_stream": None, "results": True}
        if time_zone is not None:
            changes["time_zone"] = time_zone
        joins = settings.joins.model_copy(update=changes)
        core_settings = joins.for_core() | ({} if declared is None else {ALL_STREAMS: declared})
        self._threads = settings.threads or 1
        self._engine = JoinEngine(broker.index, core_settings, settings.limits.cost_limit)
        self._engine.report_progress([InputProgress(None, None)])
        self._undated_in_pipes = 0
        self._state_bytes = joins.state_bytes
        self._reception = Reception(joins, dates_all_streams=declared is not None)
        self._reception.clock = self._arrivals = _Arrivals()
        self._asks_for_time = declared is None and self.file_time is None and not joins.timestamps
        self._needs_file_time = declared is None and self.file_time is None
        self._file_times = FileTimes(self._engine, settings, self.file_time, "--timestamp {}")
        self._disorder = Disorder(self._engine, settings.limits)
        self._pipe_time = PipeTime(joins)

    def follow_clock(self) -> None:
        """From now on, give undated documents the time at which they are joined, as a pipe that has paused needs."""
        self._arrivals.start_us = None

    def join(self, batch: Batch, now: datetime, *, is_piped: bool) -> Joined:
        """What documents join with, among them and with those before; also why some cannot be joined.

        Raises `SettingsError` for a file whose time is unknown.
        """
        table = batch.for_joins()
        has_times = table is not None and "timestamp" in table.column_names and not table["timestamp"].null_count
        if self._needs_file_time and not is_piped and not has_times:
            self._file_times.refuse(_documents(batch))
        letters: list[DeadLetter] = []
        stamped = self._arrivals.stamped
        if table is None:
            documents = _documents(batch)
            letters = unnamed(documents)
            named = [each for each in documents if is_unicode(each.document_id)]
            arrived = self._reception.receive(self._file_times.dated(named), now)
        else:
            arrived = self._reception.receive_table(document_columns(table))._replace(now_us=to_microseconds(now))
        # Without arrivals, a timestamp in the future counts as the largest one too.
        arrived = arrived._replace(arrivals_us=None)
        samples = [batch[row] for row in sample_rows(len(batch))] if is_piped else []
        disorder_us = self._disorder.beyond_lateness([each for each in samples if isinstance(each, Document)])
        joined = self._engine.join(arrived, False, self._threads).objects(arrived)
        if is_piped:
            self._undated_in_pipes += self._arrivals.stamped - stamped
            self._pipe_time.see(len(batch), disorder_us, self._engine.stream_sets(), time.time_ns() // 1000)
        letters += (replace(each, message=_with_flags(each.message)) for each in joined.dead_letters)
        return replace(joined, dead_letters=tuple(letters))

    def due(self, *, is_last: bool = False) -> Iterator[Joined]:
        """In portions, all that is due while the last input is a pipe that has no unread document."""
        engine = self._engine
        # Pairs do not wait for the watermark, so it moves for their sake only to free memory.
        if not engine.index.has_deadlines and engine.stats()["join_state_bytes"] < self._state_bytes // 2:
            return
        now_us = time.time_ns() // 1000
        stream_sets = engine.stream_sets()
        if times_us := self._pipe_time.look(stream_sets, now_us, is_last=is_last):
            lateness_us = max(each.lateness_us for each in stream_sets)
            engine.report_progress([InputProgress(None, max(times_us.values()) + lateness_us)])
            yield from (output.objects(now_us) for output in advance_each(engine, times_us, now_us))

    def finish(self, until: datetime | None, now: datetime) -> Iterator[Joined]:
        """In portions, all that is due up to and including `until`, by default the largest timestamp of each join.

        Raises `SettingsError` if the zone of `until` or of the documents is missing, and matters.
        """
        engine = self._engine
        now_us = to_microseconds(now)
        try:
            until_us = None if until is None else engine.time_to_advance_us(until)
        except ValueError as error:
            raise SettingsError(f"--until: {_with_flags(str(error))}") from error
        engine.report_progress([])
        if until_us is None:
            ends_us = {
                each.stream_set_id: each.clock_us + 1 for each in engine.stream_sets() if each.clock_us is not None
            }
            outputs = advance_each(engine, ends_us, now_us)
        else:
            outputs = advance_all(engine, until_us + 1, now_us)
        yield from (output.objects(now_us) for output in outputs)

    def made_up_times(self) -> str | None:
        """A warning if deadlines were judged on the arrivals from a pipe that has never paused, as from `cat`."""
        count = self._undated_in_pipes if self._asks_for_time else 0
        if not (count and self._arrivals.start_us and self._engine.index.has_deadlines):
            return None
        return (
            f"{counted(count, 'document')} had no timestamp, so joins used arrival times, a microsecond apart; "
            "--timestamp XPATH says where a document has its own time"
        )

    def still_open(self) -> str | None:
        """What the user should know of the deadlines that have not passed, if there are any."""
        if (due_us := self._engine.next_deadline_us) is None:
            return None
        count = counted(self._engine.open_deadlines, "deadline")
        first = from_microseconds(min(due_us, to_microseconds(datetime.max.replace(tzinfo=UTC)))).isoformat()
        return f"{count} still open, the first due at {first}; --until TIME declares the input complete through TIME"
