"""What the subscribers of a site want, in the form that other sites need to know."""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, replace

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.routing.generalisation import Generaliser, Query
from sardonyx.subscriptions import tabular

__all__ = ["EVERYTHING", "QUERIES", "CappedQueries", "Change", "Interests", "conditions", "filters_of", "unprojected"]

EVERYTHING = "/*"
"""The routing query that every document satisfies."""

_MORE = ("needs", "sharper", "steps")

QUERIES = pa.schema([*tabular.SCHEMA, *(pa.field(name, pa.string()) for name in _MORE)])
"""Columns of routing queries: those of filters in XPath 1.0, which every site can read, and three more.

`needs` is what is needed of a document; null for the whole document. `sharper` is null, or a JSON object with `query`,
`language`, `namespaces` and `ignore_namespaces` of a filter that takes fewer documents, for sites that can read it.
`steps` is null, or JSON with the steps that a site on the way may run (`restructuring`); it counts only with `needs`.
"""

_BEYOND_XPATH_1 = r"(-case|ends-with|exists|matches|replace|contains-words|search)\s*\(|\$msg"
"""Found in every `xpath` filter that has `$msg` or calls a function which XPath 1.0 lacks, and in few others."""


def conditions(subscriptions: pa.Table) -> pa.Table:
    """Subscriptions as the filters that decide who needs a document: the function `map` of the paper on ONYX.

    Filters in XPath 1.0 stay as they are, and others are weakened to it. Of a transformation its matching part is left,
    and of a join the pattern of each block: whoever has something for a document is satisfied by it here, but not
    always the other way round. None depends on the time. The table has the columns `QUERIES` and the same ids.

    >>> join = "//order->o[sku->a] FOLLOWED BY{a = b, 1 h} //shipment->s[sku->b]"
    >>> conditions(pa.table({"subscription_id": ["1"], "query": [join], "language": ["xscl"]}))["query"].to_pylist()
    ['(//order[./sku]) or (//shipment[./sku])']
    """
    table = tabular.from_table(subscriptions).table.combine_chunks()
    may_be_beyond = pc.fill_null(pc.match_substring_regex(table["query"], _BEYOND_XPATH_1), False)
    stays = pc.and_not(pc.equal(pc.fill_null(table["language"], "xpath"), "xpath"), may_be_beyond)
    others, filters = table.filter(pc.invert(stays)), table.filter(stays)
    for name in _MORE:
        filters = filters.append_column(QUERIES.field(name), pa.nulls(filters.num_rows, pa.string()))
    if not others.num_rows:
        return filters
    found = pa.record_batch(_core.conditions(others))
    nothing = pa.nulls(others.num_rows, pa.string())
    # The blocks of a join may each read a stream of their own.
    streams = pc.if_else(pc.equal(others["language"], "xscl"), nothing, others["stream"])
    no = pa.repeat(False, others.num_rows)
    mapped = {
        "subscription_id": others["subscription_id"],
        "query": pc.fill_null(found["query"], EVERYTHING),
        "language": nothing,
        "namespaces": found["namespaces"],
        "stream": streams,
        "ignore_namespaces": found["ignore_namespaces"],
        "notify_empty": no,
        **{name: found[name] for name in _MORE},
    }
    return pa.concat_tables([filters, pa.table(mapped, schema=QUERIES)])


def unprojected(queries: pa.Table) -> pa.Table:
    """The same routing queries, asking for whole documents."""
    nothing = pa.nulls(queries.num_rows, pa.string())
    for name in ("needs", "steps"):
        queries = queries.set_column(QUERIES.get_field_index(name), name, nothing)
    return queries


def filters_of(queries: pa.Table) -> list[pa.Table]:
    """Routing queries as subscriptions to register in turn: all in XPath 1.0, and then the sharper ones.

    A sharper filter replaces the other one of its id, which stays if it is refused. Raises `ValueError` or `TypeError`
    if one is no JSON object with the fields of a filter.

    >>> given = pa.table({"subscription_id": ["1"], "query": ["/a[ends-with(b, 'c')]"]})
    >>> [table["query"].to_pylist() for table in filters_of(conditions(given))]
    [['/a[contains(b, "c")]'], ["/a[ends-with(b, 'c')]"]]
    """
    tables = [queries.select(tabular.FIELDS) if "needs" in queries.column_names else queries]
    if "sharper" in queries.column_names and queries["sharper"].null_count < queries.num_rows:
        rows = queries.filter(pc.is_valid(queries["sharper"])).to_pylist()
        tables.append(pa.Table.from_pylist([{**row, **json.loads(row["sharper"])} for row in rows], tabular.SCHEMA))
    return tables


