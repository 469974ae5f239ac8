"""Whatever the database, its answers are those of the oracle, while subscriptions come and go."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from sardonyx import Broker, BrokerSettings, Document, Subscription
from sardonyx.store import Store
from tests.property.profiles import PROFILE, SEED
from tests.relational.answers import told
from tests.relational.conftest import ENGINES, Open
from tests.support.generators import documents as generated
from tests.support.generators.mixed import history
from tests.support.generators.pick import RandomPick
from tests.support.generators.populations import NAMESPACES, subscription

SIZES = (5, 60, 20, 200)


def check(store: Store, oracle: Broker, matcher: object, documents: Sequence[Document]) -> int:
    """Compare the answers for documents; returns how many pairs of document and subscription that were."""
    found, expected = matcher.match_batch(documents), oracle.match_batch(documents)  # type: ignore[attr-defined]
    if told(found) != told(expected):
        for document, got, wanted in zip(documents, found.ids(), expected.ids(), strict=True):
            for name in set(got) ^ set(wanted):
                with store.reading() as connection:
                    sql = "SELECT query, stream, namespaces, language FROM subscription WHERE subscription_id = "
                    query = connection.exec_driver_sql(f"{sql}'{name}'").fetchone()
                pytest.fail(f"{'wrong' if name in got else 'missing'}: {name} {query} on {document}")
        assert told(found) == told(expected)
    return len(documents) * len(oracle)


@pytest.mark.parametrize("engine", ENGINES)
def test_histories_of_mixed_populations(engine: str, opened: Open) -> None:
    """Filters and transformations, streams, replaced and removed subscriptions."""
    rounds = 1 if engine == "spark" else max(4, PROFILE.populations // 5)
    for number in range(rounds):
        store, matcher = opened()
        oracle = Broker(BrokerSettings(matcher="naive"))
        actions = history(SEED + number, SIZES[number % len(SIZES)], "naive", "shared").actions
        for action in actions:
            if action.kind in ("register", "register_many"):
                ours = [one for one in action.subscriptions if one.language != "xscl"]
                refused = [letter.subscription_id for letter in oracle.register_many(ours).refused]
                assert [letter.subscription_id for letter in store.register_many(ours).refused] == refused
            elif action.kind == "unregister":
                assert store.unregister(action.ids) == oracle.unregister(action.ids)
            # Spark takes seconds for a batch of any size.
            elif action.documents and (engine != "spark" or action is actions[-1]):
                check(store, oracle, matcher, action.documents)


def compare(opened: Open, wanted: int, ids: int, size: int) -> None:
    """Compare as many pairs of a document and a subscription as wanted.

    `size` subscriptions come, and a sixth of that many go, before every eight documents; there are `ids` different ids.
    """
    pairs, number = 0, 0
    store, matcher = opened()
    oracle = Broker(BrokerSettings(matcher="naive"))
    while pairs < wanted:
        pick = RandomPick(SEED + number)
        number += 1
        made = [subscription(pick, ids) for _ in range(size)]
        given = [
            Subscription(one.subscription_id, one.query.text(), "xpath", NAMESPACES, one.stream, one.ignore_namespaces)
            for one in made
        ]
        oracle.register_many(given)
        store.register_many(given)
        gone = [f"s{pick.below(ids)}" for _ in range(size // 6)]
        oracle.unregister(gone)
        store.unregister(gone)
        documents = [
            Document(str(place), generated.generate(pick).text, pick.of(("S", "T", None))) for place in range(8)
        ]
        pairs += check(store, oracle, matcher, documents)


@pytest.mark.parametrize("engine", ENGINES[:3])
def test_random_filters(engine: str, opened: Open) -> None:
    """Any XPath, on documents with namespaces, comments, entities and much else."""
    compare(opened, PROFILE.pairs // 10, ids=300, size=60)


@pytest.mark.soak
@pytest.mark.timeout(0)
@pytest.mark.parametrize("engine", ENGINES[:3])
def test_a_million_pairs(engine: str, opened: Open) -> None:
    """The same with larger populations, for long."""
    compare(opened, 1_000_000, ids=5_000, size=600)
