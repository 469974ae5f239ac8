"""Sites report what they have completed, and the joins of a site wait for that and for its own backlog."""

import logging
import time
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Document, JoinSettings
from sardonyx.model import to_microseconds
from sardonyx.routing import progress_reports
from sardonyx.routing.kafka.catalog import Catalog
from sardonyx.routing.kafka.control.upstream import Upstream
from sardonyx.routing.progress_reports import LinkEnd, LinkReports, ProgressReport, report_name
from tests.routing.kafka_sites import Sites, until
from tests.support.kafka_transactions import Transactions

NOON = datetime(2025, 5, 1, 12, tzinfo=UTC)


def report(second, offset, **completed):
    return ProgressReport(second, {"here": LinkEnd("id", {0: offset})}, completed).to_bytes()


def covered(reports, offset, topic_id="id"):
    return reports.covered(["a", "b"], LinkEnd(topic_id, {0: offset}))


def test_a_report_counts_once_its_offsets_are_read():
    reports = LinkReports("here")
    for second in (1, 2, 3):
        reports.see({"progress": report(second, 10 * second, a=second, elsewhere=0)}, is_news=True)
    assert [covered(reports, offset) for offset in (9, 25, 30)] == [({"a": None}, 0), ({"a": 2}, 1), ({"a": 3}, 0)]
    assert covered(reports, 30, "re-created")[0] == {"a": None}


def test_a_reader_with_a_long_backlog_finds_reports_that_compaction_has_kept():
    day = range(60, 86_401, 30)
    state = {report_name(second, second - 30): report(second, second, a=second) for second in day}
    (reports := LinkReports("here")).see(state, is_news=True)
    assert [covered(reports, offset)[0]["a"] for offset in (7300, 86_000, 86_400)] == [7200, 85_980, 86_400]


def test_a_silent_neighbour_holds_and_one_that_never_reported_does_not(monkeypatch):
    reports = LinkReports("here")
    assert covered(reports, 0)[0] == {"a": None, "b": None}, "its topic is not read yet"
    reports.see({"heartbeat": b"{}"}, is_news=False)
    assert covered(reports, 0)[0] == {}
    reports.see({"progress": report(1, 0, a=1)}, is_news=False)
    assert covered(reports, 0)[0] == {"a": None}, "the report may be old"
    reports.see({"progress": report(2, 0, a=2)}, is_news=True)
    assert covered(reports, 0)[0] == {"a": 2}
    monkeypatch.setattr(progress_reports, "SILENT_S", 0.0)
    assert covered(reports, 0)[0] == {"a": None}
    reports.see({}, is_news=True)
    assert covered(reports, 0)[0] == {}


@pytest.mark.parametrize("value", [b"", b"[]", b'{"links": {"here": 1}}', report(1, 0, a="soon"), b"[" * 100_000])
def test_what_is_no_report_is_ignored(value):
    assert ProgressReport.from_bytes(value, "here") is None


@contextmanager
def progress_at(sites, worker, **joins):
    """What the joins of a worker's site would be told after a batch that has taken so many of each partition."""
    pytest.importorskip("pyspark")
    from sardonyx.spark.sites.progress import SiteProgress
    from sardonyx.spark.sites.sources import find_inputs

    settings = worker.settings.model_copy(update={"joins": JoinSettings(**joins)})
    inputs = find_inputs(settings, Catalog(settings))
    with closing(Upstream(settings, worker.control.reports, worker.control.sources)) as upstream:
        progress = SiteProgress(settings, upstream)

        def after(taken, most=10**6, is_hidden=False):
            starts = {one: dict.fromkeys(range(sites.partitions), 0) for one in inputs}
            ends = {one: dict.fromkeys(starts[one], taken) for one in inputs}
            return progress.report(starts, ends, most, inputs[:1] if is_hidden else ())

        yield after


def publish(sites, site, minutes):
    for minute in minutes:
        moment = (NOON + timedelta(minutes=minute)).isoformat()
        sites.publish(site, [Document(f"{site}{minute}", b"<a/>")], timestamp=moment)


