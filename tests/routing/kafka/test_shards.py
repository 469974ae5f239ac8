"""The second stage of a site on Kafka: shards, and transformations that forwarding does not wait for."""

from __future__ import annotations

import json
import random
import re
import signal
import threading
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import httpx2
import pytest
from click.testing import CliRunner, Result
from confluent_kafka.admin import AclBindingFilter

from sardonyx import Broker, Document, Subscription
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.routing.kafka.admin.status import status
from sardonyx.routing.kafka.control import registrations
from sardonyx.routing.kafka.data import dispatcher, shard_worker
from sardonyx.routing.kafka.data.shard_worker import ShardWorker
from sardonyx.routing.kafka.worker import Worker
from tests.routing.kafka.crashes import DEADLY, WINDOWS, kill, stop
from tests.routing.kafka_sites import Sites, until
from tests.routing.sharded_sites import running, set_shards
from tests.support.servers import kafka

Cluster = tuple[str, kafka.Line]

COPY = Subscription("copy", "for $o in /o return $o/@n/string()", language="xquery")
KEYS = [(f"k{key}", f"/o[k = {key}]") for key in range(30)]


@pytest.fixture(autouse=True)
def prompt(monkeypatch: pytest.MonkeyPatch) -> None:
    for module, name in ((dispatcher, "PLAN_S"), (dispatcher, "WATCH_S"), (dispatcher, "DRAIN_S")):
        monkeypatch.setattr(module, name, 0.2)
    monkeypatch.setattr(shard_worker, "UNUSED_S", 0.2)


def command(sites: Sites, name: str, *options: str) -> Result:
    return CliRunner().invoke(main, ["route", name, str(sites.files["a"]), *options])


class Orders:
    """Documents for the subscribers of site `a`, beside one broker that has the same subscriptions."""

    def __init__(self, sites: Sites) -> None:
        self.sites, self.single, self.count = sites, Broker(), 0
        self.registered = 0
        self.replaced: set[str] = set()
        """Subscriptions that may have moved to another shard, across which there is no order."""
        self.expected: list[tuple[str, str]] = []
        self.matched: list[str] = []
        self.refused: list[str] = []

    def register(self, subscriptions: Iterable[tuple[str, str] | Subscription], worker: Worker | None = None) -> None:
        """With a `worker`, after it has routed all documents so far, and until it knows the change."""
        given = list(subscriptions)
        self.replaced |= {one[0] for one in given if isinstance(one, tuple) and one[0] in self.single}
        self.single.register_many(given)
        if worker is not None:
            self.routed()
        self.sites.register("a", *given)
        self.registered += len(given)
        if worker is not None:
            until(lambda: len(self.sites.records("a", "registrations")) == self.registered, "the commit")
            version = self.sites.records("a", "registrations")[-1].offset()
            until(lambda: worker.control.subscriptions.version > version, "the subscriptions")

    def routed(self) -> None:
        until(lambda: status(self.sites.settings["a"]).published == self.count, "the routing stage")

    def publish(self, count: int) -> None:
        """Each fits two keys, and every tenth is not well-formed."""
        documents = []
        for n in range(self.count, self.count + count):
            text = f"<o n='{n}' m='{n % 40 % 30}'><k>{n % 40}</k><k>{n * 7 % 40}</k></o>" if n % 10 else "<o>"
            documents.append(Document(f"{n:05}", text.encode()))
        report = self.single.publish_many(documents)
        self.expected += [(one.document_id, one.subscription_id) for one in report]
        self.matched += sorted({one.document_id for one in report if one.result is None})
        self.refused += [str(letter.document_id) for letter in report.dead_letters]
        self.sites.publish("a", documents)
        self.count += count

    def check(self, in_order: bool = False) -> None:
        """Everything is there, and once."""
        sites = self.sites
        until(lambda: len(sites.heard("a")) >= len(self.expected), "all notifications")
        until(lambda: len(sites.matched("a")) >= len(self.matched), "all documents")
        until(lambda: len(sites.read("a", "dead-letters")) >= len(self.refused), "all dead letters")
        assert sites.heard("a") == sorted(self.expected)
        assert sites.matched("a") == self.matched
        assert sorted(letter["document_id"] for letter in sites.read("a", "dead-letters")) == self.refused
        if in_order:
            heard = [(news["subscription_id"], news["document_id"]) for news in sites.read("a")]
            heard = [news for news in heard if news[0] not in self.replaced]
            assert sorted(heard, key=lambda news: news[0]) == sorted(heard)


