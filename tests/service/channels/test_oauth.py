"""XOAUTH2 with client credentials, against a token server and a mail server on loopback."""

import asyncio
import json
import logging
import ssl
import threading
from base64 import b64decode
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_network
from types import SimpleNamespace
from urllib.parse import parse_qsl, unquote_plus

import pytest
import yaml
from aiosmtpd.smtp import AuthResult

from sardonyx.errors import SettingsError
from sardonyx.service.connectors.apprise.channel import Channel
from sardonyx.service.contracts import ChannelSettings
from sardonyx.service.settings import ServiceSettings
from sardonyx.store.service import channels
from tests.service.channels.alerts import until
from tests.service.tenants.conftest import site  # noqa: F401
from tests.service.tenants.visitor import Visitor, text_of
from tests.support import manual
from tests.support.servers.certificates import make_certificates
from tests.support.servers.smtp import mail_server

# ruff: noqa: F811

SECRET = "s3cret +:%&ü"
SENDER = "alerts@example.org"
MAIL = "/v1/channels/mail"
LOOPBACK = [ip_network("127.0.0.0/8")]


class TokenHandler(BaseHTTPRequestHandler):
    def do_POST(self):
        server = self.server
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        server.requests.append(form)
        client = [form.get("client_id"), form.get("client_secret")]
        if server.takes_basic:
            basic = b64decode(self.headers.get("Authorization", "").removeprefix("Basic ")).decode()
            client = list(map(unquote_plus, basic.split(":")))
        if server.response:
            status, fields = server.response
        elif client == ["app", SECRET]:
            server.valid.add(token := f"s3cret-token-{len(server.requests)}{server.padding}")
            status, fields = 200, {"access_token": token, "token_type": "Bearer", **server.expiry}
        else:
            status, fields = 401, {"error": "invalid_client", "error_description": f"not {form.get('client_secret')}"}
        self.send_response(status)
        self.send_header("Location", "/elsewhere")
        self.end_headers()
        self.wfile.write(json.dumps(fields).encode())

    def log_message(self, *_):
        """Say nothing."""


@contextmanager
def token_server(mailbox, tls=None):
    """Issues tokens that the mailbox accepts while they are in `valid`. Its `oauth` has a client's settings."""
    with ThreadingHTTPServer(("127.0.0.1", 0), TokenHandler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        server.requests, server.valid, server.response = [], set(), None
        server.takes_basic, server.padding, server.expiry = True, "", {"expires_in": 3600}
        url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}/token"
        server.oauth = {"token_url": url, "client_id": "app", "client_secret": SECRET, "scope": "mail send"}
        mailbox.accepts_token = server.valid.__contains__
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture
def issuer(mailbox):
    with token_server(mailbox) as server:
        yield server


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    """The seconds by which tokens age."""
    clock = SimpleNamespace(now=0)
    monkeypatch.setattr("sardonyx.service.connectors.apprise.smtp.oauth.monotonic", lambda: clock.now)
    return clock


@pytest.fixture(autouse=True)
def no_secret_is_logged(caplog, monkeypatch, tmp_path):
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "trusted.pem"))  # loading the system's certificates is slow
    caplog.set_level(logging.DEBUG)
    yield
    records = [record for record in caplog.get_records("call") if record.name != "mail.log"]  # the test's server
    assert not [record for record in records if "s3cret" in record.getMessage()]


def oauth_channel(url, oauth, networks=LOOPBACK, **settings):
    return Channel("c", ChannelSettings(url=url, oauth=oauth, **settings), networks)


def send(channel):
    return asyncio.run(channel.send("ana@example.org", "Title", "Text", {}, is_urgent=True))


