"""Reads the log around the rows that cannot be read back, and gives each of them a dead letter.

Other programs insert and edit rows in SQL, so these may hold values that Sardonyx would never write.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import sqlalchemy as sa
from pydantic import ValidationError

from sardonyx.store import tables
from sardonyx.store.db import engines
from sardonyx.store.db.database import Database
from sardonyx.store.db.failures import UNTRANSLATABLE
from sardonyx.store.db.namespace import Lock
from sardonyx.store.reading.pages import NOTIFICATIONS, Page

__all__ = ["read_around"]

_KIND = "unreadable_row"
_ERRORS = (sa.exc.DBAPIError, ValidationError, json.JSONDecodeError)
_notification, _letter = tables.notification.c, tables.dead_letter.c
_Read = Callable[[sa.Connection, sa.Executable], Page]


def read_around(store: Database, query: sa.Select[*tuple[Any, ...]], read: _Read) -> Page:
    """The page that `read` makes of a query on `NOTIFICATIONS`, as if the unreadable rows did not exist.

    Their dead letters are committed before the page is returned, so no cursor passes such a row unreported.
    """
    while True:
        try:
            with store.reading() as connection:
                page = read(connection, query)
        except _ERRORS as error:
            if _cause(error) is None:
                raise
            with store.reading() as connection:
                numbers = connection.scalars(query.with_only_columns(_notification.number)).all()
            if not (unreadable := _find_unreadable(store, numbers, read)):
                raise
            _write_letters(store, unreadable)
            # As literals, since the number of parameters is limited.
            skipped: Any = sa.bindparam(None, list(unreadable), expanding=True, literal_execute=True)
            query = query.where(_notification.number.not_in(skipped))
        else:
            if page.faults:
                _write_letters(store, page.faults)
            return page


def _cause(error: Exception) -> str | None:
    """What is wrong with a row; None for an error that no row has caused."""
    if not isinstance(error, sa.exc.DBAPIError):
        return "the JSON of its details or of its shared result is invalid"
    is_text = getattr(error.orig, "sqlstate", None) in UNTRANSLATABLE or "decode to UTF-8" in str(error.orig)
    return "it or its document has text that cannot be converted to UTF-8" if is_text else None


def _find_unreadable(store: Database, numbers: Sequence[int], read: _Read) -> dict[int, str]:
    """By number, the fault of each row that fails alone. Each has its own transaction, which an error aborts."""
    found = {}
    for number in numbers:
        try:
            with store.reading() as connection:
                read(connection, NOTIFICATIONS.where(_notification.number == number))
        except _ERRORS as error:
            if (cause := _cause(error)) is None:
                raise
            found[number] = f"is not delivered, because {cause}"
    return found


def _write_letters(store: Database, faults: Mapping[int, str]) -> None:
    """Write one dead letter for each notification, however many readers meet it."""
    reported = sa.select(_letter.notification).where(_letter.kind == _KIND, _letter.notification.in_(list(faults)))
    with store.reading() as connection:
        if faults.keys() <= set(connection.scalars(reported)):
            return
    # The row's own text may be the unreadable value, but that of a registered subscription is not.
    registered = tables.subscription.c.subscription_id
    owners = sa.select(_notification.number, registered).where(
        _notification.number.in_(list(faults)), _notification.subscription_id == registered
    )
    with store.writing() as connection:
        engines.lock(connection, Lock.QUARANTINE)
        names = {row.number: row.subscription_id for row in connection.execute(owners)}
        for number in sorted(faults.keys() - set(connection.scalars(reported))):
            message = f"the notification number {number} {faults[number]}"
            row = {"kind": _KIND, "notification": number, "subscription_id": names.get(number), "message": message}
            connection.execute(sa.insert(tables.dead_letter), row)
