"""The part of the alert form in which fields of a document are picked, and the rule that they make."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass, field, replace
from itertools import zip_longest
from typing import Any

from starlette.datastructures import ImmutableMultiDict

from sardonyx.errors import InvalidFieldError
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.rule_queries import MOST_CONDITIONS
from sardonyx.service.accounts.rules import (
    AGGREGATES,
    COMPARISONS,
    NOTATIONS,
    STEP,
    TESTS,
    UNITS,
    Condition,
    Rule,
    Selection,
    label_of,
    prefixes_in,
)
from sardonyx.service.console.rule_clocks import clock_warnings
from sardonyx.service.console.rule_samples import FEED_ROOTS, Prefixes, Sample, Samples, likely_request
from sardonyx.service.console.rule_values import notations_of, read_day, read_number
from sardonyx.store.scope import NOTICES, prefix_in

__all__ = ["CHOICES", "KINDS", "IncompleteError", "RuleFields", "RuleForm"]

KINDS = {"filter": "Field values", "absence": "Missing reply", "total": "Total"}
CHOICES = {
    "tests": {name: test.words for name, test in TESTS.items()},
    "comparisons": {name: TESTS[name].words for name in COMPARISONS},
    "aggregates": AGGREGATES,
    "units": {name: f"{word}s" for name, word in UNITS.items()},
    "notations": {"": "as in the chosen document", **{each: each for each in NOTATIONS}},
}
"""The options of the form's menus."""
_PATH = re.compile(rf"\.|{STEP}(?:/{STEP}){{0,99}}")
_VALUE_CHARACTERS = 300
_AS_NUMBERS = {"is": "equals", "is_not": "differs"}
_CURRENCY = re.compile("currency|ccy|unit", re.IGNORECASE)


@dataclass(slots=True)
class Side:
    """What somebody chose for the documents of a rule, or for their replies."""

    prefix: str
    """Begins the names of its controls."""
    stream: str = ""
    document: str = ""
    pasted: str = ""
    root: str = ""
    """The root element from which its paths start."""
    key: str = ""
    rows: list[Condition] = field(default_factory=list)

    @classmethod
    def of(cls, given: ImmutableMultiDict[str, Any], prefix: str) -> Side:
        """Rows without a field and a value are left out."""
        texts = {name: _text(given.get(prefix + name)) for name in ("stream", "document", "pasted", "root", "key")}
        columns = (map(_text, given.getlist(prefix + name)) for name in Condition._fields)
        rows = [Condition(*row) for row in zip_longest(*columns, fillvalue="") if row[0] or row[2]]
        return cls(prefix, **texts, rows=rows[: MOST_CONDITIONS + 1])

    @classmethod
    def saved(cls, selection: Selection | None, prefix: str) -> Side:
        """The side of a saved rule."""
        if selection is None:
            return cls(prefix)
        return cls(prefix, selection.stream or "", "", "", selection.root, selection.key, list(selection.conditions))


