"""`RoutingTable`: what is wanted elsewhere, and which links therefore take a document.

Each routing query leads to a *target*: a site, by its name, or a link, as `LINK` and the neighbour's name.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.broker import Broker
from sardonyx.errors import GenerationError
from sardonyx.inputs import payloads
from sardonyx.model import Document
from sardonyx.routing import entries
from sardonyx.routing.entries import Entries
from sardonyx.routing.interests import EVERYTHING, Change, Interests, filters_of
from sardonyx.routing.parts import IN_PARTS, LINK, needed, needs_of
from sardonyx.routing.sites import Sites

__all__ = ["Hop", "RoutingTable", "by_target"]

_PLACEHOLDERS = ("\n", f"\n{entries.SILENT_KEY}")
"""End the ids of the queries that stand for everything, until a target's own are known."""
_ROOTS = ":"
"""In the target of a link, begins a hexadecimal bit set of `Sites.bit`: only documents of these roots count."""


class Hop(NamedTuple):
    """A link that takes a document."""

    neighbour: str
    takers: frozenset[str]
    """Who wants it there: sites behind the link, or the link's target, in which case the neighbour routes it again."""
    needs: tuple[frozenset[str], ...] | None
    """What the takers need of it, see `parts.needed`; None for the whole document."""


class RoutingTable:
    """One thread may change it while others route."""

    def __init__(self, site: str, sites: Sites, wanted: Broker) -> None:
        self.site, self.sites, self.wanted = site, sites, wanted
        self.generations: dict[str, int] = {}
        self.needs: dict[str, frozenset[str]] = {}
        """By target, what its transformations need."""
        self.withdrawn_at: dict[str, float] = {}
        """By site or neighbour, when a query last left the table, in seconds since 1970."""
        self._starts: dict[str, dict[str, str]] = {}
        """By neighbour and key, the start of an entry's id, unless it is just the link's target."""

    def start_over(self, by_link: bool) -> None:
        """Forget all queries: each link, or else each site, gets everything until its queries are learned."""
        former = set(self.wanted)
        self._note_withdrawals(self.sites.neighbours, former)
        if by_link:
            ids = [f"{LINK}{other}\n{entries.SILENT_KEY}" for other in self.sites.neighbours[self.site]]
        else:
            ids = [f"{other}\n" for other in self.sites.neighbours if other != self.site]
        self.wanted.register_many([(name, EVERYTHING) for name in ids])
        self.wanted.unregister(former.difference(ids))
        self.generations, self._starts = {}, {}

    def learn_link(self, neighbour: str, changed: Entries) -> None:
        """Apply changes of a neighbour's aggregated table, as `entries.for_site` gave them."""
        if not changed:
            return
        link, every_root = LINK + neighbour, self.sites.roots(self.site, neighbour)
        present = {key: value.decode() for key, value in changed.items() if value is not None}
        starts = self._starts.setdefault(neighbour, {})
        former = [f"{starts.pop(key, link)}\n{key}" for key, value in changed.items() if value is None]
        in_parts: dict[str, list[int]] = {}
        ids: list[str] = []
        rows = []
        for key, row in zip(present, entries.rows_of(present.values()), strict=True):
            before, start = starts.pop(key, link), None
            if roots := every_root & entries.roots_of(row["roots"], self.sites) if "roots" in row else every_root:
                start = link if roots == every_root else f"{link}{_ROOTS}{roots:x}"
                if "needs" in row:
                    in_parts.setdefault(start, []).append(len(ids))
                    start += IN_PARTS
                ids.append(f"{start}\n{key}")
                rows.append(row)
                if start != link:
                    starts[key] = start
            if start != before:
                former.append(f"{before}\n{key}")
        queries = entries.table_of(rows, ids)
        for target, numbers in in_parts.items():
            lines = needs_of(queries.take(numbers))
            self.needs[target] = needed([self.needs[target], lines]) if target in self.needs else lines
        self._note_withdrawals([neighbour], former)
        self._replace(former, queries)

    def _note_withdrawals(self, sites: Iterable[str], ids: Iterable[str]) -> None:
        """Call it before the queries with these ids are removed or replaced."""
        if any(not name.endswith(_PLACEHOLDERS) and name in self.wanted for name in ids):
            self.withdrawn_at = self.withdrawn_at | dict.fromkeys(sites, time.time())

    def _replace(self, former: list[str], queries: pa.Table) -> None:
        # New ones first: while both are there, a link carries too much, and never too little.
        if queries.num_rows:
            # Not `register_many`, whose warnings cost as much as indexing and are for the subscriber's site.
            register = self.wanted.index.register
            plain, *sharper = filters_of(queries)
            for table in sharper:
                refused = {row for row, _, _ in register(table, stored=True)}
                done = [name for row, name in enumerate(table["subscription_id"].to_pylist()) if row not in refused]
                plain = plain.filter(pc.invert(pc.is_in(plain["subscription_id"], pa.array(done, pa.string()))))
            # What this site cannot read, because its limits are lower, stands for everything.
            unread = [(name, EVERYTHING) for _, name, _ in register(plain) if name]
            if unread:
                self.wanted.register_many(unread)
        self.wanted.unregister(former)

    def learn(self, news: Interests | Change) -> bool:
        """See `Router.learn`."""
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
        lines = needs_of(queries)
        # What is needed grows before the queries are known: a part has too much, and never too little.
        self.needs[news.site] = needed([self.needs.get(news.site, frozenset()), lines])
        ending = pc.if_else(pc.is_null(needs), "\n", f"{IN_PARTS}\n")
        ids = pc.binary_join_element_wise(news.site, ending, queries["subscription_id"], "").combine_chunks()
        targets = [f"{news.site}\n", f"{news.site}{IN_PARTS}\n"]
        former = []
        if isinstance(news, Interests) or known is None:
            all_ids = pa.array(self.wanted.index.ids())
            own = all_ids.filter(pc.or_(*(pc.starts_with(all_ids, target) for target in targets)))
            former = own.filter(pc.invert(pc.is_in(own, value_set=ids))).to_pylist()
        if isinstance(news, Change):
            # A query that stays may need more or less than before.
            changed = {target + name for target in targets for name in queries["subscription_id"].to_pylist()}
            former += [target + name for target in targets for name in news.withdrawn]
            former += sorted(changed - set(ids.to_pylist()))
        self._note_withdrawals([news.site], [*former, *pc.filter(ids, pc.is_valid(needs)).to_pylist()])
        self._replace(former, queries.set_column(0, "subscription_id", ids))
        if isinstance(news, Interests):
            self.needs[news.site] = lines
        self.generations[news.site] = news.generation
        return True

    def match(self, documents: Iterable[Document]) -> list[list[str]]:
        """For each document the id of one query of each target that wants it, or for which that is undecided."""
        batch = payloads.many(list(documents))
        threads = self.wanted.settings.threads or os.cpu_count() or 1
        found: list[list[str]] = []
        for part in batch.parts:
            wanted, errors = self.wanted.index.route_batch(part.payloads, part.streams, threads)
            ids = payloads.ids_by_row(wanted, len(part.payloads))
            for error in pa.record_batch(errors).to_pylist():
                if error["subscription_id"] is not None:
                    ids[error["document"]].append(error["subscription_id"])
            found += ids
        return found

    def hops(self, root: str, wanted_by: Sequence[str], is_unread: bool = False) -> Iterator[Hop]:
        """The links that take a document on the tree of `root`, given what `match` found; all if `is_unread`."""
        whole = {name.partition("\n")[0] for name in wanted_by}
        by_site = by_target(wanted_by).keys()
        by_link: dict[str, set[str]] = {}
        for target in by_site:
            if target.startswith(LINK):
                neighbour, _, roots = target.removeprefix(LINK).partition(_ROOTS)
                if not roots or int(roots, 16) & self.sites.bit(root):
                    by_link.setdefault(neighbour, set()).add(target)
        for neighbour, behind in self.sites.behind(self.site, root).items():
            targets = sorted(behind & by_site | by_link.get(neighbour, set()))
            if targets or is_unread:
                needs = tuple(lines for target in targets if (lines := self.needs.get(target)) is not None)
                is_whole = is_unread or len(needs) < len(targets) or not whole.isdisjoint(targets)
                takers = frozenset(target.partition(_ROOTS)[0] for target in targets)
                yield Hop(neighbour, takers, None if is_whole else needs)


def by_target(ids: Iterable[str]) -> dict[str, str]:
    """The targets that queries lead to, each with its own id of one."""
    return {target.removesuffix(IN_PARTS): query for target, _, query in (name.partition("\n") for name in ids)}
