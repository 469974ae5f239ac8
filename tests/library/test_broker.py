"""The broker: every way of registering and matching, and what each does with what is bad."""

import threading
from pathlib import Path
from typing import Any

import polars
import pyarrow as pa
import pytest
from pyarrow import parquet

from sardonyx import Broker, BrokerSettings, Document, Subscription, XPushSettings, read_documents
from sardonyx.errors import (
    EncodingError,
    IndexFormatError,
    InvalidFieldError,
    NotWellFormedError,
    QuerySyntaxError,
    SubscriptionFileError,
    UnknownSubscriptionError,
    UnsupportedError,
)
from sardonyx.model import notification_id
from sardonyx.subscriptions.tabular import Defaults
from tests.support.drivers import engine


@pytest.fixture
def broker() -> Broker:
    made = Broker()
    report = made.register_many([("a", "/a"), ("b", "//b"), ("s", "/a", "xpath", None, "news")])
    assert (report.registered, report.refused) == (3, ())
    return made


def test_register_replaces_and_unregister_removes(broker: Broker) -> None:
    before = broker.generation
    broker.register("a", "/z")
    assert (len(broker), broker.match("<a/>")) == (3, [])
    assert broker.match("<z/>") == ["a"]
    assert broker.unregister(["a", "nobody"]) == ["nobody"]
    assert broker.unregister("b") == []
    assert broker.generation > before
    assert ("a" in broker, "s" in broker, 7 in broker) == (False, True, False)
    broker.compact()
    assert list(broker) == ["s"]


def test_register_raises_what_is_wrong(broker: Broker) -> None:
    with pytest.raises(QuerySyntaxError) as caught:
        broker.register("x", "/a[")
    assert caught.value.subscription_id == "x"
    with pytest.raises(UnsupportedError, match="'sql' is not available; there are 'xpath'"):
        broker.register("x", "select 1", language="sql")
    with pytest.raises(QuerySyntaxError):
        broker.register("x", "for $a in", language="xquery")
    with pytest.raises(InvalidFieldError, match="subscription_id is True"):
        broker.register(Subscription(True, "/a"))  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="query is missing"):
        broker.register("x")
    with pytest.raises(TypeError, match="part of the subscription"):
        broker.register(Subscription("x", "/a"), "/b")
    assert len(broker) == 3


BAD_AND_GOOD = [
    ("1", "/a"),
    ("2", "/a["),
    ("3", "let $x := 1 return $x", "sql"),
    ("4", None),
    (None, "/a"),
    ("6", "//b"),
    ("", "/a"),
]


def as_mappings() -> list[dict[str, Any]]:
    return [dict(zip(("id", "query", "language"), row, strict=False)) for row in BAD_AND_GOOD]


def as_table(key: str = "id") -> pa.Table:
    return pa.table(
        {
            key: [row[0] for row in BAD_AND_GOOD],
            "query": [row[1] for row in BAD_AND_GOOD],
            "language": [row[2] if len(row) > 2 else None for row in BAD_AND_GOOD],
        }
    )


class OnlyStream:
    """Something that is known by its Arrow interface alone."""

    def __init__(self, table: pa.Table) -> None:
        self._table = table

    def __arrow_c_stream__(self, requested_schema: object = None) -> object:
        return self._table.__arrow_c_stream__(requested_schema)


WAYS = {
    "tuples": lambda: iter(BAD_AND_GOOD),
    "mappings": as_mappings,
    "table": as_table,
    "table with subscription_id": lambda: as_table("subscription_id"),
    "record batch": lambda: as_table().to_batches()[0],
    "reader": lambda: as_table().to_reader(),
    "anything with a stream": lambda: OnlyStream(as_table()),
}


@pytest.mark.parametrize("rows", [1, 2, 250_000])
@pytest.mark.parametrize("way", WAYS)
def test_bad_subscriptions_never_spoil_a_batch(way: str, rows: int) -> None:
    broker = Broker(BrokerSettings(register_rows=rows))
    handled: list[int] = []
    report = broker.register_many(WAYS[way](), on_progress=handled.append)
    assert report.registered == len(broker) == 2
    assert sorted((letter.subscription_id or "", letter.kind) for letter in report.refused) == [
        ("", "invalid_field"),
        ("", "invalid_field"),
        ("2", "query_syntax"),
        ("3", "unsupported"),
        ("4", "invalid_field"),
    ]
    assert handled[-1] == len(BAD_AND_GOOD)
    assert broker.match("<a><b/></a>") == ["1", "6"]


