"""The operator is told when retention falls behind or catches up, and an owner when its backlog exceeds the quota."""

from datetime import timedelta

import pytest
import sqlalchemy as sa

from sardonyx import Document, Subscription
from sardonyx.service import maintenance
from sardonyx.service.accounts import endpoints
from sardonyx.store import Delivery
from sardonyx.store.service.maintenance import batches
from tests.service.receiver import answers, receiving
from tests.support.databases import sql


@pytest.fixture
def service(rig, monkeypatch):
    """It has three expired documents, and deletes one in each step."""
    monkeypatch.setattr(batches, "_DELETED_AT_A_TIME", 1)
    started = rig.start()
    started.stages.publishing.population.keep_days["old"] = 1
    rig.run(started.publish_many([Document(name, "<a/>", "old") for name in "abc"]))
    rig.clock.move(timedelta(days=2))
    return started


def behind_seconds(service):
    return service.metrics.registry.get_sample_value("sardonyx_retention_behind_seconds")


def test_a_lasting_backlog_is_told_and_resumed_at_once(rig, service, monkeypatch):
    rig.run(service._maintenance.make_room())  # the run at the start
    rig.run(service._maintenance.tidy(seconds=0))
    assert len(service.documents(stream="old")) == 2 and behind_seconds(service) > 0
    assert rig.wait(minutes=10) == []
    monkeypatch.setattr(maintenance, "_BEHIND_SECONDS", 0)
    (notice,) = rig.notices_after(minutes=10)
    assert notice.get("kind") == "retention-behind" and "include old." in "".join(notice.itertext())
    rig.run(service._maintenance.make_room())
    assert not service.documents(stream="old") and behind_seconds(service) == 0
    assert rig.wait(minutes=10) == ["retention-behind-ended"]


def test_a_lasting_failure_is_told_with_its_cause(rig, service, monkeypatch):
    monkeypatch.setattr(maintenance, "_BEHIND_SECONDS", 0)
    trigger = "CREATE TRIGGER hold BEFORE DELETE ON document BEGIN SELECT RAISE(ABORT, 'legal hold'); END"
    sql(service.settings.data / "sardonyx.db", trigger)
    with pytest.raises(sa.exc.IntegrityError):
        rig.run(service.tidy())
    (notice,) = rig.notices_after(minutes=10)
    assert "Retention fails: legal hold" in "".join(notice.itertext())


def test_the_endpoints_that_hold_expired_documents_are_named(rig, service):
    for name in ("one", "two", "idle"):
        rig.run(endpoints.put(service, name, "http://127.0.0.1:9/"))
        rig.run(endpoints.pause(service, name))
        service.register(Subscription(name, "/idle" if name == "idle" else "/b"), Delivery(endpoint=name))
    rig.publish(Document("owed", "<b/>", "old"))
    rig.clock.move(timedelta(days=2))
    rig.run(service.tidy())
    (notice,) = rig.notices_after(hours=1)
    text = "".join(notice.itertext())
    assert (notice.get("kind"), notice.get("stream")) == ("retention-held", "old")
    assert "endpoint 'one'" in text and "endpoint 'two'" in text and "idle" not in text
    for name in ("one", "two"):
        assert [document.document_id for document in service.documents(stream="old")] == ["owed"]
        service.unregister(name)
        rig.run(endpoints.remove(service, name, discard=True))
        rig.run(service.tidy())
        assert rig.wait(minutes=10) == ["retention-held-ended"]
    assert service.documents(stream="old") == []


def test_a_delay_and_a_stalled_export_are_named(rig, service):
    service.register(Subscription("later", "/b"), delay=timedelta(days=10))
    rig.publish(Document("delayed", "<b/>", "old"))
    service.stages.exported_up_to = 2
    rig.clock.move(timedelta(days=2))
    rig.run(service.tidy())
    (notice,) = rig.notices_after(hours=1)
    text = "".join(notice.itertext())
    assert notice.get("kind") == "retention-held" and "delay_seconds" in text and "not exported" in text
    service.stages.exported_up_to = 100
    rig.run(service.tidy())
    known = service.stages.publishing.conditions.of("", "old")
    assert [key.cause for key, held in known.items() if held.until is None] == ["delay"]


@pytest.mark.parametrize("is_killed", [False, True])
def test_the_deletion_of_undelivered_notifications_is_told(rig, service, is_killed):
    async def lose_one():
        async with receiving() as receiver:
            receiver.behave = answers(410)
            for name in ("gone", "idle"):
                await endpoints.put(rig.account, name, receiver.url)
                rig.account.register(Subscription(name, f"/{name}", stream="old"), Delivery(endpoint=name))
            await service.publish(Document("lost", "<gone/>", "old"))
            await service.tidy()

    rig.become("acme", streams=("old",), backlog_bytes=1)
    rig.run(service.report_conditions())
    rig.run(lose_one())
    if is_killed:
        service._maintenance._watch.close = lambda: None
        rig.crash()
        rig.start()
    (notice,) = [notice for notice in rig.notices_after(minutes=2) if notice.get("kind") == "endpoint-loss"]
    text = "".join(notice.itertext())
    assert notice.get("endpoint") == "gone" and "up to number 1 " in text and "idle" not in text
