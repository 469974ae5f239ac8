"""The typed columns of a pipeline, in each sink and layout."""

from __future__ import annotations

import json
from datetime import UTC, date, datetime
from decimal import Decimal

import pytest
import yaml

pytest.importorskip("pyspark")
from click.testing import CliRunner
from pyspark.sql.types import StructType

from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings, read_results, run_pipeline
from sardonyx.spark.jvm.hadoop import HadoopPath
from sardonyx.spark.sinks.messages import as_messages
from sardonyx.spark.sinks.results import store_fields, stored_fields
from tests.spark.spark_support import configured, drop

FIELDS = {
    "the.value": "/s:order/s:name",
    "total": {"path": "/s:order/@total", "type": "decimal(12,2)"},
    "sent": ["/s:order/@sent", "timestamp"],
    "days": ["//s:day", "array<date>"],
}
ORDER = """<order xmlns="urn:shop" total="{}" sent="2026-05-01T12:00:00.123456Z">
<name>Zoë</name><day>0001-01-01</day></order>"""
SENT = datetime(2026, 5, 1, 12, 0, 0, 123456, UTC)


def settings(folder, sink=None, **more) -> PipelineSettings:
    base = {"source": str(folder / "in"), "subscriptions": str(folder / "s.jsonl"), "fields": FIELDS}
    options = {"namespaces": {"s": "urn:shop"}}
    return PipelineSettings(**base | more, field_options=options, sink={"path": str(folder / "out"), **(sink or {})})


def stored(spark, folder, *columns) -> list[tuple]:
    rows = read_results(spark, folder / "out").select("document_id", "subscription_id", "error.kind", *columns)
    return sorted((tuple(row.values()) for row in rows.toArrow().to_pylist()), key=lambda row: str(row[:3]))


@pytest.mark.parametrize("sink", [{"format": "json"}, {"by_outcome": True}])
def test_values_keep_their_types_and_failed_casts_are_reported(spark, tmp_path, sink, caplog):
    for name, text in {"good": ORDER.format("9.5&#4;"), "odd": ORDER.format("plenty"), "torn": "<order"}.items():
        drop(tmp_path / "in", name, text)
    drop(tmp_path, "s.jsonl", '{"id": "all", "query": "/*"}\n')
    reports = []
    # A computed value reads no node, so each total is rescued, and one that cannot be cast is an error.
    fields = FIELDS | {
        "total": ["string(/*/@total)", "decimal(12,2)"],
        "line": ["//s:name", "xml"],
        "rescued": {"type": "rescued"},
    }
    with pytest.warns(UserWarning, match="field 'line' becomes the column 'field_line'"):
        run_pipeline(settings(tmp_path, sink, fields=fields, limits={"repair": True}), reports.append, spark)
    others = ("Zoë", SENT, [date(1, 1, 1)], '<name xmlns="urn:shop">Zoë</name>')
    rescued = [{"path": "/s:order/@total", "text": "plenty"}]
    assert stored(spark, tmp_path, "total", "`the.value`", "sent", "days", "field_line", "rescued") == [
        ("good", "all", None, Decimal("9.50"), *others, [{"path": "/s:order/@total", "text": "9.5"}]),
        ("odd", "all", None, None, *others, rescued),
        ("odd", None, "cast", None, *others, rescued),
        ("torn", None, "not_well_formed", *[None] * 6),
    ]
    assert [reports[0].counts[name] for name in ("field_errors", "rescued_values", "repaired_documents")] == [1, 2, 1]
    assert caplog.text.count("/s:order/@total (2)") == caplog.text.count("'good': control_character in 1") == 1


def test_a_row_for_each_element_and_one_for_each_fault(spark, tmp_path, caplog):
    drop(tmp_path / "in", "a", "<o n='1'><b k='K'><l><q>2</q><t>x</t></l><l><q>many</q></l></b></o>")
    drop(tmp_path / "in", "b", "<o n='2'/>")
    drop(tmp_path, "s.jsonl", '{"id": "all", "query": "/*"}\n')
    lines = {"each": "l", "fields": {"the.q": ["q", "int"], "tags": ["t", "array<string>"], "lost": "z"}}
    fields = {"body": {"path": "/o/b", "fields": {"k": "@k", "lines": lines}}, "n": "/o/@n"}
    run_pipeline(settings(tmp_path, {"format": "json"}, fields=fields, explode="body.lines"), spark=spark)
    assert read_results(spark, tmp_path / "out").columns[-5:] == ["k", "the.q", "tags", "lost", "n"]
    assert sorted(stored(spark, tmp_path, "k", "`the.q`", "tags", "n"), key=str) == [
        ("a", "all", None, "K", 2, ["x"], "1"),
        ("a", "all", None, "K", None, None, "1"),
        ("a", None, "cast", "K", None, None, "1"),
        ("b", "all", None, None, None, None, "2"),
    ]
    assert [each.split()[1] for each in caplog.messages if each.startswith("field")] == ["'body.lines.lost'"]


