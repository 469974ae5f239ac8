"""The path of a file and its partitions as columns, in `read` and in pipelines."""

from __future__ import annotations

from datetime import date

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.spark.spark_support import configured, drop

pytest.importorskip("pyspark")
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, read, read_results, run_pipeline
from sardonyx.spark.schemas import FILE_PATH
from sardonyx.spark.sources.file_columns import FileColumns

FIELDS = {"n": {"path": "/order/@n", "type": "int"}, "lines": {"each": "/order/line", "fields": {"text": "."}}}
COLUMNS = {"partition_columns": {"day": "date"}, "path_column": "file"}


@pytest.fixture
def expected(tmp_path):
    """Writes two partitions whose documents have equal ids. Returns the `n`, `day` and `file` of each document."""
    rows = []
    for day in (1, 2):
        (file := tmp_path / "in %41+" / f"day=2026-05-0{day}" / "a.parquet").parent.mkdir(parents=True)
        pq.write_table(
            pa.table({"document_id": ["a", "b"], "payload": [f"<order n='{day}'><line/></order>", "<"]}), file
        )
        rows += [(number, date(2026, 5, day), str(file)) for number in (day, None)]
    return set(rows)


def found(rows) -> set[tuple]:
    return set(map(tuple, rows.select("n", "day", "file").collect()))


def test_values_are_unescaped_and_must_exist(spark):
    def values(kind, *paths):
        rows = spark.sql(f"SELECT * FROM VALUES {', '.join(map(repr, paths))} AS paths({FILE_PATH})")
        return [value for (value,) in FileColumns(None, {"c": kind}).add(rows).collect()]

    paths = ("/c=x/C=a%3Ab+ 5%/abc=1/c=2", "/c=__HIVE_DEFAULT_PARTITION__/a")
    assert values("string", *paths) == ["a:b+ 5%", None]
    for path in ("/d=1/a", "/c=x/a"):
        with pytest.raises(Exception, match=f"{path} is in no folder c=VALUE with a value of the type int"):
            values("int", path)


@pytest.mark.parametrize("has_subscriptions", [False, True])
def test_a_stray_file_outside_the_partitions_is_a_dead_letter(spark, tmp_path, has_subscriptions):
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "README.txt").write_text("/order\n")
    source = {"path": f"{tmp_path}/in", **COLUMNS}
    subscriptions = f"{tmp_path}/in/README.txt" if has_subscriptions else None
    run_pipeline(
        PipelineSettings(source=source, fields=FIELDS, subscriptions=subscriptions, sink=f"{tmp_path}/out"), spark=spark
    )
    letters = read_results(spark, tmp_path / "out" / ("" if has_subscriptions else "dead_letters"))
    for rows in (letters, read(tmp_path / "in", FIELDS, **COLUMNS)):
        assert [(row.day, row.file) for row in rows.collect()] == [(None, f"{tmp_path}/in/README.txt")]


def test_read(spark, tmp_path, expected):
    assert found(read(tmp_path, FIELDS, explode="lines", subscriptions=[("all", "/*")], **COLUMNS)) == expected
    with pytest.raises(SettingsError, match="no other column has"):
        read(tmp_path, FIELDS, path_column="N")


@pytest.mark.parametrize(("source", "is_stream"), [({}, False), ({"format": "parquet"}, True)])
@pytest.mark.parametrize("has_subscriptions", [False, True])
def test_a_pipeline(spark, tmp_path, expected, source, is_stream, has_subscriptions):
    (tmp_path / "s.txt").write_text("/order\n")
    settings = PipelineSettings(
        source={"path": f"{tmp_path}/in %41+", **source, **COLUMNS},
        fields=FIELDS,
        explode="lines",
        subscriptions=f"{tmp_path}/s.txt" if has_subscriptions else None,
        sink=f"{tmp_path}/out",
        checkpoint=f"{tmp_path}/state" if is_stream else None,
    )
    run_pipeline(settings, spark=spark)
    rows = read_results(spark, tmp_path / "out" / ("" if has_subscriptions else "documents"))
    if not has_subscriptions:
        rows = rows.unionByName(read_results(spark, tmp_path / "out" / "dead_letters"), allowMissingColumns=True)
    assert found(rows) == expected


@pytest.mark.parametrize(("zone", "table", "hour"), [(None, "documents", 0), ("America/New_York", "", 5)])
def test_a_time_has_the_zone_of_the_pipeline_and_in_read_that_of_the_session(spark, tmp_path, zone, table, hour):
    drop(tmp_path / "at=1970-01-01", "a.xml", "<order n='1'/>")
    drop(tmp_path, "s.txt", "/order\n")
    source = {"path": f"{tmp_path}/at=*", "partition_columns": {"at": "timestamp"}}
    more = {"subscriptions": f"{tmp_path}/s.txt", "spark": {"spark.sql.session.timeZone": zone}} if zone else {}
    with configured(spark, {"spark.sql.session.timeZone": "Asia/Tokyo"}):
        run_pipeline(PipelineSettings(source=source, fields=FIELDS, sink=f"{tmp_path}/out", **more), spark=spark)
        frames = read_results(spark, tmp_path / "out" / table), read(**source, fields=FIELDS)
        assert [rows.selectExpr("unix_seconds(at) / 3600").first()[0] for rows in frames] == [hour, -9]
