"""Which edits of the fields a stream's table accepts."""

from __future__ import annotations

from decimal import Decimal

import pytest

pytest.importorskip("pyspark")
from sardonyx import Fields
from sardonyx.errors import SettingsError
from sardonyx.spark import PipelineSettings
from sardonyx.spark.schemas import field_types
from sardonyx.spark.settings.edits import EditWatcher
from sardonyx.spark.sinks.changes import Definition, SchemaMerger, definitions, reads_as
from tests.spark.spark_support import configured, drop


def lines(each="/o/l", **members) -> dict:
    return {"lines": {"each": each, "fields": members}}


def schema(fields):
    return field_types(Fields(fields).schema)


def changes(*runs: dict, table: str = "documents") -> list[str]:
    """The changes that the last of some runs makes."""
    given = (PipelineSettings(source="in", **run) for run in runs)
    stored, *between, last = (definitions(settings, settings.typed_fields())[table] for settings in given)
    for definition in between:
        stored = stored.updated(definition)
    return list(Definition.from_json(stored.to_json().encode(), "").changes(last))


def test_members_come_and_go_and_keep_the_wider_type():
    merger = SchemaMerger("out", "json")
    stored = lines(gone="g", n=["n", "int"], price=["p", "array<decimal(14,4)>"])
    new = lines(added="a", n=["n", "bigint"], price=["p", "array<decimal(12,2)>"])
    both = lines(gone="g", n=["n", "bigint"], price=["p", "array<decimal(14,4)>"], added="a")
    assert merger.merge(schema(stored), schema(new)) == schema(both)
    assert merger.retyped == ["lines.n", "lines.price"]


@pytest.mark.parametrize(
    ("stored", "new", "file_format", "remedy"),
    [
        ("decimal(18,2)", {"n": "decimal(18,4)"}, "json", r"use decimal\(20,4\)"),
        ("bigint", {"n": "decimal(18,2)"}, "json", r"use decimal\(22,2\)"),
        ("decimal(38,2)", {"n": "decimal(38,4)"}, "json", "keep the type"),
        ("bigint", {"n": "double"}, "parquet", "keep the type"),
        ("int", {"n": "string"}, "parquet", "keep the type"),
        ("int", {"n": "array<int>"}, "parquet", "keep the type"),
        ("int", {"n": "bigint"}, "avro", "keep the type"),
        ("int", {"N": "int"}, "parquet", "keep its spelling"),
    ],
)
def test_other_types_are_refused_with_a_remedy(stored, new, file_format, remedy):
    edited = lines(**{name: ["n", kind] for name, kind in new.items()})
    with pytest.raises(SettingsError, match=f"the sink out holds the field 'lines.n' .*{remedy}"):
        SchemaMerger("out", file_format).merge(schema(lines(n=["n", stored])), schema(edited))


DAY = {"path": "d", "type": "date", "format": "d/M/yyyy"}
FIRST = {"fields": lines(item="i", day=DAY), "field_options": {"namespaces": {"": "urn:1"}}}


@pytest.mark.parametrize(
    ("edit", "change"),
    [
        ({"fields": lines(item={"path": "i", "text": "all"}, price="p")}, None),
        ({"fields": lines(day=DAY | {"format": ["d/M/yyyy", "yyyy"]})}, None),
        ({"field_options": {"namespaces": {"": ["urn:2", "urn:1"], "x": "urn:x"}}}, None),
        ({"fields": lines(item="j")}, "field 'lines.item': the path was '/o/l > i', and is now '/o/l > j'"),
        ({"fields": lines("//l", other="i")}, "field 'lines': the path was '/o/l', and is now '//l'"),
        ({"fields": lines(item=["i", "xml"])}, "field 'lines.item': the content was 'all', and is now 'xml'"),
        (
            {"fields": lines(day=DAY | {"format": "M/d/yyyy"})},
            "field 'lines.day': format was ['d/M/yyyy'], and is now ['M/d/yyyy']",
        ),
        ({"explode": "lines"}, "explode was not set, and is now 'lines'"),
        ({"field_options": FIRST["field_options"] | {"truncate_times": True}}, None),
        ({"field_options": FIRST["field_options"] | {"trim": True}}, "trim was not set, and is now True"),
        (
            {"fields": lines(item={"path": "i", "null_values": "-"})},
            "field 'lines.item': null_values was not set, and is now ['-']",
        ),
        ({"linked": True}, "linked was not set, and is now True"),
        ({"record": "o"}, "source.record was not set, and is now 'o'"),
        ({"field_options": {}}, "the prefix '' no longer stands for 'urn:1'"),
    ],
)
def test_a_change_of_meaning_is_named(edit, change):
    assert changes(FIRST, FIRST | edit) == ([change] if change else [])


