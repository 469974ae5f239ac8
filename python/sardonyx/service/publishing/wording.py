"""`Wording`: says what a join has found, with the names and values of the documents."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from functools import cached_property
from xml.etree.ElementTree import ParseError, fromstring

from sardonyx import _core
from sardonyx.broker import Broker
from sardonyx.errors import SardonyxError
from sardonyx.joins.parts import Node, Parts, parts_of, text_of
from sardonyx.joins.reception import Reception
from sardonyx.joins.session import JoinSession
from sardonyx.model import Document, Subscription
from sardonyx.service.contracts.transports import Pair
from sardonyx.settings import BrokerSettings
from sardonyx.subscriptions import tabular

__all__ = ["Key", "Wording", "short"]

Key = Sequence[Sequence[str]]
"""For each operand, the values that it may have had."""

_CHARACTERS = 60
"""Of a name or a value."""
_CONDITION_CHARACTERS = 200
_OPERANDS = 4
"""Operands of a key that are named."""
_VALUES = 3
"""Values of an operand that are listed."""
_NODES = 20
"""Nodes of an operand that are read."""
_ITEMS = 1000
"""Absences of one document that are told apart."""
_COST = 1_000_000
_END_OF_TIME_US = 2**62
_IDENTIFIERS = frozenset({"id", "identifier", "key", "number"})
_THRESHOLD = re.compile(r"(>=?)([^>]*)$")


class Wording:
    """The sentences of one subscription. No method raises an error because of a document. Not thread-safe."""

    def __init__(self, subscription: Subscription, parts: Parts, settings: BrokerSettings) -> None:
        self._subscription, self._parts, self._settings = subscription, parts, settings
        self._keys = parts.keys[:_OPERANDS]
        self._present = parts.blocks[:-1] if parts.operators[-1] == "not" else parts.blocks
        self._has_roots = (
            parts.select is None and parts.operators != ("group",) and all(each.is_element for each in self._present)
        )
        self._limits = settings.limits.for_core()

    @classmethod
    def of(cls, subscription: Subscription, settings: BrokerSettings) -> Wording | None:
        """None unless the subscription is a join with an operator or a total, and can be taken apart."""
        parts = parts_of(subscription.query) if subscription.language == "xscl" else None
        return cls(subscription, parts, settings) if parts is not None and parts.operators else None

    def key_in_result(self, result: str | None) -> Key:
        """The key of an absence, as far as its result shows it."""
        parsed = self._parse(result) if self._has_roots else None
        return [self._in_result(parsed, each) for each in self._keys]

    def key_in_document(self, payload: bytes) -> Key:
        """The key of an absence or a total, as far as its last document shows it."""
        parsed, last = self._parse(payload), len(self._present) - 1
        root = self._present[last].root
        return [self._values(parsed, root + each.path[1:]) if each.block == last else [] for each in self._keys]

    def keys_by_id(self, document: Document) -> Mapping[str, Key]:
        """By notification id, the keys of the absences that a document with its timestamp can lead to.

        Absences of one document may differ in their ids alone. These hash the selected and the compared nodes, so a
        query that selects the compared nodes as well makes the same ids.
        """
        if (index := self._revealing) is None:
            return {}
        joins, now = self._settings.joins, datetime.now(UTC)
        session = JoinSession(joins, self._settings.limits.cost_limit)
        keys: dict[str, Key] = {}
        with suppress(SardonyxError, ParseError):
            session.join(index, Reception(joins, is_replay=True).receive([document], now))
            for each in session.advance(index, _END_OF_TIME_US, now, (), _ITEMS).notifications:
                values = fromstring(f"<r><key>{(each.result or '').rpartition('<key>')[2]}")[0]  # noqa: S314  no prolog
                keys[each.notification_id] = [[short(value.text or "")] for value in values]
        return keys

    @cached_property
    def _revealing(self) -> _core.Index | None:
        parts = self._parts
        if len(self._present) > 1 or any(each.variable is None for each in self._keys):
            return None
        values = "".join(f"<v>{{substring(normalize-space(${each.variable}), 1, 200)}}</v>" for each in self._keys)
        selected = parts.select or f"{{count(${parts.root})}}"
        query = f'SELECT <r xmlns="">{selected}<key>{values}</key></r> FROM {parts.source}'  # noqa: S608  XSCL
        index = Broker(self._settings).index
        return None if index.register_one(**tabular.row_of(replace(self._subscription, query=query))) else index

    def absence(self, key: Key, document_id: str) -> str:
        """What did not follow what. Without any value of the key, it names the document."""
        if (subject := self._subject(key)) is None:
            left, name = self._present[-1].name, short(document_id, _CONDITION_CHARACTERS)
            subject = name if name.lower().startswith(left.lower()) else f"{short(left)} {name}"
        return f"No {short(self._parts.blocks[-1].name)} followed {subject}"

    def total(self, key: Key, total: str | None, having: str, within: str) -> str:
        """What has crossed which threshold."""
        aggregated = self._parts.aggregated
        if aggregated is None:
            what = f"Count of {short(self._present[0].name)}"
        else:
            what = f"{'Sum of' if having.lower().startswith('sum') else 'Count of different'} {_label(aggregated)}"
        named = [
            f"{_label(node)} {short(values[0])}" if len(values) == 1 else f"one {_label(node)}"
            for node, values in zip(self._keys, key, strict=False)
        ]
        what += f" for {', '.join(named)}" if named else ""
        sign, number = _THRESHOLD.findall(having)[0]
        threshold = f"{'more than' if sign == '>' else 'at least'} {short(number)}"
        return f"{what} is {threshold}{within}" if total is None else f"{what} is {short(total)}{within} ({threshold})"

    def pair(self, result: str) -> Pair | None:
        """What has changed or held; None for a join without `NEXT` and `WHERE`, and for one with `SELECT`."""
        parts = self._parts
        if not self._has_roots or parts.operators[-1] == "not" or not (parts.has_where or "next" in parts.operators):
            return None
        if (parsed := self._parse(result)) is None:
            return None
        roots = [each for each in parsed.extents("/*/*") if each is not None]
        if len(roots) != len(parts.blocks):  # the subscription has been replaced
            return None
        labels = ["Before", "After"] if parts.operators in (("next",), ("followed",)) else []
        labels = labels or [f"Document {number}" for number, _ in enumerate(roots, 1)]
        sides = [(label, result[start:end]) for label, (start, end) in zip(labels, roots, strict=True)]
        subject = self._subject([self._in_result(parsed, each) for each in self._keys])
        if subject is None:
            return None
        nodes = [*dict.fromkeys(each for each in parts.where if isinstance(each, Node))][: 2 * _OPERANDS]
        found = {each: self._in_result(parsed, each) for each in nodes}
        values = {node: own[0] for node, own in found.items() if len(own) == 1}
        return Pair(self._change(subject, values) or self._held(subject, values), sides)

    def _change(self, subject: str, values: Mapping[Node, str]) -> str | None:
        """If `NEXT` compares the same nodes of two states of one thing, how these differ."""
        if self._parts.operators != ("next",):
            return None
        before = {(node.path, node.names): value for node, value in values.items() if node.block == 0}
        changes = [
            (_label(node), f"from {old or 'nothing'} to {value or 'nothing'}")
            for node, value in values.items()
            if node.block == 1 and (old := before.get((node.path, node.names), value)) != value
        ]
        if not changes:
            return None
        (name, change), *others = changes
        return ", ".join([f"{name} of {subject} changed {change}", *map(" ".join, others)])

    def _held(self, subject: str, values: Mapping[Node, str]) -> str:
        parts = self._parts
        verb = "matches" if parts.operators[-1] == "join" else "followed"
        words = [
            each if isinstance(each, str) else f"{_label(each)} {values.get(each, '')}".strip() for each in parts.where
        ]
        condition = f": {short(text_of(words), _CONDITION_CHARACTERS)}" if words else ""
        return f"{short(parts.blocks[-1].name)} {verb} {subject}{condition}"

    def _subject(self, key: Key) -> str | None:
        """Such as `order 7 with sku B`; None if no value is known."""
        known = [(node, values) for node, values in zip(self._keys, key, strict=True) if any(values)]
        if not known:
            return None
        subject, others = short(known[0][0].names[0]), []
        for node, values in known:
            shown = " or ".join([*values[:_VALUES], *["…"] * (len(values) > _VALUES)])
            is_own = node.block == known[0][0].block and " " not in subject
            if is_own and (len(node.names) == 1 or _label(node).lower() in _IDENTIFIERS):
                subject += f" {shown}"
            else:
                others.append(f"{_label(node)} {shown}")
        return f"{subject} with {', '.join(others)}" if others else subject

    def _parse(self, text: bytes | str | None) -> _core.Document | None:
        with suppress(SardonyxError):
            return None if text is None else _core.Document.parse(text, self._limits)
        return None

    def _in_result(self, result: _core.Document | None, node: Node) -> list[str]:
        return self._values(result, f"/*/*[{node.block + 1}]{node.path[1:]}")

    def _values(self, document: _core.Document | None, path: str) -> list[str]:
        """The first different values; none if unread nodes might add a value that would be listed."""
        if document is None:
            return []
        own, first = self._subscription, f"({path})[position() <= {_NODES}]"
        try:
            nodes = document.evaluate(first, own.namespaces, own.ignore_namespaces, _COST)
        except SardonyxError:
            return []
        assert isinstance(nodes, list)
        values = [short(value) for value in dict.fromkeys(each["value"] for each in nodes)]
        return [] if len(nodes) == _NODES and len(values) <= _VALUES else values[: _VALUES + 1]


def _label(node: Node) -> str:
    """The name of a node; for the id of a part, also the part's name."""
    is_vague = len(node.names) > 2 and node.names[-1].lower() in _IDENTIFIERS
    return short(" ".join(node.names[-2:]) if is_vague else node.names[-1])


def short(text: str, characters: int = _CHARACTERS) -> str:
    r"""The beginning of a text, on one line.

    >>> short(" a\n b "), short("abcdef", 4)
    ('a b', 'abc…')
    """
    text = " ".join(text.split(maxsplit=characters)[:characters])
    return text if len(text) <= characters else f"{text[: characters - 1]}…"
