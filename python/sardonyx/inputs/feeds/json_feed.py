"""JSON Feed 1.0 and 1.1 as Atom, so that the queries and the profile of Atom work on it."""

from __future__ import annotations

import json
import re
from typing import Any
from xml.etree.ElementTree import Element, SubElement, tostring

from sardonyx.errors import NotWellFormedError
from sardonyx.inputs.feeds.formats import EXTENSIONS
from sardonyx.inputs.repair.references import FORBIDDEN_CHARACTERS

__all__ = ["as_atom"]

_VERSION = re.compile(rb'"version"\s*:\s*"https?:\\?/\\?/jsonfeed\.org\\?/version')
_START = re.compile(rb"(?:\xef\xbb\xbf)?\s*\{")


def as_atom(payload: bytes) -> bytes | None:
    """The Atom feed for a JSON Feed; None for any other payload. Raises `NotWellFormedError`.

    >>> as_atom(b'{"version": "https://jsonfeed.org/version/1.1", "items": [{"id": 7, "tags": ["a"]}]}')
    b'<feed xmlns="http://www.w3.org/2005/Atom"><entry><id>7</id><category term="a" /></entry></feed>'
    """
    if not (_START.match(payload) and _VERSION.search(payload)):
        return None
    try:
        given = json.loads(payload, strict=False, parse_int=str, parse_float=str)
    except (ValueError, RecursionError) as error:
        raise NotWellFormedError(f"the JSON Feed is not valid JSON: {error}") from None
    feed = Element("feed", xmlns=EXTENSIONS["atom"])
    _add_texts(feed, given, id="feed_url", title="title", subtitle="description")
    _add_link(feed, given.get("home_page_url"), "alternate")
    _add_authors(feed, given)
    for item in _objects(given.get("items")):
        _add_entry(SubElement(feed, "entry"), item)
    return FORBIDDEN_CHARACTERS.sub("\ufffd", tostring(feed, "unicode")).encode()


def _add_entry(entry: Element, item: dict[str, Any]) -> None:
    _add_texts(entry, item, id="id", title="title", summary="summary", published="date_published")
    _add_texts(entry, item, updated="date_modified" if item.get("date_modified") else "date_published")
    _add_link(entry, item.get("url"), "alternate")
    _add_link(entry, item.get("external_url"), "related")
    for attachment in _objects(item.get("attachments")):
        _add_link(entry, attachment.get("url"), "enclosure", attachment.get("mime_type"))
    _add_authors(entry, item)
    for tag in _listed(item.get("tags")):
        if isinstance(tag, str):
            SubElement(entry, "category", term=tag)
    for kind in ("html", "text"):
        if (content := item.get(f"content_{kind}")) and isinstance(content, str):
            SubElement(entry, "content", type=kind).text = content
            break


def _add_texts(parent: Element, given: dict[str, Any], **keys: str) -> None:
    for name, key in keys.items():
        if isinstance(text := given.get(key), str):
            SubElement(parent, name).text = text


def _add_link(parent: Element, url: object, relation: str, media_type: object = None) -> None:
    if isinstance(url, str):
        link = SubElement(parent, "link", rel=relation, href=url)
        if isinstance(media_type, str):
            link.set("type", media_type)


def _add_authors(parent: Element, given: dict[str, Any]) -> None:
    for author in _objects(given.get("authors") or given.get("author")):
        _add_texts(SubElement(parent, "author"), author, name="name", uri="url")


def _listed(value: object) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _objects(value: object) -> list[dict[str, Any]]:
    return [each for each in _listed(value) if isinstance(each, dict)]
