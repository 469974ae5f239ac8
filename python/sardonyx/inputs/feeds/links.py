"""Resolve the links of entries against `xml:base` and the feed's URL (RFC 3986, section 5); hide secrets."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Any
from urllib.parse import urljoin, urlsplit
from xml.sax.saxutils import quoteattr

from sardonyx import _core
from sardonyx.inputs.feeds.entries import ParsedFeed
from sardonyx.inputs.feeds.formats import NAMESPACES, Prefixes, evaluate
from sardonyx.inputs.splitting import rebased

__all__ = ["feed_address", "first_link", "mask_tokens", "public_url", "split_credentials", "tokens_of", "with_base"]

# The first alternative is a password with an unescaped `/`, `?` or `#`, where a port would have to be.
_USERINFO = re.compile(r"(\s*\w+://)([^/?#:@\[]*:(?!\d*[/?#])[^/?#@]*[/?#][^@]*|[^/?#]*)@")
_LINKS = "//rss:item/rss:link | //rss:item/rss:enclosure/@url | (//rss:item | //atom:entry)/atom:link/@href"
_IS_RELATIVE = "[normalize-space()][not(contains(substring-before(concat(translate(., '?#', '//'), '/'), '/'), ':'))]"
_HAS_RELATIVE = f"boolean(({_LINKS}){_IS_RELATIVE})"
_NEEDS_FOLDER = f"boolean(({_LINKS} | /*//*/@xml:base){_IS_RELATIVE}[not(starts-with(normalize-space(), '/'))])"
_NEEDS_FILE = f"boolean(({_LINKS})[starts-with(normalize-space(), '?') or starts-with(normalize-space(), '#')])"
# Sources are stored under their masked URLs: a change here needs a migration.
_TOKEN = re.compile(
    r"([?&](?:(?P<password>pass(?:word|wd)?|pwd)|auth|sig|[\w-]*(?:token|secret|signature)"
    r"|(?:(?:api|access|auth|pass|private|secret|subscription)[-_]?)?key)=)(?!\*\*\*)(?P<value>[^&#\s]*[^&#\s:;'])",
    re.IGNORECASE,
)
_ADDRESS_BYTES = 2000


def feed_address(given: str) -> str:
    """An address as people paste it, in one spelling. Raises `ValueError`, whose text has no credentials.

    >>> feed_address(" Example.org#top"), feed_address("feed://me:Pass@example.org:443/a b")
    ('https://example.org/', 'https://me:Pass@example.org/a%20b')
    """
    text = re.sub(r"^(?:feed|itpc|pcast):(?://)?", "", given.strip(), flags=re.IGNORECASE)
    if not text:
        raise ValueError("give the address of a feed or a site")
    if len(text.encode(errors="replace")) > _ADDRESS_BYTES or not text.isprintable():
        raise ValueError(f"an address has at most {_ADDRESS_BYTES:,} bytes, on one line")
    has_scheme = re.match(r"[\w+.-]+://|mailto:", text)
    url, credentials = split_credentials(text if has_scheme else "https://" + text.removeprefix("//"))
    with suppress(ValueError, KeyError):
        parts = urlsplit(url)
        host, default_port = parts.hostname or "", {"http": 80, "https": 443}[parts.scheme]
        if re.fullmatch(r"[\w-]+(?:\.[\w-]+)*\.?|[0-9a-f.]*:[0-9a-f:.]+", host) and "=***" not in parts.query:
            server = (f"[{host}]" if ":" in host else host) + (f":{parts.port}" if parts.port else "")
            server = (f"{credentials}@" if credentials else "") + server.removesuffix(f":{default_port}")
            rest = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
            return f"{parts.scheme}://{server}{rest.replace(' ', '%20')}"
    shown = re.sub(r"(?<=[^/:])[/?#].+", "/***", text.rpartition("@")[2])[:200]
    if "=***" in url:
        raise ValueError(f"the token in {shown!r} is hidden; give the whole address")
    raise ValueError(f"{shown!r} is not the address of a feed or a site, such as https://example.org/news.rss")


def mask_tokens(text: str) -> str:
    """A URL or message without the values of query parameters that are named like secrets.

    A short hash tells tokens apart. Passwords get none, since it would confirm a guess.

    >>> mask_tokens("/feed?keyword=a&pwd=b: refused"), mask_tokens("?token=a") == mask_tokens("?token=b")
    ('/feed?keyword=a&pwd=***: refused', False)
    """

    def mask(found: re.Match[str]) -> str:
        digest = hashlib.blake2b(found["value"].encode(errors="replace"), digest_size=4).hexdigest()
        return f"{found[1]}***{'' if found['password'] else digest}"

    return _TOKEN.sub(mask, text)


def tokens_of(url: str) -> list[tuple[str, str]]:
    """The name and value of each query parameter that `mask_tokens` masks."""
    return [(found[1][1:-1], found["value"]) for found in _TOKEN.finditer(url)]


def public_url(url: str) -> str:
    """The stored name of a source, or the name of a link: without `user:password`, and with its tokens masked.

    It keeps the path and the query, which tell the feeds of one site apart. People get a source's `shown_url`.
    """
    return mask_tokens(split_credentials(url)[0])


def split_credentials(url: str) -> tuple[str, str | None]:
    """A URL without its `user:password`, and that part.

    >>> split_credentials("https://me:p@ss@example.org/@news"), split_credentials("https://example.org:8443/@news")
    (('https://example.org/@news', 'me:p@ss'), ('https://example.org:8443/@news', None))
    """
    found = _USERINFO.match(url)
    return (url, None) if found is None else (found[1] + url[found.end() :], found[2])


def first_link(
    document: _core.Document, xpaths: Iterable[str], url: str = "", prefixes: Prefixes = NAMESPACES
) -> str | None:
    """The first link that the XPaths find, resolved. Raises `ValueError` if it is malformed."""
    for xpath in xpaths:
        if link := evaluate(document, f"normalize-space({xpath})", prefixes=prefixes):
            for base in evaluate(document, "ancestor-or-self::*/@xml:base", xpath, prefixes):
                url = rebased(url, base["value"])
            try:
                urlsplit(link)  # urljoin checks nothing without a base
                return urljoin(url, str(link))
            except ValueError as error:
                raise ValueError(f"{link!r} is not a valid link: {error}") from None
    return None


def with_base(feed: ParsedFeed, url: str) -> bytes | str | None:
    """The feed with its URL as the root's `xml:base`; None if no link needs that.

    Subscribers get the result, so the URL loses its credentials, its query, and the path that no link needs.
    """
    own = evaluate(feed.document, "string(/*/@xml:base)")
    base = rebased(split_credentials(url)[0].partition("?")[0], own)
    if base == own or not evaluate(feed.document, _HAS_RELATIVE):
        return None
    if not evaluate(feed.document, _NEEDS_FILE):
        base = rebased(base, "." if evaluate(feed.document, _NEEDS_FOLDER) else "/")

    def like_source(text: str) -> Any:
        return text.encode() if isinstance(feed.source, bytes) else text

    after_name = feed.spans("/*")[0][0] + len(like_source(evaluate(feed.document, "concat('<', name(/*))")))
    start, end = next(iter(feed.spans("/*/@xml:base")), (after_name, after_name))
    based: bytes | str = feed.source[:start] + like_source(f" xml:base={quoteattr(base)}") + feed.source[end:]
    return based
