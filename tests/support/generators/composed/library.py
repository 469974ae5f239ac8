"""The productions of the typed grammar: everyday expressions, and calls of all other functions in the core's table.

In a production, `<type>` is an expression of that type, `#name` is a constant, and `~` starts a path at the record.
The core's table has no parameter types, so these are found by calling each function with operands of each type.
"""

import re
from collections.abc import Iterator
from functools import cache
from itertools import product
from pathlib import Path
from typing import NamedTuple

from sardonyx import _core, errors
from sardonyx.model import to_microseconds
from tests.support.generators.composed.documents import COUNTRIES, NOW, STATUSES, WORDS, document
from tests.support.generators.composed.slots import Draw

TABLE = Path(__file__).parents[4] / "rust/query/src/library/function.rs"
EXCLUDED = {"id": "it selects nothing unless a DTD declares identifiers"}
OPERAND = re.compile(r"<(\w+)>")
CONSTANT = re.compile(r"#([a-z]+)")

CONSTANTS: dict[str, tuple[str, Draw]] = {
    "small": ("2", lambda random: random.randint(1, 2)),
    "tag": ("'t1'", lambda random: f"'t{random.randrange(12)}'"),
    "zone": ("xs:dayTimeDuration('PT1H')", lambda random: f"xs:dayTimeDuration('PT{random.randrange(4)}H')"),
    "length": ("3", lambda random: random.randint(3, 9)),
    "rate": ("1.1", lambda random: f"{random.uniform(0.8, 1.25):.4f}"),
    "amount": ("150", lambda random: f"{random.uniform(100, 200):.2f}"),
    "word": ("'new'", lambda random: f"'{random.choice(WORDS)}'"),
    "category": ("'c1'", lambda random: f"'c{random.randrange(8)}'"),
    "status": ("'open'", lambda random: f"'{random.choice(STATUSES)}'"),
    "country": ("'DE'", lambda random: f"'{random.choice(COUNTRIES)}'"),
    "period": ("'P1D'", lambda random: f"'PT{random.randint(1, 400)}H'"),
    "picture": ("'0.0'", lambda random: random.choice(("'0.00'", "'0'", "'#,##0.0'"))),
}
"""An example of each kind of constant, and how subscribers choose it."""

FIELDS = {
    "numbers": ["(~price | ~list)"],
    "number": ["~price", "~price", "~qty", "~list"],
    "string": ["~title", "~title", "~code", "~cat", "~@status"],
    "strings": ["~tag"],
    "date": ["xs:date(~due)"],
    "dateTime": ["xs:dateTime(~sent)"],
    "time": ["xs:time(xs:dateTime(~sent))"],
    "duration": ["xs:dayTimeDuration(~lead)"],
    "boolean": ["(~@status = #status)"],
}
"""The simplest expressions of each type."""

_EVERYDAY = {
    "number": """
        (<number> * ~qty); (<number> * #rate); (<number> + #amount); (~list - ~price); (<number> div ~qty)
        (<number> * #rate + ~qty * #length); (~qty mod #length); (<number> idiv #length); (-<number>)
        abs(<number> - #amount); round(<number>); number(substring-after(~code, '-')); string-length(<string>)
        xs:decimal(~price); (xs:decimal(~price) * xs:integer(~qty)); (~qty cast as xs:integer); xs:double(<number>)
        count(<strings>); sum(<numbers>); avg(<numbers>); min(<numbers>); max(<numbers>); ~../limit
        (<number> div ~ancestor::*/limit); count(~preceding-sibling::line); (~price div sum(~../line/price))
        (if (<boolean>) then <number> * #rate else number(~list)); (if (~qty > 0) then ~price div ~qty else error())
        (let $net := <number> return $net + $net * #rate); (<duration> div xs:dayTimeDuration('PT1H'))
        count(index-of(<strings>, #tag)); (number(~price) treat as xs:double); root(~title)/*/limit""",
    "numbers": """
        ~../line[cat = #category]/price; (<number>, #amount); (for $step in 1 to #length return $step * ~qty)
        (<strings> ! string-length(.)); ~following-sibling::line[position() <= #length]/qty""",
    "string": """
        lower-case(<string>); upper-case(<string>); normalize-space(<string>); substring(<string>, 1, #length)
        substring-before(~code, '-'); substring-after(~title, ' '); concat(~cat, '/', <string>); ~../country
        translate(<string>, '- ', '__'); replace(<string>, '[^A-Za-z0-9]+', ''); replace(~title, #word, '')
        (~cat || ':' || <string>); (<string> => upper-case()); string-join(<strings>, ' '); ~tag[#small]; ~tag[last()]
        format-number(<number>, #picture); format-date(<date>, '[Y]-[M01]'); format-time(<time>, '[H01]:[m01]')
        format-dateTime(<dateTime>, '[FNn] [H01]'); name(~*[#length]); local-name(~*[last()]); ~title/text()
        codepoints-to-string(reverse(string-to-codepoints(~code)))""",
    "strings": """
        tokenize(<string>, '[ -]'); ~tag[. != #tag]; (~tag | ~cat); (~tag union ~code); (~tag except ~tag[1])
        (~* intersect ~tag); distinct-values(<strings>); ~tag[position() <= #small]; ~descendant::tag
        insert-before(<strings>, #small, ~cat)""",
    "date": "(<date> + xs:dayTimeDuration(#period)); (<date> + xs:yearMonthDuration('P1M')); xs:date(<dateTime>)",
    "dateTime": "(<dateTime> + <duration>); parse-ietf-date(~seen); sx:parse-dateTime(~seen)",
    "duration": """
        (<date> - current-date()); (current-dateTime() - <dateTime>); (current-time() - <time>)
        (<date> - xs:date(xs:dateTime(~sent))); (<duration> * #rate); (<duration> + implicit-timezone())""",
    "boolean": """
        (~../country = #country); (~price castable as xs:integer); (data(~qty) instance of xs:untypedAtomic)
        exists(~tag[. = #tag]); empty(~tag[. = #tag]); boolean(~title[lang('en')]); not(<boolean>)
        (<boolean> = true()); (<boolean> = false()); (~tag[2] is ~tag[last()]); (~tag[. = #tag] << ~tag[last()])
        (~tag[. = #tag] >> ~tag[1]); (~cat = ~following-sibling::line/cat); (~price < ~list * #rate)
        deep-equal(data(~tag), (#tag, #tag))""",
}
TEXT_TESTS = ("contains", "starts-with", "ends-with", "matches", "sx:search", "sx:contains-words", "contains-token")
"""Functions whose constants `Conditions` derives from the text that they test."""

