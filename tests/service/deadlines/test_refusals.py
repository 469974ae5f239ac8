"""A row that the database refuses is one dead letter, whichever step writes it, and all other rows are written."""

from datetime import timedelta

import pytest

from sardonyx import Document, Subscription
from sardonyx.inputs.messages import Message
from sardonyx.publishing.tenants.meter import Meter
from sardonyx.publishing.writer import PipelinePublisher, open_store
from sardonyx.store import Delivery, notifications, waiting
from sardonyx.store.service.pipelines import Unjoined
from sardonyx.store.waiting import match_waiting
from tests.service.conftest import stop_jobs
from tests.service.deadlines.conftest import GRACE, UNSHIPPED, for_both_owners, on_both, order, ship

SHORTLY = timedelta(microseconds=1)


@pytest.fixture(autouse=True)
def _started(rig, monkeypatch):
    stop_jobs(monkeypatch, "writing queued notifications", "matching delayed subscriptions")
    rig.start(broker={"joins": {"lateness": 0}})
    refuse(rig, "notification", "document_id LIKE '_2' AND subscription_id LIKE '%picky'")


def refuse(rig, table, condition):
    with rig.service.store.writing() as connection:  # SQLite adds a constraint only with a column
        statement = f"ALTER TABLE {table} ADD COLUMN extra int CONSTRAINT house_rule CHECK (NOT ({condition}))"
        connection.exec_driver_sql(statement, execution_options={"no_parameters": True})


def subscribe(rig, query="/order", language="xpath", **options):
    stream = None if language == "xscl" else "shop"
    for name in ("picky", "other"):
        rig.account.register(Subscription(name, query, language, stream=stream), **options)


def assert_one_is_refused(rig, ids=("o1", "o2", "o3")):
    assert (rig.absent("picky"), rig.absent("other")) == ([ids[0], ids[2]], list(ids))
    (letter,) = rig.account.dead_letters()
    assert (letter.document_id, letter.subscription_id) == (ids[1], "picky")
    assert "house_rule" in letter.message


@pytest.mark.combinations_in_soak
@for_both_owners
@pytest.mark.parametrize("cause", ["time", "document"])
@on_both
def test_a_deadline(rig, tenant, cause):
    rig.become(tenant)
    subscribe(rig, UNSHIPPED, "xscl")
    rig.publish(order(1), order(2, 1), order(3, 2))
    if cause == "time":
        rig.idle(61 + GRACE)
    else:
        rig.publish(ship(8, 600), order(9, 600))
    assert_one_is_refused(rig)


@on_both
def test_joins_of_stored_documents(rig):
    shipments = [ship(number, 5) for number in (1, 2, 3)]
    stored = [(answer.number, document) for answer, document in zip(rig.publish(*shipments), shipments, strict=True)]
    subscribe(rig, "shop/order[id->a] FOLLOWED BY{a = b, 1 min} depot/ship[order->b]", "xscl")
    rig.publish(order(1), order(2), order(3))
    rig.run(rig.service.stages.joins.join_stored(Unjoined(stored, [0, 0, 0], has_more=False)))
    assert_one_is_refused(rig, ("s1", "s2", "s3"))


@pytest.mark.parametrize("step", ["service", "library", "held"])
@on_both
def test_delayed_matching(rig, step):
    rig.become("acme")
    subscribe(rig, delay=SHORTLY)
    rig.publish(order(1), order(2), order(3))
    if step == "held":
        rig.service.stages.publishing.delayed.catch_up()
    if step == "library":
        report = match_waiting(rig.service.store)
        assert (len(report), len(report.dead_letters)) == (5, 1)
    else:
        rig.run(rig.service.match_waiting())
    assert_one_is_refused(rig)


@pytest.mark.parametrize("step", ["flush", "registration"])
@on_both
def test_a_queued_fan_out(rig, monkeypatch, step):
    monkeypatch.setattr(notifications, "MANY", 1)
    subscribe(rig, wishes=Delivery(once_per="/order/id"))
    rig.publish(order(1), order(2), order(3))
    assert rig.absent("other") == []
    if step == "registration":
        rig.account.register(Subscription("new", "/new"))
    while notifications.flush_next(rig.service.store):
        pass
    assert_one_is_refused(rig)
    (answer,) = rig.publish(Document("again", order(2).payload, "shop"))
    assert answer.subscriptions == ("picky",)


@on_both
def test_a_refused_notification_is_not_reported_and_suppresses_no_other(rig):
    subscribe(rig, wishes=Delivery(once_per="/order/id"))
    first, second = rig.publish(order(2), Document("again", order(2).payload, "shop"))
    assert (first.subscriptions, second.subscriptions) == (("other",), ("picky",))
    assert [letter.subscription_id for letter in first.undecided] == ["picky"]


@pytest.mark.parametrize(
    ("key", "recipients"), [("subscription_id", [2, 0]), ("lower(document_id)", [1, 1])], ids=["batch", "document"]
)
@on_both
def test_the_answer_omits_a_notification_that_collides_with_another(rig, key, recipients):
    with rig.service.store.writing() as connection:
        connection.exec_driver_sql(f"CREATE UNIQUE INDEX only_one ON notification ({key})")
    subscribe(rig)
    answers = rig.publish(order(1), order(3))
    assert [len(answer.subscriptions) for answer in answers] == recipients
    listed = [(answer.document_id, name) for answer in answers for name in answer.subscriptions]
    assert listed == [(row.document_id, row.subscription_id) for row in rig.account.notifications()]
    assert sum(len(answer.undecided) for answer in answers) == len(rig.account.dead_letters()) == 2


@pytest.mark.parametrize("delay", [None, SHORTLY])
def test_a_repeated_transaction_is_charged_once(rig, monkeypatch, delay):
    def used_after(*numbers):
        rig.publish(*map(order, numbers))
        rig.run(rig.service.match_waiting())
        with rig.service.store.reading() as connection:
            return Meter(rig.service.tenants).used(connection, rig.account.owner)

    monkeypatch.setattr(waiting, "_DOCUMENTS", 1)  # so that a commit precedes the refusal
    now = rig.clock.now()
    monkeypatch.setattr(rig.service.tenants, "now", lambda: now)
    rig.become("acme")
    subscribe(rig, delay=delay)
    without_refusal = used_after(4, 5, 6)
    assert used_after(1, 2, 3) == 2 * without_refusal > 0
    assert len(rig.account.dead_letters()) == 1


@pytest.mark.parametrize("rig", ["postgresql"], indirect=True)
def test_an_outline(rig, tmp_path):
    refuse(rig, "sardonyx_alert_outline", "document_id = 'bad'")
    subscribe(rig)
    batch = [Message(body, name, name) for name, body in {"o1": b"<order/>", "bad": b"<b/>", "good": b"<c/>"}.items()]
    with open_store(rig.store) as store:
        writer = PipelinePublisher(rig.service.settings.publishing, store, tmp_path / "index")
        for _ in range(2):
            writer.publish(batch, "shop", source="job")
        with store.reading() as connection:
            assert connection.exec_driver_sql("SELECT document_id FROM sardonyx_alert_outline").all() == [("good",)]
    assert rig.absent("other") == ["o1"]
    assert [letter.document_id for letter in rig.account.dead_letters()] == ["bad"]
