"""Documents whose values have types, and the constants that queries compare them with.

An item `i` has texts `t` and `p:t`, codes `c` and `@k`, numbers `n` and `@n`, moments `d` and `@d`, days `y`,
times `h`, durations `u`, truth values `b`, and sometimes items of its own. Values come from small pools, and often tie.
"""

from datetime import UTC, datetime
from xml.sax.saxutils import escape, quoteattr

from tests.support.generators.pick import Pick

NAMESPACES = {"p": "urn:p"}
ARRIVAL = datetime(2026, 3, 2, 12, tzinfo=UTC)

WORDS = (
    "rust", "Rust", "RUST", "trust", "python", "Python", "go", "Go", "café", "CAFÉ", "cafe\u0301", "Straße", "STRASSE",
    "İz", "iz", "ΟΔΟΣ", "οδος", "\u212aelvin", "kelvin", "l'eau", "eau", "x-ray", "a.b", "42", "𝒳y",
)  # fmt: skip
SEPARATORS = (" ", " ", " ", ", ", "  ", "\n", "-", "")
CODES = ("a", "b", "c", "A", "ab", "a b", " a", "é", "1", "1.0", "")
NUMBERS = (
    "0", "1", "2", "3", "5", "10", "-1", "0.1", "0.2", "0.3", "1.5", "2.5", "5.0", "5.10", "5.1", "-0.5", "100",
    "0.30000000000000004", "0.29999999999999999", "5.1000000000000001", "9007199254740992", "9007199254740993",
)  # fmt: skip
NUMBER_SPELLINGS = (" 5 ", "+5", "05", "5.", ".5", "-0", "1e1", "1E-1", "INF", "-INF", "NaN")
MOMENTS = (
    "2026-03-02T12:00:00Z", "2026-03-02T13:00:00+01:00", "2026-03-02T11:00:00", "2026-03-01T12:00:00Z",
    "2026-03-01T12:00:00.0005Z", "2026-03-01T11:59:59.999Z", "2026-03-01T24:00:00Z", "2026-02-28T23:30:00-05:00",
    "2026-02-23T12:00:00Z", "2026-03-03T00:00:00+14:00", "2024-02-29T00:00:00Z", "1969-12-31T23:59:59.5Z",
)  # fmt: skip
DAYS = (
    "2026-03-02", "2026-03-02Z", "2026-03-01", "2026-03-02+02:00", "2026-03-01-05:00", "2026-02-23", "2026-01-31",
    "2026-03-03+14:00", "2024-02-29", "1969-12-31",
)  # fmt: skip
TIMES = ("12:00:00", "12:00:00Z", "13:00:00+01:00", "00:00:00", "24:00:00", "23:30:00-05:00", "08:15:30.25")
DURATIONS = ("P1D", "PT24H", "PT1H", "P7D", "PT0S", "-P1D", "PT36H", "PT90M", "PT0.0005S", "P2D")
MONTHS = ("P1M", "P1Y", "P12M", "-P1M", "P0M", "P1Y6M")
TRUTHS = ("true", "false", "1", "0", " true ")
FAULTY = ("", "n/a", "1,5", "2026-02-30", "TRUE", "P1M", "5", "2026-03-02")


def text(pick: Pick) -> str:
    """A few words."""
    return "".join(pick.of(WORDS) + pick.of(SEPARATORS) for _ in range(pick.below(4))) + pick.of(WORDS)


def _value(pick: Pick, name: str, untidiness: int) -> str:
    if pick.chance(untidiness // 2):
        return pick.of(FAULTY)
    if name in ("t", "p:t"):
        return text(pick)
    if name == "n":
        return pick.of(NUMBER_SPELLINGS if pick.chance(untidiness) else NUMBERS)
    return pick.of({"c": CODES, "k": CODES, "d": MOMENTS, "y": DAYS, "h": TIMES, "u": DURATIONS, "b": TRUTHS}[name])


def _item(pick: Pick, untidiness: int, may_nest: bool) -> str:
    present = [name for name in ("k", "n", "d") if not pick.chance(untidiness)]
    attributes = "".join(f" {name}={quoteattr(_value(pick, name, untidiness))}" for name in present)
    if pick.chance(20):
        attributes += f' xml:lang="{pick.of(("en", "en-GB", "de"))}"'
    if pick.chance(20):
        attributes += f' p:k="{pick.of(CODES)}"'
    children = []
    for name in ("t", "p:t", "c", "n", "d", "y", "h", "u", "b"):
        for _ in range(pick.of((0, 0, 2, 3)) if pick.chance(untidiness) else 1):
            value = escape(_value(pick, name, untidiness))
            if pick.chance(untidiness // 4):
                value = f"{value[:1]}{pick.of(('<!--5-->', '<e/>'))}{value[1:]}"
            children.append(f"<{name}>{value}</{name}>")
    if pick.chance(30):
        children.append(pick.of(("<!--a-->", "<!--5-->", "<?note a?>", "rust")))
    if may_nest and pick.chance(15):
        children.append(_item(pick, untidiness, may_nest=False))
    return f"<i{attributes}>{''.join(children)}</i>"


def generate(pick: Pick) -> str:
    """One item or several; in untidy documents children are missing or repeated, and values are not of their type."""
    untidiness, count = pick.of((0, 0, 10, 25, 50)), pick.of((1, 1, 1, 2, 3, 6))
    return f'<r xmlns:p="urn:p">{"".join(_item(pick, untidiness, count > 1) for _ in range(count))}</r>'
