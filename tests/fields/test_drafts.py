"""Drafts from samples: mixed content, codes, dates, dumps, and the bounds of sampling."""

import gzip
import io
from datetime import date
from pathlib import Path
from typing import Any

import pytest
import yaml
from click.testing import CliRunner

from sardonyx import Broker, Document, Fields, Limits, read_documents, read_tables
from sardonyx.cli import main
from sardonyx.fields import exploding
from sardonyx.fields.drafts import Columns, Draft, Naming, Outline, dumps, find_dump, samples
from sardonyx.inputs.documents import FileReader

pytestmark = pytest.mark.filterwarnings("ignore:field .* is in no document")

ROWS = "<row n='1'/>" * 30
MANY_ROWS = ROWS * 4
HEADERS = "<id>1</id><day>2</day><buyer>3</buyer><seller>4</seller>"


@pytest.fixture(autouse=True)
def small_heads(monkeypatch: pytest.MonkeyPatch) -> None:
    """A file with `MANY_ROWS` is large."""
    monkeypatch.setattr(dumps, "_HEAD_BYTES", 1000)


def outline_of(*documents: str) -> Outline:
    draft = Draft(Limits())
    assert draft.sample(Document("sample", document) for document in documents) == []
    return draft.outline()


def row_of(document: str, outline: Outline | None = None) -> dict[str, Any]:
    """The cells that are not null, with only the texts of rescued values."""
    fields = Columns(outline or outline_of(document), Naming("short")).fields()
    [row] = Broker().match_batch([document], fields=fields).fields.to_pylist()
    row["rescued"] = row["rescued"] and [entry["text"] for entry in row["rescued"]]
    return {name: cell for name, cell in row.items() if cell is not None}


@pytest.mark.parametrize(
    ("document", "row"),
    [
        ("<n>Dr <given>Bo</given><family>Ek</family></n>", {"n": "Dr", "given": "Bo", "family": "Ek"}),
        ("<t>Word<ref to='#p'/></t>", {"t": "Word", "to": "#p"}),
        ("<t>one<br/>two</t>", {"t": "one two", "br": "", "br_exists": True}),
        ("<t>H<sub>2</sub>O is <b><i>wet</i></b></t>", {"t": "<t>H<sub>2</sub>O is <b><i>wet</i></b></t>"}),
        ("<t><b>x</b><i>y</i></t>", {"b": "x", "i": "y"}),
        ('<p>Cash <f of="C">52</f> up</p>', {"p": '<p>Cash <f of="C">52</f> up</p>', "f": 52, "of": "C"}),
        ("<p xmlns:s='http://www.w3.org/2001/XMLSchema-instance' s:type='T' s:schemaLocation='a b'/>", {"type": "T"}),
        ("<p><rescued>x</rescued></p>", {"p_rescued": "x"}),
    ],
)
def test_each_value_of_a_sample_has_a_field(document: str, row: dict[str, Any]) -> None:
    assert row_of(document) == row


@pytest.mark.parametrize(("text", "clean_samples"), [(">", 1), ("oops", 9)])
def test_stray_text_and_formatting_are_named(text: str, clean_samples: int) -> None:
    document = "<o>{}<t>a <b>b</b></t></o>"
    outline = outline_of(document.format(text), *[document.format("")] * clean_samples)
    assert [note.rpartition(": ")[2] for note in outline.remarks] == ["/o", "/o/t/b"]
    assert Columns(outline).yaml().startswith("# the draft leaves out rare text")
    assert row_of(document.format(text), outline) == {"t": "<t>a <b>b</b></t>", "rescued": [text]}


@pytest.mark.parametrize(
    ("sample", "later", "row"),
    [
        ("<c>x <i>y</i></c>", "<c><n>Zed</n><k>9</k></c>", {"c": "<c><n>Zed</n><k>9</k></c>"}),
        ("<c>x</c>", "<c><n>Zed</n><k>9</k></c>", {"rescued": ["Zed", "9"]}),
        ("<t><a>x</a><b>x</b></t>", "<t><a>y</a></t><t><b>z</b></t>", {"a": "y", "rescued": ["z"]}),
        ("<t><a>x</a><a>x</a></t>", "<t><a>y</a></t><t><a>z</a></t>", {"a": ["y"], "rescued": ["z"]}),
    ],
)
def test_later_elements_are_neither_glued_nor_merged(sample: str, later: str, row: dict[str, Any]) -> None:
    assert row_of(f"<r>{later}</r>", outline_of(f"<r>{sample}</r>")) == row


