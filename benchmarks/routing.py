"""Routing between sites (Diao, Rizvi and Franklin, VLDB 2004): links, partitions of a population, and wire formats."""

from __future__ import annotations

import gzip
import random
import statistics
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any
from xml.parsers import expat

import pyarrow as pa

from benchmarks.data import alerts, nitf_documents, random_paths
from benchmarks.measure import Figure, in_turns_ms, median_ratio
from benchmarks.population import bare_parse
from sardonyx import Broker, BrokerSettings, Document
from sardonyx.kafka.records import Received, Record
from sardonyx.routing import Interests, Partitions, Router, Sites
from sardonyx.routing.records import Arrival, arrivals

__all__ = ["main_experiment", "run"]

_LINKS = 8


def _routed(queries: list[str], documents: list[bytes], rare: int) -> tuple[Broker, Callable[[], object]]:
    """The work of routing against queries behind links; behind the last `rare` of these nobody wants any of them."""
    broker = Broker()
    ids = [f"{number % (_LINKS - rare)}\n{number}" for number in range(len(queries))]
    unwanted = [f"{_LINKS - 1 - number % rare}\n{number}" for number in range(1000 * rare)]
    texts = [*queries, *(f"//body[@unwanted = {number}]" for number in range(len(unwanted)))]
    broker.register_many(pa.table({"subscription_id": [*ids, *unwanted], "query": texts}))
    broker.compact()
    payloads = pa.array(documents, pa.binary())
    return broker, lambda: broker.index.route_batch(payloads)


def _links(full: bool) -> Iterator[Figure]:
    documents = nitf_documents()
    queries = random_paths(500_000)
    bare, payloads = bare_parse(documents), pa.array(documents, pa.binary())
    for rare in (0, 1):
        broker, routed = _routed(queries, documents, rare)
        routed()
        works = [bare, routed, lambda broker=broker: broker.match_batch(payloads, threads=1)]  # type: ignore[misc]
        own, ours, all_ids = in_turns_ms(works, 15 if full else 5, len(documents))
        name = f"routing, {len(queries):,} paths behind {_LINKS} links"
        kind = "" if not rare else ", one of which wants nothing"
        yield Figure(name, f"routing{kind}", 1000 * statistics.median(ours), "µs/document")
        yield Figure(name, f"against the bare parse{kind}", median_ratio(ours, own), "times", 1.5)
        yield Figure(name, f"all matches against the bare parse{kind}", median_ratio(all_ids, own), "times")


_FIELDS, _VALUES, _PARTITIONS = 10, 100, 200
_SAMPLE = 100_000
"""The subscriptions from which the partitions are planned."""


def _message(draw: random.Random, repeated: int) -> str:
    fields = (f"<f{at} v='{draw.randrange(_VALUES)}'/>" for at in range(_FIELDS) for _ in range(repeated))
    return f"<m>{''.join(fields)}</m>"


