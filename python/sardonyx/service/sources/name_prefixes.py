"""Keeps apart the ids from sources of one stream that give their messages equal names."""

from __future__ import annotations

from collections.abc import Sequence

from sardonyx.service.sources.context import Context
from sardonyx.store import seen
from sardonyx.store.once import digest_of
from sardonyx.store.seen import Seen

__all__ = ["needs_prefix"]

_SOURCE = "ids:prefixes"
"""Its parts are the groups, its digests stand for their sources, and `content` is 1 for a source with a prefix."""


def needs_prefix(context: Context, group: str, name: str, names: Sequence[str]) -> bool:
    """Whether a source has a prefix. `names` are the sources of its group, in the order of the settings. It blocks.

    The first answer is stored. A new source has none if it comes first and no other source has the bare names, so
    that it can replace a source that has moved.
    """
    if name not in names:
        return False
    store = context.shared.store
    key = (_SOURCE, context.stream)
    known = seen.find(store, key, group, map(digest_of, names))
    if (stored := known.get(digest_of(name))) is not None:
        return bool(stored.content)
    has_prefix = names[0] != name or not all(each.content for each in known.values())
    seen.note(store, key, {group: {digest_of(name): Seen(int(has_prefix), 0, 0)}})
    return has_prefix
