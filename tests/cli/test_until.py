"""`sardonyx match` reports what is due when its input ends, and counts what is not."""

from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from sardonyx.cli import codes, main
from sardonyx.joins import due
from tests.cli.output import json_lines

QUERIES = {
    "unshipped": "/order[id->a] NOT FOLLOWED BY{a = b, 10 s} /ship[id->b] PUBLISH lost",
    "twice": "/order[id->a] GROUP{a, 1 min} HAVING count() >= 2",
    "next": "/order[id->a] NEXT{a = b, 1 min} /order[id->b]",
    "shipped": "/order[id->a] FOLLOWED BY{a = b, 10 s} /ship[id->b]",
}
# The shipment is named before its order, and the last timestamp is 15.
DOCUMENTS = {"a": ("ship", 1, 3), "b": ("order", 1, 0), "c": ("order", 2, 5), "d": ("order", 2, 15)}


@pytest.fixture(autouse=True)
def place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", "200")
    rows = [f'- {{id: {name}, language: xscl, query: "{query}"}}' for name, query in QUERIES.items()]
    Path("s.yaml").write_text("\n".join([*rows, "- {id: reader, query: /result/order, stream: lost}"]))
    write(0)


def write(start: int) -> None:
    for name, (kind, key, at) in DOCUMENTS.items():
        Path(f"{name}.xml").write_text(f"<{kind} at='{start + at}'><id>{key}</id></{kind}>")


def match(*options: str) -> Result:
    return CliRunner().invoke(main, ["match", "-s", "s.yaml", "--timestamp", "/*/@at", *options, "*.xml"])


def found(result: Result) -> list[tuple[str, str]]:
    lines = json_lines(result.stdout)
    return sorted((line["subscription_id"], "".join(name[0] for name in line.get("documents", ()))) for line in lines)


DUE_AT_THE_END = [("next", "cd"), ("reader", ""), ("shipped", "ba"), ("twice", "d"), ("unshipped", "c")]


@pytest.mark.parametrize("start", [0, 4_000_000_000])
def test_what_is_due_at_the_largest_timestamp_is_reported(start):
    write(start)
    result = match("--json")
    assert (result.exit_code, found(result)) == (codes.FOUND, DUE_AT_THE_END)
    assert "1 deadline still open" in result.stderr


def test_only_absences_and_totals_have_a_kind_and_a_due_time():
    result = match("--json")
    said = {line["subscription_id"]: (line["kind"], line["due"]) for line in json_lines(result.stdout) if "due" in line}
    end = "1970-01-01T00:00:15+00:00"
    assert said == {"unshipped": ("absence", end), "twice": ("total", end)}
    assert sum("kind" in line for line in json_lines(result.stdout)) == 2
    assert "the first due at 1970-01-01T00:00:25+00:00" in result.stderr


def test_until_is_inclusive(monkeypatch):
    monkeypatch.setattr(due, "_FIRED_AT_ONCE", 1)
    assert found(match("--json", "--until", "14")) == [("shipped", "ba")]
    assert found(match("--json", "--until", "1970-01-01T00:00:24.999999Z")) == DUE_AT_THE_END
    result = match("--json", "--until", "25")
    assert found(result) == sorted([*DUE_AT_THE_END, ("reader", ""), ("unshipped", "d")])
    assert not result.stderr


@pytest.mark.parametrize("nodes", [[], ["--nodes"]])
def test_people_read_what_happened(nodes):
    shown = match(*nodes).stdout
    assert "c.xml: nothing followed until 1970-01-01T00:00:15+00:00" in shown
    assert "d.xml: total reached at 1970-01-01T00:00:15+00:00" in shown
    assert "5 notifications" in shown


def test_every_output_shows_the_uncertainty():
    Path("a.xml").write_text("<ship at='-1'><id>1</id></ship>")
    lines = json_lines(match("--json").stdout)
    absence, derived = (line for line in lines if "uncertainty" in line)
    assert (absence["document_id"], absence["uncertainty"]) == ("b.xml", "tie")
    assert (derived["subscription_id"], derived["uncertainty"]) == ("reader", "tie")
    for options in ([], ["--nodes"]):
        shown = match(*options).stdout
        assert "b.xml: nothing followed until 1970-01-01T00:00:10+00:00 (uncertainty: tie)" in shown
        assert f"{derived['document_id']} (uncertainty: tie)" in shown


