"""JSON documents between sites."""

import json

import pytest

from sardonyx import Broker, BrokerSettings, Document, Limits, Subscription
from sardonyx.routing import Network, Router, Sites
from sardonyx.routing.records import Arrival

ON = BrokerSettings(limits=Limits(json_documents=True))
LINKS = [("paris", "london"), ("london", "oslo")]
PAYLOAD = json.dumps({"lines": [{"price": 1e2}, {"price": 5}], "text": "much text " * 100}).encode()


@pytest.mark.parametrize("options", [{}, {"aggregate": True}, {"shards": 2}])
@pytest.mark.parametrize(("query", "language"), [("/json[lines/price > 50]", "xpath"), ("/json/lines/price", "xquery")])
def test_json_crosses_links_whole_and_only_if_it_is_wanted(query, language, options):
    broker, network = Broker(ON), Network(LINKS, ON, **options)
    subscription = Subscription("s", query, language)
    broker.register(subscription)
    network.register("oslo", subscription)
    wanted, other = Document("1", PAYLOAD), Document("2", b'{"lines": []}')
    delivery = network.publish("paris", wanted, other)
    assert list(delivery.notifications["oslo"]) == list(broker.publish_many([wanted])) != []
    assert delivery.forwarded == (("paris", "london", "1"), ("london", "oslo", "1"))
    assert [(each.form, each.size_bytes) for each in network.routers["paris"].explain(wanted)] == [
        ("whole", len(PAYLOAD))
    ]


@pytest.mark.parametrize(("root", "forwarded"), [("paris", [("link.oslo", PAYLOAD)]), (None, [])])
def test_a_site_without_the_setting_reports_json_and_passes_on_that_of_other_sites(root, forwarded):
    *records, letter = Router("london", Sites(LINKS), Broker()).route([Arrival(Document("1", PAYLOAD), root=root)])
    assert [(each.topic, each.value) for each in records] == forwarded
    assert b"json_documents" in letter.value
