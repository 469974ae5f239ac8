"""`Intake`: turns the messages of every origin into documents, and publishes those of sources."""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from typing import NamedTuple

from sardonyx.errors import DocumentError, InvalidFieldError
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.feeds import Entry
from sardonyx.inputs.messages import MessageReader
from sardonyx.inputs.parsed import parsed
from sardonyx.inputs.trimmed import forms
from sardonyx.joins.extraction import with_tree_for_time
from sardonyx.joins.reception import is_too_far_ahead
from sardonyx.model import DeadLetter, Document
from sardonyx.profiles import Profile
from sardonyx.profiles.naming import Content, Handling, contents_of, handling_of
from sardonyx.service.contracts.messages import FILES, MESSAGES, Message, Policy
from sardonyx.service.contracts.sources import SourceSettings
from sardonyx.service.intake.decoding import Decoder
from sardonyx.service.intake.deduplication import new_documents, not_published_whole
from sardonyx.service.intake.envelopes import EnvelopeMatcher
from sardonyx.service.intake.events import Events, numbered
from sardonyx.service.intake.repeats import Repeats
from sardonyx.service.publishing.identity import Incoming, causal_order, content_id, fingerprint, shortened, was_wrapped
from sardonyx.service.publishing.inputs import Read
from sardonyx.service.publishing.outages import Input
from sardonyx.service.publishing.references import References
from sardonyx.service.publishing.stage import Publishing
from sardonyx.service.settings import ServiceSettings
from sardonyx.settings import Limits
from sardonyx.store import Store, sources
from sardonyx.store.documents import LONGEST_NAME, Origin, is_storable, refusal, storable_time
from sardonyx.store.lookup import Lookup
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import Published

__all__ = ["Intake", "whole"]

_AT_A_TIME = 100
_LABEL_CHARACTERS = 4096


class _Brought(NamedTuple):
    """A document of a source."""

    document: Document
    since: int
    """As `Message.since`."""
    partition: int | None
    time_us: int | None = None
    """The timestamp that it states, if any join needs it."""


class _Publication(NamedTuple):
    """How the messages of one call of `Intake.publish` are committed. The fields are its arguments."""

    stream: str | None
    policy: Policy
    source: str | None
    """The name of the source whose decoder has decoded the messages."""
    before: Callable[[Sequence[Document]], None] | None
    results: list[Published] | None
    is_polled: bool
    mark: Callable[[Sequence[Document]], list[Document]] | None
    inputs: Mapping[int | None, Input]
    is_in_order: bool
    checked: set[int]


