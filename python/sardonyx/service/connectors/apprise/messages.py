"""Messages for people: one notification, or a digest of several, within a channel's size limit."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from sardonyx.service.connectors.apprise.mail import Item, page
from sardonyx.service.delivery.passages import MOST_SEARCHES
from sardonyx.service.delivery.text import cut, excerpt, inert, one_line, plain, shortened

__all__ = ["TEXT_CHARACTERS", "TITLE_CHARACTERS", "Item", "Layout", "Message", "compose", "compose_digest"]

TEXT_CHARACTERS = 20_000
"""The most of one notification's text that any message shows."""
TITLE_CHARACTERS = 150
_LEAST_TITLE_CHARACTERS = 40
"""A link is left out if it would leave less of the title."""
_SHORTENED = "(shortened)"
"""The line that ends a message from which anything is left out."""
_EXCERPTS = (TEXT_CHARACTERS, 1000, 200, 0)
"""Characters of each text in a digest, tried in turn."""
_HIT_CHARACTERS = 300
"""The most that a digest shows of a search hit's text, beside its passage."""
_ALERT_LINKS = 10
"""Subscriptions whose pages one mail links to."""
_NAMES_CHARACTERS = 80
"""The most that the names of alerts add to a mail's subject."""
_REPEAT_CHARACTERS = 10
"""What a further notification of a document counts when a digest is gathered, so that their number is bounded."""


class Message(NamedTuple):
    """What is sent."""

    title: str
    body: str
    html: str = ""
    """The same as a whole HTML document, for a mail."""


@dataclass(frozen=True, slots=True)
class Layout:
    """What a channel can show."""

    size: int
    """The size of title and body together; by default in bytes."""
    title_size: int
    """The size of the title; 0 if it goes into the body."""
    is_plain: bool = False
    """Whether text is certain to be shown literally."""
    accepts: Callable[[str, str, str], bool] | None = None
    """Whether title, body and HTML are within `size` as they will be sent, if that differs from their bytes."""
    title_length: Callable[[str], int] = field(default=lambda title: len(title.encode()))
    """The size of a title as it will be sent."""

    has_html: bool = False
    """Whether a message has an HTML part, which counts in `size`."""
    lacks_text_part: bool = False
    """Whether the HTML is sent without the text. It then shows the footer's URL in full."""

    def fits(self, title: str, body: str, html: str = "") -> bool:
        """Whether the channel shows all of a message."""
        return self.accepts(title, body, html) if self.accepts else len(f"{title}\n{body}{html}".encode()) <= self.size


def compose(items: Sequence[Item], layout: Layout, footer: str = "") -> tuple[Message, int]:
    """A message, and how many of the items, from the first on, it covers: at least one.

    Texts are shortened before any item is left for the next message. `footer` is never shortened. If the footer
    leaves no room for a word of the first item, the message does not fit, and the channel refuses to send it.

    >>> message, count = compose([Item("Storm", "Stay in."), Item("Flood", link="https://f.org")], Layout(100, 50))
    >>> message.title, message.body, count
    ('Storm (and 1 more)', 'Storm\\nStay in.\\n\\nFlood\\nhttps://f.org', 2)
    """
    draft = _Draft(layout, footer)
    if message := draft.whole(items):
        return message, len(items)
    count = _most(1, len(items), lambda n: len(_merged(items[:n])) == 1 or draft.fits(draft.digest(items[:n], 0)))
    items = items[:count]
    return draft.digest(items, 0) if len(_merged(items)) > 1 else draft.single(items), count


def compose_digest(
    items: Iterable[Item], total: int, link_after: Callable[[int], str], layout: Layout, footer: str = ""
) -> Message | None:
    """One message for `total` items: as many as fit, and then "And N more" with a link. None if that link does not fit.

    Only about as many items are read as the message can hold. `link_after` gives the link to what follows a number of
    items.

    >>> storms = (Item(f"Storm {number}") for number in range(50_000))
    >>> compose_digest(storms, 50_000, "https://s.org/{}".format, Layout(60, 0)).body
    'Storm 0\\n\\nStorm 1\\n\\nStorm 2\\n\\nAnd 49,997 more: https://s.org/3'
    """
    draft, first = _Draft(layout, footer), _gathered(items, layout.size)
    if len(first) >= total and (message := draft.whole(first)):
        return message

    def showing(count: int) -> Message:
        return draft.digest(first[:count], 0, total - count, link_after(count))

    message = showing(_most(0, min(len(first), total - 1), lambda count: draft.fits(showing(count))))
    return message if draft.fits(message) else None


def _most(least: int, most: int, fits: Callable[[int], bool]) -> int:
    """The greatest number that fits, or else `least`."""
    while least < most:
        middle = (least + most + 1) // 2
        least, most = (middle, most) if fits(middle) else (least, middle - 1)
    return least


