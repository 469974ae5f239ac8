"""Sites for tests: several in one Kafka, each with topics of its own and exactly the documented ACLs."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import threading
import uuid
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import yaml

from sardonyx import Document, Subscription
from sardonyx.kafka import clients
from sardonyx.routing import Router
from sardonyx.routing.entries import SILENT_KEY
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.control.registrations import register
from sardonyx.routing.kafka.topics import create_topics
from sardonyx.routing.kafka.worker import Worker
from tests.support import forking
from tests.support.kafka_acls import USUAL, documented_acls
from tests.support.kafka_admin import Administrator, until

__all__ = ["FAST_JAVA", "STARTED", "Sites", "knows_all", "until"]

FAST_JAVA = {"JDK_JAVA_OPTIONS": "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"}
"""A JVM that starts with half of the work, and would be slow later; the environment may say something else."""

STALE_AFTER_SECONDS = 5
"""The default of the setting."""

KEYS_ARE_IDS = {"key_is_id": True}
"""Most tests name their documents by the keys of the records."""

STARTED: list[subprocess.Popen[bytes]] = []
"""Processes that end with their test, also if it fails."""


def knows_all(router: Router) -> bool:
    """Whether a router has heard from all sites, directly or through the tables of its neighbours."""
    names = list(router.wanted)
    is_silent = any(name.endswith(("\n", SILENT_KEY)) for name in names)
    by_site = router.generations.keys() == router.sites.neighbours.keys() - {router.site}
    return not is_silent and (by_site or router.generations.keys() == set(router.sites.neighbours[router.site]))


class Sites:
    """Sites by short names, such as `a`; their real names are new each time."""

    def __init__(
        self,
        folder: Path,
        servers: str,
        links: Iterable[tuple[str, str]],
        partitions: int = 1,
        ways: Mapping[tuple[str, str], Mapping[str, Any]] | None = None,
        make: str | None = None,
        most_queries: int | None = None,
        locations: Mapping[str, tuple[float, float]] | None = None,
        purposes: Iterable[str] = USUAL,
        only: Iterable[str] | None = None,
        aggregate: bool | Iterable[str] = True,
        prefix: str | None = None,
        stale_after_seconds: float | None = None,
        more: Mapping[str, Any] = KEYS_ARE_IDS,
        **options: Any,
    ) -> None:
        """`ways` are the settings by which one site reaches another, `options` those of a site's own Kafka.

        With `make` only those sites get their topics, with `only` only those are set up at all. `purposes` selects rows
        of the table of ACLs. A site is one user at home and another one elsewhere, as in separate clusters. `aggregate`
        may name the sites that do. A `prefix` replaces the random start of the real names. Without
        `stale_after_seconds`, a busy machine does not change what links carry; with the default, files do not name it.
        `more` has further settings for each file.
        """
        self.folder, self.servers, self.partitions = folder, servers, partitions
        self.admin = Administrator(servers)
        self.prefix = prefix or f"t{uuid.uuid4().hex[:6]}-"
        links = list(links)
        names = sorted({name for link in links for name in link})
        self.settings: dict[str, SiteSettings] = {}
        self.files: dict[str, Path] = {}
        for name in only or names:
            home, guest = self.admin.new_user(), self.admin.new_user()
            clusters: dict[str, dict[str, Any]] = {
                self.prefix + other: {**(ways or {}).get((name, other), guest), "sasl.username": guest["sasl.username"]}
                for other in names
            }
            clusters[self.prefix + name] = {**home, "session.timeout.ms": 6000, **options}
            given = {
                "site": self.prefix + name,
                "links": [[self.prefix + one, self.prefix + other] for one, other in links if one != other],
                "clusters": clusters,
                "topics": "{site}.{topic}",
                "most_queries": most_queries,
                "location": list((locations or {}).get(name, ())) or None,
                **more,
            }
            if aggregate is not True and name not in (aggregate or ()):
                given["aggregate"] = False
            if stale_after_seconds != STALE_AFTER_SECONDS:
                given["stale_after_seconds"] = stale_after_seconds
            self.files[name] = folder / f"{name}.yaml"
            self.files[name].write_text(yaml.safe_dump(given))
            self.settings[name] = SiteSettings.read(self.files[name])
            self.admin.grant(
                documented_acls(self.settings[name], home["sasl.username"], guest["sasl.username"], purposes)
            )
            if make is None or name in make:
                create_topics(self.settings[name], partitions)
                self.admin.wait_for(self.settings[name].own_topics())

    def relink(self, site: str, links: Iterable[tuple[str, str]]) -> None:
        """Give one site other links in its file, with the topics and ACLs that these need."""
        given = yaml.safe_load(self.files[site].read_text())
        given["links"] = [[self.prefix + one, self.prefix + other] for one, other in links]
        self.files[site].write_text(yaml.safe_dump(given))
        settings = self.settings[site] = SiteSettings.read(self.files[site])
        home, guest = (settings.clusters[name]["sasl.username"] for name in (settings.site, settings.neighbours[0]))
        self.admin.grant(documented_acls(settings, home, guest, USUAL))
        create_topics(settings, self.partitions)
        self.admin.wait_for(settings.own_topics())

    def register(self, site: str, *subscriptions: tuple[str, str] | Subscription) -> None:
        given = [one if isinstance(one, Subscription) else Subscription(*one) for one in subscriptions]
        assert register(self.settings[site], given).refused == ()

    def publish(self, site: str, documents: Iterable[Document], **headers: str) -> None:
        """Write documents as any publisher would."""
        writer = clients.Producer({"bootstrap.servers": self.servers, "linger.ms": 0})
        topic = self.settings[site].topic("documents")
        for document in documents:
            said = dict(headers)
            if document.stream is not None:
                said["stream"] = document.stream
            writer.produce(topic, document.payload, document.document_id, headers=dict(said))
        assert writer.flush(60) == 0

    def read(self, site: str, topic: str = "notifications") -> list[dict[str, Any]]:
        """The values, from JSON, of all that a reader of committed records finds now."""
        return [json.loads(message.value() or b"null") for message in self.records(site, topic)]

    def records(self, site: str, topic: str) -> list[clients.Message]:
        """All that a reader of committed records finds now, without heartbeats."""
        found = self.admin.read(self.settings[site].topic(topic))
        return [one for one in found if topic != "interests" or not (one.key() or b"").startswith(b"!")]

    def heard(self, site: str) -> list[tuple[str, str]]:
        """Documents and subscriptions of the notifications at a site, sorted."""
        return sorted((news["document_id"], news["subscription_id"]) for news in self.read(site))

    def matched(self, site: str) -> list[str]:
        """The ids of the documents that a site keeps for its subscribers, sorted."""
        return sorted((message.key() or b"").decode() for message in self.records(site, "matched"))

    @contextlib.contextmanager
    def running(self, *sites: str) -> Iterator[dict[str, Worker]]:
        """Workers as threads of this process, until all know what all others want."""
        names = sites or tuple(self.settings)
        workers = {name: Worker(self.settings[name]) for name in names}
        threads = [threading.Thread(target=worker.run) for worker in workers.values()]
        for thread in threads:
            thread.start()
        try:
            if len(names) == len(self.settings):
                for worker in workers.values():
                    until(lambda w=worker: knows_all(w.router), "all sites know each other")
            yield workers
        finally:
            for worker in workers.values():
                worker.stop()
            for thread in threads:
                thread.join()

    @contextlib.contextmanager
    def running_on_spark(self, site: str, checkpoint: Path, trigger_s: float = 1.0) -> Iterator[Future[None]]:
        """A site on the session of the fixture `spark_with_kafka`. Yields the run, whose error is raised at the end."""
        from sardonyx.spark.sites.runner import SparkRunner

        runner = SparkRunner(self.settings[site], checkpoint, trigger_s)
        with ThreadPoolExecutor(1) as thread:
            run = thread.submit(runner.run)
            try:
                yield run
            finally:
                runner.stop()
                run.result()

    def start(
        self,
        site: str,
        *options: str,
        program: str | None = None,
        fresh: bool = False,
        constants: Mapping[str, object] | None = None,
        python: str | None = None,
    ) -> subprocess.Popen[bytes]:
        """A worker as a process of its own; `program` runs instead of the command line.

        Only a `fresh` process, one with Spark, or one of a given `python` imports Sardonyx itself.
        """
        command = [sys.executable, "-c", program] if program else forking.command("route", "run", constants=constants)
        if python:
            command = [python, "-m", "sardonyx", "route", "run"]
        with open(self.folder / "errors", "ab") as errors:
            process = (subprocess if fresh or python or "--spark" in options else forking).Popen(
                [*command, str(self.files[site]), *options],
                stdout=errors, stderr=errors, env={**FAST_JAVA, **os.environ}, start_new_session=True,
            )  # fmt: skip
        STARTED.append(process)
        return process

    def errors(self) -> str:
        """The end of what all these processes have said."""
        return (self.folder / "errors").read_text()[-3000:]
