"""`<`, `<=`, `>` and `>=` on ISO dates and times in `WHERE`."""

import operator
from datetime import UTC, date, datetime, timedelta, timezone
from random import Random

import pytest

from sardonyx import Broker, Document
from sardonyx.subscriptions.unreadable import UnreadableTally

START = datetime(2026, 5, 1, tzinfo=UTC)
END = START + timedelta(days=60)
PAIR = "/order->o[id->a][v->p] FOLLOWED BY{{a = b WHERE {}, 1 h}} /ship->s[id->b][v->q]"
ABSENCE = PAIR.replace("FOLLOWED", "NOT FOLLOWED")
ORDERS = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}


def event(name, second, value, more=""):
    xml = f"<{name}><id>7</id><v>{value}</v>{more}</{name}>"
    return Document(f"{name}{second}", xml, timestamp=START + timedelta(seconds=second))


def joining(queries):
    broker = Broker()
    for name, query in queries.items():
        broker.register(name, query, language="xscl")
    return broker


@pytest.mark.parametrize(
    ("p", "q", "order"),
    [
        ("2026-05-04", "2026-05-10", -1),
        ("2026-05-04", " 2026-05-04\n", 0),
        ("2026-05-04+02:00", "2026-05-04Z", 0),
        ("2026-05-04T23:30:00-05:00", "2026-05-04", 0),
        ("2026-05-04T23:30:00", "2026-05-05", -1),
        ("2026-05-04T11:00:00+02:00", "2026-05-04T10:00:00Z", -1),
        ("2026-05-04T12:00+0200", "2026-05-04T10:00:00Z", 0),
        ("2026-05-04 09:00:00", "2026-05-04T09:00:00.5", -1),
        ("20260505", "2026-05-07", -1),
        ("20260507T1000Z", "2026-05-07T12:00:00+02:00", 0),
        ("09:00", "13:30:00", -1),
        ("9", "10", -1),
    ],
)
def test_dates_and_times_are_ordered_without_a_warning(p, q, order, caplog):
    conditions = {
        f"{a} {sign} {b}": (sign, turn) for sign in ORDERS for a, b, turn in (("p", "q", 1), ("s/v", "o/v", -1))
    }
    broker = joining({condition: PAIR.format(condition) for condition in conditions})
    report = broker.publish_many([event("order", 0, p), event("ship", 1, q)])
    expected = {condition for condition, (sign, turn) in conditions.items() if ORDERS[sign](order * turn, 0)}
    assert {pair.subscription_id for pair in report} == expected
    assert (list(report.dead_letters), caplog.messages) == ([], [])


@pytest.mark.parametrize(("day", "count"), [("2026-05-04", 0), ("2026-05-10T16:00:00Z", 0), ("2026-05-11", 1)])
@pytest.mark.parametrize("condition", ["q <= p", "q <= '2026-05-10'", "not(normalize-space(q) > p)"])
def test_only_a_shipment_after_the_due_date_leaves_an_absence(condition, day, count, caplog):
    broker = joining({"j": ABSENCE.format(condition)})
    broker.publish_many([event("order", 0, "2026-05-10"), event("ship", 1, day)])
    assert [absence.uncertainty for absence in broker.advance(END)] == [None] * count
    assert caplog.messages == []


def test_a_date_is_compared_with_local_and_zoned_times_without_a_warning(caplog):
    ships = [event("ship", 1, "2026-05-04T23:00:00Z"), event("ship", 2, "2026-05-04T10:00")]
    assert len(joining({"j": PAIR.format("q <= p")}).publish_many([event("order", 0, "2026-05-04"), *ships])) == 2
    assert caplog.messages == []


@pytest.mark.parametrize("q", ["2026-05-04T10:00:00Z", "10:00:00"])
@pytest.mark.parametrize("condition", ["p < q", "o/v < s/v", "not(o/v < s/v)", "a = b and (o/v < s/v or p = 'x')"])
def test_an_order_that_depends_on_a_missing_zone_or_date_is_unknown(condition, q):
    broker = joining({"absence": ABSENCE.format(condition), "pair": PAIR.format(condition)})
    assert not broker.publish_many([event("order", 0, "2026-05-04T09:00:00"), event("ship", 1, q)]).notifications
    assert ("unreadable_value", "pair") in broker.joins.for_owners
    report = broker.advance(END)
    assert [absence.uncertainty for absence in report] == ["unreadable_value"]
    assert "only one of them states" in report.dead_letters[0].message


