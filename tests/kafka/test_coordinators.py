"""Failures of a group's coordinator, on librdkafka's mock cluster. They can crash a process with an admin client."""

import ctypes
import weakref
from unittest.mock import Mock

import pytest
from confluent_kafka import cimpl

from sardonyx.kafka import clients, oauth
from sardonyx.kafka.clients import KafkaError, KafkaException
from sardonyx.kafka.group_offsets import _CONSUMERS, group_offsets
from sardonyx.routing.kafka.catalog import Catalog
from tests.support.kafka_admin import until

OFFSET_FETCH = 9


class MockCluster:
    """One broker on loopback with the topic `link`. The Python binding has no calls that inject errors."""

    def __init__(self):
        self._library = library = ctypes.CDLL(cimpl.__file__)
        library.rd_kafka_new.restype = library.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
        library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p
        self._owner = ctypes.c_void_p(library.rd_kafka_new(0, None, None, ctypes.c_size_t(0)))
        self._cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(self._owner, 1))
        self.settings = {"bootstrap.servers": self.call("cluster_bootstraps").decode()}
        self.call("topic_create", b"link", 1, 1)

    def call(self, name, *arguments):
        return getattr(self._library, f"rd_kafka_mock_{name}")(self._cluster, *arguments)

    def fail_once(self, request, code):
        self.call("push_request_errors_array", request, ctypes.c_size_t(1), (ctypes.c_int * 1)(code))

    def close(self):
        self.call("cluster_destroy")
        self._library.rd_kafka_destroy(self._owner)


@pytest.fixture
def broker(monkeypatch):
    monkeypatch.setattr(clients, "describe_group", Mock())  # the mock cluster lacks that request
    yield (cluster := MockCluster())
    _CONSUMERS.close_unused(0)
    cluster.close()


def tell(broker, offset):
    settings = broker.settings | {"session.timeout.ms": 240_000}  # how long a commit waits for the coordinator
    Catalog(Mock(cluster=lambda _: settings, link_group=lambda: "group")).tell("oslo", "link", {0: offset})


def read(broker):
    return group_offsets(broker.settings, "group", "link")


@pytest.mark.parametrize(
    ("error", "offsets"),
    [("NOT_COORDINATOR", {0: 7}), ("COORDINATOR_NOT_AVAILABLE", {0: 7}), ("GROUP_ID_NOT_FOUND", {})],
)
def test_reading_survives_an_error_of_the_coordinator(broker, error, offsets):
    tell(broker, 7)
    until(lambda: read(broker), "the commit")
    broker.fail_once(OFFSET_FETCH, getattr(KafkaError, error))
    assert read(broker) == offsets


def test_a_commit_waits_in_the_background_for_the_coordinator(broker):
    broker.call("broker_set_down", 1)
    tell(broker, 7)
    broker.call("broker_set_up", 1)
    until(lambda: read(broker) == {0: 7}, "the commit")


@pytest.mark.parametrize("uses_oauth", [False, True])
def test_an_admin_client_is_destroyed_when_its_request_times_out(monkeypatch, refusing_address, uses_oauth):
    cluster = {"bootstrap.servers": refusing_address}
    unused = [clients.admin(cluster)]
    reference = weakref.ref(unused[0])
    monkeypatch.setattr(clients, "_new_admin", lambda _: unused.pop())
    monkeypatch.setattr(oauth, "uses_oauth", lambda _: uses_oauth)
    with pytest.raises(KafkaException) as failure:
        clients.describe_group(cluster, "group", 0.1)
    assert (failure.value.args[0].code(), reference()) == (KafkaError._TIMED_OUT, None)
