"""A service whose topics Spark publishes gives the webhooks of a service that reads them itself."""

from __future__ import annotations

import json
import os
import random
import re
import signal
import subprocess
import sys
import threading
import time
import uuid
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import httpx2
import pytest
from benchmarks.measure import process_tree

from sardonyx.cli import codes
from sardonyx.profiles import Profile
from tests.routing.kafka_sites import FAST_JAVA, STARTED
from tests.service.process import Process, serving
from tests.support import manual
from tests.support.databases import empty_database, sql
from tests.support.formats import FAR, HERE, NEAR, alert, cancel, edxl
from tests.support.kafka_admin import Administrator, until
from tests.support.servers import kafka, postgresql
from tests.support.shared_data import DATA

pyspark = pytest.importorskip("pyspark")
pytestmark = [pytest.mark.spark, pytest.mark.timeout(1800)]

PARTITIONS = 3
START_S = 900
"""A busy machine takes minutes to start the JVMs of a cluster."""
PASSWORD = "s3cret"
"""That of the tests' Kafka. PostgreSQL trusts its socket, and ignores a password."""
SEVERE = "/cap:alert[cap:info/cap:severity = 'Severe']"
PAIR = "/{}->x[no->a] FOLLOWED BY{{a = b, 1 h}} /{}->y[no->b]"
OPERATOR = {
    "severe": {"stream": "cap", "query": SEVERE},
    "cancelled-here": {"stream": "cap", "query": "/cap:alert[cap:msgType = 'Cancel']", "area": json.loads(HERE)},
    "shipped": {"stream": "cap", "query": PAIR.format("order", "ship"), "language": "xscl"},
    "delayed": {"stream": "cap", "query": "/refund", "delay_seconds": 1},
    "observed": {"stream": "sky", "query": "/*[@role = 'observation']"},
}
TENANT = {
    "near": {"stream": "cap", "query": SEVERE, "area": json.loads(HERE)},
    "paid": {"stream": "cap", "query": PAIR.format("bill", "payment"), "language": "xscl"},
    "dates": {"stream": "sky", "query": "<d>{/*[@role = 'test']/Who/Date/text()}</d>", "language": "xquery"},
    "each-trigger": {
        "stream": "sky",
        "query": "//Param[@name = 'TrigID']",
        "once_per": "//Param[@name = 'TrigID']/@value",
    },
}
ANY_ORDER = "each-trigger"
"""Which of the alerts with one key notifies it depends on the order across partitions."""


@contextmanager
def webhooks() -> Iterator[tuple[str, dict[str, dict[str, tuple[Any, ...]]]]]:
    """A URL, and the notifications that were posted below it, by path and id."""
    received: dict[str, dict[str, tuple[Any, ...]]] = {"/alone": {}, "/grown": {}}

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            for each in message["data"] if message["type"] == "notifications" else ():
                fields = tuple(each.get(name) for name in ("subscription_id", "document_id", "result", "payload"))
                received[self.path][each["notification_id"]] = fields
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", received
        server.shutdown()


