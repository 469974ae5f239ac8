"""Hourly and daily alerts match at once, and their recipient's schedule holds the notifications back."""

from datetime import timedelta

import pytest
from lxml import html

from sardonyx.service.schedules import full_hours
from tests.console.forms import Form
from tests.service.channels.alerts import until
from tests.service.channels.conftest import mailbox  # noqa: F401
from tests.service.clock import SimulatedClock
from tests.service.documents.conftest import exported
from tests.service.tenants.conftest import on_both, site  # noqa: F401
from tests.service.tenants.visitor import text_of
from tests.support.feeds import item, rss

# ruff: noqa: F811

ANA = {"to": "channel:mail", "address": "ana@example.org"}
held = pytest.mark.parametrize("when", ["hourly", "daily"])


@pytest.fixture
def operator(site, mailbox):
    return site.start(SimulatedClock(), streams={"news": {"profile": "rss"}}, channels={"mail": {"url": mailbox.url()}})


def create(user, words, **fields):
    Form(user, "/alerts/new").save(words=words, **ANA | fields)


def publish(user, *titles):
    user.publish_many("news", {title: rss(item(title, title)) for title in titles})


def wait_until_held(user):
    until(lambda: any(endpoint["held_until"] for endpoint in user.get("/v1/endpoints")))


def pass_time(site, **period):
    site.client.portal.call(site.service.clock.move, timedelta(**period))


def wait_until_sent(user):
    until(lambda: not any(endpoint["waiting"] for endpoint in user.get("/v1/endpoints")))


def confirmation(user, name):
    return html.fromstring(user.get(f"/subscriptions/{name}")).xpath("string(//form[contains(@action, 'remove')])")


@pytest.mark.parametrize(("when", "hours"), [("hourly", 1), ("daily", 24)])
def test_matches_are_shown_at_once_and_sent_together(site, operator, mailbox, when, hours):
    create(operator, "python", when=when)
    create(operator, "urgent")
    publish(operator, "Python 1", "Python 2", "Urgent")
    page = text_of(operator.ask("GET", "/subscriptions/python"))
    assert f"When{when}" in page
    assert "Matches since saved2" in page
    assert "Last matchnever" not in page
    assert "no match" not in operator.get("/documents")
    wait_until_held(operator)
    until(lambda: mailbox.mails)
    assert mailbox.subjects() == ["Urgent"]
    pass_time(site, hours=hours, minutes=1)
    wait_until_sent(operator)
    assert mailbox.subjects() == ["Urgent", "Python 1 (and 1 more)"]


@held
@pytest.mark.parametrize("is_shared", [False, True])
def test_a_switch_to_at_once_sends_what_waits(operator, mailbox, when, is_shared):
    for words in ("python", "rust") if is_shared else ("python",):
        create(operator, words, when=when)
    publish(operator, "Python 1")
    wait_until_held(operator)
    Form(operator, "/alerts/new?alert=python").save(when="now")
    wait_until_sent(operator)
    assert mailbox.subjects() == ["Python 1"]


@on_both
def test_a_document_that_waits_for_a_delay_is_not_called_no_match(site, operator):
    """The page Try of release 0.7.0 saved such delays."""
    acme = site.tenant("acme", ["shop"])
    operator.subscribe("orders", "/order", stream="shop", delay_seconds=3600)
    for stream in ("shop", "depot"):
        operator.publish(stream, stream, "<order/>")
    outcomes = [{row["Stream"]: row["Outcome"] for row in exported(user)} for user in (operator, acme)]
    assert outcomes == [{"shop": "not matched yet", "depot": "no match"}, {"shop": "no match"}]
    assert "not matched yet" in operator.get("/documents?stream=shop")
    assert "Not matched yet" in operator.get("/streams/shop/documents/shop")


def test_the_end_of_a_delay_from_the_api_sends_what_waits(operator, mailbox):
    create(operator, "python")
    operator.ok("PATCH", "/v1/subscriptions/python", {"delay_seconds": 3600})
    publish(operator, "Python 1")
    Form(operator, "/alerts/new?alert=python").save(when="now")
    until(lambda: mailbox.mails)
    assert mailbox.subjects() == ["Python 1"]


@on_both
@held
def test_removing_counts_and_discards_what_waits(site, operator, mailbox, when):
    for words in ("python", "rust"):
        create(operator, words, when=when)
    assert "No notification is waiting." in confirmation(operator, "python")
    publish(operator, "Python 1", "Rust 1", "Python 2")
    wait_until_held(operator)
    assert "This discards 2 notifications that have not been sent yet." in confirmation(operator, "python")
    operator.ok("POST", "/remove-subscription/python")
    pass_time(site, days=1, minutes=1)
    wait_until_sent(operator)
    assert mailbox.subjects() == ["Rust 1"]
    assert operator.told("python") == ["Python 1", "Python 2"]


