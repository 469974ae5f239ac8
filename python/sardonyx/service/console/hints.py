"""Why a query matches nothing: what people get wrong most often, tried on the stored documents."""

from __future__ import annotations

from dataclasses import replace

from sardonyx.model import Subscription
from sardonyx.service.accounts import backtesting
from sardonyx.service.accounts.account import Account
from sardonyx.service.console.rendering import counted
from sardonyx.service.publishing.registration_warnings import area_warning
from sardonyx.store.records import Backtest

__all__ = ["ignored_area", "why_none"]


def ignored_area(account: Account, draft: Subscription, area: str | None) -> list[str]:
    """The warning of registration, if a draft has an area and its stream cannot have any."""
    found = None if area is None else area_warning(account.stages.publishing.population.streams, draft.stream)
    return [] if found is None else [f"Note: {found}"]


def why_none(account: Account, draft: Subscription, area: str | None, backtest: Backtest) -> str | None:
    """What may be wrong with a draft that matches no stored document, or none that names a place in its area.

    None if nothing seems wrong, or no document is stored.
    """
    if backtest.tried == backtest.undecided or draft.language == "xscl":
        return None
    elsewhere = (
        None
        if area is None
        else backtesting.misplaced(account, account.settings.limits, draft, area, account.references)
    )
    if elsewhere is not None or backtest.matched:
        return elsewhere
    if not draft.ignore_namespaces:
        others = account.backtest(replace(draft, ignore_namespaces=True), payloads=False).matched
        if others:
            return f"{counted(others, 'document')} would match if namespaces were ignored. Is a prefix missing?"
    if backtest.unreadable:
        return None  # the page names the values
    return "Is the spelling right? Names and values are case-sensitive and must match exactly."