class Pair:
    """Two services with the same subscriptions and topics: `alone` reads them, and `grown` leaves them to Spark."""

    def __init__(self, folder: Path, servers: str, server: str, stack: ExitStack) -> None:
        self.folder, self.admin, self.rounds = folder, Administrator(servers), 0
        self.topics = {name: uuid.uuid4().hex for name in ("cap", "sky")}
        self.admin.create(*self.topics.values(), partitions=PARTITIONS)
        self.database = empty_database(server)
        self.alerts = [each.read_bytes() for each in sorted((DATA / "docs" / "voevent").rglob("*.xml"))]
        hook, self.received = stack.enter_context(webhooks())
        self.services: dict[str, Process] = {}
        stack.callback(lambda: [each.end(signal.SIGKILL) for each in self.services.values()])
        for name in ("alone", "grown"):
            self.serve(name, "service")
            self._subscribe(self.services[name], f"{hook}/{name}")

    def serve(self, name: str, runs_on: str, end: signal.Signals = signal.SIGINT) -> None:
        """Start or restart a service."""
        if name in self.services:
            self.services.pop(name).end(end)
        streams = {
            stream: {"profile": profile, "sources": [{"kafka": "main", "topic": topic, "runs_on": runs_on}]}
            for (stream, topic), profile in zip(self.topics.items(), ("cap", "voevent"), strict=True)
        }
        cluster = {**self.admin.cluster, "sasl.password": PASSWORD}
        store = {"store": self.database.replace("postgres@", f"postgres:{PASSWORD}@"), "schema": "pubsub"}
        settings = {"kafka": {"main": cluster}, "streams": streams, **(store if name == "grown" else {})}
        self.services[name] = Process(self.folder / name, **settings)

    @staticmethod
    def _subscribe(service: Process, hook: str) -> None:
        with httpx2.Client(base_url=f"{service.url}/v1", headers=service.headers, timeout=60) as client:
            client.put("/tenants/acme", json={"streams": ["cap", "sky"]}).raise_for_status()
            key = client.post("/keys", json={"name": "app", "tenant": "acme", "scopes": ["subscribe", "admin"]})
            tenant = {"Authorization": f"Bearer {key.raise_for_status().json()['key']}"}
            for headers, subscriptions in (({}, OPERATOR), (tenant, TENANT)):
                client.put("/endpoints/hook", json={"url": hook}, headers=headers).raise_for_status()
                for name, fields in subscriptions.items():
                    response = client.put(
                        f"/subscriptions/{name}", json={"endpoint": "hook", **fields}, headers=headers
                    )
                    assert response.is_success, response.text

    def start_spark(self, executors: int) -> subprocess.Popen[bytes]:
        (events := self.folder / "events").mkdir(exist_ok=True)
        settings = {
            "spark.master": f"local-cluster[{executors},1,1024]",
            "spark.executor.memory": "512m",
            "spark.driver.memory": "600m",
            "spark.deploy.maxExecutorRetries": -1,
            "spark.ui.enabled": "false",
            "spark.ui.showConsoleProgress": "false",
            "spark.eventLog.enabled": "true",
            "spark.eventLog.compress": "false",
            "spark.eventLog.dir": events,
        }
        variables = {
            "PYSPARK_SUBMIT_ARGS": " ".join(
                [*(f"--conf {name}={it}" for name, it in settings.items()), "pyspark-shell"]
            ),
        }
        with open(self.folder / "errors", "ab") as errors:
            process = subprocess.Popen(
                [sys.executable, "-m", "sardonyx", "run", "--service", "grown/service.yaml", "--connections", "4"],
                stdout=errors, stderr=errors, cwd=self.folder, start_new_session=True,
                env={**FAST_JAVA, **os.environ, **variables},
            )  # fmt: skip
        STARTED.append(process)
        return process

    def publish(self, noise: int = 20) -> None:
        """A round. Each cancellation and each partner of a join is in another partition than the first document."""
        n, storm = self.rounds, Profile.load("cap").sample("storm.xml").decode()
        first = [
            alert(f"near-{n}", NEAR),
            alert(f"far-{n}", FAR),
            alert(f"minor-near-{n}", NEAR, severity="Minor"),
            alert(f"minor-far-{n}", FAR, severity="Minor"),
            edxl(alert(f"wrapped-{n}", NEAR), alert(f"beside-{n}", FAR, severity="Minor")),
            *(
                storm.replace("0412", f"{n}-{at}").replace("Severe<", "Minor<" if at % 9 else "Severe<")
                for at in range(noise)
            ),
            "<torn",
            "<refund/>",
            *(f"<{name}><no>{n}</no></{name}>" for name in ("order", "bill")),
        ]
        self.admin.send(self.topics["cap"], [(None, each) for each in first], partition=n % PARTITIONS)
        time.sleep(0.002)
        later = [cancel(f"no-{name}-{n}", f"{name}-{n}") for name in ("near", "far", "wrapped")]
        later += [f"<{name}><no>{n}</no></{name}>" for name in ("ship", "payment")]
        self.admin.send(self.topics["cap"], [(None, each) for each in later], partition=(n + 1) % PARTITIONS)
        for at in range(PARTITIONS):
            own = self.alerts[n % 10 :: 10][at::PARTITIONS]
            self.admin.send(self.topics["sky"], [(None, each) for each in own], partition=at)
        self.rounds += 1

    def check(self, spark: subprocess.Popen[bytes] | None = None) -> None:
        """Wait until both services have read all and delivered the same, and each has logged nothing twice."""

        def is_same() -> bool:
            assert spark is None or spark.poll() is None, self.errors()
            alone, grown = map(self._told, self.received)
            counts = Counter(each[1] for each in alone)
            return alone == grown and all(counts[name] == self.rounds for name in ("shipped", "paid", "delayed"))

        with suppress(AssertionError):
            until(is_same, "the same notifications", START_S)
        assert self._told("/grown") == self._told("/alone"), self.errors()
        assert is_same()
        twice = "SELECT document_id FROM pubsub.notification GROUP BY document_id, subscription_id HAVING count(*) > 1"
        assert sql(self.database, twice) == []

    def _told(self, path: str) -> list[tuple[Any, ...]]:
        """A cancellation that overtakes its alert counts as everywhere, so that of `far` may reach `cancelled-here`."""
        found = [
            ("", ANY_ORDER) if fields[0] == ANY_ORDER else (name, *fields)
            for name, fields in dict(self.received[path]).items()
            if not (fields[0] == "cancelled-here" and fields[1].startswith("no-far"))
        ]
        return sorted(found, key=repr)

    def notified(self, subscription_id: str) -> set[str]:
        return {each[1] for each in self.received["/grown"].values() if each[0] == subscription_id}

    def get(self, path: str) -> httpx2.Response:
        service = self.services["grown"]
        return httpx2.get(f"{service.url}{path}", headers=service.headers, timeout=60).raise_for_status()

    def errors(self) -> str:
        return "\n".join(each.read_text()[-3000:] for each in self.folder.glob("**/errors"))


