"""Populations of transformations that overlap: few names and constants, each constant in several spellings.

What two queries have in common a plan does once, so queries that nearly ask the same are those that may disturb each
other. Documents have texts that are no numbers, so that many queries fail on some of them.
"""

from tests.support.generators import xquery_modern
from tests.support.generators.pick import Pick

NAMES = ("p", "p", "q", "i")
NUMBERS = ("10", "10", "10.0", "1e1", "10.00", "2", "2.0", "0", "-0.0e0", "20")
STRINGS = ('"10"', "'10'", '"10"', '" 10 "', '"2"', '""', '"x"', '"1"')
TEXTS = ("10", "10", "10", "10.0", " 10 ", "1e1", "2", "2", "02", "0", "-0", "20")
ODD = ("x", "", "NaN", "INF", "1 0")
OPERATORS = ("=", "=", "=", "=", "!=", "<", ">=", ">")


def document(pick: Pick) -> bytes:
    """A document of items in each other; one in three has texts that are no numbers, some have many items."""
    odd = (0, 0, 4, 15)[pick.below(4)]

    def text() -> str:
        return pick.of(ODD if pick.chance(odd) else TEXTS)

    def item(depth: int) -> str:
        parts = [f' k="{text()}"'] if pick.chance(50) else []
        parts.append(">")
        for _ in range(pick.below(4)):
            nested = depth > 0 and pick.chance(35)
            parts.append(item(depth - 1) if nested else f"<{(name := pick.of(('p', 'q')))}>{text()}</{name}>")
        if pick.chance(8):
            parts.append(pick.of(("<!--10-->", "<?go 10?>", "10", "<p><q>1</q>0</p>")))
        return f"<i{''.join(parts)}</i>"

    count = pick.of((0, 1, 2, 3, 5, 70))
    return f"<r>{''.join(item(2 if count < 70 else 0) for _ in range(count))}</r>".encode()


def pool(pick: Pick) -> tuple[str, ...]:
    """Conditions that the queries of a population have in common, with {} for what they are about."""
    same = ("{}/p = 10", "{}/p = 10.0", "1e1 = {}/p", "{}/p = '10'", "{}/p = 2", "{}/q = 10")
    return same + tuple(Overlapping(pick).condition("{}", 0) for _ in range(4))


