"""Reading a rule back from its query.

A rule with names is read from the query's comment. Any other query counts as a rule only if the rule gives exactly that
query again.
"""

from __future__ import annotations

import re
from dataclasses import replace

from sardonyx.model import Namespaces, Subscription
from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.rule import (
    AGGREGATES,
    ANY,
    COMPARISONS,
    NOTATIONS,
    PATH,
    STEP,
    TESTS,
    UNITS,
    Condition,
    Rule,
    Selection,
)
from sardonyx.service.rules.searches import Formats
from sardonyx.service.rules.vocabulary import vocabularies
from sardonyx.service.summaries.rule_comments import RuleComment, SelectionComment, comment_in
from sardonyx.store.records import StoredSubscription
from sardonyx.store.scope import prefix_in

__all__ = ["MOST_CONDITIONS", "payment_rule_in", "rule_in", "rule_of", "without_stated_start"]

MOST_CONDITIONS = 10
"""Of one selection."""
_LONGEST_QUERY = 20_000
_MOST_STEPS = 100
_STRING = r"""(?:'[^']*'|"[^"]*")"""
_NUMBER = r"-?[0-9]+(?:\.[0-9]+)?"
_OPERANDS = {
    "text": rf"(?P<value>{_STRING}|concat\({_STRING}(?:, {_STRING})+\))",
    "number": rf"(?P<value>{_NUMBER})",
    "day": r"(?P<value>[0-9]{4}-[0-9]{2}-[0-9]{2})",
    "node": f"(?P<node>{'|'.join(map(re.escape, NOTATIONS.values()))})",
}
_TESTS = {
    name: re.sub(r"\\\{(\w+)\\\}", lambda found: _OPERANDS[found[1]], re.escape(test.template)) + r"(?=[\])]| or )"
    for name, test in TESTS.items()
}
_WINDOW = rf"(?P<window>{_NUMBER}) (?P<unit>{'|'.join(UNITS)})"
_ABSENCE = rf"\nNOT FOLLOWED BY\{{[^,]*, (?:(?:0 s|-(?P<earlier>{_NUMBER}) \w+) TO )?{_WINDOW}\}}\n"
_STATED_START = re.compile(rf"(?<=,\s)0 s TO (?={_WINDOW}\}}\r?\n)")
_TOTAL = (
    rf"\nGROUP\{{(?:[^,]*, )?{_WINDOW}\}} HAVING (?P<aggregate>{'|'.join(AGGREGATES)})\(\w*\) "
    rf"(?P<sign>[<>]=?) (?P<threshold>{_NUMBER})"
)


def rule_of(account: Account, known: StoredSubscription) -> Rule | None:
    """The rule that a subscription of the account itself is; None for any other subscription."""
    stored = known.subscription
    if prefix_in(stored.subscription_id) or stored.ignore_namespaces or "" in (stored.namespaces or {}):
        return None
    comment = comment_in(stored.query)
    rule = rule_in(stored.query, stored.stream) if comment is None else _commented(account, comment, stored)
    if rule is None or (rule.language != stored.language and not rule.awaits_payments):
        return None
    is_once = Formats.of(account.profile(rule.stream)).is_article_key(known.once_per)
    return replace(rule, namespaces=_own_namespaces(stored), area=known.area, is_once=is_once)


def payment_rule_in(account: Account, subscription: Subscription) -> Rule | None:
    """The rule for missing payments that a subscription is; None for any other subscription."""
    comment = comment_in(subscription.query)
    rule = _commented(account, comment, subscription) if comment is not None and comment.direction else None
    return replace(rule, namespaces=_own_namespaces(subscription)) if rule and rule.awaits_payments else None


def _own_namespaces(subscription: Subscription) -> Namespaces:
    return {prefix: uri for prefix, uri in (subscription.namespaces or {}).items() if (prefix, uri) != (ANY, "*")}


def rule_in(query: str, stream: str | None = None) -> Rule | None:
    """The rule of a query, without namespaces. `stream` is that of the subscription.

    >>> rule_in("/order/total[. > 1000]").sentence, rule_in("//total[. > 1000]")
    ('Every order whose total is above 1000', None)
    """
    try:
        rule = _Reader(query).rule() if len(query) <= _LONGEST_QUERY else None
    except _NoRuleError:
        return None
    if rule is None or rule.query != without_stated_start(query):
        return None
    first, second = (each and replace(each, stream=each.stream or stream) for each in (rule.documents, rule.replies))
    return replace(rule, documents=first or rule.documents, replies=second)


def without_stated_start(query: str) -> str:
    r"""A saved rule may state that its window starts at 0 s, which changes no meaning.

    >>> without_stated_start("NOT FOLLOWED BY{a = b, 0 s TO 2 h}\n")
    'NOT FOLLOWED BY{a = b, 2 h}\n'
    """
    return _STATED_START.sub("", query)


