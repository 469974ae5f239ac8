"""`Profile`: a format's folder, read and put to use."""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import cache, cached_property
from pathlib import Path
from typing import Any

from pydantic import Field, model_validator

from sardonyx._core import is_json
from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import DocumentError, LimitError, SettingsError, SubscriptionError
from sardonyx.inputs.envelopes import Envelope, root_name, unwrap
from sardonyx.inputs.feeds.entries import Entry, ParsedFeed
from sardonyx.inputs.feeds.formats import format_of
from sardonyx.inputs.parsed import parsed
from sardonyx.inputs.payloads import single
from sardonyx.model import FILTER_LANGUAGES, Document, MatchedNode, parse_time
from sardonyx.profiles.display import MOST_FIELDS, DisplayField, XPaths, displayed, places_of
from sardonyx.profiles.prose import laid_out
from sardonyx.profiles.regions import Region, regions_of
from sardonyx.profiles.rule_terms import DocumentType, FinishedRule, Payable, Payments, Record, RuleField
from sardonyx.settings import BrokerSettings, Limits, Settings
from sardonyx.subscriptions.tabular import Defaults
from sardonyx.system.yaml_files import read_mapping

__all__ = ["Entry", "Example", "Facts", "Profile"]

_FOLDER = Path(__file__).parent
_FILE = "profile.yaml"
_AREA_PLACES = ("area", "area_block", "geocode", "geocode_name", "part")
_TEXT_PLACES = ("link", "summary", "instruction", "language", "end")
"""What brief facts leave out."""
_PLACE_END = -len(" 0000")
"""The id of a reader's filter is its place and a number."""
_AREA_NODES = 100_000
_FEED_ROOTS = ("rss", "RDF", "Channel", "feed", None)
"""None stands for a root after a long prolog."""
_OTHER_SPACES = "\x85\xa0\u1680\u2028\u2029\u202f\u205f\u3000" + "".join(map(chr, range(0x2000, 0x200B)))
"""White space to Python, but not to XPath."""
_LOGGED_TIMES: set[tuple[object, str, str]] = set()
"""The faults of times that the log has named: profile, place and reason."""


class Example(Settings, frozen=True):
    """A query that people of this format would write, with the samples that it matches."""

    title: str = Field(description="What it finds, in a few words.")
    query: str = Field(description="The XPath.")
    matches: tuple[str, ...] = Field(description="The samples that satisfy it; all others do not.")


class Places(Settings, frozen=True):
    """Where a document says what everybody wants to know of it."""

    id: XPaths = Field(description="The document's id. The values of several XPaths are joined with `/`.")
    time: XPaths = Field((), description="When it was issued; the first one present is used.")
    title: XPaths = Field((), description="Its title; the first one present is used.")
    link: XPaths = Field((), description="A link to more; the first one present is used.")
    summary: XPaths = Field((), description="Its summary; all that are present are used.")
    instruction: XPaths = Field((), description="The parts of `summary` that say what to do, and are shortened last.")
    end: XPaths = Field((), description="Until when it is valid; the first one present is used.")
    language: XPaths = Field((), description="The language of its summary; the first one present is used.")
    area: XPaths = Field(
        (),
        description="The area that it speaks of, as numbers: two are a point, three a circle with its radius in km, "
        "four a box of two corners, six or more a polygon. The latitude comes first.",
    )
    part: XPaths = Field(
        (), max_length=1, description="Elements with their own areas. Only the parts that a query selects count."
    )
    area_block: XPaths = Field((), description="Elements that describe one place each; a part covers their union.")
    geocode: XPaths = Field((), description="Codes that stand for areas.")
    geocode_name: XPaths = Field((), description="The code system of each geocode: its sibling or attribute.")
    root: XPaths = Field(
        (),
        description="The element that marks the format; its name is the document's type. "
        "Without it, every document with an id is recognised.",
    )
    sender: XPaths = Field((), description="Who assigned its id; the first one present is used.")
    qualifiers: XPaths = Field((), description="What else tells documents with one id apart, such as a type code.")
    references: XPaths = Field(
        (), description="The documents that it updates or cancels: `sender,id,time` triples, separated by spaces."
    )
    cancellation: XPaths = Field((), description="It is a cancellation if this selects a node with text.")
    status: XPaths = Field((), description="References count only between documents that agree in this value.")