def test_forwarding_does_not_wait_for_a_transformation(cluster: Cluster, tmp_path: Path) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    sites.register("b", ("there", "/o"))
    orders, started, may_end = Orders(sites), threading.Event(), threading.Event()
    orders.register([("here", "/o")])
    with sites.running() as workers, ExitStack() as stack:
        worker = workers["a"]
        orders.publish(3)
        orders.check()
        assert sites.records("a", "shard.0") == [], "filters need no second stage"
        orders.register([COPY], worker)
        publish_many = worker.router.broker.publish_many

        def slowly(*given: Any, **more: Any) -> Any:
            started.set()
            may_end.wait()
            return publish_many(*given, **more)

        stack.callback(may_end.set)
        worker.router.broker.publish_many = slowly
        orders.publish(1)
        until(started.is_set, "the transformation")
        orders.publish(4)
        until(lambda: len(sites.heard("b")) == 7, "the neighbour, while the transformation is running")
        assert len(sites.heard("a")) == 2
        may_end.set()
        orders.check(in_order=True)
        assert status(sites.settings["a"]).notifications == len(orders.expected)
        until(lambda: worker.progress.counts["notifications"] == len(orders.expected), "the counts")

        orders.single.unregister("copy")
        registrations.unregister(sites.settings["a"], ["copy"])
        until(lambda: not worker.dispatcher._has_backlog, "one stage again")
        orders.publish(4)
        orders.check(in_order=True)
        assert len(sites.records("a", "shard.0")) == 5


@pytest.mark.parametrize("missing", ["topic", "ACL"])
def test_a_site_that_was_set_up_earlier_has_one_stage(
    cluster: Cluster, tmp_path: Path, caplog: pytest.LogCaptureFixture, missing: str
) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "b")], only="a")
    topic = sites.settings["a"].topic("shard.0")
    if missing == "topic":
        sites.admin.client.delete_topics([topic])[topic].result()
        until(lambda: topic not in sites.admin.topics(), "the deletion")
    else:
        groups = AclBindingFilter("GROUP", sites.settings["a"].stage_group(""), "PREFIXED", None, None, "ANY", "ANY")
        assert sites.admin.client.delete_acls([groups])[groups].result()
        until(lambda: not sites.admin.client.describe_acls(groups).result(), "the deletion")
    orders = Orders(sites)
    orders.register([COPY])
    with running(Worker(sites.settings["a"])):
        orders.publish(3)
        orders.check()
    assert re.search(f"forwarding waits for local transformations: .* {missing} ", caplog.text)
    with pytest.raises(SettingsError, match=missing):
        ShardWorker(sites.settings["a"], [0]).run()


