"""One table of times goes through every function that takes a column of times, with ANSI mode on and off."""

from __future__ import annotations

import json
from datetime import UTC, datetime

import pytest

pytest.importorskip("pyspark")

from sardonyx import Subscription
from sardonyx.spark import PipelineSettings, join, match_each_batch, matcher, publish_each_batch, run_pipeline
from sardonyx.spark.column.times import time_columns
from tests.service.conftest import client_of, make
from tests.support.kafka_admin import until

NOON = datetime(2026, 5, 4, 12, tzinfo=UTC)
SECONDS = int(NOON.timestamp())
VALID = {
    "iso": "2026-05-04T12:00:00Z",
    "offset": "2026-05-04 14:00:00+02:00",
    "feed": "Mon, 04 May 2026 12:00:00 GMT",
    "seconds": str(SECONDS),
    "milliseconds": str(SECONDS * 1000),
}
INVALID = {"word": "n/a", "empty": "", "ambiguous": "04/05/2026", "no such day": "2026-02-30T12:00:00Z"}
EXPECTED = sorted([*((name, "noon") for name in VALID), *((name, "timestamp") for name in INVALID)])
ROWS = [
    ("mark", "<mark k='1'/>", "2026-05-04T11:59:59Z"),
    *((name, f"<r k='1' n='{name}'/>", time) for name, time in (VALID | INVALID).items()),
]
AT_NOON = Subscription("noon", "/mark[@k->a] FOLLOWED BY{a = b, 1 s TO 1 s} /r[@k->b]", "xscl")
COLUMNS = {"payload": "xml", "document_id": "id", "timestamp": "sent"}


@pytest.fixture(params=["true", "false"], ids=["ansi", "legacy"])
def frame(spark, request):
    before = spark.conf.get("spark.sql.ansi.enabled")
    spark.conf.set("spark.sql.ansi.enabled", request.param)
    values = ", ".join(map(repr, ROWS))
    yield spark.sql(f"SELECT * FROM VALUES {values} AS cases(id, xml, sent)").coalesce(1)
    spark.conf.set("spark.sql.ansi.enabled", before)


def outcomes(joined):
    return sorted((row.document_id, row.error.kind if row.error else row.subscription_id) for row in joined.collect())


@pytest.mark.soak
@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_join(frame, joins_on):
    assert outcomes(join(frame, [AT_NOON], **COLUMNS, joins_on=joins_on)) == EXPECTED


@pytest.mark.soak
def test_match_each_batch(frame, tmp_path):
    found = []
    match = match_each_batch(
        lambda: (1, [AT_NOON]), tmp_path, lambda *_: None, **COLUMNS,
        write_joined=lambda joined, _: found.extend(outcomes(joined)),
    )  # fmt: skip
    match(frame, 0)
    assert found == EXPECTED


def test_the_arrival_of_a_matcher(frame):
    query = f"/r[current-dateTime() = xs:dateTime('{VALID['iso']}')]"
    column = matcher([Subscription("noon", query, "xpath3")])("xml", document_id="id", arrival="sent")
    rows = frame.select("id", column).collect()[1:]
    found = [(name, value.error.kind if value.error else value.notifications[0][0]) for name, value in rows]
    assert sorted(found) == EXPECTED


def test_publish_each_batch(frame, store_database, tmp_path):
    settings = {"store": store_database, "streams": {"shop": {"sources": [{"pipeline": "job"}]}}}
    (file := tmp_path / "service.yaml").write_text(json.dumps(settings))
    with client_of(service := make(tmp_path, **settings)):
        service.register(Subscription("all", "/r"))
        until(lambda: any(source.pipeline for source in service.sources()), "the grant")
        publish_each_batch(file, "job", **COLUMNS)(frame, 0)
        documents = [service.document(stored.number) for stored in service.documents()]
        found = [(document.document_id, "noon" if document.timestamp == NOON else "other") for document in documents]
        found += [(letter.document_id, letter.kind) for letter in service.dead_letters()]
    assert sorted(found) == EXPECTED


@pytest.mark.soak
def test_a_pipeline(spark, frame, tmp_path):
    frame.write.parquet(f"{tmp_path}/in")
    (file := tmp_path / "s.json").write_text(json.dumps([{"id": "noon", "query": AT_NOON.query, "language": "xscl"}]))
    source = {"path": f"{tmp_path}/in", "format": "parquet", **COLUMNS}
    mode = {"spark.sql.ansi.enabled": spark.conf.get("spark.sql.ansi.enabled")}
    settings = PipelineSettings(source=source, subscriptions=str(file), sink=f"{tmp_path}/out", spark=mode)
    run_pipeline(settings, spark=spark)
    assert outcomes(spark.read.parquet(f"{tmp_path}/out")) == EXPECTED


def test_numbers_become_times_or_the_texts_of_the_table(frame):
    numbers = frame.limit(1).selectExpr(f"{SECONDS * 1000} AS a", f"double({SECONDS}) AS b", "double('NaN') AS c")
    row = numbers.select(
        *(column for name in numbers.columns for column in time_columns(numbers[name], session_zone="UTC"))
    ).first()
    assert tuple(row) == (None, f"UTC {VALID['milliseconds']}", SECONDS * 10**6, None, None, "UTC NaN")
