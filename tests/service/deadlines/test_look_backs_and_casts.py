"""What the service says of look-backs, and of possible partners that it cannot read."""

from dataclasses import replace
from datetime import timedelta

import pytest

from sardonyx import Document, Subscription
from sardonyx.inputs.messages import MessageReader
from sardonyx.service.delivery import timed
from sardonyx.service.joins.details import overtaking
from tests.service.deadlines.conftest import GRACE, UNSHIPPED, order, ship, without_lateness
from tests.service.deadlines.inputs import Feed, rebuild
from tests.service.scripted_sources import Given

FIRST = "shop/order[id->a] NOT PRECEDED BY{a = b, 1 h} shop/order[id->b]"
UNORDERED = "depot/ship[order->a] NOT PRECEDED BY{a = b, 1 h} shop/order[id->b]"
ADVISED = "NOT FOLLOWED BY{a = b, -1 h TO 1 s}"


def start_by_arrival(rig, is_shared=False):
    """Start a source for each stream. If `is_shared`, the shop's source may also carry documents of the depot."""
    feeds = {name: Feed(rig, name) for name in ("shop", "depot")}
    feeds["shop"].other_streams = ("depot",) if is_shared else ()
    streams = {
        name: {"clock": "arrival", "sources": [Given(label=name, make=lambda _, feed=feed: feed, interval=300)]}
        for name, feed in feeds.items()
    }
    for runner in rig.start(streams=streams).stages.supervisor.runners:
        rig.run(runner.open())
        feeds[runner.name].runner = runner
    return feeds.values()


def causes(rig, name):
    return {absence.document_id: [outage.cause for outage in absence.details.outages] for absence in rig.told(name)}


@pytest.mark.parametrize(
    ("tenant", "disturbance"), [(None, None), ("acme", None), (None, "restart"), (None, "rebuild"), (None, "failure")]
)
def test_a_predecessor_that_waits_in_another_source_counts(past, tenant, disturbance):
    past.settings["publisher_retry_seconds"] = 0
    shop, depot = start_by_arrival(past)
    past.become(tenant)
    past.subscribe(UNORDERED)
    past.subscribe(FIRST, "first")
    shop.poll(order(1))
    past.idle(9)
    depot.poll(*(ship(number, 0) for number in (1, 2, 3, 4)))
    if disturbance == "restart":
        past.stop()
        shop, depot = start_by_arrival(past)
    shop.is_up = disturbance != "failure"
    if not shop.is_up:
        shop.poll()
        shop.is_up = True
    past.idle(27, depot.poll)
    assert not past.told()
    shop.poll(order(2), replace(order(2, 1), document_id="again"))
    if disturbance == "rebuild":
        rebuild(past)
        shop, depot = start_by_arrival(past)
        shop.poll()
    past.idle(2)
    shop.poll(order(3))  # the poll before has shown that it came after its shipment
    past.idle(18 + GRACE, lambda: (shop.poll(), depot.poll()))
    assert (sorted(past.absent()), sorted(past.absent("first"))) == (["s3", "s4"], ["o1", "o2", "o3"])
    if disturbance is None:
        assert causes(past, "watch") == {"s3": [], "s4": []}


def test_a_look_back_with_crossed_keys_is_marked(past):
    shop, _ = start_by_arrival(past)
    past.subscribe("shop/move[from->a][to->b] NOT PRECEDED BY{a = d, 1 h} shop/move[from->c][to->d]")
    for start, end in ("BC", "AB"):
        shop.poll(Document(start + end, f"<move><from>{start}</from><to>{end}</to></move>", "shop"))
    past.idle(18 + GRACE, shop.poll)
    assert causes(past, "watch") == {"BC": ["backlog"], "AB": []}


@pytest.mark.parametrize("tenant", [None, "acme"])
def test_a_published_absence_with_an_outage_gives_a_notice_if_it_can_answer_another(past, tenant):
    shop, depot = start_by_arrival(past, is_shared=True)
    past.become(tenant)
    past.subscribe(UNORDERED.replace("1 h", "5 s") + " PUBLISH unordered")
    past.subscribe(UNORDERED + " PUBLISH unread", "harmless")
    past.subscribe("shop/order[id->a] NOT PRECEDED BY{a = b, 1 h} unordered//ship[order->b]", "reader")
    shop.poll(order(9))
    past.idle(9, lambda: (shop.poll(), depot.poll()))
    shop.poll()
    past.idle(1)
    depot.poll(ship(1, 0))
    past.idle(1)
    shop.poll(order(1))
    past.idle(18 + GRACE, lambda: (shop.poll(), depot.poll()))
    past.run(past.service.stages.joins.report_warnings())
    assert (causes(past, "watch"), past.absent("reader")) == ({"s1": ["backlog"]}, ["o9"])
    assert [each.details.uncertainty for each in past.told("watch")] == [None], "only the outage causes the notice"
    payloads = [past.account.document(notice.number).payload for notice in past.account.documents(stream="notices")]
    (payload,) = (payload for payload in payloads if b"subscription-uncertain-result" in payload)
    assert b'subscription="watch"' in payload


