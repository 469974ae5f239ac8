"""Folders for checkpoints and generations: local, or on any file system that Spark's Hadoop client reaches."""

from __future__ import annotations

import os
from typing import Any

from sardonyx.system.locations import is_remote, local_path
from sardonyx.system.storage import hadoop
from sardonyx.system.storage.folder import Folder, LocalFolder
from sardonyx.system.storage.remote import RemoteFolder

__all__ = ["Folder", "LocalFolder", "Location", "open_folder"]

type Location = str | os.PathLike[str] | Folder


def open_folder(location: Location, what: str, spark: Any = None, *, exclusive: bool = False) -> Folder:
    """The folder at a path or URI; a `Folder` is returned as it is. Writes nothing.

    Args:
        location: A path without a scheme is local, whatever `fs.defaultFS` is.
        what: The setting or argument, as an error message should name it.
        spark: The session whose file systems and credentials serve a URI; by default the active one.
        exclusive: Nobody else writes the caller's files there, so remote listings may be cached.

    Raises:
        SettingsError: A URI needs a classic Spark session, and a file system for its scheme.
    """
    if isinstance(location, Folder):
        return location
    if not is_remote(location):
        return LocalFolder(local_path(location, what).absolute())
    return RemoteFolder(hadoop.file_system(location, what, spark), os.fspath(location), exclusive=exclusive)
