"""Files of concatenated documents, such as the weekly files of patent offices, and the hints in their dead letters."""

import gzip
import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Limits, read_tables
from sardonyx.cli import main

PROLOG = '<?xml version="1.0"?>\n<!DOCTYPE grant SYSTEM "grant.dtd" [ ]>\n'
NUMBER = {"n": ("/*/@n", "int")}


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def grants(count, prolog=PROLOG):
    return [f"{prolog}<grant n='{n}'><title>Pumpe {n} für</title></grant>\n" for n in range(count)]


@pytest.mark.parametrize("fields", [None, NUMBER], ids=["drafted", "given"])
@pytest.mark.parametrize("prolog", [PROLOG, ""], ids=["declared", "bare"])
@pytest.mark.parametrize("form", ["small", "gzip", "beyond the limit", "utf-16"])
def test_each_document_is_a_row_and_other_files_keep_their_ids(form, prolog, fields):
    Path("in").mkdir()
    Path("in/one.xml").write_text("<grant n='-1'><title>Pen</title></grant><!-- end -->")
    content = "".join(grants(100, prolog)).encode("utf-16" if form == "utf-16" else "utf-8")
    Path("in/week.xml").write_bytes(gzip.compress(content) if form == "gzip" else content)
    tables = read_tables("in", fields, limits=Limits(document_bytes=1000) if form == "beyond the limit" else None)
    assert tables["documents"].column(1).to_pylist() == list(range(-1, 100))
    first, *others = tables["documents"]["document_id"].to_pylist()
    assert (first, {each.partition("@")[0] for each in others}, len(set(others))) == (
        "in/one.xml",
        {"in/week.xml"},
        100,
    )
    assert not tables["dead_letters"]


@pytest.mark.parametrize("damaged", [0, 1, 3])
def test_a_damaged_document_is_one_dead_letter(damaged):
    documents = grants(4)
    documents[damaged] = documents[damaged].replace("Pumpe", "&")
    Path("week.xml").write_text("".join(documents), "utf-8")
    tables = read_tables("week.xml", NUMBER)
    with pytest.warns(UserWarning, match="dead letter.*relative to the record"):
        assert tables["documents"].column(1).to_pylist() == [n for n in range(4) if n != damaged]
    assert len(tables["dead_letters"]) == 1


@pytest.mark.parametrize("end", ["<grant n", "<title>Pum", "</title>", "</gra"])
@pytest.mark.parametrize(("count", "limit"), [(2, 10_000), (4, 10_000), (4, 300)])
def test_a_truncated_first_document_is_one_dead_letter(end, count, limit):
    first, *others = grants(count)
    Path("week.xml").write_text("".join([first[: first.index(end)], end, *others]), "utf-8")
    tables = read_tables("week.xml", NUMBER, limits=Limits(document_bytes=limit))
    with pytest.warns(UserWarning, match="dead letter"):
        assert tables["documents"].column(1).to_pylist() == list(range(1, count))
    assert len(tables["dead_letters"]) == 1


@pytest.mark.parametrize("section", ["<!--{}-->", "<![CDATA[{}]]>", "<?note {}?>"])
@pytest.mark.parametrize("quoted", ["<a>", "</a><?xml version='1.0' ><a n='9'>", "<?xml version='1.0' ><a n='9'/>"])
def test_tags_and_declarations_in_a_section_are_text(section, quoted):
    document = f"<a n='1'>{section.format(quoted)}</a>"
    files = {"one.xml": document, "two.xml": document * 2, "cut.xml": document.removesuffix("</a>")}
    for name, text in files.items():
        Path(name).write_text(text)
    tables = read_tables(list(files), NUMBER)
    with pytest.warns(UserWarning, match="dead letter"):
        assert tables["documents"]["document_id"].to_pylist() == ["one.xml", "two.xml@0", f"two.xml@{len(document)}"]
    assert tables["dead_letters"]["document_id"].to_pylist() == ["cut.xml"]


