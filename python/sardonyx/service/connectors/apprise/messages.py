"""Messages for people: one notification, or a digest of several, within a channel's size limit."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from sardonyx.service.delivery.text import cut, excerpt, inert, one_line, plain, shortened

__all__ = ["TEXT_CHARACTERS", "Item", "Layout", "compose"]

TEXT_CHARACTERS = 20_000
"""The most of one notification's text that any message shows."""
_TITLE_CHARACTERS = 150
_LEAST_TITLE_CHARACTERS = 40
"""A link is left out if it would leave less of the title."""
_SHORTENED = "(shortened)"
"""The line that ends a message from which anything is left out."""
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
    essential: frozenset[str] = frozenset()
    """Lines of the text that are shortened last, such as what to do."""


@dataclass(frozen=True, slots=True)
class Layout:
    """What a channel can show."""

    size: int
    """The size of title and body together; by default in bytes."""
    title_size: int
    """The size of the title; 0 if it goes into the body."""
    is_plain: bool = False
    """Whether text is certain to be shown literally."""
    accepts: Callable[[str, str], bool] | None = None
    """Whether a title and body are within `size` as they will be sent, if that differs from their bytes."""
    title_length: Callable[[str], int] = field(default=lambda title: len(title.encode()))
    """The size of a title as it will be sent."""

    def fits(self, title: str, body: str) -> bool:
        """Whether the channel shows all of a message."""
        return self.accepts(title, body) if self.accepts else len(f"{title}\n{body}".encode()) <= self.size


def compose(items: Sequence[Item], layout: Layout, footer: str = "") -> tuple[str, str, int]:
    """Title and body of a message, and how many of the items, from the first on, it covers: at least one.

    Texts are shortened before any item is left for the next message. `footer` is never shortened. If the footer
    leaves no room for a word of the first item, the message does not fit, and the channel refuses to send it.

    >>> compose([Item("Storm", "Stay in."), Item("Flood", link="https://example.org/f")], Layout(100, 50))
    ('Storm (and 1 more)', 'Storm\\nStay in.\\n\\nFlood\\nhttps://example.org/f', 2)
    """
    draft = _Draft(layout, footer)
    if len(_merged(items)) > 1:
        for characters in _EXCERPTS:
            if draft.fits(message := draft.digest(items, characters)):
                return *message, len(items)
    count, too_many = 1, len(items) + 1
    while too_many - count > 1:
        middle = (count + too_many) // 2
        if len(_merged(items[:middle])) == 1 or draft.fits(draft.digest(items[:middle], 0)):
            count = middle
        else:
            too_many = middle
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


def _join(separator: str, *parts: str) -> str:
    return separator.join(part for part in parts if part)


def _source(subscription_ids: Sequence[str]) -> str:
    names = ", ".join(dict.fromkeys(filter(None, subscription_ids)))
    return names and f"Subscription: {cut(one_line(names), _TITLE_CHARACTERS)}"


def _is_cut(item: Item, characters: int) -> bool:
    return len(one_line(item.title)) > _TITLE_CHARACTERS or len(plain(item.text)) > characters


class _Draft:
    def __init__(self, layout: Layout, footer: str) -> None:
        self._layout = layout
        self._footer = footer
        self._safe: Callable[[str], str] = str if layout.is_plain else inert

    def fits(self, message: tuple[str, str]) -> bool:
        return self._layout.fits(*message)

    def digest(self, items: Sequence[Item], characters: int) -> tuple[str, str]:
        merged = _merged(items)
        blocks = (
            _join(
                "\n",
                cut(one_line(item.title), _TITLE_CHARACTERS),
                excerpt(plain(item.text), characters, item.essential) if characters else "",
                item.link,
                _source(names) if characters else "",
            )
            for item, names in merged
        )
        title = self._title(merged[0][0].title, f" (and {len(merged) - 1} more)") if self._layout.title_size else ""
        note = _SHORTENED if any(_is_cut(item, characters) for item, _ in merged) else ""
        return title, _join("\n\n", self._safe("\n\n".join(blocks)), note, self._footer)

    def single(self, item: Item, subscription_ids: Sequence[str]) -> tuple[str, str]:
        heading = cut(one_line(item.title), _TITLE_CHARACTERS)
        title = self._title(heading) if self._layout.title_size else ""
        if title == self._safe(heading):
            heading = ""

        def message(*parts: str) -> tuple[str, str]:
            return title, _join("\n\n", self._safe(_join("\n\n", *parts)), self._footer) or title

        text = excerpt(plain(item.text), TEXT_CHARACTERS, item.essential)
        note = _SHORTENED if _is_cut(item, TEXT_CHARACTERS) else ""
        for source in (_source(subscription_ids), ""):
            if self.fits(whole := message(heading, text, item.link, source, note)):
                return whole
        # By importance: the start of the title, the link, the rest of the title, essential lines, the other text.
        least = "" if title else cut(heading, _LEAST_TITLE_CHARACTERS)
        link = item.link if self.fits(message(least, item.link, _SHORTENED)) else ""
        heading = shortened(heading, lambda start: self.fits(message(start, link, _SHORTENED)))
        if not (title or heading):
            return whole
        text = excerpt(text, self._layout.size, item.essential)
        text = shortened(text, lambda start: self.fits(message(heading, start, link, _SHORTENED)), item.essential)
        return message(heading, text, link, _SHORTENED)

    def _title(self, text: str, suffix: str = "") -> str:
        room = min(self._layout.title_size, self._layout.size // 2) - len(suffix)
        text = cut(one_line(text), _TITLE_CHARACTERS)
        return self._safe(shortened(text, lambda start: self._layout.title_length(self._safe(start)) <= room)) + suffix
