"""What messages, feeds, the API and the console say of joins over time."""

import json
from datetime import timedelta
from xml.etree.ElementTree import fromstring

import pytest

from sardonyx import Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.service.api.atom import atom
from sardonyx.store import Delivery
from tests.service.channels.conftest import mailbox as mailbox
from tests.service.conftest import soon
from tests.service.deadlines.conftest import (
    GRACE,
    SPENT,
    UNSHIPPED,
    at,
    for_both_owners,
    order,
    payment,
    ship,
    without_lateness,
)
from tests.service.receiver import receiving
from tests.service.tenants.conftest import User
from tests.service.tenants.conftest import site as site


@without_lateness
def test_a_mail_and_a_feed_say_what_happened(rig, mailbox):
    rig.start(channels={"mail": {"url": mailbox.url()}})
    rig.run(endpoints.put(rig.service, "ana", channel="mail", recipient="ana@example.org"))
    rig.subscribe(wishes=Delivery(endpoint="ana"))
    rig.subscribe(SPENT, "spent", Delivery(endpoint="ana"))
    rig.publish(order(1), payment("p1", "1200.50", 0))
    rig.idle(GRACE + 1)
    rig.run(soon(lambda: mailbox.mails))
    rig.clock.move(timedelta(minutes=5))
    rig.idle(61)
    rig.run(soon(lambda: len(mailbox.mails) == 2))
    total, absence = mailbox.mails
    assert total["Subject"] == "Sum of amount for card 4711 is 1200.50 within 10 minutes (more than 1000)"
    assert absence["Subject"] == "Uncertain: No ship followed order 1 within 1 minute"
    lines = absence.text.splitlines()
    assert lines[:2] == ["The deadline was 2025-05-01 00:01:00 UTC.", "The awaited document may have been missed."]
    assert lines[2].startswith("The service was stopped, too busy or unable to write between ")
    assert "id: 1" in lines
    entry = fromstring(atom(rig.service, "watch", rig.told(), "http://host")).find("{*}entry")
    assert entry.findtext("{*}title") == absence["Subject"]
    assert entry.findtext("{*}summary").splitlines()[:3] == lines[:3]
    assert entry.find("{*}link").get("href") == "http://host/documents/1"


@without_lateness
def test_a_webhook_gets_further_fields_only_for_joins_over_time(rig):
    rig.start()
    context = receiving()
    receiver = rig.run(context.__aenter__())
    rig.run(endpoints.put(rig.service, "hook", receiver.url))
    rig.subscribe(wishes=Delivery(endpoint="hook"))
    rig.subscribe(UNSHIPPED.replace("NOT ", ""), "shipped", Delivery(endpoint="hook"))
    rig.publish(order(1), order(2), ship(2, 1))
    rig.idle(61 + GRACE)
    rig.run(soon(lambda: len(receiver.taken) == 2))
    rig.stop()
    rig.run(context.__aexit__(None, None, None))
    shipped, absent = receiver.taken
    assert {name: absent[name] for name in absent.keys() - shipped.keys()} == {
        "kind": "absence",
        "due": "2025-05-01T00:01:00Z",
        "summary": "No ship followed order 1 within 1 minute",
        "window_seconds": 60,
    }
    assert (absent["document"], absent["stream"], absent["payload"]) == (1, "shop", order(1).payload)


@for_both_owners
def test_a_backtest_runs_to_the_end_of_the_data(rig, tenant):
    rig.start()
    rig.become(tenant)
    rig.publish(order(1), order(2, 1), ship(2, 5), order(3, 20), order(4, 50), payment("p1", 2000, 80))
    found = rig.account.backtest(Subscription("draft", UNSHIPPED, "xscl"))
    assert [each.document_id for each in found.documents] == ["o3", "o1"]
    assert (found.tried, found.notifications, found.open_deadlines) == (6, 2, 1)
    assert found.caveats == ["1 deadline was still open after the last document"]
    found = rig.account.backtest(Subscription("draft", SPENT, "xscl"))
    assert (found.tried, [each.document_id for each in found.documents], found.open_deadlines) == (5, ["p1"], 0)
    found = rig.account.backtest(Subscription("draft", UNSHIPPED.replace("NOT ", ""), "xscl"))
    assert ([each.document_id for each in found.documents], found.open_deadlines) == (["s2"], None)
    found = rig.account.backtest(Subscription("draft", "shop/* QUIET{25 s}", "xscl"))
    assert ([each.document_id for each in found.documents], found.open_deadlines) == (["p1", "o4", "o1"], 0)
    found = rig.account.backtest(Subscription("draft", "shop/* GROUP{25 s} HAVING count() < 1", "xscl"))
    assert [each.document_id for each in found.documents] == ["o4", "o3"]


