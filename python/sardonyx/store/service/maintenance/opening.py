"""Opens the store of a service, after checking what the service assumes of the database."""

from __future__ import annotations

import json
import logging
import shlex
from pathlib import Path

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.notification_ids import DEFAULT_RULE, IdRule, NotificationIds
from sardonyx.store import Store, tables
from sardonyx.store.db import engines
from sardonyx.store.db.catalog import Catalog
from sardonyx.store.db.database import may_read_extras
from sardonyx.store.db.schema import has_store, is_own_file, schemas_with_stores
from sardonyx.store.horizon import check_sequence
from sardonyx.store.migrations.installed_functions import check_installed_functions
from sardonyx.store.reading import search
from sardonyx.store.service.maintenance.backup import has_subscriptions
from sardonyx.store.store import WritableStore
from sardonyx.system.locations import is_postgresql_url

__all__ = ["open_store", "start_id_rule"]

_log = logging.getLogger("sardonyx")


def open_store(
    url: str, schema: str | None, *, is_in_data_folder: bool, notification_ids: IdRule | None = None,
    former: Path | None = None,
) -> Store:  # fmt: skip
    """Open the store, or create it. Raises `SettingsError` if the service cannot work there.

    `former` is for a service with sources: a SQLite file whose subscriptions must not be left behind.
    """
    store = _open(url, schema, is_in_data_folder)
    if former is not None and store.version == 0 and has_subscriptions(former):
        store.close()
        raise SettingsError(
            "the store in PostgreSQL has no subscriptions, so the documents of the sources would notify nobody. To "
            f"move the former store there, run `sardonyx restore {shlex.quote(str(former))} --config FILE`; to begin "
            "anew, name another data folder"
        )
    if not may_read_extras(store.engine):
        store.close()
        raise SettingsError(
            "this role may not read the store's tables sardonyx_*; grant it the same privileges on these tables as on "
            "the others"
        )
    store.notification_ids = NotificationIds(notification_ids)
    return store


def start_id_rule(store: Store, *, records: bool) -> bool:
    """Apply the store's rule of ids only to later notifications; returns whether a change is left to record."""
    ids = store.notification_ids
    with store.reading() as connection:
        history = json.loads(connection.scalar(sa.select(tables.store.c.notification_id_rules)) or "[]")
        if is_new := bool(ids.rule != (history[-1][1] if history else DEFAULT_RULE)):
            history.append((connection.scalar(sa.select(sa.func.max(tables.notification.c.number))) or 0, ids.rule))
    if is_new and records:
        with store.writing() as connection:
            connection.execute(sa.update(tables.store).values(notification_id_rules=json.dumps(history)))
    ids.history = history
    return is_new and not records


def _open(url: str, schema: str | None, is_in_data_folder: bool) -> Store:
    if is_postgresql_url(url):
        return WritableStore(url, schema=schema, precheck=_check_postgresql)
    if not is_in_data_folder:
        return WritableStore(url, precheck=lambda catalog: _check_sqlite(catalog, url))
    Path(url).touch(mode=0o600)  # it holds the secrets of endpoints
    store = WritableStore(url, precheck=search.has_index)
    engines.enable_wal(store.engine)
    return store


def _check_postgresql(catalog: Catalog) -> None:
    if has_store(catalog):
        check_sequence(catalog.namespace, catalog.execute)
        check_installed_functions(catalog)
        return
    search.has_index(catalog)
    if others := schemas_with_stores(catalog):
        _log.warning("the schema %s gets a new store, beside: %s", catalog.namespace.schema, ", ".join(others))


def _check_sqlite(catalog: Catalog, name: str) -> None:
    search.has_index(catalog)
    if catalog.execute("PRAGMA journal_mode")[0][0] != "wal" and not is_own_file(catalog):
        raise SettingsError(
            f"{name} is not in WAL mode, which the service needs to read while it writes; "
            "run PRAGMA journal_mode = WAL on it, or leave out the setting `store`"
        )
