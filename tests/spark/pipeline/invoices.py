"""Invoices for pipelines that write tables, and the rows that `sardonyx convert` makes of them."""

from __future__ import annotations

import os
import warnings
from contextlib import chdir
from pathlib import Path

import pyarrow.parquet as pq

from sardonyx import read_tables

LINE = {"kind": "@kind", "price": ["price", "decimal(12,2)"], "tag": ["tag", "array<string>"]}
FIELDS = {"number": ["/invoice/@n", "int"], "day": ["//day", "date"], "line": {"each": "//line", "fields": LINE}}


def invoice(number: int, price: str = "2.5") -> str:
    line = f"<line kind='k{number}'><price>{price}</price><tag>a</tag><tag>b</tag></line>"
    return f"<invoice n='{number}'><day>0001-01-01</day>{line * (number % 3)}</invoice>"


def record(number: int) -> str:
    """An invoice of `dump`. One has a price that is no number."""
    return invoice(number, "2.5" if number != 1 else "free")


def dump(count: int) -> str:
    """With comments that look like records."""
    return f"<all>{'<!-- <invoice> -->'.join(map(record, range(count)))}</all>"


def converted(folder: Path, **options) -> dict[str, list[dict]]:
    """The rows of each table, for the files in a folder."""
    with chdir(folder), warnings.catch_warnings(action="ignore"):
        tables = read_tables(os.listdir(), FIELDS, **options)
        return {name: sorted(table.to_pylist(), key=str) for name, table in tables.items()}


def written(sink: Path) -> dict[str, list[dict]]:
    """The rows of each table, as a reader without Spark sees them."""
    folders = (folder for folder in sink.iterdir() if not folder.name.startswith(("_", ".")))
    return {folder.name: sorted(pq.read_table(folder, partitioning=None).to_pylist(), key=str) for folder in folders}