def test_a_table_with_little_more_than_ids_and_queries() -> None:
    """Where nothing is said of languages, and where defaults fill in the rest; refused ids that are empty are none."""
    broker = Broker()
    few = pa.table({"id": ["1", None, "", "4", "5"], "query": ["/a", "/a", "/a", None, "/a["]})
    letters = broker.register_many(few).refused
    assert [letter.subscription_id for letter in letters] == [None, None, "4", "5"]
    assert [letter.message for letter in letters[:3]] == ["subscription_id and query must both be given"] * 3
    queries = ["/a", "<r>{for $a in /a return $a}</r>", "/a[x->v] JOIN{v=w, 1 s} /b[y->w]"]
    ignoring = {"id": ["6", "7", "8"], "query": queries, "ignore_namespaces": [True] * 3}
    assert not broker.register_many(pa.table({**ignoring, "language": [None, "xquery", "xscl"]})).refused
    silent = {"id": "9", "query": queries[1], "language": "xquery"}
    for given in ([silent], pa.Table.from_pylist([silent])):
        assert not broker.register_many(given, defaults=Defaults(ignore_namespaces=True)).refused
        assert broker["9"].ignore_namespaces
    assert broker.match("<a xmlns='urn:a'/>") == ["6", "7", "9"]
    assert broker.match("<a/>") == ["1", "6", "7", "9"]


def test_namespaces_reach_the_core_in_every_shape() -> None:
    document = "<p:a xmlns:p='urn:p'/>"
    shapes = {
        "json": pa.array(['{"q": "urn:p"}']),
        "map": pa.array([[("q", "urn:p")]], pa.map_(pa.string(), pa.string())),
        "struct": pa.array([{"q": "urn:p"}]),
    }
    for name, column in shapes.items():
        broker = Broker()
        table = pa.table({"id": [name], "query": ["/q:a"], "namespaces": column})
        assert broker.register_many(table).refused == ()
        assert broker.match(document) == [name]
    broker = Broker()
    broker.register("mapping", "/q:a", namespaces={"q": "urn:p"})
    broker.register("any", "/a", ignore_namespaces=True)
    broker.register("none", "/a")
    assert broker.match(document) == ["any", "mapping"]


@pytest.mark.parametrize(
    "table",
    [
        pa.table({"id": ["1"]}),
        pa.table({"query": ["/a"]}),
        pa.table({"id": [1.5], "query": ["/a"]}),
        pa.table({"id": ["1"], "query": [["/a"]]}),
        pa.table({"id": ["1"], "query": ["/a"], "ignore_namespaces": ["perhaps"]}),
        pa.table({"id": ["1"], "query": ["/a"], "notify_empty": ["perhaps"]}),
    ],
)
def test_tables_that_can_not_be_read_are_refused(table: pa.Table) -> None:
    with pytest.raises(InvalidFieldError):
        Broker().register_many(table)


def test_single_subscriptions_are_no_population() -> None:
    for wrong in (b"/a", {"id": "1", "query": "/a"}, {"query": "/a", "language": "xpath"}):
        with pytest.raises(TypeError):
            Broker().register_many(wrong)
    with pytest.raises(SubscriptionFileError, match="/a: no reader"):
        Broker().register_many("/a")


def test_match_hears_streams_and_names_documents(broker: Broker) -> None:
    assert broker.match("<a/>") == ["a"]
    assert broker.match(Document("d", "<a/>", stream="news")) == ["a", "s"]
    assert broker.match(Document("d", "<a/>", stream="sport")) == ["a"]
    with pytest.raises(NotWellFormedError) as caught:
        broker.match(Document("d", b"<a>"))
    assert caught.value.document_id == "d"
    with pytest.raises(TypeError):
        broker.match(7)  # type: ignore[arg-type]


