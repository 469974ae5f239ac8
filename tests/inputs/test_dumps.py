"""Records of dumps, and entities from a DTD that the user names."""

from __future__ import annotations

import socket

import pytest

from sardonyx import Broker, DeadLetter, read_documents
from sardonyx.errors import LimitError, SettingsError, UnreadEntityError

DECLARATION = b"<?xml version='1.0'?>\n"


def values(source, **options):
    """The string-value of each document, or the kind of its dead letter."""
    broker = Broker()
    broker.register("root", "/*")
    return [
        each.kind if isinstance(each, DeadLetter) else broker.match(each, nodes=True)[0].nodes[0].value
        for each in read_documents(source, **options)
    ]


@pytest.mark.parametrize(
    ("record", "expected"),
    [
        ("a", "1 3 4"), ("p:a", "3"), ("a | b", "1 2 3 4"), ("/all/a", "1"), ("in/a", "3 4"), ("//b", "2"),
        ("/all/*", "1 2 34"), ("*", "1234"), ("{http://example.org/p}a", "3"), ("{}a", "1 4"),
    ],
)  # fmt: skip
def test_patterns(record, expected):
    dump = b"<all xmlns:p='http://example.org/p'><a>1</a><b>2</b><in><p:a>3</p:a><a>4</a></in></all>"
    assert values(dump, record=record) == expected.split()


@pytest.mark.parametrize("record", ["", "a[1]", "a//b", "<a>", "a,b", "a|"])
def test_a_wrong_pattern_is_refused_at_once(record):
    with pytest.raises(SettingsError, match="record is"):
        read_documents(b"<a/>", record=record)


def test_a_file_without_records_is_reported(tmp_path, caplog):
    (tmp_path / "a.xml").write_text("<a/>")
    assert values(tmp_path / "a.xml", record="b") == []
    assert caplog.messages == ["'a.xml' is skipped: it has no element 'b'"]
    assert values(tmp_path / "missing.xml") == ["source"]


def test_each_concatenated_document_has_its_own_doctype():
    dump = b"".join(b"\xef\xbb\xbf%s<!DOCTYPE r [<!ENTITY e '%d'>]><r>&e;</r>\r\n" % (DECLARATION, n) for n in (1, 2))
    assert values(dump, record="*") == ["1", "2"]
    *_, last = read_documents(dump + DECLARATION + b"<r>&e;</r>", record="r")
    assert last.payload == b"<r>&e;</r>"


def test_a_truncated_document_takes_no_other_with_it():
    dump = DECLARATION.join([b"", b"<r>1</r>", b"<r><cut>2", b"<r>3</r>", b""])
    assert values(dump, record="r") == ["1", "not_well_formed", "3", "not_well_formed"]


def test_a_change_of_encoding_is_refused_not_misread():
    dump = "<?xml version='1.0' encoding='latin1'?><r>1</r><?xml version='1.0' encoding='UTF-8'?><r>é</r>".encode()
    assert values(dump + b"<r>ASCII</r>", record="r") == ["1", "encoding", "ASCII"]
    assert values(b"\n<?xml version='1.0' encoding='latin1'?><r>1</r>", record="r") == ["1"]


DTD = """<!ENTITY % o "wrong"> <!ENTITY o "&#246;"> <!ENTITY % city "wrong"> <!ENTITY nothing "">
<!ENTITY city '<b>"Malm&o;"</b> &#37; &#38;#38;&amp;'> <!ENTITY % nothing "wrong">"""


@pytest.mark.parametrize("record", [None, "r"])
@pytest.mark.parametrize("encoding", ["UTF-8", "ISO-8859-1", "UTF-16"])
@pytest.mark.parametrize(
    "doctype",
    ["", "<!-- <!DOCTYPE x> -->", "<!DOCTYPE r SYSTEM 'a[>.dtd'>", "<!DOCTYPE r [<!ENTITY % e SYSTEM 'e.ent'> %e;]>"],
)
def test_entities_come_from_the_named_dtd(record, encoding, doctype):
    text = f"<?xml version='1.0' encoding='{encoding}'?>\n{doctype}<r>é&nothing;&city;<![CDATA[&o;]]></r>"
    assert values(text.encode(encoding), record=record, dtd=DTD) == ['é"Malmö" % &&&o;']


def test_a_document_that_needs_no_entity_is_unchanged():
    for payload in (b"<!DOCTYPE r [<!ENTITY o 'own'>]><r>&o;</r>", b"<r>&amp;&#65;</r>", b"<r><![CDATA[&o;]]></r>"):
        assert [each.payload for each in read_documents(payload, dtd=DTD)] == [payload]


@pytest.mark.parametrize(
    "declarations",
    [
        "<!ELEMENT a ANY><!ATTLIST a xlink:type CDATA #FIXED 'simple'>",
        "<!ELEMENT r ANY><!ELEMENT r ANY>",
        "<!ELEMENT r ANY><!ATTLIST r one ID #IMPLIED two ID #IMPLIED>",
    ],
)
def test_a_dtd_need_only_be_well_formed(declarations):
    assert values(b"<r>&o;</r>", dtd=f"{declarations}<!ENTITY o 'ö'>") == ["ö"]


def test_local_modules_are_read_and_nothing_is_fetched(tmp_path):
    folder = tmp_path / "my dtd é"
    folder.mkdir()
    (folder / "latin.ent").write_bytes(b"<?xml encoding='ISO-8859-1'?><!ENTITY o '\xf6'>")
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        (folder / "main.dtd").write_text(
            f"<!ENTITY % far SYSTEM 'http://127.0.0.1:{server.getsockname()[1]}/x.ent'> %far;"
            "<![INCLUDE[<!ENTITY % latin SYSTEM 'latin.ent'> %latin;]]> <!ENTITY file SYSTEM 'latin.ent'>"
        )
        assert values(b"<r>&o;</r>", dtd=folder / "main.dtd") == ["ö"]
        with pytest.raises(UnreadEntityError):
            values(b"<!DOCTYPE r SYSTEM 'main.dtd'><r>&file;</r>", dtd=folder / "main.dtd")
        with pytest.raises(BlockingIOError):
            server.accept()


def test_entities_stay_within_the_limits():
    dtd = "<!ENTITY e0 'ha'>" + "".join(f"<!ENTITY e{n + 1} '{f'&e{n};' * 10}'>" for n in range(9))
    with pytest.raises(LimitError):
        values(b"<r>&e9;</r>", dtd=dtd)
