"""Channels that the operator adds, changes and removes while the service runs."""

import asyncio
import logging
import re
import socket
import sys

import pytest
from requests.adapters import HTTPAdapter

from sardonyx.service.accounts import channels
from sardonyx.service.connectors.apprise.channel import Channel
from sardonyx.service.connectors.apprise.fields import fields_of
from sardonyx.service.operations.backup import backup, restore
from sardonyx.service.settings import ServiceSettings
from tests.service.channels.alerts import until
from tests.service.clock import SimulatedClock
from tests.service.conftest import make
from tests.service.tenants.conftest import User, on_both, site  # noqa: F401
from tests.service.tenants.visitor import Visitor, text_of

# ruff: noqa: F811

PASSWORD = "s3cret p@ss:/?#&%41+${HOME}{recipient}§ü密\xa0\t "
MAIL = "/v1/channels/mail"
SLACK = "https://hooks.slack.com/services/T0001/B0002/s3cretToken"


@pytest.fixture
def plain(mailbox):
    return {
        "kind": "mail", "host": "127.0.0.1", "port": mailbox.port, "encryption": "none",
        "sender_address": "alerts+x@example.org",
    }  # fmt: skip


@pytest.fixture
def login(plain):
    return {**plain, "user": "ana@example.org", "password": PASSWORD}


def subscribe(user, channel="mail", recipient="bo@example.org"):
    user.ok("PUT", "/v1/endpoints/bo", {"channel": channel, "recipient": recipient})
    user.subscribe("notes", "/note", stream="shop", endpoint="bo")


@on_both
def test_a_channel_delivers_at_once_and_after_a_restart(site, mailbox, login):
    operator = site.start()
    assert operator.ask("PUT", MAIL, {**login, "sender_name": "Lake, Alerts"}).status_code == 201
    subscribe(operator)
    operator.publish("shop", "n1", "<note>one</note>")
    until(lambda: mailbox.mails)
    site.start().publish("shop", "n2", "<note>two</note>")
    until(lambda: len(mailbox.mails) == 2)
    assert mailbox.subjects() == ["notes: n1", "notes: n2"]
    assert mailbox.mails[1]["From"] == '"Lake, Alerts" <alerts+x@example.org>'
    assert mailbox.mails[1].recipients == ["bo@example.org"]
    assert mailbox.logins == [("ana@example.org", PASSWORD)] * 2


def test_a_backup_has_the_channels(site, mailbox, login, tmp_path):
    site.start().ok("PUT", MAIL, login)
    backup(site.service.settings, tmp_path / "backup.db")
    site.folder = tmp_path / "elsewhere"
    restore(ServiceSettings(data=site.folder / site.service.settings.data.name), tmp_path / "backup.db")
    assert site.start().ok("POST", f"{MAIL}/test")["sent"]
    assert mailbox.logins == [("ana@example.org", PASSWORD)]


@pytest.mark.parametrize("host", ["smtp.gmail.com", "mail_1", "::1"])
@pytest.mark.parametrize(("encryption", "mode", "port"), [("starttls", "starttls", 587), ("tls", "ssl", 465)])
def test_apprise_reads_the_fields_as_they_were_typed(login, host, encryption, mode, port):
    fields = fields_of({**login, "host": host, "port": None, "encryption": encryption})
    plugin = Channel("mail", fields.settings(PASSWORD))._plugin("bo@example.org")
    assert (plugin.smtp_host, plugin.port, plugin.secure_mode, plugin.verify_certificate) == (host, port, mode, True)
    assert (plugin.user, plugin.password) == ("ana@example.org", PASSWORD)


