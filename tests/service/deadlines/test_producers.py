"""The records of a prefilter or a site count as progress only together with its reports."""

import asyncio

import pytest

from sardonyx.inputs.messages import Message
from sardonyx.kafka.records import Received
from sardonyx.service.connectors.kafka.producer import Producer, Report
from sardonyx.service.contracts.sources import Batch, Source
from tests.service.deadlines.conftest import SPENT, at, payment
from tests.service.deadlines.inputs import notices, pairs
from tests.service.scripted_sources import Given

RECORD = Received(None, b"<a/>", None, 0, 0)


class Scripted(Producer):
    def __init__(self, latest):
        super().__init__({})
        self.latest = latest

    def _is_due(self, *_):
        return True

    def _search_seconds(self, _):
        return 0

    async def _ask(self):
        return self.latest


def test_a_reader_that_always_lags_catches_up_with_earlier_reports():
    producer, found = Scripted(None), []
    for offset, second in [(5, 1), (12, 2), (15, 3), (30, 3), (31, 3)]:
        producer.latest = Report({0: 10 * second}, at(second))
        batch = asyncio.run(producer.applied_to(Batch(is_caught_up=False), [RECORD], "id", {0: offset}))
        found.append((batch.produced_until, batch.is_progress))
    assert found == [(None, True), (at(1), True), (None, True), (at(3), True), (None, False)]


@pytest.mark.parametrize(
    ("report", "expected"),
    [(Report({0: 0}, None), ([("p0", "unread_input")], 1)), (None, ([("p0", None)], 0))],
    ids=["announced", "never reported"],
)
def test_records_without_reports_hold_a_total_only_until_the_timeout(past, report, expected):
    class Topic(Source):
        async def batches(self):
            while True:
                asked.set()
                yield await producer.applied_to(await given.get(), [RECORD], "id", {0: 1})

    async def push():
        number = next(numbers)
        paid = payment(f"p{number}", 0 if number else 2000, number)
        await asked.wait()
        asked.clear()
        given.put_nowait(Batch([Message(paid.payload, "", paid.document_id, paid.timestamp)], is_caught_up=True))
        await asked.wait()

    async def follow():
        return asyncio.create_task(past.service.stages.supervisor.runners[0].run())

    given, asked, producer, numbers = asyncio.Queue(), asyncio.Event(), Scripted(report), iter(range(1000))
    streams = {"shop": {"sources": [Given(label="topic", make=lambda _: Topic(), interval=None)]}}
    past.start(streams=streams, broker={"joins": {"hold_timeout": "20 s"}})
    past.subscribe(SPENT)
    task = past.run(follow())
    past.idle(27, lambda: past.run(push()))
    assert bool(past.told()) == (report is None)
    past.idle(45, lambda: past.run(push()))
    assert (pairs(past)[:1], len(notices(past))) == expected
    task.cancel()
