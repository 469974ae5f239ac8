"""A record carries the declarations that affect it, and keeps the identity that it has with the whole DOCTYPE."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from lxml import etree

from sardonyx import Broker, Document, read_documents
from sardonyx.errors import NotWellFormedError
from sardonyx.inputs.parsed import parsed
from sardonyx.inputs.trimmed import untrimmed
from sardonyx.store import Store

UNUSED = "".join(f"<!ATTLIST e{n} unit CDATA 'm'>" for n in range(20)) + "<!ATTLIST r value CDATA #REQUIRED>"
ENTITIES = """<!ENTITY t 'ü"&#37;&#38;#60;&#10; x'><!ENTITY m "<b k=' 1 '>&t;</b>">"""
DECLARATIONS = [
    "<!ATTLIST r d CDATA '&t;&#9;&amp;'>",
    "<!ATTLIST r d CDATA #IMPLIED k (x|y) 'x'>",
    "<!ATTLIST b k NMTOKEN #IMPLIED>",
    "<!ATTLIST c xmlns CDATA #FIXED 'urn:c'>",
    "<!ENTITY % p \"<!ATTLIST b n CDATA ']>'>\">%p;",
    "<!ENTITY t 'second'><!-- it's ]> --><?p ]>?>",
]
CONTENTS = ["&t;", "&m;", "<b k=' 2 '/>", "<c v='&t;'/>", "<![CDATA[&no;<b>]]>", "<!-- &no; -->", "&lt;&#65;"]


def records(subset, body, **options):
    source = f"<!DOCTYPE all [{subset}]><all>{body}</all>".encode()
    return [each.payload for each in read_documents(source, name="in", record="r", **options)]


def test_a_record_has_only_the_declarations_that_change_it():
    assert records(UNUSED + "<!ENTITY a 'A'><!ENTITY b 'B'>", "<r value='1'/><r>&b;<e7/></r>") == [
        b"<r value='1'/>",
        b'<!DOCTYPE r [<!ENTITY b "B"><!ATTLIST e7 unit CDATA "m">]><r>&b;<e7/></r>',
    ]


@given(st.lists(st.sampled_from(DECLARATIONS), unique=True), st.lists(st.sampled_from(CONTENTS)))
def test_libxml2_reads_a_record_as_it_does_with_the_whole_doctype(declarations, contents):
    subset, element = UNUSED + ENTITIES + "".join(declarations), f"<r>{''.join(contents)}</r>"
    (record,), whole = records(subset, element), f"<!DOCTYPE all [{subset}]>{element}".encode()
    parser = etree.XMLParser(attribute_defaults=True, resolve_entities=True)
    assert etree.tostring(etree.XML(record, parser)) == etree.tostring(etree.XML(whole, parser))
    assert b"unit" not in record
    assert untrimmed(record) == untrimmed(parsed(record)) == whole


def test_ids_are_declared():
    (broker := Broker()).register("s", "id('x')")
    assert broker.match(*records(UNUSED + "<!ATTLIST b key ID #IMPLIED>", "<r><b key='x'/></r>")) == ["s"]


def test_each_of_several_documents_has_its_own_doctype():
    files = [f"<!DOCTYPE r [{UNUSED}<!-- {n} -->]><r/>".encode() for n in range(1000)]
    assert [untrimmed(each.payload) for each in read_documents(b"".join(files), record="r")] == files


@pytest.mark.parametrize(("subset", "body"), [("", "<r k='&out;'/>"), ("<!ATTLIST r k CDATA '&out;'>", "<r/>")])
def test_the_setting_dtd_still_declares_entities(subset, body):
    (broker := Broker()).register("s", "/r[@k = 'in']")
    assert broker.match(*records(f"<!ENTITY in 'in'>{UNUSED}{subset}", body, dtd="<!ENTITY out '&in;'>")) == ["s"]


@pytest.mark.parametrize("is_last", [False, True])
@pytest.mark.parametrize("broken", ["<!ATTLIST o k CDATA #IMPLIED ", "<!ELEMENT o (a, b>", "> >", "ü's", "<!ENTITY e>"])
def test_a_malformed_declaration_is_skipped_with_one_warning(broken, is_last):
    warnings, valid = [], '<!ATTLIST r k CDATA "d">'
    subset = f"{valid}\n{broken}" if is_last else f"\n{broken}{valid}"
    first, second = records(subset, "<r/><r>&e;</r>", on_skip=warnings.append)
    assert first == f"<!DOCTYPE r [{valid}]><r/>".encode()
    with pytest.raises(NotWellFormedError, match="'&e;' is not declared"):
        Broker().match(second)
    (warning,) = warnings
    assert warning.startswith("in 'in', malformed declarations of the DOCTYPE are skipped: first in line 2: ")


@pytest.mark.parametrize("order", [(0, 1, 2), (1, 0, 2)])
def test_a_record_with_and_without_the_whole_doctype_is_one_document(order):
    payloads = [f"<!DOCTYPE all [{UNUSED}]><r/>".encode(), *records(UNUSED, "<r/><r n='2'/>")]
    with Store() as store:
        reports = [store.publish([Document("in#0", payloads[at])], Broker()) for at in order]
    assert [(each.repetitions, each.dead_letters) for each in reports] == [(0, ()), (1, ()), (0, ())]
