"""The driver's count of the values that tasks have rescued. It needs no JVM."""

from types import SimpleNamespace

import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, Fields
from sardonyx.fields.tally import FieldTally
from sardonyx.spark.rescued_totals import RescuedTotals, TaskRescues


def one_rescued_value():
    fields = Fields({"b": "/a/b", "rescued": {"type": "rescued"}})
    tally = FieldTally(fields)
    report = Broker().match_batch(["<a><b>1</b><c>2</c></a>"], fields=fields)
    tally.add(report.fields, report.errors, report.field_errors)
    return tally


def test_a_repeated_task_counts_once_and_each_report_of_one_attempt_counts(monkeypatch):
    monkeypatch.setattr(RescuedTotals, "_log_at_end", lambda *_: None)
    tracker = SimpleNamespace(getStageInfo=lambda _: SimpleNamespace(numTasks=2))
    messages = []
    totals = RescuedTotals(SimpleNamespace(statusTracker=lambda: tracker), lambda _, text: messages.append(text))
    for partition, attempt in [(0, 10), (0, 10), (0, 12), (1, 11), (1, 13)]:
        totals.add("scope", TaskRescues(7, partition, attempt, one_rescued_value()))
    assert [message.split()[0] for message in messages] == ["3"]
