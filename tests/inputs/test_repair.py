"""`Limits.repair`: what is repaired, what never is, and that each call of the library agrees."""

import random
from dataclasses import replace
from datetime import UTC, datetime

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, Limits, _core, read_documents
from sardonyx.errors import DocumentError
from sardonyx.inputs.repair import document as document_repair
from sardonyx.inputs.repair.advice import POSSIBLE_REPAIR
from sardonyx.inputs.repair.encodings import with_repaired_encoding
from sardonyx.inputs.streams import Stream
from sardonyx.relational import Matcher
from sardonyx.store import Store

ON = BrokerSettings(limits=Limits(repair=True))
TIMES = [datetime(2026, 5, 1, tzinfo=UTC)] * 3
VALUE = {"value": "concat('[', /v, /v/@a, ']')"}
REPAIRED = [
    (b"<v>&#4; Not Applicable</v>", " Not Applicable", "control_character"),
    (b"<v a='\x05Cash\0\0'/>", "Cash", "control_character"),
    (b"<v>1\x1d2&#x0B;3</v>", "1 2 3", "control_character"),
    (b"<v>&#55357;&#56832;</v>", "\U0001f600", "control_character"),
    (b"<v>Q&A &x; <![CDATA[&amp; < ]]></v>", "Q&A &x; &amp; < ", "bare_ampersand"),
    (b"<v><![CDATA[]]\x01><b/>]]></v>", "]] ><b/>", "control_character"),
    (b"<v>1 < 2<3</v>", "1 < 2<3", "stray_markup"),
    (b"<v>a & b; c</v>", "a & b; c", "bare_ampersand"),
    (b"<!DOCTYPE v SYSTEM 'v.dtd'><v>&eacute;</v>", "é", "html_entity"),
    (b"<v>caf&eacute;</v>", "café", "html_entity"),
    (b"<v><b c='<5'/>1 < 2]]></v>", "1 < 2]]>", "stray_markup"),
    (b"<v xsi:type='t'><p:b>1</p:b></v>", "1", "undeclared_prefix"),
    (b"<v>\xc3\xa9 \x80 Gr\xf6\xdfe</v>", "é € Größe", "encoding"),
    ("<?xml version='1.0' encoding='utf-16'?><v>é</v>".encode(), "é", "encoding"),
    (b"\n<?xml version='1.0' encoding='koi8-r'?><v>\xc4\xc1</v>", "да", "leading_junk"),
    ("<v>é&#4;</v>".encode("utf-16"), "é", "control_character"),
]
BEYOND_REPAIR = [
    b"<v>&<total>12",
    b"<v>&<line>1<line>2</line></v>",
    b"<v>&1</line></v>",
    b"<v total='1' total='2'/>",
    b"<v><line total=5/></v>",
    b"<v><1st total='5'/></v>",
    b"<v>< total>5< /total></v>",
    b"<v>&</v><v>2</v>",
    b"12.50<v>&</v>",
    b"<v>1" + bytes(4096) + b"2</v>",
    b"<!DOCTYPE v SYSTEM 'v.dtd'><v>&chapter;</v>",
    b"<!DOCTYPE v [<!ENTITY copy SYSTEM 'copy.xml'>]><v>&copy;</v>",
    "<v>Москва</v>".encode("cp1251"),
    b'{"xml": "<v>&</v>"}',
]


@pytest.mark.parametrize(("payload", "value", "kind"), REPAIRED)
def test_a_repair_keeps_the_value_and_is_counted(payload, value, kind, caplog):
    broker = Broker(ON)
    report = broker.match_batch([payload], fields=VALUE)
    assert (report.fields["value"].to_pylist(), broker.repairs) == ([f"[{value}]"], {kind: 1})
    assert f"{kind} in 1" in caplog.text
    assert "limits.repair" in Broker().match_batch([payload]).dead_letters()[0].message

    warnings = []
    records = list(read_documents(payload, record="v", limits=ON.limits, on_skip=warnings.append))
    assert Broker().match_batch(records, fields=VALUE).fields == report.fields
    assert [kind in warning for warning in warnings] == [True]
    (strict,) = read_documents(payload, record="v")
    letter = Broker().publish(strict).dead_letters[0] if isinstance(strict, Document) else strict
    assert "limits.repair" in letter.message


def test_a_saved_message_with_the_prefix_of_schema_registry():
    saved = [b"\0\0\0\0\x0c<v>1</v>"]
    assert (
        "Schema Registry's prefix; the setting limits.repair" in Broker().match_batch(saved).dead_letters()[0].message
    )
    assert Broker(ON).match_batch(saved, fields=VALUE).fields["value"].to_pylist() == ["[1]"]


def test_no_repair_guesses_at_structure_or_at_missing_data():
    truncated = [payload[:end] for payload, _, _ in REPAIRED for end in range(len(payload))]
    broker, payloads = Broker(ON), BEYOND_REPAIR + truncated
    letters = broker.match_batch(payloads).dead_letters()
    assert (len(letters), broker.repairs) == (len(payloads), {})
    strict = Broker().match_batch(payloads).dead_letters()
    faults = [replace(letter, message=letter.message.partition("; after the repair")[0]) for letter in letters]
    assert faults == [replace(letter, message=letter.message.removesuffix(POSSIBLE_REPAIR)) for letter in strict]


