"""The settings and columns that tests of deadlines share with their job."""

from datetime import timedelta

from sardonyx import JoinSettings
from tests.support.drivers.join_buckets import counted

SETTINGS = JoinSettings(lateness=timedelta(0), grace=timedelta(0))
SCHEMA = "payload string, document_id string, stream string, timestamp long"
COLUMNS = {name: name for name in ("payload", "document_id", "stream")}


def collected(joined):
    return counted(row.asDict(recursive=True) for row in joined.collect())
