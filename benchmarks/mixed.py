"""100,000 filters of nine everyday shapes, some of which match, on real documents beside the parse of pugixml."""

from __future__ import annotations

import re
import string
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from random import Random
from statistics import fmean, geometric_mean

import pyarrow as pa
from lxml import etree

from benchmarks.contenders import Local, Process, interleaved_us, require_same_answers, sardonyx
from benchmarks.data import REAL_CORPORA, corpus, repeated
from benchmarks.measure import Figure
from sardonyx import Broker

__all__ = ["SHAPES", "Workload", "require_naive_answers", "run", "workload"]

SHAPES = (
    "//{a.parent}[{a.path} = '{a.text}']",
    "//{a.parent}[{a.path} = '{a.text}' or {a.path} = '{a.text}']",
    "//{a.parent}[starts-with({a.path}, '{a.prefix}')]",
    "//{a.parent}[normalize-space({a.path}) = '{a.normal}']",
    "//{a.parent}[contains(lower-case({a.path}), '{a.keyword}')]",
    "//{n.parent}[{n.path} > {n.threshold}]",
    "/*[.//{a.parent}/{a.path} = '{a.text}'][.//{b.parent}/{b.path} != '{b.text}']",
    "/*[.//{a.parent}/{a.path} = '{a.text}'][.//{n.parent}/{n.path} > {n.usual}]",
    "/*[.//{a.parent}/{a.path} = '{a.text}' and not(.//{b.parent}/{b.path} = '{b.text}')]",
)
"""`a` and `b` are any two fields, and `n` is a field with numbers. Every mention of a constant draws a new one."""

_FILTERS = 100_000
_FIELDS = 40
_FROM_DOCUMENTS = 1 / 200
_BAR = 4.0
_OURS, _PUGIXML = "Sardonyx, mixed filters", "pugixml, parse"
_QUOTABLE = re.compile(r"[^'\n]{1,79}")
_NUMBER = re.compile(r"-?(\d+\.?\d*|\.\d+)", re.ASCII)
_LARGEST_QUANTITY = 1e12
"""A field with larger numbers holds identifiers, which nobody compares with a threshold."""


@dataclass
class _Draws:
    """The random choices of a workload, and how many constants were values of the documents."""

    random: Random
    from_documents: int = 0

    def is_from_documents(self) -> bool:
        is_chosen = self.random.random() < _FROM_DOCUMENTS
        self.from_documents += is_chosen
        return is_chosen


class _Field:
    """A leaf element or an attribute below an element of some name. Its properties draw constants."""

    def __init__(self, parent: str, path: str, values: set[str], draws: _Draws) -> None:
        self.parent, self.path, self._draws = parent, path, draws
        self._values = sorted(values)
        self.numbers = sorted(filter(_NUMBER.fullmatch, map(str.strip, self._values)), key=float)

    @property
    def text(self) -> str:
        if self._draws.is_from_documents():
            return self._draws.random.choice(self._values)
        return "".join(self._draws.random.choices(string.ascii_lowercase, k=8))

    @property
    def prefix(self) -> str:
        return self.text[:7]

    @property
    def normal(self) -> str:
        return " ".join(self.text.split())

    @property
    def keyword(self) -> str:
        return self.text.lower()[:9]

    @property
    def usual(self) -> str:
        return self._draws.random.choice(self.numbers or ["0"])

    @property
    def threshold(self) -> str:
        if self._draws.is_from_documents():
            return self.usual
        return str(int(float(self.numbers[-1] if self.numbers else 0)) + self._draws.random.randint(1, 5_000))


@dataclass(frozen=True)
class Workload:
    """Filters that ignore namespaces."""

    queries: list[str]
    plausible: list[int]
    """The numbers of the queries with a constant from the documents."""


