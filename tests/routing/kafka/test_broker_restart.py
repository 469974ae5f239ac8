"""A site's worker and its service outlive a restart of their only broker."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from tests.routing.kafka.crashes import stop
from tests.routing.kafka_sites import Sites, until
from tests.routing.service_sites import site_file
from tests.service.conftest import client_of, make
from tests.support.servers import kafka

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

RECONNECT_S = 15
"""A producer hangs only if it has reconnected before its next transaction, because a new connection wakes it."""


def test_a_site_resumes_after_its_broker_restarts(tmp_path: Path) -> None:
    with kafka.running_node(tmp_path) as (broker, _):
        # The session outlasts the restart. After a rebalance, the worker would have a new producer.
        sites = Sites(tmp_path, f"127.0.0.1:{broker.port}", [("a", "a")], **{"session.timeout.ms": 120_000})
        sites.register("a", ("all", "/a"))
        worker = sites.start("a")
        with client_of(make(tmp_path, site=site_file(sites, "a"))) as client:

            def route(name: str) -> None:
                client.put(f"/v1/streams/shop/documents/{name}", content="<a/>").raise_for_status()
                until(lambda: (name, "all") in sites.heard("a"), f"the notification of {name}")

            route("first")
            time.sleep(5)  # the worker commits the offset of the transaction marker, and is then idle
            broker.kill()
            broker.start()
            broker.wait()
            time.sleep(RECONNECT_S)
            route("second")
            route("third")
        stop(worker, sites)
        assert sites.heard("a") == [("first", "all"), ("second", "all"), ("third", "all")]
        assert len(sites.records("a", "documents")) == 3
