"""`clock: arrival` has the same effect whether the service or Spark's tasks read a topic."""

import asyncio
import shutil
import uuid
from contextlib import asynccontextmanager

import pytest

from sardonyx import Document
from sardonyx.service import Service, ServiceSettings
from tests.service.conftest import soon
from tests.support.databases import sql
from tests.support.invoices import passing_the_limit, rules, shuffled_invoices
from tests.support.kafka_admin import Administrator
from tests.support.shared_data import needs_data

pytest.importorskip("pyspark")

from tests.support.growing import on_event_loop, run_topics


@asynccontextmanager
async def serving_until_crash(settings):
    service = Service(settings)
    await service.start()
    reading = asyncio.create_task(service.stages.supervisor.run())
    try:
        yield service
    finally:
        reading.cancel()
        await asyncio.wait([reading])
        service.stages.publishing.close = lambda: asyncio.sleep(0)
        await service.close()
        sql(settings.store_url, "DELETE FROM sardonyx_join_snapshot")
        shutil.rmtree(settings.data / "joins", ignore_errors=True)


def notified(service, name):
    return [notification.document_id for notification in service.notifications(subscription_id=name, limit=100)]


@needs_data
@pytest.mark.parametrize("runs_on", ["service", "spark"])
@on_event_loop
async def test_shuffled_invoices_all_count_across_an_outage(cluster, database, tmp_path, runs_on):
    admin, topic, invoices = Administrator(cluster[0]), uuid.uuid4().hex, shuffled_invoices()
    admin.create(topic)
    source = {"kafka": "main", "topic": topic, "group": topic, "runs_on": runs_on}
    settings = ServiceSettings(
        data=tmp_path, store=database, kafka={"main": admin.cluster}, broker={"joins": {"grace": "0 s"}},
        streams={"invoices": {"profile": "ubl", "clock": "arrival", "sources": [source]}},
    )  # fmt: skip

    def send(batch):
        for invoice in batch:
            admin.send(topic, [(None, invoice.payload)], headers={"timestamp": invoice.issued})

    async def read_until(service, is_done):
        """Other payments come by HTTP meanwhile, and move the watermark."""
        await soon(lambda: runs_on == "service" or service.stages.supervisor.runners[0].pipeline)
        async with asyncio.timeout(120):
            while not is_done():
                if runs_on == "spark":
                    await asyncio.to_thread(run_topics, settings)
                await service.publish(Document(uuid.uuid4().hex, "<payment><invoice/></payment>", "payments"))
                await asyncio.sleep(1)

    async with serving_until_crash(settings) as service:
        service.register_many(rules("1 s"))
        for invoice in (invoices[0], invoices[-1]):
            await service.publish(Document(invoice.number, invoice.payment, "payments"))
        send(invoices[:5])
        await read_until(service, lambda: len(notified(service, "unpaid")) >= 4)
    send(invoices[5:])
    async with serving_until_crash(settings) as service:
        await read_until(service, lambda: len(notified(service, "unpaid")) >= len(invoices) - 2)
        await read_until(service, lambda: len(notified(service, "total")) >= len(passing_the_limit(invoices)))
        assert notified(service, "unpaid") == [invoice.document_id for invoice in invoices[1:-1]]
        assert notified(service, "total") == passing_the_limit(invoices)
        assert (service.dead_letters(), service.pending("unpaid").open) == ([], 0)
        stamps = [document.timestamp for document in reversed(service.documents(stream="invoices"))]
        assert stamps == sorted(set(stamps))
