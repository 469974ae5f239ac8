"""Keeps the lines of different text files apart, although their ids are only line numbers."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

lazy import pyarrow as pa

from sardonyx.errors import SubscriptionFileError
from sardonyx.subscriptions.tabular import SubscriptionBatch

__all__ = ["TextFiles", "refuse_replacing"]

type QueriesOf = Callable[[Sequence[str]], Mapping[str, str]]
"""Gives the queries of the registered subscriptions among some ids."""


class TextFiles:
    """The text files that one broker has read, or one registration in a store."""

    def __init__(self, queries_of: QueriesOf) -> None:
        self._queries_of = queries_of
        self._prefixes: dict[tuple[str, str], str] = {}
        """By a file's path and the prefix that its reader gave, the text before the line numbers in its ids."""
        self.ids: dict[Path, pa.ChunkedArray] = {}
        """The ids of each file, when it was last read."""

    def named(self, batch: SubscriptionBatch) -> SubscriptionBatch:
        """The batch with ids that no other text file has.

        Raises `SubscriptionFileError` if a file that is read for the first time would replace other queries.
        """
        if batch.text_file is None or not batch.table.num_rows:
            return batch
        file = Path(os.path.abspath(batch.text_file))
        ids = batch.table["subscription_id"].to_pylist()
        given = ids[0].rstrip("0123456789")
        known = self._prefixes.get((str(file), given))
        prefix = self._free_prefix(file, given) if known is None else known
        ids = [prefix + name.removeprefix(given) for name in ids]
        if known is None:
            queries = dict(zip(ids, batch.table["query"].to_pylist(), strict=True))
            refuse_replacing(batch.text_file, queries, self._queries_of)
            self._prefixes[str(file), given] = prefix
        self.ids[batch.text_file] = column = pa.chunked_array([ids], pa.string())
        return replace(batch, table=batch.table.set_column(0, "subscription_id", column))

    def _free_prefix(self, file: Path, given: str) -> str:
        """The reader's prefix, or else the shortest end of the file's path that no other file has."""
        taken = set(self._prefixes.values())
        ends = (Path(*file.parts[start:]).as_posix() for start in reversed(range(len(file.parts))))
        prefixes = [given, *(f"{end.encode(errors='backslashreplace').decode()}:" for end in ends)]
        return next((prefix for prefix in prefixes if prefix not in taken), prefixes[-1])


def refuse_replacing(file: Path, queries: Mapping[str, str], queries_of: QueriesOf) -> None:
    """Raise `SubscriptionFileError` if the `queries` of a text file, which are given by id, would replace others."""
    for name, registered in queries_of(list(queries)).items():
        if registered != queries[name]:
            raise SubscriptionFileError(
                f"{file}: its ids are line numbers, and another query already has the id {name!r}. Use a format with "
                "ids, such as CSV, or unregister the earlier subscriptions first"
            )
