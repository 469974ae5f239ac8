"""Three sites on a real Kafka, in a ring: they tell their subscribers what one broker would."""

from __future__ import annotations

import ast
import json
import os
import secrets
import signal
import time
import urllib.request
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry

from sardonyx import Broker, Document, Subscription
from sardonyx.cli import main
from sardonyx.kafka import clients
from sardonyx.routing import entries
from sardonyx.routing.kafka.admin import hosts, state, status
from sardonyx.routing.kafka.admin.check import check
from sardonyx.routing.kafka.admin.metrics import serve
from sardonyx.routing.kafka.admin.propagation import last_heartbeat
from sardonyx.routing.kafka.control import announcements
from sardonyx.routing.kafka.control.registrations import unregister
from sardonyx.routing.kafka.data import links
from sardonyx.routing.kafka.topics import create_topics
from sardonyx.routing.kafka.worker import Worker
from tests.routing.kafka_sites import Sites, until
from tests.support import manual
from tests.support.servers import kafka

RING = [("a", "b"), ("b", "c"), ("c", "a")]
SUBSCRIPTIONS = {
    "a": [Subscription("odd", "/order[@n mod 2 = 1]"), Subscription("orders", "/order", stream="orders")],
    "b": [Subscription("big", "/order[@n > 35]")],
    "c": [Subscription("names", "<n>{for $i in /order/item return $i/@name}</n>", language="xquery")],
}


def order(n: int) -> Document:
    """Each tenth is not well-formed."""
    item = f"<item name='i{n}'/>" if n % 3 == 0 else ""
    payload = f"<order n='{n}'>{item}</order>" if n % 10 else "<order>"
    return Document(f"d{n}", payload.encode(), stream="orders" if n % 4 else None)


DOCUMENTS = [order(n) for n in range(40)]


@pytest.fixture(scope="module")
def sites(cluster: tuple[str, kafka.Line], tmp_path_factory: pytest.TempPathFactory) -> Sites:
    return Sites(tmp_path_factory.mktemp("sites"), cluster[0], RING, partitions=2)


@pytest.fixture(scope="module")
def workers(sites: Sites) -> Iterator[dict[str, Worker]]:
    for site, subscriptions in SUBSCRIPTIONS.items():
        sites.register(site, *subscriptions)
    with sites.running() as found:
        yield found


def command(*arguments: str | Path, code: int = 0) -> str:
    done = CliRunner().invoke(main, ["route", *map(str, arguments)], standalone_mode=False)
    assert done.exception is None, done.output
    assert done.return_value in (code, None), done.output
    return done.output


def test_as_one_broker(sites: Sites, workers: dict[str, Worker]) -> None:
    """The same notifications with the same ids and results, each at the site of its subscriber, and once."""
    single = Broker()
    single.register_many([one for subscriptions in SUBSCRIPTIONS.values() for one in subscriptions])
    expected = single.publish_many(DOCUMENTS)
    for number, site in enumerate(SUBSCRIPTIONS):
        sites.publish(site, DOCUMENTS[number::3])
    wanted = {
        site: sorted((one.notification_id, one.result) for one in expected if one.subscription_id in ids)
        for site, ids in ((site, {one.subscription_id for one in given}) for site, given in SUBSCRIPTIONS.items())
    }

    def heard() -> dict[str, list[tuple[str, str | None]]]:
        return {site: sorted((one["notification_id"], one["result"]) for one in sites.read(site)) for site in wanted}

    until(lambda: sum(map(len, heard().values())) >= len(expected), "all notifications")
    assert heard() == wanted
    named = {one.document_id: one.payload for one in DOCUMENTS}
    for site in wanted:
        filtered = {one["document_id"] for one in sites.read(site) if one["result"] is None}
        records = sites.records(site, "matched")
        assert sorted((one.key() or b"").decode() for one in records) == sorted(filtered)
        assert all(one.value() == named[(one.key() or b"").decode()] for one in records)
    letters = [letter for site in wanted for letter in sites.read(site, "dead-letters")]
    assert sorted(letter["document_id"] for letter in letters) == ["d0", "d10", "d20", "d30"]
    assert {letter["error"]["kind"] for letter in letters} == {"not_well_formed"}


