"""Cutting entries and embedded documents out of a payload."""

from __future__ import annotations

import pytest

from sardonyx import Limits
from sardonyx.errors import DocumentError, LimitError, NotWellFormedError
from sardonyx.inputs.splitting import split


@pytest.mark.parametrize(
    ("declared", "actual", "word"),
    [("gb2312", "gbk", "镕桥"), ("EUC-KR", "cp949", "똠"), ("UTF-16", "utf-16", "𝄞"), ("UTF-8", "utf-8-sig", "é")],
)
def test_any_encoding_is_cut_at_the_right_places(declared, actual, word):
    text = f"<?xml version='1.0' encoding='{declared}'?><f>{word}<e>{word}</e><e>2{word}</e></f>"
    for payload in (text.encode(actual), text):
        found = list(split(payload, "/f/e"))
        assert [each.payload.decode() for each in found] == [f"<e>{word}</e>", f"<e>2{word}</e>"]
        assert all(each.source[each.start : each.end] == each.payload for each in found)


def test_only_outermost_elements_of_the_namespace_count():
    payload = "<f xmlns:p='urn:v1'><p:e><p:e/></p:e><e/></f>"
    (found,) = split(payload, "//v:e", {"v": ["urn:v*"]})
    assert found.payload == b"<p:e xmlns:p='urn:v1'><p:e/></p:e>"


def test_the_base_is_inherited_and_resolved():
    payload = "<f xml:base='a/'><g xml:base='b/'><e/><e xml:base='../c'/></g><e><l xml:base='x'/></e><e/></f>"
    found = split(payload, "//e", base="https://example.org/feed")
    assert [each.base.removeprefix("https://example.org/") for each in found] == ["a/b/", "a/c", "a/", "a/"]


def test_each_root_is_a_document():
    declaration = "<?xml version='1.0' encoding='ISO-8859-1'?>"
    (found,) = split(f"{declaration}<h>é</h>\n{declaration}<d>é</d>\n".encode("latin-1"), "/d")
    assert found.payload == found.source[found.start : found.end] == "<d>é</d>".encode()


@pytest.mark.parametrize("payload", ["<h/>\n<d>&</d>", "<h>\n<d/>", "\n<?xml version='1.0'?><d/>", "<h/>\n<d>"])
def test_malformed_input_is_refused_with_its_line(payload):
    with pytest.raises(NotWellFormedError) as raised:
        list(split(payload, "//d"))
    assert raised.value.line == 2


def test_an_element_inside_an_entity_is_not_lost_silently():
    with pytest.raises(DocumentError, match="inside an entity"):
        list(split("<!DOCTYPE f [<!ENTITY e '<e/>'>]><f>&e;</f>", "/f/e"))


def test_inherited_declarations_cannot_multiply_without_bound():
    with pytest.raises(LimitError):
        list(split(f"<f xmlns:p='{'u' * 400}'>{'<e/>' * 100}</f>", "/f/e", limits=Limits(document_bytes=1000)))
