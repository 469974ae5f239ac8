"""`Namespace`: the schema that holds a store, and the advisory locks and NOTIFY channel that go with it."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from enum import IntEnum

from sardonyx.errors import SettingsError

__all__ = ["DEFAULT_SCHEMA", "Lock", "Namespace", "check_schema_name", "identifier", "literal"]

DEFAULT_SCHEMA = "sardonyx"
"""The schema of a new store."""
_MAX_SCHEMA_BYTES = 63 - len(".notification")
"""The channel is named after the schema, and PostgreSQL's identifiers have at most 63 bytes."""


class Lock(IntEnum):
    """PostgreSQL advisory locks, with the keys that they have in the schema `public`."""

    MIGRATION = 7305806223
    PATHS = 7305806224
    MATCHING_TABLES = 7305806225
    DELIVERY = 7305806226
    WRITING = 7305806227
    QUARANTINE = 7305806228
    REFERENCES = 7305806229
    SETTINGS = 7305806230
    UNMATCHED = 7305806231


@dataclass(frozen=True, slots=True)
class Namespace:
    """Where Sardonyx keeps its objects in a database."""

    schema: str = "main"
    """The schema's exact name."""
    is_explicit: bool = False
    """False only for a store outside `DEFAULT_SCHEMA` that the search path has found, and for SQLite."""
    user_path: tuple[str, ...] = ()
    """The user's own PostgreSQL search path."""

    def qualified(self, name: str) -> str:
        """One of our names, as SQL that does not depend on the search path."""
        return f"{identifier(self.schema)}.{name}"

    def lock(self, lock: Lock) -> int:
        """The key of an advisory lock. Keys are database-wide, so each schema has its own."""
        if self.schema == "public":
            return int(lock)
        return lock + int.from_bytes(hashlib.sha256(self.schema.encode()).digest()[:7])

    def select_holders(self, lock: Lock) -> str:
        """A query for the process ids of the sessions that hold an advisory lock."""
        high, low = divmod(self.lock(lock), 2**32)
        return (
            "SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted "
            f"AND classid = {high} AND objid = {low} AND objsubid = 1 "
            "AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
        )

    @property
    def has_own_channel(self) -> bool:
        """Whether the NOTIFY channel is named after the schema."""
        return self.is_explicit and self.schema != "public"

    @property
    def channel(self) -> str:
        """The NOTIFY channel."""
        return f"{self.schema}.notification" if self.has_own_channel else "notification"

    @property
    def shadowed(self) -> tuple[str, ...]:
        """The schemas whose objects one of ours with the same name would hide from the user."""
        path = self.user_path
        return path[path.index(self.schema) + 1 :] if self.schema in path else ()

    def set_search_path(self, *others: str) -> str:
        """The statement after which unqualified names are ours, until the transaction ends.

        Unless it is listed, `pg_temp` comes first, and a pooled session may hold another client's temporary tables.
        """
        return f"SET LOCAL search_path = {', '.join(map(identifier, (self.schema, 'pg_temp', *others)))}"


def check_schema_name(schema: str) -> None:
    """Raise `SettingsError` unless this is a valid value of the `schema` option."""
    if not schema.isprintable() or not 0 < len(schema.encode()) <= _MAX_SCHEMA_BYTES:
        raise SettingsError(f"schema is {schema!r}; it must be a printable name of 1 to {_MAX_SCHEMA_BYTES} bytes")
    if schema.startswith("pg_") or schema in ("$user", "information_schema"):
        raise SettingsError(f"schema is {schema!r}, which the database reserves; choose another, such as 'sardonyx'")


def identifier(name: str) -> str:
    """A quoted SQL identifier."""
    return '"' + name.replace('"', '""') + '"'


def literal(text: str) -> str:
    """A string literal for PostgreSQL, whatever `standard_conforming_strings` is."""
    return "E'" + text.replace("\\", "\\\\").replace("'", "''") + "'"
