"""Untrusted text in messages: without control characters, markup or mentions, and within a size."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection
from xml.etree.ElementTree import Element, ParseError, fromstring

from sardonyx.inputs.encoding import without_declaration

__all__ = [
    "cut",
    "excerpt",
    "host_of",
    "inert",
    "one_line",
    "plain",
    "readable",
    "readable_json",
    "shortened",
    "web_link",
]

_LEAST_CHARACTERS = 10
"""A shorter start of a line says nothing."""
_CONTROL = re.compile("[\0-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069\ud800-\udfff]")
_URL = re.compile(r"(https?://[^\s<>\"]+)", re.IGNORECASE)
_LINK = re.compile(r"https?://[^\s<>\"]{1,2000}", re.IGNORECASE)
_ADDRESS = re.compile(r"https?://(?:[^/\\?#]*@)?([^/\\?#]+)\S*", re.IGNORECASE)
_IPV6_HOST = re.compile(r"\w+://\[[0-9a-fA-F:.]+\](?=[:/]|$)")
_EDGE_UNDERSCORE = r"(?<![^\W_])_|_(?![^\W_])"
_ACTIVE_IN_URL = re.compile(rf"[@*`|\\\[\]]|~(?=~)|{_EDGE_UNDERSCORE}")
_ACTIVE = re.compile(rf"[*`~|\\]|{_EDGE_UNDERSCORE}|<(?=\S)|^ *[>#]", re.MULTILINE)
_LOOKALIKES = str.maketrans("*`~|\\_<>#", "∗ˋ∼∣∖ˍ‹›＃")
_JOINED = re.compile(r"@(?=\S)|\](?=[(\[:])|&(?=#?\w+;)|^(?=[=/]|- *-|-$)", re.MULTILINE)


def plain(text: str) -> str:
    """Text with simple line breaks, and without control characters or overrides of the writing direction."""
    return _CONTROL.sub(" ", "\n".join(line.strip() for line in text.splitlines())).strip()


def one_line(text: str) -> str:
    """Text for a title or mail header. A zero-width space keeps mail programs from decoding RFC 2047 words.

    >>> one_line("Storm\\r\\nBcc: x =?utf-8?q?y?=")
    'Storm Bcc: x =\\u200b?utf-8?q?y?='
    """
    return " ".join(plain(text).split()).replace("=?", "=\u200b?")


def web_link(link: str | None) -> str | None:
    """A document's link, if it is an `http` or `https` URL.

    >>> web_link(" https://example.org/a "), web_link("javascript:alert(1)")
    ('https://example.org/a', None)
    """
    link = (link or "").strip()
    return link if _LINK.fullmatch(link) and link.isprintable() else None


def host_of(link: str) -> str:
    """The host that a browser goes to for an `http` or `https` URL; empty for any other text.

    >>> host_of("https://bank.example@example.org:8443/a")
    'example.org:8443'
    """
    return found[1] if (found := _ADDRESS.fullmatch(link)) else ""


def inert(text: str) -> str:
    """Text in which no chat finds markup, a mention or a command.

    Several chats render Markdown in what Apprise sends as plain text, and they disagree on escapes. So active
    characters become lookalikes, are split by a zero-width space, or in a URL are percent-encoded.

    >>> inert("*Run* <!channel> @all snake_case https://example.org/@a")
    '∗Run∗ ‹!channel> @\\u200ball snake_case https://example.org/%40a'
    """
    parts = _URL.split(text)
    parts[1::2] = map(_inert_url, parts[1::2])
    # The extra character stands for a URL that follows, as in <https://...|label>.
    parts[::2] = [_ACTIVE.sub(lambda found: found[0].translate(_LOOKALIKES), f"{each}.")[:-1] for each in parts[::2]]
    parts[::2] = [_JOINED.sub("\\g<0>\u200b", f"{each}.")[:-1] for each in parts[::2]]
    return "".join(parts)


def _inert_url(url: str) -> str:
    start = host.end() if (host := _IPV6_HOST.match(url)) else 0
    return url[:start] + _ACTIVE_IN_URL.sub(lambda found: f"%{ord(found[0]):02X}", url[start:])


def cut(text: str, characters: int) -> str:
    """The text, or a start with an ellipsis, of about some characters. A link in the text is not cut in two.

    >>> cut("See https://example.org/storms now", 20)
    'See…'
    """
    if len(text) <= characters:
        return text
    end = characters - 1
    urls = _URL.finditer(text, 0, end + len("https://x"))
    end = next((url.start() for url in urls if 0 < url.start() < end < url.end()), end)
    start = text[:end].rstrip()
    # Without the space, the ellipsis would become part of a link.
    return f"{start} …" if _URL.search(start[-2000:].rpartition(" ")[2].rpartition("\n")[2]) else f"{start}…"


def excerpt(text: str, characters: int, essential: Collection[str] = ()) -> str:
    """As `cut`, but the `essential` lines lose nothing while any other line is left.

    >>> excerpt("The river rises quickly.\\nLeave now.\\nOld Town", 28, {"Leave now."})
    'The river rises…\\nLeave now.'
    """
    if essential and len(text) > characters:
        lines, kept = text.split("\n"), []
        room = characters - sum(len(line) + 1 for line in lines if line in essential)
        for line in lines:
            if line in essential:
                kept.append(line)
                continue
            if room > min(len(line), _LEAST_CHARACTERS):
                kept.append(cut(line, room - 1))
            room -= len(line) + 1
        text = "\n".join(kept)
    return cut(text, characters)


def shortened(text: str, fits: Callable[[str], bool], essential: Collection[str] = ()) -> str:
    """The text, or its longest `excerpt` that fits; empty if none does.

    >>> shortened("Severe thunderstorms", lambda text: len(text) <= 10)
    'Severe th…'
    """
    if fits(text):
        return text
    low, high = 0, len(text)
    while high - low > 1:
        middle = (low + high) // 2
        low, high = (middle, high) if fits(excerpt(text, middle, essential)) else (low, middle)
    return excerpt(text, low, essential) if low > 1 else ""


def readable(xml: str) -> str:
    """A result or document as lines of names and values. What is no XML fragment stays as it is.

    >>> print(readable("<order id='7'><item>Tea &amp; milk</item><note>very <b>hot</b></note></order>"))
    id: 7
    item: Tea & milk
    note: very hot
    """
    content = without_declaration(xml)
    try:
        root = fromstring(f"<_>{content}</_>")  # noqa: S314  inside an element there can be no DTD
    except ParseError:
        return xml
    lines: list[str] = []
    stack = [root]
    while stack:
        element = stack.pop()
        lines += (f"{_local(name)}: {value}" for name, value in element.items() if "XMLSchema-instance}" not in name)
        if _has_text(element):
            text = "".join(element.itertext()).strip()
            lines.append(text if element is root else f"{_local(element.tag)}: {text}")
        else:
            stack += reversed(element)
    return "\n".join(lines) or xml


def readable_json(document: str) -> str:
    """A JSON document as lines of keys and values; the members of an array repeat its key.

    >>> print(readable_json('{"id": 7, "items": [{"name": "Tea & milk"}], "tags": ["hot", null, true]}'))
    id: 7
    name: Tea & milk
    tags: hot
    tags: true
    """
    try:
        stack = [("", json.loads(document, object_pairs_hook=tuple, parse_int=str, parse_float=str))]
    except ValueError, RecursionError:
        return document
    lines = []
    while stack:
        key, value = stack.pop()
        if isinstance(value, tuple | list):
            stack += reversed(value) if isinstance(value, tuple) else ((key, each) for each in reversed(value))
        elif value is not None:
            text = value if isinstance(value, str) else json.dumps(value)
            lines.append(f"{key}: {text}" if key else text)
    return "\n".join(lines) or document


def _local(name: str) -> str:
    return name.rpartition("}")[2]


def _has_text(element: Element) -> bool:
    return any(text and not text.isspace() for text in (element.text, *(child.tail for child in element)))
