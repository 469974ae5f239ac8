"""Careful mode: finds the rows that the database refuses, at no cost to transactions without such a row.

What no check can foresee, such as a constraint that the user has added, first fails its transaction. `around_refusals`
then repeats the step in careful mode, in which `write_accepted` finds the refused rows by bisection under savepoints.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar

import sqlalchemy as sa

from sardonyx.model import DeadLetter
from sardonyx.store.db import engines
from sardonyx.store.db.failures import UNTRANSLATABLE, is_refused_value

__all__ = ["around_refusals", "careful_mode", "is_careful", "refusal_letter", "write_accepted"]

_IS_CAREFUL = ContextVar("is_careful", default=False)


def is_careful() -> bool:
    """Whether this thread is within `careful_mode`."""
    return _IS_CAREFUL.get()


@contextmanager
def careful_mode() -> Iterator[None]:
    """In this block and thread, a refused notification or outline becomes a dead letter instead of an error."""
    token = _IS_CAREFUL.set(True)
    try:
        yield
    finally:
        _IS_CAREFUL.reset(token)


def around_refusals[T](step: Callable[[], T]) -> T:
    """Call a function that opens its own transactions; if the database refuses a value, repeat it in careful mode."""
    try:
        return step()
    except sa.exc.DBAPIError as error:
        if is_careful() or not is_refused_value(error):
            raise
    with careful_mode():
        return step()


def write_accepted[T](
    connection: sa.Connection,
    rows: Sequence[T],
    write: Callable[[Sequence[T]], object],
    what: str,
    *,
    is_trial: bool = False,
) -> tuple[Sequence[T], list[tuple[T, DeadLetter]]]:
    """Write rows in order; returns the accepted rows, and each refused row with a dead letter that has no ids yet.

    Outside careful mode, a refusal is raised. `what` names a row in the letter. A trial leaves nothing written.
    """
    if not rows:
        return rows, []
    if not is_careful():
        if not is_trial:
            write(rows)
        return rows, []
    accepted, refused, pending = list[T](), list[tuple[T, DeadLetter]](), [rows]
    while pending:
        part, must_undo = pending.pop(), is_trial
        engines.execute(connection, "SAVEPOINT sardonyx_rows")
        try:
            write(part)
            accepted += part
        except sa.exc.DBAPIError as error:
            if not is_refused_value(error):
                raise
            must_undo = True
            if middle := len(part) // 2:
                pending += [part[middle:], part[:middle]]
            else:
                refused.append((part[0], refusal_letter(what, error)))
        if must_undo:
            engines.execute(connection, "ROLLBACK TO SAVEPOINT sardonyx_rows")
        engines.execute(connection, "RELEASE SAVEPOINT sardonyx_rows")
    return accepted, refused


def refusal_letter(what: str, error: sa.exc.DBAPIError) -> DeadLetter:
    """The dead letter, without ids, for an error of which `is_refused_value` holds."""
    kind = "encoding" if getattr(error.orig, "sqlstate", None) in UNTRANSLATABLE else "limit"
    cause = str(error.orig).partition("\n")[0]  # the further lines quote the row, which may be a tenant's
    return DeadLetter(kind, f"the database refuses {what}: {cause}")