def main_experiment(
    count: int = 1_000_000, repetitions: Sequence[int] = (1, 2, 3, 4, 5), messages: int = 200
) -> Iterator[Figure]:
    """Figure 9: the share of the partitions that a message needs, by how often its element names repeat.

    Random partitions get the benefit of perfect routing: only those with a matching query count.
    """
    draw = random.Random(9)
    pairs = (draw.sample(range(_FIELDS), 2) for _ in range(count))
    queries = [f"/m[f{a}/@v = '{draw.randrange(_VALUES)}'][f{b}/@v = '{draw.randrange(_VALUES)}']" for a, b in pairs]
    subscriptions = pa.table({"subscription_id": list(map(str, range(count))), "query": queries})
    broker = Broker()
    broker.register_many(subscriptions)
    partitions = Partitions.balanced(subscriptions.slice(0, _SAMPLE), _PARTITIONS)
    by_values, at_random = partitions.place(subscriptions).to_pylist(), draw.choices(range(_PARTITIONS), k=count)
    title = "routing, figure 9"
    unit = f"% of {_PARTITIONS} partitions"
    axis = "occurrences of each element name"
    caption = (
        "A Broker finds the matches. The paper's text gives only the bound without repetition. "
        "It says that a little repetition makes a message match almost all random partitions."
    )
    # Without repetition, the paper promises at most one partition for each pattern.
    bound = 100 * _FIELDS / _PARTITIONS
    for repeated in repetitions:
        documents = [_message(draw, repeated) for _ in range(messages)]
        matches = [list(map(int, ids)) for ids in broker.match_batch(documents).ids()]
        visited = partitions.visited(documents)
        needed = [{by_values[query] for query in found} for found in matches]
        if not all(map(set.issubset, needed, visited, strict=False)):
            raise AssertionError("a message does not visit the partition of a query that it matches")
        curves = {
            "random, with a match": [{at_random[query] for query in found} for found in matches],
            "by values, visited": visited,
            "by values, with a match": needed,
        }
        details = {"queries": count, "matches_per_message": statistics.mean(map(len, matches))}
        for name, each in curves.items():
            share = 100 * statistics.mean(map(len, each)) / _PARTITIONS
            bar = bound if repeated == 1 and each is visited else None
            yield Figure(title, name, share, unit, bar, details=details, at=repeated, axis=axis, caption=caption)
    yield Figure(title, "by values, at most", bound, unit, at=1, axis=axis, is_from_paper=True)
    largest = max(Counter(by_values).values()) * _PARTITIONS / count
    yield Figure(title, "by values, largest partition against the mean", largest, "times")


def _numbered(documents: Sequence[bytes]) -> list[bytes]:
    """Documents in document order with numbers for names that all share, as binary formats write them."""
    names: dict[str, int] = {}
    written = []

    def number(name: str) -> bytes:
        return names.setdefault(name, len(names)).to_bytes(2, "little")

    def text(value: str) -> bytes:
        data = value.encode()
        return len(data).to_bytes(2 if len(data) < 1 << 16 else 4, "little") + data

    for document in documents:
        parts: list[bytes] = []
        parser = expat.ParserCreate()
        parser.buffer_text = True
        parser.StartElementHandler = lambda name, given, parts=parts: parts.append(  # type: ignore[misc]
            b"<" + number(name) + b"".join(b"@" + number(key) + text(value) for key, value in given.items())
        )
        parser.EndElementHandler = lambda _, parts=parts: parts.append(b">")  # type: ignore[misc]
        parser.CharacterDataHandler = lambda data, parts=parts: parts.append(b"'" + text(data))  # type: ignore[misc]
        parser.Parse(document, True)
        written.append(b"".join(parts))
    return written


def _formats(_full: bool) -> Iterator[Figure]:
    """The comparison of section 4.3.2: sizes, and what packing and unpacking take of a processor."""
    import zstandard

    for kind, documents in (("articles", nitf_documents()), ("alerts", alerts())):
        training, given = documents[::2], documents[1::2]
        dictionary = zstandard.train_dictionary(64 << 10, training)
        plain, open_plain = zstandard.ZstdCompressor(level=3), zstandard.ZstdDecompressor()
        trained = zstandard.ZstdCompressor(level=3, dict_data=dictionary)
        open_trained = zstandard.ZstdDecompressor(dict_data=dictionary)
        hundreds = [b"".join(given[at : at + 100]) for at in range(0, len(given), 100)]
        formats: dict[str, tuple[list[bytes], Callable[[bytes], bytes], Callable[[bytes], bytes]]] = {
            "text": (given, bytes, bytes),
            "gzip": (given, lambda data: gzip.compress(data, 6), gzip.decompress),
            "zstd": (given, plain.compress, open_plain.decompress),
            "zstd, dictionary": (given, trained.compress, open_trained.decompress),
            "zstd over 100 documents": (hundreds, plain.compress, open_plain.decompress),
            "names as numbers": (_numbered(given), bytes, bytes),
        }
        size = sum(map(len, given))
        for name, (messages, pack, unpack) in formats.items():
            packed = [pack(message) for message in messages]
            yield Figure(f"wire formats, {kind}", name, 100 * sum(map(len, packed)) / size, "% of the text")
            if pack is bytes:
                continue
            for what, work, over in (("packing", pack, messages), ("unpacking", unpack, packed)):
                took = min(_processor_seconds(work, over) for _ in range(5)) / len(given)
                yield Figure(f"wire formats, {kind}", f"{name}, {what}", 1e6 * took, "µs/document")


