"""Notifications that may wait: late, but the same."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings, Document, Subscription
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.relational import Matcher, install, update
from sardonyx.store import Delivery, SavedIndex, Store, match_waiting, tables, waiting
from tests.property.profiles import PROFILE, SEED
from tests.relational.waiting import SOON, make, told
from tests.support.generators.documents import generate
from tests.support.generators.pick import RandomPick
from tests.support.generators.populations import NAMESPACES, form
from tests.support.stored_documents import insert, plain


def test_a_history_ends_with_the_notifications_of_the_oracle(store: Store) -> None:
    """Subscriptions come, go, and get or lose a delay, between documents and batches."""
    oracle, matcher = Broker(BrokerSettings(matcher="naive")), Matcher(store)
    expected: Counter[tuple[str, str]] = Counter()
    pick, made_later = RandomPick(SEED), 0
    for number in range(max(30, PROFILE.populations)):
        given = [Subscription(f"s{pick.below(40)}", form(pick).text(), namespaces=NAMESPACES) for _ in range(8)]
        gone = [f"s{pick.below(40)}" for _ in range(3)]
        oracle.register_many(given)
        store.register_many(given, delay=pick.of((None, SOON)))
        oracle.unregister(gone)
        store.unregister(gone)
        documents = [Document(f"{number}-{place}", generate(pick).text) for place in range(4)]
        for document, found in zip(documents, oracle.match_batch(documents).ids(), strict=True):
            expected.update((document.document_id, name) for name in found)
        store.publish(documents, matcher)
        if pick.below(4) == 0:
            made_later += len(match_waiting(store))
    made_later += len(match_waiting(store))
    assert told(store) == expected
    assert 0 < made_later < expected.total()
    assert match_waiting(store).documents == 0
    matcher.close()


def test_nothing_is_made_before_it_is_due(store: Store) -> None:
    """Each delay decides for itself; documents without any delayed subscription do not wait."""
    broker = store.broker()
    store.publish([Document("before", "<a/>")], broker)
    store.register_many([("slow", "/a")], delay=timedelta(hours=1))
    store.publish([Document("1", "<a/>")], broker)
    assert match_waiting(store).documents == 0
    store.register_many([("quick", "/a"), ("made", "for $a in /a return $a/b", "xquery")], delay=SOON)
    store.publish([Document("1", "<a><b/></a>", "s"), Document("bad", "<a>")], broker)
    report = match_waiting(store)
    assert report.documents == 3
    assert report.dead_letters == ()
    assert sorted((each.document_id, each.subscription_id, each.result) for each in report) == [
        ("1", "made", "<b/>"),
        ("1", "quick", None),
    ]
    with store.writing() as connection:
        connection.execute(sa.update(tables.held_notification).values(due_at=sa.func.current_timestamp()))
    assert [(each.document_id, each.subscription_id) for each in match_waiting(store)] == [("1", "slow")] * 2


def test_an_interrupted_batch_goes_on(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    """What was not written waits still, and of several processes one makes each notification."""
    store.register_many([("a", "/a")], delay=SOON)
    store.publish([Document(str(number), "<a/>") for number in range(10)], store.broker())
    monkeypatch.setattr(waiting, "_DOCUMENTS", 3)
    write, calls = waiting.write_letters, []

    def fail(*arguments: object) -> None:
        calls.append(arguments)
        write(*arguments)  # type: ignore[arg-type]
        if len(calls) == 2:
            raise ZeroDivisionError

    monkeypatch.setattr(waiting, "write_letters", fail)
    with pytest.raises(ZeroDivisionError):
        match_waiting(store)
    assert len(told(store)) == 3
    with ThreadPoolExecutor(3) as threads:
        reports = list(threads.map(match_waiting, [store] * 3))
    assert sum(report.documents for report in reports) == sum(map(len, reports)) == 7
    assert told(store) == {(str(number), "a"): 1 for number in range(10)}


def test_a_subscription_that_gets_a_delay_is_not_told_twice(store: Store, tmp_path: Path) -> None:
    """A broker that does not know of it yet has matched it at once; one that follows the store drops it."""
    store.register_many([("a", "/a")])
    broker, index = store.broker(), SavedIndex(store, tmp_path)
    store.register_many([("a", "/a")], delay=SOON)
    index.refresh()
    assert list(index.broker) == []
    store.publish([Document("1", "<a/>")], broker)
    assert len(match_waiting(store)) == 0
    assert told(store) == {("1", "a"): 1}


@pytest.mark.parametrize("field", ["area", "once_per"])
def test_an_area_or_once_per_is_not_ignored(store: Store, field: str) -> None:
    """Outside the service, a match of a current or former subscription with such a field is a dead letter."""
    square = '{"type": "Polygon", "coordinates": [[[0, 0], [1, 0], [1, 1], [0, 1], [0, 0]]]}'
    delivery = Delivery(area=square) if field == "area" else Delivery(once_per="/a/@id")
    store.register_many([("here", "/a"), ("gone", "/a"), ("other", "/b")], delivery=delivery, delay=SOON)
    store.register_many([("anywhere", "/a")], delay=SOON)
    store.publish([Document("1", "<a/>")], store.broker())
    store.unregister(["gone"])
    report = match_waiting(store)
    assert told(store) == {("1", "anywhere"): 1}
    letters = sorted((each.kind, each.document_id, each.subscription_id) for each in report.dead_letters)
    assert letters == [("unsupported", "1", "gone"), ("unsupported", "1", "here")]
    with store.reading() as connection:
        assert sorted(connection.scalars(sa.select(tables.dead_letter.c.subscription_id))) == ["gone", "here"]


def test_postgresql_alone_makes_the_same(postgresql_store: Store) -> None:
    """Subscriptions come, go, and get or lose a delay, and no process of ours matches any document."""
    store, oracle = postgresql_store, Broker(BrokerSettings(matcher="naive"))
    install(store)
    expected: Counter[tuple[str, str]] = Counter()
    pick, made_later = RandomPick(SEED), 0
    for number in range(max(15, PROFILE.populations // 4)):
        given = [Subscription(f"s{pick.below(40)}", form(pick).text(), namespaces=NAMESPACES) for _ in range(8)]
        gone = [f"s{pick.below(40)}" for _ in range(3)]
        oracle.register_many(given)
        store.register_many(given, delay=pick.of((None, SOON)))
        oracle.unregister(gone)
        store.unregister(gone)
        update(store)
        documents = [Document(f"{number}-{place}", plain(generate(pick).text)) for place in range(4)]
        for document, found in zip(documents, oracle.match_batch(documents).ids(), strict=True):
            expected.update((document.document_id, name) for name in found)
        insert(store, documents)
        if pick.below(4) == 0:
            made_later += make(store)
    made_later += make(store)
    assert told(store) == expected
    assert 0 < made_later < expected.total()
    assert make(store) == 0


@pytest.mark.parametrize("matches", [match_waiting, make])
def test_postgresql_alone_leaves_them(postgresql_store: Store, matches: Callable[[Store], object]) -> None:
    """Its trigger keeps the documents, also while subscriptions get or lose their delay."""
    store = postgresql_store
    store.register_many([("now", "/a"), ("becomes-late", "/a")])
    store.register_many([("late", "/a"), ("becomes-now", "/a")], delay=SOON, delivery=Delivery(endpoint="e"))
    install(store)
    insert(store, [Document("1", "<a/>")])
    store.register_many([("becomes-now", "/a")])
    store.register_many([("becomes-late", "/a")], delay=SOON)
    insert(store, [Document("2", "<a/>")])
    insert(store, [Document("3", "<a/>")])
    store.publish([Document("4", "<a/>")], store.broker())
    # Before the last document, "becomes-now" gets the one that waited for it.
    assert len(told(store)) == 2 + 2 + 2 + 1 + 2
    matches(store)
    every = ("now", "late", "becomes-now", "becomes-late")
    assert told(store) == {(document, name): 1 for document in "1234" for name in every}
    notification = tables.notification.c
    with store.reading() as connection:
        asked = sa.select(notification.document_id).where(notification.endpoint == "e")
        assert sorted(connection.scalars(asked.where(notification.subscription_id == "late"))) == list("1234")
        # It was replaced after the first document, by one that is delivered nowhere.
        assert "1" in connection.scalars(asked.where(notification.subscription_id == "becomes-now")).all()


def test_postgresql_alone_gives_each_delay_its_time(postgresql_store: Store) -> None:
    """When the oldest notification of a delay is due, all of that delay come."""
    store = postgresql_store
    store.register_many([("quick", "/a")], delay=SOON)
    store.register_many([("slow", "/a")], delay=timedelta(hours=1))
    install(store)
    insert(store, [Document("1", "<a/>"), Document("2", "<a/>")])
    assert (make(store), make(store), list(told(store))) == (2, 0, [("1", "quick"), ("2", "quick")])
    with store.writing() as connection:
        connection.execute(sa.update(tables.held_notification).filter_by(document_id="1").values(due_at=sa.func.now()))
    assert (make(store), list(told(store))[2:]) == (2, [("1", "slow"), ("2", "slow")])


def test_what_cannot_wait_is_refused(store: Store) -> None:
    """Joins, and delays that are none."""
    report = store.register_many([("join", "//a->x JOIN{x = y, 1 h} //b->y", "xscl"), ("a", "/a")], delay=SOON)
    assert [letter.subscription_id for letter in report.refused] == ["join"]
    for delay in (timedelta(), timedelta(days=4_000_000)):
        with pytest.raises(SettingsError):
            store.register_many([], delay=delay)
    matcher = Matcher(store)
    assert (len(store), matcher.refused) == (1, ())
    matcher.close()


@pytest.mark.filterwarnings("ignore:.*expression-based index")  # SQLite cannot reflect those
def test_migrations_make_the_tables_of_the_code(store: Store) -> None:
    """The tables that a store has are those that the code describes."""
    with store.writing() as connection:
        found = compare_metadata(MigrationContext.configure(connection), tables.metadata)
    assert [each for each in found if each[0] != "remove_table"] == []


def test_commands(tmp_path: Path) -> None:
    """Registering with a delay, and making the notifications."""
    (tmp_path / "rules.txt").write_text("/a\n")
    name = str(tmp_path / "rules.db")

    def run(*arguments: str) -> tuple[int, str]:
        done = CliRunner().invoke(main, ["relational", *arguments])
        return done.exit_code, done.output.splitlines()[-1]

    assert run("register", name, "-s", str(tmp_path / "rules.txt"), "--delay", "3600")[0] == 0
    with Store(name) as store:
        store.publish([Document("1", "<a/>")], store.broker())
        assert run("match-waiting", name) == (0, "0 notifications for 0 documents")
        with store.writing() as connection:
            connection.execute(sa.update(tables.waiting_document).values(due_at=sa.func.current_timestamp()))
        assert run("match-waiting", name) == (0, "1 notification for 1 document")
