"""JSON documents in a broker: the setting, the mapping, errors, limits, and real notices."""

from __future__ import annotations

import json
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits, Subscription, _core, json_as_xml
from sardonyx.errors import EncodingError, LimitError, NotWellFormedError
from sardonyx.inputs.parsed import parsed
from sardonyx.relational import Matcher
from sardonyx.settings import MatcherName
from sardonyx.store import Store
from tests.support.shared_data import DATA, needs_data

JSON = Limits(json_documents=True)
SETTINGS = BrokerSettings(limits=JSON)
every_matcher = pytest.mark.parametrize("matcher", ["inverted", "xpush", "naive"])


def test_without_the_setting_json_is_a_dead_letter_that_names_it() -> None:
    for payload in (b'\n {"a": 1}', parsed(b'\n {"a": 1}', JSON), "\n [1]".encode("utf-16")):
        (letter,) = Broker().publish_many([Document("d", payload)]).dead_letters
        assert (letter.kind, letter.line, letter.column) == ("not_well_formed", 2, 2)
        assert "limits.json_documents" in letter.message


def test_the_setting_is_not_part_of_a_saved_index(tmp_path: Path) -> None:
    broker = Broker()
    broker.register("a", "//a")
    broker.save(tmp_path / "index")
    loaded = Broker.load(tmp_path / "index", SETTINGS)
    assert loaded.match_batch(['{"a": 1}', "<a/>", "[]", "<b/>"]).ids() == [["a"], ["a"], [], []]


def test_a_carried_tree_serves_all_who_would_accept_the_document() -> None:
    with_json, without, before = Broker(SETTINGS), Broker(), _core.parse_count()
    with_json.match(parsed("{}", JSON))
    without.match(parsed("<a/>", JSON))
    with_json.match(parsed("<a/>"))
    assert _core.parse_count() - before == 3
    assert with_json.match(parsed("{}")) == []


@pytest.mark.parametrize(
    ("text", "inside"),
    [
        ('{"a": [1, 2], "b": [], "c": {}, "d": ""}', "<a>1</a><a>2</a><c/><d/>"),
        ("[true, [false], []]", "<item>true</item><item><item>false</item></item><item/>"),
        ('{"a": null, "b": [null, 1]}', '<?null a?><b null="true"/><b>1</b>'),
        ('{"a": 1, "b": 2, "a": 3}', "<a>1</a><b>2</b><a>3</a>"),
        ('{"$a": {}, "a:b": {}, "1": {}, "": {}, "max_x": {}}', "<_x0024_a/><a_x003A_b/><_x0031_/><_x_/><max_x/>"),
        ('{"_x0024_a": {}, "_x_": {}, "\\udc00": {}}', "<_x005F_x0024_a/><_x005F_x_/><_xDC00_/>"),
        ('{"a": "\\u001b<\\ud83d\\r\\ud83d\\ude42"}', '<a replaced="true">␛&lt;\ufffd&#13;🙂</a>'),
        ('{"a": [1.50, -1.50e1, 12E-3, 0e999999999999]}', "<a>1.50</a><a>-15.0</a><a>0.012</a><a>0</a>"),
        ('{"a": [1e400, 1e-401]}', f"<a>1{'0' * 400}</a><a>0.{'0' * 400}1</a>"),
    ],
)
def test_the_mapping(text: str, inside: str) -> None:
    assert json_as_xml(text) == f"<json>{inside}</json>"


@every_matcher
def test_an_exponent_is_a_number_in_json_as_in_xml(matcher: MatcherName) -> None:
    broker = Broker(SETTINGS, matcher)
    broker.register("equal", "/json[f = 0.00000001]")
    broker.register("less", "/json[f < 0.001]")
    broker.register("modern", "/json[xs:decimal(f) lt 1e-7]", language="xpath3")
    broker.register("id", "/json[id = '12345678901234567890123']")
    assert broker.match('{"f": 1e-8, "id": 12345678901234567890123}') == ["equal", "id", "less", "modern"]
    assert broker.match('{"f": 1e8, "id": 12345678901234567890124}') == []
    broker.unregister("modern")
    assert broker.match("<json><f>1e-8</f></json>") == ["equal", "less"]


