"""Rules: filters, missing replies and totals that are made of fields, and the queries that they stand for.

As of an alert, nothing but the query is stored. `queries.py` reads it back. A rule that uses names, from a
profile or from the user, records them in a comment of its query.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from itertools import dropwhile
from typing import Literal, NamedTuple

from sardonyx.model import Language, Subscription
from sardonyx.profiles.display import formatted
from sardonyx.profiles.rule_terms import Payments, Record
from sardonyx.quoting import literal
from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.payments import CAVEATS, DIRECTIONS, returns
from sardonyx.service.rules.searches import Formats
from sardonyx.service.rules.vocabulary import NamedField, Vocabulary
from sardonyx.service.summaries.rule_comments import NAMED, RuleComment, SelectionComment, with_comment
from sardonyx.service.value_paths import prefixes_in
from sardonyx.store.interests import PAYMENT_RULE_QUERY

__all__ = [
    "AGGREGATES",
    "ANY",
    "AT_ROOT",
    "COMPARISONS",
    "NOTATIONS",
    "PATH",
    "SECONDS",
    "STEP",
    "TESTS",
    "UNITS",
    "Condition",
    "Rule",
    "Selection",
    "in_any_namespace",
    "label_of",
]

STEP = r"@?(?:(?!->)[^\s/\[\]()@'\"=<>!,|*$+{}])+"
"""The pattern of an element or attribute in a path."""
PATH = re.compile(rf"\.|{STEP}(?:/{STEP}){{0,99}}")
ANY = "any"
"""The prefix that a rule binds to all namespaces, and to none."""
AT_ROOT = "/"
"""As the record of a selection: its root element, where that is the root of a document."""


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
_ON_DAY = "sx:parse-dateTime(.) = xs:dateTime('{day}T00:00:00Z')"
"""The template of `is` and `is_not` for a named date."""
NOTATIONS = {
    "1234.50": ".",
    "1.234,50": "number(translate(., ',. ', '.'))",
    "1,234.50": "number(translate(., ', ', ''))",
}
"""By how documents write their numbers, the XPath that reads a node."""
COMPARISONS = {"above": ">", "at_least": ">=", "below": "<", "at_most": "<="}
AGGREGATES = {"count": "number of documents", "sum": "sum", "avg": "average", "min": "minimum", "max": "maximum"}
UNITS = {"min": "minute", "h": "hour", "d": "day"}
SECONDS = {"min": 60, "h": 3600, "d": 86_400}
"""The length of each of the `UNITS`."""


class Condition(NamedTuple):
    """A test of a field."""

    path: str
    """From the root element, which is `.`; or `NAMED` and the label of a named field."""
    test: str
    """A key of `TESTS`."""
    value: str = ""
    """A text, a plain decimal number, or a day in ISO 8601."""


@dataclass(frozen=True, slots=True)
class Selection:
    """The documents that have one type or root element, and satisfy some conditions."""

    root: str
    stream: str | None = None
    conditions: tuple[Condition, ...] = ()
    key: str = ""
    """The field that links a request to its reply, or by which a total is grouped."""
    vocabulary: Vocabulary | None = None
    type: str = ""
    """A document type of the vocabulary. It replaces `root`, unless the rule also uses paths below that root."""
    currency: str = ""
    """The unit that the named amounts must have; empty for any."""
    labels: Mapping[str, str] = field(default_factory=dict)
    """The names that the user has given to paths."""
    record: str = ""
    """The element that must satisfy the conditions; empty for the root element with exactly these paths.

    `NAMED` stands for each record of the profile. With `AT_ROOT` or a path, namespaces are ignored. The last step of
    that path, which leads to all fields, may stand anywhere in a document.
    """

    @property
    def noun(self) -> str:
        """The display name of one such document or record."""
        return self.type or label_of(self.element)

    @property
    def element(self) -> str:
        """The step of the element from which its paths are looked for."""
        return self.root if self.record in ("", NAMED, AT_ROOT, ".") else self.record.rpartition("/")[2]

    @property
    def ignores_namespaces(self) -> bool:
        """Whether its paths are compared by their local names."""
        return self.record not in ("", NAMED)

    @property
    def is_anywhere(self) -> bool:
        """Whether `element` counts under any root."""
        return self.ignores_namespaces and self.record != AT_ROOT

    @property
    def profile_record(self) -> Record | None:
        """The profile's record, if it tests each of these."""
        return self.vocabulary.profile.record if self.vocabulary and self.record == NAMED else None

    @property
    def fields(self) -> Mapping[str, NamedField]:
        """The named fields that it can use."""
        if self.vocabulary is None:
            return {}
        return self.vocabulary.record_fields if self.record == NAMED else self.vocabulary.fields

    def from_record(self, path: str) -> str | None:
        """The XPath from the record to a field, which is `.` for a named field; None if the field lies outside."""
        if named := self.named(path):
            return "." if named.record_step else None
        if (record := self.profile_record) is not None:
            below = list(dropwhile(lambda step: step not in record.elements, path.split("/")))
            return "/".join(below[1:]) or None
        return in_any_namespace(path.removeprefix(f"{self.record}/")) if self.ignores_namespaces else path

    @property
    def type_predicates(self) -> str:
        """The predicates on the root element that test for `type`."""
        tests = self.vocabulary.types[self.type].test if self.vocabulary and self.type else ()
        return "".join(f"[{test}]" for test in tests)

    @property
    def has_reference_key(self) -> bool:
        """Whether its key is what payments name. A total ignores the case of such a key, as a payment does."""
        payable = self.vocabulary.profile.payable if self.vocabulary else None
        return payable is not None and self.key == NAMED + payable.ambiguous

    def named(self, path: str) -> NamedField | None:
        """The named field that a path stands for, if any."""
        return self.fields.get(path)

    def label(self, path: str) -> str:
        """The display name of a field."""
        return self.labels.get(path) or label_of(path)

    def unit_of(self, path: str) -> str:
        """The currency in which a field is compared; empty for any, and for a field that is no amount."""
        return self.currency if (named := self.named(path)) and named.has_unit else ""

    def __str__(self) -> str:
        """A phrase for people."""
        phrases: dict[object, str] = {}
        compared = {condition.path for condition in self.conditions if condition.test in COMPARISONS}
        for condition in self.conditions:
            if condition.test == "present" and condition.path in compared:
                continue  # the comparison says that too
            test = TESTS[condition.test]
            value = self._shown_value(condition)
            group = condition[:2] if test.is_exclusive else condition
            start = f"{phrases[group]} or" if group in phrases else f"{self.label(condition.path)} {test.words}"
            phrases[group] = f"{start} {value}".rstrip()
        return " whose ".join(filter(None, (self.noun, " and ".join(phrases.values()))))

    def _shown_value(self, condition: Condition) -> str:
        path, test, value = condition
        named = self.named(path)
        operand = TESTS[test].operand
        if named is None and path not in self.labels:
            return value
        if operand == "day" or (named and named.type == "date"):
            return formatted(value, "date")
        is_quantity = test in COMPARISONS or (operand == "number" and named and named.type == "number")
        return formatted(value, "number", self.unit_of(path)) if is_quantity else value


