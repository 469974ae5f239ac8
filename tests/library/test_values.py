"""Every method takes the values that Python programs have: paths, files, elements, dicts and frames."""

import copy
import gzip
import io
import os
import pickle
import random
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from xml.etree import ElementTree
from xml.sax.saxutils import escape

import pandas as pd
import polars as pl
import pyarrow as pa
import pytest
from lxml import etree

from sardonyx import Broker, BrokerSettings, DeadLetter, Document, Fields, Subscription, check, literal, read_documents
from sardonyx.errors import LimitError, SettingsError

ORDER = "<order total='250'><city>Köln</city></order>"
LATIN = f"<?xml version='1.0' encoding='ISO-8859-1'?>{ORDER}".encode("latin-1")
IN_PARENT = f"<all>{ORDER} and more text</all>"
SHIPPED = "/order[@id->a] FOLLOWED BY{a = b, 1 d} /shipment[@order->b]"
START = datetime(2026, 5, 4, tzinfo=UTC)


class Trickle(io.RawIOBase):
    """A pipe that gives one byte for each call."""

    def __init__(self, content):
        self._content = io.BytesIO(content)

    def read(self, size=-1):
        return self._content.read(1)


def written(file, content=LATIN):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)
    return file


VALUES = {
    "path": lambda folder: written(folder / "order.xml"),
    "binary file": lambda _: io.BytesIO(LATIN),
    "text file": lambda _: io.StringIO(LATIN.decode("latin-1")),
    "pipe": lambda _: Trickle(LATIN),
    "lxml element": lambda _: etree.fromstring(IN_PARENT)[0],
    "lxml tree": lambda _: etree.parse(io.BytesIO(LATIN)),
    "element": lambda _: ElementTree.fromstring(IN_PARENT)[0],
    "tree": lambda _: ElementTree.parse(io.BytesIO(LATIN)),
    "dict": lambda _: {"order": {"city": "Köln"}},
}
METHODS = {
    "match": lambda broker, value: broker.match(value),
    "nodes": lambda broker, value: [each.subscription_id for each in broker.match(value, nodes=True)],
    "transform": lambda broker, value: list(broker.transform(value)),
    "results": lambda broker, value: [name for name, _ in broker.results(value)],
    "groups": lambda broker, value: list(broker.groups(value)),
    "explain": lambda broker, value: ["cities"] * broker.explain("cities", value).matched,
    "Document": lambda broker, value: broker.match(Document("d", value)),
    "match_batch": lambda broker, value: broker.match_batch([b"<a/>", value]).ids()[1],
    "publish": lambda broker, value: [each.subscription_id for each in broker.publish(value)],
    "publish_many": lambda broker, value: [each.subscription_id for each in broker.publish_many(iter([value]))],
    "publish_batch": lambda broker, value: broker.publish_batch([value]).notifications["subscription_id"].to_pylist(),
}


@pytest.mark.parametrize("kind", VALUES)
def test_each_method_takes_each_kind_of_document(tmp_path, caplog, kind):
    broker = Broker(json=True)
    broker.register("cities", "for $c in //order/city[. = 'Köln'] return $c", language="xquery")
    assert {name: call(broker, VALUES[kind](tmp_path)) for name, call in METHODS.items()} == {
        name: ["cities"] for name in METHODS
    }
    assert caplog.messages == []


def test_an_open_file_is_read_once_although_it_is_repaired():
    broker = Broker(BrokerSettings(limits={"repair": True}))
    broker.register("cities", "for $c in //city return $c", language="xquery")
    for call in METHODS.values():
        assert call(broker, io.BytesIO(b"<order><city>Q&A</city></order>")) == ["cities"]


@pytest.mark.parametrize("method", ["match_batch", "publish_many", "publish_batch"])
def test_an_iterator_may_clear_each_element_after_yielding_it(method):
    def orders():
        for _, element in etree.iterparse(io.BytesIO(f"<all>{ORDER * 3}</all>".encode()), tag="order"):
            yield element
            element.clear()

    report = getattr(Broker.open({"big": "/order[@total > 100]"}), method)(orders())
    assert len(report.matches if method == "match_batch" else report.notifications) == 3


