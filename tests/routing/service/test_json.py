"""JSON documents from a Kafka topic, through the service, to another topic."""

import json
import uuid

from tests.service.conftest import client_of, make
from tests.support.kafka_admin import Administrator, until


def test_each_record_notifies_once_with_its_original_text(tmp_path, cluster):
    admin, source, sink = Administrator(cluster[0]), uuid.uuid4().hex, uuid.uuid4().hex
    admin.create(source)
    admin.create(sink)
    first, second = '{ "far": 1e-8 }', '{"far": 2E-9}'
    snapshots = {"record": "item", "skip_repeated_records": True}
    service = make(
        tmp_path,
        broker={"limits": {"json_documents": True}},
        kafka={"main": admin.cluster},
        channels={"bus": {"kafka": "main", "topic": sink}},
        streams={"sky": {"sources": [{"kafka": "main", "topic": source, "group": source, **snapshots}]}},
    )
    with client_of(service) as client:
        client.put("/v1/endpoints/out", json={"channel": "bus"}).raise_for_status()
        client.put("/v1/subscriptions/rare", json={"query": "/json[far < 0.001]", "endpoint": "out"})
        admin.send(source, [(None, f'[{first}, {{"far": 1}}]'), (None, f"[{first}, {second}]")])
        until(lambda: len(service.documents()) == 3, "the documents")
        until(lambda: client.get("/v1/endpoints/out").json()["waiting"] == 0, "the delivery")
    values = [json.loads(each.value()) for each in admin.read(sink)]
    assert [(each["payload"], each["content_type"]) for each in values] == [
        (first, "application/json"),
        (second, "application/json"),
    ]