@dataclass(frozen=True, slots=True)
class Rule:
    """What a rule looks for. It has the members by which `save_alert` saves an alert.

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
    direction: str = ""
    """A key of `DIRECTIONS` if an absence awaits payments instead of equal keys, or if a filter finds their returns."""
    discount: str = ""
    """The percentage by which such a payment may fall short; empty for none."""

    @property
    def awaits_payments(self) -> bool:
        """Whether it is a rule for missing payments, which a ledger decides instead of its query."""
        return self.kind == "absence" and bool(self.direction)

    @property
    def payments(self) -> Payments | None:
        """Where its bank messages have their payments, if it has a `direction` and its formats allow that."""
        *invoices, bank = (side.vocabulary.profile if side.vocabulary else None for side in self.selections)
        fits = self.direction in DIRECTIONS and self.kind != "total" and all(own and own.payable for own in invoices)
        return bank.payments if bank and fits else None

    @property
    def stream(self) -> str | None:
        """The stream of a filter. The blocks of a join name their own."""
        return self.documents.stream if self.kind == "filter" or self.awaits_payments else None

    @property
    def selections(self) -> list[Selection]:
        """Its documents, and its replies if it has any."""
        return [self.documents] if self.replies is None else [self.documents, self.replies]

    @property
    def words(self) -> str:
        """A few words that can be its name."""
        own = self.documents
        if self.direction:
            unpaid = f"{DIRECTIONS[self.direction].unpaid} after {self._duration(self.window)}"
            return unpaid if self.replies else f"Returned payment {DIRECTIONS[self.direction].payment}"
        if self.kind == "filter":
            return str(own).partition(" whose ")[2] or f"Every {own}"
        if self.replies is not None:
            return f"{_capitalised(own.type) or own.noun} without {self.replies.noun}"
        what = f"{AGGREGATES[self.aggregate]} of {own.label(self.summand)}" if self.summand else f"number of {own.noun}"
        return f"{_capitalised(what)} {self._limit}"

    @property
    def sentence(self) -> str:
        """A sentence for people, without a full stop."""
        own = self.documents
        within = f"within {self._duration(self.window)}"
        within += f" or up to {self._duration(self.earlier)} before" if self.earlier else ""
        if self.direction:
            conditions = str(self.selections[-1]).partition(" whose ")[2]
            payment = f"payment {DIRECTIONS[self.direction].payment}{conditions and f' whose {conditions}'}"
            less = f", less {self.discount} %" if self.discount else ""
            return (
                f"Every {own} that, {within}, gets no full {payment}{less}"
                if self.replies
                else f"Every returned {payment}"
            )
        if self.kind == "filter":
            return f"Every {own}"
        if self.replies is not None:
            word = "and" if self.replies.conditions else "whose"
            link = f"{word} {self.replies.label(self.replies.key)} is its {own.label(own.key)}"
            return f"Every {own} that, {within}, gets no {self.replies} {link}"
        if self.finds_repeats:
            return f"More than one {own} has the same {own.label(own.key)} {within}"
        what = AGGREGATES[self.aggregate] + ("" if self.aggregate == "count" else f" of {own.label(self.summand)}")
        what = f"number of {own.noun} elements" if self.aggregate == "count" and own.is_anywhere else what
        group = f" for one {own.label(own.key)}" if own.key else ""
        return f"{_capitalised(what)}{group} {self._limit} {within}, counting every {own}"

    @property
    def caveats(self) -> list[str]:
        """Sentences that complete `sentence`: what does not count, and what counts although it may surprise."""
        own = self.documents
        found = [*CAVEATS] if self.awaits_payments else []
        for role, selection in zip((self.kind, "reply"), self.selections, strict=False):
            if selection.vocabulary and selection.type and not (self.direction and role == "filter"):
                caveats = {} if self.awaits_payments else selection.vocabulary.types[selection.type].caveats
                found += [text for use, text in caveats.items() if use == role]
                if paths := self._plain_paths(selection):
                    label = selection.label(paths[0])
                    root = label_of(selection.root)
                    found.append(f"Only the syntax <{root}> counts, because {label} was picked from it.")
            if selection.is_anywhere:
                found.append(f"Every <{selection.noun}> counts, under any root element and in any namespace.")
            fields = self.named_fields(selection)
            found += [named.caveat for named in fields]
            if selection.currency:
                found.append(f"Only amounts in {selection.currency} count; nothing is converted.")
            else:
                found += [f"{named.label} counts in any currency, unconverted." for named in fields if named.has_unit]
        if own.named(own.key) and self.replies is not None:
            reply = self.replies.noun
            key = own.label(own.key)
            found.append(f"Any such {reply} answers every {own.noun} with that {key}; no amount or sender is compared.")
        elif own.named(own.key):
            case = ", but upper and lower case are alike" if own.has_reference_key else ""
            found.append(f"Each spelling of {own.label(own.key)} has its own total{case}.")
        if self.finds_repeats:
            found.append(f"Each {own.label(own.key)} is reported once; a third copy within that time is not reported.")
        elif self.kind == "total" and self.has_names:
            found.append("A total is reported when it crosses the limit, and not again while it stays beyond it.")
        return list(dict.fromkeys(filter(None, found)))

    @property
    def language(self) -> Language:
        """The language of `query`."""
        if self.kind != "filter":
            return "xpath3" if self.awaits_payments else "xscl"
        has_days = any(TESTS[condition.test].operand == "day" for condition in self.documents.conditions)
        return "xpath3" if has_days or self.has_names else "xpath"

    @property
    def has_names(self) -> bool:
        """Whether it uses the terms of a profile, names that the user has given, or a record."""
        has_terms = (self._uses_vocabulary(side) or self._labels(side) or side.record for side in self.selections)
        return self.awaits_payments or any(has_terms)

    @property
    def query(self) -> str:
        """The query. Conditions, keys and summands below one element are about the same occurrence of it.

        Raises `InvalidFieldError` if a join cannot bind one of the named fields.
        """
        return with_comment(self._expression(), self._comment()) if self.has_names else self._expression()

    def paths(self, selection: Selection) -> list[str]:
        """The fields that it reads of one of its selections."""
        summand = self.summand if selection is self.documents else ""
        return list(filter(None, (summand, selection.key, *(condition.path for condition in selection.conditions))))

    def is_bound_to_root(self, selection: Selection) -> bool:
        """Whether a selection takes only documents with its root element.

        A path exists in one syntax only, so a negated condition on it would hold for every document in another syntax.
        """
        return not selection.type or bool(self._plain_paths(selection))

    def restricted_amounts(self, selection: Selection) -> list[NamedField]:
        """The fields that must have a selection's currency: the amounts that it reads, or else the format's first."""
        if selection.vocabulary is None or not selection.currency:
            return []
        amounts = [named for named in selection.fields.values() if named.has_unit]
        return [named for named in amounts if named in self.named_fields(selection)] or amounts[:1]

    def currency_tests(self, selection: Selection) -> list[str]:
        """The XPaths that test for a selection's currency."""
        used = self.restricted_amounts(selection)
        return list(dict.fromkeys(f"{named.unit} = {literal(selection.currency)}" for named in used))

    def number_of(self, named: NamedField | None) -> str:
        """The XPath 3.1 that reads a named field as a number, or without a field the context node."""
        return _as_number(self.notation, "." if named is None else named.nodes)

    def selecting(self, selection: Selection, path: str = "") -> str:
        """For a filter, the XPath of the records that satisfy a selection, or of a clicked field in these records."""
        if (payments := self.payments) is not None:
            return f"{self._pattern(selection, {}, '.')}//{returns(payments, self.direction)}"
        return self._pattern(selection, {}, (path and selection.from_record(path)) or ".")

    @property
    def _bounds(self) -> str:
        """The window of an absence."""
        start = f"-{self.earlier} {self.unit} TO " if self.earlier else ""
        return f"{start}{self.window} {self.unit}"

    def _expression(self) -> str:
        own = self.documents
        window = f"{self.window} {self.unit}"
        if self.kind == "filter":
            return self.selecting(own) if self.direction else self._pattern(own, {})
        if self.direction:
            return PAYMENT_RULE_QUERY
        if self.replies is not None:
            link = f"NOT FOLLOWED BY{{normalize-space(request) = normalize-space(reply), {self._bounds}}}"
            return "\n".join(
                (self._block(own, request=own.key), link, self._block(self.replies, reply=self.replies.key))
            )
        summand = "" if self.aggregate == "count" else self.summand
        key = "lower-case(normalize-space(key))" if own.has_reference_key else "normalize-space(key)"
        group = f"GROUP{{{key}, {window}}}" if own.key else f"GROUP{{{window}}}"
        having = f"HAVING {self.aggregate}({summand and 'value'}) {COMPARISONS[self.comparison]} {self.threshold}"
        return f"{self._block(own, key=own.key, value=summand)}\n{group} {having}"

    def subscription(self, account: Account, name: str) -> Subscription:
        """Its subscription, with the prefixes that its query and its suppression of repeats need."""
        paths = [path for selection in self.selections for path in (selection.root, *self.paths(selection))]
        bound = dict(Formats.of(account.profile(self.stream)).namespaces) if self.is_once else {}
        used = {prefix: uri for prefix, uri in self.namespaces.items() if prefix in prefixes_in(paths)}
        for selection in self.selections:
            if selection.vocabulary is not None and self._uses_vocabulary(selection):
                used |= selection.vocabulary.profile.prefixes()
            if selection.ignores_namespaces:
                used[ANY] = "*"
        # Lists, as the store returns them.
        namespaces = {prefix: uri if isinstance(uri, str) else list(uri) for prefix, uri in (bound | used).items()}
        stream = self.stream
        if self.awaits_payments and stream is None and account.tenant_id is not None:  # a tenant's filter needs one
            stream = next(iter(account.streams), None)
        return account.complete(Subscription(name, self.query, self.language, namespaces or None, stream))

    @property
    def finds_repeats(self) -> bool:
        """Whether it is a total that reports each key which occurs more than once."""
        test = (self.kind, self.aggregate, self.comparison, self.threshold)
        return bool(self.documents.key) and test == ("total", "count", "above", "1")

    @property
    def _limit(self) -> str:
        unit = self.documents.unit_of(self.summand)
        threshold = formatted(self.threshold, "number", unit) if self.has_names else self.threshold
        return f"{TESTS[self.comparison].words} {threshold}"

    def _plain_paths(self, selection: Selection) -> list[str]:
        return [path for path in self.paths(selection) if not path.startswith(NAMED)]

    def named_fields(self, selection: Selection) -> list[NamedField]:
        """The named fields that it reads of one of its selections."""
        return list(filter(None, map(selection.named, self.paths(selection))))

    def _uses_vocabulary(self, selection: Selection) -> bool:
        return bool(selection.type or selection.currency or self.named_fields(selection))

    def _labels(self, selection: Selection) -> dict[str, str]:
        paths = self._plain_paths(selection)
        return {path: selection.label(path) for path in paths if selection.label(path) != label_of(path)}

    def _comment(self) -> RuleComment:
        documents, *replies = (
            SelectionComment(
                root=selection.root,
                stream=None if self.kind == "filter" else selection.stream,
                profile=selection.vocabulary.profile.name if selection.vocabulary else "",
                type=selection.type,
                conditions=selection.conditions,
                key=selection.key,
                currency=selection.currency,
                labels=self._labels(selection),
                record=selection.record,
            )
            for selection in self.selections
        )
        return RuleComment(
            kind=self.kind,
            documents=documents,
            replies=next(iter(replies), None),
            window=self.window,
            unit=self.unit,
            earlier=self.earlier,
            aggregate=self.aggregate,
            summand=self.summand,
            comparison=self.comparison,
            threshold=self.threshold,
            notation=self.notation,
            total_unit=self.documents.unit_of(self.summand),
            direction=self.direction,
            discount=self.discount,
        )

    def _duration(self, count: str) -> str:
        return f"{count} {UNITS[self.unit]}{'' if count == '1' else 's'}"

    def _block(self, selection: Selection, **variables: str) -> str:
        stream = "" if selection.stream is None else literal(selection.stream)
        return stream + self._pattern(selection, variables, ".")

    def _pattern(self, selection: Selection, variables: Mapping[str, str], target: str | None = None) -> str:
        """`target` is as in `_Node.written`."""
        record = _Node(tests={test: [test] for test in self.currency_tests(selection)})
        root = _Node() if selection.profile_record else record

        def place(path: str) -> tuple[_Node, str]:
            inner = selection.from_record(path)
            return (record, inner) if inner else (root, "." if selection.named(path) else path)

        for condition in dict.fromkeys(selection.conditions):
            test = TESTS[condition.test]
            text = self._test(condition, selection.named(condition.path))
            node, path = place(condition.path)
            if test.is_negated:
                node.negations.append(f"not({text})" if path == "." else f"not({path}[{text}])")
            else:
                node.at(path).tests.setdefault(condition[:2] if test.is_exclusive else text, []).append(text)
        for variable, path in variables.items():
            node, steps = place(path)
            if named := selection.named(path):
                node.tests[variable] = [named.binding(variable)]
            elif path:
                node.at(steps).variable = variable
        if selection.ignores_namespaces:
            return ("//" if selection.is_anywhere else "/") + root.written(in_any_namespace(selection.element), target)
        step = (selection.root if self.is_bound_to_root(selection) else "*") + selection.type_predicates
        if selection.profile_record is None:
            return f"/{root.written(step, target)}"
        documents = root.written(step, ".")
        records = record.written(selection.profile_record.step, ".")
        return f"/{documents}//{records}" if self.kind == "filter" else f"/{documents}[.//{records}]"

    def _test(self, condition: Condition, named: NamedField | None) -> str:
        """The XPath of a condition without its negation: for the node of its path, or for a named field anywhere."""
        template = TESTS[condition.test].template
        value = condition.value
        operands = {"text": literal(value), "number": value, "day": value}
        if named is None or named.repeats:
            # Names make a filter `xpath3`, where `. > 1` fails for a text that is no number.
            is_xpath3 = named is not None or (self.kind == "filter" and self.has_names)
            node = _as_number(self.notation, ".") if is_xpath3 else NOTATIONS[self.notation]
            text = template.format(node=node, **operands)
            return text if named is None else f"{named.nodes}[{text}]"
        template = _ON_DAY if named.type == "date" and condition.test in ("is", "is_not") else template
        template = template.replace("normalize-space()", "{field.text}").replace("(.)", "({field.time_text})")
        return template.format(node=self.number_of(named), field=named, **operands)


