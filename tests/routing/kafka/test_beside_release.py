"""A worker of the last release, built from the git history, runs between two sites of today, and is then upgraded."""

from __future__ import annotations

import signal

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.routing.kafka.admin.explain import explain
from tests.routing.kafka_sites import STALE_AFTER_SECONDS, Sites, until
from tests.support.release_build import LAST_RELEASE, built

RELEASE = "import sys; sys.path.insert(0, {!r}); from sardonyx.cli import main; main(['route', 'run', sys.argv[1]])"
TITLES = "for $o in /order where $o/@n > {} return <t>{{count($o/item)}}</t>"


def reported(worker):
    """The other sites whose progress reaches a site with one neighbour."""
    (reports,) = worker.control.reports.values()
    return reports.covered(list(worker.router.sites.neighbours), reports.end)[0].keys() - {worker.router.site}


@pytest.mark.soak
@pytest.mark.timeout(2400)
def test_a_site_of_the_release_routes_between_new_ones(cluster, tmp_path):
    program = RELEASE.format(str(built(LAST_RELEASE)))
    links = [("a", "b"), ("b", "old"), ("old", "d")]
    sites = Sites(tmp_path, cluster[0], links, stale_after_seconds=STALE_AFTER_SECONDS, more={})
    brokers = {name: Broker() for name in sites.settings}
    expected = {name: [] for name in sites.settings}
    turns = iter(range(9))

    def publish(site, documents):
        """All have one key, as those of one customer do."""
        for document in documents:
            headers = {"document-id": document.document_id}
            sites.admin.send(sites.settings[site].topic("documents"), [("key", document.payload)], headers=headers)

    def exchange(workers):
        """New subscriptions everywhere, then documents from everywhere."""
        turn = next(turns)
        for at, name in enumerate(sites.settings):
            new = [
                Subscription(f"{name}-{turn}", f"/order[@turn = {turn}][@n = {at}]"),
                Subscription(f"{name}-count", TITLES.format(4 + at + turn), language="xquery"),
                Subscription(f"{name}-door", "/door"),
                Subscription(f"{name}-probe", f"/probe{turn}"),
            ]
            sites.register(name, *new)
            brokers[name].register_many(new)
        until(lambda: all({n[0] == ">" for n in w.router.wanted} == {True} for w in workers.values()), "aggregation")

        def all_know():
            probe = Document("probe", f"<probe{turn}/>".encode())
            for name, settings in sites.settings.items():
                takers = [taker for taker in explain(settings, probe) if taker.link]
                if [taker.query for taker in takers] != [f"/probe{turn}"] * len(settings.neighbours):
                    return False
                publish(name, [Document(f"probe-{turn}-{name}", probe.payload)])
            return all(len({one for one, _ in sites.heard(name) if f"probe-{turn}" in one}) == 4 for name in brokers)

        until(all_know, "all sites know the new subscriptions")
        for name in sites.settings:
            items = "<item>text</item>" * 200
            payloads = [f"<order turn='{turn}' n='{n}'>{items}</order>".encode() for n in range(12)]
            documents = [Document(f"{name}-{turn}-{n}", payload) for n, payload in enumerate(payloads)]
            publish(name, documents)
            for site, broker in brokers.items():
                expected[site] += [(one.notification_id, one.result) for one in broker.publish_many(documents)]

        def found(site):
            heard = (one for one in sites.read(site) if not one["subscription_id"].endswith(("probe", "door")))
            return sorted((one["notification_id"], one["result"]) for one in heard)

        until(lambda: all(len(found(site)) >= len(expected[site]) for site in expected), "all notifications")
        assert {site: found(site) for site in expected} == {site: sorted(its) for site, its in expected.items()}

        def doors(site):
            return [one["notification_id"] for one in sites.read(site) if one["subscription_id"].endswith("door")]

        for name in ("a", "d"):
            sites.admin.send(sites.settings[name].topic("documents"), [("door-7", "<door/>")] * 2)
        until(lambda: all(len(doors(site)) >= 4 * (turn + 1) for site in brokers), "the equal events")
        assert {(len(ids), len(set(ids))) for ids in map(doors, brokers)} == {(4 * (turn + 1), 4 * (turn + 1))}

    others = {sites.prefix + name for name in ("b", "old", "d")}
    with sites.running("a", "b", "d") as workers:
        for is_release in (True, False, True):
            process = sites.start("old", program=program if is_release else None, fresh=True)
            exchange(workers)
            until(lambda: not workers["a"].control.liveness.stale(), "the heartbeats of all sites")
            until(lambda: reported(workers["a"]) == others, "all sites hold joins")
            process.send_signal(signal.SIGINT)
            assert process.wait(120) == 0, sites.errors()
    logged = (tmp_path / "errors").read_text()
    assert "ERROR" not in logged
    assert "get whole documents" not in logged, "the release takes the new sites for outdated"
