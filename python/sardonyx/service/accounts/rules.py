"""Rules: filters, missing replies and totals that are made of fields, and the queries that they stand for.

As of an alert, nothing but the query is stored. `rule_queries` reads it back.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from sardonyx.model import Subscription
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.searches import Formats

__all__ = [
    "AGGREGATES",
    "COMPARISONS",
    "NOTATIONS",
    "STEP",
    "TESTS",
    "UNITS",
    "Condition",
    "Rule",
    "Selection",
    "label_of",
    "prefixes_in",
]

STEP = r"@?(?:(?!->)[^\s/\[\]()@'\"=<>!,|*$+{}])+"
"""The pattern of an element or attribute in a path."""


class Check(NamedTuple):
    """What a condition asks of a node."""

    words: str
    template: str
    """XPath, with `{text}`, `{day}`, or `{node}` and `{number}`."""
    is_negated: bool = False
    """Whether no node of the document may satisfy the template."""
    is_exclusive: bool = False
    """Whether a node passes it for one value only, so that several values are alternatives."""

    @property
    def operand(self) -> str | None:
        """The kind of value that it takes."""
        return next((each for each in ("text", "number", "day") if f"{{{each}}}" in self.template), None)


TESTS = {
    "is": Check("is", "normalize-space() = {text}", is_exclusive=True),
    "is_not": Check("is not", "normalize-space() = {text}", is_negated=True),
    "contains": Check("contains", "contains(lower-case(normalize-space()), {text})"),
    "lacks": Check("does not contain", "contains(lower-case(normalize-space()), {text})", is_negated=True),
    "starts": Check("starts with", "starts-with(normalize-space(), {text})", is_exclusive=True),
    "above": Check("is above", "{node} > {number}"),
    "at_least": Check("is at least", "{node} >= {number}"),
    "below": Check("is below", "{node} < {number}"),
    "at_most": Check("is at most", "{node} <= {number}"),
    "equals": Check("equals the number", "{node} = {number}", is_exclusive=True),
    "differs": Check("is not the number", "{node} = {number}", is_negated=True),
    "since": Check("is on or after", "sx:parse-dateTime(.) >= xs:dateTime('{day}T00:00:00Z')"),
    "before": Check("is before", "sx:parse-dateTime(.) < xs:dateTime('{day}T00:00:00Z')"),
    "present": Check("has a value", "normalize-space()"),
    "missing": Check("is missing or empty", "normalize-space()", is_negated=True),
}
NOTATIONS = {
    "1234.50": ".",
    "1.234,50": "number(translate(., ',. ', '.'))",
    "1,234.50": "number(translate(., ', ', ''))",
}
"""By how documents write their numbers, the XPath that reads a node."""
COMPARISONS = {"above": ">", "at_least": ">=", "below": "<", "at_most": "<="}
AGGREGATES = {"count": "number of documents", "sum": "sum", "avg": "average", "min": "minimum", "max": "maximum"}
UNITS = {"min": "minute", "h": "hour", "d": "day"}


class Condition(NamedTuple):
    """A test of a field."""

    path: str
    """From the root element, which is `.`."""
    test: str
    """A key of `TESTS`."""
    value: str = ""
    """A text, a plain decimal number, or a day in ISO 8601."""

    def __str__(self) -> str:
        """A phrase for people."""
        return f"{label_of(self.path)} {TESTS[self.test].words} {self.value}".rstrip()


@dataclass(frozen=True, slots=True)
class Selection:
    """The documents that have one root element, and satisfy some conditions."""

    root: str
    stream: str | None = None
    conditions: tuple[Condition, ...] = ()
    key: str = ""
    """The field that links a request to its reply, or by which a total is grouped."""

    def __str__(self) -> str:
        """A phrase for people."""
        phrases: dict[object, str] = {}
        for each in self.conditions:
            group = each[:2] if TESTS[each.test].is_exclusive else each
            phrases[group] = f"{phrases[group]} or {each.value}" if group in phrases else str(each)
        return " whose ".join(filter(None, (label_of(self.root), " and ".join(phrases.values()))))


@dataclass(frozen=True, slots=True)
class Rule:
    """What a rule looks for. It has the members by which `alerts.save` saves an alert.

    >>> large = Condition("line/amount", "above", "1000"), Condition("line/amount/@currency", "is", "EUR")
    >>> print(Rule("filter", Selection("order", conditions=large)).query)
    /order/line/amount[. > 1000][@currency[normalize-space() = 'EUR']]
    >>> print(Rule("total", Selection("order", "shop"), aggregate="count", threshold="5").query)
    'shop'/order
    GROUP{1 d} HAVING count() > 5
    """

    kind: Literal["filter", "absence", "total"]
    documents: Selection
    replies: Selection | None = None
    window: str = "1"
    unit: str = "d"
    aggregate: str = "sum"
    summand: str = ""
    """The field of an aggregate other than `count`."""
    comparison: str = "above"
    threshold: str = "0"
    notation: str = "1234.50"
    namespaces: Mapping[str, str | Sequence[str]] = field(default_factory=dict)
    """At least the prefixes of its paths."""
    area: str | None = None
    is_once: bool = False
    earlier: str = ""
    """How long before its request a reply still counts, in `unit`; empty if an earlier reply does not count."""

    @property
    def stream(self) -> str | None:
        """The stream of a filter. The blocks of a join name their own."""
        return self.documents.stream if self.kind == "filter" else None

    @property
    def words(self) -> str:
        """A few words that can be its name."""
        own = self.documents
        if self.kind == "filter":
            return str(own).partition(" whose ")[2] or f"Every {own}"
        if self.replies is not None:
            return f"{label_of(own.root)} without {label_of(self.replies.root)}"
        what = (
            f"{AGGREGATES[self.aggregate]} of {label_of(self.summand)}"
            if self.summand
            else f"number of {label_of(own.root)}"
        )
        return f"{what[0].upper()}{what[1:]} {TESTS[self.comparison].words} {self.threshold}"

    @property
    def sentence(self) -> str:
        """A sentence for people, without a full stop."""
        own, within = self.documents, f"within {self._duration(self.window)}"
        if self.kind == "filter":
            return f"Every {own}"
        if self.replies is not None:
            word = "and" if self.replies.conditions else "whose"
            link = f"{word} {label_of(self.replies.key)} is its {label_of(own.key)}"
            within += f" or up to {self._duration(self.earlier)} before" if self.earlier else ""
            return f"Every {own} that, {within}, gets no {self.replies} {link}"
        what = (
            "Number of" if self.aggregate == "count" else f"{AGGREGATES[self.aggregate]} of {label_of(self.summand)} in"
        )
        each = f" for one {label_of(own.key)}" if own.key else ""
        return f"{what[0].upper()}{what[1:]} {own}{each} {TESTS[self.comparison].words} {self.threshold} {within}"

    @property
    def language(self) -> str:
        """The language of `query`."""
        if self.kind != "filter":
            return "xscl"
        return "xpath3" if any(TESTS[each.test].operand == "day" for each in self.documents.conditions) else "xpath"

    @property
    def query(self) -> str:
        """The query. Conditions, keys and summands below one element are about the same occurrence of it."""
        own, window = self.documents, f"{self.window} {self.unit}"
        if self.kind == "filter":
            return "/" + self._tree(own, {}).written(own.root)
        if self.replies is not None:
            # At least from 0 s, because a reply often has the timestamp of its request.
            start = f"-{self.earlier} {self.unit}" if self.earlier else "0 s"
            link = f"NOT FOLLOWED BY{{normalize-space(request) = normalize-space(reply), {start} TO {window}}}"
            return "\n".join(
                (self._block(own, request=own.key), link, self._block(self.replies, reply=self.replies.key))
            )
        summand = "" if self.aggregate == "count" else self.summand
        group = f"GROUP{{{'normalize-space(key), ' if own.key else ''}{window}}}"
        having = f"HAVING {self.aggregate}({summand and 'value'}) {COMPARISONS[self.comparison]} {self.threshold}"
        return f"{self._block(own, key=own.key, value=summand)}\n{group} {having}"

    def subscription(self, account: Account, name: str) -> Subscription:
        """Its subscription, with the prefixes that its query and its suppression of repeats need."""
        sides = [each for each in (self.documents, self.replies) if each is not None]
        paths = [self.summand, *(path for it in sides for path in (it.root, it.key, *(c.path for c in it.conditions)))]
        bound = dict(Formats.of(account.profile(self.stream)).namespaces) if self.is_once else {}
        used = {prefix: uri for prefix, uri in self.namespaces.items() if prefix in prefixes_in(paths)}
        # Lists, as the store returns them.
        namespaces = {prefix: uri if isinstance(uri, str) else list(uri) for prefix, uri in (bound | used).items()}
        return account.complete(Subscription(name, self.query, self.language, namespaces or None, self.stream))

    def _duration(self, count: str) -> str:
        return f"{count} {UNITS[self.unit]}{'' if count == '1' else 's'}"

    def _block(self, selection: Selection, **variables: str) -> str:
        stream = "" if selection.stream is None else _literal(selection.stream)
        return f"{stream}/{self._tree(selection, variables).written(selection.root, is_kept=True)}"

    def _tree(self, selection: Selection, variables: Mapping[str, str]) -> _Node:
        root = _Node()
        for each in dict.fromkeys(selection.conditions):
            test = TESTS[each.test]
            value = _literal(each.value) if test.operand == "text" else each.value
            text = test.template.format(node=NOTATIONS[self.notation], text=value, number=value, day=value)
            if test.is_negated:
                root.negations.append(f"not({text})" if each.path == "." else f"not({each.path}[{text}])")
            else:
                root.at(each.path).tests.setdefault(each.test if test.is_exclusive else text, []).append(text)
        for name, path in variables.items():
            if path:
                root.at(path).variable = name
        return root


@dataclass(slots=True)
class _Node:
    """A step that the paths of a rule share."""

    children: dict[str, _Node] = field(default_factory=dict)
    tests: dict[str, list[str]] = field(default_factory=dict)
    """Groups of alternatives."""
    negations: list[str] = field(default_factory=list)
    variable: str = ""

    def at(self, path: str) -> _Node:
        node = self
        for step in () if path == "." else path.split("/"):
            node = node.children.setdefault(step, _Node())
        return node

    def written(self, step: str, *, is_kept: bool = False) -> str:
        """`is_kept` makes this step the last of its path."""
        inner = [child.written(name) for name, child in self.children.items()]
        if len(inner) == 1 and not (is_kept or self.tests or self.negations or self.variable):
            return f"{step}/{inner[0]}"
        predicates = (*map(" or ".join, self.tests.values()), *inner, *self.negations)
        return step + (self.variable and f"->{self.variable}") + "".join(f"[{each}]" for each in predicates)


def _literal(text: str) -> str:
    """A string of XPath 1.0, which has no escapes.

    >>> print(_literal('''Joe's 5" nails'''))
    concat('Joe', "'", 's 5" nails')
    """
    if "'" not in text:
        return f"'{text}'"
    if '"' not in text:
        return f'"{text}"'
    pieces = filter(None, re.split("(')", text))
    return f"concat({', '.join(map(_literal, pieces))})"


def label_of(path: str) -> str:
    """What people call a field or a root: the local name of its last step."""
    return "text" if path == "." else path.rpartition("/")[2].rpartition(":")[2].removeprefix("@")


def prefixes_in(paths: Iterable[str]) -> set[str]:
    """The prefixes that some paths use."""
    return {prefix for path in paths for prefix in re.findall(r"([^/@:]+):", path)}
