"""The periods of the log of joins. A replay needs the `lateness` of each, or it would leave fired deadlines open."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Literal, NamedTuple

import sqlalchemy as sa

from sardonyx.settings import JoinSettings, microseconds
from sardonyx.store import Store, tables
from sardonyx.store.joins import join_advances, uptime

__all__ = ["Period", "begin", "load", "period_of"]

_ENDLESS = 2**63 - 1
_MIGRATED = 0
"""The number of the period that a migration has ended."""
_period = tables.join_period.c


class Period(NamedTuple):
    """How the joins have got the documents and the advances up to two numbers."""

    last_document: int
    last_advance: int
    lateness_us: int
    fired: Literal["followers", "readers", "all"] = "followers"
    """Whose deadlines a document has fired: those of the joins whose time it moves, or that may read it, or of all."""
    dated: Collection[str] = ()
    """The dated streams, if undated documents have moved their watermarks too."""
    keeps_utc: bool = False
    """Whether local times have counted as UTC beside any other time."""

    @property
    def knows_dated_streams(self) -> bool:
        """Whether the streams beyond `dated` may count as undated in a snapshot or log that does not say so itself.

        With lateness they must not, because a replay would silently fire deadlines that were still open.
        """
        return self.fired != "followers" and not self.lateness_us


def load(store: Store, settings: JoinSettings) -> list[Period]:
    """All periods, oldest first. The last has no end."""
    with store.reading() as connection:
        rows = connection.execute(tables.join_period.select().order_by(_period.number)).all()
        last_with_single_watermark = connection.scalar(tables.single_watermark.select())
    periods = [
        Period(
            _ENDLESS if row.last_document is None else row.last_document,
            _ENDLESS if row.last_advance is None else row.last_advance,
            _unrecorded_us(settings) if row.lateness_us is None else row.lateness_us,
        )
        for row in rows
    ]
    if rows and rows[0].number == _MIGRATED:
        dated = {name for name, is_dated in uptime.load_dated(store).items() if is_dated}
        periods[0] = periods[0]._replace(fired="readers", keeps_utc=True, dated=dated.union(settings.timestamps or ()))
        if last_with_single_watermark:
            periods.insert(0, periods[0]._replace(last_document=last_with_single_watermark, fired="all"))
    return [*periods, Period(_ENDLESS, _ENDLESS, microseconds(settings.lateness))]


def _unrecorded_us(settings: JoinSettings) -> int:
    """The default was 0 as long as the store did not record the lateness."""
    return microseconds(settings.lateness) if "lateness" in settings.model_fields_set else 0


def period_of(periods: Sequence[Period], *, document: int = 0, advance: int = 0) -> Period:
    """The period of a document, of an advance, or of a snapshot that covers both.

    >>> periods = [Period(10, 3, 0), Period(_ENDLESS, _ENDLESS, 60)]
    >>> [period_of(periods, document=10, advance=advance).lateness_us for advance in (3, 4)]
    [0, 60]
    """
    return next(period for period in periods if document <= period.last_document and advance <= period.last_advance)


def begin(store: Store, settings: JoinSettings) -> None:
    """Record that further documents are joined with these settings. For the process that serves the store."""
    lateness_us = microseconds(settings.lateness)
    is_open = _period.last_document.is_(None)
    with store.reading() as connection:
        if connection.scalar(sa.select(_period.lateness_us).where(is_open)) == lateness_us:
            return
    update = sa.update(tables.join_period)
    with store.writing() as connection:
        last_document = connection.scalar(sa.select(sa.func.max(tables.document.c.number))) or 0
        last_advance = join_advances.last_in(connection)
        connection.execute(update.where(is_open).values(last_document=last_document, last_advance=last_advance))
        connection.execute(update.where(_period.lateness_us.is_(None)).values(lateness_us=_unrecorded_us(settings)))
        number = (connection.scalar(sa.select(sa.func.max(_period.number))) or _MIGRATED) + 1
        connection.execute(sa.insert(tables.join_period).values(number=number, lateness_us=lateness_us))
