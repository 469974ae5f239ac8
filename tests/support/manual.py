"""Reads the pages of docs/, for the tests that run their examples."""

import ast
import re
from pathlib import Path

DOCS = Path(__file__).parents[2] / "docs"

_BLOCK = r"^```(\w+)\n(.*?)^```$"
_BLOCK_OR_HEADING = re.compile(rf"{_BLOCK}|^(?P<level>#+) (?P<title>[^\n]+)", re.DOTALL | re.MULTILINE)


def read(page: str, *headings: str) -> str:
    """The sections with these headings of a page such as "guides/service.md"; without headings, the whole page."""
    text = (DOCS / page).read_text(encoding="utf-8")
    return "".join(section(text, heading) for heading in headings) if headings else text


def section(text: str, heading: str) -> str:
    """The section with a heading of any level, with its subsections. The page's title gives only the introduction.

    Raises `LookupError` unless exactly one section has the heading.
    """
    headings = [found for found in _BLOCK_OR_HEADING.finditer(text) if found["level"]]
    places = [place for place, found in enumerate(headings) if found["title"] == heading]
    if len(places) != 1:
        raise LookupError(f"{len(places)} sections are called {heading!r}: {[found['title'] for found in headings]}")
    first, *later = headings[places[0] :]
    level = max(len(first["level"]), 2)
    return text[first.start() : next((found.start() for found in later if len(found["level"]) <= level), None)]


def blocks(text: str) -> list[tuple[str, str]]:
    """The language and the content of each fenced block."""
    return re.findall(_BLOCK, text, re.DOTALL | re.MULTILINE)


def code(text: str, language: str) -> list[str]:
    """The contents of the fenced blocks of one language."""
    return [content for found, content in blocks(text) if found == language]


def signatures(text: str) -> list[tuple[str, ast.stmt]]:
    """The names of a reference page: a function or class with its definition, and a property with its annotation."""
    found = []
    for signature in code(text, "py"):
        name, rest = re.fullmatch(r"(?:async )?([\w.]+)(.*)", signature.strip(), re.DOTALL).groups()
        source = f"def function{rest}: ..." if rest.startswith("(") else f"attribute{rest}"
        found.append((name, ast.parse(source).body[0]))
    return found