def test_match_gives_nodes(broker: Broker) -> None:
    broker.register("count", "count(//b) = 2")
    found = broker.match("<a>\n<b>x</b><b/></a>", nodes=True)
    assert [result.subscription_id for result in found] == ["a", "b", "count"]
    nodes = found[1].nodes
    assert [(node.path, node.line, node.value) for node in nodes] == [("/a/b[1]", 2, "x"), ("/a/b[2]", 2, "")]
    assert found[2].nodes == ()


DOCUMENTS = [b"<a/>", b"<a>", b"<c><b/></c>", b"<c/>"]
BATCHES: dict[str, Any] = {
    "bytes": DOCUMENTS,
    "text": [text.decode() for text in DOCUMENTS],
    "mixed": [b"<a/>", "<a>", bytearray(b"<c><b/></c>"), "<c/>"],
    "documents": [Document(str(row), text) for row, text in enumerate(DOCUMENTS)],
    "binary array": pa.array(DOCUMENTS),
    "large binary array": pa.array(DOCUMENTS, pa.large_binary()),
    "string array": pa.array([text.decode() for text in DOCUMENTS]),
    "large string array": pa.array([text.decode() for text in DOCUMENTS], pa.large_string()),
    "dictionary array": pa.array([text.decode() for text in DOCUMENTS]).dictionary_encode(),
    "chunked array": pa.chunked_array([DOCUMENTS[:1], [], DOCUMENTS[1:]], pa.binary()),
    "sliced array": pa.array([b"<z/>", *DOCUMENTS, b"<z/>"]).slice(1, 4),
}


@pytest.mark.parametrize("threads", [None, 1, 3])
@pytest.mark.parametrize("shape", BATCHES)
def test_match_batch_takes_every_shape(broker: Broker, shape: str, threads: int | None) -> None:
    report = broker.match_batch(BATCHES[shape], threads=threads)
    assert report.ids() == [["a"], [], ["b"], []]
    assert report.errors["document"].to_pylist() == [1]
    assert report.errors["kind"].to_pylist() == ["not_well_formed"]
    assert report.documents == 4
    assert report.payload_bytes >= sum(map(len, DOCUMENTS))
    letters = report.dead_letters(["w", "x", "y", "z"])
    assert [(letter.document_id, letter.kind, letter.line) for letter in letters] == [("x", "not_well_formed", 1)]
    assert report.dead_letters()[0].document_id == "1"


def test_match_batch_of_nothing(broker: Broker) -> None:
    for nothing in ([], pa.array([], pa.binary()), pa.chunked_array([], pa.binary())):
        report = broker.match_batch(nothing)
        assert (report.ids(), report.matches.num_rows, report.errors.num_rows) == ([], 0, 0)


def test_filters_have_no_results(broker: Broker, tmp_path: Path) -> None:
    """Nulls that share their memory are nulls like others, also beside real results and when more are asked for."""
    few = broker.match_batch([b"<a/>"] * 2).matches["result"]
    broker.register("t", "<t>{/a/text()}</t>", language="xquery")
    mixed = broker.match_batch(pa.chunked_array([[b"<z/>", b"<b/>"], [b"<a>1</a>"], [b"<b/>"] * 9_000])).matches
    mixed.validate(full=True)
    assert mixed["result"].null_count == mixed.num_rows - 1 == 9_002
    assert (few.to_pylist(), few.null_count) == ([None, None], 2)
    parquet.write_table(mixed, tmp_path / "matches.parquet")
    assert parquet.read_table(tmp_path / "matches.parquet")["result"].drop_null().to_pylist() == ["<t>1</t>"]


def test_missing_payloads_and_lone_surrogates_are_errors_of_their_own(broker: Broker) -> None:
    report = broker.match_batch([None, "<a/>", "<a>\ud800</a>", b"<a/>"])
    assert report.ids() == [[], ["a"], [], ["a"]]
    assert report.errors.select(["document", "kind"]).to_pylist() == [
        {"document": 0, "kind": "missing_payload"},
        {"document": 2, "kind": "encoding"},
    ]
    with pytest.raises(EncodingError):
        broker.match("<a>\ud800</a>")