@pytest.mark.parametrize("count", [1, 120])
@pytest.mark.parametrize(
    "condition", ["p < q", "s/v < s/w", "o/v < o/w and p != q", "o/v < o/w or p = q", "number(s/v < s/w) < 1"]
)
def test_a_busy_key_marks_each_unknown_order(condition, count):
    broker = joining({"j": ABSENCE.format(condition)})
    times = [f"2026-05-04T09:00:00.{number:03}" for number in range(count)]
    documents = [event("order", second, time, f"<w>{time}Z</w>") for second, time in enumerate(times)]
    documents += [event("ship", second, f"{time}Z", f"<w>{time}</w>") for second, time in enumerate(times, count)]
    broker.publish_many(documents)
    assert [absence.uncertainty for absence in broker.advance(END)] == ["unreadable_value"] * count


def test_no_zone_changes_the_order_of_times_that_are_a_day_apart():
    broker = joining({"j": PAIR.format("p < q")})
    assert len(broker.publish_many([event("order", 0, "2026-05-04T09:00"), event("ship", 1, "2026-05-05T09:00Z")])) == 1


def test_only_other_notations_are_called_unreadable():
    broker = joining({"j": PAIR.format("p < q")})
    documents = [event("order", 0, "2026-05-04"), event("ship", 1, "04.05.2026")]
    tally = UnreadableTally(broker.index)
    tally.add(documents)
    assert {example.value for unreadable in tally.found for example in unreadable.examples} == {"04.05.2026"}
    assert str(broker.explain("j", *documents)).count("is no number") == 1


def test_an_unknown_order_does_not_matter_if_another_operand_decides():
    broker = joining({"j": PAIR.format("o/v < s/v or a = b")})
    assert len(broker.publish_many([event("order", 0, "2026-05-04T09:00"), event("ship", 1, "2026-05-04T10:00Z")])) == 1


@pytest.mark.parametrize("comparison", ["p < q", "not(p >= q)"])
def test_many_subscribers_with_a_word_of_their_own(comparison):
    broker = joining({str(n): PAIR.format(f"contains(s/note, 'w{n}.') and {comparison}") for n in range(80)})
    documents = [event("order", 0, "2026-05-04")]
    documents += [event("ship", day, f"2026-05-0{day}", f"<note>w{day}.</note>") for day in range(1, 8)]
    assert sorted(pair.subscription_id for pair in broker.publish_many(documents)) == ["5", "6", "7"]


def is_in_order(sign, p, q):
    if isinstance(p, datetime) != isinstance(q, datetime):
        p, q = (date(moment.year, moment.month, moment.day) for moment in (p, q))
    return ORDERS[sign](p, q)


@pytest.mark.parametrize("share_of_dates", [0.5, 0, 1])
@pytest.mark.parametrize("operand", ["q", "normalize-space(q)"])
def test_a_busy_key_gives_the_pairs_of_brute_force(share_of_dates, operand):
    random = Random(1)

    def drawn(first_day):
        moment = START + timedelta(days=first_day + random.uniform(0, 40))
        moment = moment.astimezone(timezone(timedelta(hours=random.randint(-12, 14))))
        return moment.date() if random.random() < share_of_dates else moment

    orders = [drawn(35) for _ in range(200)]
    ships = [drawn(0) for _ in range(60)]
    broker = joining({sign: PAIR.format(f"p {sign} {operand}") for sign in ("<", "<=")})
    documents = [event("order", second, p.isoformat()) for second, p in enumerate(orders)]
    documents += [event("ship", second, q.isoformat()) for second, q in enumerate(ships, 200)]
    expected = {
        (sign, f"order{first}", f"ship{second}")
        for sign in ("<", "<=")
        for first, p in enumerate(orders)
        for second, q in enumerate(ships, 200)
        if is_in_order(sign, p, q)
    }
    assert expected
    assert {(pair.subscription_id, *pair.documents) for pair in broker.publish_many(documents)} == expected
    assert broker.stats()["join_pairs"] < len(orders) * len(ships) / 2


def test_a_busy_key_compares_dates_with_and_without_separators():
    broker = joining({"j": PAIR.format("p < q")})
    documents = [event("order", second, f"202605{1 + second % 28:02}") for second in range(280)]
    assert len(broker.publish_many([*documents, event("ship", 280, "2026-05-04")])) == 30
