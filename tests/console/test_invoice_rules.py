"""Rules about invoices: the clock of their stream, and payments that come early."""

import json
from copy import copy

from sardonyx import Subscription
from sardonyx.inputs.columns import FEW_DOCUMENTS
from sardonyx.profiles import Profile
from tests.console.forms import Form
from tests.service.added_feeds.conftest import add, polled, site, until, web
from tests.support.invoices import dated_invoice

__all__ = ["site", "web"]

UNPAID = {"key": "$Number", "reply_key": "invoice", "window": "5", "unit": "d"}
WARNING = "*[@role = 'note']"
SETTING = "clock: arrival under streams.invoices"


def test_an_early_payment_counts_and_a_saved_rule_keeps_its_query(site):
    user = site.start(streams={"invoices": {"profile": "ubl", "clock": "arrival"}})
    user.publish("invoices", "sample", dated_invoice("S", 9))
    user.publish("payments", "sample", "<payment><invoice>S</invoice></payment>")
    form = Form(user, "/alerts/new?kind=absence&stream=invoices").send(reply_stream="payments").send(**UNPAID)
    assert "within 5 days or up to 5 days before" in form.text()
    assert "must be 0 or more" in copy(form).send(earlier="-1").text()
    following = Form(user, "/alerts/new?kind=absence&stream=payments").send(reply_stream="payments")
    assert ", 5 d}" in following.send(**UNPAID | {"key": "invoice"}).query
    tenant = site.tenant("acme", ["invoices", "payments"])  # whose windows may last 7 days
    Form(tenant, "/alerts/new?kind=absence&stream=invoices").send(reply_stream="payments").save(**UNPAID)
    for name, earlier, window in (
        ("new", "", "-5 d TO 5 d"),
        ("long", "9", "-9 d TO 5 d"),
        ("released", "0", ", 5 d}"),
    ):
        copy(form).save(name=name, earlier=earlier)
        Form(user, f"/alerts/new?alert={name}").save()
        assert window in user.get(f"/v1/subscriptions/{name}")["query"]
    user.publish("payments", "early", "<payment><invoice>A</invoice></payment>")
    for number, day in (("A", 2), ("B", 1)):
        user.ok(
            "POST", f"/v1/streams/invoices/documents?timestamp=2025-05-0{day}T00:00:00Z", dated_invoice(number, day)
        )
    assert [user.get(f"/v1/subscriptions/{name}")["deadlines"]["open"] for name in ("new", "released")] == [1, 2]
    assert user.get("/v1/dead-letters") == []


def test_the_form_and_the_notice_name_the_setting_once_an_invoice_is_late(site, tmp_path):
    (inbox := tmp_path / "inbox").mkdir()
    stream = {"profile": "ubl", "clock": "document", "sources": [{"folder": inbox}]}
    user = site.start(streams={"invoices": stream, "uploads": {"profile": "ubl"}})
    tenant, stranger = site.tenant("acme", ["invoices"]), site.tenant("other", ["uploads"])
    total = "/alerts/new?kind=total&stream=invoices"
    assert Form(user, total).text(WARNING) == ""
    counting = {"pasted": dated_invoice("S", 1), "aggregate": "count", "threshold": "1"}
    Form(user, total).save(**counting)
    (inbox / "1.xml").write_text(dated_invoice("A", 2))
    until(lambda: user.get("/v1/documents?stream=invoices"))
    (inbox / "2.xml").write_text(dated_invoice("B", 1))
    (letter,) = until(lambda: user.get("/v1/dead-letters"))
    assert (letter["kind"], "JoinSettings" in letter["message"]) == ("late_document", False)
    conditions = site.service.stages.publishing.conditions
    until(lambda: any(key.cause == "late_document" for key in conditions.all()))
    assert SETTING in user.get("/notices").replace("`", "")

    assert SETTING in Form(user, total).text(WARNING)
    assert SETTING in Form(user, "/alerts/new?kind=absence&stream=uploads").send(reply_stream="").text(WARNING)
    assert f"ask the operator to set {SETTING}" in Form(tenant, total).text(WARNING)
    unaffected = (
        (stranger, total),
        (user, total.replace("total", "filter")),
        (user, total.replace("invoices", "uploads")),
    )
    assert [Form(*page).text(WARNING) for page in unaffected] == ["", "", ""]

    user = site.start(streams={"invoices": stream | {"clock": "arrival"}})
    form = Form(user, total).send(**counting)
    assert (form.text(WARNING), "would have given 1 notification" in form.text()) == ("", True)


def test_the_form_warns_of_other_profiles_once_their_dates_are_out_of_order(site, tmp_path):
    (inbox := tmp_path / "inbox").mkdir()
    user = site.start(streams={"alerts": {"profile": "cap", "sources": [{"folder": inbox}]}})
    for day, is_warned in ((1, False), (3, False), (2, True)):
        user.ok("POST", f"/v1/streams/alerts/documents?timestamp=2025-05-0{day}T00:00:00Z", f"<a>{day}</a>")
        assert ("clock: arrival" in Form(user, "/alerts/new?kind=total&stream=alerts").text(WARNING)) == is_warned


def test_a_large_upload_and_a_withheld_backlog_are_timed_by_arrival(site, web):
    user = site.start(streams={"invoices": {"profile": "ubl", "clock": "arrival"}})
    site.service.register(Subscription("unpaid", "invoices/*->a NOT FOLLOWED BY{1 d} payments/*->b", "xscl"))
    lines = (
        json.dumps({"payload": dated_invoice(number, 1), "timestamp": f"{2025 - number}-05-01T00:00:00Z"})
        for number in range(FEW_DOCUMENTS)
    )
    headers = {"Content-Type": "application/x-ndjson"}
    user.ok("POST", "/v1/streams/invoices/documents", "\n".join(lines), headers=headers)
    assert (site.service.pending("unpaid").open, user.get("/v1/dead-letters")) == (FEW_DOCUMENTS, [])

    web.put("/old", dated_invoice("old", 1))
    user.ok("POST", "/v1/sources", {"url": f"{web.url}/old", "stream": "invoices", "notify_backlog": False})
    until(lambda: "they count towards totals" in user.get("/notices"))


def test_new_streams_of_business_documents_get_the_arrival_clock(site, web):
    user = site.start()
    for name in ("ubl", "camt", "cap"):
        profile = Profile.load(name)
        web.put(f"/{name}", profile.sample(profile.samples()[0]))
        assert user.ask("POST", "/sources", data={"url": f"{web.url}/{name}"}).status_code == 200
    add(user, f"{web.url}/ubl", stream="released")
    web.put("/more", dated_invoice("A", 1))
    assert user.ask("POST", "/sources", data={"url": f"{web.url}/more", "stream": "released"}).status_code == 200
    for source in user.get("/v1/sources"):
        polled(user, source)
    user = site.start()
    clocks = {name: stream.clock for name, stream in site.service.streams.items()}
    assert clocks == {"ubl": "arrival", "camt": "arrival", "cap": "document", "released": "arrival"}
    assert {document.stream for document in site.service.documents() if document.timestamp} == {"cap"}