def test_a_failed_test_names_the_cause_and_stores_nothing(site, mailbox, login):
    def cause(recipient=None, **changes):
        result = operator.ok("POST", f"{MAIL}/test", {"fields": login | changes, "recipient": recipient})
        assert not result["sent"]
        return result["answer"]

    operator = site.start()
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        port = closed.getsockname()[1]
        assert cause(port=port) == f"127.0.0.1, port {port}: Connection refused. Check server and port."
    assert cause(password="wrong-s3cret").endswith("SMTP 535 5.7.8 *** is refused. Check user and password.")
    assert "STARTTLS extension not supported by server. Check that port and encryption" in cause(encryption="starttls")
    assert "Check that port and encryption fit" in cause(encryption="tls")
    mailbox.refuse_recipient = lambda address: "550 5.1.1 no such user"
    assert cause("nobody@example.org").endswith("SMTP 550 5.1.1 no such user.")
    assert (operator.get("/v1/channels"), mailbox.mails) == ([], [])


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"host": "smtp://ana:s3cret@example.org"}, "a name or IP address alone"),
        ({"host": "127.0.0.1&bcc=eve@example.org"}, "a name or IP address alone"),
        ({"port": 0}, "port"),
        ({"sender_address": "a@example.org\r\nBcc: eve@example.org"}, "one plain mail address"),
        ({"sender_name": "a\r\nBcc: eve@example.org"}, "sender_name"),
        ({"user": ""}, "both user and password"),
        ({"password": None}, "both user and password"),
        ({"password": "s3cret\0"}, "U+0000"),
        ({"password": "s3cret" * 200}, "password"),
        ({"kind": "push", "server": "https://ntfy.example.org/s3cret"}, "without a topic"),
        ({"kind": "chat"}, "webhook URL"),
        ({"kind": "chat", "url": "https://example.org/s3cret"}, "knows no service"),
        ({"kind": "chat", "url": "json://127.0.0.1/${HOME}"}, "environment variables"),
        ({"kind": "chat", "url": f"{SLACK}?%54emplate=s3cret.json"}, "may read a file"),
        ({"kind": "chat", "url": "tgram://s3cret/1"}, "knows no service"),
    ],
)
def test_bad_fields_are_refused_without_being_quoted(site, login, fields, reason):
    detail = site.start().refused(422, "PUT", MAIL, fields if "kind" in fields else login | fields)
    assert reason in detail
    assert "s3cret" not in detail


def test_a_stored_password_goes_only_to_its_server(site, mailbox, login, plain):
    operator, kept = site.start(), {**login, "password": None}
    operator.ok("PUT", MAIL, login)
    assert operator.ok("PUT", MAIL, {**kept, "sender_name": "Lake"})["has_secret"]
    for change in ({"host": "localhost"}, {"port": mailbox.port + 1}):
        assert "type the password again" in operator.refused(422, "PUT", MAIL, kept | change)
        assert "type the password again" in operator.refused(422, "POST", f"{MAIL}/test", {"fields": kept | change})
    assert operator.ok("POST", f"{MAIL}/test")["sent"]
    assert (mailbox.logins, mailbox.mails[0].recipients) == ([(login["user"], PASSWORD)], [login["sender_address"]])
    operator.ok("PUT", MAIL, {**kept, "encryption": "tls", "port": None})
    assert "type the password again" in operator.refused(422, "PUT", MAIL, {**kept, "port": 465})
    assert not operator.ok("PUT", MAIL, {"kind": "push", "server": "http://127.0.0.1:9"})["has_secret"]
    operator.ok("PUT", MAIL, login)
    assert not operator.ok("PUT", MAIL, plain)["has_secret"]


def test_a_correction_delivers_what_waited_without_the_backoff(site, mailbox, login):
    operator = site.start(SimulatedClock())
    operator.ok("PUT", MAIL, {**login, "password": "wrong"})
    subscribe(operator)
    operator.publish("shop", "n1", "<note>one</note>")
    until(lambda: operator.get("/v1/endpoints/bo")["attempts"])
    operator.ok("PUT", MAIL, login)
    until(lambda: operator.get("/v1/endpoints/bo")["waiting"] == 0)
    assert mailbox.subjects() == ["notes: n1"]


def test_a_new_url_resumes_the_endpoints_that_the_revoked_one_paused(site, vendor):
    operator = site.start()
    operator.ok("PUT", "/v1/channels/desk", {"kind": "chat", "url": SLACK})
    subscribe(operator, "desk", None)
    operator.ok("PUT", "/v1/endpoints/resting", {"channel": "desk"})
    operator.ok("POST", "/v1/endpoints/resting/pause")
    vendor.respond = lambda texts: (404, "no_service", {})
    operator.publish("shop", "n1", "<note>one</note>")
    until(lambda: operator.get("/v1/endpoints/bo")["paused_at"])
    vendor.respond = lambda texts: (200, "ok", {})
    operator.ok("PUT", "/v1/channels/desk", {"kind": "chat", "url": f"{SLACK}2"})
    assert [each["endpoint_id"] for each in operator.get("/v1/endpoints") if each["paused_at"]] == ["resting"]
    until(lambda: operator.get("/v1/endpoints/bo")["waiting"] == 0)


