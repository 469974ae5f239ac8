"""The records of a prefilter or a site count as progress only together with its reports."""

import asyncio
from types import SimpleNamespace

import pytest

from sardonyx.inputs.messages import NAME, Message
from sardonyx.kafka.completion import HEADER
from sardonyx.kafka.records import Received
from sardonyx.routing import Sites
from sardonyx.routing.heartbeats import Heartbeat
from sardonyx.routing.progress_reports import MATCHED, LinkEnd, ProgressReport
from sardonyx.service.connectors.kafka.producer import Prefilter, Producer, Report
from sardonyx.service.contracts.sources import MessageBatch, Source
from sardonyx.service.site import progress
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
        batch = asyncio.run(producer.applied_to(MessageBatch(is_caught_up=False), [RECORD], "id", {0: offset}))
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
        given.put_nowait(MessageBatch([Message(paid.payload, "", paid.document_id, paid.timestamp)], is_caught_up=True))
        await asked.wait()

    async def follow():
        return asyncio.create_task(past.service.stages.supervisor.runners[0].run())

    given, asked, producer, numbers = asyncio.Queue(), asyncio.Event(), Scripted(report), iter(range(1000))
    streams = {"shop": {"sources": [Given(label="topic", make=lambda _: Topic(), interval=None)]}}
    past.start(streams=streams, broker={"joins": {"lateness": 0, "hold_timeout": "20 s"}})
    past.subscribe(SPENT)
    task = past.run(follow())
    past.idle(27, lambda: past.run(push()))
    assert bool(past.told()) == (report is None)
    past.idle(45, lambda: past.run(push()))
    assert (pairs(past)[:1], len(notices(past))) == expected
    task.cancel()


async def directly(call, **_):
    return call()


@pytest.mark.parametrize("has_deadlines", [True, False])
def test_a_prefilter_without_reports_is_warned_of_until_it_announces_some(has_deadlines):
    producer = Prefilter(SimpleNamespace(call=directly, committed=lambda *_: None), "t", {}, lambda: has_deadlines)

    def is_warned(*names):
        records = [RECORD._replace(headers=[(name, b"") for name in names])] if names else []
        warnings = asyncio.run(producer.applied_to(MessageBatch(), records, "id", {0: 1})).warnings
        return any("give the prefilter a checkpoint" in each for each in warnings)

    found = [is_warned("stream"), is_warned(NAME), is_warned(), is_warned(NAME, HEADER)]
    assert found == [False, has_deadlines, has_deadlines, False]


@pytest.mark.parametrize(
    ("reporting", "workers_link_to", "has_deadlines", "expected"),
    [
        ([], "rome", True, ["oslo"]),
        (["oslo"], "rome", True, ["rome"]),
        (["oslo", "rome"], "rome", True, []),
        (["oslo"], "rome", False, []),
        pytest.param(["oslo", "paris"], "paris", True, [], id="rome has left since the service started"),
    ],
)
def test_a_site_that_reports_no_progress_is_warned_of(monkeypatch, reporting, workers_link_to, has_deadlines, expected):
    heartbeat = Heartbeat(0, Sites([("oslo", workers_link_to)]).fingerprint) if reporting else None
    report = ProgressReport(0, {MATCHED: LinkEnd("id", {0: 0})}, dict.fromkeys(reporting, 1))
    monkeypatch.setattr(progress, "NOTICE_SECONDS", 0)
    monkeypatch.setattr(progress.clients, "reader", lambda *_: object())
    monkeypatch.setattr(progress, "HeartbeatReader", lambda *_: SimpleNamespace(latest=lambda: heartbeat))
    monkeypatch.setattr(progress, "StateReader", lambda *_: SimpleNamespace(latest=report.to_bytes))
    topic, cluster = SimpleNamespace(topic_id="id"), SimpleNamespace(config={})
    connection = SimpleNamespace(call=directly, describe=lambda _: topic, cluster=cluster)
    settings = SimpleNamespace(site="oslo", topic=str, sites=Sites([("oslo", "rome")]))
    reports = progress.SiteReports(connection, settings, "g", {}, lambda: has_deadlines)
    warnings = asyncio.run(reports.applied_to(MessageBatch(), [], "id", {0: 0})).warnings
    assert [each.split()[5] for each in warnings if "deadlines do not wait" in each] == expected
