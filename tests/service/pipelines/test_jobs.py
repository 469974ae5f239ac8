"""The service follows a Spark job that publishes into its store, and joins what the job has stored."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from sardonyx import Document, Subscription
from sardonyx.errors import SettingsError
from sardonyx.service import Service, ServiceSettings
from sardonyx.service.accounts import tenants
from sardonyx.service.sources import pipelines
from sardonyx.store import Delivery
from sardonyx.store.pipelines import RevokedError
from sardonyx.store.scope import Tenant
from sardonyx.store.service import pipelines as stored
from sardonyx.store.service.maintenance import retention
from tests.service.conftest import client_of, make, soon, stop_jobs
from tests.support.databases import sql
from tests.support.formats import FAR, HERE, NEAR, alert, cancel
from tests.support.kafka_admin import until

pytest.importorskip("pyspark")

from tests.support.growing import Job, driving, on_event_loop

STREAMS = {"s": {"profile": "cap", "sources": [{"pipeline": "job"}]}}
BROKER = {"joins": {"lateness": 0, "grace": "0 s"}}
SHIPPED = "/order[id->a] FOLLOWED BY{a = b, 1 h} /ship[id->b]"
UNSHIPPED = "/order[id->a] NOT FOLLOWED BY{a = b, 1 s} /ship[id->b]"


def at(seconds: float) -> datetime:
    return datetime(2025, 5, 1, tzinfo=UTC) + timedelta(seconds=seconds)


def row(kind: str, number: int, seconds: float) -> tuple[str, str, datetime]:
    return f"{kind}{number}", f"<{kind}><id>{number}</id></{kind}>", at(seconds)


def join(name: str, query: str) -> Subscription:
    return Subscription(name, query, "xscl", stream="s")


def told(service: Any) -> list[str]:
    return [f"{each.subscription_id}:{each.document_id}" for each in service.notifications(limit=1000)]


def unjoined(service: Service) -> int:
    return int(sql(service.settings.store_url, "SELECT count(source_id) FROM sardonyx_pipeline_document")[0][0])


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipelines, "_POLL_SECONDS", 0.02)


@asynccontextmanager
async def following(folder: Path, store: str, *, crashes: bool = False, **settings: Any) -> AsyncIterator[Service]:
    """A service that follows its sources. If it `crashes`, the state of its joins is not saved."""
    service = make(folder, **{"store": store, "streams": STREAMS, "broker": BROKER, **settings})
    await service.start()
    supervisor = service.stages.supervisor
    reading = asyncio.create_task(supervisor.run())
    try:
        await soon(lambda: all(each.pipeline for each in supervisor.runners))
        yield service
    finally:
        reading.cancel()
        await asyncio.wait([reading])
        if crashes:
            service.stages.publishing.close = lambda: asyncio.sleep(0)
        await service.close()


async def account_of(service: Service, tenant: str | None) -> Any:
    if tenant is not None and service.account(tenant) is None:
        await tenants.put(service, Tenant(tenant, ("s",)))
    return service.account(tenant)


@pytest.mark.parametrize("tenant", [None, "acme"])
@on_event_loop
async def test_a_batch_is_joined_when_it_is_complete_and_in_the_order_of_time(
    tmp_path: Path, database: str, tenant: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stored, "_PAGE_ROWS", 3)
    async with following(tmp_path, database) as service:
        account = await account_of(service, tenant)
        account.register_many([join("shipped", SHIPPED), Subscription("ships", "/ship", stream="s")])
        with driving(service.settings) as driver:
            job = Job(driver)
            ships = [row("ship", n, 10 * n + 5) for n in range(4)]
            assert job.task(*ships, row("noise", 0, 9000))[:2] == (5, 4)
            assert job.task(*ships).duplicates == 4
            job.task(*(row("order", n, 10 * n) for n in range(4)))
            await asyncio.sleep(0.2)
            assert (told(account), unjoined(service)) == ([f"ships:ship{n}" for n in range(4)], 8)
            job.end_batch()
            await soon(lambda: not unjoined(service))
        assert told(account)[4:] == [f"shipped:ship{n}" for n in range(4)]
        assert account.dead_letters() == []


@pytest.mark.combinations_in_soak
@pytest.mark.parametrize("tenant", [None, "acme"])
@pytest.mark.parametrize("has_snapshot", [True, False])
@on_event_loop
async def test_a_replay_meets_the_documents_as_the_joins_did(
    tmp_path: Path, database: str, tenant: str | None, has_snapshot: bool
) -> None:
    """In the order of their numbers, or with the unjoined document, the orders would be late."""
    async with following(tmp_path, database, crashes=True) as service:
        (await account_of(service, tenant)).register_many([join("shipped", SHIPPED), ("other", "/other")])
        with driving(service.settings) as driver:
            job = Job(driver)
            job.task(row("other", 0, 9000), row("order", 2, 20), row("order", 1, 10))
            job.end_batch()
            await soon(lambda: not unjoined(service))
            await service.publish(Document("order3", "<order><id>3</id></order>", "s", at(30)))
            job.task(row("ship", 3, 50), row("ship", 1, 40))
    if not has_snapshot:
        sql(database, "DELETE FROM sardonyx_join_snapshot")
    async with following(tmp_path, database) as service:
        with driving(service.settings) as driver:
            job = Job(driver)
            job.task(row("ship", 2, 45))
            job.end_batch()
            await soon(lambda: not unjoined(service))
        account = await account_of(service, tenant)
        assert [each for each in told(account) if "ship" in each] == [f"shipped:ship{n}" for n in (1, 2, 3)]
        assert account.dead_letters() == []


@pytest.mark.parametrize("tenant", [None, "acme"])
@on_event_loop
async def test_documents_that_expired_before_they_were_joined_survive_retention_and_a_crash(
    tmp_path: Path, database: str, tenant: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first order is joined before a run of retention, and the second during that run."""
    stop_jobs(monkeypatch, "retention")
    streams = STREAMS | {"s": STREAMS["s"] | {"keep_days": 30}}
    async with following(tmp_path, database, crashes=True, streams=streams) as service:
        (await account_of(service, tenant)).register_many([join("shipped", SHIPPED)])
        with driving(service.settings) as driver:
            job, delete_old = Job(driver), retention.delete_old
            job.task(row("order", 1, 10))
            job.end_batch()
            await soon(lambda: not unjoined(service))
            job.task(row("order", 2, 20))
            sql(database, "UPDATE document SET received_at = '2020-01-01'")

            def join_and_delete(*arguments: Any, **options: Any) -> list[str]:
                job.end_batch()
                until(lambda: not unjoined(service), "the second order is joined")
                return delete_old(*arguments, **options)

            monkeypatch.setattr(retention, "delete_old", join_and_delete)
            await service._maintenance.make_room()
    assert sql(database, "SELECT document_id FROM document WHERE stream = 's'") == [("order2",)]
    async with following(tmp_path, database) as service:
        for number in (1, 2):
            await service.publish(Document(f"ship{number}", f"<ship><id>{number}</id></ship>", "s", at(30)))
        assert told(await account_of(service, tenant)) == ["shipped:ship1", "shipped:ship2"]


