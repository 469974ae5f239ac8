"""Real message brokers for tests: RabbitMQ and Mosquitto from conda-forge, Artemis and ActiveMQ from Maven Central.

All listen only on loopback, keep their data in a given folder, and can be killed and started again.
"""

from __future__ import annotations

import contextlib
import getpass
import json
import os
import signal
import subprocess
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Self
from xml.sax.saxutils import quoteattr

from tests.support import conda
from tests.support.maven import jars
from tests.support.servers.certificates import CLIENT, KEY_PASSWORD, make_certificates
from tests.support.servers.kafka import free_port

RABBITMQ_VERSION, MOSQUITTO_VERSION, ARTEMIS_VERSION, CLASSIC_VERSION = "4.2.5", "2.0.20", "2.55.0", "6.1.7"
USER, PASSWORD = "tester", "p@ss/s3cret"
MESSAGE_BYTES = 4 * 2**20
"""The largest message that RabbitMQ takes."""


class MessageBroker:
    """A broker process. `with` starts it, and kills it at the end."""

    name: str
    ports: dict[str, int]
    """By connector."""
    tls_ports: dict[str, int]
    """These demand a client certificate."""
    _command: list[str]
    _started = "Server startup complete"
    _environment: dict[str, str] | None = None

    def __init__(self, folder: Path) -> None:
        folder.mkdir(exist_ok=True)
        self.folder, self.log = folder, folder / "broker.log"
        self.process: subprocess.Popen[bytes] | None = None
        make_certificates(folder)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    @property
    def client_certificate(self) -> dict[str, str]:
        """The settings of a connector for the TLS ports."""
        files = {"ca_file": "ca.pem", "certificate_file": f"{CLIENT}.pem", "key_file": f"{CLIENT}.key"}
        return {key: str(self.folder / name) for key, name in files.items()} | {"key_password": KEY_PASSWORD}

    def start(self, patience_s: float = 240) -> None:
        """Start it, and wait until it takes connections."""
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                self._command,
                cwd=self.folder,
                env=self._environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        deadline = time.monotonic() + patience_s
        try:
            while self._started not in (said := self.log.read_text(errors="replace")):
                assert self.process.poll() is None, said[-5000:]
                assert time.monotonic() < deadline, f"{self.name} did not start in {patience_s} s: {said[-5000:]}"
                time.sleep(0.1)
        except BaseException:
            self.kill()
            raise

    def stop(self) -> None:
        """SIGTERM, so that it saves its state."""
        assert self.process is not None
        self.process.terminate()
        self.process.wait(60)
        self.kill()

    def kill(self) -> None:
        """SIGKILL."""
        process, self.process = self.process, None
        if process is not None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait(30)


_RABBITMQ_SETTINGS = """
listeners.tcp.1 = 127.0.0.1:{ports[amqp091]}
listeners.ssl.1 = 127.0.0.1:{tls_ports[amqp091]}
mqtt.listeners.tcp.1 = 127.0.0.1:{ports[mqtt]}
mqtt.listeners.ssl.1 = 127.0.0.1:{tls_ports[mqtt]}
stomp.listeners.tcp.1 = 127.0.0.1:{ports[stomp]}
stomp.listeners.ssl.1 = 127.0.0.1:{tls_ports[stomp]}
ssl_options.cacertfile = {folder}/ca.pem
ssl_options.certfile = {folder}/server.pem
ssl_options.keyfile = {folder}/server.key
ssl_options.verify = verify_peer
ssl_options.fail_if_no_peer_cert = true
ssl_cert_login_from = common_name
mqtt.ssl_cert_login = true
stomp.ssl_cert_login = true
auth_mechanisms.1 = PLAIN
auth_mechanisms.2 = EXTERNAL
definitions.import_backend = local_filesystem
definitions.local.path = {folder}/definitions.json
cluster_name = tests
max_message_size = {message_bytes}
mqtt.max_packet_size_authenticated = {message_bytes}
mqtt.max_session_expiry_interval_seconds = 604800
log.console = true
log.console.use_colors = off
log.file = false
"""


