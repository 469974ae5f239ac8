"""Documents as rows: what of them the subscriptions ask for."""

from __future__ import annotations

from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.relational.databases import Reader
from sardonyx.relational.filters import TEXT_BYTES, number_keys, stream_key, text_keys
from sardonyx.settings import Limits

__all__ = ["Shredder"]

_MOST_TAG_PATHS = 50_000
"""With more tag paths than this the matches of paths are found anew: documents can be made whose names all differ."""

_USES = {"=": "value_match", "#": "value_match", "": "node_match", "<": "number_match"}
"""Where it is kept which linear paths select a tag path, by what they are used for."""


class Shredder:
    """Fills the temporary tables of documents, and remembers which linear paths select which tag path."""

    def __init__(self, connection: Reader, limits: Limits) -> None:
        self._connection = connection
        self._limits = limits.for_core()
        self._learn([], [])

    def follow(self) -> None:
        """Read the linear paths of the subscriptions."""
        rows = self._connection.execute("SELECT path, text, use FROM linear_path")
        self._learn([(path, use) for path, _, use in rows], [text for _, text, _ in rows])

    def _learn(self, numbers: list[tuple[int, str]], texts: list[str]) -> None:
        self._numbers = np.array([number for number, _ in numbers], np.int64)
        self._use = np.array([use for _, use in numbers], object)
        self._paths = _core.PathSet(texts, self._limits)
        self._forget()

    def _forget(self) -> None:
        self._tags: dict[str, int] = {}
        self._asked = {use: np.zeros(0, bool) for use in _USES}
        nothing = pa.table({"tag_path": pa.array([], pa.int64()), "path": pa.array([], pa.int64())})
        self._matches = dict.fromkeys(_USES.values(), nothing)
        self._is_written = False

    def shred(self, payloads: pa.Array, streams: pa.Array | None, threads: int) -> pa.RecordBatch:
        """Make these the documents at hand, by their place; returns the errors of those that are none."""
        values, errors = self._paths.shred(payloads, TEXT_BYTES, threads)
        document = np.asarray(values["document"]).astype(np.int64)
        names = values["tag_path"]
        if len(self._tags) > _MOST_TAG_PATHS:
            self._forget()
        tag = self._numbered(names.dictionary.to_pylist())[np.asarray(names.indices)]
        put = self._connection.put
        if not self._is_written:
            for name, rows in self._matches.items():
                put(name, rows)
            self._is_written = self._connection.keeps_temporary_tables

        is_text = self._asked["="][tag] & np.asarray(values["text"].is_valid())
        is_number = np.asarray(values["number"].is_valid())
        number = values["number"].to_numpy(zero_copy_only=False)
        equal, bounded = self._asked["#"][tag] & is_number, self._asked["<"][tag] & is_number
        keys = pa.concat_arrays([text_keys(values["text"].filter(pa.array(is_text))), number_keys(number[equal])])
        both = np.concatenate([np.flatnonzero(is_text), np.flatnonzero(equal)])
        values = keys.dictionary_encode()
        different, place = np.unique(
            np.asarray(values.indices).astype(np.int64) * (len(self._tags) + 1) + tag[both], return_inverse=True
        )
        code, tag_path = np.divmod(different, len(self._tags) + 1)
        put(
            "found_value",
            _table(place=np.arange(len(different)), tag_path=tag_path, value=values.dictionary.take(code)),
        )
        put("document_value", _pairs("place", place, document[both]))
        put("document_number", _table(document=document[bounded], tag_path=tag[bounded], number=number[bounded]))
        there = self._asked[""][tag]
        put("document_node", _pairs("tag_path", tag[there], document[there]))
        given = pa.nulls(len(payloads), pa.string()) if streams is None else streams
        rows = _table(document=np.arange(len(payloads)), stream=stream_key(given))
        readable = pc.invert(pc.is_in(rows["document"], value_set=errors["document"].cast(pa.int64())))
        put("document_stream", rows.filter(readable))
        return errors

    def _numbered(self, names: list[str]) -> Any:
        """The numbers of tag paths; of new ones it is found out which linear paths select them."""
        new = [name for name in names if name not in self._tags]
        if new:
            first = len(self._tags)
            self._tags.update(zip(new, range(first, first + len(new)), strict=True))
            found = self._paths.selecting(new)
            tag, path = np.asarray(found["tag_path"]).astype(np.int64) + first, np.asarray(found["path"])
            for use, name in _USES.items():
                chosen = self._use[path] == use
                rows = _table(tag_path=tag[chosen], path=self._numbers[path[chosen]])
                self._matches[name] = pa.concat_tables([self._matches[name], rows])
                asked = np.zeros(len(self._tags), bool)
                asked[: len(self._asked[use])] = self._asked[use]
                asked[tag[chosen]] = True
                self._asked[use] = asked
            self._is_written = False
        return np.array([self._tags[name] for name in names], np.int64)


def _pairs(name: str, things: Any, document: Any) -> pa.Table:
    """Which document has which thing: each pair once, in their order."""
    width = int(document.max(initial=0)) + 1
    thing, document = np.divmod(np.unique(things * width + document), width)
    return _table(**{name: thing, "document": document})


def _table(**columns: Any) -> pa.Table:
    return pa.table(
        {name: column if isinstance(column, pa.Array) else pa.array(column) for name, column in columns.items()}
    )
