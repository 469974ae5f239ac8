"""What `follow` tells the service of a query, given progress in the form that Spark gives it."""

from __future__ import annotations

import json
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from typing import Any
from unittest.mock import Mock

import pytest

pytest.importorskip("pyspark")

from sardonyx.spark.publishing.each_batch import PublishEachBatch

START = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)


def kafka(start: int, end: int, latest: int | None) -> dict[str, Any]:
    offsets = (None if each is None else {"orders": {"0": each}} for each in (start, end, latest))
    return dict(
        zip(("startOffset", "endOffset", "latestOffset"), offsets, strict=True),
        description="KafkaV2[Subscribe[orders]]",
    )


def files(start: int, end: int) -> dict[str, Any]:
    offsets = {"startOffset": {"logOffset": start}, "endOffset": {"logOffset": end}, "latestOffset": None}
    return {"description": "FileStreamSource[file:/inbox]", **offsets}


def query_of(*triggers: list[Any], replays: bool = False, trigger: str = "ProcessingTimeTrigger(0)") -> Any:
    """A query with some triggers, which begin at `START` and are a second apart."""

    def wait(_: int) -> bool:
        query.lastProgress = next(later, None) or query.lastProgress
        return query.lastProgress is shown[-1]

    shown = []
    for at, sources in enumerate(triggers):
        durations = {"addBatch": 1, "triggerExecution": 2} | ({} if replays and not at else {"latestOffset": 1})
        moment = f"{START + timedelta(seconds=at):%Y-%m-%dT%H:%M:%S}.000Z"
        shown.append(Mock(json=json.dumps({"timestamp": moment, "durationMs": durations, "sources": sources})))
    later, query = iter(shown), Mock(lastProgress=None, awaitTermination=wait)
    running = query._jsq.streamingQuery()
    running.trigger().toString.return_value, running.trigger().intervalMs.return_value = trigger, 0
    running.sparkSession().sessionState().conf().streamingNoDataProgressEventInterval.return_value = 10_000
    running.analyzedPlan().collectLeaves().iterator().hasNext.return_value = False
    running.sources().distinct().iterator().hasNext.return_value = False
    return query


def reported(*triggers: list[Any], **options: Any) -> list[datetime]:
    PublishEachBatch(Mock(), run := Mock(), (), 1).follow(query_of(*triggers, **options))
    return [each.kwargs["completed_until"] for each in run.report.mock_calls if "completed_until" in each.kwargs]


@pytest.mark.parametrize("is_publishing", [False, True])
def test_progress_passes_no_partial_batch_of_an_earlier_run(is_publishing: bool) -> None:
    """An idle job ends that batch itself. A running batch may be its replay, and ends it later."""
    each = PublishEachBatch(Mock(), run := Mock(), (), 1)
    with each._publishing if is_publishing else nullcontext():
        each.follow(query_of([kafka(5, 5, 5)], [kafka(5, 5, 5)]))
    ends = [call.kwargs.get("ends_batch") for call in run.report.mock_calls if "completed_until" in call.kwargs]
    assert ends == ([] if is_publishing else [True, False])


def test_a_topic_is_read_up_to_the_moment_whose_ends_a_batch_has_reached() -> None:
    triggers = [kafka(0, 5, 9)], [kafka(5, 10, 12)], [kafka(10, 11, 12)], [kafka(11, 12, 12)], [kafka(12, 12, 12)]
    assert reported(*triggers) == [START + timedelta(seconds=each) for each in (0, 3, 4)]


def test_a_replayed_batch_says_nothing_of_a_source_that_was_idle_before_the_restart() -> None:
    triggers = [kafka(0, 5, None), files(0, 0)], [kafka(5, 5, 5), files(0, 1)], [kafka(5, 5, 5), files(1, 1)]
    assert reported(*triggers, replays=True) == [START + timedelta(seconds=2)]


def test_available_now_has_only_what_was_there_at_its_start() -> None:
    before = datetime.now(UTC)
    (until,) = reported([kafka(0, 5, 9)], [kafka(5, 9, 9)], trigger="AvailableNowTrigger")
    assert before <= until <= datetime.now(UTC)