@dataclass(slots=True)
class RuleFields:
    """What somebody typed and chose."""

    kind: str
    documents: Side
    replies: Side
    window: str = "1"
    unit: str = "d"
    aggregate: str = "sum"
    summand: str = ""
    comparison: str = "above"
    threshold: str = ""
    notation: str = ""
    namespaces: str = ""
    """JSON."""
    earlier: str = ""
    """How long before its request a reply still counts. Empty: as long as the window for a payment, otherwise 0."""

    @classmethod
    def of(cls, given: ImmutableMultiDict[str, Any]) -> RuleFields | None:
        """The fields of a form; None for an alert that looks for words."""
        if given.get("kind") not in KINDS:
            return None
        names = (name for name in cls.__dataclass_fields__ if name not in ("documents", "replies"))
        own = {name: _text(given[name]) for name in names if name in given}
        return cls(documents=Side.of(given, ""), replies=Side.of(given, "reply_"), **own)

    @classmethod
    def new(cls, account: Account, kind: str, stream: str, document: int | None) -> RuleFields:
        """The fields of a new rule, in the stream of a stored document; by default of the newest one or request."""
        found = account.documents(stream=stream or None, numbers=None if document is None else [document])
        found = [each for each in found if each.stream != NOTICES and not prefix_in(each.stream)]
        first = (likely_request(account, found) if kind == "absence" else None) or next(iter(found), None)
        stream, number = (stream, "") if first is None else (first.stream or "", str(first.number))
        return cls(kind, Side("", stream, number), Side("reply_", stream))

    @classmethod
    def saved(cls, rule: Rule) -> RuleFields:
        """The fields of a saved rule."""
        return cls(
            rule.kind, Side.saved(rule.documents, ""), Side.saved(rule.replies, "reply_"), rule.window, rule.unit,
            rule.aggregate, rule.summand, rule.comparison, rule.threshold,
            rule.notation if _reads_numbers(rule) else "", json.dumps(dict(rule.namespaces)), rule.earlier or "0",
        )  # fmt: skip

    @property
    def sides(self) -> list[Side]:
        """Those that its kind has."""
        return [self.documents, self.replies] if self.kind == "absence" else [self.documents]


def _text(value: object) -> str:
    return value.strip() if isinstance(value, str) else ""


def _reads_numbers(rule: Rule) -> bool:
    sides = filter(None, (rule.documents, rule.replies))
    return any(TESTS[each.test].operand == "number" for side in sides for each in side.conditions)


class IncompleteError(InvalidFieldError):
    """Something has not been chosen yet."""


