"""The hints that a broker draws from its documents: they name mistakes, and spare correct programs."""

import logging
import warnings

import pytest
from lxml import etree

from sardonyx import Broker, BrokerSettings, Document, Subscription, _core

FEED = "<feed xmlns='urn:atom' xmlns:m='urn:media' id='7'><entry><id>1</id><m:size>2</m:size></entry></feed>"
ALARM = "/order[@id->a] NOT FOLLOWED BY{a = b, 15 min} /ack[@order->b]"
CALLS = {
    "match": lambda broker, texts: [broker.match(text.encode()) for text in texts],
    "nodes": lambda broker, texts: [broker.match(text, nodes=True) for text in texts],
    "publish": lambda broker, texts: [broker.publish(text) for text in texts],
    "publish_many": lambda broker, texts: broker.publish_many(texts),
    "match_batch": lambda broker, texts: broker.match_batch(texts),
    "publish_batch": lambda broker, texts: broker.publish_batch({"payload": texts}),
}


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize(
    ("fields", "document", "words"),
    [
        (("/feed/entry",), FEED, "`feed` is in the namespace urn:atom, and in the query in none"),
        (("/a:feed/entry", "xpath", {"a": "urn:atom"}), FEED, "write `a:entry`"),
        (("<r>{//size}</r>", "xquery"), FEED, "`size` is in the namespace urn:media"),
        (("/order[state = paid]",), "<order><state>paid</state></order>", "write `'paid'`"),
        (("/order[name = 'Ada']",), "<order><name> Ada </name></order>", "white space differs"),
        (("/order[sum > 1000]",), "<order><sum>1,250.00</sum></order>", "'1,250.00' is not one"),
        (("/a[contains(tag, 'py')]",), "<a><tag>news</tag><tag>python</tag></a>", "reads only the first"),
        (("order[@total > 1]",), "<order total='0'/>", None),
        (("/order[total > 100]",), '{"total": 200}', "begin the path with `/json`"),
        (("/feed/entry", "xpath", {"": "urn:atom"}), FEED, None),
        (("/feed/entry", "xpath", None, None, True), FEED, None),
        (("/*[@id = 7]/*[local-name() = 'entry']",), FEED, None),
        (("/order",), FEED, None),
        (("//size",), "<a xmlns:m='urn:media'><m:size/><size/></a>", None),
        (("//b",), "<a xmlns='urn:a'><c xmlns=''><b/></c></a>", None),
        (("/order[state = paid]",), "<order><state>paid</state><paid>no</paid></order>", None),
        (("/json[total > 100]",), '{"total": 200}', None),
    ],
)
def test_a_cause_is_logged_once_if_ten_documents_have_matched_nothing(caplog, call, fields, document, words):
    broker = Broker(json=True)
    broker.register(Subscription("one", *fields))
    CALLS[call](broker, [document] * 9)
    assert caplog.messages == []
    for _ in range(2):
        CALLS[call](broker, [document] * 10)
        assert [words in message for message in caplog.messages] == ([] if words is None else [True])


@pytest.mark.parametrize("call", CALLS)
def test_after_any_match_no_cause_is_sought_and_no_document_is_parsed_twice(caplog, call):
    broker = Broker(namespaces={"s": "urn:statement", "n": "urn:notice"})
    broker.register_many({"statements": "//s:entry", "notices": "//n:entry", "orders": "/order", "relative": "order"})
    before = _core.parse_count()
    CALLS[call](broker, ["<d xmlns='urn:notice'><entry/></d>"] + ["<d xmlns='urn:other'><entry/></d>"] * 30)
    assert (_core.parse_count() - before, caplog.messages) == (31, [])


