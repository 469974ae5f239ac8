"""Declared decimal formats: against Saxon, and kept apart between subscriptions."""

from pathlib import Path

import pytest

from sardonyx import Broker, errors
from tests.support.drivers import engine
from tests.support.oracles import saxon

DOCUMENT = b"<r><p>1234.5</p><f> de </f></r>"
COMMA = "decimal-separator=',' grouping-separator='.'"
NUMBERS = "(0, -7, 0.015, 1234567.891, -1.5e-7, 1e0 div 0, -1e0 div 0, 0e0 div 0, /r/p)"
NAMED = f"""declare namespace n = 'urn:n'; declare default order empty least; declare decimal-format de {COMMA};
    declare default decimal-format minus-sign='~'; declare decimal-format n:de zero-digit='\u0660';
    declare decimal-format en;"""


def require_answer_of_saxon(query: str) -> None:
    ours, theirs = engine.evaluate(query, DOCUMENT), saxon.run(query, DOCUMENT)
    assert (ours.text, ours.error) == (theirs.text, theirs.error), query


@pytest.mark.parametrize(
    ("properties", "pictures"),
    [
        (COMMA, ["#.##0,00 €", "0,0;(0,0)", "0,0e0", "0,0%", "#,##0.00"]),
        ("decimal-separator=',' grouping-separator=' '", ["Fr.# ##0,00", "0.0"]),
        ('grouping-separator="\u2019" minus-sign="\u2212"', ["#\u2019##0.00,-"]),
        ("zero-digit='\u0660' digit='!'", ["#!,!!\u0660.\u0660\u06600", "\u0669.\u0669e\u0669", "0"]),
        (
            "zero-digit='\U0001d7ce' exponent-separator='\xd7'",
            ["\U0001d7ce.\U0001d7ce\xd7\U0001d7ce", "\U0001d7cee\U0001d7ce"],
        ),
        ("percent='c' per-mille='m' pattern-separator='|'", ["0c%", "0m|0;", "0cm", "0|0|0"]),
        ("infinity='_a=b;} &amp;' NaN=''", ["[0]"]),
    ],
)
def test_properties_agree_with_saxon(properties: str, pictures: list[str]) -> None:
    for picture in pictures:
        call = f"format-number(., string('{picture}'))"
        require_answer_of_saxon(f"declare default decimal-format {properties}; {NUMBERS} ! {call}")


def test_an_exponent_has_the_declared_minus_sign() -> None:
    """Functions and Operators 3.1, section 4.7.5, asks for it. Saxon writes a hyphen there."""
    query = "declare default decimal-format minus-sign='~'; format-number(-0.015, '0.0e0')"
    assert engine.evaluate(query, DOCUMENT).text == "~1.5e~2"


@pytest.mark.parametrize("name", ["'de'", "' en '", "'n:de'", "'Q{urn:n}de'", "'Q{}de'", "()", "/r/f", "/r/p"])
def test_names_agree_with_saxon(name: str) -> None:
    for argument in (name, f"({name})[$doc/r]"):
        require_answer_of_saxon(f"{NAMED} format-number(-1234.5, '#,###', {argument})")


@pytest.mark.parametrize(
    ("declaration", "code"),
    [
        ("default decimal-format decimal-separator=','", "XQST0098"),
        ("decimal-format d digit='7'", "XQST0098"),
        ("decimal-format d percent='pc'", "XQST0097"),
        ("decimal-format d zero-digit='1'", "XQST0097"),
        ("decimal-format d NaN='a' NaN='a'", "XQST0114"),
        ("decimal-format d; declare decimal-format d", "XQST0111"),
        ("default decimal-format; declare default decimal-format", "XQST0111"),
        (f"default decimal-format {COMMA}", "FODF1310"),
    ],
)
def test_faults_are_refused_with_the_code_of_saxon(declaration: str, code: str) -> None:
    query = f"declare {declaration}; format-number(1, '#,##0.00')"
    assert saxon.run(query, DOCUMENT).error == code
    with pytest.raises(errors.SubscriptionError, match=code):
        Broker().register("s", query, language="xquery")


@pytest.mark.parametrize("name", ["fr", "n:fr", "unbound:de"])
def test_an_undeclared_name_is_refused_with_its_code(name: str) -> None:
    with pytest.raises(errors.UnsupportedError, match="FODF1280"):
        Broker().register("s", f"{NAMED} format-number(1, '0', '{name}')", language="xquery")


@pytest.mark.parametrize("argument", ["", ", normalize-space($r/f)"])
def test_subscriptions_of_one_form_keep_their_formats(argument: str, tmp_path: Path) -> None:
    call, declared = (
        f"format-number($r/p, '0.000'{argument})",
        "decimal-format de" if argument else "default decimal-format",
    )
    formats = {"1234.500": "", "1.234": COMMA}
    rows = [
        {
            "subscription_id": f"{text} {wanted}",
            "query": f"declare {declared} {properties}; for $r in /r where {call} = '{wanted}' return {call}",
        }
        for text, properties in formats.items()
        for wanted in (*formats, *range(20))
    ]
    expected = {f"{text} {text}": text for text in formats}
    broker = Broker()
    assert not broker.register_many([(*row.values(), "xquery") for row in rows]).refused
    broker.save(tmp_path / "index")
    assert broker.transform(DOCUMENT) == Broker.load(tmp_path / "index").transform(DOCUMENT) == expected
