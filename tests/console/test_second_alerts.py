"""The second alert of a total or a missing payment follows the first alert."""

import pytest

from sardonyx.service.accounts import notices
from tests.console.bookkeeping import invoice, payment
from tests.console.forms import Form
from tests.service.added_feeds.conftest import site, until
from tests.service.channels.conftest import mailbox

__all__ = ["mailbox", "site"]

FIRST, SECOND = "/subscriptions/a", "/subscriptions/a~second-alert"
WARNING = "differs from its first alert"


@pytest.fixture
def user(site, mailbox):
    operator = site.start(channels={"mail": {"url": mailbox.url(), "tenants": ["*"]}})
    operator.publish("in", "sample", invoice("ubl", "1", "A", "5"))
    return operator


def add_total(user, name="a", address="ana@example.org"):
    form = Form(user, "/alerts/new?kind=total&stream=in").send(summand="$Amount", threshold="9000")
    form.save(name=name, address=address)


def change(user, **fields):
    Form(user, "/alerts/new?alert=a").save(**fields)
    assert WARNING not in user.get("/subscriptions")


def listed(user, field):
    return {found["subscription_id"]: found.get(field) for found in user.get("/v1/subscriptions")}


def test_each_second_alert_follows_its_own_address_and_currency(user, mailbox):
    add_total(user)
    add_total(user, "b", "ben@example.org")
    change(user, address="eva@example.org", currency="USD")
    assert user.get(f"/v1{SECOND}")["display_name"] == "Left out of the total in USD"
    user.publish_many("in", {unit: invoice("ubl", unit, "A", "5", unit) for unit in ("EUR", "USD")})
    assert (user.told("a~second-alert"), user.told("b~second-alert")) == (["EUR"], ["USD"])
    until(lambda: len(mailbox.mails) >= 2)
    assert sorted(mail.recipients[0] for mail in mailbox.mails) == ["ben@example.org", "eva@example.org"]
    user.ok("POST", "/remove-subscription/a")
    assert set(listed(user, "query")) == {"b", "b~second-alert"}


def test_it_follows_the_window_the_schedule_and_the_page_try(user):
    user.publish("bank", "sample", payment("sample", "1"))
    form = Form(user, "/alerts/new?kind=absence&stream=in").send(reply_stream="bank")
    form.save(direction="-", key="$Number", reply_key="$Payment reference", name="a", address="ana@example.org")
    user.ok("POST", "/rename-subscription/a~second-alert", data={"name": "Twice"})
    change(user, window="7", earlier="3", when="daily")
    assert "More than one payable invoice has the same Number within 10 days" in (page := user.get(SECOND))
    assert "a third copy within that time is not reported" in page
    assert user.get(f"/v1{SECOND}")["display_name"] == "Twice"
    (trial,) = Form(user, "/try?subscription=a").page.xpath("//form[.//*[@name = 'query']]")
    user.ok("POST", "/try", data=dict(trial.form_values()) | {"endpoint": "", "do": "save"})
    assert listed(user, "endpoint") == {"a": None, "a~second-alert": None}


def test_it_follows_a_pause_and_the_checkbox(site, user):
    tenant = site.tenant("acme", ["in"])
    add_total(tenant)
    assert WARNING not in user.get("/subscriptions")
    user.ok("POST", "/pause-subscription/@acme:a")
    assert listed(tenant, "paused") == {"a": True, "a~second-alert": True}
    change(tenant, safeguard="")
    assert listed(tenant, "paused") == {"a": True}
    change(tenant, safeguard="on")
    assert listed(tenant, "paused") == {"a": True, "a~second-alert": True}
    tenant.ok("POST", FIRST)
    assert not any(listed(tenant, "paused").values())


def test_changes_through_the_api_are_shown_on_the_second_alert(user):
    add_total(user)
    assert "through the API or the command line follow" in user.get(SECOND)
    in_dollars = Form(user, "/alerts/new?alert=a").send(currency="USD").query
    for method, path, body, warning in (
        ("PATCH", "", {"query": in_dollars}, "no longer fits"),
        ("PATCH", "", {"query": in_dollars.replace("9000", "8000")}, "hand-written query"),
        ("PATCH", "", {"endpoint": None}, "another recipient"),
        ("POST", "/pause", None, "first alert is paused"),
        ("DELETE", "", None, "first alert was removed"),
    ):
        user.ok(method, f"/v1{FIRST}{path}", body)
        assert warning in user.get(SECOND)
    assert WARNING in user.get("/subscriptions")
    add_total(user, address="eva@example.org")
    assert listed(user, "endpoint") == {
        "a~second-alert": "ana-example.org",
        "a~2": "eva-example.org",
        "a~2~second-alert": "eva-example.org",
    }
    user.ok("POST", "/remove-subscription/a~second-alert")
    assert WARNING not in user.get("/subscriptions")


def test_it_catches_up_with_the_api_or_the_owner_is_told(site, user):
    def faults_after(method, path, body=None):
        tenant.ok(method, path, body)
        for _ in range(2):
            site.client.portal.call(site.service._rule_watch.run)
        return [fault.text[:30] for fault in notices.faults(site.service.account("acme"), with_new=True)]

    tenant = site.tenant("acme", ["in"])
    add_total(tenant)
    in_dollars = Form(tenant, "/alerts/new?alert=a").send(currency="USD").query
    assert faults_after("POST", f"/v1{FIRST}/pause") == []
    assert all(listed(tenant, "paused").values())
    assert faults_after("PATCH", f"/v1{FIRST}", {"query": in_dollars, "endpoint": None, "paused": False}) == []
    second = tenant.get(f"/v1{SECOND}")
    assert (second["display_name"], second["endpoint"], second["paused"]) == (
        "Left out of the total in USD",
        None,
        False,
    )
    by_hand = {"query": in_dollars.replace("9000", "8000")}
    assert faults_after("PATCH", f"/v1{FIRST}", by_hand) == ["Its first alert has a hand-wri"]
    assert faults_after("DELETE", f"/v1{FIRST}") == ["Its first alert was removed, b"]
    assert faults_after("DELETE", f"/v1{SECOND}") == []


def test_another_subscription_with_that_id_is_left_alone(user):
    user.subscribe("a~second-alert", "//order")
    with pytest.raises(AssertionError, match="The first alert is saved"):
        add_total(user)
    user.ok("POST", "/remove-subscription/a")
    assert listed(user, "query") == {"a~second-alert": "//order"}
