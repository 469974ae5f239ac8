"""Look-alike characters in queries are named, however a query is registered, and never replaced."""

import unicodedata
from pathlib import Path

import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from sardonyx import Broker, Subscription
from sardonyx.errors import QuerySyntaxError
from sardonyx.store import Store
from sardonyx.subscriptions import typography


@pytest.mark.parametrize("language", ["xpath", "xquery"])
@pytest.mark.parametrize(
    ("query", "cause"),
    [
        ("//é[. = ‘x’]", "typographic quote (U+2018 LEFT SINGLE QUOTATION MARK): type ' instead"),
        ("//a[.\n= „x“]", 'type " instead'),
        ("//a[. = 'x’ or . = 'y']", "typographic quote (U+2019"),
        ("//a[.\u00a0= 1]", "NO-BREAK SPACE): type a plain space"),
        ("//a\u200b", "ZERO WIDTH SPACE): delete it"),
        ("//a[. > –1]", "type - instead"),
    ],
)
def test_a_refusal_names_the_character(query: str, cause: str, language: str) -> None:
    subscription = Subscription("s", query, language)
    with pytest.raises(QuerySyntaxError) as raised:
        Broker().register(subscription)
    assert cause in str(raised.value)
    report = Broker().register_many([subscription, ("good", "/a")])
    assert (report.refused[0].message, report.warnings) == (raised.value.message, ())


def test_another_mistake_is_not_blamed_on_them() -> None:
    assert "typographic" not in Broker().register_many([("s", "//a[. = 'l’eau' and]")]).refused[0].message


@pytest.mark.parametrize(
    ("odd", "plain", "cause"),
    [
        ("Zu\u0308rich", "Zürich", "unnormalised Unicode (U+0308 COMBINING DIAERESIS)"),
        ("5 \u2126", "5 \u03a9", "OHM SIGN"),
        ("New\u00a0York", "New York", "NO-BREAK SPACE"),
        ("O’Hare", "O'Hare", "typographic quote"),
    ],
)
def test_a_valid_query_registers_with_a_warning(odd: str, plain: str, cause: str, tmp_path: Path) -> None:
    query, broker = f'/to[. = "{odd}"]', Broker()
    with pytest.warns(UserWarning, match="may miss documents") as caught:
        broker.register("s", query)
    warning = str(caught[0].message)
    assert cause in warning
    assert broker.register_many(pa.table({"id": ["s"], "query": [query]})).warnings == (warning,)
    (path := tmp_path / "s.csv").write_text(f"id,query\nother,/a\ns,{query}\n", encoding="utf-8")
    with Store() as store:
        assert store.register_many(path).warnings == broker.register_many(path).warnings == (f"{path}:3: {warning}",)
    assert (broker.match(f"<to>{plain}</to>"), broker.match(f"<to>{odd}</to>")) == ([], ["s"])
    assert cause in str(broker.explain("s", f"<to>{plain}</to>"))
    assert broker.explain("s", f"<to>{odd}</to>").hints == ()
    broker.register("plain", f'/to[. = "{plain}"]')
    assert "the document has" in broker.explain("plain", f"<to>{odd}</to>".encode()).hints[0]
    assert broker.explain("plain", "<to>Genève</to>").hints == ()


def test_what_is_meant_gets_no_warning() -> None:
    rows = [
        ("1", "/a[. = 'Zürich – 東京 서울 हिन्दी']"),
        ("2", "/a[translate(., '\u00a0', ' ') = 'a b']"),
        ("3", "<p>“{/a}”</p>", "xquery"),
    ]
    report = Broker().register_many(rows)
    assert (report.registered, report.warnings) == (3, ())


@pytest.mark.parametrize(
    ("query", "language", "warns"),
    [
        ("/a (: it’s 'a’b' :)", "xpath3", False),
        ("/a[. = 'translate(’']", "xpath", True),
        ("/a[b = \uff02c\uff02]", "xpath", True),
        ("/a[b = \uff07c\uff07]", "xpath3", True),
        ("<p title='“a”'>it's “{/a}”, isn't it</p>", "xquery", False),
        ("<p>it's {/a[. = 'l’eau']}</p>", "xquery", True),
        ("/a[b->x'] FOLLOWED BY{x' = y’, 1 h} /c[d = 'e'][f->y’]", "xscl", False),
        ("/a[b->x] FOLLOWED BY{x = x', 1 h} /c[d->x'][e = 'l’eau']", "xscl", True),
        ("/a[b->x'][c = 'l’eau'] JOIN{x' = y, 1 h} /c[d->y]", "xscl", True),
    ],
)
def test_only_string_literals_and_names_count(query: str, language: str, warns: bool) -> None:
    report = Broker().register_many([("s", query, language)])
    assert (report.registered, any("typographic" in each for each in report.warnings)) == (1, warns)


def test_an_invisible_character_in_a_name_gets_a_warning() -> None:
    assert "U+FEFF" in "".join(Broker().register_many([("s", "/a/\ufeffb")]).warnings)


def test_many_warnings_are_counted() -> None:
    warnings = Broker().register_many((str(n), "/a[. = 'l’eau']") for n in range(500)).warnings
    assert len(warnings) == 21
    assert warnings[-1].startswith("480 more queries")


@given(st.text(st.characters(codec="utf-8") | st.sampled_from("aé\u0301\u0323\u1100\u1161\u0958\u0344")))
def test_the_prefilter_loses_nothing(query: str) -> None:
    warning = typography.warning(query)
    assert list(typography.suspects(pa.table({"query": [query]}))) == ([(0, warning)] if warning else [])
    assert ("NFC" in (warning or "")) != unicodedata.is_normalized("NFC", query)
