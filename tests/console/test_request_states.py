"""A request has one state in Documents, on its own page and in the CSV, and all counts of deadlines agree."""

from datetime import timedelta

import pytest
import sqlalchemy as sa

from sardonyx.service.joins.time import deadline_counts, timekeeper
from sardonyx.service.rules import request_states
from sardonyx.service.rules.invoices import keeper
from sardonyx.store import tables
from tests.console.bookkeeping import payment
from tests.console.forms import Form
from tests.console.ledger import entry, invoice, statement, transaction
from tests.console.orders import UNSHIPPED, publish, texts
from tests.console.week import simulated
from tests.service.documents.conftest import exported, names, pages
from tests.service.tenants.conftest import on_both, site
from tests.support.expired import expire
from tests.support.invoices import dated_invoice

__all__ = ["site"]

LABELS = {
    "": ["no match"],
    "waiting": ["no reply yet", "no payment yet"],
    "overdue": ["reported", "no reply in time", "no payment in time"],
}
"""What pages say for a value of the CSV."""


def states(user, stream="shop"):
    """The state of each document that has one, by its id. The three places must agree."""
    found = {row["Document id"]: row.get("Reply status", "") for row in exported(user, f"stream={stream}")}
    rows = [row for page in pages(user, f"stream={stream}") for row in page.xpath("//tbody/tr")]
    for row, word in zip(rows, found.values(), strict=True):
        own = texts(user, row.xpath("string(td[1]/a/@href)"), "//*[@class = 'request-state']/span[1]")
        listed = row.xpath("string(td[@class = 'outcome']/span[1])")
        assert [text[1:] for text in own[:1]] == ([listed[1:]] if word else [])
        assert listed[1:] in LABELS.get(word, [word])
    return {name: word for name, word in found.items() if word}


def test_an_invoice_is_paid_waiting_or_overdue(site, tmp_path, monkeypatch):
    def wait(minutes):
        site.client.portal.call(week.clock.move, timedelta(minutes=minutes))
        site.client.portal.call(site.service.fire_deadlines)

    def by_number():
        numbers = {row["Document id"]: row["Invoice"] for row in exported(user, "stream=ubl")}
        return {numbers[name]: word for name, word in states(user, "ubl").items()}

    with simulated(tmp_path, monkeypatch, []) as week, site.running:
        user = site.start(
            week.clock,
            streams={name: {"profile": name, "clock": "arrival", "keep_days": None} for name in ("ubl", "camt")},
        )
        user.publish("ubl", "earlier", dated_invoice("R-0", 1))
        user.publish("camt", "early", payment("early", "R-1"))
        wait(1)
        fields = {"direction": "-", "key": "$Number", "reply_key": "$Payment reference", "window": "30", "unit": "min"}
        Form(user, "/alerts/new?stream=ubl&kind=absence").save(**fields, name="unpaid", safeguard="")
        for number in ("R-2", "R-3", "R-4"):
            user.publish("ubl", number, dated_invoice(number, 1))
        user.publish("camt", "timely", payment("timely", "R-2"))
        wait(20)
        user.publish("ubl", "R-5", dated_invoice("R-5", 1))
        wait(15)
        expected = {"R-0": "overdue", "R-2": "paid", "R-3": "overdue", "R-4": "overdue", "R-5": "waiting"}
        assert by_number() == expected
        user.publish("camt", "late", payment("late", "R-0", "R-4"))
        assert by_number() == expected | {"R-0": "paid", "R-4": "paid"}
        assert "Its payment is stored. It had been reported as missing." in user.get("/streams/ubl/documents/R-4")
        assert "Matched by 1 alert" in user.get("/streams/ubl/documents/R-3")
        assert [row["Invoice"] for row in exported(user, "stream=ubl") if row["Outcome"] == "matched"] == [
            f"R-{n}" for n in (4, 3, 0)
        ]
        assert texts(user, "/subscriptions/unpaid", "//details[not(@open)]/ul[@class = 'caveats']")


