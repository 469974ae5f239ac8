"""Searches with groups of alternatives on whole real feeds, beside searches for two plain words."""

from __future__ import annotations

import random
import re
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack

from lxml import etree

from benchmarks.contenders import Local, Process, interleaved_us, sardonyx
from benchmarks.data import feed_files
from benchmarks.measure import Figure
from sardonyx import Broker

__all__ = ["FORMS", "feeds", "queries", "require_naive_answers", "run", "vocabulary"]

_PLAIN, _GROUPS = "two plain words", "groups"
_COMMONEST = 50
"""So many words of titles are too common for an alert."""
_ASKED_OF_NAIVE = 100
"""Of each feed's matches, and of the other searches."""


def _groups(words: Sequence[str], chance: random.Random) -> str:
    groups = [f"({' OR '.join(chance.sample(words, chance.randint(1, 4)))})" for _ in range(chance.randint(2, 3))]
    return " ".join(groups + [f"-{chance.choice(words)}" for _ in range(chance.randint(0, 2))])


FORMS: dict[str, Callable[[Sequence[str], random.Random], str]] = {
    _PLAIN: lambda words, chance: " ".join(chance.sample(words, 2)),
    _GROUPS: _groups,
    "common words with exclusions": lambda words, chance: "({} OR {}) -{} -{}".format(
        *chance.sample(words[:100], 2), *chance.sample(words, 2)
    ),
}
"""A search, from the vocabulary and a source of chance."""


def _titles(feed: bytes) -> list[str]:
    try:
        return [item.findtext("title", "") for item in etree.fromstring(feed).iter("item")]
    except etree.XMLSyntaxError:
        return []


def feeds() -> list[bytes]:
    """The RSS feeds whose items have titles."""
    return [feed for feed in feed_files() if any(_titles(feed))]


def vocabulary(documents: Sequence[bytes]) -> list[str]:
    """The words of four ASCII letters or more in the titles, without the commonest."""
    counts = Counter(re.findall("[a-z]{4,}", " ".join(" ".join(_titles(feed)) for feed in documents).lower()))
    return [word for word, _ in counts.most_common()][_COMMONEST:]


def queries(form: str, words: Sequence[str], count: int) -> list[str]:
    """Filters of one of `FORMS`."""
    chance = random.Random(1)
    return [f"//item[sx:search(title | description, '{FORMS[form](words, chance)}')]" for _ in range(count)]


def require_naive_answers(some: Sequence[str], documents: Sequence[bytes], answers: Sequence[Sequence[int]]) -> None:
    """Ask the naive matcher about each feed: samples of the searches that were found, and of all."""
    chance = random.Random(2)
    for at, (document, found) in enumerate(zip(documents, answers, strict=True)):
        samples = (chance.sample(pool, min(len(pool), _ASKED_OF_NAIVE)) for pool in (found, range(len(some))))
        asked = set().union(*samples)
        naive = Broker(matcher="naive")
        naive.register_many((str(number), some[number]) for number in sorted(asked))
        if differing := set(map(int, naive.match(document))) ^ (asked & set(found)):
            raise AssertionError(f"feed {at}: the naive matcher disagrees about {some[min(differing)]}")


def run(full: bool) -> Iterator[Figure]:
    """Time for a feed, and its ratio to that of two plain words. A search that is undecided ends the benchmark."""
    documents = feeds()
    words = vocabulary(documents)
    yield Figure("searches", f"mean size of {len(documents)} feeds", sum(map(len, documents)) / len(documents), "bytes")
    yield Figure("searches", "vocabulary", len(words), "words")
    for count in (10_000, 50_000, 100_000) if full else (100_000,):
        title = f"{count:,} searches"
        with ExitStack() as stack:
            contenders: dict[str, Local | Process] = {}
            for form in FORMS:
                some = queries(form, words, count)
                process = contenders[form] = stack.enter_context(sardonyx(sys.executable, some, documents))
                require_naive_answers(some, documents, process.answers)
                yield Figure(title, f"{form}, matches", sum(map(len, process.answers)) / len(documents), "a feed")
                yield Figure(title, f"{form}, peak memory", process.peak_megabytes(), "MB")
            times = interleaved_us(contenders, 15 if full else 5)
        for form in FORMS:
            yield Figure(title, form, times[form], "µs")
        yield Figure(title, f"{_GROUPS} / {_PLAIN}", times[_GROUPS] / times[_PLAIN], "times", 5)
