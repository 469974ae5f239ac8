"""Random searches of the whole syntax give the matches and hits of an independent model, and the matches of Lucene."""

import re
from collections.abc import Iterator, Sequence
from functools import cache
from random import Random
from typing import NamedTuple

import pytest
from benchmarks import data
from benchmarks.literature import DEFAULT, FIELDS

from sardonyx import Broker, BrokerSettings, Hit, search_filter
from tests.property.profiles import SEED, rounds
from tests.support.generators.text_searches import Searches, constructed_record, spelled
from tests.support.oracles import lucene
from tests.support.oracles.search_text import Occurrence, Text
from tests.support.oracles.searches import Hits, Record, Search

SEARCHES = 150
MATCHERS = ("inverted", "naive")
_DEFAULT_NODES = " | ".join(FIELDS[name] for name in DEFAULT)


class Alert(NamedTuple):
    search: Search
    text: str
    query: str


@cache
def citations(count: int) -> tuple[list[bytes], list[bytes]]:
    """Real records, and those among them that have superscripts, subscripts or symbols."""
    payloads = data.citations(count)
    return payloads, [payload for payload in payloads if re.search(rb"<su[bp]>|\w\+", payload)] or payloads


def real_records(chance: Random, among: int) -> list[Record]:
    payloads = [payload for pool in citations(among) for payload in chance.sample(pool, 8)]
    return [Record(payload, FIELDS, DEFAULT) for payload in payloads]


def constructed_records(chance: Random, _among: int) -> list[Record]:
    return [Record(constructed_record(chance), FIELDS, DEFAULT) for _ in range(16)]


def alerts(records: Sequence[Record], chance: Random, count: int) -> Iterator[Alert]:
    """Two thirds come from a visitor, and may name fields. The others are calls of `sx:search`."""
    searches = Searches(records, chance)
    for number in range(count):
        is_of_visitor = number % 3 > 0
        search = searches.search(has_fields=is_of_visitor)
        text = spelled(search, chance)
        if is_of_visitor:
            yield Alert(search, text, search_filter(text, FIELDS, default=list(DEFAULT)))
        else:
            option = chance.choice(("", ", 'prefixes'"))
            yield Alert(search, text, f"/PubmedArticle[sx:search({_DEFAULT_NODES}, '{text}'{option})]")


def registered(population: Sequence[Alert], matcher: str, hits: bool = False) -> Broker:
    broker = Broker(BrokerSettings(matcher=matcher), hits=hits)
    assert not broker.register_many((str(number), alert.query) for number, alert in enumerate(population)).refused
    return broker


def without_spaces(text: str) -> str:
    return "".join(text.split())


def check_passage(hit: Hit, text: Text, occurrences: set[Occurrence]) -> None:
    """The passage marks the first occurrence among its neighbours. A prefix may mark a word or its first part."""
    before, marked, after = map(
        without_spaces, (hit.passage[: hit.start], hit.passage[hit.start : hit.end], hit.passage[hit.end :])
    )
    start = min(occurrences).start
    ends = {without_spaces(text.visible[start : one.end]): one.end for one in occurrences if one.start == start}
    assert marked in ends
    assert without_spaces(text.visible[:start]).endswith(before.removeprefix("…"))
    assert without_spaces(text.visible[ends[marked] :]).startswith(after.removesuffix("…"))


def check_hits(hits: Sequence[Hit], expected: Hits, record: Record) -> None:
    texts = {text.path: text for texts in record.fields.values() for text in texts}
    tree = record.root.getroottree()
    places = [(hit.term, texts[tree.getpath(*tree.xpath(hit.node))]) for hit in hits]
    counts = sorted((term, text.path, hit.count) for (term, text), hit in zip(places, hits, strict=True))
    assert counts == sorted(
        (term, text.path, len({one.start for one in occurrences})) for (term, text), occurrences in expected.items()
    )
    for (term, text), hit in zip(places, hits, strict=True):
        check_passage(hit, text, expected[term, text])


@rounds(3, 100, few=1)
@pytest.mark.parametrize("draw", [real_records, constructed_records], ids=["real", "constructed"])
def test_matches_and_hits_are_those_of_the_model(count, draw):
    for seed in range(SEED, SEED + count):
        chance = Random(seed)
        records = draw(chance, min(5_000, 400 * count))
        population = list(alerts(records, chance, SEARCHES))
        expected = [[record.hits(alert.search) for alert in population] for record in records]
        assert 0.05 < sum(hits is not None for row in expected for hits in row) / len(records) / SEARCHES < 0.8
        for matcher in MATCHERS:
            broker = registered(population, matcher, hits=True)
            plain = registered(population, matcher).match_batch([record.payload for record in records]).ids()
            for record, ids, row in zip(records, plain, expected, strict=True):
                notified = {each.subscription_id: each.hits for each in broker.publish(record.payload)}
                assert sorted(notified) == sorted(ids)
                for number, (alert, hits) in enumerate(zip(population, row, strict=True)):
                    try:
                        assert (str(number) in notified) == (hits is not None)
                        if hits is not None:
                            check_hits(notified[str(number)], hits, record)
                    except AssertionError as error:
                        error.add_note(f"seed {seed}, {matcher}: {alert.text}")
                        error.add_note("\n".join(text.visible for texts in record.fields.values() for text in texts))
                        raise


@pytest.mark.soak
@pytest.mark.timeout(1_800)
def test_matches_are_those_of_lucene_where_it_tokenises_alike():
    chance = Random(SEED)
    payloads = [*chance.sample(data.citations(5_000), 300), *(constructed_record(chance) for _ in range(300))]
    records = list(filter(lucene.tokenises_alike, (Record(payload, FIELDS, DEFAULT) for payload in payloads)))
    population = [alert for alert in alerts(records, chance, 4_000) if lucene.can_express(alert.search)]
    assert len(records) > 250
    assert len(population) > 1_500
    with lucene.monitor([alert.search for alert in population], records) as monitor:
        configuration = lucene.Configuration(passes=0, decomposes=False, highlights=False, batch=len(records))
        expected = monitor.matches(configuration, len(records))
    assert sum(map(len, expected)) > 10_000
    # The naive matcher reads a record again for each search.
    for matcher, count in zip(MATCHERS, (len(records), 40), strict=True):
        found = registered(population, matcher).match_batch([record.payload for record in records[:count]]).ids()
        for at, (ours, theirs) in enumerate(zip(found, expected[:count], strict=True)):
            assert [population[number].text for number in set(map(int, ours)) ^ set(theirs)] == [], (matcher, at)
