"""What docs/guides/routing.md says of files, commands and metrics is so."""

import re
from pathlib import Path

import yaml
from click.testing import CliRunner

from sardonyx.cli import main
from sardonyx.routing.kafka import SiteSettings

PAGE = (Path(__file__).parents[2] / "docs" / "guides" / "routing.md").read_text()


def test_the_file_of_a_site(monkeypatch) -> None:
    monkeypatch.setenv("PARIS_PASSWORD", "secret")
    settings = SiteSettings(**yaml.safe_load(PAGE.split("```yaml\n")[1].split("```")[0]))
    assert settings.cluster("paris")["sasl.password"] == "secret"
    assert settings.group in PAGE
    assert settings.link_group() in PAGE


def test_commands_and_their_options_exist() -> None:
    lines = re.findall(r"(?:^ {4}|`)sardonyx route ([^`#\n]+)", PAGE, re.MULTILINE)
    assert len(lines) >= 10
    for line in lines:
        name = line.split()[0]
        text = CliRunner().invoke(main, ["route", name, "--help"]).output
        assert f"route {name}" in text, line
        for option in re.findall(r"(?<=\s)--?[a-z][\w-]*", line):
            assert re.search(rf"(?<![\w-]){re.escape(option)}(?![\w-])", text), (line, option)


def test_the_demo() -> None:
    shown = CliRunner().invoke(main, ["route", "demo"])
    assert shown.exit_code == 0, shown.output
    assert re.search(r"greenbelt -> geneva\W+\d\d of 100", shown.output)
    assert re.search(r"geneva\W+sky-report\W.*\W\d+ ", shown.output)


def test_metrics_have_the_names_of_the_page() -> None:
    code = (Path(__file__).parents[2] / "python/sardonyx/routing/kafka/metrics.py").read_text()
    for name in re.findall(r"`(sardonyx_\w+)`", PAGE):
        assert f'"{name.removesuffix("_total")}"' in code
