"""Keeps apart the ids from sources of one stream that give their messages equal names."""

from __future__ import annotations

import os
from collections.abc import Sequence

from sardonyx.inputs.trimmed import fingerprint
from sardonyx.service.sources.context import Context
from sardonyx.store import seen
from sardonyx.store.name_prefixes import PREFIXES
from sardonyx.store.once import digest_of
from sardonyx.store.seen import Seen

__all__ = ["needs_prefix", "prefix_of"]

_REPLACED = 2**31
"""In place of a position, for a source whose prefix another source has taken over."""


def needs_prefix(context: Context, group: str, name: str, names: Sequence[str]) -> bool:
    """Whether a source has a prefix; see `prefix_of`."""
    return bool(prefix_of(context, group, name, names))


def prefix_of(context: Context, group: str, name: str, names: Sequence[str]) -> str:
    """Eight hex digits, or "". `names` are the sources of a group, in the order of the settings. It blocks.

    The first answer is stored, with the source's position. New sources take over the prefixes of removed sources in
    their order, since a removed source may have moved. The first source of a group has no prefix.
    """
    if name not in names:
        return ""
    store = context.shared.store
    key = (PREFIXES, context.stream)
    known = seen.items(store, key, group)
    digest = digest_of(name)
    if (row := known.get(digest)) is None:
        digests = list(dict.fromkeys(map(digest_of, names)))
        removed = [each for each in known if each not in digests and known[each].published_s != _REPLACED]
        removed.sort(key=lambda each: known[each].published_s)
        is_bare_free = all(each.content for each in known.values())
        place = [each for each in digests if each not in known].index(digest) - is_bare_free
        rows = {}
        number = 0 if place < 0 else int(fingerprint(os.fsencode(name))[:8], 16) + 1
        if 0 <= place < len(removed):
            number = known[removed[place]].content
            rows[removed[place]] = Seen(removed[place] % 2**32 + 1, _REPLACED, 0)
        row = Seen(number, digests.index(digest), 0)
        seen.note(store, key, {group: rows | {digest: row}})
    return f"{row.content - 1:08x}" if row.content else ""
