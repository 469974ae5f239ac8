"""Notices reach a person by mail, and the console shows them."""

import time
from datetime import timedelta
from urllib.parse import urlsplit

import pytest

from sardonyx.errors import SettingsError
from sardonyx.inputs.shown_urls import shown_url
from tests.service.channels.conftest import listener, mailbox
from tests.service.clock import SimulatedClock
from tests.service.tenants.conftest import site

__all__ = ["listener", "mailbox", "site"]


def until(is_true):
    deadline = time.monotonic() + 60
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def form(user, path, **fields):
    return user.ask("POST", path, data=fields, headers={"Origin": "http://testserver"})


def mail_form(mailbox, **more):
    server = {"host": "127.0.0.1", "port": str(mailbox.port), "encryption": "none", "sender_address": "a@example.org"}
    return {"kind": "mail", "name": "mail", "do": "save", **server, **more}


def let_pass(site, clock, **time):
    site.client.portal.call(site.service.report_conditions)
    site.client.portal.call(clock.move, timedelta(**time))
    site.client.portal.call(site.service.report_conditions)


def test_the_mail_form_takes_the_address_that_is_told_of_a_mistyped_one(site, mailbox):
    mailbox.refuse_recipient = lambda address: "550 5.1.1 no such user" if "typo" in address else None
    operator = site.start(clock := SimulatedClock())
    assert 'name="notices"' in operator.get("/channels")
    assert form(operator, "/channels", **mail_form(mailbox, notices="ops@example.org")).is_success
    assert 'value="ops@example.org"' in operator.get("/channels/mail")
    assert 'name="notices"' not in operator.get("/channels")
    assert "An alert in three steps" in operator.get("/")
    form(operator, "/alerts/new", words="fox", to="channel:mail", address="typo@example.org", do="save")
    operator.publish("s", "a", "<a>fox</a>")
    until(lambda: operator.get("/v1/endpoints/typo-example.org")["paused_at"])
    let_pass(site, clock, minutes=1)
    until(lambda: mailbox.mails)
    (mail,) = mailbox.mails
    title = "typo@example.org gets no notifications"
    assert (mail.recipients, mail["Subject"]) == (["ops@example.org"], f"Sardonyx: {title}")
    assert "Sending to typo@example.org has failed: SMTP 550 5.1.1 no such user.\nIts notifications wait" in mail.text
    assert "until you resume it" in mail.text
    assert mail.text.endswith("/notices")
    assert [each["link"] for each in operator.get("/v1/matches?subscription_id=all notices")] == [None]
    assert "Every notice of a failure" in operator.get("/subscriptions?stream=notices")
    assert "1 problem needs attention" in operator.get("/")
    assert "no such user" in operator.get("/notices")
    assert [(each["title"], each["until"]) for each in operator.get("/v1/notices/conditions")] == [(title, None)]

    operator.ok("PUT", "/v1/endpoints/typo-example.org", {"channel": "mail", "recipient": "me@example.org"})
    operator.ok("POST", "/v1/endpoints/typo-example.org/resume")
    until(lambda: len(mailbox.mails) == 2)
    let_pass(site, clock, minutes=10)
    until(lambda: len(mailbox.mails) == 3)
    assert [each.recipients for each in mailbox.mails[1:]] == [["me@example.org"], ["ops@example.org"]]
    assert mailbox.subjects()[2].endswith("no longer fails")
    assert "notifications wait" not in mailbox.mails[2].text + operator.get("/notices")

    assert form(operator, "/channels/mail", **mail_form(mailbox, notices="")).is_success
    operator.refused(404, "GET", "/v1/notices/address")
    assert [each["endpoint_id"] for each in operator.get("/v1/endpoints")] == ["typo-example.org"]


def test_a_new_address_takes_no_alert_with_it_and_overwrites_no_endpoint(site, mailbox):
    operator = site.start(channels={"mail": {"url": mailbox.url()}})
    operator.ok("PUT", "/v1/endpoints/notices", {"channel": "mail", "recipient": "own@example.org"})
    operator.ok("PUT", "/v1/notices/address", {"channel": "mail", "recipient": "a@example.org"})
    assert form(operator, "/notices", channel="mail", recipient="b@example.org").is_success
    operator.subscribe("alert", "/a", endpoint="notices-2")
    operator.ok("PUT", "/v1/notices/address", {"channel": "mail", "recipient": "c@example.org"})
    refused = form(operator, "/notices", channel="mail", recipient="<b>")
    assert (refused.status_code, '<b>"' in refused.text) == (422, False)
    found = {each["endpoint_id"]: each["recipient"][0] for each in operator.get("/v1/endpoints")}
    assert found == {"notices": "o", "notices-2": "b", "notices-3": "c"}
    assert operator.get("/v1/notices/address")["endpoint_id"] == "notices-3"


