"""Drafts from XML schemas, alone and with samples."""

import socket
import sys
from decimal import Decimal
from pathlib import Path

import pyarrow.compute as pc
import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner

from sardonyx import Broker, Fields, Limits, read_tables
from sardonyx.cli import codes, main
from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.fields.drafts import Draft
from sardonyx.fields.drafts.outline import MOST_NODES
from sardonyx.fields.drafts.schemas import Schemas

MANY, OPTIONAL = 'maxOccurs="unbounded"', 'minOccurs="0"'


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    (tmp_path / "a 100% ödd #name").mkdir()
    monkeypatch.chdir(tmp_path / "a 100% ödd #name")


def write(body, name="main.xsd", options=""):
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(f'<xs:schema xmlns:xs="http://www.w3.org/2001/XMLSchema" {options}>{body}</xs:schema>')


def leaf(name, kind="xs:string", options=""):
    return f'<xs:element name="{name}" type="{kind}" {options}/>'


def group(*parts, model="sequence", options=""):
    return f"<xs:{model} {options}>{''.join(parts)}</xs:{model}>"


def parent(name, *parts, options="", mixed="false"):
    content = f'<xs:complexType mixed="{mixed}">{group(*parts)}</xs:complexType>'
    return f'<xs:element name="{name}" {options}>{content}</xs:element>'


def named(name, content):
    return f'<xs:complexType name="{name}">{content}</xs:complexType>'


def derived(name, base, content, how="extension", kind="complexContent"):
    return named(name, f'<xs:{kind}><xs:{how} base="{base}">{content}</xs:{how}></xs:{kind}>')


def restricted(base, **facets):
    limits = "".join(f'<xs:{name} value="{value}"/>' for name, value in facets.items())
    return f'<xs:restriction base="{base}">{limits}</xs:restriction>'


def drafted(*samples, files=("main.xsd",), **options):
    draft = Draft(Limits())
    for sample in samples:
        draft.add(sample)
    return Schemas(files).outline(draft, **options)


def shape(node):
    """Such as `order(id=int line+(@sku))`, where `+` marks a repeat."""
    kind = f"={node.value.name}" if node.value and node.value.name != "string" else ""
    inner = f"({' '.join(map(shape, node.children))})" if node.children else ""
    return f"{node.step}{'+' * node.is_repeated}{kind}{f'~{node.text}' if node.text else ''}{inner}"


def test_simple_types():
    empty = f"<xs:simpleType>{restricted('xs:string', enumeration='')}</xs:simpleType>"
    expected = {
        restricted("xs:byte"): "int",
        restricted("xs:unsignedInt"): "bigint",
        restricted("xs:unsignedLong"): "decimal(20,0)",
        restricted("xs:positiveInteger"): "bigint",
        restricted("xs:integer", totalDigits=25): "decimal(25,0)",
        restricted("xs:integer", totalDigits=40): "string",
        restricted("xs:int", pattern="[0-9]{5}"): "string",
        restricted("xs:decimal"): "decimal(18,4)",
        restricted("xs:decimal", totalDigits=18, fractionDigits=5): "decimal(18,5)",
        restricted("xs:decimal", totalDigits=4): "decimal(8,4)",
        restricted("xs:decimal", totalDigits=18, fractionDigits=0): "bigint",
        restricted("cents", totalDigits=6): "decimal(8,2)",
        restricted("xs:float"): "double",
        restricted("xs:boolean"): "boolean",
        restricted("xs:dateTime"): "timestamp",
        restricted("xs:dateTime", explicitTimezone="prohibited"): "timestamp_ntz",
        restricted("xs:gYear"): "string",
        restricted("xs:NMTOKENS"): "string",
        '<xs:list itemType="xs:int"/>': "string",
        '<xs:union memberTypes="xs:int cents"/>': "decimal(18,2)",
        '<xs:union memberTypes="xs:date xs:dateTime"/>': "string",
        f'<xs:union memberTypes="xs:date">{empty}</xs:union>': "date",
    }
    element = '<xs:element name="e{}"><xs:simpleType>{}</xs:simpleType></xs:element>'
    cents = f'<xs:simpleType name="cents">{restricted("xs:decimal", fractionDigits=2)}</xs:simpleType>'
    write(cents + parent("r", *(element.format(*numbered) for numbered in enumerate(expected))))
    assert dict(zip(expected, (node.value.name for node in drafted().root.children), strict=True)) == expected