class RuleForm:
    """Reads the samples of some fields, brings the fields in line with them, and makes the rule. It blocks."""

    def __init__(self, account: Account, fields: RuleFields) -> None:
        self.fields = fields
        self._notes: list[str] = []
        self.samples: dict[str, Sample] = {}
        """By the prefix of a side."""
        self._prefixes = Prefixes(fields.namespaces, account.profile(fields.documents.stream))
        self._lost: list[str] = []
        self._numbers: dict[str, str] = {}
        samples, other_root = Samples(account, self._prefixes), ""
        for side in fields.sides:
            sample = self.samples[side.prefix] = samples.of(
                side.stream, side.document, side.pasted, side.root, other_root
            )
            self._follow(side, sample)
            other_root = side.root
        offered = [path for each in self.samples.values() for path in each.values]
        chosen = [path for it in fields.sides for path in (it.root, it.key, *(row.path for row in it.rows))]
        fields.namespaces = self._prefixes.json(prefixes_in([*offered, *chosen, fields.summand]))
        streams = [side.stream for side in fields.sides]
        self.clock_warnings = [] if fields.kind == "filter" else clock_warnings(account, streams)

    @property
    def awaits_payment(self) -> bool:
        """Whether the requests are invoices or the replies are payments. An invoice may be paid before it arrives.

        Other keys, such as the name of a device, recur, so an earlier reply could hide a real absence. So do the keys
        of a rule that waits for the next invoice or the next payment.
        """
        request, reply = (label_of(side.root).lower() for side in (self.fields.documents, self.fields.replies))
        return request != reply and ("invoice" in request or "payment" in reply)

    @property
    def is_about_articles(self) -> bool:
        """Whether the rule, finished or not, filters the entries of feeds."""
        return self.fields.kind == "filter" and label_of(self.fields.documents.root) in FEED_ROOTS

    @property
    def hints(self) -> list[str]:
        """What may surprise, of the samples and of the last `rule`."""
        return list(dict.fromkeys((*self._notes, *(note for each in self.samples.values() for note in each.notes))))

    def _follow(self, side: Side, sample: Sample) -> None:
        """A document with another root ends the choice of the fields that it lacks."""
        side.document = side.document if sample.number is None else str(sample.number)
        former, side.root = side.root, sample.root or side.root
        if former in ("", side.root):
            return

        def kept(path: str) -> str:
            self._lost += [path] if path and path not in sample.values else []
            return path if path in sample.values else ""

        side.key, side.rows = kept(side.key), [row._replace(path=kept(row.path)) for row in side.rows]
        if side is self.fields.documents:
            self.fields.summand = kept(self.fields.summand)

    def rule(self, area: str | None, *, is_once: bool) -> Rule:
        """Raises `InvalidFieldError`, and its subclass `IncompleteError`."""
        fields, self._notes, self._numbers = self.fields, [], {}
        for menu, chosen in zip(
            ("units", "aggregates", "comparisons", "notations"),
            (fields.unit, fields.aggregate, fields.comparison, fields.notation),
            strict=True,
        ):
            if chosen not in CHOICES[menu]:
                raise InvalidFieldError(f"{chosen!r} is none of the {menu}: {', '.join(filter(None, CHOICES[menu]))}")
        if self._lost:
            raise IncompleteError(f"this document has no {label_of(self._lost[0])}; choose its fields again")
        own, *replies = map(self._selection, fields.sides)
        rule = Rule(
            "filter", replace(own, key=""), namespaces=self._prefixes.bound, area=area, notation=self._notation()
        )
        if fields.kind == "filter":
            return replace(rule, is_once=is_once and self.is_about_articles)
        window = self._number(fields.window, "the time")
        if float(window) <= 0:
            raise InvalidFieldError("the time must be more than 0")
        rule = replace(rule, documents=own, window=window, unit=fields.unit)
        if not all(each.stream for each in fields.sides):
            self._notes.append("A rule for all sources waits for the slowest of them. Choose a stream if you can.")
        if fields.kind == "total":
            return self._total(rule)
        if not (own.key and replies[0].key):
            raise IncompleteError("choose the field of the request and the field of the reply that have the same value")
        if repeated := self._repeated(fields.documents, own.key):
            self._notes.append(
                f"A request may have several {repeated} elements. Each {label_of(own.key)} needs a reply."
            )
        return replace(rule, kind="absence", replies=replies[0], earlier=self._earlier(window))

    def _earlier(self, window: str) -> str:
        if not self.fields.earlier:
            return window if self.awaits_payment else ""
        earlier = self._number(self.fields.earlier, "the time before the request")
        if float(earlier) < 0:
            raise InvalidFieldError("the time before the request must be 0 or more")
        return earlier if float(earlier) else ""

    def _total(self, rule: Rule) -> Rule:
        fields, values = self.fields, self.samples[""].values
        summand = "" if fields.aggregate == "count" else _path(fields.summand)
        if fields.aggregate != "count" and not summand:
            raise IncompleteError(f"choose the field whose {AGGREGATES[fields.aggregate]} counts")
        if summand and summand == rule.documents.key:
            raise InvalidFieldError("a total cannot be kept separately for the field that it adds up")
        example = values[summand].example if summand in values else ""
        if example and next(iter(NOTATIONS)) not in notations_of(example.removeprefix("+")):
            raise InvalidFieldError(
                f"a total reads only numbers that are written like 1234.50, but {label_of(summand)} is “{example[:40]}”"
            )
        if not fields.threshold:
            raise IncompleteError("type the limit of the total")
        compared = {rule.documents.key, *(each.path for each in rule.documents.conditions)}
        units = [path for path in values if path.startswith(f"{summand}/@") and _CURRENCY.search(label_of(path))]
        if units and compared.isdisjoint(units):
            self._notes.append(f"Values are added up whatever their {label_of(units[0])}. A condition can choose one.")
        threshold = self._number(fields.threshold, "the limit")
        return replace(
            rule, kind="total", aggregate=fields.aggregate, summand=summand, comparison=fields.comparison,
            threshold=threshold,
        )  # fmt: skip

    def _selection(self, side: Side) -> Selection:
        sample = self.samples[side.prefix]
        if sample.error is not None:
            raise InvalidFieldError(sample.error)
        if not side.root:
            raise IncompleteError(f"choose or paste a {'reply' if side.prefix else 'document'} to see its fields")
        if len(side.rows) > MOST_CONDITIONS:
            raise InvalidFieldError(f"a rule has at most {MOST_CONDITIONS} conditions")
        conditions = tuple(self._condition(side, row) for row in side.rows)
        return Selection(_path(side.root), side.stream or None, conditions, _path(side.key))

    def _condition(self, side: Side, row: Condition) -> Condition:
        if not row.path:
            raise IncompleteError(f"choose a field for the value “{row.value[:40]}”, or clear that value")
        if row.test not in TESTS:
            raise InvalidFieldError(f"{row.test!r} is none of the tests: {', '.join(TESTS)}")
        name, known = label_of(_path(row.path)), self.samples[side.prefix].values.get(row.path)
        # 1000 is 1000.00, but a code such as 007 is not 7.
        is_numeric = known is not None and known.type.startswith(("bigint", "decimal", "double"))
        is_number = notations_of(row.value) and not re.match("0[0-9]|.{16}", row.value)  # a double has 15 digits
        if is_numeric and is_number and row.test in _AS_NUMBERS:
            row = row._replace(test=_AS_NUMBERS[row.test])
            self._notes.append(f"{name} is compared as a number, so zeros in front or after the point do not count.")
        test = TESTS[row.test]
        if repeated := self._repeated(side, row.path):
            how = (
                f"“{name} {test.words}” must hold for all"
                if test.is_negated
                else "One that meets all its conditions is enough"
            )
            self._notes.append(f"A document may have several {repeated} elements. {how}.")
        if test.operand is None:
            return row._replace(value="")
        if not row.value:
            raise IncompleteError(f"type a value after “{name} {test.words}”")
        if test.operand == "day":
            return row._replace(value=read_day(row.value, name))
        if test.operand == "number":
            self._numbers[name] = "" if known is None else known.example
            return row._replace(value=self._number(row.value, name))
        if len(row.value) > _VALUE_CHARACTERS or re.search("[\0-\x08\x0b\x0c\x0e-\x1f]", row.value):
            raise InvalidFieldError(
                f"{name}: a value has at most {_VALUE_CHARACTERS} characters, and no control character"
            )
        text = re.sub(r"[ \t\r\n]+", " ", row.value)
        return row._replace(value=text.lower() if "lower-case" in test.template else text)

    def _repeated(self, side: Side, path: str) -> str:
        known = self.samples[side.prefix].values.get(path)
        return label_of(known.repeated) if known is not None and known.repeated else ""

    def _number(self, typed: str, what: str) -> str:
        number, note = read_number(typed, what)
        self._notes += filter(None, [note])
        return number

    def _notation(self) -> str:
        """The notation that was chosen, or else the first one that can read the examples of all compared fields."""
        plain, possible = next(iter(NOTATIONS)), [self.fields.notation] if self.fields.notation else list(NOTATIONS)
        for name, example in self._numbers.items():
            fitting = [each for each in possible if each in notations_of(example)] if example else possible
            if not fitting:
                how = f" that is written like {possible[0]}" if notations_of(example) else ""
                raise InvalidFieldError(f"{name} is “{example[:40]}” in this document, which is no number{how}")
            possible = fitting
        if plain not in possible and len(possible) > 1 and any("," in each for each in self._numbers.values()):
            raise IncompleteError("the comma in the document's number has two readings; choose how numbers are written")
        if not self._numbers:
            return plain
        if possible[0] != plain:
            self._notes.append(f"The numbers of all documents are read as if they were written like {possible[0]}.")
        return possible[0]


def _path(path: str) -> str:
    if path and not _PATH.fullmatch(path):
        raise InvalidFieldError(f"{path[:100]!r} is no field")
    return path