def test_shards_from_an_empty_site_until_they_are_turned_off(
    cluster: Cluster, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    settings, orders = set_shards(sites, "a", 3), Orders(sites)
    with running(ShardWorker(settings, [0, 1])) as first, ExitStack() as routing:
        worker = routing.enter_context(running(Worker(settings)))
        orders.register([*KEYS, *((f"both{key}", f"/o[k = {key}][@m = {key}]") for key in range(15))], worker)
        until(lambda: worker.dispatcher.plan is not None and bool(worker.dispatcher.plan[1].paths), "a partitioning")
        assert len(worker.router.broker) == 0

        # A shard without workers is reported, and holds up no other.
        with running(ShardWorker(settings, [2])) as last:
            orders.publish(20)
            orders.check()
            indexes = [one.indexes for one in (*first.matchers.values(), *last.matchers.values())]
            current = {worker.dispatcher.plan[0]}
            until(lambda: all(each.keys() == current for each in indexes), "that former indexes are dropped")
            sizes = [len(index.broker) for each in indexes for index in each.values()]
        heard = len(orders.expected)
        orders.publish(20)
        until(lambda: heard < len(sites.heard("a")), "the other shards")
        until(lambda: "documents wait in shard.2, which has no worker" in caplog.text, "a warning")
        checked, shown = command(sites, "check"), json.loads(command(sites, "status", "--json").stdout)
        assert (checked.exit_code, "--shard 2" in checked.stdout) == (3, True)
        assert [queue["subscriptions"] for queue in shown["queues"]] == [*sizes, None]
        assert (sum(sizes), max(sizes) < 23) == (45, True)
        assert [queue["has_workers"] for queue in shown["queues"]] == [True, True, False, True]
        assert (shown["paths"], 1 / 3 < shown["visited"] < 2 / 3) == (["/o/k"], True)
        assert "partitioned by /o/k" in command(sites, "status").stdout

        with running(ShardWorker(settings, [2])) as last:
            orders.check(in_order=True)
            # Subscriptions move between shards, then all are partitioned anew, while one shard lags behind.
            matcher, may_go_on = last.matchers[2], threading.Event()
            records = matcher.records
            matcher.records = lambda received: records(received) if may_go_on.wait(240) else []
            try:
                orders.publish(40)
                orders.register([(name, f"/o[k = {(key + 1) % 30}]") for key, (name, _) in enumerate(KEYS)], worker)
                orders.publish(40)
                orders.register([(name, f"/o[@m = {key}]") for key, (name, _) in enumerate(KEYS)], worker)
                until(lambda: worker.dispatcher.plan[1].paths[0].path == "/o/@m", "another partitioning")
                orders.publish(40)
                until(lambda: "waits until shard.2" in caplog.text, "a shard that keeps the order")
                orders.routed()
                routing.close()
                routing.enter_context(running(Worker(set_shards(sites, "a", None))))
                orders.publish(20)
                orders.routed()
            finally:
                may_go_on.set()
            orders.check(in_order=True)
    assert status(settings).notifications == len(orders.expected)


def test_a_document_too_large_for_its_shards_is_one_dead_letter(cluster: Cluster, tmp_path: Path) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    settings = set_shards(sites, "a", 2)
    for shard in range(2):
        sites.admin.configure(settings.topic(f"shard.{shard}"), {"max.message.bytes": "5000"})
    sites.register("a", ("all", "/*"))
    sites.publish("a", [Document("large", f"<o>{random.Random(1).randbytes(20_000).hex()}</o>".encode())])
    with running(Worker(settings)):
        until(lambda: bool(sites.read("a", "dead-letters")), "a dead letter")
    (letter,) = sites.read("a", "dead-letters")
    assert (letter["document_id"], "max.message.bytes" in letter["error"]["message"]) == ("large", True)
    assert sites.records("a", "verdicts") == []


def deadly(window: str, options: list[str], producers: str) -> str:
    """A worker that dies in a transaction of a producer with this in its name."""
    where, when = WINDOWS[window]
    program = DEADLY.format(where=where, when=when).replace("sys.argv[1]]", f"sys.argv[1], *{options!r}]")
    return program.replace('name.endswith("control")', f"{producers!r} not in name")


def die(orders: Orders, program: str) -> None:
    process, deadline = orders.sites.start("a", program=program), time.monotonic() + 100
    while process.poll() is None:
        assert time.monotonic() < deadline, orders.sites.errors()
        orders.publish(5)
        time.sleep(0.1)
    assert process.returncode == -signal.SIGKILL, orders.sites.errors()


@pytest.mark.parametrize(
    "window", ["positions written, too", *(pytest.param(one, marks=pytest.mark.soak) for one in list(WINDOWS)[::2])]
)
def test_each_stage_is_killed_inside_a_transaction(cluster: Cluster, tmp_path: Path, window: str) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")], **{"group.instance.id": "one"})
    settings, orders = set_shards(sites, "a", 2), Orders(sites)
    orders.register([*KEYS, ("all", "/o"), COPY])
    die(orders, deadly(window, [], f"{settings.group}-0"))
    with running(Worker(settings)):
        die(orders, deadly(window, ["--shard", "0", "--shard", "1"], "shard.1"))
        die(orders, deadly(window, ["--shard", "0", "--shard", "1"], "verdicts"))
        with running(ShardWorker(settings, [0, 1])):
            orders.check(in_order=True)


@pytest.mark.soak
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("shards", [3, None])
def test_killed_twenty_times_while_subscriptions_change(cluster: Cluster, tmp_path: Path, shards: int | None) -> None:
    """Two routing workers and two for shard 0. Other subscriptions come and go, which repartitions the site."""
    sites, draw = Sites(tmp_path, cluster[0], [("a", "b")], partitions=2), random.Random(3)
    settings, orders = set_shards(sites, "a", shards), Orders(sites)
    orders.register([*KEYS, ("all", "/o"), COPY])
    roles = [(), (), *(("--shard", str(shard)) for shard in ((0, *range(shards)) if shards else ()))]
    workers = [sites.start("a", *role) for role in roles]
    for round_ in range(20):
        sites.register("a", *((f"other{n}", f"/p[f{round_ // 4} = {n}]") for n in range(200)))
        end = time.monotonic() + 2 + draw.random() * 4
        while time.monotonic() < end:
            orders.publish(10)
            time.sleep(0.1)
        kill(workers[at := draw.randrange(len(workers))])
        workers[at] = sites.start("a", *roles[at])
    orders.check()
    plans = Counter(dict(one.headers())["partitioning"] for one in sites.records("a", "shard.0"))
    assert len(plans) > 1 if shards else len(plans) == 1
    assert status(settings).notifications == len(orders.expected)
    for process in workers:
        stop(process, sites)


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_spark_is_the_routing_stage_and_finishes_what_workers_left(cluster: Cluster, tmp_path: Path) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    settings, orders = set_shards(sites, "a", 2), Orders(sites)
    orders.register([*KEYS, ("all", "/o"), COPY])
    spark = sites.start("a", "--spark", str(tmp_path / "state"))
    with running(ShardWorker(settings, [1])):
        with running(ShardWorker(settings, [0])):
            orders.publish(50)
            orders.check(in_order=True)
        orders.publish(50)
        orders.routed()
        assert 0 < json.loads(command(sites, "status", "--json").stdout)["visited"] <= 1
        kill(spark)
        set_shards(sites, "a", None)
        orders.publish(50)
        spark = sites.start("a", "--spark", str(tmp_path / "state"))
        orders.check(in_order=True)
    stop(spark, sites)


HELD = """
import sys, time
from functools import partial
from pathlib import Path
from sardonyx.cli import main
from sardonyx.routing.kafka.admin import metrics
from sardonyx.spark.sites import second_stage

folder, match = Path(sys.argv[1]).parent, second_stage.match_saved

def slowly(*arguments, **options):
    (folder / "started").touch()
    while not (folder / "may-end").exists():
        time.sleep(0.1)
    return match(*arguments, **options)

second_stage.match_saved = slowly
second_stage.TASK_BYTES = 60
metrics.serve = partial(metrics.serve, host="127.0.0.1")
main(["route", "run", *sys.argv[1:]])
"""


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_spark_forwards_while_its_executors_transform(cluster: Cluster, tmp_path: Path) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    sites.register("b", ("there", "/o"))
    orders, port = Orders(sites), kafka.free_port()
    orders.register([("here", "/o"), COPY])
    with sites.running("b"):
        spark = sites.start("a", "--spark", str(tmp_path / "state"), "--trigger", "0.2", program=HELD)
        orders.publish(2)
        until((tmp_path / "started").exists, "the transformation", 600)
        orders.publish(6)
        until(lambda: len(sites.heard("b")) == 7, "the neighbour, while the transformation is running")
        assert sites.heard("a") == []
        kill(spark)
        (tmp_path / "may-end").touch()
        large = Document(f"{orders.count:05}", f"<o n='large'>{'<k/>' * 50}</o>".encode())
        orders.expected += [(large.document_id, "here"), (large.document_id, "copy")]
        orders.matched.append(large.document_id)
        sites.publish("a", [large])
        orders.count += 1
        orders.publish(5)
        spark = sites.start("a", "--spark", str(tmp_path / "state"), "--metrics", str(port), program=HELD)
        orders.check(in_order=True)
        assert status(sites.settings["a"]).notifications == len(orders.expected)

        orders.single.unregister("copy")
        registrations.unregister(sites.settings["a"], ["copy"])

        def has_one_stage() -> bool:
            handed = len(sites.records("a", "shard.0"))
            sites.publish("a", [Document("unwanted", b"<p/>")])
            orders.count += 1
            orders.routed()
            return len(sites.records("a", "shard.0")) == handed

        until(has_one_stage, "one stage again")
        orders.publish(5)
        orders.check(in_order=True)
        counted = f'kind="notifications",site="{sites.settings["a"].site}"}} {len(orders.expected)}.0'
        until(lambda: counted in httpx2.get(f"http://127.0.0.1:{port}/metrics").text, "the counts of both stages")
    stop(spark, sites)


def test_spark_runs_no_shard(tmp_path: Path) -> None:
    (tmp_path / "a.yaml").touch()
    result = CliRunner().invoke(main, ["route", "run", str(tmp_path / "a.yaml"), "--shard", "1", "--spark", "state"])
    assert (result.exit_code, "routing stage" in result.output) == (2, True)