def test_match_batch_streams(broker: Broker) -> None:
    assert broker.match_batch([b"<a/>"] * 3, streams=["news", None, "x"]).ids() == [["a", "s"], ["a"], ["a"]]
    chunked = pa.chunked_array([[b"<a/>"], [b"<a/>"]])
    assert broker.match_batch(chunked, streams=[None, "news"]).ids() == [["a"], ["a", "s"]]
    with pytest.raises(ValueError, match="2 documents and 1 streams"):
        broker.match_batch([b"<a/>"] * 2, streams=["news"])


def test_match_batch_refuses_what_is_no_batch(broker: Broker) -> None:
    for wrong in (b"<a/>", "<a/>", Document("d", "<a/>"), [7], pa.array([1])):
        with pytest.raises(TypeError):
            broker.match_batch(wrong)


def test_publish_makes_notifications_and_dead_letters(broker: Broker) -> None:
    report = broker.publish_many(Document(f"d{row}", text) for row, text in enumerate(DOCUMENTS))
    assert [(n.document_id, n.subscription_id) for n in report] == [("d0", "a"), ("d2", "b")]
    assert report.notifications[0].notification_id == notification_id("d0", "a")
    assert (len(report), report.documents) == (2, 4)
    assert [letter.document_id for letter in report.dead_letters] == ["d1"]
    assert broker.publish(Document("m", b"<a/>")).notifications[0].document_id == "m"


def test_explain(broker: Broker) -> None:
    explanation = broker.explain("b", "<a><b>x</b></a>")
    assert explanation.matched
    assert "matches" in str(explanation)
    assert not broker.explain("b", "<a/>").matched
    with pytest.raises(UnknownSubscriptionError):
        broker.explain("nobody", "<a/>")


def test_save_and_load(broker: Broker, tmp_path: Any) -> None:
    path = tmp_path / "a.sdx"
    digest = broker.save(path)
    assert digest == broker.save(tmp_path / "again.sdx")
    loaded = Broker.load(path, BrokerSettings(matcher="naive"))
    assert list(loaded) == list(broker)
    assert loaded.match(Document("d", "<a><b/></a>", stream="news")) == ["a", "b", "s"]
    loaded.register("later", "/a")
    assert len(loaded) == 4
    with pytest.raises(IndexFormatError):
        Broker.load(tmp_path / "missing.sdx")


def test_stats_and_repr(broker: Broker) -> None:
    assert broker.stats()["subscriptions"] == 3
    assert repr(broker).startswith("<Broker: 3 subscriptions")


def test_the_matchers_agree() -> None:
    queries = [("1", "/a"), ("2", "//b[. = 'x']"), ("3", "not(//c)"), ("4", "count(//b) > 1")]
    found = []
    for matcher in engine.MATCHERS:
        broker = Broker(matcher=matcher)
        broker.register_many(queries)
        found.append(broker.match_batch([b"<a><b>x</b></a>", b"<c><b/><b/></c>"]).ids())
    assert found == [[["1", "2", "3"], ["4"]]] * len(engine.MATCHERS)


def test_statistics_of_the_xpush_machine() -> None:
    broker = Broker(matcher="xpush")
    broker.register_many([("1", "/a[b = 'x']"), ("2", "//b[2]")])
    assert broker.match_batch([b"<a><b>x</b></a>"] * 4, threads=1).ids() == [["1"]] * 4
    stats = broker.stats()
    assert stats["xpush_states"] > 1
    assert stats["xpush_state_members"] >= stats["xpush_states"] - 1
    assert 0 < stats["xpush_hits"] < stats["xpush_lookups"]
    assert stats["xpush_inexact_rows"] == 1
    assert stats["xpush_verified_rows"] == 4
    assert stats["xpush_clears"] == 0


