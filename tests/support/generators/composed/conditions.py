"""Conditions on a record. Their constants are chosen from the values that their terms have in sample documents."""

import re
from collections.abc import Sequence
from datetime import timedelta
from random import Random
from typing import Literal, TypeVar

from tests.support.generators.composed import library
from tests.support.generators.composed.documents import LINES, NOW
from tests.support.generators.composed.library import CONSTANT, CONSTANTS, FIELDS, OPERAND, Production
from tests.support.generators.composed.slots import MARKER, Draw, Slot, fill

Truth = Literal["never", "often"]
"""For which records a condition holds."""
Option = TypeVar("Option")

_ORIGINS = {
    "date": "current-date()",
    "dateTime": "current-dateTime()",
    "time": "current-time()",
    "duration": "xs:dayTimeDuration('PT0S')",
}
_LEAST_MARGINS = {"number": 4, "date": 40 * 86_400, "dateTime": 86_400, "time": 3600, "duration": 86_400}
_VALUE_COMPARISONS = {">": "gt", ">=": "ge", "<": "lt", "<=": "le"}


def literal(kind: str, value: float) -> str:
    """A number, a duration of that many seconds, or the moment that many seconds from now."""
    if kind == "number":
        return f"{value:.2f}"
    if kind == "duration":
        return f"xs:dayTimeDuration('{'-' * (value < 0)}PT{abs(value) // 60:.0f}M')"
    if kind == "time":
        value = max(-36_000, min(value, 50_000 - value % 3600))  # stay within the day
    moment = (NOW + timedelta(seconds=int(value))).isoformat()
    return f"xs:{kind}('{moment[:10] if kind == 'date' else moment[11:] if kind == 'time' else moment}')"


def _absent_word(random: Random) -> str:
    return f"{'bcdfgh'[random.getrandbits(8) % 6]}{random.getrandbits(20):x}q"