def test_subscriptions_come_and_go(sites: Sites, workers: dict[str, Worker], tmp_path: Path) -> None:
    """What is registered at one site is forwarded by another; what is removed no longer is."""
    queries = tmp_path / "new.yaml"
    queries.write_text("- {id: rare, query: '/rare'}\n- {id: wrong, query: '/rare['}\n")
    wanted = workers["a"].router.wanted
    before = set(wanted)
    said_then = command("subscribe", sites.files["c"], "-s", queries, code=3)
    assert "1 subscription registered" in said_then
    assert "no worker" not in said_then
    until(lambda: len(wanted) == len(before) + 1, "the neighbour knows of it")
    takers = tmp_path / "rare.xml"
    takers.write_text("<rare/>")
    said = [json.loads(line) for line in command("explain", sites.files["a"], "--json", takers).splitlines()]
    site, key = sites.settings["c"].site, entries.key_of('{"query": "/rare"}')
    assert said == [{"site": site, "link": site, "subscription_id": key, "query": "/rare"}]
    assert "/rare" in command("explain", sites.files["a"], takers)
    sites.publish("a", [Document("rare-1", b"<rare/>")])
    until(lambda: ("rare-1", "rare") in sites.heard("c"), "its notification")
    command("unsubscribe", sites.files["c"], "rare", "unknown", code=3)
    until(lambda: set(wanted) == before, "it is forgotten")
    command("explain", sites.files["a"], takers, code=1)


def test_sources_are_known_everywhere_and_checked(sites: Sites, workers: dict[str, Worker]) -> None:
    command("source", sites.files["b"], "newsroom", "--stream", "news", "--documents-per-day", "2000")
    row = {"site": sites.settings["b"].site, "source_id": "newsroom", "stream": "news"}

    def listed() -> list[dict[str, object]]:
        return [json.loads(line) for line in command("sources", sites.files["a"], "--json").splitlines()]

    until(lambda: len(listed()) == 1, "the other sites know the source")
    assert row.items() <= listed()[0].items()
    sites.register("b", Subscription("news", "/order", stream="news"))
    until(lambda: "news" in workers["b"].router.broker, "a subscription to the stream")
    for name, stream, source in (("s1", None, "newsroom"), ("s2", "sport", "newsroom"), ("s3", None, "nobody")):
        sites.publish("b", [Document(name, b"<order n='99'/>", stream=stream)], source=source)
    until(lambda: {("s1", "big"), ("s1", "news")} <= set(sites.heard("b")), "the document of the known source")

    def refused() -> dict[str, str]:
        letters = sites.read("b", "dead-letters")
        return {one["document_id"]: one["error"]["message"] for one in letters if one["error"]["kind"] == "source"}

    until(lambda: len(refused()) == 2, "dead letters")
    assert "on the stream 'news', not on 'sport'" in refused()["s2"]
    assert "no source 'nobody'" in refused()["s3"]
    command("source", sites.files["b"], "newsroom", "--remove")
    until(lambda: not listed(), "it is forgotten")


def test_what_is_too_large_for_kafka_is_a_dead_letter(sites: Sites, workers: dict[str, Worker]) -> None:
    many = f"<order><item>{secrets.token_urlsafe(700_000)}</item></order>"  # random, so that compression is no help
    sites.register(
        "c", Subscription("double", "for $i in /order[@x] return <r>{$i/item}{$i/item}</r>", language="xquery")
    )
    until(lambda: "double" in workers["c"].router.broker, "the subscription")
    sites.publish("c", [Document("large", many.replace("<order>", "<order x='1'>").encode())])

    def told() -> list[dict[str, Any]]:
        return [one for one in sites.read("c", "dead-letters") if one["error"]["kind"] == "limit"]

    until(lambda: bool(told()), "the dead letter")
    assert (told()[0]["document_id"], told()[0]["subscription_id"]) == ("large", "double")
    assert "raise its max.message.bytes" in told()[0]["error"]["message"]
    # A dead letter names the document twice, which is too much for an id like this.
    endless = secrets.token_urlsafe(700_000)
    sites.publish("c", [Document(endless, b"<order n='1'/>")])
    until(lambda: len(told()) > 1, "the dead letter of an endless id")
    assert {one["document_id"] for one in told()} == {"large", endless[:1000]}
    unregister(sites.settings["c"], ["double"])


