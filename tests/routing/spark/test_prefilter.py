"""`sardonyx run --prefilter` in front of a service gives the webhooks of a service that reads the whole topic."""

from __future__ import annotations

import gzip
import json
import os
import random
import signal
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import httpx2
import pytest
import yaml
from confluent_kafka import Producer

from sardonyx.cli import codes, main
from sardonyx.kafka.completion import Completion, group_of
from tests.routing.kafka_sites import FAST_JAVA, STARTED
from tests.service.process import Process, serving
from tests.support.databases import postgresql_in_use, sql
from tests.support.formats import alert, cancel, edxl
from tests.support.kafka_admin import Administrator, until
from tests.support.servers import kafka, postgresql

pytest.importorskip("pyspark")
pytestmark = pytest.mark.timeout(1800)

from sardonyx.spark.sites.runner import CONNECTOR  # noqa: E402

DEADLY = """
import os, signal, sys
from sardonyx.cli import main
from sardonyx.spark.pipeline.prefilter.stage import Prefilter

hand_over = Prefilter.hand_over

def last(self, documents):
    \"\"\"Die between Kafka's write and Spark's commit, in a batch that is not a replay.\"\"\"
    counts = hand_over(self, documents)
    if os.path.exists(os.environ["DIE_IF"]):
        os.killpg(0, signal.SIGKILL)
    return counts

Prefilter.hand_over = last
main(sys.argv[1:])
"""

NEAR, FAR = "<circle>47.6,9.3 5</circle>", "<circle>10,10 5</circle>"
AREA = {"type": "Point", "coordinates": [9.3, 47.6]}
OPERATOR = {
    "big": {"query": "/order[@total > 100]"},
    "delayed": {"query": "/refund", "delay_seconds": 1},
    "lines": {"query": "<r>{for $l in /basket/line return $l}</r>", "language": "xquery"},
    "shipped": {"query": "/order->o[sku->a] FOLLOWED BY{a = b, 1 h} /ship->s[sku->b]", "language": "xscl"},
    "severe": {"query": "/cap:alert[cap:info/cap:severity = 'Severe']"},
    "mark": {"query": "/mark"},
}
TENANT = {"paid": {"query": "/bill->i[no->a] FOLLOWED BY{a = b, 1 h} /payment->p[no->b]", "language": "xscl"}}
CHANGES: list[dict[str, dict[str, Any] | None]] = [
    {"big": {"query": "/quote[@n = 3]"}, "near": {"query": "/cap:alert[cap:msgType = 'Cancel']", "area": AREA}},
    {"lines": None, "near": None, "delayed": {"query": "/quote[@n = 4]", "delay_seconds": 1}},
    {"lines": OPERATOR["lines"], "big": OPERATOR["big"], "delayed": OPERATOR["delayed"]},
]
"""Subscriptions to put, or to delete."""


def documents(n: int) -> list[str]:
    """A round: something for each subscription, among more that is for none."""
    return [
        *(f"<quote n='{each}'/>" for each in range(20)),
        f"<order total='250'><sku>{n}</sku></order>",
        f"<bill><no>{n}</no></bill>",
        "<order total='5'/>",
        "<refund/>",
        f"<basket><line>{n}</line></basket>",
        "<torn",
        alert(f"severe-{n}", FAR),
        alert(f"near-{n}", NEAR, severity="Minor"),
        alert(f"far-{n}", FAR, severity="Minor"),
        edxl(alert(f"wrapped-{n}", FAR), alert(f"beside-{n}", FAR, severity="Minor")),
        edxl(alert(f"idle-{n}", FAR, severity="Minor")),
        *(cancel(f"no-{each}-{n}", f"{each}-{n}") for each in ("severe", "near", "far", "wrapped")),
        f"<ship><sku>{n}</sku></ship>",
        f"<payment><no>{n}</no></payment>",
        "<mark/>",
    ]