class Feed(Settings, frozen=True):
    """How a file of many documents falls apart."""

    root: str = Field(description="What tells a feed of this format from other XML.")
    entry: str = Field(description="The elements that become documents.")


class Search(Settings, frozen=True):
    """Where an alert looks for its words, and how it recognises an article that comes again."""

    within: str = Field(description="The elements that are searched, each by itself.")
    title: str = Field(description="The title, relative to such an element.")
    text: str = Field(description="All that people read, with the title, relative to such an element.")
    article: str | None = Field(default=None, description="What marks a document whose repeats may be suppressed.")
    article_key: XPaths = Field(default=(), description="The values that an article has in common with its repeats.")


@dataclass(frozen=True, slots=True)
class Facts:
    """What a document says of itself, where its profile says."""

    document_id: str | None
    """Its id."""
    timestamp: datetime | None
    """When it was issued, in UTC."""
    title: str | None
    """What people call it, on one line."""
    link: str | None
    """Where more is to be read."""
    summary: tuple[str, ...] = ()
    """What it says in short."""
    end: datetime | None = None
    """Until when it is valid, in UTC."""
    is_recognised: bool = True
    """Whether it is in the profile's format."""
    sender: str | None = None
    """Who assigned its id."""
    qualifiers: tuple[str, ...] = ()
    """Its type, and what else tells documents with one id and sender apart."""
    references: tuple[tuple[str | None, str, datetime | None], ...] = ()
    """Sender, id and time of each document that it updates or cancels."""
    is_cancellation: bool = False
    """Whether it cancels them."""
    status: str | None = None
    """Whether it is real, a test or the like, in the format's words."""
    paragraphs: tuple[str, ...] = ()
    """The texts of `summary` with their line breaks, and without HTML."""
    language: str | None = None
    """Their language."""
    instructions: tuple[str, ...] = ()
    """Those of `paragraphs` that say what to do."""
    fields: tuple[tuple[str, str], ...] = ()
    """Label and value of each field of the profile's `display` that it has, written for people."""
    headline: str | None = None
    """One line that is made of these fields, for a format whose title says too little."""


