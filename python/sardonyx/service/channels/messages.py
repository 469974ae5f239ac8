"""Messages for people: one notification, or a digest of several, within a channel's size limit."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from sardonyx.service.channels.text import inert, one_line, plain, shortened

__all__ = ["TEXT_CHARACTERS", "Item", "Layout", "compose"]

TEXT_CHARACTERS = 20_000
"""The most of one notification's text that any message shows."""
_TITLE_CHARACTERS = 150
"""Encoded as a mail subject, this stays within a header line of 998 bytes."""
_EXCERPTS = (TEXT_CHARACTERS, 1000, 200, 0)
"""Characters of each text in a digest, tried in turn."""


@dataclass(frozen=True, slots=True)
class Item:
    """What a message says of one notification. All of it is untrusted."""

    title: str
    text: str = ""
    link: str = ""
    subscription_id: str = ""
    document_id: str = ""


@dataclass(frozen=True, slots=True)
class Layout:
    """What a channel can show."""

    size: int
    """Bytes of title and body together."""
    title_size: int
    """Bytes of the title; 0 if it goes into the body."""
    is_plain: bool = False
    """Whether text is certain to be shown literally."""
    escape: Callable[[str], str] = str
    """What Apprise will do to the text, as far as it counts against the size."""


def compose(items: Sequence[Item], layout: Layout, footer: str = "") -> tuple[str, str, int]:
    """Title and body of a message, and how many of the items, from the first on, it covers: at least one.

    Texts are shortened before any item is left for the next message. `footer` is never shortened.

    >>> compose([Item("Storm", "Stay in."), Item("Flood", link="https://example.org/f")], Layout(100, 50))
    ('Storm (and 1 more)', 'Storm\\nStay in.\\n\\nFlood\\nhttps://example.org/f', 2)
    """
    draft = _Draft(layout, footer)
    if len(_merged(items)) > 1:
        for excerpt in _EXCERPTS:
            if draft.fits(message := draft.digest(items, excerpt)):
                return *message, len(items)
    count = 1
    while count < len(items) and (
        len(_merged(items[: count + 1])) == 1 or draft.fits(draft.digest(items[: count + 1], 0))
    ):
        count += 1
    merged = _merged(items[:count])
    return *(draft.digest(items[:count], 0) if len(merged) > 1 else draft.single(*merged[0])), count


def _merged(items: Sequence[Item]) -> list[tuple[Item, list[str]]]:
    """Each item with its subscriptions: a document that several of them match is shown once."""
    found: dict[tuple[str, ...], tuple[Item, list[str]]] = {}
    for item in items:
        found.setdefault((item.document_id, item.title, item.text, item.link), (item, []))[1].append(
            item.subscription_id
        )
    return list(found.values())


def _cut(text: str, characters: int) -> str:
    return text if len(text) <= characters else f"{text[: characters - 1].rstrip()}…"


def _join(separator: str, *parts: str) -> str:
    return separator.join(part for part in parts if part)


def _source(subscription_ids: Sequence[str]) -> str:
    names = ", ".join(dict.fromkeys(filter(None, subscription_ids)))
    return names and f"Subscription: {_cut(one_line(names), _TITLE_CHARACTERS)}"


class _Draft:
    def __init__(self, layout: Layout, footer: str) -> None:
        self._layout = layout
        self._footer = footer
        self._safe: Callable[[str], str] = str if layout.is_plain else inert

    def fits(self, message: tuple[str, str]) -> bool:
        return len(self._layout.escape("\n".join(message)).encode()) <= self._layout.size

    def digest(self, items: Sequence[Item], excerpt: int) -> tuple[str, str]:
        merged = _merged(items)
        blocks = (
            _join(
                "\n",
                _cut(one_line(item.title), _TITLE_CHARACTERS),
                _cut(plain(item.text), excerpt) if excerpt else "",
                item.link,
                _source(names) if excerpt else "",
            )
            for item, names in merged
        )
        title = self._title(merged[0][0].title, f" (and {len(merged) - 1} more)") if self._layout.title_size else ""
        return title, _join("\n\n", self._safe("\n\n".join(blocks)), self._footer)

    def single(self, item: Item, subscription_ids: Sequence[str]) -> tuple[str, str]:
        heading = _cut(one_line(item.title), _TITLE_CHARACTERS)
        title = self._title(heading) if self._layout.title_size else ""
        if title == self._safe(heading):
            heading = ""

        def message(*parts: str) -> tuple[str, str]:
            return title, _join("\n\n", self._safe(_join("\n\n", *parts)), self._footer) or title

        # By importance: title, link, text, subscription.
        heading = shortened(heading, lambda start: self.fits(message(start)))
        link = item.link if self.fits(message(heading, item.link)) else ""
        text = _cut(plain(item.text), TEXT_CHARACTERS)
        if self.fits(whole := message(heading, text, link, _source(subscription_ids))):
            return whole
        return message(heading, shortened(text, lambda start: self.fits(message(heading, start, link))), link)

    def _title(self, text: str, suffix: str = "") -> str:
        room = min(self._layout.title_size, self._layout.size // 2) - len(suffix)
        text = _cut(one_line(text), _TITLE_CHARACTERS)
        return self._safe(shortened(text, lambda start: len(self._safe(start).encode()) <= room)) + suffix
