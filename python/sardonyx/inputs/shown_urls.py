"""How a URL is shown. Any part but its scheme and host may be a secret."""

from __future__ import annotations

import hashlib
import re
from urllib.parse import unquote, urlsplit

from sardonyx.errors import SettingsError
from sardonyx.inputs.feeds.links import public_url, split_credentials

__all__ = ["hide_url", "is_masked", "secret_parts", "shown_url", "whole_url"]

# The stored name of a source may have a tenant's prefix before its URL.
_URL = re.compile(r"(@[^:]+:)?\s*(https?://.*)", re.IGNORECASE | re.DOTALL)
_ORIGIN = re.compile(r"\w+://[^/?#\\]*")
_MASKED = re.compile(r"\w+://[^/?#@]*/\*\*\*[0-9a-f]{8}")
_MASKED_START = re.compile(r"(?:\w+://)?[^/?#]*/\*\*\*")


def shown_url(name: str) -> str:
    """An HTTP URL as its scheme, its host and a short hash. Any other name of a source stays as it is.

    The hash tells URLs apart. It does not cover a password, since it would confirm a guess.

    >>> shown_url("https://me:pass@example.org/hook?to=me") == shown_url("https://example.org/hook?to=me")
    True
    >>> shown_url("https://example.org/hook")[:-8], shown_url("https://example.org/"), shown_url("kafka:main/orders")
    ('https://example.org/***', 'https://example.org/', 'kafka:main/orders')
    """
    if (found := _URL.fullmatch(name)) is None or _MASKED.fullmatch(found[2]):
        return name
    url = public_url(found[2])
    origin = _ORIGIN.findall(url)[0]
    if found[2] in (origin, f"{origin}/"):
        return name
    digest = hashlib.blake2b(url.encode(errors="replace"), digest_size=4).hexdigest()
    return f"{found[1] or ''}{origin}/***{digest}"


def hide_url(text: str, name: str) -> str:
    """A message about a source, in which the URL of the source with this name is as it is shown."""
    found = _URL.fullmatch(name)
    return text if found is None else re.sub(rf"{re.escape(found[2])}(?![\w/*?-])", lambda _: shown_url(found[2]), text)


def secret_parts(url: str) -> list[str]:
    """The parts of a URL that a receiver may quote. Short parts may be ordinary words, and count only in their place.

    >>> sorted(secret_parts("https://example.org/to/0123456789ab?as=json"))
    ['/to/0123456789ab', '0123456789ab', 'as=json']
    """
    parts = urlsplit(url)
    pieces = [each for each in re.split("[/&=:]", f"{parts.username}/{parts.path}/{parts.query}") if each[7:]]
    found = {each for each in (parts.password or "", parts.path, parts.query, *pieces) if each[3:]}
    return list(found | set(map(unquote, found)))


def is_masked(url: str) -> bool:
    """Whether a URL has the mask of `shown_url`, also after somebody has added a password or cut the hash."""
    return _MASKED_START.match(split_credentials(url.strip())[0]) is not None


def whole_url(given: str | None, stored: str | None) -> str | None:
    """The URL that an edit means: one that is sent back as it was shown keeps the `stored` URL.

    Raises `SettingsError` for any other masked URL.

    >>> whole_url(shown_url("https://example.org/hook"), "https://example.org/hook")
    'https://example.org/hook'
    """
    if given is None or not is_masked(given):
        return given
    if stored is None or given.strip() != shown_url(stored):
        raise SettingsError("the URL is masked with ***, and is not the stored URL as it was shown; give the whole URL")
    return stored
