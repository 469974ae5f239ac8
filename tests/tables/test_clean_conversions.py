"""A conversion warns only if a value or its meaning was rescued, lost or refused."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx.cli import main
from tests.support.shared_data import DATA, needs_data

OPTIONS = pytest.mark.parametrize("options", [[], ["--linked"]], ids=["default", "linked"])
CLEAN_FOLDERS = [
    *(f"docs/{name}" for name in ("factbook", "gpx", "invoices-xrechnung", "iso20022", "jats-elife", "maven-pom")),
    *(f"docs/{name}" for name in ("nasa", "newsml-g2", "sigmod", "voevent", "xmark")),
    *(f"streams/{name}" for name in ("datex2", "faa-swim", "ndov")),
]
SHOPS = "<shop id='s'><address><city>Bern</city></address></shop>" * 30
ITEMS = "<item code='i'><tag>a</tag><tag>b</tag></item>" * 600


def warnings_of(*arguments):
    result = CliRunner().invoke(main, ["convert", *map(str, arguments), "-o", "out"], catch_exceptions=False)
    assert (result.exit_code, "0 dead letters, 0 rescued values" in result.stdout) == (0, True)
    return result.stderr.splitlines()


@needs_data
@OPTIONS
@pytest.mark.parametrize("folder", CLEAN_FOLDERS)
def test_a_real_folder_gives_no_warning(folder, options):
    files = sorted(path for path in (DATA / folder).rglob("*") if path.is_file())
    assert warnings_of(*files[:: len(files) // 40 + 1], *options) == []


@OPTIONS
@pytest.mark.parametrize(
    "document",
    [
        pytest.param(f"<data>{SHOPS}{ITEMS}</data>", id="two kinds of records"),
        pytest.param(f"<data>{ITEMS}<count>600</count></data>", id="a trailer"),
        "<job><step><at>2026-05-04T09:00:00+02:00</at></step></job>",
        "<r><e><a>1</a><b>2</b></e><e><b>2</b><a>1</a></e></r>",
        "<r xmlns:xsi='http://www.w3.org/2001/XMLSchema-instance'><n>1</n><m xsi:nil='true'/></r>",
        "<r><p>a <b>bold</b> word</p></r>",
        "<r><a xmlns='urn:x/1'>1</a><b xmlns='urn:x/2'>2</b></r>",
    ],
)
def test_a_change_of_notation_gives_no_warning(document, options):
    Path("in.xml").write_text(document)
    assert warnings_of("in.xml", *options) == []


@pytest.mark.parametrize(
    "content",
    [
        "<head day='4'/>{0}",
        "<head day='4'/>{0}<head day='5'/>{0}",
        "<head>Monday</head><items>{0}</items>",
        "<day><head n='4'/>{0}</day>",
    ],
)
def test_a_header_that_the_records_lack_is_named(content):
    Path("in.xml").write_text(f"<data>{content.format(ITEMS)}</data>")
    (warning,) = warnings_of("in.xml")
    assert "each <head> is a row of its own" in warning


def test_a_warning_has_one_example():
    versions = "".join(f"<part{n}>3.9</part{n}><part{n}>3.10</part{n}>" for n in range(12))
    Path("in.xml").write_text(f"<r>{versions}</r>")
    fields = "".join(f"part{n}: [/r/part{n}, array<double>], " for n in range(12))
    Path("fields.yaml").write_text(f"fields: {{{fields}rescued: {{type: rescued}}}}")
    (warning,) = warnings_of("in.xml", "--fields", "fields.yaml")
    assert (warning.count("3.10"), "(and 11 more)" in warning) == (1, True)


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("<x xmlns='urn:buyer'>1</x><x xmlns='urn:seller'>2</x>", "in the namespaces urn:buyer and urn:seller"),
        ("<x><p:id xmlns:p='urn:buyer'/></x><x><p:id xmlns:p='urn:seller'/></x>", "urn:buyer and urn:seller"),
    ],
)
def test_unrelated_namespaces_in_one_column_get_a_warning(content, message):
    Path("in.xml").write_text(f"<r>{content}</r>")
    (warning,) = warnings_of("in.xml", "--names", "short")
    assert message in warning


def test_path_names_keep_namespaces_apart():
    Path("in.xml").write_text("<r><x xmlns='urn:buyer'>1</x><x xmlns='urn:seller'>2</x></r>")
    assert warnings_of("in.xml") == []
