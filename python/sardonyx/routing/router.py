"""`Router`: one pass over a document decides which neighbours take it, and whom it notifies here."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import chain, groupby
from pathlib import Path
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx._core import is_json
from sardonyx.broker import Broker, QuietBroker, Routes
from sardonyx.errors import DocumentError, GenerationError, SettingsError
from sardonyx.generations import clean, publish_generation
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.given_times import as_text
from sardonyx.kafka.records import Headers, Record
from sardonyx.model import DeadLetter, Document, GivenId, Notification, checked_ids
from sardonyx.routing.answers import answers
from sardonyx.routing.heartbeats import Watermark
from sardonyx.routing.interests import EVERYTHING, Change, Interests
from sardonyx.routing.parts import LINK, Cargo, Part, part_of, with_version
from sardonyx.routing.records import Arrival, dead_letter, notification, ordering_headers, refusal
from sardonyx.routing.sites import Sites
from sardonyx.routing.table import Hop, RoutingTable, by_target
from sardonyx.routing.table_versions import TableVersion
from sardonyx.routing.versions import Versions, WatchedVersions
from sardonyx.settings import BrokerSettings
from sardonyx.system.durable import read_json, write_json

__all__ = ["SERVICE_PREFIX", "Router"]

SERVICE_PREFIX = "service:"
"""Starts the ids of a service's filters. It matches again, so `matched` also gets what is undecided for them."""

_STATE = "router.json"

_LOCAL = ("limit", "doctype_forbidden")
"""Why a site refuses documents that others may take: their `Limits` differ."""

_LinkVersions = Callable[[frozenset[str]], TableVersion]
"""The version of the table for the sites behind a link."""


@dataclass(frozen=True, slots=True)
class _CountingRoutes(Routes):
    """Also tells how many of a report's notifications belong to each document."""

    match_counts: dict[int, int] = field(default_factory=dict)
    """By the number of a document, if it satisfies any filter or transformation."""

    def add(self, matches: Any, wanted_by: Any, documents: int) -> None:
        """Add the core's tables for the next documents."""
        rows, counts = pc.value_counts(pa.record_batch(matches)["document"]).flatten()
        first = len(self.wanted_by)
        self.match_counts.update(zip((first + row for row in rows.to_pylist()), counts.to_pylist(), strict=True))
        super().add(matches, wanted_by, documents)


