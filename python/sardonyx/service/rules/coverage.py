"""Finds the documents that a rule cannot judge: in another syntax or currency, or without one of its fields."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from sardonyx.errors import SardonyxError
from sardonyx.model import Namespaces, Subscription
from sardonyx.quoting import literal
from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.queries import rule_of, without_stated_start
from sardonyx.service.rules.records import possible_records
from sardonyx.service.rules.rule import ANY, TESTS, Condition, Rule, Selection, in_any_namespace, label_of
from sardonyx.service.rules.widening import can_settle, widened
from sardonyx.service.summaries.rule_comments import NAMED, without_comment
from sardonyx.store.records import Backtest, StoredSubscription

__all__ = ["Coverage", "Gap", "coverage_of", "gaps_of", "loss_filters", "scope_filters"]


class Gap(NamedTuple):
    """Stored documents that a rule leaves out for one reason."""

    reason: str
    found: Backtest
    has_wider_rule: bool


class _Value(NamedTuple):
    """A value that a rule needs, and the test for the root elements or records that lack it."""

    reason: str
    is_unreadable: str


@dataclass(slots=True)
class Coverage:
    """The caveats and the left-out documents that the page of a saved rule shows."""

    caveats: list[str]
    gaps: list[Gap] = field(default_factory=list)
    is_outdated: bool = False
    """Whether the profile's paths have changed since the rule was saved."""
    can_settle: bool = False
    """Whether the rule for missing payments could replace it."""
    narrow_places: list[str] = field(default_factory=list)
    """Where the rule looks, for each selection that could have a record but has none."""


def coverage_of(account: Account, known: StoredSubscription) -> Coverage | None:
    """The coverage of a saved rule; None for any other subscription. It blocks."""
    if (rule := rule_of(account, known)) is None:
        return None
    coverage = Coverage(rule.caveats)
    choices = (possible_records(rule, selection) for selection in rule.selections if not selection.record)
    coverage.narrow_places = [phrases[""] for phrases in choices if phrases]
    with suppress(SardonyxError):  # the page must open for a throttled tenant too, and its backtest says why
        coverage.is_outdated = rule.query.split() != without_stated_start(known.subscription.query).split()
        coverage.can_settle = can_settle(widened(account, rule))
        coverage.gaps = gaps_of(account, rule, with_samples=False) if known.is_active else []
    return coverage


def gaps_of(account: Account, rule: Rule, *, with_samples: bool = True) -> list[Gap]:
    """The gaps among the documents that a backtest reads. It blocks, and raises the errors of a backtest."""
    wider = widened(account, rule)
    gaps = []
    for selection, wide in zip(rule.selections, wider.selections, strict=True):
        namespaces = _namespaces(rule, wide)
        other_syntax = _other_syntax(selection)
        queries = dict(_gap_queries(rule, selection)) | _elsewhere(rule, selection)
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


def loss_filters(account: Account, rule: Rule) -> Iterator[tuple[str, Subscription]]:
    """Each reason why a rule may miss an alarm, with the filter for the documents concerned. Raises `SardonyxError`.

    Unlike `gaps_of`, it ignores the documents that the rule excludes by a readable value or by their currency.
    """
    wider = widened(account, rule)
    for selection, wide in zip(rule.selections, wider.selections, strict=True):
        queries = dict(_envelope_queries(selection)) | (_elsewhere(rule, selection) if selection.is_anywhere else {})
        # A negated condition holds for an unreadable value, and so loses no document.
        values = _needed_values(
            rule, selection, [row for row in selection.conditions if not TESTS[row.test].is_negated]
        )
        comparisons = [row for row in selection.conditions if row.path in values and TESTS[row.test].operand]
        candidates = _filter(rule, selection, [row for row in selection.conditions if row not in comparisons])
        for path in dict.fromkeys(row.path for row in comparisons):
            satisfied = _filter(rule, selection, [row for row in comparisons if row.path == path])
            candidates += f"[{values[path].is_unreadable} or {'. intersect ' if selection.record else ''}{satisfied}]"
        for amount in rule.restricted_amounts(selection):
            candidates += f"[{amount.unit} = ('', {literal(selection.currency)})]"
            values[""] = _Value("the currency is missing", f"not({amount.unit})")
        queries |= {value.reason: f"{candidates}[{value.is_unreadable}]" for value in values.values()}
        if wide.type and rule.is_bound_to_root(selection):
            named = replace(wide, key="", conditions=tuple(row for row in wide.conditions if wide.named(row.path)))
            queries[_other_syntax(selection)] = f"/*[not(self::{selection.root})][{_expression(rule, named)}]"
        for reason, query in queries.items():
            yield reason, Subscription("gap", query, "xpath3", _namespaces(rule, wide), selection.stream)


