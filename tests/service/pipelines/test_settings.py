"""Spark's tasks publish by the settings of the active service, also when these change under them."""

from __future__ import annotations

import asyncio
import json
import sqlite3
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pyarrow as pa
import pytest

from sardonyx import Broker, Subscription
from sardonyx.inputs.messages import Message
from sardonyx.publishing.shared_settings import SettingsMismatchError
from sardonyx.service.sharing import share_settings
from sardonyx.store import pipelines, shared_settings
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.pipelines import Counts, Options, RevokedError, Run
from sardonyx.store.service.pipelines import Start, grant
from sardonyx.store.shared_settings import SettingsChangedError, leased
from tests.service.conftest import soon
from tests.service.pipelines.services import KEY, Services, streams
from tests.support.databases import sql
from tests.support.feeds import reported

pytest.importorskip("pyspark")

from sardonyx.spark.publishing import each_batch, row_task
from sardonyx.spark.publishing.driver import Driver
from sardonyx.spark.publishing.row_task import RowTask
from tests.support.growing import Job, driving


@pytest.fixture
def services(tmp_path: Path, store_database: str) -> Iterator[Services]:
    made = Services(tmp_path, store_database)
    made.active.register(Subscription("a", "/a"))
    grant(made.active.store, KEY, Options(), Start("topic", {0: 0}, has_lost=False))
    yield made
    for service in made.all:
        asyncio.run(service.close())


@pytest.fixture
def driver(services: Services, tmp_path: Path) -> Iterator[Driver]:
    with driving(services.active.settings, tmp_path / "service.yaml") as made:
        yield made


def test_a_task_takes_new_settings_between_two_rows(services: Services, driver: Driver, tmp_path: Path) -> None:
    def batches() -> Iterator[pa.RecordBatch]:
        yield pa.record_batch({"payload": ["<a/>"], "name": ["first"], "time_us": [0]})
        (dtd := tmp_path / "names.dtd").write_text('<!ENTITY who "ann">')
        lookups = {"credit": {"query": "SELECT 'ann', 5"}}
        services.restart(streams=streams(record="order"), lookups=lookups, broker={"dtd": dtd})
        services.active.register(Subscription("rich", "/order[sx:lookup('credit', @by) > 1]"))
        dtd.unlink()
        yield pa.record_batch({"payload": ["<all><order by='&who;'/></all>"], "name": ["second"], "time_us": [0]})

    run = Job(driver).run
    (counts,) = RowTask(driver.target(None), run, Options())(batches())
    assert Counts(**counts.to_pylist()[0]) == Counts(documents=2, stored=2, notifications=2)
    assert sql(services.url, "SELECT subscription_id FROM notification ORDER BY number") == [("a",), ("rich",)]
    assert reported(services.active) == []


def test_only_the_active_service_decides(services: Services, driver: Driver, caplog: pytest.LogCaptureFixture) -> None:
    job, token = Job(driver), driver.target(None).token
    services.restart(port=1)
    former, standby = services.active, services.standby(broker={"limits": {"depth": 1}})
    assert not driver.is_replaced(token)
    assert job.task(("1", "<a><b/></a>", None)).stored == 1
    services.take_over(standby)
    with pytest.raises(DisplacedError):
        share_settings(former.stages)
    assert job.task(("2", "<a><b/></a>", None)).dead_letters == 1
    driver.prepare(job.run)
    assert "prevail: broker.limits.depth" in caplog.text
    services.restart(streams={})
    with pytest.raises(RevokedError, match="no longer leave"):
        job.task(("3", "<unwanted/>", None))


def test_a_task_that_the_service_has_not_waited_for_commits_nothing(
    services: Services, driver: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_settings, "_DRAIN_SECONDS", 0)
    run = Job(driver).run
    with (
        suppress(SettingsChangedError),
        driver.target(None).writing(run, Options()) as source,
        leased(source.store, KEY),
    ):
        services.restart(quotas={"joins": 1})
        with pytest.raises(SettingsChangedError):
            run.advance(source.store, "topic", 0, 3)
        for message in (Message(b"<a/>"), Message(b"<torn"), Message(b"<unwanted/>", "id", "id")):
            with pytest.raises(SettingsChangedError):
                source.publish([message])
    assert pipelines.load(driver.store, KEY).offsets == {0: 0}
    assert (services.active.documents(), services.active.dead_letters()) == ([], [])
    assert reported(services.active) == ["source-repeat settings"]


