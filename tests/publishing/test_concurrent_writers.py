"""Writers whose transactions overlap give what they would give one after the other."""

import random
import threading
from collections import Counter
from datetime import timedelta

import pytest

from sardonyx.inputs.messages import Message
from sardonyx.publishing.batch import ProfiledBatch
from sardonyx.publishing.demand import Demand
from sardonyx.publishing.tenants.suspending import Suspender
from sardonyx.publishing.transactions import PublishSession
from sardonyx.store import SavedIndex
from sardonyx.store.db.failures import ConflictError
from tests.publishing.conftest import Rig
from tests.service.tenants.conftest import COSTLY, order
from tests.support.formats import FAR, HERE, NEAR, SEVERE, alert, cancel, refer


def overlap(rig: Rig, first, second, stream: str = "cap", by_service: bool = False) -> None:
    """Publish the second messages while the transaction of the first is open."""
    one, other = rig.executor(), rig if by_service else rig.executor()
    hold, result = rig.meanwhile(lambda: other.send(*second, stream=stream))
    one.send(*first, stream=stream, on_stored=hold)
    result()


def test_a_speculative_task_adds_nothing(rig):
    rig.subscribe("s", SEVERE, once_per="//cap:identifier")
    batch = (alert("a", NEAR), "<alert", alert("minor", NEAR, severity="Minor"), Message(None, "empty"))
    overlap(rig, batch, batch)
    assert rig.received("s") == ["a"]
    tables = ("document", "dead_letter", "sardonyx_alert_outline", "sardonyx_suppressed")
    assert [rig.column(f"SELECT count(*) FROM {each}")[0] for each in tables] == [1, 2, 1, 0]


@pytest.mark.parametrize("by_service", [False, True])
def test_keys_and_ids_are_taken_once(rig, by_service):
    rig.subscribe("once", "/a", "shop", once_per="/a/@k")
    rig.subscribe("all", "/b", "shop")
    overlap(rig, [Message(b"<a k='1'/>", "first")], [Message(b"<a k='1'/>", "second")], "shop", by_service)
    assert rig.received("once") == ["first"]
    overlap(rig, [Message(b"<b>1</b>", "same")], [Message(b"<b>2</b>", "same")], "shop", by_service)
    assert [name.partition("#")[:2] for name in rig.received("all")] == [("same", ""), ("same", "#")]
    assert rig.column("SELECT kind FROM dead_letter") == []


def test_a_repeat_under_another_name_is_dropped(rig):
    rig.subscribe("all", "/b", "shop")
    overlap(rig, *([Message(b"<b/>", name, idempotency_key="k")] for name in "xy"), "shop")
    assert len(rig.received("all")) == 1


@pytest.mark.parametrize("is_in_transaction", [False, True])
def test_the_service_drops_a_repeat_that_a_writer_has_just_stored(rig, monkeypatch, is_in_transaction):
    rig.subscribe("all", "/b", "shop")
    executor, rivals = rig.executor(), [Message(b"<b/>", "writer", idempotency_key="k")]
    owner, name = (ProfiledBatch, "settle") if is_in_transaction else (PublishSession, "prepare")
    step = getattr(owner, name)

    def after_the_writer(*arguments):
        if rivals:
            executor.send(rivals.pop(), stream="shop")
        return step(*arguments)

    monkeypatch.setattr(owner, name, after_the_writer)
    rig.send(Message(b"<b/>", "service", idempotency_key="k"), Message(b"<b/>", "other"), stream="shop")
    assert rig.received("all") == ["writer", "other"]
    assert rig.column("SELECT kind FROM dead_letter") == []