def _gathered(items: Iterable[Item], size: int) -> list[Item]:
    """The first items, until their titles and links exceed a size, without the text that a digest has no room for."""
    found: list[Item] = []
    known: dict[tuple[str, int], Item] = {}
    used, texts = 0, dict.fromkeys(_EXCERPTS, 0)
    for item in items:
        key = (item.document_id, hash(item.content))
        if key in known:
            used += _REPEAT_CHARACTERS
        else:
            title, text = cut(one_line(item.title), 2 * TITLE_CHARACTERS), plain(item.text)
            used += min(len(title), TITLE_CHARACTERS) + len(item.link) + 2
            texts = {each: sum_ + min(len(text), _room(item, each)) for each, sum_ in texts.items()}
            if found:  # more than is shown, so that the message says that it is shortened
                room = max(each for each, sum_ in texts.items() if sum_ <= size)
                text = excerpt(text, 2 * _room(item, room) + 2, item.essential)
            known[key] = replace(item, title=title, text=text, essential=item.essential & set(text.split("\n")))
        found.append(replace(item, title=known[key].title, text=known[key].text, essential=known[key].essential))
        if used > size:
            break
    return found


def _merged(items: Sequence[Item]) -> list[tuple[Item, list[str]]]:
    """Each item with its subscriptions: a document that several of them match is shown once."""
    found: dict[tuple[str, ...], tuple[Item, list[str]]] = {}
    for item in items:
        first, names = found.setdefault(key := item.content, (item, []))
        names.append(item.subscription_id)
        if item.replaced_link is not None and first.replaced_link is None:
            first = replace(first, link=item.link, link_label=item.link_label, replaced_link=item.replaced_link)
            found[key] = first, names
        if item.searches != first.searches and len(first.searches) < MOST_SEARCHES:
            searches = tuple(dict.fromkeys(first.searches + item.searches))
            found[key] = replace(first, searches=searches, passage=first.passage or item.passage), names
    return list(found.values())


def _room(item: Item, characters: int) -> int:
    """The characters of an item's text in a digest that has room for so many of each."""
    return min(characters, _HIT_CHARACTERS) if item.is_search_hit else characters


def _join(separator: str, *parts: str) -> str:
    return separator.join(part for part in parts if part)


def _source(subscription_ids: Sequence[str]) -> str:
    names = ", ".join(dict.fromkeys(filter(None, subscription_ids)))
    return names and f"Subscription: {cut(one_line(names), TITLE_CHARACTERS)}"


def _matched(passage: str) -> str:
    return passage and f"Matched: {passage}"


def _is_cut(item: Item, characters: int) -> bool:
    lacks_fields = bool(item.fields) and not characters
    return lacks_fields or len(one_line(item.title)) > TITLE_CHARACTERS or len(plain(item.text)) > characters


