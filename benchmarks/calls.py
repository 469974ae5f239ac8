"""CPU time of the public calls and the local commands, on one item and on many, each beside a floor.

A row has a name, the call, and the name of its floor: the cheapest known way to do the same work. The floor of a
command is `sardonyx --version` plus the library's call. A call on one document uses a broker of 10,000 filters,
100 searches and 10 transformations, unless its name says otherwise.
"""

from __future__ import annotations

import gzip
import json
import resource
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import chdir, closing
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET

import pyarrow as pa
import pyarrow.parquet as pq
import yaml
from lxml import etree

import sardonyx as sx
from benchmarks.measure import Figure
from sardonyx import Broker, Document, Fields, read_documents, read_tables, workloads
from sardonyx.inputs.feeds import entry_content, read_feed
from sardonyx.profiles import Profile
from sardonyx.relational import Matcher
from sardonyx.store import Store

__all__ = ["run"]

type Work = Callable[[], object]
type Row = tuple[str, Work, str]

START = datetime(2026, 5, 4, tzinfo=UTC)
LINES = "".join(f"<line sku='s{number}'><name>Part {number}</name><price>9.50</price></line>" for number in range(10))
ORDERS = [
    f"<order id='{n}' total='{n}'><customer>c{n}</customer><note>rush w{n % 100}</note>{LINES}</order>"
    for n in range(1000)
]
PAYLOADS = [order.encode() for order in ORDERS]
DOCUMENTS = [Document(str(n), payload, timestamp=START + timedelta(seconds=n)) for n, payload in enumerate(PAYLOADS)]
TABLE = pa.table(
    {name: [getattr(each, name) for each in DOCUMENTS] for name in ("document_id", "payload", "timestamp")}
)
ONE = PAYLOADS[7]
FILTERS = {f"f{n}": f"/order[customer = 'c{n}'][@total >= {n % 50}]" for n in range(10_000)}
SEARCHES = {f"s{n}": f"/order[sx:search(note, 'rush w{n}')]" for n in range(100)}
RECEIPT = "for $o in /order where $o/customer = 'c%d' return <paid>{string($o/@total)}</paid>"
JOIN = "/order[@total >= %d][@id->a] NOT FOLLOWED BY{a = b, 1 min} /ship[@order->b]"
QUERIES: dict[Any, dict[str, str]] = {
    "xpath": dict(list(FILTERS.items())[:100]),
    "xpath3": {f"x{n}": f"/order[customer = 'c{n}'][xs:decimal(@total) > {n}]" for n in range(100)},
    "xquery": {f"t{n}": RECEIPT % n for n in range(100)},
    "xscl": {f"j{n}": JOIN % n for n in range(100)},
}
FIELDS = {"customer": "/order/customer", "total": ("/order/@total", "decimal(12,2)"), "id": ("/order/@id", "int")}
FEED = f"<rss><channel>{100 * '<item><title>News</title><description>Some text</description></item>'}</channel></rss>"


def run(full: bool) -> Iterator[Figure]:
    """Each figure has the two times, in microseconds, among its details."""
    with (
        tempfile.TemporaryDirectory() as folder,
        chdir(folder),
        Store("rules.db") as store,
        closing(Matcher(store)) as matcher,
    ):
        broker = _broker()
        _write_files(broker)
        store.register_many(FILTERS)
        floors, rows = _calls(broker, matcher)
        for name, work, floor in rows:
            yield _figure("calls", name, floor, *_medians([work, floors[floor]], 9 if full else 3))
        for line, call in _commands(matcher):
            call()  # its first run imports modules, which would raise the floor
            start, own, library = _medians([_command("--version"), _command(line), call], 5 if full else 1)
            yield _figure("commands", line, "its start and the library's call", own, start + library)


