"""What sites want, as records of the topic `interests`.

The routing queries of a site lie in parts, by a hash of their ids: a record for each part that is not empty, and one
for the site, which names its generation and the content of each part. So a small change is a small record, compaction
keeps what counts, and a reader knows when it has a whole generation. Records are passed on as they are.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any
from zlib import crc32

import pyarrow as pa

from sardonyx.routing.heartbeats import Heartbeat
from sardonyx.routing.interests import QUERIES, Change, Interests
from sardonyx.routing.kafka.topics import PART_BYTES
from sardonyx.subscriptions import tabular

__all__ = ["HEARTBEAT", "STATE", "TABLE", "Announcement", "Announcements", "OwnInterests", "Positions", "state_key"]

PARTS = 1024
"""In how many parts the queries of a site lie; so a million make parts of about a thousand."""

TABLE = b"~"
"""Begins the keys of the site's aggregated table, see `sardonyx.routing.kafka.control.tables`."""

STATE = "!"
"""Begins the keys of records that are not relayed."""
HEARTBEAT = "heartbeat"

Positions = Mapping[str, Mapping[int, int]]
"""As `Progress.positions`."""

_UNSAID = {"language": "xpath", **dict.fromkeys(tabular.FLAGS, False)}


def state_key(name: str) -> bytes:
    """The key of a record for `Announcements.state`."""
    return f"{STATE}{name}/0".encode()


@dataclass(frozen=True, slots=True)
class Announcement:
    """One generation of what the subscribers of a site want, and the sources that are registered there."""

    generation: int
    """Counts up with each change."""
    parts: Mapping[int, str] = field(default_factory=dict)
    """The parts that are not empty, each with the hash of its content."""
    sources: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """The sources of the site by id."""
    links: tuple[tuple[str, str], ...] = ()
    """The links between all sites, as this one knows them: all have to know the same."""
    location: tuple[float, float] | None = None
    """Latitude and longitude of the site in degrees."""
    aggregates: bool = False
    """Whether the site keeps an aggregated table. While all do, they route by those, and `parts` say everything."""
    unlinked: Positions | None = None
    """How far the site has read the links that it no longer has; None if its links never changed."""
    before_link: Mapping[str, int] = field(default_factory=dict)
    """For each neighbour that was added, how many documents the site had routed by then."""

    def to_bytes(self) -> bytes:
        """As a record's value."""
        parts = {str(number): digest for number, digest in sorted(self.parts.items())}
        said = {"generation": self.generation, "parts": parts, "sources": dict(self.sources), "links": self.links}
        said |= {"aggregates": True} if self.aggregates else {}
        said |= {} if self.unlinked is None else {"unlinked": self.unlinked, "before_link": self.before_link}
        return json.dumps(said | ({} if self.location is None else {"location": self.location})).encode()

    @classmethod
    def from_bytes(cls, value: bytes) -> Announcement:
        """Of a record's value; raises `ValueError`."""
        try:
            given = json.loads(value)
            parts = {int(number): str(digest) for number, digest in given["parts"].items()}
            links = tuple((str(one), str(other)) for one, other in given["links"])
            place = given.get("location")
            location = None if place is None else (float(place[0]), float(place[1]))
            aggregates = given.get("aggregates") is True
            if (unlinked := given.get("unlinked")) is not None:
                unlinked = {link: {int(n): int(end) for n, end in ends.items()} for link, ends in unlinked.items()}
            changes = unlinked, {name: int(count) for name, count in given.get("before_link", {}).items()}
            return cls(int(given["generation"]), parts, dict(given["sources"]), links, location, aggregates, *changes)
        except (LookupError, TypeError, AttributeError) as error:
            raise ValueError(f"invalid announcement: {error!r}") from None