def test_only_the_first_row_of_a_document_has_its_rescued_values(spark, tmp_path):
    drop(tmp_path / "in", "a", "<o new='x'><l><t>1</t><t>2</t></l><l><t>3</t></l></o>")
    drop(tmp_path / "in", "b", "<o new='x'/>")
    drop(tmp_path, "s.jsonl", '{"id": "all", "query": "/*"}\n')
    fields = {"lines": {"each": "/o/l", "fields": {"t": ["t", "array<int>"]}}, "rescued": {"type": "rescued"}}
    run_pipeline(settings(tmp_path, fields=fields, explode="lines.t"), spark=spark)
    rescued = [{"path": "/o/@new", "text": "x"}]
    rows = stored(spark, tmp_path, "t", "rescued")
    assert dict(row[-2:] for row in rows) == {1: rescued, 2: None, 3: None, None: rescued}


def test_only_the_first_fault_of_a_document_repeats_its_arrays(spark, tmp_path):
    drop(tmp_path / "in", "a", f"<o n='1'><b k='K'>{'<l>many</l>' * 50}</b></o>")
    drop(tmp_path / "in", "torn", "<o")
    drop(tmp_path, "s.jsonl", '{"id": "all", "query": "/*"}\n')
    body = {"path": "/o/b", "fields": {"the.k": "@k", "lines": {"each": "l", "fields": {"q": [".", "int"]}}}}
    fields = {"body": body, "results": ["//l", "array<string>"], "fields": "/o/@n"}
    run_pipeline(settings(tmp_path, fields=fields), spark=spark)
    whole, brief = ("K", [{"q": None}] * 50, ["many"] * 50, "1"), ("K", None, None, "1")
    assert sorted(stored(spark, tmp_path, "body.`the.k`", "body.lines", "results", "fields"), key=str) == [
        ("a", "all", None, *whole),
        *[("a", None, "cast", *brief)] * 49,
        ("a", None, "cast", *whole),
        ("torn", None, "not_well_formed", None, None, None, None),
    ]


def test_an_unedited_draft_is_accepted_under_free_column_names(tmp_path):
    drop(tmp_path, "o.xml", "<o Result='r' field_result='f'><line kind='a' n='1'/><line kind='b' n='2'/></o>")
    draft = yaml.safe_load(CliRunner().invoke(main, ["fields", "--names", "short", str(tmp_path / "o.xml")]).stdout)
    given = PipelineSettings(source="in", subscriptions="s.txt", explode="line", record="/all/o", **draft)
    names = [name.lower() for name in given.explosion().schema.names]
    assert (names, given.source.record) == (
        ["field_field_result", "field_result", "field_kind", "n", "rescued"],
        "/all/o",
    )
    with pytest.warns(UserWarning, match="becomes the column 'field_") as told:
        given.typed_fields(warns=True)
    assert len(told) == 2


def test_with_a_draft_values_outside_the_records_are_dead_letters(spark, tmp_path):
    drop(tmp_path, "s.jsonl", '{"id": "all", "query": "/*"}\n')
    drop(tmp_path / "in", "a.xml", "<posts><post n='1'/><post n='2'/></posts>")
    drafted = CliRunner().invoke(main, ["fields", "--record", "/posts/*", str(tmp_path / "in" / "a.xml")])
    drop(tmp_path / "in", "b.xml", "<posts site='de'><post n='3'/></posts>")
    drop(tmp_path / "in", "c.xml", "<users><user n='4'/></users>")
    paths = {"source": tmp_path / "in", "subscriptions": tmp_path / "s.jsonl", "sink": tmp_path / "out"}
    given = {name: str(path) for name, path in paths.items()} | yaml.safe_load(drafted.stdout)
    run_pipeline(PipelineSettings(record="/posts/*", **given), spark=spark)
    rows = read_results(spark, given["sink"]).collect()
    assert sorted(int(row.post___n) for row in rows if row.error is None) == [1, 2, 3]
    no_records, outer_value = sorted(row.error.message for row in rows if row.error)
    assert "no element '/posts/*'" in no_records
    assert "in no record: site='de'" in outer_value


def test_a_wrong_explode_is_refused_before_spark_starts(tmp_path):
    fields = {"lines": {"each": "/o/l", "fields": {"result": "r"}}, "tags": ["//t", "array<string>"]}
    with pytest.raises(SettingsError, match="explode is 'line'; it must name one of the arrays"):
        settings(tmp_path, fields=fields, explode="line")
    kafka = {"format": "kafka", "options": {"topic": "t"}}
    with pytest.raises(SettingsError, match="explode is for tables and files"):
        PipelineSettings(source="in", subscriptions="s.txt", fields=fields, explode="tags", sink=kafka)


