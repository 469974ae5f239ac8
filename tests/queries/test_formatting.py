"""`format-number`, `format-date`, `format-time` and `format-dateTime`: against Saxon, and where Saxon deviates."""

import re

import pytest

from sardonyx import Broker, errors
from tests.property.profiles import SEED
from tests.support.drivers import engine
from tests.support.generators.pick import RandomPick
from tests.support.oracles import saxon

DOCUMENT = b"<r><p>1234.565</p><d>2026-03-04</d></r>"

NUMBERS = (
    "0", "-0.0e0", "1", "-7", "0.5", "1.5", "2.5", "0.005", "0.015", "0.0251", "-0.001", "9.995", "99.99", "999.9995",
    "1234567.891", "1200000.6e0", "2.675e0", "0.285e0", "1e23", "1.5e-7", "xs:float(1.5)", "1e0 div 0", "-1e0 div 0",
    "0e0 div 0", "()", "/r/p", "123456789012345678901234567890.125", "-100000000000000000000",
)  # fmt: skip
NUMBER_PICTURES = (
    "0", "#", "000", "0.00", "#.##", "#.00", ".#", "0.", "#,##0.00", ",##0", "####,##0", "#,##,##0", "0,000.000",
    "0%", "#.0‰", "$#,##0.00;($#,##0.00)", "0.0 EUR", "0;0-", "0.0e0", "00.000e00", "#e0", "#.#e9", ".0e0", "999.99",
    "", "x", "0;0;0", "0.0.0", "0#", "#.#0", "0,", "0,.0", "0.,0", "0,,0", "0%%", "0e0%", "0 0", "0e#", "0;",
    "#.##0,00",
)  # fmt: skip
# Saxon drops an `e` that begins a suffix, takes text behind a leading comma and % beside an exponent, and counts the
# commas of a fraction from its end.
SAXON_DEVIATES = re.compile(r"e(?!0)|^[%e-]*,[%e-]|%.*e|e.*%|\..*,")

MOMENTS = (
    "2026-03-04T15:06:07.1256+05:30", "0987-01-01T00:00:00Z", "2024-12-31T12:00:59.9996-05:00", "2021-01-03T09:00:00",
    "2020-02-22T23:59:00+12:00", "1999-09-11T00:30:00.05-00:30", "2026-10-13T11:11:11+14:00", "2000-06-30T01:02:03Z",
)  # fmt: skip
MARKERS = """
    Y Y01 Y,2 Y,2-2 Y,*-2 Y0001 Y#1 Y##01 Y9,999,* Y,6 YI Yi,2-2 Yw YWw Ywo Y1o Ya Y0-0 Y١ M M01 MN Mn MNn MNn,3-3
    MNn,*-4 MNn,12 MI,5 M,3 M01,1-1 M001,*-2 M#1,3 D D01 D1o Dwo DWwo DWo DA d d001 d1o F F1 F01 Fn FN FNn,*-3 FNn,2-2
    FNn,*-4 FNn,*-6 F,3-3 W W01 H H01 Hi Hw h h01 P PN Pn PNn PN,2-2 P,*-1 P,*-3 P1 m m1 m,3 s s1 f f1 f01 f001 f,3
    f,2-2 f,*-3 f1,2-5 f000001 f001,1-2 Z Z0 Z00 Z0:00 Z0000 Z000 Z00:00t Z0t ZZ Z00.00 z z0 z0000 C E EN
    M1# M,0 M,3-2 M, M1,a Q f#1 M0٠
""".split()  # noqa: SIM905


def _differences(queries: list[str]) -> list[tuple[str, str | None, str | None]]:
    """The queries for which the text or the code of the error is not Saxon's."""
    wrong = []
    for query in queries:
        ours, theirs = engine.evaluate(query, DOCUMENT), saxon.run(query, DOCUMENT)
        if (ours.text, ours.error) != (theirs.text, theirs.error):
            wrong.append((query, ours.error or ours.text, theirs.error or theirs.text))
    return wrong


@pytest.mark.parametrize("picture", NUMBER_PICTURES)
def test_numbers_as_in_saxon(picture: str) -> None:
    assert _differences([f"format-number({number}, string('{picture}'))" for number in NUMBERS]) == []