@contextmanager
def webhooks() -> Iterator[tuple[str, dict[str, list[tuple[Any, ...]]]]]:
    """A URL, and the notifications that were posted below it, by path."""
    received: dict[str, list[tuple[Any, ...]]] = {"/single": [], "/behind": []}
    fields = ("subscription_id", "document_id", "notification_id", "result", "payload")

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            received[self.path] += [tuple(each.get(name) for name in fields) for each in message["data"]]
            self.send_response(204)
            self.end_headers()

        def log_message(self, *_: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", received
        server.shutdown()


def as_reader(database: str) -> str:
    """The URL of the store for a role that can only read, as on a standby."""
    sql(
        database,
        "CREATE ROLE reader LOGIN",
        "ALTER ROLE reader SET default_transaction_read_only = on",
        "GRANT USAGE ON SCHEMA pubsub TO reader",
        "GRANT SELECT ON ALL TABLES IN SCHEMA pubsub TO reader",
    )
    return f"{database.replace('postgres@', 'reader@')}&schema=pubsub"


class Pair:
    """Two services with the same subscriptions: `single` reads the topic, and `behind` what Spark hands over."""

    def __init__(self, folder: Path, servers: str, stack: ExitStack, database: str | None) -> None:
        """`behind` has its store in the PostgreSQL `database`, or else in SQLite."""
        self.folder, self.admin, self.rounds = folder, Administrator(servers), 0
        self.topic, self.wanted = uuid.uuid4().hex, uuid.uuid4().hex
        self.admin.create(self.topic)
        self.admin.create(self.wanted, partitions=3)
        url, self.received = stack.enter_context(webhooks())
        self.clients = []
        for name, topic in (("single", self.topic), ("behind", self.wanted)):
            streams = {"s": {"profile": "cap", "sources": [{"kafka": "main", "topic": topic}]}}
            settings: dict[str, Any] = {"kafka": {"main": self.admin.cluster}, "streams": streams}
            settings["broker"] = {"joins": {"lateness": 0}}  # a test waits for an absence by the real clock
            if database and name == "behind":
                settings |= {"store": database, "schema": "pubsub"}
            service = stack.enter_context(serving(folder / name, **settings))
            self.clients.append(self._subscribed(service, f"{url}/{name}", stack))
        options = {"kafka.bootstrap.servers": servers}
        pipeline = {
            "source": {
                "format": "kafka",
                "options": {**options, "subscribe": self.topic, "startingOffsets": "earliest"},
                "stream": "s",
                "profile": "cap",
            },
            "subscriptions": as_reader(database) if database else f"sqlite:///{folder}/behind/data/sardonyx.db",
            "sink": {"format": "kafka", "options": {**options, "topic": self.wanted}},
            "checkpoint": str(folder / "state"),
            "trigger": 0.2,
            "spark": {**CONNECTOR, "spark.driver.memory": "600m"},
        }
        (folder / "pipeline.yaml").write_text(yaml.safe_dump(pipeline))

    def _subscribed(self, service: Process, hook: str, stack: ExitStack) -> httpx2.Client:
        client = stack.enter_context(httpx2.Client(base_url=f"{service.url}/v1", headers=service.headers, timeout=60))
        client.put("/tenants/acme", json={"streams": ["s"]}).raise_for_status()
        key = client.post("/keys", json={"name": "app", "tenant": "acme", "scopes": ["subscribe", "admin"]})
        tenant = {"Authorization": f"Bearer {key.raise_for_status().json()['key']}"}
        for headers, subscriptions in (({}, OPERATOR), (tenant, TENANT)):
            client.put("/endpoints/hook", json={"url": hook}, headers=headers).raise_for_status()
            for name, fields in subscriptions.items():
                self._put(client, name, fields, headers)
        return client

    @staticmethod
    def _put(client: httpx2.Client, name: str, fields: dict[str, Any], headers: dict[str, str]) -> None:
        given = {"stream": "s", "endpoint": "hook", **fields}
        response = client.put(f"/subscriptions/{name}", json=given, headers=headers)
        assert response.is_success, response.text

    def change(self, changes: dict[str, dict[str, Any] | None]) -> None:
        for client in self.clients:
            for name, fields in changes.items():
                if fields is None:
                    client.delete(f"/subscriptions/{name}").raise_for_status()
                else:
                    self._put(client, name, fields, {})

    def start(self, *command: str) -> subprocess.Popen[bytes]:
        arguments = [*(command or ("-m", "sardonyx")), "run", "--prefilter", "--config", "pipeline.yaml"]
        with open(self.folder / "errors", "ab") as errors:
            process = subprocess.Popen(
                [sys.executable, *arguments], stdout=errors, stderr=errors, cwd=self.folder, start_new_session=True,
                env={**FAST_JAVA, **os.environ, "DIE_IF": str(self.folder / "die")},
            )  # fmt: skip
        STARTED.append(process)
        return process

    def publish(self) -> None:
        """A round, whose records are a millisecond apart, as `FOLLOWED BY` needs."""
        payloads = documents(self.rounds)
        for part in (payloads[:-3], payloads[-3:]):
            self.admin.send(self.topic, [(None, each) for each in part])
            time.sleep(0.002)
        self.rounds += 1

    def abort(self, payload: str) -> None:
        """Write a record in a transaction that is aborted; with its marker, it takes two offsets."""
        writer = Producer({**self.admin.cluster, "transactional.id": self.topic})
        writer.init_transactions(120)
        writer.begin_transaction()
        writer.produce(self.topic, payload)
        assert writer.flush(60) == 0
        writer.abort_transaction(60)

    def check(self, check_running: Callable[[], None]) -> None:
        """Wait for the notifications of all rounds, and compare them. `check_running` raises if Spark has ended."""

        def is_complete() -> bool:
            check_running()
            names = [[each[0] for each in received] for received in self.received.values()]
            return all(each.count(last) >= self.rounds for each in names for last in ("mark", "paid", "delayed"))

        until(is_complete, "the last notifications")
        single, behind = (sorted(each, key=repr) for each in self.received.values())
        assert behind == single

    def notified(self, subscription_id: str) -> list[str]:
        return [each[1] for each in self.received["/behind"] if each[0] == subscription_id]

    def errors(self) -> str:
        return (self.folder / "errors").read_text()[-3000:]


@pytest.fixture
def pair(cluster: tuple[str, kafka.Line], tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Pair]:
    with ExitStack() as stack:
        database = None
        if getattr(request, "param", None) == "postgresql":
            database = stack.enter_context(postgresql_in_use(stack.enter_context(postgresql.running())))
        yield Pair(tmp_path, cluster[0], stack, database)


class SharedSessionPrefilter:
    """Runs `sardonyx run --prefilter` in a thread, on the shared session."""

    def __init__(self, thread: ThreadPoolExecutor, folder: Path, capsys: Any, caplog: Any) -> None:
        self._thread, self._capsys, self._caplog, self._printed = thread, capsys, caplog, ""
        self._arguments = ["run", "--prefilter", "--config", str(folder / "pipeline.yaml")]
        self.runs: list[Future[int]] = []

    def start(self) -> Future[int]:
        """Returns the future of the exit code."""
        self.runs.append(self._thread.submit(main, self._arguments, standalone_mode=False))
        return self.runs[-1]

    def check_running(self) -> None:
        assert not self.runs[-1].done(), (self.runs[-1].result(), self.errors())

    def errors(self) -> str:
        """What a process would have written to standard error."""
        self._printed += self._capsys.readouterr().err
        return self._printed + self._caplog.text


@pytest.fixture
def prefilter(
    spark_with_kafka: Any, pair: Pair, capsys: pytest.CaptureFixture[str], caplog: pytest.LogCaptureFixture
) -> Iterator[SharedSessionPrefilter]:
    with ThreadPoolExecutor(1) as thread:
        yield (made := SharedSessionPrefilter(thread, pair.folder, capsys, caplog))
        while wait(made.runs, 0.1).not_done:
            for query in spark_with_kafka.streams.active:
                query.stop()


@pytest.mark.parametrize("pair", ["sqlite", pytest.param("postgresql", marks=pytest.mark.soak)], indirect=True)
def test_the_webhook_gets_the_notifications_of_a_single_service(pair: Pair, prefilter: SharedSessionPrefilter) -> None:
    pair.publish()
    prefilter.start()
    pair.check(prefilter.check_running)
    assert pair.notified("severe") == ["severe-0", "wrapped-0", "no-severe-0", "no-wrapped-0"]
    assert [len(pair.notified(name)) for name in ("big", "lines", "shipped")] == [1, 1, 1]
    records = pair.admin.read(pair.wanted)
    unwanted = ("<quote", "<order total='5'", alert("near-0")[:90], alert("far-0")[:90])
    expected = [each for each in documents(0) if not each.startswith(unwanted) and "idle-0" not in each]
    assert [record.value().decode() for record in records] == expected
    assert pair.notified("big") == [f"{pair.topic}-0-20"]
    names = {"sardonyx-name", "idempotency-key", "stream", "timestamp", "arrival-time", "sardonyx-progress"}
    assert dict(records[0].headers()).keys() == names

    pair.change(CHANGES[0])
    pair.abort("<refund aborted=''/>")
    pair.publish()
    pair.check(prefilter.check_running)
    assert not [record for record in pair.admin.read(pair.wanted) if b"aborted" in record.value()]
    assert pair.notified("near") == ["no-near-1"]
    far = [record.value() for record in pair.admin.read(pair.wanted) if b'"far-1"' in record.value()]
    assert [b"severity" in each for each in far] == [False]
    assert len(pair.notified("big")) == 2
    pair.admin.send(pair.topic, [(None, "<quote/>"), (None, None)])
    until(lambda: " 0 handed over, 1 dead letter" in prefilter.errors(), "a batch of which nothing is handed over")
    assert f"document '{pair.topic}-0-{2 * len(documents(0)) + 3}' is not handed over" in prefilter.errors()


@pytest.mark.soak
def test_absences_wait_for_a_stopped_prefilter(pair: Pair, prefilter: SharedSessionPrefilter) -> None:
    def absent() -> list[str]:
        told = client.get("/notifications", params={"subscription_id": "unshipped"}).raise_for_status().json()
        return [each["document_id"] for each in told]

    def send(*records: tuple[str, str], second: int) -> None:
        for name, xml in records:
            headers = {"document-id": name, "timestamp": f"2025-05-01T00:00:0{second}Z"}
            pair.admin.send(pair.topic, [(None, xml)], headers=headers)

    client = pair.clients[1]
    query = {"query": "/order[id->a] NOT FOLLOWED BY{a = b, 2 s} /ship[id->b]", "language": "xscl", "stream": "s"}
    client.put("/subscriptions/unshipped", json=query).raise_for_status()
    send(*((f"o{n}", f"<order><id>{n}</id></order>") for n in range(20)), second=0)
    settings = yaml.safe_load((path := pair.folder / "pipeline.yaml").read_text())
    path.write_text(yaml.safe_dump(settings | {"trigger": "available_now"}))
    assert prefilter.start().result(600) == 0, prefilter.errors()
    send(*((f"s{n}", f"<ship><id>{n}</id></ship>") for n in range(1, 20)), second=1)
    until(lambda: client.get("/deadlines").json()["held"], "the service to name the prefilter")
    assert (client.get("/deadlines").json()["open"], absent()) == (20, [])
    settings["source"]["options"]["maxOffsetsPerTrigger"] = 10
    path.write_text(yaml.safe_dump(settings))
    prefilter.start()
    until(absent, "the absence")
    assert absent() == ["o0"]
    assert "cannot report" not in prefilter.errors()
    stored = pair.admin.offsets(group_of(pair.wanted))[pair.wanted, 0]
    assert Completion.of(*stored).interval_seconds == 10


@pytest.mark.spark
@pytest.mark.soak
def test_files_without_a_checkpoint_and_a_checkpoint_of_the_other_mode(pair: Pair) -> None:
    inbox = pair.folder / "inbox"
    inbox.mkdir()
    files = {"a.xml": b"<order total='5'/>", "b.xml.gz": gzip.compress(b"<order total='250'/>")}
    files |= {"c.xml": alert("stated", FAR).encode(), "d.xml": b"<mark>%s</mark>" % os.urandom(2**20).hex().encode()}
    for name, content in files.items():
        (inbox / name).write_bytes(content)
    path = pair.folder / "pipeline.yaml"
    streaming = yaml.safe_load(path.read_text()) | {"trigger": "available_now"}
    streaming["source"] = {"path": "inbox", "stream": "s", "profile": "cap"}
    path.write_text(yaml.safe_dump(streaming | {"checkpoint": None}))
    assert pair.start().wait(600) == codes.REFUSED, pair.errors()
    assert "in all: 4 documents, 2 handed over, 1 dead letter" in pair.errors()
    assert "document 'd.xml' is not handed over: the record exceeds" in pair.errors()
    until(lambda: (pair.notified("big"), pair.notified("severe")) == (["b.xml.gz"], ["stated"]), "both webhooks")

    path.write_text(yaml.safe_dump(streaming))
    assert pair.start().wait(600) == codes.REFUSED, pair.errors()
    path.write_text(yaml.safe_dump(streaming | {"prefilter": False}))
    command = [sys.executable, "-m", "sardonyx", "run", "--config", str(path)]
    done = subprocess.run(command, capture_output=True, text=True, cwd=pair.folder)
    assert "began with prefilter: use a new checkpoint" in done.stderr
    assert len(pair.received["/behind"]) == 2


@pytest.mark.spark
@pytest.mark.soak
def test_killed_while_subscriptions_change(pair: Pair) -> None:
    """In turn, the driver dies after a batch that Spark then replays, and at a random moment."""

    def check_running() -> None:
        assert spark.poll() is None, pair.errors()

    pick = random.Random(1)
    for number in range(6):
        (pair.folder / "die").unlink(missing_ok=True)
        pair.publish()
        spark = pair.start("-c", DEADLY)
        pair.check(check_running)
        pair.change(CHANGES[number % len(CHANGES)])
        if number % 2 == 0:
            (pair.folder / "die").touch()
        pair.publish()
        if number % 2:
            time.sleep(pick.random())
            os.killpg(spark.pid, signal.SIGKILL)
        assert spark.wait(600) == -signal.SIGKILL, pair.errors()
    spark = pair.start()
    pair.publish()
    pair.check(check_running)
    handed_over = [dict(record.headers())["sardonyx-name"] for record in pair.admin.read(pair.wanted)]
    assert len(set(handed_over)) < len(handed_over), "no batch was replayed"
    print(f"{pair.rounds * len(documents(0))} documents, {len(pair.received['/behind'])} notifications")
