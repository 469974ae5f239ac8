"""A rule does what its preview showed, and the form says why a preview is empty."""

from datetime import timedelta

import pytest

from sardonyx.service.joins.time import timekeeper
from tests.console.forms import Form
from tests.console.ledger import entry, invoice, statement, transaction
from tests.console.orders import publish, texts
from tests.console.server import publish as publish_to
from tests.console.week import simulated
from tests.service.channels.alerts import until
from tests.service.clock import SimulatedClock
from tests.service.conftest import stop_jobs
from tests.service.documents.conftest import names, upload
from tests.service.process import serving
from tests.service.tenants.conftest import site

__all__ = ["site"]

STREAMS = {"ubl": {"profile": "ubl"}, "camt": {"profile": "camt"}, "shop": {}, "depot": {}}
NEW = "/alerts/new?stream=ubl&kind="
TOTAL = {"summand": "$Amount", "key": "$Supplier", "threshold": 5000, "window": 30, "name": "total"}


class Desk:
    """A service whose time the test moves."""

    def __init__(self, site, clock):
        self.site = site
        self.clock = clock
        self.user = site.start(clock, streams=STREAMS, publisher_retry_seconds=1)

    def wait(self, minutes=0):
        while self.site.service.stages.joins.rebuild():
            pass
        for step in (0, minutes, 0):
            self.site.client.portal.call(self.clock.move, timedelta(minutes=step))
            self.site.client.portal.call(self.site.service.fire_deadlines)

    def upload_orders(self, *keys):
        files = [("files", (f"o{key}.xml", f"<order><id>{key}</id></order>")) for key in keys]
        self.user.ok("POST", "/upload", files=files, data={"stream": "shop", "mode": "samples"})

    def unshipped(self):
        form = Form(self.user, "/alerts/new?stream=shop&kind=absence")
        form.send(reply_stream="depot", reply_document="", reply_root="")
        return form.send(key="id", reply_key="order", window=30, unit="min", name="unshipped")

    def told(self, name):
        return self.user.get(f"/v1/notifications?subscription_id={name}")

    def reported(self):
        return sorted(told["document_id"].partition("~")[0].removesuffix(".xml") for told in self.told("unshipped"))


@pytest.fixture(autouse=True)
def _replays_on_request(monkeypatch):
    stop_jobs(monkeypatch, "rebuilding joins")
    monkeypatch.setattr(timekeeper, "_MIN_DOWNTIME", timedelta(days=100))


@pytest.fixture
def desk(site):
    """Documents arrive by the real clock, as the start of a rule is recorded."""
    return Desk(site, SimulatedClock())


@pytest.fixture
def simulated_desk(site, tmp_path, monkeypatch):
    """Documents arrive by the clock that the test moves."""
    with simulated(tmp_path, monkeypatch, []) as week, site.running:
        yield Desk(site, week.clock)


def test_a_rule_on_absences_watches_the_open_deadlines_of_its_preview(simulated_desk):
    desk = simulated_desk
    publish(desk.user, "oOverdue")
    desk.wait(20)
    for name in ("oShipped", "sShipped", "oOpen"):
        publish(desk.user, name)
    desk.upload_orders("Sample")
    desk.wait(15)
    form = desk.unshipped()
    assert "would have given 1 notification. 2 deadlines are still open." in form.text()
    assert "Requests that are already overdue will not be sent." in form.text()
    form.save()
    desk.wait()
    assert desk.user.get("/v1/subscriptions/unshipped")["deadlines"]["open"] == 2
    assert texts(desk.user, "/subscriptions/unshipped", "//*[@id = 'left-out']") == []
    desk.wait(20)
    assert desk.reported() == ["oOpen", "oSample"]


def test_a_changed_rule_on_absences_says_that_it_sends_the_deadlines_that_pass(simulated_desk):
    desk = simulated_desk
    for name in ("sOther", "oOpen"):
        publish(desk.user, name)
    desk.unshipped().save()
    desk.wait(5)
    form = Form(desk.user, "/alerts/new?alert=unshipped").send(window=1)
    assert "has 1 open deadline in all. Each request that it watches and that is overdue" in form.text()
    assert "will not be sent" not in form.text()
    form.save()
    desk.wait()
    assert desk.reported() == ["oOpen"]


@pytest.mark.parametrize("way", ["button", "form"])
def test_declined_documents_can_be_included_later(desk, way):
    for name in ("sOther", "oStored"):
        publish(desk.user, name)
    desk.upload_orders("Sample")
    desk.unshipped().save(replay="")
    Form(desk.user, "/alerts/new?alert=unshipped").save(window=40)
    desk.wait()
    assert desk.user.get("/v1/subscriptions/unshipped")["deadlines"]["open"] == 0
    assert texts(desk.user, "/subscriptions/unshipped", "//*[@id = 'left-out']/p[1]") == [
        "This alert does not count the documents from before it began, or 1 uploaded sample."
    ]
    if way == "button":
        desk.user.ok("POST", "/include-stored/unshipped")
    else:
        Form(desk.user, "/alerts/new?alert=unshipped").save(replay="yes")
    desk.wait(45)
    assert desk.reported() == ["oSample", "oStored"]


