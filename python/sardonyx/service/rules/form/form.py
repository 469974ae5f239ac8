"""The part of the alert form in which fields of a document are picked, and the rule that they make."""

from __future__ import annotations

import re
from dataclasses import replace

from sardonyx.errors import InvalidFieldError
from sardonyx.service.accounts.account import Account
from sardonyx.service.rules.form.clocks import clock_warnings
from sardonyx.service.rules.form.inputs import (
    EQUAL_FIELDS,
    NO_RECORD,
    ONE_SYNTAX,
    Naming,
    RuleFields,
    Side,
    bank_streams,
)
from sardonyx.service.rules.form.samples import Sample, Samples
from sardonyx.service.rules.form.values import notations_in_document, notations_of, read_day, read_number
from sardonyx.service.rules.payments import DIRECTIONS
from sardonyx.service.rules.prefixes import Prefixes
from sardonyx.service.rules.queries import MOST_CONDITIONS
from sardonyx.service.rules.records import FEED_ROOTS, likely_record, possible_records
from sardonyx.service.rules.rule import (
    AGGREGATES,
    COMPARISONS,
    NOTATIONS,
    PATH,
    TESTS,
    UNITS,
    Condition,
    Rule,
    Selection,
    label_of,
)
from sardonyx.service.rules.vocabulary import NamedField
from sardonyx.service.rules.widening import PAYMENT_KEYS, named_path
from sardonyx.service.value_paths import Choice, prefixes_in

__all__ = ["CHOICES", "IncompleteError", "RuleForm"]

CHOICES = {
    "tests": {name: test.words for name, test in TESTS.items()},
    "comparisons": {name: TESTS[name].words for name in COMPARISONS},
    "aggregates": AGGREGATES,
    "units": {name: f"{word}s" for name, word in UNITS.items()},
    "directions": {name: direction.choice for name, direction in DIRECTIONS.items()},
    "notations": {"": "as in the chosen document", **{each: each for each in NOTATIONS}},
}
"""The options of the form's menus."""
_VALUE_CHARACTERS = 300
_AS_NUMBERS = {"is": "equals", "is_not": "differs"}
_CURRENCY = re.compile("currency|ccy|unit", re.IGNORECASE)


class IncompleteError(InvalidFieldError):
    """Something has not been chosen yet."""


