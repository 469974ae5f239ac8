"""Tries the conditions of a rule one at a time, to name the condition that keeps documents out."""

from __future__ import annotations

import html
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from sardonyx.inputs.encoding import as_text
from sardonyx.model import Document, Subscription
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.backtesting import alone, holding
from sardonyx.service.rules.rule import Condition, Rule, Selection
from sardonyx.store.records import Backtest

__all__ = ["case_hints", "unmet_condition"]

_CASE_SENSITIVE = ("is", "starts")


def case_hints(account: Account, rule: Rule, found: Backtest) -> Iterator[str]:
    """Where a rule's backtest has found nothing, a hint for each value that stored documents have in another case."""
    is_empty = [not block.matched for block in found.blocks] or [not found.matched]
    for selection, has_none in zip(rule.selections, is_empty, strict=False):
        for condition in selection.conditions if has_none and found.tried else ():
            if condition.test in _CASE_SENSITIVE and (stored := _other_case(account, rule, selection, condition)):
                yield (
                    f"Upper and lower case matter: documents have the {selection.label(condition.path)} “{stored}”, "
                    f"not “{condition.value}”. Type it that way, or choose the test “contains”."
                )


def _other_case(account: Account, rule: Rule, selection: Selection, condition: Condition) -> str | None:
    """The spelling of a value in the newest document that has it, unless any document satisfies the condition."""
    named = selection.named(condition.path)
    if named is not None and named.type != "text":
        return None
    exact = _filter(account, rule, selection, [condition])
    lenient = _filter(account, rule, selection, [Condition(condition.path, "contains", condition.value.lower())])
    similar = account.backtest(lenient, payloads=False).documents
    if not similar or account.backtest(exact, payloads=False).matched:
        return None
    with holding(similar[0].size):
        stored = account.document(similar[0].number)
        text = "" if stored is None else " ".join(html.unescape(as_text(stored.payload or b"")).split())
        spellings: list[str] = re.findall(re.escape(condition.value), text, re.IGNORECASE)
    return next((spelling for spelling in spellings if spelling != condition.value), None)


def unmet_condition(account: Account, rule: Rule, document: Document) -> str:
    """Why a document does not satisfy a rule on values, as a clause. Raises the errors of matching."""
    selection = rule.documents

    def holds(conditions: Sequence[Condition], currency: str = "") -> bool:
        draft = _filter(account, rule, selection, conditions, currency)
        budget = account.owner.budget(len(document.payload or b""))
        return bool(alone(account, draft, budget).match([document]).ids.get(document.document_id))

    if not holds(()):
        return f"it is no {selection.noun}"
    for path in dict.fromkeys(condition.path for condition in selection.conditions):
        conditions = tuple(condition for condition in selection.conditions if condition.path == path)
        if not holds(conditions):
            wanted = str(replace(selection, conditions=conditions, currency="")).partition(" whose ")[2]
            return f"the condition “{wanted}” does not hold"
        if selection.currency and not holds(conditions, selection.currency):
            return f"its currency is not {selection.currency}"
    if rule.direction:
        return "it has no such returned payment"
    return f"no single {selection.noun} in it meets all conditions"


def _filter(
    account: Account, rule: Rule, selection: Selection, conditions: Sequence[Condition], currency: str = ""
) -> Subscription:
    narrowed = replace(selection, conditions=tuple(conditions), key="", currency=currency)
    return Rule("filter", narrowed, notation=rule.notation, namespaces=rule.namespaces).subscription(account, "draft")