def test_a_new_tenant_does_not_inherit_the_chat_of_a_removed_namesake(site):
    operator = site.start()
    site.tenant("acme")
    operator.ok("PUT", "/v1/channels/desk", {"kind": "chat", "url": SLACK, "tenants": ["acme", "other"]})
    operator.ok("DELETE", "/v1/tenants/acme")
    assert [len(site.tenant(name).get("/v1/channels")) for name in ("acme", "other")] == [0, 1]
    stored = operator.get("/v1/channels/desk")
    assert (stored["fields"]["tenants"], stored["has_secret"]) == (["other"], True)


def test_a_service_that_takes_over_has_the_latest_channels(tmp_path, database, plain):
    async def run():
        active = make(tmp_path / "active", store=database)
        await channels.put(active.stages, "removed", fields_of(plain))
        waiting = make(tmp_path / "waiting", store=database)
        await channels.remove(active.stages, "removed")
        await channels.put(active.stages, "added", fields_of(plain))
        await active.close()
        await waiting.start()
        await waiting.close()
        return [each.name for each in waiting.stages.channels.usable_by(None)]

    assert asyncio.run(run()) == ["added"]


def test_the_webhook_of_a_self_hosted_chat_gets_advice_that_works(site, vendor):
    operator, path = site.start(), "/v1/channels/desk"
    advice = operator.refused(422, "PUT", path, {"kind": "chat", "url": "https://chat.example.org/hooks/s3cret"})
    url = re.search(r"mmosts://\S+", advice)[0].replace("HOST", "chat.example.org").replace("TOKEN", "s3cret")
    assert operator.ok("PUT", path, {"kind": "chat", "url": url})["service"] == "Mattermost"
    assert operator.ok("POST", f"{path}/test")["sent"]


def test_no_change_cuts_an_endpoint_off(site, mailbox, plain):
    operator = site.start()
    operator.ok("PUT", MAIL, plain)
    acme = site.tenant("acme")
    assert acme.get("/v1/channels") == []
    operator.ok("PUT", MAIL, {**plain, "tenants": ["acme"]})
    subscribe(acme)
    assert mailbox.subjects() == ["Confirm your notifications"]
    assert "'@acme:bo' uses this channel" in operator.refused(409, "DELETE", MAIL)
    assert "its tenant is not among" in operator.refused(409, "PUT", MAIL, plain)
    chat = {"kind": "chat", "url": "ntfy://127.0.0.1:9/{recipient}", "tenants": None}
    assert "of the kind mail" in operator.refused(409, "PUT", MAIL, chat)
    operator.ok("PUT", "/v1/channels/chat", chat)
    subscribe(acme, "chat", "storms")
    assert "takes no recipient" in operator.refused(
        409, "PUT", "/v1/channels/chat", {"kind": "chat", "url": SLACK, "tenants": ["acme"]}
    )
    operator.ok("DELETE", MAIL)
    operator.refused(404, "GET", MAIL)
    assert [each["name"] for each in site.start().get("/v1/channels")] == ["chat"]


def test_the_settings_file_keeps_its_names(site, mailbox, login, plain, caplog):
    site.start().ok("PUT", MAIL, login)
    subscribe(site.operator)
    operator = site.start(channels={"mail": {"url": mailbox.url("file:s3cret@")}})
    assert "the channel mail of the settings file is used" in caplog.text
    assert "the settings file has a channel" in operator.refused(409, "PUT", MAIL, plain)
    browser = Visitor(site, operator.key)
    assert "E-Mail, from the settings file · 1 recipient A channel of this name" in browser.read("/channels")
    page = browser.post("/channels/mail", do="test", recipient="bo@example.org")
    assert "The test was sent to bo@example.org" in text_of(page)
    assert (mailbox.logins, "s3cret" in page.text, 'value="save"' in page.text) == ([("file", "s3cret")], False, False)
    operator.ok("DELETE", MAIL)
    assert "remove it there" in operator.refused(409, "DELETE", MAIL)
    assert operator.ok("POST", "/v1/endpoints/bo/test")["status"] == 250

    # From the file to the store: what came in between has waited.
    site.start().publish("shop", "n1", "<note/>")
    site.operator.ok("PUT", MAIL, plain)
    until(lambda: "notes: n1" in mailbox.subjects())


def test_the_service_starts_without_the_package_of_a_stored_channel(site, plain, monkeypatch):
    site.start().ok("PUT", MAIL, plain)
    monkeypatch.setitem(sys.modules, "apprise", None)
    operator = site.start()
    assert "pip install" in operator.get(MAIL)["problem"]
    assert "pip install" in operator.refused(422, "PUT", MAIL, plain)
    assert "pip install" in Visitor(site, operator.key).read("/channels/mail")
    operator.ok("DELETE", MAIL)


