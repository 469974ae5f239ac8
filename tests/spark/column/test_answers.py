"""Columns give the recorded answers of others, and what complaints and libxml2 say."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.support.shared_data import ABSENT, CASES, unavailable

pytest.importorskip("pyspark")
from pyspark.sql import functions as sf

from sardonyx import Broker, Subscription
from sardonyx.spark import dead_letter_rows, match_counts, matcher, notification_rows
from tests.spark.spark_support import pairs, recorded_answers

SETS = ("simple_paths", "simple_predicates", "nested_paths")


def _files(spark, folder: Path):
    """Documents by their path below a folder."""
    files = spark.read.format("binaryFile").option("recursiveFileLookup", "true").load(str(folder))
    return files.select(sf.substring("path", len(f"file:{folder}/") + 1, 10_000).alias("document_id"), "content")


@pytest.mark.parametrize("name", SETS)
def test_recorded_answers_of_three_query_sets(spark, shared, name):
    folder = shared / "data" / "yfilter-1.0"
    names = sorted((folder / "docs-100").glob("*.xml"))
    expected = recorded_answers(folder / name, names)
    assert len(names) == 100
    assert expected
    matches = matcher(folder / name / "queries.txt")
    documents = _files(spark, folder / "docs-100")
    for payload in (sf.col("content"), sf.col("content").cast("string")):
        matched = documents.select("document_id", matches(payload, document_id="document_id").alias("matches"))
        assert pairs(notification_rows(matched)) == expected


def _cases(kinds: set[str]) -> list[dict]:
    if not CASES.exists():
        return []
    return [case for case in json.loads(CASES.read_text()) if case["kind"] in kinds]


@pytest.mark.parametrize(
    "case",
    [case for case in _cases({"spark", "streaming"}) if "per_document" in case["expected"]] or [None],
    ids=lambda case: case["id"] if case else "absent",
)
@pytest.mark.parametrize("payload", ["binary", "string"])
def test_cases_from_complaints(spark, case, payload):
    if case is None:
        unavailable(ABSENT)
    subscriptions = [
        Subscription(str(number), item["text"], namespaces=item["namespaces"])
        for number, item in enumerate(case["subscriptions"])
    ]
    expected, refused = set(), {}
    for number, answer in enumerate(case["expected"]["per_document"]):
        if not answer["accept"]:
            refused[str(number)] = answer["error"].replace("-", "_")
        else:
            expected.update((str(number), str(place)) for place, hit in enumerate(answer["results"]) if hit)
    rows = [(str(number), text) for number, text in enumerate(case["documents"])]
    documents = spark.createDataFrame(rows, "document_id string, payload string").repartition(2)
    documents = documents.withColumn("payload", documents.payload.cast(payload))

    matches = matcher(subscriptions)("payload", document_id="document_id")
    matched = documents.select("document_id", matches.alias("matches")).cache()
    assert pairs(notification_rows(matched)) == expected
    assert {row.document_id: row.kind for row in dead_letter_rows(matched).collect()} == refused
    matched.unpersist()


def test_text_is_already_decoded_whatever_it_declares(spark):
    text = '<?xml version="1.0" encoding="ISO-8859-1"?><a>é</a>'
    documents = spark.createDataFrame([(text, bytearray(text.encode("latin-1")))], "t string, b binary")
    matches = matcher([Subscription("s", "/a = 'é'")])
    for name in ("t", "b"):
        (row,) = documents.select(matches(name, document_id=sf.lit("x")).alias("matches")).collect()
        assert [found.subscription_id for found in row.matches.notifications] == ["s"]


def test_subscriptions_of_a_dataframe_say_their_language_and_prefixes(spark):
    query = "<found>{for $b in //x:b return string($b)}</found>"
    frame = spark.createDataFrame(
        [
            ("filter", "//x:b", None, {"x": "u"}, None),
            ("always", query, "xquery", {"x": "u"}, True),
            ("bad", "/x:a[", None, {"x": "u"}, None),
            ("unbound", "/y:a", None, None, None),
        ],
        "subscription_id string, query string, language string, namespaces map<string,string>, notify_empty boolean",
    )
    with pytest.warns(UserWarning, match="refused subscriptions: 2"):
        matches = matcher(frame)
    assert sorted(letter.subscription_id for letter in matches.refused) == ["bad", "unbound"]
    documents = spark.createDataFrame(
        [("m1", "<a xmlns='u'><b>1</b></a>"), ("m2", "<c/>")], "id string, payload string"
    )
    matched = documents.select("id", matches("payload", document_id="id").alias("matches"))
    assert {(row.id, row.subscription_id, row.result) for row in notification_rows(matched).collect()} == {
        ("m1", "filter", None),
        ("m1", "always", "<found>1</found>"),
        ("m2", "always", "<found/>"),
    }


def test_a_popular_document_has_a_long_value(spark):
    count = 150_000
    broker = Broker()
    broker.register_many([(str(number), f"/a[@b < {number + 1}]") for number in range(count)])
    documents = spark.createDataFrame([("m1", "<a b='0'/>"), ("m2", "<a/>")], "id string, payload string")
    matched = documents.select("id", matcher(broker)("payload", document_id="id").alias("matches"))
    found = notification_rows(matched).selectExpr(
        "count(*) n", "count(distinct notification_id) ids", "count(distinct subscription_id) subscriptions"
    )
    assert tuple(found.first()) == (count, count, count)


def test_every_shared_document_is_matched_or_refused_like_libxml2(spark, shared):
    etree = pytest.importorskip("lxml.etree")
    root = shared / "data" / "docs"
    files = {str(path.relative_to(root)): path for path in root.rglob("*") if path.is_file() and path.stat().st_size}
    assert len(files) > 1400
    matches = matcher([Subscription("any", "/*")])("content", document_id="document_id")
    matched = _files(spark, root).select("document_id", matches.alias("matches")).cache()
    accepted = {row.document_id for row in notification_rows(matched).collect()}
    refused = {row.document_id: row for row in dead_letter_rows(matched).collect()}
    counts = matched.agg(*match_counts()).first()
    matched.unpersist()
    assert accepted | refused.keys() == files.keys()
    assert (counts.documents, counts.matched_documents, counts.dead_letters) == (
        len(files),
        len(accepted),
        len(refused),
    )
    assert not accepted & refused.keys()

    parser = etree.XMLParser(huge_tree=True, no_network=True, load_dtd=False, resolve_entities=False)
    bad = set()
    for name, path in files.items():
        try:
            etree.fromstring(path.read_bytes(), parser)
        except etree.XMLSyntaxError:
            bad.add(name)
    differences = {name: refused[name].message if name in refused else "accepted" for name in bad ^ refused.keys()}
    assert differences.keys() == DIFFERENCES.keys(), differences


DIFFERENCES = {
    "dblp/dblp-fragment.xml": "uses entities of an external DTD, which is never loaded: libxml2 drops them, we refuse",
}
"""Documents that libxml2 judges otherwise, with the reason."""