A, B = leaf("a"), leaf("b", "xs:int")
BASE = named("base", group(A, leaf("b", "xs:int", OPTIONAL)) + '<xs:attribute name="on" type="xs:date"/>')
AMOUNT = derived("amount", "xs:decimal", '<xs:attribute name="unit"/>', kind="simpleContent")
CENTS = derived("cents", "amount", '<xs:fractionDigits value="2"/>', "restriction", "simpleContent")
SUBSTITUTES = (
    '<xs:element name="head" abstract="true"/>'
    + leaf("a", "xs:long", 'substitutionGroup="head"')
    + leaf("b", "xs:int", 'substitutionGroup="a"')
)
STRUCTURES = {
    "choice": (parent("r", group(A, group(B, A), model="choice")), "r(a b=int)"),
    "twice": (parent("r", A, B, A), "r(a+ b=int)"),
    "never": (parent("r", A, leaf("b", options='minOccurs="0" maxOccurs="0"')), "r(a)"),
    "repeated sequence": (parent("r", group(A, B, options='maxOccurs="2"')), "r(a+ b+=int)"),
    "group": (f'<xs:group name="g">{group(A)}</xs:group>' + parent("r", f'<xs:group ref="g" {MANY}/>'), "r(a+)"),
    "extension": (BASE + derived("more", "base", group(leaf("c"))) + leaf("r", "more"), "r(@on=date a b=int c)"),
    "restriction": (
        BASE
        + derived("less", "base", group(A) + '<xs:attribute name="on" use="prohibited"/>', "restriction")
        + leaf("r", "less"),
        "r(a)",
    ),
    "xsi:type": (
        BASE
        + derived("one", "base", group(leaf("c", "xs:int")))
        + derived("two", "base", group(leaf("c", "xs:date")))
        + leaf("r", "base"),
        "r(@xsi:type @on=date a b=int c)",
    ),
    "simple content": (AMOUNT + CENTS + leaf("r", "cents"), "r=decimal(18,2)(@unit)"),
    "substitution": (SUBSTITUTES + parent("r", f'<xs:element ref="head" {MANY}/>'), "r(a+=bigint b+=int)"),
    "wildcard": (parent("r", parent("any", "<xs:any/>"), '<xs:element name="open"/>'), "r(any=xml open)"),
    "mixed": (parent("r", parent("name", A, mixed="true")), "r(name~own(a))"),
    "prose": (parent("r", parent("p", group(A, B, model="choice", options=MANY), mixed="true")), "r(p=xml)"),
    "inner global": (parent("inner", A) + parent("r", '<xs:element ref="inner"/>') + B, "r(inner(a))"),
}


@pytest.mark.parametrize(("body", "expected"), STRUCTURES.values(), ids=STRUCTURES)
def test_structures(body, expected):
    write(body)
    outline = drafted()
    assert (shape(outline.root), outline.notes) == (expected, [])


def test_recursion_goes_as_deep_as_the_samples():
    write(parent("r", B, f'<xs:element ref="r" {OPTIONAL}/>'))
    for outline, expected, cut in [
        (drafted(), "r(b=int)", "/r/r"),
        (drafted("<r><r/></r>"), "r(b=int r(b=int))", "/r/r/r"),
    ]:
        assert shape(outline.root) == expected
        assert [note.rpartition(": ")[2] for note in outline.remarks] == [cut]


