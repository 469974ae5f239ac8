"""Typed fields in the column and in the SQL function. Only what Spark Connect offers is used here."""

from __future__ import annotations

import gzip
import re
from datetime import UTC, date, datetime
from decimal import Decimal

import pytest

pytest.importorskip("pyspark")
import pyarrow as pa
from pyspark.sql import functions as sf

from sardonyx import Fields, Limits, Subscription, _core
from sardonyx.errors import SettingsError
from sardonyx.spark import dead_letter_rows, field_reader, match_counts, matcher, notification_rows, prepare
from sardonyx.spark.column import unanalysed
from sardonyx.spark.column.shipping import ShippedIndex
from sardonyx.spark.column.task import MatchTask
from sardonyx.spark.portability import is_connect
from sardonyx.spark.schemas import MATCHES
from tests.support import business_tables, field_oracle
from tests.support.shared_data import needs_data

FIELDS = {"customer": "/order/customer", "total": ("/order/total", "decimal(12,2)")}
ORDERS = [
    ("big", b"<order><customer>Ann</customer><total>250.5</total></order>"),
    ("broken", b"<order"),
    ("comma", gzip.compress(b"<order><customer>Bob</customer><total>1,5</total></order>")),
    (None, b"<order><customer>Cy</customer></order>"),
    ("damaged", gzip.compress(b"<order/>")[:12]),
    ("other", b"<other/>"),
]
SUBSCRIPTIONS = [("all", "/order"), ("over", "/order[total > 100]")]


@pytest.fixture
def orders(spark):
    return spark.createDataFrame(ORDERS, "id string, payload binary").coalesce(1)


def test_fields_are_those_of_lxml_in_every_encoding(spark):
    rows, wanted = [], []
    for document in field_oracle.documents(8):
        for form in field_oracle.forms(document):
            rows.append((len(rows), form))
            wanted.append(field_oracle.expected(document))
    column = matcher([])("payload", fields=Fields(field_oracle.FIELDS, field_oracle.NAMESPACES))
    frame = spark.createDataFrame(rows, "n int, payload binary").coalesce(1).select("n", column.alias("m"))
    found = [row.m for row in sorted(frame.collect())]
    assert [(each.error, each.field_errors) for each in found] == [(None, [])] * len(rows)
    values = [each.fields.asDict() for each in found]
    assert [each | {"sent": each["sent"] and each["sent"].astimezone(UTC)} for each in values] == wanted


@needs_data
@pytest.mark.parametrize("name", business_tables.FORMATS)
def test_header_and_line_tables_are_those_of_lxml(spark, name):
    files, fields = business_tables.FORMATS[name].files(), business_tables.FORMATS[name].fields
    frame = spark.createDataFrame([(file.name, file.read_bytes()) for file in files], "file string, payload binary")
    typed = Fields(fields, business_tables.NAMESPACES)
    alone, matched = field_reader(typed)("payload"), matcher([])("payload", fields=typed)
    both = frame.coalesce(1).select("file", alone.alias("alone"), matched.alias("matched"))
    wanted = [{"file": file.name} | business_tables.expected(file, fields) for file in files]
    lines = [{"file": each["file"]} | line for each in wanted for line in each["lines"] or ()]
    for column in ("alone", "matched"):
        documents = both.select("file", f"{column}.fields.*")
        assert [row.asDict(recursive=True) for row in documents.collect()] == wanted
        assert [row.asDict(recursive=True) for row in documents.select("file", sf.inline("lines")).collect()] == lines


