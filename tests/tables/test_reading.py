"""`read_tables`: its sources, ids, drafts and dead letters."""

import gzip
import io
import os
import re
import zipfile
from pathlib import Path

import pytest

from sardonyx import Broker, Fields, Limits, read_documents, read_tables
from sardonyx.errors import SettingsError
from sardonyx.inputs import small_files
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.files import find_files, read_runs
from sardonyx.inputs.items import each_document
from sardonyx.inputs.rows import Rows

NUMBER = {"n": ("/post/@n", "int")}


def posts(count):
    return ("<posts>" + "".join(f"<post n='{n}'><by>Zoë</by></post>\n" for n in range(count)) + "</posts>").encode()


@pytest.mark.parametrize("count", [3, 100])
@pytest.mark.parametrize("kind", ["path", "folder", "pattern", "twice", "zip", "bytes", "file"])
def test_a_dump_is_found_in_every_source_and_its_ids_are_offsets(kind, count):
    dump = posts(count)
    Path("in").mkdir()
    Path("in/p.gz").write_bytes(gzip.compress(dump))
    with zipfile.ZipFile("p.zip", "w") as archive:
        archive.writestr("p.xml", dump)
    source, name = {
        "path": (Path("in/p.gz"), "in/p.gz"),
        "folder": ("in", "in/p.gz"),
        "pattern": ("**/*.gz", "in/p.gz"),
        "twice": (["in", "in/p.gz", "./in", Path("in/p.gz").absolute()], "in/p.gz"),
        "zip": ("p.zip", "p.zip!/p.xml"),
        "bytes": (dump, "-"),
        "file": (io.BytesIO(gzip.compress(dump)), "-"),
    }[kind]
    rows = read_tables(source, samples=2)["documents"].to_pydict()
    assert rows["document_id"] == [f"{name}@{tag.start()}" for tag in re.finditer(b"<post ", dump)]
    assert (list(map(int, rows["post___n"])), rows["post__by"]) == (list(range(count)), ["Zoë"] * count)


@pytest.mark.parametrize(("record", "layout", "separator"), [("*", b"%b", b"\n"), ("all", b'{"all": [%b]}', b" , ")])
def test_records_of_json_have_offsets_too(record, layout, separator):
    dump = layout % separator.join(b'{"n": %d, "text": "%b"}' % (n, b"x" * n) for n in range(600))
    limits = Limits(json_documents=True, document_bytes=620)
    with pytest.warns(UserWarning, match="document_bytes"):
        tables = dict(read_tables(dump, {"n": "/json/n"}, record=record, limits=limits))
    ids = [name for rows in tables.values() for name in rows["document_id"].to_pylist()]
    assert ids == [f"-@{start.start()}" for start in re.finditer(b'{"n"', dump)]


def test_a_stream_reads_no_more_than_it_is_asked_for():
    file = io.BytesIO(posts(40_000))
    tables = read_tables(file, NUMBER, record="post")
    assert ("documents" in tables, file.tell()) == (True, 0)
    assert tables.stream().read_next_batch()["n"][0].as_py() == 0
    assert file.tell() < len(file.getvalue()) / 3
    with pytest.raises(SettingsError, match="only once"):
        tables["documents"]


@pytest.mark.parametrize("record", [None, "post"])
def test_a_saved_draft_gives_the_same_tables(record):
    tables = read_tables(posts(3), linked=True, record=record)
    tables.save_fields("draft.yaml")
    for fields in ("draft.yaml", Fields.read("draft.yaml"), tables.fields):
        assert read_tables(posts(3), fields, linked=True) == tables
    tables.save_fields("draft.yaml")
    with pytest.raises(SettingsError, match="exists already"):
        read_tables(b"<a>1</a>").save_fields("draft.yaml")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16"])
