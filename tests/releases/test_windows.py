"""Stored chains whose windows state their start continue, also if `0 s TO` is deleted with the upgrade or after it."""

from pathlib import Path

import pytest

from sardonyx import Broker
from sardonyx.model import to_microseconds
from tests.releases.archives import extract
from tests.releases.writers.deadlines import at, event, joins
from tests.releases.writers.shared_joins import SETTINGS, restored_buckets
from tests.releases.writers.windows import QUERIES

EDITED = {name: query.replace("0 s TO ", "") for name, query in QUERIES.items()}

each_history = pytest.mark.parametrize(
    "history", [[QUERIES], [EDITED], [QUERIES, EDITED]], ids=["unchanged", "edited at once", "edited later"]
)


@pytest.fixture
def folder(tmp_path):
    extract(Path(__file__).with_name("fixtures") / "30c70b4" / "windows" / "states.tar.xz", tmp_path)
    return tmp_path


@each_history
def test_a_state_continues(history, folder):
    for queries in history:
        broker = Broker(SETTINGS)
        broker.register_many(joins(queries))
        broker.restore_state(folder / "joins.state")
        broker.save_state(folder / "joins.state")
    found = [*broker.publish(event("e", 7, id=1)), *broker.advance(at(99))]
    assert sorted(each.subscription_id for each in found) == sorted(QUERIES)


@each_history
def test_buckets_continue(history, folder):
    pytest.importorskip("pyspark")
    cluster = restored_buckets(folder / "buckets")
    for number, queries in enumerate(history):
        cluster.change(joins(queries))
        assert not cluster.publish([event("other", 6, id=number)])
    found = cluster.publish([event("e", 7, id=1)]) + cluster.advance(to_microseconds(at(99)))
    assert sorted(row[1] for row in found.elements()) == sorted(QUERIES)