@on_both
def test_the_pages_of_the_finished_rule_during_and_after_its_replays(site, tmp_path, monkeypatch):
    def wait(minutes):
        site.client.portal.call(week.clock.move, timedelta(minutes=minutes))
        site.client.portal.call(site.service.fire_deadlines)

    def shown():
        """The states of the invoices, the number of open deadlines, and whether the pages tell of a replay."""
        numbers = {row["Document id"]: row["Invoice"] for row in exported(user, "stream=ubl")}
        own, total = user.get("/v1/subscriptions/unpaid")["deadlines"], user.get("/v1/deadlines")
        listed = "/documents?subscription=unpaid&waiting=true"
        assert own["open"] == total["open"] == len(exported(user, listed.partition("?")[2]))
        told = ["still reading the stored documents" in user.get(path) for path in ("/subscriptions/unpaid", listed)]
        assert {*told, total["is_rebuilding"]} == {own["is_rebuilding"]}
        return (
            [word for _, word in sorted((numbers[name], word) for name, word in states(user, "ubl").items())],
            own["open"],
            told[0],
        )

    monkeypatch.setattr(keeper, "_PAGE_SECONDS", 0)
    with simulated(tmp_path, monkeypatch, []) as week, site.running:
        streams = {name: {"profile": name, "clock": "arrival", "keep_days": None} for name in ("ubl", "camt")}
        user = site.start(week.clock, streams=streams)
        user.publish("ubl", "R-1", invoice("R-1"))
        wait(40)
        user.publish_many("ubl", {number: invoice(number) for number in ("R-2", "R-3")})
        user.publish("camt", "s", statement("s", entry(transaction("R-2"))))
        form = Form(user, "/alerts/new?stream=ubl&profile=ubl&finished=Unpaid after 30 days")
        assert form.page.xpath("//input[@id = 'replay'][not(ancestor::details)]")
        form.save(window=30, unit="min", name="unpaid", safeguard="")
        assert shown() == (["unknown"] * 3, 0, True)
        wait(0)
        assert shown() == (["overdue", "paid", "waiting"], 1, False)
        Form(user, "/alerts/new?alert=unpaid").save(window=35)
        assert shown() == (["unknown"] * 3, 1, True)
        wait(0)
        assert shown() == (["overdue", "paid", "waiting"], 1, False)
        wait(40)
        assert shown() == (["overdue", "paid", "overdue"], 0, False)
        assert len(user.get("/v1/notifications?subscription_id=unpaid")) == 1
        assert not Form(user, "/alerts/new?stream=ubl&kind=filter").page.xpath("//input[@id = 'replay']")


def test_only_a_stored_reply_makes_a_request_answered(site):
    operator = site.start(streams={name: {"keep_days": None} for name in ("shop", "depot")})
    user, stranger = site.tenant("acme", ["shop", "depot"]), site.tenant("other", ["shop", "depot"])
    user.subscribe("watch", UNSHIPPED + " QUIET{1 d}", language="xscl")
    for minute, name in enumerate(("s1", "o1", "o2", "o3")):
        publish(operator, name, minute)
    publish(operator, "s3", 4)
    publish(operator, "o4", 100)
    assert user.told("watch") == ["o1"]
    assert states(user) == {"o1": "overdue", "o2": "overdue", "o3": "answered", "o4": "waiting"}
    assert "suppressed" in user.get("/streams/shop/documents/o2")
    assert states(stranger) == {}
    for reader, matched in ((user, 1), (stranger, 0)):
        assert sum(document["notifications"] for document in reader.get("/v1/documents")) == matched
    assert [document.document_id for document in site.service.documents(only_matched=True)] == ["o1"]

    outcomes = texts(user, "/documents?stream=shop", "//td[@class = 'outcome']/span[1]")
    assert [text[1:] for text in outcomes] == ["no reply yet", "answered", "no reply in time", "reported"]

    user.ok("POST", "/v1/subscriptions/watch/pause")
    assert states(user) == {"o1": "overdue", "o2": "not watched", "o3": "answered", "o4": "not watched"}
    assert "will watch it again when it is resumed" in user.get("/streams/shop/documents/o4")
    user.ok("POST", "/v1/subscriptions/watch/resume")
    site.client.portal.call(site.service.fire_deadlines)
    assert user.told("watch") == ["o1"]
    assert states(user) == {"o1": "overdue", "o2": "overdue", "o3": "answered", "o4": "waiting"}


