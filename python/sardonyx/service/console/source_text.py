"""The source text of a document as runs of one colour, with marks where a query found something."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from sardonyx._core import is_json

__all__ = ["Line", "Mark", "Run", "attachment", "lines"]

_SHOWN = 300_000
"""Characters of a document that are shown."""
_DENSE = 300
"""Characters of a line beyond which a break is shown before each element."""

# What does not end goes on to the end of the text: looking for its end again and again would take minutes.
_TOKEN = re.compile(
    r"""(?P<note><!--.*?(?:-->|\Z)|<\?.*?(?:\?>|\Z)|<!DOCTYPE[^>\[]*(?:\[.*?(?:\]\s*>|\Z)|>|\Z))
    | (?P<text><!\[CDATA\[.*?(?:\]\]>|\Z)|[^<]+)
    | (?P<tag></?[^\s<>"'/=]+)
    | (?P<other><)""",
    re.DOTALL | re.VERBOSE,
)
_INSIDE = re.compile(
    r"""(?P<end>/?>) | (?P<name>[^\s<>"'/=]+) | (?P<value>"[^"]*"|'[^']*') | (?P<text>[\s=]+|.)""",
    re.DOTALL | re.VERBOSE,
)
_JSON_TOKEN = re.compile(
    r"""(?P<name>"(?:[^"\\\n]|\\.)*+"(?=\s*+:)) | (?P<value>"(?:[^"\\\n]|\\.)*+"? | [^\s"{}\[\],:]+)
    | (?P<tag>[{}\[\],]) | (?P<text>[\s:]+)""",
    re.VERBOSE,
)


@dataclass(frozen=True, slots=True)
class Mark:
    """A part of the text that a query found."""

    start: int
    """Where it starts, in characters."""
    end: int
    """Where it ends."""
    kind: str
    """`selected` by the query, or a value that `held` or `failed` a condition."""


@dataclass(frozen=True, slots=True)
class Run:
    """Text of one colour."""

    text: str
    """The text."""
    kind: str
    """What it is: `tag`, `name`, `value`, `text` or `note`."""
    mark: str
    """The kind of the innermost mark around it, or nothing."""
    is_last: bool
    """Whether the mark ends here."""
    start: int
    """Where it stands in the document, in characters."""


@dataclass(frozen=True, slots=True)
class Line:
    """A line of the text."""

    number: int | None
    """Its number in the document; None if it is a break that only the page makes."""
    depth: int
    """How many elements it lies in, for a break that only the page makes."""
    runs: tuple[Run, ...]
    """What stands on it."""


def attachment(name: str, payload: bytes) -> str:
    """The `Content-Disposition` of a download, with the file extension of its format."""
    return f'attachment; filename="{name}.{"json" if is_json(payload) else "xml"}"'


def lines(text: str, marks: Iterable[Mark] = (), *, is_dense: bool = False) -> tuple[list[Line], int]:
    """The lines of a document with its marks, and how many characters are left out at the end.

    A document that `is_dense`, or whose lines are long, gets a break before each element, which is not in its text.

    >>> found, left_out = lines("<a>\\n <b>5</b></a>", [Mark(5, 13, "held")])
    >>> [(run.text, run.kind, run.mark) for run in found[1].runs][1:4]
    [('<b', 'tag', 'held'), ('>', 'tag', 'held'), ('5', 'text', 'held')]
    """
    shown = text[:_SHOWN]
    is_dense = is_dense or any(len(line) > _DENSE for line in shown.split("\n"))
    found: list[Line] = []
    runs: list[Run] = []
    number: int | None = 1
    source_line, indentation = 1, 0
    tokens, breaks = (_json_tokens, _json_breaks) if is_json(shown) else (_xml_tokens, _xml_breaks)
    for run, depth in breaks(_runs(shown, tokens(shown), marks)):
        if is_dense and runs and depth is not None:
            found.append(Line(number, indentation, tuple(runs)))
            runs, number, indentation = [], None, max(depth, 0)
        first, *others = run.text.split("\n")
        runs.append(replace(run, text=first, is_last=run.is_last and not others))
        for place, other in enumerate(others, 1):
            found.append(Line(number, indentation, tuple(runs)))
            source_line += 1
            number, indentation = source_line, 0
            runs = [replace(run, text=other, is_last=run.is_last and place == len(others))]
    found.append(Line(number, indentation, tuple(runs)))
    return found, len(text) - len(shown)


def _xml_breaks(runs: Iterable[Run]) -> Iterator[tuple[Run, int | None]]:
    """Each run, with its indentation if a line may begin with it."""
    depth, before, has_content = 0, "", True
    for run in runs:
        is_end = run.kind == "tag" and run.text.startswith("</")
        is_start = run.kind == "tag" and run.text.startswith("<") and not is_end
        depth -= is_end
        may_break = before.endswith(">") and run.text.startswith("<") and not (is_end and not has_content)
        yield run, depth if may_break else None
        if is_start or is_end:
            has_content = is_end
        depth += is_start
        depth -= run.kind == "tag" and run.text == "/>"
        has_content = has_content or run.text == "/>"
        before = run.text


def _json_breaks(runs: Iterable[Run]) -> Iterator[tuple[Run, int | None]]:
    """The same for JSON, where each key may begin a line."""
    depth, before = 0, ""
    for run in runs:
        yield run, depth if run.kind == "name" and "\n" not in before else None
        depth += (run.text == "{") - (run.text == "}")
        before = run.text


def _runs(text: str, tokens: Iterable[tuple[str, int, int]], marks: Iterable[Mark]) -> Iterator[Run]:
    """The tokens of a text, each with the innermost mark around it.

    Marks lie in each other or apart, as the nodes of a tree do, and begin and end where tokens do.
    """
    ahead = sorted(marks, key=lambda mark: (-mark.start, mark.end, mark.kind != "selected"))
    around: list[Mark] = []
    for kind, start, end in tokens:
        while around and around[-1].end <= start:
            around.pop()
        while ahead and ahead[-1].start < end:
            around.append(ahead.pop())
        mark = around[-1] if around else None
        yield Run(text[start:end], kind, mark.kind if mark else "", mark is not None and mark.end <= end, start)


def _json_tokens(text: str) -> Iterator[tuple[str, int, int]]:
    return ((token.lastgroup or "text", *token.span()) for token in _JSON_TOKEN.finditer(text))


def _xml_tokens(text: str) -> Iterator[tuple[str, int, int]]:
    """Kind, start and end of each token, in order and without gaps."""
    at = 0
    while at < len(text):
        token = _TOKEN.match(text, at)
        if token is None:
            yield "text", at, len(text)
            return
        kind = token.lastgroup or "text"
        yield ("text" if kind == "other" else kind), at, token.end()
        at = token.end()
        while kind == "tag" and (inside := _INSIDE.match(text, at)) is not None:
            name = inside.lastgroup or "text"
            yield ("tag" if name == "end" else name), at, inside.end()
            at = inside.end()
            if name == "end":
                break