@pytest.mark.parametrize(
    ("name", "texts", "first"),
    [
        ("cep", "50070123", "50070123"),
        ("plz", "10115 80331 50667", "10115"),
        ("plz", "8001 3011 4051 1201 6003 9000 7000 5001", "8001"),
        ("menge", "10115 80331 50667 12", 10115),
        ("menge", "10000 25000 50000", 10000),
        ("menge", "11 12 13 14 15 16 17 18 19", 11),
        ("population", "10115 80331 50667", 10115),
        ("jahr", "1991 1992 1993 1994 1995 1996 2007 2008", 1991),
        ("part", "12 12E3", "12"),
        ("mass", "1.5 12E3", 1.5),
        ("mass", "2e-3 12E3", 0.002),
        ("standardversion", "2.9 2.34", "2.9"),
        ("conversion", "2 3", 2),
        ("born", "25.12.1974 1974-12-25 19741225", date(1974, 12, 25)),
        ("born", "04/05/1974 13/05/1974", date(1974, 5, 4)),
        ("born", "04/05/1974 5/13/1974", date(1974, 4, 5)),
        ("born", "04/05/1974 1974-12-25", "04/05/1974"),
        ("born", "13/05/1974 05/13/1974", "13/05/1974"),
        ("born", "1974-12-25 unknown", "1974-12-25"),
        ("season", "2011-12", "2011-12"),
    ],
)
def test_codes_quantities_and_dates(name: str, texts: str, first: Any) -> None:
    row = row_of("<r>" + "".join(f"<{name}>{text}</{name}>" for text in texts.split() * 2) + "</r>")
    assert (list(row), row[name][0]) == ([name], first)


@pytest.mark.parametrize(
    ("name", "texts", "dates", "rescued"),
    [
        ("born", "1974-12 1974-12-25", [(12, 1), (12, 25)], ["1974-12"]),
        ("date", "1974-11 1974-12", [(11, 1), (12, 1)], ["1974-11", "1974-12"]),
    ],
)
def test_a_date_without_a_day_keeps_its_text(name: str, texts: str, dates: list[Any], rescued: list[str]) -> None:
    row = row_of("<r>" + "".join(f"<{name}>{text}</{name}>" for text in texts.split()) + "</r>")
    assert row == {name: [date(1974, *day) for day in dates], "rescued": rescued}


@pytest.mark.parametrize(
    ("other", "content", "row"),
    [
        ("<a/>", "<a/>", {"a": "", "a_exists": True}),
        ("<a/>", "", {"a_exists": False}),
        ("<a why='x'/>", "<a/>", {"a_exists": True}),
        ("<a><b>x</b></a>", "<a> </a>", {"a_exists": True}),
        ("<a>1</a>", "<a/>", {"a_exists": True}),
        ("<a>x</a>", "<a/>", {"a": ""}),
        ("<a>1</a><a>2</a>", "<a/>", {"a": [None], "a_exists": True}),
        ("<a k='x'/><a k='y'/>", "<a/>", {"a": [{"a_exists": True, "k": None}]}),
        ("<a k='1'/>", "<a k=''/>", {"a_exists": True}),
        ("<a k='x'/>", "<a k=''/>", {"k": ""}),
    ],
)
def test_an_empty_element_shows_in_a_column(other: str, content: str, row: dict[str, Any]) -> None:
    document = f"<r>{content}</r>"
    assert row_of(document, outline_of(f"<r>{other}</r>", document)) == row


