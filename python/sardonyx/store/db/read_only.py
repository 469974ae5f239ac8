"""A temporary copy in place of a read-only SQLite store that needs an upgrade, or that SQLite cannot open in place."""

from __future__ import annotations

import logging
import os
import threading
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import sqlalchemy as sa

from sardonyx.errors import SettingsError
from sardonyx.store.db import copies
from sardonyx.store.db.catalog import Catalog
from sardonyx.store.db.namespace import Namespace
from sardonyx.store.db.schema import check_not_newer, has_store, is_current
from sardonyx.system.logs import LIFECYCLE

__all__ = ["ReadOnlyCopy", "is_read_only", "needs_copy"]


def is_read_only(url: sa.URL) -> bool:
    """Whether a URL names an existing SQLite file that this process cannot write, or opens it only for reading."""
    if url.get_backend_name() != "sqlite" or not os.access(file := _file_of(url), os.R_OK):
        return False
    is_requested = _is_uri(url) and (url.query.get("mode") == "ro" or _is_set(url, "immutable"))
    return is_requested or not copies.is_writable(file)


def needs_copy(url: sa.URL) -> bool:
    """Whether a URL needs a `ReadOnlyCopy`. Raises `SettingsError` for the read-only store of a later release."""
    if not is_read_only(url):
        return False
    with copies.reading(file := _file_of(url)) as connection:
        catalog = Catalog("sqlite", lambda statement: connection.execute(statement).fetchall(), Namespace())
        if not has_store(catalog):
            return False
        check_not_newer(catalog)
        if not is_current(catalog):
            return True
    return copies.needs_to_write(copies.read_only_uri(file))


class ReadOnlyCopy:
    """The copy at `path`, which the caller upgrades and then seals. The caller also removes it."""

    def __init__(self, url: sa.URL, path: Path) -> None:
        """Copy the store. Raises `SettingsError`."""
        self._original = _file_of(url).absolute()
        self._path = path
        self._state = copies.state_of(self._original)
        self._warned = threading.Lock()
        try:
            copies.write_copy(self._original, path)
        except (OSError, SettingsError) as error:
            raise SettingsError(
                f"the read-only store {self._original} opens only through a temporary copy, which cannot be made in "
                f"{path.parent}: {error}. Make the store writable, or name a folder with enough room in TMPDIR"
            ) from error
        logging.getLogger(LIFECYCLE).info("the read-only store %s is opened through a temporary copy", self._original)

    def seal(self, engine: sa.Engine) -> None:
        """Make the engine of the copy read-only, so that a write fails as it would on the original."""

        @sa.event.listens_for(engine, "do_connect")
        def connect(_dialect: object, _record: object, arguments: list[Any], parameters: dict[str, Any]) -> None:
            arguments[0] = copies.read_only_uri(self._path)
            parameters["uri"] = True

        sa.event.listen(engine, "begin", self._warn_if_outdated)
        engine.dispose()

    def _warn_if_outdated(self, _connection: sa.Connection) -> None:
        if copies.state_of(self._original) != self._state and self._warned.acquire(blocking=False):
            logging.getLogger("sardonyx").warning(
                "the read-only store %s has changed, but this process reads a copy from before that change; open the "
                "store again",
                self._original,
            )


def _file_of(url: sa.URL) -> Path:
    name = str(url.database)
    return Path(unquote(urlsplit(name).path) if _is_uri(url) else name)


def _is_uri(url: sa.URL) -> bool:
    return _is_set(url, "uri") and str(url.database).startswith("file:")


def _is_set(url: sa.URL, parameter: str) -> bool:
    return str(url.query.get(parameter)).lower() in ("1", "true", "yes", "on")
