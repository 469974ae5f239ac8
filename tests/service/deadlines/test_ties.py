"""What equal or nearly equal timestamps have decided is shown wherever the notification is."""

import logging
from dataclasses import replace
from datetime import timedelta

import pytest

from sardonyx.service.accounts import endpoints
from sardonyx.service.contracts.sources import MessageBatch
from sardonyx.service.delivery import timed
from sardonyx.service.joins.details.overtaking import OvertakingSearch
from sardonyx.service.joins.time.outages import SourceProgress
from sardonyx.service.notices.notices import has_tie
from sardonyx.store import Delivery
from sardonyx.store.details import Outage
from tests.service.conftest import soon
from tests.service.deadlines.conftest import GRACE, UNSHIPPED, for_both_owners, on_both, order, ship, without_lateness
from tests.service.deadlines.inputs import SHIPPED, Feed, send, start
from tests.service.receiver import receiving
from tests.service.tenants.conftest import site as site
from tests.support.feeds import reported

NEXT = SHIPPED.replace("FOLLOWED BY", "NEXT")


@without_lateness
@pytest.mark.parametrize("is_retried", [False, True])
def test_an_absence_whose_reply_came_just_before_its_request_is_uncertain(past, is_retried):
    past.start()
    context = receiving()
    receiver = past.run(context.__aenter__())
    past.run(endpoints.put(past.service, "hook", receiver.url))
    past.subscribe(wishes=Delivery(endpoint="hook"))
    past.subscribe(UNSHIPPED.replace("1 min", "-10 s TO 1 min"), "bounded")
    documents = (ship(1, -1), order(1), order(2))
    send(past, *documents) if is_retried else past.publish(*documents)
    past.idle(62 + GRACE)
    past.run(soon(lambda: len(receiver.taken) == 2))
    told, bounded = {each.document_id: each.details for each in past.told()}, past.absent("bounded")
    past.stop()
    past.run(context.__aexit__(None, None, None))
    assert {each["document_id"]: each.get("uncertainty") for each in receiver.taken} == {"o1": "tie", "o2": None}
    assert timed.heading(told["o1"], "").startswith("Uncertain: No ship")
    assert "-10 s TO 1 h" in timed.doubts(told["o1"])[0]
    assert bounded == ["o2"]


@pytest.mark.parametrize(("rig", "tenant"), [("sqlite", "acme"), ("postgresql", None)], indirect=["rig"])
def test_an_absence_is_uncertain_if_a_reply_to_no_other_request_came_shortly_before(past, tenant):
    def step(seconds, *documents):
        send(past, *(replace(each, stream="shop", document_id=f"{each.document_id}-{seconds}") for each in documents))
        past.idle(seconds)

    past.start()
    past.become(tenant)
    past.subscribe(UNSHIPPED.replace("depot/", "shop/"))
    past.subscribe("shop/order[id->a] NOT FOLLOWED BY{a = b, 1 min} shop/order[id->b]", "heartbeat")
    step(620, ship("old", 0))
    step(9, order("again"))
    step(300, ship("again", 0), ship("early", 0))
    step(72 + GRACE, order("old"), order("early"), order("again"), order("alone"))
    causes = {each.document_id.split("-")[0]: [it.cause for it in each.details.outages] for each in past.told()}
    assert causes == {"oold": [], "oearly": ["overtaken"], "oagain": [], "oalone": []}
    assert [each.details.is_uncertain for each in past.told("heartbeat")] == [False] * 5
    assert reported(past.service) == []


def test_the_absence_of_a_chain_is_uncertain_if_its_reply_came_shortly_before(past):
    def paid(name):
        return replace(order(name), document_id=f"p{name}", payload=f"<paid><id>{name}</id></paid>")

    past.start()
    past.subscribe(
        "shop/order[id->a] FOLLOWED BY{a = b, 1 h} shop/paid[id->b] NOT FOLLOWED BY{b = c, 1 min} depot/ship[order->c]"
    )
    for documents in ([order("early"), order("alone")], [ship("early", 0)], [paid("early"), paid("alone")]):
        send(past, *documents)
        past.idle(18)
    past.idle(72 + GRACE)
    causes = {each.document_id: [it.cause for it in each.details.outages] for each in past.told()}
    assert (causes, reported(past.service)) == ({"pearly": ["overtaken"], "palone": []}, [])


