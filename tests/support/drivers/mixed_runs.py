"""Histories of mixed populations played, and held against each subscription alone in a broker of its own.

What a subscription gets may depend on its query and the documents, and on nothing else: not on the others, on when or
how they were registered, on saves and merges, on the matcher or the strategy.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from sardonyx import Broker, BrokerSettings, Document, Notification, Subscription, errors
from sardonyx.notification_ids import notification_id
from sardonyx.reports import PublishReport
from sardonyx.settings import JoinSettings
from tests.support.drivers.engine import MATCHERS
from tests.support.generators.mixed import LANGUAGES, LATENESS, Action, History

JOINS = JoinSettings(lateness=LATENESS)
ALONE = BrokerSettings(matcher="naive", strategy="naive", joins=JOINS)
UNDECIDED = "cost_limit"
"""The kind of error that may depend on others: what one document may cost."""

Entry = tuple[str, Any]
"""Something that a subscription gets: the id of the document, and the notification or the kind of an error."""


@dataclass(frozen=True)
class Fault:
    """How a subscription (None: the call itself) fares otherwise than alone; faults of one kind are told once."""

    kind: str
    subscription_id: str | None
    detail: str


class Alone:
    """A subscription in a broker of its own."""

    def __init__(self, subscription: Subscription) -> None:
        self.subscription = subscription
        self.broker = Broker(ALONE)
        self.refused: str | None = None
        self.heard: list[Document] = []
        self.answers: dict[tuple[bytes | str, str | None], Any] = {}
        try:
            self.broker.register(subscription)
        except (errors.SubscriptionError, errors.InternalError) as error:
            self.refused = error.kind

    def answer(self, document: Document) -> tuple[bool, str | None, str | None]:
        """Of a filter or transformation: whether there is a notification, its result, and the kind of an error."""
        key = (document.payload, document.stream)
        if key not in self.answers:
            try:
                if self.subscription.language == "xquery":
                    made = self.broker.transform(document)
                    self.answers[key] = (bool(made), *made.values(), None) if made else (False, None, None)
                else:
                    self.answers[key] = (bool(self.broker.match(document)), None, None)
            except errors.EvaluationError as error:
                self.answers[key] = (False, None, error.kind)
        return self.answers[key]  # type: ignore[no-any-return]

    def told(self, name: str, documents: Sequence[Document]) -> Iterator[Entry]:
        """What it gets of documents that are published under the id `name`; joins remember them."""
        if self.subscription.language == "xscl":
            self.heard += documents
            yield from entries(self.broker.publish_many(documents, threads=1, together=False))[name]
            return
        for document in documents:
            matched, result, error = self.answer(document)
            if matched:
                plain = notification_id(document.document_id, name)
                own = notification_id(document.stream, plain) if document.stream else plain
                yield document.document_id, Notification(document.document_id, name, own, result)
            if error is not None:
                yield document.document_id, error


def entries(report: PublishReport) -> dict[str | None, list[Entry]]:
    """What each subscription gets by a report."""
    found = defaultdict(list)
    for one in report.notifications:
        found[one.subscription_id].append((one.document_id, one))
    for letter in report.dead_letters:
        found[letter.subscription_id].append((letter.document_id, letter.kind))
    return found


class Oracle:
    """Subscriptions alone; filters and transformations of one text are one, whatever their ids."""

    def __init__(self) -> None:
        self._known: dict[Any, Alone] = {}

    def first(self, subscription: Subscription) -> Alone:
        """The first subscription that asked the same."""
        key = (replace(subscription, subscription_id="", namespaces=None), str(subscription.namespaces))
        if key not in self._known:
            self._known[key] = Alone(subscription)
        return self._known[key]

    def alone(self, subscription: Subscription) -> Alone:
        """The subscription alone; a join that has heard nothing yet."""
        return Alone(subscription) if subscription.language == "xscl" else self.first(subscription)


class Player:
    """A broker to which a history happens; `watched` (None: all) are those whose answers are looked at."""

    def __init__(self, history: History, folder: Path, oracle: Oracle, watched: str | None = None) -> None:
        self.actions = history.actions
        self.settings = BrokerSettings(matcher=history.matcher, strategy=history.strategy, joins=JOINS)  # type: ignore[arg-type]
        self.broker = Broker(self.settings)
        self.index, self.state = folder / "index.sdx", folder / "joins.state"
        self.oracle, self.watched = oracle, watched
        self.registered: dict[str, Subscription] = {}
        self.alone: dict[str, Alone] = {}
        self.saved: dict[str, tuple[Subscription, list[Document]]] | None = None
        self.faults: list[Fault] = []
        self.pairs: Counter[str] = Counter()

    def play(self) -> list[Fault]:
        """The first fault of each kind. It ends with a call that raises what it should not."""
        for action in self.actions:
            try:
                getattr(self, f"_{action.kind}")(action)
            except errors.SardonyxError as error:
                self._fault(f"{action.kind} raises {error.kind}", None, str(error))
                break
            there = list(self.broker)
            if sorted(there) != sorted(self.registered) or len(self.broker) != len(there):
                self._fault("wrong ids", None, f"{set(self.registered) ^ set(there)} after {action.kind}")
                for name in self.registered.keys() - set(there):
                    self._forget(name)
        return self.faults

    def _fault(self, kind: str, name: str | None, detail: str) -> None:
        if all(fault.kind != kind for fault in self.faults):
            self.faults.append(Fault(kind, name, detail))

    def _forget(self, name: str) -> bool:
        self.alone.pop(name, None)
        return self.registered.pop(name, None) is not None

    # What changes the population

    def _register(self, action: Action) -> None:
        refused = []
        sound = self._sound(action.subscriptions)
        for subscription in sound:
            try:
                self.broker.register(subscription, keep_state=False)
            except errors.SubscriptionError as error:
                refused.append((subscription.subscription_id, error.kind))
        self._registered(sound, refused)

    def _register_many(self, action: Action) -> None:
        sound = self._sound(action.subscriptions)
        report = self.broker.register_many(sound, keep_state=False)
        taken = [
            subscription.subscription_id for subscription in sound if self.oracle.first(subscription).refused is None
        ]
        told = [(letter.subscription_id, letter.kind) for letter in report.refused]
        # Of several with one id the last counts, and the others are told of.
        for name, count in Counter(taken).items():
            if told.count((name, "duplicate_id")) != count - 1:
                self._fault("duplicates", name, f"{count} were given, and {told}")
        self._registered(sound, [entry for entry in told if entry[1] != "duplicate_id"])

    def _sound(self, subscriptions: Sequence[Subscription]) -> list[Subscription]:
        """Those that do not break a broker in which they are alone."""
        sound = []
        for subscription in subscriptions:
            if self.oracle.first(subscription).refused == "internal":
                self._fault(
                    f"alone: {subscription.language} breaks the core", subscription.subscription_id, str(subscription)
                )
            else:
                sound.append(subscription)
        return sound

    def _registered(self, subscriptions: Sequence[Subscription], refused: Sequence[tuple[str | None, str]]) -> None:
        expected: list[tuple[str | None, str]] = []
        for subscription in subscriptions:
            reason = self.oracle.first(subscription).refused
            if reason is not None:
                expected.append((subscription.subscription_id, reason))
                continue
            self.registered[subscription.subscription_id] = subscription
            if self.watched in (None, subscription.subscription_id):
                self.alone[subscription.subscription_id] = self.oracle.alone(subscription)
        if sorted(refused) != sorted(expected):
            self._fault("refused", None, f"{refused}, if alone {expected}")

    def _unregister(self, action: Action) -> None:
        missing = self.broker.unregister(action.ids)
        expected = [name for name in action.ids if not self._forget(name)]
        if missing != expected:
            self._fault("unregister", None, f"{missing} were not there, but only {expected} should be missing")

    def _compact(self, _: Action) -> None:
        self.broker.compact()

    # What goes through files

    def _save_state(self, _: Action) -> None:
        self.broker.save_state(self.state)
        self.saved = {name: (self.registered[name], list(alone.heard)) for name, alone in self.alone.items()}

    def _restore_state(self, _: Action) -> None:
        if self.saved is None:
            return
        self.broker.restore_state(self.state)
        self._hearing({name: heard for name, (one, heard) in self.saved.items() if self.registered.get(name) == one})

    def _load(self, _: Action) -> None:
        self.broker.save(self.index)
        self.broker = Broker.load(self.index, self.settings)

    def _move(self, action: Action) -> None:
        """Into another broker, which is then given the state of joins again."""
        self._save_state(action)
        self._load(action)
        self.broker.restore_state(self.state)

    def _hearing(self, heard: dict[str, list[Document]]) -> None:
        """From now on joins know these documents only."""
        for name, alone in self.alone.items():
            if alone.heard != heard.get(name, []):
                self.alone[name] = self.oracle.alone(self.registered[name])
                if name in heard:
                    list(self.alone[name].told(name, heard[name]))

    # Documents

    def _publish(self, action: Action) -> None:
        found: defaultdict[str | None, list[Entry]] = defaultdict(list)
        for document in action.documents:
            for name, got in entries(self.broker.publish(document)).items():
                found[name] += got
        self._compare(action.documents, found)

    def _publish_many(self, action: Action) -> None:
        self._compare(action.documents, entries(self.broker.publish_many(action.documents, together=False)))

    def _together(self, action: Action) -> None:
        self._compare(action.documents, entries(self.broker.publish_many(action.documents, together=True)))

    def _compare(self, documents: Sequence[Document], found: dict[str | None, list[Entry]]) -> None:
        if None in found:
            self._fault("documents refused", None, str(found[None]))
        for name in found.keys() - self.registered.keys() - {None}:
            self._fault("somebody else is told", None, f"{name} is not registered")
        answers: dict[str, dict[str, Notification | str]] = {document.document_id: {} for document in documents}
        for name, alone in self.alone.items():
            expected = list(alone.told(name, documents))
            language = alone.subscription.language
            self.pairs[language] += len(documents)
            self._entries(name, language, expected, found.get(name, []))
            if language != "xscl":
                for where, what in expected:
                    answers[where][name] = what
        if not any(fault.kind.startswith(LANGUAGES) for fault in self.faults):
            self._ask(documents, answers)

    def _entries(self, name: str, language: str, expected: list[Entry], found: list[Entry]) -> None:
        undecided = {where for where, what in (*expected, *found) if what == UNDECIDED}
        wanted, got = (Counter(one for one in many if one[0] not in undecided) for many in (expected, found))
        if wanted == got:
            return
        lost, new = list((wanted - got).elements()), list((got - wanted).elements())
        if any(isinstance(what, str) for _, what in lost):
            kind = "does not fail as it does alone"
        elif any(isinstance(what, str) for _, what in new):
            kind = "fails though it does not alone"
        else:
            kind = "gets another result" if lost and new else "misses something" if lost else "gets too much"
        self._fault(f"{language} {kind}", name, f"lost {lost[:2]}, got {new[:2]} instead")

    def _ask(self, documents: Sequence[Document], answers: dict[str, dict[str, Notification | str]]) -> None:
        """The same by the other ways of asking; those that have no place for errors raise if anybody fails."""
        report = self.broker.match_batch(documents, threads=2)
        for document, ids, results in zip(documents, report.ids(), report.results(), strict=True):
            wanted = answers[document.document_id]
            made = {name: what.result for name, what in wanted.items() if isinstance(what, Notification)}
            texts = {name: text for name, text in made.items() if text is not None}
            self._same("match_batch", document, made, {name: results.get(name) for name in ids})
            try:
                for matcher in MATCHERS:
                    found = self.broker.index.match(document.payload, document.stream, matcher)
                    self._same(f"match by {matcher}", document, dict.fromkeys(made), dict.fromkeys(found))
                self._same("transform", document, texts, self.broker.transform(document))
            except errors.EvaluationError as error:
                if self.watched is None and len(made) == len(wanted):
                    self._fault("match raises", None, f"{error} on {document}, and nobody fails alone")
            else:
                if len(made) < len(wanted):
                    self._fault("match does not raise", None, f"on {document}, though some fail alone: {wanted}")

    def _same(self, way: str, document: Document, wanted: Mapping[str, Any], got: Mapping[str, Any]) -> None:
        for name in sorted(wanted.keys() | got.keys()):
            if self.watched in (None, name) and wanted.get(name, self) != got.get(name, self):
                detail = f"{way} of {document} gives {got.get(name, '-')}, alone {wanted.get(name, '-')}"
                self._fault(f"{way} differs", name, detail)
