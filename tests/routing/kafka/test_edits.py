"""On Kafka, an edited transformation gives the old result or the new for projections that are on their way."""

from __future__ import annotations

import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest
import yaml

from sardonyx import Document, Subscription
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.admin.propagation import wait_in_force
from sardonyx.routing.kafka.control.registrations import unregister
from sardonyx.routing.kafka.data.shard_worker import ShardWorker
from tests.routing.kafka_sites import Sites, until
from tests.routing.sharded_sites import running, set_shards
from tests.support.release_build import LAST_RELEASE, built

LINES = "<line><price>2</price></line>" * 50
ORDER = f"<order><id>1</id><name>N</name><city>C</city>{LINES}<note>{'x' * 2000}</note></order>".encode()
RELEASE = "import sys; sys.path.insert(0, {!r}); from sardonyx.cli import main; main(['route', 'run', sys.argv[1]])"
CHAIN = [("a", "b"), ("b", "c")]


def version(name, result, where=""):
    return Subscription(name, f"for $o in /order {where} return {result}", "xquery")


OLD = [version("field", "$o/id"), version("sum", "sum($o/line/price)")]
NEW = [version("field", "$o/name", "where $o/city = 'C'"), version("sum", "count($o/line)", "where $o/city = 'C'")]
RESULTS = [
    ("after", "field", "<name>N</name>"), ("after", "sum", "50"),
    ("before", "field", "<id>1</id>"), ("before", "sum", "100"),
]  # fmt: skip


def in_force(sites, site):
    assert not wait_in_force(sites.settings[site], 500).waiting


def send(sites, name):
    """Publish an order at `a`; returns whether the link to `b` carries a projection."""

    def carried():
        return [one for one in sites.records("a", f"link.{sites.prefix}b") if one.key() == name.encode()]

    sites.publish("a", [Document(name, ORDER)])
    until(carried, "the order is on the link")
    return "parts" in dict(carried()[0].headers())


def results(sites, site, count):
    until(lambda: len(sites.read(site)) >= count, "the results", 400)
    return sorted((one["document_id"], one["subscription_id"], one["result"]) for one in sites.read(site))


@contextmanager
def process(sites, site, *options, program=None):
    started = sites.start(site, *options, program=program, fresh=True)
    yield
    started.send_signal(signal.SIGINT)
    assert started.wait(120) == 0, sites.errors()


@contextmanager
def overtaken(sites, old=OLD, new=NEW):
    """The order `before` waits for the stopped site `b`, whose subscriptions have been edited since."""
    sites.register("b", *old)
    with sites.running("a"):
        with sites.running("b"):
            in_force(sites, "b")
        assert send(sites, "before")
        sites.register("b", *new)
        yield


@pytest.mark.parametrize("edits", [2, pytest.param(4, marks=pytest.mark.soak)])
def test_edits_under_traffic(cluster, tmp_path, edits):
    sites, sent = Sites(tmp_path, cluster[0], CHAIN, partitions=2), []
    sites.register("c", version("s", "$o/id"))

    def edit():
        for result in ("$o/name", "sum($o/line/price)", "$o[note]", "$o/city")[:edits]:
            sites.register("c", version("s", result))
            in_force(sites, "c")

    with sites.running(), sites.running("c"), ThreadPoolExecutor(1) as pool:
        in_force(sites, "c")
        editing = pool.submit(edit)
        while not editing.done():
            sent.append(str(len(sent)))
            sites.publish("a", [Document(sent[-1], ORDER)])
        editing.result()
        assert [name for name, _, _ in results(sites, "c", len(sent))] == sorted(sent)
    assert not sites.read("c", "dead-letters")


@pytest.mark.parametrize("shards", [None, 2])
def test_edits_and_a_renaming_in_an_outage(cluster, tmp_path, shards):
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    settings = set_shards(sites, "b", shards)
    with overtaken(sites, [*OLD, version("old", "$o/id")], [*NEW, version("new", "$o/city")]), ExitStack() as stack:
        unregister(settings, ["old"])
        stack.enter_context(sites.running("b"))
        if shards:
            stack.enter_context(running(ShardWorker(settings, range(shards))))
        in_force(sites, "b")
        assert send(sites, "after")
        assert results(sites, "b", 5) == sorted([*RESULTS, ("after", "new", "<city>C</city>")])
        until(lambda: sites.read("b", "dead-letters"), "the dead letter")
    assert [(one["document_id"], one["subscription_id"]) for one in sites.read("b", "dead-letters")] == [
        ("before", "old")
    ]


