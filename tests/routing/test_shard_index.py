"""The subscriptions of a shard at the version that a document asks for."""

from __future__ import annotations

from contextlib import closing

from sardonyx.routing.kafka import clients, shard_index
from sardonyx.routing.kafka.registrations import unregister
from sardonyx.routing.kafka.shard_index import ShardIndex
from tests.routing.kafka_sites import Sites, until


def test_a_shard_that_is_far_ahead_of_a_routing_worker_undoes_removals(cluster, tmp_path, monkeypatch):
    """A subscription that has moved would be in no shard for the documents of that worker."""
    monkeypatch.setattr(shard_index, "UNDONE", 2)
    sites, names = Sites(tmp_path, cluster[0], [("a", "a")]), list("pqrst")
    settings = sites.settings["a"]
    sites.register("a", *((name, "/a") for name in names))
    until(lambda: list(clients.read_all(settings.cluster(), settings.topic("registrations"), settings.group)), "all")
    with closing(ShardIndex(settings, 0, None)) as index:
        unregister(settings, names)
        until(lambda: index.catch_up() or not len(index.broker), "the removals")
        index.seek(len(names))
        assert sorted(index.broker) == names

    with closing(ShardIndex(settings, 0, None)) as restarted:
        assert len(restarted.broker) == 0
        for version in (len(names), 2, len(names)):
            restarted.seek(version)
            assert sorted(restarted.broker) == names[:version]
        until(lambda: restarted.catch_up() or not len(restarted.broker), "the removals, again")
