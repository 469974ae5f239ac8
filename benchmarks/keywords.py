"""100,000 subscriptions of words, patterns or dates on real feed items, against as many plain `contains`."""

from __future__ import annotations

import random
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import UTC, datetime, timedelta

from lxml import etree

from benchmarks.contenders import Local, Process, interleaved_us, sardonyx
from benchmarks.data import feed_files
from benchmarks.measure import Figure
from sardonyx import Broker

__all__ = ["FORMS", "items", "queries", "run", "vocabulary"]

_COUNT = 100_000
_PLAIN = "plain contains"
_FIRST_DAY = datetime(2015, 1, 1, tzinfo=UTC)


def _period(chance: random.Random) -> str:
    start = _FIRST_DAY + timedelta(hours=chance.randrange(10 * 365 * 24))
    since, until = (f"xs:dateTime('{each.isoformat()}')" for each in (start, start + timedelta(days=7)))
    return f"parse-ietf-date(pubDate) >= {since} and parse-ietf-date(pubDate) < {until}"


FORMS: dict[str, tuple[str, Callable[[str, str, str, random.Random], str]]] = {
    _PLAIN: ("xpath", lambda field, a, *_: f"contains({field}, '{a}')"),
    "ignoring case": ("xpath", lambda field, a, *_: f"contains(lower-case({field}), '{a}')"),
    "translate with the word's letters": (
        "xpath",
        lambda field, a, *_: f"contains(translate({field}, '{a.upper()}', '{a}'), '{a}')",
    ),
    "a word": ("xpath", lambda field, a, *_: f"sx:contains-words({field}, '{a}')"),
    "two words with and": (
        "xpath",
        lambda field, a, b, _: f"sx:contains-words({field}, '{a}') and sx:contains-words({field}, '{b}')",
    ),
    "two words with and not": (
        "xpath",
        lambda field, a, b, _: f"sx:contains-words({field}, '{a}') and not(sx:contains-words({field}, '{b}'))",
    ),
    "a search for a word": ("xpath", lambda field, a, *_: f"sx:search({field}, '{a}')"),
    "a search for two words": ("xpath", lambda field, a, b, _: f"sx:search({field}, '{a} {b}')"),
    "a search with an exclusion": ("xpath", lambda field, a, b, _: f"sx:search({field}, '{a} -{b}')"),
    "a pattern with a literal": ("xpath", lambda field, a, *_: f"matches({field}, '{a}\\w*\\s+\\w+', 'i')"),
    "distinct patterns": ("xpath", lambda field, a, b, _: f"matches({field}, '{a}\\w*\\W+{b}', 'i')"),
    "a week of dates": ("xpath3", lambda _field, _a, _b, chance: _period(chance)),
    "a word, and no older than some hours": (
        "xpath3",
        lambda field, a, _, chance: (
            f"sx:contains-words({field}, '{a}') and parse-ietf-date(pubDate) > current-dateTime() - "
            f"xs:dayTimeDuration('PT{chance.randrange(1, 200_000)}H')"
        ),
    ),
}
"""Language and condition, from the field, two words and a source of chance."""

_AS_WHOLE_WORDS = {
    "a search for a word": "a word",
    "a search for two words": "two words with and",
    "a search with an exclusion": "two words with and not",
}
"""For each search, the form that asks `sx:contains-words` for the same words."""


def items() -> list[bytes]:
    """The RSS items with title, description and date in the feeds."""
    found = []
    for feed in feed_files():
        try:
            root = etree.fromstring(feed)
        except etree.XMLSyntaxError:
            continue
        found += [
            etree.tostring(item, encoding="UTF-8", with_tail=False)
            for item in root.iter("item")
            if all(item.findtext(name) for name in ("title", "description", "pubDate"))
        ]
    return found


def vocabulary(documents: list[bytes]) -> list[str]:
    """The distinct words of three ASCII letters or more in titles and descriptions, in lower case."""
    texts = (etree.fromstring(each).findtext(name, "") for each in documents for name in ("title", "description"))
    return sorted({word for text in texts for word in re.findall(r"\b[a-z]{3,}\b", text.lower())})


def queries(form: str, field: str, words: list[str], count: int) -> list[str]:
    """Filters of one of `FORMS`; all forms draw the same words."""
    drawing, chance = random.Random(1), random.Random(2)
    return [f"/item[{FORMS[form][1](field, *drawing.sample(words, 2), chance)}]" for _ in range(count)]


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """Time per item as a multiple of that of plain `contains` on the same field, and peak memory.

    `against` is the interpreter of another installation. It gets only titles and no searches: 0.2.0 has no
    `sx:search`, and exceeds its budget on long descriptions.
    """
    every = items()
    documents, words = every if full else every[::5], vocabulary(every)
    yield Figure("keywords", f"mean size of {len(documents)} items", sum(map(len, documents)) / len(documents), "bytes")
    yield Figure("keywords", "vocabulary", len(words), "words")
    with sardonyx(sys.executable, [], documents) as empty:
        yield Figure("keywords", "peak memory without subscriptions", (base := empty.peak_megabytes()), "MB")
    for field in ("title", "description"):
        title = f"keywords in the {field}"
        with ExitStack() as stack:
            contenders: dict[str, Local | Process] = {}
            others: dict[str, Local | Process] = {}
            for form, (language, _) in FORMS.items():
                some = queries(form, field, words, _COUNT)
                process = stack.enter_context(sardonyx(sys.executable, some, documents, language=language))
                contenders[form] = process
                if against and field == "title" and form not in _AS_WHOLE_WORDS:
                    others[f"other, {form}"] = stack.enter_context(
                        sardonyx(against, some, documents, language=language)
                    )
                broker = Broker()
                broker.register_many(
                    {"subscription_id": str(n), "query": q, "language": language} for n, q in enumerate(some)
                )
                yield Figure(title, f"{form}, undecided", len(broker.match_batch(documents).errors), "pairs", 0)
                yield Figure(title, f"{form}, matches", sum(map(len, process.answers)) / len(documents), "an item")
                yield Figure(title, f"{form}, peak memory added", process.peak_megabytes() - base, "MB", 200)
            times = interleaved_us(contenders | others, 15 if full else 5)
        for form in FORMS:
            yield Figure(title, form, times[form], "µs")
            if form != _PLAIN:
                yield Figure(title, f"{form} / {_PLAIN}", times[form] / times[_PLAIN], "times", 5)
            if other := times.get(f"other, {form}"):
                yield Figure(title, f"{form}, against the other", times[form] / other, "times")
        for search, whole in _AS_WHOLE_WORDS.items():
            yield Figure(title, f"{search} / {whole}", times[search] / times[whole], "times", 2)
