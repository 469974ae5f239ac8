"""Searches with many terms: their answers, and that their cost follows the text."""

import random

import pytest

from sardonyx import Broker, BrokerSettings, Limits
from tests.property.profiles import SEED, rounds

_WORDS = ("ab", "abc", "abcd", "b", "bc", "c", "cd", "d", "e", "f", "g", "h")


def drawn(chance: random.Random, depth: int, texts: list[str]) -> tuple[str, set[str]]:
    """A search with prefixes, and the texts that satisfy it."""
    if depth == 0:
        term, star = " ".join(chance.choices(_WORDS, k=chance.choice((1, 1, 2)))), chance.choice(("", "", "*"))
        search, found = f'"{term}{star}"', {text for text in texts if f" {term}{'' if star else ' '}" in f" {text} "}
    else:
        parts = [drawn(chance, depth - 1, texts) for _ in range(chance.randint(2, 4))]
        joint, combine = (" OR ", set.union) if depth % 2 else (" ", set.intersection)
        search, found = f"({joint.join(part for part, _ in parts)})", combine(*(found for _, found in parts))
    return (f"-{search}", set(texts) - found) if chance.random() < 0.2 else (search, found)


@rounds(10, 2_000)
@pytest.mark.parametrize("matcher", ["inverted", "naive"])
def test_answers_are_those_of_the_definition(count: int, matcher: str) -> None:
    for seed in range(count):
        chance = random.Random(SEED * 1_000_003 + seed)
        texts = [" ".join(chance.choices(_WORDS, k=chance.randrange(8))) for _ in range(12)]
        searches = [drawn(chance, chance.choice((3, 4)), texts) for _ in range(4)]
        broker = Broker(matcher=matcher)
        broker.register_many(
            (str(n), f"//t[sx:search(., '{each}', 'prefixes')]") for n, (each, _) in enumerate(searches)
        )
        for text in texts:
            expected = [str(n) for n, (_, found) in enumerate(searches) if text in found]
            assert sorted(broker.match(f"<t>{text}</t>")) == expected, (seed, text)


@pytest.mark.parametrize("count", [100, 3_000])
def test_a_list_of_names_costs_what_reading_the_text_does(count: int) -> None:
    """Looking for each name in each record would cost more than the limit."""
    names = " OR ".join(f'"name{n} ltd"' for n in range(count))
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=400_000)))
    broker.register_many((word, f"//l[sx:search(s, '({names}) {word}')]") for word in ("fined", "sold"))
    records = "".join(f"<l><s>name{n} and others were sold</s></l>" for n in range(500))
    assert broker.match(f"<o>{records}<l><s>Name99 Ltd was fined</s></l></o>") == ["fined"]