def test_random_number_pictures_as_in_saxon() -> None:
    pick = RandomPick(SEED)
    calls = []
    for _ in range(1500):
        picture = "".join(pick.of("000###,.%e-") for _ in range(1 + pick.below(7)))
        number = f"{pick.of(('', '-'))}{pick.below(10 ** pick.below(8))}.{pick.below(1000)}"
        if not SAXON_DEVIATES.search(picture):
            calls.append(f"format-number({number}, string('{picture}'))")
    assert len(calls) > 900
    assert _differences(calls) == []


@pytest.mark.parametrize("marker", MARKERS)
def test_components_as_in_saxon(marker: str) -> None:
    assert _differences([f"format-dateTime(xs:dateTime('{at}'), string('[{marker}]'))" for at in MOMENTS]) == []


def test_weeks_and_days_around_new_year_as_in_saxon() -> None:
    days = "(-5 to 5) ! (xs:date($year || '-01-01') + . * xs:dayTimeDuration('P1D'))"
    assert _differences([f"for $year in 2015 to 2029 return {days} ! format-date(., '[W] [d] [F1]')"]) == []


def test_arguments_as_in_saxon() -> None:
    calls = [
        "format-date(/r/d, '[[[D]]] of [ M Nn ]')",
        "format-date(/r/d, '[MNn]', 'en', (), ())",
        "count(format-date((), '[Y]'))",
        "format-date(/r/p, '[Y]')",
        "format-date(data(/r/d) ! string(), '[Y]')",
        "format-date(/r/d, string('[H]'))",
        "format-date(/r/d, string('[Y'))",
        "format-date(/r/d, string('Y]'))",
        "format-time(xs:time('13:04:05+01:00'), '[h]:[m] [PN,*-2] [z]')",
        "format-time(xs:time('13:04:05'), string('[Y]'))",
        "format-number(/r/p, '0.00', ())",
        "format-number(/r/d, '0')",
        "format-number((/r/p, /r/p), '0')",
        "format-number(string(/r/p), '0')",
    ]
    assert _differences(calls) == []


@pytest.mark.parametrize(
    ("picture", "expected"),
    [
        ("0e", "12e"),
        ("0,000.000,000", "0,012.500,000"),
        ("0.000,0##", "12.500,0"),
        (",-#", "FODF1310"),
        ("%0e0", "FODF1310"),
    ],
)
def test_numbers_as_in_the_recommendation(picture: str, expected: str) -> None:
    outcome = engine.evaluate(f"format-number(12.5, string('{picture}'))", DOCUMENT)
    assert (outcome.text or outcome.error) == expected


@pytest.mark.parametrize(
    ("moment", "marker", "expected"),
    [
        ("2026-03-04T15:06:07.1256", "f1##", "125"),
        ("2026-03-04T00:00:00", "MNn,*-2", "Ma"),
        ("2024-12-31T00:00:00", "w", "1"),
        ("2026-03-04T00:00:00", "YN", "2026"),
        ("-0044-03-15T00:00:00", "Y] [E", "44 BC"),
    ],
)
def test_components_as_in_the_recommendation(moment: str, marker: str, expected: str) -> None:
    assert engine.evaluate(f"format-dateTime(xs:dateTime('{moment}'), '[{marker}]')", DOCUMENT).text == expected


@pytest.mark.parametrize("language", ["xquery", "xpath3"])
@pytest.mark.parametrize(
    ("call", "code"),
    [
        ("format-number(p, '#.##0,00')", "FODF1310"),
        ("format-date(d, '[Do]')", "FOFD1340"),
        ("format-date(d, '[H01]')", "FOFD1350"),
    ],
)
def test_invalid_literal_pictures_are_refused(call: str, code: str, language: str) -> None:
    with pytest.raises(errors.SubscriptionError, match=code):
        Broker().register("s", f"/r[{call} = 'x']", language=language)


def test_padding_is_charged_before_it_is_made() -> None:
    with pytest.raises(errors.EvaluationError, match="cost_limit"):
        engine.evaluate("format-date(/r/d, '[Y,4000000000]')", DOCUMENT)