def _calls(broker: Broker, matcher: Matcher) -> tuple[dict[str, Work], list[Row]]:
    hits = _broker(hits=True)
    joining = _joining()
    fields = Fields(FIELDS)
    joining.publish_batch(TABLE)
    joining.save_state("whole.state")
    report = broker.match_batch(TABLE)
    path = Path("inbox/7.xml")
    cap = Profile.load("cap")
    empty = Broker()
    alert = cap.sample("storm.xml")
    tree = etree.fromstring(ONE)
    plain_tree = ET.fromstring(ONE)
    record = {"customer": "c7", "lines": [{"sku": f"s{n}", "price": 9.5} for n in range(10)]}
    text = json.dumps(record)
    for_json = Broker.open({"a": "/json[customer = 'c7']"}, json=True)
    ids = list(FILTERS)
    table = pa.table({"subscription_id": ids, "query": list(FILTERS.values())})
    same = pa.array(100 * [ONE])
    floors: dict[str, Work] = {
        "match": lambda: broker.match(ONE),
        "publish": lambda: broker.publish(ONE),
        "publish, 5 times": lambda: [broker.publish(ONE) for _ in range(5)],
        "a batch of 100 copies": lambda: broker.match_batch(same, threads=1),
        "match_batch on Arrow": lambda: broker.match_batch(TABLE, threads=1),
        "match_batch with fields": lambda: empty.match_batch(TABLE, fields=fields, threads=1),
        "publish_batch with a join": lambda: _joining().publish_batch(TABLE, threads=1),
        "read_bytes and publish": lambda: broker.publish(path.read_bytes()),
        "tostring and publish": lambda: broker.publish(etree.tostring(tree)),
        "ElementTree's tostring and publish": lambda: broker.publish(ET.tostring(plain_tree)),
        "dumps and match": lambda: for_json.match(json.dumps(record)),
        "to_pylist of the ids": report.matches["subscription_id"].cast(pa.string()).to_pylist,
        "to_pylist of 10,000 ids": table["subscription_id"].to_pylist,
        "to_pylist of 10,000 subscriptions": table.to_pylist,
        "register_many on Arrow": lambda: Broker().register_many(table),
        "writing the file's bytes": partial(Path("copy").write_bytes, Path("rules.sdx").read_bytes()),
        "reading the file's bytes": Path("rules.sdx").read_bytes,
        "writing the state's bytes": partial(Path("copy").write_bytes, Path("whole.state").read_bytes()),
        "reading the state's bytes": Path("whole.state").read_bytes,
        "Fields": lambda: Fields(FIELDS),
        "reading the files": lambda: [each.read_bytes() for each in Path("inbox").iterdir()],
        "parsing the records": lambda: empty.match_batch(TABLE, threads=1),
        "read_tables with fields": lambda: read_tables("dump.xml", fields, record="order", threads=1)["documents"],
        "lxml's parse of the feed": lambda: etree.fromstring(FEED),
        "lxml's parse of the alert": lambda: etree.fromstring(alert),
    }
    floors["writing the state twice"] = lambda: [floors["writing the state's bytes"]() for _ in range(2)]
    rows: list[Row] = [
        ("match, 100 times", lambda: [broker.match(ONE) for _ in range(100)], "a batch of 100 copies"),
        ("match(str)", lambda: broker.match(ORDERS[7]), "match"),
        ("match(nodes=True)", lambda: broker.match(ONE, nodes=True), "match"),
        ("match(fields=Fields)", lambda: broker.match(ONE, fields=fields), "match"),
        ("match(fields=dict)", lambda: broker.match(ONE, fields=FIELDS), "match"),
        ("match(fields=file)", lambda: broker.match(ONE, fields="fields.yaml"), "match"),
        ("match(dict)", lambda: for_json.match(record), "dumps and match"),
        ("match_batch of one", lambda: broker.match_batch([ONE]).ids(), "match"),
        ("transform", lambda: broker.transform(ONE), "match"),
        ("explain a filter", lambda: broker.explain("f7", ONE), "match"),
        ("explain a miss", lambda: broker.explain("f8", ONE), "match"),
        ("explain a transformation", lambda: broker.explain("t7", ONE), "match"),
        ("explain a join", lambda: joining.explain("unshipped", ONE), "match"),
        ("publish", lambda: list(broker.publish(ONE)), "match"),
        ("publish(str)", lambda: broker.publish(ORDERS[7]), "publish"),
        ("publish(Document)", lambda: broker.publish(Document("7", ONE, timestamp=START)), "publish"),
        ("publish(document_id=)", lambda: broker.publish(ONE, document_id="7", timestamp=START), "publish"),
        ("publish(Path)", lambda: broker.publish(path), "read_bytes and publish"),
        ("publish(lxml)", lambda: broker.publish(tree), "tostring and publish"),
        ("publish(ElementTree)", lambda: broker.publish(plain_tree), "ElementTree's tostring and publish"),
        ("publish(fields=Fields)", lambda: broker.publish(ONE, fields=fields), "publish"),
        ("publish(fields=dict)", lambda: broker.publish(ONE, fields=FIELDS), "publish"),
        ("publish with hits", lambda: hits.publish(ONE), "publish"),
        ("publish_many of one", lambda: broker.publish_many([ONE]), "publish"),
        ("publish_many of five", lambda: broker.publish_many(5 * [ONE]), "publish, 5 times"),
        ("publish_batch of one", lambda: broker.publish_batch([ONE]), "publish"),
        ("advance, nothing due", lambda: joining.advance(START), "match"),
        ("advance_batch, nothing due", lambda: joining.advance_batch(START), "match"),
        ("a subscription by its id", lambda: broker["f7"], "match"),
        ("id in broker, len", lambda: ("f7" in broker, len(broker)), "match"),
        ("stats", broker.stats, "match"),
        ("stats with a join", joining.stats, "match"),
        ("Broker()", Broker, "match"),
        ("Fields", floors["Fields"], "match"),
        ("Fields.read", lambda: Fields.read("fields.yaml"), "Fields"),
        ("literal", lambda: sx.literal("Miller's Bay"), "match"),
        ("search_filter", lambda: sx.search_filter("title:aspirin -mice", {"title": "t", "text": "body"}), "match"),
        ("json_as_xml", lambda: sx.json_as_xml(text), "dumps and match"),
        ("read_documents of one", lambda: list(read_documents(path)), "read_bytes and publish"),
        ("read_tables of one", lambda: read_tables(path, fields)["documents"], "read_bytes and publish"),
        ("read_tables of one, drafted", lambda: read_tables(path)["documents"], "read_bytes and publish"),
        ("read_feed", lambda: _entries(FEED), "lxml's parse of the feed"),
        ("entry_content", lambda: entry_content(FEED), "lxml's parse of the feed"),
        ("Profile.split", lambda: list(Profile.load("rss").split(FEED)), "lxml's parse of the feed"),
        ("Profile.load", lambda: Profile.load("cap"), "match"),
        ("Profile.facts", lambda: cap.facts(alert), "lxml's parse of the alert"),
        ("Profile.documents", lambda: cap.documents(Document("a", alert)), "lxml's parse of the alert"),
        ("Matcher.match_batch of one", lambda: matcher.match_batch([ONE]), "match"),
        ("Matcher.match_batch", lambda: matcher.match_batch(PAYLOADS), "match_batch on Arrow"),
        ("match_batch(bytes)", lambda: broker.match_batch(PAYLOADS, threads=1), "match_batch on Arrow"),
        ("match_batch(str)", lambda: broker.match_batch(ORDERS, threads=1), "match_batch on Arrow"),
        ("match_batch(Documents)", lambda: broker.match_batch(DOCUMENTS, threads=1), "match_batch on Arrow"),
        ("match_batch(fields=)", lambda: broker.match_batch(TABLE, fields=fields, threads=1), "match_batch on Arrow"),
        ("match_batch with hits", lambda: hits.match_batch(TABLE, threads=1), "match_batch on Arrow"),
        ("publish_many(bytes)", lambda: list(broker.publish_many(PAYLOADS, threads=1)), "match_batch on Arrow"),
        ("publish_many(iterator)", lambda: broker.publish_many(iter(DOCUMENTS), threads=1), "match_batch on Arrow"),
        ("publish_batch", lambda: broker.publish_batch(TABLE, threads=1), "match_batch on Arrow"),
        ("publish with a join", lambda: list(map(_joining().publish, DOCUMENTS)), "publish_batch with a join"),
        (
            "publish_many with a join",
            lambda: _joining().publish_many(DOCUMENTS, threads=1),
            "publish_batch with a join",
        ),
        ("MatchReport.ids", report.ids, "to_pylist of the ids"),
        ("MatchReport.results", report.results, "to_pylist of the ids"),
        ("MatchReport.notifications", lambda: report.notifications(ids[:1000]), "to_pylist of the ids"),
        ("iteration", lambda: list(broker), "to_pylist of 10,000 ids"),
        ("all subscriptions by their ids", lambda: [broker[each] for each in ids], "to_pylist of 10,000 subscriptions"),
        ("register_many(dict)", lambda: Broker().register_many(FILTERS), "register_many on Arrow"),
        ("register_many(tuples)", lambda: Broker().register_many(list(FILTERS.items())), "register_many on Arrow"),
        *(
            (f"open({file})", partial(Broker.open, file), "register_many on Arrow")
            for file in ("q.txt", "q.yaml", "q.jsonl")
        ),
        ("Store.register_many", lambda: _stored(FILTERS), "register_many on Arrow"),
        ("save", lambda: broker.save("saved.sdx"), "writing the file's bytes"),
        ("load", lambda: Broker.load("rules.sdx"), "reading the file's bytes"),
        ("load(mapped=True)", lambda: Broker.load("rules.sdx", mapped=True), "reading the file's bytes"),
        ("save_state, unchanged", lambda: joining.save_state("whole.state"), "writing the state's bytes"),
        ("save_state, whole", partial(_each, joining.save_state, ("a.state", "b.state")), "writing the state twice"),
        ("restore_state", partial(_joining().restore_state, "whole.state"), "reading the state's bytes"),
        ("read_documents(folder)", lambda: list(read_documents("inbox")), "reading the files"),
        ("read_documents(dump)", lambda: list(read_documents("dump.xml", record="order")), "parsing the records"),
        ("read_documents(gzip)", lambda: list(read_documents("dump.xml.gz", record="order")), "parsing the records"),
        ("read_tables(dump)", floors["read_tables with fields"], "match_batch with fields"),
        ("read_tables(folder)", lambda: read_tables("inbox", fields)["documents"], "reading the files"),
        (
            "read_tables, drafted",
            lambda: read_tables("dump.xml", record="order")["documents"],
            "read_tables with fields",
        ),
        (
            "Tables.stream",
            lambda: read_tables("dump.xml", fields, record="order").stream().read_all(),
            "read_tables with fields",
        ),
        (
            "Tables.write",
            lambda: read_tables("dump.xml", fields, record="order").write("t.parquet", overwrite=True),
            "read_tables with fields",
        ),
    ]
    for language, queries in QUERIES.items():
        many = [sx.Subscription(name, query, language) for name, query in queries.items()]
        adding = f"register_many of 100 in {language}"
        changing = f"the same in two calls, in {language}"
        floors[adding] = partial(_register_many, many)
        floors[changing] = partial(_change, _broker(), [many])
        rows += [
            (
                f"check 100 in {language}",
                partial(_each, partial(sx.check, language=language), queries.values()),
                adding,
            ),
            (f"register 100 in {language}", partial(_register, many), adding),
            (f"register and unregister 100 in {language}", partial(_change, _broker(), many), changing),
        ]
    return floors, rows


