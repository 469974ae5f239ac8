"""The tables of the state and the time of the service's joins."""

from __future__ import annotations

from sqlalchemy import (
    Boolean,
    Column,
    ForeignKey,
    Index,
    Integer,
    LargeBinary,
    Table,
    Text,
)

from sardonyx.store.column_types import EXACT_TEXT, MOMENT
from sardonyx.store.tables.base import NUMBER, metadata

join_snapshot = Table(
    "sardonyx_join_snapshot",
    metadata,
    Column("tenant", Text, primary_key=True),
    Column("part", Integer, primary_key=True, autoincrement=False),
    Column("document", NUMBER, nullable=False),
    Column("content", LargeBinary, nullable=False),
    Column("advance", NUMBER),
)
"""The state of a tenant's joins after a `document` and an `advance`, in parts. The operator is the empty tenant."""

join_advance = Table(
    "sardonyx_join_advance",
    metadata,
    Column("number", NUMBER, primary_key=True, autoincrement=False),
    Column("tenant", Text, nullable=False),
    *(Column(name, NUMBER, nullable=False) for name in ("document", "time_us", "most", "calls")),
    Column("held", Text, nullable=False),
    Column("advanced_at", MOMENT, nullable=False),
    Column("pause", Text),
)
"""After a `document`, the deadlines of a tenant's joins that were due before `time_us` have fired.

That took so many `calls`, each of which ended after about `most` notifications. It left out the readers of the streams
in `held`, a JSON list. A row with a `pause` has fired nothing, but has begun or ended pauses of absences at `time_us`.
"""

join_clock = Table(
    "sardonyx_join_clock",
    metadata,
    Column("tenant", Text, primary_key=True),
    *(Column(name, NUMBER, nullable=False) for name in ("clock_us", "since_us")),
)
"""The largest timestamp of each stream set of a tenant's joins, and the service's uptime when it was reached.

`tenant` has the tenant, a space and the id of the stream set."""

dated_stream = Table(
    "sardonyx_dated_stream",
    metadata,
    Column("stream", EXACT_TEXT, primary_key=True),
    Column("is_dated", Boolean, nullable=False),
)
"""Whether the last document that joins got from a stream has stated its own time."""

join_period = Table(
    "sardonyx_join_period",
    metadata,
    Column("number", Integer, primary_key=True, autoincrement=False),
    *(Column(name, NUMBER) for name in ("last_document", "last_advance", "lateness_us")),
)
"""The `lateness` with which joins have got the documents and advances up to two numbers, which are null while it lasts.

`lateness_us` is null for the period of the releases that have not recorded it."""

stream_clock = Table(
    "sardonyx_stream_clock",
    metadata,
    Column("stream", Text, primary_key=True),
    Column("clock", Text, nullable=False),
)
"""For each stream whose profile has business dates, its clock at the last start of the service."""

single_watermark = Table(
    "sardonyx_single_watermark", metadata, Column("last_document", NUMBER, primary_key=True, autoincrement=False)
)
"""At most one row: the last document that a release before 0.4.0 has stored."""

uptime = Table(
    "sardonyx_uptime",
    metadata,
    Column("total_us", NUMBER, primary_key=True, autoincrement=False),
    Column("running_at", MOMENT, nullable=False),
)
"""At most one row: for how long services had run with joins over time, at the last heartbeat."""

outage = Table(
    "sardonyx_outage",
    metadata,
    *(Column(name, EXACT_TEXT, primary_key=True) for name in ("source", "stream")),
    Column("place", Integer, primary_key=True, autoincrement=False),
    Column("cause", Text, nullable=False),
    Column("since", MOMENT, nullable=False),
    Column("until", MOMENT),
)
"""When a source was not read, in the order of `place`. The empty `source` is the service itself."""

join_queue = Table(
    "sardonyx_join_queue",
    metadata,
    Column(
        "document", NUMBER, ForeignKey("document.number", ondelete="CASCADE"), primary_key=True, autoincrement=False
    ),
    Column("tenant", Text, primary_key=True),
    Column("stream", Text),
    *(Column(name, NUMBER) for name in ("time_us", "payload_bytes")),
)
"""The documents that were too far ahead for a tenant's joins. These joins meet them where an advance names them.

The columns after the key are null once the document is joined. The operator is the empty tenant."""

_is_waiting = join_queue.c.stream.is_not(None)
Index(
    "sardonyx_join_queue_waiting",
    *(join_queue.c[name] for name in ("tenant", "stream", "time_us", "document")),
    sqlite_where=_is_waiting,
    postgresql_where=_is_waiting,
)

join_rebuild = Table(
    "sardonyx_join_rebuild",
    metadata,
    Column("subscription", NUMBER, primary_key=True, autoincrement=False),
    Column("version", NUMBER, nullable=False),
    Column("began_us", NUMBER),
    *(Column(name, Text) for name in ("former", "settled")),
    *(Column(name, NUMBER) for name in ("document", "advance", "notification")),
    *(Column(name, NUMBER) for name in ("paused_us", "paused_document", "paused_advance")),
)
"""The joins that the change `version` has edited or paused, or has registered to start from the stored documents.

Until the service has rebuilt a join, `document`, `advance` and `notification` have the newest numbers at that change,
and `former` has the fields from before it as JSON. Documents that arrived before `began_us` are not replayed. `settled`
is JSON that the last rebuild has left for the next.

A pause copies two of these numbers to `paused_document` and `paused_advance`, since resuming the join renews them.
`paused_us` is the time of that pause, and stays after the rebuild.
"""

_is_due = join_rebuild.c.document.is_not(None)
Index("sardonyx_join_rebuild_due", join_rebuild.c.subscription, sqlite_where=_is_due, postgresql_where=_is_due)

included_sample = Table(
    "sardonyx_included_sample",
    metadata,
    *(Column(name, NUMBER, primary_key=True, autoincrement=False) for name in ("subscription", "sample")),
    Column("published_copy", NUMBER),
)
"""The samples that the replays of a join read. `published_copy` is the first equal document, which the join skips."""

reported_request = Table(
    "sardonyx_reported_request",
    metadata,
    *(Column(name, NUMBER, primary_key=True, autoincrement=False) for name in ("subscription", "document")),
    *(Column(name, Boolean, nullable=False) for name in ("is_answered", "is_doubtful")),
    *(Column(name, NUMBER, nullable=False) for name in ("searched_with", "searched_up_to")),
)
"""The documents and samples for which a join has reported an absence. A row outlasts its notification.

The console searches for late replies, and notes its progress here: `searched_with` is a checksum of the query, and
`searched_up_to` is the number of the last document that it has read. `is_doubtful` says that a limit has refused a
possible reply. `is_answered` is also set if the present query no longer takes the document for a request.
"""
