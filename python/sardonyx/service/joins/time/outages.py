"""`Outages`: when the service or a source has not brought documents, so that this is not taken for silence."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import NamedTuple

from sardonyx.store.details import Outage
from sardonyx.store.scope import prefix_in
from sardonyx.store.uptime import Origin

__all__ = ["Input", "Outages", "Progress", "seen_by", "unread_by_stream"]

_KEPT = 100
"""Outages of one origin; beyond that, the oldest two become one."""
_KEPT_FOR = timedelta(days=400)


@dataclass(eq=False, slots=True)
class Input:
    """A source, or one of its partitions. Its runner changes it, and any thread may read it."""

    name: str
    """Unique in the service."""
    caught_up_at: datetime | None = None
    """All that it had at this time is published. A failure does not change that."""
    largest_us: int | None = None
    """The largest timestamp that its published documents have stated, as far as they have come in order."""
    position: int = 0
    """Grows when it brings new documents."""
    disorder_us: int = 0
    """The most by which one of its timestamps has been before `largest_us`."""


class Progress(NamedTuple):
    """How far a source has been read, for one of its streams."""

    source: str
    stream: str | None
    """None if it may bring documents of every stream."""
    read_up_to: datetime | None
    """All that the source had at this time is published. None while it fails, and until it has first caught up."""
    outage: Outage | None = None
    """What is wrong with it now."""
    is_starting: bool = False
    """Whether the outage is only the usual time that a source needs after a start, which is not remembered."""
    loss: Outage | None = None
    """The latest time in which it has lost documents."""
    inputs: Sequence[Input] = ()
    """Its partitions, or else itself."""

    @property
    def owner(self) -> str:
        """The prefix of the tenant whose feed it is, and for whose joins alone it counts; empty for the operator."""
        return prefix_in(self.source)

    @property
    def holds(self) -> bool:
        """Whether deadlines wait. They do not if only some entries fail: one broken link would stop time."""
        return self.read_up_to is None or (self.outage is not None and self.outage.cause == "backlog")


class Outages:
    """Past and present outages. For the publishing thread; `progress` and `lasting` are thread-safe.

    The past of tenants' feeds is not kept: no quota would bound it.
    """

    def __init__(self) -> None:
        self.progress: Callable[[], Sequence[Progress]] = tuple
        """Tells how the sources fare now."""
        self.of_tenants: Callable[[], Sequence[Progress]] = tuple
        """As `progress`, for the feeds of all tenants, whether or not these have joins."""
        self._known: dict[Origin, list[Outage]] = {}
        self._losses: dict[Origin, list[Outage]] = {}
        """Never merged with the other outages, for which a longer window makes up."""
        self._unsaved: set[Origin] = set()

    def resume(self, stored: Mapping[Origin, Sequence[Outage]], now: datetime) -> None:
        """Take over what earlier runs have stored. The outages that still lasted end now."""
        for origin, own in stored.items():
            kept = [replace(it, until=it.until or now) for it in own if now - (it.until or now) < _KEPT_FOR]
            self._known[origin] = [each for each in kept if each.cause != "lost"]
            self._losses[origin] = [each for each in kept if each.cause == "lost"]
            if kept != own:
                self._unsaved.add(origin)

    def add(self, outage: Outage) -> None:
        """Remember an outage, as part of the previous one of its origin if the two overlap."""
        if prefix_in(outage.source):
            return
        known = self._losses if outage.cause == "lost" else self._known
        own = known.setdefault(origin := (outage.source, outage.stream), [])
        if own and (own[-1].until is None or outage.since <= own[-1].until):
            cause = own[-1].cause if outage.cause == "backlog" else outage.cause
            outage = replace(outage, cause=cause, since=min(outage.since, own[-1].since))
            if outage == own[-1]:
                return
            own.pop()
        own.append(outage)
        if len(own) > _KEPT:
            own[:2] = [replace(own[1], since=own[0].since)]
        self._unsaved.add(origin)

    def note_losses(self, progress: Sequence[Progress]) -> None:
        """Remember what the sources have lost. An outdated `progress` does not shorten a loss."""
        for loss in (each.loss for each in progress if each.loss is not None):
            own = self._losses.get((loss.source, loss.stream))
            if not own or (loss.until or loss.since) > (own[-1].until or own[-1].since):
                self.add(loss)

    def follow(self, progress: Sequence[Progress], now: datetime) -> None:
        """Begin and end the outages of sources."""
        self.note_losses(progress)
        lasting = {(each.source, each.stream) for each in progress if each.outage is not None}
        for each in progress:
            if each.outage is not None and not each.is_starting:
                self.add(each.outage)
        for origin, own in self._known.items():  # also those of a feed that was removed
            if origin[0] and origin not in lasting and own and own[-1].until is None:
                self.add(replace(own[-1], until=now))

    def lasting(self) -> list[Outage]:
        """The outages of sources that last now."""
        return [each.outage for each in self.progress() if each.outage is not None]

    def all(self, now: datetime) -> list[Outage]:
        """Losses, lasting outages, and the others, each newest first. One that `follow` has yet to end, ends `now`."""
        self.note_losses(self.progress())
        losses = sorted((it for own in self._losses.values() for it in own), key=lambda it: it.since, reverse=True)
        lasting = self.lasting()
        origins = {(each.source, each.stream) for each in lasting}
        past = (it for origin, own in self._known.items() for it in own if it.until or origin not in origins)
        ended = (each if each.until else replace(each, until=now) for each in past)
        return [*losses, *lasting, *sorted(ended, key=lambda each: each.since, reverse=True)]

    def unsaved(self) -> dict[Origin, list[Outage]]:
        """The outages of the origins that have changed since `mark_saved`."""
        return {origin: [*self._losses.get(origin, ()), *self._known.get(origin, ())] for origin in self._unsaved}

    def mark_saved(self) -> None:
        """Note that the store has all outages."""
        self._unsaved = set()


def seen_by(outages: Sequence[Outage], streams: Collection[str] | None, owner: str) -> Iterator[Outage]:
    """The outages that concern an owner's joins of some streams, or of all. Tenants get no names of sources."""
    own = (each for each in outages if streams is None or each.stream is None or each.stream in streams)
    own = (each for each in own if prefix_in(each.source) in ("", owner))
    return iter(dict.fromkeys(replace(each, source=None) for each in own)) if owner else own


def unread_by_stream(feeds: Sequence[Progress], owner: str) -> dict[str, datetime]:
    """By stream, since when the feeds of other tenants may have had unread documents. Joins do not wait for these."""
    unread: dict[str, datetime] = {}
    for each in feeds:
        since = each.read_up_to if each.outage is None else each.outage.since
        if each.owner != owner and each.stream and since is not None:
            unread[each.stream] = min(since, unread.get(each.stream, since))
    return unread
