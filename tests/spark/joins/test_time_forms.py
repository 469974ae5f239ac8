"""Timestamp columns of text and of whole numbers are read as all other event times are."""

import pytest

pytest.importorskip("pyspark")
from pyspark.sql import SparkSession
from pyspark.sql.functions import lit

from sardonyx import JoinSettings, Subscription
from sardonyx.errors import SettingsError
from sardonyx.spark import join

SOON = Subscription("soon", "/on->a[@k->x] FOLLOWED BY{x = y, 5 min} /off[@k->y]", "xscl", ignore_namespaces=True)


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
def test_seconds_that_look_like_dates_get_a_warning(spark: SparkSession, caplog, joins_on) -> None:
    frame = spark.createDataFrame([("1", "<on k='1'/>", 260504)], "id string, xml string, at bigint")
    join(frame, [SOON], payload="xml", document_id="id", timestamp="at", joins_on=joins_on)
    assert caplog.text.count("the event time 260504 counts as seconds") == 1


@pytest.mark.parametrize("joins_on", ["driver", "executors"])
@pytest.mark.parametrize("time_zone", [None, "America/Chicago"])
def test_local_times_pair_in_their_zone_or_get_one_warning(spark: SparkSession, caplog, joins_on, time_zone) -> None:
    rows = [("on", "<on k='1' at='20260504090000'/>"), ("off", "<off k='1' at='20260504090100-0500'/>")]
    frame = spark.createDataFrame(rows, "id string, xml string").coalesce(1)
    joins = JoinSettings(timestamps={"lab": "/*/@at"}, time_zone=time_zone)
    found = join(frame, [SOON], payload="xml", document_id="id", stream=lit("lab"), joins=joins, joins_on=joins_on)
    assert (found.count(), caplog.text.count("has no time zone")) == ((1, 0) if time_zone else (0, 1))


def test_a_table_without_a_time_is_refused(spark: SparkSession) -> None:
    frame = spark.sql("SELECT 'on' AS id, '<on k=\"1\"/>' AS xml")
    for timestamp in (None, lit(None)):
        with pytest.raises(SettingsError, match="no time of arrival"):
            join(frame, [SOON], payload="xml", document_id="id", timestamp=timestamp)
    with pytest.raises(SettingsError, match=r"stream=lit\('lab'\)"):
        join(frame, [SOON], payload="xml", document_id="id", joins=JoinSettings(timestamps={"lab": "/*/@at"}))
