"""Writes one sentence about a result of a join, with the names and values from its documents."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

from sardonyx import _core
from sardonyx.errors import SardonyxError
from sardonyx.joins.outline import JoinOutline, Node
from sardonyx.model import Notification, Subscription
from sardonyx.profiles.display import formatted
from sardonyx.service.contracts.transports import Pair
from sardonyx.service.summaries.rule_comments import RuleComment, comment_in
from sardonyx.settings import Limits
from sardonyx.wording import cut

__all__ = ["Key", "Wording", "short"]

Key = Sequence[Sequence[str]]
"""For each operand, the values that it may have had."""

_CHARACTERS = 60
"""The length to which names and values are shortened."""
_CONDITION_CHARACTERS = 200
_MAX_OPERANDS = 4
_MAX_VALUES = 3
_MAX_NODES_READ = 20
_COST_LIMIT = 1_000_000
_IDENTIFIERS = frozenset({"id", "identifier", "key", "number"})
_OPERATORS = {">": "more than", ">=": "at least", "<": "less than", "<=": "at most"}
_FUNCTIONS = {
    "count": "count of different",
    "sum": "sum of",
    "avg": "average of",
    "min": "minimum of",
    "max": "maximum of",
}


class Wording:
    """Writes the summaries for one subscription, such as "No ship followed order 7".

    Names come from a rule's comment, or else from the query's outline. Values come from the notification's key, its
    result or its document, and are omitted if they cannot be read, so no document causes an error. Not thread-safe.
    """

    def __init__(self, subscription: Subscription, outline: JoinOutline, limits: Limits) -> None:
        self._comment = comment_in(subscription.query)
        outline = outline if self._comment is None else _with_labels(outline, self._comment)
        self._subscription = subscription
        self._outline = outline
        self._limits = limits.for_core()
        self._keys = [*dict.fromkeys(outline.keys)][:_MAX_OPERANDS]
        self._matched_blocks = outline.blocks[:-1] if outline.is_absence else outline.blocks
        self._verb = "preceded" if outline.look_back_us else "followed"
        has_elements = all(block.is_element for block in self._matched_blocks)
        self._has_roots = not outline.has_constructor and outline.having is None and has_elements

    def key(self, notification: Notification) -> Key:
        """The key of an absence or a total. Only a very long value is looked for in the result, and may be missing."""
        values = dict(zip(self._outline.keys, notification.key, strict=False))
        known = [values.get(node) for node in self._keys]
        parsed = self._parse(notification.result) if self._has_roots and None in known else None
        pairs = zip(self._keys, known, strict=True)
        return [self._in_result(parsed, node) if value is None else [short(value)] for node, value in pairs]

    def key_in_document(self, payload: bytes) -> Key:
        """The key of an absence, as far as its last document shows it."""
        parsed = self._parse(payload)
        last = len(self._matched_blocks) - 1
        root = self._matched_blocks[last].root
        return [self._values(parsed, root + node.path[1:]) if node.block == last else [] for node in self._keys]

    def absence(self, key: Key, document_id: str) -> str:
        """The summary of an absence. It names the document if no value of the key is known."""
        if (subject := self._subject(key)) is None:
            left = self._matched_blocks[-1].name
            name = short(document_id, _CONDITION_CHARACTERS)
            subject = name if name.lower().startswith(left.lower()) else f"{short(left)} {name}"
        return f"No {short(self._outline.blocks[-1].name)} {self._verb} {subject}"

    def total(self, key: Key, totals: Sequence[str], within: str) -> str:
        """The summary of a total, with its threshold. `totals` are the aggregates in the result, if it shows them."""
        outline = self._outline
        root = short(self._matched_blocks[0].name)
        names = [_aggregate(function, operand, root) for function, operand in outline.aggregates]
        named = [
            f"{_label(node)} {short(values[0])}" if len(values) == 1 else f"one {_label(node)}"
            for node, values in zip(self._keys, key, strict=False)
        ]
        whose = f" for {', '.join(named)}" if named else ""
        stated = [f"is {self._amount(total)}" if total else "has no value" for total in totals]
        if len(outline.comparisons) == 1:
            ((_, operator, number),) = outline.comparisons
            is_fewer = operator == "<" and outline.aggregates[0][0] == "count"
            threshold = f"{'fewer than' if is_fewer else _OPERATORS[operator]} {self._amount(number)}"
        else:
            threshold = short(outline.having or "", _CONDITION_CHARACTERS)
        if stated and len(stated) in (1, len(names)):
            others = "".join(f", {name} {value}" for name, value in zip(names[1:], stated[1:], strict=False))
            sentence = f"{names[0]}{whose} {stated[0]}{others}{within} ({threshold})"
        elif len(outline.comparisons) == 1:
            sentence = f"{names[0]}{whose} is {threshold}{within}"
        else:
            return f"{threshold} holds for {root}{whose}{within}"
        return sentence[0].upper() + sentence[1:]

    def pair(self, result: str) -> Pair | None:
        """The summary and the sides of a pair; None for a join with `SELECT`, or with neither `NEXT` nor `WHERE`."""
        outline = self._outline
        if not self._has_roots or outline.is_absence or not (outline.has_condition or "next" in outline.operators):
            return None
        if (parsed := self._parse(result)) is None:
            return None
        roots = [extent for extent in parsed.extents("/*/*") if extent is not None]
        if len(roots) != len(outline.blocks):  # the subscription has been replaced
            return None
        labels = ["Before", "After"] if outline.operators in (("next",), ("followed_by",)) else []
        labels = labels[::-1] if outline.look_back_us else labels
        labels = labels or [f"Document {number}" for number, _ in enumerate(roots, 1)]
        sides = [(label, result[start:end]) for label, (start, end) in zip(labels, roots, strict=True)]
        subject = self._subject([self._in_result(parsed, node) for node in self._keys])
        if subject is None:
            return None
        nodes = [*dict.fromkeys(part for part in outline.condition if isinstance(part, Node))][: 2 * _MAX_OPERANDS]
        found = {node: self._in_result(parsed, node) for node in nodes}
        values = {node: texts[0] for node, texts in found.items() if len(texts) == 1}
        return Pair(self._describe_change(subject, values) or self._describe_condition(subject, values), sides)

    def _amount(self, number: str) -> str:
        return short(number if self._comment is None else formatted(number, "number", self._comment.total_unit))

    def _describe_change(self, subject: str, values: Mapping[Node, str]) -> str | None:
        """Describe the changed values, if `NEXT` compares the same nodes in both documents."""
        if self._outline.operators != ("next",):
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

    def _describe_condition(self, subject: str, values: Mapping[Node, str]) -> str:
        outline = self._outline
        verb = "matches" if outline.operators[-1] == "join" else self._verb
        text = "".join(
            part if isinstance(part, str) else f"{_label(part)} {values.get(part, '')}".strip()
            for part in outline.condition
        )
        condition = f": {short(text, _CONDITION_CHARACTERS)}" if text else ""
        return f"{short(outline.blocks[-1].name)} {verb} {subject}{condition}"

    def _subject(self, key: Key) -> str | None:
        """The subject of a summary, such as `order 7 with sku B`; None if no value is known."""
        known = [(node, values) for node, values in zip(self._keys, key, strict=True) if any(values)]
        if not known:
            return None
        subject = noun = short(known[0][0].names[0])
        others = []
        for node, values in known:
            shown = " or ".join([*values[:_MAX_VALUES], *["…"] * (len(values) > _MAX_VALUES)])
            is_subject_block = node.block == known[0][0].block and subject == noun
            if is_subject_block and (len(node.names) == 1 or _label(node).lower() in _IDENTIFIERS):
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
        """The first distinct values at a path; empty if unread nodes might add a value that would be listed."""
        if document is None:
            return []
        subscription = self._subscription
        first = f"({path})[position() <= {_MAX_NODES_READ}]"
        try:
            nodes = document.evaluate(first, subscription.namespaces, subscription.ignore_namespaces, _COST_LIMIT)
        except SardonyxError:
            return []
        assert isinstance(nodes, list)
        values = [short(value) for value in dict.fromkeys(node["value"] for node in nodes)]
        return [] if len(nodes) == _MAX_NODES_READ and len(values) <= _MAX_VALUES else values[: _MAX_VALUES + 1]


def _with_labels(outline: JoinOutline, comment: RuleComment) -> JoinOutline:
    """The outline of a rule, with its document types and labels in the place of element names."""
    types = {0: comment.documents.type, 1: comment.replies.type if comment.replies else ""}
    blocks = tuple(block._replace(name=types.get(number) or block.name) for number, block in enumerate(outline.blocks))

    def labelled(node: Node, path: str) -> Node:
        label = comment.documents.label(path)
        return node._replace(names=(blocks[0].name, *([label] if label else node.names[1:])))

    return outline._replace(
        blocks=blocks,
        keys=tuple(labelled(node, comment.documents.key) for node in outline.keys),
        aggregates=tuple((name, node and labelled(node, comment.summand)) for name, node in outline.aggregates),
    )


def _aggregate(function: str, operand: Node | None, root: str) -> str:
    return f"count of {root}" if operand is None else f"{_FUNCTIONS[function]} {_label(operand)}"


def _label(node: Node) -> str:
    """The name of a node; for the id of a part, also the part's name."""
    is_vague = len(node.names) > 2 and node.names[-1].lower() in _IDENTIFIERS
    return short(" ".join(node.names[-2:]) if is_vague else node.names[-1])


def short(text: str, characters: int = _CHARACTERS) -> str:
    r"""The beginning of a text, on one line.

    >>> short(" a\n b "), short("abcdef", 4)
    ('a b', 'abc…')
    """
    return cut(" ".join(text.split(maxsplit=characters)[:characters]), characters)
