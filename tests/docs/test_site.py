"""The documentation as a whole: links hold, the navigation is complete, and the site builds without a warning."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import lxml.html
import pytest

ROOT = Path(__file__).parents[2]
PATTERNS = ("*.md", "docs/**/*.md", "upgrading/*.md", "benchmarks/*.md", "examples/**/*.md")
PAGES = [page for pattern in PATTERNS for page in ROOT.glob(pattern)]


def without_code(text: str) -> str:
    """A page without its examples, in which brackets mean something else."""
    return re.sub(r"^```.*?^```$|`[^`\n]+`", "", text, flags=re.DOTALL | re.MULTILINE)


@cache
def anchors(page: Path) -> frozenset[str]:
    """A page's explicit anchors, and those of its headings as far as GitHub and the site agree on them."""
    text = re.sub(r"^```.*?^```$", "", page.read_text(encoding="utf-8"), flags=re.DOTALL | re.MULTILINE)
    found = set(re.findall(r'<span id="([\w-]+)">', text))
    for heading in re.findall(r"^#+ (.+)$", text, re.MULTILINE):
        words = re.sub(r"[^\w\s-]", "", re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", heading)).strip().lower()
        on_github, on_the_site = words.replace(" ", "-"), re.sub(r"[-\s]+", "-", words)
        if on_github == on_the_site:
            found.add(on_github)
    return frozenset(found)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_lead_somewhere(page: Path) -> None:
    text = page.read_text(encoding="utf-8")
    for target in re.findall(r'\]\(([^)\s]+)\)|<img src="([^"]+)"', without_code(text)):
        target = "".join(target)
        if re.match(r"\w+:", target):
            continue
        path, _, anchor = target.partition("#")
        there = (page.parent / path).resolve() if path else page
        assert there.exists(), target
        assert not anchor or anchor in anchors(there), target


def test_the_pages_that_the_source_names_exist() -> None:
    """Messages, help, docstrings and comments name a page as docs/PAGE.md, or a section as docs/PAGE.md#ANCHOR."""
    patterns = ("python/**/*.py", "python/**/*.pyi", "python/**/*.html", "rust/*/src/**/*.rs", "benchmarks/**/*.py")
    named = [
        (file, page, anchor)
        for pattern in (*patterns, "examples/**/*.py", "examples/**/*.yaml", "rust/**/ARCHITECTURE.md")
        for file in ROOT.glob(pattern)
        for page, anchor in re.findall(r"\b(docs/[\w/-]+\.md)(?:#([\w-]+))?", file.read_text(encoding="utf-8"))
    ]
    assert len(named) > 40
    for file, page, anchor in named:
        assert (ROOT / page).exists(), f"{file} names {page}"
        assert not anchor or anchor in anchors(ROOT / page), f"{file} names {page}#{anchor}"


def test_the_upgrade_page_names_the_notes_of_each_older_release() -> None:
    text = (ROOT / "docs" / "upgrading.md").read_text(encoding="utf-8")
    assert set(re.findall(r"`upgrading/([^`]+)`", text)) == {page.name for page in ROOT.glob("upgrading/*.md")}


def test_the_files_and_decisions_that_the_site_names_exist() -> None:
    """The built site has only the pages of docs/, so it names any other file by its path, and does not link to it."""
    text = "".join(page.read_text(encoding="utf-8") for page in ROOT.glob("docs/**/*.md"))
    named = set(re.findall(r"`(DECISIONS\.md|(?:benchmarks|upgrading|examples|rust)/[\w./-]+\.md)`", text))
    assert {"DECISIONS.md", "benchmarks/README.md"} <= named
    assert [name for name in named if not (ROOT / name).exists()] == []
    cited = set(re.findall(r"\bdecision (\d{4})", text))
    assert cited
    assert cited <= set(re.findall(r"^## (\d{4}):", (ROOT / "DECISIONS.md").read_text("utf-8"), re.MULTILINE))


def entries(nav: Any) -> Iterator[tuple[str, str]]:
    """The title and the path of each page in a part of the navigation."""
    for entry in nav:
        for title, inner in entry.items():
            yield from [(title, inner)] if isinstance(inner, str) else entries(inner)


def navigation() -> list[tuple[str, str]]:
    return list(entries(tomllib.loads((ROOT / "zensical.toml").read_text(encoding="utf-8"))["project"]["nav"]))


def test_the_navigation_has_every_page_once() -> None:
    there = [str(page.relative_to(ROOT / "docs")) for page in ROOT.glob("docs/**/*.md")]
    assert sorted(path for _, path in navigation()) == sorted(there)


def test_the_navigation_calls_each_page_by_its_heading() -> None:
    for title, path in navigation():
        text = (ROOT / "docs" / path).read_text(encoding="utf-8")
        assert re.findall(r"^# (.+)$", text, re.MULTILINE)[0] == title, path


def test_no_two_pages_have_the_same_title() -> None:
    titles = [title for title, _ in navigation()]
    assert len(titles) == len(set(titles))


def test_every_page_is_on_the_first_one() -> None:
    index = (ROOT / "docs" / "index.md").read_text(encoding="utf-8")
    there = {str(page.relative_to(ROOT / "docs")) for page in ROOT.glob("docs/**/[a-z]*.md")} - {"index.md"}
    assert {name for name in there if f"({name})" not in index} == set()


def test_the_site_builds_and_asks_no_other_server(tmp_path: Path) -> None:
    """In strict mode a warning ends the build."""
    shutil.copytree(ROOT / "docs", tmp_path / "docs")
    shutil.copy(ROOT / "zensical.toml", tmp_path)
    shutil.copy(ROOT / "README.md", tmp_path)
    command = [str(Path(sys.executable).with_name("zensical")), "build", "--strict"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stdout + done.stderr
    pages = list((tmp_path / "site").rglob("*.html"))
    assert len(pages) > 40
    loads = re.compile(r'<(?:script|link|img)\b[^>]*?\b(?:src|href)="?(https?://[^" >]+)')
    assert [found for page in pages for found in loads.findall(page.read_text(encoding="utf-8"))] == []
    assert_home_page_has_the_readme(tmp_path / "site")


def assert_home_page_has_the_readme(site: Path) -> None:
    """The README's links and images are written for a checkout, and must also lead somewhere on the site."""
    (article,) = lxml.html.fromstring((site / "index.html").read_text(encoding="utf-8")).xpath("//article")
    *included, last = re.findall(r"^#+ (.+)$", without_code((ROOT / "README.md").read_text("utf-8")), re.MULTILINE)
    assert last == "Documentation"
    assert article.xpath("h1/text() | h2/text()") == [*included, "All pages"]
    targets = [urlsplit(target) for target in article.xpath(".//a/@href | .//img/@src")]
    paths = {target.path for target in targets if not target.scheme}
    assert any(path.endswith("images/cost.png") for path in paths)
    assert [path for path in paths if not (site / path).exists()] == []