class Conditions:
    """The part of the grammar that all languages share. An instance composes one shape."""

    def __init__(self, language: str, seed: int, matching: bool) -> None:
        self.dialect, self.seed, self.matching = language, seed, matching
        self.random = Random(f"{language} {seed}")
        self.is_typed = language != "xpath"
        self.slots: list[Slot] = []
        features = library.features(language)
        # A prime stride spreads a short run of seeds over the whole list.
        self.feature: Production | str | None = features[seed * 1009 % len(features)]

    def query(self) -> str:
        """The template of the shape."""
        raise NotImplementedError

    def pick(self, *options: Option) -> Option:
        return self.random.choice(options)

    def chance(self, percent: int) -> bool:
        return self.random.randrange(100) < percent

    def is_never(self, truth: Truth) -> bool:
        return truth == "never" and not self.matching

    def slot(self, draw: Draw, truth: Truth = "often") -> str:
        """The marker of a new slot. The constants that decide against a match have many values."""
        distinct = self.pick(200, None, None, None) if truth == "never" else self.pick(1, 4, 4, 40, None, None)
        self.slots.append(Slot(draw, distinct))
        return f"«{len(self.slots) - 1}»"

    def expand(self, text: str, depth: int = 0) -> str:
        """Replace the constants of a production with slots, and its operands with terms."""
        text = CONSTANT.sub(lambda found: self.slot(CONSTANTS[found[1]][1]), text)
        return OPERAND.sub(lambda found: self.term(found[1], depth), text)

    def term(self, kind: str, depth: int | None = None) -> str:
        """An expression of a type, with at most `depth` levels of productions."""
        depth = self.pick(0, 0, 1, 1, 2) if depth is None else depth
        options = [production for production in library.productions(self.dialect) if production.type == kind]
        if not depth or not options:
            return self.expand(self.pick(*FIELDS[kind]))
        (chosen,) = self.random.choices(options, [6 if option.is_everyday else 1 for option in options])
        return self.expand(chosen.text, depth - 1)

    def texts(self, term: str) -> list[str]:
        """The values of a term in sample documents, for some of its constants."""
        instances = fill(f"({term}) ! string()", self.slots, self.seed, 6 if MARKER.search(term) else 2)
        return [text for number, query in enumerate(instances) for _, text in library.evaluate(query, LINES, number)]

    def numbers(self, kind: str, term: str) -> list[float]:
        """As `texts`, in the units of `literal`."""
        if kind != "number":
            term = f"({term} - {_ORIGINS[kind]}) div xs:dayTimeDuration('PT1S')"
        return [float(text) for text in self.texts(term) if text != "NaN"] or [0.0]

    def limits(self, kind: str, values: Sequence[float], truth: Truth) -> tuple[str, Draw]:
        """An operator, and the draw of limits that lie among the values, or beyond them."""
        low, high = min(values), max(values)
        margin = max(high - low, _LEAST_MARGINS[kind])
        is_amount = kind in ("number", "duration") and low >= 0
        is_upper = self.chance(35) and not (truth == "never" and is_amount and low < margin * 0.9)
        operator = ("<" if is_upper else ">") + self.pick("", "", "=")
        if not self.is_never(truth):
            return operator, lambda random: literal(
                kind, random.choice(values) if random.random() < 0.3 else random.uniform(low, high)
            )
        start, end = high + margin, high + 20 * margin
        if is_upper:
            start, end = (0, low - margin * 0.7) if is_amount else (low - 20 * margin, low - margin)
        return operator, lambda random: literal(kind, random.uniform(start, end))

    def threshold(self, term: str, values: Sequence[float], truth: Truth, kind: str = "number") -> str:
        operator, draw = self.limits(kind, values, truth)
        return f"{term} {operator} {self.slot(draw, truth)}"

    def comparison(self, kind: str, term: str, truth: Truth) -> str:
        """A condition on a term of an ordered type."""
        values = self.numbers(kind, term)
        operator, draw = self.limits(kind, values, truth)
        limit = self.slot(draw, truth)
        mirrored = operator.translate(str.maketrans("<>", "><"))
        forms = ["plain"] * 6 + ["mirrored", "band", "equal"] + ["value", "if"] * self.is_typed
        match self.pick(*forms, *["switch"] * 2 * (self.dialect == "xquery")):
            case "mirrored":
                return f"{limit} {mirrored} {term}"
            case "band" if kind == "number":
                width = f"{'+' if '>' in operator else '-'} {self.expand('#length')}"
                return f"({term} {operator} {limit} and {term} {mirrored} {limit} {width})"
            case "equal":
                return f"{term} {'=' if truth == 'never' else '!='} {limit}"
            case "value":
                return f"{f'number({term})' if kind == 'number' else term} {_VALUE_COMPARISONS[operator]} {limit}"
            case "if":
                limit = f"(if ({self.term('boolean')}) then {limit} else {self.slot(draw, truth)})"
            case "switch":
                cases = f"case 'c1' case 'c2' return {limit} case {self.expand('#category')} return {self.slot(draw)}"
                limit = f"(switch (~cat) {cases} default return {self.slot(draw, truth)})"
        return f"{term} {operator} {limit}"

    def string(self, present: Sequence[str], truth: Truth, form: str = "'@'", most: int = 1) -> str:
        """A slot for up to `most` instances of `form`, in which each `@` is a present string, or an absent one."""
        first, *parts = form.split("@")
        draw = _absent_word if self.is_never(truth) or not present else lambda random: random.choice(present)

        def instance(random: Random) -> str:
            return first + "".join([draw(random) + part for part in parts])

        def several(random: Random) -> str:
            return f"({', '.join([instance(random) for _ in range(random.randint(2, most))])})"

        return self.slot(instance if most == 1 else several, truth)

    def text_test(self, name: str, term: str, truth: Truth) -> str:
        texts = [text[:60] for text in self.texts(term)]
        present, form = re.findall(r"[A-Za-z0-9]+", " ".join(texts)), "'@'"
        if name == "starts-with":
            present = [text[:3] for text in texts]
        elif name == "ends-with":
            present = [text[-3:] for text in texts]
        elif name == "sx:search":
            present = [word.lower() for word in present]
            form = self.pick("'@'", "'@ OR @'", "'@ new'", "'(@ OR @) -used'", "'\"@ new\"'")
        elif name == "matches" and self.chance(50):
            least = (30, 40) if self.is_never(truth) else (1, 5)
            pattern = self.pick("'[a-{}0-9]{{{},{}}}$'", r"'^[A-Za-{}]-?\w{{{},{}}}'")
            slot = self.slot(
                lambda random: pattern.format(random.choice("uvwxyz"), random.randint(*least), random.randint(40, 50)),
                truth,
            )
            return f"matches({term}, {slot})"
        elif name == "matches":
            flags = self.pick("", ", 'i'")
            return f"matches({term}, {self.string(present, truth, repr(self.pick('^@', '@|@', '@.*[a-z]$')))}{flags})"
        if truth == "often" and self.chance(25):
            return f"not({name}({term}, {self.string(present, 'never', form)}))"
        return f"{name}({term}, {self.string(present, truth, form)})"

    def equality(self, term: str, truth: Truth, is_single: bool = True) -> str:
        present = sorted({text[:60] for text in self.texts(term)})
        match self.pick("equal", "equal", "unequal", *["list", "list", "outside", "value"] * self.is_typed):
            case "unequal" if truth == "often":
                return f"{term} {self.pick('!=', 'ne') if self.is_typed and is_single else '!='} " + self.string(
                    present, "never"
                )
            case "outside" if truth == "often":
                return f"not({term} = {self.string(present, 'never', most=4)})"
            case "outside" if term in ("~cat", "~@status"):
                allowed = ", ".join(map(repr, present[self.matching :]))
                return f"not({term} = ({allowed}, {self.string([], truth)}))"
            case "list":
                return f"{term} = {self.string(present, truth, most=self.pick(2, 5))}"
            case "value" if is_single:
                return f"{term} eq {self.string(present, truth)}"
        return f"{term} = {self.string(present, truth)}"

    def atom(self, truth: Truth) -> str:
        """One test of a record. The first test of a shape uses the feature of its seed."""
        feature, self.feature = self.feature, None
        if isinstance(feature, str):
            return self.text_test(feature, self.term("string"), truth)
        if feature:
            kind, term = feature.type, self.expand(feature.text, self.pick(0, 0, 1))
        else:
            kinds = ["number", "string"] * 4 + ["strings", "boolean"] + ["date", "dateTime", "duration"] * self.is_typed
            term = self.term(kind := self.pick(*kinds))
        match kind:
            case "boolean":
                return term if truth == "often" else f"({term} and {self.atom(truth)})"
            case "string" if self.chance(60):
                return self.text_test(self.pick(*library.text_tests(self.dialect)), term, truth)
            case "strings" if self.is_typed and self.chance(40):
                prefix = self.string([text[:2] for text in self.texts(term)], truth)
                quantifier = "some" if truth == "never" else self.pick("some", "every")
                return f"({quantifier} $text in {term} satisfies starts-with($text, {prefix}))"
            case "string" | "strings":
                return self.equality(term, truth, kind == "string")
            case "numbers":
                return self.threshold(term, self.numbers("number", term), truth)
        return self.comparison(kind, term, truth)

    def conjuncts(self, truth: Truth, most: int = 3) -> list[str]:
        """Conditions in a random order, of which one has this truth, and the others often hold."""
        truths: list[Truth] = ["often"] * self.random.randint(1, most)
        truths[self.random.randrange(len(truths))] = truth
        parts = [f"({self.atom(part)} or {self.atom(part)})" if self.chance(25) else self.atom(part) for part in truths]
        self.random.shuffle(parts)
        return parts

    def condition(self, truth: Truth, record: str = "", most: int = 3) -> str:
        """A condition on the context node, or on the variable `record`."""
        return " and ".join(self.conjuncts(truth, most)).replace("~", record and f"{record}/")

    def aggregate(self, records: str, truth: Truth) -> tuple[str, list[float]]:
        """An aggregate of some lines of a document, and values for its `threshold`."""
        name = self.pick("count", "sum", "sum", *["avg", "min", "max", "distinct"] * self.is_typed)
        sizes = (0, LINES) if self.is_never(truth) else (0, 1, 2, 4)
        if name in ("count", "distinct"):
            return f"count({records if name == 'count' else f'distinct-values({records}/tag)'})", list(sizes)
        term = self.term("number", None if self.is_typed else 0)
        values = self.numbers("number", term)
        if name == "sum":
            values = [value * size for value in values for size in sizes]
        return f"{name}({records}/{term.replace('~', '')})", values

    def total(self, records: str, truth: Truth) -> str:
        """A condition on an aggregate."""
        return self.threshold(*self.aggregate(records, truth), truth)
