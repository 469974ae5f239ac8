"""Reading the committed offsets of a group from outside it."""

import uuid
from contextlib import closing
from unittest.mock import patch

import pytest
from confluent_kafka.admin import AclBinding

from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaException, TopicPartition
from sardonyx.kafka.group_offsets import GroupOffsets, group_offsets
from tests.support.kafka_admin import Administrator
from tests.support.kafka_tokens import providing


@pytest.fixture
def admin(cluster):
    return Administrator(cluster[0])


@pytest.fixture
def name(admin):
    """A topic with two partitions, and a group that has committed for the second."""
    admin.create(name := uuid.uuid4().hex, partitions=2)
    admin.commit(name, [TopicPartition(name, 1, 7, "note")])
    return name


def test_an_open_transaction_is_not_awaited(admin, name):
    producer = clients.producer(admin.cluster, name, timeout_ms=600_000)
    with closing(clients.consumer(admin.cluster, name)) as member, clients.transaction(producer):
        clients.commit_with(producer, member, [TopicPartition(name, 1, 9)])
        assert admin.offsets(name) == {(name, 1): (7, "note")}


def test_a_missing_topic_or_group_has_no_offsets(admin, name):
    missing = f"{name}-missing"
    assert group_offsets(admin.cluster, name, missing) == group_offsets(admin.cluster, missing, name) == {}
    assert missing not in admin.topics()


def test_any_group_protocol_is_accepted(admin, name):
    assert group_offsets({**admin.cluster, "group.protocol": "consumer"}, name, name) == {1: 7}


def test_each_missing_acl_is_named_until_it_is_granted(admin, name):
    user = admin.new_user()
    with closing(GroupOffsets(user)) as offsets:
        for resource in ("GROUP", "TOPIC"):
            for _ in range(2):
                with pytest.raises(KafkaException, match=f"{resource}_AUTHORIZATION_FAILED"):
                    offsets.read(name, name)
            principal = f"User:{user['sasl.username']}"
            admin.grant([AclBinding(resource, name, "LITERAL", principal, "*", "DESCRIBE", "ALLOW")])
        assert offsets.read(name, name)[1].offset == 7


def test_concurrent_callers_share_a_consumer_and_close_it(admin, name):
    callers = [GroupOffsets(admin.cluster) for _ in range(4)]
    with patch.object(clients, "committed", wraps=clients.committed) as committed:
        assert clients.concurrently(lambda caller: caller.read(name, name)[1].offset, callers) == [7] * 4
    (consumer,) = {call.args[0] for call in committed.call_args_list}
    for caller in callers:
        caller.close()
    with pytest.raises(RuntimeError, match="closed"):
        consumer.poll(0)


def test_later_calls_fetch_no_token(cluster, name):
    with cluster[1].open(), providing(cluster[1].settings["bootstrap.servers"]) as provider:
        assert [group_offsets(provider.oidc, name, name) for _ in range(3)] == [{1: 7}] * 3
        assert len(provider.expiries) == 2  # the admin client and the consumer
