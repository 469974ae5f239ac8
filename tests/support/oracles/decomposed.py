"""What `_core.decompose` says of queries, asked of a document as its contract says."""

import operator
import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any

import pyarrow as pa

from sardonyx import _core
from tests.support.oracles.reference import number
from tests.support.oracles.reference_tree import Node

Step = tuple[bool, str]
"""Whether it goes to all descendants, and its name test."""

_COMPARISONS: dict[str, Callable[[Any, Any], bool]] = {
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "contains": lambda value, part: part in value,
    "starts-with": str.startswith,
}


def tables(registrations: Any) -> dict[str, list[dict[str, Any]]]:
    """The rows of each table."""
    return {name: pa.record_batch(table).to_pylist() for name, table in _core.decompose(registrations).items()}


class Decomposed:
    """The conjunctions of a batch of queries."""

    def __init__(self, registrations: Any) -> None:
        """`registrations`: the table that `Index.register` takes."""
        found = tables(registrations)
        self.errors = found["errors"]
        self.conjunctions: dict[int, list[dict[str, Any]]] = defaultdict(list)
        for conjunction in found["conjunctions"]:
            self.conjunctions[conjunction["row"]].append(conjunction)
        self._leaves: dict[tuple[int, int], list[dict[str, Any]]] = defaultdict(list)
        for leaf in found["leaves"]:
            self._leaves[leaf["conjunction"], leaf["branch"]].append(leaf)
        self._below: dict[tuple[int, int], list[dict[str, Any]]] = defaultdict(list)
        for branch in found["branches"]:
            self._below[branch["conjunction"], branch["parent"]].append(branch)

    def holding(self, row: int, root: Node) -> Iterator[bool]:
        """Of the conjunctions that hold for a document, whether each is exact."""
        for conjunction in self.conjunctions[row]:
            if self._holds(conjunction["conjunction"], 0, 0, root):
                yield conjunction["exact"]

    def _holds(self, conjunction: int, branch: int, depth: int, node: Node) -> bool:
        """Whether all that hangs on a branch is there below this node of it."""
        return all(
            any(_passes(leaf, found.string_value) for found in _select(node, _steps(leaf["path"])[depth:]))
            for leaf in self._leaves[conjunction, branch]
        ) and all(
            any(
                self._holds(conjunction, below["branch"], below["depth"], found)
                for found in _select(node, self._steps_to(conjunction, below)[depth:])
            )
            for below in self._below[conjunction, branch]
        )

    def _steps_to(self, conjunction: int, branch: dict[str, Any]) -> list[Step]:
        """The steps to a branch: those that what hangs on it begins with."""
        leaves = self._leaves[conjunction, branch["branch"]]
        if leaves:
            assert branch["depth"] == leaves[0]["branch_steps"][-1]
            return _steps(leaves[0]["path"])[: branch["depth"]]
        return self._steps_to(conjunction, self._below[conjunction, branch["branch"]][0])[: branch["depth"]]


def _steps(path: str) -> list[Step]:
    found = re.findall(r"(//?)((?:@?\{[^}]*\})?[^/]+)", path)
    assert "".join(separator + name for separator, name in found) == path
    return [(separator == "//", name) for separator, name in found]


def _select(node: Node, steps: list[Step]) -> Iterator[Node]:
    if not steps:
        yield node
        return
    (deep, name), *rest = steps
    owners = [node, *node.descendants] if deep else [node]
    for owner in owners:
        for candidate in owner.attributes if name.startswith("@") else owner.children:
            if _is_named(candidate, name.removeprefix("@")):
                yield from _select(candidate, rest)


def _is_named(node: Node, name: str) -> bool:
    if name == "text()" or node.kind not in ("element", "attribute"):
        return name == "text()" and node.kind == "text"
    uri, _, local = name[1:].rpartition("}") if name.startswith("{") else ("", "", name)
    is_free = uri == "*" or name == "*"
    return local in ("*", node.local) and (is_free or node.uri == uri)


def _passes(leaf: dict[str, Any], value: str) -> bool:
    if leaf["operator"] == "exists":
        return True
    if leaf["text"] is not None:
        return _COMPARISONS[leaf["operator"]](value, leaf["text"])
    return _COMPARISONS[leaf["operator"]](number(value), leaf["number"])