def _processor_seconds(work: Callable[[Any], object], messages: Sequence[object]) -> float:
    began = time.process_time()
    for message in messages:
        work(message)
    return time.process_time() - began


def _order_batch(draw: random.Random, number: int) -> Document:
    """Ten orders of 5 to 40 lines, with a note."""

    def line() -> str:
        sku, price = draw.randrange(100_000), draw.randrange(100, 10_000) / 100
        return f"<line><sku>K{sku}</sku><name>article {sku}</name><price>{price}</price></line>"

    def order() -> str:
        lines = "".join(line() for _ in range(draw.randrange(5, 41)))
        note = " ".join(f"word{draw.randrange(1000)}" for _ in range(100))
        return f"<order customer='{draw.randrange(2000)}'>{lines}<note>{note}</note></order>"

    return Document(str(number), f"<orders>{''.join(order() for _ in range(10))}</orders>".encode())


def _early_transformation(_full: bool) -> Iterator[Figure]:
    """Section 4.2.2: bytes on a link and on the two behind it, whose sites have 500 customers each."""
    draw, links = random.Random(4), [("source", "hub"), ("hub", "east"), ("hub", "west")]
    documents = [Arrival(_order_batch(draw, number)) for number in range(200)]
    total = "count($o/line), sum($o/line/price)"
    results = {"east": total, "west": f"{total}, substring($o/note, 1, 40)"}
    interests = []
    for first, (site, result) in enumerate(results.items()):
        customers = [str(number) for number in range(first, 2000, 4)]
        queries = [f"for $o in /orders/order where $o/@customer = '{n}' return <r>{{{result}}}</r>" for n in customers]
        table = pa.table({"subscription_id": customers, "query": queries, "language": ["xquery"] * len(queries)})
        interests.append(Interests.of(site, 1, table))

    def routing(without: list[str]) -> Callable[[list[Arrival]], list[Record]]:
        source, hub = (Router(site, Sites(links), Broker(BrokerSettings(threads=1))) for site in ("source", "hub"))
        for news in (*interests, Interests("hub", 1, interests[0].queries.slice(0, 0))):
            for router in (source, hub):
                router.learn(replace(news, queries=news.queries.drop_columns(without)))

        def route(published: list[Arrival]) -> list[Record]:
            sent = source.route(published)
            onward = hub.route(arrivals((Received(*one[1:], 0, 0, None, "source") for one in sent), "hub", {})[0])
            return [record for record in sent + onward if record.topic != "link.source"]

        return route

    name = "early transformation, 1,000 subscriptions to orders"
    forms = {"whole": ["needs", "sharper", "steps"], "projected": ["steps"], "restructured": []}
    works = [routing(without) for without in forms.values()]
    rounds = [[_processor_seconds(work, [documents]) for work in works] for _ in range(5)]
    times = list(zip(*rounds, strict=True))
    for form, work, took in zip(forms, works, times, strict=True):
        sizes: Counter[str] = Counter()
        for record in work(documents):
            sizes[record.topic] += len(record.value) + len(dict(record.headers).get("parts", b""))
        for link, size in sorted(sizes.items()):
            yield Figure(name, f"{form}, {link}", size / len(documents), "bytes/document")
        yield Figure(name, f"{form}, CPU time against whole", median_ratio(took, times[0]), "times")


def run(full: bool) -> Iterator[Figure]:
    """Links, partitions, early transformation and formats."""
    yield from _links(full)
    yield from main_experiment(1_000_000 if full else 100_000)
    yield from _early_transformation(full)
    yield from _formats(full)