def _commented(account: Account, comment: RuleComment, stored: Subscription) -> Rule | None:
    """The rule of a comment; None if it uses a term that the form or the profile does not have."""
    is_ledger = comment.kind == "absence" and stored.language != "xscl"
    stream = None if is_ledger else stored.stream  # the comment of a ledger's rule names all streams itself
    documents = _commented_selection(account, comment.documents, stream)
    replies = None if comment.replies is None else _commented_selection(account, comment.replies, stream)
    terms = comment.model_dump(exclude={"documents", "replies", "total_unit"})
    rule = Rule(documents=documents, replies=replies, **terms)
    choices = (
        rule.unit in UNITS,
        rule.aggregate in AGGREGATES,
        rule.comparison in COMPARISONS,
        rule.notation in NOTATIONS,
        (rule.kind == "absence") == (replies is not None),
        not rule.direction or rule.payments is not None,
        not rule.awaits_payments or _has_valid_terms(rule),
    )
    return rule if all(choices) and all(_is_valid(rule, selection) for selection in rule.selections) else None


def _has_valid_terms(rule: Rule) -> bool:
    """No query checks the numbers of a rule for missing payments."""
    numbers = (rule.window, rule.earlier or "0", rule.discount or "0")
    return all(re.fullmatch(r"[0-9]+(\.[0-9]+)?", number) for number in numbers) and float(numbers[-1]) < 100


def _commented_selection(account: Account, comment: SelectionComment, stream: str | None) -> Selection:
    stream = comment.stream or stream
    candidates = vocabularies(account.profile(stream))
    vocabulary = next((candidate for candidate in candidates if candidate.profile.name == comment.profile), None)
    conditions = tuple(Condition(*condition) for condition in comment.conditions)
    return Selection(
        comment.root,
        stream,
        conditions,
        comment.key,
        vocabulary,
        comment.type,
        comment.currency,
        comment.labels,
        comment.record,
    )


def _is_valid(rule: Rule, selection: Selection) -> bool:
    return (
        selection.type in ("", *(selection.vocabulary.types if selection.vocabulary else ()))
        and len(selection.conditions) <= MOST_CONDITIONS
        and all(condition.test in TESTS for condition in selection.conditions)
        and all(selection.named(path) or PATH.fullmatch(path) for path in rule.paths(selection))
    )


class _NoRuleError(Exception):
    """The query has another form."""


class _Reader:
    def __init__(self, query: str) -> None:
        self._query = query
        self._at = 0
        self._notation = next(iter(NOTATIONS))
        self._conditions: list[Condition] = []
        self._variables: dict[str, str] = {}

    def rule(self) -> Rule:
        own = self._selection()
        if found := self._take(_ABSENCE):
            replies = self._selection()
            own = replace(own, key=self._path("request"))
            replies = replace(replies, key=self._path("reply"))
            rule = Rule("absence", own, replies, found["window"], found["unit"], earlier=found["earlier"] or "")
        elif found := self._take(_TOTAL):
            comparison = next(name for name, sign in COMPARISONS.items() if sign == found["sign"])
            summand = "" if found["aggregate"] == "count" else self._path("value")
            rule = Rule(
                "total",
                replace(own, key=self._variables.get("key", "")),
                None,
                found["window"],
                found["unit"],
                found["aggregate"],
                summand,
                comparison,
                found["threshold"],
            )
        else:
            rule = Rule("filter", own)
        return replace(rule, notation=self._notation)

    def _take(self, pattern: str) -> re.Match[str] | None:
        if found := re.compile(pattern).match(self._query, self._at):
            self._at = found.end()
        return found

    def _expect(self, pattern: str) -> re.Match[str]:
        if (found := self._take(pattern)) is None:
            raise _NoRuleError
        return found

    def _path(self, variable: str) -> str:
        if variable not in self._variables:
            raise _NoRuleError
        return self._variables[variable]

    def _selection(self) -> Selection:
        stream, root = self._expect(rf"({_STRING})?/(?![@.])({STEP})").groups()
        self._conditions = []
        self._rest([])
        if len(self._conditions) > MOST_CONDITIONS:
            raise _NoRuleError
        return Selection(root, stream and stream[1:-1], tuple(self._conditions))

    def _rest(self, steps: list[str], *, is_negated: bool = False) -> None:
        """What follows the last of some steps: further steps, a variable and predicates."""
        while found := self._take(f"/({STEP})"):
            steps = [*steps, found[1]]
        if len(steps) > _MOST_STEPS or any(each.startswith(".") or "::" in each for each in steps):
            raise _NoRuleError
        if found := self._take(r"->(\w+)"):
            self._variables[found[1]] = "/".join(steps) or "."
        while self._take(r"\["):
            is_not = not is_negated and self._take(r"not\(") is not None
            if self._test(steps, is_negated=is_negated or is_not):
                while self._take(" or ") and self._test(steps, is_negated=False):
                    pass
            else:
                self._rest([*steps, self._expect(STEP)[0]], is_negated=is_not)
            self._expect(r"\)\]" if is_not else r"\]")

    def _test(self, steps: list[str], *, is_negated: bool) -> bool:
        for name, pattern in _TESTS.items():
            if TESTS[name].is_negated == is_negated and (found := self._take(pattern)):
                value = found.groupdict().get("value", "")
                node = found.groupdict().get("node")
                if TESTS[name].operand == "text":
                    value = "".join(each[1:-1] for each in re.findall(_STRING, value))
                self._notation = next((key for key, each in NOTATIONS.items() if each == node), self._notation)
                self._conditions.append(Condition("/".join(steps) or ".", name, value))
                return True
        return False
