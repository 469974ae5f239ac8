"""Scenarios of joins played: by the definition, and by a broker in several ways, with outcomes that can be compared."""

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random
from typing import Any

from sardonyx import Broker, Document, errors
from sardonyx.model import Notification, to_microseconds
from sardonyx.settings import BrokerSettings, JoinSettings
from tests.support.generators.joins import Action, Scenario, reduced
from tests.support.oracles import join_queries
from tests.support.oracles.join_queries import Message
from tests.support.oracles.join_results import canonical
from tests.support.oracles.join_time import Hold
from tests.support.oracles.join_witnesses import Material
from tests.support.oracles.joins import Definition, RefusedError, TiedError, TooManyError

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MOST_RUNS = 10


@dataclass
class Outcome:
    """What each action of a scenario gave, and the ids of all notifications.

    `due` counts absences and totals by action, subscription, kind and due time. `unsummed` counts the dead letters
    about summands by action and subscription, and `late_results` the derived documents that are late, by action.
    """

    told: list[Counter[Any]] = field(default_factory=list)
    late: list[list[str]] = field(default_factory=list)
    repetitions: list[int] = field(default_factory=list)
    open: list[list[str]] = field(default_factory=list, compare=False)
    """By action, `Report.open` of the definition."""
    refused: list[str] = field(default_factory=list)
    ids: list[str] = field(default_factory=list)
    due: Counter[tuple[int, str, str, int]] = field(default_factory=Counter)
    unsummed: Counter[tuple[int, str]] = field(default_factory=Counter)
    late_results: Counter[int] = field(default_factory=Counter)

    def difference(self, other: Outcome) -> str | None:
        """What another outcome has more or less, in words."""
        if self.refused != other.refused:
            return f"refused {self.refused} and {other.refused}"
        for number, (mine, theirs) in enumerate(zip(self.told, other.told, strict=True)):
            if mine != theirs:
                return f"action {number}: missing {dict(mine - theirs)}, too many {dict(theirs - mine)}"
        for name in ("due", "unsummed", "late_results"):
            if (ours := getattr(self, name)) != (others := getattr(other, name)):
                return f"{name}: missing {dict(ours - others)}, too many {dict(others - ours)}"
        return next(filter(None, (self._admissions(other, number) for number in range(len(self.late)))), None)

    def _admissions(self, other: Outcome, number: int) -> str | None:
        """How the late documents and the repetitions of an action differ, beyond those that are `open`."""
        undecided = Counter(self.open[number] if self.open else ())
        ours, theirs = Counter(self.late[number]), Counter(other.late[number])
        if not (ours - theirs) + (theirs - ours) <= undecided:
            return f"late {self.late} and {other.late}"
        if abs(self.repetitions[number] - other.repetitions[number]) > undecided.total():
            return f"{self.repetitions} and {other.repetitions} repetitions"
        return None


def timestamp(time_us: int) -> datetime:
    """Microseconds since 1970 as a `datetime`."""
    return EPOCH + timedelta(microseconds=time_us)


def document(message: Message) -> Document:
    """A message as a broker takes it."""
    return Document(message.id, message.xml, message.stream, timestamp(message.timestamp_us))


def subscribed(subscription: join_queries.Subscription, text: str) -> dict[str, Any]:
    """The arguments with which a subscription is registered."""
    return {
        "subscription_id": subscription.id,
        "query": text,
        "namespaces": dict(subscription.query.namespaces) or None,
        "stream": subscription.stream,
    }


def expected(scenario: Scenario, material: Material | None = None, most: int = 20_000) -> Outcome:
    """What the definition says. Only a whole run shows the results that readers wait for, so it may be repeated."""
    material = Material() if material is None else material
    holds: set[Hold] = set()
    for _ in range(MOST_RUNS):
        definition = Definition(scenario.lateness_us, material, most)
        definition.holds = holds
        outcome = _defined(scenario, definition)
        owed = definition.owed()
        if owed == holds or not (holds or any(map(definition.may_be_passed, owed))):
            return outcome
        holds = owed
    raise AssertionError("the holds do not settle")


