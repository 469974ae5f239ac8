"""A site on Spark: from Kafka to notifications, with the ids of one broker, and once although Spark is killed."""

from __future__ import annotations

import json
import os
import signal
from collections import defaultdict
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.kafka import clients
from sardonyx.routing.kafka.admin.joins import check_joins, refused_joins
from sardonyx.routing.records import arrivals
from tests.routing.kafka_sites import Sites, until
from tests.support.servers import kafka

pytest.importorskip("pyspark")
pytestmark = pytest.mark.timeout(1300)

DEADLY = """
import os, signal, sys
from sardonyx.cli import main
from sardonyx.kafka import clients
from sardonyx.spark.sites import runner

made = clients.producer

class Deadly:
    \"\"\"A producer that dies inside its transaction, or between the commit of Kafka and that of Spark.\"\"\"

    def __init__(self, producer):
        self.producer = producer

    def __getattr__(self, name):
        call = getattr(self.producer, name)
        def last(*arguments):
            self.producer.flush(30)
            if {after}:
                call(*arguments)
            os.kill(os.getpid(), signal.SIGKILL)
        return last if name == "commit_transaction" else call

def producer(cluster, name, **more):
    return Deadly(made(cluster, name, **more)) if name.endswith("spark") else made(cluster, name, **more)

clients.producer = producer
runner.AT_ONCE_BYTES = {room}
main(["route", "run", *sys.argv[1:]])
"""

JOIN = "//order->o[sku->a] FOLLOWED BY{a = b, 1 h} //ship->s[sku->b]"
SUBSCRIPTIONS = [
    Subscription("odd", "/order[@n mod 2 = 1]"),
    Subscription("skus", "<s>{for $i in /order/sku return $i}</s>", language="xquery"),
    Subscription("shipped", JOIN, language="xscl"),
]
NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)


def documents(count: int) -> list[Document]:
    """Orders, and what ships them: each half a minute after the one before. Some are not well-formed."""
    made = []
    for n in range(count):
        kind = "ship" if n % 4 == 3 else "order"
        payload = f"<{kind} n='{n}'><sku>K{n // 4}</sku></{kind}>" if n % 9 else "<order"
        made.append(Document(f"d{n:03}", payload.encode(), timestamp=NOON + n * timedelta(seconds=30)))
    return made


def survives(
    cluster: tuple[str, kafka.Line],
    folder: Path,
    deaths: Sequence[bool],
    uri: str | None = None,
    *,
    ends_in_shared_session: bool = False,
) -> None:
    """Route documents at a site on Spark, which dies on purpose: after Kafka's commit (true), or before it.

    Every second time a batch takes many transactions, of which it ends the first. The last run is a process that
    gets SIGTERM, unless the scenario `ends_in_shared_session`.
    """
    servers, line = cluster
    # Spark reaches the other site over a line that needs a password.
    sites = Sites(folder, servers, [("a", "b")], ways={("a", "b"): line.settings})
    far = Subscription("far", "/order[@n > 10]")
    sites.register("a", *SUBSCRIPTIONS)
    sites.register("b", far)
    single = Broker()
    single.register_many([*SUBSCRIPTIONS, far])
    given = documents(16 * (len(deaths) + 1))
    expected = sorted((one.notification_id, one.result, list(one.documents)) for one in single.publish_many(given))
    options = ("--spark", uri or str(folder / "state"), "--trigger", "0.2")

    def publish(number: int) -> None:
        for document in given[16 * number : 16 * (number + 1)]:
            assert document.timestamp is not None
            sites.publish("a", [document], timestamp=document.timestamp.isoformat())

    def heard() -> list[tuple[str, str | None, list[str]]]:
        news = [*sites.read("a"), *sites.read("b")]
        return sorted((one["notification_id"], one["result"], one["documents"]) for one in news)

    def check(has_ended: Callable[[], bool]) -> None:
        until(lambda: len(heard()) >= len(expected) or has_ended(), "all notifications", 600)
        assert not has_ended(), sites.errors()
        assert heard() == expected
        filters = {site: {"odd", "far"} for site in "ab"}
        for site in "ab":
            assert sites.matched(site) == sorted({name for name, who in sites.heard(site) if who in filters[site]})
        refused = {letter["document_id"] for letter in sites.read("a", "dead-letters")}
        assert refused == {document.document_id for document in given[::9]}

    with line.open(), sites.running("b"):
        for number, after in enumerate(deaths):
            publish(number)
            program = DEADLY.format(after=after, room=1 if number % 2 else 10**9)
            assert sites.start("a", *options, program=program).wait(600) == -signal.SIGKILL, sites.errors()
        publish(len(deaths))
        if ends_in_shared_session:
            with sites.running_on_spark("a", folder / "state", 0.2) as run:
                check(run.done)
        else:
            process = sites.start("a", *options)
            check(lambda: process.poll() is not None)
            os.killpg(process.pid, signal.SIGTERM)
            assert process.wait(60) == 0, sites.errors()


