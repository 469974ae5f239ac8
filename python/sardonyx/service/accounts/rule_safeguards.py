"""The second alert that reports the documents for which a total or a missing payment could raise no alarm."""

from __future__ import annotations

from dataclasses import replace
from decimal import Decimal
from typing import NamedTuple

from sardonyx.errors import InvalidFieldError, SardonyxError
from sardonyx.service.accounts import alerts
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.rule_queries import MOST_CONDITIONS
from sardonyx.service.accounts.rules import Condition, Rule

__all__ = ["save_safeguard"]

_SECONDS = {"min": 60, "h": 3600, "d": 86_400}


class _Safeguard(NamedTuple):
    name: str
    rule: Rule


async def save_safeguard(account: Account, saved: Rule, target: alerts.Target) -> None:
    """Save the safeguard of a saved rule, if it has one, as an independent alert for the same recipient.

    Calls for one account must take turns. Raises `InvalidFieldError`.
    """
    safeguard = _repeated_keys(account, saved) if saved.kind == "absence" else _other_currencies(saved)
    if safeguard is None:
        return
    target = replace(target, expect_every_seconds=None)
    try:
        await alerts.save(account, safeguard.rule, target, display_name=safeguard.name)
    except SardonyxError as error:
        raise InvalidFieldError(f"the second alert ({error}). The first alert is saved.") from error


def _other_currencies(total: Rule) -> _Safeguard | None:
    documents = total.documents
    if documents.vocabulary is None or not (amounts := total.restricted_amounts(documents)):
        return None
    other = Condition(documents.vocabulary.currency_of(amounts[0]), "is_not", documents.currency)
    left_out = replace(documents, conditions=(other, *documents.conditions)[:MOST_CONDITIONS], key="", currency="")
    rule = Rule("filter", left_out, notation=total.notation, namespaces=total.namespaces, area=total.area)
    return _Safeguard(f"Left out of the total in {documents.currency}", rule)


def _repeated_keys(account: Account, absence: Rule) -> _Safeguard:
    """It has no conditions, because the payment for an invoice that the rule ignores also ends a deadline."""
    requests = replace(absence.documents, conditions=(), currency="")
    window, unit = Decimal(absence.window) + Decimal(absence.earlier or 0), absence.unit
    longest = None if account.quotas is None else account.quotas.join_window_seconds
    if longest is not None and window * _SECONDS[unit] > longest:
        window = max(Decimal(absence.window), Decimal(longest // _SECONDS[unit]))
    rule = Rule("total", requests, None, f"{window:f}", unit, "count", threshold="1", namespaces=absence.namespaces)
    return _Safeguard(f"Same {requests.label(requests.key)} twice: check the payments by hand", rule)
