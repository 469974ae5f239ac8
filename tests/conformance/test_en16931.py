"""The business rules of the European e-invoice as `xpath3` filters, held to their published unit tests and to Saxon."""

from functools import cache

import pytest
from benchmarks.peers.saxon_rules import SaxonRules
from benchmarks.rules import EN16931, SYNTAXES, invoices, rules_of, with_lines
from lxml import etree

from sardonyx import Broker, Subscription
from tests.support.shared_data import needs_data

pytestmark = needs_data

TESTS = "{http://difi.no/xsd/vefa/validator/1.0}"


@cache
def broker(syntax, matcher="inverted"):
    rules = rules_of(syntax)
    made = Broker(matcher=matcher)
    report = made.register_many(
        Subscription(str(number), each.query, language="xpath3", namespaces=rules.namespaces)
        for number, each in enumerate(rules.asserts)
    )
    assert not report.refused
    return made


def fired(syntax, document, matcher="inverted"):
    """`match` raises if a rule is undecided."""
    return sorted(map(int, broker(syntax, matcher).match(document)))


@cache
def unit_tests(syntax):
    """Place, document, and for each rule that is named whether it must fire."""
    found = []
    for file in sorted(EN16931.glob("unit/cii/*" if syntax == "CII" else "unit/*-UBL/*")):
        for number, test in enumerate(etree.parse(file).iter(f"{TESTS}test")):
            expected, document = test.iterchildren("*")
            kinds = (f"{TESTS}success", f"{TESTS}error", f"{TESTS}warning")
            verdicts = {each.text.strip(): each.tag != kinds[0] for each in expected.iterchildren(*kinds)}
            found.append((f"{file.name}, test {number}", etree.tostring(document, with_tail=False), verdicts))
    return found


def test_all_rules_register():
    assert [len(broker(syntax)) for syntax in SYNTAXES] == [979, 806]


@pytest.mark.parametrize(("syntax", "count"), [("UBL", 1131), ("CII", 9)])
def test_unit_expectations_hold(syntax, count):
    names = [each.name for each in rules_of(syntax).asserts]
    wrong = []
    for place, document, verdicts in unit_tests(syntax):
        found = {names[number] for number in fired(syntax, document)}
        wrong += [(place, name) for name, fires in verdicts.items() if (name in found) != fires]
    assert (len(unit_tests(syntax)), wrong) == (count, [])


@pytest.mark.parametrize("syntax", SYNTAXES)
def test_all_matchers_agree(syntax):
    for document in [*invoices(syntax), *(document for _, document, _ in unit_tests(syntax)[::4])]:
        assert fired(syntax, document) == fired(syntax, document, "xpush") == fired(syntax, document, "naive")


@pytest.mark.parametrize("syntax", SYNTAXES)
def test_invoices_violate_the_rules_that_saxon_finds(syntax):
    saxon = SaxonRules(rules_of(syntax).stylesheet(one_pass=True))
    documents = [*invoices(syntax), with_lines(invoices(syntax)[0], 30)]
    assert [fired(syntax, document) for document in documents] == [saxon.match(document) for document in documents]
    assert fired(syntax, documents[-1]), "more lines must break the totals"


@pytest.mark.parametrize("syntax", SYNTAXES)
def test_an_invoice_of_4000_lines_fits_the_default_budget(syntax):
    saxon = SaxonRules(rules_of(syntax).stylesheet(one_pass=True))
    invoice = with_lines(invoices(syntax)[0], 4000)
    assert fired(syntax, invoice) == saxon.match(invoice)