@pytest.mark.parametrize(
    ("window", "reply_stream", "answered"),
    [
        ("1 h", "depot", {"o1"}),
        ("-15 min TO 1 h", "depot", {"o1", "o2"}),
        ("-15 min TO 1 h", "shop", {"o1", "o2"}),
        ("15 min TO 1 h", "depot", set()),
    ],
)
def test_a_reply_counts_from_the_lower_bound_on(site, window, reply_stream, answered):
    user = site.start()
    user.subscribe("watch", UNSHIPPED.replace("1 h", window).replace("depot", reply_stream), language="xscl")
    publish(user, "o1", 0, "A")
    publish(user, "s1", 10, "A", reply_stream)
    for name, minute in (("o2", 20), ("o3", 30), ("o4", 200)):
        publish(user, name, minute, "A")
    assert set(user.told("watch")) == {"o1", "o2", "o3"} - answered
    assert states(user) == dict.fromkeys(("o1", "o2", "o3"), "overdue") | dict.fromkeys(answered, "answered") | {
        "o4": "waiting"
    }


@pytest.mark.parametrize("cause", ["deleted", "limit", "derived"])
def test_a_reply_that_cannot_be_found_leaves_the_state_unknown(site, cause):
    limits = {"backtest_bytes": 1} if cause == "limit" else {}
    user = site.start(limits=limits, streams={"depot": {"keep_days": 1 if cause == "deleted" else None}})
    if cause == "derived":
        user.subscribe("copy", "SELECT <ship>{$o}</ship> FROM depot/ship[order->o] PUBLISH made", language="xscl")
    user.subscribe("watch", UNSHIPPED.replace("depot", "made") if cause == "derived" else UNSHIPPED, language="xscl")
    publish(user, "o1", 0)
    publish(user, "s1", 1)
    if cause == "deleted":
        expire(site.service.store, "depot", "s1")
    assert states(user) == {"o1": "unknown"}


def test_lists_show_the_most_urgent_state_and_tell_of_alerts_left_out(site, monkeypatch):
    user = site.start()
    for name, window in (("slow", "1 d"), ("quick", "1 h")):
        user.subscribe(name, UNSHIPPED.replace("1 h", window), language="xscl")
    publish(user, "o1", 0)
    publish(user, "o2", 100)
    assert states(user) == {"o1": "overdue", "o2": "waiting"}
    assert exported(user)[0]["Reply due (UTC)"] == "2026-05-01 02:40:00"
    assert texts(user, "/documents/1", "//*[@class = 'request-state']//a") == ["quick", "slow"]
    monkeypatch.setattr(request_states, "_MOST_ALERTS", 1)
    assert all("Only the oldest alerts" in user.get(path) for path in ("/documents", "/documents/1"))
    monkeypatch.setattr(request_states, "MOST_LISTED", 0)
    assert states(user) == {"o1": "unknown", "o2": "unknown"}


