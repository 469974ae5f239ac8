"""The paths and patterns that a user gives, and the names of the files that they select."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import lru_cache

from sardonyx.spark.jvm.hadoop import escaped, without_authority
from sardonyx.system.locations import uri_scheme

__all__ = ["FileNames", "Location", "alternatives", "locate", "name_matches", "step_matches"]

_WILDCARD = re.compile(r"[*?\[{]")
_ALTERNATIVES = re.compile(r"\{([^{}]*)\}")


@dataclass(frozen=True, slots=True)
class Location:
    """A file, a folder, or a pattern below a folder. A pattern that matches a folder selects all files in it."""

    root: str
    """The part before the first wildcard, as an absolute path or URI."""
    name: str
    """The same part as the user wrote it, with which the ids of documents begin."""
    pattern: tuple[str, ...] = ()
    """The remaining steps."""

    def __str__(self) -> str:
        """The path as the user wrote it."""
        return posixpath.join(self.name, *self.pattern)

    @property
    def leading_steps(self) -> tuple[str, ...]:
        """The steps of the pattern before `**`."""
        return self.pattern[: self.pattern.index("**")] if "**" in self.pattern else self.pattern

    def glob(self, steps: Sequence[str]) -> str:
        """A pattern for Spark's reader, of the root and some steps. Hadoop needs a slash after a bucket's name."""
        root = self.root if uri_scheme(self.root) else f"file:{self.root}"
        return posixpath.join(escaped(root if without_authority(root) else f"{root}/"), *steps)

    def name_of(self, relative: str) -> str:
        """The name of the file with a path relative to the root, which is empty for the root itself."""
        needs_slash = relative and self.name and not self.name.endswith("/")
        return f"{self.name}/{relative}" if needs_slash else self.name + relative

    def selects(self, relative: str) -> bool:
        """Whether a file belongs to the location."""
        return any(_matches(steps, relative.split("/")) for steps in alternatives(self.pattern))

    def selects_path(self, path: str) -> bool:
        """The same for a `Listed.path` that the `leading_steps` have selected."""
        return "**" not in self.pattern or self.selects(path.removeprefix(without_authority(self.root)).lstrip("/"))


class FileNames:
    """Gives the files that Spark lists the names that `find_splits` would give them."""

    def __init__(self, locations: Sequence[Location]) -> None:
        self._by_root: dict[str, list[tuple[int, Location]]] = {}
        for position, location in enumerate(locations):
            root = posixpath.normpath(without_authority(location.root) or "/").rstrip("/")
            self._by_root.setdefault(root, []).append((position, location))

    def __call__(self, uri: str) -> str | None:
        """None for a file that no pattern selects, since Spark applies only the steps before `**`."""
        path = without_authority(uri)
        end, candidates = len(path), []
        while end >= 0:
            candidates += [(*numbered, path[end + 1 :]) for numbered in self._by_root.get(path[:end], ())]
            end = path.rfind("/", 0, end)
        for _, location, relative in sorted(candidates):
            if location.selects(relative):
                return location.name_of(relative)
        return None if candidates else uri  # a checkpoint or the log of a sink may name any file


def locate(path: str, absolute: Callable[[str], str], exists: Callable[[str], bool]) -> Location:
    """Divide a path at its first wildcard. An existing name such as `in [2024]` is no pattern.

    >>> locate("in/*/a.xml", "/data/{}".format, lambda path: False)
    Location(root='/data/in', name='in/', pattern=('*', 'a.xml'))
    """
    steps = path.split("/")
    for position, step in enumerate(steps):
        if _WILDCARD.search(step) and not exists(absolute("/".join(steps[: position + 1]))):
            name = "/".join([*steps[:position], ""])
            return Location(_trimmed(absolute(name)), name, tuple(filter(None, steps[position:])))
    return Location(_trimmed(absolute(path)), path)


def alternatives(steps: Sequence[str]) -> list[list[str]]:
    """The patterns without braces that some steps stand for. Braces may span steps, as in `{2025/12,2026/01}`."""
    return [list(filter(None, choice.split("/"))) for choice in _choices("/".join(steps))]


def step_matches(step: str, name: str) -> bool:
    """Whether a name fits a step with `*`, `?`, `[a-z]` or `{a,b}`. No wildcard matches a leading dot."""
    is_visible = not name.startswith(".") or step.startswith(".")
    return is_visible and name_matches(step, name)


def name_matches(step: str, name: str) -> bool:
    """As `step_matches`, but wildcards also match a leading dot, as in Hadoop."""
    return any(fnmatchcase(name, choice) for choice in _choices(step))


def _trimmed(path: str) -> str:
    return path.rstrip("/") or path[:1]


@lru_cache(256)
def _choices(step: str) -> tuple[str, ...]:
    if (found := _ALTERNATIVES.search(step)) is None:
        return (step.replace("[^", "[!"),)
    before, after = step[: found.start()], step[found.end() :]
    return tuple(choice for text in found[1].split(",") for choice in _choices(before + text + after))


def _matches(pattern: Sequence[str], names: Sequence[str]) -> bool:
    if not pattern or not names:
        return not pattern
    if pattern[0] == "**":
        return any(_matches(pattern[1:], names[start:]) for start in range(len(names)))
    return step_matches(pattern[0], names[0]) and _matches(pattern[1:], names[1:])
