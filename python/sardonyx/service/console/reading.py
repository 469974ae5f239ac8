"""A stored document as plain text for its page."""

from __future__ import annotations

from dataclasses import dataclass

from sardonyx._core import is_json
from sardonyx.inputs.encoding import as_text
from sardonyx.inputs.feeds import entry_content
from sardonyx.profiles import Facts
from sardonyx.profiles.prose import with_bullets
from sardonyx.service.delivery.text import plain, readable, readable_json, web_link

__all__ = ["Reading", "reading_of"]

_CHARACTERS = 100_000
_LINES = 1000
_LISTED_BYTES = 1_000_000
"""A larger document without a known format is not listed as names and values."""


@dataclass(frozen=True, slots=True)
class Reading:
    """What a reader wants of a document. All of it is plain text."""

    fields: tuple[tuple[str, str], ...] = ()
    lines: tuple[str, ...] = ()
    link: str | None = None
    """An `http` or `https` URL."""
    is_cut: bool = False
    is_prose: bool = True
    """False for names and values."""


def reading_of(payload: bytes, facts: Facts | None) -> Reading:
    """The text of an article or of a profile's `facts`, or else all names and values. Raises `DocumentError`."""
    fields, link = ((), None) if facts is None else (facts.fields, facts.link)
    text = "" if facts is None else "\n".join(facts.paragraphs)
    if facts is not None and (entry := entry_content(payload)) is not None:
        text, link = with_bullets(entry.text or ""), entry.link
    elif not text and len(payload) <= _LISTED_BYTES:
        listed = (readable_json if is_json(payload) else readable)(source := as_text(payload))
        return _reading(fields, "" if listed == source else listed, link, is_prose=False)
    return _reading(fields, text, link, is_prose=True)


def _reading(fields: tuple[tuple[str, str], ...], text: str, link: str | None, *, is_prose: bool) -> Reading:
    lines = tuple(filter(None, plain(text[:_CHARACTERS]).split("\n")))
    return Reading(fields, lines[:_LINES], web_link(link), len(text) > _CHARACTERS or len(lines) > _LINES, is_prose)
