"""The paths to the values of a document: their prefixes, and where they occur in its text."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import NamedTuple

from sardonyx import _core
from sardonyx.broker import QuietBroker
from sardonyx.errors import SardonyxError
from sardonyx.model import MatchedNode, Namespaces
from sardonyx.settings import BrokerSettings

__all__ = ["MOST_PATHS", "Choice", "Occurrence", "occurrences", "prefixes_in", "selected_nodes", "uris_of"]

MOST_PATHS = 500
_MOST_OCCURRENCES = 1000
_NODES_PER_PATH = 200
_QUOTE = re.compile("[\"']|$")


def prefixes_in(paths: Iterable[str]) -> set[str]:
    """The prefixes that some paths use."""
    return {prefix for path in paths for prefix in re.findall(r"([^/@:]+):", path)}


def uris_of(binding: str | Sequence[str]) -> Sequence[str]:
    """The URIs to which a prefix is bound."""
    return [binding] if isinstance(binding, str) else binding


class Occurrence(NamedTuple):
    """One element or attribute with a value."""

    path: str
    """From the root element, which is `.`, and without positions."""
    node: MatchedNode
    start: int
    """Where the element or attribute stands in the document, in characters."""
    at: int
    """Where its value stands."""


class Choice(NamedTuple):
    """An occurrence as the picker offers it."""

    start: int
    at: int
    group: str
    text: str


def occurrences(text: str, root: str, paths: Iterable[str], namespaces: Namespaces) -> list[Occurrence]:
    """Where the paths of a document's `Draft` occur, in document order. Of very many, each path keeps its first."""
    queries = {path: f"/{root}/{path}" for path in paths}
    has_tags = not _core.is_json(text)
    ranked = []
    for path, nodes in selected_nodes(queries, text, namespaces, most=_NODES_PER_PATH).items():
        for rank, node in enumerate(nodes):
            if (start := node.start) is None:
                continue
            if "@" in path and (quote := _QUOTE.search(text, start)):
                at = quote.start()
            else:  # of an empty element, the tag is clicked
                at = text.find(">", start) + 1 if has_tags and node.value else start
            ranked.append((rank, Occurrence(path, node, start, at)))
    ranked.sort(key=lambda entry: entry[0])
    return sorted((occurrence for _, occurrence in ranked[:_MOST_OCCURRENCES]), key=attrgetter("start"))


def selected_nodes(
    queries: dict[str, str], text: str, namespaces: Namespaces | None, language: str = "xpath", most: int = 1000
) -> dict[str, tuple[MatchedNode, ...]]:
    """The first nodes that each query selects; an invalid query selects nothing."""
    # The page itself reports JSON that the service refuses.
    broker = QuietBroker(BrokerSettings.from_environment(limits={"json_documents": True}))
    broker.register_many((name, query, language, namespaces) for name, query in queries.items())
    try:
        return {result.subscription_id: result.nodes for result in broker._first_nodes(text, most)}
    except SardonyxError:
        return {}