@pytest.mark.parametrize("runner", ["workers", pytest.param("spark", marks=[pytest.mark.spark, pytest.mark.soak])])
@pytest.mark.timeout(1300)
def test_a_transit_site_starts_with_the_new_table(cluster, tmp_path, runner):
    sites = Sites(tmp_path, cluster[0], CHAIN)
    sites.register("c", *OLD)
    with sites.running("a", "c"):
        with sites.running("b"):
            in_force(sites, "c")
            assert send(sites, "before")
            results(sites, "c", 2)
            sites.register("c", *NEW)
            in_force(sites, "c")
        # The same projection again, as if it had waited on the link all the time.
        (record,) = sites.records("a", f"link.{sites.prefix}b")
        sites.admin.send(record.topic(), [(record.key(), record.value())], headers=record.headers())
        with sites.running("b") if runner == "workers" else process(sites, "b", "--spark", str(tmp_path / "state")):
            assert send(sites, "after")
            assert results(sites, "c", 6) == sorted(RESULTS + RESULTS[2:])


@pytest.mark.soak
@pytest.mark.usefixtures("spark_with_kafka")
@pytest.mark.timeout(1300)
@pytest.mark.parametrize("stages", [2, 1])
def test_on_spark(cluster, tmp_path, stages):
    """Without transformations, a site has no second stage."""
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    filters = [Subscription(one.subscription_id, "//note") for one in OLD]
    with overtaken(sites, new=NEW if stages == 2 else filters), sites.running_on_spark("b", tmp_path / "state"):
        assert results(sites, "b", 2) == RESULTS[2:]
        sites.register("b", *NEW)
        in_force(sites, "b")
        assert send(sites, "after")
        assert results(sites, "b", 4) == RESULTS
    assert not sites.read("b", "dead-letters")


@pytest.mark.parametrize("by", ["deletion", pytest.param("compaction", marks=pytest.mark.soak)])
def test_a_version_that_kafka_has_dropped_is_a_dead_letter(cluster, tmp_path, caplog, by):
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    topic = sites.settings["b"].topic("registrations")
    with overtaken(sites):
        sites.admin.configure(topic, {"min.compaction.lag.ms": "0"})
        if by == "deletion":
            sites.admin.configure(topic, {"cleanup.policy": "compact,delete", "retention.ms": "-1"})
            sites.admin.expire(topic, len(OLD))
        else:
            sites.admin.configure(topic, {"segment.ms": "1", "min.cleanable.dirty.ratio": "0.0"})
            unregister(sites.settings["b"], ["rolls the segment"])
        until(lambda: sites.records("b", "registrations")[0].offset() >= len(OLD), by)
        with sites.running("b"):
            in_force(sites, "b")
            assert not send(sites, "after"), "without a compaction lag, the site asks for whole documents"
            assert results(sites, "b", 2) == RESULTS[:2]
    (letter,) = sites.read("b", "dead-letters")
    assert letter["document_id"] == "before" and "no longer kept" in letter["error"]["message"]
    assert "transformations get whole documents" in caplog.text


@pytest.mark.parametrize("aggregate", [pytest.param(False, marks=pytest.mark.soak), True])
def test_the_setting_turns_projection_off(cluster, tmp_path, aggregate):
    sites = Sites(tmp_path, cluster[0], [("a", "b")], aggregate=aggregate)
    with overtaken(sites):
        file = sites.files["b"]
        file.write_text(yaml.safe_dump(yaml.safe_load(file.read_text()) | {"projection": False}))
        sites.settings["b"] = SiteSettings.read(file)
        with sites.running("b"):
            in_force(sites, "b")
            assert not send(sites, "after")
            assert results(sites, "b", 4) == RESULTS


def release(sites, site):
    return process(sites, site, program=RELEASE.format(str(built(LAST_RELEASE))))


def results_of(sites, site, name):
    def found():
        return sorted((one["subscription_id"], one["result"]) for one in sites.read(site) if one["document_id"] == name)

    until(lambda: len(found()) >= len(OLD), f"the results of {name}", 400)
    return [(name, *one) for one in found()]


@pytest.mark.soak
@pytest.mark.timeout(2400)
@pytest.mark.parametrize("old", "abc")
def test_beside_a_site_of_the_last_release(cluster, tmp_path, old):
    """As the sender, in transit, or as the subscriber's site."""
    sites = Sites(tmp_path, cluster[0], CHAIN)

    def run(site):
        return release(sites, site) if site == old else sites.running(site)

    sites.register("c", *OLD)
    with run("a"), run("b"):
        with run("c"):
            in_force(sites, "c")
        assert send(sites, "before")
        sites.register("c", *NEW)
        with run("c"):
            assert results_of(sites, "c", "before") == RESULTS[2:]
            in_force(sites, "c")
            assert send(sites, "after")
            assert results_of(sites, "c", "after") == RESULTS[:2]
    assert not sites.read("c", "dead-letters") and "ERROR" not in sites.errors()
    assert "get whole documents" not in sites.errors()
