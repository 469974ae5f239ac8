"""`ReusedNames`: gives a new position to a file that has the name of a file which has left its folder."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from datetime import timedelta

from sardonyx.service.sources.context import Context
from sardonyx.store import seen
from sardonyx.store.once import digest_of
from sardonyx.store.seen import Seen

__all__ = ["MOVED", "ReusedNames"]

MOVED = "-"
"""Precedes the mark of a name whose file is now known under another name."""
_MARK = re.compile(rf"{MOVED}?(\d+) (-?\d+) (\w+)")
_PRESENT_S = 2**62
"""The `seen_s` of a name that a file has."""
_KEPT = timedelta(days=365)
"""How long a name is remembered after the folder's `Memory` has forgotten it."""


class ReusedNames:
    """For one folder. A position is a file's name, with a suffix if the name is reused. Its methods block."""

    def __init__(self, context: Context, prefix: str) -> None:
        """The names belong to the `prefix` of the folder's ids, so that they follow a folder that has moved."""
        self._store = context.shared.store
        self._clock = context.shared.clock
        self._source = (f"ids:names:{prefix}", context.stream)
        self._rows: dict[str, Seen] = {}
        """By name, as `load` has found them or `renew` has made them. `content` is the suffix, and `published_s` is the
        `_identity` of the file that `Memory` has forgotten."""
        self._pruned_day: int | None = None

    def load(self, names: Collection[str]) -> None:
        """Prepare `position` for some names."""
        found = seen.find(self._store, self._source, "", map(digest_of, names)) if names else {}
        self._rows = {name: row for name in names if found and (row := found.get(digest_of(name)))}

    def position(self, name: str) -> str:
        """The position of the present file of a name."""
        return f"{name}#{self._rows[name].content:08x}" if name in self._rows else name

    def is_same_file(self, name: str, former_mark: str, mark: str) -> bool:
        """Whether a file has the size, the time and the content of the file that has left its name.

        `former_mark` is empty if `Memory` has forgotten that file.
        """
        if former_mark:
            return _identity(former_mark) == _identity(mark)
        return name in self._rows and self._rows[name].published_s == _identity(mark)

    def renew(self, name: str, former_mark: str) -> None:
        """A new file has a name. The suffix depends only on the mark of the former file, so a retry gets it again."""
        self._rows[name] = Seen(_suffix(former_mark), 0, _PRESENT_S)

    def save(self, names: Collection[str]) -> None:
        """Call it when the files of some names are published, before their marks change."""
        rows = {digest_of(name): self._rows[name]._replace(seen_s=_PRESENT_S) for name in self._rows.keys() & names}
        seen.note(self._store, self._source, {"": rows})

    def release(self, forgotten: Mapping[str, str]) -> None:
        """Take the marks that `Memory` has dropped."""
        now = self._clock.now()
        now_s = int(now.timestamp())
        rows = {digest_of(name): Seen(_suffix(mark), _identity(mark), now_s) for name, mark in forgotten.items()}
        seen.note(self._store, self._source, {"": rows})
        if self._pruned_day != now.toordinal():
            self._pruned_day = now.toordinal()
            seen.forget(self._store, self._source, [""], int((now - _KEPT).timestamp()))


def _suffix(mark: str) -> int:
    return digest_of(mark) % 2**32


def _identity(mark: str) -> int:
    """A hash of a file's size, time and content. The time is in whole seconds, since backups often keep no more."""
    if (found := _MARK.match(mark)) is None:
        return 0
    size, time_ns, content = found.groups()
    return digest_of(f"{size} {int(time_ns) // 10**9} {content}")