def test_a_field_reader_hides_no_error(spark, orders, caplog):
    read = field_reader(FIELDS | {"lost": "/lost"}, limits=Limits(document_bytes=200))
    more = spark.createDataFrame([("null", None), ("long", b"<a>%b</a>" % (b"x" * 200))], orders.schema)
    typed = orders.union(more).coalesce(1).select("id", read("payload").alias("order"))
    ann, bob, cy, nothing = ("Ann", Decimal("250.50"), None), ("Bob", None, None), ("Cy", None, None), (None,) * 3
    assert [row.order.fields for row in typed.collect()] == [ann, None, bob, cy, None, nothing, None, None]
    assert typed.schema["order"].dataType.names == ["fields", "error", "field_errors"]
    assert dead_letter_rows(typed, "order").select("id", "kind", "field", "field_value").collect() == [
        ("broken", "not_well_formed", None, None),
        ("comma", "cast", "total", "1,5"),
        ("damaged", "source", None, None),
        ("null", "missing_payload", None, None),
        ("long", "limit", None, None),
    ]
    unread = spark.sql("SELECT string(x'3c613eff3c2f613e') AS payload").select(read("payload")["error"]["kind"])
    assert unread.first()[0] == "encoding"
    read.register("read_badly", spark)
    with pytest.raises(Exception, match="a field reader takes one argument"):
        spark.sql("SELECT read_badly('<a/>', 1)").collect()
    spark.sql("SELECT read_badly('<order/>')").collect()
    assert "field 'lost' is in no document" in caplog.text


def test_a_field_reader_refuses_the_current_time():
    field_reader(Fields({"a": "/a/current-date[. = 'current-date()']"}, language="xpath3"))
    with pytest.raises(SettingsError, match=r"field 'l\.age': current-date\(\) is not deterministic"):
        field_reader(
            Fields({"l": {"each": "//l", "fields": {"age": "current-date() - xs:date(.)"}}}, language="xpath3")
        )


@pytest.mark.parametrize("in_sql", [False, True])
def test_a_view_with_a_field_reader_reads_one_partition_and_parses_once(spark, tmp_path, capsys, in_sql):
    rows = spark.range(0, 3, 1, 1).selectExpr("id", "id AS day", "concat('<o><l>', id, '</l><l>9</l></o>') AS payload")
    rows.write.partitionBy("day").parquet(str(tmp_path / "orders"))
    for file in tmp_path.glob("orders/day=[02]/part-*"):
        file.write_bytes(b"a scan of this file fails")
    read = field_reader({"n": ("/o/l[1]", "int"), "lines": {"each": "/o/l", "fields": {"q": (".", "int")}}})
    read.register("read_lines", spark)
    column = (lambda: sf.expr("read_lines(payload)")) if in_sql else (lambda: read("payload"))
    stored = spark.read.schema(rows.schema).parquet(str(tmp_path / "orders"))
    typed = stored.select("day", "id", column()["fields"].alias("fields"), column()["error"].alias("error"))
    typed.select("day", "id", "fields.*", "error").createOrReplaceTempView("typed_days")
    one_day = spark.sql("SELECT n, error, inline_outer(lines) FROM typed_days WHERE day = 1 AND id > 0")
    assert one_day.collect() == [(1, None, 1), (1, None, 9)]
    one_day.explain("formatted")
    plan = capsys.readouterr().out
    assert re.search(r"PartitionFilters: .*day#\w+ = 1", plan)
    assert "GreaterThan(id,0)" in plan
    (calls,) = re.findall(r"\) ArrowEvalPython\n.*\nArguments: (.*)", plan)
    assert calls.count("pythonUDF") == 1


def test_rows_are_the_same_where_no_schema_can_be_read(orders, monkeypatch):
    failing = Subscription("failing", "/order[xs:integer(customer) > 1]", "xpath3")
    matches = matcher([*SUBSCRIPTIONS, failing])
    own = orders.selectExpr("id AS Value", "payload", "1 AS fields", "2 AS document", "3 AS `a.b`", "4 AS field_errors")
    columns = {
        "plain": matches("payload", document_id="Value"),
        "typed": matches("payload", document_id="Value", fields=FIELDS | {"error": "name(/*)"}),
        "read": field_reader(FIELDS)("payload"),
    }
    stored = own.select("*", *(column.alias(name) for name, column in columns.items())).localCheckpoint()
    frames = {
        name: stored.select(*(f"`{each}`" for each in own.columns), stored[name].alias("m.1")) for name in columns
    }
    frames["alone"] = stored.select(stored.typed.alias("m.1"))
    cases = [(dead_letter_rows, name) for name in frames] + [(notification_rows, name) for name in frames]
    cases.remove((notification_rows, "read"))
    usual = [shape(frames[name], "m.1") for shape, name in cases]
    monkeypatch.setattr(unanalysed, "may_be_in_flow", lambda _: True)
    for (shape, name), wanted in zip(cases, usual, strict=True):
        found = shape(frames[name], "m.1")
        if (shape, name) == (dead_letter_rows, "plain"):
            wanted = wanted.selectExpr("*", "string(NULL) AS field", "string(NULL) AS field_value")
        assert found.dtypes == wanted.dtypes
        assert found.collect() == wanted.collect() != []


