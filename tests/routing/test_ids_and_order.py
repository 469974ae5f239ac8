"""The ids that a site gives to records, and the partitions to which it writes their results."""

from __future__ import annotations

import json
import zlib
from collections import defaultdict
from unittest.mock import MagicMock, Mock, create_autospec

import pytest

from sardonyx import Broker, Limits
from sardonyx.kafka import clients
from sardonyx.kafka.records import Received
from sardonyx.routing import Partitions, Router, Sites
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.data.outbox import Outbox, route
from sardonyx.routing.shards import Handover, Tickets, match_handed

PARTITIONS = 6


def settings_of(site="a", **more):
    clusters = {name: {"bootstrap.servers": name} for name in "ab"}
    return SiteSettings(site=site, links=[("a", "b")], clusters=clusters, **more)


def router_of(settings):
    broker = Broker(settings.for_broker())
    broker.register("orders", "/order")
    return Router(settings.site, Sites(settings.links), broker)


def order(offset, key=None, partition=0, value=b"<order/>", **headers):
    said = [(name.replace("_", "-"), text.encode()) for name, text in headers.items()]
    return Received(key, value, said, partition, offset, 0)


def ids(records, topic_id="first", **more):
    """The document id and the notification id of each notification."""
    settings = settings_of(**more)
    written = route(router_of(settings), records, {}, key_is_id=settings.key_is_id, topic_id=topic_id)
    notifications = [json.loads(one.value) for one in written if one.topic == "notifications"]
    return [(one["document_id"], one["notification_id"]) for one in notifications]


def distinct(found):
    return len({notification_id for _, notification_id in found})


def test_equal_records_of_one_key_are_separate_documents_with_stable_ids():
    records = [order(offset, b"customer") for offset in range(20)]
    assert distinct(ids(records)) == 20
    assert ids(records) == ids(records[:7]) + ids(records[7:])
    assert distinct(ids(records) + ids(records, "re-created")) == 40
    assert distinct(ids(records, key_is_id=True)) == 1


def test_one_id_in_two_streams_gives_two_notification_ids():
    records = [order(0, document_id="1001", stream="shop"), order(1, document_id="1001", stream="returns")]
    assert distinct(ids(records)) == 2
    assert distinct(ids(records, notification_ids="without_stream")) == 1


def test_stated_ids_and_retries():
    stated = [order(0, b"customer", document_id="given"), order(1, b"exported", sardonyx_service="1:2")]
    assert [name for name, _ in ids(stated)] == ["given", "exported"]
    first, retry, *others = ids(
        [
            order(0, idempotency_key="7"),
            order(5, partition=1, idempotency_key="7"),
            order(1, idempotency_key="8"),
            order(2, value=b"<order n='2'/>", idempotency_key="7"),
            order(3, key=b"another till", idempotency_key="7"),
        ]
    )
    assert first == retry
    assert distinct([first, *others]) == 4


@pytest.fixture
def send(monkeypatch):
    """Passes records through an `Outbox`, and returns by topic what Kafka then holds."""
    producer = MagicMock()
    monkeypatch.setattr(clients, "producer", lambda *_, **__: producer)
    monkeypatch.setattr(clients, "size_limits", lambda _, topics: dict.fromkeys(topics, 10**6))
    monkeypatch.setattr(clients, "partitions", lambda *_: range(PARTITIONS))

    def send(settings, records):
        producer.reset_mock()
        queues = dict.fromkeys(("shard.0", "shard.1", "verdicts"), 4)
        Outbox(settings, ["name"], queues).commit(records, Mock(), lambda _: [])
        topics = defaultdict(list)
        for (topic, value, key), more in producer.produce.call_args_list:
            topics[topic].append(Received(key, value, more["headers"], more.get("partition"), len(topics[topic])))
        return topics

    return send


MIXED = [
    order(0, b"customer-1"),
    order(1, b"customer-4", document_id="repeated"),
    order(0, partition=11),
    order(2, b"customer-1", document_id="repeated"),
    order(1, partition=11, ordering_key="1"),
    order(3, b"customer-4", value=b"<order>\x01</order>"),
]
EXPECTED = [zlib.crc32(one.key) % PARTITIONS if one.key else one.partition % PARTITIONS for one in MIXED]


def partitions(records):
    return [one.partition for one in records]


def test_results_are_partitioned_by_the_published_key_or_partition_at_each_site(send):
    here, there = settings_of(limits=Limits(repair=True)), settings_of("b")
    written = send(here, route(router_of(here), MIXED, {}))
    assert len(set(EXPECTED)) == 3
    assert [partitions(written[topic]) for topic in ("link.b", "matched", "notifications")] == [EXPECTED] * 3
    assert [one.key for one in written["matched"]] == [dict(one.headers)["document-id"] for one in written["matched"]]
    assert not any("ordering-key" in dict(one.headers) for one in written["matched"] + written["notifications"])

    link = [one._replace(neighbour="a", partition=0) for one in written["link.b"]]
    behind = send(there, route(router_of(there), link, {}))
    assert [partitions(behind[topic]) for topic in ("matched", "notifications")] == [EXPECTED] * 2


def test_one_id_with_many_keys_is_matched_in_one_batch(send, monkeypatch):
    here = settings_of()
    router = router_of(here)
    router.broker.register("large", "/order[@large]")
    values = [b"<order/>", b"<other/>", b"<order large='1'/>", b"<broken", b"<order/>"]
    records = [order(0, partition=n, value=value, document_id="same") for n, value in enumerate(values)]
    publish = create_autospec(Broker.publish_many, side_effect=Broker.publish_many)
    monkeypatch.setattr(Broker, "publish_many", publish)
    assert partitions(send(here, route(router, records, {}))["notifications"]) == [0, 2, 2, 4]
    assert publish.call_count == 1


@pytest.mark.parametrize("headers", [{}, {"ordering_key": "-1"}])
def test_a_link_without_ordering_keys_keeps_the_order_of_its_partitions(send, headers):
    there = settings_of("b")
    link = [order(n, b"%d" % n, partition=4, **headers)._replace(neighbour="a") for n in range(3)]
    assert partitions(send(there, route(router_of(there), link, {}))["notifications"]) == [4] * 3


def test_shards_and_their_verdicts_keep_the_partitions(send):
    here = settings_of(limits=Limits(repair=True))
    router = router_of(here)
    handed = send(here, route(router, MIXED, {}, Handover("a", 0, "", Partitions(2, 2, ()))))
    assert partitions(handed["link.b"]) == EXPECTED, "links do not pass through the shards"
    tickets, verdicts = Tickets(), handed["verdicts"]
    for shard in ("shard.0", "shard.1"):
        written = send(here, match_handed(router.route, "a", handed[shard]))
        assert partitions(written["notifications"]) == EXPECTED
        verdicts += written["verdicts"]
    assert partitions(send(here, filter(None, map(tickets.take, verdicts)))["matched"]) == EXPECTED
