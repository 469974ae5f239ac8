"""Lucene Monitor as an oracle and a peer of text searches. It comes from Maven Central, and needs a JDK.

Lucene gets each search as a tree, and the text of each field without markup. It cuts that text into words by itself.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import tempfile
import unicodedata
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import groupby, product
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.maven import jars
from tests.support.oracles.searches import AllOf, AnyOf, InField, Near, Record, Search, Term, Without, terms

VERSION = "10.3.0"
_DEFAULT_FIELD = "_default"
"""One field with a copy of all default fields, so that a term without a field takes one look-up."""
_WORD = r"[a-z0-9]+(?:(?<=[a-z])\?+[a-z][a-z0-9]*)*(?:\*(?![a-z0-9]))?"


class Configuration(NamedTuple):
    """How Lucene Monitor matches."""

    passes: int
    """The passes of the presearcher. With 0, there is none, and every search runs on every batch."""
    decomposes: bool
    """Whether the alternatives of a search are registered apart."""
    highlights: bool
    batch: int
    """The records in one call."""


def can_express(search: Search) -> bool:
    """Lucene's words have no symbols, and it folds only Latin letters."""
    return all(term.text.isascii() and not re.search("[+#]", term.text) for term in terms(search))


def tokenises_alike(record: Record) -> bool:
    """Whether Lucene finds the words of the model, which has no addresses, and knows parts and more kinds of digits."""
    for text in (text for texts in record.fields.values() for text in texts):
        if text.visible.isascii():
            theirs = re.findall("[a-z0-9]+", text.visible.lower())
        else:
            runs = groupby(text.visible, lambda one: one.isalpha() or one.isdecimal())
            decomposed = (unicodedata.normalize("NFD", "".join(run)) for is_word, run in runs if is_word)
            theirs = [re.sub("[\u0300-\u036f]", "", word).casefold() for word in decomposed]
        if theirs != [word.letters for block in text.blocks_by_parts for word in block]:
            return False
    return True


def _words(term: Term) -> str:
    return " ".join(re.findall(_WORD, term.text.lower()))


def _boolean(clauses: Sequence[tuple[str, list[str]]]) -> list[str]:
    if all(occur == "MUST_NOT" for occur, _ in clauses):
        clauses = [*clauses, ("MUST", ["everything"])]
    return ["boolean", str(len(clauses)), *(item for occur, items in clauses for item in (occur, *items))]


def _query(search: Search, field: str) -> list[str]:
    """The items of a query, each operator before its operands."""
    match search:
        case Term():
            return ["term", field, _words(search)]
        case Near(left, right, distance):
            # Unordered spans may overlap, and spans of alternatives miss matches if their lengths differ.
            pairs = (*product(left, right), *product(right, left))
            return _boolean([("SHOULD", ["near", field, str(distance), *map(_words, pair)]) for pair in pairs])
        case AllOf(operands):
            return _boolean([_required(operand, field) for operand in operands])
        case AnyOf(operands):
            return _boolean([("SHOULD", _query(operand, field)) for operand in operands])
        case Without():
            return _boolean([_required(search, field)])
        case InField(name, operand):
            return _query(operand, name)


def _required(search: Search, field: str) -> tuple[str, list[str]]:
    if isinstance(search, Without):
        return "MUST_NOT", _query(search.operand, field)
    return "MUST", _query(search, field)


def _document(record: Record, fields: set[str]) -> list[str]:
    """The name of a field before the text of each of its blocks."""
    return [
        item
        for name, texts in (record.fields | {_DEFAULT_FIELD: record.default}).items()
        if name in fields
        for text in texts
        for block in text.visible.split("\n")
        for item in (name, block or " ")
    ]


class Monitor:
    """A JVM that has the searches, numbered from 0, and the records. A request concerns the first `count` records."""

    def __init__(self, child: subprocess.Popen[str]) -> None:
        self._child = child

    def _ask(self, *request: int) -> Any:
        assert self._child.stdout is not None
        print(*request, file=self._child.stdin, flush=True)
        if not (line := self._child.stdout.readline()):
            raise subprocess.CalledProcessError(self._child.wait(), self._child.args)
        return json.loads(line)

    def matches(self, configuration: Configuration, count: int) -> list[list[int]]:
        """The searches that each record satisfies."""
        return [sorted(found) for found in self._ask(*configuration, count)]

    def seconds(self, configuration: Configuration, count: int, passes: int) -> tuple[float, float]:
        """The CPU time of so many passes over the records, and the time that the JIT compiler has worked meanwhile."""
        matching, compiling = self._ask(*configuration, count, passes)
        return matching, compiling


@contextmanager
def monitor(searches: Sequence[Search], records: Sequence[Record]) -> Iterator[Monitor]:
    """Run Lucene until the end of the block. It indexes only the fields that a search can read."""
    modules = (("org.apache.lucene", name, VERSION) for name in ("lucene-monitor", "lucene-queries"))
    libraries = jars(f"lucene-{VERSION}", *modules)
    queries = [_query(search, _DEFAULT_FIELD) for search in searches]
    fields = {items[at + 1] for items in queries for at, item in enumerate(items[:-1]) if item in ("term", "near")}
    lines = {"searches": queries, "records": [_document(record, fields) or ["_none", " "] for record in records]}
    # The throughput collector has the cheapest write barrier, and Lucene decodes postings with the Vector API.
    options = ["-XX:+UseParallelGC", "--add-modules=jdk.incubator.vector", "--enable-native-access=ALL-UNNAMED"]
    # The options for the short JVMs of tests choose another collector, and a compiler that hardly optimises.
    environment = {name: value for name, value in os.environ.items() if name != "JDK_JAVA_OPTIONS"}
    with tempfile.TemporaryDirectory(prefix="sardonyx-lucene-") as folder:
        files = [Path(folder, name) for name in lines]
        for file in files:
            file.write_text("".join("\t".join(items) + "\n" for items in lines[file.name]), encoding="utf-8")
        command = ["java", *options, "-cp", libraries / "*", Path(__file__).with_name("LuceneMonitor.java"), *files]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, env=environment, stdin=pipe, stdout=pipe, encoding="utf-8") as child:
            yield Monitor(child)
