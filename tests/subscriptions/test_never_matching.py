"""Warnings of filters that can never match, where the setting allows them."""

from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker
from sardonyx.cli import main

pytestmark = pytest.mark.allows_misleading
HOPELESS = "//a[@date > '2017-01-01']"


def test_register_warns() -> None:
    broker = Broker()
    with pytest.warns(UserWarning, match=r"subscription 's' can never match: `>` compares numbers") as told:
        broker.register("s", HOPELESS)
    assert told[0].filename == __file__
    assert list(broker) == ["s"]


def test_register_many_reports(tmp_path: Path) -> None:
    file = tmp_path / "alerts.yaml"
    file.write_text(f'- {{id: good, query: //a}}\n- id: bad\n  query: "{HOPELESS}"\n- {{id: worse, query: "//a[0]"}}\n')
    report = Broker().register_many(file)
    assert report.registered == 3
    assert [warning.split(": ")[:2] for warning in report.warnings] == [
        [f"{file}:2", "subscription 'bad' can never match"],
        [f"{file}:4", "subscription 'worse' can never match"],
    ]
    result = CliRunner().invoke(main, ["check", str(file)])
    assert result.exit_code == 0
    assert "alerts.yaml:2: subscription 'bad' can never match" in result.stderr


def test_constants_decide() -> None:
    """Filters that differ in constants only are judged each for itself; many are counted."""
    queries = [(str(at), f"//a[@date > '{text}']") for at, text in enumerate(["7", "x", "8.5", "", "y"])]
    warnings = Broker().register_many(queries).warnings
    assert [warning.split("'")[1] for warning in warnings] == ["1", "3", "4"]
    many = Broker().register_many((str(at), f"//a[@date > 'x{at}']") for at in range(250)).warnings
    *never, slow = many
    assert (len(never), never[-1]) == (101, "150 more subscriptions can never match")
    assert "tried one by one" in slow


def test_what_is_refused_warns_of_nothing() -> None:
    broker = Broker()
    with pytest.warns(UserWarning, match="never"):
        broker.register("s", HOPELESS)
    report = broker.register_many([("s", "//a[")])
    assert (report.warnings, len(report.refused)) == ((), 1)