class RabbitMQ(MessageBroker):
    """It speaks all four protocols, and accepts the client's certificate instead of a password."""

    name = "RabbitMQ"

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.ports, self.tls_ports = ({name: free_port() for name in ("amqp091", "mqtt", "stomp")} for _ in range(2))
        for ports in (self.ports, self.tls_ports):
            ports["amqp10"] = ports["amqp091"]
        rights = {"vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}
        definitions = {
            "vhosts": [{"name": "/"}],
            "users": [{"name": name, "password": PASSWORD, "tags": []} for name in (USER, CLIENT)],
            "permissions": [{"user": name, **rights} for name in (USER, CLIENT)],
        }
        (folder / "definitions.json").write_text(json.dumps(definitions))
        (folder / "rabbitmq.conf").write_text(_RABBITMQ_SETTINGS.format(message_bytes=MESSAGE_BYTES, **vars(self)))
        (folder / "enabled_plugins").write_text("[rabbitmq_mqtt, rabbitmq_stomp, rabbitmq_auth_mechanism_ssl].")
        (folder / "inetrc").write_text('{lookup, [file]}.\n{host, {127,0,0,1}, ["localhost"]}.\n')
        prefix = conda.installed(self.name, "rabbitmq-server", RABBITMQ_VERSION)
        self._command = [str(prefix / "lib/rabbitmq/sbin/rabbitmq-server")]
        self._environment = {
            "PATH": f"{prefix / 'bin'}{os.pathsep}{os.defpath}",
            "HOME": str(folder),
            "LANG": "C.UTF-8",
            "RABBITMQ_NODENAME": "rabbit@localhost",
            "RABBITMQ_CONFIG_FILE": str(folder / "rabbitmq.conf"),
            "RABBITMQ_CONF_ENV_FILE": str(folder / "absent"),
            "RABBITMQ_ADVANCED_CONFIG_FILE": str(folder / "absent.config"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(folder / "enabled_plugins"),
            "RABBITMQ_MNESIA_BASE": str(folder / "data"),
            "RABBITMQ_LOG_BASE": str(folder),
            "RABBITMQ_ALLOW_INPUT": "true",  # the script then becomes the Erlang VM, instead of its parent
            # With a name from the start, RabbitMQ does not set up distribution, which would bind all interfaces.
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-noinput -sname rabbit@localhost +S 1:1 +SDcpu 1:1 +SDio 2",
            # These also reach the VM that RabbitMQ runs every minute in order to start epmd.
            "ERL_FLAGS": f"-start_epmd false -dist_listen false -erl_epmd_port {free_port()}",
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(free_port()),
            "ERL_INETRC": str(folder / "inetrc"),
        }


_MOSQUITTO_SETTINGS = """
user {account}
password_file passwords
set_tcp_nodelay true
listener {tls_ports[mqtt]} 127.0.0.1
cafile ca.pem
certfile server.pem
keyfile server.key
require_certificate true
listener {ports[mqtt]} 127.0.0.1
"""


class Mosquitto(MessageBroker):
    """It speaks MQTT, and has its default limits unless `lines` of `mosquitto.conf` change them."""

    name = "Mosquitto"
    _started = f"{MOSQUITTO_VERSION} running"

    def __init__(self, folder: Path, *lines: str) -> None:
        super().__init__(folder)
        self.ports, self.tls_ports = {"mqtt": free_port()}, {"mqtt": free_port()}
        prefix = conda.installed(self.name, "mosquitto", MOSQUITTO_VERSION)
        self.programs = prefix / "bin"
        subprocess.run(
            [self.programs / "mosquitto_passwd", "-c", "-b", folder / "passwords", USER, PASSWORD], check=True
        )
        own = _MOSQUITTO_SETTINGS.format(account=getpass.getuser(), **vars(self))
        (folder / "mosquitto.conf").write_text("\n".join([own, *lines, ""]))
        self._command = [str(prefix / "sbin/mosquitto"), "-c", "mosquitto.conf"]


_ARTEMIS_SETTINGS = """<configuration xmlns="urn:activemq"><core xmlns="urn:activemq:core">
  <name>tests</name>
  <journal-type>NIO</journal-type>
  <jmx-management-enabled>false</jmx-management-enabled>
  <max-disk-usage>-1</max-disk-usage>
  <acceptors>
    <acceptor name="plain">tcp://127.0.0.1:{port}?{options}</acceptor>
    <acceptor name="tls">tcp://127.0.0.1:{tls_port}?{options};{tls}</acceptor>
  </acceptors>
  <address-settings>
    <address-setting match="#"><auto-delete-queues>false</auto-delete-queues></address-setting>
  </address-settings>
  <addresses>{addresses}</addresses>
</core></configuration>
"""


class Artemis(MessageBroker):
    """It speaks MQTT, AMQP 1.0 and STOMP on one port, and creates the queues that clients name."""

    name = "Artemis"

    def __init__(
        self, folder: Path, filters: Mapping[str, Mapping[str, str]] | None = None, java_options: Sequence[str] = ()
    ) -> None:
        """`filters` has, by address and queue, the filter of each queue that gets copies of the address's messages."""
        super().__init__(folder)
        port, tls_port = free_port(), free_port()
        self.ports, self.tls_ports = (dict.fromkeys(("mqtt", "amqp10", "stomp"), each) for each in (port, tls_port))
        export = "openssl pkcs12 -export -in server.pem -inkey server.key -out server.p12 -passout pass:unused"
        subprocess.run(export.split(), cwd=folder, check=True)
        tls = "sslEnabled=true;needClientAuth=true;keyStorePath=server.p12;keyStorePassword=unused"
        addresses = [
            f"<address name='{address}'><multicast>"
            + "".join(
                f"<queue name='{name}'><filter string={quoteattr(text)}/></queue>" for name, text in queues.items()
            )
            + "</multicast></address>"
            for address, queues in (filters or {}).items()
        ]
        settings = folder / "broker.xml"
        settings.write_text(
            _ARTEMIS_SETTINGS.format(
                port=port,
                tls_port=tls_port,
                options="protocols=AMQP,MQTT,STOMP;useEpoll=false",
                tls=f"{tls};trustStorePath=ca.pem;trustStoreType=PEMCA",
                addresses="".join(addresses),
            )
        )
        parts = ("server", "amqp-protocol", "mqtt-protocol", "stomp-protocol")
        modules = [("org.apache.artemis", f"artemis-{part}", ARTEMIS_VERSION) for part in parts]
        libraries = jars(f"artemis-{ARTEMIS_VERSION}", *modules, ("org.slf4j", "slf4j-simple", "2.0.17"))
        self._command = [*_java(folder, libraries, "ArtemisServer", java_options), settings.as_uri(), USER, PASSWORD]


class Classic(MessageBroker):
    """ActiveMQ Classic. It speaks MQTT 3.1.1, AMQP 1.0 and STOMP, without TLS, and accepts any login."""

    name = "ActiveMQ Classic"

    def __init__(self, folder: Path, java_options: Sequence[str] = ()) -> None:
        super().__init__(folder)
        self.ports = {name: free_port() for name in ("mqtt", "amqp10", "stomp")}
        parts = ("client", "broker", "kahadb-store", "amqp", "mqtt", "stomp")
        modules = [("org.apache.activemq", f"activemq-{part}", CLASSIC_VERSION) for part in parts]
        libraries = jars(f"activemq-{CLASSIC_VERSION}", *modules, ("org.slf4j", "slf4j-simple", "2.0.17"))
        urls = [f"{name.removesuffix('10')}://127.0.0.1:{port}" for name, port in self.ports.items()]
        self._command = [*_java(folder, libraries, "ClassicServer", java_options), *urls]


def _java(folder: Path, libraries: Path, main: str, java_options: Sequence[str]) -> list[str]:
    (folder / "hosts").write_text(f"127.0.0.1 localhost {os.uname().nodename}\n")  # instead of DNS
    options = ["-Xmx1g", "-XX:+UseSerialGC", "-Djdk.net.hosts.file=hosts", "-Djava.net.preferIPv4Stack=true"]
    options += ["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", *java_options, "-cp", f"{libraries}/*"]
    return ["java", *options, str(Path(__file__).with_name(f"{main}.java"))]
