"""What a site announces is XPath 1.0, with a sharper filter beside it; both follow from the subscription."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import replace
from datetime import UTC, datetime

import pyarrow as pa
import pytest
from lxml import etree

from sardonyx import Broker, Document, Subscription
from sardonyx.kafka.records import Received
from sardonyx.routing import Interests, Network, Router, Sites
from sardonyx.routing.interests import filters_of
from sardonyx.routing.kafka.control.announcements import Announcement, Announcements, OwnInterests
from sardonyx.routing.records import arrivals
from sardonyx.subscriptions import tabular
from tests.property.profiles import SEED
from tests.routing.filters import announced, naive
from tests.support import modern
from tests.support.generators.modern import Generator


def check_necessity(seed: int) -> None:
    generator = Generator(seed)
    subscriptions = [generator.subscription(str(number)) for number in range(1200)]
    # XQuery refuses some comparisons of constants.
    refused = {letter.subscription_id for letter in Broker().register_many(subscriptions).refused}
    assert len(refused) < 12
    subscriptions = [one for one in subscriptions if one.subscription_id not in refused]
    documents = [generator.document() for _ in range(60)]
    queries = announced(*subscriptions)
    plain, sharper = filters_of(queries)
    assert "current-" not in "".join(plain["query"].to_pylist() + sharper["query"].to_pylist())
    assert set(plain["language"].to_pylist()) <= {None, "xpath"}
    for query in plain["query"].to_pylist():
        assert "sx:" not in query
        assert not any(f"{name}(" in query for name in ("-case", "ends-with", "exists", "matches", "replace"))
        etree.XPath(query)
    report = naive(subscriptions).match_batch(documents, arrival=modern.NOON)
    wanted = [set(names) for names in report.ids()]
    for error in report.errors.to_pylist():
        wanted[error["document"]].add(error["subscription_id"])
    by_id, taken = {one.subscription_id: one for one in subscriptions}, []
    for broker in (naive(plain), naive(plain, sharper)):
        found = broker.match_batch(documents).ids()
        for document, needed, names in zip(documents, wanted, found, strict=True):
            for name in needed.difference(names):
                pytest.fail(f"{by_id[name]} is announced as {broker[name].query}, which misses {document}")
        taken.append(sum(map(len, found)))
    assert sum(map(len, wanted)) <= taken[1] < taken[0] < 0.75 * len(subscriptions) * len(documents)


def test_whatever_satisfies_a_subscription_satisfies_both_announced_filters() -> None:
    check_necessity(SEED)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(1, 40))
def test_the_same_for_many_more(seed: int) -> None:
    check_necessity(SEED + seed)


@pytest.mark.parametrize(
    ("language", "query", "unwanted"),
    [
        ("xquery", "for $i in //i where contains(lower-case($i/t), 'python') return $i", "<t>Perl</t>"),
        ("xpath", "//i[sx:contains-words(t, 'new york')]", "<t>New Delhi</t>"),
        ("xpath", "//i[matches(t, 'harbou?r', 'i')]", "<t>Port</t>"),
        ("xpath", "//i[contains(lower-case(t), 'мир')]", "<t>ВОЙНА</t>"),
        ("xpath", "//i[t and not(contains(lower-case(t), 'perl'))]", "<t>PERL</t>"),
        ("xpath3", "//i[t = ('a', 'b') and xs:date(d) > current-date()]", "<t>c</t><d/>"),
        ("xpath3", "//i[t = ('a', 'b') and xs:date(d) > current-date()]", "<t>a</t>"),
        ("xpath3", "//i[xs:decimal(p) > 5.5]", "<p>5</p>"),
        ("xquery", "for $i in //i where xs:decimal($i/p) > 5 return $i", "<p>4</p>"),
        ("xpath3", "not(//i[t eq 'c'])", "<t>c</t>"),
        ("xpath3", "not(//i[p < 6])", "<p>5</p>"),
        ("xpath3", "every $p in //p satisfies $p >= 1", "<p>0</p>"),
    ],
)
def test_conditions_remain_in_xpath_1(language: str, query: str, unwanted: str) -> None:
    plain = filters_of(announced(Subscription("s", query, language)))[0]
    assert naive(plain).match(f"<i>{unwanted}</i>") == []


def test_prefixes_streams_and_ignored_namespaces_remain() -> None:
    given = [
        Subscription("bound", "/p:m[ends-with(p:t, 'x')]", "xpath3", {"p": ["urn:a", "urn:b"]}, "s"),
        Subscription("ignoring", "/m[lower-case(@t) = 'x']", ignore_namespaces=True),
    ]
    payload = "<m xmlns='urn:b' xmlns:q='urn:q' q:t='X'><t>ax</t></m>"
    plain, sharper = filters_of(announced(*given))
    for broker in (naive(given), naive(plain), naive(sharper)):
        assert broker.match_batch([payload] * 2, streams=["s", None]).ids() == [["bound", "ignoring"], ["ignoring"]]


def test_a_site_that_cannot_read_the_sharper_filter_uses_the_other() -> None:
    own, here = OwnInterests("oslo"), Announcements()
    own.change(pa.table({"subscription_id": ["1"], "query": ["/m[ends-with(t, 'x')]"]}))
    records = own.records(Announcement(1, own.digests))
    # Sites pass parts on as they are, and read of them the columns that they know.
    earlier = pa.Table.from_pylist(json.loads(records[0][1] or ""), tabular.SCHEMA)
    documents = [Document(text, f"<m><t>{text}</t></m>") for text in ("ax", "xa", "a")]
    assert naive(earlier).match_batch(documents).ids() == [["1"], ["1"], []]
    for record in records:
        here.take(*record)
    router = Router("paris", Sites([("paris", "oslo")]), Broker())
    router.learn(here.news("oslo", 0))
    assert router.interested(documents) == [{"oslo"}, set(), set()]
    queries = here.queries("oslo")
    later = pa.array([json.dumps({"query": "/m[future(t)]"})])
    router.learn(Interests("oslo", 2, queries.set_column(queries.column_names.index("sharper"), "sharper", later)))
    assert router.interested(documents) == [{"oslo"}, {"oslo"}, set()]


@pytest.mark.parametrize("most_queries", [None, 5])
def test_a_network_notifies_as_one_broker(most_queries: int | None) -> None:
    generator, single = Generator(SEED), Broker()
    network = Network([("a", "b"), ("b", "c"), ("c", "d")], most_queries=most_queries)
    given = [*modern.FILTERS, modern.NOW, *(generator.subscription(str(number)) for number in range(20))]
    refused = {letter.subscription_id for letter in single.register_many(given).refused}
    for number, subscription in enumerate(one for one in given if one.subscription_id not in refused):
        network.register("dcb"[number % 3], subscription)
    more = (replace(modern.DOCUMENTS[0], document_id=f"g{at}", payload=generator.document()) for at in range(40))
    documents = [*modern.DOCUMENTS, *more]
    delivery = network.publish("a", *documents)
    found = Counter(one for heard in delivery.notifications.values() for one in heard)
    assert found == Counter(single.publish_many(documents))


def test_the_arrival_is_the_first_record_s_time_and_travels_in_a_header() -> None:
    sent_us, happened = 1_588_334_400_000_000, [("timestamp", b"2001-01-01T00:00:00Z")]
    (first,), _ = arrivals([Received(b"1", b"<m/>", happened, 0, 0, sent_us)], "a", {})
    (link,) = Router("a", Sites([("a", "b")]), Broker()).route([first])
    relayed = [header for header in link.headers if header[0] != "arrival-time"]
    records = [Received(*link[1:3], headers, 0, 0, sent_us + 3_600_000_000, "a") for headers in (link.headers, relayed)]
    found = [one.document.arrival for one in (first, *arrivals(records, "b", {})[0])]
    assert found == [modern.NOON, modern.NOON, modern.NOON + modern.HOUR]
    _, (letter,) = arrivals([Received(b"1", b"<m/>", [("arrival-time", b"noon")], 0, 0, sent_us)], "a", {})
    assert b"its header arrival-time is 'noon'" in letter.value


def test_a_record_without_a_timestamp_arrives_when_it_is_read() -> None:
    before = datetime.now(UTC)
    (first,), _ = arrivals([Received(b"1", b"<m/>", None, 0, 0, -1000)], "a", {})
    assert before <= first.document.arrival == first.document.timestamp <= datetime.now(UTC)


def test_a_literal_uri_is_not_announced_as_a_wildcard() -> None:
    plain, _ = filters_of(announced(Subscription("s", "not(/Q{u*}a)", language="xpath3")))
    assert naive(plain).match('<a xmlns="uv"/>') == ["s"]
