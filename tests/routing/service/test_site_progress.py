"""The joins of a service wait until the documents of all sites have reached its site's topic `matched`."""

import time
from contextlib import closing
from datetime import UTC, datetime, timedelta

from sardonyx import Document, Subscription
from sardonyx.kafka import clients
from sardonyx.routing.kafka.admin.propagation import StateReader
from sardonyx.routing.kafka.control.matching import MatchingProgress
from sardonyx.routing.kafka.data.shard_worker import ShardWorker
from sardonyx.routing.progress_reports import MATCHED, ProgressReport
from sardonyx.service.site import progress
from tests.routing.kafka_sites import Sites, until
from tests.routing.service.site_checks import frequent_checks as frequent_checks
from tests.routing.service_sites import site_file
from tests.routing.sharded_sites import running, set_shards
from tests.service.conftest import client_of, make

UNSHIPPED = "shop/order[@id->a] NOT FOLLOWED BY{a = b, 10 ms} shop/ship[@id->b]"
NOON = datetime(2025, 5, 1, 12, tzinfo=UTC)


def test_absences_wait_for_the_backlog_of_a_stopped_site(cluster, tmp_path, monkeypatch):
    def publish(site, millisecond, *names):
        kinds = {"o": "order", "s": "ship"}
        documents = [Document(name, f"<{kinds[name[0]]} id='{name[1]}'/>", "shop") for name in names]
        sites.publish(site, documents, timestamp=(NOON + timedelta(milliseconds=millisecond)).isoformat())

    def is_named(site):
        warnings = (text for each in service.stages.supervisor.runners for text in each.health.warnings)
        return any(f"wait for the site {sites.prefix}{site}," in text for text in warnings)

    sites = Sites(tmp_path, cluster[0], [("a", "b")], partitions=2)
    service = make(tmp_path, site=site_file(sites, "a"), broker={"joins": {"lateness": 0, "grace": "0 s"}})
    service.register(Subscription("unshipped", UNSHIPPED, "xscl"))
    with sites.running("a") as workers, client_of(service) as client:
        with sites.running("b"):
            (reports,) = workers["a"].control.reports.values()
            until(lambda: reports.end.offsets, "the first report of b")
            until(lambda: client.get("/v1/site").json()["in_force"], "the join")
        publish("b", 5, "s1")
        publish("a", 0, "o1", "o2")
        publish("a", 1000, "s9")
        monkeypatch.setattr(progress, "NOTICE_SECONDS", 2.0)
        until(lambda: len(service.documents(stream="shop")) == 3 and is_named("b"), "the documents and a warning")
        assert (service.notifications(), service.deadlines().open) == ([], 2)
        monkeypatch.setattr(progress, "NOTICE_SECONDS", 600.0)
        with sites.running("b"):
            until(lambda: not service.deadlines().open and service.notifications(), "the absence")
        assert [(each.document_id, each.details.uncertainty) for each in service.notifications()] == [("o2", None)]
        assert service.dead_letters() == []


def test_a_report_waits_for_the_shards_and_their_verdicts(cluster, tmp_path):
    def reported():
        return ProgressReport.from_bytes(state.latest() or b"", MATCHED)

    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    settings = set_shards(sites, "a", 2)
    sites.register("a", *((f"s{number}", "/a") for number in range(8)))
    sites.publish("a", [Document("d", "<a/>")])
    published_us, site = time.time_ns() // 1000, settings.site
    with (
        closing(clients.reader(settings.cluster(), settings.group)) as reader,
        closing(MatchingProgress(settings)) as matching,
        sites.running("a"),
    ):
        state = StateReader(settings, reader, MATCHED)
        until(lambda: sites.records("a", "shard.0") and sites.records("a", "shard.1"), "the handover")
        assert matching.completed({site: 1}) == {site: None}
        with running(ShardWorker(settings, [1])):
            until(lambda: sites.heard("a"), "one shard")
            assert matching.completed({site: 2}) == {site: None}
            with running(ShardWorker(settings, [0])):
                until(lambda: (it := reported()) and (it.completed[site] or 0) > published_us, "the report")
                (record,) = sites.records("a", "matched")
                assert reported().links[MATCHED].offsets[0] > record.offset()
                until(lambda: matching.completed({site: 3}) == {site: 3}, "all stages")
