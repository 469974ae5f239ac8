"""The fields of the documents in files, for `read`."""

from __future__ import annotations

import logging
import pickle
import threading
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import cast

import pyarrow as pa
from pyspark.sql.types import StructType

from sardonyx.inputs.containers import Member
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.items import Item
from sardonyx.model import Document
from sardonyx.spark.drafts.drafting import Drafted, DraftOptions, SampledSource, draft
from sardonyx.spark.drafts.samples import Sample, SampleSize
from sardonyx.spark.job_descriptions import described
from sardonyx.spark.sources.files import TaskInput
from sardonyx.spark.sources.frames import map_in_workers
from sardonyx.spark.sources.listed import ListedFiles
from sardonyx.spark.sources.reader import Split
from sardonyx.spark.sources.storage import without_scheme

__all__ = ["draft_files"]

_LEAST_FILES = 64
"""A sample comes from at least so many files, however large these are."""
_DRIVER_BYTES = 64 * 1024 * 1024
"""The driver reads so much of local files in less time than a job would take."""
_ONE_SCAN_BYTES = 1024 * 1024 * 1024
"""Larger input is first scanned for the hashes alone. Otherwise each task would send a full sample to one task."""
_HEAD_BYTES = 5 * 1024 * 1024
_HEADS = 16
"""Of remote files, the heads of the largest so many decide whether the files are dumps."""
_GOLDEN_RATIO = (5**0.5 - 1) / 2
_PICKLED = StructType().add("sample", "binary")
_HASHES = StructType().add("hash", "long").add("size", "long")
_LOG = logging.getLogger("sardonyx")


@dataclass(frozen=True, slots=True)
class _HeadReader(FileReader):
    """Gives the start of each file, or of each member of an archive, as its document."""

    def _unsplit(self, member: Member, *_: object) -> Iterator[Item]:
        yield Item(member.suffix, None, member.content.peek(_HEAD_BYTES))


def draft_files(files: ListedFiles, options: DraftOptions) -> Drafted:
    """Draft from a sample of the files' documents. Raises `SettingsError`, `MissingExtraError` and Spark's errors."""
    reader = files.source.reader.reader
    with described("sampling documents", files.spark):
        splits = files.splits()
        chosen = files.only(_spread(splits, options.size))
        heads = [] if reader.record or reader.extract else _heads(files, splits)
        source = SampledSource(lambda final: _sample(chosen.read_by(final), options.size).documents(), heads)
        return draft(source, reader, options)


def _spread(splits: Sequence[Split], size: SampleSize) -> list[Split]:
    """Enough files for a sample. Steps of the golden ratio cover the sorted paths evenly, and follow no period."""
    by_path = sorted(splits, key=lambda split: split.path)
    ranks = sorted(range(len(by_path)), key=lambda rank: rank * _GOLDEN_RATIO % 1)
    count = size.count(min(by_path[rank].size, size.payload_bytes // _LEAST_FILES) for rank in ranks)
    return [by_path[rank] for rank in sorted(ranks[:count])]


def _heads(files: ListedFiles, splits: Sequence[Split]) -> list[str] | list[bytes]:
    """The argument for `find_dump`."""
    reader = files.source.reader
    plain = [split for split in splits if not reader.is_table(split)]
    if files.are_local or not plain:
        return [without_scheme(split.path) for split in plain]
    largest = sorted(plain, key=lambda split: (-split.size, split.path))[:_HEADS]
    of_heads = files.only(largest).read_by(_HeadReader(limits=reader.reader.limits))
    heads = _sample(of_heads, SampleSize(_HEADS * _LEAST_FILES, _HEADS * _HEAD_BYTES)).documents()
    return [cast("bytes", each.payload) for each in heads if isinstance(each, Document)]


def _sample(files: ListedFiles, size: SampleSize) -> Sample:
    files = replace(files, source=replace(files.source, has_paths=False, growth=1, splits_late=False))
    splits = files.splits()
    file_bytes = sum(split.size for split in splits)
    with _without_warnings():
        if files.are_local and file_bytes <= _DRIVER_BYTES:
            return Sample(size).add(files.source.reader.runs(splits))
        last_hash = None
        if file_bytes > _ONE_SCAN_BYTES:
            last_hash = size.last_hash(files.map(partial(_hashes_task, size), _HASHES))
        of_tasks = files.map(partial(_sample_task, size, last_hash), _PICKLED)
    # One task merges the samples, so that the driver gets a bounded result from any number of tasks.
    merged = map_in_workers(of_tasks.repartition(1), partial(_merge_task, size), _PICKLED)
    return _merged(size, merged.toArrow().to_batches())


def _hashes_task(size: SampleSize, documents: TaskInput) -> Iterator[pa.RecordBatch]:
    with _without_warnings():
        sample = Sample(size).add(documents.runs)
    yield pa.record_batch(sample.hashes_and_sizes(), pa.schema(dict.fromkeys(_HASHES.names, pa.int64())))


def _sample_task(size: SampleSize, last_hash: int | None, documents: TaskInput) -> Iterator[pa.RecordBatch]:
    with _without_warnings():
        sample = Sample(size, last_hash).add(documents.runs)
    yield _pickled(sample)


def _merge_task(size: SampleSize, parts: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
    yield _pickled(_merged(size, parts))


def _pickled(sample: Sample) -> pa.RecordBatch:
    return pa.record_batch({"sample": [pickle.dumps(sample)]})


def _merged(size: SampleSize, parts: Iterable[pa.RecordBatch]) -> Sample:
    merged = Sample(size)
    for part in parts:
        for cell in part["sample"]:
            merged.merge(pickle.loads(cell.as_buffer()))  # noqa: S301  # only this job's workers write the data
    return merged


@contextmanager
def _without_warnings() -> Iterator[None]:
    """Drop this thread's warnings, which the query gives when it reads all files."""
    thread = threading.get_ident()

    def is_of_other_thread(record: logging.LogRecord) -> bool:
        return record.thread != thread

    _LOG.addFilter(is_of_other_thread)
    try:
        yield
    finally:
        _LOG.removeFilter(is_of_other_thread)
