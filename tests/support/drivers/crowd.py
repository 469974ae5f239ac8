"""Many threads that use one broker, in a process of their own: `python -m tests.support.drivers.crowd SECONDS`.

Each thread owns subscriptions that nobody else touches, so that it knows at any moment what they get. Some are always
registered, but replaced all the time by a query of another language: everybody has to find each of them exactly once.
The output is what went wrong and how many calls there were, as JSON; of each kind of fault the first one.
"""

import faulthandler
import json
import os
import sys
import tempfile
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from random import Random

from sardonyx import Broker, Document

THREADS = 10
FEWEST_CALLS = 3
STALLED_S = 8.0
"""Within these seconds every call has to end, also on a busy machine."""
DOCUMENT = "<r><a k='10'>x</a><b>1</b><b>2</b></r>"
QUERIES = (
    ("xpath", "//a[@k = 10]"),
    ("xpath", "//b"),
    ("xpath", "/r[a][b > 1]"),
    ("xquery", "for $x in //a where $x/@k = 10 return <hit/>"),
    ("xquery", "<all>{for $x in //b return $x}</all>"),
    ("xquery", "<n>{count(//b)}</n>"),
    ("xscl", "//a->x"),
    ("xscl", "//r[b]->x"),
)
"""Each makes one notification of the document."""
MATCHED = ("xpath", "xquery")
ALL = (*MATCHED, "xscl")

Query = tuple[str, str]


def _answer(query: Query) -> str | None:
    """The result of the notification if there is no other subscription and no other thread."""
    broker = Broker()
    broker.register("alone", query[1], language=query[0])
    (one,) = broker.publish(Document("d", DOCUMENT))
    return one.result


ANSWERS = {query: _answer(query) for query in QUERIES}


class Crowd:
    """The broker, and what all threads know of each other."""

    def __init__(self, seconds: float) -> None:
        self.broker = Broker()
        self.folder = tempfile.mkdtemp()
        self.faults: dict[str, str] = {}
        self.calls: Counter[str] = Counter()
        self.always = {f"always-{number}": query for number, query in enumerate(QUERIES)}
        for name, (language, query) in self.always.items():
            self.broker.register(name, query, language=language)
        self.end = time.monotonic() + seconds
        self.members = [Member(self, number) for number in range(THREADS)]

    def fault(self, kind: str, detail: object) -> None:
        """Something is not as it is with one thread."""
        self.faults.setdefault(kind, str(detail)[:500])

    def run(self) -> None:
        """Until the time is over, or a call does not end."""
        threads = [threading.Thread(target=member.run, daemon=True) for member in self.members]
        for thread in threads:
            thread.start()
        while any(thread.is_alive() for thread in threads):
            # If even this loop stands still, somebody waits while holding the interpreter's lock.
            faulthandler.dump_traceback_later(STALLED_S + 4, exit=True)
            time.sleep(0.1)
            late = time.monotonic() - STALLED_S
            pairs = zip(self.members, threads, strict=True)
            stuck = [member.doing for member, thread in pairs if thread.is_alive() and member.since < late]
            if stuck:
                faulthandler.dump_traceback()
                self.fault("a call does not end", f"after {STALLED_S} s: {stuck}")
                return
        last = Member(self, THREADS)
        for member in self.members:
            last.mine.update(member.mine)
        last.look(self.broker, "in the end")
        last.publish()


