from types import SimpleNamespace

import pytest
import sqlalchemy as sa


def without_tenant(name):
    return name.partition(":")[2] if name.startswith("@") else name


@pytest.fixture
def ids_of_released_services(monkeypatch):
    """Lets the service give the rows that it logs after an upgrade the ids that the releases have recorded.

    These hashed the id of a pair with its stream once more, and left out the stream of a derived document. Rows from
    before the upgrade are left to the migration.
    """
    from sardonyx.notification_ids import notification_id
    from sardonyx.store import tables
    from sardonyx.store.migrations.versions.v0036_issued_ids import _id_by_third_rule
    from sardonyx.store.reading import pages

    def rows(connection, *arguments, read=pages._rows):
        last_old = connection.scalar(sa.select(tables.store.c.without_stream_up_to))
        return [as_released(connection, row) if row.number > last_old else row for row in read(connection, *arguments)]

    def as_released(connection, row):
        plain = notification_id(row.document_id, row.subscription_id)
        derived = connection.scalar(sa.select(tables.derived_document.c.stream).filter_by(document_id=row.document_id))
        if derived and row.notification_id == notification_id(without_tenant(derived), plain):
            return row._replace(issued_id=plain)
        stream = connection.scalar(sa.select(tables.document.c.stream).filter_by(number=row.document))
        return row._replace(issued_id=_id_by_third_rule(connection, SimpleNamespace(**row._asdict(), stream=stream)))

    monkeypatch.setattr(pages, "_rows", rows)
