"""A pushed source without a broker."""

from sardonyx.service.contracts import MessageBatch, Source, SourceSettings


class _Given(Source):
    def __init__(self, messages):
        self._messages = messages

    async def batches(self):
        for each in self._messages:
            yield MessageBatch([each])


def topic(skip_repeated_records=False, **options):
    return SourceSettings(kafka="main", topic="t", skip_repeated_records=skip_repeated_records, **options)


async def push(service, messages, **options):
    """Let a new source `queue` of the stream `s` bring each message in a batch of its own."""
    runner = service.stages.supervisor.add("queue", "s", topic(**options))
    runner._make = lambda _: _Given(messages)
    await runner.open()
    await runner.read()