def scope_filters(rule: Rule) -> Iterator[Subscription]:
    """The filters for the documents in the formats that a rule reads, whatever their values."""
    for selection in rule.selections:
        types = selection.vocabulary.types if selection.vocabulary and selection.type else [""]
        query = " | ".join(_filter(rule, replace(selection, type=name), ()) for name in types)
        yield Subscription("scope", query, "xpath3", _namespaces(rule, selection), selection.stream)


def _namespaces(rule: Rule, wide: Selection) -> Namespaces:
    return {ANY: "*", **rule.namespaces, **(wide.vocabulary.profile.prefixes() if wide.vocabulary else {})}


def _elsewhere(rule: Rule, selection: Selection) -> dict[str, str]:
    """The reason and the filter for the documents that have suitable clicked fields, but not where a rule looks."""

    def present(side: Selection) -> list[Condition]:
        return [Condition(path, "present") for path in rule.paths(side)]

    innermost = next(reversed(possible_records(rule, selection)), NAMED)
    if innermost in (NAMED, selection.record):
        return {}
    read = " or ".join(_filter(rule, side, present(side)) for side in rule.selections)
    suitable = _filter(rule, replace(selection, record=innermost), [*selection.conditions, *present(selection)])
    label = selection.label(rule.paths(selection)[0])
    return {f"{label} stands in another place than the rule reads": f"({suitable})[not({read})]"}


def _other_syntax(selection: Selection) -> str:
    return f"it reads only the syntax <{label_of(selection.root)}>"


def _expression(rule: Rule, selection: Selection) -> str:
    # Labels make the query `xpath3`, which reads numbers in another way.
    labels = {row.path: f"{NAMED}value" for row in selection.conditions}
    return without_comment(Rule("filter", replace(selection, labels=labels), notation=rule.notation).query)


def _filter(rule: Rule, selection: Selection, conditions: Sequence[Condition]) -> str:
    """Selects a selection's records or root elements in any currency, if they satisfy some conditions."""
    documents = f"/{selection.root if rule.is_bound_to_root(selection) else '*'}{selection.type_predicates}"
    narrowed = replace(selection, conditions=tuple(conditions), key="", currency="")
    if selection.record:
        return Rule("filter", narrowed, notation=rule.notation).selecting(narrowed)
    return f"{documents}[{_expression(rule, narrowed)}]" if conditions else documents


def _envelope_queries(selection: Selection) -> Iterator[tuple[str, str]]:
    envelopes = () if selection.vocabulary is None else selection.vocabulary.profile.envelopes
    if roots := [literal(entry.root) for entry in envelopes if not entry.is_header]:
        reason = "it cannot read inside an envelope (give the stream the setting “unwrap: true”)"
        yield reason, f"/*[local-name() = ({', '.join(roots)})]"


def _gap_queries(rule: Rule, selection: Selection) -> Iterator[tuple[str, str]]:
    """Each reason why a document may not count, with the filter for such documents."""
    if selection.vocabulary is None:
        return
    documents = _filter(rule, selection, ())
    yield from _envelope_queries(selection)
    if in_currency := " or ".join(rule.currency_tests(selection)):
        yield f"the currency is not {selection.currency}", f"{documents}[not({in_currency})]"
    for value in _needed_values(rule, selection, selection.conditions).values():
        yield value.reason, f"{documents}[{value.is_unreadable}]"


def _needed_values(rule: Rule, selection: Selection, conditions: Sequence[Condition]) -> dict[str, _Value]:
    """By path, a selection's key and summand, and the numbers and dates that some of its conditions compare."""
    summand = rule.summand if selection is rule.documents and rule.aggregate != "count" else ""
    operands = {selection.key: "text"}
    for path, test, _ in conditions:
        named = selection.named(path)
        if (operand := TESTS[test].operand) and {operand, named.type if named else "text"} != {"text"}:
            operands[path] = operand
    values = {}
    for path, operand in (operands | {summand: "number"}).items():
        named = selection.named(path)
        if not path or (named is not None and named.repeats):
            continue
        if operand == "number" or (named is not None and named.type == "number"):
            readable = f"string({rule.number_of(named)}) != 'NaN'"
        elif operand == "day" or (named is not None and named.type != "text"):
            # A predicate drops the node if the cast fails.
            readable = f"self::node()[exists(sx:parse-dateTime({named.time_text if named else '.'}))]"
        else:
            readable = named.nodes if named else "normalize-space()"
        nodes = selection.from_record(path) or f"/*/{path}"
        # Under another root, an element with the record's name may be a mere reference to a record.
        is_missing = f"not({nodes})" + (f" and /{in_any_namespace(selection.root)}" if selection.is_anywhere else "")
        is_unreadable = f"not({readable})" if named else f"{is_missing} or {nodes}[not({readable})]"
        values[path] = _Value(f"{selection.label(path)} is missing or unreadable", is_unreadable)
    return values
