"""Timestamp columns of text and of whole numbers are read as all other event times are."""

import json
from datetime import UTC, datetime

import pytest

pytest.importorskip("pyspark")
from pyspark.sql import SparkSession
from pyspark.sql.functions import lit

from sardonyx import JoinSettings, Subscription
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, join, read_results, run_pipeline
from sardonyx.spark.column.times import read_time
from tests.spark.spark_support import configured, drop

SOON = Subscription("soon", "/on->a[@k->x] FOLLOWED BY{x = y, 5 min} /off[@k->y]", "xscl", ignore_namespaces=True)
UNANSWERED = "/on[@k->x] NOT FOLLOWED BY{x = y, 5 min} /off[@k->y]"


@pytest.mark.parametrize("kind", ["string", "bigint"])
def test_dates_without_separators_and_milliseconds(spark: SparkSession, kind: str) -> None:
    events = [("on", 20250309), ("off", 20250310), ("on", 1741651200000), ("off", 20250311000400), ("off", 20250231)]
    rows = [(str(at), f"<{name} xmlns='urn:v1' k='1'/>") for name, at in events]
    frame = spark.createDataFrame(rows, "id string, xml string").selectExpr("*", f"cast(id AS {kind}) AS at")
    found = join(frame, [SOON], payload="xml", document_id="id", timestamp="at").collect()
    assert [row.document_ids for row in found if row.error is None] == [["1741651200000", "20250311000400"]]
    (error,) = (row.error for row in found if row.error is not None)
    assert (error.kind, "'20250231' is ambiguous" in error.message) == ("timestamp", True)


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
def test_ambiguous_values_of_a_column_are_refused_and_mark_absences(spark: SparkSession, joins_on) -> None:
    replies = {"1": "260504", "2": "soon", "3": "2026-05-04", "4": None}
    rows = [(f"on{key}", f"<on k='{key}'/>", "2026-05-04T14:00:00Z") for key in "12345"]
    rows += [(f"off{key}", f"<off k='{key}'/>", time) for key, time in replies.items()]
    frame = spark.createDataFrame(rows, "id string, xml string, at string")
    columns = {"payload": "xml", "document_id": "id", "timestamp": "at"}
    options = {"joins": JoinSettings(time_zone="UTC"), "until": datetime.fromisoformat("2026-05-05")}
    found = join(frame, [Subscription("j", UNANSWERED, "xscl")], **columns, **options, joins_on=joins_on).collect()
    marks = {row.document_id: row.uncertainty for row in found if row.error is None}
    assert marks == dict.fromkeys(["on1", "on2", "on3", "on4"], "unread_input") | {"on5": None}
    letters = sorted((row.document_id, row.error.kind) for row in found if row.error is not None)
    assert letters == [(name, "timestamp") for name in ("off1", "off2", "off4", "on3")]


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
@pytest.mark.parametrize("time_zone", [None, "America/Chicago"])
def test_local_times_pair_in_their_zone_or_are_refused(spark: SparkSession, joins_on, time_zone) -> None:
    rows = [("on", "<on k='1' at='20260504090000'/>"), ("off", "<off k='1' at='20260504090100-0500'/>")]
    frame = spark.createDataFrame(rows, "id string, xml string").coalesce(1)
    joins = JoinSettings(timestamps={"lab": "/*/@at"}, time_zone=time_zone)
    found = join(frame, [SOON], payload="xml", document_id="id", stream=lit("lab"), joins=joins, joins_on=joins_on)
    (row,) = found.collect()
    assert (row.document_id, row.error and row.error.kind) == (("off", None) if time_zone else ("on", "timestamp"))


def test_a_reply_from_the_future_marks_the_absence_of_an_earlier_chunk(spark: SparkSession, monkeypatch) -> None:
    monkeypatch.setattr("sardonyx.spark.joins.batch.CHUNK_DOCUMENTS", 2)
    rows = [(f"on{key}", f"<on k='{key}'/>", f"2026-05-04T1{key}:00:00Z") for key in "123"]
    rows.append(("off1", "<off k='1'/>", "2126-05-04T11:01:00Z"))
    frame = spark.createDataFrame(rows, "id string, xml string, at string").coalesce(1)
    columns = {"payload": "xml", "document_id": "id", "timestamp": "at"}
    found = join(frame, [Subscription("j", UNANSWERED, "xscl")], **columns, joins_on="driver").collect()
    assert {row.document_id: row.uncertainty for row in found if not row.error} == {"on1": "unread_input", "on2": None}


