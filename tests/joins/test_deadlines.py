"""`NOT FOLLOWED BY`, `NEXT` and `Broker.advance`: the answers at the edges of windows, limits and restarts."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from sardonyx import Broker, Document, PublishReport
from sardonyx.errors import IndexFormatError
from sardonyx.model import to_microseconds
from sardonyx.settings import BrokerSettings, JoinSettings, Limits

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)
TICK = 1e-6
UNSHIPPED = "/order[id->a] NOT FOLLOWED BY{a = b, 10} /ship[id->b]"
CHANGED = "/train[id->a][track->p] NEXT{a = b WHERE p != q, 10} /train[id->b][track->q]"


def at(seconds: float) -> datetime:
    return NOON + timedelta(seconds=seconds)


def doc(name: str, seconds: float, root: str, stream: str | None = None, **fields: object) -> Document:
    """A document with a child for each field, or for each value of a field that is a list."""
    pairs = [(key, one) for key, value in fields.items() for one in (value if isinstance(value, list) else [value])]
    content = "".join(f"<{key}>{value}</{key}>" for key, value in pairs)
    return Document(name, f"<{root}>{content}</{root}>", stream, at(seconds))


def broker_of(queries: dict[str, str], lateness: float = 0, limits: Limits | None = None, **joins: Any) -> Broker:
    settings = JoinSettings(lateness=timedelta(seconds=lateness), **joins)
    broker = Broker(BrokerSettings(joins=settings, limits=limits or Limits()))
    assert not broker.register_many((name, query, "xscl") for name, query in queries.items()).refused
    return broker


def told(report: PublishReport) -> list[tuple[str, ...]]:
    assert not report.dead_letters
    return [(one.subscription_id, *one.documents) for one in report]


def letters(report: PublishReport) -> list[tuple[str, str | None, str | None]]:
    return sorted((one.kind, one.subscription_id, one.document_id) for one in report.dead_letters)


def restarted(broker: Broker, folder: Path) -> Broker:
    broker.save(folder / "index")
    broker.save_state(folder / "state")
    other = Broker.load(folder / "index", broker.settings)
    other.restore_state(folder / "state")
    return other


@pytest.mark.parametrize(
    ("gap", "is_absent"),
    [(-1, True), (-TICK, True), (0, False), (TICK, False), (5, False), (10, False), (10 + TICK, True), (None, True)],
)
@pytest.mark.parametrize("is_reversed", [False, True])
def test_an_absence_is_the_lack_of_a_partner_in_the_window(
    gap: float | None, is_absent: bool, is_reversed: bool
) -> None:
    broker = broker_of({"s": UNSHIPPED}, lateness=20)
    documents = [doc("o", 0, "order", id=7), doc("other", 1, "ship", id=8)]
    documents += [] if gap is None else [doc("p", gap, "ship", id=7)]
    assert not told(broker.publish_many(documents[::-1] if is_reversed else documents))
    assert told(broker.advance(at(99))) == [("s", "o")] * is_absent


def test_an_absence_fires_once_time_is_past_its_deadline() -> None:
    by_watermark, by_advance = broker_of({"s": UNSHIPPED}, lateness=2), broker_of({"s": UNSHIPPED})
    for broker in (by_watermark, by_advance):
        broker.publish(doc("o", 0, "order", id=7))
        assert broker.index.has_deadlines and broker.stats()["join_deadlines"] == 1
        assert broker.joins.next_deadline_us == to_microseconds(at(10))
    assert not by_watermark.publish(doc("t", 12, "tick")) and not by_advance.advance(at(10))
    (one,), report = by_watermark.publish(doc("u", 12 + TICK, "tick")), by_advance.advance(at(10 + TICK))
    assert report.notifications == (one,) and report.documents == 0
    assert (one.kind, one.due, one.document_id) == ("absence", at(10), "o")
    assert one.result == "<result><order><id>7</id></order></result>"
    assert by_advance.joins.next_deadline_us is None
    assert by_advance.joins.clock_us == to_microseconds(NOON)


def test_documents_behind_an_advance_are_accepted_and_repeat_nothing() -> None:
    broker = broker_of({"s": UNSHIPPED, "j": UNSHIPPED.replace("NOT ", "")})
    broker.publish(doc("o", 0, "order", id=7))
    assert told(broker.advance(at(50))) == [("s", "o")]
    assert broker.publish(doc("o", 0, "order", id=7)).repetitions == 1
    behind = [doc("p", 1, "ship", id=7), doc("o2", 2, "order", id=8), doc("p2", 3, "ship", id=8)]
    assert told(broker.publish_many([*behind, doc("o3", 4, "order", id=9)])) == [("j", "o", "p"), ("j", "o2", "p2")]
    assert told(broker.advance(at(50))) == [("s", "o3")]
    assert not broker.publish(doc("t", 99, "tick"))


def test_each_unshipped_item_is_one_notification() -> None:
    items = "SELECT <late>{$a/text()}</late> FROM " + UNSHIPPED
    broker = broker_of({"items": items, "roots": UNSHIPPED})
    broker.publish_many([doc("o", 0, "order", id=[1, 2, 3, 3]), doc("p", 1, "ship", id=[2, 9])])
    found = broker.advance(at(99)).notifications
    assert sorted(one.result or "" for one in found if one.subscription_id == "items") == [
        f"<late>{item}</late>" for item in (1, 3, 3)
    ]
    assert len({one.notification_id for one in found}) == len(found) == 6


def test_windows_thresholds_and_conditions_are_walked_in_the_order_of_their_deadlines() -> None:
    query = "/order[id->a][sum > {}] NOT FOLLOWED BY{{a = b WHERE p >= {}, {}}} /ship[id->b][paid->p][speed > {}]"
    asked = [(s, p, w, v) for s in (0, 40, 60) for p in range(4) for w in range(1, 9) for v in range(4)]
    broker = broker_of({str(own): query.format(*own) for own in asked}, lateness=20)
    ships = [(6, 3, 2), (2, 1, 1), (4, 0, 4), (5, 0, 1)]
    broker.publish(doc("o", 0, "order", id=7, sum=50))
    broker.publish_many(doc(f"p{gap}", gap, "ship", id=7, paid=paid, speed=speed) for gap, paid, speed in ships)
    absent = [
        (s, p, w, v) for s, p, w, v in asked if s < 50 and not any(g <= w and x >= p and y > v for g, x, y in ships)
    ]
    assert broker.stats()["join_deadlines"] == 1
    found = [(one.due, one.subscription_id) for one in broker.advance(at(99))]
    assert found == sorted((at(own[2]), str(own)) for own in absent)


def test_next_compares_each_state_with_the_one_before() -> None:
    broker = broker_of({"s": CHANGED})
    tracks = [(0, 1), (1, 1), (2, 2), (12, 3), (22 + TICK, 4), (23, 4)]
    found = [told(broker.publish(doc(f"t{n}", time, "train", id=7, track=p))) for n, (time, p) in enumerate(tracks)]
    assert found == [[], [], [("s", "t1", "t2")], [("s", "t2", "t3")], [], []]
    # A tie is reported although the watermark has reached it.
    (tie,) = broker.publish(doc("tie", 23, "train", id=7, track=5))
    assert (tie.documents, tie.kind, tie.due) == (("t4", "tie"), "match", None)
    twin = broker_of({"s": CHANGED.replace("NEXT", "FOLLOWED BY")})
    twin.publish(doc("t4", 22 + TICK, "train", id=7, track=4))
    assert twin.publish(doc("tie", 23, "train", id=7, track=5)).notifications == (tie,)


def test_next_waits_for_the_watermark() -> None:
    broker = broker_of({"s": CHANGED}, lateness=5)
    assert not broker.publish_many(doc(f"t{time}", time, "train", id=7, track=time) for time in (0, 4, 2))
    pending = [(["t0", "t2"], to_microseconds(at(2))), (["t2", "t4"], to_microseconds(at(4)))]
    assert broker.joins.pending("s", 1) == (2, pending[:1])
    assert not broker.publish(doc("u", 7 - TICK, "tick"))
    assert told(broker.publish(doc("v", 7, "tick"))) == [("s", "t0", "t2")]
    assert not broker.advance(at(4))
    assert told(broker.advance(at(5))) == [("s", "t2", "t4")]


@pytest.mark.parametrize("lateness", [0, 50])
def test_chains_go_through_next_to_an_absence(lateness: int) -> None:
    broker = broker_of({"s": CHANGED + " NOT FOLLOWED BY{b = c, 3} /notice[id->c]"}, lateness)
    trains = [doc(f"t{time}", time, "train", id=7, track=time) for time in (0, 1, 6)]
    found = told(broker.publish_many([*trains[:2], doc("n", 4, "notice", id=7), trains[2]]))
    assert found + told(broker.advance(at(99))) == [("s", "t1", "t6")]


@pytest.mark.parametrize("by_advance", [False, True])
def test_published_absences_are_in_time_for_their_readers(by_advance: bool) -> None:
    queries = {
        "a-unwarned": "/order[id->a] NOT FOLLOWED BY{a = b, 10} late/result[order/id->b]",
        "b-unanswered": "late/result[order/id->a] NOT FOLLOWED BY{a = b, 5} /answer[id->b]",
        "late": UNSHIPPED + " PUBLISH late",
    }
    broker = broker_of(queries)
    broker.register("filter", "/result", stream="late")
    broker.publish_many([doc("o", 0, "order", id=1), doc("o2", 0, "order", id=2), doc("p", 1, "ship", id=2)])
    report = broker.advance(at(99)) if by_advance else broker.publish(doc("t", 99, "tick"))
    (derived,) = report.derived
    assert derived.timestamp == at(10)
    assert told(report) == [("late", "o"), ("a-unwarned", "o2"), ("b-unanswered", derived.document_id), ("filter",)]


def test_subscriptions_see_only_what_is_published_while_they_are_registered() -> None:
    broker = broker_of({"old": UNSHIPPED, "gone": UNSHIPPED.replace("10", "3")}, lateness=20)
    broker.publish_many([doc("o", 0, "order", id=1), doc("p", 5, "ship", id=2)])
    broker.register("new", UNSHIPPED, language="xscl")
    broker.unregister("gone")
    broker.publish(doc("o2", 1, "order", id=2))
    assert told(broker.advance(at(99))) == [("old", "o"), ("new", "o2")]


def test_chains_that_share_a_next_have_the_partners_of_their_own_time(tmp_path: Path) -> None:
    query = CHANGED + " FOLLOWED BY{b = c, 9} /notice[id->c]"
    broker = broker_of({"old": query}, lateness=20)
    broker.publish(doc("t1", 1, "train", id=7, track=1))
    broker.register("new", query, language="xscl")
    broker.publish_many(doc(f"t{time}", time, "train", id=7, track=time * 2) for time in (0, 2))
    assert not broker.advance(at(3))
    found = told(restarted(broker, tmp_path).publish(doc("n", 3, "notice", id=7)))
    assert found == [("new", "t0", "t2", "n"), ("old", "t0", "t1", "n"), ("old", "t1", "t2", "n")]


def test_held_streams_keep_their_deadlines_open() -> None:
    queries = {
        "own": "A/order[id->a] NOT FOLLOWED BY{a = b, 1} B/ship[id->b]",
        "other": "A/order[id->a] NOT FOLLOWED BY{a = b, 2} C/ship[id->b]",
        "all": "A/order[id->a] NOT FOLLOWED BY{a = b, 3} /ship[id->b]",
        "copy": "B/ship PUBLISH D",
        "derived": "A/order[id->a] NOT FOLLOWED BY{a = b, 4} D/result[ship/id->b]",
    }
    broker = broker_of(queries)
    broker.publish(doc("o", 0, "order", "A", id=7))
    joined = broker.joins.advance(to_microseconds(at(99)), 0, held=["B"]).objects(0)
    assert [one.subscription_id for one in joined.notifications] == ["other"]
    assert [one.subscription_id for one in broker.advance(at(99))] == ["own", "all", "derived"]


def test_a_limited_advance_stops_at_the_same_deadline_after_a_restart(tmp_path: Path) -> None:
    broker, until = broker_of({"s": UNSHIPPED}), to_microseconds(at(99))
    broker.publish_many(doc(f"o{n}", 0, "order", id=n) for n in range(20))
    broker.publish_many(doc(f"p{n}", 1, "ship", id=n) for n in range(0, 20, 2))
    assert [broker.joins.due_before(until, most) for most in (4, 99)] == [4, 10]
    steps = [
        [each.joins.advance(until, 0, limit=4).objects(0).notifications for _ in range(3)]
        for each in (restarted(broker, tmp_path), broker)
    ]
    assert steps[0] == steps[1] and list(map(len, steps[0])) == [4, 4, 2]


def test_a_partner_without_room_leaves_the_absence_undecided(tmp_path: Path) -> None:
    shows_shipments = "/ship[id->a] FOLLOWED BY{a = b, 10} /return[id->b]"
    broker = broker_of({"s": UNSHIPPED, "returns": shows_shipments}, state_bytes=5_000)
    broker.publish_many([doc("o1", 0, "order", id=1), doc("o2", 0, "order", id=2)])
    assert letters(broker.publish(doc("p", 1, "ship", id=1, note="x" * 5_000))) == [("state_limit", None, "p")]
    report = restarted(broker, tmp_path).publish(doc("t", 99, "tick"))
    assert [one.documents for one in report] == [("o2",)]
    assert letters(report) == [("state_limit", "s", "o1")]


def test_a_partner_that_costs_too_much_leaves_the_absence_undecided() -> None:
    queries = {"s": UNSHIPPED + " PUBLISH late", "short": UNSHIPPED.replace("10", "1")}
    queries["reader"] = "/order[id->a] NOT FOLLOWED BY{a = b, 20} late/result[order/id->b]"
    broker = broker_of(queries, lateness=50, limits=Limits(cost_limit=20_000))
    broker.publish(doc("o", 0, "order", id=1))
    assert ("cost_limit", "s", "p") in letters(broker.publish(doc("p", 2, "ship", id=list(range(2_000)))))
    report = broker.advance(at(99))
    assert [one.subscription_id for one in report] == ["short"]
    assert letters(report) == [("cost_limit", "reader", "o"), ("cost_limit", "s", "o")]


def test_a_document_that_is_heard_again_within_its_budget_opens_its_deadlines_once() -> None:
    broker = broker_of({"s": UNSHIPPED, "large": "/order/note"}, limits=Limits(output_bytes=10_000))
    report = broker.publish(doc("o", 0, "order", id=1, note=["x"] * 200))
    assert letters(report) == [("cost_limit", "large", "o")]
    assert told(broker.advance(at(99))) == [("s", "o")]


@pytest.mark.parametrize("by_advance", [False, True])
def test_each_deadline_has_a_budget_of_its_own(by_advance: bool) -> None:
    broker = broker_of({"s": UNSHIPPED + " PUBLISH late"}, limits=Limits(cost_limit=20_000, output_bytes=2_000))
    broker.register("copy", "<copy>{/result/order}</copy>", language="xquery", stream="late")
    broker.publish_many(doc(f"o{n}", 0, "order", id=n) for n in range(500))
    assert len(told(broker.advance(at(99)) if by_advance else broker.publish(doc("t", 99, "tick")))) == 1_000


def test_a_large_state_packs_what_only_waits(tmp_path: Path) -> None:
    queries = {"s": UNSHIPPED, "longer": UNSHIPPED.replace("10", "20"), "changed": CHANGED}
    roomy, tight = broker_of(queries), broker_of(queries, state_bytes=150_000)
    for broker in (roomy, tight):
        assert not told(broker.publish_many(doc(f"o{n}", n / 1000, "order", "S", id=n) for n in range(300)))
        assert not told(broker.publish_many(doc(f"t{n}", 1 + n / 1000, "train", id=n, track=1) for n in range(100)))
    assert tight.stats()["join_state_bytes"] < roomy.stats()["join_state_bytes"] * 0.6
    assert tight.joins.pending("s", 2) == roomy.joins.pending("s", 2)
    later = [doc("p", 2, "ship", id=[298, 299]), doc("u", 3, "train", id=99, track=2), doc("q", 15, "ship", id=297)]
    found = [
        broker.publish_many([*later, doc("t", 99, "tick")]).notifications
        for broker in (roomy, restarted(tight, tmp_path), tight)
    ]
    assert found[0] == found[1] == found[2] and len(found[0]) == 1 + 298 + 297
    assert tight.stats()["join_state_bytes"] == 0


def test_a_damaged_state_with_deadlines_is_refused() -> None:
    broker = broker_of({"s": UNSHIPPED})
    broker.publish(doc("o", 0, "order", id=1))
    saved = broker.joins.save()
    for damaged in (saved[:-1], b"SDXJOIN5" + saved[8:], b"SDXJOIN4" + saved[8:]):
        with pytest.raises(IndexFormatError, match="damaged"):
            broker.joins.restore(damaged)


def test_the_work_of_a_document_does_not_grow_with_the_states_before_it() -> None:
    silent = "/train[id->a] NOT FOLLOWED BY{a = b, 1 d} /train[id->b]"
    broker = broker_of({"changed": CHANGED.replace("10", "1 d"), "silent": silent})
    assert not told(broker.publish_many((doc("t", n, "train", id=7, track=1) for n in range(500)), together=True))
    assert broker.stats()["join_state_units"] <= 2 and broker.stats()["join_pairs"] <= 2 * 500


@pytest.mark.parametrize("state_bytes", [1 << 30, 40_000])
def test_a_week_of_ever_new_keys_keeps_the_state_flat(state_bytes: int) -> None:
    queries = {f"s{hours}": UNSHIPPED.replace("10", f"{hours} h") for hours in (1, 3)}
    broker = broker_of({**queries, "changed": CHANGED.replace("10", "2 h")}, lateness=600, state_bytes=state_bytes)
    sizes, counts = [], []
    for day in range(7):
        documents = []
        for n in range(1000 + 96 * day, 1000 + 96 * (day + 1)):
            documents += [doc(f"o{n}", 900 * n, "order", id=n), doc(f"t{n}", 900 * n, "train", id=n // 2, track=n)]
            documents += [doc(f"p{n}", 900 * n + 1, "ship", id=n - 6)] * (n % 2)
        counts.append(len(told(broker.publish_many(documents))))
        stats = broker.stats()
        sizes.append(
            [stats[f"join_{name}"] for name in ("deadlines", "state_units", "state_values", "state_documents")]
        )
    assert counts[1:] == [96 + 48 + 48] * 6
    assert all(own[:2] == sizes[1][:2] and max(own) <= 25 for own in sizes)


def test_the_requests_of_a_busy_key_are_unpacked_only_once():
    query = "/order[id->a][n->p] NOT FOLLOWED BY{a = b WHERE q > p, 1 h} /ship[id->b][n->q]"
    broker = broker_of({"j": query}, state_bytes=4_000_000)
    orders = [doc(f"o{n}", n / 10, "order", id="busy" if n % 2 else n, n=n) for n in range(4000)]
    assert not told(broker.publish_many(orders))
    before = broker.stats()["join_state_documents"]
    assert before < 2000
    assert not told(broker.publish_many([doc("none", 400, "ship", id="busy", n=0)]))
    assert 2000 <= broker.stats()["join_state_documents"] <= 2001 + before
    assert not told(broker.publish_many([doc("some", 401, "ship", id="busy", n=3000)]))
    assert told(broker.advance(at(5000))) == [("j", f"o{n}") for n in range(4000) if n % 2 == 0 or n >= 3000]
