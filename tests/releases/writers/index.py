"""Saves indexes, generations and a join state with the installed release: `python index.py FOLDER`.

`expected.json` records what that release answered. The tests import the subscriptions and documents from here.
"""

import importlib
import importlib.util
import json
import shutil
import sys
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription

NAMESPACES = {"p": "urn:p", "q": "urn:q"}
DTD = "<!ELEMENT order (sku*, price)> <!ELEMENT sku (#PCDATA)> <!ELEMENT price (#PCDATA)>"
PAIR = "S//order->o[sku->a] FOLLOWED BY{a = b, 1 h} T//ship->s[sku->b]"
DEEP = "not(" * 220 + "//sku" + ")" * 220

# Every operator, axis, node test, function and kind of constant, in canonical spelling.
FILTERS = [
    "/",
    '/order[sku = "K" and price > 5 or @rush]',
    "//price[. != 3][. < 20.1][. <= 16777217][. >= -2.5]",
    "//price[(. + 1) * 2 - (4 - 2) = 20 and . div 4 mod 2 = 0.5 and -. < --.]",
    f"//price[. < 1{'0' * 309} and . > -1{'0' * 309}]",
    "1 < count(//sku[2]) + 1",
    "(//sku | //price)[last()]/text()",
    "//sku[position() = 2]/preceding-sibling::*/following-sibling::price",
    "//price/preceding::sku/following::node()/ancestor::order/ancestor-or-self::*",
    "//sku/../descendant-or-self::price/self::price",
    '//comment() and //processing-instruction() and //processing-instruction("t")',
    '//*[namespace::*[local-name() = "x"]][namespace-uri() = "urn:p"][name() = "x:order"]',
    '//note[lang("de")][@xml:lang][contains(., \'"grün"\')][starts-with(., "it\'s")]',
    'concat(substring-before("a-b", "-"), substring-after("a-b", "-"), substring(//sku, 1, 1)) = "abK"',
    'string-length(normalize-space(translate(string(//sku), "K", ""))) = 0',
    'boolean(//price) and not(id("none")) and true() != false()',
    "floor(sum(//price) div 3) = 3 and ceiling(number(//price) div 3) = 4 and round(//price div 4) = 3",
    *(f"/order[price > {price}]" for price in (1, 1, 9, 10)),
    DEEP,
]
SUBSCRIPTIONS = [
    *(Subscription(f"filter {number}", query) for number, query in enumerate(FILTERS)),
    Subscription("stream ü", "//sku", stream="T"),
    Subscription("prefixes", "/p:order[@q:k]/p:*", namespaces=NAMESPACES),
    Subscription("default namespace", "/order[@k]/sku", namespaces={"": "urn:p"}),
    Subscription("any namespace", "/order/sku", ignore_namespaces=True),
    Subscription("skus", "for $s in /order//sku return <s>{$s/text()}</s>", "xquery", stream="S"),
    Subscription("empty", "//p:sku", "xquery", NAMESPACES, notify_empty=True),
    Subscription("deep transformation", DEEP, "xquery", stream="T"),
    Subscription("pair", PAIR, "xscl"),
    Subscription("deep join", PAIR.replace("->o", f"[{DEEP.replace('//', '')}]->o"), "xscl"),
    Subscription("chain", PAIR + " FOLLOWED BY{b = c, 1 h} //paid->p[@sku->c]", "xscl"),
    Subscription(
        "conditions",
        "//p:order[@q:k = 1 and not(p:sku = 'x')]->o[.//p:sku->a] "
        "JOIN{lower-case(a) = lower-case(b), INF} //order[5 < price or @rush]->s[sku[1]->b]",
        "xscl",
        NAMESPACES,
        "S",
    ),
    Subscription("publisher", f"SELECT <sent>{{$a}}</sent> FROM {PAIR} PUBLISH sent", "xscl"),
    Subscription("derived join", "sent//sent->d[sku->a] JOIN{a = b, 1 h} //paid->p[@sku->b]", "xscl"),
    Subscription("derived filter", "/sent", stream="sent"),
]
SINCE_FORMAT_11 = [Subscription("alternatives", "//v:sku", namespaces={"v": ["urn:other", "urn:p*"]})]
LATE_JOIN = Subscription("late", PAIR, "xscl")
"""Registered after the first documents, which it must not join."""