def test_a_change_aborts_the_transaction_of_a_frozen_task(
    services: Services, driver: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    def freeze(*arguments: Any) -> None:
        note_stored(*arguments)
        services.restart(broker={"limits": {"depth": 1}})

    monkeypatch.setattr(shared_settings, "_DRAIN_SECONDS", 0)
    monkeypatch.setattr("sardonyx.store.db.fence._DRAIN_TIMEOUT", "100ms")
    job, note_stored = Job(driver), Run.note_stored
    monkeypatch.setattr(Run, "note_stored", freeze)
    assert job.task(("1", "<a><b/></a>", None)) == Counts(documents=1, dead_letters=1)
    assert services.active.documents() == []


def test_a_complete_batch_leaves_no_lease(services: Services, driver: Driver) -> None:
    job = Job(driver)
    with suppress(MemoryError), leased(driver.store, KEY):
        raise MemoryError
    assert sql(services.url, "SELECT source_id, stream FROM sardonyx_settings_lease") == [KEY]
    job.end_batch()
    assert sql(services.url, "SELECT * FROM sardonyx_settings_lease") == []


def test_tasks_wait_for_a_service_that_died_during_a_change(
    services: Services, driver: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(shared_settings, "_CHANGE_SECONDS", 0)
    job = Job(driver)
    sql(services.url, "UPDATE sardonyx_shared_settings SET is_draining = true")
    with pytest.raises(SettingsMismatchError, match="has not finished storing its settings"):
        job.task(("1", "<a/>", None))
    services.restart()
    assert job.task(("1", "<a/>", None)).stored == 1


def test_the_index_is_built_again_under_new_limits(
    services: Services, driver: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sardonyx.spark.jvm.broadcast.largest_broadcast", lambda _: 2**30)
    monkeypatch.setattr("sardonyx.spark.jvm.broadcast.FileBroadcast", lambda _, file: len(Broker.load(file)))
    run, sizes = Job(driver).run, []
    for query_bytes in (1, 100):
        services.restart(broker={"limits": {"query_bytes": query_bytes}})
        driver.prepare(run)
        sizes.append(driver.target(Mock()).index[1])
    assert sizes == [0, 1]


def test_a_stream_waits_until_its_file_has_the_database_of_a_lookup(
    services: Services, driver: Driver, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The look-up is added during a batch."""

    def run_task(_batch: object, token: str, options: Options) -> Counts:
        task = RowTask(driver.target(None, token), run, options)
        if not services.active.settings.lookups:
            services.restart(lookups=lookups)
            services.active.register(Subscription("rich", "/b[sx:lookup('credit', @by) > 1]"))
        (counts,) = task([pa.record_batch({"payload": ["<b by='ann'/>"], "name": ["1"], "time_us": [0]})])
        return Counts(**counts.to_pylist()[0])

    def edit_file(_seconds: float) -> None:
        errors.append(pipelines.load(driver.store, KEY).error.split()[0])
        (tmp_path / "service.yaml").write_text(json.dumps({"lookups": lookups}) if errors[1:] else "half: [written")

    lookups = {"credit": {"query": "SELECT 'ann', 5", "database": services.url.replace("@", ":hunter2@")}}
    run, errors = Job(driver).run, []
    publish = each_batch.PublishEachBatch(driver, run, (), 1)
    monkeypatch.setattr(publish, "_publish", run_task)
    monkeypatch.setattr(publish, "_adopt", Mock())
    monkeypatch.setattr(each_batch, "Execution", Mock())
    monkeypatch.setattr(each_batch, "time", Mock(sleep=edit_file))
    publish(Mock(), 0)
    state = pipelines.load(driver.store, KEY)
    assert (errors, state.error, state.counts.notifications) == (["lookups.credit.database"] * 2, None, 1)
    assert "hunter2" not in repr(sql(services.url, "SELECT * FROM sardonyx_shared_settings"))


def test_a_lookup_may_read_a_replica_until_the_service_moves(services: Services, tmp_path: Path) -> None:
    def lookups(name: str, credit: int) -> dict[str, Any]:
        with closing(sqlite3.connect(file := tmp_path / name)) as connection:
            connection.execute("CREATE TABLE customer AS SELECT 'ann' AS name, ? AS credit", [credit])
        return {"credit": {"query": "SELECT name, credit FROM customer", "database": str(file)}}

    services.restart(lookups=(primary := lookups("primary", 0)))
    services.active.register(Subscription("rich", "/b[sx:lookup('credit', @by) > 1]"))
    of_spark = services.standby(lookups=lookups("replica", 5)).settings
    with driving(of_spark) as driver, driving(of_spark) as idle:
        job = Job(driver)
        services.restart(lookups=primary, quotas={"joins": 1})
        assert (job.task(("1", "<b by='ann'/>", None)).notifications, reported(services.active)) == (1, [])
        services.restart(lookups=lookups("moved", 0))
        assert reported(services.active) == ["source-warning address"]
        with pytest.raises(SettingsMismatchError, match=r"lookups\.credit\.database.*restart the run"):
            job.task(("2", "<b by='ann' n='2'/>", None))
        with pytest.raises(SettingsMismatchError):
            Job(idle)
    with driving(of_spark) as restarted:
        assert Job(restarted).task(("2", "<b by='ann' n='2'/>", None)).notifications == 1


def test_a_move_of_kafka_is_noticed_also_in_a_variable(services: Services, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing connects to these servers."""

    def restart(servers: str) -> None:
        monkeypatch.setenv("SERVERS", servers)
        topics = {"t": {"sources": [{"kafka": "main", "topic": "t", "runs_on": "spark"}]}}
        services.restart(kafka={"main": {"bootstrap.servers": "${SERVERS}"}}, streams=streams() | topics)

    pytest.importorskip("confluent_kafka")
    restart("old.invalid")
    with driving(services.active.settings) as driver:
        restart("old.invalid,added.invalid")
        run = Job(driver).run
        driver.check_servers("main", ["internal.invalid"])
        assert reported(services.active) == []
        restart("new.invalid")
        driver.prepare(run)
        driver.check_servers("main", ["new.invalid"])
        with pytest.raises(SettingsMismatchError, match=r"kafka\.main\.bootstrap\.servers"):
            driver.check_servers("main", ["internal.invalid"])
        assert set(reported(services.active)) == {"source-warning address"}


@pytest.mark.parametrize("is_stream", [True, False])
def test_a_batch_that_is_repeated_under_other_settings_is_counted(
    services: Services, driver: Driver, monkeypatch: pytest.MonkeyPatch, is_stream: bool
) -> None:
    def replays_after(batch_id: int, outcome: Counts | type[Exception]) -> int:
        publish = each_batch.PublishEachBatch(
            Mock(wraps=driver, store=driver.store, close=Mock()), Job(driver).run, (), 1
        )
        monkeypatch.setattr(publish, "_publish", Mock(side_effect=[outcome]))
        with suppress(MemoryError):
            publish(Mock(), batch_id)
        return pipelines.load(driver.store, KEY).replays

    query = Mock(query_id=lambda: "query", source_options=list) if is_stream else None
    monkeypatch.setattr(each_batch.Execution, "current", lambda _: query)
    assert replays_after(0, Counts()) == 0
    services.restart(streams=streams(record="a"))
    assert [replays_after(1, MemoryError), replays_after(1, MemoryError)] == [0, 0]
    services.restart(streams=streams(record="b"))
    assert replays_after(1, Counts()) == 1
    services.restart(streams=streams(record="c"))  # before the checkpoint has the batch
    assert replays_after(1, Counts()) == (2 if is_stream else 1)


def test_a_task_that_is_repeated_under_other_settings_gives_a_notice(
    services: Services, driver: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def follow() -> None:
        following = asyncio.create_task(services.active.stages.supervisor.run())
        await soon(lambda: pipelines.load(driver.store, KEY).replays == 0)
        following.cancel()
        await asyncio.wait([following])

    job, row = Job(driver), ("1", "<a><b/></a>", None)
    job.task(row)
    services.restart(streams=streams(record="b"))
    for attempt in (0, 1):
        monkeypatch.setattr(row_task, "TaskContext", Mock(**{"get.return_value.attemptNumber.return_value": attempt}))
        job.task(row)
        assert pipelines.load(driver.store, KEY).replays == attempt
    asyncio.run(follow())
    assert "source-repeat settings" in reported(services.active)
