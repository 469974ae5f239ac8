"""The records of a document that a rule over clicked fields or returned payments has matched, as messages show them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from sardonyx.broker import QuietBroker
from sardonyx.errors import SardonyxError
from sardonyx.model import MatchedNode
from sardonyx.profiles.rule_terms import Payments
from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.queries import rule_of
from sardonyx.service.rules.rule import AT_ROOT, Rule, label_of
from sardonyx.service.summaries.wording import short
from sardonyx.store.records import StoredNotification

__all__ = ["excerpt_of"]

_RECORDS = 10
_VALUES = 50
"""The lines that are shown of one record."""
_NODES = 1000
_CHARACTERS = 300
_REPEATS = "name() = (name(preceding-sibling::*[1]), name(following-sibling::*[1]))"
_Found = Mapping[str, Sequence[MatchedNode]]
"""The nodes that each of some queries selects."""


def excerpt_of(account: Account | None, notification: StoredNotification) -> str:
    """A paragraph for each matching record, with the rule's fields first; empty for other subscriptions. It blocks."""
    if account is None or notification.document is None:
        return ""
    known = account.subscription(notification.subscription_id)
    rule = None if known is None else rule_of(account, known)
    if known is None or rule is None or rule.kind != "filter":
        return ""
    if (payments := rule.payments) is None and not rule.documents.ignores_namespaces:
        return ""
    payload = notification.payload or account.payloads([notification.document]).get(notification.document, b"")
    broker = QuietBroker(account.owner.budget(len(payload)))

    def find(queries: Mapping[str, str]) -> _Found:
        broker.register_many((name, query, "xpath3", known.subscription.namespaces) for name, query in queries.items())
        return {result.subscription_id: result.nodes for result in broker._first_nodes(payload, _NODES)}

    try:
        paragraphs, count = _clicked_records(rule, find) if payments is None else _returns(rule, payments, find)
    except SardonyxError as error:
        return f"The record that matched cannot be shown: {error}"
    if count > _RECORDS:
        paragraphs.append(f"And {'at least ' * (count == _NODES)}{count - _RECORDS:,} more.")
    return "\n\n".join(filter(None, paragraphs))


def _returns(rule: Rule, payments: Payments, find: Callable[[Mapping[str, str]], _Found]) -> tuple[list[str], int]:
    """A paragraph for each of the first returned payments, and the number of all."""
    returned = rule.selecting(rule.documents)
    queries = {
        f"{position} {label}": f"({returned})[{position}]/({', '.join(paths)})[normalize-space()][1]"
        for position in range(1, _RECORDS + 1)
        for label, paths in payments.shown.items()
    }
    found = find(queries | {"records": returned})
    paragraphs = [
        "\n".join(
            f"{label}: {short(node.value, _CHARACTERS)}"
            for label in payments.shown
            for node in found.get(f"{position} {label}", ())
        )
        for position in range(1, _RECORDS + 1)
    ]
    return paragraphs, len(found.get("records", ()))


def _clicked_records(rule: Rule, find: Callable[[Mapping[str, str]], _Found]) -> tuple[list[str], int]:
    """A paragraph for each of the first matching records, and the number of all."""
    fields = {f"/{path}": rule.selecting(rule.documents, path) for path in rule.paths(rule.documents)}
    records = _records(rule, fields.values())
    values = f"(.//@* | .//text()[normalize-space()])[position() <= {_VALUES + 1}]"
    found = find(fields | {"records": records, "values": f"({records})[position() <= {_RECORDS}]/({values})"})
    labels = {node: rule.documents.label(name[1:]) for name in fields for node in found.get(name, ())}
    matched = found.get("records", ())
    outside = (node for node in labels if not any(_is_within(node, record) for record in matched))
    paragraphs = [_paragraph(outside, labels)] if len(matched) < _NODES else []
    for record in matched[:_RECORDS]:
        inside = (node for node in (*labels, *found.get("values", ())) if _is_within(node, record))
        paragraphs.append(_paragraph(inside, labels))
    return paragraphs, len(matched)


def _records(rule: Rule, fields: Iterable[str]) -> str:
    """The XPath of the elements to show: the outermost that repeat around the fields, or else the rule's records."""
    own = rule.selecting(rule.documents)
    if rule.documents.record not in (AT_ROOT, "."):
        return own
    repeated = f"({' | '.join(fields)})/ancestor::*[{_REPEATS}][last()]"
    return f"let $repeated := {repeated} return if ($repeated) then $repeated else {own}"


def _is_within(node: MatchedNode, element: MatchedNode) -> bool:
    return f"{node.path}/".startswith(f"{element.path}/")


def _paragraph(nodes: Iterable[MatchedNode], labels: Mapping[MatchedNode, str]) -> str:
    lines: dict[str, str] = {}
    for node in nodes:
        name = labels.get(node) or label_of(node.path.partition("/text()")[0]).partition("[")[0]
        lines.setdefault(node.path.removesuffix("/text()"), f"{name}: {short(node.value, _CHARACTERS)}")
    return "\n".join([*list(lines.values())[:_VALUES], *["…"] * (len(lines) > _VALUES)])
