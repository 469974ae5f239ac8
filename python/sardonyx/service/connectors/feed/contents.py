"""What a response holds for a stream: a feed, an archive, an envelope or one document. The bytes decide."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field, replace

from sardonyx._core import is_json
from sardonyx.errors import DocumentError
from sardonyx.inputs.charsets import apply_charset
from sardonyx.inputs.containers import HEAD_BYTES, container_format
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.feeds import Entry, read_feed
from sardonyx.inputs.feeds.pages import advertised_feeds, is_html
from sardonyx.inputs.json_records import JSON_IS_OFF
from sardonyx.inputs.messages import Message
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.model import Document
from sardonyx.profiles import Profile
from sardonyx.publishing.identity import has_stated_id, shortened, was_wrapped
from sardonyx.publishing.intake.decoding import Decoder
from sardonyx.publishing.intake.policy import FILES
from sardonyx.service.sources.context import Context
from sardonyx.service.sources.fetching import FetchError, Response
from sardonyx.service.sources.record_notices import is_about_no_record
from sardonyx.settings import Limits

__all__ = ["Contents", "ContentsReader", "is_served_as_page"]

_UNPACKED_DOCUMENTS = 2
"""An archive is held in memory, so it may unpack to this many times `Limits.document_bytes`."""


@dataclass(slots=True)
class Contents:
    """Entries and documents by fingerprint, in the order of the response. Equal events have `numbered` keys."""

    entries: dict[str, tuple[Entry, Profile]] = field(default_factory=dict)
    documents: dict[str, Document] = field(default_factory=dict)
    envelopes: dict[str, tuple[bytes | str, dict[str, Document]]] = field(default_factory=dict)
    """By name, each member of an archive that was unwrapped, with its part of `documents`."""
    is_error_page: bool = False
    """Whether the response has neither records nor the root of the last response that had some."""
    is_document: bool = False
    """Whether the response is itself the one document."""
    repairs: set[str] = field(default_factory=set)
    errors: list[str] = field(default_factory=list)
    """Why parts of an archive could not be unpacked."""


class ContentsReader:
    """Reads the responses of one source. Its methods block.

    Documents have their secrets masked; entries keep them, for their links. Fingerprints are those of the original.
    """

    def __init__(self, context: Context, decoder: Decoder, *, repair: bool, ignore_counters: bool) -> None:
        self._intake = context.shared.intake
        self._stream, self._mask = context.stream, context.masker
        self._repair, self._ignore_counters = repair, ignore_counters
        profile = self._intake.profile(self._stream)
        self.linked_format = profile.name if profile is not None and profile.feed is None else None
        """The profile of the documents that entries carry or link to; None if entries are the documents."""
        limits = context.shared.settings.broker.limits
        unpacked = min(limits.unpacked_bytes, _UNPACKED_DOCUMENTS * limits.document_bytes)
        # Without records, entities are not declared: that would change the fingerprints of known members.
        reader = decoder.reader if decoder.reader.record else FileReader()
        self._decoder = decoder
        self._memory = context.memory
        self.limits = limits.model_copy(update={"unpacked_bytes": unpacked})
        self._files = replace(reader, limits=self.limits)
        # The configured limits apply to each entry, when it is published.
        size = max(limits.document_bytes, Limits().document_bytes)
        self._feed_limits = Limits(document_bytes=size, json_documents=limits.json_documents)

    def _warn(self, warning: str) -> None:
        """A source that has had records may serve an empty snapshot."""
        if not (self._memory.items and is_about_no_record(warning)):
            self._decoder.warn(warning)

    def of_source(self, response: Response, name: str) -> Contents:
        """What the source's own URL gave. Raises `FetchError`, `DocumentError`."""
        try:
            contents = self._read(response, name, may_be_feed=True)
        except DocumentError as error:
            if is_html(response.payload) and b"<?xml" not in response.payload[1:4096]:
                raise _web_page(response) from error
            raise
        if contents.is_document and is_served_as_page(response):
            raise _web_page(response)
        return contents

    def of_link(self, response: Response, name: str) -> list[Document]:
        """What an entry's link gave. Raises `FetchError`, `DocumentError`."""
        if (kind := self._other_format(response)) is not None:
            raise FetchError(
                f"{name} is {kind}, and not a document of the format {self.linked_format}; "
                "for the entries themselves give the stream the profile rss or atom"
            )
        contents = self._read(response, name, may_be_feed=False)
        if contents.errors:
            raise DocumentError(contents.errors[0])
        self._intake.report_repairs(Document(name, None, self._stream), contents.repairs)
        return list(contents.documents.values())

    def _other_format(self, response: Response) -> str | None:
        """What a linked page is instead of a document: many servers offer the same alert as HTML or JSON."""
        if not is_json(response.payload):
            return "HTML" if is_served_as_page(response) else None
        if (profile := self._intake.profile(self._stream)) is not None and profile.mismatch(response.payload):
            return "JSON"
        return None if self._files.limits.json_documents else JSON_IS_OFF

    def _read(self, response: Response, name: str, *, may_be_feed: bool) -> Contents:
        contents = Contents()
        counts = Counter[str]()
        has_records = self._files.record is not None

        def add(payload: bytes, suffix: str, content_type: str | None = None) -> None:
            if may_be_feed and not has_records and self._add_feed(contents, payload, response.url, content_type):
                return
            decoded, repairs = self._intake.repairer.check(apply_charset(payload, content_type))
            contents.repairs |= repairs
            documents = self._intake.read(Message(decoded, name + suffix), self._stream, FILES)
            contents.is_document = not suffix and [each.payload for each in documents] == [decoded]
            keys = [fingerprint(payload if contents.is_document else each.payload or b"") for each in documents]
            if (masked := self._mask(decoded)) is not decoded:
                documents = self._intake.read(Message(masked, name + suffix), self._stream, FILES)
            own = dict(self._numbered(key, each, counts) for key, each in zip(keys, documents, strict=True))
            contents.documents |= own
            if suffix and any(map(was_wrapped, documents)):
                contents.envelopes[name + suffix] = decoded, own

        body, content_type = response.payload, response.headers.get("Content-Type")
        if container_format(body[:HEAD_BYTES]) is None:
            if not has_records:
                add(body, "", content_type)
                return contents
            has_links = may_be_feed and self.linked_format is not None
            if has_links and self._add_feed(contents, body, response.url, content_type):
                return contents
            if is_served_as_page(response):
                raise _web_page(response)
            body, content_type = apply_charset(body, content_type), None
        for member in self._files.items(body, name, self._warn, content_type):
            suffix = self._mask(member.suffix)
            if member.record is not None and isinstance(member.payload, bytes):
                suffix = f"#{fingerprint(member.payload)}"  # a record moves about in a snapshot
            try:
                if isinstance(member.payload, DocumentError):
                    raise member.payload
                add(member.payload, suffix)
            except DocumentError as error:
                if not suffix:
                    raise
                if isinstance(member.payload, bytes):
                    # Publishing it makes a dead letter, with the reason.
                    broken = Document(shortened(name + suffix), self._mask(member.payload), self._stream)
                    contents.documents[fingerprint(member.payload)] = broken
                else:
                    contents.errors.append(f"{name}{suffix}: {error}")
        return contents

    def _numbered(self, key: str, document: Document, counts: Counter[str]) -> tuple[str, Document]:
        """The key and the document, numbered if equal events came earlier in the response."""
        if has_stated_id(document) or not self._intake.has_events(self._stream):
            return key, document
        counts[key] += 1
        if (count := counts[key]) == 1:
            return key, document
        is_named_by_content = document.document_id.endswith(key)
        name = shortened(f"{document.document_id}~{count}") if is_named_by_content else document.document_id
        return f"{key}~{count}", replace(document, document_id=name)

    def _add_feed(self, contents: Contents, payload: bytes, url: str, content_type: str | None) -> bool:
        """Whether the payload is a feed."""
        try:
            feed = read_feed(payload, url=url, content_type=content_type, repair=self._repair, limits=self._feed_limits)
        except DocumentError as error:
            if self.linked_format is not None:
                return False  # the profile decides: an envelope may have several roots
            if self._repair:
                if self._intake.repairer.check(decoded := apply_charset(payload, content_type))[1]:
                    return False  # it is a document of another format, which `limits.repair` makes readable
                self._intake.repairer.advise(error, decoded)
            raise
        if feed is None:
            return False
        profile = Profile.load(feed.format)
        for entry in feed.entries(ignore_counters=self._ignore_counters):
            contents.entries.setdefault(entry.fingerprint, (entry, profile))
        contents.repairs.update(feed.repairs)
        return True


def is_served_as_page(response: Response) -> bool:
    """XHTML that is served as XML is a document like any other."""
    return response.headers.get("Content-Type", "").lower().startswith("text/html") and is_html(response.payload)


def _web_page(response: Response) -> FetchError:
    with suppress(ValueError):
        for _ in advertised_feeds(response.payload.decode(errors="replace")):
            advice = "the page Sources of the console finds the address of that feed"
            return FetchError(f"{shown_url(response.url)} is a web page that names a feed; {advice}")
    return FetchError(f"{shown_url(response.url)} is a web page, not a feed")