@pytest.mark.parametrize("texts", [["1974", "1975", "1974-12-25"], ["1974-12-25", "1974-12", "1975"]])
@pytest.mark.parametrize("options", [{}, {"samples": 1}, {"samples": 1, "names": "short"}])
def test_years_among_dates_stay_text(texts, options):
    content = "".join(f"<r><date>{text}</date></r>" for text in texts)
    tables = read_tables(content.encode(), record="r", **options)
    assert (tables["documents"]["date"].to_pylist(), tables.report.rescued_values) == (texts, 0)


def test_the_position_of_an_absent_element_is_null(tmp_path):
    whole, partial = "<k>1</k><v>2</v><k>3</k>", "<k>4</k>"
    documents = [f"<r>{partial}</r>", f"<r>{whole}<g>{partial}</g><g>{whole}</g></r>", f"<r><g>{partial}</g></r>"]
    tables = read_tables("".join(documents).encode(), record="r", names="path")
    tables.save_fields(tmp_path / "draft.yaml")
    specs = yaml.safe_load((tmp_path / "draft.yaml").read_text())["fields"]
    unrescued = {name: spec for name, spec in specs.items() if name != "rescued"}  # these run as XPath
    reports = [
        Broker().match_batch(documents, fields=Fields(given, language=language))
        for given, language in ((specs, "xpath"), (unrescued, "xpath"), (unrescued, "xpath3"))
    ]
    assert not any(report.field_errors for report in reports)
    for table in (tables["documents"], *(report.fields for report in reports)):
        assert table["v_position_"].to_pylist() == [None, 2, None]
        groups = [[group["v_position_"] for group in row or ()] for row in table["g"].to_pylist()]
        assert groups == [[], [None, 2], [None]]


def test_alternating_siblings_get_their_positions() -> None:
    document = "<d><id>7</id><key>Paid</key><true/><key>Note</key><string>x</string><end>y</end></d>"
    positions = {"key_positions": [{"key_position": 2}, {"key_position": 4}], "true_position": 3, "string_position": 5}
    positions["end_position"] = 6
    assert (
        row_of(document)
        == {"id": "7", "key": ["Paid", "Note"], "true": "", "true_exists": True, "string": "x", "end": "y"} | positions
    )
    assert row_of(document, outline_of(document.replace("<true/>", "").replace("<end>", "<true/><end>")))[
        "rescued"
    ] == ["id key true key string end"]


@pytest.mark.parametrize(
    "content", ["<ver>{}</ver>", "<string>{}</string>", "<version value='{}'/>", "<a appVer='{}'/>"]
)
@pytest.mark.parametrize("around", ["<r>{}</r>", "{}"])
def test_versions_stay_apart(content: str, around: str) -> None:
    documents = [around.format(content.format(version)) for version in ("2.1", "2.10")]
    assert [[*row_of(document, outline_of(*documents)).values()] for document in documents] == [["2.1"], ["2.10"]]


def test_a_version_of_iso_20022_is_a_string_before_any_sample_shows_a_second_place() -> None:
    draft = outline_of("<r><Vrsn>1.1</Vrsn></r>")
    assert [[*row_of(f"<r><Vrsn>{text}</Vrsn></r>", draft).values()] for text in ("1.1", "1.10")] == [["1.1"], ["1.10"]]