@pytest.mark.parametrize("dtype", [object, "string"])
def test_an_empty_cell_of_pandas_is_a_dead_letter(dtype):
    frame = pd.read_csv(io.StringIO("n,payload\n1,<a/>\n2,\n"), dtype={"payload": dtype})
    for documents in (frame, frame["payload"]):
        report = Broker.open({"all": "/a"}).match_batch(documents)
        assert (report.ids(), report.errors["kind"].to_pylist()) == ([["all"], []], ["missing_payload"])


def test_a_join_is_explained_with_elements_and_paths(tmp_path):
    order = written(tmp_path / "7.xml", b"<order id='7'/>")
    shipment = ElementTree.Element("shipment", order="7")
    assert Broker().explain(Subscription("shipped", SHIPPED, "xscl"), order, shipment).matched


def test_the_id_of_a_file_is_its_path(tmp_path):
    broker, file = Broker.open({"all": "/*"}), written(tmp_path / "inbox" / "order.xml")
    with file.open("rb") as opened:
        assert [each.document_id for each in broker.publish_many([file, opened])] == [str(file)] * 2
    assert broker.match_batch([file]).document_ids == [str(file)]
    assert [each.document_id for each in broker.publish(file, document_id="o1")] == ["o1"]


def test_an_unreadable_file_raises_or_is_a_dead_letter(tmp_path):
    broker, missing = Broker.open({"all": "/*"}), tmp_path / "missing.xml"
    with pytest.raises(FileNotFoundError):
        broker.match(missing)
    assert [each.document_id for each in broker.publish(missing).dead_letters] == [str(missing)]
    report = broker.publish_many([missing, "<a/>", tmp_path, *read_documents(missing)])
    assert (len(report), len(report.dead_letters), report.documents) == (1, 3, 4)


def test_a_file_is_not_read_far_beyond_the_limit():
    file = io.BytesIO(b"<a>" + b" " * (4 << 20))
    broker = Broker(BrokerSettings(limits={"document_bytes": 1000}))
    with pytest.raises(LimitError, match="more than 1000 bytes"):
        broker.match(file)
    assert file.tell() < 1 << 20
    wrongly_opened = io.TextIOWrapper(io.BytesIO(LATIN), encoding="utf-8")
    assert [each.kind for each in broker.publish_many([file, wrongly_opened]).dead_letters] == [
        "limit",
        "missing_payload",
    ]


def test_an_element_keeps_its_namespaces_and_carriage_returns():
    text = "<all xmlns='urn:a' xmlns:b='urn:b'><item b:k='1'>one&#13;two</item></all>"
    broker = Broker(namespaces=etree.fromstring(text).nsmap)
    broker.register("item", "/item[@b:k = 1][. = 'one\rtwo']")
    assert broker.match(etree.fromstring(text)[0]) == broker.match(ElementTree.fromstring(text)[0]) == ["item"]


def test_a_dict_needs_json_and_may_hold_dates_and_decimals():
    event = {"total": Decimal("12.50"), "day": date(2026, 5, 1), "tags": ["a", "b"]}
    assert Broker.open({"big": "/json[total > 12][day = '2026-05-01'][tags = 'b']"}, json=True).match(event) == ["big"]
    for method in (Broker().match, Broker().publish):
        with pytest.raises(TypeError, match=r"needs Broker\(json=True\)"):
            method(event)
    with pytest.raises(TypeError, match="type set, which JSON cannot hold"):
        Broker(json=True).match({"tags": {"a"}})


