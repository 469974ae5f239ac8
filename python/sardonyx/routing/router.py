"""`Router`: one pass over a document decides which neighbours take it, and whom it notifies here."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import groupby
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import Broker, Routes
from sardonyx.errors import GenerationError, SettingsError
from sardonyx.generations import clean, publish_generation
from sardonyx.inputs import payloads
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.routing.interests import EVERYTHING, Change, Interests, filters_of
from sardonyx.routing.parts import IN_PARTS, Part, needed, part_of, read_needs
from sardonyx.routing.records import Arrival, Headers, Record, RerootedArrival, notification, refusal
from sardonyx.routing.sites import Sites
from sardonyx.settings import BrokerSettings
from sardonyx.system.durable import read_json, write_json

__all__ = ["Router"]

_STATE = "router.json"

_MOST_TRIES = 10
"""So often documents are matched again while subscriptions change all the time."""

_LOCAL = ("limit", "doctype_forbidden")
"""Why a site refuses documents that others may take: their `Limits` differ."""


class Router:
    """Routes the documents of one site.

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
            wanted = Broker(broker.settings)
            wanted.register_many([(f"{other}\n", EVERYTHING) for other in sites.neighbours if other != site])
        self._set(site, sites, broker, wanted, {})

    def _set(self, site: str, sites: Sites, broker: Broker, wanted: Broker, generations: dict[str, int]) -> None:
        self.site = site
        self.sites = sites
        self.broker = broker
        self.generations = generations
        """Of each site that has announced its interests, the generation that is known here."""
        self.needs: dict[str, frozenset[str]] = {}
        """What each site needs that may do with parts of documents, see `parts.needed`."""
        self._wanted = wanted

    @property
    def wanted(self) -> Broker:
        """What other sites want. Each id is the site's name, a line feed, and the site's own id of the query.

        Where a part of a document is enough, a tab follows the name.
        """
        return self._wanted

    def save(self, folder: str | Path) -> None:
        """Write it to a folder, from which any process maps it: index files and `router.json`, which names them.

        What is there is replaced at once; who has the former files open keeps them. What joins remember of documents is
        not in it. The example is that of `load`.
        """
        root = Path(folder)
        files = {}
        for name, broker in (("subscriptions", self.broker), ("wanted", self._wanted)):
            files[name] = Path(publish_generation(broker, root / name).path).name
        links = sorted(map(list, self.sites.links))
        needs = {site: sorted(lines) for site, lines in self.needs.items()}
        known = {"generations": self.generations, "needs": needs}
        write_json(root / _STATE, {"site": self.site, "links": links, **known, **files})
        for name in files:
            clean(root / name)

    @classmethod
    def load(cls, folder: str | Path, settings: BrokerSettings | None = None) -> Router:
        """The router that was saved in a folder; its indexes are mapped, not read. Raises `GenerationError`.

        >>> import tempfile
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
        broker, wanted = (Broker.load(root / name / state[name], settings) for name in ("subscriptions", "wanted"))
        sites = Sites([(one, other) for one, other in state["links"]])
        router._set(state["site"], sites, broker, wanted, state["generations"])
        router.needs = {site: frozenset(lines) for site, lines in state.get("needs", {}).items()}
        return router

    def learn(self, news: Interests | Change) -> bool:
        """Take over what another site wants; False if it is not newer than what is known.

        Raises `GenerationError` for a change since a generation that is not known here: then all interests are needed.
        """
        known = self.generations.get(news.site)
        if known is not None and known >= news.generation:
            return False
        if isinstance(news, Change) and news.since != (known or 0):
            raise GenerationError(
                f"the interests of {news.site} are known up to generation {known or 0}, and this change is since "
                f"generation {news.since}: send all of them"
            )
        queries = news.queries.combine_chunks()
        needs = queries["needs"] if "needs" in queries.column_names else pa.nulls(queries.num_rows, pa.string())
        lines = needed(read_needs(text) or frozenset() for text in pc.unique(needs).to_pylist())
        # What is needed grows before the queries are known: a part has too much, and never too little.
        self.needs[news.site] = needed([self.needs.get(news.site, frozenset()), lines])
        ending = pc.if_else(pc.is_null(needs), "\n", f"{IN_PARTS}\n")
        ids = pc.binary_join_element_wise(news.site, ending, queries["subscription_id"], "").combine_chunks()
        plain, *sharper = filters_of(queries.set_column(0, "subscription_id", ids))
        targets = [f"{news.site}\n", f"{news.site}{IN_PARTS}\n"]
        former = []
        if isinstance(news, Interests) or known is None:
            all_ids = pa.array(self._wanted.index.ids())
            own = all_ids.filter(pc.or_(*(pc.starts_with(all_ids, target) for target in targets)))
            former = own.filter(pc.invert(pc.is_in(own, value_set=ids))).to_pylist()
        if isinstance(news, Change):
            # A query that stays may need more or less than before.
            changed = {target + name for target in targets for name in queries["subscription_id"].to_pylist()}
            former += [target + name for target in targets for name in news.withdrawn]
            former += sorted(changed - set(ids.to_pylist()))
        # New ones first: while both are there, a link carries too much, and never too little.
        report = self._wanted.register_many(plain)
        # What this site cannot read, because its limits are lower, stands for everything.
        unread = [letter.subscription_id for letter in report.refused if letter.kind != "duplicate_id"]
        self._wanted.register_many([(name, EVERYTHING) for name in unread if name is not None])
        for table in sharper:
            self._wanted.register_many(table)
        self._wanted.unregister(former)
        if isinstance(news, Interests):
            self.needs[news.site] = lines
        self.generations[news.site] = news.generation
        return True

    def reasons(self, documents: Iterable[Document]) -> list[dict[str, str]]:
        """For each document the other sites that want it, each with the id of one of its queries that says so.

        One that has announced nothing yet wants everything, for which the id is empty; one of whose queries cannot be
        decided may want it. Nobody wants a document that is not well-formed.

        >>> paris = Router("paris", Sites([("paris", "london")]), Broker())
        >>> paris.reasons([Document("1", "<alert/>"), Document("2", "<alert>")])
        [{'london': ''}, {}]
        """
        batch = payloads.many(list(documents))
        threads = self.broker.settings.threads or os.cpu_count() or 1
        found: list[list[str]] = []
        for part in batch.parts:
            wanted, errors = self._wanted.index.route_batch(part.payloads, part.streams, threads)
            ids = payloads.ids_by_row(wanted, len(part.payloads))
            for error in pa.record_batch(errors).to_pylist():
                if error["subscription_id"] is not None:
                    ids[error["document"]].append(error["subscription_id"])
            found += ids
        return [_by_site(ids) for ids in found]

    def interested(self, documents: Iterable[Document]) -> list[set[str]]:
        """For each document the other sites that want it; `reasons` says why."""
        return [set(sites) for sites in self.reasons(documents)]

    def route(self, arrivals: Sequence[Arrival]) -> list[Record]:
        """The records that documents lead to. Those of each link and subscription keep the order of `arrivals`.

        >>> paris = Router("paris", Sites([("paris", "london")]), Broker())
        >>> [(record.topic, record.key) for record in paris.route([Arrival(Document("1", b"<alert/>"))])]
        [('link.london', b'1')]
        """
        records: list[Record] = []
        for in_part, run in groupby(arrivals, lambda arrival: bool(arrival.parts)):
            records += (self._pass_on if in_part else self._route_whole)(list(run))
        return records

    def _route_whole(self, arrivals: Sequence[Arrival]) -> list[Record]:
        # One pass over each document decides who wants it, here and elsewhere.
        routes = Routes(self._wanted.index)
        report = self.broker.publish_many([arrival.document for arrival in arrivals], routes=routes)
        letters = list(report.dead_letters)
        unread = {one.document_id for one in letters if one.subscription_id is None and one.kind in _LOCAL}
        records: list[Record] = []
        links: dict[tuple[object, ...], list[tuple[str, Collection[str] | None]]] = {}
        for number, (arrival, wanted_by) in enumerate(zip(arrivals, routes.wanted_by, strict=True)):
            document, root = arrival.document, arrival.root or self.site
            # The site that published it could read it, and so may those behind this one.
            is_unread = arrival.root is not None and document.document_id in unread
            is_matched = number in routes.matched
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
                links[decision] = list(self._links(root, wanted_by, is_unread))
            for topic, takers in links[decision]:
                part = part_of(payload, takers, self.needs) if takers else None
                if part is None:
                    records.append(Record(topic, key, payload, headers))
                else:
                    records.append(Record(topic, key, part[0], [*headers, ("parts", part[1].encode())]))
        records += map(notification, report)
        records += map(refusal, letters)
        return records

    def _links(
        self, root: str, wanted_by: Sequence[str], is_unread: bool
    ) -> Iterator[tuple[str, Collection[str] | None]]:
        """The topics of the links that take a document; where a part is enough, with the sites that want it."""
        interested = _by_site(wanted_by).keys()
        wanted_whole = {name.partition("\n")[0] for name in wanted_by}
        for neighbour, behind in self.sites.behind(self.site, root).items():
            takers = behind & interested
            if takers or is_unread:
                yield f"link.{neighbour}", takers if not is_unread and wanted_whole.isdisjoint(takers) else None

    def _pass_on(self, arrivals: Sequence[Arrival]) -> list[Record]:
        """The records of documents that came in part: they go on to the sites that they are for, as they are.

        Joins do not see them. For who has one that is satisfied, the document would have come whole.
        """
        parts = [Part.read(arrival.parts or "") for arrival in arrivals]
        records: list[Record] = []
        for arrival, part in zip(arrivals, parts, strict=True):
            document, root = arrival.document, arrival.root or self.site
            if root not in self.sites.neighbours:
                records.append(refusal(DeadLetter.of(_unknown_root(document.document_id, root))))
                continue
            payload, headers = document.payload, self._headers(arrival)
            assert isinstance(payload, bytes), "it has been matched"
            for neighbour, behind in self.sites.behind(self.site, root).items():
                if not behind.isdisjoint(part.sites):
                    records.append(Record(f"link.{neighbour}", document.document_id.encode(), payload, headers))
        return records + self._answers([arrival.document for arrival in arrivals], parts)

    def _answers(self, documents: Sequence[Document], parts: Sequence[Part]) -> list[Record]:
        """What subscriptions of this site say of documents that came in part, without those that need more of them."""
        names = [document.document_id for document in documents]
        for _ in range(_MOST_TRIES):
            generation = self.broker.generation
            report = self.broker.match_batch(documents)
            records: list[Record] = []
            for document, part, told, results in zip(documents, parts, report.ids(), report.results(), strict=True):
                name, ids = document.document_id, self.broker.notification_ids
                ids.observe([(name, document.stream)] if told else ())
                records += (
                    notification(Notification(name, taker, ids.make(name, taker, document.stream), results.get(taker)))
                    for taker in told
                    if part.is_enough(taker, self.broker)
                )
            for row, letter in zip(report.errors["document"].to_pylist(), report.dead_letters(names), strict=True):
                if parts[row].is_enough(letter.subscription_id, self.broker):
                    records.append(refusal(letter))
            if self.broker.generation == generation:
                break  # else a subscription may have been replaced between its answer and the look at what it needs
        return records

    def _headers(self, arrival: Arrival) -> Headers:
        document, root = arrival.document, arrival.root or self.site
        # The tree of a site with one link is that of its neighbour. Sites behind that one need not know it yet.
        tree = self.site if self.sites.neighbours.get(root) == (self.site,) else root
        origin = (arrival.origin if isinstance(arrival, RerootedArrival) else None) or root
        headers = {
            "document-id": document.document_id,
            "stream": document.stream,
            "timestamp": document.timestamp and document.timestamp.isoformat(),
            "arrival-time": document.arrival and document.arrival.isoformat(),
            "root-site": tree,
            "source": arrival.source,
            "parts": arrival.parts,
            "origin-site": None if origin == tree else origin,
        }
        return [(name, text.encode()) for name, text in headers.items() if text]


def _for_subscribers(headers: Headers) -> Headers:
    """On a link `root-site` selects the tree; in `matched` it names the site where the document was published."""
    if headers[-1][0] != "origin-site":
        return headers
    named = dict(headers)
    named["root-site"] = named.pop("origin-site")
    return list(named.items())


def _by_site(ids: Iterable[str]) -> dict[str, str]:
    """The sites that queries stand for, each with its own id of one."""
    return {site.removesuffix(IN_PARTS): query for site, _, query in (name.partition("\n") for name in ids)}


def _unknown_root(document_id: str, root: str) -> SettingsError:
    return SettingsError(
        f"it comes from the site {root!r}, which no link leads to here, so that it is not forwarded; "
        "all sites need the same links",
        document_id=document_id,
    )
