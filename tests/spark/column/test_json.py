"""JSON documents on Spark: columns, typed fields, joins, files and streams."""

import json

import pytest

pytest.importorskip("pyspark")
from sardonyx import Limits, Subscription
from sardonyx.spark import PipelineSettings, join, matcher, read_results, run_pipeline
from tests.spark.spark_support import drop, pairs
from tests.support.shared_data import DATA, needs_data

ON = Limits(json_documents=True)
SHIPPED = "/json->o[./order->a] FOLLOWED BY{a = b, 1 h} /json->s[./ships->b]"


def numbers(notice, key):
    values = notice.get(key)
    return [each for each in (values if isinstance(values, list) else [values]) if type(each) in (int, float)]


@needs_data
def test_notices_of_the_gamma_ray_coordinates_network(spark):
    files = {path.name: path.read_bytes() for path in (DATA / "streams" / "gcn-json").iterdir()}
    questions = {
        "/json[alert_type = 'retraction']": lambda it: it.get("alert_type") == "retraction",
        "/json[contains(_x0024_schema, '/svom/')]": lambda it: "/svom/" in it.get("$schema", ""),
        "/json[dec < 0]": lambda it: any(each < 0 for each in numbers(it, "dec")),
        "/json[far < 0.00001]": lambda it: any(each < 1e-5 for each in numbers(it, "far")),
        "/json[rate_energy_range[2] > 100]": lambda it: max(numbers(it, "rate_energy_range")[1:2], default=0) > 100,
    }
    subscriptions = [*(Subscription(query, query) for query in questions), Subscription("ra", "/json/ra", "xquery")]
    notices = spark.createDataFrame(list(files.items()), "name string, payload binary")
    fields = {"band": ("/json/rate_energy_range", "array<double>")}
    matches = matcher(subscriptions, limits=ON)("payload", document_id="name", fields=fields)
    rows = notices.select("name", matches).collect()
    assert len(rows) == len(files)
    seen = set()
    for name, found in rows:
        notice = json.loads(files[name])
        expected = {query for query, holds in questions.items() if holds(notice)}
        results = {each.subscription_id: each.result for each in found.notifications}
        assert (found.error, results.keys() - {"ra"}) == (None, expected), name
        assert results.get("ra", "").count("<ra") >= len(numbers(notice, "ra"))
        assert (found.fields.band or []) == numbers(notice, "rate_energy_range")
        seen.update(results)
    assert seen == {*questions, "ra"}


def test_rows_as_json_are_joined_and_without_the_setting_name_it(spark):
    table = spark.createDataFrame(
        [("o", "K", None, 0), ("s", None, "K", 60)], "id string, order string, ships string, at int"
    )
    documents = table.selectExpr("id", "to_json(struct(*)) AS payload", "timestamp_seconds(at) AS at")
    columns = {"payload": "payload", "document_id": "id", "timestamp": "at"}
    joined = join(documents, [Subscription("j", SHIPPED, "xscl")], limits=ON, **columns)
    assert [row.document_ids for row in joined.collect()] == [["o", "s"]]
    (error,) = documents.limit(1).select(matcher([("all", "/*")])("payload", document_id="id").error).first()
    assert "json_documents" in error.message


def test_a_stream_splits_json_lines_and_joins_by_their_times(spark, tmp_path):
    (tmp_path / "profile.yaml").write_text("{title: Shop, about: Orders., document: {id: /json/at}}")
    rows = [{"id": "big", "query": "/json[total > 100]"}, {"id": "j", "language": "xscl", "query": SHIPPED}]
    drop(tmp_path, "s.jsonl", "\n".join(map(json.dumps, rows)))
    settings = PipelineSettings(
        source={"path": str(tmp_path / "in"), "record": "*", "stream": "shop", "profile": str(tmp_path)},
        subscriptions=str(tmp_path / "s.jsonl"),
        fields={"total": ["/json/total", "int"]},
        sink={"path": str(tmp_path / "out")},
        checkpoint=str(tmp_path / "state"),
        joins={"timestamps": {"shop": "/json/at"}},
        limits={"json_documents": True},
    )
    drop(tmp_path / "in", "a.jsonl", '{"order": "K", "total": 2e2, "at": "2026-05-01T12:00:00Z"}\n{"order": \n')
    run_pipeline(settings, spark=spark)
    drop(tmp_path / "in", "b.jsonl", "".join(f'{{"ships": "K", "at": "2026-05-01T{n}:30:00Z"}}\n' for n in (12, 13)))
    run_pipeline(settings, spark=spark)
    results = read_results(spark, tmp_path / "out")
    assert pairs(results) == {("a.jsonl#0", "big"), ("a.jsonl#1", None), ("b.jsonl#0", "j")}
    assert results.where("subscription_id = 'big'").first().total == 200
