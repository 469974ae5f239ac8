"""The state of the sources that Spark publishes, and the statements of the driver and the executors on it.

The service grants a source, and revokes it (`sardonyx.store.service.pipelines`). One run at a time may publish it.
"""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, NamedTuple

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.store import tables
from sardonyx.store.db import engines
from sardonyx.store.db.database import Database

__all__ = [
    "STOPPED",
    "Counts",
    "Key",
    "Options",
    "Pipeline",
    "RevokedError",
    "Run",
    "add_reformatted",
    "add_repaired",
    "add_replays",
    "find",
    "load",
    "load_in",
    "replace_offsets",
]

STOPPED = "the run was stopped"
"""The `Pipeline.error` of a run that the user has ended."""

_pipeline, _offset = tables.pipeline.c, tables.pipeline_offset.c
_MARK = "INSERT INTO sardonyx_pipeline_document (document) SELECT unnest(%s::bigint[])"
_QUEUE = (
    "INSERT INTO sardonyx_pipeline_document (source_id, stream, batch, document, time_us) "
    "SELECT %s, %s, %s, * FROM unnest(%s::bigint[], %s::bigint[])"
)


class RevokedError(SettingsError):
    """The service or another run has taken a source over."""


class Key(NamedTuple):
    """A source of the service."""

    source_id: str
    stream: str

    def __str__(self) -> str:
        return f"{self.source_id} (stream {self.stream})"


class Options(NamedTuple):
    """What a run needs of the source's settings."""

    record: str | None = None
    skip_repeated_records: bool | None = None
    group: str | None = None
    """The consumer group, if the source is a Kafka topic."""
    ignore_formatting: bool = False
    obey_stream_header: bool | None = None

    def tasks(self, connections: int) -> int:
        """How many tasks may write at once. No constraint keeps two from storing a record in two formattings."""
        return 1 if self.ignore_formatting else connections


class Counts(NamedTuple):
    """What has become of some documents. Those that are neither stored, duplicates nor refused were not wanted."""

    documents: int = 0
    stored: int = 0
    duplicates: int = 0
    dead_letters: int = 0
    notifications: int = 0

    @classmethod
    def total(cls, parts: Iterable[Counts]) -> Counts:
        """The sums of some counts.

        >>> Counts.total([Counts(5, 1), Counts(2, 2)])[:2], Counts.total([]).documents
        ((7, 3), 0)
        """
        return cls(*map(sum, zip(*parts, strict=True)))


@dataclass(frozen=True, slots=True)
class Pipeline:
    """The state of a source at one moment."""

    key: Key
    options: Options
    is_revoked: bool
    error: str | None
    silent_seconds: float | None
    """The time since the last report, by the database's clock; None before the first run."""
    interval_seconds: float | None
    """The usual time between two values of `completed_until`; None if no run has promised any."""
    batches: int
    """How many batches are complete."""
    completed_until: datetime | None
    """All that the source had at this time is in these batches. None from a loss until the end of its batch."""
    lost_at: datetime | None
    """When a run last found that Kafka had deleted unread records, or that a job has another checkpoint."""
    topic_id: str | None
    """For a job, the id of its query, which lasts as long as the checkpoint."""
    offsets: Mapping[int, int]
    """By partition, the offset before which all records are published."""
    lag_records: int | None
    """The offsets between these and the ends that the driver saw last."""
    counts: Counts
    reformatted: int = 0
    """The records that were published again for their formatting alone, and that the service has yet to report."""
    replays: int = 0
    """The batches and tasks that were repeated under other settings, and that the service has yet to report."""
    repaired: int = 0
    """The documents that needed `limits.repair`, and that the service has yet to report."""

    def lag_seconds(self, now: datetime) -> float | None:
        """The time since `completed_until`."""
        return None if self.completed_until is None else max((now - self.completed_until).total_seconds(), 0)


def load(database: Database, key: Key) -> Pipeline | None:
    """The state of a source; None unless the service has granted it."""
    with database.reading() as connection:
        return load_in(connection, key)


def find(database: Database, source_id: str) -> Key | None:
    """The granted source with an id that only one stream may have."""
    asked = sa.select(_pipeline.stream).filter_by(source_id=source_id, is_revoked=False)
    with database.reading() as connection:
        return None if (stream := connection.scalar(asked)) is None else Key(source_id, stream)


def load_in(connection: sa.Connection, key: Key) -> Pipeline | None:
    """As `load`, inside a transaction."""
    now = sa.func.current_timestamp(type_=tables.MOMENT).label("now")
    if (row := connection.execute(sa.select(tables.pipeline, now).filter_by(**key._asdict())).first()) is None:
        return None
    found = connection.execute(sa.select(_offset.partition, _offset.next_offset).filter_by(**key._asdict()))
    offsets: dict[int, int] = {each.partition: each.next_offset for each in found}
    return Pipeline(
        key,
        Options(**json.loads(row.options)),
        row.is_revoked,
        row.error,
        None if row.reported_at is None else (row.now - row.reported_at).total_seconds(),
        row.interval_seconds,
        row.batches,
        row.completed_until,
        row.lost_at,
        row.topic_id,
        offsets,
        None if row.end_offsets is None else max(row.end_offsets - sum(offsets.values()), 0),
        Counts(*(getattr(row, name) for name in Counts._fields)),
        row.reformatted,
        row.replays,
        row.repaired,
    )


def add_reformatted(database: Database, key: Key, count: int) -> None:
    """Change `Pipeline.reformatted`."""
    _add(database, key, "reformatted", count)