def test_concurrent_mails_share_one_token(mailbox, issuer):
    async def run():
        channel = oauth_channel(mailbox.url(), issuer.oauth)
        return await asyncio.gather(*(channel.send(f"r{n}@example.org", "Title", "Text", {}) for n in range(12)))

    assert [outcome.status for outcome in asyncio.run(run())] == [250] * 12
    assert issuer.requests == [{"grant_type": "client_credentials", "scope": "mail send"}]
    assert mailbox.logins == [(SENDER, "s3cret-token-1")] * 12


@pytest.mark.parametrize(("expiry", "renewal"), [({"expires_in": 600}, 540), ({"expires_in": "40"}, 20), ({}, 3540)])
def test_a_token_is_renewed_before_it_expires(mailbox, issuer, clock, expiry, renewal):
    issuer.expiry, channel = expiry, oauth_channel(mailbox.url("bot%40example.org@"), issuer.oauth)
    for seconds in (0, renewal - 1, renewal):
        clock.now = seconds
        assert send(channel).is_accepted
    assert mailbox.logins == [("bot@example.org", f"s3cret-token-{number}") for number in (1, 1, 2)]


def test_a_refused_token_is_replaced_once_a_minute(mailbox, issuer, clock):
    channel = oauth_channel(mailbox.url(), issuer.oauth)
    assert send(channel).is_accepted
    issuer.valid.clear()
    outcome = send(channel)
    assert (outcome.verdict, outcome.status, outcome.text) == ("retry", 535, "5.7.3 *** is refused")
    assert (outcome.is_unsent, outcome.is_channel_fault, len(issuer.requests)) == (True, True, 1)
    clock.now = 60
    assert send(channel).is_accepted
    assert (len(issuer.requests), len(mailbox.mails)) == (2, 2)


def test_a_network_error_after_a_refused_token_is_named_without_the_token(mailbox, issuer, clock):
    async def refuse_then_hang_up(server, arguments):
        if len(issuer.requests) > 1:
            server.transport.abort()
        return AuthResult(success=False, handled=False, message="535 5.7.3 s3cret-token-1 is refused")

    channel = oauth_channel(mailbox.url(), issuer.oauth)
    assert send(channel).is_accepted
    clock.now, mailbox.auth_XOAUTH2 = 60, refuse_then_hang_up
    assert send(channel).text in ("Connection unexpectedly closed", "Connection reset by peer")


def test_a_server_that_wants_the_secret_in_the_form_is_remembered(mailbox, issuer, clock):
    issuer.takes_basic, channel = False, oauth_channel(mailbox.url(), issuer.oauth)
    assert send(channel).is_accepted
    clock.now = 3600
    assert send(channel).is_accepted
    assert ["client_secret" in form for form in issuer.requests] == [False, True, True]


@pytest.mark.parametrize(
    ("response", "reason"),
    [
        ((400, {"error": "invalid_scope", "error_description": f"for {SECRET}"}), "HTTP 400: invalid_scope: for ***"),
        ((503, "busy"), "HTTP 503"),
        ((307, {}), "give the final URL"),
        ((200, ["s3cret"]), "a valid access_token"),
        ((200, {"access_token": "s3cret\x01"}), "a valid access_token"),
        ((200, {"access_token": "s3cret", "token_type": "mac"}), "not Bearer"),
        ((200, "x" * 2**18), "more than 262,144 bytes"),
    ],
)
def test_a_failure_of_the_token_server_is_named_and_retried_later(mailbox, issuer, clock, response, reason):
    issuer.response, channel = response, oauth_channel(mailbox.url(), issuer.oauth)
    for outcome in (send(channel), send(channel)):
        assert (outcome.verdict, outcome.is_unsent, outcome.is_channel_fault) == ("retry", True, True)
        assert outcome.text.endswith(reason)
    assert (len(issuer.requests), mailbox.logins) == (1, [])
    issuer.response, clock.now = None, 10
    assert send(channel).is_accepted


