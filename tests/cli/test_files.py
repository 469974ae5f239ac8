"""Commands on compressed files, archives and dumps."""

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx.cli import codes, main
from tests.support.containers import DTD, DUMP_IDS, DUMPS, FILE_IDS, FILES, QUERY, SHIP


@pytest.fixture(autouse=True)
def place(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, content in {**DUMPS, **FILES, "q.txt": QUERY.encode(), "fleet.dtd": DTD.encode()}.items():
        Path(name).write_bytes(content)


def run(command, *arguments, stdin=None):
    return CliRunner().invoke(main, [command, "-s", "q.txt", "--dtd", "fleet.dtd", *arguments], input=stdin)


def ids(result, key="subscription_id"):
    return sorted(line["document_id"] for line in map(json.loads, result.stdout.splitlines()) if key in line)


def test_records_of_dumps():
    result = run("match", "--json", "--record", "ship", *DUMPS)
    assert (ids(result), result.exit_code) == (DUMP_IDS, codes.FOUND)


def test_whole_documents():
    result = run("match", "--json", *FILES)
    assert (ids(result), ids(result, "error"), result.exit_code) == (FILE_IDS, ["truncated.gz"], codes.REFUSED)
    assert result.stderr == "warning: 'two.zip!/scan.pdf' is skipped: it is not XML\n"


def test_standard_input_and_limits():
    assert ids(run("match", "--json", "-", stdin=FILES["two.zip"])) == ["-!/a.xml", "-!/in/b.xml"]
    assert "limits.archive_members" in run("match", "--limit", "archive_members=1", "two.zip").stderr


def test_a_long_table_has_every_row():
    assert run("match", "--record", "*", "-", stdin=SHIP * 1001).stdout.count(" -#") == 1001


@pytest.mark.parametrize(
    ("arguments", "code", "message"),
    [
        (["one.tgz"], codes.FOUND, ""),
        (["two.zip!/in/b.xml"], codes.FOUND, ""),
        (["--record", "ship", "fleet.zip!/north/fleet.xml#1"], codes.FOUND, ""),
        (["--record", "ship", "entities.xml#1"], codes.FOUND, ""),
        (["two.zip"], codes.FAILED, "name one by its id: 'two.zip!/a.xml'"),
        (["entities.xml#1"], codes.FAILED, "needs --record"),
        (["missing.xml"], codes.FAILED, "No such file"),
        (["truncated.gz"], codes.REFUSED, "the gzip data is truncated"),
    ],
)
def test_explain_takes_the_ids_that_match_shows(arguments, code, message):
    result = run("explain", "--subscription-id", "1", *arguments)
    assert result.exit_code == code
    assert message in result.stderr


@pytest.mark.parametrize("command", [["match", "e.xml"], ["explain", "--subscription-id", "1", "e.xml#0"]])
def test_hints_for_an_unread_entity(command):
    Path("e.xml").write_text("<!DOCTYPE all SYSTEM 'all.dtd'><all>\n\n<ship>&unknown;</ship></all>")
    arguments = [*command, "--json", "--record", "ship"]
    without, given = CliRunner().invoke(main, [*arguments, "-s", "q.txt"]).stdout, run(*arguments).stdout
    assert ("--dtd" in without, "--dtd" in given) == (True, False)
    assert all("relative to the record" in each for each in (without, given))