class Router:
    """Routes the documents of one site.

    `broker` holds the subscriptions of `site`. `wanted` is the routing table of another router; by default it is new.
    One thread may call `learn` while others route.

    >>> import pyarrow as pa
    >>> london = Router("london", Sites([("paris", "london"), ("london", "oslo")]), Broker())
    >>> severe = pa.table({"subscription_id": ["1"], "query": ["/alert[severity = 'Severe']"]})
    >>> london.learn(Interests.of("oslo", 1, severe)), london.learn(Interests.of("paris", 1, severe.slice(0, 0)))
    (True, True)
    >>> alerts = [f"<alert><severity>{word}</severity></alert>" for word in ("Severe", "Minor")]
    >>> london.interested([Document(str(number), alert) for number, alert in enumerate(alerts)])
    [{'oslo'}, set()]
    """

    def __init__(self, site: str, sites: Sites, broker: Broker, wanted: Broker | None = None) -> None:
        """`broker` holds the subscriptions of this site; `wanted` is that of another router, to decide as it does."""
        if wanted is None:
            # A site that has announced nothing yet wants everything: too much is slow, too little is lost.
            wanted = QuietBroker(broker.settings)
            wanted.register_many([(f"{other}\n", EVERYTHING) for other in sites.neighbours if other != site])
        self._set(site, sites, broker, wanted, {})

    def _set(self, site: str, sites: Sites, broker: Broker, wanted: Broker, generations: dict[str, int]) -> None:
        self.site = site
        self.sites = sites
        self.broker = broker
        self.table = RoutingTable(site, sites, wanted)
        self.table.generations = generations
        self.stale: frozenset[str] = frozenset()
        """Sites whose newest subscriptions the table may lack: the links to them take every document, whole."""
        self.watermarks: Mapping[str, Watermark] = {}
        """The subscriptions of other sites that the table is known to include; projections name them."""
        self.versions: Versions = WatchedVersions(broker)
        """The recent edits of the transformations in `broker`."""

    @property
    def generations(self) -> dict[str, int]:
        """The last known generation of each site that has announced its interests."""
        return self.table.generations

    @generations.setter
    def generations(self, generations: dict[str, int]) -> None:
        self.table.generations = generations

    @property
    def needs(self) -> dict[str, frozenset[str]]:
        """The paths to keep for each site that accepts projected documents, see `parts.needed`."""
        return self.table.needs

    @needs.setter
    def needs(self, needs: dict[str, frozenset[str]]) -> None:
        self.table.needs = needs

    @property
    def wanted(self) -> Broker:
        """The routing queries of other sites. Each id is the site's name, a line feed, and its own id of the query.

        Where a projection is enough, a tab follows the name.
        """
        return self.table.wanted

    def save(self, folder: str | Path) -> None:
        """Write it to a folder, which any process can load: index files and `router.json`, which names them.

        An earlier save is replaced atomically; processes that have its files open keep them. Join state is not saved.
        See `load` for an example.
        """
        root = Path(folder)
        files = {}
        for name, broker in (("subscriptions", self.broker), ("wanted", self.table.wanted)):
            files[name] = Path(publish_generation(broker, root / name).path).name
        links = sorted(map(list, self.sites.links))
        needs = {site: sorted(lines) for site, lines in self.needs.items()}
        known = {"generations": self.generations, "needs": needs, "withdrawn_at": self.table.withdrawn_at}
        versions = self.versions.saved(self.broker)
        write_json(root / _STATE, {"site": self.site, "links": links, **known, "versions": versions, **files})
        for name in files:
            clean(root / name)

    @classmethod
    def load(cls, folder: str | Path, settings: BrokerSettings | None = None) -> Router:
        """The router that was saved in a folder. Raises `GenerationError`.

        >>> import tempfile
        >>> import pyarrow as pa
        >>> paris = Router("paris", Sites([("paris", "london")]), Broker())
        >>> _ = paris.learn(Interests.of("london", 7, pa.table({"subscription_id": ["1"], "query": ["/alert"]})))
        >>> with tempfile.TemporaryDirectory() as folder:
        ...     paris.save(folder)
        ...     router = Router.load(folder)
        >>> router.site, router.generations, router.reasons([Document("1", "<alert/>")])
        ('paris', {'london': 7}, [{'london': '1'}])
        """
        root = Path(folder)
        state = read_json(root / _STATE)
        if state is None:
            raise GenerationError(f"{root} holds no router; Router.save writes one")
        router = cls.__new__(cls)
        broker = Broker.load(root / "subscriptions" / state["subscriptions"], settings)
        wanted = QuietBroker.load(root / "wanted" / state["wanted"], settings)
        sites = Sites([(one, other) for one, other in state["links"]])
        router._set(state["site"], sites, broker, wanted, state["generations"])
        router.needs = {site: frozenset(lines) for site, lines in state.get("needs", {}).items()}
        router.table.withdrawn_at = state.get("withdrawn_at", {})
        router.versions = WatchedVersions(broker, state.get("versions"))
        return router

    def editing(self, subscription_ids: GivenId | Iterable[GivenId]) -> AbstractContextManager[None]:
        """A context in which to register, replace or remove these subscriptions of `broker`, and no others.

        The router keeps their former versions for a week, also through `save`, so that a projection that was made for
        one still gives its result. After a change outside this context, it logs a warning at the next projection.

        >>> oslo = Router("oslo", Sites([("paris", "oslo")]), Broker())
        >>> with oslo.editing("names"):
        ...     oslo.broker.register("names", "for $order in /order return $order/name", language="xquery")
        """
        return self.versions.editing(self.broker, checked_ids(subscription_ids))

    def learn(self, news: Interests | Change) -> bool:
        """Apply another site's interests, or a change of them; returns False if they are stale.

        Raises `GenerationError` for a change since a generation that is not known here: then all interests are needed.
        """
        return self.table.learn(news)

    def reasons(self, documents: Iterable[Document]) -> list[dict[str, str]]:
        """For each document the interested sites, each with the id of one matching routing query.

        A site that has announced nothing yet gets everything, with an empty id. An undecided query counts as a match. A
        document that is not well-formed matches nothing.

        >>> paris = Router("paris", Sites([("paris", "london")]), Broker())
        >>> paris.reasons([Document("1", "<alert/>"), Document("2", "<alert>")])
        [{'london': ''}, {}]
        """
        return [by_target(ids) for ids in self.table.match(documents)]

    def interested(self, documents: Iterable[Document]) -> list[set[str]]:
        """For each document the interested sites; `reasons` says why."""
        return [set(sites) for sites in self.reasons(documents)]

    def explain(self, document: Document) -> list[Cargo]:
        """What each link would carry of a document that is published here. Nothing changes.

        >>> paris = Router("paris", Sites([("paris", "london")]), Broker())
        >>> paris.explain(Document("1", b"<alert/>"))
        [Cargo(link='london', form='whole', size_bytes=8, steps=())]
        """
        payload, limits = as_bytes(document.payload), self.broker.settings.limits
        found = []
        for hop in self.table.hops(self.site, [*self.table.match([document])[0], *self._stale_ids()]):
            part = None if hop.needs is None else part_of(payload, hop.takers, hop.needs, limits)
            found.append(Cargo.of(hop.neighbour, payload, part, hop.needs or ()))
        return found

    def route(self, arrivals: Sequence[Arrival]) -> list[Record]:
        """The Kafka records for these documents. Those of each link and subscription keep the order of `arrivals`.

        >>> paris = Router("paris", Sites([("paris", "london")]), Broker())
        >>> [(record.topic, record.key) for record in paris.route([Arrival(Document("1", b"<alert/>"))])]
        [('link.london', b'1')]
        """
        records: list[Record] = []
        watermarks = self.watermarks  # from before the table is asked, and its withdrawals from afterwards
        for in_part, run in groupby(self._repaired(arrivals), lambda arrival: bool(arrival.parts)):
            version_for = cache(lambda sites: TableVersion.of(watermarks, self.table.withdrawn_at, sites))
            records += (self._pass_on if in_part else self._route_whole)(list(run), version_for)
        return records

    def _repaired(self, arrivals: Sequence[Arrival]) -> Sequence[Arrival]:
        """Documents are repaired where they are published, so that other sites need no `limits.repair`."""
        if not (repairer := self.broker._repairer).is_on:
            return arrivals
        return [
            arrival if arrival.root else arrival._replace(document=repairer.document(arrival.document))
            for arrival in arrivals
        ]

    def _stale_ids(self) -> list[str]:
        """A stale site counts like a site that has announced nothing."""
        return [f"{site}\n" for site in sorted(self.stale)]

    def _route_whole(self, arrivals: Sequence[Arrival], version_for: _LinkVersions) -> list[Record]:
        # One pass over each document decides who wants it, here and elsewhere.
        routes = _CountingRoutes(self.table.wanted.index)
        report = self.broker.publish_many([arrival.document for arrival in arrivals], together=False, routes=routes)
        letters = list(report.dead_letters)
        unread, limits = _unread(letters), self.broker.settings.limits
        if letters and not limits.json_documents:  # other sites may read JSON
            unread.update(each.document.document_id for each in arrivals if is_json(each.document.payload or b""))
        records: list[Record] = []
        undecided = {one.document_id for one in letters if (one.subscription_id or "").startswith(SERVICE_PREFIX)}
        links: dict[tuple[object, ...], list[Hop]] = {}
        stale = self._stale_ids()
        refused = {one.document_id for one in letters if one.subscription_id is None}
        for number, (arrival, wanted_by) in enumerate(zip(arrivals, routes.wanted_by, strict=True)):
            document, root = arrival.document, arrival.root or self.site
            # Another document of the batch may have the id of a refused one.
            if stale and (document.document_id not in refused or self._is_readable(document)):
                wanted_by = [*wanted_by, *stale]
            # The site that published it could read it, and so may those behind this one.
            is_unread = arrival.root is not None and document.document_id in unread
            is_matched = number in routes.matched or (document.document_id in undecided and bool(document.payload))
            if not (wanted_by or is_unread or is_matched):
                continue
            key, payload, headers = document.document_id.encode(), document.payload, self._headers(arrival)
            assert isinstance(payload, bytes), "it has been matched"
            if is_matched:
                records.append(Record("matched", key, payload, _for_subscribers(headers)))
            if not (wanted_by or is_unread):
                continue
            if root not in self.sites.neighbours:
                letters.append(DeadLetter.of(_unknown_root(document.document_id, root)))
                continue
            decision = (root, is_unread, *wanted_by)
            if decision not in links:
                links[decision] = list(self.table.hops(root, wanted_by, is_unread))
            for hop in links[decision]:
                topic = f"link.{hop.neighbour}"
                part = None if hop.needs is None else part_of(payload, hop.takers, hop.needs, limits)
                if part is None:
                    records.append(Record(topic, key, payload, headers))
                else:
                    header = with_version(part[1], version_for(self.sites.behind(self.site, root)[hop.neighbour]))
                    records.append(Record(topic, key, part[0], [*headers, ("parts", header.encode())]))
        records += _attributed(report, arrivals, routes.match_counts)
        records += map(refusal, letters)
        return records

    def _is_readable(self, document: Document) -> bool:
        try:
            QuietBroker(self.broker.settings).match(document.payload or b"")
        except DocumentError:
            return False
        return True

    def _pass_on(self, arrivals: Sequence[Arrival], version_for: _LinkVersions) -> list[Record]:
        """The records of documents that came in part: each link takes what is needed behind it.

        Joins do not see them. For who has one that is satisfied, the document would have come whole.
        """
        records: list[Record] = []
        readable: list[Arrival] = []
        parts: list[Part] = []
        for arrival in arrivals:
            try:
                parts.append(Part.read(arrival.parts or ""))
            except ValueError as error:
                reason = f"its header parts cannot be read: {error}"
                records.append(dead_letter(arrival.document.document_id, "not_well_formed", reason))
            else:
                readable.append(arrival)
        documents = [arrival.document for arrival in readable]
        news, letters = answers(self.site, self.broker, self.versions, documents, parts)
        unread, limits = _unread(letters), self.broker.settings.limits
        for arrival, part, wanted_by in zip(readable, parts, self.table.match(documents), strict=True):
            name, payload, root = arrival.document.document_id, arrival.document.payload, arrival.root or self.site
            if root not in self.sites.neighbours:
                letters.append(DeadLetter.of(_unknown_root(name, root)))
                continue
            behind = self.sites.behind(self.site, root)
            undecided = {
                neighbour
                for neighbour, sites in behind.items()
                if name in unread or self._is_for_other_table(part, sites, version_for(sites))
            }
            for hop in self._onward(root, part, [*wanted_by, *self._stale_ids()], undecided):
                assert isinstance(payload, bytes), "it has been matched"
                came = replace(part, sites=hop.takers, table=TableVersion())
                smaller = None if hop.needs is None else part_of(payload, hop.takers, hop.needs, limits, came)
                value, header = smaller or (payload, came.header())
                table = part.table.shared_with(version_for(behind[hop.neighbour])) if smaller else part.table
                headers = [*self._headers(arrival), ("parts", with_version(header, table).encode())]
                records.append(Record(f"link.{hop.neighbour}", name.encode(), value, headers))
        records += chain.from_iterable(map(_notifications, news, readable, strict=True))
        return [*records, *map(refusal, letters)]

    def _is_for_other_table(self, part: Part, sites: frozenset[str], own: TableVersion) -> bool:
        """Whether a part may have been made for a query of these sites that this table no longer has, or not yet."""
        made_for, withdrawn_at = part.table, self.table.withdrawn_at
        if made_for.is_unsettled or made_for.is_ahead_of(own):
            return True
        if not (withdrawals := [withdrawn_at[site] for site in sites if site in withdrawn_at]):
            return False
        # Offsets hold whatever the clocks say; the time covers a withdrawal whose watermark has not come yet.
        return made_for.time is None or own.is_ahead_of(made_for) or made_for.time < max(withdrawals)

    def _onward(self, root: str, part: Part, wanted_by: Sequence[str], undecided: set[str]) -> Iterator[Hop]:
        """The links that take a part: those to the sites that it names, and, if it is for this link, who wants it.

        A routing query holds on a part if its transformation has something for the document. The table cannot
        judge the part for the `undecided` neighbours, so these get it unchanged.
        """
        hops = {hop.neighbour: hop for hop in self.table.hops(root, wanted_by)}
        is_open = LINK + self.site in part.sites
        for neighbour, behind in self.sites.behind(self.site, root).items():
            named = frozenset(behind if is_open and neighbour in undecided else behind & part.sites)
            hop = hops.get(neighbour, Hop(neighbour, frozenset(), None))
            if takers := named | hop.takers if is_open else named:
                # What a site needs whose queries do not hold here is not known.
                is_known = named <= hop.takers and neighbour not in undecided
                yield Hop(neighbour, takers, hop.needs if is_known else None)

    def _headers(self, arrival: Arrival) -> Headers:
        document, root = arrival.document, arrival.root or self.site
        # The tree of a site with one link is that of its neighbour. Sites behind that one need not know it yet.
        tree = self.site if self.sites.neighbours.get(root) == (self.site,) else root
        origin = arrival.origin or root
        headers = {
            "document-id": document.document_id,
            "stream": document.stream,
            "timestamp": document.timestamp and as_text(document.timestamp),
            "arrival-time": document.arrival and document.arrival.isoformat(),
            "root-site": tree,
            "source": arrival.source,
            "origin-site": None if origin == tree else origin,
        }
        texts = ((name, text.encode()) for name, text in headers.items() if text)
        return [*ordering_headers(arrival.ordering_key), *texts]


