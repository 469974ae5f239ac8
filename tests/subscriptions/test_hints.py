"""What `explain` says of documents that nearly match."""

import re

import pytest

from sardonyx import Broker, BrokerSettings
from sardonyx.errors import CostLimitError
from tests.support.shared_data import DATA

CAP = {"cap": "urn:oasis:names:tc:emergency:cap:1.2"}
OLD = "urn:oasis:names:tc:emergency:cap:1.1"


def explained(query: str, payload: str | bytes, **options: object) -> str:
    broker = Broker()
    broker.register("q", query, **options)  # type: ignore[arg-type]
    explanation = broker.explain("q", payload)
    assert not explanation.matched
    return str(explanation)


@pytest.mark.parametrize(
    ("query", "payload", "hint"),
    [
        (
            "/cap:alert/cap:info",
            f"<alert xmlns='{OLD}'/>",
            f"uses the namespace {OLD}, the query asks for {CAP['cap']}",
        ),
        ("/cap:alert", "<alert/>", f"`alert` is in no namespace, the query asks for {CAP['cap']}"),
        ("//cap:*", f"<alert xmlns='{OLD}'/>", f"uses the namespace {OLD}"),
        ("/alert", f"<alert xmlns='{CAP['cap']}'/>", "in the query in none: write `cap:alert`"),
        ("/alert", f"<alert xmlns='{OLD}'/>", 'bind a prefix to it, or the prefix "" for all elements'),
        ("/alert/info", "<Alert/>", "the document has `Alert`, the query asks for `alert`"),
        (
            "/cap:alert",
            f"<Alert xmlns='{OLD}'/>",
            f"asks for `alert`: matching is case-sensitive; the document uses the namespace {OLD}",
        ),
        ("/alert[@id]", "<alert><id/></alert>", "`id` is an element here, not an attribute: leave out `@`"),
        ("/alert/id", "<alert id='1'/>", "`id` is an attribute here, not an element: write `@` before it"),
        ("/alert[Severity = 'x']", "<alert><severity/></alert>", "the document has `severity`"),
        (
            "/alert[severity = 'Severe']",
            "<alert><severity> Severe\n</severity></alert>",
            'write `severity[normalize-space(.) = "Severe"]`',
        ),
        ("//t = 'pen a'", "<r><t>x</t><t>pen  a</t></r>", 'write `//t[normalize-space(.) = "pen a"]`'),
        ("//t/@k = 'a'", "<r><t k=' a'/></r>", 'write `//t[normalize-space(@k) = "a"]`'),
        ("/a[@k = '']", "<a k=' '/>", "white space differs"),
        (
            "/alert[severity = 'Severe']",
            "<alert><severity>severe</severity></alert>",
            '"severe", the query asks for "Sev',
        ),
        ("//a[@date > '2017-01-01']", "<a date='2018-01-01'/>", "`translate(@date, '-', '') > 20170101`"),
        ("//a[@date > 20170101]", "<a date='2018-01-01'/>", "`translate(@date, '-', '') > 20170101`"),
        (
            "//a/date >= '2017-01-01T10:00:00Z'",
            "<a><date>2018-01-01T00:00:00Z</date></a>",
            "write `//a/date[translate(substring(., 1, 19), '-T:', '') >= 20170101100000]`",
        ),
        ("/a[@d < 2017]", "<a d='2016-01-01'/>", "write `substring(@d, 1, 4) < 2017`"),
        (
            "/a[@d > '2018-06-01']",
            "<a d='2018-06-01T12:00:00'/>",
            "write `translate(substring(@d, 1, 10), '-', '') > 20180601`",
        ),
        ("/a/b[@x='1']/@k > 2", "<a><b x='0' k='3'/></a>", '; predicate [@x = "1"] is not true for the node'),
        ("(//b)[2]/@k", "<a><b k='3'/></a>", "no node at (//b)[2]"),
        ("//a[@n > 5]", "<a n='5 EUR'/>", "`>` compares numbers, and '5 EUR' is not one"),
        ("//a/@k/text()", "<a k='1'/>", "an attribute has no `text()`"),
    ],
)
@pytest.mark.allows_misleading
def test_hints(query: str, payload: str, hint: str) -> None:
    said = explained(query, payload, namespaces=CAP)
    assert hint in said, said


INVOICE = "<invoice currency='EUR'><total>5</total><dueDate/><line1><qty>1</qty><description/></line1></invoice>"


@pytest.mark.parametrize("language", ["xpath", "xpath3"])
@pytest.mark.parametrize(
    ("query", "written", "meant"),
    [
        ("/invoice/totl", "totl", "total"),
        ("/invioce/total", "invioce", "invoice"),
        ("//totals", "totals", "total"),
        ("/invoice[Totl > 1]", "Totl", "total"),
        ("/invoice[number(totl) * 2 > 1]", "totl", "total"),
        ("/invoice[sum(line1/qyt) > 0]", "qyt", "qty"),
        ("/invoice[contains(lower-case(line1/discripton), 'x')]", "discripton", "description"),
        ("/invoice/due_date", "due_date", "dueDate"),
        ("/invoice[@curency = 'EUR']", "@curency", "@currency"),
        ("/invoice[Currency = 'EUR']", "Currency", "@currency"),
        ("/invoice/@totl", "@totl", "total"),
    ],
)
def test_a_misspelt_name_gets_the_similar_one(query: str, written: str, meant: str, language: str) -> None:
    assert f"no `{written}` here, but a similar name: `{meant}`" in explained(query, INVOICE, language=language)


