"""Mail through a server with STARTTLS and a password, and what the service reports after an outage."""

import asyncio
import smtplib
import socket
import ssl
import threading
from contextlib import contextmanager

import pytest

from sardonyx.service.connectors.apprise.channel import Channel
from sardonyx.service.contracts import ChannelSettings
from tests.service.channels.alerts import until
from tests.service.tenants.conftest import site  # noqa: F401
from tests.support.servers.certificates import make_certificates
from tests.support.servers.smtp import mail_server

# ruff: noqa: F811


def subscribe_and_publish(operator):
    operator.ok("PUT", "/v1/endpoints/ana", {"channel": "mail", "recipient": "ana@example.org"})
    operator.subscribe("notes", "/note", endpoint="ana")
    operator.publish("shop", "n1", "<note>one</note>")


def wait_until_delivered(operator):
    until(lambda: operator.get("/v1/endpoints/ana")["waiting"] == 0)


@pytest.mark.usefixtures("mailbox")  # it keeps smtplib from asking DNS
def test_mail_goes_through_starttls_with_a_password(site, tmp_path, monkeypatch):
    make_certificates(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "server.pem", tmp_path / "server.key")
    with mail_server(tls_context=tls, require_starttls=True, auth_required=True, auth_require_tls=True) as mailbox:
        operator = site.start()
        channel = {"kind": "mail", "host": "127.0.0.1", "port": mailbox.port, "encryption": "starttls"}
        channel |= {"sender_address": "alerts@example.org", "user": "alerts"}

        def answer_to_test(password):
            operator.ok("PUT", "/v1/channels/mail", channel | {"password": password})
            return operator.ok("POST", "/v1/channels/mail/test", {"recipient": "ana@example.org"})["answer"]

        assert "certificate" in answer_to_test("s3cret")
        assert mailbox.logins == []  # no password goes to a server that is not trusted
        monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
        assert "is refused" in answer_to_test("wrong password")
        operator.ok("PUT", "/v1/channels/mail", channel | {"password": "s3cret"})
        subscribe_and_publish(operator)
        wait_until_delivered(operator)
    assert (mailbox.subjects(), mailbox.logins[-1]) == (["notes: n1"], ("alerts", "s3cret"))


@contextmanager
def server_without_greeting(*, is_silent):
    """The port of a server that closes its first connection at once, or keeps it open and says nothing."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(60)
        if not is_silent:
            threading.Thread(target=lambda: listener.accept()[0].close(), daemon=True).start()
        yield listener.getsockname()[1]


@pytest.mark.parametrize("is_silent", [False, True])
def test_an_outage_before_the_greeting_leaves_no_problem(site, mailbox, monkeypatch, is_silent):
    connect = smtplib.SMTP.connect
    with server_without_greeting(is_silent=is_silent) as port:
        ports = iter([port])
        monkeypatch.setattr(smtplib.SMTP, "connect", lambda client, host, own: connect(client, host, next(ports, own)))
        operator = site.start(channels={"mail": {"url": mailbox.url(), "timeout_seconds": 1}})
        subscribe_and_publish(operator)
        wait_until_delivered(operator)
    assert operator.get("/v1/endpoints/ana/attempts")[-1]["status"] is None
    assert (mailbox.subjects(), operator.get("/v1/notices/conditions")) == (["notes: n1"], [])
    assert "twice" not in operator.get("/health")


def test_a_push_service_that_refuses_the_connection_has_got_nothing():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        channel = Channel("push", ChannelSettings(url=f"json://127.0.0.1:{closed.getsockname()[1]}/"))
        assert asyncio.run(channel.send(None, "title", "text", {})).is_unsent