@pytest.mark.parametrize(
    ("start", "value"),
    [
        ("<!-- <x a='1'> --><?pi it's?><posts xmlns:p='u' site='dé'>", "in no record: site='dé';"),
        (f"<!DOCTYPE posts [<!ENTITY e '{'<y/>' * 5000}'>]><posts site='de'>", "in no record: site='de';"),
        ("<posts>closed", '"closed"'),
        ("<posts><![CDATA[ ]]><![CDATA[closed]]>", "[closed]"),
        ("<posts></posts><posts site='de'>", "in no record: site='de';"),
    ],
    ids=["attribute", "long_doctype", "text", "cdata", "second_root"],
)
def test_a_new_value_outside_the_records_is_a_dead_letter(start, value, encoding):
    later = f"{start}<post n='1'><by>A</by></post></posts>".encode(encoding)
    with pytest.warns(UserWarning, match="dead letter"):
        tables = dict(read_tables(later, read_tables(posts(3), names="short").fields))
    (letter,) = tables["dead_letters"].to_pylist()
    assert (tables["documents"]["by"].to_pylist(), letter["document_id"]) == (["A"], "-")
    assert value in letter["message"]


@pytest.mark.filterwarnings("ignore:.*dead letter")
@pytest.mark.parametrize("text", ["", "closed"])
def test_a_section_longer_than_the_buffer_is_a_dead_letter_only_if_it_has_text(text):
    later = f"<posts><post n='1'><by>A</by></post><![CDATA[{' ' * 3_000_000}{text}]]></posts>".encode()
    tables = dict(read_tables(later, read_tables(posts(3)).fields))
    assert ["[closed]" in message for message in tables["dead_letters"]["message"].to_pylist()] == [True] * bool(text)


@pytest.mark.parametrize("empty", ["<all n='7'/>", "<all n='7'> </all>"])
def test_the_attributes_of_a_group_without_records_are_a_dead_letter(empty):
    dump = f"<d v='2'><all n='6'><post/></all>{empty}<all n='8'><post/></all></d>".encode()
    with pytest.warns(UserWarning, match="dead letter"):
        tables = dict(read_tables(dump, record="/d/*|/d/all/* with ancestors"))
    (message,) = tables["dead_letters"]["message"].to_pylist()
    assert "in no record: n='7';" in message
    assert tables["documents"].num_rows == 2


def test_dead_letters_name_their_records_and_files():
    Path("a.xml").write_bytes(b"<posts><post n='x'/><post>&</post><post>\xff</post><post n='4'/><post>")
    Path("b.xml").write_text("<users><user n='5'/></users>")
    Path("c.xml").write_text("<?xml version='1.0'?>\n<posts xmlns='urn:p'>\n</posts>")
    tables = read_tables(".", NUMBER, record="post")
    with pytest.warns(UserWarning, match="dead letter|c.xml' is skipped"):
        assert tables["documents"].to_pydict() == {"document_id": ["./a.xml@7", "./a.xml@48"], "n": [None, 4]}
    assert [(row["document_id"], row["kind"], row["value"]) for row in tables["dead_letters"].to_pylist()] == [
        ("./a.xml@7", "cast", "x"),
        ("./a.xml@20", "not_well_formed", None),
        ("./a.xml@34", "encoding", None),
        ("./a.xml", "not_well_formed", None),
        ("./b.xml", "source", None),
    ]


def test_the_report_counts_rescued_values_and_repairs():
    dump = b"<posts><post><by>Q&A</by></post><post><by>B</by><new>1</new><new>2</new></post></posts>"
    tables = read_tables(io.BytesIO(dump), samples=1, names="short", repair=True, linked=True)
    with pytest.warns(UserWarning, match="/post/new|bare_ampersand") as told:
        report = tables.report
    assert (report.rescued_paths, report.repairs, len(told)) == ({"/post/new": 2}, {"bare_ampersand": 1}, 2)
    assert (tables["documents"]["by"].to_pylist(), tables["rescued"]["text"].to_pylist()) == (["Q&A", "B"], ["1", "2"])


