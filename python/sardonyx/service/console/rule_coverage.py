"""Finds the recent documents that a rule cannot judge: in another syntax or currency, or without one of its fields."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from sardonyx.errors import SardonyxError
from sardonyx.model import Subscription
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.rule_queries import rule_of
from sardonyx.service.accounts.rule_widening import widened
from sardonyx.service.accounts.rules import TESTS, Rule, Selection, label_of, literal
from sardonyx.store.records import Backtest, StoredSubscription

__all__ = ["Coverage", "Gap", "coverage_of", "gaps_of"]


class Gap(NamedTuple):
    """Stored documents that a rule leaves out for one reason."""

    reason: str
    found: Backtest
    has_wider_rule: bool


@dataclass(slots=True)
class Coverage:
    """What the page of a saved rule says about the documents that do not count."""

    caveats: list[str]
    gaps: list[Gap] = field(default_factory=list)
    is_outdated: bool = False
    """Whether the profile's paths have changed since the rule was saved."""


def coverage_of(account: Account, known: StoredSubscription) -> Coverage | None:
    """The coverage of a saved rule; None for any other subscription. It blocks."""
    if (rule := rule_of(account, known)) is None:
        return None
    coverage = Coverage(rule.caveats)
    with suppress(SardonyxError):  # the page must open for a throttled tenant too, and its backtest says why
        coverage.is_outdated = rule.query.split() != known.subscription.query.split()
        coverage.gaps = gaps_of(account, rule, with_samples=False) if known.is_active else []
    return coverage


def gaps_of(account: Account, rule: Rule, *, with_samples: bool = True) -> list[Gap]:
    """The gaps among the documents that a backtest reads. It blocks, and raises the errors of a backtest."""
    wider, gaps = widened(account, rule), []
    for selection, wide in zip(rule.selections, wider.selections, strict=True):
        if wide.vocabulary is None:
            continue
        namespaces = {**rule.namespaces, **wide.vocabulary.profile.prefixes()}
        other_syntax = f"it reads only the syntax <{label_of(selection.root)}>"
        queries = dict(_gap_queries(rule, selection))
        if wide.type and rule.is_bound_to_root(selection):
            queries[other_syntax] = f"/*[not(self::{selection.root})]{wide.type_predicates}"
        drafts = {
            reason: Subscription("gap", query, "xpath3", namespaces, selection.stream)
            for reason, query in {"": " | ".join(queries.values()), **queries}.items()
        }
        # Usually there is no gap, and one backtest of all queries together shows that.
        if queries and account.backtest(drafts.pop(""), payloads=False, with_samples=with_samples).matched:
            gaps += [
                Gap(reason, found, reason == other_syntax and not wider.is_bound_to_root(wide))
                for reason, draft in drafts.items()
                if (found := account.backtest(draft, payloads=False, with_samples=with_samples)).matched
            ]
    return gaps


def _gap_queries(rule: Rule, selection: Selection) -> Iterator[tuple[str, str]]:
    """Each reason why a document may not count, with the filter for such documents."""
    if selection.vocabulary is None:
        return
    documents = f"/{selection.root if rule.is_bound_to_root(selection) else '*'}{selection.type_predicates}"
    if envelopes := [literal(entry.root) for entry in selection.vocabulary.profile.envelopes if not entry.is_header]:
        reason = "it cannot read inside an envelope (give the stream the setting “unwrap: true”)"
        yield reason, f"/*[local-name() = ({', '.join(envelopes)})]"
    if in_currency := " or ".join(rule.currency_tests(selection)):
        yield f"the currency is not {selection.currency}", f"{documents}[not({in_currency})]"
    compared = (
        path
        for path, test, _ in selection.conditions
        if (operand := TESTS[test].operand) and (known := selection.named(path)) and {operand, known.type} != {"text"}
    )
    for path in (selection.key, rule.summand, *compared):
        if (named := selection.named(path)) is not None and not named.repeats:
            readable = f"string({rule.number_of(named)}) != 'NaN'" if named.type == "number" else named.nodes
            if named.type in ("date", "time"):  # a predicate drops the node if the cast fails
                readable = f"self::*[exists(sx:parse-dateTime({named.time_text}))]"
            yield f"{named.label} is missing or unreadable", f"{documents}[not({readable})]"
