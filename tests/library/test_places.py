"""Where the nodes that a filter selected stand in the payload."""

import pytest
from lxml import etree

from sardonyx import Broker, MatchedNode
from tests.support.shared_data import DATA

TEXT = "<?xml version='1.0'?>\n<r xmlns:p='urn:p'><é k='1'>ä&amp;<![CDATA[<]]></é><!--c--><?t d?><b/>🙂</r>"
SOURCES = {
    "//b": "<b/>",
    "//@k": "k='1'",
    "//é": "<é k='1'>ä&amp;<![CDATA[<]]></é>",
    "//é/text()": "ä&amp;<![CDATA[<]]>",
    "//comment()": "<!--c-->",
    "//processing-instruction()": "<?t d?>",
    "/r/text()": "🙂",
    "/": TEXT,
}


def selected(payload: bytes | str, query: str) -> tuple[MatchedNode, ...]:
    broker = Broker()
    broker.register("q", query)
    return broker.match(payload, nodes=True)[0].nodes


@pytest.mark.parametrize("query", SOURCES)
def test_the_source_text_of_a_node(query: str) -> None:
    for payload in (TEXT, "\ufeff" + TEXT):
        [node] = selected(payload, query)
        assert payload[node.start : node.end] == SOURCES[query]
        encoded = payload.encode()
        [node] = selected(encoded, query)
        assert encoded[node.start : node.end].decode() == SOURCES[query]
    [node] = selected(TEXT.encode("utf-16"), query)
    assert TEXT[node.start : node.end] == SOURCES[query]


def test_one_byte_encodings() -> None:
    payload = "<?xml version='1.0' encoding='iso-8859-1'?><r>é<a>ü</a></r>".encode("latin-1")
    [node] = selected(payload, "//a")
    assert payload[node.start : node.end] == "<a>ü</a>".encode("latin-1")


def test_what_does_not_stand_in_the_document() -> None:
    payload = "<!DOCTYPE r [<!ENTITY e '<b/>x'><!ATTLIST r d CDATA 'v'>]><r xmlns:p='urn:p'>&e;</r>"
    for query in ("//b", "/r/@d", "//text()", "/r/namespace::p"):
        [node] = selected(payload, query)
        assert (node.start, node.end) == (None, None), query
    [node] = selected(payload, "/r")
    assert payload[node.start : node.end] == "<r xmlns:p='urn:p'>&e;</r>"


def test_text_beside_an_entity_with_markup() -> None:
    payload = "<!DOCTYPE r [<!ENTITY t '<q/>'>]><r>before&t;after</r>"
    assert [payload[node.start : node.end] for node in selected(payload, "//text()")] == ["before", "after"]


def test_explanations_have_places() -> None:
    broker = Broker()
    broker.register("q", "//b")
    explanation = broker.explain("q", "<a><b/></a>")
    assert [(node.start, node.end) for part in explanation.parts for node in part.nodes] == [(3, 7)]


@pytest.mark.parametrize("folder", ["iso20022", "jats-elife", "feeds-smallweb"])
def test_real_documents(folder: str) -> None:
    """The source text of every element, read on its own, is that element again."""
    compared = 0
    for file in sorted((DATA / "docs" / folder).glob("*.xml"))[:8]:
        payload = file.read_bytes()
        try:
            tree = etree.fromstring(payload, etree.XMLParser(resolve_entities=False))
        except etree.XMLSyntaxError:
            continue
        if tree.getroottree().docinfo.encoding not in (None, "UTF-8", "utf-8"):
            continue
        elements = [element for element in tree.iter() if isinstance(element.tag, str)]
        for node, element in zip(selected(payload, "//*"), elements, strict=False):
            source = payload[node.start : node.end]
            name = element.tag.rpartition("}")[2].encode()
            assert source.startswith(b"<") and source.endswith(b">")
            assert source[1:].split(b">")[0].split()[0].rstrip(b"/").rpartition(b":")[2] == name
            assert source.endswith((b"/>", name + b">")) or source.rstrip(b"> \r\n\t").endswith(name)
            compared += 1
    assert compared > 100
