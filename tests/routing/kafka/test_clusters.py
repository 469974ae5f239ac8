"""Two sites with a Kafka cluster each. One has three brokers, whose leaders are killed while documents flow."""

from __future__ import annotations

import itertools
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from sardonyx.kafka import clients
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.topics import create_topics
from tests.routing.kafka.crashes import stop
from tests.routing.kafka_sites import Sites, until
from tests.support.kafka_admin import Administrator
from tests.support.servers import kafka, replicated_kafka

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1800)]


class SeparateSites(Sites):
    """Two linked sites with the default names of topics, which only separate clusters allow."""

    def __init__(self, folder: Path, servers: Mapping[str, str]) -> None:
        self.folder, self.settings, self.files = folder, {}, {}
        self.admins = {name: Administrator(address) for name, address in servers.items()}
        clusters = {name: admin.cluster for name, admin in self.admins.items()}
        for name, admin in self.admins.items():
            self.files[name] = folder / f"{name}.yaml"
            given = {"site": name, "links": [list(servers)], "clusters": clusters, "key_is_id": True}
            self.files[name].write_text(yaml.safe_dump(given))
            self.settings[name] = SiteSettings.read(self.files[name])
            create_topics(self.settings[name], 3)
            admin.wait_for(self.settings[name].own_topics())

    def records(self, site: str, topic: str) -> list[clients.Message]:
        return self.admins[site].read(self.settings[site].topic(topic))

    @contextmanager
    def publishing(self, site: str) -> Iterator[list[str]]:
        """Publish without pause; gives the ids that Kafka has acknowledged so far, and in the end all of them."""
        acknowledged: list[str] = []
        done = threading.Event()

        def publish() -> None:
            writer = clients.Producer({**self.admins[site].cluster, "enable.idempotence": True, "log_level": 0})
            sent = 0
            while not done.wait(0.02):
                name = f"{site}-{sent}"
                note = lambda error, _, name=name: error or acknowledged.append(name)  # noqa: E731
                writer.produce(self.settings[site].topic("documents"), f"<a n='{sent}'/>", name, on_delivery=note)
                writer.poll(0)
                sent += 1
            writer.flush(240)
            assert len(acknowledged) == sent

        with ThreadPoolExecutor(1) as pool:
            job = pool.submit(publish)
            try:
                yield acknowledged
            finally:
                done.set()
            job.result()


def all_respond(admins: list[clients.AdminClient]) -> bool:
    topics = clients.TopicCollection(["documents"])
    futures = [each.describe_topics(topics, request_timeout=5)["documents"] for each in admins]
    return [future.exception() for future in futures] == [None] * len(admins)


def test_leaders_are_killed_while_sites_route(tmp_path: Path) -> None:
    """Each broker dies once, and with it every leader and coordinator; the workers are never restarted."""
    (tmp_path / "single").mkdir()
    with kafka.running(tmp_path / "single") as single, replicated_kafka.running(tmp_path / "three") as (three, brokers):
        admin = Administrator(three)
        until(lambda: len(admin.client.list_topics(timeout=120).brokers) == 3, "all brokers")
        sites = SeparateSites(tmp_path, {"a": three, "b": single})

        def partitions() -> list[tuple[int, int]]:
            """The leader and the number of in-sync replicas of each partition."""
            topics = admin.client.list_topics(timeout=120).topics.values()
            return [(each.leader, len(each.isrs)) for topic in topics for each in topic.partitions.values()]

        def route_more(published: Mapping[str, list[str]]) -> None:
            """Wait until a document of each site that is published from now on has reached the other one."""
            for origin, other in itertools.permutations("ab"):
                name = f"{origin}-{len(published[origin]) + 100}"
                until(lambda: name in sites.matched(other) or ended(), f"{name} at {other}")  # noqa: B023
                assert not ended(), sites.errors()

        def ended() -> bool:
            return any(worker.poll() is not None for worker in workers)

        for site in "ab":
            sites.register(site, ("all", "/a"), ("even", "/a[@n mod 2 = 0]"))
        workers = [sites.start(site) for site in "aab"]
        with sites.publishing("a") as at_a, sites.publishing("b") as at_b:
            published, spared = {"a": at_a, "b": at_b}, set(brokers)
            route_more(published)
            while spared:
                until(lambda: all(in_sync == 3 for _, in_sync in partitions()), "all replicas in sync")
                victim = next(leader for leader, _ in partitions() if leader in spared)
                spared.remove(victim)
                # Each takes a random broker for the controller, so some lose theirs.
                admins = [clients.admin({**admin.cluster, "log_level": 0}) for _ in range(8)]
                until(lambda: all_respond(admins), "all admin clients")  # noqa: B023
                brokers[victim].kill()
                until(lambda: all_respond(admins), "admin clients that have found another controller", 120)  # noqa: B023
                # It takes effect only if the topics of subscriptions survive the failover too.
                sites.register("a", (f"after {victim}", f"/after[@n = {victim}]"))
                route_more(published)
                brokers[victim].start()
                brokers[victim].wait(300)

        names = sorted(at_a + at_b)
        expected = [(name, "all") for name in names] + [(name, "even") for name in names if name[-1] in "02468"]
        for victim in brokers:
            sites.admins["b"].send("documents", [(f"late-{victim}", f"<after n='{victim}'/>")])
        late = [(f"late-{victim}", f"after {victim}") for victim in brokers]
        for site, wanted in (("a", sorted(expected + late)), ("b", sorted(expected))):
            until(lambda: len(sites.heard(site)) >= len(wanted), f"all notifications at {site}")  # noqa: B023
            assert sites.heard(site) == wanted
            assert sites.matched(site) == sorted({name for name, _ in wanted})
            assert sites.records(site, "dead-letters") == []
        print(f"{len(names)} documents, {2 * len(expected) + len(late)} notifications")
        for worker in workers:
            stop(worker, sites)
