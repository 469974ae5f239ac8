"""The deadlines of a service wait for a Kafka source, also in the streams that only headers name."""

import asyncio
import uuid

from sardonyx import Subscription
from tests.routing.test_service_source import frequent_checks as frequent_checks
from tests.service.conftest import client_of, make
from tests.support.kafka_admin import Administrator, until

QUERY = "shop/order[id->a] NOT FOLLOWED BY{a = b, 500 ms} depot/ship[order->b]"


def test_deadlines_fire_once_the_topic_is_read_and_wait_while_it_is_not(tmp_path, cluster):
    admin, topic = Administrator(cluster[0]), uuid.uuid4().hex
    admin.create(topic)
    dated = {"timestamp": "2025-05-01T00:00:00Z"}
    admin.send(topic, [(f"o{n}", f"<order><id>{n}</id></order>") for n in (1, 2)], headers=dated)
    shipped = {"timestamp": "2025-05-01T00:00:00.1Z", "stream": "depot"}
    admin.send(topic, [("s2", "<ship><order>2</order></ship>")], headers=shipped)
    settings = {
        "kafka": {"main": admin.cluster},
        "streams": {"shop": {"sources": [{"kafka": "main", "topic": topic, "group": topic}]}},
        "broker": {"joins": {"grace": "0 s"}},
    }
    service = make(tmp_path, **settings)
    service.register(Subscription("watch", QUERY, "xscl"))
    with client_of(service):
        until(service.notifications, "the absence")
        assert [(each.document_id, each.details.outages) for each in service.notifications()] == [("o1", ())]
    service = make(tmp_path, **settings)
    (runner,) = service.stages.supervisor.runners
    asyncio.run(runner.open())
    assert [(each.stream, each.cause) for each in service.deadlines().held] == [
        ("shop", "backlog"),
        ("depot", "backlog"),
    ]
    asyncio.run(service.close())