def test_progress_passes_a_ring_and_stops_with_a_site_far_away(cluster, tmp_path, monkeypatch, caplog):
    sites = Sites(tmp_path, cluster[0], [("a", "b"), ("b", "c"), ("c", "a"), ("c", "d")], partitions=2)
    sites.register("a", ("all", "/*"))
    caplog.set_level(logging.INFO, "sardonyx.kafka")

    def is_past(moment_us, count):
        return sum((each.read_up_to_us or 0) > moment_us and each.holds for each in after(1000)) == count

    with sites.running("a", "b", "c") as workers, progress_at(sites, workers["a"], hold_timeout="1 s") as after:
        with sites.running("d"):
            publish(sites, "d", range(3))
            published_us = time.time_ns() // 1000
            until(lambda: is_past(published_us, 3), "b, c and d are past the documents")
            assert None in {each.read_up_to_us for each in after(0)}, "the link is not read"
        monkeypatch.setattr(progress_reports, "SILENT_S", 3.0)
        ended = f"{sites.prefix}d has made no progress for 0:00:01"
        until(lambda: (None, None, False) in after(1000) and ended in caplog.text, "the hold of d has ended")
        stopped_us = time.time_ns() // 1000
        until(lambda: is_past(stopped_us, 2), "b and c go on")
        with sites.running("d"):
            back = f"{sites.prefix}d makes progress again"
            until(lambda: is_past(stopped_us, 3) and back in caplog.text, "d is back")


def test_a_backlog_holds_at_its_next_records(cluster, tmp_path):
    """The neighbour has never run, so its link is a topic like `documents`."""
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    publish(sites, "a", (0, 1, 5, 4, 6))
    link = sites.settings["b"].topic(f"link.{sites.prefix}a")
    sites.admin.send(link, [("b", "<a/>")] * 4, headers={"timestamp": NOON.isoformat()})
    with sites.running("a") as workers, progress_at(sites, workers["a"]) as after:
        until(lambda: after(2) == [], "a batch that takes all that is there leaves no backlog")
        found = sorted(each.read_up_to_us for each in after(2, most=2))
        assert found == [to_microseconds(NOON), to_microseconds(NOON + timedelta(minutes=4))]
        assert len(after(4, most=4)) == 1


def test_a_site_with_a_backlog_reports_where_that_begins(cluster, tmp_path, monkeypatch):
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    publish(sites, "b", (3, 4))
    with monkeypatch.context() as patch, sites.running("a") as workers, progress_at(sites, workers["a"]) as after:
        patch.setattr("sardonyx.routing.kafka.data.routing_stage.RoutingStage.commit", lambda *_: 0)
        with sites.running("b"):
            wanted = [(None, to_microseconds(NOON + timedelta(minutes=3)), True)]
            until(lambda: after(0) == wanted, "the time of the first document that b has not routed")


def test_an_open_transaction_holds_a_site_and_its_neighbour_at_the_hidden_records(cluster, tmp_path):
    def begin(minute):
        other.begin(headers={"timestamp": (moment := NOON + timedelta(minutes=minute)).isoformat()})
        return None, to_microseconds(moment), True

    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    other = Transactions(sites.admin, sites.settings["b"].topic("documents"))
    first, second = begin(3), begin(4)
    with sites.running("a", "b") as workers, progress_at(sites, workers["a"]) as after:
        with progress_at(sites, workers["b"]) as after_here:
            assert first in after_here(0, is_hidden=True)
        until(lambda: after(1000) == [first], "the time of the first transaction")
        other.end(commits=False)
        until(lambda: after(1000) == [second], "the time of the second transaction")
        other.end(commits=False)
        ended_us = time.time_ns() // 1000
        until(lambda: (after(1000)[0].read_up_to_us or 0) > ended_us, "the present")


def test_a_backlog_has_the_times_that_joins_find_in_it(cluster, tmp_path):
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    joins = JoinSettings(timestamps={"shop": "/*/@at"}, ahead_by_stream={"forecasts": "10 d"})
    settings = sites.settings["a"].model_copy(update={"joins": joins})
    topic, noon_us, tomorrow = settings.topic("documents"), to_microseconds(NOON), datetime.now(UTC) + timedelta(days=1)
    with closing(Upstream(settings, {}, {})) as upstream:

        def time_of(offset, xml, **headers):
            sites.admin.send(topic, [("d", xml)], headers=headers, timestamp=noon_us // 1000 + 7)
            return upstream.next_time_us(None, {0: offset})

        assert time_of(0, f"<a at='{NOON.isoformat()}'/>", stream="shop") == noon_us
        assert time_of(1, "<a/>", stream="forecasts", timestamp=tomorrow.isoformat()) == noon_us + 7000
        assert time_of(2, "<a at='soon'/>", stream="shop") == progress_reports.NEVER_US
        assert upstream.next_time_us(None, {0: 3}) is None
