"""The notification ids that the services of the releases gave by default."""

from types import SimpleNamespace

import sqlalchemy as sa

from sardonyx.notification_ids import notification_id
from sardonyx.store import tables
from sardonyx.store.migrations.versions.v0036_issued_ids import _id_by_third_rule
from sardonyx.store.reading import pages


def without_tenant(name):
    return name.partition(":")[2] if name.startswith("@") else name


def as_released(connection, row):
    """The releases hashed the id of a pair with its stream once more, and left out the stream of a derived document."""
    plain = notification_id(row.document_id, row.subscription_id)
    derived = connection.scalar(sa.select(tables.derived_document.c.stream).filter_by(document_id=row.document_id))
    if derived and row.notification_id == notification_id(without_tenant(derived), plain):
        return row._replace(issued_id=plain)
    stream = connection.scalar(sa.select(tables.document.c.stream).filter_by(number=row.document))
    return row._replace(issued_id=_id_by_third_rule(connection, SimpleNamespace(**row._asdict(), stream=stream)))


def rows_as_released(connection, *arguments, read=pages._rows):
    """Replaces `pages._rows`. The rows from before the upgrade are left to the migration."""
    last_old = connection.scalar(sa.select(tables.store.c.without_stream_up_to))
    return [as_released(connection, row) if row.number > last_old else row for row in read(connection, *arguments)]