PAYLOADS = [
    ("S", "<order><sku>K</sku><sku>L</sku><price>10</price><!--c--><?t d?></order>"),
    ("S", '<x:order xmlns:x="urn:p" xmlns:y="urn:q" y:k="1" k="2"><x:sku>k</x:sku></x:order>'),
    ("S", f'<order rush="1"><sku>{"long" * 20}</sku><price>30</price></order>'),
    ("T", "<ship><sku>K</sku></ship>"),
    (None, '<paid sku="K"><note xml:lang="de">it\'s "grün"</note></paid>'),
    ("T", f"<ship><sku>{'long' * 20}</sku></ship>"),
]
DOCUMENTS = [
    Document(f"d{number}", payload, stream, datetime(2020, 1, 1, tzinfo=UTC) + timedelta(seconds=number))
    for number, (stream, payload) in enumerate(PAYLOADS + PAYLOADS[:5])
]
# The overlap is a duplicate for joins.
BEFORE, AFTER = DOCUMENTS[:4], DOCUMENTS[3:]


def answers(broker: Broker, documents: Iterable[Document]) -> list[list[Any]]:
    """The notifications of documents, as JSON values."""
    found = []
    for document in documents:
        report = broker.publish(document)
        assert not report.dead_letters, report.dead_letters
        found += [
            [one.subscription_id, one.notification_id, one.document_id, list(one.documents), one.result]
            for one in report.notifications
        ]
    return sorted(found)


def populated(is_format_7: bool = False) -> Broker:
    """A broker with several segments, and with removed and replaced subscriptions in each language."""
    schema: dict[str, Any] = {"elements": {"order": ["sku", "price"]}} if is_format_7 else {"dtd": DTD}
    broker = Broker(BrokerSettings(limits=Limits(query_depth=1000), **schema))
    former = {"xpath": "/gone", "xquery": "<gone/>", "xscl": "//gone->a JOIN{a = b, 1 h} //sku->b"}
    for language, query in former.items():
        broker.register(f"removed {language}", query, language=language)
    broker.register("pair", former["xscl"], language="xscl")
    broker.register("skus", "/replaced")
    given = SUBSCRIPTIONS + ([] if is_format_7 else SINCE_FORMAT_11)
    assert broker.register_many(given).registered == len(given)
    broker.register(SUBSCRIPTIONS[1])
    broker.unregister([f"removed {language}" for language in former])
    assert broker.stats()["segments"] > 1
    assert broker.stats()["tombstones"]
    return broker


def main(folder: Path) -> None:
    """Write the fixtures into a new folder."""
    folder.mkdir(parents=True)
    is_format_7 = importlib.util.find_spec("sardonyx.generations") is None
    generations = importlib.import_module("sardonyx.spark.versions" if is_format_7 else "sardonyx.generations")
    Broker().save(folder / "empty.sdx")
    broker = populated(is_format_7)
    answers(broker, BEFORE)
    broker.register(LATE_JOIN)
    broker.save_state(folder / "joins.state")
    expected = {
        "content_hash": broker.save(folder / "index.sdx"),
        "resumed": answers(broker, AFTER),
        "fresh": answers(Broker.load(folder / "index.sdx", broker.settings), DOCUMENTS[: len(PAYLOADS)]),
    }
    (folder / "expected.json").write_text(json.dumps(expected).replace("], [", "],\n[") + "\n")

    small = Broker()
    for batch, name in enumerate(("first", "second")):
        small.register(name, "/a")
        generations.publish_generation(small, folder / "generations")
        generations.pin(folder / "generations", folder / "checkpoint", batch)
    shutil.rmtree(folder / "generations" / "users")  # absolute paths
    (folder / "generations" / ".lock").unlink()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
