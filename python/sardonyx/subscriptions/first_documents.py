"""Warns of a valid subscription that cannot match documents like the first ones that a `Broker` gets.

A forgotten namespace, the root of JSON, missing quotes and a missing stream all look like "no match". The checks search
the beginning of a document as text, so they cost no parse and no budget. `Broker.explain` gives the exact cause.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import islice, repeat
from typing import Any

import pyarrow as pa

from sardonyx import _core
from sardonyx.losses import LossLog

__all__ = ["FirstDocuments"]

_SUBSCRIPTIONS = 10
_DOCUMENTS = 5
"""How many documents are examined after a registration."""
_DOCUMENTS_IN_ALL = 50
"""The limit for a broker's life, since a program may register before each document."""
_HEAD_CHARACTERS = 16 * 1024
_STRINGS = re.compile(r"""'[^']*'|"[^"]*"|\(:.*?:\)""", re.DOTALL)
_NAME = r"([^\W\d][\w.-]*+)(?!\s*[:(])"
_STEP = re.compile(rf"(?:^|[/\[(])\s*{_NAME}")
_COMPARED_NAME = re.compile(rf"=\s*{_NAME}(?!\s*[/\[])")
_START_TAG = re.compile(r"<(?:([\w.-]++):)?([\w.-]++)([^<>]*)")
_DEFAULT_NAMESPACE = re.compile(r"""\sxmlns\s*=\s*["']([^"']*)""")


class FirstDocuments:
    """Compares a few new subscriptions with the next few documents. Threads may at worst examine a document more."""

    def __init__(self, index: _core.Index, losses: LossLog) -> None:
        self._index, self._losses = index, losses
        self._ids: list[str] = []
        self._left, self._left_in_all = 0, _DOCUMENTS_IN_ALL if losses.wants("namespace") else 0

    @property
    def is_waiting(self) -> bool:
        """Whether it wants to see the next document."""
        return self._left > 0

    def expect(self, ids: Iterable[str]) -> None:
        """Note the ids of new subscriptions."""
        if self._left_in_all > 0:
            self._ids = [*self._ids, *islice(ids, _SUBSCRIPTIONS)][-_SUBSCRIPTIONS:]
            self._left = min(_DOCUMENTS, self._left_in_all)

    def see_columns(self, payloads: pa.Array | pa.ChunkedArray, streams: pa.Array | None) -> None:
        """As `see`, for documents in Arrow."""
        names = repeat(None) if streams is None else streams[:_DOCUMENTS].to_pylist()
        self.see(zip(payloads[:_DOCUMENTS].cast(pa.large_binary()).to_pylist(), names, strict=False))

    def see(self, documents: Iterable[tuple[Any, str | None]]) -> None:
        """Examine the first of some payloads, each with its stream."""
        for payload, stream in islice(documents, max(self._left, 0)):
            self._left, self._left_in_all = self._left - 1, self._left_in_all - 1
            if stream is None and self._losses.wants("no_stream") and (read := self._index.input_streams()):
                self._losses.mistake("no_stream", read[0][0])
            head = (payload or b"")[:_HEAD_CHARACTERS]
            text = (head if isinstance(head, str) else str(head, "utf-8", "replace")).lstrip("\ufeff \t\r\n")
            found = ((name, self._index.get(name)) for name in self._ids)
            readers = {name: known for name, known in found if known and known["stream"] in (None, stream)}
            for kind, *values in _mistakes(readers, text):
                self._losses.mistake(kind, *values)


def _mistakes(subscriptions: dict[str, dict[str, Any]], text: str) -> Iterator[tuple[str, ...]]:
    """The arguments of `LossLog.mistake` for subscriptions, given by their ids, and the beginning of a document."""
    queries = {name: _STRINGS.sub("''", known["query"][:_HEAD_CHARACTERS]) for name, known in subscriptions.items()}
    if text.startswith(("{", "[")):
        namespaces = dict.fromkeys(re.findall(r'"([\w.-]++)"\s*:', text), "")
        if queries and not any(re.search(r"\bjson\b|//|\*", query) for query in queries.values()):
            yield "json_root", next(iter(queries))
    else:
        namespaces = _namespaces(text)
    for name, query in queries.items():
        known = subscriptions[name]
        if not (known["ignore_namespaces"] or "" in (known["namespaces"] or ()) or "namespace" in query):
            yield from (
                ("namespace", name, step, namespaces[step]) for step in _STEP.findall(query) if namespaces.get(step)
            )
        for word in _COMPARED_NAME.findall(query) if known["language"] != "xscl" else ():
            if word not in namespaces and any(f"{left}{word}{right}" in text for left, right in ("><", '""', "''")):
                yield "unquoted", name, word, word


def _namespaces(text: str) -> dict[str, str]:
    """For each local name of an element, a description of its namespace; empty if some such element may have none."""
    tags = [(prefix, name, _DEFAULT_NAMESPACE.search(rest)) for prefix, name, rest in _START_TAG.findall(text)]
    # Without parsing, only the root's declaration is known to reach other elements.
    is_undeclared = any(declared and not declared[1] for *_, declared in tags)
    inherited = tags[0][2][1] if tags and tags[0][2] and not is_undeclared else ""
    found: dict[str, str] = {}
    for prefix, name, declared in tags:
        namespace = f"with the prefix {prefix}" if prefix else declared[1] if declared else inherited
        found[name] = found.get(name, namespace) and namespace
    return found
