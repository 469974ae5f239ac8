"""A sample of bounded size, which depends only on the contents of the documents.

It has the documents with the smallest hashes. So it spans the input, and the samples of the parts of any division give
the sample of the whole.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Self
from zlib import crc32

from sardonyx.errors import SettingsError
from sardonyx.inputs.file_batches import batches
from sardonyx.inputs.files import Run
from sardonyx.model import DeadLetter, Document

if TYPE_CHECKING:
    from pyspark.sql import DataFrame

__all__ = ["SAMPLES", "Sample", "SampleSize"]

SAMPLES = 10_000
"""How many documents a sample has by default."""
_SAMPLE_BYTES = 32 * 1024 * 1024
"""The bytes for each `SAMPLES` documents."""

type _Key = tuple[int, bytes, bool]
"""The hash of a document, its bytes, and whether it was given as text."""


@dataclass(frozen=True, slots=True)
class SampleSize:
    """A sample ends with the document that reaches one of these bounds."""

    documents: int
    payload_bytes: int

    @classmethod
    def of(cls, samples: int) -> Self:
        """The size for the argument `samples`. Raises `SettingsError`."""
        if not isinstance(samples, int) or samples < 1:
            raise SettingsError(f"samples is {samples!r}; it must be at least 1")
        return cls(samples, _SAMPLE_BYTES * max(samples, SAMPLES) // SAMPLES)

    def count(self, sizes: Iterable[int]) -> int:
        """How many of the first documents with these sizes belong to the sample.

        >>> SampleSize(3, 10).count([6, 6, 6]), SampleSize(3, 10).count([1, 1, 1, 1])
        (2, 3)
        """
        count = total = 0
        for size in sizes:
            if count >= self.documents or total >= self.payload_bytes:
                break
            count += 1
            total += size
        return count

    def last_hash(self, documents: DataFrame) -> int | None:
        """The largest hash in the sample, from the columns `hash` and `size`. It runs a job. None without rows."""
        smallest = documents.select("hash", "size").distinct().orderBy("hash", "size").limit(self.documents).toArrow()
        hashes: list[int] = smallest["hash"].to_pylist()
        return hashes[self.count(smallest["size"].to_pylist()) - 1] if hashes else None


class Sample:
    """Collects a sample, in which equal documents count once. It can be pickled. Not thread-safe."""

    def __init__(self, size: SampleSize, largest_hash: int | None = None) -> None:
        self._size = size
        self._ids: dict[_Key, str] = {}
        self._bytes = 0
        self._largest_hash = 1 << 32 if largest_hash is None else largest_hash
        """A document with a larger hash cannot belong to the sample."""
        self._letter: DeadLetter | None = None

    def add(self, runs: Iterable[Run]) -> Self:
        """Offer documents."""
        for batch in batches(runs):
            for letter in batch.unread().values():
                self._add_letter(letter)
            column = batch.for_matching()[0]
            payloads = [each.payload for each in column] if isinstance(column, list) else column.to_pylist()
            ids = batch.ids()
            for row, payload in enumerate(payloads):
                if payload is not None:
                    content = payload.encode(errors="surrogatepass") if isinstance(payload, str) else payload
                    if (digest := crc32(content)) <= self._largest_hash:
                        self._keep((digest, bytes(content), isinstance(payload, str)), ids[row].as_py())
        self._trim()
        return self

    def merge(self, other: Sample) -> None:
        """Add the sample of another part of the input."""
        for key, document_id in other._ids.items():
            self._keep(key, document_id)
        if other._letter is not None:
            self._add_letter(other._letter)
        self._trim()

    def hashes_and_sizes(self) -> dict[str, list[int]]:
        """The columns for `SampleSize.last_hash`."""
        return {"hash": [key[0] for key in self._ids], "size": [len(key[1]) for key in self._ids]}

    def documents(self) -> Iterator[Document | DeadLetter]:
        """The documents in the order of their hashes, and then the first input that could not be read."""
        for (_, content, is_text), document_id in self._ids.items():
            yield Document(document_id, content.decode(errors="surrogatepass") if is_text else content)
        if self._letter is not None:
            yield self._letter

    def _add_letter(self, letter: DeadLetter) -> None:
        if self._letter is None or (letter.document_id or "") < (self._letter.document_id or ""):
            self._letter = letter

    def _keep(self, key: _Key, document_id: str) -> None:
        if key not in self._ids:
            self._bytes += len(key[1])
        self._ids[key] = min(document_id, self._ids.get(key, document_id))
        if len(self._ids) > 2 * self._size.documents or self._bytes > 2 * self._size.payload_bytes:
            self._trim()

    def _trim(self) -> None:
        keys = sorted(self._ids)
        count = self._size.count(len(content) for _, content, _ in keys)
        if count < len(keys):
            self._largest_hash = keys[count - 1][0]
        self._ids = {key: self._ids[key] for key in keys[:count]}
        self._bytes = sum(len(content) for _, content, _ in self._ids)