@pytest.mark.usefixtures("spark_with_kafka")
@pytest.mark.parametrize("deaths", [1, pytest.param(2, marks=pytest.mark.soak)])
def test_from_kafka_to_notifications(
    cluster: tuple[str, kafka.Line], tmp_path: Path, deaths: int, monkeypatch: pytest.MonkeyPatch, caplog
) -> None:
    """The last run meets a batch that is too large, and leaves it unfinished for a query with smaller batches."""
    monkeypatch.setattr("sardonyx.spark.sites.runner.AT_ONCE_BYTES", 3_000)
    survives(cluster, tmp_path, [True] * deaths, ends_in_shared_session=True)
    assert "batches now take" in caplog.text
    assert len(list(tmp_path.glob("state/sardonyx-query-*"))) <= 1


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_a_remote_checkpoint(cluster: tuple[str, kafka.Line], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    mount = f"spark.hadoop.fs.viewfs.mounttable.lake.link./d={tmp_path.as_uri()}"
    monkeypatch.setenv("PYSPARK_SUBMIT_ARGS", f"--conf {mount} pyspark-shell")
    survives(cluster, tmp_path, [True], "viewfs://lake/d/state")
    assert [folder.name for folder in tmp_path.glob("state/sardonyx-query-*")] == ["sardonyx-query-2"]


@pytest.mark.spark
@pytest.mark.soak
@pytest.mark.timeout(3600)
def test_killed_twenty_times(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    survives(cluster, tmp_path, [False, True] * 10)


@pytest.mark.spark
@pytest.mark.soak
def test_retention_passes_the_checkpoint(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    """First while workers route the site, which loses nothing; then under the running stream, which is a loss."""
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    topic, on_spark = sites.settings["a"].topic("documents"), ("--spark", str(tmp_path / "state"))
    sites.register("a", ("all", "/*"), Subscription("shipped", JOIN, language="xscl"))

    def routed(name: str, payload: str) -> None:
        sites.admin.send(topic, [(name, payload)])
        until(lambda: name in sites.matched("a"), name, 600)

    process = sites.start("a", *on_spark)
    routed("1", "<order><sku>1</sku></order>")
    os.killpg(process.pid, signal.SIGKILL)
    with sites.running():
        routed("2", "<a/>")
        sites.admin.expire(topic)
        routed("3", "<order><sku>1</sku></order>")
    process = sites.start("a", *on_spark)
    routed("4", f"<ship><sku>1</sku>{'<compressible/>' * 100_000}</ship>")
    assert sorted(one["documents"] for one in sites.read("a") if one["documents"]) == [["1", "4"], ["3", "4"]]
    assert "deleted before they were read" not in (tmp_path / "errors").read_text()

    os.killpg(process.pid, signal.SIGSTOP)
    sites.admin.send(topic, [("lost", "<a/>")] * 3)
    sites.admin.expire(topic)
    os.killpg(process.pid, signal.SIGCONT)
    routed("5", "<a/>")
    assert sites.matched("a") == list("12345")
    assert "up to 3 records were deleted before they were read" in (tmp_path / "errors").read_text()


OFTEN = """
import sys
from sardonyx.cli import main
from sardonyx.spark.sites import runner

runner.REFRESH_S = 2
main(["route", "run", *sys.argv[1:]])
"""


@pytest.mark.spark
@pytest.mark.soak
def test_an_idle_site_keeps_its_offsets(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    """It also goes on from those of a worker that ran while it was suspended."""
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    settings = sites.settings["a"]
    sites.register("a", ("all", "/*"))

    def routed(name: str) -> None:
        sites.publish("a", [Document(name, b"<a/>")])
        until(lambda: name in sites.matched("a"), name, 600)

    process = sites.start("a", "--spark", str(tmp_path / "state"), program=OFTEN)
    routed("1")
    until(lambda: (settings.topic("documents"), 0) in sites.admin.offsets(settings.group), "the offsets")
    before = sites.admin.offsets(settings.group)
    sites.admin.client.delete_consumer_groups([settings.group])[settings.group].result()
    until(lambda: sites.admin.offsets(settings.group) == before, "the same offsets")
    os.killpg(process.pid, signal.SIGSTOP)
    with sites.running():
        routed("2")
    os.killpg(process.pid, signal.SIGCONT)
    routed("3")
    assert sites.matched("a") == list("123"), sites.errors()


@pytest.mark.spark
@pytest.mark.soak
def test_an_idle_site_reports_absences_after_it_was_killed(cluster: tuple[str, kafka.Line], tmp_path: Path) -> None:
    sites, on_spark = Sites(tmp_path, cluster[0], [("a", "a")]), ("--spark", str(tmp_path / "state"))
    unshipped = Subscription("unshipped", "/order[sku->a] NOT FOLLOWED BY{a = b, 5 s} /ship[sku->b]", language="xscl")
    sites.register("a", ("all", "/*"), unshipped)
    orders = [Document(f"o{n}", f"<order><sku>{n}</sku></order>".encode(), timestamp=NOON) for n in range(3)]
    ship = Document("s1", b"<ship><sku>1</sku></ship>", timestamp=NOON + timedelta(seconds=1))
    single = Broker()
    single.register_many([unshipped])
    single.publish_many([*orders, ship])
    expected = [(one.notification_id, one.kind, one.due) for one in single.advance(NOON + timedelta(hours=1))]

    def absences() -> list[tuple[str, str, datetime]]:
        found = (one for one in sites.read("a") if one["subscription_id"] == "unshipped")
        return sorted((one["notification_id"], one["kind"], datetime.fromisoformat(one["due"])) for one in found)

    sites.publish("a", orders, timestamp=NOON.isoformat())
    process = sites.start("a", *on_spark)
    until(lambda: len(sites.matched("a")) == 3, "the orders", 600)
    os.killpg(process.pid, signal.SIGKILL)
    sites.publish("a", [ship], timestamp=(NOON + timedelta(seconds=1)).isoformat())
    process = sites.start("a", *on_spark)
    until(lambda: bool(absences()) or process.poll() is not None, "the absences", 600)
    assert absences() == sorted(expected), sites.errors()
    assert len(expected) == 2


@pytest.mark.soak
@pytest.mark.usefixtures("spark_with_kafka")
def test_equal_events_of_one_key_have_the_ids_of_workers_and_stay_in_order(cluster, tmp_path):
    sites = Sites(tmp_path, cluster[0], [("a", "a")], 6, more={})
    settings = sites.settings["a"]
    topic = settings.topic("documents")
    sites.register("a", ("orders", "/order"), Subscription("shipped", JOIN, language="xscl"))
    orders = [f"<order><sku>{n // 2}</sku></order>" for n in range(12)]
    ships = [f"<ship><sku>{n}</sku></ship>" for n in range(6)]
    for second, payload in enumerate(orders + ships):
        timestamp = (NOON + timedelta(seconds=second)).isoformat()
        sites.admin.send(topic, [("customer", payload)], headers={"timestamp": timestamp})
    received = map(clients.received, sites.records("a", "documents"))
    arrived, _ = arrivals(received, settings.site, {}, topic_id=clients.topic_id(sites.admin.cluster, topic))
    names = [one.document.document_id for one in arrived]

    with sites.running_on_spark("a", tmp_path / "state", 0.2) as run:
        until(lambda: len(sites.read("a")) >= 24 or run.done(), "the notifications", 600)
        assert refused_joins(settings, {"another": settings.site}) == list(check_joins(settings)) == []
    by_subscription = defaultdict(list)
    for record in sites.records("a", "notifications"):
        news = json.loads(record.value())
        by_subscription[news["subscription_id"]].append((record.partition(), news["documents"], news["document_id"]))
    assert [len({partition for partition, *_ in found}) for found in by_subscription.values()] == [1, 1]
    assert [name for *_, name in by_subscription["orders"]] == names[:12]
    assert [one.key().decode() for one in sites.records("a", "matched")] == names[:12]
    pairs = [documents for _, documents, _ in by_subscription["shipped"]]
    assert [ship for _, ship in pairs] == [names[12 + n // 2] for n in range(12)]
    assert sorted(order for order, _ in pairs) == sorted(names[:12])
    assert len({one["notification_id"] for one in sites.read("a")}) == 24