def _commands(matcher: Matcher) -> list[tuple[str, Work]]:
    def match(source: str, documents: str, **options: Any) -> Work:
        return lambda: Broker.open(source).match_batch(read_documents(documents, **options))

    def convert(source: str) -> Work:
        return lambda: read_tables(source).write("t.parquet", overwrite=True)

    def change_index() -> None:
        broker = Broker.load("saved.sdx")
        broker.unregister("f1")
        broker.save("changed.sdx")

    return [
        ("match -s one.txt inbox/7.xml", match("one.txt", "inbox/7.xml")),
        ("match -s one.txt --json inbox/7.xml", match("one.txt", "inbox/7.xml")),
        ("match -s q.txt inbox", match("q.txt", "inbox")),
        ("match -s q.txt --nodes --json inbox", match("q.txt", "inbox")),
        ("match -s rules.sdx --json --record order dump.xml", match("rules.sdx", "dump.xml", record="order")),
        ("match -s rules.sdx --json orders.parquet", lambda: Broker.load("rules.sdx").match_batch(TABLE)),
        ("explain -s one.txt inbox/7.xml", lambda: Broker.open("one.txt").explain("1", ONE)),
        ("explain -s q.txt --subscription-id 8 inbox/7.xml", lambda: Broker.open("q.txt").explain("8", ONE)),
        ("convert inbox/7.xml -o t.parquet --overwrite", convert("inbox/7.xml")),
        ("convert inbox -o t.parquet --overwrite", convert("inbox")),
        ("fields inbox/7.xml", lambda: read_tables("inbox/7.xml").fields),
        ("fields inbox", lambda: read_tables("inbox").fields),
        ("check one.txt", lambda: Broker.open("one.txt")),
        ("check q.yaml", lambda: Broker.open("q.yaml")),
        ("index build -s q.txt -o built.sdx", lambda: Broker.open("q.txt").save("changed.sdx")),
        ("index info rules.sdx", lambda: Broker.load("rules.sdx").stats()),
        ("index remove saved.sdx f2{}", change_index),
        ("relational register other.db -s one.txt", lambda: _stored({"1": "/order"})),
        ("relational unregister other.db 1", lambda: _stored({})),
        ("relational explain rules.db inbox/7.xml", lambda: matcher.explain([ONE])),
        ("workload make stock -q 1000 -o stock{}", lambda: _generate(1000)),
        ("workload sets", lambda: workloads.describe("stock")),
    ]


