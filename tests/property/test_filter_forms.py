"""Every engine, working on normal forms, gives the answers of `naive`, which evaluates filters as they are written."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Limits, Subscription, _core
from sardonyx.model import to_microseconds
from sardonyx.relational import Matcher
from sardonyx.reports import MatchReport
from sardonyx.settings import MatcherName
from sardonyx.store import Store
from tests.property.profiles import SEED, rounds
from tests.support.generators import forms, typed_documents
from tests.support.generators.pick import RandomPick
from tests.support.generators.typed_documents import ARRIVAL, NAMESPACES

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")

INDEXED: tuple[MatcherName, ...] = ("inverted", "xpush")
FOUND = (
    ("/r[a = 1000000000000000123]", "<r><a>1000000000000000124</a></r>", True),
    ("//comment()[. < current-date()]", "<r><!--2020-01-01--></r>", False),
    ("/i[contains(t, '')]", "<i><t/><t/></i>", False),
    ("not(/i[starts-with(t, '')])", "<i><t/><t/></i>", True),
    ("/i[string-join((c, t, c)/name()) = 'ctc']", "<i><t/><c/></i>", True),
)


@dataclass(frozen=True)
class Round:
    """A population, documents, and for each document the answer of `naive`."""

    subscriptions: dict[str, Subscription]
    documents: list[str]
    expected: list[list[str]]

    def broker(self, matcher: MatcherName, settings: BrokerSettings | None = None) -> Broker:
        broker = Broker(settings, matcher)
        assert not broker.register_many(self.subscriptions.values()).refused
        return broker

    def compare(self, found: Sequence[Sequence[str]], way: str, undecided: Sequence[set[str]] = ()) -> None:
        for at, (own, right) in enumerate(zip(found, self.expected, strict=True)):
            differing = set(own) ^ (set(right) - (undecided[at] if undecided else set()))
            if differing:
                key = min(differing, key=lambda key: len(self.subscriptions[key].query))
                verb, wrong = "misses" if key in right else "wrongly matches", self.subscriptions[key]
                pytest.fail(f"{way} {verb} {wrong.language} {wrong.query} on {self.documents[at]}")

    def check(self, engine: Broker | Matcher, way: str) -> None:
        report = engine.match_batch(self.documents, threads=1, arrival=ARRIVAL)
        assert report.errors.to_pylist() == [], way
        self.compare(report.ids(), way)


def make_round(seed: int, size: int = 25) -> Round:
    pick = RandomPick(seed)
    given = [
        Subscription(
            str(at), one.query, namespaces=NAMESPACES, language=one.language, ignore_namespaces=one.ignore_namespaces
        )
        for at, one in enumerate(forms.population(pick, size))
    ]
    naive = Broker(matcher="naive")
    naive.register_many(given)
    # Constants that cannot be cast, and operands that never have the right type, are refused.
    subscriptions = {one.subscription_id: one for one in given if one.subscription_id in naive}
    documents = [typed_documents.generate(pick) for _ in range(16)]
    report = naive.match_batch(documents, threads=1, arrival=ARRIVAL)
    assert report.errors.num_rows == 0
    return Round(subscriptions, documents, report.ids())


def make_rounds(first: int, count: int) -> Iterator[Round]:
    """Rounds in which, all together, neither answer is rare."""
    matched = pairs = 0
    for number in range(count):
        made = make_round(SEED * 1_000_003 + first + number)
        matched += sum(map(len, made.expected))
        pairs += len(made.subscriptions) * len(made.documents)
        yield made
    assert pairs > count * 2_000
    assert 0.2 < matched / pairs < 0.7


@rounds(10, 600, few=5)
def test_registered_in_bulk(count: int) -> None:
    for made in make_rounds(0, count):
        for matcher in INDEXED:
            made.check(made.broker(matcher), matcher)


@rounds(3, 40)
def test_registered_one_by_one_then_compacted_saved_and_loaded(count: int, tmp_path: Path) -> None:
    for number, made in enumerate(make_rounds(120_000, count)):
        broker = Broker()
        for subscription in made.subscriptions.values():
            broker.register(subscription)
        made.check(broker, "one by one")
        broker.compact()
        made.check(broker, "compacted")
        path = tmp_path / f"{number % 2}.index"
        broker.save(path)
        for matcher in (*INDEXED, "naive"):
            made.check(Broker.load(path, BrokerSettings(matcher=matcher)), f"{matcher}, mapped")
        index, now = _core.Index.load(str(path), recompile=True), to_microseconds(ARRIVAL)
        made.compare([index.match(document, arrival_us=now) for document in made.documents], "recompiled")


@rounds(6, 150)
def test_the_text_that_a_broker_gives_back_means_the_same(count: int) -> None:
    for made in make_rounds(200_000, count):
        first, second = made.broker("inverted"), Broker()
        shown = [first[key] for key in made.subscriptions]
        assert [str(letter) for letter in second.register_many(shown).refused] == []
        made.check(second, "registered again")
        assert [second[key] for key in made.subscriptions] == shown


@rounds(5, 100, few=3)
def test_explanations_and_warnings_tell_the_truth(count: int) -> None:
    now = to_microseconds(ARRIVAL)
    for made in make_rounds(500_000, count):
        index, keys = made.broker("inverted").index, list(made.subscriptions)
        for row, reason in index.never_matching(pa.array(keys)):
            assert not any(keys[row] in ids for ids in made.expected), (
                f"{made.subscriptions[keys[row]].query}: {reason}"
            )
        for key in keys[::5]:
            for document, ids in zip(made.documents[:3], made.expected, strict=False):
                told, case = index.explain(key, document, None, now), f"{made.subscriptions[key].query} on {document}"
                assert told["matched"] == (key in ids), case
                assert told["candidate"] or not told["matched"], case


@pytest.mark.parametrize("matcher", [*INDEXED, "naive"])
@pytest.mark.parametrize(("query", "document", "matches"), FOUND)
def test_cases_that_random_ones_found(query: str, document: str, matches: bool, matcher: MatcherName) -> None:
    for rows in (1, 20):
        broker = Broker(matcher=matcher)
        broker.register_many(Subscription(str(at), query, language="xpath3") for at in range(rows))
        assert len(broker) == rows
        assert len(broker.match(document)) == rows * matches


def undecided_of(report: MatchReport, documents: int) -> list[set[str]]:
    found: list[set[str]] = [set() for _ in range(documents)]
    for row in report.errors.to_pylist():
        assert row["kind"] == "cost_limit"
        found[row["document"]].add(row["subscription_id"])
    return found


@rounds(5, 100, few=3)
def test_what_a_small_budget_decides_is_right(count: int) -> None:
    """A computed value may cost only a part of the budget: with these, many are not known."""
    undecided = 0
    for made in make_rounds(300_000, count):
        for matcher in INDEXED:
            for limit in (100, 1_000, 10_000):
                broker = made.broker(matcher, BrokerSettings(limits=Limits(cost_limit=limit)))
                report = broker.match_batch(made.documents, threads=1, arrival=ARRIVAL)
                undecided += report.errors.num_rows
                made.compare(report.ids(), f"{matcher} within {limit}", undecided_of(report, len(made.documents)))
    assert undecided > 0


@rounds(3, 80, few=3)
def test_sql_finds_every_match(count: int) -> None:
    for made in make_rounds(400_000, count):
        with Store() as store:
            assert not store.register_many(made.subscriptions.values()).refused
            matcher = Matcher(store)
            try:
                made.check(matcher, "SQLite")
            finally:
                matcher.close()