@pytest.mark.parametrize(
    ("text", "column", "message"),
    [
        ('{"é": 1,}', 9, "'}' found in JSON, a key in double quotes expected"),
        ("[NaN]", 2, "'NaN' found in JSON, a value expected"),
        ("[01]", 3, "'1' found in JSON, ',' or ']' expected"),
        ('["a', 4, "the end of the document found in JSON, the closing quote"),
        ('["a\nb"]', 4, "U+000A found in JSON, an escape"),
        ('["\\x"]', 4, "after the backslash"),
        ("{} {}", 4, "split JSON Lines into records"),
    ],
)
def test_errors_name_the_line_and_the_column(text: str, column: int, message: str) -> None:
    with pytest.raises(NotWellFormedError) as raised:
        json_as_xml(f"\r\n{text}")
    assert (raised.value.line, raised.value.column) == (2, column)
    assert message in str(raised.value)


@pytest.mark.parametrize("payload", [b'{"a": "\xe9"}', "{}".encode("utf-32"), "{}".encode("utf-32-le")])
def test_other_encodings_are_refused(payload: bytes) -> None:
    with pytest.raises(EncodingError):
        json_as_xml(payload)


@pytest.mark.parametrize(
    ("setting", "enough", "text"),
    [
        ("document_bytes", 8, '{"a": 1}'),
        ("depth", 3, '{"a": [{"b": [1]}]}'),
        ("depth", 3, "[[[]]]"),
        ("nodes", 6, "[1, 2]"),
        ("nodes", 4, '{"a": null, "b": null}'),
        ("name_bytes", 5, '{"abcde": 1}'),
        ("name_bytes", 8, '{"@a": 1}'),
        ("text_bytes", 3, '["a\\u00e9"]'),
        ("text_bytes", 10, "[1e9]"),
        ("entity_bytes", 72, f'{{"{"k" * 100}": [1, 2, 3]}}'),
        ("entity_bytes", 36, "[1e100]"),
    ],
)
def test_the_limits_hold(setting: str, enough: int, text: str) -> None:
    assert json_as_xml(text, Limits(**{setting: enough})) == json_as_xml(text)
    with pytest.raises(LimitError, match=f"the setting {setting} allows"):
        json_as_xml(text, Limits(**{setting: enough - 1}))


@pytest.mark.parametrize(
    "text",
    ["[1e401]", "[1e999999]", f"[1e-{'9' * 30}]", "[" * 100_000, json.dumps({"k" * 4000: [0] * 10_000})],
    ids=["just beyond", "large", "small", "deep", "repeated key"],
)
def test_small_documents_cannot_become_huge(text: str) -> None:
    with pytest.raises(LimitError):
        json_as_xml(text)


def test_matched_nodes_point_into_the_json() -> None:
    broker = Broker(SETTINGS)
    broker.register("q", "/json/a | /json/b/text()")
    payload = '\ufeff{"é": "]\\"",\n "a": [{"c": [1]}, 1e2],\n "b": "x"}'.encode()
    (result,) = broker.match(payload, nodes=True)
    assert [(node.path, node.line, node.value, payload[node.start : node.end]) for node in result.nodes] == [
        ("/json/a[1]", 2, "1", b'{"c": [1]}'),
        ("/json/a[2]", 2, "100", b"1e2"),
        ("/json/b/text()", 3, "x", b'"x"'),
    ]


@pytest.mark.parametrize(
    ("query", "hint"),
    [
        ("/order", "begin the path with `/json`"),
        ("/json/@id", "the document has `_x0040_id`"),
        ("/json[first_name = 'Ada']", "the document has `first_x0020_name`"),
        ("/json/end", "`end` is null in the document"),
    ],
)
def test_an_explanation_says_what_became_of_a_key(query: str, hint: str) -> None:
    broker = Broker(SETTINGS)
    broker.register("q", query)
    assert hint in str(broker.explain("q", '{"@id": 1, "first name": "Ada", "end": null}'))