_PROBES = {
    "<strings>": "~tag/string()",
    "<string>": "string(~title)",
    "<number>": "number(~price)",
    "<numbers>": "(number(~price), number(~list))",
    **{f"<{name}>": FIELDS[name][0] for name in ("date", "dateTime", "time", "duration")},
    "xs:date(<dateTime>)": "xs:date(xs:dateTime(~sent))",
    "~tag": "~tag",
    "~title": "~title",
    "~seen": "~seen",
}
_TYPES = {
    **dict.fromkeys(("xs:integer", "xs:decimal", "xs:double", "xs:float"), "number"),
    **{f"xs:{name}": name for name in ("boolean", "date", "dateTime", "time")},
    "xs:dayTimeDuration": "duration",
}


class Production(NamedTuple):
    type: str
    text: str
    is_everyday: bool = False

    def example(self) -> str:
        text = OPERAND.sub(lambda found: FIELDS[found[1]][0], self.text)
        return CONSTANT.sub(lambda found: CONSTANTS[found[1]][0], text)


@cache
def functions() -> dict[str, range]:
    """The public functions of the core that conditions may call, each with its numbers of arguments."""
    table = TABLE.read_text(encoding="utf-8").partition("\nfunctions! {\n")[2].partition("\n}")[0]
    rows = re.findall(r'= "(.+?)", (\d+)\.\.=(\w+)(.*);', table)
    assert len(rows) == table.count(' = "') > 0, f"the layout of {TABLE} has changed"
    return {
        name: range(int(least), 1 + int(most if most.isdigit() else least))
        for name, least, most, flags in rows
        if "INTERNAL" not in flags and "CONSTRUCTING" not in flags
    }


def called(text: str) -> set[str]:
    """The names that stand before an opening parenthesis."""
    return set(re.findall(r"([a-z][\w:-]*)\(", text))


def evaluate(expression: str, lines: int, number: int = 0) -> list[tuple[str, str]]:
    """The types and values of an expression for all lines of a document."""
    query = f"/order/line ! ({expression.replace('~', '')})"
    return _core.evaluate_xpath3(query, document(number, lines), arrival_us=to_microseconds(NOW))


def discover(name: str) -> Iterator[Production]:
    """For each number of arguments, the first call of a function that evaluates. Later arguments prefer constants."""
    operands = {f"#{kind}": CONSTANTS[kind][0] for kind in ("small", "tag", "zone")} | _PROBES
    for arity in [arity for arity in functions()[name] if arity] or [0]:
        for arguments in product(*(operands if place else _PROBES for place in range(arity))):
            try:
                items = evaluate(f"{name}({', '.join(operands[argument] for argument in arguments)})", lines=4)
            except errors.SardonyxError:
                continue
            if items:
                result = _TYPES.get(items[0][0], "string")
                is_sequence = result in ("number", "string") and (len(items) > 4 or "<strings>" in arguments)
                yield Production(result + "s" * is_sequence, f"{name}({', '.join(arguments)})")
                break


@cache
def _all_productions() -> list[Production]:
    everyday = [
        Production(result, text.strip(), is_everyday=True)
        for result, texts in _EVERYDAY.items()
        for text in re.split("[;\n]", texts.strip())
    ]
    known = {*called(" ".join(_EVERYDAY.values())), *TEXT_TESTS, *EXCLUDED}
    return everyday + [production for name in functions() if name not in known for production in discover(name)]


@cache
def accepts(dialect: str, expression: str) -> bool:
    """Whether an expression registers in a language, or with the dialect `where` in the `WHERE` of a join."""
    if dialect == "where":
        query = f"/a->x JOIN{{x = y WHERE boolean({expression.replace('~', '$x/')}), 1 s}} /b->y"
        # The record may be a root, which has no siblings and no parent element.
        stays_in_record = not re.search(r"\.\./|::|root", expression)
        return stays_in_record and _core.Index().register_one("probe", query, language="xscl") is None
    query = f"/order/line[boolean({expression.replace('~', '')})]"
    return _core.Index().register_one("probe", query, language=dialect) is None


@cache
def productions(dialect: str) -> list[Production]:
    return [production for production in _all_productions() if accepts(dialect, production.example())]


@cache
def text_tests(dialect: str) -> list[str]:
    return [name for name in TEXT_TESTS if accepts(dialect, f"{name}(~title, 'a')")]


@cache
def features(dialect: str) -> list[Production | str]:
    """What consecutive seeds use in turn: each production and each test of a text."""
    return [*productions(dialect), *text_tests(dialect)]