def test_times_that_cannot_be_read_stop_nobody(sites: Sites, workers: dict[str, Worker]) -> None:
    for name, moment in (("t1", "0001-01-01T00:00:00+05:00"), ("t2", "yesterday"), ("t3", "2026-05-01T12:00:00+02:00")):
        sites.publish("b", [Document(name, b"<order n='77'/>")], timestamp=moment)
    until(lambda: {("t1", "big"), ("t2", "big"), ("t3", "big")} <= set(sites.heard("b")), "all three documents")
    letters = [one for one in sites.read("b", "dead-letters") if one["error"]["kind"] == "timestamp"]
    assert sorted(one["document_id"] for one in letters) == ["t1", "t2"]


def test_operations(sites: Sites, workers: dict[str, Worker]) -> None:
    """Status, check and topics agree with what has happened."""
    sites.publish("a", [Document("late", b"<order n='41'/>")])
    until(lambda: ("late", "big") in sites.heard("b"), "a document over a link")

    def found() -> dict[str, Any]:
        said: dict[str, Any] = json.loads(command("status", sites.files["b"], "--json"))
        return said

    until(lambda: not any(link["waiting_there"] for link in found()["links"]), "neighbours say that they have read all")
    said = found()
    assert said["notifications"] == len(sites.read("b"))
    assert said["waiting"] == 0
    link = next(one for one in said["links"] if one["site"] == sites.settings["a"].site)
    assert link["received"] > 0
    assert link["waiting_here"] == 0
    assert link["generation_here"] == link["generation_announced"]
    assert link["generation_there"] == said["generation"]
    assert "up to date" in command("status", sites.files["b"])
    assert "in order" in command("check", sites.files["a"])
    assert "missing" not in command("topics", sites.files["a"])


def test_the_example_of_the_page(sites: Sites, workers: dict[str, Worker], capsys) -> None:
    """Publishing and reading with a client of Kafka, as docs/guides/routing.md shows it."""
    program = manual.code(manual.read("guides/routing.md"), "python")[0]
    for topic in ("documents", "notifications", "matched"):
        assert program.count(f'"{topic}"') == 1
        program = program.replace(f'"{topic}"', repr(sites.settings["a"].topic(topic)))
    sites.register("a", Subscription("alerts", "/alert"))
    until(lambda: "alerts" in workers["a"].router.broker, "a subscription")
    exec(program.replace("kafka.london.example:9092", sites.servers), {})
    said = ast.literal_eval(capsys.readouterr().out)
    names = {topic: sites.settings["a"].topic(topic) for topic in ("notifications", "matched")}
    assert json.loads(said[names["notifications"]])["documents"] == []
    assert said[names["matched"]].startswith("<")


def test_metrics() -> None:
    port = kafka.free_port()
    stop = serve(port, "b", lambda: {"from here": 3, "to a": 2, "notifications": 5}, lambda: {"a": 1}, "127.0.0.1")
    try:
        text = urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics").read().decode()
    finally:
        stop()
    assert 'sardonyx_documents_in_total{link="here",site="b"} 3.0' in text
    assert 'sardonyx_documents_out_total{link="a",site="b"} 2.0' in text
    assert 'sardonyx_records_total{kind="notifications",site="b"} 5.0' in text
    assert 'sardonyx_documents_waiting{link="a",site="b"} 1.0' in text


