"""Parsing and 100,000 selective filters on six corpora, against the parse alone of pugixml and simdxml."""

from __future__ import annotations

import json
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from statistics import geometric_mean

from lxml import etree

from benchmarks.contenders import Local, Process, interleaved_us, sardonyx
from benchmarks.data import CORPORA, corpus, repeated
from benchmarks.measure import Figure

__all__ = ["leaf_filters", "run"]

_FILTERS = 100_000
_OURS = f"Sardonyx, {_FILTERS:,} filters"


def leaf_filters(documents: Sequence[bytes], count: int) -> tuple[list[str], dict[str, str]]:
    """Equalities on the ten most frequent paths of leaves with text, none of which matches; and their namespaces."""
    prefixes: dict[str, str] = {}

    def step(element: etree._Element) -> str:
        name = etree.QName(element)
        if name.namespace is None:
            return f"/{name.localname}"
        return f"/{prefixes.setdefault(name.namespace, f'n{len(prefixes)}')}:{name.localname}"

    leaves = Counter(
        "".join(map(step, reversed([leaf, *leaf.iterancestors()])))
        for document in documents
        for leaf in etree.fromstring(document).iter("*")
        if len(leaf) == 0 and (leaf.text or "").strip()
    )
    paths = [path for path, _ in leaves.most_common(10)]
    namespaces = {prefix: uri for uri, prefix in prefixes.items() if any(f"/{prefix}:" in path for path in paths)}
    return [f"{paths[number % len(paths)]}[. = 'value {number}']" for number in range(count)], namespaces


def run(full: bool, against: str | None = None) -> Iterator[Figure]:
    """Throughput on each corpus, then geometric means; `against` is the interpreter of another installation."""
    from benchmarks.peers.xpath_loops import PARSERS

    pythons = {"Sardonyx": sys.executable, **({"other": against} if against else {})}
    ratios = defaultdict(list)
    for title in CORPORA:
        documents = corpus(title)
        queries, namespaces = leaf_filters(documents, _FILTERS)
        size = sum(map(len, documents)) / len(documents)
        yield Figure(title, f"mean size of {len(documents)} documents", size / 1000, "kB")
        documents = repeated(documents)
        contenders: dict[str, Local | Process] = {}
        with ExitStack() as stack:
            for name, python in pythons.items():
                for some in ([], queries):
                    process = stack.enter_context(sardonyx(python, some, documents, namespaces=json.dumps(namespaces)))
                    assert not any(process.answers), f"{name} finds a match in {title}"
                    contenders[f"{name}, {len(some):,} filters"] = process
                yield Figure(title, f"{name}, peak memory", process.peak_megabytes(), "MB")
            for name, parse in PARSERS.items():
                contenders[f"{name}, parse"] = peer = Local(parse, documents)
                assert all(peer.answers), f"{name} refuses a document of {title}"
            times = interleaved_us(contenders, 25 if full else 7)
        for name, time in times.items():
            yield Figure(title, name, size / time, "MB/s")
            if name != _OURS:
                ratios[name].append(times[_OURS] / time)
    for name, each in ratios.items():
        bar = 2.0 if name == "pugixml, parse" else None
        yield Figure("geometric mean", f"time of {_OURS} / {name}", geometric_mean(each), "times", bar)