def test_a_table_without_a_time_is_refused(spark: SparkSession) -> None:
    frame = spark.sql("SELECT 'on' AS id, '<on k=\"1\"/>' AS xml")
    for timestamp in (None, lit(None)):
        with pytest.raises(SettingsError, match="no time of arrival"):
            join(frame, [SOON], payload="xml", document_id="id", timestamp=timestamp)
    with pytest.raises(SettingsError, match=r"stream=lit\('lab'\)"):
        join(frame, [SOON], payload="xml", document_id="id", joins=JoinSettings(timestamps={"lab": "/*/@at"}))


@pytest.mark.parametrize(
    ("time_zone", "in_pipeline", "offset"),
    [(None, False, "-05:00"), ("Asia/Tokyo", False, "+09:00"), (None, True, "Z"), ({"lab": "+02:00"}, True, "+02:00")],
)
def test_every_notation_and_until_are_read_in_one_zone(spark: SparkSession, tmp_path, time_zone, in_pipeline, offset):
    """A pipeline's SQL runs in UTC, whatever the zone of the session."""
    times = ["2026-05-04 09:00:00", "2026/05/04 09:00", "20260504090000", f"2026-05-04T09:00:00{offset}"]
    times.append(f"2026-05-04T09:00:01{offset}")  # its deadline is after `until`
    rows = [{"id": str(number), "xml": f"<on k='{number}'/>", "at": time} for number, time in enumerate(times)]
    drop(tmp_path / "in", "rows.json", "\n".join(map(json.dumps, rows)))
    drop(tmp_path, "s.json", json.dumps([{"id": "j", "language": "xscl", "query": UNANSWERED}]))
    columns = {"payload": "xml", "document_id": "id", "timestamp": "at"}
    until = datetime.fromisoformat("2026-05-04T09:05")
    options = {"joins": JoinSettings(time_zone=time_zone), "joins_on": "driver", "until": until}
    with configured(spark, {"spark.sql.session.timeZone": "America/Chicago"}):
        if in_pipeline:
            source = {"path": f"{tmp_path}/in", "format": "json", "stream": "lab", **columns}
            places = {"subscriptions": f"{tmp_path}/s.json", "sink": f"{tmp_path}/out"}
            run_pipeline(PipelineSettings(source=source, **places, **options), spark=spark)
            joined = read_results(spark, tmp_path / "out")
        else:
            joined = join(spark.read.json(f"{tmp_path}/in"), tmp_path / "s.json", **columns, **options)
        found = sorted(map(tuple, joined.selectExpr("document_id", "unix_seconds(due)").collect()))
    assert found == [(name, datetime.fromisoformat(f"2026-05-04T09:05{offset}").timestamp()) for name in "0123"]


def test_a_date_is_read_in_a_zone_that_only_java_knows(spark: SparkSession) -> None:
    with configured(spark, {"spark.sql.session.timeZone": "PST"}):
        frame = spark.sql("""SELECT 'on' AS id, '<on k="1"/>' AS xml, DATE '2026-05-04' AS at""")
        columns = {"payload": "xml", "document_id": "id", "timestamp": "at"}
        found = join(frame, [Subscription("j", UNANSWERED, "xscl")], **columns, until=datetime(2026, 5, 6, tzinfo=UTC))
        assert found.toArrow()["due"].to_pylist() == [datetime(2026, 5, 4, 7, 5, tzinfo=UTC)]


def test_a_zone_that_only_java_knows_fails_only_local_times() -> None:
    assert read_time(b"PST Mon, 04 May 2026 12:00:00 GMT") == read_time(b"GMT+8 2026/05/04 20:00")
    with pytest.raises(ValueError, match="the session's zone 'PST' is unknown"):
        read_time(b"PST 2026/05/04 09:00")
