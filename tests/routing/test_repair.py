"""A site repairs what is published there, so that other sites get well-formed documents."""

from unittest.mock import Mock

import pytest

from sardonyx import Broker, BrokerSettings, Limits, Subscription
from sardonyx.kafka.records import Received
from sardonyx.routing import Network, Router, Sites
from sardonyx.routing.kafka import SiteSettings, worker
from sardonyx.routing.kafka.data.outbox import route

ON, LINKS = BrokerSettings(limits=Limits(repair=True)), [("paris", "oslo")]


@pytest.mark.parametrize("options", [{}, {"shards": 2}])
def test_only_the_first_site_repairs(options):
    network = Network(LINKS, ON, **options)
    network.register("oslo", Subscription("s", "/v/n", "xquery"))
    (notification,) = network.publish("paris", b"<v><n>Q&A</n></v>").notifications["oslo"]
    assert notification.result == "<n>Q&amp;A</n>"
    assert [network.routers[site].broker.repairs for site in LINKS[0]] == [{"bare_ampersand": 1}, {}]


def test_records_of_kafka(caplog):
    received = [Received(None, b"<v>Q&A</v>", [("document-id", b"m1")], 0, 0)]
    (forwarded,) = route(Router("paris", Sites(LINKS), Broker(ON)), received, {})
    assert (forwarded.topic, forwarded.value) == ("link.oslo", b"<v>Q&amp;A</v>")
    assert caplog.messages == ["1 malformed document was repaired so far, 'm1': bare_ampersand in 1"]
    (letter,) = route(Router("paris", Sites(LINKS), Broker()), received, {})
    assert b"limits.repair" in letter.value


def test_a_worker_logs_its_total_when_it_stops(monkeypatch, caplog):
    for needs_kafka in ("Control", "Dispatcher", "RoutingStage", "require_topics"):
        monkeypatch.setattr(worker, needs_kafka, Mock())
    clusters = {site: {"bootstrap.servers": f"127.0.0.1:{port}"} for port, site in enumerate(LINKS[0], 1)}
    paris = worker.Worker(SiteSettings(site="paris", links=LINKS, clusters=clusters, limits=ON.limits))
    route(paris.router, [Received(b"m1", b"<v>Q&A</v>", None, 0, offset) for offset in range(3)], {})
    paris.run()
    assert caplog.messages[-1].startswith("paris: 3 malformed documents were repaired since this worker started")