def _attributed(
    notifications: Iterable[Notification], arrivals: Sequence[Arrival], match_counts: Mapping[int, int]
) -> Iterator[Record]:
    """The records of a report's notifications, in which publishers may have repeated an id with other keys.

    The results of joins, and the matches of derived documents, get no ordering key.
    """
    matched = iter(sorted(match_counts.items()))
    name: str | None = None
    headers: Headers = ()
    missing = 0
    for news in notifications:
        if not missing and (following := next(matched, None)) is not None:
            number, missing = following
            name = arrivals[number].document.document_id
            headers = ordering_headers(arrivals[number].ordering_key)
        if missing and news.document_id == name and not news.documents:
            missing -= 1
            yield notification(news, headers)
        else:
            yield notification(news)


def _notifications(notifications: Iterable[Notification], arrival: Arrival) -> list[Record]:
    """The records of a document's notifications, each with its ordering key."""
    headers = ordering_headers(arrival.ordering_key)
    return [notification(news, headers) for news in notifications]


def _unread(letters: Iterable[DeadLetter]) -> set[str | None]:
    """The ids of the documents that are beyond the limits of this site."""
    return {one.document_id for one in letters if one.subscription_id is None and one.kind in _LOCAL}


def _for_subscribers(headers: Headers) -> Headers:
    """On a link `root-site` selects the tree; in `matched` it names the site where the document was published."""
    if headers[-1][0] != "origin-site":
        return headers
    named = dict(headers)
    named["root-site"] = named.pop("origin-site")
    return list(named.items())


def _unknown_root(document_id: str, root: str) -> SettingsError:
    return SettingsError(
        f"it comes from the site {root!r}, which is not in this site's links, so it is not forwarded; "
        "all sites need the same links",
        document_id=document_id,
    )