def test_open_deadlines_are_paged_and_exported(site):
    operator = site.start()
    user, stranger = site.tenant("acme", ["shop", "depot"]), site.tenant("other", ["shop", "depot"])
    user.subscribe("watch", UNSHIPPED, language="xscl")
    orders = [f"o{number:02}" for number in range(30)]
    for number, name in enumerate(orders):
        publish(operator, name, number // 20)
    publish(operator, "s07", 2)
    orders.remove("o07")
    with site.service.store.writing() as connection:
        connection.execute(sa.delete(tables.document).filter_by(document_id="o03"))
    query = "subscription=watch&waiting=true"
    assert names(user, query) == names(user, "show=waiting:watch") == orders
    assert texts(user, f"/documents?{query}", "//*[@id = 'listed']") == ["29 open deadlines of watch"]
    rows = exported(user, query)
    assert [(row["Document id"], row["Reply status"]) for row in rows] == [(name, "waiting") for name in orders]
    assert [rows[3][column] for column in ("Received (UTC)", "Reply due (UTC)")] == ["", "2026-05-01 01:00:00"]
    assert names(user, f"{query}&q=o21") == ["o21"]
    assert (names(stranger, query), exported(stranger, query)) == ([], [])


def test_all_counts_of_open_deadlines_agree(site, monkeypatch):
    def assert_counts(**expected):
        total = sum(expected.values())
        assert user.get("/v1/deadlines")["open"] == total
        assert f"sardonyx_join_deadlines {total}.0" in user.get("/metrics")
        assert texts(user, "/health", "//a[contains(., 'open deadline')]/strong") == [str(total)]
        listed = texts(user, "/", "//td/p/a[contains(., 'open deadline')]")
        assert listed == [f"{count} open deadlines" for count in expected.values() if count]
        for name, count in expected.items():
            assert user.get(f"/v1/subscriptions/{name}")["deadlines"]["open"] == count
            assert texts(user, f"/subscriptions/{name}", "//*[@id = 'pending' or @class = 'past']") == [
                f"{count} open deadlines"
            ]

    user = site.start()
    for name in ("first", "second"):  # they share their timers
        user.subscribe(name, UNSHIPPED, language="xscl")
    for minute, name in enumerate(("o1", "o2", "o3")):
        publish(user, name, minute)
    user.subscribe("third", UNSHIPPED, language="xscl")
    assert_counts(first=3, second=3, third=0)
    for name in ("first", "second"):
        user.ok("DELETE", f"/v1/subscriptions/{name}")
    assert_counts(third=0)
    assert user.get("/v1/deadlines")["next_due"] is None
    monkeypatch.setattr(deadline_counts, "_MOST_VISITS", 1)
    assert user.get("/v1/deadlines")["is_estimate"]
    assert texts(user, "/health", "//a[contains(., 'open deadline')]/strong") == ["about 3"]


def test_a_statement_over_the_quota_makes_alarms_uncertain_until_the_quota_is_raised(site, tmp_path, monkeypatch):
    statements = {
        "before": [entry(transaction("R-1"))],
        "large": [entry(transaction(f"X-{number}" if number else "R-3")) for number in range(600)],
        "after": [entry(transaction("R-2"))],
    }
    with simulated(tmp_path, monkeypatch, []) as week, site.running:
        monkeypatch.setattr(timekeeper, "_MIN_DOWNTIME", timedelta(days=1))
        operator = site.start(
            week.clock, streams={name: {"profile": name, "clock": "arrival"} for name in ("ubl", "camt")}
        )
        user = site.tenant("acme", ["ubl", "camt"], cost_limit=200_000)
        Form(user, "/alerts/new?stream=ubl&profile=ubl&finished=Unpaid after 30 days").save(window="1", unit="h")
        operator.publish_many("ubl", {f"R-{number}": invoice(f"R-{number}") for number in range(1, 7)})
        for name, entries in statements.items():
            operator.publish("camt", name, statement(name, *entries))
        assert [word for _, word in sorted(states(user, "ubl").items())] == 2 * ["paid"] + 4 * ["waiting"]
        assert "could not be read" in user.get("/streams/ubl/documents/R-3")
        assert "It has left out “large”" in user.get("/health")
        site.client.portal.call(week.clock.move, timedelta(hours=2))
        site.client.portal.call(site.service.fire_deadlines)
        alarms = user.get("/v1/notifications")
        assert [(alarm["document_id"], alarm["outages"][0]["cause"]) for alarm in alarms] == [
            (f"R-{number}", "refused") for number in range(3, 7)
        ]
        assert [found["suspended_at"] for found in user.get("/v1/subscriptions")] == [None]
        operator.ok("PUT", "/v1/tenants/acme", {"streams": ["ubl", "camt"], "quotas": {"cost_limit": 50_000_000}})
        site.client.portal.call(site.service.fire_deadlines)
        assert [word for _, word in sorted(states(user, "ubl").items())] == 3 * ["paid"] + 3 * ["overdue"]
        assert len(user.get("/v1/notifications")) == 4
