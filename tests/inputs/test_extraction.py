"""Documents are taken out of JSON messages in the same way by the library and the command line."""

import base64
import gzip
import hashlib
import io
import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker, DeadLetter, Limits, read_documents
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.inputs.extraction import Checksum, Link, extracted
from tests.support.containers import zipped

XML = "<a>Köln</a>".encode()


def b64(data):
    return base64.b64encode(data).decode()


def read(message, extract="/data/0/x~1y", **options):
    source = message if isinstance(message, bytes) else json.dumps(message).encode()
    found = read_documents(source, name="m", extract=extract, **options)
    return {each.document_id: each.message if isinstance(each, DeadLetter) else each.payload for each in found}


def holding(value):
    return {"data": [{"x/y": value}]}


@pytest.mark.parametrize(
    "value",
    [XML.decode(), b64(XML), b64(gzip.compress(XML)), base64.encodebytes(XML).decode()],
    ids=["text", "base64", "gzip", "lines"],
)
@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_a_field_holds_text_base64_or_compressed_data(value, pack):
    assert read(pack(json.dumps(holding(value)).encode())) == {"m": XML}


def test_text_is_not_decoded_again_by_its_declaration():
    (payload,) = read(holding("<?xml version='1.0' encoding='ISO-8859-1'?><a>Köln</a>")).values()
    broker = Broker()
    broker.register("city", "/a[. = 'Köln']")
    assert broker.match(payload) == ["city"]


def test_json_inside_json_is_split_like_any_file():
    found = read(holding('{"trains": [{"n": 1}]}'), record="trains", limits=Limits(json_documents=True))
    assert found == {"m#0": b'{"n": 1}'}


def test_arrays_lines_and_archives_hold_several_messages_and_a_bad_one_spoils_no_other():
    good = json.dumps(holding("<all><a/><a/></all>")).encode()
    files = {"array.json": b"[%s, 7]" % good, "lines.jsonl": b"%s\n%s\n" % (good[:-5], good)}
    found = read(zipped(files), record="a")
    assert "not valid JSON" in found.pop("m!/lines.jsonl!/1")
    assert found.pop("m!/array.json!/2") == "the message has no text in the field /data/0/x~1y"
    assert found == {f"m!/{place}#{n}": b"<a/>" for place in ("array.json!/1", "lines.jsonl!/2") for n in (0, 1)}


@pytest.mark.parametrize(
    ("message", "said"),
    [
        (XML, "not valid JSON"),
        (b"[" * 100_000, "not valid JSON"),
        (holding(None), "no text in the field"),
        ({"data": "text"}, "no text in the field"),
        (holding("plain"), "neither a document nor valid Base64"),
        (holding("https://example.org/a.xml"), "only the sources of `sardonyx serve` follow"),
        (holding("x" * 200_000), "raise limits.document_bytes"),
        (holding(b64(gzip.compress(b" " * 200_000))), "raise limits.document_bytes"),
    ],
    ids=range(8),
)
def test_a_message_without_a_document_is_a_dead_letter(message, said):
    assert said in read(message, limits=Limits(document_bytes=150_000))["m"]


def announced(message, extract):
    skipped = []
    file = io.BytesIO(json.dumps(message).encode())
    found = list(extracted(file, extract, Limits(), lambda _, reason: skipped.append(reason)))
    return (found[0].content, found[0].name) if found else skipped[0]


def wis2(rel="canonical", **properties):
    links = [{"rel": "via", "href": "https://example.org/station"}, {"rel": rel, "href": "https://example.org/a.xml"}]
    return {"properties": {"data_id": "de/a", "pubtime": "T1", **properties}, "links": links}


@pytest.mark.parametrize("write", [b64, bytes.hex])
def test_the_inline_content_of_wis2_is_used_if_it_has_its_checksum(write):
    integrity = {"method": "sha3-256", "value": write(hashlib.sha3_256(XML).digest())}
    link, packed = Link("https://example.org/a.xml", Checksum("sha3_256", integrity["value"])), gzip.compress(XML)
    for encoding, value, expected in [
        ("utf-8", XML.decode(), XML),
        ("base64", b64(XML), XML),
        ("gzip", b64(packed), packed),
        ("utf-8", "<other/>", link),
        ("gzip", b64(XML[:-1]), link),
    ]:
        message = wis2(content={"encoding": encoding, "value": value}, integrity=integrity)
        assert announced(message, "wis2") == (expected, "de/a@T1")
    assert "corrupt" in announced({**message, "links": None}, "wis2")[0].message


def test_the_links_of_announcements():
    assert announced(wis2("update"), "wis2")[0] == Link("https://example.org/a.xml")
    assert announced(wis2("deletion"), "wis2") == "it announces a deletion"
    assert "a link whose rel is canonical" in announced(wis2("item"), "wis2")[0].message
    file = {"pubTime": "T1", "baseUrl": "https://example.org/", "relPath": "/cap/a#1.xml"}
    random = {"identity": {"method": "random", "value": "17"}}
    assert announced(file | random, "sarracenia") == (Link("https://example.org/cap/a%231.xml"), "cap/a#1.xml@T1")
    assert announced(file | {"relPath": "a%20b+c d"}, "sarracenia")[0] == Link("https://example.org/a%2520b+c%20d")
    for name in ("retrievePath", "retPath"):
        assert announced(file | {name: "get?id=1"}, "sarracenia")[0] == Link("https://example.org/get?id=1")
    assert "removal" in announced(file | random | {"fileOp": {"remove": ""}}, "sarracenia")


def test_a_runner_without_links_refuses_announcements_at_the_start(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("q.txt").write_text("/a")
    with pytest.raises(SettingsError, match="path of a field"):
        read_documents(b"", extract="bytes")
    for command in ("match q.txt", "explain --subscription-id 1 q.txt", "run --source q.txt"):
        done = CliRunner().invoke(main, [*command.split(), "-s", "q.txt", "--extract", "wis2"])
        assert done.exit_code != 0
        assert "only the sources of `sardonyx serve` follow links" in " ".join(done.stderr.split())


def test_a_star_takes_each_item_of_an_array():
    batch = {"Records": [{"body": XML.decode()}, {"id": 7}, {"body": b64(b"<b/>")}]}
    missing = "the message has no text in the field /Records/*/body"
    assert read(batch, "/Records/*/body") == {"m!/1": XML, "m!/2": missing, "m!/3": b"<b/>"}
    assert read({"other": 1}, "/Records/*/body") == {"m": missing}
    assert read([{"a": [["<a/>"], ["<b/>"]]}], "/a/*/*") == {"m!/1!/1": b"<a/>", "m!/1!/2": b"<b/>"}
    assert read({"a": {"*": "<a/>", "b": "<b/>"}}, "/a/*") == {"m": b"<a/>"}
    skipped = []
    assert read({"Records": []}, "/Records/*/body", on_skip=skipped.append) == {}
    assert skipped == ["'m' is skipped: the array in /Records/*/body is empty"]


def test_the_message_of_an_item_gives_only_that_item_when_it_is_retried():
    items = extracted(io.BytesIO(b'{"a": [{"b": ["<a/>", "<b/>"]}]}'), "/a/0/b/*", Limits(), print)
    assert [read(each.message, "/a/0/b/*") for each in items] == [{"m": b"<a/>"}, {"m": b"<b/>"}]
