"""The parts of a query as a short list: what says nothing new is left out."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sardonyx import _core
from sardonyx.explanation import Part, is_about_stream

__all__ = ["essential"]


def essential(parts: Sequence[Part]) -> list[Part]:
    """The parts without those that only say that all of their parts hold, or that one of them does not.

    >>> from sardonyx import Broker, Subscription
    >>> explanation = Broker().explain(Subscription("draft", "//a[b = 1 and c = 1]"), "<a><b>1</b><c>2</c></a>")
    >>> [(part.depth, part.text, part.held) for part in essential(explanation.parts)]
    [(0, '//a', True), (1, 'b = 1', True), (1, 'c = 1', False)]
    """
    found: list[Part] = []
    above: list[tuple[int, bool]] = []
    for number, part in enumerate(parts):
        while above and above[-1][0] >= part.depth:
            above.pop()
        outline = _core.clause_outline(part.text)
        is_shown = not _is_redundant(part, outline, _inside(parts, number))
        if is_shown:
            depth = sum(shown for _, shown in above)
            found.append(replace(part, text=outline["text"], depth=depth))
        above.append((part.depth, is_shown))
    return found


def _inside(parts: Sequence[Part], number: int) -> list[Part]:
    inner: list[Part] = []
    for part in parts[number + 1 :]:
        if part.depth <= parts[number].depth:
            break
        inner.append(part)
    return inner


def _is_redundant(part: Part, outline: _core.ClauseOutline, inner: Sequence[Part]) -> bool:
    if part.held is None:
        return False
    if is_about_stream(part):
        return part.held
    is_whole = outline["is_predicate"] or part.depth == 0
    if not inner or not is_whole or not outline["is_conjunctive"]:
        return False
    return part.held == all(each.held for each in inner)
