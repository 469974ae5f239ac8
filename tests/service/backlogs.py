"""Following a feed that already has entries."""

from contextlib import aclosing, asynccontextmanager
from datetime import timedelta

from sardonyx import Subscription
from sardonyx.service.contracts.sources import SourceSettings
from tests.service.conftest import make
from tests.support.feeds import Poller

OLD = "<pubDate>Mon, 04 May 2015 10:00:00 GMT</pubDate>"
LONG_AGO = "2015-05-04T10:00:00+00:00"
SOON = timedelta(microseconds=1)


@asynccontextmanager
async def following(home, profile="rss", store=None, clock=None, broker=None, stream="s", **source):
    """A service with a subscription to everything, at once and as a digest, and the poller of its source."""
    settings = SourceSettings(**{"notify_backlog": False, **source})
    streams = {stream: {"profile": profile, "sources": [settings]}}
    service = make(home, clock, store=store, streams=streams, broker=broker or {})
    try:
        for name, delay in (("all", None), ("digest", SOON)):
            service.register(Subscription(name, "/*", stream=stream), delay=delay)
        async with aclosing(service.stages.supervisor.shared):
            yield service, Poller(service, stream, settings)
    finally:
        await service.close()


def received(service, name):
    found = service.store.notifications(limit=10_000)
    return [each.document_id.partition("#")[0] for _, each in found if each.subscription_id == name]


async def told(service):
    await service.match_waiting()
    assert received(service, "digest") == received(service, "all")
    return received(service, "all")
