"""Choosing the declarations of the root element. A schema does not say which of its elements are roots."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.fields.drafts.schemas.grammar import Grammar

__all__ = ["chosen_roots", "sampled_roots"]

_NAMED = 8


def sampled_roots(grammar: Grammar, steps: list[str], notes: list[str]) -> list[Any]:
    """The declarations of the root elements of samples. A note names the undeclared roots."""
    elements = grammar.elements()
    found = {
        step: _global_first([element for element in elements if grammar.step(element.name) == step]) for step in steps
    }
    unknown = _listed(_with_namespace(grammar, step) for step in steps if not found[step])
    if not any(found.values()):
        declared = _listed(element.name for element in _likely_roots(grammar))
        raise SettingsError(f"the documents have the root element {unknown}, but the schema describes {declared}")
    if unknown:
        notes.append(f"the schema does not describe the documents with the root element {unknown}")
    return [element for declarations in found.values() for element in declarations]


def chosen_roots(grammar: Grammar, pattern: str | None, notes: list[str]) -> list[Any]:
    """The declarations that a name or a pattern of records ends in, or else the likely roots."""
    if pattern is not None:
        return [element for path in pattern.split("|") for element in _named(grammar, path.strip())]
    roots = _likely_roots(grammar)
    if len(roots) > 1:
        named = _listed(root.local_name for root in roots)
        notes.append(f"the draft is for several root elements ({named}); --root or a sample document chooses one")
    return roots


def _named(grammar: Grammar, path: str) -> list[Any]:
    name = re.split("[/:}]", path)[-1]
    if name == "*" or " " in name:
        raise SettingsError(f"a draft for {path!r} needs a sample document beside the schema")
    if found := _global_first([element for element in grammar.elements() if element.local_name == name]):
        return found
    likely = _listed(root.local_name for root in _likely_roots(grammar))
    raise SettingsError(f"the schema declares no element {name!r}; its root elements are {likely}")


def _global_first(elements: list[Any]) -> list[Any]:
    """The records of a dump may have only local declarations."""
    return [element for element in elements if element.is_global()] or elements


def _likely_roots(grammar: Grammar) -> list[Any]:
    """The global elements, narrowed by each sign of a root that some of them have."""
    elements = grammar.elements()
    roots = [element for element in elements if element.is_global() and not element.abstract]
    if not roots:
        raise SettingsError(f"{grammar.schemas[0].name} declares no global element; name the schema that uses it")
    namespaces = {schema.target_namespace for schema in grammar.schemas}
    inner = {member.name for element in elements if element.ref is not None for member in grammar.substitutes(element)}
    roots = [root for root in roots if root.target_namespace in namespaces] or roots
    roots = [root for root in roots if grammar.content((root.type,)).children] or roots
    roots = [root for root in roots if root.name not in inner] or roots
    return [root for root in roots if root.schema in grammar.schemas] or roots


def _with_namespace(grammar: Grammar, step: str) -> str:
    prefix, _, local = step.rpartition(":")
    return next((f"{{{uri}}}{local}" for uri, bound in grammar.prefixes.items() if bound == prefix), step)


def _listed(names: Iterable[str]) -> str:
    distinct = sorted(set(names))
    return ", ".join(distinct[:_NAMED]) + " and more" * (len(distinct) > _NAMED)