def test_a_look_back_says_that_nothing_preceded():
    query = "/order[id->a] NOT PRECEDED BY{a = b, 1 min} /order[id->b]"
    Path("s.yaml").write_text(f'- {{id: first, language: xscl, query: "{query}"}}')
    assert found(match("--json")) == [("first", "b"), ("first", "c")]
    assert "c.xml: nothing preceded at 1970-01-01T00:00:05+00:00" in match().stdout


def test_until_without_deadlines_is_warned_of():
    Path("s.yaml").write_text("- {id: all, query: /order}")
    assert "--until has no effect" in match("--until", "25").stderr
    assert match("--until", "soon").exit_code == 2


def test_arrival_times_are_warned_of_where_time_decides_and_the_pipe_is_not_live():
    def piped(*options):
        events = "".join(Path(f"{name}.xml").read_text() for name in DOCUMENTS)
        return CliRunner().invoke(main, ["match", "-s", "s.yaml", "--record", "*", *options, "-"], input=events).stderr

    assert "4 documents had no timestamp, so joins used arrival times" in piped()
    assert "arrival times" not in piped("--timestamp", "/*/@at") + piped("--timestamp", "fileOrder")
    Path("s.yaml").write_text(f'- {{id: shipped, language: xscl, query: "{QUERIES["shipped"]}"}}')
    assert not piped()


def test_a_value_that_where_cannot_read_is_warned_of():
    query = "/order[id->a][sum->s] NOT FOLLOWED BY{a = b WHERE s > 5, 1 s} /ship[id->b]"
    Path("s.yaml").write_text(f'- {{id: q, language: xscl, query: "{query}"}}')
    Path("b.xml").write_text("<order at='0'><id>1</id><sum>1,200</sum></order>")
    assert 'b.xml: "1,200" at /order/sum is not a number' in match().stderr


def test_a_quiet_period_releases_its_results_and_a_count_falls_at_the_end():
    rules = {"quiet": "/order[id->a] QUIET{a, 9 s}", "few": "/order GROUP{10 s} HAVING count() < 2"}
    Path("s.yaml").write_text("\n".join(f'- {{id: {name}, language: xscl, query: "{rules[name]}"}}' for name in rules))
    assert found(match("--json")) == [("few", "b"), ("few", "c"), ("quiet", "b"), ("quiet", "c"), ("quiet", "d")]


@pytest.mark.parametrize(("options", "letters"), [([], 1), (["--time-zone", "America/Chicago"], 0)])
def test_local_times_need_a_time_zone(options, letters):
    query = "/sent[@id->a] NOT FOLLOWED BY{a = b, 1 min} /ack[@id->b]"
    arguments = ["match", "--language", "xscl", "-q", query, "--record", "*", "--timestamp", "/*/@at", "--json"]
    events = "<sent id='1' at='20260504090000'/><ack id='1' at='20260504090001-0500'/>"
    result = CliRunner().invoke(main, [*arguments, *options, "-"], input=events, catch_exceptions=False)
    assert (result.stdout.count('"absence"'), result.stdout.count("Set --time-zone")) == (0, letters)


@pytest.mark.parametrize(
    ("options", "exit_code", "absences"),
    [
        (["--until", "2026-05-04T14:30:00"], 2, 0),
        (["--until", "2026-05-04T14:30:00", "--time-zone", "Europe/Berlin"], 0, 0),
        (["--until", "2026-05-04T14:30:00", "--time-zone", "UTC"], 0, 1),
        (["--until", "2026-05-05"], 0, 1),
    ],
)
def test_a_local_until_needs_a_time_zone_beside_zoned_times(options, exit_code, absences):
    query = "/sent[@id->a] NOT FOLLOWED BY{a = b, 1 h} /ack[@id->b]"
    arguments = ["match", "--language", "xscl", "-q", query, "--timestamp", "/*/@at", "--json", *options, "-"]
    result = CliRunner().invoke(main, arguments, input="<sent id='1' at='2026-05-04T13:00:00Z'/>")
    assert (result.exit_code == 2, result.stdout.count('"absence"')) == (exit_code == 2, absences)