def test_only_utc_can_be_added_as_the_zone_of_local_times():
    def run(**zone):
        return {"fields": {"at": {"path": "/a", "type": "timestamp", **zone}}}

    assert changes(run(), run(time_zone="UTC")) == []
    assert changes(run(), run(time_zone="+02:00")) == ["field 'at': time_zone was not set, and is now '+02:00'"]
    assert changes(run(time_zone="+02:00"), run(time_zone="UTC"))


def test_a_column_cannot_get_another_meaning_in_several_steps():
    assert changes({"fields": {"a": "/a"}}, {"fields": {"b": "/b"}}, {"fields": {"a": "/b"}})
    outer, inner = {"id": "/o/@id", **lines(n="n")}, lines(id="@id", n="n")
    assert changes({"fields": outer, "explode": "lines"}, {"fields": inner, "explode": "lines"})


@pytest.mark.parametrize(
    ("added", "change"), [(lines(tax=["t", "array<int>"]), "the array was"), ({"tax_index": "/o/@i"}, "the key was")]
)
def test_an_added_field_cannot_take_the_name_of_a_linked_table_or_its_key(added, change):
    taxes = {"tax": ["/o/t", "array<int>"]}
    assert change in changes(*({"fields": own, "linked": True} for own in (taxes, added | taxes)), table="tax")[0]


def test_a_file_of_fields_gives_defaults_and_each_edit_is_reported(tmp_path, caplog):
    text = "record: o\nfield_options: {namespaces: {a: 'urn:a'}}\nfields: {n: /a:o/b:n}\n"
    drop(tmp_path, "f.yaml", text)
    settings = PipelineSettings(source="in", fields=tmp_path / "f.yaml", field_options={"namespaces": {"b": "urn:b"}})
    assert (settings.source.record, settings.fields) == ("o", {"n": "/a:o/b:n"})
    watcher, counts = EditWatcher(settings._files), []
    for content in (text, "edited", "edited", text):
        drop(tmp_path, "f.yaml", content)
        watcher.check()
        counts.append(caplog.text.count("f.yaml has changed"))
    assert counts == [0, 1, 1, 1]


@pytest.mark.filterwarnings("ignore:field .* becomes the column")
@pytest.mark.parametrize(
    ("more", "renamed"),
    [
        ({"explode": "lines"}, []),
        ({"linked": True, "checkpoint": "state"}, ["batch_id"]),
        ({"explode": "lines", "subscriptions": "s", "with_uncertainty": True}, ["line", "batch_id", "uncertainty"]),
    ],
)
def test_a_name_changes_only_if_the_table_has_it_already(more, renamed):
    names = ("line", "batch_id", "uncertainty")
    fields = PipelineSettings(source="in", sink="out", fields=lines(**dict.fromkeys(names, "x")), **more).typed_fields()
    members = [member.name for member in fields.schema[0].type.value_type]
    assert members == [f"field_{name}" if name in renamed else name for name in names]


EXTREMES = {
    "tinyint": "-128",
    "smallint": "32767",
    "int": "-2147483648",
    "bigint": "9223372036854775807",
    "float": "1.5",
    "double": "2.5",
    "decimal(5,2)": "-999.99",
    "decimal(9,3)": "999999.999",
    "decimal(12,2)": "9999999999.99",
    "decimal(18,4)": "-99999999999999.9999",
    "decimal(22,2)": "99999999999999999999.99",
    "decimal(38,10)": "0.0000000001",
}
"""The decimals cover the three ways in which Parquet stores them."""


@pytest.mark.soak
@pytest.mark.parametrize("file_format", ["parquet", "orc", "json"])
def test_spark_reads_every_accepted_pair_of_types_together(spark, tmp_path, file_format):
    types = {name: schema({"n": ["/n", name]})[0].dataType for name in EXTREMES}
    pairs = [(a, b) for a in types for b in types if a != b and reads_as(types[a], types[b], file_format)]
    if not pairs:
        pytest.skip("no type is widened on this version of Spark")
    for batch in (0, 1):
        values = [f"CAST('{EXTREMES[pair[batch]]}' AS {pair[batch]}) AS c{n}" for n, pair in enumerate(pairs)]
        members = ", ".join(values + ["'new' AS added"] * batch)
        rows = spark.range(0, 50, 1, 1).selectExpr(*values, f"array(struct({members})) AS lines")
        rows.write.save(str(tmp_path / f"batch_id={batch}"), file_format)
    for is_vectorized in ("true", "false"):
        with configured(spark, {f"spark.sql.{file_format}.enableVectorizedReader": is_vectorized}):
            found = spark.read.schema(rows.schema).load(str(tmp_path), file_format).collect()
        assert len(found) == 100
        for *columns, (line,), batch in found:
            assert columns == list(line[:-1]) == [Decimal(EXTREMES[pair[batch]]) for pair in pairs]
            assert line.added == ("new" if batch else None)