class Overlapping:
    """Draws queries; one generator per query, since it numbers the variables."""

    def __init__(self, pick: Pick, conditions: tuple[str, ...] = ()) -> None:
        """`pick` makes all choices; `conditions`: what every other condition is taken from."""
        self.pick = pick
        self.conditions = conditions
        self.scope: list[str] = []
        self.variables = 0
        self.declared = False

    def query(self) -> str:
        """A query, sometimes with a declared variable."""
        if not self.pick.chance(10):
            return self.body()
        value = self.pick.of((self.constant(), self.value("//i"), f"count({self.flwr(0)})"))
        self.declared = True
        return f"declare variable $d := {value}; {self.body()}"

    def body(self) -> str:
        """Mostly a FLWR in some tags."""
        pick = self.pick
        choice = pick.below(20)
        if choice < 5:
            return self.flwr(1)
        if choice < 12:
            return f"<w>{{{self.flwr(1)}}}</w>"
        if choice < 14:
            return f"<w n='{{{self.value('/r/i')}}}'>{{{self.flwr(1)}}}</w>"
        if choice < 15:
            name = pick.of(("w", "{'w' || count(//p)}", "{name(/r/i[1]/*[1])}", "{/r/i/@k}"))
            return f"element {name} {{{self.flwr(1)}}}"
        if choice < 16:
            return f"{self.flwr(0)}, {pick.of(('<t/>', self.flwr(0), self.value('//i'), '<t>{//q}</t>'))}"
        if choice < 17:
            return f"<w>{{({self.path('')})[{pick.of(('1', 'last()', '. = 10'))}]}}</w>"
        if choice < 18:
            left, operator, right = self.path(""), pick.of(("|", "intersect", "except")), self.path("")
            # An `except` whose right side can never be among its left side is refused.
            operand = f"({left} intersect {right})" if operator == "except" else right
            return f"<w>{{{left} {operator} {operand}}}</w>"
        if choice < 19:
            return f"<w>t{{{self.value('//i')}}}{{{self.path('')}}}</w>"
        return pick.of((self.path(""), f"<n>{{{self.value('//i')}}}</n>", f"<w><v/>{{{self.path('')}}}</w>"))

    def path(self, start: str, predicates: int = 20) -> str:
        """A path from a variable, the document or (".") the context item."""
        pick = self.pick
        text = start
        for _ in range(1 + pick.chance(35)):
            text += pick.of(("/", "/", "/", "//")) if text or start == "" else ""
            text += pick.of(("i", "*") if not start and text.count("/") < 2 else (*NAMES, "@k", "*", ".", "text()"))
            if pick.chance(predicates) and not text.endswith("."):
                text += f"[{self.condition('.', 0) if pick.chance(85) else pick.of(('1', 'last()'))}]"
            if "@k" in text.rpartition("/")[2] or text.endswith("text()"):
                break
        return text

    def constant(self) -> str:
        """One of few constants, in one of its spellings."""
        if self.declared and self.pick.chance(50):
            return "$d"
        return self.pick.of(NUMBERS if self.pick.chance(60) else STRINGS)

    def leaf(self, start: str) -> str:
        """A short path to values, the same ones again and again."""
        if self.pick.chance(50):
            return start + "/p"
        return start + self.pick.of(("/q", "/@k", "//p", "/i/p", "/./p", "/child::p", "/p/text()", "/p[1]", "/*", ""))

    def condition(self, start: str, depth: int) -> str:
        """A condition on a node."""
        pick = self.pick
        if self.conditions and pick.chance(65):
            return pick.of(self.conditions).replace("{}", start)
        if pick.chance(30):
            draw = {"L": lambda: self.leaf(start), "S": lambda: pick.of(STRINGS), "C": self.constant}
            return xquery_modern.filled(pick.of(xquery_modern.TESTS), draw)
        choice = pick.below(30 if depth > 0 else 21)
        if choice < 9:
            left, right = self.leaf(start), self.constant()
            left, right = (right, left) if pick.chance(20) else (left, right)
            return f"{left} {pick.of(OPERATORS)} {right}"
        if choice < 11:
            return pick.of(("exists({})", "{}", "empty({})", "not({})")).format(self.path(start, 10))
        if choice < 13:
            name = pick.of(("contains", "contains", "starts-with", "ends-with"))
            return f"{name}({self.leaf(start)}, {pick.of(STRINGS)})"
        if choice < 15:
            return f"count({self.leaf(start)}) {pick.of(OPERATORS)} {pick.of(('1', '2', '0', '1.0'))}"
        if choice < 17:
            other = pick.of(self.scope) if self.scope else start
            return f"{self.leaf(start)} {pick.of(OPERATORS)} {self.leaf(other)}"
        if choice < 19:
            name = self.new_variable()
            word = pick.of(("some", "every"))
            return f"({word} {name} in {self.leaf(start)} satisfies {name} {pick.of(OPERATORS)} {self.constant()})"
        if choice < 20:
            return f"sum({self.leaf(start)}) {pick.of(OPERATORS)} {pick.of(NUMBERS)}"
        if choice < 21:
            return f"(if ({self.leaf(start)} = {self.constant()}) then {self.leaf(start)} = {self.constant()} else 1)"
        first = self.condition(start, depth - 1)
        if choice < 24:
            return f"not({first})"
        return f"({first} {pick.of(('and', 'and', 'or'))} {self.condition(start, depth - 1)})"

    def value(self, start: str) -> str:
        """A computed value, which often fails."""
        pick = self.pick
        return pick.of(("count({})", "string({})", "sum({})", "{} + 1", "{}", "string({}[1])")).format(self.leaf(start))

    def new_variable(self) -> str:
        """A fresh name."""
        self.variables += 1
        return f"$v{self.variables}"

    def further_clause(self, last: str) -> str:
        """A clause behind that of the variable `last`, which others may follow."""
        pick = self.pick
        if pick.chance(50):
            return f"where {self.condition(last, 1)}"
        key = pick.of(("{}", "{}[1]", "string({}[1])", "xs:int({}[1])")).format(self.leaf(last))
        if pick.chance(30):
            return f"order by {key}"
        name = self.new_variable()
        having = pick.of(("", f" where {name} = {self.constant()}", f" where not({name})", f" where count({last}) > 1"))
        return f"group by {name} := {key}{having}"

    def flwr(self, depth: int) -> str:
        """A FLWR expression with up to three `for`, some `let` and conditions on all of its variables."""
        pick = self.pick
        outer = len(self.scope)
        clauses = []
        for _ in range(pick.of((1, 1, 1, 2, 2, 3))):
            name = self.new_variable()
            start = self.scope[-1] if self.scope and pick.chance(90) else ""
            if pick.chance(15):
                made = self.value(start) if start and pick.chance(40) else self.path(start)
                clauses.append(f"let {name} := {made}")
                if pick.chance(60):
                    continue
                start, name = name, self.new_variable()
            sequence = pick.of(("//i", "//i", "//i", "/r/i")) if not start else start + pick.of(("/i", "/p", "//i", ""))
            if pick.chance(25) and sequence != start:
                sequence += f"[{self.condition('.', 1)}]"
            if pick.chance(6):
                sequence += pick.of(("/p", "/i", "/.", "[1]"))
            clauses.append(f"for {name}{' at $at' if pick.chance(3) else ''} in {sequence}")
            self.scope.append(name)
            if pick.chance(25):
                clauses.append(self.further_clause(name))
        if pick.chance(80):
            starts = self.scope or ["//i"]
            conditions = [self.condition(pick.of(starts[-3:]), 1) for _ in range(pick.of((1, 1, 2, 3)))]
            clauses.append(f"where {' and '.join(conditions)}")
        if self.scope and pick.chance(8):
            clauses.append(f"order by {self.leaf(self.scope[-1])}[1]")
        last = self.scope[-1] if self.scope else "//i"
        result = pick.of(
            ("<hit/>", "<hit/>", last, f"<h>{{{self.leaf(last)}}}</h>", f"<h k='{{{self.value(last)}}}'/>")
        )
        if pick.chance(10):
            cases = f"case {self.constant()} return {result} case {self.constant()} return {last}[p = 10]"
            result = f"switch ({self.leaf(last)}) {cases} default return {pick.of(('()', '()', '<other/>'))}"
        elif pick.chance(5):
            result = f"element {{name({last})}} {{attribute {{'a' || {self.leaf(last)}}} {{1}}}}"
        elif depth > 0 and pick.chance(30):
            result = f"<in>{{{self.flwr(depth - 1)}}}</in>"
        del self.scope[outer:]
        return f"{' '.join(clauses)} return {result}"