def test_a_lone_site_without_topics(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    file = tmp_path / "lone.yaml"
    file.write_text(f"site: lone\nclusters: {{lone: {{bootstrap.servers: '{cluster[0]}'}}}}\n")
    assert "missing" in command("topics", file, code=1)
    handler = signal.getsignal(signal.SIGTERM)
    done = CliRunner().invoke(main, ["route", "run", str(file)], standalone_mode=False)
    assert "has no topic documents" in str(done.exception)
    assert signal.getsignal(signal.SIGTERM) == handler
    assert "has no topic documents" in command("check", file, code=3)


def test_workers_refuse_joins(cluster: tuple[str, kafka.Line], tmp_path: Path, caplog) -> None:
    """A site that has never run takes a join, since it may start on Spark."""
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    file, settings = sites.files["a"], sites.settings["a"]
    join = {"query": "//order->o[sku->x] FOLLOWED BY{x = y, 1 h} //ship->s[sku->y]", "language": "xscl"}

    def subscribe(name: str, *options: str, code: int) -> str:
        (queries := tmp_path / "new.json").write_text(json.dumps([{"id": name, **join}, {"id": "all", "query": "/*"}]))
        return command("subscribe", file, "-s", queries, *options, code=code)

    assert "2 subscriptions registered" in subscribe("early", code=0)
    with sites.running() as workers:
        until(lambda: last_heartbeat(settings), "a heartbeat")
        assert "1 subscription registered" in subscribe("late", "--wait", code=3)
        assert list(workers["a"].router.broker) == ["all"]
        assert "refuse its joins: early." in command("check", file, code=3)
        command("unsubscribe", file, "early")
        assert "in order" in command("check", file)
    assert "refuse its joins: early." in caplog.text
    assert "unsupported" in subscribe("late", "--anywhere", "--timeout", "0", code=3)
    assert hosts.known_hosts(settings) == {"all": settings.site}

    heartbeat = replace(last_heartbeat(settings), time=time.time() + 600, on_spark=True)
    sites.admin.send(
        settings.topic("interests"), [(announcements.state_key(announcements.HEARTBEAT), heartbeat.to_bytes())]
    )
    assert subscribe("late", "--timeout", "0", code=0) == f"2 subscriptions registered at {settings.site}\n"
    assert command("check", file) == f"{settings.site} and its links are in order\n"


def test_records_that_were_deleted_unread_are_told_of(cluster: tuple[str, kafka.Line], tmp_path: Path, caplog) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    sites.register("a", ("all", "/*"))
    with sites.running():
        sites.publish("a", [Document("1", b"<a/>")])
        until(lambda: len(sites.heard("a")) == 1, "the first document")
    sites.publish("a", [Document(str(number), b"<a/>") for number in range(2, 9)])
    place = clients.TopicPartition(sites.settings["a"].topic("documents"), 0, 4)
    deleter = sites.admin.client
    next(iter(deleter.delete_records([place]).values())).result(30)
    with sites.running():
        until(lambda: len(sites.heard("a")) == 5, "those that are left")
    assert "up to 3 records were deleted before they were read" in caplog.text


def test_sites_that_begin_one_after_the_other(
    cluster: tuple[str, kafka.Line], tmp_path: Path, caplog, monkeypatch
) -> None:
    """A neighbour without topics stops nobody, and is found when it has them; nor does a link that vanishes."""
    monkeypatch.setattr(links, "LOOK_S", 1.0)
    sites = Sites(tmp_path, cluster[0], [("a", "b")], make="a")
    sites.register("a", ("all", "/*"))
    with sites.running("a") as workers:
        until(lambda: "trying again" in caplog.text, "a word on the missing neighbour")
        sites.publish("a", [Document("1", b"<a/>")])
        until(lambda: len(sites.heard("a")) == 1, "documents go on")
        assert "made" in command("topics", sites.files["b"], "--create")
        queries = tmp_path / "some.yaml"
        queries.write_text("- {id: some, query: /b}\n")
        assert "no worker" in command("subscribe", sites.files["b"], "-s", queries)
        with sites.running("b"):
            until(
                lambda: entries.key_of('{"query": "/b"}') in "".join(workers["a"].router.wanted),
                "the neighbour's interests",
            )
            sites.publish("b", [Document("2", b"<a/>")])
            until(lambda: len(sites.heard("a")) == 2, "a document over the new link")
            caplog.clear()
            remover = sites.admin.client
            link = sites.settings["b"].topic(f"link.{sites.settings['a'].site}")
            remover.delete_topics([link])[link].result(30)
            until(lambda: "trying again" in caplog.text, "a word on the link that is gone")
            sites.publish("a", [Document("3", b"<a/>")])
            until(lambda: len(sites.heard("a")) == 3, "documents still go on")


def test_a_kafka_that_does_not_answer_is_named_at_once(caplog: pytest.LogCaptureFixture, refusing_address: str) -> None:
    """With the reason, before anybody waits for it."""
    clients.tell_if_silent({"bootstrap.servers": refusing_address}, "london")
    assert f"the Kafka of london does not respond at {refusing_address}" in caplog.text
    assert "Connection refused" in caplog.text


def test_a_look_at_a_site_without_topics_ends(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    """Kafka's client would wait for them without end."""
    settings = Sites(tmp_path, cluster[0], [("a", "b")], make="").settings["a"]
    for look in (status.status, state.registered, state.interests, hosts.known_hosts):
        with pytest.raises(clients.KafkaException, match=r"there is no topic .* `sardonyx route topics FILE --create`"):
            look(settings)


def test_a_record_that_kafka_refuses_waits_and_becomes_a_dead_letter(
    cluster: tuple[str, kafka.Line], tmp_path: Path
) -> None:
    """A topic takes less than it did when the worker began."""
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    sites.register("a", Subscription("copy", "for $i in /a return $i", language="xquery"))
    with sites.running() as workers:
        sites.publish("a", [Document("1", b"<a/>")])
        until(lambda: len(sites.heard("a")) == 1, "a worker that has begun")
        resource = clients.ConfigResource("topic", sites.settings["a"].topic("notifications"))
        resource.add_incremental_config(
            ConfigEntry("max.message.bytes", "20000", incremental_operation=AlterConfigOpType.SET)
        )
        changer = sites.admin.client
        changer.incremental_alter_configs([resource])[resource].result(30)
        sites.publish("a", [Document("2", f"<a>{os.urandom(40_000).hex()}</a>".encode()), Document("3", b"<a/>")])
        until(lambda: workers["a"].lag["here"] > 0, "a word that documents wait")
        until(lambda: len(sites.heard("a")) == 2, "the document after it")
    assert [letter["document_id"] for letter in sites.read("a", "dead-letters")] == ["2"]


def test_a_subscription_that_takes_the_place_of_another(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    """There is no moment without both, however many others are registered with them."""
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    sites.register("a", ("old", "/a"))
    with sites.running() as workers:
        until(lambda: "old" in workers["a"].router.broker, "the first subscription")
        broker, missing = workers["a"].router.broker, 0
        sites.register("a", *((f"other{n}", f"/other[@n = {n}]") for n in range(8000)), ("new", "/a"))
        unregister(sites.settings["a"], ["old"])
        while "old" in broker:
            missing += not broker.match("<a/>")
        assert broker.match("<a/>") == ["new"]
    assert missing == 0


def test_a_link_that_was_made_anew_is_read_from_its_beginning(
    cluster: tuple[str, kafka.Line], tmp_path: Path, caplog
) -> None:
    """Offsets of the former topic say nothing of the new one, also if it has more records by now."""
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    sites.register("b", ("all", "/*"))
    with sites.running():
        sites.publish("a", [Document("1", b"<a/>"), Document("2", b"<a/>")])
        until(lambda: len(sites.heard("b")) == 2, "documents over the first link")
    link = sites.settings["a"].topic(f"link.{sites.settings['b'].site}")
    remover = sites.admin.client
    remover.delete_topics([link])[link].result(30)
    until(lambda: link in create_topics(sites.settings["a"]), "a new link")
    with sites.running("a") as workers:
        sites.publish("a", [Document(str(number), b"<a/>") for number in range(3, 13)])
        until(lambda: workers["a"].progress.counts[f"to {sites.settings['b'].site}"] == 10, "documents on the new link")
        with sites.running("b"):
            until(lambda: len(sites.heard("b")) >= 12, "all documents")
    assert sorted(int(name) for name, _ in sites.heard("b")) == list(range(1, 13))
    assert "re-created its link to this site" in caplog.text


def test_fewer_queries_take_more_documents_over_links(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    """With a limit on what is announced, a link carries too much, and the notifications are the same."""
    sites = Sites(tmp_path, cluster[0], [("a", "b")], most_queries=1)
    sites.register("b", *((str(n), f"/order[@n = {n}]") for n in range(5)))
    with sites.running() as workers:
        until(lambda: len(workers["a"].router.wanted) == 1, "one query for all")
        sites.publish("a", [Document(f"d{n}", f"<order n='{n}'/>".encode()) for n in range(9)])
        sites.publish("a", [Document("x", b"<other/>")])
        until(lambda: len(sites.heard("b")) == 5, "notifications")
        until(lambda: workers["a"].progress.counts["from here"] == 10, "all documents")
        assert workers["a"].progress.counts[f"to {sites.settings['b'].site}"] == 9
    assert sites.heard("b") == [(f"d{n}", str(n)) for n in range(5)]


def test_mistakes_of_neighbours_stop_nobody(cluster: tuple[str, kafka.Line], tmp_path: Path, caplog) -> None:
    """Records that are no announcements are left out; queries that cannot be read stand for everything."""
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    writer = clients.Producer({"bootstrap.servers": cluster[0]})
    site, topic = sites.settings["b"].site, sites.settings["b"].topic("interests")
    part = b"[1, 2]"
    said = {"generation": 5, "parts": {"0": announcements._digest(part)}, "sources": {}, "links": []}
    left = {"generation": 5, "parts": {}, "sources": {"old-source": {}}, "links": [["gone", "b"]]}
    wrong = [(b"x/y", b"1"), (site.encode(), b"[]")]
    for key, value in (*wrong, (b"gone", left), (f"{site}/0".encode(), part), (site.encode(), said)):
        writer.produce(topic, value if isinstance(value, bytes) else json.dumps(value).encode(), key)
    assert writer.flush(30) == 0
    with sites.running("a") as workers:
        until(lambda: site in workers["a"].router.generations, "an answer to what cannot be read")
        assert workers["a"].router.interested([Document("1", "<a/>")]) == [{site}]
        assert "gone" not in workers["a"].router.generations, "a site that has left"
    assert "gone" not in caplog.text
    assert "old-source" not in command("sources", sites.files["b"])
    assert caplog.text.count("is skipped") == 2
    assert "gets everything" in caplog.text
    assert f"{site} has no readable heartbeat" in caplog.text
    assert any(f"{site} has no readable heartbeat" in problem for problem in check(sites.settings["a"]))


def test_what_is_no_registration_is_left_out(cluster: tuple[str, kafka.Line], tmp_path: Path, caplog) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    writer = clients.Producer({"bootstrap.servers": cluster[0]})
    for key, value in (
        (b"\xff", b"{}"),
        (b"subscription/1", b"[]"),
        (b"subscription/2", b'{"query": 3}'),
        (b"x", b"{}"),
    ):
        writer.produce(sites.settings["a"].topic("registrations"), value, key)
    assert writer.flush(30) == 0
    sites.register("a", ("all", "/*"))
    with sites.running() as workers:
        until(lambda: list(workers["a"].router.broker) == ["all"], "the subscription")
    assert caplog.text.count("is skipped") == 4