@dataclass(frozen=True, slots=True)
class Interests:
    """The routing queries of one site: a document that satisfies none of them is not forwarded there. Immutable."""

    site: str
    """The site whose subscribers these are."""
    generation: int
    """Increases with each change; the higher generation of a site wins."""
    queries: pa.Table
    """Filters, with the columns `QUERIES`; the ids are the site's own."""

    @classmethod
    def of(cls, site: str, generation: int, subscriptions: pa.Table) -> Interests:
        """The interests of a site with these subscriptions (`tabular.SCHEMA`), as its broker accepted them."""
        return cls(site, generation, conditions(subscriptions))

    def aggregated(self, most_queries: int | None = None) -> Interests:
        """The same interests in fewer queries: deduplicated and, if that is not enough, generalised.

        There are at most `most_queries`, and they match a superset of what the exact ones match. The new ids are hashes
        of the queries. Raises `ValueError` if `most_queries` is below 1.

        >>> queries = ["/order[@region = 'north']", "/order[@region = 'south']", "/order[@region = 'north']", "/offer"]
        >>> exact = Interests.of("oslo", 1, pa.table({"subscription_id": ["1", "2", "3", "4"], "query": queries}))
        >>> exact.aggregated().queries.num_rows
        3
        >>> sorted(exact.aggregated(most_queries=2).queries["query"].to_pylist())
        ['/offer', '/order/@region']
        """
        queries = _named(self.queries)
        if most_queries is not None and queries.num_rows > most_queries:
            queries = CappedQueries(most_queries).change(queries)
        return replace(self, queries=queries)

    def content_hash(self) -> str:
        """An order-independent hash of the queries, to compare two sites' copies."""
        digest = hashlib.blake2b(digest_size=16)
        for text in sorted(_texts(self.queries).to_pylist()):
            data = text.encode()
            digest.update(len(data).to_bytes(8, "little"))
            digest.update(data)
        return digest.hexdigest()

    def since(self, before: Interests) -> Change:
        """What has changed since these former interests of the site.

        >>> old = Interests.of("oslo", 1, pa.table({"subscription_id": ["1", "2"], "query": ["/a", "/b"]}))
        >>> new = Interests.of("oslo", 2, pa.table({"subscription_id": ["1", "3"], "query": ["/a", "/c"]}))
        >>> change = new.since(old)
        >>> change.queries["query"].to_pylist(), change.withdrawn
        (['/c'], ('2',))
        >>> old.changed(change).content_hash() == new.content_hash()
        True
        """
        known = pc.is_in(_texts(self.queries), value_set=_texts(before.queries))
        gone = _outside(before.queries["subscription_id"], self.queries["subscription_id"])
        withdrawn = before.queries["subscription_id"].filter(gone).to_pylist()
        changed = self.queries.filter(pc.invert(known))
        return Change(self.site, before.generation, self.generation, changed, tuple(withdrawn))

    def changed(self, change: Change) -> Interests:
        """The interests after a change; the inverse of `since`."""
        replaced = pa.chunked_array(
            [pa.array(change.withdrawn, pa.string()), *change.queries["subscription_id"].chunks], pa.string()
        )
        kept = self.queries.filter(_outside(self.queries["subscription_id"], replaced))
        return Interests(self.site, change.generation, pa.concat_tables([kept, change.queries]))


@dataclass(frozen=True, slots=True)
class Change:
    """What changed in the interests of a site between two generations."""

    site: str
    """The site whose subscribers these are."""
    since: int
    """The generation before."""
    generation: int
    """The resulting generation."""
    queries: pa.Table
    """Routing queries that are new or replace others of the same id, as in `Interests.queries`."""
    withdrawn: tuple[str, ...] = ()
    """The ids of the removed queries."""

    @classmethod
    def of(cls, site: str, generation: int, subscriptions: pa.Table, withdrawn: Iterable[str] = ()) -> Change:
        """The change from the generation before: new subscriptions (`tabular.SCHEMA`), and removed ids."""
        return cls(site, generation - 1, generation, conditions(subscriptions), tuple(withdrawn))


class CappedQueries:
    """`Interests.aggregated` for queries that keep changing, without starting over each time. Not thread-safe."""

    def __init__(self, most_queries: int) -> None:
        self._generaliser = Generaliser(most_queries)
        self._by_id: dict[str, Query] = {}
        self._by_text: dict[str, Query] = {}
        self._holders: Counter[Query] = Counter()

    def change(self, queries: pa.Table, gone: Iterable[str] = ()) -> pa.Table:
        """Take new or changed routing queries (`QUERIES`) and the ids that are gone; returns all to announce."""
        former = [self._by_id.pop(name, None) for name in gone]
        for row in queries.to_pylist():
            name = row.pop("subscription_id")
            text = json.dumps({column: value for column, value in row.items() if value is not None})
            former.append(self._by_id.get(name))
            query = self._by_id[name] = self._by_text.setdefault(text, Query(text))
            self._holders[query] += 1
            self._generaliser.put(query, roots=1)
        for query in filter(None, former):
            self._holders[query] -= 1
            if not self._holders[query]:
                del self._holders[query], self._by_text[query.text]
                self._generaliser.put(query, roots=0)
        rows = [{"notify_empty": False, **json.loads(text)} for text in self._generaliser.table()]
        return _named(pa.Table.from_pylist(rows, QUERIES.remove(0)))


def _named(queries: pa.Table) -> pa.Table:
    """The distinct queries, with their hashes as ids."""
    columns = QUERIES.names[1:]
    distinct = queries.select(columns).group_by(columns, use_threads=False).aggregate([])
    ids = [hashlib.blake2b(text.encode(), digest_size=12).hexdigest() for text in _texts(distinct).to_pylist()]
    return distinct.add_column(0, QUERIES.field(0), pa.array(ids, pa.string())).select(QUERIES.names).cast(QUERIES)


def _texts(queries: pa.Table) -> pa.Array:
    """Each row as one text, for comparing rows."""
    columns = [column.cast(pa.string()).combine_chunks() for column in queries.columns]
    return pc.binary_join_element_wise(*columns, "\x1f", null_handling="replace", null_replacement="\x00")


def _outside(ids: pa.ChunkedArray, others: pa.ChunkedArray) -> pa.ChunkedArray:
    """Which ids are not among the others."""
    return pc.invert(pc.is_in(ids, value_set=others.combine_chunks()))
