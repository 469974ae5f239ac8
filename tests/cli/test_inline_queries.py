"""`sardonyx match -q` needs no file of subscriptions."""

import json

import pytest
from click.testing import CliRunner

from sardonyx.cli import main


@pytest.fixture
def match(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "order.xml").write_text("<order xmlns='urn:shop' total='250'><item>Tea</item></order>")
    (tmp_path / "rules.txt").write_text("//item\n")
    return lambda *arguments: CliRunner().invoke(main, ["match", "--json", *arguments, "order.xml"])


def lines(result):
    return [json.loads(line) for line in result.stdout.splitlines()]


def test_queries_are_their_own_ids_beside_those_of_files(match):
    queries = ["-q", "/order[@total > 100]", "-q", "/none", "--query", "/order[@total > 100]"]
    result = match(*queries, "-s", "rules.txt", "-n", "=urn:shop")
    assert (result.exit_code, [each["subscription_id"] for each in lines(result)]) == (0, ["/order[@total > 100]", "1"])


def test_a_transformation_needs_its_language(match):
    arguments = ["-q", "<tea>{string(//item)}</tea>", "--ignore-namespaces"]
    assert [each["result"] for each in lines(match(*arguments, "--language", "xquery"))] == ["<tea>Tea</tea>"]
    refused = match(*arguments)
    assert refused.exit_code == 3 and "needs the language `xquery`" in lines(refused)[0]["error"]["message"]
    assert match("-s", "rules.txt", "--language", "xquery").exit_code == 2


def test_a_query_that_finds_nothing_gets_one_hint(match, caplog):
    result = match("-q", "item", "--ignore-namespaces")
    assert (result.exit_code, result.stderr.count("with --record item"), caplog.messages) == (1, 1, [])


def test_a_refused_query_is_not_taken_for_swapped_with_its_id(match):
    assert "swapped" not in match("-q", "/order[").output
