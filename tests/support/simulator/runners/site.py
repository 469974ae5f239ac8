"""A site on Spark. Shipments are published at its neighbour, and reach it over a link; other inputs are partitions."""

import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from unittest import mock

import yaml

from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.admin.status import status
from tests.routing.kafka_sites import Sites, knows_all, until
from tests.support.simulator.disturbances import HOLD_TIMEOUT, Outage
from tests.support.simulator.outcome import Notified, Outcome
from tests.support.simulator.runners import records
from tests.support.simulator.runners.protocol import Runner

_REMOTE_INPUT = "depot"
_SETTLING_SECONDS = 3
_LOOK_SECONDS = 1.5
"""Each look starts clients of Kafka, which would otherwise take more time than the site."""
_LONG_OUTAGE_SECONDS = 15
"""Long enough for a tick after the hold has ended."""


class SiteRunner(Runner):
    name = "site"
    has_clock = True
    unsupported = Runner.unsupported | {"tenants", "restarts", "edits"}

    def __init__(self, cluster):
        self._cluster = cluster

    def added_events(self, scenario):
        return records.bursts(scenario)

    def run(self, scenario):
        with tempfile.TemporaryDirectory() as folder:
            names = [each.name for each in scenario.world.inputs]
            sites = Sites(Path(folder), self._cluster.servers, [("here", "there")], partitions=len(names))
            given = yaml.safe_load(sites.files["here"].read_text())
            joins = scenario.world.join_settings
            joins |= {"hold_timeout": "1 s"} if _has_long_outage(scenario) else {}
            sites.files["here"].write_text(yaml.safe_dump(given | {"joins": joins}))
            sites.register("here", *(query.subscription for query in (*scenario.world.queries, *_sentinels(scenario))))
            self._replay(scenario, sites, names)
            return Outcome(list(map(Notified.from_json, sites.read("here"))), _dead_letters(sites))

    def _replay(self, scenario, sites, names):
        """All events wait in Kafka when the site starts. In an outage, the neighbour forwards its own only later."""

        def place(name):
            return sites.settings["there" if name == _REMOTE_INPUT else "here"].topic("documents"), names.index(name)

        def is_routed(site):
            time.sleep(_LOOK_SECONDS)
            return log.has_open_transaction or status(sites.settings[site]).waiting == 0

        def is_complete():
            time.sleep(_LOOK_SECONDS)
            notified = [(name, document) for document, name in sites.heard("here")]
            return records.is_complete(scenario, notified, _dead_letters(sites))

        events, has_outage = records.appended(scenario), bool(scenario.all(Outage))
        log = records.Log(self._cluster.admin, scenario, place, dates_records=False)
        with ExitStack() as neighbour:
            there = neighbour.enter_context(sites.running("there"))["there"]
            with sites.running("here") as workers:
                (reports,) = workers["here"].control.reports.values()
                until(lambda: knows_all(there.router) and reports.end.offsets, "the sites have heard of each other")
            if has_outage:
                neighbour.close()
            log.append(events)
            until(lambda: has_outage or is_routed("there"), "the neighbour has forwarded all")
            with self._on_spark(sites, records.batch_size(scenario, events)):
                if has_outage:
                    until(lambda: is_routed("here"), "the site has read its own partitions")
                    time.sleep(_LONG_OUTAGE_SECONDS * _has_long_outage(scenario))
                    neighbour.enter_context(sites.running("there"))
                if log.has_open_transaction:
                    until(lambda: sites.heard("here"), "the site has begun to read")
                    time.sleep(_LONG_OUTAGE_SECONDS)
                    log.end_transactions()
                until(is_complete, "the site is past all events")
                time.sleep(_SETTLING_SECONDS)

    @contextmanager
    def _on_spark(self, sites, batch_size=None):
        self._cluster.on_spark(_start, sites.files["here"], sites.folder / "state", batch_size)
        try:
            yield
        finally:
            self._cluster.on_spark(_stop)


def _sentinels(scenario):
    """A site holds each replayed stream separately, so the last deadline reads all streams if their clocks agree."""
    read, fired = records.SENTINELS
    if scenario.switches & {"slow_clock", "fast_clock"}:
        return read, fired
    return read, replace(fired, text=fired.text.replace("depot/", "/"))


def _has_long_outage(scenario):
    return any(each.end - each.start > HOLD_TIMEOUT for each in scenario.all(Outage))


_running = []
"""In Spark's process: the site's runner, and the future of its `run`."""


def _start(file, checkpoint, batch_size):
    from sardonyx.spark.sites import runner

    def run():
        with mock.patch.object(runner, "AT_ONCE", batch_size or runner.AT_ONCE):
            site.run()

    site = runner.SparkRunner(SiteSettings.read(file), checkpoint, trigger_s=0.5)
    _running.append((site, ThreadPoolExecutor(1).submit(run)))


def _stop():
    site, future = _running.pop()
    site.stop()
    future.result()


def _dead_letters(sites):
    return [(each["error"]["kind"], each["document_id"]) for each in sites.read("here", "dead-letters")]
