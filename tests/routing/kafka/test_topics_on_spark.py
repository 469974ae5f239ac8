"""The driver and the tasks of `sardonyx run --service`, with Kafka and PostgreSQL but without a JVM."""

from __future__ import annotations

import asyncio
import re
import signal
import threading
import time
import uuid
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest
import yaml
from click.testing import CliRunner
from confluent_kafka import Consumer, Producer, TopicPartition

from sardonyx import Subscription
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.kafka import completion, ranges
from sardonyx.service import Service, ServiceSettings
from sardonyx.store import kafka_offsets
from sardonyx.store.pipelines import RevokedError, Run
from tests.service.conftest import soon
from tests.support.databases import sql
from tests.support.kafka_admin import Administrator, until
from tests.support.kafka_transactions import Transactions
from tests.support.servers import kafka

pytest.importorskip("pyspark")

from sardonyx.cli.run_service import topics_of
from sardonyx.spark.publishing.driver import PublishingError
from sardonyx.spark.publishing.topics import publish_topics
from tests.support.growing import InProcess, driving, on_event_loop, run_topics


class Setup:
    """A topic with two partitions, and a store."""

    def __init__(self, servers: str, database: str, folder: Path) -> None:
        self.admin, self.topic, self._database, self._folder = (
            Administrator(servers),
            uuid.uuid4().hex,
            database,
            folder,
        )
        self.admin.create(self.topic, partitions=2)
        self.cluster_name = "main"
        self.options: dict[str, Any] = {}
        self.rules: dict[str, Any] = {}

    def settings(self, runs_on: str = "spark") -> ServiceSettings:
        source = {"kafka": self.cluster_name, "topic": self.topic, "group": self.topic, "runs_on": runs_on}
        source |= self.options
        return ServiceSettings(
            data=self._folder, store=self._database, kafka={self.cluster_name: self.admin.cluster},
            streams={"s": {"sources": [source], **self.rules}}, broker={"joins": {"lateness": 0, "grace": "0 s"}},
        )  # fmt: skip

    @asynccontextmanager
    async def serving(self, runs_on: str = "spark") -> AsyncIterator[Service]:
        service = Service(self.settings(runs_on))
        await service.start()
        sources = service.stages.supervisor.runners
        reading = asyncio.create_task(service.stages.supervisor.run())
        try:
            await soon(lambda: runs_on == "service" or all(source.pipeline for source in sources))
            yield service
        finally:
            reading.cancel()
            await asyncio.wait([reading])
            await service.close()

    def send(self, *payloads: str, partition: int = 0, second: float | None = None) -> None:
        headers = {} if second is None else {"timestamp": str(1_700_000_000 + second)}
        self.admin.send(self.topic, [(None, each) for each in payloads], partition=partition, headers=headers)

    async def run(self, executors: Any = None, **options: Any) -> Any:
        return await asyncio.to_thread(run_topics, self.settings(), executors, **options)

    def told(self, service: Service) -> list[str]:
        found = service.notifications(limit=1000)
        names = (re.sub("^~[0-9a-f]{8}", "new", each.document_id.removeprefix(self.topic)) for each in found)
        return [f"{each.subscription_id}:{name.removeprefix('-')}" for each, name in zip(found, names, strict=True)]


@pytest.fixture
def setup(cluster: tuple[str, kafka.Line], database: str, tmp_path: Path) -> Setup:
    return Setup(cluster[0], database, tmp_path)


@on_event_loop
async def test_each_side_goes_on_where_the_other_has_stopped(setup: Setup, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ranges.Probe, "commit", lambda *_: None)  # as if the driver were killed before that
    setup.send("<a/>", "<b/>")
    async with setup.serving("service") as service:
        service.register(Subscription("a", "/a"))
        await soon(lambda: setup.admin.offsets(setup.topic).get((setup.topic, 0), [0])[0] == 2)
        before = setup.told(service)
        with pytest.raises(SettingsError, match="has not left it to Spark yet"):
            await setup.run()
    setup.send("<a/>", "<b/>")
    async with setup.serving() as service:
        assert (await setup.run())[:3] == (2, 1, 0)
        assert (await setup.run()).documents == 0
        service.register(Subscription("b", "/b"))
    setup.send("<b/>")
    async with setup.serving("service") as service:
        await soon(lambda: "b:0-4" in setup.told(service))
        assert setup.told(service) == [*before, "a:0-2", "b:0-4"]