@on_event_loop
async def test_absences_wait_for_a_dead_job(tmp_path: Path, database: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pipelines, "_SILENT_SECONDS", 1.0)
    monkeypatch.setattr("sardonyx.service.sources.runner._RECOVERY_SECONDS", 0)
    async with following(tmp_path, database) as service:
        service.register(join("unshipped", UNSHIPPED))
        (source,) = service.stages.supervisor.runners
        with driving(service.settings) as driver:
            job = Job(driver)
            job.report_caught_up()
            job.task(row("order", 1, 0), row("order", 2, 0))
            job.end_batch()
            job.task(row("order", 3, 500))  # the driver dies before another task has stored the reply
            await soon(lambda: source.health.failures)
            await asyncio.sleep(2)
            await service.fire_deadlines()
            assert (told(service), service.deadlines().open) == ([], 2)
            assert [each.source for each in service.deadlines().held] == ["pipeline:job"]
            assert "has not reported" in service.sources()[0].error
            assert [each.partition(" is down")[0] for each in service.stages.supervisor.faults()] == ["a link to Spark"]

            job = Job(driver)
            job.task(row("order", 3, 500), row("ship", 1, 0.5), row("ship", 3, 500.5))
            job.end_batch()
            await soon(lambda: job.report_caught_up() or (told(service) and not service.deadlines().open))
        (absence,) = service.notifications()
        assert (absence.document_id, [each.source for each in absence.details.outages]) == ("order2", ["pipeline:job"])


@on_event_loop
async def test_areas_apply_to_joins_and_nothing_follows_twice(tmp_path: Path, database: str) -> None:
    pair = "/cap:alert[cap:sender->a] FOLLOWED BY{a = b, 1 h} /cap:alert[cap:sender->b]"
    async with following(tmp_path, database) as service:
        service.register(join("here", pair), Delivery(area=HERE))
        service.register(Subscription("near", "//cap:severity", stream="s"), Delivery(area=HERE))
        with driving(service.settings) as driver:
            job = Job(driver)
            payloads = {"a": alert("a", NEAR), "b": alert("b", FAR), "c": cancel("c", "a")}
            job.task(*((name, each, at(second)) for second, (name, each) in enumerate(payloads.items())))
            job.end_batch()
            await soon(lambda: not unjoined(service))
        assert sorted(told(service)) == ["here:c", "here:c", "near:a", "near:c"]


@on_event_loop
async def test_a_run_ends_with_its_source_or_its_successor(tmp_path: Path, database: str) -> None:
    async with following(tmp_path, database) as service:
        service.register(join("shipped", SHIPPED))
        settings = service.settings
    with driving(settings) as driver:
        first, second = Job(driver), Job(driver)
        with pytest.raises(RevokedError, match=r"another run has taken pipeline:job \(stream s\) over"):
            first.task(row("order", 1, 0))
        assert second.task(row("order", 1, 0), row("ship", 1, 1)).stored == 2
        async with following(tmp_path, database, streams={}) as service:
            await soon(lambda: not stored.keys(service.store))
            assert told(service) == ["shipped:ship1"]
            with pytest.raises(RevokedError, match="no longer leave"):
                second.task(row("order", 2, 2))
            assert len(service.documents()) == 2


