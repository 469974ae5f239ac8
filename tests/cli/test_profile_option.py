"""`--profile` binds prefixes, opens envelopes and reports other formats."""

import json
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet
import pytest
from click.testing import CliRunner

from sardonyx import Document, _core
from sardonyx.cli import codes, main
from tests.support.formats import alert, atom, edxl, invoice


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("q.txt").write_text("/cap:alert[cap:identifier = 'b']")
    for name, text in {"two": edxl(alert("a"), alert("b")), "one": atom(alert("b")), "other": invoice()}.items():
        Path(f"{name}.xml").write_text(text)


def run(command, *arguments, subscriptions="q.txt", profile="cap"):
    return CliRunner().invoke(main, [command, "-s", subscriptions, "--json", "--profile", profile, *arguments])


def test_match():
    Path("cut.xml").write_text(edxl(alert("b"))[:-3])
    result = run("match", "*.xml")
    found = {line["document_id"]: "error" in line for line in map(json.loads, result.stdout.splitlines())}
    assert found == {"cut.xml": True, "one.xml": False, "two.xml#1": False}
    assert "other.xml: the profile cap does not recognise <Invoice>" in result.stderr


def test_match_parses_each_document_and_envelope_once():
    Path("bare.xml").write_text(alert("b"))
    before = _core.parse_count()
    result = run("match", "--nodes", "bare.xml", "other.xml", "two.xml")
    assert [json.loads(line)["document_id"] for line in result.stdout.splitlines()] == ["bare.xml", "two.xml#1"]
    assert _core.parse_count() - before == 1 + 1 + 3


@pytest.mark.parametrize(
    ("file", "name"), [("dump.xml", "dump.xml#{}".format), ("rows.parquet", "rows.parquet:{}".format)]
)
def test_records_stay_in_arrow_beside_envelopes_and_other_formats(file, name, monkeypatch):
    odd = {100: edxl(alert("a"), alert("b")), 200: invoice(), 300: alert("b")}
    records = [odd.get(n) or alert(f"n{n}") for n in range(400)]
    Path("dump.xml").write_text(f"<all>{''.join(records)}</all>")
    pyarrow.parquet.write_table(pa.table({"payload": records}), "rows.parquet")
    made, own, first = [], Document.__init__, int(file != "dump.xml")
    monkeypatch.setattr(Document, "__init__", lambda *a, **k: (made.append(a[0]), own(*a, **k))[1])
    result = run("match", "--record", "/all/*", file)
    found = [json.loads(line)["document_id"] for line in result.stdout.splitlines()]
    assert found == [f"{name(100 + first)}#1", name(300 + first)]
    assert result.stderr.count("does not recognise") == 1
    assert f"{name(200 + first)}: the profile cap does not recognise <Invoice>" in result.stderr
    assert len(made) < 20


@pytest.mark.parametrize("has_join", [False, True])
def test_records_are_parsed_once_for_their_nodes_and_joins(has_join):
    Path("dump.xml").write_text(f"<all>{alert('a') * 300}</all>")
    join = "SELECT <again/> FROM //cap:none->a FOLLOWED BY{a = b, 1 d} //cap:none->b"
    rows = [{"query": "/cap:alert"}, *([{"query": join, "language": "xscl"}] if has_join else ())]
    Path("j.jsonl").write_text("\n".join(json.dumps({"subscription_id": str(n), **it}) for n, it in enumerate(rows)))
    before = _core.parse_count()
    options = ["--timestamp", "fileOrder"] if has_join else ["--nodes"]
    result = run("match", "--record", "/all/*", *options, "dump.xml", subscriptions="j.jsonl")
    assert len(result.stdout.splitlines()) == 300
    assert 300 <= _core.parse_count() - before < 310


def test_a_join_reads_its_time_with_the_prefixes():
    Path("later.xml").write_text(alert("c", sent="2026-03-02T09:00:00+01:00"))
    query = "SELECT <again/> FROM //cap:sender->a FOLLOWED BY{a = b, 1 d} //cap:sender->b"
    Path("j.jsonl").write_text(json.dumps({"subscription_id": "j", "query": query, "language": "xscl"}))
    result = run("match", "--timestamp", "//cap:sent", "later.xml", "one.xml", subscriptions="j.jsonl")
    assert json.loads(result.stdout)["documents"] == ["one.xml", "later.xml"]


def test_explain():
    results = [run("explain", "--subscription-id", "1", f"two.xml#{number}") for number in (0, 1)]
    assert [json.loads(each.stdout)["matched"] for each in results] == [False, True]


def test_an_unknown_profile():
    result = run("run", "--source", "two.xml", profile="cup")
    assert result.exit_code != codes.FOUND
    assert "there is no profile 'cup'" in result.stderr


@pytest.mark.parametrize(
    ("options", "shared", "is_found"),
    [((), {}, True), (("-n", "atom=urn:own"), {}, False), ((), {"atom": "urn:own"}, False)],
)
def test_filters_find_old_atom_unless_the_prefix_is_rebound(options, shared, is_found):
    made = {"id": "made", "query": "<atom:entry>{//atom:id}</atom:entry>", "language": "xquery"}
    subscriptions = [{"id": "entries", "query": "//atom:entry"}, made]
    Path("q.json").write_text(json.dumps({"namespaces": shared, "subscriptions": subscriptions}))
    Path("old.atom").write_text("<feed xmlns='http://purl.org/atom/ns#'><entry><id>1</id></entry></feed>")
    result = run("match", *options, "old.atom", subscriptions="q.json", profile="atom")
    assert ('"entries"' in result.stdout) == is_found
    assert "made" not in result.stderr
