"""A site in a Kafka that others administer and use: topic settings, ACLs, names that are taken, client settings."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from click.testing import CliRunner
from confluent_kafka.admin import AclBinding

from sardonyx import Document, Subscription
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.admin import state, status
from sardonyx.routing.kafka.admin.check import check
from sardonyx.routing.kafka.control.registrations import register, unregister
from sardonyx.routing.kafka.topics import create_topics, require_topics
from sardonyx.routing.kafka.worker import Worker
from tests.routing.kafka_sites import Sites, until
from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka

Cluster = tuple[str, kafka.Line]


def route(*arguments: str | Path, code: int = 0) -> str:
    done = CliRunner().invoke(main, ["route", *map(str, arguments)], env={"COLUMNS": "80"})
    assert done.exit_code == code, (done.output, done.exception)
    return done.output


def test_topics_made_by_hand(cluster: Cluster, tmp_path: Path, caplog) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")], make="")
    settings, file = sites.settings["a"], sites.files["a"]
    registrations, interests = map(settings.topic, ("registrations", "interests"))
    listed = route("topics", file, code=1)
    assert f"{registrations} needs cleanup.policy=compact, 1 partition" in listed
    assert all(topic in listed for topic in settings.own_topics())
    sites.admin.create(*settings.own_topics())
    sites.admin.configure(interests, {"cleanup.policy": "compact,delete"})
    sites.register("a", ("expired", "/*"))
    assert "retention would delete subscriptions" in caplog.text
    route("topics", file, "--create")
    with pytest.raises(SettingsError) as refusal:
        Worker(settings).run()
    for said in (route("check", file, code=3), str(refusal.value)):
        assert f"{registrations} has cleanup.policy=delete" in said
        assert f"{interests} has cleanup.policy=compact,delete" in said

    sites.admin.expire(registrations)
    for topic in (registrations, settings.topic("routes")):
        sites.admin.configure(topic, {"cleanup.policy": "compact"})
    for forever in (-1, 2**63 - 1):
        sites.admin.configure(interests, {"retention.ms": str(forever)})
        require_topics(settings)
    sites.register("a", ("all", "/*"))
    assert status.status(settings).subscriptions == 1
    with sites.running():
        until(lambda: not list(check(settings)), "the announcement")
        assert "no worker" not in route("check", file)
    assert "no worker" in route("check", file)

    sites.admin.recreate(registrations, partitions=2)
    with pytest.raises(SettingsError, match="needs one partition and has 2"):
        require_topics(settings)
    with pytest.raises(SettingsError, match="re-create it, and then register"):
        sites.register("a", ("lost", "/*"))


def test_lesser_risks_are_warnings(cluster: Cluster, tmp_path: Path, caplog, monkeypatch) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "b")], only="a")
    link = sites.settings["a"].topic(f"link.{sites.prefix}b")
    sites.admin.configure(link, {"cleanup.policy": "compact", "max.message.bytes": "5000"})
    require_topics(sites.settings["a"])
    assert f"{link}: compaction may drop" in caplog.text
    assert f"{link} may refuse large records" in caplog.text
    (unreplicated,) = (message for message in caplog.messages if "only one replica" in message)
    assert link in unreplicated and "KAFKA-20734" in unreplicated
    assert sites.settings["a"].topic("documents") not in unreplicated, "only publishers write to it"

    caplog.clear()
    replicated = {kind: [3] for kind in sites.settings["a"].topic_kinds()}
    monkeypatch.setattr("sardonyx.routing.kafka.topics._replica_counts", lambda _: replicated)
    require_topics(sites.settings["a"])
    assert "replica" not in caplog.text


def test_the_acls_for_routing_are_enough(cluster: Cluster, tmp_path: Path, caplog) -> None:
    """They are the least that release f61aa92 asked for."""
    sites = Sites(tmp_path, cluster[0], [("a", "b")], make="", purposes=["routing"])
    for settings in sites.settings.values():
        with pytest.raises(clients.KafkaException, match="AUTHORIZATION_FAILED"):
            create_topics(settings)
        sites.admin.create(*settings.own_topics(), config={"retention.ms": "-1"})
    file, queries = sites.files["b"], tmp_path / "queries.csv"
    queries.write_text("id,query\nall,/a\n")
    route("subscribe", file, "-s", queries)
    with sites.running():
        sites.publish("a", [Document("1", b"<a/>")])
        until(lambda: sites.heard("b") == [("1", "all")], "a document over the link")
        route("check", file)
    (link,) = json.loads(route("status", file, "--json").splitlines()[-1])["links"]
    assert (link["received"], link["waiting_here"], link["waiting_there"]) == (1, 0, None)
    route("unsubscribe", file, "all")
    assert "without the ACL DescribeConfigs" in caplog.text
    assert "authoriz" not in caplog.text.lower()


def test_a_foreign_topic_under_each_of_our_names(cluster: Cluster, tmp_path: Path) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "b")], only="a")
    settings = sites.settings["a"]
    written = settings.own_topics().keys() - {settings.topic("documents")}
    for topic in written:
        sites.admin.send(topic, [("17", '{"customer": 17}')])
    with pytest.raises(SettingsError) as refusal:
        Worker(settings).run()
    for write in (lambda: sites.register("a", ("17", "/a")), lambda: unregister(settings, ["17"])):
        with pytest.raises(SettingsError, match="another application"):
            write()
    for topic in written:
        assert f"the topic {topic} holds records of another application" in str(refusal.value)
        assert len(sites.admin.read(topic)) == 1
    assert sites.admin.offsets(settings.group) == {}


def test_no_topic_is_created_if_a_name_is_taken(cluster: Cluster) -> None:
    admin = Administrator(cluster[0])
    with pytest.raises(SettingsError, match=r"the topic notifications holds .* `topics`"):
        create_topics(SiteSettings(site="plain", clusters={"plain": admin.cluster}))
    assert "documents" not in admin.topics()


def test_a_site_keeps_its_topics_and_its_group(cluster: Cluster, tmp_path: Path, bystander) -> None:
    """Its client settings are copied from another application, whose group and producer it must not take over."""
    copied = {"group.id": bystander.GROUP, "enable.auto.commit": True, "transactional.id": "billing-1"}
    sites = Sites(tmp_path, cluster[0], [("a", "a")], **copied)
    settings = sites.settings["a"]
    sites.register("a", ("all", "/*"))
    sites.publish("a", [Document("1", b"<a/>")])
    twin = SiteSettings(site=settings.site, clusters={settings.site: sites.admin.cluster}, topics="twin.{site}.{topic}")
    sites.admin.wait_for(create_topics(twin))
    with sites.running():
        until(lambda: bool(sites.heard("a")), "a notification")
        with pytest.raises(SettingsError, match=f"the consumer group {settings.group} is in use"):
            Worker(twin).run()
    sites.admin.send(settings.topic("dead-letters"), [("17", "shared on purpose")])
    require_topics(settings)


def test_the_older_of_two_workers_with_one_instance_id_exits(cluster: Cluster, tmp_path: Path) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")], **{"group.instance.id": "one"})
    sites.register("a", ("all", "/*"))
    older = Worker(sites.settings["a"])
    with ThreadPoolExecutor() as pool:
        ended = pool.submit(older.run)
        try:
            until(lambda: older.control.leads, "the first worker")
            with sites.running():
                until(ended.done, "its end")
                sites.publish("a", [Document("1", b"<a/>")])
                until(lambda: sites.heard("a") == [("1", "all")], "the other one works")
        finally:
            older.stop()
    with pytest.raises(SettingsError, match=r"the same group\.instance\.id"):
        ended.result()


def test_an_unsupported_group_protocol_ends_the_worker(cluster: Cluster, tmp_path: Path) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")], **{"group.protocol": "consumer"})
    worker = Worker(sites.settings["a"])
    for start in (worker.run, worker.control.start):
        with pytest.raises(SettingsError, match=r"group\.protocol=consumer is not supported"):
            start()


@pytest.mark.parametrize("settings", [{"most_queries": 1000, "aggregate": False}, {}])
def test_subscription_ids_stay_at_home(cluster: Cluster, tmp_path: Path, settings) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "b")], **settings)
    sites.register("a", ("customer-17", "/order"))
    with sites.running("a"):
        until(lambda: bool(sites.read("a", "interests")), "the announcement")
    announced = str(sites.read("a", "interests"))
    assert "/order" in announced
    assert "customer-17" not in announced


def test_a_program_that_may_only_write_can_register(cluster: Cluster, tmp_path: Path) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    settings, user = sites.settings["a"], sites.admin.new_user()
    resources = (("TOPIC", settings.topic("registrations")), ("TRANSACTIONAL_ID", settings.group))
    principal = f"User:{user['sasl.username']}"
    sites.admin.grant(AclBinding(*one, "PREFIXED", principal, "*", "WRITE", "ALLOW") for one in resources)
    register(settings.model_copy(update={"clusters": {settings.site: user}}), [Subscription("all", "/*")])
    until(lambda: "all" in state.registered(settings), "the subscription")
