"""Why a query matches nothing: what people get wrong most often, tried on the stored documents."""

from __future__ import annotations

from dataclasses import dataclass, replace

from sardonyx._core import query_summary
from sardonyx.joins.outline import outline_of
from sardonyx.model import Subscription
from sardonyx.service.accounts import backtesting
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.plain_words import is_always_true, misunderstanding, words_of
from sardonyx.service.console.rendering import counted
from sardonyx.store.records import Backtest

__all__ = ["Offer", "ignored_area", "offer_of", "remarks", "search_instead", "why_none"]


@dataclass(frozen=True, slots=True)
class Offer:
    """The offer of a search, for a query that is only words or is always true."""

    warning: str | None
    """None where the warnings of the core say it."""
    words: str | None


def offer_of(draft: Subscription, has_matches: bool) -> Offer | None:
    """None for a query that does what it seems to do, such as the name of a root element that documents have."""
    warning = misunderstanding(draft, has_matches)
    return Offer(warning, words_of(draft)) if warning or is_always_true(draft) else None


def ignored_area(account: Account, draft: Subscription, area: str | None) -> list[str]:
    """A note if the stream has no areas. Saving refuses a new area then, but a stored one may have lost its profile."""
    found = None if area is None else account.draft_area_refusal(draft)
    return [] if found is None else [f"Note: {found}"]


def remarks(account: Account, rule: Subscription, backtest: Backtest) -> list[str]:
    """What the backtest of a rule has found, and what registration would warn of, in the terms of the form."""
    nouns = ("request", "reply") if len(backtest.blocks) > 1 else ("document",)
    unmet = [
        f"None of the last {counted(each.tried, 'document')} is such a {nouns[each.block - 1]}."
        for each in backtest.blocks
        if each.tried and not each.matched
    ]
    found = [*unmet, *replace(backtest, blocks=()).faults]
    if outline := outline_of(backtesting.alone(account, rule).index, rule.subscription_id):
        found += account.stages.joins.status.absence_warnings(account.scope.prefix, outline)
    return found


def search_instead(draft: Subscription) -> str | None:
    """The filter that searches for the text of a draft, if that is nothing but words.

    >>> search_instead(Subscription("draft", "python -snake"))
    "sx:search(/, 'python -snake')"
    >>> search_instead(Subscription("draft", "//python"))
    """
    if (words := words_of(draft)) is None:
        return None
    # A search reads both apostrophes alike, and this one does not end the literal.
    words = words.replace("'", "’")
    entries = [name for name in ("rss:item", "atom:entry") if name.partition(":")[0] in (draft.namespaces or {})]
    if not entries:
        return f"sx:search(/, '{words}')"
    # The title of a feed is not part of its entries.
    paths = " | ".join(f"//{name}" for name in entries)
    return f"({paths})[sx:search(*, '{words}')]" if len(entries) > 1 else f"{paths}[sx:search(*, '{words}')]"


def why_none(
    account: Account, draft: Subscription, area: str | None, backtest: Backtest, *, with_samples: bool = True
) -> str | None:
    """What may be wrong with a draft that matches no stored document, or none that names a place in its area.

    None if nothing seems wrong, or no document is stored. `with_samples` must be as it was for the backtest.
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
        lenient = replace(draft, ignore_namespaces=True)
        if others := account.backtest(lenient, payloads=False, with_samples=with_samples).matched:
            return f"{counted(others, 'document')} would match if namespaces were ignored. Is a prefix missing?"
    if backtest.unreadable or words_of(draft):
        return None  # the page names the values, or offers a search
    if "sx:search" in query_summary(draft.query, draft.language)["functions"]:
        return "Is the spelling right? A search finds whole words only."
    return "Is the spelling right? Names and values are case-sensitive and must match exactly."