def _defined(scenario: Scenario, definition: Definition) -> Outcome:
    outcome = Outcome()
    action_of: list[int] = []
    for number, action in enumerate(scenario.actions):
        late: list[str] = []
        repetitions = 0
        if action.subscription is not None:
            try:
                definition.register(action.subscription)
            except RefusedError:
                outcome.refused.append(action.subscription.id)
        elif action.kind == "unregister":
            definition.unregister(action.name)
        elif action.kind == "advance":
            definition.advance(action.time_us)
            action_of.append(number)
        outcome.open.append([])
        for batch in batches(scenario, action):
            report = definition.publish(batch)
            outcome.open[-1] += report.open
            late += report.late
            repetitions += report.repetitions
            action_of.append(number)
        outcome.late.append(sorted(late))
        outcome.repetitions.append(repetitions)
        outcome.told.append(Counter())
    for one in definition.notifications():
        outcome.told[action_of[one.batch]][one.signature] += 1
        if one.kind != "match":
            outcome.due[action_of[one.batch], one.subscription_id, one.kind, one.timestamp_us] += 1
    outcome.unsummed.update((action_of[batch], name) for name, batch in definition.unsummed())
    outcome.late_results.update(action_of[batch] for batch in definition.late_results())
    return outcome


def batches(scenario: Scenario, action: Action) -> list[tuple[Message, ...]]:
    """The documents of an action as they are judged."""
    if not action.messages:
        return []
    return [action.messages] if scenario.together else [(message,) for message in action.messages]


def settings(lateness_us: int, threads: int | None = None) -> BrokerSettings:
    """The settings of a broker with that lateness; documents may be of any time, as the definition knows no arrival."""
    lateness, ahead = timedelta(microseconds=lateness_us), datetime.max - datetime.min
    return BrokerSettings(joins=JoinSettings(lateness=lateness, ahead=ahead), threads=threads)