def test_a_huge_schema_keeps_required_and_sampled_paths():
    def level(depth):
        others = (leaf(f"o{number}", f"t{depth + 1}", OPTIONAL) for number in range(4))
        return named(f"t{depth}", group(B, *others, leaf("must", f"t{depth + 1}")))

    write("".join(map(level, range(12))) + named("t12", group(A)) + leaf("r", "t0"))
    alone, sampled = drafted(), drafted(f"<r>{'<o3>' * 12}<a/>{'</o3>' * 12}</r>")
    assert shape(alone.root).endswith("must(a" + ")" * 13) and shape(alone.root).count("b") < MOST_NODES
    assert "least likely paths" in alone.remarks[0]
    assert "o3(a)" in shape(sampled.root) and shape(sampled.root).count("b") <= 200


def test_samples_take_types_and_repeats_from_the_schema():
    body = parent("r", leaf("size", options=MANY), leaf("at", "xs:dateTime"), leaf("late", "xs:date", OPTIONAL))
    write(body, options='targetNamespace="urn:r" elementFormDefault="qualified"')
    outline = drafted('<p:r xmlns:p="urn:r"><p:size>1</p:size><p:at>2026-05-04T08:00:00</p:at><new>true</new></p:r>')
    assert shape(outline.root) == "p:r(p:size+ p:at=timestamp_ntz p:late=date new=boolean)"
    assert outline.notes[0].endswith("guessed: /p:r/new")
    with pytest.raises(SettingsError, match=r"root element \{urn:other\}r, but the schema describes \{urn:r\}r"):
        drafted('<r xmlns="urn:other"/>')


@pytest.mark.parametrize("facets", [{}, {"totalDigits": 18, "fractionDigits": 5}])
def test_decimals_can_be_multiplied(facets):
    import duckdb

    number = f'<xs:simpleType name="n">{restricted("xs:decimal", **facets)}</xs:simpleType>'
    write(number + parent("r", leaf("quantity", "n"), leaf("price", "n")))
    lines = read_tables(b"<r><quantity>2000</quantity><price>950.125</price></r>", xsd="main.xsd")["documents"]
    assert pc.multiply(lines["quantity"], lines["price"]).to_pylist() == [1_900_250]
    assert duckdb.from_arrow(lines).project("quantity * price").fetchall() == [(1_900_250,)]


def test_a_decimal_grows_with_late_values_as_far_as_the_schema_allows():
    write(parent("r", leaf("a", "xs:decimal"), leaf("b", "xs:decimal")))
    dump = f"<r><a>1</a><b>1</b></r><r><a>0.1234567</a><b>{10**20}</b></r>".encode()
    table = read_tables(dump, record="r", xsd="main.xsd", samples=1)["documents"]
    assert [str(table[name].type) for name in "ab"] == ["decimal128(18, 7)", "decimal128(38, 2)"]
    assert table["rescued"].null_count == 2


def test_each_root_has_the_types_of_its_own_declaration():
    write(parent("x", leaf("n", "xs:int"), parent("flag", options=OPTIONAL)) + parent("y", leaf("n", "xs:date")))
    table = read_tables(b"<x><n>1</n></x><y><n>2026-05-04</n></y>", record="*", xsd="main.xsd")["documents"]
    assert [str(table[name].type) for name in ("x__n", "y__n", "x__flag_exists_")] == ["int32", "date32[day]", "bool"]


def test_roots_and_records():
    write(parent("dump", parent("row", leaf("a", options=MANY), options=MANY)) + parent("other", B))
    assert "several root elements (dump, other)" in drafted().notes[0]
    assert shape(drafted(root="other").root) == "other(b=int)"
    assert shape(drafted(record="/dump/row").root) == shape(drafted("<row/>", record="/dump/*").root) == "row(a+)"
    for record in ("row with ancestors", "/dump/* with ancestors"):
        assert shape(drafted("<dump><row/></dump>", record=record).root) == "dump(row(a+))"
    with pytest.raises(SettingsError, match="no element 'rows'; its root elements are dump, other"):
        drafted(root="rows")


