"""A source catches up only through round trips, so none may stay without an answer."""

import asyncio

import pytest

from sardonyx.service.connectors.messaging import amqp10
from sardonyx.service.connectors.messaging.link import Link
from tests.service.conftest import soon
from tests.service.messaging.conftest import caught_up, following
from tests.support.queues import Queue


@pytest.fixture
def links(monkeypatch):
    """The links that have been opened."""
    opened, open_link = [], Link.open
    monkeypatch.setattr(Link, "open", lambda link: opened.append(link) or open_link(link))
    return opened


def test_round_trips_that_overlap_or_follow_at_once_are_answered(queue, links, tmp_path):
    async def run():
        async with following(tmp_path, queue.create().source()) as service, asyncio.timeout(60):
            for count in (1, 2, 3) * 5:
                assert await asyncio.gather(*(links[-1].round_trip() for _ in range(count))) == [None] * count
            await caught_up(service)

    asyncio.run(run())


def test_a_session_that_the_broker_does_not_answer_ends_the_connection(rabbitmq, links, tmp_path, monkeypatch):
    async def run():
        async with following(tmp_path, Queue(rabbitmq, "amqp10").create().source()) as service, asyncio.timeout(60):
            with monkeypatch.context() as patch:
                patch.setattr(amqp10, "_MOST_TRIP_TICKS", 1)
                patch.setattr(links[-1], "_write", lambda _: None)
                assert "does not answer a request" in str(await links[-1].round_trip())
            await soon(lambda: links[-1].error is None)
            await caught_up(service)

    asyncio.run(run())