@pytest.mark.parametrize("settings", [ON, BrokerSettings()], ids=["on", "off"])
def test_the_error_names_the_entity_that_no_repair_knows(settings):
    payload = b"<!DOCTYPE v SYSTEM 'v.dtd' [<!ENTITY own '1'>]><v>&minus;&own;<!-- &old; -->&agr;</v>"
    broker = Broker(settings)
    with pytest.raises(DocumentError) as raised:
        broker.match(payload)
    (in_batch,) = broker.match_batch([payload, b"<v>&</v>"]).dead_letters()[:1]
    for message in (raised.value.message, in_batch.message, broker.publish(payload).dead_letters[0].message):
        assert (message.count("'&agr;'"), "&old;" in message, "limits.repair" in message) == (1, False, False)


def test_a_failed_repair_names_the_fault_that_remains():
    (letter,) = Broker(ON).match_batch([b"<v>Q&A<b></v>"]).dead_letters()
    (structural,) = Broker().match_batch([b"<v>Q&amp;A<b></v>"]).dead_letters()
    assert letter.message.endswith(f"; after the repair of this fault: {structural.message}")


def test_the_setting_is_named_without_a_trial_and_only_for_faults_of_characters(monkeypatch):
    monkeypatch.delattr(document_repair, "repair_document")
    named = [b"<v>&</v>", b"<v>]]></v>", b" <?xml version='1.0'?><v/>"]
    others = [b"<v>" + b"1" * 300_000, b"<v><b></v>", b"\x89PNG", b"<!DOCTYPE v SYSTEM 'v.dtd'><v>&chapter;</v>"]
    others += [b"<?xml version='1.0'?><v/>" * 2, b"<v><?xml version='1.0'?></v>", b"<!-- --><?xml version='1.0'?><v/>"]
    letters = Broker().match_batch(named + others).dead_letters()
    assert [POSSIBLE_REPAIR in letter.message for letter in letters] == [True] * len(named) + [False] * len(others)


@pytest.mark.parametrize("fault", ["&", "< ", "\1a"])
def test_the_repairs_of_one_document_are_bounded(fault, monkeypatch):
    monkeypatch.setattr(document_repair, "_MOST_SUSPECTS", 3)
    report = Broker(ON).match_batch([f"<v>&amp;{fault * count}</v>" for count in (3, 4)])
    assert report.errors["document"].to_pylist() == [1]


def test_well_formed_documents_are_parsed_once_and_unchanged():
    broker, payload = Broker(ON), b" <v a=']]>'>&#x85;<!-- & --></v>"
    broker.register("all", "/v")
    before = _core.parse_count()
    (document,) = read_documents(payload, limits=ON.limits)
    assert document.payload == payload
    assert [broker.match(document), broker.match(payload), *broker.match_batch([payload]).ids()] == [["all"]] * 3
    assert (_core.parse_count() - before, broker.repairs) == (3, {})


@pytest.mark.parametrize("with_join", [False, True])
@pytest.mark.parametrize("as_type", [str, str.encode])
def test_batches_give_the_answers_of_the_correct_documents(with_join, as_type):
    def publish(settings, name):
        broker, results = Broker(settings), []
        broker.register("copy", "<r>{/v/n}</r>", language="xquery")
        if with_join:
            broker.register("pair", "/v[n->a] JOIN{a = b, 1 h} /v[n->b]", language="xscl")
        payloads = [as_type(text) for text in ("<v><n>1</n></v>", f"<v><n>{name}</n></v>", "<v>")]
        for ids in ("abc", "def"):
            report = broker.publish_many(map(Document, ids, payloads, [None] * 3, TIMES, strict=False), together=True)
            tables = broker.publish_batch(
                pa.table({"document_id": list(ids.upper()), "payload": payloads, "timestamp": TIMES})
            )
            results += [report, tables.notifications.to_pylist(), tables.dead_letters.to_pylist()]
        return results, broker.repairs

    assert publish(ON, "Q&A") == (publish(None, "Q&amp;A")[0], {"bare_ampersand": 4})
    assert str(publish(None, "Q&A")).count("limits.repair") == 4


@pytest.mark.parametrize("method", ["match", "results", "transform", "groups", "explain"])
def test_single_documents(method):
    def call(settings, payload):
        broker = Broker(settings)
        broker.register("copy", "<r>{for $v in /v return $v}</r>", language="xquery")
        return getattr(broker, method)(*["copy"] * (method == "explain"), Document("d", payload))

    assert call(ON, "<v>Q&A</v>") == call(None, "<v>Q&amp;A</v>")
    with pytest.raises(DocumentError, match=r"document 'd'.*limits\.repair"):
        call(None, "<v>Q&A</v>")


def test_matching_in_sql(caplog):
    with Store() as store:
        store.register_many([("equal", "/v[. = 'Q&A']"), ("verified", "/v[contains(., '&')]")])
        matcher = Matcher(store, settings=ON)
        assert matcher.match_batch(["<v/>", "<v>Q&A</v>"]).ids() == [[], ["equal", "verified"]]
        assert len(store.publish([Document("d", b"<v>Q&A</v>")], matcher)) == 2
        with store.reading() as connection:
            assert connection.exec_driver_sql("SELECT payload FROM document").scalar() == b"<v>Q&amp;A</v>"
        matcher.close()
    assert "bare_ampersand in 1" in caplog.text


def test_the_chunks_of_a_dump_do_not_change_its_repair():
    rng = random.Random(1)
    words = rng.choices([("é€", "utf-8"), ("Größe", "cp1252"), ("é", "cp1252"), ("plain", "ascii")], k=600)
    dump = b"<v>%s</v>" % b" ".join(word.encode(codec) for word, codec in words)
    for size in (1, 2, 7):
        stream = Stream(dump[start : start + size] for start in range(0, len(dump), size))
        assert (
            b"".join(with_repaired_encoding(stream, set())).decode() == f"<v>{' '.join(word for word, _ in words)}</v>"
        )
