"""The copy of a SQLite store with which an upgrade can be undone.

It is taken in the upgrade's transaction, before the first write, so it has exactly the data that is migrated. It gets
its name only when the migrations have succeeded, so a process that fails and restarts does not pile up copies.
Its integrity is not checked, since that would need the collations and functions of an application that shares the file.
"""

from __future__ import annotations

import hashlib
import logging
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.store.db.catalog import Catalog
from sardonyx.store.db.copies import write_copy
from sardonyx.system.durable import fsync_path
from sardonyx.system.logs import LIFECYCLE
from sardonyx.wording import numbered

__all__ = ["keeping_copy", "without_copies"]

_VARIABLE = "SARDONYX_UPGRADE_COPY"
_SPARE_BYTES = 256 * 2**20
"""The room that the copy of a large store must leave, for the migrations and for publishing."""
_LARGE_BYTES = 256 * 2**20
"""An application's larger database is copied only on request, since its writers are locked out meanwhile."""
_is_enabled = ContextVar("copies_before_upgrade", default=True)
_log = logging.getLogger(LIFECYCLE)


@contextmanager
def without_copies() -> Iterator[None]:
    """Upgrade without a copy within this block, for a store that is itself a temporary copy."""
    token = _is_enabled.set(False)
    try:
        yield
    finally:
        _is_enabled.reset(token)


@contextmanager
def keeping_copy(catalog: Catalog, revision: str, is_own_file: bool) -> Iterator[None]:
    """Copy a SQLite store before the block upgrades it from `revision`. The caller holds the write lock.

    Raises `SettingsError` before the block if no copy can be made.
    """
    choice = os.environ.get(_VARIABLE)
    if choice == "off" or not _is_enabled.get():
        yield
        return
    catalog.execute("UPDATE store SET version = version WHERE 0")  # a read-only store fails before it is copied
    ((file,),) = catalog.execute("SELECT CAST(file AS BLOB) FROM pragma_database_list WHERE name = 'main'")
    source = Path(os.fsdecode(file))
    folder = Path(choice) if choice else source.parent
    # Several stores of one name may share the folder.
    partial = folder / f"{source.name}.{hashlib.sha256(file).hexdigest()[:8]}.partial"
    ((size,),) = catalog.execute("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size")
    if not is_own_file and not choice and size > _LARGE_BYTES:
        message = "%s is an application's database of %s, so its store is upgraded without a copy (%s is not set)"
        _log.warning(message, source, _mebibytes(size), _VARIABLE)
        yield
        return
    try:
        _copy(source, partial, size)
        yield
        target = partial.rename(_unused_path(folder, f"{source.name}.schema-{revision}"))
        fsync_path(folder)
    finally:
        _remove(partial)
    _log.warning("the store from before the upgrade is kept as %s; delete that file if you will not go back", target)


def _copy(source: Path, partial: Path, size: int) -> None:
    _remove(partial)  # left by a process that was killed
    try:
        _check_room(partial.parent, size + min(size, _SPARE_BYTES))
        _log.info("copying the store %s (%s) before its upgrade", source, _mebibytes(size))
        write_copy(source, partial)
    except (OSError, SettingsError) as error:
        raise SettingsError(
            f"{source} cannot be copied to {partial.parent} before its upgrade: {error}. The store is unchanged. "
            f"The variable {_VARIABLE} can name another folder, or be `off` to upgrade without a copy"
        ) from error


def _check_room(folder: Path, needed: int) -> None:
    if (free := shutil.disk_usage(folder).free) < needed:
        raise SettingsError(f"that needs {_mebibytes(needed)}, and only {_mebibytes(free)} are free")


def _mebibytes(size: int) -> str:
    return f"{size / 2**20:,.1f} MiB"


def _unused_path(folder: Path, stem: str) -> Path:
    paths = (folder / f"{name}.bak" for name in numbered(stem, "."))
    return next(path for path in paths if not path.exists())


def _remove(database: Path) -> None:
    for suffix in ("", "-journal", "-wal", "-shm"):
        with suppress(OSError):
            os.unlink(f"{database}{suffix}")
