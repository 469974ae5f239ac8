"""What an address holds, before it is followed: a feed, a document, or a web page that names its feeds."""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from itertools import islice
from typing import Any, NamedTuple
from urllib.parse import urljoin

from sardonyx import _core
from sardonyx._core import displayed_text
from sardonyx.errors import DocumentError
from sardonyx.inputs.charsets import apply_charset
from sardonyx.inputs.containers import HEAD_BYTES, container_format
from sardonyx.inputs.feeds import Entry, entry_content, read_feed
from sardonyx.inputs.feeds.decoding import decode_leniently
from sardonyx.inputs.feeds.entries import ParsedFeed
from sardonyx.inputs.feeds.formats import evaluate
from sardonyx.inputs.feeds.links import feed_address, first_link, public_url, split_credentials
from sardonyx.inputs.feeds.pages import advertised_feeds, is_html
from sardonyx.inputs.repair import Repairer
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.profiles import Profile
from sardonyx.service.connectors.feed.contents import is_served_as_page
from sardonyx.service.sources.fetching import ACCEPT_XML, Fetcher, FetchError, Response, origin
from sardonyx.service.sources.health import printable
from sardonyx.service.sources.masking import MASKED, Masker, Secrets
from sardonyx.settings import Limits

__all__ = ["TITLE_CHARACTERS", "Choice", "Excerpt", "Finding", "Previewer"]

TITLE_CHARACTERS = 200
_TEXT_CHARACTERS = 300
_ENTRIES = 5
_CHOICES = 20
_PROBED_LINKS = 2
_TITLE = "normalize-space((/*/rss:channel/rss:title | /rss:Channel/rss:title | /atom:feed/atom:title)[1])"
_NAMES_XML = re.compile(r"\.xml\b|(?<![a-z])cap(?![a-z-])", re.IGNORECASE)
_SAYS_XML = "boolean(//cap:* | //gdacs:cap | (//rss:item | //atom:entry)/*[contains(@type, 'xml')][@href or @url])"

Work = Callable[[Callable[[], Any]], Awaitable[Any]]
"""Calls a blocking function."""


class Choice(NamedTuple):
    """A feed that a web page names."""

    url: str
    """Without credentials."""
    title: str | None


class Excerpt(NamedTuple):
    """The beginning of an entry, as plain text."""

    title: str | None
    text: str | None
    timestamp: datetime | None


@dataclass(frozen=True, slots=True)
class Finding:
    """What was found at an address."""

    url: str | None = field(repr=False)
    """The address to poll, with its credentials; None while one of the `choices` has to be made."""
    choices: tuple[Choice, ...] = ()
    """The feeds of a web page that names several."""
    title: str | None = None
    profile: Profile | None = None
    """The format of the feed, or of the documents that its entries carry or link to, or of the one document."""
    is_feed: bool = False
    entry_count: int = 0
    entries: tuple[Excerpt, ...] = ()
    repairs: tuple[str, ...] = ()


