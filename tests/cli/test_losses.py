"""What could be lost without a word on the command line: each case has its message and its exit code."""

import json
import os
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from sardonyx.cli import codes, main
from tests.support.closed import closed


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A working folder with one document and one subscription."""
    tmp_path.chmod(0o755)
    monkeypatch.chdir(tmp_path)
    Path("q.txt").write_text("/a\n")
    Path("in").mkdir()
    Path("in/a.xml").write_text("<a/>")


def sardonyx(*arguments: str) -> Result:
    return CliRunner().invoke(main, arguments)


def match(*arguments: str) -> tuple[list[Any], str, int]:
    """What is found and refused (document or subscription, and kind), the messages, and the code."""
    result = sardonyx("match", "--json", *arguments)
    lines = [json.loads(line) for line in result.stdout.splitlines()]
    told = [(line.get("document_id") or line["subscription_id"], line.get("error", {}).get("kind")) for line in lines]
    return told, result.stderr, result.exit_code


def test_unreadable_documents_of_a_folder() -> None:
    Path("in/gone.xml").symlink_to("nowhere")
    os.mkfifo("in/pipe")
    expected = [("in/a.xml", None), ("in/gone.xml", "missing_payload"), ("in/pipe", "missing_payload")]
    for name in ("in", "in/*"):
        assert match("-s", "q.txt", name) == (expected, "", codes.REFUSED)
    assert match("-s", "q.txt", "in/gone.xml") == ([("in/gone.xml", "missing_payload")], "", codes.REFUSED)


def test_closed_folders_and_files() -> None:
    Path("in/sub").mkdir()
    Path("in/b.xml").write_text("<a/>")
    match("-s", "q.txt", "in")  # what is imported late is in places that others may not read
    with closed(Path("in/sub"), Path("in/b.xml")):
        found, _, code = match("-s", "q.txt", "in")
    assert (found, code) == (
        [("in/a.xml", None), ("in/b.xml", "missing_payload"), ("in/sub", "missing_payload")],
        codes.REFUSED,
    )
    with closed(Path("in")):
        assert match("-s", "q.txt", "in") == ([("in", "missing_payload")], "", codes.REFUSED)
        assert match("-s", "in", "q.txt") == ([], "Error: in: Permission denied\n", codes.FAILED)


def test_folders_without_documents() -> None:
    Path("empty").mkdir()
    Path("empty/.hidden.xml").write_text("<a/>")
    found, message, code = match("-s", "q.txt", "empty")
    assert (found, code) == ([], codes.NOTHING)
    assert message == "warning: empty: the folder holds no document (hidden ones do not count)\n"


def test_hidden_xml_files_are_named():
    for name in (".late.xml", "._a.xml", ".DS_Store"):
        Path("in", name).write_text("<a/>")
    _, message, _ = match("-s", "q.txt", "in")
    assert message == "warning: in: hidden XML files are left out unless you name them: 1, such as in/.late.xml\n"


def test_repeated_ids() -> None:
    Path("r.csv").write_text("id,query\n1,/b\n")
    arguments = ("-s", "q.txt", "-s", "r.csv")
    assert match(*arguments, "in") == ([("1", "duplicate_id")], "", codes.REFUSED)
    shown = sardonyx("match", *arguments, "in").stderr
    assert "q.txt:1" in shown
    assert "r.csv:2" in shown
    assert sardonyx("index", "build", *arguments, "-o", "q.sdx").exit_code == codes.REFUSED
    explained = sardonyx("explain", *arguments, "--subscription-id", "1", "in/a.xml")
    assert explained.exit_code == codes.NOTHING
    assert explained.stderr.startswith("warning: not explained: q.txt:1: ")


def test_very_many_refusals_are_cut_in_tables_only() -> None:
    Path("many.txt").write_text("/a[\n" * 1000)
    shown = sardonyx("match", "-s", "many.txt", "in").stderr
    assert "and 800 more (--json lists all)" in shown
    assert shown.count("query_syntax") == 200
    assert len(match("-s", "many.txt", "in")[0]) == 1000


@pytest.mark.parametrize(
    "command", [("match", "in"), ("explain", "--subscription-id", "1", "in/a.xml"), ("index", "build", "-o", "q.sdx")]
)
def test_empty_and_unknown_files(command: tuple[str, ...]) -> None:
    Path("all").mkdir()
    Path("all/e.txt").write_text("")
    Path("all/queries.toml").write_text("[]")
    result = sardonyx(*command, "-s", "q.txt", "-s", "all")
    assert result.exit_code == codes.FOUND
    assert "warning: all/e.txt: holds no subscription\n" in result.stderr
    assert result.stderr.endswith(": queries.toml\n")
    single = sardonyx(*command, "-s", "all/queries.toml")
    assert single.exit_code == codes.FAILED
    assert "all/queries.toml: neither a saved index" in single.stderr


@pytest.mark.parametrize("option", ["-n", "--limit"])
def test_options_given_twice(option: str) -> None:
    result = sardonyx("match", "-s", "q.txt", option, "depth=1", option, "depth=9", "in")
    assert result.exit_code == codes.FAILED
    assert "'depth' is given twice" in result.stderr


def test_subscriptions_whose_stream_no_document_has() -> None:
    pair = "shop/a->a[n->x] JOIN{x=y,INF} post/b->b[n->y] PUBLISH pairs"
    rows = [("/a", "xpath", "shop"), ("/a", "xquery", "bank"), (pair, "xscl", None), ("/*", "xpath", "pairs")]
    keys = ("subscription_id", "query", "language", "stream")
    Path("s.json").write_text(json.dumps([dict(zip(keys, (str(n), *row), strict=True)) for n, row in enumerate(rows)]))
    unseen = "no document has the stream 'bank' (1 subscription) or 'post' (1 subscription)"
    assert f"{unseen} or 'shop' (2 subscriptions), and" in match("-s", "s.json", "in")[1]
    assert f"{unseen}, and" in match("-s", "s.json", "--stream", "shop", "in")[1]
