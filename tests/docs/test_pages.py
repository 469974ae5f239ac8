"""The examples of README and of the pages that need neither Spark nor a server do what the pages say."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.docs.examples import run
from tests.support import manual

ELSEWHERE = {
    **{
        (f"reference/{page.name}",): "made from docstrings, which run as doctests"
        for page in manual.DOCS.glob("reference/api*.md")
    },
    ("guides/relational.md", "Follow notifications"): "tests/relational/test_page.py",
    ("guides/routing.md", "Publish and subscribe at a site"): "tests/routing/kafka/test_sites.py",
    ("guides/delivery.md", "Receive notifications by webhook"): "tests/service/test_page.py",
    ("guides/service.md", "Generate a client"): "tests/service/api/clients/test_generated.py",
    ("guides/connectors.md",): "tests/service/connectors/test_example.py",
    ("guides/public-alerts.md",): "tests/console/test_forms.py",
}
"""Pages and sections whose examples other tests run. tests/spark/test_pages.py runs the pages that use Spark."""


def text_of(page: str) -> str:
    """A page without the sections that run elsewhere."""
    text = manual.read(page)
    for place in ELSEWHERE:
        if place[0] == page:
            text = text.replace(manual.read(*place), "")
    return "" if "\nfrom pyspark.sql import" in text else text


def pages() -> list[str]:
    """All pages with examples that run here."""
    names = ["../README.md", *sorted(str(page.relative_to(manual.DOCS)) for page in manual.DOCS.rglob("*.md"))]
    return [name for name in names if re.search(r"^```(python|pycon|console)", text_of(name), re.MULTILINE)]


@pytest.mark.parametrize("page", pages())
def test_examples(page: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert run(text_of(page)) > 0


def test_there_are_pages() -> None:
    names = ("cookbook", "feeds", "why-not", "joins", "time", "relational", "routing", "routing-traffic")
    names += ("application", "lxml", "testing")
    assert {f"guides/{name}.md" for name in names} <= set(pages())


def test_a_section_ends_at_the_next_heading_of_its_level() -> None:
    parts = {"Title": "# Title\nintro\n", "A": "## A\n```sh\n# B\n```\n### Inner\na\n", "B": "## B\n### Inner\nb\n"}
    page = "".join(parts.values())
    assert {heading: manual.section(page, heading) for heading in parts} == parts
    for heading in ("Inner", "Missing"):
        with pytest.raises(LookupError):
            manual.section(page, heading)


@pytest.mark.parametrize("name", ["write", "orders.parquet", "/json"])
def test_an_example_runs_whatever_its_introduction_ends_in(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert run(f"It calls `{name}`:\n\n```python\nprint(1)  # 1\n```\n") == 1
    assert run(f"It calls `{name}`:\n\n```console\n$ sardonyx --version\nsardonyx...\n```\n") == 1


@pytest.mark.parametrize(
    ("example", "first_words"),
    [
        ("```python\nfrom sardonyx import Broker\nBroker().publish('<a>')\n```\n", "documents that could not be read"),
        (
            "```python\nfrom sardonyx import Broker\nBroker().register('q', '/a[false()]')\n```\n",
            "subscription 'q' can never match",
        ),
        (
            "Save `a.xml`:\n\n```xml\n<a/>\n```\n```console\n$ sardonyx match -q /a --timestamp @t a.xml\n...\n```\n",
            "--timestamp has no effect, because",
        ),
    ],
)
def test_an_example_fails_on_a_warning_that_its_page_does_not_show(example, first_words, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(AssertionError, match="does not show these warnings"):
        run(example)
    assert run(f"{example}\nIt warns: {first_words}") > 0
