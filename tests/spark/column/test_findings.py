"""The findings of tasks in the driver's log, without a JVM."""

import pickle
from unittest.mock import Mock

import pytest

pytest.importorskip("pyspark")

from sardonyx import Broker, Fields
from sardonyx.fields import FieldTally
from sardonyx.inputs.repair import RepairTally
from sardonyx.spark.accumulators import _DriverLog, relaying, task_log
from sardonyx.spark.column.findings import Findings


@pytest.mark.parametrize(("document_ids", "lines"), [([None, None], 2), (["a", "b"], 2), (["a", "a"], 1)])
def test_equal_counts_of_repairs_are_a_repeat_only_for_the_same_document(document_ids, lines, caplog):
    relayed = []
    for document_id in document_ids:
        (tally := RepairTally()).add(["encoding"], document_id)
        with relaying(Mock(add=relayed.extend), "column"):
            Findings(tally).log()
    caplog.clear()
    _DriverLog(context=None).extend(relayed)
    assert len(caplog.messages) == lines


def findings_of(*contents):
    specs = {"a": ("/r/a", "timestamp"), "b": ("/r/b", "timestamp"), "rest": {"type": "rescued"}}
    documents = ["".join(f"<{name}>2026-05-04T01:00:00+09:00</{name}>" for name in names) for names in contents]
    report = Broker().match_batch([f"<r>{document}</r>" for document in documents], fields=specs)
    (tally := FieldTally(Fields(specs))).add(report.fields, report.errors, report.field_errors)
    return Findings(RepairTally(), tally)


def test_only_the_driver_logs_lost_details(caplog):
    caplog.set_level("INFO", "sardonyx")
    tasks, relayed = [findings_of("a"), findings_of("ab"), findings_of("ba"), findings_of("ab", "ba")], []
    caplog.clear()
    for findings in tasks:
        with relaying(Mock(add=relayed.extend), "column"):
            findings.log()
    assert caplog.messages == []
    _DriverLog(context=None).extend(pickle.loads(pickle.dumps(relayed)))
    assert [caplog.text.count(phrase) for phrase in ("'a' has its", "'b' has its", "varying order")] == [1, 1, 1]


def test_a_task_logs_lost_details_itself_if_nothing_relays_them():
    findings = findings_of("a")
    findings.fields.details.merge({("", "blank\t/r/@checked"): ""})
    with task_log() as log:
        findings.log()
    assert any("a missing one at /r/@checked" in message for message in log.messages)