def test_every_type_arrives_as_that_of_spark(spark):
    moment = datetime(2026, 5, 4, 13, 30, 0, 123456)
    cases = {
        "string": ("é", "é"),
        "boolean": ("true", True),
        "tinyint": ("-128", -128),
        "smallint": ("300", 300),
        "int": ("70000", 70000),
        "bigint": ("9007199254740993", 9007199254740993),
        "float": ("0.5", 0.5),
        "double": ("0.1", 0.1),
        "decimal(38,10)": ("1" * 28 + ".0000000001", Decimal("1" * 28 + ".0000000001")),
        "date": ("2026-05-04", date(2026, 5, 4)),
        "timestamp": ("2026-05-04T15:30:00.123456+02:00", moment.replace(tzinfo=UTC).astimezone().replace(tzinfo=None)),
        "timestamp_ntz": (moment.isoformat(), moment),
    }
    kinds = [(f"/r/v{n}", kind) for n, scalar in enumerate(cases) for kind in (scalar, f"array<{scalar}>")]
    document = "".join(f"<v{n}>{text}</v{n}>" for n, (text, _) in enumerate(cases.values()))
    column = matcher([])("payload", fields={f"f{n}": each for n, each in enumerate(kinds)})
    documents = spark.createDataFrame([(f"<r>{document}</r>",), ("<r/>",)], "payload string").coalesce(1)
    typed = documents.select(column.alias("m")).select("m.fields.*")
    assert [kind for _, kind in typed.dtypes] == [kind for _, kind in kinds]
    full, empty = typed.collect()
    assert list(full) == [each for _, value in cases.values() for each in (value, [value])]
    assert set(empty) == {None}
    members = {f"f{n}": each for n, each in enumerate(kinds)}
    nested = {"lines": {"each": "/r[*]", "fields": {"inner": {"fields": members}}}}
    rows = documents.select(matcher([])("payload", fields=nested).alias("m")).select("m.fields.lines").collect()
    assert [row.lines and row.lines[0].inner for row in rows] == [full, None]


def test_fields_follow_notifications_and_errors_are_dead_letters(orders):
    matches = matcher(SUBSCRIPTIONS)
    matched = orders.select("id", matches("payload", document_id="id", fields=FIELDS).alias("matches"))
    ann, bob = ("Ann", Decimal("250.50")), ("Bob", None)
    assert [row.matches.fields for row in matched.collect()] == [ann, None, bob, None, None, (None, None)]
    rows = notification_rows(matched)
    assert rows.columns == ["id", "subscription_id", "notification_id", "result", "customer", "total"]
    found = sorted(rows.drop("notification_id", "result").collect())
    assert found == [("big", "all", *ann), ("big", "over", *ann), ("comma", "all", *bob)]
    letters = dead_letter_rows(matched.withColumn("value", matched.id)).collect()  # as in rows from Kafka
    of_fields = [(row.id, row.value, row.field, row.field_value) for row in letters if row.kind == "cast"]
    assert of_fields == [("comma", "comma", "total", "1,5")]
    assert [row.id for row in letters if row.field is None] == ["broken", None, "damaged"]
    assert matched.agg(*match_counts(fields=True)).first() == (6, 2, 3, 3, 0, 1)


