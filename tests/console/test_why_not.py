"""“Why not” begins with one plain sentence."""

import pytest

from tests.console.forms import Form
from tests.console.ledger import invoice
from tests.console.orders import UNSHIPPED, texts
from tests.service.documents.conftest import upload
from tests.service.tenants.conftest import on_both, site
from tests.support.feeds import item, rss

__all__ = ["site"]

STREAMS = {"news": {"profile": "rss"}, "ubl": {"profile": "ubl"}, "shop": {}}


@pytest.fixture
def user(site):
    return site.start(streams=STREAMS)


def why_not(site, user, name, document_id=None):
    documents = site.service.documents(with_samples=True)
    number = next(each.number for each in documents if document_id in (None, each.document_id))
    (sentence,) = texts(user, f"/try?document={number}&alert={name}", "//*[@id = 'verdict']")
    return sentence[2:]


def test_a_search_names_the_word(site, user):
    user.publish("news", "n", rss(item("1", "Python games")))
    for number, (words, look, cause) in enumerate([
        ("rust", "text", "its text lacks rust"),
        ("python rust", "title", "its title lacks rust"),
        ("python -games", "text", "its text has the excluded games"),
        ("rust OR go", "text", "its text has none of these: rust, go"),
    ]):  # fmt: skip
        Form(user, "/alerts/new").save(words=words, look=look, name=f"a{number}")
        assert why_not(site, user, f"a{number}") == f"This document does not match: {cause}."
    assert texts(user, "/try?document=1&alert=a0", "//details[not(@open)][.//*[@class = 'clauses']]/summary") == [
        "The parts of the query"
    ]


def test_a_rule_names_the_condition_and_a_query_the_clause(site, user):
    user.publish("ubl", "R-1", invoice("R-1"))
    user.publish("shop", "o1", "<order><total>5</total></order>")
    rows = ("$Supplier", "is", "Paper Mill"), ("$Amount", "above", 1000)
    Form(user, "/alerts/new?stream=ubl&kind=filter").save(*rows, name="large")
    user.ok("PUT", "/v1/subscriptions/query", {"query": "/order[total > 10]"})
    user.ok("PUT", "/v1/subscriptions/join", {"query": UNSHIPPED, "language": "xscl"})
    assert [why_not(site, user, *case) for case in (("large", "R-1"), ("large", "o1"), ("query",), ("join",))] == [
        "This document does not match: the condition “Amount is above 1,000” does not hold.",
        "This document does not match: it is in the stream shop, and the alert reads only ubl.",
        "This document does not match: “total > 10” does not hold.",
        "This alert judges several documents together, so one document does not decide it.",
    ]


@on_both
def test_a_match_says_why_it_was_not_sent(site, user):
    def publish(name):
        user.publish("ubl", name, invoice(name))

    publish("earlier")
    Form(user, "/alerts/new?stream=ubl").save(words="paper", name="paper")
    for name in ("first", "second"):
        user.ok("POST", "/pause-subscription/paper")
        publish(f"{name}-pause")
        assert "came while the alert was paused" in why_not(site, user, "paper")
        user.ok("POST", "/subscriptions/paper")
        publish(f"after-{name}")
    in_pause = "This document matches, but it came while the alert was paused, so it was not sent."
    assert [why_not(site, user, "paper", name) for name in ("first-pause", "after-first", "second-pause")] == [
        in_pause,
        "This document matches, and the alert got it.",
        in_pause,
    ]
    upload(user, invoice("sample"))
    assert why_not(site, user, "paper") == "This document matches, but it is only a sample, so it was not sent."
