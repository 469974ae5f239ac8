"""With no settings, the order of a list, a table or an iterator does not matter to joins."""

import weakref
from collections import Counter
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from random import Random

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, DeadLetter, Document, document_batches

NINE = datetime(2026, 5, 4, 9, tzinfo=UTC)
PAIR = "/order[@id->a] FOLLOWED BY{a = b, 1 h} /ship[@id->b]"
ABSENCE = PAIR.replace("FOLLOWED", "NOT FOLLOWED")


@pytest.fixture(autouse=True)
def small_parts(monkeypatch):
    monkeypatch.setattr(document_batches, "_PUBLISH_DOCUMENTS", 20)


def joining(queries=(PAIR, ABSENCE), **joins):
    broker = Broker(BrokerSettings(joins=joins))
    assert not broker.register_many([(str(at), query, "xscl") for at, query in enumerate(queries)]).refused
    return broker


def events(count):
    """An order every ten minutes, in the order of time. All but each tenth are shipped after five minutes."""
    for number in range(count):
        moment = NINE + timedelta(minutes=10 * number)
        yield Document(f"o{number}", f'<order id="{number}"/>', timestamp=moment)
        if number % 10:
            yield Document(f"s{number}", f'<ship id="{number}"/>', timestamp=moment + timedelta(minutes=5))


def outcome(*reports):
    letters = Counter(letter.kind for report in reports for letter in report.dead_letters)
    return letters + Counter((each.kind, each.uncertainty) for report in reports for each in report)


def expected(count):
    return {("match", None): count * 9 // 10, ("absence", None): count // 10}


ORDERS = {
    "sorted": list,
    "reversed": lambda documents: list(documents)[::-1],
    "by name": lambda documents: sorted(documents, key=lambda each: each.document_id),
    "shuffled": lambda documents: Random(1).sample(given := list(documents), len(given)),
}


@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("container", [list, iter])
def test_any_order_gives_the_notifications_of_the_sorted_whole(order, container, caplog):
    assert outcome(joining().publish_many(container(ORDERS[order](events(200))))) == expected(200)
    assert not caplog.messages


def test_a_table_is_one_unit_and_its_rows_show_doubts():
    documents = ORDERS["shuffled"](events(200))
    columns = {name: [getattr(each, name) for each in documents] for name in ("document_id", "payload", "timestamp")}
    broker = joining()
    rows = broker.publish_batch(pa.table(columns)).notifications
    assert Counter(zip(rows["kind"].to_pylist(), rows["uncertainty"].to_pylist(), strict=True)) == expected(200)
    assert broker.advance_batch(NINE).notifications.column_names[-3:] == ["kind", "due", "uncertainty"]
    assert "uncertainty" not in broker.advance_batch(NINE, with_uncertainty=False).notifications.column_names


def test_one_by_one_is_still_a_choice():
    assert outcome(joining().publish_many(ORDERS["reversed"](events(10)), together=False))["late_document"] > 0


@pytest.mark.parametrize("container", [list, iter])
@pytest.mark.parametrize("queries", [[PAIR], [PAIR, ABSENCE]])
def test_sorted_input_that_exceeds_the_state_loses_nothing(container, queries, caplog):
    one_by_one = outcome(joining(queries, state_bytes=200_000).publish_many(events(2000), together=False))
    assert one_by_one["match", None] == 1800
    assert outcome(joining(queries, state_bytes=200_000).publish_many(container(events(2000)))) == one_by_one
    assert not caplog.messages


@pytest.mark.parametrize(("together", "state_bytes"), [(None, 100_000), (False, 2**30)])
def test_a_long_sorted_generator_can_keep_the_state_small(together, state_bytes):
    broker = joining(state_bytes=state_bytes)
    sizes = []

    def measured():
        for document in events(2000):
            sizes.append(broker.stats()["join_state_documents"])
            yield document

    assert outcome(broker.publish_many(measured(), together=together)) == expected(2000)
    assert max(sizes) < 200


def test_two_sorted_logs_may_follow_one_another():
    first = list(events(2000))
    second = [
        replace(each, document_id=f"b{each.document_id}", payload=each.payload.replace('id="', 'id="b'))
        for each in first
    ]
    assert outcome(joining().publish_many(iter(first + second))) == expected(4000)


def test_requests_may_come_before_all_replies():
    orders_first = sorted(events(500), key=lambda each: each.document_id[0])
    assert outcome(joining().publish_many(iter(orders_first))) == expected(500)


@pytest.mark.parametrize("last", [DeadLetter("source", "unreadable", "z.xml"), Document("z.xml", "<order")])
def test_held_deadlines_fire_although_the_last_part_joins_nothing(last):
    documents = [*list(events(100))[:180], last]
    whole = outcome(joining().publish_many(documents))
    assert whole["absence", None] == 9
    assert outcome(joining().publish_many(iter(documents))) == whole


def test_absences_are_marked_if_their_replies_come_after_the_hold_has_yielded():
    orders_first = sorted(events(500), key=lambda each: each.document_id[0])
    report = joining(state_bytes=100_000).publish_many(iter(orders_first))
    false_alarms = [each for each in report if each.kind == "absence" and not each.document_id.endswith("0")]
    assert {each.uncertainty for each in false_alarms} == {"unread_input"}
    assert {letter.kind for letter in report.dead_letters} == {"late_document"}


@pytest.mark.parametrize("queries", [[], [PAIR]])
def test_parts_are_bounded_in_bytes(queries, monkeypatch):
    monkeypatch.setattr(document_batches, "_PART_BYTES", 30_000)
    alive = weakref.WeakSet()
    counts = []

    class Watched(Document):
        pass

    def large():
        for number in range(40):
            alive.add(document := Watched(str(number), f"<a>{'x' * 10_000}</a>"))
            counts.append(len(alive))
            yield document

    assert joining(queries).publish_many(large()).documents == 40
    assert max(counts) <= 5


@pytest.mark.parametrize("error", [KeyboardInterrupt, OSError])
@pytest.mark.parametrize("read", [5, 20, 150])
@pytest.mark.parametrize("starts_again", [False, True])
def test_an_iterator_that_raises_loses_nothing(error, read, starts_again):
    documents = ORDERS["shuffled"](events(100))

    def failing():
        yield from documents[:read]
        raise error

    broker = joining()
    with pytest.raises(error):
        broker.publish_many(failing())
    assert outcome(broker.publish_many(documents[0 if starts_again else read :])) == expected(100)


def test_an_advance_returns_what_a_failed_call_had_found():
    broker = joining()
    with pytest.raises(TypeError) as failure:
        broker.publish_many(iter([*events(50), 7]))
    assert "the next call" in failure.value.__notes__[0]
    rows = broker.advance_batch(timedelta(days=1)).notifications
    assert Counter(rows["kind"].to_pylist()) == {"match": 45, "absence": 5}
    assert not broker.advance(timedelta(days=1))


def test_a_state_that_is_saved_during_a_hold_is_not_held(tmp_path):
    broker = joining()

    def saving():
        yield from events(50)
        broker.save(tmp_path / "a.sdx")

    broker.publish_many(saving())
    assert outcome(Broker.load(tmp_path / "a.sdx").advance(timedelta(days=1)))["absence", None] >= 4


def test_the_end_of_one_iterator_does_not_end_the_hold_of_another():
    broker = joining()
    documents = ORDERS["reversed"](events(100))
    inner = []

    def outer():
        yield from documents[:50]
        inner.append(broker.publish_many(iter(documents[50:100])))
        yield from documents[100:]

    assert outcome(broker.publish_many(outer()), *inner) == expected(100)
