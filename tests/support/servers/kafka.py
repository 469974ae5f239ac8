"""A real Kafka for tests, in a folder of its own: fetched from Maven Central by the Ivy that comes with PySpark."""

from __future__ import annotations

import base64
import contextlib
import json
import secrets
import socket
import subprocess
import threading
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

from tests.support.maven import jars

VERSION = "4.4.0"

ACCOUNTS = [f"user{number}" for number in range(1000)]
"""Users with the password `s3cret` and no ACLs. A client of the plaintext listener is the administrator."""

TOKEN_KEY = b"the key that signs the tokens of the tests"
"""The listener `USERS` verifies OAuth tokens with it, by HS256. The listener `FAR` takes only unsigned tokens."""

PROPERTIES = """
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=127.0.0.1:{controller}
listeners=PLAINTEXT://127.0.0.1:{port},FAR://127.0.0.1:{far},CONTROLLER://127.0.0.1:{controller},\
USERS://127.0.0.1:{users}
advertised.listeners=PLAINTEXT://127.0.0.1:{port},FAR://127.0.0.1:{line},CONTROLLER://127.0.0.1:{controller},\
USERS://127.0.0.1:{users}
inter.broker.listener.name=PLAINTEXT
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,FAR:SASL_PLAINTEXT,USERS:SASL_PLAINTEXT
listener.name.far.sasl.enabled.mechanisms=PLAIN,OAUTHBEARER
listener.name.far.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
    required unsecuredLoginStringClaim_sub="unused";
listener.name.far.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
    required user_far="s3cret" {accounts};
listener.name.users.sasl.enabled.mechanisms=PLAIN,OAUTHBEARER
listener.name.users.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
    required;
listener.name.users.oauthbearer.sasl.server.callback.handler.class=\
org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler
sasl.oauthbearer.jwks.endpoint.url=file:{folder}/keys.json
sasl.oauthbearer.expected.audience=kafka
sasl.oauthbearer.expected.issuer=tests
listener.name.users.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required {accounts};
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
log.dirs={folder}/data
# 79 years: no record expires for its old timestamp, but a site's checks still see a limited retention.
log.retention.ms=2500000000000
auto.create.topics.enable=false
group.initial.rebalance.delay.ms=0
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
"""


def _jars() -> Path:
    """The folder with Kafka's jars, filled when it is first asked for."""
    # Without a binding of slf4j Kafka logs nothing, errors included.
    modules = (("org.apache.kafka", "kafka_2.13", VERSION), ("org.slf4j", "slf4j-simple", "1.7.36"))
    return jars(f"kafka-{VERSION}", *modules)


def free_port() -> int:
    """A port that nobody listens on, below the ephemeral range.

    Clients retry the port of a stopped server. An ephemeral port may by then be that of a Spark result, whose server
    accepts only one connection.
    """
    while True:
        with socket.socket() as one, contextlib.suppress(OSError):
            one.bind(("127.0.0.1", port := 12_000 + secrets.randbelow(20_000)))
            return port


class Line:
    """A way to Kafka that needs a password and can be cut: `settings` lead there only while `open` is in force."""

    def __init__(self, port: int, far: int) -> None:
        login = {"sasl.mechanism": "PLAIN", "sasl.username": "far", "sasl.password": "${FAR_PASSWORD}"}
        self.settings = {"bootstrap.servers": f"127.0.0.1:{port}", "security.protocol": "SASL_PLAINTEXT", **login}
        self._port, self._far = port, far

    @contextlib.contextmanager
    def open(self) -> Iterator[None]:
        """Carry bytes both ways until the end of the block, which cuts all connections."""
        sockets: list[socket.socket] = []

        def carry(one: socket.socket, other: socket.socket) -> None:
            with contextlib.suppress(OSError):
                while data := one.recv(65536):
                    other.sendall(data)
            for each in (one, other):
                with contextlib.suppress(OSError):
                    each.shutdown(socket.SHUT_RDWR)

        def accept() -> None:
            with contextlib.suppress(OSError):
                while True:
                    near, _ = door.accept()
                    far = socket.create_connection(("127.0.0.1", self._far))
                    sockets.extend((near, far))
                    for pair in ((near, far), (far, near)):
                        threading.Thread(target=carry, args=pair, daemon=True).start()

        door = socket.create_server(("127.0.0.1", self._port))
        thread = threading.Thread(target=accept, daemon=True)
        thread.start()
        try:
            yield
        finally:
            for each in (door, *sockets):
                with contextlib.suppress(OSError):
                    each.shutdown(socket.SHUT_RDWR)
            thread.join()
            for each in (door, *sockets):
                each.close()


