"""Through outages and changes of the network, sites give the notifications of one broker, and say what is wrong."""

import contextlib
import json
from collections import Counter

import pytest
import yaml
from click.testing import CliRunner

from sardonyx import Broker, Document
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.routing.kafka.admin.propagation import wait_in_force
from sardonyx.routing.kafka.admin.status import status
from sardonyx.routing.kafka.control import liveness
from sardonyx.routing.kafka.worker import Worker
from tests.routing.kafka_sites import Sites, until

TRIANGLE = [("a", "b"), ("b", "c"), ("a", "c")]
CHAIN = TRIANGLE[:2]


class Scene(contextlib.ExitStack):
    """Running sites, each beside one broker with its subscriptions and the documents of all sites."""

    def __init__(self, folder, servers, links, **more):
        super().__init__()
        self.sites = Sites(folder, servers, links, stale_after_seconds=2, **more)
        self.brokers = {site: Broker() for site in self.sites.settings}
        self.expected = {site: Counter() for site in self.brokers}
        self.running = {site: self.enter_context(contextlib.ExitStack()) for site in self.brokers}
        self.workers, self.count = {}, 0

    def start(self, names):
        for site in names:
            self.workers |= self.running[site].enter_context(self.sites.running(site))

    def stop(self, names):
        for site in names:
            self.workers[site].stop()
        for site in names:
            self.running[site].close()

    def relink(self, site, links):
        self.stop(site)
        self.sites.relink(site, links)
        self.start(site)

    def command(self, name, site, *options):
        result = CliRunner(env={"COLUMNS": "250"}).invoke(main, ["route", name, str(self.sites.files[site]), *options])
        return result.exit_code, result.output.replace(self.sites.prefix, "")

    def says(self, name, site, code, *texts):
        """Wait for a command to end with this code and these texts."""

        def does():
            print(found := self.command(name, site))
            return found[0] == code and all(text in found[1] for text in texts)

        until(does, f"{name} at {site}: {texts}")

    def subscribe(self, site, kind, *options):
        file = self.sites.folder / "subscriptions.yaml"
        file.write_text(yaml.safe_dump({"subscriptions": [{"subscription_id": kind, "query": f"/{kind}"}]}))
        self.brokers[site].register(kind, f"/{kind}")
        return self.command("subscribe", site, "-s", str(file), *options)

    def publish(self, names, *kinds):
        for site in names:
            documents = [
                Document(f"{self.count}-{kind}-{n}", f"<{kind}/>".encode()) for kind in kinds for n in range(5)
            ]
            self.count += 1
            self.sites.publish(site, documents)
            for name, broker in self.brokers.items():
                self.expected[name].update(one.notification_id for one in broker.publish_many(documents))

    def heard(self, site):
        return Counter(one["notification_id"] for one in self.sites.read(site))

    def wait_for_notifications(self, names):
        until(lambda: all(self.heard(site) >= self.expected[site] for site in names), f"all notifications at {names}")

    def drain(self, names):
        self.wait_for_notifications(names)

        def is_drained():
            found = (status(self.sites.settings[site]) for site in names)
            return all(one.waiting == 0 and all(link.waiting_here == 0 for link in one.links) for one in found)

        until(is_drained, "that all records are read")

    def compare(self, names):
        self.drain(names)
        self.stop(names)
        assert {site: self.heard(site) for site in names} == {site: self.expected[site] for site in names}
        assert not any(self.sites.read(site, "dead-letters") for site in names)


@pytest.mark.soak
def test_a_triangle_with_a_cut_link_a_stopped_site_and_a_removed_site(cluster, tmp_path):
    servers, line = cluster
    ways = {("a", "c"): line.settings, ("c", "a"): line.settings}
    with Scene(tmp_path, servers, TRIANGLE, ways=ways) as scene:
        with line.open():
            scene.start("abc")
            for site in "abc":
                code, output = scene.subscribe(site, "early", "--wait")
                assert (code, output.splitlines()[-1]) == (0, f"the subscriptions of {site} are in force at all sites")
            scene.publish("abc", "early")
            scene.wait_for_notifications("abc")
            assert [link.share for link in status(scene.sites.settings["a"]).links] == [1.0, 1.0]

        code, output = scene.subscribe("c", "cut")
        scene.publish("abc", "early", "cut", "unwanted")
        assert code == 0
        assert "not yet in force at a" in output
        scene.says("status", "a", 0, "stale: gets everything", "takes every document: no current heartbeat of c")

        with line.open():
            scene.wait_for_notifications("abc")
            scene.says("check", "a", 0, "a and its links are in order")
            scene.stop("b")
            assert scene.subscribe("b", "stopped")[0] == 0
            scene.publish("a", "early", "stopped")
            scene.says("check", "a", 3, "b is silent", "the table of a for b is stale")
            scene.start("b")
            scene.wait_for_notifications("abc")

            scene.stop("b")
            assert scene.subscribe("c", "gone")[0] == 0
            for site in "ac":
                scene.publish("ac", "early", "gone")
                scene.relink(site, [("a", "c")])
            scene.publish("ac", "early", "gone")
            scene.says("reroute", "a", 0, "0 documents rerouted from the link to b")
            scene.compare("ac")