@pytest.mark.parametrize("call", ["publish", "publish_many", "publish_batch"])
@pytest.mark.parametrize(
    ("documents", "words"),
    [
        (["<order xmlns='urn:shop' id='1'/>"] * 10, "`order` is in the namespace urn:shop"),
        (["<order id='1'/>", *["<order xmlns='urn:shop' id='1'/>"] * 9], None),
        (["<other/>"] * 10, None),
    ],
)
def test_a_join_that_can_use_none_of_the_documents_is_logged(caplog, call, documents, words):
    broker = Broker()
    broker.register("unanswered", ALARM, language="xscl")
    CALLS[call](broker, documents)
    assert [words in message for message in caplog.messages] == ([] if words is None else [True])


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize(("query", "count"), [("/other", 1), ("/order", 10)])
def test_a_missing_stream_is_logged_at_once_or_after_ten_matching_documents(caplog, call, query, count):
    broker = Broker()
    broker.register("all", query)
    CALLS[call](broker, ["<order/>"])
    broker.register("shop", "/order", stream="shop")
    for _ in range(2):
        CALLS[call](broker, ["<order/>"] * count)
        assert ["such as 'shop', do not see it" in message for message in caplog.messages] == [True]


@pytest.mark.parametrize("in_one_call", [False, True])
@pytest.mark.parametrize("step", [1, -1])
@pytest.mark.parametrize("has_join", [False, True])
def test_a_program_may_mix_documents_with_and_without_a_stream(caplog, in_one_call, step, has_join):
    broker = Broker()
    broker.register("ping", "/ping")
    documents = [Document("1", "<ping/>"), Document("2", "<order/>", "shop")][::step]
    if has_join:
        broker.register("unanswered", ALARM, language="xscl")
    broker.register("shop", "/order", stream="shop")
    for part in [documents] if in_one_call else [documents[:1], documents[1:]]:
        broker.publish_many(part)
    broker.register("news", "/item", stream="news")
    broker.publish_many(["<other/>"] * 10)
    assert caplog.messages == []


def test_documents_with_a_stream_get_no_warning(caplog):
    broker = Broker()
    broker.register("shop", "/order", stream="shop")
    broker.publish_many([Document("1", "<order/>", "news"), Document("2", "<order/>", "shop")])
    assert caplog.messages == []


INVOICE = "<invoice xmlns:c='urn:c'><due>2026-05-04</due><line><price>5</price></line><line/><c:note/></invoice>"
FROM_LXML = [
    "not(due)",
    "count(line) > 1",
    "./line[price]",
    "line/price > 1",
    "(line)[2]",
    "/other | c:note",
    "/invoice and due",
    "self::node()/line",
    "starts-with(normalize-space(due), '2026')",
]
CORRECT = [
    "invoice[line]",
    "./invoice/line",
    "/invoice[not(due)]",
    "//line[price > 1]",
    ".//line",
    "(//line)[price]",
    "order[total > 5]",
    "price",
    "/*[boolean(count(line) > 1)]",
]


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("language", ["xpath", "xpath3"])
def test_all_rules_that_begin_with_a_child_of_the_root_are_counted_once(caplog, call, language):
    broker = Broker(namespaces={"c": "urn:c"})
    broker.register_many((f"right {number}", query, language) for number, query in enumerate(CORRECT * 20))
    CALLS[call](broker, [INVOICE])
    assert caplog.messages == []
    broker.register_many((f"wrong {number}", query, language) for number, query in enumerate(FROM_LXML))
    broker.register("wrong alone", "due", language=language)
    broker.register("removed", "due", language=language)
    broker.unregister("removed")
    CALLS[call](broker, ["<other/>"] * 30 + [INVOICE] * 2)
    (message,) = caplog.messages
    assert f"the root element: {len(FROM_LXML) + 1}, such as 'wrong 0', " in message and "`/*/due`" in message


@pytest.mark.parametrize(
    ("query", "is_warned"),
    [
        ("for $l in line return $l/price", True),
        ("<n>{count(line)}</n>", True),
        ("for $i in /invoice return <n>{$i/line[price]}</n>", False),
        ("/invoice/string(due)", False),
        ("invoice/line ! price", False),
    ],
)
def test_a_transformation_that_begins_with_a_child_of_the_root_is_logged(caplog, query, is_warned):
    broker = Broker()
    broker.register("t", query, language="xquery")
    broker.transform(INVOICE)
    assert ["such as 't'" in message for message in caplog.messages] == [True] * is_warned