def test_removing_discards_what_waits_for_a_delay_from_the_api(site, operator):
    create(operator, "python")
    operator.ok("PATCH", "/v1/subscriptions/python", {"delay_seconds": 3600})
    publish(operator, "Python 1")
    site.service.stages.publishing.delayed.catch_up()
    publish(operator, "Python 2")
    assert "This discards 1 notification that has not been sent yet, and any" in confirmation(operator, "python")
    operator.ok("POST", "/remove-subscription/python")
    assert operator.ask("DELETE", "/v1/endpoints/ana-example.org").is_success  # it would refuse with a backlog


def test_removing_the_only_alert_of_a_failing_address_ends_the_problem(operator, mailbox):
    mailbox.refuse_recipient = lambda _: "451 later"
    create(operator, "python")
    publish(operator, "Python 1")
    until(lambda: operator.get("/v1/endpoints")[0]["attempts"])
    assert "Messages do not reach" in operator.get("/health")
    operator.ok("POST", "/remove-subscription/python")
    assert "Messages do not reach" not in operator.get("/health")


@held
def test_the_api_still_delivers_what_waits_under_the_alerts_name(site, operator, mailbox, when):
    create(operator, "python", when=when)
    operator.ok("POST", "/rename-subscription/python", data={"name": "Snakes"})
    publish(operator, "Python 1")
    wait_until_held(operator)
    operator.ok("DELETE", "/v1/subscriptions/python")
    pass_time(site, days=1, minutes=1)
    wait_until_sent(operator)
    assert mailbox.subjects() == ["Python 1"]
    assert "Subscription: Snakes" in mailbox.mails[0].text


def test_a_daily_recipient_is_not_saved_as_at_once(operator):
    create(operator, "python", when="daily")
    daily = {"to": "endpoint:ana-example.org-daily", "words": "rust"}
    form = Form(operator, "/alerts/new").send(**daily, do="save")
    assert form.status == 422
    assert "ana@example.org gets its messages at 08:00, and not at once" in form.text("*[@role = 'alert']")
    assert "recipient" in form.page.xpath("//select[@name = 'when']/option/@value")
    assert form.send(**ANA, when="recipient", do="save").status == 422
    form.save(**daily, when="recipient")
    assert operator.get("/v1/subscriptions/rust")["endpoint"] == "ana-example.org-daily"


def test_hourly_alerts_share_a_recipient_whatever_the_browsers_time_zone(operator):
    operator.ok("PUT", "/v1/endpoints/hook", {"url": "http://127.0.0.1:9/", "digest_at": full_hours(None)})
    create(operator, "python", when="hourly")
    create(operator, "rust", when="hourly", time_zone="Europe/Berlin")
    create(operator, "zig", when="hourly", time_zone="Europe/Berlin", to="endpoint:hook")
    assert [each["endpoint"] for each in operator.get("/v1/subscriptions")] == [*["ana-example.org-hourly"] * 2, "hook"]


def test_an_hourly_alert_can_give_up_its_recipient(operator):
    create(operator, "python", when="hourly")
    Form(operator, "/alerts/new?alert=python").save(to="")
    publish(operator, "Python 1")
    assert operator.get("/v1/subscriptions/python")["endpoint"] is None
    assert operator.told("python") == ["Python 1"]


def test_an_hourly_alert_has_quiet_hours(operator):
    create(operator, "python", when="hourly", quiet_from="11:30", quiet_until="08:30", time_zone="Asia/Tokyo")
    assert "hourly, quiet 11:30-08:30 (Asia/Tokyo)" in operator.get("/subscriptions/python")
    assert Form(operator, "/alerts/new?alert=python").values["when"] == ["hourly"]
    path = "/endpoints/ana-example.org-hourly"
    assert operator.get(f"/v1{path}")["digest_at"] == ["09:00", "10:00", "11:00"]
    (form,) = html.fromstring(operator.get(path)).xpath("//form[.//*[@name = 'digest_at']]")
    assert form.fields["digest_at"] == "hourly"
    operator.ok("POST", f"{path}/change", data=dict(form.form_values()) | {"quiet_hours": "10:30-08:30"})
    assert operator.get(f"/v1{path}")["digest_at"] == ["09:00", "10:00"]