def test_a_token_server_that_hangs_is_named(mailbox, issuer):
    issuer.shutdown()  # its socket still listens
    channel = oauth_channel(mailbox.url(), issuer.oauth, timeout_seconds=0.1)
    channel.settings = channel.settings.model_copy(update={"timeout_seconds": 60})
    assert send(channel).text == "no access token from oauth.token_url: no response within 0.05 s"


def test_an_internal_token_server_needs_allowed_networks(site, mailbox, issuer):
    with pytest.raises(SettingsError, match=r"channels\.c\.oauth\.token_url: .*allowed_networks"):
        oauth_channel(mailbox.url(), issuer.oauth, ())
    named = issuer.oauth | {"token_url": issuer.oauth["token_url"].replace("127.0.0.1", "localhost")}
    operator = site.start(allowed_networks=[], channels={"mail": {"url": mailbox.url(), "oauth": named}})
    assert "is an internal address" in operator.ok("POST", f"{MAIL}/test", {"recipient": SENDER})["answer"]
    assert issuer.requests == []


@pytest.mark.usefixtures("mailbox")  # it keeps smtplib from asking DNS
@pytest.mark.parametrize("mode", ["starttls", "ssl"])
def test_a_long_token_goes_only_over_verified_tls(tmp_path, monkeypatch, mode):
    make_certificates(tmp_path)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "server.pem", tmp_path / "server.key")
    options = {"tls": tls} if mode == "ssl" else {"tls_context": tls, "require_starttls": True}
    with mail_server(long_lines=True, **options) as mailbox:
        url = f"{mailbox.url()}&mode={mode}"
        with token_server(mailbox) as issuer:
            assert send(oauth_channel(url, issuer.oauth)).text.startswith("TLS: ")
            assert mailbox.logins == []
            assert send(oauth_channel(f"{url}&verify=no", issuer.oauth)).is_accepted
        with token_server(mailbox, tls) as issuer:
            issuer.padding = "x" * 2500
            assert "certificate is not trusted" in send(oauth_channel(url, issuer.oauth)).text
            monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
            assert send(oauth_channel(url, issuer.oauth)).is_accepted


def test_a_mail_server_without_xoauth2_gets_no_mail(issuer):
    with mail_server(auth_exclude_mechanism=["XOAUTH2"]) as mailbox:
        assert "does not offer a login with XOAUTH2" in send(oauth_channel(mailbox.url(), issuer.oauth)).text
    assert mailbox.mails == []


@pytest.mark.parametrize(
    ("url", "changes", "reason"),
    [
        ("ntfy://push.example.org/t", {}, "only for SMTP"),
        ("mailtos://ana:s3cret@example.org", {}, "no password"),
        ("mailto://ana@example.org", {}, "needs STARTTLS or TLS"),
        ("", {"token_url": "http://login.example.org/s3cret"}, "starts with https://"),
        ("", {"token_url": "https://login.example.org:s3cret"}, "starts with https://"),
        ("", {"token_url": "https://app:s3cret@login.example.org"}, "no credentials"),
        ("", {"client_secret": "${NOT_SET_ANYWHERE}"}, "oauth.client_secret needs the variable NOT_SET_ANYWHERE"),
        ("", {"client_secret": ["s3cret"]}, "oauth.client_secret: it must be"),
        ("", {"client_id": " "}, "oauth.client_id is empty"),
        ("", {"secret": "s3cret"}, "oauth.secret is not a setting"),
    ],
)
def test_bad_settings_are_refused_without_being_quoted(url, changes, reason):
    oauth = {"token_url": "https://login.example.org", "client_id": "app", "client_secret": SECRET} | changes
    with pytest.raises(SettingsError, match=reason) as error:
        settings = ServiceSettings(channels={"c": {"url": url or "mailtos://ana@example.org", "oauth": oauth}})
        assert "s3cret" not in repr(settings) + repr(settings.channels["c"].oauth)
        Channel("c", settings.channels["c"])
    assert "s3cret" not in str(error.value)