def add_repaired(database: Database, key: Key, count: int) -> None:
    """Change `Pipeline.repaired`."""
    _add(database, key, "repaired", count)


def add_replays(database: Database, key: Key, count: int) -> None:
    """Change `Pipeline.replays`."""
    _add(database, key, "replays", count)


def _add(database: Database, key: Key, column: str, count: int) -> None:
    update = sa.update(tables.pipeline).filter_by(**key._asdict())
    with database.writing() as connection:
        connection.execute(update.values({column: _pipeline[column] + count}))


def replace_offsets(connection: sa.Connection, key: Key, offsets: Mapping[int, int]) -> None:
    """Replace the offsets of all partitions."""
    connection.execute(sa.delete(tables.pipeline_offset).filter_by(**key._asdict()))
    if rows := [{**key._asdict(), "partition": number, "next_offset": at} for number, at in offsets.items()]:
        connection.execute(sa.insert(tables.pipeline_offset), rows)


class Run(NamedTuple):
    """The right to publish a source in PostgreSQL. The methods raise `RevokedError` once it has ended.

    Its token is a key of the source's row. So whoever replaces the token waits for the transactions that have checked
    it, while the driver's reports wait for none.
    """

    key: Key
    token: str

    @classmethod
    def begin(cls, database: Database, key: Key) -> Run | None:
        """Take the right from any earlier run; None unless the service has granted the source."""
        run = cls(key, secrets.token_hex(16))
        taken = sa.update(tables.pipeline).filter_by(**key._asdict(), is_revoked=False)
        with database.writing(publishes=True) as connection:
            values = {"run": run.token, "error": None, "reported_at": sa.func.current_timestamp()}
            return run if connection.execute(taken.values(values)).rowcount else None

    def state(self, database: Database) -> Pipeline:
        """The state of its source."""
        with database.writing(publishes=True) as connection:
            self._hold(connection)
            state = load_in(connection, self.key)
        assert state is not None
        return state

    def note_attempt(self, database: Database, batch: str, settings_token: str) -> None:
        """Before a job publishes a batch: count a replay if the previous attempt at it had other settings."""
        is_replay = (_pipeline.attempted_batch == batch) & (_pipeline.attempted_settings != settings_token)
        replays = _pipeline.replays + sa.case((is_replay, 1), else_=0)
        self.report(database, attempted_batch=batch, attempted_settings=settings_token, replays=replays)

    def note_stored(self, connection: sa.Connection, numbers: Iterable[int], times_us: Mapping[int, int]) -> None:
        """In a publish transaction: mark its new documents, and queue those that have a time here for the joins."""
        batch = self._hold(connection) + 1
        if others := [number for number in numbers if number not in times_us]:
            engines.execute(connection, _MARK, others)
        if times_us:
            engines.execute(connection, _QUEUE, *self.key, batch, list(times_us), list(times_us.values()))

    def advance(self, database: Database, topic_id: str, partition: int, offset: int) -> int:
        """Note that all records before an offset are published; returns that or the offset of a faster attempt."""
        moved = sa.update(tables.pipeline_offset).filter_by(**self.key._asdict(), partition=partition)
        # A task that Spark has given up may outlive the topic.
        is_same_topic = sa.exists().where(_pipeline.run == self.token, _pipeline.topic_id == topic_id)
        moved = moved.where(is_same_topic).values(next_offset=sa.func.greatest(_offset.next_offset, offset))
        with database.writing(publishes=True) as connection:
            self._hold(connection)
            if (reached := connection.scalar(moved.returning(_offset.next_offset))) is None:
                raise RevokedError(f"the topic of {self.key} was re-created")
        return int(reached)

    def reposition(self, database: Database, topic_id: str, offsets: Mapping[int, int], *, has_lost: bool) -> None:
        """Between two batches: replace the offsets, because partitions are new, or records were deleted."""
        with database.writing(publishes=True) as connection:
            lost = {"lost_at": sa.func.current_timestamp(), "completed_until": None} if has_lost else {}
            self._update(connection, {"topic_id": topic_id, **lost})
            replace_offsets(connection, self.key, offsets)

    def report(
        self, database: Database, counts: Counts | None = None, *, ends_batch: bool = False, **state: Any
    ) -> None:
        """Show that the run is alive, add to the counts, and set the columns in `state`, such as `error`."""
        added = {name: _pipeline[name] + count for name, count in (counts or Counts())._asdict().items() if count}
        with database.writing(publishes=True) as connection:
            self._update(connection, added | state | ({"batches": _pipeline.batches + 1} if ends_batch else {}))
            if ends_batch:  # failed tasks have left theirs
                connection.execute(sa.delete(tables.settings_lease).filter_by(**self.key._asdict()))

    def _update(self, connection: sa.Connection, values: Mapping[str, Any]) -> None:
        own = sa.update(tables.pipeline).where(_pipeline.run == self.token)
        if not connection.execute(own.values(reported_at=sa.func.current_timestamp(), **values)).rowcount:
            raise self._revoked(connection)

    def _hold(self, connection: sa.Connection) -> int:
        """Keep the right until the transaction ends; returns how many batches are complete."""
        held = "SELECT batches FROM sardonyx_pipeline WHERE run = %s FOR KEY SHARE"
        if (row := engines.execute(connection, held, self.token).fetchone()) is None:
            raise self._revoked(connection)
        return int(row[0])

    def _revoked(self, connection: sa.Connection) -> RevokedError:
        state = load_in(connection, self.key)
        if state is None or state.is_revoked:
            return RevokedError(f"the service's settings no longer leave {self.key} to Spark")
        return RevokedError(f"another run has taken {self.key} over")