@pytest.mark.soak
def test_a_service_is_switched_to_spark_and_back(cluster: tuple[str, kafka.Line], server: str, tmp_path: Path) -> None:
    with ExitStack() as stack:
        pair = Pair(tmp_path, cluster[0], server, stack)
        pair.publish()
        pair.check()
        pair.publish()
        pair.serve("grown", "spark")
        pair.publish()
        spark = pair.start_spark(executors=2)
        pair.check(spark)
        assert {"near-2", "no-near-2", "wrapped-2", "no-wrapped-2"} < pair.notified("near")
        assert not {"far-2", "no-far-2", "minor-near-2"} & pair.notified("near")
        assert pair.notified("observed")
        assert pair.notified(ANY_ORDER)
        stored = {name for (name,) in sql(pair.database, "SELECT document_id FROM pubsub.document")}
        assert stored & {"minor-far-0", "minor-far-2"} == {"minor-far-0"}
        until(lambda: {each["status"] for each in pair.get("/v1/sources").json()} == {"healthy"}, "healthy sources")
        assert sum(each["pipeline"]["dead_letters"] for each in pair.get("/v1/sources").json()) >= 1

        pair.publish()
        pair.serve("grown", "service")
        pair.publish()
        assert spark.wait(120) == codes.FAILED
        assert "no longer leave" in (tmp_path / "errors").read_text()
        pair.check()

        logs = [each for each in tmp_path.rglob("*") if each.is_file() and each.name != "service.yaml"]
        (application,) = re.findall(r"app-[0-9-]+", " ".join(os.listdir(tmp_path / "events")))
        logs += Path(pyspark.__file__).parent.glob(f"work/{application}/*/std*")
        assert any(b"SparkListenerJobStart" in each.read_bytes() for each in logs)
        assert [each for each in logs if PASSWORD.encode() in each.read_bytes()] == []


def executors_of(spark: subprocess.Popen[bytes]) -> list[int]:
    found = []
    for pid in process_tree(spark.pid):
        with suppress(OSError):
            found += [pid] * (b"CoarseGrainedExecutorBackend" in Path(f"/proc/{pid}/cmdline").read_bytes())
    return found


@pytest.mark.soak
@pytest.mark.parametrize("victim", ["executor", "driver", "service", "postgresql"])
def test_kills(cluster: tuple[str, kafka.Line], tmp_path: Path, victim: str) -> None:
    """Each kill comes while Spark stores a round. SDX_TEST_KILLS says how many there are."""

    def stored() -> int:
        return int(sql(pair.database, "SELECT count(*) FROM pubsub.document")[0][0])

    with ExitStack() as stack:
        servers = stack.enter_context(postgresql.servers())
        pair, chance = Pair(tmp_path, cluster[0], servers.url("server"), stack), random.Random(victim)
        pair.serve("grown", "spark")
        spark = pair.start_spark(executors=2)
        for _ in range(int(os.environ.get("SDX_TEST_KILLS", "10"))):
            before = stored()
            pair.publish(noise=2000)
            until(lambda before=before: stored() > before, "a part of the round", START_S)
            time.sleep(chance.random() / 2)
            if victim == "executor":
                until(lambda spark=spark: bool(executors_of(spark)), "an executor")
                for pid in process_tree(chance.choice(executors_of(spark))):
                    with suppress(ProcessLookupError):
                        os.kill(pid, signal.SIGKILL)
            elif victim == "driver":
                os.killpg(spark.pid, signal.SIGKILL)
                spark = pair.start_spark(executors=2)
            elif victim == "service":
                pair.serve("grown", "spark", signal.SIGKILL)
            else:
                servers.crash("server")
        pair.check(spark)
        assert Counter(each["kind"] for each in pair.get("/v1/dead-letters").json()).keys() == {"not_well_formed"}


