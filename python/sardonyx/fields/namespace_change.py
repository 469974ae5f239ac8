"""Explains rescued values whose elements have the names of the fields, but another namespace."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from sardonyx.fields.declarations import Field, each_field

__all__ = ["NamespaceChange", "find_change"]

_STEP = re.compile(r"/(?P<mark>@?)(?:Q\{(?P<uri>[^}]*)\}|(?P<prefix>[^/:{]+):)?(?P<local>[^/]*)")
_DIGITS = re.compile(r"\d+")


class NamespaceChange(NamedTuple):
    """An element or attribute that the documents have in another namespace than the fields."""

    local: str
    uri: str
    prefix: str
    """The prefix of the step in the fields."""
    bound_uris: Sequence[str]
    explains_missing_fields: bool
    """Whether it is the root element, and no rescued path has a root of another name."""
    path: str
    """The rescued path that shows the change."""

    def __str__(self) -> str:
        """The cause and its remedy."""
        cause = f"<{self.local}> is in {_namespace([self.uri])}, but the fields expect {_namespace(self.bound_uris)}"
        if not (self.uri and self.bound_uris):
            return f"{cause}. To read it, set the fields' option ignore_namespaces"
        binding = json.dumps({self.prefix: [*self.bound_uris, self.uri]}, ensure_ascii=False)[1:-1]
        return f"{cause}. If that is another version of the format, write {binding} in the fields' namespaces"


def find_change(
    columns: Sequence[Field], namespaces: Mapping[str, Sequence[str]], rescued_paths: Sequence[str]
) -> NamespaceChange | None:
    """The change in the first path that has one.

    Below the root, only a version of the expected namespace counts, since RSS has both `link` and `atom:link`.
    """
    paths = [list(_STEP.finditer(field.full_path)) for field in each_field(columns) if field.full_path[:1] == "/"]
    expected: dict[tuple[str, ...], set[str]] = {}  # the prefixes of the last step, by the local names of all steps
    for steps in paths:
        for depth, step in enumerate(steps, 1):
            expected.setdefault(_local_names(steps[:depth]), set()).add(step["prefix"] or "")
    roots = {root["local"] for path in rescued_paths if (root := _STEP.match(path))}
    for path in rescued_paths:
        steps = list(_STEP.finditer(path))
        for depth, step in enumerate(steps, 1):
            if not (prefixes := expected.get(_local_names(steps[:depth]))):
                break
            default = () if step["mark"] else namespaces.get("", ())
            uris = [step["uri"]] if step["uri"] is not None else namespaces.get(step["prefix"], default) or [""]
            bindings = {prefix: namespaces.get(prefix, ()) if prefix else default for prefix in sorted(prefixes)}
            if any(set(uris) & set(bound or [""]) for bound in bindings.values()):
                continue
            for prefix, bound in bindings.items():
                if depth == 1 or _DIGITS.sub("", uris[0]) in {_DIGITS.sub("", uri) for uri in bound}:
                    return NamespaceChange(step["local"], uris[0], prefix, bound, depth == len(roots) == 1, path)
            break
    return None


def _local_names(steps: Iterable[re.Match[str]]) -> tuple[str, ...]:
    return tuple(step["mark"] + step["local"] for step in steps)


def _namespace(uris: Sequence[str]) -> str:
    return f"the namespace {' or '.join(map(repr, uris))}" if any(uris) else "no namespace"