@dataclass(slots=True)
class _Node:
    """A step that the paths of a rule share."""

    children: dict[str, _Node] = field(default_factory=dict)
    tests: dict[object, list[str]] = field(default_factory=dict)
    """Groups of alternatives."""
    negations: list[str] = field(default_factory=list)
    variable: str = ""

    def at(self, path: str) -> _Node:
        node = self
        for step in () if path == "." else path.split("/"):
            node = node.children.setdefault(step, _Node())
        return node

    def written(self, step: str, target: str | None = None) -> str:
        """The XPath from this step on. `target` is the path of the nodes that it must select, or `.` for this step."""
        following, _, rest = (target or ".").partition("/")
        inner = [child.written(name) for name, child in self.children.items() if name != following]
        if len(inner) == 1 and not (target or self.tests or self.negations or self.variable):
            return f"{step}/{inner[0]}"
        predicates = (*map(" or ".join, self.tests.values()), *inner, *self.negations)
        own = step + (self.variable and f"->{self.variable}") + "".join(f"[{each}]" for each in predicates)
        return own if following == "." else f"{own}/{self.at(following).written(following, rest or '.')}"


def _as_number(notation: str, node: str) -> str:
    return f"number({node})" if NOTATIONS[notation] == "." else NOTATIONS[notation].replace(".", node, 1)


def _capitalised(text: str) -> str:
    return text[:1].upper() + text[1:]


def label_of(path: str) -> str:
    """The display name of a field or a root: its label, or the local name of its last step."""
    if path.startswith(NAMED):
        return path.removeprefix(NAMED)
    return "text" if path == "." else path.rpartition("/")[2].rpartition(":")[2].removeprefix("@")


def in_any_namespace(path: str) -> str:
    """A path that compares only local names.

    >>> in_any_namespace("ns:line/amount/@currency")
    'any:line/any:amount/@any:currency'
    """
    steps = (f"{'@' * step.startswith('@')}{ANY}:{label_of(step)}" for step in path.split("/"))
    return path if path in ("", ".") else "/".join(steps)
