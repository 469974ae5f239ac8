"""Sources that do what a test tells them."""

import asyncio
from typing import Any

from sardonyx.inputs.messages import Message
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceSettings
from sardonyx.system.backoff import Backoff
from tests.service.conftest import make
from tests.support.feeds import stored


class Given(SourceSettings, frozen=True):
    label: str
    make: Any
    interval: float | None = None

    @property
    def name(self):
        return self.label

    @property
    def poll_seconds(self):
        return self.interval

    def source(self, context):
        return self.make(context)


class Queue(Source):
    """A pushed source that gives each message until it is acknowledged."""

    backoff = Backoff(0.01)

    def __init__(self, *names):
        self.waiting, self.events = list(names), []

    async def batches(self):
        self.events.append("connected")
        try:
            while True:
                yield MessageBatch([Message("<a/>", name) for name in self.waiting[:1]])
                await asyncio.sleep(0.01)
        finally:
            self.events.append("disconnected")

    async def acknowledge(self, batch):
        for each in batch.messages:
            self.waiting.remove(each.name)
            self.events.append(each.name)

    async def close(self):
        self.events.append("closed")


def service_with(folder, **sources):
    given = [Given(label=label, make=lambda _, source=source: source) for label, source in sources.items()]
    return make(folder, streams={"s": {"sources": given}})


def ids(service):
    return [each.document_id for each in stored(service)]


def errors(service):
    return {each.source_id: each.error for each in service.sources()}
