"""Which documents and files a sample has. These rules need no JVM."""

import random

import pytest

pytest.importorskip("pyspark")
from sardonyx import Document
from sardonyx.spark.drafts.files import _spread
from sardonyx.spark.drafts.samples import Sample, SampleSize
from sardonyx.spark.sources.reader import Split

DOCUMENTS = [Document(str(n), f"<a n='{n}'>{'x' * (n * 37 % 500)}</a>".encode()) for n in range(3000)]


@pytest.mark.parametrize("size", [SampleSize(100, 10**9), SampleSize(10**6, 30_000)], ids=["documents", "bytes"])
def test_a_sample_is_bounded_spans_the_input_and_does_not_depend_on_its_division(size):
    whole = list(Sample(size).add(DOCUMENTS).documents())
    sizes = [len(each.payload) for each in whole]
    assert len(whole) == size.documents or sum(sizes[:-1]) < size.payload_bytes <= sum(sizes)
    assert {int(each.document_id) // 300 for each in whole} == set(range(10))
    shuffled = random.Random(1).sample(DOCUMENTS * 2, 6000)
    for parts in (2, 7, 100):
        merged = Sample(size)
        for part in range(parts):
            merged.merge(Sample(size).add(shuffled[part::parts]))
        assert list(merged.documents()) == whole


def test_the_files_of_a_sample_span_the_listing_and_each_name_of_a_period():
    splits = [Split(f"/{day:04}/{name}.xml", "", 10**9) for day in range(640) for name in "abcd"]
    chosen = _spread(splits, SampleSize.of(10_000))
    assert chosen == _spread(splits[::-1], SampleSize.of(10_000))
    assert len(chosen) == 64
    assert {int(split.path[1:5]) // 20 for split in chosen} == set(range(32))
    assert {split.path[6] for split in chosen} == set("abcd")
