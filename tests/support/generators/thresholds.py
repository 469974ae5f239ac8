"""Joins and transformations that differ in their thresholds, and documents with numbers at and around those."""

from datetime import UTC, datetime, timedelta
from random import Random

START = datetime(2026, 5, 1, tzinfo=UTC)

NUMBERS = ["0", "1", "2", "3", "5", "8", "0.1", "0.3", "2.5", "-1", "-2.5", "-0", "0.30000000000000004"]
ODD_NUMBERS = ["NaN", "INF", "-INF", "1e1", "+2", "", "x", " 3 ", "9" * 400]
ORDERS = ["<", "<=", ">", ">="]


def _number(random: Random, oddness: float) -> str:
    return random.choice(ODD_NUMBERS if random.random() < oddness else NUMBERS)


def _some(random: Random, name: str, oddness: float) -> str:
    """Mostly one element with a number, sometimes none, and in odd documents two."""
    count = 0 if random.random() < 0.1 else 1 + (random.random() < oddness)
    return "".join(f"<{name}>{_number(random, oddness)}</{name}>" for _ in range(count))


def order(random: Random, oddness: float = 0.1) -> str:
    """An order with up to four lines; `oddness` is the share of numbers that are repeated or unusual."""
    lines = "".join(
        f'<line cat="c{random.randrange(3)}"><sku>{random.choice("ABC")}</sku>{_some(random, "p", oddness)}'
        f"{_some(random, 'q', oddness)}<due>2026-05-0{random.randint(1, 5)}</due></line>"
        for _ in range(random.randint(0, 4))
    )
    return f"<order><k>{random.randrange(3)}</k>{_some(random, 't', oddness)}{lines}</order>"


def orders(random: Random, count: int) -> list[tuple[str, str, datetime]]:
    """Id, text and timestamp of documents that come about a second apart, and not quite in order."""
    return [(f"d{n}", order(random), START + timedelta(seconds=n + random.randint(0, 2))) for n in range(count)]


_OF_ORDER = [
    "t {c}", "{r} t", "t * -2 {c}", "line/p {c}", "sum(line/p) {c}", "count(line) {c}", "string(t) {c}", "not(t {c})",
    "t {c} and t {c}", "not(t {c} or line/q {c})", "line[p {c}]", "line[not(p {c})]/sku", "line[p {c} and q {c}]",
    "not(line[p {c}])", "t {c} or t {c}", "line[p {c}][2]", "line[@cat = 'c1']/q {c}", "k != 1 and t {c}",
]  # fmt: skip
_OF_LINE = ["p {c}", "p * q {c}", "p {c} and q {c}", "not(q {c})", "../t {c}", "p[. {c}]", "@cat = 'c0' and p {c}"]
_TYPED_OF_ORDER = [
    "xs:decimal(t) {c}", "{r} xs:decimal(t)", "data(t) {c}", "xs:double(t) {v}", "abs(t) {c}", "xs:integer(t) {v}",
    "not(xs:decimal(t) {c})", "not(xs:double(t) {v})", "not(data(line/p) {c})", "line/xs:decimal(p) {c}",
    "sum(line/xs:decimal(p)) {c}", "max(line/p) {c}", "xs:decimal(t) {c} and xs:decimal(t) {c}", "xs:float(t) {c}",
    "line[xs:decimal(p) {c}]", "line[not(xs:decimal(p) {v})]/sku", "not(xs:decimal(t) {c} or data(line/q) {c})",
    "xs:string(t) {c}", "t {v}", "(t, xs:decimal(k)) {c}", "line[xs:decimal(p) {c} and xs:decimal(q) {c}]",
]  # fmt: skip
_TYPED_OF_LINE = [
    "xs:decimal(p) {c}", "xs:decimal(p) * xs:decimal(q) {v}", "not(xs:decimal(q) {c})", "data(../t) {c}",
    "p[xs:decimal(.) {c}]", "xs:decimal(p) {c} and data(q) {c}",
]  # fmt: skip
CLOSE_NUMBERS = ["0." + "0" * 400 + "1", "-0." + "0" * 400 + "1", "2.5" + "0" * 20 + "1", "0.0" + "9" * 24, "-0.0"]
"""Decimals that a double does not tell from one of `NUMBERS`."""
_BLOCKS = [
    "/order->{v}0[{order}][k->{v}]",
    "/order->{v}0[line[{line}]/sku->{v}]",
    "/order->{v}0[{order}][line[{line}][sku->{v}]]",
    "/order->{v}0[line[{line}]/sku->{v}][line[{line}]/sku->{v}1]",
    "/order[{order}]/line->{v}0[{line}][sku->{v}]",
    "/order/line[{line}][1]->{v}0[sku->{v}]",
    "/order/line[2][{line}]->{v}0[sku->{v}]",
    "/order[{order}]//sku->{v}0[text()->{v}]",
    "//line[{line}]/@cat->{v}0[self::node()->{v}]",
    "/order->{v}0[k->{v}]",
]


