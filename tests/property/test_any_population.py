"""What a subscription gets never depends on which others are registered, nor on how they came and went."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from itertools import count
from pathlib import Path

import pytest

from sardonyx import Document, Subscription
from tests.property.profiles import PAIRS, SEED, few_or
from tests.support.drivers.engine import MATCHERS, STRATEGIES
from tests.support.drivers.mixed_runs import JOINS, Alone, Fault, Oracle, Player
from tests.support.generators.mixed import (
    CALLS,
    LANGUAGES,
    NOON,
    SPELLINGS,
    STEP,
    STREAMS,
    Action,
    History,
    Mixed,
    history,
)
from tests.support.generators.mixed import smaller as smaller_histories
from tests.support.generators.pick import RandomPick
from tests.support.generators.reduce import smallest

WANTED = few_or(1_000, max(20_000, PAIRS // 10))
# Mostly small ones: they are quick, and what fails in them is read at once. 16 sizes meet all 15 ways to answer.
SIZES = (3, 10, 40, 5, 300, 8, 20, 2, 100, 5, 2_000, 15, 4, 60, 6, 150)
SHOWN = 6
SECONDS = 8.0  # to reduce a failing history


def _histories() -> Iterator[History]:
    for number in count():
        matcher, strategy = MATCHERS[number % len(MATCHERS)], STRATEGIES[number % len(STRATEGIES)]
        yield history(SEED + number, SIZES[number % len(SIZES)], matcher, strategy)


def _reduced(made: History, fault: Fault, folder: Path) -> str:
    """The smallest history found with that kind of fault, as Python."""
    oracle, last = Oracle(), fault

    def fails(one: History) -> bool:
        nonlocal last
        found = [each for each in Player(one, folder, oracle, fault.subscription_id).play() if each.kind == fault.kind]
        last = found[0] if found else last
        return bool(found)

    reduced = smallest(made, smaller_histories, fails, SECONDS)
    return f"# {fault.kind} (seed {made.seed})\n{reduced}\n# {last.detail}"


def test_alone_or_among_others(tmp_path: Path) -> None:
    """Notifications, results and errors are those of the subscription alone, evaluated naively."""
    pairs: Counter[str] = Counter()
    failures: defaultdict[str, list[tuple[History, Fault]]] = defaultdict(list)
    for number, made in enumerate(_histories()):
        if number >= few_or(6, len(SIZES)) and sum(pairs.values()) >= WANTED:
            break
        player = Player(made, tmp_path, Oracle())
        for fault in player.play():
            failures[fault.kind].append((made, fault))
        pairs += player.pairs
    if failures:
        kinds = "\n".join(f"{len(found)} histories: {kind}" for kind, found in failures.items())
        first = [min(found, key=lambda entry: len(str(entry[0]))) for found in failures.values()][:SHOWN]
        shown = "\n\n".join(_reduced(*entry, tmp_path) for entry in first)
        pytest.fail(f"of {pairs} pairs\n{kinds}\n\nJOINS = {JOINS!r}\n{shown}")


def test_faults_are_found_and_reduced(tmp_path: Path) -> None:
    """A broker that loses a transformation when it merges is found out, in a history of a few calls."""

    class Forgetful(Player):
        def _compact(self, action: Action) -> None:
            super()._compact(action)
            lost = [name for name, one in self.registered.items() if one.language == "xquery"]
            self.broker.unregister(lost[:1])

    def fails(one: History) -> bool:
        return any(fault.kind == "wrong ids" for fault in Forgetful(one, tmp_path, Oracle()).play())

    made = next(one for one in _histories() if fails(one))
    reduced = smallest(made, smaller_histories, fails, 60)
    assert [action.kind for action in reduced.actions] == ["register", "compact"]
    assert [len(action.subscriptions) for action in reduced.actions] == [1, 0]


def test_material() -> None:
    """Subscriptions of all languages are told of documents, some fail, and histories have everything in them."""
    found: Counter[str] = Counter()
    written: defaultdict[str, str] = defaultdict(str)
    for seed in range(SEED, SEED + 60):
        pick = RandomPick(seed)
        mixed = Mixed(pick)
        documents = [
            Document(f"d{at}", pick.of(mixed.payloads), pick.of((*STREAMS, None)), NOON + at * STEP) for at in range(12)
        ]
        for number in range(60):
            one = mixed.subscription(f"s{number}")
            written[one.language] += f"{one.query}\n"
            alone = Alone(one)
            if alone.refused is None:
                told = list(alone.told(one.subscription_id, documents))
                found[one.language] += len(documents)
                found[f"{one.language} told"] += len({where for where, _ in told})
                found["failed"] += sum(isinstance(what, str) for _, what in told)
    for language, share in {"xpath": 0.1, "xquery": 0.25, "xscl": 0.03}.items():
        assert found[f"{language} told"] / found[language] > share, found
    assert 0.001 < found["failed"] / found["xquery"] < 0.2
    for _, common, own in SPELLINGS:
        assert [text for text in common for language in LANGUAGES if text not in written[language]] == []
        assert [text for text in own if text not in written["xquery"]] == []


def test_histories_have_everything() -> None:
    """Every kind of call, ids that change their language, equal queries under several ids, every option."""
    kinds: Counter[str] = Counter()
    changes, options = set(), set()
    for made, _ in zip(_histories(), range(2 * len(SIZES)), strict=False):
        known: dict[str, Subscription] = {}
        for action in made.actions:
            kinds[action.kind] += 1
            for one in action.subscriptions:
                if one.subscription_id in known:
                    changes.add((known[one.subscription_id].language, one.language))
                options |= {name for name in ("stream", "ignore_namespaces", "notify_empty") if getattr(one, name)}
                known[one.subscription_id] = one
        queries = Counter(one.query for one in known.values())
        kinds["repeated"] += any(times > 1 for times in queries.values())
    assert kinds.keys() == CALLS.keys() | {"repeated"}
    assert changes == {(before, after) for before in LANGUAGES for after in LANGUAGES}
    assert options == {"stream", "ignore_namespaces", "notify_empty"}