def _values(documents: Sequence[bytes]) -> dict[tuple[str, str], set[str]]:
    """The short values of each field, by the local name of the parent and the path from there."""
    values = defaultdict(set)
    parser = etree.XMLParser(resolve_entities=False)
    for document in documents:
        for parent in etree.fromstring(document, parser).iter("*"):
            for child in parent.iterchildren("*"):
                name = etree.QName(child).localname
                own = {f"{name}/@{key!s}": str(value) for key, value in child.items() if "{" not in str(key)}
                if len(child) == 0:
                    own[name] = child.text or ""
                for path, value in own.items():
                    if value.strip() and _QUOTABLE.fullmatch(value):
                        values[etree.QName(parent).localname, path].add(value)
    return values


def workload(documents: Sequence[bytes], count: int, seed: int = 1) -> Workload:
    """`count` filters, of each shape in turn, on the fields of the documents that have the most distinct values."""
    draws = _Draws(Random(seed))
    varied = sorted(_values(documents).items(), key=lambda item: (-len(item[1]), item[0]))[:_FIELDS]
    fields = [_Field(parent, path, values, draws) for (parent, path), values in varied]
    numeric = [field for field in fields if field.numbers and float(field.numbers[-1]) < _LARGEST_QUANTITY] or fields
    made, pick = Workload([], []), draws.random.choice
    for number in range(count):
        before = draws.from_documents
        made.queries.append(SHAPES[number % len(SHAPES)].format(a=pick(fields), b=pick(fields), n=pick(numeric)))
        if draws.from_documents > before:
            made.plausible.append(number)
    return made


def require_naive_answers(made: Workload, documents: Sequence[bytes], answers: Sequence[Sequence[int]]) -> None:
    """Ask the naive matcher about some 20 documents: the plausible filters, those found, and 1 % of the rest."""
    sample = range(0, len(documents), max(1, len(documents) // 20))
    numbers = {*made.plausible, *range(0, len(made.queries), 100), *(number for at in sample for number in answers[at])}
    naive = Broker(matcher="naive")
    rows = [
        {"subscription_id": str(at), "query": made.queries[at], "ignore_namespaces": True} for at in sorted(numbers)
    ]
    naive.register_many(pa.Table.from_pylist(rows))
    for at in sample:
        if differing := set(map(int, naive.match(documents[at]))) ^ set(answers[at]):
            raise AssertionError(f"document {at}: the naive matcher disagrees about {made.queries[min(differing)]}")


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """Matches and throughput on each corpus, then geometric means; `against` is another installation's interpreter."""
    from benchmarks.peers.xpath_loops import PARSERS

    pythons = {_OURS: sys.executable, **({"other, mixed filters": against} if against else {})}
    ratios = defaultdict(list)
    for name in REAL_CORPORA:
        title, documents = f"mixed, {name}", corpus(name)
        made = workload(documents, _FILTERS)
        size = fmean(map(len, documents))
        yield Figure(title, f"mean size of {len(documents)} documents", size / 1000, "kB")
        batch = repeated(documents)
        with ExitStack() as stack:
            matchers = {
                label: stack.enter_context(sardonyx(python, made.queries, batch, ignore_namespaces=True))
                for label, python in pythons.items()
            }
            require_same_answers(matchers)
            require_naive_answers(made, documents, matchers[_OURS].answers)
            yield Figure(title, "matches of a document", fmean(map(len, matchers[_OURS].answers)), "subscriptions")
            yield Figure(title, "Sardonyx, peak memory", matchers[_OURS].peak_megabytes(), "MB")
            contenders: dict[str, Local | Process] = {
                **matchers,
                "Sardonyx, parse": stack.enter_context(sardonyx(sys.executable, [], batch)),
                _PUGIXML: Local(PARSERS["pugixml"], batch),
            }
            assert all(contenders[_PUGIXML].answers), f"pugixml refuses a document of {name}"
            times = interleaved_us(contenders, 25 if full else 7)
        for label, time in times.items():
            yield Figure(title, label, size / time, "MB/s")
            if label != _OURS:
                ratios[label].append(times[_OURS] / time)
        yield Figure(title, f"time of {_OURS} / {_PUGIXML}", ratios[_PUGIXML][-1], "times")
    for label, each in ratios.items():
        bar = _BAR if label == _PUGIXML else None
        yield Figure("mixed, geometric mean", f"time of {_OURS} / {label}", geometric_mean(each), "times", bar)