def test_a_misspelt_name_under_a_cast_or_in_another_namespace() -> None:
    assert "similar name: `total`" in explained("/invoice[xs:decimal(totl) > 1]", INVOICE, language="xpath3")
    said = explained("/alrt", f"<alert xmlns='{CAP['cap']}'/>", namespaces=CAP)
    assert "similar name: `alert`" in said
    assert "write `cap:alert`" in said


@pytest.mark.parametrize("name", ["line2", "line", "tax", "subtotal", "line1/qtr", "@id", "_"])
def test_another_name_is_not_taken_for_a_misspelt_one(name: str) -> None:
    assert "similar" not in explained(f"/invoice/{name}", INVOICE)


def test_nothing_is_said_of_steps_that_were_not_reached() -> None:
    for query in ("/a/b[@x='1']/@k > 2", "//b[@x='1']/c/@k", "/a[b[@x='1']/@k]", "(//c)[1]/@k", "id('c')/@k = 1"):
        assert "never leads" not in explained(query, "<a><b x='0' k='3'/></a>")


def test_an_explanation_costs_no_more_than_a_document() -> None:
    """What is left when the budget is spent says so, and the verdict is right all the same."""
    payload = "<r>" + "<a k='y'/>" * 300 + "</r>"
    query = "//a[following-sibling::a[last() - position() = 0]/@k = 'x'] or //a[@k = 'z']"
    said = []
    for cost_limit in (10**exponent for exponent in range(3, 9)):
        for limit in (cost_limit, 2 * cost_limit, 5 * cost_limit):
            broker = Broker(BrokerSettings(limits={"cost_limit": limit}))
            broker.register("q", query)
            try:
                explanation = broker.explain("q", payload)
            except CostLimitError:
                assert not said
                continue
            assert not explanation.matched
            left = [part for part in explanation.parts if part.held is None]
            missing = "not evaluated: the explanation would cost more than `limits.cost_limit`"
            assert all(part.reason == missing for part in left)
            said.append(missing in str(explanation))
    assert said[0]
    assert not said[-1]


def test_there_are_no_idle_hints() -> None:
    """A value that is simply another one needs no more words."""
    assert "; " not in explained("/a[@n > 5]", "<a n='4'/>").replace("; values seen", "")
    assert "the query" not in explained("/a/b", "<a><c/></a>")


@pytest.mark.parametrize(("date", "matches"), [("2017-01-01", False), ("2017-01-02", True), ("2016-12-31", False)])
@pytest.mark.allows_misleading
def test_what_is_suggested_works(date: str, matches: bool) -> None:
    """The expressions in hints can be used as they are."""
    for query, written in (
        ("//a[@date > '2017-01-01']", date),
        ("//a[@date > '2017-01-01T00:00:00']", f"{date}T00:00:00Z"),
    ):
        payload = f"<a date='{written}'/>"
        with pytest.warns(UserWarning, match="can never match"):
            said = explained(query, payload)
        suggested = re.findall(r"write `([^`]+)`", said)[0]
        broker = Broker()
        broker.register("q", f"//a[{suggested}]")
        assert bool(broker.match(payload)) == matches, suggested


def test_names_have_the_prefixes_of_the_subscription() -> None:
    broker = Broker()
    broker.register_many(
        [("mine", "//c:a[c:b = 'x']", "xpath", {"c": "urn:a"}), ("other", "//d:a[d:b = 'x']", "xpath", {"d": "urn:a"})]
    )
    broker.register("default", "//a[b = 'x']", namespaces={"": "urn:a"})
    broker.compact()
    for name, prefix in (("mine", "c:"), ("other", "d:"), ("default", "")):
        explanation = broker.explain(name, "<a xmlns='urn:a'><b>y</b></a>")
        assert explanation.query == f'.//{prefix}a[{prefix}b = "x"]'.lstrip(".")
        assert "Q{" not in str(explanation)
        assert explanation.found_by == (f'//{prefix}a/{prefix}b = "x"',)


def test_bank_messages_of_another_version() -> None:
    """A filter for the version after that of each real message says so."""
    told = 0
    for file in sorted((DATA / "docs" / "iso20022").glob("*camt*.xml")):
        payload = file.read_bytes()
        found = re.search(rb"xmlns(?::\w+)?=\"(urn:iso:std:iso:20022:tech:xsd:camt[\d.]+)\"", payload)
        if found is None:
            continue
        uri = found[1].decode()
        other = uri[:-2] + "99"
        said = explained("/d:Document//d:Ntry", payload, namespaces={"d": other})
        assert f"the document uses the namespace {uri}, the query asks for {other}" in said
        told += 1
    assert told > 3
