"""Payloads that carry their tree, so that one parse answers all questions about a document.

The tree travels with the payload, through every `Document` that is made of it, and is freed with it. It cannot become
stale: bytes and text never change, and whatever is computed from them is plain bytes or text again. The core takes the
tree wherever it would give the same result by parsing, and parses otherwise.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from sardonyx import _core
from sardonyx.inputs.trimmed import Trimmed
from sardonyx.setting_values import LimitValues

if TYPE_CHECKING:
    import pyarrow as pa

__all__ = ["PARSED", "parse_batch", "parsed", "trees_of", "with_tree"]

Contents = tuple[object, list[bytes]]
"""How an envelope was last unwrapped, and its documents. The attribute is missing until then."""

_KEPT_PARSERS = 16
_PARSERS: dict[int, tuple[LimitValues | None, _core.Parser]] = {}
"""By the identity of their limits, whose hash takes longer than a small document's parse."""


class _ParsedBytes(bytes):
    tree: _core.Tree
    contents: Contents

    def __reduce__(self) -> tuple[type, tuple[bytes]]:
        return bytes, (bytes(self),)


class _ParsedRecord(Trimmed):
    tree: _core.Tree
    contents: Contents


class _ParsedText(str):
    __slots__ = ("contents", "tree")
    tree: _core.Tree
    contents: Contents

    def __reduce__(self) -> tuple[type, tuple[str]]:
        return str, (str(self),)


PARSED = (_ParsedBytes, _ParsedRecord, _ParsedText)
"""The types of payloads that carry a tree, or the error that parsing gave."""


def parsed[Payload: bytes | str](payload: Payload, limits: LimitValues | None = None) -> Payload:
    """An equal payload that carries its tree, for profiles and for brokers with these limits. Thread-safe.

    Raises nothing: a malformed document is reported to whoever asks about it. The payload itself is returned if it
    carries a tree already, has more than 4 MiB, or if the trees of this process would take more than 64 MiB.

    >>> from sardonyx import Broker
    >>> broker, before = Broker(), _core.parse_count()
    >>> order = parsed(b"<order/>")
    >>> order, broker.match(order), broker.transform(order), _core.parse_count() - before
    (b'<order/>', [], {}, 1)
    """
    if isinstance(payload, PARSED):
        return payload
    try:
        return with_tree(payload, _parser(limits).parse(payload))
    except TypeError:  # text with a lone surrogate
        return payload


def parse_batch(payloads: pa.Array, limits: LimitValues) -> list[_core.Tree | None]:
    """The trees that `parsed` would give to some payloads."""
    return _parser(limits).parse_batch(payloads)


def with_tree[Payload: bytes | str](payload: Payload, tree: _core.Tree | None) -> Payload:
    """An equal payload that carries the tree which the core has made of it."""
    if tree is None:
        return payload
    if isinstance(payload, Trimmed):
        record = _ParsedRecord(payload)
        record.tree, record.origin = tree, payload.origin
        return record  # type: ignore[return-value]
    carrier = _ParsedText(payload) if isinstance(payload, str) else _ParsedBytes(payload)
    carrier.tree = tree
    return carrier  # type: ignore[return-value]


def trees_of(payloads: Sequence[object]) -> list[_core.Tree | None] | None:
    """The trees of a batch as the core takes them; None if no payload carries one."""
    if set(map(type, payloads)).isdisjoint(PARSED):
        return None
    return [each.tree if isinstance(each, PARSED) else None for each in payloads]


def _parser(limits: LimitValues | None) -> _core.Parser:
    if (known := _PARSERS.get(id(limits))) is None:
        if len(_PARSERS) >= _KEPT_PARSERS:
            _PARSERS.clear()
        known = _PARSERS[id(limits)] = limits, _core.Parser(None if limits is None else limits.for_core())
    return known[1]
