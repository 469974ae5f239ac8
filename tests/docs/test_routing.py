"""What the pages docs/guides/routing*.md say of files, commands and metrics is so."""

import re
from pathlib import Path

import yaml
from click.testing import CliRunner

from sardonyx.cli import main
from sardonyx.routing.kafka import SiteSettings
from tests.support import manual

FIRST_PAGE = manual.read("guides/routing.md")
OPERATIONS = manual.read("guides/routing-operations.md", "Monitor and scale a site")
ALL_PAGES = "".join(page.read_text() for page in manual.DOCS.glob("guides/routing*.md"))


def test_the_file_of_a_site(monkeypatch) -> None:
    monkeypatch.setenv("PARIS_PASSWORD", "secret")
    settings = SiteSettings(**yaml.safe_load(FIRST_PAGE.split("```yaml\n")[1].split("```")[0]))
    assert settings.cluster("paris")["sasl.password"] == "secret"
    assert settings.group in OPERATIONS
    assert settings.link_group() in OPERATIONS


def test_commands_and_their_options_exist() -> None:
    lines = re.findall(r"(?:^ {4,}|`)sardonyx route ([^`#\n]+)", ALL_PAGES, re.MULTILINE)
    assert len(lines) >= 10
    for line in lines:
        name = line.split()[0]
        text = CliRunner().invoke(main, ["route", name, "--help"]).output
        assert f"route {name}" in text, line
        for option in re.findall(r"(?<=\s)--?[a-z][\w-]*", line):
            assert re.search(rf"(?<![\w-]){re.escape(option)}(?![\w-])", text), (line, option)


def test_the_table_of_topics_has_every_topic(monkeypatch) -> None:
    monkeypatch.setenv("PARIS_PASSWORD", "secret")
    settings = SiteSettings(**yaml.safe_load(FIRST_PAGE.split("```yaml\n")[1].split("```")[0]), shards=2)
    kinds = {re.sub(r"^link\..+", "link.SITE", re.sub(r"\d+$", "N", kind)) for kind in settings.topic_kinds()}
    table = manual.read("guides/routing.md", "Topics")
    first_cells = "".join(re.findall(r"^\|[^|]+", table, re.MULTILINE))
    assert set(re.findall("`(.+?)`", first_cells)) == kinds


def test_the_demo() -> None:
    shown = CliRunner().invoke(main, ["route", "demo"])
    assert shown.exit_code == 0, shown.output
    assert re.search(r"greenbelt -> geneva\W+\d\d of 100", shown.output)
    assert re.search(r"geneva\W+sky-report\W.*\W\d+ ", shown.output)


def test_metrics_have_the_names_of_the_page() -> None:
    code = (Path(__file__).parents[2] / "python/sardonyx/routing/kafka/admin/metrics.py").read_text()
    names = re.findall(r"`(sardonyx_\w+)`", ALL_PAGES)
    assert names
    for name in names:
        assert f'"{name.removesuffix("_total")}"' in code