def test_includes_and_imports():
    write('<xs:include schemaLocation="../main.xsd"/>' + A, "parts/a.xsd")
    write(B, "b.xsd", 'targetNamespace="urn:o"')
    write(leaf("c", "xs:date"), "c.xsd", 'targetNamespace="urn:o"')
    head = '<xs:include schemaLocation="parts/a.xsd"/><xs:import namespace="urn:o" schemaLocation="b.xsd"/>'
    references = (f'<xs:element ref="{name}"/>' for name in ("a", "o:b", "o:c"))
    write(head + parent("r", *references), options='xmlns:o="urn:o"')
    outline = drafted(files=["main.xsd", "c.xsd"])
    assert (shape(outline.root), outline.namespaces, outline.notes) == ("r(a o:b=int o:c=date)", {"o": ["urn:o"]}, [])
    assert "main.xsd: unknown element '{urn:o}c'" in drafted().notes[0]
    Path("parts/a.xsd").unlink()
    assert "parts/a.xsd, which is missing" in drafted().notes[0]


@pytest.mark.parametrize(
    ("statement", "name", "copy"),
    [('import namespace="urn:o"', "main.xsd", "imported-main.xsd"), ("include", "other.xsd", "other.xsd")],
)
def test_a_remote_schema_is_not_fetched(statement, name, copy):
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"http://127.0.0.1:{server.getsockname()[1]}/v1/{name}"
        own = 'targetNamespace="urn:o"' if statement == "include" else ""
        body = parent("r", A, leaf("b", "o:t"))
        write(f'<xs:{statement} schemaLocation="{url}"/>{body}', options=f'xmlns:o="urn:o" {own}')
        (note,) = drafted().notes
        assert url in note and note.endswith(f"download it to {Path.cwd() / copy}")
        write(named("t", group(B)), copy, 'targetNamespace="urn:o"')
        assert shape(drafted().root).endswith("r(a b(b=int))")
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


@pytest.mark.parametrize("file", ["main.xsd", "part.xsd"])
@pytest.mark.parametrize(("text", "cause"), [("<html/>", "is no XML schema"), ("<a", "cannot read the schema")])
def test_a_wrong_file_is_named(file, text, cause):
    write('<xs:include schemaLocation="part.xsd"/>' + A)
    Path(file).write_text(text)
    with pytest.raises(SettingsError, match=f"{file}:? {cause}"):
        drafted()


def test_the_missing_extra_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "xmlschema", None)
    with pytest.raises(MissingExtraError, match=r"\[xsd\]"):
        drafted()


def test_the_printed_draft_reads_documents():
    price = leaf("price", "cents", f'nillable="true" {MANY}')
    write(AMOUNT + CENTS + parent("r", price, '<xs:any namespace="##other"/>'))
    result = CliRunner().invoke(main, ["fields", "main.xsd"])
    assert result.exit_code == codes.FOUND and "xs:any allows: /r" in result.stdout
    Path("fields.yaml").write_text(result.stdout)
    nil = '<price unit="USD" xmlns:i="http://www.w3.org/2001/XMLSchema-instance" i:nil="true"/>'
    document = f'<r><price unit="EUR">1.5</price>{nil}<x xmlns="urn:x">more</x></r>'
    (row,) = Broker().match_batch([document], fields=Fields.read("fields.yaml")).fields.to_pylist()
    assert [(price["value_"], price["_unit"]) for price in row["price"]] == [(Decimal("1.5"), "EUR"), (None, "USD")]
    assert [value["text"] for value in row["rescued"]] == ["more"]


def test_convert_takes_a_schema_among_its_files():
    write(parent("r", leaf("size", options=MANY), leaf("late", "xs:date", OPTIONAL)), "MAIN.XSD")
    Path("r.xml").write_text("<r><size>1</size></r>")
    assert CliRunner().invoke(main, ["convert", "MAIN.XSD", "r.xml", "-o", "r.parquet"]).exit_code == codes.FOUND
    assert pq.read_table("r.parquet", columns=["size", "late"]).to_pylist() == [{"size": ["1"], "late": None}]


def test_a_schema_among_the_samples_is_named():
    write(A, "schema.xml")
    assert "an XML Schema was read as a document" in CliRunner().invoke(main, ["fields", "schema.xml"]).stderr
