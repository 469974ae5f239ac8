"""`--limit repair=true` in the commands that read documents."""

import pytest
from click.testing import CliRunner

from sardonyx.cli import main

COMMANDS = [
    "match -s filter.csv --json",
    "match -s filter.csv --json --nodes",
    "match -s filter.csv --json --profile cap",
    "match -s join.jsonl --json --timestamp 1800000000",
    "fields",
    "explain -s filter.csv --subscription-id cash",
]


@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_gives_the_output_for_the_correct_file_and_counts_the_repair(command, tmp_path, monkeypatch):
    def run(text, *options):
        (tmp_path / "dump.xml").write_text(f"<all><v><n>{text}</n></v><v><n>Cash</n></v></all>")
        name = "dump.xml#0" if command.startswith("explain") else "dump.xml"
        return CliRunner().invoke(main, [*command.split(), name, "--record", "v", *options])

    monkeypatch.chdir(tmp_path)
    (tmp_path / "filter.csv").write_text("id,query\ncash,/v[n = 'Cash']")
    (tmp_path / "join.jsonl").write_text(
        '{"id": "j", "language": "xscl", "query": "/v[n->a] JOIN{a = b, 1 h} /v[n->b]"}'
    )
    repaired = run("&#4;Cash", "--limit", "repair=true")
    assert (repaired.exit_code, repaired.stdout) == (0, run("Cash").stdout), repaired.output
    assert [line for line in repaired.stderr.splitlines() if "repaired" in line] == [
        "warning: 1 malformed document was repaired, 'dump.xml#0': control_character in 1"
    ]
    assert run("&#4;Cash").output.count("limits.repair") == 1
