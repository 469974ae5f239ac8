"""The tables of sources and streams, including the sources that Spark reads."""

from __future__ import annotations

from sqlalchemy import (
    BigInteger,
    Boolean,
    Column,
    Double,
    ForeignKey,
    Index,
    Integer,
    Table,
    Text,
)

from sardonyx.store.column_types import EXACT_TEXT, MESSAGE, MOMENT
from sardonyx.store.tables.base import NUMBER, metadata

source = Table(
    "source",
    metadata,
    Column("source_id", Text, primary_key=True),
    Column("stream", Text, primary_key=True),
    Column("etag", EXACT_TEXT),
    Column("last_modified", EXACT_TEXT),
    Column("checked_at", MOMENT),
    Column("succeeded_at", MOMENT),
    Column("due_at", MOMENT),
    Column("failures", Integer, nullable=False, server_default="0"),
    Column("error", MESSAGE),
    Column("repairs", Text),
    Column("backlog_since", MOMENT),
    Column("withheld_count", NUMBER),
    Column("first_polled_at", MOMENT),
)
"""What the service knows of feeds and folders that it reads.

`source_id` is the path, or the URL without credentials. `repairs` names the faults repaired in the last response,
separated by spaces. `backlog_since` is when a first poll began that does not notify, until that poll is complete.
`first_polled_at` keeps that time. `withheld_count` is how many documents the source has stored without notifying.
"""

source_item = Table(
    "source_item",
    metadata,
    Column("source_id", Text, primary_key=True),
    Column("stream", Text, primary_key=True),
    Column("item", EXACT_TEXT, primary_key=True),
    Column("mark", EXACT_TEXT, nullable=False),
)
"""The published entries and files of sources. A row stays for a week after its entry has left the source.

`item` is the hash of an entry or the name of a file, `mark` tells one content of it from another.
"""

seen = Table(
    "sardonyx_seen",
    metadata,
    *(Column(name, BigInteger, primary_key=True, autoincrement=False) for name in ("source", "part", "digest")),
    *(Column(name, BigInteger, nullable=False) for name in ("content", "published_s", "seen_s")),
    sqlite_with_rowid=False,
)
"""The records of snapshots, and the dated entries that have long left a feed. Key and `content` are hashes."""

feed = Table(
    "sardonyx_feed",
    metadata,
    *(Column(name, Text, primary_key=True) for name in ("source_id", "stream")),
    *(Column(name, Text, nullable=False) for name in ("tenant", "url")),
    Column("title", MESSAGE),
    Column("every_seconds", Double, nullable=False),
    Column("notify_backlog", Boolean, nullable=False),
    Column("added_at", MOMENT, nullable=False),
    Column("paused_at", MOMENT),
    Column("removed_at", MOMENT),
    Index("sardonyx_feed_tenant", "tenant"),
)
"""The feeds that were added through the API or the console. The operator is the empty tenant.

The key is that of `source`; a tenant's `source_id` begins with its prefix. `url` has the credentials. A removed feed
has an empty `url`, and stays as long as its items are remembered.
"""

stream = Table(
    "sardonyx_stream",
    metadata,
    Column("stream", Text, primary_key=True),
    Column("profile", Text),
    Column("keep_days", Double),
    Column("clock", Text),
)
"""The streams of feeds and uploads. Only one that was made for them has settings, which the settings file outranks."""

pipeline = Table(
    "sardonyx_pipeline",
    metadata,
    *(Column(name, Text, primary_key=True) for name in ("source_id", "stream")),
    Column("options", Text, nullable=False),
    Column("is_revoked", Boolean, nullable=False),
    Column("run", Text, unique=True),
    Column("error", MESSAGE),
    Column("topic_id", Text),
    *(Column(name, MOMENT) for name in ("reported_at", "completed_until", "lost_at")),
    Column("interval_seconds", Double),
    Column("end_offsets", NUMBER),
    *(
        Column(name, NUMBER, nullable=False, server_default="0")
        for name in ("batches", "documents", "stored", "duplicates", "dead_letters", "notifications")
    ),
    *(Column(name, BigInteger, nullable=False, server_default="0") for name in ("reformatted", "replays", "repaired")),
    *(Column(name, Text) for name in ("attempted_batch", "attempted_settings")),
)
"""The sources that the service leaves to Spark; see `pipelines.Pipeline`. Only the driver with the token `run` may
publish one. `end_offsets` is the sum of the ends of its topic's partitions. `attempted_batch` names the batch that a
job may repeat, and `attempted_settings` is the token of the settings with which it last began that batch."""

pipeline_offset = Table(
    "sardonyx_pipeline_offset",
    metadata,
    *(Column(name, Text, primary_key=True) for name in ("source_id", "stream")),
    Column("partition", Integer, primary_key=True, autoincrement=False),
    Column("next_offset", NUMBER, nullable=False),
)
"""How far Spark has published the partitions of a topic."""

shared_settings = Table(
    "sardonyx_shared_settings",
    metadata,
    Column("token", Text, primary_key=True),
    Column("content", Text, nullable=False),
    Column("is_draining", Boolean, nullable=False),
)
"""One row while the service leaves sources to Spark: its publishing settings as JSON, without secrets. While it
`is_draining`, the service is about to replace it, and no task gets a lease."""

settings_lease = Table(
    "sardonyx_settings_lease",
    metadata,
    Column("lease", Text, primary_key=True),
    *(Column(name, Text, nullable=False) for name in ("source_id", "stream")),
)
"""A row for each portion of messages that a task has begun to publish, and not finished."""

pipeline_document = Table(
    "sardonyx_pipeline_document",
    metadata,
    Column(
        "document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True, autoincrement=False
    ),
    *(Column(name, Text) for name in ("source_id", "stream")),
    *(Column(name, NUMBER) for name in ("batch", "time_us")),
)
"""The documents that Spark has stored. Joins meet them where an advance names them, not in the order of their numbers.

While one waits for the joins, it has the key of its pipeline, its batch, and its event time."""

_is_unjoined = pipeline_document.c.source_id.is_not(None)
Index(
    "sardonyx_pipeline_document_unjoined",
    *(pipeline_document.c[name] for name in ("source_id", "stream", "time_us", "document")),
    sqlite_where=_is_unjoined,
    postgresql_where=_is_unjoined,
)
