"""The records of a Kafka source get the ids that the last release gave them."""

from __future__ import annotations

from pathlib import Path

from tests.service.conftest import client_of
from tests.service.ids.cases import CASES, RETURNING, assert_issued, outcomes, rounds, service_of, stream_of
from tests.support.kafka_admin import Administrator, until
from tests.support.servers.kafka import Line

TOPIC = "issued-ids"
ORIGINS = ("record", "record with key")


def test_records(tmp_path: Path, cluster: tuple[str, Line]) -> None:
    admin, cases, sent = Administrator(cluster[0]), CASES | RETURNING, 0
    admin.create(TOPIC)
    source = {"sources": [{"kafka": "main", "topic": TOPIC, "group": TOPIC, "obey_stream_header": True}]}
    for current in rounds(cases):
        streams = {}
        for origin in ORIGINS:
            for case, step in current.items():
                stream, key = stream_of(origin, case), step.given if origin == "record with key" else None
                streams[stream] = {**step.settings, "events": key is None}
                admin.send(TOPIC, [(key, step.payload)], headers={"stream": stream})
        sent += len(streams)
        service = service_of(tmp_path, streams | {"other": source}, kafka={"main": admin.cluster})
        with client_of(service):
            until(lambda end=sent: admin.offsets(TOPIC).get((TOPIC, 0), (0,))[0] == end, "the offsets")
            found = outcomes(service)
    assert_issued(found, dict.fromkeys(ORIGINS, cases))