@pytest.mark.parametrize(
    "options",
    [
        XPushSettings(top_down=False),
        XPushSettings(early=True),
        XPushSettings(training=True),
        XPushSettings(precompute_values=True),
        XPushSettings(store_bytes=0),
    ],
)
def test_options_of_the_xpush_machine_change_no_answer(options: XPushSettings) -> None:
    for dtd in (None, "<!ELEMENT a (b, c)> <!ELEMENT b (#PCDATA)> <!ELEMENT c (#PCDATA)>"):
        broker = Broker(BrokerSettings(matcher="xpush", xpush=options, dtd=dtd))
        broker.register_many([("1", "/a[b = 'x' and c > 1]"), ("2", "//b[. != 'x']"), ("3", "not(//c)")])
        documents = [b"<a><b>x</b><c>2</c></a>", b"<a><c>2</c><b>x</b></a>", b"<a><b>y</b></a>"] * 3
        assert broker.match_batch(documents, threads=1).ids() == [["1"], ["1"], ["2", "3"]] * 3
        assert broker.stats()["xpush_unordered_documents"] == (0 if dtd is None else 3)


def test_threads_match_while_others_register() -> None:
    """Every match sees one whole generation: both subscriptions of a pair or none."""
    broker = Broker()
    stop = threading.Event()
    seen: list[list[str]] = []

    def match() -> None:
        while not stop.is_set():
            seen.append(broker.match("<a/>"))

    readers = [threading.Thread(target=match) for _ in range(2)]
    for reader in readers:
        reader.start()
    for round_ in range(50):
        broker.register_many([("x", "/a"), ("y", "/a")])
        if round_ % 2:
            broker.unregister(["x", "y"])
    stop.set()
    for reader in readers:
        reader.join()
    assert {tuple(sorted(ids)) for ids in seen} <= {(), ("x", "y")}
    assert seen


def test_very_many_matches_of_several_segments() -> None:
    """So many rows that several threads write them; ids removed meanwhile and segments of many sizes."""
    broker = Broker()
    for part, count in enumerate((700, 5, 300)):
        ids = [f"{part}-{number}" for number in range(count)]
        queries = [f"/r/a[. >= {number % 10}]" for number in range(count)]
        broker.register_many(pa.table({"id": ids, "query": queries}))
    broker.unregister(["0-3", "1-2", "2-299"])
    documents = [f"<r><a>{number % 11 - 1}</a></r>".encode() for number in range(700)]
    expected = [broker.match(document) for document in documents[:11]]
    assert len({len(found) for found in expected}) == 11, "each value satisfies more"
    for threads in (1, 2, 3):
        report = broker.match_batch(documents, threads=threads)
        assert report.matches.num_rows > 2 * 131_072
        assert report.ids() == [expected[number % 11] for number in range(700)]


def test_matches_are_few_some_or_most_of_the_population() -> None:
    """The dictionary of the ids is made in one of three ways, by the number of rows and that of subscriptions."""
    broker = Broker()
    size, far = 3_000, 100_000
    for part in range(2):
        ids = [f"{part}-{number}" for number in range(size)]
        queries = [f"/r/a[. > {number if number % 100 else far}]" for number in range(size)]
        broker.register_many(pa.table({"id": ids, "query": queries}))
    for values in ([2], [150, 3], [2 * size], [far + 1, 1, 50], [0]):
        documents = [f"<r><a>{value}</a></r>".encode() for value in values]
        report = broker.match_batch(documents)
        expected = [
            sorted(f"{part}-{n}" for part in range(2) for n in range(size) if value > (n if n % 100 else far))
            for value in values
        ]
        assert report.ids() == expected


def test_only_documents_are_published(broker: Broker) -> None:
    """The whole of a sequence is looked at before anything is published."""
    broker.register("join", "//a->x JOIN{x = y, INF} //a->y", language="xscl")
    documents: list[Any] = [Document(str(number), "<a/>") for number in range(2000)]
    refused = {"not None": None, "not int": 7, "not tuple": ("d", "<a/>"), "json=True": {"document_id": "d"}}
    for said, wrong in refused.items():
        with pytest.raises(TypeError, match=said):
            broker.publish(wrong)  # type: ignore[arg-type]
        with pytest.raises(TypeError, match=said):
            broker.publish_many([*documents, wrong])
        with pytest.raises(TypeError, match=said):
            broker.publish_many(iter([*documents[:2], wrong]), together=True)
    for single in (b"<a/>", "<a/>", documents[0]):
        with pytest.raises(TypeError, match="use match or publish for a single document"):
            broker.publish_many(single)
    assert broker.stats()["join_documents"] == 0