def test_a_chat_and_a_push_service(site, vendor, monkeypatch):
    operator, seen = site.start(), []
    send = HTTPAdapter.send
    monkeypatch.setattr(
        "requests.adapters.HTTPAdapter.send",
        lambda own, sent, **more: seen.append((sent.url, sent.headers.get("Authorization"))) or send(own, sent, **more),
    )
    assert operator.ok("PUT", "/v1/channels/desk", {"kind": "chat", "url": SLACK})["service"] == "Slack"
    operator.ok("PUT", "/v1/channels/desk", {"kind": "chat"})
    assert operator.ok("POST", "/v1/channels/desk/test")["sent"]
    push = {"kind": "push", "server": "https://ntfy.example.org/"}
    operator.ok("PUT", "/v1/channels/push", {**push, "token": "tk_s3cret"})
    assert "needs a recipient" in operator.refused(422, "POST", "/v1/channels/push/test")
    moved = {**push, "server": "http://ntfy.example.org"}
    assert "type the token again" in operator.refused(422, "PUT", "/v1/channels/push", moved)
    vendor.respond = lambda texts: (403, {"error": "tk_s3cret is forbidden"}, {})
    result = operator.ok("POST", "/v1/channels/push/test", {"recipient": "storms", "fields": push})
    assert result == {"sent": False, "status": 403, "answer": "HTTP 403 *** is forbidden"}
    assert "storms" in vendor.requests[-1]
    assert seen == [(SLACK, None), ("https://ntfy.example.org/", "Bearer tk_s3cret")]


def test_the_forms_work_without_javascript_and_never_show_a_secret(site, mailbox, login, caplog):
    def post(path, **form):
        texts.append((page := browser.post(path, **form)).text)
        return text_of(page)

    caplog.set_level(logging.DEBUG, "sardonyx")
    key = site.start().key
    browser, texts, form = Visitor(site, key), [], {**login, "name": "mail"}
    assert "The test was sent to alerts+x@example.org" in post("/channels", **form, do="test")
    assert "again before you save" in texts[-1]
    assert "Not saved: port:" in post("/channels", **form | {"port": "x"})
    assert "Not saved: the server must be" in post("/channels", **form | {"host": "smtp://a:s3cret@example.org"})
    assert "Not saved: a channel needs a name" in post("/channels", **form | {"name": ".."})
    assert "The channel mail is saved" in post("/channels", **form)
    assert "there is a channel 'mail' already" in post("/channels", **form)
    assert "both user and password" in post("/channels", **form | {"password": ""}, do="test")
    assert "Check user and password" in post("/channels/mail", **login | {"password": "wrong-s3cret"}, do="test")
    assert "is saved" in post("/channels/mail", **login | {"password": "", "sender_name": "<b>Lake</b>"})
    assert "Not saved" in post("/channels", kind="chat", name="desk", url="https://example.org/s3cret")
    assert "Slack · 0 recipients" in post("/channels", kind="chat", name="desk", url=SLACK)
    subscribe(site.operator)
    assert "The test was delivered" in post("/endpoints/bo/test")
    assert mailbox.logins[-1] == (login["user"], PASSWORD)
    assert "Not removed: the endpoint 'bo' uses" in post("/channels/mail/remove")
    paths = ("/channels", "/channels/mail", "/channels/desk", MAIL, "/v1/channels/desk", "/v1/channels", "/metrics")
    texts += [site.operator.ask("GET", path).raise_for_status().text for path in paths]
    assert [text for text in (*texts, caplog.text) if "s3cret" in text] == []
    assert 'value="&lt;b&gt;Lake&lt;/b&gt;"' in browser.get("/channels/mail").text
    assert "desk" not in post("/channels/desk/remove")


def test_only_an_admin_key_sees_and_changes_channels(site, plain):
    operator = site.start()
    operator.ok("PUT", MAIL, plain)
    user = User(site, operator.ok("POST", "/v1/keys", {"name": "a", "scopes": ["read", "subscribe", "publish"]})["key"])
    for method, path in [
        ("GET", MAIL),
        ("PUT", MAIL),
        ("DELETE", MAIL),
        ("POST", f"{MAIL}/test"),
        ("GET", "/channels"),
    ]:
        assert user.ask(method, path).status_code == 403
    assert user.get("/v1/channels") == [{"name": "mail", "takes_recipient": True}]
