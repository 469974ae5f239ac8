"""What a profile reads of a batch of documents, in Arrow: their ids, and whether they are in its format."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from functools import partial, reduce
from typing import Any, NamedTuple

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.broker import QuietBroker
from sardonyx.inputs.items import numbers
from sardonyx.profiles.profile import Profile

__all__ = ["FormatCheck", "StatedIds", "stated_ids"]


class StatedIds(NamedTuple):
    """Some of the `Facts` of each document. A document that cannot be read is not recognised, and has no id."""

    ids: pa.LargeStringArray
    origins: pa.LargeStringArray
    """The sender and the qualifiers, a line each."""
    is_recognised: pa.BooleanArray
    key_texts: dict[str, pa.LargeStringArray]
    """What the paths of the id and the time select, for `listing.numbers_and_days`."""


def stated_ids(profile: Profile, payloads: pa.Array, trees: Sequence[_core.Tree | None]) -> StatedIds:
    """As `Profile.facts`, for many documents. Thread-safe."""
    found: dict[str, list[pa.Array]] = defaultdict(list)
    columns = profile._brief_reader.index.first_nodes_batch(payloads, trees)
    for name, steps, values in columns:
        if (place := name.rpartition(" ")[0]) in ("root", "id", "title", "sender", "qualifiers"):
            found[place].append(steps if place == "root" else _on_one_line(values))
    nothing = pa.nulls(len(payloads), pa.large_string())
    sender = pc.coalesce(*found["sender"], nothing).fill_null("")
    marks = found["root"] if profile.document.root else [*found["id"], *(found["title"] if profile.feed else ())]
    return StatedIds(
        reduce(partial(_joined, "/"), found["id"], nothing),
        reduce(partial(_joined, "\n"), [*found["root"], *found["qualifiers"]], sender),
        pc.coalesce(*marks, nothing).is_valid(),
        {name: values for name, _, values in columns if name.startswith(("id ", "time "))},
    )


def _on_one_line(texts: pa.Array) -> pa.Array:
    """Texts with single spaces; null for blank texts."""
    words = pc.utf8_split_whitespace(pc.utf8_trim_whitespace(texts))
    lines = pc.binary_join(words, pa.scalar(" ", pa.large_string()))
    return pc.if_else(pc.equal(lines, ""), None, lines)


def _joined(separator: str, first: pa.Array, second: pa.Array) -> pa.Array:
    both = pc.binary_join_element_wise(first, second, pa.scalar(separator, pa.large_string()))
    return pc.coalesce(both, first, second)


class FormatCheck:
    """Finds the documents that a profile does not recognise, in the pass that matches them. For one thread."""

    def __init__(self, profile: Profile) -> None:
        self.profile = profile
        broker, prefixes = QuietBroker(), profile.prefixes()
        rows = enumerate(profile._format_filters())
        broker.register_many([(f"recognised\n{number}", query, "xpath", prefixes) for number, query in rows])
        self.index = broker.index
        """For `Index.match_batch` as `routing`: its one target wants the documents in the profile's format."""
        self._recognised: list[pa.Array] = []
        self._documents = 0

    def add(self, _matches: Any, wanted_by: Any, documents: int) -> None:
        """Note what the core has found for the next documents."""
        self._recognised.append(pc.add(wanted_by["document"].cast(pa.int64()), self._documents))
        self._documents += documents

    def take_others(self, errors: pa.Table | pa.RecordBatch) -> pa.Array:
        """The rows in another format since the last call. Those that could not be read are among the `errors`."""
        unreadable = errors["document"].filter(pc.is_null(errors["subscription_id"])).cast(pa.int64())
        rows, recognised = numbers(0, self._documents), pa.chunked_array(self._recognised, pa.int64())
        self._recognised, self._documents = [], 0
        return rows.filter(pc.invert(pc.or_(pc.is_in(rows, recognised), pc.is_in(rows, unreadable))))

    def warning(self, document_id: str, payload: bytes | str) -> str:
        """What is said of a document in another format."""
        return f"{document_id}: {self.profile._other_format(payload)}"
