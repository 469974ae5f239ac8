"""`History`: which version of an edited transformation answers for a projection.

The candidates are the versions from the one that the sender knew up to the present one. The newest candidate that finds
all its nodes in the projection answers. On shards, the owner of that version answers: a shard knows every version that
follows one of its own, so the shards agree.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile
from typing import NamedTuple

from sardonyx.broker import QuietBroker
from sardonyx.model import Subscription
from sardonyx.routing.heartbeats import Watermark
from sardonyx.routing.table_versions import Position
from sardonyx.settings import BrokerSettings

__all__ = ["RECENT", "Candidates", "Edit", "History", "newest_fitting"]

RECENT = 100
"""So many of the last registrations are kept, to tell a removal from a renaming."""


class Edit(NamedTuple):
    """The replacement or removal of a transformation, or any later change under its id."""

    at: Watermark
    name: str
    before: Subscription | None
    """None unless it is a transformation of this shard."""
    after: Subscription | None
    """None for a removal."""
    is_own: bool
    """Whether `after` belongs to this shard."""
    was_elsewhere: bool
    """Whether the version before is a transformation of another shard."""


class Candidates:
    """The versions that some edits name. Immutable."""

    def __init__(self, edits: Sequence[Edit], settings: BrokerSettings) -> None:
        self.edit_count = len(edits)
        self._edits: dict[str, list[Edit]] = {}
        for edit in edits:
            self._edits.setdefault(edit.name, []).append(edit)
        own = dict.fromkeys(one for edit in edits for one in (edit.before, edit.after if edit.is_own else None))
        self.versions = {str(at): one for at, one in enumerate(own) if one is not None and one.language == "xquery"}
        """This shard's transformations among them, by their ids in `broker`."""
        self.broker = QuietBroker(settings)
        numbered = [replace(one, subscription_id=key) for key, one in self.versions.items()]
        self.broker.register_many(numbered, stored=True)

    def edits(self, name: str, position: Position) -> list[Edit]:
        """The edits of a subscription from a position on, the newest first."""
        return _since(self._edits.get(name, ()), position)


@dataclass(eq=False)
class History:
    """A snapshot of `Versions`. Thread-safe, and it can be pickled."""

    edits: tuple[Edit, ...]
    """The oldest first."""
    recent: tuple[tuple[Watermark, Subscription], ...]
    """The last `RECENT` registrations."""
    gap: Watermark | None
    """Edits up to this change may be missing."""
    _candidates: Candidates | None = None

    def __reduce__(self) -> tuple[type[History], tuple[object, ...]]:
        return History, (self.edits, self.recent, self.gap)

    def has_edits_since(self, position: Position) -> bool:
        """Whether a projection for this position was made before an edit."""
        return bool(self.edits) and not position.includes(self.edits[-1].at)

    def has_gap_since(self, position: Position) -> bool:
        """Whether edits from a position on may be missing."""
        return self.gap is not None and not position.includes(self.gap)

    def candidates(self, positions: Sequence[Position], settings: BrokerSettings) -> Candidates:
        """The versions for projections at these positions, and maybe more."""
        by_offset = min((one for one in positions if one.offset is not None), key=_offset, default=None)
        by_time = min((one for one in positions if one.offset is None), default=None)
        count = max(len(_since(self.edits, one)) for one in (by_offset, by_time) if one is not None)
        found = self._candidates
        if found is None or found.edit_count < count:
            found = self._candidates = Candidates(self.edits[-count:], settings)
        return found

    def may_have_successor(self, position: Position, fits: Callable[[Subscription], bool]) -> bool:
        """Whether a subscription that does not fit a projection may have been registered from its position on."""
        registered = [one for at, one in self.recent if not position.includes(at)]
        return len(registered) == RECENT or not all(map(fits, registered))


def newest_fitting(edits: Sequence[Edit], fits: Callable[[Subscription], bool]) -> Subscription | None:
    """The version that answers, given `Candidates.edits`."""
    return next((one for edit in edits for one in (edit.after, edit.before) if one is not None and fits(one)), None)


def _since(edits: Sequence[Edit], position: Position) -> list[Edit]:
    return list(takewhile(lambda edit: not position.includes(edit.at), reversed(edits)))


def _offset(position: Position) -> int:
    return position.offset or 0