def test_the_settings_of_the_guide_deliver_notifications(site, mailbox, issuer, monkeypatch):
    for name, value in {"TENANT_ID": "t", "CLIENT_ID": "app", "CLIENT_SECRET": SECRET}.items():
        monkeypatch.setenv(name, value)
    (text,) = manual.code(manual.read("guides/delivery.md", "Log in to a mail server with OAuth"), "yaml")
    mail = yaml.safe_load(text)["channels"]["mail"]
    assert oauth_channel(**mail).takes_recipient
    mail["url"], mail["oauth"]["token_url"] = mailbox.url(), issuer.oauth["token_url"]
    operator = site.start(channels={"mail": mail})
    operator.ok("PUT", "/v1/endpoints/bo", {"channel": "mail", "recipient": "bo@example.org"})
    operator.subscribe("notes", "/note", stream="shop", endpoint="bo")
    operator.publish("shop", "n1", "<note/>")
    until(lambda: mailbox.mails)
    assert (mailbox.subjects(), mailbox.logins) == (["notes: n1"], [(SENDER, "s3cret-token-1")])


@pytest.fixture
def fields(mailbox):
    return {"kind": "mail", "host": "127.0.0.1", "port": mailbox.port, "encryption": "none", "sender_address": SENDER}


def test_a_stored_client_secret_goes_only_to_its_servers(site, mailbox, issuer, fields):
    def refusal(**changes):
        return operator.refused(422, "PUT", MAIL, fields | changes)

    operator, kept = site.start(), issuer.oauth | {"client_secret": None}
    operator.ok("PUT", MAIL, fields | {"user": "bot", "password": "s3cret"})
    assert refusal(user="bot", oauth=kept) == "oauth.client_secret is empty"
    assert "not both" in refusal(user="bot", password="s3cret", oauth=issuer.oauth)
    for name in issuer.oauth:
        assert "environment variables" in refusal(oauth=issuer.oauth | {name: "${NAME}"})
        assert "s3cret" not in refusal(oauth=issuer.oauth | {name: "s3cret" * 400})
    assert "s3cret" not in str(operator.ok("PUT", MAIL, fields | {"oauth": issuer.oauth}))
    for name in ("token_url", "client_id", "scope"):
        assert "type the client secret again" in refusal(oauth=kept | {name: f"{kept[name]}2"})
    assert "type the client secret again" in refusal(host="localhost", oauth=kept)
    assert "both user and password" in refusal(user="bot")
    operator.ok("PUT", MAIL, operator.get(MAIL)["fields"] | {"user": "bot@example.org"})
    assert "s3cret" not in str(channels.load(site.service.store)["mail"].fields)
    assert site.start().ok("POST", f"{MAIL}/test")["sent"]
    assert mailbox.logins == [("bot@example.org", "s3cret-token-1")]


def test_the_console_adds_and_changes_an_oauth_client(site, issuer, fields):
    def post(path, **changes):
        page = visitor.post(path, **fields | client | changes)
        assert "s3cret" not in page.text
        return text_of(page)

    client = dict(issuer.oauth)
    client["password"] = client.pop("client_secret")
    visitor = Visitor(site, site.start().key)
    assert "invalid_client: not ***. Check token URL" in post("/channels", password="wrong-s3cret", do="test")
    assert "no credentials" in post("/channels", name="mail", token_url="https://app:s3cret@login.example.org")
    assert "The channel mail is saved" in post("/channels", name="mail")
    page = visitor.get("/channels/mail").text
    assert {name for name, value in issuer.oauth.items() if f'value="{value}"' in page} == {
        "token_url",
        "client_id",
        "scope",
    }
    assert "s3cret" not in page
    assert "The test was sent" in post("/channels/mail", password="", do="test")
    assert "is saved" in post("/channels/mail", **dict.fromkeys(client, ""))
    assert not site.operator.get(MAIL)["has_secret"]