def _broker(**options: Any) -> Broker:
    receipts = [sx.Subscription(f"t{number}", RECEIPT % number, "xquery") for number in range(10)]
    return Broker.open(FILTERS, SEARCHES, receipts, **options)


def _joining() -> Broker:
    return Broker.open([sx.Subscription("unshipped", JOIN % 0, "xscl")])


def _write_files(broker: Broker) -> None:
    entries = [{"id": name, "query": query} for name, query in FILTERS.items()]
    files = {f"inbox/{number}.xml": order for number, order in enumerate(ORDERS)} | {
        "dump.xml": f"<orders>{''.join(ORDERS)}</orders>",
        "one.txt": "/order[@total > 5]",
        "q.txt": "\n".join(FILTERS.values()),
        "q.jsonl": "\n".join(map(json.dumps, entries)),
        "q.yaml": yaml.safe_dump(entries),
        "fields.yaml": json.dumps({"fields": FIELDS}),
    }
    Path("inbox").mkdir()
    for name, text in files.items():
        Path(name).write_text(text, encoding="utf-8")
    Path("dump.xml.gz").write_bytes(gzip.compress(files["dump.xml"].encode()))
    pq.write_table(TABLE, "orders.parquet")
    broker.save("rules.sdx")


def _each(call: Callable[[Any], object], items: Iterable[Any]) -> None:
    for item in items:
        call(item)


