"""The commands of the last release's manual and `--help` run unchanged, each in a folder of fitting files."""

import glob
import json
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from sardonyx.cli import codes, main
from sardonyx.workloads import documents
from tests.releases import manual as released
from tests.releases.manual import ORDER, write_inputs

COMMANDS = list(
    dict.fromkeys(
        line.partition(" #")[0].strip()
        for page in released.PAGES
        for line in re.findall(r"^ {4}(?:curl .*\| )?(sardonyx .*)", released.read(page), re.MULTILINE)
    )
)
NEEDS_SERVER = re.compile(r"postgresql://|--service |^sardonyx (route (?!demo)|serve|backup|restore|publish|archive)")
"""These name the reader's servers or wheels: they are parsed here, and other tests run commands of their kind."""
NEEDS_SPARK = re.compile(r"^sardonyx (run|demo)")
LARGE = re.compile(r"workload make")
BEFORE_REDIRECTION = re.compile(r"(?:'[^']*'|(?! [|<>] ).)*")
"""A command without its pipe or redirection. A quoted query may contain the same characters."""


@pytest.fixture(autouse=True)
def inputs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write_inputs()
    Path("pipeline.yaml").write_text("{source: inbox, subscriptions: alerts.yaml, checkpoint: state, trigger: 1}")


def arguments(line: str) -> list[str]:
    words = shlex.split(BEFORE_REDIRECTION.match(line)[0])
    words = [each for word in words for each in (glob.glob(word) if re.match(r"\w+/.*\*", word) else ()) or [word]]
    return words[1:]


def call(line: str) -> click.testing.Result:
    result = CliRunner().invoke(main, arguments(line), input=ORDER, catch_exceptions=False)
    assert result.exit_code == codes.FOUND, result.output
    return result


def test_commands_that_need_servers_or_minutes_are_accepted() -> None:
    lines = [line for line in COMMANDS if any(kind.search(line) for kind in (NEEDS_SERVER, NEEDS_SPARK, LARGE))]
    assert len(lines) > 30
    for line in lines:
        command = main
        words = arguments(line)
        while isinstance(command, click.Group):
            command = command.commands[words.pop(0)]
        with command.make_context(line, words, **main.context_settings) as context:
            assert context.args == []


@pytest.mark.parametrize(
    "line",
    [
        pytest.param(line, marks=[pytest.mark.soak] if LARGE.search(line) else [])
        for line in COMMANDS
        if not NEEDS_SERVER.search(line) and not NEEDS_SPARK.search(line)
    ],
)
def test_command(line: str) -> None:
    if "stock/documents" in line:
        call("sardonyx workload make stock -o stock/ -d 20 -q 1000")
    if store := re.search(r"\w+\.db", line):
        call(f"sardonyx relational register {store[0]} -s rules.csv")
    if "-o orders.parquet" in line:
        Path("orders.parquet").unlink()
    if re.search("january/|february.zip", line):  # the first saves the draft that the second reads
        Path("invoice.yaml").unlink()
    if "february.zip" in line:
        call(next(each for each in COMMANDS if "january/" in each))
    if LARGE.search(line):
        shutil.rmtree("orders")  # a workload needs a new folder, and one page chooses this name
    if "news/" in line:
        Path("news").mkdir()
        for number, document in enumerate(documents("nitf-2-5.dtd", count=200)):
            Path(f"news/{number}.xml").write_bytes(document)
    result = call(line)
    if "jq -r .subscription_id" in line:
        assert json.loads(result.stdout)["subscription_id"] == "bright"


@pytest.mark.soak
@pytest.mark.spark
@pytest.mark.parametrize(
    "line", [line for line in COMMANDS if NEEDS_SPARK.search(line) and not NEEDS_SERVER.search(line)]
)
def test_command_on_spark(line: str) -> None:
    """Streams run until Ctrl-C, which comes after their first batch."""
    endless = "--trigger" in line or "--config" in line
    command = [sys.executable, "-m", *shlex.split(line)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        output = ""
        for printed in process.stdout:
            output += printed
            if endless and printed.startswith("batch 0"):
                process.send_signal(signal.SIGINT)
    assert process.returncode == (codes.INTERRUPTED if endless else codes.FOUND), output
    of_demo = "100 documents" if "--keep" in line else "100,000 subscriptions"
    of_run = "1 document, 2 rows" if "--linked" in line else "1 document, 1 matched"
    assert (of_demo if "demo" in line else of_run) in output
