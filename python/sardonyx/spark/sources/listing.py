"""Listing files without Spark, whose own listing costs more than parsing a small file."""

from __future__ import annotations

import os
from collections.abc import Iterable
from functools import cache

from sardonyx.inputs.files import Warn, finished
from sardonyx.spark.sources.locations import Location, alternatives, locate, step_matches
from sardonyx.spark.sources.reader import Split
from sardonyx.spark.sources.storage import Entry, LocalStorage, Storage
from sardonyx.spark.sources.table_logs import committed
from sardonyx.system.locations import local_path

__all__ = ["find_splits", "leading_matches", "located"]


def located(storage: Storage, path: str, directory: str | None = None) -> Location:
    """The location that a path names in a storage. `directory` stands for the working directory."""

    def absolute(given: str) -> str:
        joined = os.path.join(directory or os.getcwd(), local_path(given, "path"))
        return os.path.realpath(joined) if ".." in joined.split("/") else os.path.normpath(joined)

    return locate(path, absolute if isinstance(storage, LocalStorage) else str, lambda at: bool(storage.entry(at)))


def find_splits(storage: Storage, paths: Iterable[str | Location], warn: Warn) -> list[Split]:
    """A split for each file of the paths, named as by `sardonyx convert`. A file that is selected twice has one.

    Raises `FileNotFoundError` if a path names nothing, `SettingsError` as `committed` does, and `OSError`.
    """
    locations = [located(storage, path) if isinstance(path, str) else path for path in paths]
    real_folder = cache(os.path.realpath) if isinstance(storage, LocalStorage) else str
    splits: dict[str, Split] = {}
    for location in locations:
        start, selects_all = len(location.root.rstrip("/")) + 1, "**" not in location.pattern
        matches = leading_matches(storage, location)
        files = [file for each in matches for file in (storage.below(each.path, warn) if each.is_folder else [each])]
        selected = {file.path for file in files if selects_all or file.error or location.selects(file.path[start:])}
        if not (matches if selects_all else selected):
            raise FileNotFoundError(f"no such document: {location}")
        entries = {file.path: file for file in committed(storage, location.root, files) if file.path in selected}
        for path in finished(location.root, list(entries), warn):
            folder, _, name = path.rpartition("/")
            split = Split(path, location.name_of(path[start:]), entries[path].size, error=entries[path].error)
            splits.setdefault(f"{real_folder(folder)}/{name}", split)
    return list(splits.values())


def leading_matches(storage: Storage, location: Location) -> list[Entry]:
    """The files and folders that match the leading steps of a location. Raises `OSError`."""
    root, found = storage.entry(location.root), set[Entry]()
    for steps in alternatives(location.leading_steps):
        matches = [root] if root else []
        for step in steps:
            matches = [child for parent in matches for child in _matching_children(storage, parent, step)]
        found.update(matches)
    return sorted(found, key=lambda entry: entry.path.split("/"))


def _matching_children(storage: Storage, parent: Entry, step: str) -> list[Entry]:
    if not parent.is_folder:
        return [parent] if parent.error else []
    try:
        children = storage.children(parent.path)
    except (PermissionError, FileNotFoundError) as error:
        return [Entry(parent.path, error=str(error))]
    return [child for child in children if step_matches(step, child.path.rpartition("/")[2])]