def test_publishing_unreadable_input_names_the_cause(broker: Broker, tmp_path: Path) -> None:
    (letter,) = broker.publish_many(read_documents(tmp_path / "missing.xml")).dead_letters
    assert letter.document_id == "missing.xml"
    assert "No such file" in letter.message


def test_bytes_and_text_are_published_under_new_ids(broker: Broker) -> None:
    broker.register("join", "//a->x JOIN{x = y, 1 d} //a->y", language="xscl")
    reports = [
        broker.publish("<a/>"),
        broker.publish(b"<a/>", stream="news"),
        *map(broker.publish, [bytearray(b"<a/>")]),
    ]
    assert [[n.subscription_id for n in report if n.subscription_id != "join"] for report in reports] == [
        ["a"],
        ["a", "s"],
        ["a"],
    ]
    assert len({report.notifications[0].document_id for report in reports}) == 3
    assert [sum(n.subscription_id == "join" for n in report) for report in reports] == [0, 2, 4]
    assert len(broker.publish_many(["<a/>", Document("1", "<b/>"), b"<a>"]).dead_letters) == 1


def test_wrong_arguments_are_told_by_name(broker: Broker) -> None:
    for call, said in (
        (lambda: broker.register(7.5), "float cannot be registered; a Subscription is needed"),  # type: ignore[arg-type]
        (lambda: broker.explain(7.5, "<a/>"), "subscription_id is 7.5"),  # type: ignore[arg-type]
        (lambda: broker.match_batch(["<a/>"], streams=[7]), "stream is 7"),  # type: ignore[list-item]
        (lambda: broker.match_batch(["<a/>"], streams="S"), "streams is 'S'"),
        (lambda: broker.match_batch(pa.array(["<a/>"]), streams=[b"S"]), "stream is b'S'"),  # type: ignore[list-item]
    ):
        with pytest.raises(TypeError, match=said):
            call()
    with pytest.raises(InvalidFieldError, match=r"subscription_id is 7\.5"):
        broker.register(7.5, "/a")  # type: ignore[arg-type]


def test_ids_that_are_no_text_have_notifications_but_no_joins(broker: Broker) -> None:
    """As file names can be."""
    broker.register("join", "//a->x JOIN{x = y, 1 d} //a->y", language="xscl")
    odd = Document("caf\udce9.xml", "<a/>")
    report = broker.publish_many([odd, Document("1", "<a/>"), odd, Document("2", "<a>", None), Document("3", "<a/>")])
    assert [one.documents for one in report if one.documents] == [("1", "3"), ("3", "1")]
    assert [one.document_id for one in report if not one.documents] == [odd.document_id, "1", odd.document_id, "3"]
    assert [(one.document_id, one.kind) for one in report.dead_letters] == [
        ("2", "not_well_formed"),
        (odd.document_id, "encoding"),
        (odd.document_id, "encoding"),
    ]
    assert broker.explain("join", odd, odd)


@pytest.mark.parametrize("payload", ["<a><b>1</b></a>", b"<a><b>x</b></a>", "<a>", "<c/>", b"<a>\xff</a>"])
def test_one_document_gives_what_many_give(payload: str | bytes) -> None:
    broker = Broker()
    broker.register_many(
        [
            ("filter", "//b"),
            ("transformation", "for $b in //b where $b > 0 return <r>{$b}</r>", "xquery"),
            ("always", "<n>{count(//b)}</n>", "xquery"),
            {"id": "other stream", "query": "//b", "stream": "S"},
        ]
    )
    document = Document("m", payload)
    assert broker.publish(document) == broker.publish_many([document])
    assert broker.publish(document, stream="S") == broker.publish_many([Document("m", payload, "S")])


