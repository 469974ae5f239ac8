"""Clients, Spark's tasks and sites sign in to a real Kafka with OAuth, and reuse their tokens."""

import time
import uuid

import pytest
from confluent_kafka.admin import NewPartitions

from sardonyx import Document
from sardonyx.kafka import clients
from sardonyx.kafka.cluster import Cluster
from sardonyx.kafka.ranges import Range, borrowed_range_reader, read_range
from tests.routing.kafka_sites import Sites, knows_all
from tests.service.conftest import client_of, make
from tests.support.kafka_admin import Administrator, until
from tests.support.kafka_tokens import providing


@pytest.fixture
def provider(cluster):
    with cluster[1].open(), providing(cluster[1].settings["bootstrap.servers"]) as provider:
        yield provider


@pytest.fixture
def admin(cluster):
    return Administrator(cluster[0])


@pytest.fixture
def topic(admin):
    admin.create(name := uuid.uuid4().hex)
    admin.send(name, [(None, "<a/>"), (None, "<b/>")])
    return name


def read_as_task(settings, topic, wanted):
    with borrowed_range_reader(Cluster("kafka.main", settings), "tasks", topic) as consumer:
        return [record.value for records, _ in read_range(consumer, topic, wanted) for record in records]


def test_every_kind_of_client_shares_the_token_of_a_callback(provider, topic):
    settings = provider.callback
    assert clients.missing_topics(settings, [topic]) == []
    with clients.transaction(producer := clients.producer(settings, topic)):
        producer.produce(topic, "<c/>")
    (plain := clients.plain_producer(settings)).produce(topic, "<d/>")
    assert plain.flush(60) == 0
    until(lambda: len(list(clients.read_all(settings, topic))) == 4, "the records of both producers")
    assert len(provider.expiries) == 1


def test_administrative_calls_share_a_token(provider, topic):
    for _ in range(3):
        assert clients.missing_topics(provider.oidc, [topic]) == []
        assert not clients.group_members(provider.oidc, topic)
    assert len(provider.expiries) == 2  # groups have their own admin client


def test_the_tasks_of_a_worker_fetch_one_token(provider, admin, topic, store_database, tmp_path):
    pytest.importorskip("pyspark")
    from tests.support.growing import InProcess, run_topics

    tokens_by_task = []

    class Counting(InProcess):
        def run(self, task, shares):
            before = len(provider.expiries)
            outcomes = super().run(task, shares)
            tokens_by_task.append(len(provider.expiries) - before)
            return outcomes

    streams = {"s": {"sources": [{"kafka": "main", "topic": topic, "runs_on": "spark"}]}}
    service = make(tmp_path, store=store_database, kafka={"main": provider.oidc}, streams=streams)
    with client_of(service):
        until(lambda: any(source.pipeline for source in service.stages.supervisor.runners), "the handover to Spark")
    for number in range(3):
        admin.send(topic, [(None, f"<n>{number}</n>")])
        assert run_topics(service.settings, Counting()).documents == (1 if number else 3)
    assert tokens_by_task == [1, 0, 0]


def test_a_kept_reader_reads_as_a_new_one_would(provider, admin, topic):
    settings = provider.oidc
    assert [read_as_task(settings, topic, Range(0, 0, 1)) for _ in range(2)] == [[b"<a/>"]] * 2
    admin.client.create_partitions([NewPartitions(topic, 2)])[topic].result()
    until(lambda: len(admin.client.list_topics(topic, 60).topics[topic].partitions) == 2, "the new partition")
    admin.send(topic, [(None, "<added/>")], partition=1)
    assert read_as_task(settings, topic, Range(1, 0, 1)) == [b"<added/>"]
    admin.recreate(topic)
    admin.send(topic, [(None, "<new/>")])
    assert read_as_task(settings, topic, Range(0, 0, 1)) == [b"<new/>"]
    assert len(provider.expiries) == 1