def _register(subscriptions: list[sx.Subscription]) -> None:
    _each(Broker().register, subscriptions)


def _register_many(subscriptions: list[sx.Subscription]) -> None:
    report = Broker().register_many(subscriptions)
    assert not report.refused


def _change(broker: Broker, changes: list[Any]) -> None:
    """Register and then unregister. Each change is one subscription, or a list of them."""
    for change in changes:
        (broker.register_many if isinstance(change, list) else broker.register)(change)
    for change in changes:
        broker.unregister(
            [each.subscription_id for each in change] if isinstance(change, list) else change.subscription_id
        )


def _stored(queries: dict[str, str]) -> None:
    with Store() as store:
        store.register_many(queries)


def _generate(subscriptions: int) -> None:
    workload = workloads.load("stock", subscriptions=subscriptions)
    list(workload.documents)
    list(workload.subscriptions)


def _entries(payload: str) -> list[bytes | str]:
    feed = read_feed(payload)
    assert feed is not None
    return [entry.payload for entry in feed.entries()]


def _command(line: str) -> Work:
    """`{}` stands for the number of the run, in a command that cannot be repeated as it is."""
    runs = count()

    def work() -> None:
        arguments = [sys.executable, "-m", "sardonyx", *line.format(next(runs)).split()]
        done = subprocess.run(arguments, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr

    return work


def _seconds(work: Work) -> float:
    """CPU time of one call, with that of its processes. A fast call is repeated for at least 10 ms."""

    def clock() -> float:
        return time.process_time() + sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])

    calls = 1
    while True:
        began = clock()
        for _ in range(calls):
            work()
        if (spent := clock() - began) >= 0.01:
            return spent / calls
        calls *= 4


def _medians(works: list[Work], rounds: int) -> list[float]:
    times = [list(map(_seconds, works)) for _ in range(rounds)]
    return list(map(statistics.median, zip(*times, strict=True)))


def _figure(title: str, name: str, floor: str, seconds: float, least: float) -> Figure:
    details = {"call_us": seconds * 1e6, "floor_us": least * 1e6}
    return Figure(title, f"{name} / {floor}", seconds / least, "times", details=details)