class _Draft:
    def __init__(self, layout: Layout, footer: str) -> None:
        self._layout = layout
        self._footer = footer
        self._safe: Callable[[str], str] = str if layout.is_plain else inert

    def fits(self, message: Message) -> bool:
        return self._layout.fits(*message)

    def _alert_links(self, items: Sequence[Item]) -> list[str]:
        """The lines that lead to the subscriptions. Only mail has room for them."""
        names = {each.alert_link: each.subscription_id for each in items if each.alert_link and self._layout.is_plain}
        if len(names) == 1:
            return [f"Open the alert: {link}" for link in names]
        return [f"Open the alert {cut(one_line(name), 60)}: {link}" for link, name in names.items()][:_ALERT_LINKS]

    def _stop_links(self, items: Sequence[Item]) -> list[str]:
        """The lines with which a mail's reader stops each alert. A chat has several readers, and gets none."""
        names = {item.stop_link: item.subscription_id for item in items if item.stop_link and self._layout.is_plain}
        if len(names) == 1 and all(item.stop_link for item in items):
            return [f"Stop this alert: {link}" for link in names]
        return [f"Stop the alert “{cut(one_line(name), 60)}”: {link}" for link, name in names.items()]

    def _page(self, heading: str, blocks: Sequence[tuple[Item, str]], more: str, note: str, links: list[str]) -> str:
        if self._layout.lacks_text_part:
            return page(heading, blocks, more, note, links, self._footer)
        return page(heading, blocks, more, note, [*links, self._footer])

    def whole(self, items: Sequence[Item]) -> Message | None:
        """All items in one message, with the longest texts that fit; None if not even their titles do."""
        if len(_merged(items)) == 1:
            return self.single(items)
        return next(filter(self.fits, (self.digest(items, characters) for characters in _EXCERPTS)), None)

    def digest(self, items: Sequence[Item], characters: int, left_out: int = 0, link: str = "") -> Message:
        merged = _merged(items)
        blocks = [
            (
                replace(
                    item,
                    title=cut(one_line(item.title), TITLE_CHARACTERS),
                    text=excerpt(plain(item.text), _room(item, characters), item.essential) if characters else "",
                    passage=item.passage if characters else "",
                    fields=item.fields if characters else (),
                ),
                _source(names) if characters else "",
            )
            for item, names in merged
        ]
        heading = f"{len(merged) + left_out:,} notifications"
        first, suffix = (merged[0][0].title, self._others(merged, left_out)) if merged else (heading, "")
        title = self._title(first, suffix) if self._layout.title_size else ""
        more = f"{f'And {left_out:,} more' if merged else heading}: {link}" if left_out else ""
        note = _SHORTENED if any(_is_cut(item, _room(item, characters)) for item, _ in merged) else ""
        text = "\n\n".join(
            _join("\n", each.title, each.field_lines(" · "), _matched(each.passage), each.text, each.link, source)
            for each, source in blocks
        )
        links = self._alert_links(items) if self._layout.has_html or characters else []
        links += self._stop_links(items)
        html = self._page(heading, blocks, more, note, links) if self._layout.has_html else ""
        return Message(title, _join("\n\n", self._safe(text), more, note, "\n".join(links), self._footer), html)

    def _others(self, merged: Sequence[tuple[Item, list[str]]], left_out: int) -> str:
        """The end of a digest's title. If a mail is for several alerts, it names the alerts of the other items."""
        others = dict.fromkeys(name for _, names in merged[1:] for name in names if name)
        is_mixed = self._layout.is_plain and others and len({*others, *merged[0][1]}) > 1
        names = f": {cut(one_line(', '.join(others)), _NAMES_CHARACTERS)}" if is_mixed else ""
        return f" (and {len(merged) + left_out - 1:,} more{names})"

    def single(self, items: Sequence[Item]) -> Message:
        """The notifications of one document. Its HTML part is left out before any of its text is."""
        ((item, subscription_ids),) = _merged(items)
        heading = whole_heading = cut(one_line(item.title), TITLE_CHARACTERS)
        title = self._title(heading) if self._layout.title_size else ""
        if title == self._safe(heading):
            heading = ""

        def message(*parts: str) -> Message:
            return Message(title, _join("\n\n", self._safe(_join("\n\n", *parts)), self._footer) or title)

        text = excerpt(plain(item.text), TEXT_CHARACTERS, item.essential)
        note = _SHORTENED if _is_cut(item, TEXT_CHARACTERS) else ""
        fields, names = item.field_lines("\n"), _source(subscription_ids)
        least = "" if title else cut(heading, _LEAST_TITLE_CHARACTERS)
        link = item.link if self.fits(message(least, item.link, _SHORTENED)) else ""
        all_stops = self._stop_links(items)

        def has_room(count: int) -> bool:
            """Stop links after the first may take half of the message."""
            lines = "\n".join(all_stops[:count])
            is_modest = count == 1 or len(lines.encode()) <= self._layout.size // 2
            return is_modest and self.fits(message(least, link, lines, _SHORTENED))

        stops = all_stops[: _most(0, len(all_stops), has_room)]
        for source, links in (
            (names, self._alert_links(items) + all_stops),
            (names, all_stops),
            ("", all_stops),
            ("", stops),
        ):
            note = _SHORTENED if len(links) < len(all_stops) else note
            end = _join("\n", source, *links)
            if self.fits(whole := message(heading, fields, _matched(item.passage), text, item.link, end, note)):
                if not self._layout.has_html:
                    return whole
                block = replace(item, title=whole_heading, text=text), source
                both = whole._replace(html=self._page("", [block], "", note, links))
                return both if self.fits(both) else whole
        # By importance: the title's start, the link, stop links, the rest of the title, essential lines, text, fields.
        end = _join("\n\n", link, "\n".join(stops), _SHORTENED)
        heading = shortened(heading, lambda start: self.fits(message(start, end)))
        if not (title or heading):
            return whole
        text = excerpt(_join("\n\n", _matched(item.passage), text, fields), self._layout.size, item.essential)
        text = shortened(text, lambda start: self.fits(message(heading, start, end)), item.essential)
        return message(heading, text, end)

    def _title(self, text: str, suffix: str = "") -> str:
        room = min(self._layout.title_size, self._layout.size // 2) - len(suffix)
        text = cut(one_line(text), TITLE_CHARACTERS)
        return self._safe(shortened(text, lambda start: self._layout.title_length(self._safe(start)) <= room)) + suffix