def test_a_tenants_feed_tells_only_that_tenant(site, mailbox, listener):
    settings = {
        "channels": {"mail": {"url": mailbox.url(), "tenants": ["*"]}},
        "notices": {"channel": "mail", "recipient": "ops@example.org"},
    }
    operator = site.start(clock := SimulatedClock(), **settings)
    assert "settings file" in operator.refused(422, "DELETE", "/v1/notices/address")
    acme, other = site.tenant("acme", publish_streams=["shop"], feeds=1), site.tenant("other")
    acme.ok("PUT", "/v1/notices/address", {"channel": "mail", "recipient": "acme@example.org"})
    assert form(acme, urlsplit(mailbox.link("confirm")).path).is_success
    feed = f"http://{listener.host}/private.rss"  # it refuses GET
    title = f"&lt;b>{{0}}&#10;Bcc: {'x' * 150}"
    acme.ok("POST", "/v1/sources.opml?stream=shop", f"<opml><outline text='{title}' xmlUrl='{feed}'/></opml>")
    until(site.service.stages.publishing.conditions.all)
    let_pass(site, clock, hours=1)
    until(lambda: len(mailbox.mails) == 2)
    assert mailbox.mails[1].recipients == ["acme@example.org"]
    heading = f"The source “<b>{{0}} Bcc: {'x' * 27}…” fails"
    assert mailbox.subjects()[1] == f"Sardonyx: {heading}"
    assert [each["title"] for each in acme.get("/v1/notices/conditions")] == [heading]
    assert "<b>{0}" not in mailbox.mails[1].html + acme.get("/notices")
    assert "@acme:" not in mailbox.mails[1].text
    assert mailbox.mails[1].text.count(shown_url(feed)) == 1
    assert "Check its address" in mailbox.mails[1].text
    assert shown_url(feed) in acme.get("/notices")
    for user in (other, operator):
        assert shown_url(feed) not in user.get("/notices")
        assert user.get("/v1/notices/conditions") == user.get("/v1/documents?stream=notices") == []
    assert operator.told("all notices") == []
    operator.ok("DELETE", "/v1/tenants/acme")
    assert site.tenant("acme").get("/v1/notices/conditions") == []


def test_a_mail_that_is_sent_again_without_an_answer_is_told(site, mailbox):
    def hang_once(_mail):
        mailbox.refuse_mail = lambda _: None
        time.sleep(1.5)

    mailbox.refuse_mail = hang_once
    operator = site.start(channels={"mail": {"url": mailbox.url(), "timeout_seconds": 1}})
    operator.ok("PUT", "/v1/endpoints/me", {"channel": "mail", "recipient": "me@example.org"})
    operator.subscribe("a", "/a", endpoint="me")
    operator.publish("s", "a", "<a/>")
    until(lambda: operator.get("/v1/notices/conditions"))
    (found,) = operator.get("/v1/notices/conditions")
    assert (found["kind"], found["subject"], len(mailbox.mails)) == ("endpoint-repeat", "me", 2)
    until(lambda: not operator.get("/v1/endpoints/me")["attempts"])
    assert "needs attention" not in operator.get("/")
    assert "may have got a message twice" in operator.get("/notices")


def test_a_wrong_address_in_the_settings_is_refused(rig, mailbox):
    with pytest.raises(SettingsError, match=r"notices: .*needs a recipient"):
        rig.start(channels={"mail": {"url": mailbox.url()}}, notices={"channel": "mail"})
    with pytest.raises(SettingsError, match=r"notices: .*'post'"):
        rig.start(notices={"channel": "post", "recipient": "ops@example.org"})


def test_the_page_shows_a_fault_before_its_notice_is_due(site, mailbox):
    mailbox.refuse_recipient = lambda _: "550 5.1.1 no such user"
    operator = site.start(SimulatedClock(), channels={"mail": {"url": mailbox.url()}})
    assert "Nothing needs your attention" in operator.get("/notices")
    operator.ok("PUT", "/v1/endpoints/me", {"channel": "mail", "recipient": "typo@example.org"})
    operator.subscribe("a", "/a", endpoint="me")
    operator.publish("s", "a", "<a/>")
    until(lambda: operator.get("/v1/endpoints/me")["paused_at"])
    site.service.stages.publishing.conditions.about("feed", "s").begin("source-failing", "it returned 503")
    page = operator.get("/notices")
    assert all(each in page for each in ("it returned 503", "no such user", "do not reach typo@example.org"))
    assert "Nothing needs" not in page
    assert "1 notification waits." in operator.get("/endpoints/me")