def test_only_an_error_of_kafka_replaces_a_reader(provider, topic):
    with pytest.raises(clients.KafkaException, match="out of range"):
        read_as_task(provider.oidc, topic, Range(0, 50, 51))
    with pytest.raises(OSError, match="the store"):  # noqa: SIM117
        with borrowed_range_reader(Cluster("kafka.main", provider.oidc), "tasks", topic):
            raise OSError("the store is down")
    assert read_as_task(provider.oidc, topic, Range(0, 1, 2)) == [b"<b/>"]
    assert len(provider.expiries) == 2


@pytest.mark.parametrize("way", ["oidc", "callback"])
def test_idle_clients_reconnect_after_their_tokens_have_expired(cluster, topic, way):
    line = cluster[1]
    with providing(line.settings["bootstrap.servers"]) as provider:
        settings, provider.lifetime_s = getattr(provider, way), 4
        with line.open():
            shared_admin = clients.admin(settings)
            assert topic in shared_admin.list_topics(topic, 60).topics
            assert read_as_task(settings, topic, Range(0, 0, 1)) == [b"<a/>"]
            expired_at, provider.lifetime_s = max(provider.expiries), 3600
            until(lambda: time.time() > expired_at and max(provider.expiries) > expired_at, "a renewal without a poll")
        with line.open():
            assert read_as_task(settings, topic, Range(0, 1, 2)) == [b"<b/>"]
            assert clients.admin(settings) is shared_admin
            assert clients.missing_topics(settings, [topic]) == []


@pytest.mark.soak
def test_a_site_runs_while_the_callback_for_its_neighbour_fails(cluster, provider, tmp_path):
    sites = Sites(tmp_path, cluster[0], [("a", "b")], ways={("b", "a"): provider.callback})
    sites.register("b", ("all", "/a"))
    provider.failure = LookupError("no credentials")
    with sites.running("a") as workers, sites.running("b"):
        sites.publish("b", [Document("b", "<a/>")])
        until(lambda: sites.heard("b") == [("b", "all")], "the site's own document")
        provider.failure = None
        until(lambda: knows_all(workers["a"].router), "the site's routing queries")
        sites.publish("a", [Document("a", "<a/>")])
        until(lambda: len(sites.heard("b")) > 1, "the neighbour's document")
    assert sites.heard("b") == [("a", "all"), ("b", "all")]


@pytest.mark.timeout(900)
@pytest.mark.soak
@pytest.mark.parametrize("way", ["oidc", "callback"])
@pytest.mark.usefixtures("spark_with_kafka")
def test_a_site_on_spark_fetches_no_token_for_a_batch(cluster, provider, tmp_path, way):
    package = "org.apache.kafka.common.security.oauthbearer"
    handler = {
        "sasl.login.callback.handler.class": f"{package}.internals.unsecured.OAuthBearerUnsecuredLoginCallbackHandler",
        "sasl.jaas.config": f'{package}.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="ANONYMOUS";',
    }
    options = {"sasl.oauthbearer.scope": "kafka", "sasl.oauthbearer.extensions": "logicalCluster=one"}
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    options["bootstrap.servers"] = sites.settings["a"].cluster()["bootstrap.servers"]
    settings = provider.oidc | options if way == "oidc" else provider.callback | handler
    provider.signs = way == "oidc"
    sites.register("a", ("all", "/a"))
    sites.settings["a"] = sites.settings["a"].model_copy(update={"clusters": {sites.settings["a"].site: settings}})
    tokens = []
    with sites.running_on_spark("a", tmp_path / "state", 0.2) as run:
        for count in (1, 2, 3):
            sites.publish("a", [Document(str(count), "<a/>")])
            until(lambda count=count: run.done() or len(sites.heard("a")) == count, "the notification")
            tokens.append(len(provider.expiries))
    assert sites.heard("a") == [("1", "all"), ("2", "all"), ("3", "all")]
    # A client that starts late, such as that of the progress reports, may add a token to one batch.
    assert len(set(tokens)) < len(tokens)
    assert set(provider.requests) <= {("me:s3cret", "grant_type=client_credentials&scope=kafka")}
