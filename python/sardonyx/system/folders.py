"""The files in folders, for documents and for subscriptions. What cannot be read is reported, never skipped.

Left out are only names that start with a dot, as shells do.
"""

from __future__ import annotations

import errno
import glob
import os
import re
from dataclasses import dataclass, field
from pathlib import Path

__all__ = ["Found", "below", "matching", "numbered", "with_slashes"]


@dataclass(frozen=True, slots=True)
class Found:
    """Files, and what is no file that can be read."""

    files: list[str] = field(default_factory=list)
    """Their paths, in order."""
    faults: list[OSError] = field(default_factory=list)
    """Folders that cannot be looked into, links to nothing, devices: `filename` says which, `strerror` why."""
    hidden: list[str] = field(default_factory=list)
    """The files and folders that `below` left out because their names start with a dot."""
    folders: list[str] = field(default_factory=list)
    """The folders that fit the pattern of `matching`, which does not enter them."""


def with_slashes(path: str) -> str:
    """A path with `/` between its steps. Windows accepts both separators."""
    return path.replace(os.sep, "/")


def below(folder: str) -> Found:
    """The files of a folder and of all folders in it. Links are followed, but not back to where the walk came from.

    >>> import pathlib, tempfile
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     for name in ("b.xml", "a.xml", ".hidden"):
    ...         _ = pathlib.Path(folder, name).write_text("<a/>")
    ...     pathlib.Path(folder, "old.xml").symlink_to("gone.xml")
    ...     found = below(folder)
    >>> [path.removeprefix(folder) for path in found.files], [fault.strerror for fault in found.faults]
    (['/a.xml', '/b.xml'], ['No such file or directory'])
    """
    found = Found()
    ahead: list[tuple[str, frozenset[tuple[int, int]]]] = [(folder, frozenset())]
    while ahead:
        place, above = ahead.pop()
        try:
            status = os.stat(place)
            this = (status.st_dev, status.st_ino)
            if this in above:
                continue
            with os.scandir(place) as listing:
                entries = [(entry.name, entry.path, entry.is_file(follow_symlinks=False)) for entry in listing]
        except OSError as fault:
            found.faults.append(fault)
            continue
        for name, path, is_plain_file in entries:
            if name.startswith("."):
                found.hidden.append(path)
            elif is_plain_file:
                found.files.append(path)
            elif os.path.isdir(path):
                ahead.append((path, above | {this}))
            else:
                _add(path, found)
    found.files.sort()
    found.faults.sort(key=lambda fault: str(fault.filename))
    return found


def matching(pattern: str) -> Found:
    """The files that fit a pattern as of the module `glob`, in which `**` stands for any folders."""
    found = Found()
    for path in sorted(glob.glob(pattern, recursive=True)):
        if not os.path.isdir(path):
            _add(path, found)
        elif not f"/{with_slashes(pattern)}".endswith(("/**", "/**/*")):
            found.folders.append(path)
    # `glob` passes over folders that it cannot look into.
    for place in sorted(_looked_into(pattern)):
        try:
            os.scandir(place).close()
        except OSError as fault:
            found.faults.append(fault)
    return found


def _add(path: str, found: Found) -> None:
    if os.path.isfile(path):
        found.files.append(path)
        return
    try:
        os.stat(path)
        found.faults.append(OSError(errno.EINVAL, "neither a file nor a folder", path))
    except OSError as fault:
        found.faults.append(fault)


def _looked_into(pattern: str) -> set[str]:
    """The folders in which something is searched for a pattern."""
    steps = with_slashes(pattern).split("/")
    places: set[str] = set()
    for at, step in enumerate(steps):
        if glob.has_magic(step):
            above = os.sep.join([*steps[: at + (step == "**")], ""])
            places.update(glob.glob(above, recursive=True) if above else [os.curdir])
    return places


def numbered(folder: Path, prefix: str, suffix: str) -> list[tuple[int, Path]]:
    """The files named exactly `<prefix>-<number><suffix>` with their numbers, highest first; none without the folder.

    Cleanup selects its own files with this, so that a user's `<prefix>-3 copy<suffix>` stays.
    """
    name = re.compile(rf"{re.escape(prefix)}-(0|[1-9][0-9]*){re.escape(suffix)}")
    found = ((int(match[1]), path) for path in folder.glob("*") if (match := name.fullmatch(path.name)))
    return sorted(((number, path) for number, path in found if path.is_file()), reverse=True)