@pytest.mark.parametrize("aggregate", [True, pytest.param(False, marks=pytest.mark.soak)])
def test_documents_that_wait_for_a_removed_site_take_the_new_link(cluster, tmp_path, aggregate):
    with Scene(tmp_path, cluster[0], CHAIN, partitions=2, aggregate=aggregate) as scene:
        scene.start("abc")
        for site in "abc":
            assert scene.subscribe(site, "early", "--wait")[0] == 0
        scene.publish("abc", "early")
        scene.wait_for_notifications("abc")
        scene.stop("c")  # so that documents also wait in the Kafka of b
        scene.publish("ab", "early")
        scene.wait_for_notifications("ab")
        scene.stop("b")
        assert scene.subscribe("c", "late")[0] == 0
        scene.publish("a", "early", "late")
        scene.wait_for_notifications("a")
        code, output = scene.subscribe("a", "never", "--wait", "--timeout", "1")
        assert code == 2
        assert "b, c. They stay registered" in output

        scene.relink("a", [("a", "c")])
        scene.publish("ac", "early", "late")
        scene.says("reroute", "a", 2, "no heartbeat with these `links` from c")
        scene.relink("c", [("a", "c")])
        scene.says("check", "a", 3, "documents may wait in a.link.b")
        for site in "ac":
            scene.says("reroute", site, 0, "10 documents rerouted from the link to b")
        assert scene.command("reroute", "a") == (0, "0 documents rerouted from the link to b\n")
        scene.says("check", "a", 0)
        scene.drain("ac")
        assert scene.heard("c") == scene.expected["c"]
        assert status(scene.sites.settings["a"]).links[0].share == 1.0, "of the documents since the link was added"

        assert scene.command("reroute", "a", "--since", "2020-01-01")[1].startswith("20 documents rerouted")
        until(lambda: scene.heard("c").total() == scene.expected["c"].total() + 20, "the repeats")
        assert scene.heard("c").keys() == scene.expected["c"].keys()
        scene.compare("a")

        scene.stop("c")
        scene.sites.admin.recreate(scene.sites.settings["c"].topic(f"link.{scene.sites.prefix}b"))
        scene.sites.relink("c", TRIANGLE)
        with pytest.raises(SettingsError, match=r"link to .*b were rerouted"):  # b still has its end of the link
            Worker(scene.sites.settings["c"]).run()


def test_a_link_is_added_and_another_removed_while_all_sites_publish(cluster, tmp_path):
    with Scene(tmp_path, cluster[0], CHAIN) as scene:
        scene.start("abc")
        for site in "abc":
            assert scene.subscribe(site, "early", "--wait")[0] == 0
        for site in "acb":
            scene.publish("abc", "early", "unwanted")
            scene.relink(site, [("a", "b"), ("a", "c")])
        scene.publish("abc", "early")
        for site in "bc":
            scene.says("reroute", site, 0)
        until(lambda: not scene.workers["b"].control.liveness.stale(), "current tables")
        scene.compare("abc")
        scene.sites.relink("b", TRIANGLE)
        with pytest.raises(SettingsError, match=r"link to .*c were rerouted"):
            Worker(scene.sites.settings["b"]).run()


def test_a_subscription_is_in_force_only_when_every_worker_has_it(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr(liveness, "WORKER_TIMEOUT_S", 600)
    sites = Sites(tmp_path, cluster[0], [("a", "a")], partitions=2)
    with sites.running() as one, sites.running() as other:
        controls = [one["a"].control, other["a"].control]
        until(
            lambda: all(each["a"]._stage and each["a"]._stage._link_partitions for each in (one, other)), "two members"
        )
        until(lambda: [len(each.liveness.workers()) for each in controls if each.leads] == [2], "a worker's heartbeat")
        (follower,) = (each for each in controls if not each.leads)
        with monkeypatch.context() as frozen:
            frozen.setattr(follower.liveness, "follow", lambda *_: None)
            sites.register("a", ("new", "/a"))
            assert wait_in_force(sites.settings["a"], 2).waiting == (sites.settings["a"].site,)
        assert wait_in_force(sites.settings["a"], 60).waiting == ()
        shown = CliRunner().invoke(main, ["route", "status", str(sites.files["a"]), "--json"])
        assert json.loads(shown.stdout)["not_in_force_at"] == []


@pytest.mark.soak
@pytest.mark.spark
@pytest.mark.timeout(1300)
def test_a_site_on_spark_keeps_documents_and_is_removed(cluster, tmp_path):
    with Scene(tmp_path, cluster[0], CHAIN) as scene:
        scene.start("ac")
        spark = scene.sites.start("b", "--spark", str(tmp_path / "state"), "--trigger", "0.2")
        for site in "abc":
            assert scene.subscribe(site, "early", "--wait")[0] == 0, scene.sites.errors()
        scene.stop("c")
        assert scene.subscribe("c", "late")[0] == 0
        scene.publish("ab", "early", "late")
        scene.wait_for_notifications("ab")
        until(lambda: status(scene.sites.settings["a"]).links[0].waiting_there == 0, "the offsets of Spark")
        spark.terminate()
        spark.wait(120)
        scene.publish("a", "early", "late")
        for site in "ac":
            scene.relink(site, [("a", "c")])
        for site in "ac":
            scene.says("reroute", site, 0)
        scene.compare("ac")
