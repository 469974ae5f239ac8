"""Populations from files: text, CSV, JSON lines, YAML, Parquet, folders of these, and saved indexes.

docs/subscriptions.md describes the formats. Of several subscriptions with one id the last one counts, files in the
order in which they are named and in folders by path; each of the others is a dead letter that says where both are.
"""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Callable, Iterable
from itertools import chain
from pathlib import Path
from typing import Any

import pyarrow as pa

from sardonyx import compat
from sardonyx.batches import KNOWN, read
from sardonyx.broker import Broker
from sardonyx.errors import IndexFormatError, SubscriptionError, SubscriptionFileError
from sardonyx.readers import reader_for
from sardonyx.reports import RegisterReport
from sardonyx.settings import BrokerSettings
from sardonyx.tabular import Defaults, SubscriptionBatch, from_table

__all__ = ["check", "is_index", "load_index", "open_broker", "read"]

_INDEX_START = b"SDXINDEX"


def is_index(path: str | os.PathLike[str]) -> bool:
    """Whether a path is taken for a saved index: a file with none of the suffixes above."""
    return not os.path.isdir(path) and reader_for(Path(path)) is None


def load_index(path: str | os.PathLike[str], settings: BrokerSettings | None = None) -> Broker:
    """`Broker.load` for what `is_index` takes for an index; the error for other files says what could be read."""
    try:
        with open(path, "rb") as file:
            is_foreign = file.read(len(_INDEX_START)) != _INDEX_START
    except OSError:
        is_foreign = False  # loading says why it cannot be read
    if is_foreign:
        raise IndexFormatError(
            f"{os.fspath(path)}: neither a saved index, which starts with {_INDEX_START.decode()}, nor a file of "
            f"subscriptions, whose name ends in one of {KNOWN}"
        )
    return Broker.load(path, settings)


def check(query: str, **fields: Any) -> None:
    """Check a query without registering it: raise the `SubscriptionError` that `register` would raise.

    `fields` are those of `Subscription`, such as `language` and `namespaces`.

    >>> check("/order[@total > 100]")
    >>> check("/order[@total >")
    Traceback (most recent call last):
        ...
    sardonyx.errors.QuerySyntaxError: ...
    """
    try:
        Broker().register("query", query, **fields)
    except SubscriptionError as error:
        error.subscription_id = None
        raise


@compat.keywords(paths="sources")
def open_broker(
    sources: Any,
    settings: BrokerSettings | None = None,
    *,
    defaults: Defaults | None = None,
    on_progress: Callable[[int], None] | None = None,
) -> tuple[Broker, RegisterReport]:
    """A broker with the subscriptions of files, folders, Arrow tables or a saved index, and what was refused.

    `sources` is a path or an iterable of paths and tables. At most one may be a saved index; its subscriptions come
    first, and others may replace them. Raises `SubscriptionFileError` and `IndexFormatError`.

    >>> import pathlib, tempfile
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     file = pathlib.Path(folder, "queries.txt")
    ...     _ = file.write_text("/a\\n/b[\\n")
    ...     broker, report = open_broker(file)
    >>> list(broker), report.registered, report.refused[0].subscription_id
    (['1'], 1, '2')
    """
    every = [sources] if isinstance(sources, str | os.PathLike) else list(sources)
    indexes: list[Any] = []
    others: list[Any] = []
    for source in every:
        is_saved = isinstance(source, str | os.PathLike) and is_index(source)
        (indexes if is_saved else others).append(source)
    if len(indexes) > 1:
        raise SubscriptionFileError(f"{indexes[1]}: only one saved index can be opened at a time")
    broker = load_index(indexes[0], settings) if indexes else Broker(settings)
    saved = len(broker)
    report = broker.register_many(
        chain.from_iterable(_batches(source, defaults) for source in others),
        on_progress=None if on_progress is None else (lambda done: on_progress(saved + done)),
    )
    registered = saved + report.registered
    warnings = report.warnings
    if replaced := registered - len(broker):
        warnings += (
            f"{indexes[0]}: {replaced:,} of its {saved:,} subscriptions are replaced by others of the same id",
        )
    return broker, dataclasses.replace(report, registered=registered, warnings=warnings)


def _batches(source: Any, defaults: Defaults | None) -> Iterable[SubscriptionBatch]:
    if isinstance(source, str | os.PathLike):
        return read(source, defaults)
    return [from_table(pa.table(source), defaults)]
