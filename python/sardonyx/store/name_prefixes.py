"""Which sources of a stream have a prefix in the ids of their documents."""

from __future__ import annotations

from sardonyx.store import seen
from sardonyx.store.db.database import Database
from sardonyx.store.once import digest_of

__all__ = ["PREFIXES", "has_prefix"]

PREFIXES = "ids:prefixes"
"""A source in `seen`. Its parts are the groups of sources with equal names, its digests stand for these sources, and
`content` is 1 for a source with a prefix."""


def has_prefix(database: Database, stream: str, group: str, name: str) -> bool:
    """Whether the service has given a prefix to a source of a group."""
    return any(each.content for each in seen.find(database, (PREFIXES, stream), group, [digest_of(name)]).values())