@pytest.mark.parametrize(
    "given",
    [
        Subscription("s", "/a:x[@y = 'Q{u}z']/b:*/z", namespaces={"a": "urn:a", "b": "urn:b"}, stream="news"),
        Subscription("s", "//x[y > 3]", ignore_namespaces=True),
        Subscription("s", "//x/@xml:lang", namespaces={"": "urn:a"}),
        Subscription("s", "<r>{//a:x}</r>", "xquery", {"a": "urn:a"}, notify_empty=True),
        Subscription("s", "//a:x->x[y->p] JOIN{p = q, 1 h} //z->z[y->q]", "xscl", {"a": "urn:a"}, stream="news"),
    ],
)
def test_a_registered_subscription_can_be_registered_again(given: Subscription) -> None:
    broker, other = Broker(), Broker()
    broker.register(given)
    known = broker["s"]
    other.register(known)
    assert other["s"] == known
    assert (known.language, known.stream, known.notify_empty) == (given.language, given.stream, given.notify_empty)
    if given.language != "xpath":
        assert known == given
    document = Document("d", "<a:x xmlns:a='urn:a' y='Q{u}z'><b:c xmlns:b='urn:b'><z/></b:c><y>4</y></a:x>", "news")
    assert broker.match(document) == other.match(document)


def test_subscriptions_are_looked_up_as_in_a_mapping() -> None:
    broker = Broker()
    with pytest.raises(KeyError, match="subscription 'nobody': no such subscription"):
        broker["nobody"]
    with pytest.raises(TypeError, match=r"subscription_id is 7\.5"):
        broker[7.5]  # type: ignore[index]


def test_a_draft_is_explained_and_not_registered() -> None:
    broker = Broker()
    assert broker.explain(Subscription("draft", "/a"), "<a/>").matched
    assert broker.explain(Subscription("draft", "<r>{/a}</r>", "xquery"), "<a/>").result == "<r><a/></r>"
    assert not broker.explain(Subscription("draft", "/a", stream="news"), "<a/>").matched
    assert len(broker) == 0
    with pytest.raises(QuerySyntaxError):
        broker.explain(Subscription("draft", "/a["), "<a/>")


def test_polars_and_views() -> None:
    frame = polars.DataFrame({"subscription_id": ["1", "2"], "query": ["/a", "//b"], "notify_empty": ["true", None]})
    views = pa.table({"id": pa.array(["1", "2"], pa.string_view()), "query": pa.array(["/a", "//b"], pa.string_view())})
    documents = ["<a/>", "<a><b/></a>"]
    for subscriptions in (frame, views, views.to_batches()[0]):
        broker = Broker()
        assert broker.register_many(subscriptions).registered == 2
        assert Broker.open(subscriptions).match("<a/>") == ["1"]
        for given in (
            polars.Series(documents),
            polars.Series([text.encode() for text in documents]),
            pa.array(documents, pa.string_view()),
            pa.chunked_array([pa.array([text.encode() for text in documents], pa.binary_view())]),
        ):
            assert broker.match_batch(given).ids() == [["1"], ["1", "2"]]


def test_first_nodes_are_those_that_match_finds() -> None:
    document = "<p:a xmlns:p='u' k='1' p:l='2'>t<b>x<c>y</c></b><b/>u<!--c--><?i d?></p:a>"
    queries = ["/", "/*", "//b", "//b", "//b[2]", "//@k", "/*/@*[2]", "/*/text()[2]", "//comment()", "//none", "1 = 1"]
    broker = Broker()
    broker.register_many([(str(number), query) for number, query in enumerate(queries)] + [("gone", "//c")])
    broker.register("instruction", "//processing-instruction()")
    broker.register("namespace", "/*/namespace::p")
    broker.unregister("gone")
    expected = [
        (found.subscription_id, node.path.rpartition("/")[2].rpartition(":")[2].partition("[")[0], node.value)
        for found in broker.match(document, nodes=True)
        for node in found.nodes[:1]
    ]
    assert len(expected) == 11
    assert broker.index.first_nodes(document) == expected


@pytest.mark.parametrize(
    ("query", "notify_empty", "expected"),
    [
        ("<r>{count(//a)}</r>", [True], 1),
        ("for $i in /r/i return $i", [True, True], 1),
        ("for $i in /r/i return $i", [True, False], 0),
    ],
)
def test_a_transformation_is_at_most_one_always_candidate(query, notify_empty, expected):
    broker = Broker()
    broker.register_many([Subscription("t", query, "xquery", notify_empty=flag) for flag in notify_empty])
    assert broker.index.always_candidates == expected
    assert len(broker.publish("<r/>")) == expected
    assert len(broker.publish("<r><i/></r>")) == 1
