"""`ReusedNames`: gives a new position to a file that has the name of a file which has left its folder."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from datetime import timedelta

from sardonyx.service.sources.context import Context
from sardonyx.store import seen
from sardonyx.store.once import digest_of
from sardonyx.store.seen import Seen

__all__ = ["ReusedNames"]

_PRESENT_S = 2**62
"""The `seen_s` of a name that a file has."""
_KEPT = timedelta(days=365)
"""So long a name is remembered after the folder's `Memory` has forgotten it."""


class ReusedNames:
    """For one folder. A position is a file's name, with a suffix if the name is reused. Its methods block."""

    def __init__(self, context: Context, prefix: str) -> None:
        """The names belong to the `prefix` of the folder's ids, so that they follow a folder that has moved."""
        self._store = context.shared.store
        self._clock = context.shared.clock
        self._source = (f"ids:names:{prefix}", context.stream)
        self._suffixes: dict[str, int] = {}
        """By name, as `load` has found them or `renew` has made them."""
        self._pruned_day: int | None = None

    def load(self, names: Collection[str]) -> None:
        """Prepare `position` for some names."""
        found = seen.find(self._store, self._source, "", map(digest_of, names)) if names else {}
        self._suffixes = {name: row.content for name in names if found and (row := found.get(digest_of(name)))}

    def position(self, name: str) -> str:
        """The position of the present file of a name."""
        return f"{name}#{self._suffixes[name]:08x}" if name in self._suffixes else name

    def renew(self, name: str, former_mark: str) -> None:
        """A new file has a name. The suffix depends only on the mark of the former file, so a retry gets it again."""
        self._suffixes[name] = _suffix(former_mark)

    def save(self, names: Collection[str]) -> None:
        """Call it when the files of some names are published, before their marks change."""
        rows = {digest_of(name): Seen(self._suffixes[name], 0, _PRESENT_S) for name in self._suffixes.keys() & names}
        seen.note(self._store, self._source, {"": rows})

    def release(self, forgotten: Mapping[str, str]) -> None:
        """Take the marks that `Memory` has dropped."""
        now = self._clock.now()
        rows = {digest_of(name): Seen(_suffix(mark), 0, int(now.timestamp())) for name, mark in forgotten.items()}
        seen.note(self._store, self._source, {"": rows})
        if self._pruned_day != now.toordinal():
            self._pruned_day = now.toordinal()
            seen.forget(self._store, self._source, [""], int((now - _KEPT).timestamp()))


def _suffix(mark: str) -> int:
    return digest_of(mark) % 2**32
