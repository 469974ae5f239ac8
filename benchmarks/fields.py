"""CPU time of reading the fields of invoices in a process: beside the parse, with a rescued column, with more lines."""

from __future__ import annotations

import random
import time
from collections.abc import Iterator
from datetime import date
from decimal import Decimal
from typing import Any

import pyarrow as pa
from lxml import etree

from benchmarks.measure import Figure, median_ratio
from sardonyx import Broker, Fields

__all__ = ["FIELDS", "HEADER", "LINE", "TITLE", "make_invoices", "run"]

TITLE = "20 fields of an invoice and 8 of each line"
_TYPES = ("string", "decimal(12,2)", "date", "int")
HEADER = {f"head{number}": _TYPES[number % 4] for number in range(20)}
LINE = {f"part{number}": _TYPES[number % 4] for number in range(8)}
FIELDS: dict[str, Any] = {name: (f"/invoice/{name}", kind) for name, kind in HEADER.items()}
FIELDS["line"] = {"each": "/invoice/line", "fields": {name: (name, kind) for name, kind in LINE.items()}}
_CASTS: dict[str, Any] = dict(zip(_TYPES, (str, Decimal, date.fromisoformat, int), strict=True))


def run(full: bool) -> Iterator[Figure]:
    """The values are compared with those of lxml."""
    rounds, invoices = 45 if full else 15, make_invoices(4000, 10)
    documents, plain = pa.array(invoices), Fields(FIELDS)
    rescuing = FIELDS | {"rescued": {"type": "rescued"}}
    complete = Fields(rescuing)
    incomplete = Fields({name: spec for name, spec in rescuing.items() if name != "head0"})
    reports: list[Any] = [Broker().match_batch(documents, fields=fields) for fields in (plain, complete, incomplete)]
    assert reports[0].fields.to_pylist() == list(map(_expected, invoices))
    assert reports[1].fields.drop_columns("rescued") == reports[0].fields
    assert not reports[1].rescued_paths
    assert reports[2].rescued_paths == {"/invoice/head0": sum("<head0>" in invoice for invoice in invoices)}
    times = [[_seconds(documents, fields) for fields in (None, plain, complete, incomplete)] for _ in range(rounds)]
    parse, read, with_column, with_values = zip(*times, strict=True)
    yield Figure(TITLE, "parse and fields", min(read) * 1e6 / len(invoices), "µs/document")
    yield Figure(TITLE, "parse and fields / parse", median_ratio(read, parse), "times", bar=2.5)
    yield Figure(TITLE, "with an empty rescued column / without", median_ratio(with_column, read), "times", bar=1.3)
    yield Figure(TITLE, "with one field rescued / without", median_ratio(with_values, read), "times", bar=1.3)
    yield Figure(TITLE, "10,000 lines / 1,000 lines", _growth(rounds), "times", bar=11)


def make_invoices(count: int, lines: int) -> list[str]:
    """Invoices in which a tenth of the values is missing."""
    chance = random.Random(1)

    def elements(types: dict[str, str]) -> str:
        number = chance.randrange(10**6)
        values = dict(zip(_TYPES, (f"Item {number}", number / 100, f"2026-05-1{number % 10}", number), strict=True))
        return "".join(f"<{name}>{values[kind]}</{name}>" for name, kind in types.items() if chance.random() < 0.9)

    return [
        f"<invoice>{elements(HEADER)}{''.join(f'<line>{elements(LINE)}</line>' for _ in range(lines))}</invoice>"
        for _ in range(count)
    ]


def _growth(rounds: int) -> float:
    """Each line also reads a value of its invoice."""
    lines = FIELDS["line"] | {"fields": FIELDS["line"]["fields"] | {"parent": "../head0"}}
    fields = Fields(FIELDS | {"line": lines})
    long, short = make_invoices(8, 10_000), make_invoices(8, 1000)
    times = [(_seconds(long, fields), _seconds(short, fields)) for _ in range(rounds)]
    return median_ratio(*map(list, zip(*times, strict=True)))


def _seconds(documents: Any, fields: Fields | None) -> float:
    broker, began = Broker(), time.process_time()
    assert not broker.match_batch(documents, fields=fields, threads=1).dead_letters()
    return time.process_time() - began


def _expected(invoice: str) -> dict[str, Any]:
    def values(parent: Any, types: dict[str, str]) -> dict[str, Any]:
        present = {child.tag: _CASTS[types[child.tag]](child.text) for child in parent if child.tag in types}
        return dict.fromkeys(types) | present

    root = etree.fromstring(invoice)
    return values(root, HEADER) | {"line": [values(line, LINE) for line in root.iter("line")]}