@on_event_loop
async def test_a_job_that_reports_no_progress_holds_nothing_and_is_warned_of(tmp_path: Path, database: str) -> None:
    async with following(tmp_path, database) as service:
        service.register(join("unshipped", UNSHIPPED))
        with driving(service.settings) as driver:
            job = Job(driver)
            job.task(row("order", 1, 0))
            job.end_batch()
        await soon(lambda: told(service))
        assert "call `follow`" in service.sources()[0].warnings[0]
        conditions = service.stages.publishing.conditions.all().items()
        assert [key.kind for key, condition in conditions if "call `follow`" in condition.text] == ["source-warning"]


def test_the_operator_sees_lag_counts_and_dead_letters(tmp_path: Path, database: str) -> None:
    service = make(tmp_path, store=database, streams=STREAMS)
    with client_of(service) as client:
        client.put("/v1/subscriptions/all", json={"query": "/order"}).raise_for_status()
        until(lambda: bool(client.get("/v1/sources").json()[0]["pipeline"]), "the grant")
        with driving(service.settings) as driver:
            job = Job(driver)
            bad = [("torn", "<a", None), ("empty", None, None), (None, "<order/>", None)]
            job.end_batch(job.task(row("order", 1, 0), row("noise", 1, 0), *bad))
            job.report_caught_up()
        until(lambda: client.get("/v1/sources").json()[0]["pipeline"]["lag_seconds"] is not None, "the report")
        (source,) = client.get("/v1/sources").json()
        counts = {"documents": 5, "stored": 1, "duplicates": 0, "dead_letters": 3, "notifications": 1}
        assert counts.items() < source["pipeline"].items(), json.dumps(source)
        kinds = {each["kind"] for each in client.get("/v1/dead-letters").json()}
        assert kinds == {"not_well_formed", "missing_payload", "invalid_field"}
        metrics = client.get("/metrics").text
        assert 'sardonyx_pipeline_dead_letters_total{source="pipeline:job",stream="s"} 3.0' in metrics
        assert 'sardonyx_pipeline_lag_seconds{source="pipeline:job"' in metrics
        text = client.get("/sources").text
        assert "5 documents read, 1 stored" in text
        assert "3 dead letters" in text


@on_event_loop
async def test_a_backlog_that_exceeds_the_join_state_waits_in_the_store(tmp_path: Path, database: str) -> None:
    async with following(tmp_path, database, broker={"joins": {"lateness": 0, "state_bytes": 400_000}}) as service:
        service.register(join("unshipped", UNSHIPPED))
        with driving(service.settings) as driver:
            job = Job(driver)
            job.report_caught_up()
            (runner,) = service.stages.supervisor.runners
            await soon(lambda: runner.pipeline and runner.pipeline.completed_until)
            job.task(*((f"o{n}", f"<order><id>{n}</id>{f'{n:02}' * 20_000}</order>", at(2 * n)) for n in range(15)))
            job.end_batch()
            await soon(lambda: not unjoined(service))
            assert service.stages.joins.status.queued_bytes() > 0
            job.task(*(row("ship", n, 2 * n + 0.5) for n in range(16) if n not in (3, 14)))
            job.end_batch()
            async with asyncio.timeout(300):
                while "unshipped:o14" not in told(service):
                    job.report_caught_up()
                    await asyncio.sleep(0.1)
                    await service.fire_deadlines()
        assert (told(service), service.dead_letters()) == (["unshipped:o3", "unshipped:o14"], [])


TOPIC = {"kafka": "main", "topic": "t", "runs_on": "spark"}


@pytest.mark.parametrize(
    ("sources", "settings", "said"),
    [
        ([TOPIC], {"store": None}, "cannot write to SQLite; set `store` to the URL of a PostgreSQL database"),
        ([{"pipeline": "job"}], {"store": None}, "cannot write to SQLite"),
        ([TOPIC], {"site": "site.yaml"}, "other sites would miss documents"),
        ([TOPIC | {"extract": "/xml"}], {}, "`extract` is not supported on Spark"),
        ([TOPIC, TOPIC | {"runs_on": "service", "group": "g"}], {}, "has this topic twice"),
        ([], {"streams": dict.fromkeys("ab", STREAMS["s"])}, "need a pipeline each"),
    ],
)
def test_what_spark_cannot_publish_is_refused(sources: list[Any], settings: dict[str, Any], said: str) -> None:
    given = {"store": "postgresql://db/x", "kafka": {"main": {"bootstrap.servers": "k"}}}
    with pytest.raises(SettingsError, match=said):
        ServiceSettings(**{**given, "streams": {"s": {"sources": sources}}, **settings})