class Member:
    """A thread with its subscriptions; it does at random whatever can be done with a broker."""

    def __init__(self, crowd: Crowd, number: int) -> None:
        self.crowd, self.broker, self.number = crowd, crowd.broker, number
        self.random = Random(number)
        self.documents = 0
        self.doing, self.since = "", time.monotonic()
        self.path = os.path.join(crowd.folder, str(number))
        self.names = [f"own-{number}-{at}" for at in range(6)]
        self.mine: dict[str, Query] = {}
        self.pair = f"pair-{number}"
        self.broker.register(self.pair, f"//o{number}->x JOIN{{x = y, 1 h}} //s{number}->y", language="xscl")
        self.replace()

    def run(self) -> None:
        """Do something until the time is over. On a busy machine, go on until each call has been made often enough."""
        while time.monotonic() < self.crowd.end or any(self.crowd.calls[name] < FEWEST_CALLS for name in CALLS):
            self.doing, self.since = self.random.choice(CALLS), time.monotonic()
            try:
                getattr(self, self.doing)()
            except Exception as error:
                self.crowd.fault(f"{self.doing} raises {type(error).__name__}", error)
            self.crowd.calls[self.doing] += 1

    # What every answer is held against

    def check(self, way: str, languages: Sequence[str], found: Iterable[tuple[str, str | None]], texts: bool) -> None:
        """Who is told of the document, by a way that knows subscriptions of these languages, and maybe results."""
        told = defaultdict(list)
        for name, result in found:
            told[name].append(result)
        for name, query in (self.crowd.always | self.mine).items():
            expected = [ANSWERS[query] if texts else None] if query[0] in languages else []
            if told[name] != expected:
                self.crowd.fault(f"{way}: {name.split('-')[0]}", f"{name} {query}: {told[name]}, not {expected}")
        for name in self.names:
            if name not in self.mine and told[name]:
                self.crowd.fault(f"{way}: told though unregistered", name)
        for number in range(THREADS):
            name = f"restless-{number}"
            if len(told[name]) > 1:
                self.crowd.fault(f"{way}: twice while replaced", f"{name}: {told[name]}")
            if not told[name] and set(_restless(number)) <= set(languages):
                self.crowd.fault(f"{way}: lost while replaced", name)

    def look(self, broker: Broker, way: str) -> None:
        """Who is registered, in this broker or a copy of it."""
        ids = list(broker)
        there = Counter(ids)
        needed = {*self.crowd.always, *self.mine, self.pair, *(f"restless-{number}" for number in range(THREADS))}
        if wrong := [name for name in needed if there[name] != 1]:
            self.crowd.fault(f"{way}: lost or twice among ids", {name: there[name] for name in wrong})
        if wrong := [name for name in self.names if name in there and name not in self.mine]:
            self.crowd.fault(f"{way}: there though unregistered", wrong)

    # What is done

    def _new(self) -> Document:
        self.documents += 1
        return Document(f"d{self.number}-{self.documents}", DOCUMENT)

    def publish(self) -> None:
        self._published([self._new()], "publish")

    def publish_many(self) -> None:
        self._published([self._new() for _ in range(3)], "publish_many")

    def _published(self, documents: list[Document], way: str) -> None:
        report = self.broker.publish_many(documents) if len(documents) > 1 else self.broker.publish(documents[0])
        for letter in report.dead_letters:
            self.crowd.fault(f"{way}: dead letter {letter.kind}", letter)
        refused = {letter.document_id for letter in report.dead_letters}  # joins do not hear these
        for document in documents:
            found = [(one.subscription_id, one.result) for one in report if one.document_id == document.document_id]
            self.check(way, MATCHED if document.document_id in refused else ALL, found, texts=True)

    def join(self) -> None:
        """Two documents that nobody else has, for a join that nobody else touches."""
        self.documents += 1
        names = [f"{kind}{self.number}" for kind in "os"]
        reports = [
            self.broker.publish(Document(f"{name}-{self.documents}", f"<{name}>{self.documents}</{name}>"))
            for name in names
        ]
        found = [one.documents for report in reports for one in report if one.subscription_id == self.pair]
        if letters := [letter for report in reports for letter in report.dead_letters]:
            self.crowd.fault(f"join: dead letter {letters[0].kind}", letters[0])
        elif found != [tuple(f"{name}-{self.documents}" for name in names)]:
            self.crowd.fault("join: lost or too much", found)

    def match(self) -> None:
        self.check("match", MATCHED, [(name, None) for name in self.broker.match(DOCUMENT)], texts=False)

    def match_batch(self) -> None:
        report = self.broker.match_batch([DOCUMENT, "<x/>", DOCUMENT], threads=2)
        for ids, results in list(zip(report.ids(), report.results(), strict=True))[::2]:
            self.check("match_batch", MATCHED, [(name, results.get(name)) for name in ids], texts=True)

    def transform(self) -> None:
        self.check("transform", ("xquery",), self.broker.transform(DOCUMENT).items(), texts=True)

    def register(self) -> None:
        name, query = self.random.choice(self.names), self.random.choice(QUERIES)
        self.broker.register(name, query[1], language=query[0])
        self.mine[name] = query

    def replace(self) -> None:
        """Another query, mostly in another language, for an id that is always there."""
        query = self.random.choice([query for query in QUERIES if query[0] in _restless(self.number)])
        self.broker.register(f"restless-{self.number}", query[1], language=query[0])
        self.mine[f"restless-{self.number}"] = query

    def register_many(self) -> None:
        chosen = {name: self.random.choice(QUERIES) for name in self.random.sample(self.names, 3)}
        report = self.broker.register_many([(name, text, language) for name, (language, text) in chosen.items()])
        if report.refused or report.registered != len(chosen):
            self.crowd.fault("register_many: refused", report)
        self.mine |= chosen

    def unregister(self) -> None:
        chosen = self.random.sample(self.names, 3)
        missing = self.broker.unregister(chosen)
        if missing != [name for name in chosen if name not in self.mine]:
            self.crowd.fault("unregister: missing", f"{missing} of {chosen}")
        for name in chosen:
            self.mine.pop(name, None)

    def save(self) -> None:
        self.broker.save(f"{self.path}.sdx")
        self.look(Broker.load(f"{self.path}.sdx"), "load")

    def save_state(self) -> None:
        self.broker.save_state(f"{self.path}.state")
        self.broker.save(f"{self.path}.sdx")
        Broker.load(f"{self.path}.sdx").restore_state(f"{self.path}.state")

    def explain(self) -> None:
        name = self.random.choice([name for name, query in self.crowd.always.items() if query[0] in MATCHED])
        if not self.broker.explain(name, DOCUMENT).matched:
            self.crowd.fault("explain: not matched", name)

    def ids(self) -> None:
        self.look(self.broker, "ids")

    def contains(self) -> None:
        if wrong := [name for name in (*self.crowd.always, *self.mine, self.pair) if name not in self.broker]:
            self.crowd.fault("in: lost", wrong)
        if wrong := [name for name in self.names if name in self.broker and name not in self.mine]:
            self.crowd.fault("in: there though unregistered", wrong)

    def count(self) -> None:
        """Between what is always there and all that there may be."""
        least = len(self.crowd.always) + 2 * THREADS
        for way, count in (("len", len(self.broker)), ("stats", self.broker.stats()["subscriptions"])):
            if not least <= count <= least + THREADS * len(self.names):
                self.crowd.fault(f"{way}: lost or twice", count)

    def compact(self) -> None:
        self.broker.compact()


CALLS = (
    "publish", "publish_many", "join", "match", "match_batch", "transform", "register", "replace", "register_many",
    "unregister", "save", "save_state", "explain", "ids", "contains", "count", "compact",
)  # fmt: skip


def _restless(number: int) -> Sequence[str]:
    """The languages of an id that is replaced all the time; half of them are never joins, so `match` finds them."""
    return ALL if number % 2 else MATCHED


if __name__ == "__main__":
    sys.setswitchinterval(0.0005)
    crowd = Crowd(float(sys.argv[1]))
    crowd.run()
    print(json.dumps({"faults": crowd.faults, "calls": crowd.calls}), flush=True)
    os._exit(0)  # threads that are stuck would keep the process