@pytest.mark.parametrize(
    ("quota", "query"), [({"cost_limit": 1000}, COSTLY), ({"notification_bytes_per_day": 100}, "/*")]
)
def test_writers_share_the_strikes_of_a_subscription_until_it_changes(rig, quota, query):
    acme, writers = rig.tenant("acme", **quota), [rig.executor(), rig, rig.executor()]

    def is_suspended_after(writer, name: str, root: str = "new") -> bool:
        writer.send(Message(f"<{root}>{order(12)}</{root}>".encode(), name), stream="shop")
        return rig.column("SELECT suspended_at IS NOT NULL FROM subscription")[0]

    rig.subscribe("s", f"/old{query}", "shop", owner=acme)
    assert [is_suspended_after(writers[0], name, "old") for name in "ab"] == [False, False]
    rig.subscribe("s", f"/new{query}", "shop", owner=acme)
    assert list(map(is_suspended_after, writers, "cde", strict=False)) == [False, False, True]


def test_a_suspension_in_a_lost_attempt_takes_no_earlier_notification(rig):
    rig.subscribe("s", "/a", "shop", owner=rig.tenant("acme", notification_bytes_per_day=500))
    conflicts = [ConflictError("once")]

    def lose(*_):
        if conflicts:
            raise conflicts.pop()

    rig.executor().send(*(Message(b"<a/>", name) for name in "abcde"), stream="shop", on_stored=lose)
    assert rig.received("@acme:s") == ["a", "b"]
    assert rig.column("SELECT kind FROM dead_letter") == 3 * ["quota"]
    assert rig.column("SELECT suspended_at IS NOT NULL FROM subscription") == [True]


@pytest.mark.parametrize("language", ["xpath", "xscl"])
def test_nor_does_it_in_the_service(rig, language, monkeypatch):
    def lose(suspender, connection):
        write(suspender, connection)
        if suspender.is_pending:
            monkeypatch.undo()
            raise ConflictError("once")

    query = "/a" if language == "xpath" else "shop/first[k->x] FOLLOWED BY{x = y, 1 h} shop/a[k->y]"
    rig.subscribe("s", query, "shop", language, owner=rig.tenant("acme", notification_bytes_per_day=600))
    rig.send("<first><k>1</k></first>", stream="shop")
    write = Suspender.write
    monkeypatch.setattr(Suspender, "write", lose)
    rig.send(*(Message(b"<a><k>1</k></a>", name) for name in "abcdef"), stream="shop")
    assert Suspender.write is write
    assert rig.received("@acme:s")[:1] == ["a"]
    assert rig.column("SELECT suspended_at IS NOT NULL FROM subscription") == [True]


def test_a_subscription_that_loses_its_delay_during_a_refresh_gets_the_batch(rig, monkeypatch):
    executor, refresh = rig.executor(), Demand.refresh
    rig.subscribe("s", "/a", "shop", delay=timedelta(microseconds=1))

    def after_the_change(demand: Demand) -> None:
        monkeypatch.undo()
        rig.subscribe("s", "/a", "shop")
        refresh(demand)

    monkeypatch.setattr(Demand, "refresh", after_the_change)
    assert executor.send(Message(b"<a/>", "1"), stream="shop").stored == 1
    assert rig.received("s") == ["1"]


@pytest.mark.parametrize("by_service", [False, True])
def test_a_cancellation_finds_its_alert_in_an_open_transaction(rig, by_service):
    rig.subscribe("here", SEVERE, area=HERE)
    overlap(rig, [alert("a", NEAR)], [cancel("c", "a")], by_service=by_service)
    overlap(rig, [cancel("d", "b")], [alert("b", NEAR)], by_service=by_service)
    assert rig.received("here") == ["a", "c", "b", "d"]
    # The two ends of a chain, whose middle came first.
    rig.send(*(alert(f"u{n}", FAR, severity="Minor", kind="Update", references=refer(f"a{n}")) for n in (1, 2)))
    overlap(rig, [alert("a1", NEAR)], [cancel("c1", "u1")], by_service=by_service)
    overlap(rig, [cancel("c2", "u2")], [alert("a2", NEAR)], by_service=by_service)
    assert rig.received("here")[4:] == ["a1", "u1", "c1", "a2", "u2", "c2"]


