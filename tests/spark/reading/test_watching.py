"""The listener for the streams of `read`, when queries and contexts end and start again."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

pytest.importorskip("pyspark")
from sardonyx.spark.jvm.access import compiled
from sardonyx.spark.sources.skipped import watching


def test_a_later_context_in_the_same_jvm_can_make_a_listener(spark):
    for context in (spark.sparkContext, Mock(_jvm=spark._jvm)):
        assert compiled(context, "QueryEvents").calling(None) is not None


def test_the_end_of_a_query_does_not_wait_for_a_check_that_hangs(monkeypatch):
    monkeypatch.setattr("sardonyx.spark.sources.skipped.checks.CHECK_INTERVAL_S", 0)
    run = watching._Run(Mock(), "query", Mock(), is_available_now=False)
    with run.lock:
        run.finish()
    assert run.ended.is_set()


def test_a_restart_first_finishes_the_earlier_run_of_that_query(monkeypatch):
    monkeypatch.setattr(watching, "listen_to_queries", Mock())
    monkeypatch.setattr(watching.Execution, "with_id", lambda *_: Mock(file_streams=list))
    watcher, runs = watching._Watcher(Mock()), {name: Mock(query_id=name) for name in ("restarted", "other")}
    watcher._runs |= runs
    watcher._start("restarted")
    assert [run.finish.call_count for run in runs.values()] == [1, 0]