class Profile(Settings, frozen=True):
    """A format: its prefixes, where its documents say their id, time, title and area, and example queries.

    >>> cap = Profile.load("cap")
    >>> facts = cap.facts(cap.sample("storm.xml"))
    >>> facts.title, facts.timestamp.isoformat()
    ('Severe thunderstorms over Lake Morven until 17:00', '2026-05-04T12:40:00+00:00')
    """

    name: str = Field(description="The name of its folder.")
    title: str = Field(description="The display name of the format.")
    about: str = Field(description="Who publishes it, and what for; one sentence.")
    namespaces: dict[str, str | tuple[str, ...]] = Field(
        {}, description="The prefixes of queries, each with one URI or several, and `*` at the end of a URI."
    )
    document: Places = Field(description="Where documents have their id, title, time and other facts.")
    time_is_business_date: bool = Field(
        default=False,
        description="Whether documents usually arrive out of the order of their `time`, as invoices do. A stream "
        "with the profile then has `clock: arrival` by default.",
    )
    display: tuple[DisplayField, ...] = Field(
        (), max_length=MOST_FIELDS, description=f"Up to {MOST_FIELDS} fields that messages show, in their order."
    )
    rule_fields: tuple[RuleField, ...] = Field((), description="Further fields for the console's rules.")
    record: Record | None = Field(None, description="The repeated element that rules test, and messages name.")
    types: tuple[DocumentType, ...] = Field(
        (), description="The types of document that a rule can be about, the usual type first."
    )
    payable: Payable | None = Field(None, description="For invoices: what a payment must name and cover.")
    payments: Payments | None = Field(None, description="For bank messages: the transactions that can settle invoices.")
    rules: tuple[FinishedRule, ...] = Field((), description="The rules that the console offers ready-made.")
    feed: Feed | None = Field(
        None, description="How `Profile.split` splits feeds. The service splits only RSS, Atom and JSON Feed."
    )
    search: Search | None = Field(
        None, description="Where the console's alerts look for words; by default in the whole document."
    )
    envelopes: tuple[Envelope, ...] = Field((), description="Wrappers in which its documents travel.")
    examples: tuple[Example, ...] = Field((), description="Queries to start from.")
    filter_namespaces: dict[str, str | tuple[str, ...]] = Field(
        {}, description="Overrides of `namespaces` for XPath, which constructs no elements."
    )
    default_language: str | None = Field(None, description="The language of documents that state none.")
    folder: str = Field(description="Where it was read from.")

    @model_validator(mode="after")
    def _names_an_amount(self) -> Profile:
        fields: tuple[DisplayField | RuleField, ...] = (*self.display, *self.rule_fields)
        amounts = (field.label for field in fields if field.type == "number" and field.unit)
        if self.payable is not None and self.payable.amount not in amounts:
            raise ValueError(f"payable.amount: no number with a unit has the label {self.payable.amount!r}")
        if (payable := self.payable) is not None:
            parties = (*payable.suppliers, payable.customer)
            for label in filter(None, (payable.ambiguous, payable.number, *parties, payable.issued, payable.due)):
                if label not in (field.label for field in fields):
                    raise ValueError(f"payable: no field has the label {label!r}")
            for name in filter(None, (payable.type, payable.credit_note_type)):
                if name not in (known.name for known in self.types):
                    raise ValueError(f"payable: no document type has the name {name!r}")
        return self

    @classmethod
    def load(cls, name: str | os.PathLike[str]) -> Profile:
        """The profile of a name, or of a folder of your own. Raises `SettingsError`.

        >>> Profile.load("cap").title
        'Public alerts (CAP)'
        >>> Profile.load("cup")
        Traceback (most recent call last):
            ...
        sardonyx.errors.SettingsError: there is no profile 'cup'; there are atom, camt, cap, rss, ubl, voevent, ...
        """
        return _load(os.fspath(name))

    @classmethod
    def names(cls) -> list[str]:
        """The profiles that come with Sardonyx.

        >>> Profile.names()
        ['atom', 'camt', 'cap', 'rss', 'ubl', 'voevent']
        """
        return sorted(path.parent.name for path in _FOLDER.glob(f"*/{_FILE}"))

    @classmethod
    def of_feed(cls, payload: bytes | str) -> Profile | None:
        """The profile whose feeds look like this document; None if it is no feed. Raises `DocumentError`.

        >>> Profile.of_feed("<rss><channel/></rss>").name
        'rss'
        """
        payload = single(payload)[0]
        name = None if is_json(payload) else format_of(ParsedFeed(payload).document)
        return None if name is None else cls.load(name)

    @classmethod
    def of_document(cls, payload: bytes | str) -> Profile | None:
        """The included profile that recognises a document, a feed or an envelope's contents; else None. Thread-safe.

        Raises `DocumentError`.

        >>> Profile.of_document(Profile.load("ubl").sample("crane-cii.xml")).name, Profile.of_document("<order/>")
        ('ubl', None)
        """
        if is_json(payload := single(payload)[0]):
            return None
        if root_name(payload) in _FEED_ROOTS and (feed := cls.of_feed(payload)) is not None:
            return feed
        payload = parsed(payload)
        others = (each for each in _included() if each.feed is None)
        return next(
            (each for each in others if each.unwrap(payload) or each.facts(payload, brief=True).is_recognised), None
        )

    def prefixes(self, language: str = "xpath") -> dict[str, str | tuple[str, ...]]:
        """The namespaces for a query of a language.

        >>> Profile.load("atom").prefixes()["atom"]
        ('http://www.w3.org/2005/Atom', 'http://purl.org/atom/ns#')
        """
        return self.namespaces | (self.filter_namespaces if language in FILTER_LANGUAGES else {})

    def defaults(self) -> Defaults:
        """Its prefixes for every language, for `Broker.register_many`."""
        return Defaults(self.namespaces or None, filter_namespaces=self.prefixes() if self.filter_namespaces else None)

    def samples(self) -> list[str]:
        """The names of its sample documents."""
        return sorted(path.name for path in Path(self.folder, "samples").glob("[!.]*") if path.is_file())

    def sample(self, name: str) -> bytes:
        """A sample document."""
        return Path(self.folder, "samples", name).read_bytes()

    def facts(self, payload: bytes | str, *, brief: bool = False) -> Facts:
        """What a document says of itself. Raises `DocumentError` for one that cannot be read.

        `brief` is faster, and may leave out all but the id, the time and what relates it to other documents.
        """
        reader = self._brief_reader if brief else self._facts_reader
        texts: dict[str, list[str]] = {}
        first: dict[str, str] = {}
        prose: dict[str, list[str]] = {}
        types = []
        for name, step, value in reader.index.first_nodes(single(payload)[0]):
            place = name[:_PLACE_END]
            if place == "root":
                types.append(step)
            elif text := " ".join(value.split()):
                if place in first:
                    texts[place].append(text)
                else:
                    texts[place], first[place] = [text], text
                if place in ("summary", "instruction"):
                    prose.setdefault(place, []).append(laid_out(value))
        sender, is_cancellation = first.get("sender"), "cancellation" in texts
        references = tuple(_references(" ".join(texts["references"]), sender)) if "references" in texts else ()
        if not brief and "title" not in first and (is_cancellation or references):
            first["title"] = _follow_up_title(is_cancellation, [name for _, name, _ in references])
        headline, fields = (None, ()) if brief else displayed(self.display, first)
        return Facts(
            "/".join(texts["id"]) if "id" in texts else None,
            self._first_time("time", texts["time"]) if "time" in texts else None,
            first.get("title"),
            first.get("link"),
            tuple(texts["summary"]) if "summary" in texts else (),
            self._first_time("end", texts["end"]) if "end" in texts else None,
            # Feed entries need no id.
            is_recognised=bool(types if self.document.root else "id" in texts or (self.feed and "title" in texts)),
            sender=sender,
            qualifiers=(*types, *texts.get("qualifiers", ())),
            references=references,
            is_cancellation=is_cancellation,
            status=first.get("status"),
            paragraphs=tuple(filter(None, prose["summary"])) if "summary" in prose else (),
            language=first.get("language", self.default_language),
            instructions=tuple(prose.get("instruction", ())),
            fields=tuple(fields),
            headline=headline,
        )

    def _first_time(self, place: str, texts: list[str]) -> datetime | None:
        """The first readable time at a place. If none is readable, the log says so, once for each kind of fault."""
        fault = None
        for text in texts:
            try:
                return parse_time(text, small_numbers=False)
            except ValueError as error:
                fault = error
        if fault is not None and (kind := (self.folder, place, str(fault.__cause__))) not in _LOGGED_TIMES:
            _LOGGED_TIMES.add(kind)
            logging.getLogger("sardonyx").warning(
                "profile %s: documents count as having no `%s` where it is unreadable; for example, %s",
                self.name, place, fault,
            )  # fmt: skip
        return None

    def documents(
        self, document: Document, *, limits: Limits | None = None, on_warning: Callable[[str], None] | None = None
    ) -> list[Document]:
        """The contents of an envelope, or else the document itself. Thread-safe.

        Several contents get `#0`, `#1` and so on after the envelope's id. A malformed envelope stays whole, so that
        matching reports it. `on_warning` gets a message for each document of another format; by default it is logged.

        >>> cap = Profile.load("cap")
        >>> entry = "<entry><content><alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'/></content></entry>"
        >>> feed = Document("feed", f"<feed xmlns='http://www.w3.org/2005/Atom'>{entry * 2}</feed>")
        >>> [each.document_id for each in cap.documents(feed)]
        ['feed#0', 'feed#1']
        """
        found = self._contents(document, limits)
        for each in found:
            if (warning := self.mismatch(each.payload or b"")) is not None:
                (on_warning or logging.getLogger("sardonyx").warning)(f"{each.document_id}: {warning}")
        return found

    def _contents(self, document: Document, limits: Limits | None) -> list[Document]:
        """As `documents`, without the warnings."""
        try:
            contents = self.unwrap(document.payload or b"", limits)
        except DocumentError:
            return [document]
        name = document.document_id
        return [
            replace(document, document_id=f"{name}#{number}" if len(contents) > 1 else name, payload=content)
            for number, content in enumerate(contents)
        ] or [document]

    def unwrap(self, payload: bytes | str, limits: Limits | None = None) -> list[bytes]:
        """The contents of an envelope, in UTF-8; none unless the payload is one, with a document of this format in it.

        Raises `DocumentError` for an envelope that cannot be read. Thread-safe.
        """
        contents = unwrap(payload, self.envelopes, limits)
        return contents if any(self.mismatch(each) is None for each in contents) else []

    def mismatch(self, payload: bytes | str) -> str | None:
        """A warning for a document of another format; None for all others, malformed ones included. Thread-safe."""
        try:
            if self.facts(payload, brief=True).is_recognised:
                return None
        except DocumentError:
            return None
        return self._other_format(payload)

    def _format_filters(self) -> Sequence[str]:
        """Filters of which a document satisfies one exactly if `Facts.is_recognised`."""
        places = self.document
        stated = (*places.id, *(places.title if self.feed else ()))
        return places.root or [f"normalize-space(translate({each}, '{_OTHER_SPACES}', ''))" for each in stated]

    def _other_format(self, payload: bytes | str) -> str:
        """The warning for a document that is not recognised."""
        root = root_name(payload) or ("json" if is_json(payload) else "?")
        is_envelope = any(each.root == root for each in self.envelopes)
        advice = (
            "this envelope holds no document of that format, or was kept whole (see the stream setting `unwrap`)"
            if is_envelope
            else "check its format and namespace"
        )
        return f"the profile {self.name} does not recognise <{root[:100]}>, so queries may miss it: {advice}"

    def areas(self, payload: bytes | str) -> list[tuple[tuple[str, ...], tuple[int, int] | None]]:
        """The texts in which a document says its areas, for each of its parts, and where the part starts and ends.

        A document without parts is one. Raises `DocumentError`.

        >>> cap = Profile.load("cap")
        >>> cap.areas("<a/>"), [len(texts) for texts, _ in cap.areas(cap.sample("flood.xml"))]
        ([((), None)], [1, 1])
        """
        regions = self.regions(payload)
        return [(tuple(text for block in each.blocks for text in block.shapes), each.span) for each in regions]

    def regions(self, payload: bytes | str) -> list[Region]:
        """As `areas`, with geocodes, and grouped by area block. Raises `DocumentError`."""
        nodes: dict[str, list[MatchedNode]] = {place: [] for place in _AREA_PLACES}
        for result in self._area_reader._first_nodes(payload, _AREA_NODES + 1):
            if len(result.nodes) > _AREA_NODES:
                raise LimitError(f"the document has more than {_AREA_NODES:,} areas")
            nodes[result.subscription_id.partition(" ")[0]] += result.nodes
        return regions_of(nodes)

    def split(self, feed: bytes | str) -> Iterator[Entry]:
        """The entries of a feed, each with the elements around it. Raises `DocumentError`.

        >>> rss = Profile.load("rss")
        >>> feed = "<rss><channel><title>News</title><item>1</item><item>2</item></channel></rss>"
        >>> [entry.payload for entry in rss.split(feed)][1]
        '<rss><channel><title>News</title><item>2</item></channel></rss>'
        """
        if self.feed is None:
            raise SettingsError(f"documents of the profile {self.name!r} cannot be split into entries")
        try:
            yield from ParsedFeed(single(feed)[0]).split(self.feed.entry, self.prefixes(), ignore_counters=False)
        except SubscriptionError as error:
            raise SettingsError(f"{self.folder}: feed.entry: {error}") from None

    @cached_property
    def _facts_reader(self) -> Broker:
        """Finds what a document says of itself, all at once."""
        places = [place for place in Places.model_fields if place not in _AREA_PLACES]
        return self._reader(places, places_of(self.display))

    @cached_property
    def _brief_reader(self) -> Broker:
        unread = (*_AREA_PLACES, *_TEXT_PLACES, *(() if self.feed else ("title",)))
        return self._reader([place for place in Places.model_fields if place not in unread])

    @cached_property
    def _area_reader(self) -> Broker:
        return self._reader(_AREA_PLACES)

    def _reader(self, places: Sequence[str], others: Iterable[tuple[str, Sequence[str]]] = ()) -> Broker:
        queries = (
            (f"{place} {number:04}", query, "xpath", self.prefixes())  # matches are sorted by id
            for place, paths in (*((each, getattr(self.document, each)) for each in places), *others)
            for number, query in enumerate(paths)
        )
        return _broker(queries, self.folder)