@pytest.mark.parametrize("runs_on", ["service", "spark"])
@on_event_loop
async def test_a_backlog_of_reformatted_snapshots_publishes_each_record_once(setup: Setup, runs_on: str) -> None:
    setup.options = {"record": "r", "skip_repeated_records": True, "ignore_formatting": True}
    async with setup.serving() as service:
        service.register(Subscription("r", "/r"))
    for number in range(6):
        setup.send(f"<all xmlns:x='urn:{number}'><r>kept</r><r>{number}</r></all>", partition=number % 2)
    async with setup.serving(runs_on) as service:
        if runs_on == "spark":
            await setup.run(executors := Mock(wraps=InProcess(), context=None))
            assert [len(call.args[1]) for call in executors.run.call_args_list] == [1]
        else:
            await soon(lambda: sum(each[0] for each in setup.admin.offsets(setup.topic).values()) == 6)
        assert len(setup.told(service)) == 7


@on_event_loop
async def test_a_run_stops_when_the_service_takes_its_topic_back(setup: Setup) -> None:
    class Overtaken(InProcess):
        def run(self, task: Any, shares: Sequence[Any]) -> Any:
            super().run(task, shares[:1])
            is_halfway.set()
            is_taken.wait(60)
            return super().run(task, shares[1:])

    is_halfway, is_taken = threading.Event(), threading.Event()
    async with setup.serving() as service:
        service.register(Subscription("j", "/a[id->x] FOLLOWED BY{x = y, 1 h} /b[id->y]", "xscl"))
        setup.send("<b><id>1</id></b>", "<b><id>2</id></b>", second=10)
        setup.send("<a><id>1</id></a>", partition=1, second=0)
    running = asyncio.create_task(setup.run(Overtaken()))
    await soon(is_halfway.is_set)
    async with setup.serving("service") as service:
        await soon(lambda: setup.told(service))
        is_taken.set()
        with pytest.raises(RevokedError, match="no longer leave"):
            await running
        assert (setup.told(service), service.dead_letters()) == (["j:0-0"], [])


