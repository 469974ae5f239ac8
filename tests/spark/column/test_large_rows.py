"""A worker warns of rows that Parquet's defaults cannot buffer, before the JVM gets them."""

from __future__ import annotations

from types import SimpleNamespace

import pyarrow as pa
import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, Limits
from sardonyx.spark.column import large_rows
from sardonyx.spark.column.task import MatchTask


def test_a_popular_document_gets_one_warning(caplog):
    large_rows._warn.cache_clear()
    broker = Broker()
    broker.register_many([(f"s{number}", f"/a[@n > {number}]") for number in range(50_000)])
    task = MatchTask(SimpleNamespace(index=lambda: broker.index, limits=Limits()))
    for count, warnings in ((49_999, 0), (50_000, 1), (50_000, 1)):
        rows = next(task([(pa.array([f"<a n='{count}'/>"]), pa.array(["d"]))]))
        assert len(rows[0]["notifications"]) == count
        assert caplog.text.count("parquet.page.size.row.check.min=1") == warnings