def test_the_sql_function(spark, orders):
    matcher(SUBSCRIPTIONS).register("typed_matches", spark, fields=FIELDS)
    orders.createOrReplaceTempView("typed_orders")
    query = """SELECT sum(m.fields.total), count(m.fields.customer), sum(size(m.field_errors))
               FROM (SELECT typed_matches(payload, id) AS m FROM typed_orders)"""
    assert spark.sql(query).first() == (Decimal("250.50"), 2, 1)


def test_the_driver_reports_unseen_fields_rescued_paths_and_repairs(spark, orders, caplog):
    if is_connect(spark):
        pytest.skip("the warning is in the log of the server")
    matches = matcher(SUBSCRIPTIONS)
    matches.register("lost_matches", spark, fields={"in_sql": "/lost"})
    column = matches("payload", document_id="id", fields={"in_column": "/lost"})
    orders.select(column, sf.expr("lost_matches(payload, id)")).collect()
    warnings = sorted(message.partition(" is in no document")[0] for message in caplog.messages)
    assert warnings == ["field 'in_column'", "field 'in_sql'"]

    born = {"path": "/p/@born", "type": "date", "format": ["yyyy-MM", "yyyy"]}
    fields, limits = {"born": born, "body": ("/p/b", "xml"), "rest": {"type": "rescued"}}, Limits(repair=True)
    payload = sf.lit("<p born='1974' new='x'><b>Q&A</b></p>")
    columns = (
        field_reader(fields, limits=limits)(payload)["fields"],
        matcher([], limits=limits)(payload, fields=fields)["fields"],
        field_reader({"b": "/p/b"})(payload)["error"]["message"].contains("limits.repair"),
    )
    values = (date(1974, 1, 1), "<b>Q&amp;A</b>", [("/p/@born", "1974"), ("/p/@new", "x")])
    assert spark.range(0, 2, 1, 1).select(*columns).collect() == [(values, values, True)] * 2
    assert "4 values are in the column 'rest', most often from /p/@born (2)" in caplog.text
    assert "bare_ampersand in 2" in caplog.text


def test_without_fields_the_schemas_stay(orders):
    matched = orders.select(matcher(SUBSCRIPTIONS)("payload", document_id="id").alias("matches"))
    assert matched.schema["matches"].dataType == MATCHES
    assert notification_rows(matched).columns == ["subscription_id", "notification_id", "result"]
    assert dead_letter_rows(matched).columns == ["subscription_id", "kind", "message", "line", "column"]


def test_mistakes_are_errors_before_the_job(orders):
    matches = matcher(SUBSCRIPTIONS)
    with pytest.raises(SettingsError, match="field 'total': 'money' is no type"):
        matches("payload", document_id="id", fields={"total": ("/order/total", "money")})
    with pytest.raises(TypeError, match="document_id is missing"):
        matches("payload", fields=FIELDS)
    for name in ("ID", "result"):
        column = matches("payload", document_id=sf.lit("d"), fields={name: "/order"})
        with pytest.raises(SettingsError, match=f"field '{name}': notification rows have a column of this name"):
            notification_rows(orders.select("id", column.alias("matches")))


def test_a_task_parses_once_and_keeps_fields_with_their_documents(spark, monkeypatch):
    copy = Subscription("copy", "<c>{/a}</c>", "xquery")
    shipped = ShippedIndex(prepare([copy]).generation, Limits())
    monkeypatch.setattr("pyspark.SparkFiles.get", lambda _name: str(shipped.generation.path))
    task = MatchTask(shipped.reference(spark), output_bytes=1000, fields=Fields({"n": ("/a", "int")}))
    texts = [str(n) if n % 7 else "x" for n in range(100)]
    before = _core.parse_count()
    arrays = list(task([(pa.array([f"<a>{text}</a>" for text in texts]), pa.array(texts))]))
    assert _core.parse_count() - before == len(texts)
    assert len(arrays) > 20
    for text, value in zip(texts, pa.chunked_array(arrays).to_pylist(), strict=True):
        assert value["notifications"][0]["result"] == f"<c><a>{text}</a></c>"
        assert (value["fields"]["n"], len(value["field_errors"])) == ((None, 1) if text == "x" else (int(text), 0))