def test_a_name_that_is_the_root_of_other_documents_is_correct(caplog):
    broker = Broker.open({"large": "order[@total > 100]", "small": "order[@total < 5]", "other": "refund"})
    assert broker.match("<order total='250'><order/></order>") == ["large"]
    assert broker.match("<shipment><order total='250'/></shipment>") == []
    assert caplog.messages == []


def test_the_advised_wrapper_gives_the_answers_of_lxml(caplog):
    rules = [*FROM_LXML, *CORRECT]
    broker = Broker.open({rule: f"/*[boolean({rule})]" for rule in rules}, namespaces={"c": "urn:c"})
    expected = [rule for rule in rules if etree.fromstring(INVOICE).xpath(rule, namespaces={"c": "urn:c"})]
    assert (broker.match(INVOICE), caplog.messages) == (sorted(expected), [])


@pytest.mark.parametrize(("usual", "is_warned"), [("<rss><item><title>a</title></item></rss>", False), ("<a/>", True)])
def test_a_document_of_another_format_is_no_cause_beside_documents_that_the_query_reads(caplog, usual, is_warned):
    broker = Broker.open({"rare": "//item[contains(title, 'comet')]"})
    broker.match_batch([usual] * 9 + ["<RDF xmlns='urn:rss1'><item><title>a</title></item></RDF>"])
    assert ["urn:rss1" in message for message in caplog.messages] == [True] * is_warned


@pytest.mark.parametrize(("query", "language"), [("order[total > 5]", "xpath"), ("order/total", "xquery")])
def test_a_relative_path_is_compared_only_with_the_documents_of_its_stream(caplog, query, language):
    broker = Broker()
    broker.register("large", query, language=language, stream="orders")
    broker.publish("<ship><order>7</order></ship>", stream="ships")
    assert caplog.messages == []
    broker.publish("<batch><order>7</order></batch>", stream="orders")
    assert ["`order` does not find the order in <batch>" in message for message in caplog.messages] == [True]


def test_a_handler_of_the_log_may_use_the_broker(monkeypatch):
    broker = Broker()
    broker.register_many([Subscription("orders", "/order", stream="shop"), Subscription("logs", "/log")])
    answers = []
    handler = logging.Handler()
    handler.emit = lambda _: answers.append(list(broker.match("<log/>")))
    monkeypatch.setattr(logging.getLogger("sardonyx"), "handlers", [handler])
    broker.match("<order/>")
    assert answers == [["logs"]]


def test_a_field_that_an_earlier_batch_has_filled_is_not_missing():
    broker = Broker()
    with warnings.catch_warnings(action="error"):
        for payload in ("<invoice total='1'/>", "<reminder/>"):
            broker.match_batch([payload] * 20, fields={"total": "/invoice/@total"})
    with pytest.warns(UserWarning, match="'total' is in no document"):
        broker.match_batch(["<invoice total='1'/>"] * 20, fields={"total": "/invoice/@sum"})


@pytest.mark.parametrize("node", [".", "/order", "//line"])
def test_many_copies_without_parts_are_not_called_slow(caplog, node):
    report = Broker().register_many([(n, f"sx:without({node}, .//name | .//part{n})", "xquery") for n in range(100)])
    assert (report.warnings, caplog.messages) == ((), [])


@pytest.mark.parametrize("cost_limit", [50, 100, 200, 400, 800])
def test_a_query_that_is_too_costly_to_explain_gets_no_hint(caplog, cost_limit):
    broker = Broker(BrokerSettings(limits={"cost_limit": cost_limit}))
    broker.register("rare", "//a[b = 1][.//c = 2]")
    assert broker.match_batch(["<r>" + "<a><b>3</b><c>4</c></a>" * 9 + "</r>"] * 10).matches.num_rows == 0
    assert "nothing has matched" not in caplog.text