def test_a_total_above_its_limit_is_reported_once_and_a_rule_on_values_sends_nothing_old(desk):
    desk.user.publish_many("ubl", {number: invoice(number, "3000.00") for number in ("R-1", "R-2")})
    upload(desk.user, invoice("R-3", "3000.00"))
    form = Form(desk.user, NEW + "total").send(**TOTAL)
    assert "would have given 1 notification." in form.text()
    assert "deadline" not in form.text()
    form.save()
    Form(desk.user, NEW + "total").save(**TOTAL | {"name": "declined", "key": ""}, replay="")
    Form(desk.user, NEW + "filter").save(("$Amount", "above", 1000), name="large")
    desk.wait(1)
    assert desk.told("large") == []
    desk.user.publish("ubl", "R-4", invoice("R-4", "100.00"))
    desk.wait(1)
    assert [told["summary"] for told in desk.told("total")] == [
        "Sum of Amount for Supplier Paper Mill is 9,000.00 EUR within 30 days (more than 5,000 EUR)"
    ]
    assert desk.told("declined") == []
    desk.user.ok("POST", "/include-stored/declined")
    desk.wait()
    assert [told["total"] for told in desk.told("declined")] == ["9100.00"]


def test_an_empty_preview_names_the_spelling_that_the_documents_have(desk):
    desk.user.publish("ubl", "R-1", invoice("R-1"))
    hint = "documents have the Supplier “Paper Mill”, not “paper mill”"
    form = Form(desk.user, NEW + "filter")
    assert hint in form.send(("$Supplier", "is", "paper mill")).text()
    assert hint in Form(desk.user, NEW + "total").send(("$Supplier", "is", "paper mill"), **TOTAL).text()
    for rows in ([("$Supplier", "is", "tin works")], [("$Supplier", "is", "Paper Mill"), ("$Amount", "above", 999)]):
        assert "lower case" not in form.send(*rows).text()


def test_a_search_reads_amounts_as_the_form_does(desk):
    desk.user.publish_many("ubl", {"R-1": invoice("R-1", "3000.5"), "R-2": invoice("R-2", "12.00")})
    for amount in ("3.000,50", "3000,50", "3,000.50", "3'000.50", "3.000"):
        assert len(names(desk.user, f"q={amount}")) == 1, amount
    assert names(desk.user, "q=3.000,60") == []


def test_the_operator_sees_the_alerts_of_a_tenant_as_the_tenant_does(desk, site):
    tenant = site.tenant("acme", ["ubl", "camt"])
    Form(tenant, "/alerts/new?stream=ubl&profile=ubl&finished=Unpaid after 30 days").save(name="unpaid")
    Form(tenant, "/alerts/new?stream=ubl").save(words="paper", name="paper")
    lines = "//p[contains(@class, 'query ')]"
    assert texts(desk.user, "/", lines) == texts(tenant, "/", lines) != []
    for name in ("unpaid", "paper"):
        page = f"/subscriptions/@acme:{name}"
        shown = texts(desk.user, page, "//p[@class = 'query-text']")
        assert shown == texts(tenant, f"/subscriptions/{name}", "//p[@class = 'query-text']") != []
        assert texts(desk.user, page, "//a[contains(@href, 'alerts/new')][contains(@href, 'alert=')]") == []


def test_the_ready_made_rules_follow_the_stream(browser, tmp_path):
    with serving(tmp_path, streams=STREAMS) as service:
        publish_to(service, "ubl", "R-1", invoice("R-1"))
        publish_to(service, "camt", "s", statement("s", entry(transaction("R-1"))))
        browser.open(service.sign_in)
        for kind in ("total", ""):
            browser.open(f"{service.url}/alerts/new?stream=camt&kind={kind}")
            browser.wait_for("Ready-made for camt", "#ready-made")
            browser.find("#stream").send_keys("ubl")
            browser.wait_for("Ready-made for ubl", "#ready-made")
            assert "camt" not in browser.find("#ready-made").text


def test_a_preview_shows_that_it_is_running(browser, tmp_path):
    hold_requests = """
        const send = fetch, released = new Promise((resolve) => { window.release = resolve; });
        window.fetch = (...request) => released.then(() => send(...request));
    """
    with serving(tmp_path, streams=STREAMS) as service:
        publish_to(service, "ubl", "R-1", invoice("R-1"))
        browser.open(service.sign_in)
        for path, control, keys in (
            (NEW + "filter", "#show-matches", " "),
            (NEW, "#words", "paper"),
            ("/try", "#query", "/a"),
        ):
            browser.open(service.url + path)
            assert not browser.find(".busy").is_displayed()
            browser.driver.execute_script(hold_requests)
            browser.find(control).send_keys(keys)
            browser.wait_for("Updating…")
            browser.driver.execute_script("release()")
            until(lambda: not browser.find(".busy").is_displayed())
