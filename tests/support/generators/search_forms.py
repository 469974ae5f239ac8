"""Search forms whose subscribers choose their own conditions, and dirty documents for them.

A form has a context path and a few optional fields, each with one spelling. The documents have missing, repeated, empty
and non-numeric fields, so that casts fail and negations matter.
"""

from collections.abc import Callable
from dataclasses import dataclass

from tests.support.generators.pick import Pick

CITIES = ("ulm", "bonn", "kiel", "gera", "")
KINDS = ("flat", "house", "Loft", "room")
WORDS = ("sun", "sunny", "quiet", "lift", "old", "")
NUMBERS = ("1", "2", "3", "4", "5", "2.5", "0", "-1", " 3 ", "4.0")
DIRTY_NUMBERS = ("", "ask", "NaN", "INF", "1e1", "+2")
DAYS = ("2026-05-01", "2026-05-02", "2026-05-03", "2026-05-04")
ORDERS = ("<", "<=", ">", ">=")
OPERATORS = (*ORDERS, "=", "!=")

# In a spelling, `~` stands for the way from the filter's context to the record, and a capital word for a constant.
SPELLINGS = (
    "~rent OP NUMBER",
    "NUMBER OP ~area",
    "~@rooms OP NUMBER",
    "not(~rent OP NUMBER)",
    "not(~@rooms OP NUMBER)",
    "(not(~area) or ~area OP NUMBER)",
    "(~rent < NUMBER or ~rent > NUMBER)",
    "(~rent >= NUMBER and ~rent <= NUMBER or ~area = NUMBER)",
    "~rent[. >= NUMBER and . <= NUMBER]",
    "~rent[not(. OP NUMBER)]",
    "not(~rent[. OP NUMBER])",
    "not(~rent[. > NUMBER and . < NUMBER])",
    "number(~area[1]) OP NUMBER",
    "count(~tag) OP NUMBER",
    "~rent[1] * NUMBER > NUMBER",
    "~rent OP ~area",
    "~kind = KIND",
    "~kind != KIND",
    "not(~kind != KIND)",
    "not(~kind = KIND)",
    "(~kind != KIND or ~kind != KIND)",
    "(not(~kind = KIND) or not(~tag = WORD))",
    "(OR:~kind = KIND)",
    "not(OR:~tag = WORD)",
    "(OR:~@rooms = NUMBER)",
    "(OR:~city = CITY)",
    "lower-case(~kind[1]) = KIND",
    "normalize-space(~kind) = KIND",
    "~lift",
    "not(~lift)",
    "~lift/text() = 'yes'",
    "contains(~text, WORD)",
    "not(contains(~text, WORD))",
    "(contains(~text, WORD) or contains(~kind, WORD))",
    "starts-with(~text, WORD)",
    "ends-with(~text, WORD)",
    "not(ends-with(~text, WORD))",
    "matches(~text, 'sun.*lift|old')",
    "matches(~text, WORD)",
    "~text[contains(., WORD)]",
    "sx:contains-words(~text, 'quiet')",
    "not(sx:contains-words(~text, WORD))",
    "sx:search(~text, 'sun OR (quiet -old)')",
    "~tag[2] = WORD",
    "~tag[last()][. = WORD]",
    "~.//value OP NUMBER",
    "~param[@name = WORD]/value OP NUMBER",
    "~param[@name = WORD and value OP NUMBER]",
    "~param[value OP NUMBER][value OP NUMBER][@name = WORD]",
    "~param[value OP NUMBER or @name = WORD]",
    "~param[@name != WORD and not(value = NUMBER)]",
    "not(~param[@name = WORD][value OP NUMBER])",
    "(~param[@name = WORD and value OP NUMBER] or ~lift)",
    "~param[value[. OP NUMBER]]/@name",
    "~../@source = CITY",
    "not(~../ad[1]/rent OP NUMBER)",
    "not(~../../../../@source = CITY)",
    "/ads/@source != CITY",
)
XPATH3_SPELLINGS = (
    "~kind = (LIST:KIND)",
    "not(~kind = (LIST:KIND))",
    "~kind != (LIST:KIND)",
    "~@rooms = (LIST:NUMBER)",
    "not(~rent = (LIST:NUMBER))",
    "~rent = (2 to 9)",
    "~kind eq KIND",
    "not(~kind eq KIND)",
    "~kind ne KIND",
    "xs:decimal(~rent) VALUE_OP NUMBER",
    "not(xs:decimal(~rent) VALUE_OP NUMBER)",
    "not(xs:integer(~@rooms) OP NUMBER)",
    "not(xs:float(~area) OP NUMBER)",
    "not(~rent VALUE_OP NUMBER)",
    "~day OP DAY",
    "not(~day VALUE_OP DAY)",
    "~day OP xs:date(DAY)",
    "not(~day OP xs:date(DAY))",
    "not(xs:date(~day) VALUE_OP xs:date(DAY))",
    "tokenize(~text, ' ') = WORD",
    "not(~tag ! upper-case(.) = upper-case(WORD))",
    "(some $v in ~param/value satisfies $v OP NUMBER)",
    "(every $v in ~rent satisfies $v OP NUMBER)",
    "(if (~lift) then ~rent OP NUMBER else ~kind = KIND)",
)
# `{}` stands for the conditions.
FRAMES = (
    ("/ads/ad[{}]", ""),
    ("//ad[{}]", ""),
    ("/ads[ad[{}]]", ""),
    ("/ads/ad[{}]/text", ""),
    ("/ads[@source != 'gera']/ad[{}]", ""),
    ("/ads[not(@source = 'ulm')]//ad[{}]", ""),
    ("/ads/*[1][{}]", ""),
    ("/ads/ad/city[{}]", "../"),
    ("/ads[{}]", "ad/"),
    ("{}", "/ads/ad/"),
)