@on_event_loop
async def test_settings_that_change_within_a_batch_lose_and_repeat_nothing(
    setup: Setup, database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The service restarts with `events` while the first record is committed, and its offset is not."""

    def advance_late(run: Run, store: Any, topic_id: str, partition: int, offset: int) -> int:
        if offset == 1 and not is_committed.is_set():
            is_committed.set()
            until(lambda: sql(database, "SELECT is_draining FROM sardonyx_shared_settings")[0][0], "the change")
        return advance(run, store, topic_id, partition, offset)

    advance, is_committed = Run.advance, threading.Event()
    monkeypatch.setattr(Run, "advance", advance_late)
    monkeypatch.setattr(ranges, "_RECORDS", 1)
    monkeypatch.setattr("sardonyx.store.shared_settings._DRAIN_SECONDS", 120)
    setup.rules = {"events": False}
    async with setup.serving() as service:
        service.register(Subscription("door", "/door"))
    setup.admin.send(setup.topic, [("door-7", "<door/>")] * 4, partition=0)
    running = asyncio.create_task(setup.run())
    await soon(is_committed.is_set)
    setup.rules = {"events": True}
    async with setup.serving() as service:
        assert (await running)[:3] == (4, 4, 0)
        assert len(setup.told(service)) == 4


@on_event_loop
async def test_a_run_may_have_another_address_for_kafka_until_the_service_moves(setup: Setup) -> None:
    cluster = {"bootstrap.servers": setup.admin.cluster["bootstrap.servers"].replace("127.0.0.1", "localhost")}
    other = setup.settings().model_copy(update={"kafka": {"main": cluster}})
    setup.send("<a/>")
    async with setup.serving():
        assert (await asyncio.to_thread(run_topics, other)).documents == 1
    with driving(setup.settings()) as driver:
        await (service := Service(other)).start()
        await service.close()
        with pytest.raises(PublishingError, match=r"kafka\.main\.bootstrap\.servers of the service has changed"):
            publish_topics(driver, topics_of(setup.settings()), InProcess(), lambda _: None, trigger_s=None)
        assert sql(other.store_url, "SELECT error FROM sardonyx_pipeline")[0][0].startswith("kafka.main.")


@on_event_loop
async def test_failed_and_repeated_tasks_add_nothing(setup: Setup, monkeypatch: pytest.MonkeyPatch) -> None:
    class Twice(InProcess):
        def run(self, task: Any, shares: Sequence[Any]) -> Any:
            first = super().run(task, shares)
            service.register(Subscription("b", "/b"))
            return [*first, *super().run(task, shares)]

    def dying(run: Run, store: Any, topic_id: str, partition: int, offset: int) -> int:
        if offset == 4:
            raise PublishingError("the executor is lost")
        return advance(run, store, topic_id, partition, offset)

    advance = Run.advance
    monkeypatch.setattr(ranges, "_RECORDS", 2)
    async with setup.serving() as service:
        service.register(Subscription("a", "/a"))
        setup.send(*["<a/>"] * 5, "<b/>")
        with monkeypatch.context() as patch, pytest.raises(PublishingError, match="the executor is lost"):
            patch.setattr(Run, "advance", dying)
            await setup.run()
        await soon(lambda: "on Spark: the executor is lost" in (service.sources()[0].error or ""))
        assert service.sources()[0].pipeline.lag_records == 4
        lag = service.stages.metrics.registry.get_sample_value
        assert lag("sardonyx_pipeline_lag_records", {"source": f"kafka:main/{setup.topic}", "stream": "s"}) == 4
        assert (await setup.run(Twice()))[:3] == (4, 1, 2)
        assert setup.told(service) == [f"a:0-{offset}" for offset in range(5)]


@on_event_loop
async def test_transactions_deleted_records_and_a_new_topic(setup: Setup) -> None:
    async with setup.serving() as service:
        service.register(Subscription("a", "/a"))
        (source,) = service.stages.supervisor.runners
        writer = Producer({**setup.admin.cluster, "transactional.id": setup.topic})
        writer.init_transactions(120)
        for end in (writer.commit_transaction, writer.abort_transaction):
            writer.begin_transaction()
            writer.produce(setup.topic, "<a/>", partition=0)
            assert writer.flush(60) == 0
            end(60)
        while setup.admin.offsets(setup.topic)[setup.topic, 0][0] < 4:  # Kafka writes its markers a moment later
            await setup.run()
        assert (setup.told(service), source.pipeline.lost_at) == (["a:0-0"], None)

        setup.send("<a/>", "<a/>")
        setup.admin.expire(setup.topic, 5)
        await setup.run()
        await soon(lambda: source.health.loss(service.stages.clock.now()))
        setup.admin.recreate(setup.topic, partitions=3)
        for partition in (2, 0):
            setup.send("<a/>", partition=partition)
            await setup.run()
        assert setup.told(service) == ["a:0-0", "a:0-5", "a:new-2-0", "a:new-0-0"]


@pytest.mark.parametrize("runs_on", ["service", "spark"])
@on_event_loop
async def test_absences_wait_for_an_open_transaction_but_not_for_ever(
    setup: Setup, runs_on: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A transaction hides a reply, and from then on some transaction is always open. Each run is a new driver."""

    async def read() -> None:
        if runs_on == "spark":
            await setup.run()
        await asyncio.sleep(1)

    monkeypatch.setattr("sardonyx.kafka.reader.CHECK_SECONDS", 0.2)
    monkeypatch.setattr("sardonyx.service.sources.runner._RECOVERY_SECONDS", 0)
    async with setup.serving() as service:
        service.register(Subscription("late", "/a[id->x] NOT FOLLOWED BY{x = y, 2 s} /b[id->y]", "xscl"))
        service.register(Subscription("last", "/a[id = 2]"))
    for number, second in enumerate((0, 0, 60)):
        setup.send(f"<a><id>{number}</id></a>", partition=1, second=second)
    (other := Transactions(setup.admin, setup.topic)).begin()
    setup.send("<b><id>0</id></b>", second=1)
    async with setup.serving(runs_on) as service:
        await read()
        await soon(lambda: setup.told(service))
        await read()
        assert setup.told(service) == ["last:1-2"]
        while "late:1-2" not in setup.told(service):
            await asyncio.to_thread(other.begin)
            await asyncio.to_thread(other.end, commits=False)
            await read()
        assert (setup.told(service), service.dead_letters()) == (["last:1-2", "late:1-1", "late:1-2"], [])


@on_event_loop
async def test_the_service_warns_of_a_long_transaction_on_spark(setup: Setup, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sardonyx.kafka.high_watermarks.LONG_TRANSACTION_SECONDS", -1)
    (other := Transactions(setup.admin, setup.topic)).begin()
    async with setup.serving() as service:
        service.register(Subscription("pair", "/a[id->x] FOLLOWED BY{x = y, 2 s} /b[id->y]", "xscl"))
        (source,) = service.stages.supervisor.runners
        await setup.run()
        await soon(lambda: any(f"joins wait for the topic {setup.topic}" in text for text in source.health.warnings))
        await asyncio.to_thread(other.begin)
        await asyncio.to_thread(other.end)
        monkeypatch.setattr("sardonyx.kafka.high_watermarks.LONG_TRANSACTION_SECONDS", 300)
        await setup.run()
        await soon(lambda: not source.health.warnings)


@pytest.mark.parametrize(("bound", "value"), [("TURN_RECORDS", 2), ("TURN_BYTES", 8)])
@on_event_loop
async def test_topics_take_bounded_turns_within_one_batch_and_reports_name_them(
    setup: Setup, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bound: str, value: int
) -> None:
    class Recording(InProcess):
        def run(self, task: Any, shares: Sequence[Any]) -> Any:
            outcomes = super().run(task, shares)
            turns.append([outcome.counts.documents for outcome in outcomes])
            return outcomes

    turns: list[list[int]] = []
    monkeypatch.setattr(ranges, "_RECORDS", 1)
    monkeypatch.setattr(f"sardonyx.spark.publishing.topic_task.{bound}", value)
    monkeypatch.setattr("sardonyx.spark.publishing.topics.SparkExecutors", lambda _: Recording())
    monkeypatch.setattr("sardonyx.spark.local_session", Mock())
    setup.admin.create(quiet := f"{setup.topic}-quiet")
    sources = [{"kafka": "main", "topic": name, "group": name, "runs_on": "spark"} for name in (setup.topic, quiet)]
    setup.rules = {"sources": sources}
    settings = {"store": setup.settings().store, "kafka": {"main": setup.admin.cluster}, "streams": {"s": setup.rules}}
    (file := tmp_path / "service.yaml").write_text(yaml.safe_dump(settings))
    async with setup.serving() as service:
        service.register(Subscription("a", "/a"))
        setup.send(*["<a/>"] * 4)
        setup.send(*["<a/>"] * 3, partition=1)
        options = ["--service", str(file), "--trigger", "available_now", "--connections", "2"]
        result = CliRunner().invoke(main, ["run", *options])
        assert f"topic {setup.topic} (stream s), batch 0: 7 documents" in result.output
        assert (turns, len(set(setup.told(service)))) == ([[2], [2], [2], [1]], 7)
        assert sql(settings["store"], "SELECT max(batches) FROM sardonyx_pipeline")[0][0] == 1


@on_event_loop
async def test_a_backlog_raises_no_false_alarm_and_holds_little(
    setup: Setup, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """One partition has all requests, and the other all replies but one."""
    monkeypatch.setattr("sardonyx.store.service.pipelines._PAGE_ROWS", 4)
    stop = threading.Event()
    async with setup.serving() as service:
        service.register(Subscription("late", "/a[id->x] NOT FOLLOWED BY{x = y, 2 s} /b[id->y]", "xscl"))
        for n in range(12):
            setup.send(f"<a><id>{n}</id></a>", second=10 * n)
            setup.send(f"<b><id>{n if n != 3 else -1}</id></b>", partition=1, second=10 * n + 1)
        running = asyncio.create_task(setup.run(trigger_s=0.2, stop=stop))
        try:
            await soon(lambda: setup.told(service) and not service.deadlines().open)
        finally:
            stop.set()
            await running
        assert (setup.told(service), service.dead_letters()) == (["late:0-3"], [])
        await soon(lambda: "the run was stopped" in (service.sources()[0].error or ""))
    assert not [line for line in caplog.records if line.levelname == "ERROR" and setup.topic in line.message]


@on_event_loop
async def test_absences_in_the_backlog_after_a_loss_name_it(setup: Setup, monkeypatch: pytest.MonkeyPatch) -> None:
    class Slow(InProcess):
        def run(self, task: Any, shares: Sequence[Any]) -> Any:
            time.sleep(1.5)  # the service sees the loss before its batch is complete
            return super().run(task, shares)

    monkeypatch.setattr("sardonyx.service.sources.runner._RECOVERY_SECONDS", 0)
    stop = threading.Event()
    async with setup.serving() as service:
        service.register(Subscription("late", "/a[id->x] NOT FOLLOWED BY{x = y, 2 s} /b[id->y]", "xscl"))
        (source,) = service.stages.supervisor.runners
        await setup.run()
        await soon(lambda: source.health.caught_up_at)
        for n in range(4):
            setup.send(f"<a><id>{n}</id></a>", partition=1, second=1000 * n)
        setup.send(*(f"<b><id>{n}</id></b>" for n in range(4)))
        setup.admin.expire(setup.topic, 4)
        running = asyncio.create_task(setup.run(Slow(), trigger_s=0.2, stop=stop))
        try:
            await soon(lambda: len(setup.told(service)) == 4)
        finally:
            stop.set()
            await running
        causes = [{outage.cause for outage in each.details.outages} for each in service.notifications()]
        assert all("lost" in each for each in causes), causes


@on_event_loop
async def test_a_task_that_outlives_its_topic_moves_no_offset(setup: Setup) -> None:
    class Outliving(InProcess):
        def run(self, task: Any, shares: Sequence[Any]) -> Any:
            zombies.append((task, shares))
            if len(zombies) == 3:
                assert "re-created" in super().run(*zombies[1])[0].error
            return super().run(task, shares)

    zombies: list[Any] = []
    stop = threading.Event()
    async with setup.serving() as service:
        service.register(Subscription("a", "/a"))
        running = asyncio.create_task(setup.run(Outliving(), trigger_s=0.2, stop=stop))
        try:
            for count in (1, 2):
                setup.send("<b/>")
                await soon(lambda count=count: setup.admin.offsets(setup.topic).get((setup.topic, 0), [0])[0] == count)
            await asyncio.to_thread(setup.admin.recreate, setup.topic, partitions=2)
            setup.send("<a/>")
            await soon(lambda: running.done() or setup.told(service))
        finally:
            stop.set()
            await running
        assert setup.told(service) == ["a:new-0-0"]


@on_event_loop
async def test_equally_named_topics_of_two_clusters_give_separate_documents(
    setup: Setup, monkeypatch: pytest.MonkeyPatch
) -> None:
    settings = setup.settings().model_dump(exclude_unset=True)
    sources = [{"kafka": name, "topic": setup.topic, "group": name + setup.topic, "runs_on": "spark"} for name in "xy"]
    settings |= {"kafka": dict.fromkeys("xy", setup.admin.cluster), "streams": {"s": {"sources": sources}}}
    monkeypatch.setattr(setup, "settings", lambda *_: ServiceSettings(**settings))
    async with setup.serving() as service:
        service.register(Subscription("a", "/a"))
        setup.send("<a/>")
        await setup.run()
        assert sorted(setup.told(service)) == ["a:0-0", f"a:y/{setup.topic}-0-0"]


@on_event_loop
async def test_a_renamed_source_goes_on_from_the_offsets_of_spark(setup: Setup) -> None:
    async with setup.serving() as service:
        setup.send("<a/>")
        await setup.run()
        await soon(lambda: {0: 1, 1: 0} in kafka_offsets.load(service.store, setup.topic, setup.topic).values())
        service.register(Subscription("a", "/a"))
    setup.cluster_name = "renamed"
    setup.send("<a/>")
    async with setup.serving("service") as service:
        await soon(lambda: setup.told(service))
        assert setup.told(service) == ["a:0-1"]


@on_event_loop
async def test_the_topic_of_a_prefilter_is_refused(setup: Setup) -> None:
    async with setup.serving() as service:
        setup.admin.send(setup.topic, [(None, "<a/>")], headers={completion.HEADER: ""})
        with pytest.raises(PublishingError, match="a prefilter writes the topic"):
            await setup.run()
        await soon(lambda: "a prefilter writes" in (service.sources()[0].error or ""))
        # A stopped prefilter has only its report.
        reporter = Consumer({**setup.admin.cluster, "group.id": completion.group_of(setup.topic)})
        metadata = completion.Completion(1, None, 10, "p").metadata()
        reporter.commit(offsets=[TopicPartition(setup.topic, 0, 1, metadata)], asynchronous=False)
        reporter.close()
        with pytest.raises(PublishingError, match="a prefilter writes the topic"):
            await setup.run(Mock(run=lambda *_: [], context=None))
        assert service.sources()[0].pipeline.lag_seconds is None


@pytest.mark.parametrize(
    ("settings", "options", "said"),
    [
        ({}, [], "give a Kafka source `runs_on: spark`, and set `store` to the URL of a PostgreSQL database"),
        ({}, ["--checkpoint", "state"], "--checkpoint does not go with --service"),
        ({}, ["--trigger", "soon"], "it must be available_now, or the seconds between batches"),
        ({"store": "postgresql://db/x"}, ["--stream", "t"], "the stream 't' leaves no topic to Spark"),
    ],
)
def test_the_command_refuses_before_spark_starts(tmp_path: Path, settings: Any, options: list[str], said: str) -> None:
    (file := tmp_path / "service.yaml").write_text(yaml.safe_dump(settings))
    result = CliRunner().invoke(main, ["run", "--service", str(file), *options])
    assert (result.exit_code, said in result.output) == (2, True), result.output


@pytest.mark.parametrize("trigger", ["1", "available_now"])
def test_sigterm_gives_the_released_exit_code(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, trigger: str) -> None:
    monkeypatch.setattr("sardonyx.cli.run_service.topics_of", lambda *_: [])
    monkeypatch.setattr("sardonyx.spark.publishing.driver.Driver", Mock())
    monkeypatch.setattr("sardonyx.spark.local_session", lambda _cores: signal.raise_signal(signal.SIGTERM))
    (file := tmp_path / "service.yaml").write_text("{}")
    before = signal.signal(signal.SIGTERM, signal.SIG_DFL)
    try:
        result = CliRunner().invoke(main, ["run", "--service", str(file), "--trigger", trigger])
    finally:
        signal.signal(signal.SIGTERM, before)
    assert (result.exit_code, result.stderr) == (130, "stopped; the next run resumes from here\n")