@contextlib.contextmanager
def running(folder: Path) -> Iterator[str]:
    """A Kafka that keeps its data in a folder; gives `bootstrap.servers`."""
    with running_far(folder) as (servers, _):
        yield servers


@contextlib.contextmanager
def running_far(folder: Path) -> Iterator[tuple[str, Line]]:
    """The same, with a second way to it that a test can cut."""
    with running_node(folder) as (server, line):
        yield f"127.0.0.1:{server.port}", line


@contextlib.contextmanager
def running_node(folder: Path) -> Iterator[tuple[Node, Line]]:
    """Like `running_far`, but gives the broker, which a test may restart."""
    ports = {name: free_port() for name in ("port", "controller", "far", "line", "users")}
    properties = folder / "kafka.properties"
    accounts = " ".join(f'user_{name}="s3cret"' for name in ACCOUNTS)
    properties.write_text(PROPERTIES.format(folder=folder, accounts=accounts, **ports))
    key = {"kty": "oct", "kid": "tests", "k": base64.urlsafe_b64encode(TOKEN_KEY).decode()}
    (folder / "keys.json").write_text(json.dumps({"keys": [key]}))
    server = Node(properties, ports["port"], heap_mb=512)
    server.format(cluster_id(), "--standalone")
    server.start()
    try:
        server.wait()
        yield server, Line(ports["line"], ports["far"])
    finally:
        server.kill()


def cluster_id() -> str:
    """A new one. It must not begin with a hyphen, or it would be taken for an option."""
    return base64.urlsafe_b64encode(b"\0" + uuid.uuid4().bytes[1:]).decode().rstrip("=")


class Node:
    """One Kafka process, which logs to `kafka.log` beside its properties."""

    def __init__(self, properties: Path, port: int, heap_mb: int) -> None:
        self.port, self._properties, self._log = port, str(properties), properties.with_name("kafka.log")
        options = ["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
        options.append(f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{properties.parent}/keys.json")
        self._java = ["java", f"-Xmx{heap_mb}m", *options, "-cp", f"{_jars()}/*"]
        self._process: subprocess.Popen[bytes] | None = None

    def format(self, cluster: str, *options: str) -> None:
        made = [*self._java, "kafka.tools.StorageTool", "format", *options, "-t", cluster, "-c", self._properties]
        subprocess.run(made, check=True, stdout=subprocess.DEVNULL)

    def start(self) -> None:
        with open(self._log, "ab") as log:
            self._process = subprocess.Popen([*self._java, "kafka.Kafka", self._properties], stdout=log, stderr=log)

    def wait(self, patience_s: float = 120) -> None:
        """Until it listens."""
        assert self._process is not None
        deadline = time.monotonic() + patience_s
        while True:
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port), 1):
                return
            assert self._process.poll() is None, self._log.read_text()
            assert time.monotonic() < deadline, f"Kafka did not start in {patience_s} s"
            time.sleep(0.1)

    def kill(self) -> None:
        """SIGKILL, also at the end of a test: flushing thousands of partitions is slow."""
        if self._process is not None:
            self._process.kill()
            self._process.wait(30)