PAYLOADS = ["<order id='7'/>", "<shipment order='7'/>", "<order"]
COLUMNS = {"document_id": ["o", "s", "bad"], "payload": PAYLOADS, "stream": ["shop", None, None]}
BATCHES = {
    "documents": lambda: list(map(Document, *COLUMNS.values(), strict=False)),
    "iterator": lambda: map(Document, *COLUMNS.values(), strict=False),
    "dict": lambda: COLUMNS,
    "table": lambda: pa.table(COLUMNS),
    "record batch": lambda: pa.record_batch(COLUMNS),
    "reader": lambda: pa.table(COLUMNS).to_reader(max_chunksize=2),
    "pandas": lambda: pd.DataFrame({**COLUMNS, "notes": [1, "a", {}]}, index=[7, 3, 5]),
    "structs": lambda: SimpleNamespace(__arrow_c_array__=pa.record_batch(COLUMNS).__arrow_c_array__),
    "Polars": lambda: pl.DataFrame(COLUMNS),
}
UNNAMED = {
    "texts": lambda: PAYLOADS,
    "mixed": lambda: (PAYLOADS[0], PAYLOADS[1].encode(), PAYLOADS[2]),
    "keys": lambda: dict.fromkeys(PAYLOADS),
    "array": lambda: pa.array(PAYLOADS),
    "pandas series": lambda: pd.Series(PAYLOADS),
    "Polars series": lambda: pl.Series(PAYLOADS),
    "table without ids": lambda: pa.table({"payload": PAYLOADS}),
}


@pytest.mark.parametrize("kind", BATCHES | UNNAMED)
def test_both_batch_methods_take_the_same_inputs(kind):
    make, has_ids = (BATCHES | UNNAMED)[kind], kind in BATCHES
    broker = Broker.open([("orders", "/order"), ("shop", "/*", "xpath", None, "shop"), ("shipped", SHIPPED, "xscl")])
    of_first = ["orders", "shop"] if has_ids else ["orders"]
    matched = broker.match_batch(make())
    assert (matched.ids(), matched.document_ids) == ([of_first, [], []], COLUMNS["document_id"] if has_ids else None)
    published = broker.publish_batch(make(), with_uncertainty=True)
    assert sorted(published.notifications["subscription_id"].to_pylist()) == sorted([*of_first, "shipped"])
    assert published.dead_letters["kind"].to_pylist() == ["not_well_formed"]
    assert (published.dead_letters["document_id"].to_pylist() == ["bad"]) == has_ids


def test_objects_and_a_table_give_equal_tables():
    columns = {**COLUMNS, "timestamp": [START + timedelta(hours=hours) for hours in (0, 30, 31)]}
    unshipped = SHIPPED.replace("FOLLOWED", "NOT FOLLOWED") + " PUBLISH late"
    subscriptions = [("copy", "<c>{/*}</c>", "xquery"), ("unshipped", unshipped, "xscl")]
    inputs = (pa.table(columns), map(Document, *columns.values(), strict=False))
    first, second = (Broker.open(subscriptions).publish_batch(each) for each in inputs)
    assert (first.notifications.num_rows, first.derived.num_rows) == (4, 1)
    for name in ("notifications", "dead_letters", "derived"):
        assert getattr(first, name).schema == getattr(second, name).schema
        assert getattr(first, name).to_pylist() == getattr(second, name).to_pylist()


def test_match_batch_reads_the_arrivals_of_a_table():
    broker = Broker.open([("old", "/a[year-from-dateTime(current-dateTime()) = 2001]", "xpath3")])
    table = pa.table({"payload": ["<a/>"] * 2, "arrival": [START.replace(year=2001), None]})
    assert broker.match_batch(table).ids() == [["old"], []]
    assert broker.match_batch(table, arrival=START.replace(year=2001)).ids() == [["old"], ["old"]]


@pytest.mark.parametrize("method", ["match_batch", "publish_batch", "publish_many"])
def test_one_document_is_no_batch(method):
    for single in ("<a/>", Path("inbox"), ElementTree.fromstring("<a><b/></a>"), etree.fromstring("<a><b/></a>")):
        with pytest.raises(TypeError, match="read_documents for a folder"):
            getattr(Broker(), method)(single)
    with pytest.raises(TypeError, match=r"use Document\(id, text\)"):
        getattr(Broker(), method)({"o1": "<a/>"})