def test_a_stream_with_joins_can_gain_a_field_but_not_change_a_type(spark, tmp_path):
    join = {"id": "j", "language": "xscl", "query": "//b->x"}
    drop(tmp_path, "s.jsonl", f'{{"id": "all", "query": "/*"}}\n{json.dumps(join)}\n')

    def run(name, fields):
        drop(tmp_path / "in", name, f"<{name} n='7'/>")
        source = {"path": str(tmp_path / "in"), "timestamp": "modificationTime"}
        run_pipeline(settings(tmp_path, source=source, fields=fields, checkpoint=str(tmp_path / "state")), spark=spark)

    run("a", {"name": "name(/*)"})
    run("b", {"n": ["/*/@n", "int"]})
    assert stored(spark, tmp_path, "name", "n") == [
        ("a", "all", None, "a", None),
        ("b", "all", None, None, 7),
        ("b", "j", None, None, None),
    ]
    with pytest.raises(SettingsError, match="holds the field 'n' of the type int"):
        run("c", {"n": "/*/@n"})


@pytest.mark.parametrize("is_stream", [False, True])
def test_a_field_that_no_document_has_gets_a_warning(spark, tmp_path, caplog, is_stream):
    drop(tmp_path / "in", "with", ORDER.format("plenty").replace("Zoë", "<a>Zed</a><b>9</b>"))
    drop(tmp_path / "in", "without", "<other/>")
    drop(tmp_path, "s.jsonl", '{"id": "all", "query": "/*"}\n')
    more, reports = {"checkpoint": str(tmp_path / "state")} if is_stream else {}, []
    run_pipeline(settings(tmp_path, fields=FIELDS | {"lost": "/order/name"}, **more), reports.append, spark)
    lost, joined = sorted(message for message in caplog.messages if message.startswith("field"))
    assert (
        lost
        == "field 'lost' is in no document; check its path, and namespaces or ignore_namespaces under field_options"
    )
    assert joined.startswith("field 'the.value': ")
    assert "{type: rescued}" in joined
    assert not [name for name in reports[0].counts if name.startswith("sardonyx")]


def test_a_misleading_field_and_transformation_get_one_warning_each(spark, tmp_path):
    drop(tmp_path / "in", "one", "<order><paid>true</paid></order>")
    drop(tmp_path, "s.jsonl", '{"id": "t", "language": "xquery", "query": "/order[paid = true]"}\n')
    with pytest.warns(UserWarning, match="paid = 'true'") as told:
        run_pipeline(settings(tmp_path, fields={"paid": "/order/paid = true()"}), None, spark)
    assert len([each for each in told if "paid = 'true'" in str(each.message)]) == 2


def test_times_as_text_are_exact_in_any_zone_of_the_session(spark):
    row = "SELECT 'd' document_id, 's' subscription_id, 'n' notification_id, timestamp'1800-01-01 00:00:00Z' sent"
    with configured(spark, {"spark.sql.session.timeZone": "America/New_York"}):
        (record,) = as_messages(spark.sql(row), {}).collect()
    assert json.loads(record.value)["sent"] == "1800-01-01T00:00:00.000000Z"


def test_fields_are_in_the_value_of_a_kafka_record(spark):
    row = "SELECT 'd' document_id, 's' subscription_id, 'n' notification_id, 'mine' key, 7 value"
    (record,) = as_messages(spark.sql(row), {}).collect()
    assert (record.key, json.loads(record.value)["key"], json.loads(record.value)["value"]) == ("n", "mine", 7)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"a": "/x:a"}, "field 'a': .*prefix"),
        ({"a": ["/a", "money"]}, "field 'a': 'money' is no type"),
        (yaml.safe_load("a: {path: /a, type: decimal(12,2)}"), "field 'a': .*put a text with a comma in quotes"),
        (yaml.safe_load("no: /a"), "field False: .*in quotes"),
    ],
)
def test_a_wrong_field_is_refused_before_spark_starts(tmp_path, fields, message):
    with pytest.raises(SettingsError, match=message):
        settings(tmp_path, fields=fields)


def test_paths_use_the_prefixes_of_the_profile(tmp_path):
    given = settings(tmp_path, source={"path": "in", "profile": "voevent"}, fields={"role": "/voe:VOEvent/@role"})
    assert given.typed_fields().names == ("role",)


def test_a_record_of_columns_under_the_former_name_is_read_and_then_replaced(spark, tmp_path):
    directory, former = HadoopPath(spark, str(tmp_path)), StructType().add("n", "integer")
    for fields in (StructType().add("n", "long"), StructType()):
        store_fields(directory, StructType())
        (tmp_path / "_SARDONYX_FIELDS").write_text(former.json())
        assert stored_fields(directory) == former
        store_fields(directory, fields)
        assert stored_fields(directory) == fields
        assert not (tmp_path / "_SARDONYX_FIELDS").exists()