class Intake:
    """Holds the rules for ids and envelopes. Thread-safe; the synchronous methods may block, unless they say so."""

    def __init__(self, store: Store, settings: ServiceSettings, publishing: Publishing) -> None:
        self._store, self._settings, self._publishing = store, settings, publishing
        self._queries, self._limits = Queries(store), settings.broker.limits
        self._envelopes = EnvelopeMatcher(self._queries, publishing)
        self.repeats = Repeats(store, publishing.population.streams)
        self.events = Events(publishing)
        self.references = References(publishing.population.streams, Lookup(store))
        self.profile: Callable[[str | None], Profile | None] = publishing.population.profile
        """Gives the format of a stream, if it has one."""

    def read(
        self, message: Message, stream: str | None, policy: Policy, limits: Limits | None = None
    ) -> list[Document]:
        """The contents of an envelope, or else the payload itself, with their ids and times.

        Publishing may still lengthen an id that is taken. `limits` replace the broker's for unwrapping. Raises
        `DocumentError` if the stream's profile cannot read the payload.
        """
        stream, payload, given = message.stream or stream, message.payload, message.document_id
        profile = self.profile(stream)
        if profile is None or stream is None or payload is None or len(payload) > self._limits.document_bytes:
            return [whole(message, stream, policy)]
        name, handling = _name(message), self._handling(profile, payload, stream, policy, bool(given))
        if handling == "keep" or (handling == "unwrap" and policy.finds_retries and self._keeps(stream, name, payload)):
            return [whole(message, stream, policy)]
        limits = limits if limits is not None and handling == "unwrap" else self._limits
        payload = parsed(payload, limits)
        contents = contents_of(profile, payload, handling, limits)
        matches = self._envelopes.matches(stream, payload, contents) if contents[0].was_wrapped else {}
        may_be_stored = policy.finds_retries or (policy == MESSAGES and not given)
        former_id = name if may_be_stored and handling == "read" else None
        ids = [_id(each, position, name, bool(given), policy) for position, each in enumerate(contents)]
        if len(ids) > 1 and stream in self.events.streams:  # an envelope may hold equal events
            distinct = numbered([own for own, is_stated in ids if not is_stated])
            ids = [(own if is_stated else next(distinct), is_stated) for own, is_stated in ids]
        documents = list[Document]()
        for each, (own, is_stated) in zip(contents, ids, strict=True):
            at = each.facts.timestamp if policy.uses_stated_time else message.timestamp
            documents.append(
                Incoming(own, each.payload, stream, at, each.facts, is_stated, matches, each.was_wrapped, former_id)
            )
        return documents

    def documents(self, message: Message, stream: str | None, policy: Policy) -> list[Document]:
        """As `read`, but an unreadable payload stays whole, so that publishing makes a dead letter of it."""
        try:
            return self.read(message, stream, policy)
        except DocumentError:
            return [whole(message, message.stream or stream, policy)]

    def may_be_envelope(self, stream: str, payload: bytes | str) -> bool:
        """Whether the first element has the name of an envelope that the stream may unwrap. Does not block."""
        profile = self.profile(stream)
        return profile is not None and self._handling(profile, payload, stream, FILES, has_id=False) != "read"

    def read_embedded(self, entry: bytes | str, name: str, stream: str) -> list[Document]:
        """The documents that a feed entry carries inline. Raises `DocumentError`."""
        return list(filter(was_wrapped, self.read(Message(entry, name), stream, FILES)))

    def read_entry(self, entry: Entry, profile: Profile, name: str, stream: str) -> Document:
        """A feed entry as a document, for the policy `ENTRIES`. `profile` is the feed's, and `name` the source's."""
        facts = profile.facts(payload := parsed(entry.payload, self._limits))
        fields = (f"{shortened(facts.document_id or name)}#{entry.fingerprint[:8]}", payload, stream, facts.timestamp)
        return Incoming(*fields, facts) if profile is self.profile(stream) else Document(*fields)

    def not_published_whole(
        self, stream: str | None, name: str, payload: bytes | str, documents: list[Document]
    ) -> list[Document]:
        """The documents of a payload, without those in a stored envelope from the same link or file name."""
        if not any(map(was_wrapped, documents)):
            return documents
        return not_published_whole(self.references, stream, shortened(name), payload, documents)

    def message_reader(self, options: MessageReader, stream: str | None) -> MessageReader:
        """A reader with the `options` of a protocol, for a source of a stream. Does not block."""
        dated = frozenset(self._settings.broker.joins.timestamps or ())
        return replace(options, stream=stream, dated_streams=dated, event_streams=self.events.streams)

    def decoder(self, name: str, stream: str, source: SourceSettings) -> Decoder:
        """The decoder of the source with a name."""
        events = {*self.events.streams, None} if stream in self.events.streams else self.events.streams
        return Decoder(name, replace(self._reader, record=source.record), source.skip_repeated_records, events)

    @cached_property
    def _reader(self) -> FileReader:
        return FileReader.of(None, self._settings.broker.dtd, self._limits)

    @property
    def orders_polls(self) -> bool:
        """Whether the documents of a polled batch are published in the order of their times. Does not block."""
        return self._publishing.has_joins

    def note_new_inputs(self) -> None:
        """Have the progress of the sources read again before the next document is joined. Does not block."""
        self._publishing.timekeeper.frontiers.expire()

    def last_number(self) -> int:
        """The number of the newest document, for `Message.since`; 0 if there is none."""
        newest = self._queries.documents(limit=1)
        return newest[0].number if newest else 0

    async def publish(
        self,
        messages: Sequence[Message | Document],
        stream: str | None,
        policy: Policy = MESSAGES,
        *,
        before: Callable[[Sequence[Document]], None] | None = None,
        decoder: Decoder | None = None,
        results: list[Published] | None = None,
        is_polled: bool = False,
        mark: Callable[[Sequence[Document]], list[Document]] | None = None,
        inputs: Mapping[int | None, Input] | None = None,
        is_in_order: bool = True,
        checked: set[int] | None = None,
    ) -> int:
        """Commit the new documents and the dead letters of a source's messages; returns the number of duplicates.

        A `Document` is the result of an earlier `read`. `before` may block, and gets the new documents just before they
        are stored. A `decoder` unpacks and splits the messages first. `results` gets what became of each new document.
        If the source `is_polled`, the documents are sorted by time, so that none makes another late for joins. `mark`
        may block, and replaces the new documents. `inputs`, by `Message.partition`, get the progress; `is_in_order` is
        that of `Batch`. `checked` gets the positions of the decoded messages that were checked for lost events: a retry
        with the same set does not take what the first attempt has stored for a lost event.
        Raises `OSError` if the disk is nearly full, `BusyError`, and `InvalidFieldError` if only the service may
        publish to `stream`. After an error, the same messages can be published again.
        """
        self._publishing.tenants.require_open(stream)
        how = _Publication(
            stream, policy, source=None if decoder is None else decoder.source, before=before, results=results,
            is_polled=is_polled, mark=mark, inputs=inputs or {}, is_in_order=is_in_order,
            checked=set() if checked is None else checked,
        )  # fmt: skip
        if decoder is None or not decoder.is_needed(messages):
            return await self._commit(messages, how)
        first = 0
        portions, duplicates = decoder.portions(messages), 0
        while portion := await asyncio.to_thread(next, portions, None):
            duplicates += await self._commit(portion, how, first)
            first += len(portion)
        return duplicates

    async def accept(self, documents: Sequence[Document], read: Read | None = None) -> list[Published]:
        """As `Publishing.accept`, and the dead letters of refused documents keep the event times.

        Publishing itself cannot tell these from the arrival times that it gives to undated documents.
        """
        published = await self._publishing.accept(documents, read)
        times = {
            each.dead_letter: moment
            for document, each in zip(documents, published, strict=True)
            if each.dead_letter is not None and (moment := storable_time(document.timestamp))
        }
        if times:
            await asyncio.to_thread(sources.date_letters, self._store, times)
        return published

    async def _commit(self, messages: Sequence[Message | Document], how: _Publication, first: int = 0) -> int:
        """As `publish`, for the decoded or faulty messages from the position `first` on."""
        documents, faulty, by_content = await asyncio.to_thread(self._read_all, messages, how, first)
        duplicates = len(documents)
        for start in range(0, len(documents), _AT_A_TIME):
            some = documents[start : start + _AT_A_TIME]
            read = self._progress(some, how.inputs if how.is_in_order else {})
            new = await asyncio.to_thread(self._new, [each[:2] for each in some], how.policy, by_content)
            how.checked.update(by_content[id(each.document)] for each in some if id(each.document) in by_content)
            if new:
                if how.mark is not None:
                    new = await asyncio.to_thread(how.mark, new)
                if how.before is not None:
                    await asyncio.to_thread(how.before, new)
                self._note_reading(how.inputs[key] for key in how.inputs.keys() & {each.partition for each in some})
                published = await self.accept(new, read)
                self._log_refusals((each.document_id, each.stream, each.refused) for each in published if each.refused)
                if how.results is not None:
                    how.results.extend(published)
                duplicates -= len(new)
            for own, time_us in read.largest_us.items():
                own.largest_us = time_us
        if refused := [_refused(message, how.stream, letter, how.source) for message, letter in faulty]:
            await asyncio.to_thread(sources.quarantine_all, self._store, refused)
            self._log_refusals((document.document_id, document.stream, letter) for document, letter, _ in refused)
        return duplicates

    def _note_reading(self, inputs: Iterable[Input]) -> None:
        """An input whose hold has ended holds again from the first documents of its backlog on."""
        for each in inputs:
            each.position += 1
            if self._publishing.timekeeper.has_ended(each):
                self.note_new_inputs()

    def _progress(self, brought: Sequence[_Brought], inputs: Mapping[int | None, Input]) -> Read:
        """A timestamp in the future moves no watermark past the present, and none at all if joins refuse it."""
        now_us, largest_us = time.time_ns() // 1000, dict[Input, int]()
        dated = [(each, each.time_us) for each in brought if each.time_us is not None]
        for each, time_us in dated:
            is_refused = is_too_far_ahead(self._settings.broker.joins, each.document.stream, time_us - now_us)
            if not is_refused and (own := inputs.get(each.partition)) is not None:
                known_us, read_us = largest_us.get(own, own.largest_us), min(time_us, now_us)
                largest_us[own] = read_us if known_us is None else max(known_us, read_us)
        return Read(largest_us, [time_us for each, time_us in dated if each.document.timestamp is None])

    def _log_refusals(self, letters: Iterable[tuple[str, str | None, DeadLetter]]) -> None:
        """Unlike an HTTP publisher, a source's publisher gets no response that would tell of a dead letter."""
        for document_id, stream, letter in letters:
            document = Document(document_id, None, stream)
            self.references.streams.warn(document, "refused", letter.message, "see the dead letters")

    def _new(
        self, brought: Sequence[tuple[Document, int]], policy: Policy, by_content: Collection[int]
    ) -> list[Document]:
        new = new_documents(self.repeats.without_known_keys(brought), policy, self.profile, Lookup(self._store))
        self.repeats.check_whole(new)
        if by_content and len(new) < len(brought):
            self.events.check_source([each for each, _ in brought if id(each) in by_content], new)
        return new

    def _read_all(
        self, messages: Sequence[Message | Document], how: _Publication, first: int
    ) -> tuple[list[_Brought], list[tuple[Message, DeadLetter]], dict[int, int]]:
        """The documents, each after those that it refers to, and the refused messages.

        The dictionary has the position of each unchecked message that `is_known_by_content`, by the `id()` of its
        documents.
        """
        stream, policy = how.stream, how.policy
        by_content: dict[int, int] = {}
        found: list[_Brought] = []
        refused: list[tuple[Message, DeadLetter]] = []
        for position, message in enumerate(messages, first):
            if isinstance(message, Document):
                found.append(_Brought(self._with_tree(message), 0, None))
            elif letter := self._fault(message):
                refused.append((message, letter))
            else:
                documents = self.documents(message, stream, policy)
                if policy.skips_stored_contents and message.payload:
                    own_stream = message.stream or stream
                    documents = self.not_published_whole(own_stream, _name(message), message.payload, documents)
                elif any(map(was_wrapped, documents)):
                    envelope = whole(message, message.stream or stream, policy)
                    documents = self.repeats.unless_redelivered(message, envelope, documents)
                if message.idempotency_key and not message.document_id:
                    documents = self._with_keys(documents, message.idempotency_key)
                documents = list(map(self._with_tree, documents))
                if message.is_known_by_content and position not in how.checked:
                    by_content.update((id(each), position) for each in documents)
                # An envelope changes while most of its contents stay, and these are not news.
                found += [_Brought(it, 0 if was_wrapped(it) else message.since, message.partition) for it in documents]
        for at, time_us in self._publishing.event_times([each.document for each in found]).items():
            found[at] = _Brought(*found[at][:3], time_us)
        if how.is_polled:
            found.sort(key=lambda each: math.inf if each.time_us is None else each.time_us)
        return [found[at] for at in causal_order([each.document for each in found])], refused, by_content

    def _with_tree(self, document: Document) -> Document:
        return with_tree_for_time(self._settings.broker, document) if self._publishing.has_joins else document

    def _with_keys(self, documents: Sequence[Document], idempotency_key: str) -> list[Document]:
        """The documents of one message with their `repeat_key`. Equal events in an envelope differ by position."""
        suffixes = (f"#{at}" if at and each.stream in self.events.streams else "" for at, each in enumerate(documents))
        return [self.repeats.with_key(each, idempotency_key + next(suffixes)) for each in documents]

    def _fault(self, message: Message) -> DeadLetter | None:
        try:
            self._publishing.tenants.require_open(message.stream)
        except InvalidFieldError as error:
            return DeadLetter("invalid_field", error.message)
        return refusal(Document(message.document_id or "", None, message.stream, message.timestamp)) or message.fault

    def _handling(self, profile: Profile, payload: bytes | str, stream: str, policy: Policy, has_id: bool) -> Handling:
        if policy.unwraps == "none":
            return "read"
        unwrap = self._settings.stream(stream).unwrap
        if unwrap is None and policy.unwraps == "all":
            unwrap = True
        return handling_of(profile, payload, unwrap=unwrap, has_id=has_id)

    def _keeps(self, stream: str, name: str, envelope: bytes | str) -> bool:
        """Whether an envelope must stay whole: it is stored so already, or it is to be refused once for its id."""
        if not is_storable(name):
            return True
        found = Lookup(self._store).by_ids(stream, [name]).get(name)
        return found is not None and found.document.payload in forms(as_bytes(envelope))


