"""A copy of the store while the service runs, and back."""

from __future__ import annotations

import logging
import shlex
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.service.settings import STORE_FILE, ServiceSettings
from sardonyx.store import Store
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.namespace import identifier
from sardonyx.store.db.upgrade_copy import without_copies
from sardonyx.store.service.delivery import claim
from sardonyx.store.service.delivery.lock import ServiceLock
from sardonyx.store.service.maintenance.backup import copy_store, identity
from sardonyx.store.service.maintenance.moving import copy_to_postgresql
from sardonyx.store.service.maintenance.opening import open_store
from sardonyx.system.folders import numbered
from sardonyx.system.locations import local_path

__all__ = ["backup", "restore"]


def backup(settings: ServiceSettings, target: Path) -> int:
    """Copy the store to a new file, as it is at this moment, and check the copy; returns its bytes.

    Publishing goes on meanwhile. Raises `SettingsError`.
    """
    source = _file(settings)
    if not source.exists():
        raise SettingsError(f"{source} does not exist; give the service's --config or --data")
    return copy_store(source, local_path(target, "the backup file"))


def restore(settings: ServiceSettings, source: Path, on_rows: Callable[[int], None] = lambda _: None) -> int:
    """Make the store of a backup; returns its bytes. Raises `SettingsError` if there is one already.

    A store in PostgreSQL can also be made of the data folder's own file, which stays as it is. `on_rows` gets the
    number of rows that have been copied there.
    """
    if settings.is_postgresql:
        try:
            return _restore_to_postgresql(settings, source, on_rows)
        except DATABASE_ERRORS as error:
            raise SettingsError(f"the store cannot be restored: {getattr(error, 'orig', error)}") from error
    target = _file(settings)
    # The last documents may stand in the second file alone; SQLite would apply it to any new store of this name.
    there = [f"{target}{end}" for end in ("", "-wal", "-shm") if Path(f"{target}{end}").exists()]
    if there:
        wanted = "stop the service, and move all files of the former store into another folder, with the same names"
        raise SettingsError(f"{', '.join(there)}: there is a store already; {wanted}")
    settings.data.mkdir(mode=0o700, parents=True, exist_ok=True)
    with claim.alone(settings.data):
        _remove_indexes(settings, source)
        size = copy_store(source, target, skip_numbers=True)
    _warn_of_revoked_secrets()
    return size


def _restore_to_postgresql(settings: ServiceSettings, source: Path, on_rows: Callable[[int], None]) -> int:
    try:
        identity(source)
    except SettingsError as error:
        raise SettingsError(f"{error}; this needs a SQLite store. For a file of pg_dump, use pg_restore") from None
    is_backup = source.resolve() != (settings.data / STORE_FILE).resolve()
    settings.data.mkdir(mode=0o700, parents=True, exist_ok=True)
    with ExitStack() as stack:
        # The lock comes first: opening would upgrade the store of a service that is running.
        lock = ServiceLock(settings.data, settings.store_url, settings.schema_name)
        stack.callback(lock.release)
        lock.take()
        target = stack.enter_context(open_store(settings.store_url, settings.schema_name, is_in_data_folder=False))
        claim.Claim(target, settings.data, lock)
        # The file may be of an earlier release, so a copy is upgraded.
        copy = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix=".restore-", dir=settings.data)), STORE_FILE)
        size = copy_store(source, copy, skip_numbers=is_backup)
        if is_backup:
            _remove_indexes(settings, source)
        with without_copies():
            upgraded = stack.enter_context(Store(copy))
        copy_to_postgresql(upgraded, target, on_rows)
    if is_backup:
        _warn_of_revoked_secrets()
    if names := [name for name, each in settings.lookups.items() if each.database is None]:
        logging.getLogger("sardonyx").warning(
            "your own tables were not copied, but these look-ups now read PostgreSQL: %s. Before you start the "
            "service, create their tables there, or give them `database: %s` and keep that file",
            ", ".join(names),
            source,
        )
    return size


def _remove_indexes(settings: ServiceSettings, backup_file: Path) -> None:
    """They were saved from the same store, which had other changes since the backup."""
    for _, index in numbered(settings.data / "index", identity(backup_file), ".sdx"):
        index.unlink()


def _warn_of_revoked_secrets() -> None:
    logging.getLogger("sardonyx").warning(
        "API keys revoked and endpoint secrets replaced since the backup are valid again; review GET /v1/keys"
    )


def _file(settings: ServiceSettings) -> Path:
    if settings.is_postgresql:
        # pg_dump reads an unquoted name as a pattern, in lower case.
        option = f" --schema={shlex.quote(identifier(settings.schema_name))}" if settings.schema_name else ""
        raise SettingsError(f"the store is in PostgreSQL; use pg_dump{option} and pg_restore")
    if settings.store is not None:
        raise SettingsError("the store is not the data folder's own file; use .backup and .restore of sqlite3")
    return Path(settings.store_url)
