"""The service's publishing settings in a PostgreSQL store, and how they are replaced while Spark publishes.

Each version of the settings has a random token. A task's connections are fenced by the token of the version that it has
loaded, so after a change it can commit nothing: no document, no dead letter and no offset.

The fence alone would often stop a task between its documents and their offset. It would then read these messages again,
and the new settings may give them other ids. So a task holds a lease for each portion of messages, and the service
drains the leases before a change. Leases are rows, since session locks do not work behind a connection pooler.
"""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.store import tables
from sardonyx.store.db import engines
from sardonyx.store.db.database import Database
from sardonyx.store.db.fence import TokenFence
from sardonyx.store.db.namespace import Lock
from sardonyx.store.pipelines import Key

__all__ = ["SettingsChangedError", "SettingsFence", "current_token", "latest", "leased", "load", "replace"]

_DRAIN_SECONDS = 10.0
"""How long the service waits for leases. A task that was killed never returns its lease."""
_CHANGE_SECONDS = 20.0
"""How long Spark waits for the end of a change, before it reports that the service has not completed it."""
_POLL_SECONDS = 0.1
_TAKE_LEASE = (
    "INSERT INTO sardonyx_settings_lease SELECT %s, %s, %s FROM sardonyx_shared_settings WHERE NOT is_draining"
)
_RETURN_LEASE = "DELETE FROM sardonyx_settings_lease WHERE lease = %s"
_settings = tables.shared_settings.c


class SettingsChangedError(SettingsError):
    """The settings that the caller has loaded are replaced, or about to be. It must load the current ones."""

    def __init__(self, message: str = "the service has changed its settings") -> None:
        super().__init__(message)


class SettingsFence(TokenFence):
    """Lets an engine write only while one version of the settings is stored. Thread-safe."""

    table, lock, error, writers = tables.shared_settings, Lock.SETTINGS, SettingsChangedError, "Spark's tasks"


def current_token(database: Database) -> str | None:
    """The token of the stored settings, after waiting for a change in progress. None if no settings are in force."""
    deadline = time.monotonic() + _CHANGE_SECONDS
    while True:
        with database.reading() as connection:
            row = connection.execute(sa.select(_settings.token, _settings.is_draining)).first()
        if row is not None and not row.is_draining:
            return str(row.token)
        if row is None or time.monotonic() >= deadline:
            return None
        time.sleep(_POLL_SECONDS)


def latest(database: Database) -> str | None:
    """The stored settings, even if they are about to be replaced. None if there are none."""
    with database.reading() as connection:
        content: str | None = connection.scalar(sa.select(_settings.content))
    return content


def load(database: Database, token: str) -> str:
    """The settings with a token. Raises `SettingsChangedError` if they have been replaced."""
    with database.reading() as connection:
        content: str | None = connection.scalar(sa.select(_settings.content).filter_by(token=token))
    if content is None:
        raise SettingsChangedError
    return content


@contextmanager
def leased(database: Database, source: Key) -> Iterator[None]:
    """Make a change of the settings wait for this block, on a database with a `SettingsFence`.

    Raises `SettingsChangedError` on entry if a change has begun, and on exit if the service has not waited. After an
    error the lease stays until the source's batch is complete, as the trace of a portion that will be read again.
    """

    def write(statement: str, *parameters: str) -> int:
        with database.writing() as connection:
            engines.execute(connection, "SET LOCAL synchronous_commit = off")  # a lease need not survive a crash
            return int(engines.execute(connection, statement, *parameters).rowcount)

    lease = secrets.token_hex(16)
    if not write(_TAKE_LEASE, lease, *source):
        raise SettingsChangedError
    yield
    write(_RETURN_LEASE, lease)


def replace(database: Database, content: str | None, on_change: Callable[[sa.Connection], None]) -> set[Key]:
    """Store the service's settings, unless they are in force already; None removes them.

    `on_change` runs in the transaction that replaces them. Returns the sources with an unfinished portion.
    """
    with database.reading() as connection:
        stored = connection.execute(sa.select(_settings.content, _settings.is_draining)).first()
    if stored == (None if content is None else (content, False)):
        return set()
    if stored is not None:
        _drain(database)
    token = secrets.token_hex(16)

    def write(connection: sa.Connection) -> set[Key]:
        connection.execute(sa.delete(tables.shared_settings))
        if content is not None:
            row = {"token": token, "content": content, "is_draining": False}
            connection.execute(sa.insert(tables.shared_settings), row)
        on_change(connection)
        leases = tables.settings_lease
        return {
            Key(*row) for row in connection.execute(sa.delete(leases).returning(leases.c.source_id, leases.c.stream))
        }

    return SettingsFence(database.engine, database.namespace, token).exclusively(write)


def _drain(database: Database) -> None:
    with database.writing() as connection:
        connection.execute(sa.update(tables.shared_settings).values(is_draining=True))
    deadline = time.monotonic() + _DRAIN_SECONDS
    while time.monotonic() < deadline:
        time.sleep(_POLL_SECONDS)
        with database.reading() as connection:
            if connection.scalar(sa.select(tables.settings_lease).limit(1)) is None:
                return
