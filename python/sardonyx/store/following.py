"""Access to somebody else's store, for a process that follows its subscriptions or publishes into it."""

from __future__ import annotations

import os
import re
import weakref
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from urllib.parse import unquote_plus

import sqlalchemy as sa

from sardonyx.errors import SettingsError, SubscriptionFileError
from sardonyx.store import tables
from sardonyx.store.db.catalog import Catalog
from sardonyx.store.db.schema import HOW_TO_UPGRADE, check_not_newer, has_store, is_current
from sardonyx.store.db.urls import parse_postgresql
from sardonyx.store.store import Store, WritableStore
from sardonyx.system.locations import is_postgresql_url, redacted

__all__ = ["StoreReader", "open_served"]


class _UnmigratedStore(Store):
    """Only for reading a current store."""

    _purpose = "reading"

    def _migrate(self) -> None:
        """Leave that to the owner, whose service may still run an earlier release."""


def _require_current(name: str, if_missing: str, catalog: Catalog) -> None:
    if not has_store(catalog):
        raise SettingsError(if_missing)
    check_not_newer(catalog)
    if not is_current(catalog):
        raise SettingsError(
            f"{name} is of an earlier release, and this process does not upgrade it; with the permission to write to "
            f"the store, {HOW_TO_UPGRADE}"
        )


def open_served(url: str, schema: str | None = None) -> Store:
    """A service's store, for a further writer. It is never created or upgraded. Raises `SettingsError`."""
    name = f"the store {redacted(url)}"
    if not is_postgresql_url(url):
        raise SettingsError(
            f"{name} is a SQLite file, which only the service can write; move it to PostgreSQL, and set `store`"
        )
    missing = f"{name} does not exist; check `store` and `schema`, and start this release's service first"
    return WritableStore(url, schema=schema, precheck=partial(_require_current, name, missing))


class StoreReader:
    """Opens a store on first use, and never creates or migrates one. Not thread-safe."""

    def __init__(self, given: Store | str) -> None:
        """A URL may end with `?schema=NAME`. A given `Store` stays the caller's to close."""
        self._store = given
        self.name = f"the store {redacted(given if isinstance(given, str) else str(given.engine.url))}"
        """For messages; without the password."""

    @contextmanager
    def opened(self) -> Iterator[Store]:
        """The store. Raises `SettingsError` unless it is current, and database errors as `SubscriptionFileError`."""
        try:
            if isinstance(self._store, str):
                self._store = self._open(self._store)
                weakref.finalize(self, self._store.close)
            yield self._store
        except sa.exc.SQLAlchemyError as error:
            raise SubscriptionFileError(f"{self.name}: {getattr(error, 'orig', error)}") from None

    def count_matched_apart(self) -> int:
        """How many active subscriptions an index of the store lacks: delayed ones, and tenants' isolated joins."""
        known = tables.subscription.c
        is_apart = known.suspended_at.is_(None) & (known.delay_seconds.is_not(None) | known.is_isolated.is_not(None))
        with self.opened() as store, store.reading() as connection:
            return connection.scalar(sa.select(sa.func.count()).where(is_apart)) or 0

    def _open(self, given: str) -> Store:
        missing = f"{self.name} does not exist: check the URL, and on PostgreSQL its ?schema=NAME"
        address, schema = given, None
        if found := re.search(r"(?<=[?&])schema=([^&]*)&?", given):  # libpq would refuse this parameter
            address = (given[: found.start()] + given[found.end() :]).rstrip("?&")
            schema = unquote_plus(found[1]) or None
        if is_postgresql_url(address):
            try:
                parse_postgresql(address)
            except SettingsError as error:
                raise SettingsError(f"{self.name} cannot be opened: {error}") from None
        else:
            try:
                url = sa.make_url(address)
            except sa.exc.ArgumentError, ValueError:
                raise SettingsError(f"{self.name} has no valid URL") from None
            if url.get_backend_name() == "sqlite" and not os.path.isfile(url.database or ""):
                raise SettingsError(missing)
        return _UnmigratedStore(address, schema=schema, precheck=partial(_require_current, self.name, missing))
