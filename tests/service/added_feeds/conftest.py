"""A running service, and a web site on loopback whose feeds it is given."""

import time
from contextlib import ExitStack

import pytest
from anyio.from_thread import start_blocking_portal

from tests.service.tenants.conftest import site
from tests.support.feeds import item, rss, serving

__all__ = ["site"]


@pytest.fixture
def web():
    with ExitStack() as running:
        portal = running.enter_context(start_blocking_portal())
        yield running.enter_context(portal.wrap_async_context_manager(serving()))


def news(*numbers):
    return rss(*(item(f"n{each}", f"Story {each}") for each in sorted(numbers, reverse=True)))


def until(is_true):
    deadline = time.monotonic() + 60
    while not (found := is_true()):
        assert time.monotonic() < deadline
        time.sleep(0.02)
    return found


def polled(user, source, status="healthy"):
    """The source, once it has that status."""

    def found():
        now = user.get(f"/v1/sources/{source['id']}")
        return now if now["status"] == status else None

    return until(found)


def add(user, url, **fields):
    """Add a feed, and wait for its first poll."""
    return polled(user, user.ok("POST", "/v1/sources", {"url": url, **fields}))


def poll_again(user, source):
    """Resuming polls at once."""
    before = user.ok("POST", f"/v1/sources/{source['id']}/pause")["checked_at"]
    user.ok("POST", f"/v1/sources/{source['id']}/resume")
    until(lambda: user.get(f"/v1/sources/{source['id']}")["checked_at"] != before)


def told(user, name="all"):
    return [each.partition("#")[0] for each in user.told(name)]


def running(site):
    return [each.name for each in site.service.stages.supervisor.runners]