def test_publish_many_refuses_a_frame_instead_of_publishing_the_names_of_its_columns():
    with pytest.raises(TypeError, match="use publish_batch"):
        Broker().publish_many(pd.DataFrame(COLUMNS))


@pytest.mark.parametrize(
    "given",
    [
        {"7": "/a"},
        {7: "/a"},
        {"7": {"query": "/a", "language": "xpath3"}},
        {"subscription_id": ["7"], "query": ["/a"]},
    ],
)
def test_subscriptions_may_be_a_dict(given):
    broker = Broker()
    assert broker.register_many(given).registered == 1
    assert broker.match("<a/>") == Broker.open(given).match("<a/>") == ["7"]


def test_open_takes_a_list_of_paths(tmp_path):
    files = [written(tmp_path / f"{name}.yaml", f"- {{id: {name}, query: /a}}".encode()) for name in "ab"]
    assert Broker.open(files).match("<a/>") == ["a", "b"]


def test_namespaces_may_be_those_of_lxml():
    root = etree.fromstring("<a xmlns='urn:a' xmlns:b='urn:b'><b:c>1</b:c></a>")
    broker = Broker()
    broker.register("one", "/a/b:c", namespaces=root.nsmap)
    broker.register_many([Subscription("many", "/a/b:c", namespaces=root.nsmap)])
    check("/a/b:c", namespaces=root.nsmap)
    report = broker.match_batch([root], fields=Fields({"c": "/a/b:c"}, root.nsmap))
    assert (report.ids(), report.fields.to_pydict()) == ([["many", "one"]], {"c": ["1"]})


def test_the_namespaces_of_a_broker_reach_every_query(tmp_path):
    document = "<a xmlns='urn:a' xmlns:x='urn:b'><x:c>1</x:c></a>"
    file = written(tmp_path / "rules.yaml", b"- {id: file, query: '/a/b:c', namespaces: {b: 'urn:b'}}")
    broker = Broker.open(file, namespaces={"": "urn:a", "b": "urn:other"})
    broker.register("plain", "/a")
    broker.register("own", "/a/b:c", namespaces={"b": "urn:b"})
    broker.register("overridden", "/a", namespaces={"": "urn:other"})
    rows = {"id": ["row", "wrong"], "query": ["/a", "/a"], "namespaces": [None, "[1]"]}
    assert [each.subscription_id for each in broker.register_many(pa.table(rows)).refused] == ["wrong"]
    assert broker.match(document) == ["file", "own", "plain", "row"]
    assert broker.explain(Subscription("draft", "/a"), document).matched
    assert broker.match_batch([document], fields={"a": "/a"}).fields.to_pydict() == {"a": ["1"]}
    with pytest.raises(SettingsError, match="it must map prefixes to URIs"):
        Broker(namespaces="urn:a")


def test_a_broker_may_ignore_namespaces():
    broker = Broker(ignore_namespaces=True)
    broker.register("one", "/a")
    broker.register_many(pa.table({"id": ["many"], "query": ["/a"]}))
    assert broker.match("<a xmlns='urn:a'/>") == ["many", "one"]


def test_keywords_add_to_the_settings_and_the_environment(monkeypatch, tmp_path):
    monkeypatch.setenv("SARDONYX_LIMITS__DEPTH", "7")
    Broker().save(tmp_path / "index.sdx")
    for broker in (Broker(json=True, lateness="5 min"), Broker.load(tmp_path / "index.sdx", json=True, lateness=300)):
        limits, joins = broker.settings.limits, broker.settings.joins
        assert (limits.depth, limits.json_documents, joins.lateness) == (7, True, timedelta(minutes=5))
    assert Broker(BrokerSettings(joins={"results": False}), lateness="1 s").settings.joins.results is False
    with pytest.raises(SettingsError, match="lateness is 'soon'"):
        Broker(lateness="soon")


def test_pickling_names_the_remedy_and_a_shallow_copy_still_works():
    broker = Broker.open({"all": "/*"})
    with pytest.raises(TypeError, match=r"broker\.save\(path\).*Broker\.load\(path\)"):
        pickle.dumps(broker)
    assert copy.copy(broker).match("<a/>") == ["all"]


