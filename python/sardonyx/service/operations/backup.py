"""A copy of the store while the service runs, and back."""

from __future__ import annotations

import logging
import shlex
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.service.settings import ServiceSettings
from sardonyx.store.db.namespace import identifier
from sardonyx.store.service.delivery import claim
from sardonyx.store.service.maintenance.backup import copy_store, identity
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


def restore(settings: ServiceSettings, source: Path) -> int:
    """Make the store of a backup; returns its bytes. Raises `SettingsError` if there is one already."""
    target = _file(settings)
    # The last documents may stand in the second file alone; SQLite would apply it to any new store of this name.
    there = [f"{target}{end}" for end in ("", "-wal", "-shm") if Path(f"{target}{end}").exists()]
    if there:
        wanted = "stop the service, and move all files of the former store into another folder, with the same names"
        raise SettingsError(f"{', '.join(there)}: there is a store already; {wanted}")
    settings.data.mkdir(mode=0o700, parents=True, exist_ok=True)
    with claim.alone(settings.data):
        # These were saved from the same store, which had other changes since the backup.
        for _, index in numbered(settings.data / "index", identity(source), ".sdx"):
            index.unlink()
        size = copy_store(source, target, skip_numbers=True)
    logging.getLogger("sardonyx").warning(
        "API keys revoked and endpoint secrets replaced since the backup are valid again; review GET /v1/keys"
    )
    return size


def _file(settings: ServiceSettings) -> Path:
    if settings.is_postgresql:
        # pg_dump reads an unquoted name as a pattern, in lower case.
        option = f" --schema={shlex.quote(identifier(settings.schema_name))}" if settings.schema_name else ""
        raise SettingsError(f"the store is in PostgreSQL; use pg_dump{option} and pg_restore")
    if settings.store is not None:
        raise SettingsError("the store is not the data folder's own file; use .backup and .restore of sqlite3")
    return Path(settings.store_url)