@pytest.mark.parametrize(
    ("source", "options", "error", "message"),
    [
        ("nowhere", {}, FileNotFoundError, "nowhere"),
        ("<a/>", {}, TypeError, "as bytes"),
        ([b"<a/>", 7], {}, TypeError, "a document must be"),
        (io.StringIO("<a/>"), {}, TypeError, "binary mode"),
        (b"<a>&</a>", {}, SettingsError, "nothing to draft.*limits.repair"),
        (b"<a/>", {"names": "long"}, SettingsError, "short or path"),
        (b"<a/>", {"names": "short", "fields": NUMBER}, SettingsError, "for drafting"),
        (b"<a><b/><b/></a>", {"explode": "c"}, SettingsError, r"one of the arrays b\. "),
        (b"<a><b/></a>", {"explode": "c"}, SettingsError, "there is none.*element.*the input lacks it"),
        (b"<a/>", {"samples": 0}, SettingsError, "at least 1"),
        (b"<a/>", {"explode": ["a", "b"]}, SettingsError, "linked"),
        (b"<a/>", {"explode": "a", "linked": True}, SettingsError, "linked"),
        (b"<a/>", {"fields": NUMBER, "xsd": "a.xsd"}, SettingsError, "either"),
    ],
)
def test_wrong_arguments_are_explained(source, options, error, message):
    with pytest.raises(error, match=message):
        read_tables(source, **options)


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("fields:\n\ta: /a", "not tabs"),
        ("```\nfields:", "Markdown"),
        ("a: b\nc:\xa0d\ne: f", "ordinary space"),
        ("record:\xa0a\nfields: b", "ordinary space"),
        ("fields: K\udcf6ln", "as UTF-8"),
    ],
)
def test_a_pasted_file_of_fields_gets_advice(text, advice):
    Path("f.yaml").write_text(text, "utf-8", "surrogateescape")
    with pytest.raises(SettingsError, match=advice):
        read_tables(b"<a/>", "f.yaml")


def test_a_schema_gives_the_repeats_that_samples_lack():
    Path("a.xsd").write_text(
        "<schema xmlns='http://www.w3.org/2001/XMLSchema'><element name='a'><complexType><sequence>"
        "<element name='n' type='int' maxOccurs='9'/><element name='note' type='string' minOccurs='0'/>"
        "</sequence></complexType></element></schema>"
    )
    tables = read_tables(b"<a><n>1</n></a>", xsd="a.xsd", linked=True)
    assert (tables["n"]["n"].to_pylist(), tables["documents"]["note"].to_pylist()) == ([1], [None])


def test_match_batch_takes_what_read_documents_yields():
    documents = read_documents(b"<all><post n='1'/><post n='x'/>\n<post>", name="d.xml", record="post")
    report = Broker().match_batch([*documents, b"<"], fields=NUMBER)
    assert report.fields["n"].to_pylist() == [1, None, None, None]
    letters = [(letter.document_id, letter.kind, letter.line) for letter in report.dead_letters(report.document_ids)]
    assert [letter.document_id for letter in report.dead_letters()] == ["d.xml#2", "3", "d.xml#1"]
    assert letters == [("d.xml#2", "not_well_formed", 2), ("3", "not_well_formed", 1), ("d.xml#1", "cast", None)]


def test_runs_of_small_files_equal_the_files_read_one_by_one(monkeypatch):
    monkeypatch.setattr(small_files, "_FEW_FILES", 3)
    monkeypatch.setattr(small_files, "_RUN_BYTES", 50)
    unusual = [b"", gzip.compress(b"<z/>"), "<ü/>".encode("utf-16"), b"<a/>".ljust(100), b"<a/>".ljust(101)]
    for number in range(50):
        content = unusual[number // 10] if number % 10 == 9 else b"<a n='%d'/>" % number
        Path(os.fsdecode(b"%02d%b" % (number, b"\xff" * (number == 12)))).write_bytes(content)
    names, reader = find_files(["."], pytest.fail), FileReader(limits=Limits(document_bytes=100))
    runs = list(read_runs(names, "shop", reader, pytest.fail))
    assert sum(isinstance(run, Rows) for run in runs) > 5
    assert list(each_document(runs)) == [item for name in names for item in reader.documents(name, name, "shop")]