@pytest.mark.parametrize("fields", [None, NUMBER], ids=["drafted", "given"])
@pytest.mark.parametrize("repair", [False, True])
def test_the_documents_keep_their_place_among_many_small_files(fields, repair):
    Path("in").mkdir()
    documents = grants(200)
    for n in range(0, 200, 2):
        Path(f"in/{n:03}.xml").write_text(documents[n] + documents[n + 1] * (n % 50 == 48), "utf-8")
    table = read_tables("in", fields, samples=1 if fields is None else 1000, limits=Limits(repair=repair))["documents"]
    assert table.column(1).to_pylist() == [n for n in range(200) if n % 2 == 0 or n % 50 == 49]
    assert table["document_id"].to_pylist()[23:25] == ["in/046.xml", f"in/048.xml@{len(PROLOG)}"]


def test_a_file_with_one_document_is_not_searched_and_the_row_of_a_table_is_not_split(monkeypatch):
    Path("rows.jsonl").write_text(json.dumps({"payload": "".join(grants(2))}))
    with pytest.warns(UserWarning, match="dead letter.*several documents"):
        assert not read_tables("rows.jsonl", NUMBER)["documents"]
    monkeypatch.delattr("sardonyx.inputs.concatenated._ROOT_NAME")
    Path("a.xml").write_text(grants(1)[0], "utf-8")
    Path("b.xml.gz").write_bytes(gzip.compress(grants(1)[0].encode()))
    assert len(read_tables(["a.xml", "b.xml.gz"], NUMBER)["documents"]) == 2


def test_only_the_dead_letter_of_a_document_in_memory_names_the_record():
    items = ["".join(grants(2))]
    Path("rows.jsonl").write_text(json.dumps({"payload": items[0]}))
    with pytest.warns(UserWarning, match=r"several documents \[not_well_formed"):
        assert not read_tables("rows.jsonl", NUMBER)["documents"]
    with pytest.warns(UserWarning, match=r'several documents, which record="\*" reads separately'):
        assert not read_tables(items, NUMBER)["documents"]
    assert read_tables(items, NUMBER, record="*")["documents"]["n"].to_pylist() == [0, 1]


@pytest.mark.parametrize(
    "text",
    [
        "<a n='1'><b/></a><c n='2'/></a>",
        "<a n='1'/>text",
        "<a n='1'><a n='2'/><a n='3'/>",
        "<a n='1'><?xml version='1.0'?><a n='2'/></a>",
        "<a n='1'><?xml version='1.0'?><b n='2'/><a n='3'/>",
        "<a n='1'><![CDATA[<?xml version='1.0'?><a n='2'/><a n='3'/>",
    ],
)
def test_one_damaged_document_is_not_split(text):
    Path("a.xml").write_text(text)
    tables = read_tables("a.xml", NUMBER)
    with pytest.warns(UserWarning, match="dead letter"):
        assert not tables["documents"]
    (letter,) = tables["dead_letters"].to_pylist()
    assert (letter["document_id"], "--record" in letter["message"]) == ("a.xml", False)


def matched(*arguments):
    output = CliRunner().invoke(main, ["match", "--json", "-q", "//title", *arguments]).stdout
    return list(map(json.loads, output.splitlines()))


@pytest.mark.parametrize("prolog", [PROLOG, ""], ids=["declared", "bare"])
@pytest.mark.parametrize("repair", ["true", "false"])
def test_match_advises_only_the_option_that_helps(prolog, repair):
    Path("week.xml").write_text("".join(grants(2, prolog)), "utf-8")
    (line,) = matched("--limit", f"repair={repair}", "week.xml")
    assert ("--record '*'" in line["error"]["message"], "repair" in line["error"]["message"]) == (True, False)
    assert [line["document_id"] for line in matched("--record", "*", "week.xml")] == ["week.xml#0", "week.xml#1"]


def test_an_unknown_entity_names_the_missing_file_of_the_dtd():
    Path("grant.dtd").write_text('<!ENTITY deg "&#176;"><!ENTITY % greek SYSTEM "greek.ent">%greek;')
    Path("one.xml").write_text(f"{PROLOG}<grant><title>5 &deg;C, &agr; rays</title></grant>")
    (line,) = matched("--dtd", "grant.dtd", "one.xml")
    assert line["error"]["message"].startswith("'&agr;'")
    assert line["error"]["message"].endswith(str(Path("greek.ent").absolute()))