@cache
def _included() -> list[Profile]:
    return [Profile.load(name) for name in Profile.names()]


@cache
def _load(name: str) -> Profile:
    is_name = re.fullmatch(r"[\w-]+", name) is not None
    folder = _FOLDER / name if is_name and (_FOLDER / name / _FILE).is_file() else Path(name)
    if not (folder / _FILE).exists():
        known = ", ".join(Profile.names())
        raise SettingsError(f"there is no profile {name!r}; there are {known}, and folders of your own with a {_FILE}")
    said = read_mapping(folder / _FILE, "profile")
    return Profile(**{**said, "name": folder.resolve().name, "folder": str(folder)})


def _broker(queries: Any, folder: str) -> Broker:
    # Whether JSON is accepted is decided where documents are matched.
    broker = QuietBroker(BrokerSettings(limits=Limits(json_documents=True)))
    rows = [dict(zip(("subscription_id", "query", "language", "namespaces"), row, strict=True)) for row in queries]
    refused = broker.register_many(rows).refused
    if refused:
        raise SettingsError(f"{folder}: {refused[0]}")
    return broker


def _follow_up_title(is_cancellation: bool, ids: Sequence[str]) -> str:
    kind = "Cancellation" if is_cancellation else "Update"
    more = f" and {len(ids) - 1:,} more" if len(ids) > 1 else ""
    return f"{kind} of {ids[0]}{more}" if ids else kind


def _references(text: str, own_sender: str | None) -> Iterator[tuple[str | None, str, datetime | None]]:
    """Read `sender,id,time` triples, separated by white space. A bare id refers to the document's own sender."""
    # Some senders put spaces after commas, or commas between triples.
    for word in re.sub(r" ?, ?", ",", text).split():
        fields = word.split(",")
        if len(fields) == 1:
            yield own_sender, word, None
        for start in range(0, len(fields) - 1, 3):
            sender, name, *time = fields[start : start + 3]
            yield sender or own_sender, name, read_time("".join(time))


def read_time(text: str) -> datetime | None:
    """A time as XML formats and feeds write it, in UTC; None for anything else.

    >>> read_time("2026-05-04T14:40:00+02:00").isoformat(), read_time("Mon, 04 May 2026 12:40:00 GMT").hour
    ('2026-05-04T12:40:00+00:00', 12)
    >>> read_time("yesterday")
    """
    try:
        return parse_time(text, small_numbers=False)
    except ValueError:
        return None