@pytest.mark.parametrize(
    ("tenant", "disturbance"), [(None, None), ("acme", None), (None, "restart"), (None, "failure"), (None, "too much")]
)
def test_a_predecessor_that_waits_in_a_source_gives_a_mark_or_counts(past, monkeypatch, tenant, disturbance):
    if disturbance == "too much":
        monkeypatch.setattr(overtaking, "_DOCUMENTS", 1)
    shop, depot = start_by_arrival(past, is_shared=True)
    past.become(tenant)
    past.subscribe(UNORDERED)
    past.subscribe(UNORDERED.replace("NOT PRECEDED BY{a = b, 1 h}", ADVISED), "advised")
    past.subscribe(FIRST, "first")
    shop.poll(order(1))
    past.idle(9)
    depot.poll(ship(1, 0), ship(2, 0), ship(3, 0))
    if disturbance == "restart":
        past.stop()
        shop, depot = start_by_arrival(past, is_shared=True)
    elif disturbance == "failure":
        shop.is_up = False
        shop.poll()
        shop.is_up = True
    past.idle(27, depot.poll)
    shop.poll(order(2), replace(order(2, 1), document_id="again"))
    past.idle(36 + GRACE, lambda: (shop.poll(), depot.poll()))
    marked = causes(past, "watch")
    assert (sorted(marked), marked["s2"][0]) == (["s2", "s3"], "backlog")
    assert (past.absent("advised"), sorted(past.absent("first"))) == (["s3"], ["o1", "o2"])
    if disturbance in (None, "too much"):
        assert marked["s3"] == (["backlog"] if disturbance else [])
        assert causes(past, "first") == {"o1": [], "o2": []}


@pytest.mark.parametrize("tenant", [None, "acme"])
def test_registration_warns_of_joins_that_depend_on_the_order_of_sources(rig, tenant):
    start_by_arrival(rig)
    rig.become(tenant)

    def warning(query):
        warnings = rig.account.register(Subscription("watch", query, "xscl"), None).warnings
        return "".join(text for text in warnings if "clock: arrival" in text)

    assert warning(UNORDERED).startswith("'watch' may lose pairs or absences: the documents of 'depot', 'shop' are")
    assert ADVISED in warning(UNORDERED.replace("depot/", "shop/"))
    assert "keep the look-back" in warning(FIRST.replace("[id->a]", "[id > 0][id->a]"))
    for operator, stream in (("PRECEDED BY", "shop"), ("FOLLOWED BY", "depot"), ("NEXT", "depot")):
        text = warning(UNORDERED.replace("NOT PRECEDED BY", operator))
        assert (repr(stream) in text, "JOIN" in text) == (True, True)
    for operator in (ADVISED, "JOIN{a = b, 1 h}", "FOLLOWED BY{a = b, -1 h TO 1 h}"):
        assert not warning(UNORDERED.replace("NOT PRECEDED BY{a = b, 1 h}", operator))
    assert not warning(FIRST)
    if tenant is None:  # a tenant cannot name an unknown stream
        text = warning(UNORDERED.replace("shop/", "other/"))
        assert text.startswith("'watch' may lose pairs or absences: the documents of 'depot' are")


def test_a_malformed_time_header_is_reported_except_under_the_arrival_clock():
    reader, headers = MessageReader("shop", arrival_streams={"shop"}), {"timestamp": "04/05/2026"}
    reading = reader.read(b"<a/>", headers, "m")
    assert (reading.message.fault, reading.message.timestamp, reading.ignored) == (None, None, ())
    assert [each.kind for each in reader.read(b"<a/>", headers | {"stream": "depot"}, "m").ignored] == ["timestamp"]


@without_lateness
def test_a_predecessor_counts_after_a_crash(rig):
    rig.start()
    rig.subscribe(FIRST)
    rig.publish(order(1))
    rig.idle(2 + GRACE)
    rig.crash()
    rig.start()
    rig.publish(replace(order(1, 60), document_id="again"))
    rig.idle(2 + GRACE)
    (first,) = rig.told()
    assert (first.document_id, first.details.summary) == ("o1", "No order preceded order 1 within 1 hour")


@without_lateness
@pytest.mark.parametrize("tenant", [None, "acme"])
@pytest.mark.parametrize(
    "query", [UNSHIPPED + "[xs:integer(order) > 0]", UNSHIPPED.replace("a = b", "a = b WHERE xs:integer(b) > 0")]
)
def test_an_unreadable_partner_gives_a_mark_and_a_dead_letter(rig, query, tenant):
    rig.start()
    rig.become(tenant)
    rig.subscribe(query)
    rig.publish(order("X7"), order(2))
    rig.publish(ship("X7", 5))
    rig.idle(62 + GRACE)
    told = {absence.document_id: absence.details for absence in rig.told()}
    assert (told["oX7"].uncertainty, told["o2"].is_uncertain) == ("unreadable_value", False)
    assert "A dead letter names" in timed.doubts(told["oX7"])[0]
    (letter,) = rig.account.dead_letters()
    assert (letter.document_id, letter.subscription_id) == ("sX7", "watch")
    assert '"X7" is no xs:integer' in letter.message


@pytest.mark.parametrize("later_us", [0, 1])
def test_a_reader_whose_other_stream_runs_ahead_waits_for_a_publisher_that_is_due_with_it(past, later_us):
    past.start(broker={"joins": {"lateness": 0}})
    past.subscribe("shop/order[id->a] NOT FOLLOWED BY{a = b, 1 s} depot/ship[order->b] PUBLISH lost")
    past.subscribe("bank/refund[id->a] NOT FOLLOWED BY{a = b, 1 s} lost//order[id->b]", "reader")
    now = past.clock.now()
    past.publish(replace(order(1), timestamp=now))
    past.publish(Document("r1", "<refund><id>1</id></refund>", "bank", now + timedelta(microseconds=later_us)))
    past.clock.move(timedelta(seconds=2))
    past.publish(Document("r2", "<refund><id>2</id></refund>", "bank", past.clock.now()))
    past.idle(18 + GRACE)
    assert (past.absent(), past.absent("reader")) == (["o1"], ["r2"])