def _filled(random: Random, text: str, **makers: object) -> str:
    """A text with a new choice for each occurrence of a field."""
    for name, maker in makers.items():
        while f"{{{name}}}" in text:
            text = text.replace(f"{{{name}}}", maker() if callable(maker) else str(maker), 1)
    return text


def joins(random: Random, count: int, *, is_typed: bool = False) -> list[tuple[str, str]]:
    """Joins of a few forms. Each comes twice: as people write it, and with its thresholds hidden in `boolean()`."""
    of_order, of_line = (_TYPED_OF_ORDER, _TYPED_OF_LINE) if is_typed else (_OF_ORDER, _OF_LINE)

    def condition(choices: list[str]) -> str:
        compared = _filled(random, random.choice(choices), c=lambda: f"{random.choice(ORDERS)} {{n}}")
        compared = _filled(random, compared, v=lambda: f"{random.choice(['lt', 'le', 'gt', 'ge'])} {{n}}")
        return "«" + _filled(random, compared, r=lambda: f"{{n}} {random.choice(ORDERS)}") + "»"

    def block(variable: str) -> str:
        text = random.choice(_BLOCKS)
        return _filled(random, text, v=variable, order=lambda: condition(of_order), line=lambda: condition(of_line))

    def form() -> str:
        blocks, text = random.choice([1, 2, 2, 2, 2, 3]), block("a")
        for before, variable in ["ab", "bc"][: blocks - 1]:
            twice = f" AND {before}1 = {variable}" if f"->{before}1" in text and random.random() < 0.5 else ""
            operator = random.choice(["JOIN", "FOLLOWED BY"])
            text += f" {operator}{{{before} = {variable}{twice}, {{w}}}} {block(variable)}"
        return random.choice(["", "", "SELECT <r>{string($a)}</r> FROM "]) + text

    forms = [form() for _ in range(1 + count // 40)]
    limits = [*NUMBERS, *NUMBERS, "9" * 400, "-" + "9" * 400, *(CLOSE_NUMBERS if is_typed else [])]
    queries = [
        _filled(random, random.choice(forms), n=lambda: random.choice(limits), w=lambda: f"{random.randint(1, 6)} s")
        for _ in range(count)
    ]
    return [(one.replace("«", "").replace("»", ""), one.replace("«", "boolean(").replace("»", ")")) for one in queries]


_VALUES = [
    "$l/p", "$l/p * $l/q", "$l/p * {n}", "{n} - $l/p div $l/q", "-$l/p", "($l/p + {n}) mod 2", "$l/p idiv 2",
    "abs($l/p - {n})", "round($l/p * {n})", "floor($l/p)", "number($l/p)", "number($l/p) * {n}", "xs:double($l/p)",
    "xs:decimal($l/p) * {n}", "sum($l/p)", "sum($l/p) * {n}", "(sum($l/p) + 0.1) * 3", "sum($l/p) div count($l/q)",
    "$l/q div (sum($l/p) * -1)", "count($l/p) + {n}", "count($l/*) * 0.1", "avg($l/p)", "max($l/(p | q))", "min($l/q)",
    "$l/p[1]", "$l/p[last()] * 2", "$l/p * /order/t", "$l/../t + $l/q", "sum(//line[@cat = $l/@cat]/p)",
    "sum(for $x in $l/p return $x * 2)", "count(distinct-values($l/*))", "string-length($l/p)", "{n} * 0.1",
]  # fmt: skip
_CONDITIONS = [
    *["{value} {op} {n}"] * 8, "{value} {op} {value}", "{n} {op} {value}", "{value} {eq} {n}", "not({condition})",
    "{condition} and {condition}", "({condition} or {condition})", "$l/sku {op} 'B'", "$l/@cat = 'c1'",
    "$l/p[. {op} {n}]",
    "(every $x in $l/p satisfies $x {op} {n})", "(some $x in data($l/q) satisfies $x * 2 {op} {n})", "data($l/p)",
    "(if ({condition}) then {condition} else {condition})", "contains(' A C ', concat(' ', $l/sku, ' '))",
    "xs:date($l/due) {op} xs:date('2026-05-03')", "not(contains($l/p, '3'))", "empty($l/q[. {op} {n}])",
]  # fmt: skip
_KEYS = ["$l/p", "number($l/p)", "$l/p * $l/q descending", "xs:decimal($l/q)", "lower-case($l/p)", "$l/p + $l/due"]
_LINES = "for $l in /order/line where {condition}"
_TRANSFORMATIONS = [
    _LINES + " return $l/sku",
    _LINES + " order by {key} return <r>{$l/p * 2}</r>",
    "for $l at $n in //line let $v := {value} where $v {op} {n} order by $v return <r n='{$n}'>{$v}</r>",
    "let $m := {n} for $l in //line let $v := {value} where $l/q {op} $m return $l",
    "let $t := order/t for $l in //line[$t {op} {n}] where {condition} return $l",
    "for $l in //line order by {key} return if ({condition}) then $l/sku else ()",
    "for $l in //line where {condition} return if ({condition}) then () else <r/>",
    "for $o in /order where $o/t {op} {n} return for $l in $o/line where {condition} return $l/sku",
    "for $o in /order where $o/t * 2 {op} {n} return $o/line[p {op} {n}]/sku",
    "for $o in /order, $l in $o/line[q {op} {n}] where $l/p - $o/t {op} {n} return $l",
    "subsequence(" + _LINES + " order by {key} return <r/>, 1, 2)",
    "<r>{(" + _LINES + " return $l)[2]}</r>",
    "for $l in subsequence(for $l in //line order by {key} return $l, 1, 2) where {condition} return $l/sku",
    "for $x in head(" + _LINES + " return <r>{$l/p + 1}</r>) return $x",
    "let $all := " + _LINES + " return $l where count($all) {op} {n} return <r>{$all}</r>",
    "let $all := " + _LINES + " return $l/p return if (sum($all) {op} {n}) then <r/> else ()",
    "let $all := " + _LINES + " order by {key} return <r>{$l/p + 1}</r> return if (exists($all)) then $all else ()",
    "let $all := //line[p {op} {n}] return if (empty($all)) then () else <r>{$all/sku}</r>",
    "for $c in distinct-values(//@cat) let $s := sum(//line[@cat = $c]/p) where $s {op} {n} return <r>{$c, $s}</r>",
    "for $c in distinct-values(//@cat) let $g := //line[@cat = $c][p > 0] where count($g) {op} {n} return $c",
    "for $c in distinct-values(//p) where $c {op} {n} return $c",
    "for $c in data(//sku) where $c/p {op} {n} return $c",
    "for $w in tokenize(//t, '\\.') where $w = '3' return $w",
    "for $v in //line/(p * q) where $v {op} {n} return $v",
    "if (sum(//line/p) {op} {n}) then <r/> else ()",
    "(//line)[p * q {op} {n}][1]",
    "max(//line[p {op} {n}]/q)",
]


def transformation(random: Random) -> str:
    """A query whose conditions lie behind `let`, `order by`, grouping, `subsequence` or `if`."""
    text = _filled(random, random.choice(_TRANSFORMATIONS), condition=lambda: random.choice(_CONDITIONS))
    return _filled(
        random,
        text,
        value=lambda: random.choice(_VALUES),
        key=lambda: random.choice(_KEYS),
        op=lambda: random.choice([*ORDERS, *ORDERS, "=", "!="]),
        eq=lambda: random.choice(["lt", "ge", "eq", "ne"]),
        n=lambda: random.choice([*NUMBERS, "1e308", "3e0"]),
    )
