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


@pytest.mark.parametrize("text", ["<a n='1'><b/></a><c n='2'/></a>", "<a n='1'/>text", "<a n='1'><a n='2'/><a n='3'/>"])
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