class Previewer:
    """Looks at one address, with the permissions of that address alone: a page cannot widen them by its links."""

    def __init__(self, fetcher: Fetcher, profiles: Sequence[Profile], limits: Limits, work: Work) -> None:
        """`profiles` are the formats that may be detected, besides those of feeds."""
        self._fetcher, self._profiles, self._work = fetcher, profiles, work
        size = max(limits.document_bytes, Limits().document_bytes)
        self._limits = Limits(document_bytes=size, json_documents=limits.json_documents)
        self._repairer = Repairer(limits)

    async def look(self, url: str, choice: str | None, *, expects_links: bool) -> Finding:
        """Raises `FetchError`. The links of entries are tried if they seem to lead to XML, or with `expects_links`."""
        try:
            return await self._look(url, choice, expects_links)
        except FetchError as error:
            raise FetchError(Secrets([url]).mask(str(error)), error.retry_after, error.status) from None

    async def _look(self, url: str, choice: str | None, expects_links: bool) -> Finding:
        response, choices = await self._get(url), list[Choice]()
        if (read := await self._work(partial(self._read, response, Secrets([url])))) is None:
            named = await self._work(partial(_advertised, response, url))
            choices = [Choice(public_url(each), title) for each, title in named.items()]
            chosen = [each for each in named if len(named) == 1 or public_url(each) == choice]
            if not chosen:
                return Finding(None, tuple(choices))
            response = await self._get(url := chosen[0])
            if (read := await self._work(partial(self._read, response, Secrets([url])))) is None:
                raise FetchError(f"{shown_url(url)}, which the page names as its feed, is a web page too")
        found: Finding = read[0]
        for entry in read[1][:_PROBED_LINKS]:
            if found.profile and (linked := await self._linked(entry, found.profile, response.url, expects_links)):
                found = replace(found, profile=linked)
                break
        return replace(found, url=url, choices=tuple(choices) if len(choices) > 1 else ())

    async def _get(self, url: str, **headers: str) -> Response:
        if (response := await self._fetcher.get(url, headers)) is None:
            raise FetchError(f"{shown_url(url)} returned 304 to an unconditional request")
        return response

    def _read(self, response: Response, secrets: Secrets) -> tuple[Finding, list[Entry]] | None:
        """What a response holds, with its first entries; None for a web page."""
        payload, content_type = response.payload, response.headers.get("Content-Type")
        if container_format(payload[:HEAD_BYTES]) is not None:
            return Finding(None), []
        try:
            feed = read_feed(payload, url=response.url, content_type=content_type, limits=self._limits)
            if feed is None:
                return None if is_served_as_page(response) else (self._document(response, secrets), [])
            own, rest = Profile.load(feed.format), feed.entries()
            first = list(islice(rest, _ENTRIES))
            mask = Masker(secrets)
            title = displayed_text(evaluate(ParsedFeed(mask(feed.payload), self._limits).document, _TITLE))
            excerpts = tuple(_excerpt(mask(each.payload), own) for each in first)
            count = len(first) + sum(1 for _ in rest)
        except DocumentError as error:
            if is_html(payload):
                return None
            if self._repairer.check(decoded := apply_charset(payload, content_type))[1]:
                return self._document(response, secrets), []
            self._repairer.advise(error, decoded)
            raise FetchError(f"{shown_url(response.url)} is neither a feed nor a web page: {error}") from None
        repairs = (*feed.repairs, MASKED) if mask.has_masked else feed.repairs
        return Finding(None, (), _cut(title, TITLE_CHARACTERS), own, True, count, excerpts, repairs), first

    def _document(self, response: Response, secrets: Secrets) -> Finding:
        mask = Masker(secrets)
        repaired, kinds = self._repairer.check(apply_charset(response.payload, response.headers.get("Content-Type")))
        payload, repairs = mask(repaired), tuple(sorted(kinds))
        if (profile := self._format_of(payload)) is None:
            return Finding(None, repairs=repairs)
        contents = profile.unwrap(payload) or [payload]
        excerpts = tuple(
            Excerpt(_cut(it.title, TITLE_CHARACTERS), _cut(" ".join(it.summary), _TEXT_CHARACTERS), it.timestamp)
            for it in map(profile.facts, contents[:_ENTRIES])
        )
        repairs += (MASKED,) if mask.has_masked else ()
        return Finding(None, profile=profile, entry_count=len(contents), entries=excerpts, repairs=repairs)

    def _format_of(self, payload: bytes | str) -> Profile | None:
        """The profile that recognises a document, or the contents of an envelope such as a feed's entry."""
        for profile in self._profiles:
            with suppress(DocumentError):
                if profile.facts(payload, brief=True).is_recognised or profile.unwrap(payload):
                    return profile
        return None

    async def _linked(self, entry: Entry, own: Profile, url: str, expects_links: bool) -> Profile | None:
        """The format of the document that an entry carries or links to, if it has a profile."""

        def link() -> str | None:
            tree = _core.Document.parse(entry.payload)
            found = first_link(tree, own.document.link, url, own.prefixes())
            return found if found and (expects_links or _NAMES_XML.search(found) or evaluate(tree, _SAYS_XML)) else None

        found: Profile | None = await self._work(partial(self._format_of, entry.payload))
        with suppress(FetchError, DocumentError, ValueError):
            if found is None and (target := await self._work(link)):
                found = await self._work(partial(self._format_of, (await self._get(target, Accept=ACCEPT_XML)).payload))
        return found


def _advertised(page: Response, asked: str) -> dict[str, str | None]:
    """The feeds of a page, with their titles. Those on the server that was asked get its credentials."""
    credentials, named = split_credentials(asked)[1], dict[str, str | None]()
    for link, title in advertised_feeds(decode_leniently(page.payload, page.headers.get("Content-Type"))[0]):
        with suppress(ValueError):
            url = feed_address(urljoin(page.url, link))
            if credentials and origin(url) == origin(asked):
                url = split_credentials(url)[0].replace("://", f"://{credentials}@", 1)
            named.setdefault(url, _cut(title, TITLE_CHARACTERS))
        if len(named) == _CHOICES:
            break
    if not named:
        advice = "look there for a link such as RSS or Atom"
        raise FetchError(f"{shown_url(page.url)} is a web page that names no feed; {advice}")
    return named


def _excerpt(entry: bytes | str, profile: Profile) -> Excerpt:
    content, moment = entry_content(entry), profile.facts(entry).timestamp
    title, text = (None, None) if content is None else (content.title, content.text)
    return Excerpt(_cut(title, TITLE_CHARACTERS), _cut(text, _TEXT_CHARACTERS), moment)


def _cut(text: str | None, characters: int) -> str | None:
    line = " ".join((text or "")[: 10 * characters].split())
    return printable(line, characters - 1) + ("…" if len(line) >= characters else "") or None