@pytest.mark.parametrize("is_tenant", [False, True])
def test_routes_and_pages_show_what_is_pending_and_explain_it(site, is_tenant):
    operator = site.start(broker={"joins": {"lateness": 0}})
    user = site.tenant("acme", ["shop", "depot"]) if is_tenant else operator
    user.subscribe("watch", UNSHIPPED, language="xscl")
    user.subscribe("plain", "/order", stream="shop")
    for each in (order(1), order(2, 61), order(3, 62), ship(3, 63)):
        line = {"document_id": each.document_id, "payload": each.payload, "timestamp": each.timestamp.isoformat()}
        headers = {"Content-Type": "application/x-ndjson"}
        operator.ok("POST", f"/v1/streams/{each.stream}/documents", json.dumps(line), headers=headers)
    due = at(121).isoformat().replace("+00:00", "Z")
    state = {"open": 1, "next_due": due, "held": [], "is_estimate": False, "is_rebuilding": False}
    assert user.get("/v1/deadlines") == {**state, "pending": []}
    assert user.get("/v1/subscriptions/watch")["deadlines"] == {**state, "pending": [{"documents": ["o2"], "due": due}]}
    assert "deadlines" not in user.get("/v1/subscriptions/plain")
    nothing = {**state, "open": 0, "next_due": None, "pending": []}
    assert site.tenant("other").get("/v1/deadlines") == nothing
    reader = User(site, operator.ok("POST", "/v1/keys", {"name": "r", "scopes": ["read"], "tenant": None})["key"])
    assert reader.get("/v1/deadlines") == (nothing if is_tenant else {**state, "pending": []})
    assert operator.get("/v1/deadlines") == {**state, "pending": []}
    assert [each["kind"] for each in user.get("/v1/notifications?subscription_id=watch")] == ["absence"]
    assert "sardonyx_join_deadlines 1.0" in operator.get("/metrics")

    def is_absent(left, right):
        question = {"subscription_id": "watch", "document": left, "others": [{"document": right}]}
        return user.ok("POST", "/v1/explain", question)["matched"]

    explained = user.ok("POST", "/v1/explain", {"subscription_id": "watch", "document": 2, "others": [{"document": 4}]})
    assert explained["deadlines"]["pending"] == [{"documents": ["o2"], "due": due}]
    assert "deadlines" not in user.ok("POST", "/v1/explain", {"subscription_id": "plain", "document": 2})
    stories = [user.get(f"/v1/documents/{number}/story")["notifications"] for number in (1, 2)]
    assert [[each.get("kind") for each in story] for story in stories] == [[None, "absence"], [None]]
    assert "No ship followed order 1" in user.get("/documents/1")
    assert (is_absent(2, 4), is_absent(3, 4)) == (True, False)
    tested = user.ok("POST", "/v1/backtest", {"draft": {"query": UNSHIPPED, "language": "xscl"}})
    assert (tested["matched"], tested["open_deadlines"]) == (1, 1)
    assert tested["blocks"] == [
        {"block": 1, "path": "/order[id]", "stream": "shop", "tried": 3, "matched": 3},
        {"block": 2, "path": "/ship[order]", "stream": "depot", "tried": 1, "matched": 1},
    ]
    page = user.get("/subscriptions/watch?document=o3&document=s3")
    for text in ("No ship followed order 1 within 1 minute", "1 open deadline", "00:02:01 UTC", 'class="clauses"'):
        assert text in page
    assert "is stored in the stream of its block" in user.get("/subscriptions/watch?document=s3")
    assert "</strong> open deadline<" in user.get("/health")