def played(scenario: Scenario, restart: Path | None = None, shuffled: bool = False, restarts: int = 1) -> Outcome:
    """What a broker says; with `restart` its state goes through that file and a fresh broker, at even distances."""
    # A few documents at a time are done before another thread is awake; some scenarios use several all the same.
    threads = 2 if scenario.seed % 5 == 0 else 1
    broker = Broker(settings(scenario.lateness_us, threads))
    outcome = Outcome()
    random = Random(scenario.seed)
    registered: dict[str, dict[str, Any]] = {}
    reports: list[list[Notification]] = []
    stops = [len(scenario.actions) * part // (restarts + 1) for part in range(1, restarts + 1)]
    first: range = range(0)
    if scenario.seed % 3:  # what is registered first is registered at once
        first = range(next((at for at, one in enumerate(scenario.actions) if one.subscription is None), 0))
        rows = [subscribed(one.subscription, one.text) for one in scenario.actions[: len(first)] if one.subscription]
        outcome.refused = register_many(broker, rows)
        registered = {row["subscription_id"]: row for row in rows if row["subscription_id"] not in outcome.refused}
    for number, action in enumerate(scenario.actions):
        if restart is not None and registered and stops and number >= stops[0]:
            broker, stops = restarted(broker, registered, restart), stops[1:]
        late: list[str] = []
        repetitions = 0
        told: list[Notification] = []
        answers: Iterable[Any] = ()
        if number in first:
            pass
        elif action.subscription is not None:
            row = subscribed(action.subscription, action.text)
            try:
                register(broker, row)
                registered.pop(action.subscription.id, None)
                registered[action.subscription.id] = row
            except errors.CycleError:
                outcome.refused.append(action.subscription.id)
        elif action.kind == "unregister":
            if action.name in registered:
                broker.unregister(action.name)
                del registered[action.name]
        elif action.kind == "advance":
            answers = [broker.advance(timestamp(action.time_us))]
        elif action.messages:
            documents = [document(message) for message in action.messages]
            if shuffled and scenario.together:
                documents = in_random_order(documents, random)
            answers = published(broker, documents, scenario.together, random)
        for report in answers:
            for letter in report.dead_letters:
                if letter.kind == "late_document" and "derived stream" in letter.message:
                    outcome.late_results[number] += 1
                elif letter.kind == "late_document":
                    late.append(letter.document_id)
                else:
                    assert "number" in letter.message, letter
                    outcome.unsummed[number, letter.subscription_id] += 1
            repetitions += report.repetitions
            told += report.notifications
        for one in told:
            assert (one.due is None) == (one.kind == "match"), one
            if one.due is not None:
                outcome.due[number, one.subscription_id, one.kind, to_microseconds(one.due)] += 1
        outcome.late.append(sorted(late))
        outcome.repetitions.append(repetitions)
        reports.append(told)
    known = {one.notification_id: one for told in reports for one in told}
    outcome.ids = [one.notification_id for told in reports for one in told]
    outcome.told = [Counter(signature(one, known) for one in told) for told in reports]
    return outcome


def in_random_order(documents: Sequence[Document], random: Random) -> list[Document]:
    """An original stays before its revisions, since their notification ids depend on that order."""
    identities = [(each.stream, each.document_id, each.timestamp) for each in documents]
    waiting = defaultdict(deque)
    for identity, each in zip(identities, documents, strict=True):
        waiting[identity].append(each)
    random.shuffle(identities)
    return [waiting[identity].popleft() for identity in identities]


def fault(scenario: Scenario, told: Outcome, play: Callable[[Scenario], Outcome]) -> str | None:
    """How playing a scenario differs from what the definition told, in words."""
    try:
        found = play(scenario)
    except (errors.SardonyxError, AssertionError) as error:
        return f"{type(error).__name__}: {error}"
    if len(set(found.ids)) != len(found.ids):
        return "two notifications have one id"
    return told.difference(found)


def smallest(failures: Sequence[Scenario], play: Callable[[Scenario], Outcome], shown: int = 3) -> str:
    """The report of failing scenarios: their seeds, and the shortest of them reduced as far as they still fail."""

    def faulty(scenario: Scenario) -> str | None:
        try:
            return fault(scenario, expected(scenario), play)
        except AssertionError, TiedError, TooManyError, StopIteration, KeyError:
            return None  # it makes no sense any longer

    reports = [f"{len(failures)} scenarios differ: {[each.seed for each in failures[:20]]}"]
    for failure in sorted(failures, key=lambda each: len(str(each)))[:shown]:
        # A smaller query may be refused, which is another fault.
        kind = (faulty(failure) or "").split()[:1]
        small = reduced(failure, lambda each, kind=kind: (faulty(each) or "").split()[:1] == kind)
        reports.append(f"{small}\n=> {faulty(small)}")
    return "\n\n".join(reports)


def register(broker: Broker, row: dict[str, Any]) -> None:
    """Register one join. As in the definition, it starts empty even if it replaces the same join."""
    broker.register(
        row["subscription_id"],
        row["query"],
        language="xscl",
        namespaces=row["namespaces"],
        stream=row["stream"],
        keep_state=False,
    )


def register_many(broker: Broker, rows: Sequence[dict[str, Any]]) -> list[str]:
    """Register joins at once; the ids of those that close a cycle, which nothing else may be refused for."""
    given = (
        {
            "id": row["subscription_id"],
            "language": "xscl",
            **{key: row[key] for key in ("query", "namespaces", "stream")},
        }
        for row in rows
    )
    report = broker.register_many(given, keep_state=False)
    # Scenarios replace subscriptions, also within one call.
    refused = [letter for letter in report.refused if letter.kind != "duplicate_id"]
    assert {letter.kind for letter in refused} <= set(errors.CycleError.kinds), refused
    return [letter.subscription_id or "" for letter in refused]


def published(broker: Broker, documents: Sequence[Document], together: bool, random: Random) -> Iterable[Any]:
    """The reports of publishing documents, as one batch or each for itself in one of the two ways."""
    if together:
        return [broker.publish_many(documents, together=True)]
    if random.random() < 0.5:
        return [broker.publish_many(documents, together=False)]
    return [broker.publish(one) for one in documents]


def restarted(broker: Broker, registered: dict[str, dict[str, Any]], path: Path) -> Broker:
    """A fresh broker with the same subscriptions and the state that the other one saved."""
    broker.save_state(path)
    fresh = Broker(broker.settings)
    assert register_many(fresh, list(registered.values())) == []
    fresh.restore_state(path)
    return fresh


def signature(one: Notification, known: dict[str, Notification]) -> Any:
    """A notification as `oracles.joins.Notification.signature` writes it: ids of derived documents are resolved."""
    documents = tuple(signature(known[name], known) if name in known else name for name in one.documents)
    assert one.document_id == one.documents[-1]
    assert one.result is not None
    if one.kind == "total":
        assert list(one.documents) == sorted(one.documents), one
        documents = tuple(sorted(documents, key=repr))  # the definition does not know the ids of derived documents
    return one.subscription_id, documents, canonical(one.result)