class RuleForm:
    """Reads the samples of some fields, brings the fields in line with them, and makes the rule. It blocks."""

    def __init__(self, account: Account, fields: RuleFields) -> None:
        self.fields = fields
        self._notes: list[str] = []
        self.samples: dict[str, Sample] = {}
        """By the prefix of a side."""
        self.namings: dict[str, Naming] = {}
        """By the prefix of a side, the clicked value that waits for its name."""
        self.records: dict[str, dict[str, str]] = {}
        """By the prefix of a side, the options of its menu of records. `rule` fills them in."""
        self._prefixes = Prefixes(fields.namespaces, *(account.profile(side.stream) for side in fields.sides))
        self._lost: list[str] = []
        self._numbers: dict[str, str] = {}
        self._bank_streams = bank_streams(account)
        samples, other_root = Samples(account, self._prefixes), ""
        for side in fields.sides:
            sample = samples.of(side.stream, side.document, side.pasted, side.root, other_root)
            # In a stream of several formats, the newest document need not have the format of a finished rule.
            is_chosen = bool(side.root or side.document or side.pasted)
            # A separate stream of replies is different: if it has no bank messages, its own documents count.
            is_chosen = is_chosen or side.stream not in ("", fields.documents.stream, *self._bank_streams)
            if side.profile and not is_chosen and sample.root and sample.profile != side.profile:
                sample = Sample(sample.offered, side.stream, roots=sample.roots)
                samples.adopt_profile(sample, side.profile)
            elif not sample.root:
                profile = account.profile(side.stream)
                samples.adopt_profile(sample, side.profile if side.root or profile is None else profile.name)
            self.samples[side.prefix] = sample
            self._follow(side, sample)
            self._take_click(side, sample)
            self._take_name(side, sample)
            other_root = side.root
        if self.has_payments and fields.kind == "absence" and not fields.direction:
            is_usual = {side.key for side in fields.sides} <= PAYMENT_KEYS
            fields.direction = "outgoing" if is_usual else EQUAL_FIELDS
        offered = [path for each in self.samples.values() for path in each.values]
        chosen = [path for it in fields.sides for path in (it.root, it.key, *(row.path for row in it.rows))]
        fields.namespaces = self._prefixes.json(prefixes_in([*offered, *chosen, fields.summand]))
        streams = [side.stream for side in fields.sides]
        self.clock_warnings = [] if fields.kind == "filter" else clock_warnings(account, streams)

    @property
    def has_payments(self) -> bool:
        """Whether the formats allow a `direction`: invoices that await bank messages, or bank messages alone."""
        own, *replies = (Selection("", vocabulary=self.samples[side.prefix].vocabulary) for side in self.fields.sides)
        is_typed = all(side.type != ONE_SYNTAX for side in self.fields.sides) and self.fields.kind != "total"
        return is_typed and Rule("filter", own, next(iter(replies), None), direction="outgoing").payments is not None

    @property
    def direction(self) -> str:
        """The `Rule.direction` that applies."""
        return self.fields.direction if self.has_payments and self.fields.direction in DIRECTIONS else ""

    @property
    def awaits_payment(self) -> bool:
        """Whether the requests are invoices or the replies are payments. An invoice may be paid before it arrives.

        Other keys, such as the name of a device, recur, so an earlier reply could hide a real absence. So do the keys
        of a rule that waits for the next invoice or the next payment.
        """
        requests, replies = self.fields.documents, self.fields.replies
        if self.direction:
            return True
        if requests.profile and requests.profile == replies.profile and ONE_SYNTAX not in (requests.type, replies.type):
            return False
        request, reply = (
            (label_of(side.root) if side.type == ONE_SYNTAX else side.type).lower() for side in (requests, replies)
        )
        return request != reply and ("invoice" in request or "payment" in reply)

    @property
    def offers_safeguard(self) -> bool:
        """Whether the form offers the second alert of `safeguards.py`."""
        if self.fields.kind == "absence":
            return self.awaits_payment and not self.direction and self.samples[""].vocabulary is not None
        return self.fields.kind == "total" and bool(self.samples[""].units)

    @property
    def is_about_articles(self) -> bool:
        """Whether the rule, finished or not, filters the entries of feeds."""
        return self.fields.kind == "filter" and label_of(self.fields.documents.root) in FEED_ROOTS

    @property
    def hints(self) -> list[str]:
        """What may surprise, of the samples and of the last `rule`."""
        return list(dict.fromkeys((*self._notes, *(note for each in self.samples.values() for note in each.notes))))

    def choices(self) -> dict[str, list[Choice]]:
        """By the prefix of a side that has a document, the values that can be clicked."""
        return {prefix: sample.choices(self._prefixes) for prefix, sample in self.samples.items() if sample.text}

    def types(self, side: Side) -> dict[str, str]:
        """The options of the menu of document types; none for a format without named fields."""
        if (vocabulary := self.samples[side.prefix].vocabulary) is None:
            return {}
        one_syntax = {ONE_SYNTAX: f"<{label_of(side.root)}>, in this syntax only"} if side.root else {}
        return {name: name for name in vocabulary.types} | one_syntax

    def uses(self) -> dict[str, str]:
        """The options of the menu that says what a clicked value is for."""
        own = {
            "absence": {"key": "to link request and reply"},
            "total": {"summand": "as the value of the total", "key": "for a separate total each"},
        }
        return own.get("" if self.direction else self.fields.kind, {}) | {"path": "in a condition"}

    def named(self, side: Side, path: str) -> NamedField | None:
        """The named field that a path stands for, if any."""
        vocabulary = self.samples[side.prefix].vocabulary
        return None if vocabulary is None else vocabulary.fields.get(path)

    def _take_click(self, side: Side, sample: Sample) -> None:
        """Propose a name and a use for the value that was clicked."""
        if (waiting := side.unconfirmed) is not None:
            self.namings[side.prefix] = replace(waiting, label=_label(side, waiting.path))
        offered = sample.occurrences(self._prefixes) if side.clicked and sample.text else ()
        if (clicked := next((found for found in offered if str(found.start) == side.clicked), None)) is None:
            return
        path = named_path(sample.vocabulary, side.root, clicked.path, self._prefixes.bound)
        value = re.sub(r"[ \t\r\n]+", " ", clicked.node.value).strip()
        needs_summand = (
            self.fields.aggregate != "count" and not self.fields.summand and bool(notations_in_document(value))
        )
        is_open = {"summand": needs_summand, "key": not side.key, "path": True}
        use = next(use for use in self.uses() if is_open[use])
        shown = value if len(value) <= _VALUE_CHARACTERS else ""
        self.namings[side.prefix] = Naming(path, _label(side, path), shown, use)

    def _take_name(self, side: Side, sample: Sample) -> None:
        """Add the value that was named to the menus, and put it to its use."""
        if (naming := side.named) is None or naming.path not in sample.values:
            return
        if self.named(side, naming.path) is None:
            side.labels[naming.path] = naming.label or _label(side, naming.path)
        if naming.use == "key":
            side.key = naming.path
        elif naming.use == "summand":
            self.fields.summand = naming.path
        else:
            side.rows.append(Condition(naming.path, "is", naming.value))

    def _follow(self, side: Side, sample: Sample) -> None:
        """A document with another root or format ends the choice of the fields that it lacks."""
        side.document = side.document if sample.number is None else str(sample.number)
        if sample.error is not None:
            return
        vocabulary, former_profile = sample.vocabulary, side.profile
        side.profile = sample.profile
        former, side.root = side.root, sample.root or side.root
        is_other = former not in ("", side.root) or former_profile not in ("", side.profile)
        if side.type not in self.types(side) or (is_other and (side.type == ONE_SYNTAX or not sample.has_type)):
            role = "reply" if side.prefix else self.fields.kind
            side.type = vocabulary.default_type(role) if vocabulary and sample.has_type else ONE_SYNTAX
        if not is_other:
            return
        side.labels = {path: label for path, label in side.labels.items() if path in sample.values}

        def kept(path: str) -> str:
            self._lost += [path] if path and path not in sample.values else []
            return path if path in sample.values else ""

        side.key, side.rows = kept(side.key), [row._replace(path=kept(row.path)) for row in side.rows]
        if side is self.fields.documents:
            self.fields.summand = kept(self.fields.summand)

    def rule(self, area: str | None, *, is_once: bool) -> Rule:
        """Raises `InvalidFieldError`, and its subclass `IncompleteError`."""
        rule = self._without_records(area, is_once=is_once)
        own, *replies = (
            self._with_record(rule, *pair) for pair in zip(self.fields.sides, rule.selections, strict=True)
        )
        return replace(rule, documents=own, replies=next(iter(replies), None))

    def _with_record(self, rule: Rule, side: Side, selection: Selection) -> Selection:
        values = self.samples[side.prefix].values
        if possible := possible_records(rule, selection):
            options = {record or NO_RECORD: phrase for record, phrase in possible.items()}
            self.records[side.prefix] = {"": "the likeliest place", **options}
            record = side.record if side.record in options else likely_record(rule, selection, values)
            selection = replace(selection, record="" if record == NO_RECORD else record)
        for path, name, _ in selection.conditions:
            repeated, test = self._repeated(side, path), TESTS[name]
            # Each record is tested by itself, also for a negated condition.
            if repeated and not f"{selection.record}/".startswith(f"{values[path].repeated}/"):
                for_all = f"“{selection.label(path)} {test.words}” must hold for all"
                how = for_all if test.is_negated else "One that meets all its conditions is enough"
                self._notes.append(f"A document may have several {repeated} elements. {how}.")
        return selection

    def _without_records(self, area: str | None, *, is_once: bool) -> Rule:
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
            return replace(rule, is_once=is_once and self.is_about_articles, direction=self.direction)
        window = self._number(fields.window, "the time")
        if float(window) <= 0:
            raise InvalidFieldError("the time must be more than 0")
        rule = replace(rule, documents=own, window=window, unit=fields.unit)
        if not all(each.stream for each in fields.sides):
            self._notes.append("A rule for all sources waits for the slowest of them. Choose a stream if you can.")
        if fields.kind == "total":
            return self._total(rule)
        if self.direction:
            return self._payment(replace(rule, kind="absence", earlier=self._earlier(window)), own, replies[0])
        if not (own.key and replies[0].key):
            raise IncompleteError("choose the field of the request and the field of the reply that have the same value")
        if repeated := self._repeated(fields.documents, own.key):
            self._notes.append(
                f"A request may have several {repeated} elements. Each {own.label(own.key)} needs a reply."
            )
        return replace(rule, kind="absence", replies=replies[0], earlier=self._earlier(window))

    def _payment(self, rule: Rule, invoices: Selection, bank: Selection) -> Rule:
        typed = self.fields.discount.removesuffix("%").strip()
        discount = self._number(typed, "the discount") if typed else "0"
        if not 0 <= float(discount) < 100:
            raise InvalidFieldError("the discount must be at least 0 and less than 100 percent")
        if not self.samples["reply_"].root:
            where = f" in the stream {bank.stream}" if bank.stream else ""
            self._notes.append(f"No bank statement was found{where}. Without statements, every invoice is reported.")
        if bank.stream and (others := [name for name in self._bank_streams if name != bank.stream]):
            self._notes.append(
                f"Only the statements in the stream {bank.stream} count, not those in {', '.join(others)}."
            )
        return replace(
            rule, documents=replace(invoices, key=""), replies=replace(bank, key=""), direction=self.direction,
            discount=discount if float(discount) else "",
        )  # fmt: skip

    def _earlier(self, window: str) -> str:
        if not self.fields.earlier:
            return window if self.awaits_payment else ""
        earlier = self._number(self.fields.earlier, "the time before the request")
        if float(earlier) < 0:
            raise InvalidFieldError("the time before the request must be 0 or more")
        return earlier if float(earlier) else ""

    def _total(self, rule: Rule) -> Rule:
        fields, values = self.fields, self.samples[""].values
        summand = "" if fields.aggregate == "count" else self._field(fields.documents, fields.summand)
        if fields.aggregate != "count" and not summand:
            raise IncompleteError(f"choose the field whose {AGGREGATES[fields.aggregate]} counts")
        if summand and summand == rule.documents.key:
            raise InvalidFieldError("a total cannot be kept separately for the field that it adds up")
        example = values[summand].example if summand in values else ""
        if example and next(iter(NOTATIONS)) not in notations_in_document(example):
            label = rule.documents.label(summand)
            raise InvalidFieldError(
                f"a total reads only numbers that are written like 1234.50, but {label} is “{example[:40]}”"
            )
        if summand in self.samples[""].units and not rule.documents.currency:
            if not (currency := self.samples[""].units[summand]):
                raise IncompleteError("type the currency of the total, since different currencies cannot be added up")
            rule = replace(rule, documents=replace(rule.documents, currency=currency))
        if not fields.threshold:
            raise IncompleteError("type the limit of the total")
        compared = {rule.documents.key, *(each.path for each in rule.documents.conditions)}
        units = [path for path in values if path.startswith(f"{summand}/@") and _CURRENCY.search(label_of(path))]
        if units and not rule.documents.currency and compared.isdisjoint(units):
            self._notes.append(f"Values are added up whatever their {label_of(units[0])}. A condition can choose one.")
        threshold = self._number(fields.threshold, "the limit")
        rule = replace(rule, kind="total", aggregate=fields.aggregate, summand=summand)
        return replace(rule, comparison=fields.comparison, threshold=threshold)

    def _selection(self, side: Side) -> Selection:
        sample = self.samples[side.prefix]
        if sample.error is not None:
            raise InvalidFieldError(sample.error)
        if not side.root and side.type == ONE_SYNTAX:
            raise IncompleteError(f"choose or paste a {'reply' if side.prefix else 'document'} to see its fields")
        if side.unconfirmed is not None:
            label = _label(side, side.unconfirmed.path)
            raise IncompleteError(f"you have clicked {label}; first press “Use this field” or “Cancel”")
        if len(side.rows) > MOST_CONDITIONS:
            raise InvalidFieldError(f"a rule has at most {MOST_CONDITIONS} conditions")
        conditions = tuple(self._condition(side, row) for row in side.rows)
        if (key := self.named(side, side.key)) is not None and not key.can_be_key:
            raise InvalidFieldError(f"documents write {key.label} in several ways, so it cannot link or group them")
        # Codes of currencies are in capitals, but other units, such as kg, need not be.
        is_code = re.fullmatch("[a-zA-Z]{3}", side.currency) and all(
            unit == unit.upper() for unit in sample.units.values()
        )
        currency = side.currency.upper() if is_code else side.currency
        return Selection(
            _path(side.root), side.stream or None, conditions, self._field(side, side.key), sample.vocabulary,
            "" if side.type == ONE_SYNTAX else side.type, currency if sample.units else "", side.labels,
        )  # fmt: skip

    def _field(self, side: Side, path: str) -> str:
        return path if self.named(side, path) else _path(path)

    def _condition(self, side: Side, row: Condition) -> Condition:
        if not row.path:
            raise IncompleteError(f"choose a field for the value “{row.value[:40]}”, or clear that value")
        if row.test not in TESTS:
            raise InvalidFieldError(f"{row.test!r} is none of the tests: {', '.join(TESTS)}")
        name, known = _label(side, self._field(side, row.path)), self.samples[side.prefix].values.get(row.path)
        named = self.named(side, row.path)
        if named is not None and named.type == "number":
            row = row._replace(test=_AS_NUMBERS.get(row.test, row.test))
        elif named is not None and named.type != "text" and TESTS[row.test].operand in ("text", "number"):
            if named.type == "date" and row.test in ("is", "is_not"):
                return row._replace(value=read_day(row.value, name))
            raise IncompleteError(f"{name} is a {named.type}; choose the test “is before” or “is on or after”")
        # 1000 is 1000.00, but a code such as 007 is not 7.
        is_numeric = known is not None and known.type.startswith(("bigint", "decimal", "double"))
        is_number = notations_of(row.value) and not re.match("0[0-9]|.{16}", row.value)  # a double has 15 digits
        if is_numeric and is_number and row.test in _AS_NUMBERS:
            row = row._replace(test=_AS_NUMBERS[row.test])
            self._notes.append(f"{name} is compared as a number, so zeros in front or after the point do not count.")
        test = TESTS[row.test]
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
        text = re.sub(r"[ \t\r\n]+", " ", row.value.replace("\xa0", " ") if named and not named.repeats else row.value)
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
            fitting = [each for each in possible if each in notations_in_document(example)] if example else possible
            if not fitting:
                how = f" that is written like {possible[0]}" if notations_in_document(example) else ""
                raise InvalidFieldError(f"{name} is “{example[:40]}” in this document, which is no number{how}")
            possible = fitting
        if plain not in possible and len(possible) > 1 and any("," in each for each in self._numbers.values()):
            raise IncompleteError("the comma in the document's number has two readings; choose how numbers are written")
        if not self._numbers:
            return plain
        if possible[0] != plain:
            self._notes.append(f"The numbers of all documents are read as if they were written like {possible[0]}.")
        return possible[0]


def _label(side: Side, path: str) -> str:
    return side.labels.get(path) or label_of(path)


def _path(path: str) -> str:
    if path and not PATH.fullmatch(path):
        raise InvalidFieldError(f"{path[:100]!r} is no field")
    return path