@pytest.mark.parametrize(
    ("name", "texts", "message"),
    [
        ("firmware", ["3.9", "3.10"], None),
        ("price", ["2.1", "2.10"], None),
        ("firmware", ["2.1", "2.10", "2.1.1"], None),
        (
            "at",
            ["2026-05-04T01:00:00+09:00"],
            "'at' has its times in UTC, without offsets as in 2026-05-04T01:00:00+09:00",
        ),
        (
            "at",
            ["Mon, 04 May 2026 11:00:00 -0500"],
            "'at' has its times in UTC, without offsets as in Mon, 04 May 2026 11:00:00 -0500",
        ),
        ("at", ["2026-05-04T01:00:00+00:00", "2026-05-04T01:00:00Z"], None),
        ("at", ["2026-05-04 01:00:00"], None),
        ("firmware", ["3.11", "-3.8", "3.10", " 3.9"], None),
        (
            "at",
            ["2026-05-04T01:00:00Z", "2026-05-04T01:00:00-03:30"],
            "'at' has its times in UTC, without offsets as in 2026-05-04T01:00:00-03:30",
        ),
        ("on", ["2026-05-04", "2026-05-04+02:00"], "'on' has its dates without offsets as in 2026-05-04+02:00"),
        ("on", ["2026-05-04", "2026-05-04Z", "2026-05-04-00:00"], None),
    ],
)
@pytest.mark.parametrize("options", [{}, {"samples": 1}, {"samples": 1, "names": "short"}])
def test_a_type_that_drops_a_spelling_is_named(name, texts, message, options, caplog, tmp_path) -> None:
    caplog.set_level("INFO", "sardonyx")
    documents = [f"<r><{name}>{text}</{name}></r>" for text in texts]
    tables = read_tables("".join(documents).encode(), record="r", **options)
    assert tables.report.documents
    assert [logged.partition(";")[0] for logged in caplog.messages] == [message] * bool(message)
    tables.save_fields(tmp_path / "draft.yaml")
    drafted = caplog.messages
    assert read_tables("".join(documents).encode(), tmp_path / "draft.yaml").report.documents
    assert caplog.messages == drafted * 2


@pytest.mark.parametrize(
    ("early", "late", "message"),
    [
        ("3.9", "3.10", "3.9 and 3.10"),
        (
            "Mon, 04 May 2026 11:00:00 GMT",
            "Mon, 04 May 2026 11:00:00 EST",
            "offsets as in Mon, 04 May 2026 11:00:00 EST",
        ),
        ("500", "20.000", "the point in 20.000"),
    ],
)
def test_a_pipe_names_the_spellings_after_its_sample(early, late, message, caplog) -> None:
    caplog.set_level("INFO", "sardonyx")
    content = f"<r note='x'><a b='{early}'/><a b='{early}'/></r><r note='1,5'><a b='{late}'/></r>"
    assert read_tables(io.BytesIO(content.encode()), record="r", samples=1).report.rows["dead_letters"] == 0
    assert message in caplog.text


def test_sampling_is_bounded_in_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(samples, "_SAMPLE_BYTES", 100)
    documents = iter([Document("sample", f"<r>{'x' * 33}</r>")] * 10)
    Draft(Limits()).sample(documents)
    assert len(list(documents)) == 7
    outline = outline_of(f"<r>{ROWS}<late>1</late></r>")
    assert [child.step for child in outline.root.children] == ["row"]
    assert "of a larger document" in outline.remarks[0]


@pytest.mark.parametrize(
    ("files", "record"),
    [
        ([f"<data xmlns='urn:d'>{ROWS}</data>"], "/data/*"),
        ([f"<!DOCTYPE d [<!ENTITY e '<a>'>]><!-- <b> --><d><row><x>&u;\x04</row>{ROWS}"], "/d/*"),
        (["<entries><at>1</at><entry n='1'/><entry n='2'/></entries>"], "/entries/*"),
        ([f"<wiki><site><n>1</n></site>{MANY_ROWS}</wiki>"], "/wiki/*"),
        (["<d day='1'><row n='1'/></d>", f"<d>{ROWS}</d>"], "/d/* with ancestors"),
        ([f"<d><head>1</head><all>{MANY_ROWS}</all></d>"], "/d/*|/d/all/* with ancestors"),
        ([f"<d>{HEADERS}{MANY_ROWS * 4}</d>"], "/d/*"),
        ([f"<invoice>{HEADERS}{MANY_ROWS}</invoice>"], None),
        ([f"<invoice><id>1</id>{MANY_ROWS.replace('row', 'InvoiceLine')}</invoice>"], None),
        ([f"<invoice id='1'>{ROWS}</invoice>"], None),
        ([f"<invoice><rows>{ROWS}</rows><total>1</total></invoice>"], None),
        ([f"<d>{ROWS}</d>", "<other/>"], "/d/*|/other with ancestors"),
        ([*["<d><row n='1'/></d>"] * 8, f"<d>{ROWS}</d>"], "/d/* with ancestors"),
        (["<e><x/></e>", f"<e>{ROWS}</e>", f"<d>{MANY_ROWS}</d>"], "/d/*|/e/* with ancestors"),
        (["", "<", ROWS, f'{{"xml": "<d>{ROWS}</d>"}}'], None),
    ],
)
@pytest.mark.parametrize("pack", [bytes, gzip.compress])
def test_what_is_a_dump(files: list[str], record: str | None, pack: Any) -> None:
    dump = find_dump([pack(file.encode()) for file in files], FileReader(limits=Limits(document_bytes=5000)))
    assert (dump and dump.record) == record


