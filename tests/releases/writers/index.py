"""Saves indexes, generations and a join state with the installed release.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.index FOLDER`.

`expected.json` records what that release answered. The tests import the subscriptions and documents from here.
The folder `searches`, beside FOLDER, gets an index of searches from a form with optional fields, which has hundreds of
signatures. Its searches and documents are drawn at random, so the archive records them beside the answers.
"""

import importlib
import importlib.util
import json
import shutil
import sys
import tempfile
from collections.abc import Iterable
from dataclasses import asdict
from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random
from typing import Any

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription
from tests.releases.archives import pack, write_lists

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


CITIES = ["Bern", "Köln", "Lyon"]
KINDS = ["flat", "house", "loft", "room", "studio"]
FEATURES = ["lift", "garden", "parking", "cellar"]
WORDS = ["quiet", "bright", "lake view", "renovated", "Straße"]
STREAMS = [None, "rent", "sale"]


def _conditions(random: Random, language: str) -> list[str]:
    """A condition for each field of the form, on a `listing`."""

    def one_of(path: str, choices: list[str]) -> str:
        values = [f"'{value}'" for value in random.sample(choices, random.randint(1, 3))]
        if language == "xpath3":
            return f"{path} = ({', '.join(values)})"
        return f"({' or '.join(f'{path} = {value}' for value in values)})"

    area = "xs:decimal(area)" if language == "xpath3" else "area"
    least_price = random.randrange(400, 1500, 50)
    word, other_word = random.sample(WORDS, 2)
    return [
        f"price >= {least_price}",
        f"price <= {least_price + random.randrange(300, 1500, 50)}",
        f"@rooms > {random.randint(0, 3)}.5",
        f"{area} >= {random.randrange(20, 90, 5)}",
        f"not({area} > {random.randrange(60, 140, 5)})",
        one_of("kind", KINDS),
        one_of("feature", FEATURES),
        f"not({one_of('feature', FEATURES)})",
        f"kind != '{random.choice(KINDS)}'",
        random.choice(["balcony", "not(balcony)"]),
        "@pets = 'true'",
        f"sx:contains-words(text, '{word}')",
        f"not(contains(text, '{other_word}'))",
        f"""sx:search(text, '"{word}" -"{other_word}"')""",
    ]


def _search(random: Random, name: str) -> Subscription:
    """A search with a few of the form's fields, in one of four spellings."""
    language = random.choice(["xpath", "xpath3"])
    conditions = [each for each in _conditions(random, language) if random.random() < 0.2]
    if not conditions or random.random() < 0.8:
        conditions.insert(0, f"city = '{random.choice(CITIES)}'")
    spellings = [
        f"/listing[{' and '.join(conditions)}]",
        f"/listing[{']['.join(conditions)}]",
        f"//listing[{' and '.join(reversed(conditions))}]",
        f"/listings/listing[{']['.join(conditions)}]",
    ]
    return Subscription(name, random.choice(spellings), language, stream=random.choice(STREAMS))


def _listing(random: Random) -> str:
    """Its fields may be missing or repeated, and its numbers may be empty or words."""

    def number(low: int, high: int, step: int) -> object:
        return random.choice(["", "on request"]) if random.random() < 0.1 else random.randrange(low, high, step)

    fields = [
        ("city", random.choice(CITIES)),
        *(("price", number(400, 2500, 50)) for _ in range(random.choice([1, 1, 1, 2]))),
        ("area", number(20, 140, 5)),
        ("kind", random.choice(KINDS)),
        *(("feature", feature) for feature in random.sample(FEATURES, random.randint(0, 3))),
        *([("balcony", "")] * random.randint(0, 1)),
        ("text", ", ".join(random.sample(WORDS, 2)).capitalize()),
    ]
    children = "".join(f"<{name}>{value}</{name}>" for name, value in fields if random.random() < 0.9)
    return f"<listing rooms='{random.randint(1, 5)}' pets='{random.choice(['true', 'false'])}'>{children}</listing>"


def outcomes(broker: Broker, documents: Iterable[Document]) -> list[list[Any]]:
    """For each document, its id, the subscriptions that it notifies, and those with a dead letter and its kind."""
    found = []
    for document in documents:
        report = broker.publish(document)
        notified = sorted(one.subscription_id for one in report.notifications)
        undecided = sorted([one.subscription_id, one.kind] for one in report.dead_letters)
        found.append([document.document_id, notified, undecided])
    return found


def save_searches(archive_file: Path) -> None:
    """The searches are registered in several steps, and some are then removed or replaced."""
    random = Random(6)
    broker = Broker()
    searches = [_search(random, f"s{number}") for number in range(700)]
    # A popular form gives one signature a long table.
    searches += [
        Subscription(f"s{700 + number}", f"/listing[city = '{CITIES[number % 3]}'][price <= {400 + 7 * number}]")
        for number in range(300)
    ]
    random.shuffle(searches)
    for part in (searches[:900], searches[900:990], searches[990:]):
        assert not broker.register_many(part).refused
    removed = searches[::13]
    broker.unregister([each.subscription_id for each in removed])
    for replaced in searches[1::130]:
        broker.register(_search(random, replaced.subscription_id))
    assert broker.stats()["tombstones"]

    payloads = [_listing(random) for _ in range(45)]
    payloads += [f"<listings>{''.join(_listing(random) for _ in range(4))}</listings>" for _ in range(15)]
    documents = [Document(f"d{number}", payload, STREAMS[number % 3]) for number, payload in enumerate(payloads)]
    with tempfile.TemporaryDirectory() as scratch:
        broker.save(Path(scratch, "index.sdx"))
        saved = Broker.load(Path(scratch, "index.sdx"))
        assert saved.stats()["signatures"] > 400
        assert outcomes(saved, documents) == outcomes(broker, documents)
        recorded = {
            "subscriptions": [asdict(broker[name]) for name in sorted(broker)],
            "removed": [asdict(each) for each in removed],
            "documents": [[each.document_id, each.payload, each.stream] for each in documents],
            "outcomes": outcomes(saved, documents),
        }
        write_lists(recorded, Path(scratch, "expected.json"))
        pack(Path(scratch), archive_file)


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
    save_searches(folder.with_name("searches") / "searches.tar.xz")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