@pytest.mark.parametrize("by_service", [False, True])
def test_writers_share_a_quota(rig, by_service):
    acme = rig.tenant("acme", notification_bytes_per_day=700)  # three notifications
    rig.subscribe("s", "/a", "shop", owner=acme)
    first, second = ([Message(b"<a/>", name) for name in names] for names in ("ab", "cd"))
    overlap(rig, first, second, "shop", by_service)
    assert len(rig.received("@acme:s")) == 3
    assert rig.column("SELECT kind FROM dead_letter") == ["quota"]
    assert rig.service.tenants.stored_bytes(rig.service.store, "acme") == pytest.approx(3 * 222, abs=2)
    rig.executor().send(*(Message(b"<a/>", name) for name in "efg"), stream="shop")
    publishing = rig.service.stages.publishing
    publishing.population.has_suspensions = False
    publishing.follow()
    rig.run(publishing.notices.report_suspensions())
    assert rig.column("SELECT stream FROM document WHERE stream <> 'shop'") == ["@acme:notices"]


def test_what_is_withdrawn_notifies_nobody(rig):
    acme = rig.tenant("acme")
    for name in ("before", "during", "stays"):
        rig.subscribe(name, "/a", "shop")
    rig.subscribe("s", "/a", "shop", owner=acme)
    SavedIndex(rig.service.store, rig.folder / "index", skips_lookups=True).save()
    rig.service.unregister("before")
    executor = rig.executor()
    for name, change in (("1", lambda: rig.service.unregister("during")), ("2", lambda: rig.tenant("acme", ("cap",)))):
        hold, result = rig.meanwhile(change)
        executor.send(Message(b"<a/>", name), stream="shop", on_stored=hold)
        result()
    assert {name: rig.received(name) for name in rig.log()} == {"stays": ["1", "2"], "@acme:s": ["1"]}


def test_a_deadlock_ends_no_batch(rig):
    rig.subscribe("all", "/a", "shop")
    both, attempts = threading.Barrier(2), Counter()

    def publish(own: int) -> None:
        def lock_crosswise(connection, *_):
            attempts[own] += 1
            connection.exec_driver_sql(f"SELECT pg_advisory_xact_lock({own})")
            if attempts[own] == 1:
                both.wait(60)
            connection.exec_driver_sql(f"SELECT pg_advisory_xact_lock({1 - own})")

        assert executors[own].send(Message(b"<a/>", str(own)), stream="shop", on_stored=lock_crosswise).stored == 1

    executors = [rig.executor(), rig.executor()]
    list(rig.threads.map(publish, (0, 1)))
    assert (sorted(rig.received("all")), attempts.total() > 2) == (["0", "1"], True)


def test_shuffled_chains_from_three_writers_and_the_service(rig):
    acme = rig.tenant("acme")
    rig.subscribe("here", SEVERE, area=HERE, owner=acme)
    rig.subscribe("once", "/a", "shop", once_per="/a/@k", owner=acme)
    alerts = [
        each
        for n in range(40)
        for each in (
            alert(f"a{n}", NEAR),
            alert(f"u{n}", FAR, severity="Minor", kind="Update", references=refer(f"a{n}")),
            cancel(f"c{n}", f"u{n}"),
        )
    ]
    writers = [rig, *(rig.executor() for _ in range(3))]

    def publish(own: int) -> None:
        chance = random.Random(own)
        # A chain's messages are with different writers, at about the same time.
        mine = alerts[own::4] + chance.sample(alerts, 5)
        for start in range(0, len(mine), 4):
            writers[own].send(*mine[start : start + 4])
            keyed = (f"<a k='{key}' by='{own}-{start}'/>" for key in chance.sample(range(12), 6))
            writers[own].send(*keyed, stream="shop")

    list(rig.threads.map(publish, range(4)))
    received = rig.received("@acme:here")
    assert sorted(received) == sorted(f"{kind}{n}" for n in range(40) for kind in "auc")
    assert all(received.index(f"a{n}") < received.index(f"u{n}") for n in range(40))
    assert len(rig.received("@acme:once")) == 12
    assert rig.column("SELECT kind FROM dead_letter") == []