def test_very_many_records_outweigh_a_header(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dumps, "_HEAD_BYTES", 100_000)
    assert find_dump([f"<d day='1'><by>me</by>{ROWS * 17}</d>".encode()], FileReader())[:2] == (
        "row",
        "/d/* with ancestors",
    )


@pytest.mark.parametrize("part_bytes", [1, 1000])
def test_exploded_rows_have_each_rescued_value_once(monkeypatch: pytest.MonkeyPatch, part_bytes: int) -> None:
    monkeypatch.setattr(exploding, "_PART_BYTES", part_bytes)
    rows = "<a>1</a><a>2</a>"
    dump, fields = f"<r>x{rows}</r><r>y</r><r>{rows}</r>".encode(), Columns(outline_of(f"<r>{rows}</r>")).fields()
    with pytest.warns(UserWarning, match="rescued"):
        table = read_tables(dump, fields=fields, record="r", explode="a")["documents"]
    assert [cell and cell[0]["text"] for cell in table["rescued"].to_pylist()] == ["x", None, "y", None, None]


def test_the_head_of_a_dump_is_enough() -> None:
    torn = gzip.compress(f"<d>{ROWS * 1000}".encode("utf-16"))[:-100]
    assert find_dump([torn], FileReader())[:2] == ("row", "/d/*")


def test_nothing_around_the_records_vanishes() -> None:
    head = f"<d by='me'><head>1</head><all>{MANY_ROWS}"
    dump, warnings = find_dump([head.encode()], FileReader()), []
    whole = f"{head}<odd>2</odd>stray</all><sum>3</sum></d>".encode()
    payloads = [
        record.payload.decode() for record in read_documents(whole, record=dump.record, on_skip=warnings.append)
    ]
    parts = ["<head>1</head>", *["<all><row n='1'/></all>"] * 120, "<all><odd>2</odd></all>", "<sum>3</sum>"]
    assert payloads == [f"<d by='me'>{part}</d>" for part in parts]
    assert "stray" in warnings[0]


@pytest.mark.parametrize(
    ("limit", "record", "options", "lines"),
    [
        (5000, None, ["--explode", "row"], 120),
        (5000, None, ["--explode", "late"], 2),
        (1200, "/d/* with ancestors", [], 122),
    ],
)
def test_the_command_splits_only_a_dump_that_it_cannot_read_whole(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limit: int, record: str | None, options: list[str], lines: int
) -> None:
    monkeypatch.setattr(samples, "_SAMPLE_BYTES", 100)
    dump, fields, table = (tmp_path / name for name in ("d.xml", "f.yaml", "t.jsonl"))
    dump.write_text(f"<d>{MANY_ROWS}<late>1</late><late>2</late></d>")
    result = CliRunner().invoke(main, ["fields", "--limit", f"document_bytes={limit}", str(dump)])
    fields.write_text(result.stdout)
    assert (
        result.exit_code,
        "<row>" in result.stdout.partition("\n")[0] and not result.stderr,
        yaml.safe_load(result.stdout).get("record"),
    ) == (
        0,
        True,
        record,
    )
    CliRunner().invoke(main, ["match", "--fields", str(fields), *options, "-o", str(table), str(dump)])
    assert len(table.read_text().splitlines()) == lines


def test_the_values_for_menus_include_rare_and_late_text(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(samples, "_SAMPLE_BYTES", 100)
    draft = Draft(Limits())
    draft.add(f"<r>{'<to><id>1</id></to>' * 10}<to>all</to><t>a <i>b</i></t></r>")
    assert {value.path: value.example for value in draft.values()} == {"to": "all", "to/id": "1", "t": "a b"}