@for_both_owners
def test_an_absence_is_uncertain_while_another_tenants_feed_is_unread(past, tenant, monkeypatch):
    def outages(name, *feeds):
        monkeypatch.setattr(past.service.stages.supervisor, "paused", {(it.source, it.stream): it for it in feeds})
        send(past, order(name))
        past.idle(72 + GRACE)
        return past.told()[-1].details.outages

    past.start()
    past.become(tenant)
    past.subscribe()
    now = past.clock.now()
    read, elsewhere = (
        SourceProgress("@rival:a", "depot", now + timedelta(days=1)),
        SourceProgress("@rival:a", "shop", now),
    )
    assert outages(1, read, elsewhere) == ()
    failing = SourceProgress("@rival:b", "depot", None, Outage("failing", now, None, "@rival:b", "depot"))
    for name, feed in enumerate((failing, SourceProgress("@rival:b", "depot", now)), 2):
        assert outages(name, read, feed) == (Outage("backlog", now, stream="depot"),)
    assert past.absent() == ["o1", "o2", "o3"]


def test_a_search_that_reaches_its_limit_marks_what_it_has_found_and_is_no_fault(past, monkeypatch, caplog):
    monkeypatch.setattr("sardonyx.service.joins.details.overtaking._DOCUMENTS", 2)
    caplog.set_level(logging.INFO, "sardonyx")
    past.start()
    past.subscribe()
    send(past, ship(1, 0), ship(2, 0))
    for name in (2, 3):
        past.idle(18)
        send(past, order(name))
    past.idle(72 + GRACE)
    assert [[it.cause for it in each.details.outages] for each in past.told()] == [["overtaken"], []]
    assert reported(past.service) == []
    assert [record.levelname for record in caplog.records if "reached its limit" in record.getMessage()] == ["INFO"]


@pytest.fixture
def searches(monkeypatch):
    """The ids of the subscriptions for which the store is searched for a reply that came first."""
    searched = []
    find = OvertakingSearch.find

    def counting(search, lookup, broker, subscription_id, *arguments):
        searched.append(subscription_id)
        return find(search, lookup, broker, subscription_id, *arguments)

    monkeypatch.setattr(OvertakingSearch, "find", counting)
    return searched


@pytest.mark.parametrize(
    ("query", "is_searched"),
    [
        (UNSHIPPED.replace("1 min", "-5 s TO 1 s"), True),
        (UNSHIPPED.replace("1 min", "-15 min TO 1 s"), False),
        ("shop/order[id->a] NOT FOLLOWED BY{a = b, 1 s} shop/order[id->b]", False),
    ],
)
def test_no_reply_is_searched_for_if_the_query_rules_out_an_earlier_one(past, searches, query, is_searched):
    past.start()
    past.subscribe(query)
    send(past, ship(1, 0), order(3))
    past.idle(9 + GRACE)
    assert (past.absent(), searches) == (["o3"], ["watch"] * is_searched)


@pytest.mark.parametrize(
    "reason", [None, "second source", "partitions", "HTTP", "failure", "retried entry", "unfinished file"]
)
def test_a_reply_is_searched_for_unless_one_input_has_kept_the_order(past, searches, monkeypatch, reason):
    async def out_of_order():
        yield MessageBatch([reply], is_in_order=False)

    feeds = [Feed(past, "shop") for _ in range(2 if reason == "second source" else 1)]
    feeds[0].partitions = (0, 1) if reason == "partitions" else ()

    def poll():
        for feed in feeds:
            feed.poll()

    start(past, *feeds)
    past.subscribe(UNSHIPPED.replace("depot/", "shop/"))
    poll()
    reply = replace(ship(1, 0), stream="shop", timestamp=None, arrival=past.clock.now())
    if reason == "HTTP":
        send(past, reply)
    elif reason == "unfinished file":
        with monkeypatch.context() as patch:
            patch.setattr(feeds[0], "batches", out_of_order)
            poll()
    else:
        feeds[-1].poll(reply)
    if reason == "retried entry":
        feeds[0].runner.health.entry_failed_at = past.clock.now()
    feeds[0].is_up = reason != "failure"
    past.idle(18, poll)
    feeds[0].is_up = True
    past.idle(90, poll)
    feeds[0].poll(replace(order(1), timestamp=None, arrival=past.clock.now()))
    past.idle(72 + GRACE, poll)
    (told,) = past.told()
    causes = [outage.cause for outage in told.details.outages]
    assert (searches, causes) == ((["watch"], ["overtaken"]) if reason else ([], []))


