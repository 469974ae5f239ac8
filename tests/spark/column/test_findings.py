"""The findings of tasks in the driver's log, without a JVM."""

from unittest.mock import Mock

import pytest

pytest.importorskip("pyspark")

from sardonyx.inputs.repair import RepairTally
from sardonyx.spark.accumulators import _DriverLog, relaying
from sardonyx.spark.column.findings import Findings


@pytest.mark.parametrize(("document_ids", "lines"), [([None, None], 2), (["a", "b"], 2), (["a", "a"], 1)])
def test_equal_counts_of_repairs_are_a_repeat_only_for_the_same_document(document_ids, lines, caplog):
    relayed = []
    for document_id in document_ids:
        (tally := RepairTally()).add(["encoding"], document_id)
        with relaying(Mock(add=relayed.extend), "column"):
            Findings(tally).log()
    caplog.clear()
    _DriverLog().extend(relayed)
    assert len(caplog.messages) == lines
