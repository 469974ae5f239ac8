"""`Secrets`: masks the credentials of a source in what its server sends back, such as a feed's link to itself."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from typing import TypeVar, cast
from urllib.parse import quote, unquote
from xml.sax.saxutils import escape

from sardonyx.inputs.containers import HEAD_BYTES, container_format
from sardonyx.inputs.feeds.links import public_url, split_credentials, tokens_of
from sardonyx.inputs.shown_urls import shown_url

__all__ = ["MASKED", "Masker", "Secrets", "secrets_of"]

MASKED = "masked_secret"
"""Stands among the repairs of a source whose server has repeated a secret."""

_Payload = TypeVar("_Payload", bound=bytes | str)
_MASK = "***"
_LONG = 12
"""A shorter secret may be an ordinary word, and is masked only where it has its place in a URL."""
_SECRET_HEADER = re.compile(r"(authorization|auth|key|password|secret|token)$", re.IGNORECASE)
_SECRET_COOKIE = re.compile(r"auth|key|login|pass|secret|sess|sid|token", re.IGNORECASE)
_ORIGIN = re.compile(r"^\w+://[^/?#]*/?")
_WIDE_STARTS = {
    start.encode(codec): codec for codec in ("utf-32-le", "utf-32-be", "utf-16-le", "utf-16-be") for start in "\ufeff<"
}


class Secrets:
    """The tokens and passwords in some URLs and request headers. Immutable.

    >>> secrets = Secrets(["https://example.org/feed?key=rain&token=0123456789ab"])
    >>> secrets.mask("rain: /feed?key=rain, /feed?key=rainbow, /0123456789ab/1.mp3")
    'rain: /feed?key=***, /feed?key=rainbow, /***/1.mp3'
    """

    def __init__(self, urls: Iterable[str] = (), headers: Mapping[str, str] | None = None) -> None:
        self._tokens: dict[str, str] = {}
        found: list[tuple[str, str, str]] = []  # what precedes a secret, the secret, and a pattern for what follows
        self._random_parts: set[str] = set()
        for url in urls:
            rest = _ORIGIN.sub("", split_credentials(url)[0]).partition("#")[0]
            parts = {each for each in re.split("[/?&=.]", rest) if len(each) >= _LONG and _looks_random(each)}
            if parts := parts.difference(value for _, value in tokens_of(url)):
                # Such a part may also be data, like the id of a channel, so only the URL as a whole is masked.
                is_no_base = f'(?<!xml:base="{re.escape(split_credentials(url)[0])})'  # links may need the base
                found.append(("/", rest, rf"{is_no_base}(?![\w/.?#%=-]|&amp;)"))
                self._random_parts |= parts
            for name, value in tokens_of(url):
                self._tokens[name] = value
                is_word = len(value) < _LONG or (name.lower() == "key" and not _looks_random(value))
                found.append((f"{name}=", value, r"(?![\w-])") if is_word else ("", value, ""))
            user, _, password = (split_credentials(url)[1] or "").partition(":")
            if password:
                found.append((f"{user}:", password, "(?=@|%40)") if len(password) < _LONG else ("", password, ""))
            if user:  # some servers take a token as the user
                found.append(("//", user, "(?=[:@]|%3A|%40)"))
        found += (("", value, "") for value in _header_secrets(headers or {}) if len(value) >= _LONG)
        patterns = {
            f"{re.escape(own)}(?<={re.escape(start + own)}){after}": own
            for before, value, after in found
            for start in _spellings(before)
            for own in _spellings(value)
        }
        # The longest first, since a secret may begin with another.
        pattern = "|".join(sorted(patterns, key=lambda each: -len(patterns[each])))
        self._in_text, self._in_bytes = re.compile(pattern, re.ASCII), re.compile(pattern.encode(errors="replace"))

    def __bool__(self) -> bool:
        """Whether there are any."""
        return bool(self._in_text.pattern)

    def mask(self, payload: _Payload) -> _Payload:
        """A text or document with `***` in place of each secret. Archives and compressed files stay as they are."""
        if not self:
            return payload
        masked = self._in_text.sub(_MASK, payload) if isinstance(payload, str) else self._mask_bytes(payload)
        return payload if masked == payload else cast("_Payload", masked)

    def _mask_bytes(self, payload: bytes) -> bytes:
        if container_format(payload[:HEAD_BYTES]) is not None:
            return payload
        if codec := _WIDE_STARTS.get(payload[:4]) or _WIDE_STARTS.get(payload[:2]):
            with suppress(UnicodeError):
                return self.mask(payload.decode(codec)).encode(codec)
        return self._in_bytes.sub(_MASK.encode(), payload)

    def name_of(self, link: str) -> str:
        """A link in ids and errors. It is masked if it repeats a part of the source's URL that may be a secret."""
        name = public_url(link)
        return shown_url(name) if any(part in name for part in self._random_parts) else name

    def unmask(self, url: str) -> str:
        """A link from a dead letter with its query's tokens back in place, so that it can be retried."""
        return re.sub(r"(?<=[?&])([\w-]+)=\*\*\*", lambda it: f"{it[1]}={self._tokens.get(it[1], _MASK)}", url)


class Masker:
    """Masks what the server of one source has sent, and notes whether that has changed anything. Thread-safe."""

    def __init__(self, secrets: Secrets | None = None) -> None:
        self.secrets, self.has_masked = secrets or Secrets(), False

    def __call__(self, payload: _Payload) -> _Payload:
        """As `Secrets.mask`."""
        if (masked := self.secrets.mask(payload)) is not payload:
            self.has_masked = True
        return masked


def secrets_of(settings: object) -> Secrets:
    """The secrets of a source; empty unless its settings name some."""
    return own if isinstance(own := getattr(settings, "secrets", None), Secrets) else Secrets()


def _looks_random(value: str) -> bool:
    """Tells a token from a name that documents may hold as data, such as `station-10384` or `Europe/Berlin`."""
    return re.search(r"\d", value) is not None and (value.isalnum() or len(value) >= 2 * _LONG)


def _header_secrets(headers: Mapping[str, str]) -> Iterator[str]:
    for name, value in headers.items():
        if name.lower() == "cookie":
            cookies = (each.strip().partition("=") for each in value.split(";"))
            yield from (text for own, _, text in cookies if _SECRET_COOKIE.search(own) or _looks_random(text))
        elif _SECRET_HEADER.search(name):
            yield from value.split()[-1:]  # without a scheme such as Bearer


def _spellings(text: str) -> set[str]:
    """A part of a URL as servers repeat it: decoded, encoded, inside another URL, and escaped for XML or JSON."""
    plain = unquote(text)
    encoded = {quote(each, safe, errors="replace") for each in (text, plain) for safe in ("", "/")}
    lower = {re.sub("%..", lambda it: it[0].lower(), each) for each in encoded}
    return {own for each in (text, plain, *encoded, *lower) for own in (each, escape(each), each.replace("/", r"\/"))}