class Announcements:
    """What one topic `interests` holds.

    >>> oslo = OwnInterests("oslo")
    >>> oslo.change(pa.table({"subscription_id": ["1"], "query": ["/alert[severity = 'Severe']"]}))
    >>> here = Announcements()
    >>> [here.take(key, value) for key, value in oslo.records(Announcement(1, oslo.digests))]
    ['oslo', 'oslo']
    >>> here.news("oslo", 0).queries["query"].to_pylist()
    ["/alert[severity = 'Severe']"]
    """

    def __init__(self) -> None:
        self.by_site: dict[str, Announcement] = {}
        """The newest announcement of each site."""
        self.state: dict[str, bytes] = {}
        """By name, the records of the topic's own site that begin with `STATE`."""
        self._parts: dict[str, dict[int, bytes]] = {}
        self._digests: dict[str, dict[int, str]] = {}
        self._learned: dict[str, dict[int, bytes]] = {}

    def take(self, key: bytes, value: bytes | None) -> str:
        """Take over a record; returns the site that it is about. Raises `ValueError` for one that is no such record."""
        if key.startswith(TABLE):
            return ""
        site, _, number = key.decode().partition("/")
        if site.startswith(STATE):
            if value is None:
                self.state.pop(site[1:], None)
            else:
                self.state[site[1:]] = value
            return STATE
        if number:
            parts, digests = self._parts.setdefault(site, {}), self._digests.setdefault(site, {})
            if value is None:
                parts.pop(int(number), None)
                digests.pop(int(number), None)
            else:
                parts[int(number)], digests[int(number)] = value, _digest(value)
        elif value is not None:
            given = Announcement.from_bytes(value)
            known = self.by_site.get(site)
            if known is None or given.generation >= known.generation:
                self.by_site[site] = given
        return site

    def heartbeat(self) -> Heartbeat | None:
        """The last heartbeat of the topic's own site."""
        return Heartbeat.from_bytes(self.state.get(HEARTBEAT))

    def clear(self) -> None:
        """Forget all records, as for a re-created topic. `news` still knows what it has reported."""
        self.by_site, self.state, self._parts, self._digests = {}, {}, {}, {}

    def forget_news(self) -> None:
        """Let `news` report all queries again."""
        self._learned = {}

    def all_aggregate(self, sites: Iterable[str]) -> bool:
        """Whether none of these sites has announced that it keeps no aggregated table."""
        return all(self.by_site[site].aggregates for site in sites if site in self.by_site)

    def is_whole(self, site: str) -> bool:
        """Whether all parts of the newest announcement are there."""
        announced, there = self.by_site.get(site), self._digests.get(site, {})
        return announced is not None and all(there.get(number) == said for number, said in announced.parts.items())

    def records(self, site: str, other: Announcement | None) -> list[tuple[bytes, bytes | None]]:
        """The records that bring somebody who knows another announcement of a site up to date."""
        return _records(site, self.by_site[site], self._parts.get(site, {}), other)

    def queries(self, site: str) -> pa.Table:
        """All routing queries of a site, as `Interests.queries` has them."""
        announced, parts = self.by_site[site], self._parts.get(site, {})
        return _table(row for number in announced.parts for row in _rows(parts[number]))

    def news(self, site: str, since: int) -> Change:
        """What has changed in the queries of a site since this method was last asked, at generation `since`."""
        announced, parts = self.by_site[site], self._parts.get(site, {})
        before, after = self._learned.get(site, {}), {number: parts[number] for number in announced.parts}
        self._learned[site] = after
        new = [row for number in after if after[number] != before.get(number) for row in _rows(after[number])]
        there = {row["subscription_id"] for row in new}
        old = (row for number in before if before[number] != after.get(number) for row in _rows(before[number]))
        withdrawn = tuple(row["subscription_id"] for row in old if row["subscription_id"] not in there)
        return Change(site, since, announced.generation, _table(new), withdrawn)


class OwnInterests:
    """What the subscribers of this site want, in the parts that are announced."""

    def __init__(self, site: str) -> None:
        self.site = site
        self._rows: dict[int, dict[str, str]] = {}
        self._parts: dict[int, bytes] = {}
        self.digests: dict[int, str] = {}
        """The content of each part, as `Announcement.parts` has it."""

    def change(self, subscriptions: pa.Table, gone: Iterable[str] = ()) -> None:
        """Subscriptions that are new or changed (`tabular.SCHEMA`), and the ids of those that are gone."""
        self.announce(Interests.of(self.site, 0, subscriptions).queries, gone)

    def announce(self, queries: pa.Table, gone: Iterable[str]) -> None:
        """As `change`, for routing queries."""
        touched = set()
        for name in gone:
            number = crc32(name.encode()) % PARTS
            if self._rows.get(number, {}).pop(name, None) is not None:
                touched.add(number)
        for row in queries.to_pylist():
            name = row["subscription_id"]
            number = crc32(name.encode()) % PARTS
            said = {key: value for key, value in row.items() if value not in (None, False)}
            self._rows.setdefault(number, {})[name] = json.dumps(said)
            touched.add(number)
        for number in touched:
            rows = [text for _, text in sorted(self._rows[number].items())]
            if not rows:
                del self._rows[number], self._parts[number], self.digests[number]
                continue
            part = f"[{','.join(rows)}]".encode()
            if len(part) > PART_BYTES:
                part = json.dumps([_without_sharper(row) for row in _rows(part)], separators=(",", ":")).encode()
            if len(part) > PART_BYTES:
                # Too much is slow, too little would be lost.
                part = json.dumps([{"subscription_id": f"part {number}", "query": "/*"}]).encode()
            self._parts[number] = part
            self.digests[number] = _digest(part)

    def replace(self, queries: pa.Table) -> None:
        """All routing queries anew, for whole documents; parts that stay the same are not announced again."""
        there = set(queries["subscription_id"].to_pylist())
        gone = [name for rows in self._rows.values() for name in rows if name not in there]
        self.announce(queries.drop_columns(["needs", "steps"]), gone)

    def records(self, announced: Announcement, other: Announcement | None = None) -> list[tuple[bytes, bytes | None]]:
        """The records that announce these queries to somebody who knows another announcement."""
        return _records(self.site, announced, self._parts, other)


def _records(
    site: str, announced: Announcement, parts: Mapping[int, bytes], other: Announcement | None
) -> list[tuple[bytes, bytes | None]]:
    """Changed parts first: who has read the site's record has read all of it."""
    there = {} if other is None else other.parts
    found: list[tuple[bytes, bytes | None]] = [
        (f"{site}/{number}".encode(), parts[number])
        for number, digest in announced.parts.items()
        if there.get(number) != digest
    ]
    found += [(f"{site}/{number}".encode(), None) for number in there if number not in announced.parts]
    return [*found, (site.encode(), announced.to_bytes())]


def _without_sharper(row: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in row.items() if key != "sharper"}


def _digest(part: bytes) -> str:
    return hashlib.blake2b(part, digest_size=16).hexdigest()


def _rows(part: bytes) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = json.loads(part)
    return rows


def _table(rows: Iterable[Mapping[str, Any]]) -> pa.Table:
    return pa.Table.from_pylist([{**_UNSAID, **row} for row in rows], schema=QUERIES)