JOB = """
import os, sys
from sardonyx.spark import local_session, publish_each_batch

servers, topic, checkpoint, mode = sys.argv[1:]
spark = local_session(1)
spark.conf.set("spark.sql.streaming.noDataProgressEventInterval", "1s")
options = {"startingOffsets": "latest" if mode == "skips" else "earliest", "failOnDataLoss": mode != "lossy"}
options["kafka.isolation.level"] = "read_committed"
reader = spark.readStream.format("kafka").option("kafka.bootstrap.servers", servers).option("subscribe", topic)
each = publish_each_batch("service.yaml", "job", payload="value", document_id="key", timestamp="timestamp")
if mode == "dies":
    publish = each._publish
    each._publish = lambda *arguments: (publish(*arguments), os.killpg(0, 9))
writer = reader.options(**options).load().writeStream.foreachBatch(each).trigger(processingTime="2 seconds")
each.follow(writer.option("checkpointLocation", checkpoint).start())
"""


@pytest.mark.soak
def test_a_job_on_kafka_dies_and_gets_a_new_checkpoint(
    cluster: tuple[str, kafka.Line], database: str, tmp_path: Path
) -> None:
    def start(mode: str) -> subprocess.Popen[bytes]:
        arguments = " ".join([*(f"--conf {name}={it}" for name, it in CONNECTOR.items()), "pyspark-shell"])
        with open(tmp_path / "job", "ab") as errors:
            process = subprocess.Popen(
                [sys.executable, "-c", JOB, cluster[0], topic, mode, mode], stdout=errors, stderr=errors, cwd=tmp_path,
                start_new_session=True, env={**FAST_JAVA, **os.environ, "PYSPARK_SUBMIT_ARGS": arguments},
            )  # fmt: skip
        STARTED.append(process)
        return process

    def get(path: str) -> Any:
        return client.get(path).raise_for_status().json()

    def send(*names: str) -> None:
        admin.send(topic, [(name, f"<{name[0]}><id>{name[1:]}</id></{name[0]}>") for name in names])
        time.sleep(0.002)

    from sardonyx.spark.sites.runner import CONNECTOR

    admin, topic = Administrator(cluster[0]), uuid.uuid4().hex
    admin.create(topic)
    settings = {
        "streams": {"s": {"sources": [{"pipeline": "job"}]}},
        "broker": {"joins": {"lateness": 0, "grace": "0 s"}},
    }
    with (
        serving(tmp_path, store=database, **settings) as service,
        httpx2.Client(base_url=f"{service.url}/v1", headers=service.headers, timeout=60) as client,
    ):
        absence = {"query": "/o[id->a] NOT FOLLOWED BY{a = b, 5 s} /s[id->b]", "language": "xscl", "stream": "s"}
        client.put("/subscriptions/unshipped", json=absence).raise_for_status()
        until(lambda: bool(get("/sources")[0]["pipeline"]), "the grant")
        assert start("lossy").wait(600) == 1
        assert "with failOnDataLoss=false" in (tmp_path / "job").read_text()
        send("o1", "o2")
        send("s1")
        assert start("dies").wait(600) == -signal.SIGKILL
        send("s2")
        assert get("/notifications") == []
        job = start("skips")
        until(lambda: job.poll() is not None or bool(get("/notifications")), "the absence", START_S)
        (told,) = get("/notifications")
        assert (told["document_id"], "lost" in {each["cause"] for each in told["outages"]}) == ("o2", True)
        assert sql(database, "SELECT interval_seconds FROM sardonyx_pipeline") == [(2,)]
        send("o3", "o4")
        send("s3")
        until(lambda: len(get("/notifications")) == 2, "the next absence")
        assert get("/notifications")[1]["document_id"] == "o4"
        os.killpg(job.pid, signal.SIGKILL)


@pytest.mark.soak
def test_the_example(repository: Path) -> None:
    folder = repository / "examples" / "growing"
    done = subprocess.run(
        [sys.executable, "run.py"], cwd=folder, capture_output=True, text=True, env=FAST_JAVA | os.environ
    )
    assert done.returncode == 0, done.stderr[-3000:]
    assert "ERROR" not in done.stderr
    assert [done.stdout] == manual.code((folder / "README.md").read_text(), "text")