@without_lateness
@on_both
@for_both_owners
def test_a_pair_of_next_whose_partners_tie_is_uncertain_and_keeps_its_document(rig, tenant):
    rig.start(result_copies_bytes=0)
    rig.become(tenant)
    for name in ("watch", "shares-results"):
        rig.subscribe(UNSHIPPED.replace("NOT FOLLOWED BY", "NEXT"), name)
    rig.publish(order(1), ship(1, 5))
    (published,) = rig.publish(replace(ship(1, 5), document_id="twin"))
    last = rig.told()[-1]
    assert (last.document_id, last.document, last.details.uncertainty) == ("twin", published.number, "tie")
    assert (last.stream, len(published.subscriptions), last.result[:8]) == ("depot", 2, "<result>")


@for_both_owners
def test_a_pair_that_a_tie_prevents_gives_one_notice_which_makes_nothing_late(rig, tenant):
    def tie(name, second):
        rig.publish(order(name, second), ship(name, second))
        rig.run(rig.service.stages.joins.report_warnings())

    rig.start()
    rig.become(tenant)
    rig.subscribe(NEXT if tenant else NEXT.replace("shop/", "/").replace("depot/", "/"))
    assert not has_tie(rig.account, rig.account.subscription("watch"))
    tie(1, 0)
    rig.crash()
    rig.start()
    tie(2, 1)
    (notice,) = rig.account.documents(stream="notices")
    assert b'<notice kind="subscription-tie" subscription="watch"' in rig.account.document(notice.number).payload
    assert (rig.told(), rig.account.dead_letters()) == ([], [])
    assert has_tie(rig.account, rig.account.subscription("watch"))


def test_the_api_and_the_console_show_ties(site):
    operator = site.start()
    operator.subscribe("shipped", NEXT, language="xscl")
    operator.subscribe("watch", UNSHIPPED, language="xscl")
    for each in (ship(1, -1), order(1), order(3), ship(3, 0), order(2, 200)):
        path = f"/v1/streams/{each.stream}/documents/{each.document_id}?timestamp={each.timestamp:%FT%TZ}"
        operator.ok("PUT", path, each.payload)
    site.client.portal.call(site.service.stages.joins.report_warnings)
    assert [each["uncertainty"] for each in operator.get("/v1/notifications?subscription_id=watch")] == ["tie"]
    assert "give the window a lower bound" in operator.get("/subscriptions/watch")
    assert "Equal timestamps have prevented a pair" in operator.get("/subscriptions/shipped")


@without_lateness
@for_both_owners
def test_a_reply_after_its_absence_gives_one_notice(past, tenant):
    past.start()
    past.become(tenant)
    past.subscribe()
    past.publish(order(1), order(2))
    past.idle(62 + GRACE)
    assert sorted(past.absent()) == ["o1", "o2"]
    for number in (1, 2):
        past.publish(ship(number, 1))
        past.run(past.service.stages.joins.report_warnings())
    (notice,) = past.account.documents(stream="notices")
    payload = past.account.document(notice.number).payload
    assert b'<notice kind="subscription-belated-reply" subscription="watch"' in payload
    assert (len(past.told()), past.account.dead_letters()) == (2, [])


@for_both_owners
@pytest.mark.parametrize("condition", ["xs:date(a) <= xs:date(b)", "a/@missing * 2 > 1"])
def test_a_value_that_where_cannot_read_gives_one_notice(past, tenant, condition):
    past.start()
    past.become(tenant)
    past.subscribe(UNSHIPPED.replace("a = b", f"a = b WHERE {condition}"))
    for number in (1, 2):
        past.publish(order(number), ship(number, 1))
        past.run(past.service.stages.joins.report_warnings())
    (notice,) = past.account.documents(stream="notices")
    assert b'kind="subscription-unreadable-value" subscription="watch"' in past.account.document(notice.number).payload
