"""Joins of orders, shipments and payments, or of their lines, by their `code`.

A population that does not match has one reason for its silence: a condition in a block, in `WHERE` or in `HAVING`,
a quiet period that has begun, a predecessor that always exists, or a deadline that is still ahead.
"""

import re

from tests.support.generators.composed.conditions import Conditions, Truth
from tests.support.generators.composed.documents import KINDS

PAIRS = ("JOIN", "FOLLOWED BY", "FOLLOWED BY", "PRECEDED BY", "NEXT")
ABSENCES = ("NOT FOLLOWED BY", "NOT FOLLOWED BY", "NOT PRECEDED BY")


class Joins(Conditions):
    def __init__(self, language: str, seed: int, matching: bool) -> None:
        super().__init__(language, seed, matching)
        self.fields: list[set[str]] = [set(), set(), set()]
        """For each block, the fields that it has to bind."""

    def query(self) -> str:
        form = self.pick("pair", "pair", "pair", "pair", "chain", "absence", "absence", "total", "total", "single")
        operators = [self.pick(*PAIRS)] * (form in ("pair", "chain"))
        if form in ("chain", "absence"):
            operators.append(self.pick(*ABSENCES, *PAIRS * (form == "chain")))
        is_absence = bool(operators) and operators[-1] in ABSENCES
        reason = self.pick("block", "quiet", *["operator"] * 4 * (form != "single"))
        # These populations notify at first, and are silent only if every document satisfies them.
        is_saturated = reason == "quiet" or (reason == "operator" and operators[-1:] == ["NOT PRECEDED BY"])
        of_lines = not is_saturated and self.chance(30)
        kinds = KINDS if self.chance(70) else ("order",) * 3
        deciding_block = self.random.randrange(len(operators) + 1 - is_absence)
        tests = [""] * (len(operators) + 1)
        for block in range(len(tests)):
            if block == deciding_block or self.chance(20):
                truth: Truth = "never" if is_saturated or (reason, block) == ("block", deciding_block) else "often"
                test = self.condition(truth, most=2 if reason == "block" else 1)
                test = test if of_lines else f"line[{test}]"
                tests[block] = f"[not({test})]" if is_saturated else f"[{test}]"
        links = [""]
        for block, operator in enumerate(operators, 1):
            decides = reason == "operator" and block == len(operators) and not is_absence
            links.append(self.link(operator, block, "never" if decides else "often", is_saturated))
        key = self.pick(*[f"{self.variable('code', 0)}, "] * 4, "")
        ending = ""
        if form == "total":
            ending = f" GROUP{{{key}{self.window()}}} HAVING {self.having('often' if reason == 'block' else 'never')}"
        if reason == "quiet" or self.chance(15):
            ending += f" QUIET{{{key}{self.window()}}}"
        chain = ""
        for block, (link, test) in enumerate(zip(links, tests, strict=True)):
            bindings = "".join(f"[{field}->{field.lstrip('@')}{block}]" for field in sorted(self.fields[block]))
            chain += f"{link}S/{kinds[block]}{'/line' * of_lines}->r{block}{test}{bindings}"
        selects = form != "total" and (is_saturated or self.chance(50))
        return "SELECT <hit>{$code0}</hit> FROM " * selects + chain + ending + " PUBLISH hits" * self.chance(5)

    def variable(self, field: str, block: int) -> str:
        self.fields[block].add(field)
        return f"${field.lstrip('@')}{block}"

    def window(self) -> str:
        """A few documents long in a population that matches, and otherwise longer than any measurement."""
        least, most = (3, 12) if self.matching else (60, 2000)
        return f"{self.slot(lambda random: random.randint(least, most))} min"

    def link(self, operator: str, block: int, truth: Truth, is_saturated: bool) -> str:
        key = self.pick(*["{}"] * 6, "lower-case({})", "normalize-space({})")
        test = " = ".join(key.format(self.variable("code", side)) for side in (block - 1, block))
        if is_saturated:
            test += f" WHERE not({self.relation(block, 'never')})" * self.chance(60)
        else:
            if self.chance(10):
                test += f" AND $r{block - 1}/@status = $r{block}/@status"
            if truth == "never" or self.chance(50):
                test += f" WHERE {self.where(block, truth)}"
        window = self.window()
        if operator.endswith("FOLLOWED BY") and self.chance(40):
            most = 1800 if operator in ABSENCES and not self.matching else 60
            window = f"{self.pick('', '', '-')}{self.slot(lambda random: random.randint(1, most))} s TO {window}"
        elif operator in ("JOIN", "NEXT") and self.chance(10):
            window = "INF"
        is_keyless = operator in ABSENCES and self.chance(15)
        return f" {operator}{{{window if is_keyless else f'{test}, {window}'}}} "

    def where(self, block: int, truth: Truth) -> str:
        parts = [self.relation(block, truth)]
        if self.chance(30):
            parts = [f"({parts[0]} or {self.relation(block, truth)})"]
        if self.chance(35):
            parts.insert(self.pick(0, 1), self.relation(block, "often"))
        return " and ".join(parts)

    def relation(self, block: int, truth: Truth) -> str:
        """A condition between a term of a block and the same term of an earlier block."""
        self.dialect = "where"
        kind = self.pick("number", "number", "number", "date", "date", "dateTime", "duration", "string", "string")
        term, has_paths = self.term(kind, self.pick(0, 0, 1)), self.chance(25)

        def of(side: int, text: str) -> str:
            if not has_paths and not re.search(r"\||~tag", text):  # a variable stands for one node
                text = re.sub(r"~(@?\w+)", lambda found: self.variable(found[1], side), text)
            return text.replace("~", f"$r{side}/")

        left, right = of(self.random.randrange(block), term), of(block, term)
        if kind == "string":
            test = self.equality(term, truth) if self.chance(50) else self.text_test("contains", term, truth)
            return self.pick(f"({left} != {right} and {of(block, test)})", of(block, test))
        values = self.numbers(kind, term)
        spread = (max(values) - min(values)) / (1 if self.is_never(truth) else 2)
        gap_kind = "number" if kind == "number" else "duration"
        operator, draw = self.limits(gap_kind, [0, spread], truth)
        gap = self.slot(draw, truth)
        match self.pick("sum", "sum", "less", "difference", "distance", "factor", "plain"):
            case "less":
                return f"{left} - {gap} {operator} {right}"
            case "difference":
                return f"{right} - {left} {operator} {gap}"
            case "distance" if kind == "number":
                return f"abs({right} - {left}) {operator} {gap}"
            case "factor" if kind == "number" and min(values) > 0:
                factors = [0, max(values) / min(values)] if self.is_never(truth) else [0.5, 1, 1.5]
                operator, draw = self.limits(kind, factors, truth)
                return f"{right} {operator} {left} * {self.slot(draw, truth)}"
            case "plain" if truth == "often" and kind != "number":
                return f"{right} {operator} {left}"
        return f"{right} {operator} {left} + {gap}"

    def having(self, truth: Truth) -> str:
        test = self.window_total(truth)
        if self.chance(25):
            test = f"({test} OR {self.window_total(truth)})"
        return f"{self.window_total('often')} AND {test}" if self.chance(30) else test

    def window_total(self, truth: Truth) -> str:
        name = self.pick("count", "count", "distinct", "sum", "sum", "avg", "avg", "min", "max")
        most = 2000 if self.is_never(truth) else 3
        if name == "count" and self.chance(30):  # false until a whole window has passed
            return f"count() < {self.slot(lambda random: random.randint(1, most), truth)}"
        if name in ("count", "distinct"):
            operand = f"distinct {self.variable('cat', 0)}" if name == "distinct" else ""
            least = most if self.is_never(truth) else 1
            return f"count({operand}) >= {self.slot(lambda random: random.randint(least, least * 4), truth)}"
        values = [100, 200 * most] if name == "sum" else [100, 200]
        return self.threshold(f"{name}({self.variable('price', 0)})", values, truth)
