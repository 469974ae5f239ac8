"""The setting `shards` for `Sites`, and runners on threads."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import yaml

from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.data.shard_worker import ShardWorker
from sardonyx.routing.kafka.topics import create_topics
from sardonyx.routing.kafka.worker import Worker
from tests.routing.kafka_sites import Sites
from tests.support.kafka_acls import USUAL, documented_acls


def set_shards(sites: Sites, site: str, shards: int | None) -> SiteSettings:
    """Change a site's file, grant the documented ACLs, and create the missing topics, as its operator would."""
    given = yaml.safe_load(sites.files[site].read_text()) | {"shards": shards}
    sites.files[site].write_text(yaml.safe_dump(given))
    settings = sites.settings[site] = SiteSettings.read(sites.files[site])
    home = settings.cluster()["sasl.username"]
    sites.admin.grant(acl for acl in documented_acls(settings, home, "", USUAL) if acl.principal == f"User:{home}")
    sites.admin.wait_for(create_topics(settings))
    return settings


@contextlib.contextmanager
def running[Runner: (Worker, ShardWorker)](runner: Runner) -> Iterator[Runner]:
    """A runner on a thread; its error is raised at the end."""
    with ThreadPoolExecutor(1) as pool:
        outcome = pool.submit(runner.run)
        try:
            yield runner
        finally:
            runner.stop()
            outcome.result()