def _filled(pick: Pick, spelling: str, prefix: str) -> str:
    """A spelling whose operators are chosen, with new constants."""
    for marker, separator, lengths in (("OR:", " or ", (1, 2, 3, 5)), ("LIST:", ", ", (1, 2, 3, 10))):
        if marker in spelling:
            before, rest = spelling.split(marker)
            member, after = rest.split(")", 1)
            spelling = f"{before}{separator.join([member] * pick.of(lengths))}){after}"
    constants: dict[str, Callable[[], str]] = {
        "NUMBER": lambda: pick.of(NUMBERS).strip(),
        "CITY": lambda: f"'{pick.of(CITIES)}'",
        "KIND": lambda: f"'{pick.of(KINDS)}'",
        "WORD": lambda: f"'{pick.of(WORDS)}'",
        "DAY": lambda: f"'{pick.of(DAYS)}'",
    }
    for name, draw in constants.items():
        while name in spelling:
            spelling = spelling.replace(name, draw(), 1)
    return spelling.replace("~", prefix)


def _with_operators(pick: Pick, spelling: str) -> str:
    while "VALUE_OP" in spelling:
        spelling = spelling.replace("VALUE_OP", pick.of(("lt", "le", "gt", "ge", "eq", "ne")), 1)
    while "OP" in spelling:
        spelling = spelling.replace("OP", pick.of(OPERATORS), 1)
    return spelling


@dataclass(frozen=True)
class Form:
    """The fields of a form, each with the percentage of subscribers who fill it in."""

    language: str
    frame: str
    prefix: str
    fields: tuple[tuple[str, int], ...]

    def query(self, pick: Pick) -> str:
        """The filter of one subscriber."""
        conditions = [_filled(pick, field, self.prefix) for field, percent in self.fields if pick.chance(percent)]
        if pick.chance(30):
            conditions.sort(key=lambda _: pick.below(100))
        separator = "][" if "[{}]" in self.frame and pick.chance(30) else " and "
        return self.frame.format(separator.join(conditions or ["true()"]))


def form(pick: Pick) -> Form:
    """A form with a city that most subscribers fill in, and fields that are common or rare."""
    language = pick.of(("xpath", "xpath3"))
    spellings = SPELLINGS + XPATH3_SPELLINGS * 2 if language == "xpath3" else SPELLINGS
    fields = [(pick.of(("~city = CITY", "(OR:~city = CITY)", "~city[. = CITY]")), pick.of((100, 80, 0)))]
    fields += [(_with_operators(pick, pick.of(spellings)), pick.of((50, 30, 30, 3))) for _ in range(3 + pick.below(6))]
    return Form(language, *pick.of(FRAMES), tuple(fields))


def _elements(pick: Pick, name: str, text: Callable[[], str]) -> str:
    return "".join(f"<{name}>{text()}</{name}>" for _ in range(pick.of((1, 1, 1, 1, 1, 1, 0, 2))))


def _record(pick: Pick) -> str:
    def number() -> str:
        return pick.of(DIRTY_NUMBERS if pick.chance(15) else NUMBERS)

    fields = [
        _elements(pick, "city", lambda: pick.of(CITIES)),
        _elements(pick, "rent", number),
        _elements(pick, "area", number),
        _elements(pick, "kind", lambda: pick.of((*KINDS, "barn", " flat"))),
        _elements(pick, "text", lambda: " ".join(pick.of(WORDS) for _ in range(3))),
        _elements(pick, "day", lambda: pick.of((*DAYS, "soon"))),
        pick.of(("", "<lift>yes</lift>", "<lift/>")),
        *(f"<tag>{pick.of(WORDS)}</tag>" for _ in range(pick.below(4))),
        *(f"<param name='{pick.of(WORDS)}'>{_elements(pick, 'value', number)}</param>" for _ in range(pick.below(3))),
    ]
    rooms = f" rooms='{number()}'" if pick.chance(85) else ""
    return f"<ad{rooms}>{''.join(fields)}</ad>"


def document(pick: Pick) -> str:
    """A list of records, usually short."""
    records = "".join(_record(pick) for _ in range(pick.of((1, 1, 1, 2, 3, 0, 8))))
    return f"<ads source='{pick.of(CITIES)}'>{records}</ads>"