def test_fields_are_typed_and_null_is_null() -> None:
    fields = {"id": ("/json/id", "bigint"), "flux": ("/json/flux", "double"), "tags": ("/json/tags", "array<string>")}
    documents = ['{"id": 9007199254740993, "flux": 1e-8, "tags": ["a", "b"]}', '{"id": null, "flux": 2, "tags": []}']
    report = Broker(SETTINGS).match_batch(documents, fields=fields)
    assert report.fields is not None and not report.errors
    assert report.fields.select(list(fields)).to_pylist() == [
        {"id": 9007199254740993, "flux": 1e-8, "tags": ["a", "b"]},
        {"id": None, "flux": 2.0, "tags": None},
    ]


def test_json_joins_xml_after_a_restart_and_nulls_never_join(tmp_path: Path) -> None:
    def joining() -> Broker:
        broker = Broker(BrokerSettings(limits=JSON, joins=JoinSettings(timestamps={"S": "/*/at"})))
        broker.register("shipped", "S/json->o[sku->a] FOLLOWED BY{a = b, 10 s} S/ship->s[sku->b]", language="xscl")
        return broker

    at = datetime(2026, 5, 1, tzinfo=UTC).isoformat()
    before, after = joining(), joining()
    before.publish_many([Document(f"o{sku}", json.dumps({"at": at, "sku": sku, "@": "\0"}), "S") for sku in (7, None)])
    before.save_state(tmp_path / "state")
    after.restore_state(tmp_path / "state")
    later = at.replace(":00+", ":05+")
    report = after.publish_many(
        [Document(f"s{sku}", f"<ship><at>{later}</at><sku>{sku}</sku></ship>", "S") for sku in (7, "")]
    )
    (shipped,) = report
    assert shipped.documents == ("o7", "s7") and not report.dead_letters
    assert '<_x0040_ replaced="true">␀</_x0040_>' in (shipped.result or "")


def test_a_matcher_in_sql_reads_json_as_a_broker_does() -> None:
    with Store() as store:
        store.register_many([("faint", "/json[f < 0.001]"), ("pair", "/json/a[b = 1][c = 2]")])
        matcher = Matcher(store, settings=SETTINGS)
        documents = ['{"f": 1e-8, "a": [{"b": 1}, {"c": 2}]}', '{"a": [{"b": 1, "c": 2}]}']
        assert matcher.match_batch(documents).ids() == [["faint"], ["pair"]]
        matcher.close()


@needs_data
@every_matcher
def test_gcn_notices(matcher: MatcherName) -> None:
    def targets(notice: Any) -> list[Any]:
        return list(notice.get("data", {}).get("targets", []))

    wanted = {
        "/json[far < 0.0000001]": lambda notice: notice.get("far", 1) < 1e-7,
        "/json[contains(_x0024_schema, '/fermi/')]": lambda notice: "/fermi/" in notice.get("$schema", ""),
        "/json[ra > 100 and dec > 0]": lambda notice: notice.get("ra", 0) > 100 and notice.get("dec", 0) > 0,
        "/json[alert_type = 'retraction']": lambda notice: notice.get("alert_type") == "retraction",
        "/json/data/targets[classification_scores/Type_x0020_II > 0.5]": lambda notice: any(
            each.get("classification_scores", {}).get("Type II", 0) > 0.5 for each in targets(notice)
        ),
    }
    broker = Broker(SETTINGS, matcher)
    broker.register_many([Subscription(query, query) for query in wanted])
    payloads = [file.read_bytes() for file in sorted((DATA / "streams" / "gcn-json").glob("*.json"))]
    expected = [sorted(query for query, holds in wanted.items() if holds(json.loads(each))) for each in payloads]
    report = broker.match_batch(payloads)
    assert report.ids() == expected and not report.errors
    assert {query for queries in expected for query in queries} == wanted.keys()
