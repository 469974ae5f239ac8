"""What explanations suggest in place of comparisons with dates: it gives what comparing the dates gives."""

import operator
import re
from collections import Counter
from datetime import UTC, datetime

from sardonyx import Broker
from tests.property.profiles import PROFILE, SEED, few_or, shortened
from tests.support.generators.pick import RandomPick

COMPARED = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
SHAPES = (
    ("//e/@d {c}", "{s}"), ("//e {c}", "{s}"), ("//@d {c}", "{s}"), ("//e/@* {c}", "{s}"), ("//e/text() {c}", "{s}"),
    ("(//e | //f) {c}", "{s}"), ("/r[e/@d {c}]", "/r[{s}]"), ("/r[e {c}]", "/r[{s}]"), ("//e[@d {c}]", "//e[{s}]"),
    ("//e[. {c}]", "//e[{s}]"), ("//e[string(@d) {c}]", "//e[{s}]"), ("//e[../e/@d {c}]", "//e[{s}]"),
    ("//e[position() > 0]/@d {c}", "{s}"), ("//e/@d/.. {c}", "{s}"),
)  # fmt: skip
DAYS = ("2016-12-31", "2017-01-01", "2017-01-02", "2017-02-01", "2018-01-01")
TIMES = ("T00:00:00", "T10:00:00", "T23:59:59")
FORMS = (
    ("",),
    TIMES,
    tuple(f"{time}Z" for time in TIMES),
    ("T10:00:00.5Z", "T10:00:00Z"),
    ("T10:00:00+02:00", "T09:00:00+02:00"),
    ("T10:00:00+02:00", "T09:00:00Z"),
    ("", "T10:00:00"),
    (" 10:00:00",),
)


def moment(text: str) -> datetime:
    found = datetime.fromisoformat(text)
    return found if found.tzinfo else found.replace(tzinfo=UTC)


def holds(sign: str, value: str, constant: str) -> bool:
    """Whether the date of a value is in this order to a constant: a date, its first digits, or a date with a time."""
    if not re.match(r"\d{4}-\d\d-\d\d", value):
        return False
    digits = constant.replace("-", "")
    if len(digits) <= 8:
        return bool(COMPARED[sign](value[:10].replace("-", "")[: len(digits)], digits))
    return bool(COMPARED[sign](moment(value), moment(constant)))


@shortened(few_or(120, PROFILE.populations * 60))
def test_suggestions_compare_dates(count: int) -> None:
    counts: Counter[str] = Counter()
    pick = RandomPick(SEED + 95_000)
    for _ in range(count):
        form = pick.of(FORMS)
        values = [pick.of(DAYS) + pick.of(form) for _ in range(pick.of((1, 2, 3)))]
        if pick.chance(20):
            values.append(pick.of(("soon", "5", "-")))
        payload = "<r><e/>" + "".join(f"<e d='{value}'>{value}</e>" for value in values) + "</r>"
        constant = pick.of(DAYS)
        constant = pick.of((constant, constant, constant + pick.of(form), constant[:4], constant.replace("-", "")))
        sign = pick.of(tuple(COMPARED))
        query, place = pick.of(SHAPES)
        written = constant if constant.isdigit() else f"'{constant}'"
        broker = Broker()
        broker.register_many([("asked", query.format(c=f"{sign} {written}"))])
        suggested = set(re.findall(r"write `([^`]+)`", str(broker.explain("asked", payload))))
        counts["asked"] += 1
        if not suggested:
            continue
        [suggestion] = suggested
        broker.register("suggested", place.format(s=suggestion))
        expected = any(holds(sign, value, constant) for value in values)
        assert ("suggested" in broker.match(payload)) == expected, f"{query} {sign} {written}: {suggestion}; {payload}"
        counts["suggested"] += 1
        counts["holds"] += expected
    assert counts["suggested"] > 0.5 * counts["asked"]
    assert 0.2 < counts["holds"] / counts["suggested"] < 0.8