def ids_of(*source, **options):
    return [(type(each), each.document_id) for each in read_documents(*source, **options)]


def test_folders_patterns_and_lists_give_paths_as_ids(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    orders, shipments = written(Path("in/orders/7.xml"), b"<order id='7'/>"), Path("in/shipments/7.xml.gz")
    written(shipments, gzip.compress(b"<shipment order='7'/>"))
    both = [(Document, str(orders)), (Document, str(shipments))]
    assert ids_of("in") == ids_of(Path("in")) == ids_of("in/**/7.*") == ids_of([orders, "in"]) == both
    assert ids_of(orders) == [(Document, "7.xml")]
    assert ids_of("in", record="*") == [(Document, f"{name}#0") for _, name in both]
    assert ids_of(["typo.xml", orders, "*.xm"]) == [(DeadLetter, "typo.xml"), both[0], (DeadLetter, "*.xm")]
    broker = Broker.open([("shipped", SHIPPED, "xscl")], timestamp="fileOrder")
    assert [each.documents for each in broker.publish_many(read_documents("in"))] == [(str(orders), str(shipments))]


def test_a_file_named_like_a_pattern_and_an_empty_folder(tmp_path, caplog):
    assert ids_of(tmp_path) == []
    assert "the folder holds no document" in caplog.text
    assert ids_of(written(tmp_path / "order[1].xml")) == [(Document, "order[1].xml")]


def test_a_file_with_an_undecodable_name_reaches_the_tables(tmp_path):
    written(tmp_path / os.fsdecode(b"K\xf6ln.xml"))
    report = Broker.open({"all": "/*"}).publish_batch(read_documents(tmp_path))
    assert report.notifications["document_id"].to_pylist() == [str(tmp_path / "K\\udcf6ln.xml")]


@pytest.mark.parametrize(
    ("language", "query"),
    [
        ("xpath", "/a[n = %s]"),
        ("xpath3", "/a[n = %s]"),
        ("xquery", "for $a in /a where $a/n = %s return <found/>"),
        ("xscl", "/a[n = %s][@k->a] FOLLOWED BY{a = b, 1 h} /b[@k->b]"),
        ("xscl", "/a[n->n][@k->a] FOLLOWED BY{a = b WHERE n = %s, 1 h} /b[@k->b]"),
    ],
)
def test_a_quoted_text_matches_only_itself(language, query):
    pieces = ["'", '"', "&", "&amp;", "<", "{", "}", "(:", ":)", "\r", "\n", "\\", "]", "' or '1' = '1", "ö", "a", "->"]
    draw = random.Random(7)
    texts = list(dict.fromkeys("x" + "".join(draw.choices(pieces, k=draw.randrange(5))) + "x" for _ in range(80)))
    broker = Broker()
    report = broker.register_many(
        (number, query % literal(text, language), language) for number, text in enumerate(texts)
    )
    assert (report.refused, broker.index.always_candidates) == ((), 0)
    for number, text in enumerate(texts):
        documents = [f"<a k='{number}'><n>{escape(text, {chr(13): '&#13;'})}</n></a>", f"<b k='{number}'/>"]
        assert [each.subscription_id for each in broker.publish_many(documents)] == [str(number)]


def test_a_quoted_search_may_have_a_phrase_and_an_apostrophe():
    words = literal('"Miller\'s Bay" flood', "xpath3")
    assert Broker.open([("a", f"/a[sx:search(., {words})]", "xpath3")]).match("<a>Flood at Miller's Bay</a>") == ["a"]


@pytest.mark.parametrize("library", ["pandas", "polars"])
def test_a_publish_report_is_a_sequence_of_notifications(library):
    report = Broker.open({"a": "/a", "b": "/b"}).publish_many(["<a/>", "<b/>"])
    assert (report[-1].subscription_id, report[:1]) == ("b", report.notifications[:1])
    assert list(pytest.importorskip(library).DataFrame(report)["subscription_id"]) == ["a", "b"]