def _name(message: Message) -> str:
    return message.document_id or message.name or content_id(message.payload or b"")


def whole(message: Message, stream: str | None, policy: Policy) -> Document:
    """A message as one document that no profile has named. Publishing makes a dead letter of it if it is malformed."""
    name = shortened(_name(message)) if policy.shortens_ids and not message.document_id else _name(message)
    return Document(name, message.payload, stream, None if policy.uses_stated_time else message.timestamp)


def _id(content: Content, position: int, name: str, is_given: bool, policy: Policy) -> tuple[str, bool]:
    """The id of a payload's document, and whether it counts as stated. `name` is that of the payload."""
    stated = content.facts.document_id
    own = stated or (f"{name[: LONGEST_NAME // 5]}#{fingerprint(content.payload)}" if content.was_wrapped else name)
    if policy.shortens_ids:
        own = shortened(own)
    if not is_given:
        return own, stated is not None
    given = f"{name}#{position}" if position else name
    return given, policy.lengthens_given_ids and stated is not None and given == own


def _refused(
    message: Message, stream: str | None, letter: DeadLetter, source: str | None
) -> tuple[Document, DeadLetter, Origin]:
    """A dead letter with its document. If a field is invalid, the source's own name and stream take its place."""
    labels = (each and _storable(each[:_LABEL_CHARACTERS]) for each in (message.content_type, message.content_encoding))
    content_type, content_encoding = labels
    origin = Origin() if message.fault is None else Origin(source, content_type, content_encoding)
    origin = origin._replace(timestamp=storable_time(message.timestamp))
    if letter.kind == "invalid_field":
        message = Message(message.payload, message.name, place=message.place)
    document = Document(_name(message), message.payload, message.stream or stream, message.timestamp)
    text = f"{message.place}: {letter.message}" if message.place else letter.message
    return document, replace(letter, message=_storable(text), document_id=document.document_id), origin


def _storable(text: str) -> str:
    """Databases refuse NUL and lone surrogates."""
    return text.encode(errors="backslashreplace").decode().replace("\0", "\\x00")
