"""An index with saved searches from a form gives the answers of its release, whether mapped or recompiled."""

import json
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

from sardonyx import Broker, BrokerSettings, Document, Subscription
from tests.releases.archives import extract
from tests.releases.recompiling import recompiled
from tests.releases.writers.index import outcomes

FIXTURES = Path(__file__).with_name("fixtures")


@pytest.fixture(scope="module", params=["cc5db0b", "30c70b4"])
def folder(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    extract(FIXTURES / request.param / "searches" / "searches.tar.xz", folder := tmp_path_factory.mktemp("searches"))
    return folder


@pytest.fixture(scope="module")
def recorded(folder: Path) -> dict[str, list[Any]]:
    return json.loads((folder / "expected.json").read_text())


@pytest.fixture(scope="module")
def documents(recorded: dict[str, list[Any]]) -> list[Document]:
    return [Document(*row) for row in recorded["documents"]]


@pytest.fixture(params=["loaded", "recompiled", "saved again"])
def broker(request: pytest.FixtureRequest, folder: Path, tmp_path: Path) -> Broker:
    path = folder / "index.sdx"
    if request.param == "saved again":
        Broker.load(path).save(tmp_path / "again.sdx")
        path = tmp_path / "again.sdx"
    return recompiled(path) if request.param == "recompiled" else Broker.load(path)


def naive(subscriptions: list[dict[str, Any]]) -> Broker:
    oracle = Broker(BrokerSettings(matcher="naive"))
    assert not oracle.register_many(Subscription(**fields) for fields in subscriptions).refused
    return oracle


def test_subscriptions_are_whole(broker: Broker, recorded: dict[str, list[Any]]) -> None:
    found = json.loads(json.dumps([asdict(broker[name]) for name in sorted(broker)]))
    for old, new in zip(recorded["subscriptions"], found, strict=True):
        assert old.items() <= new.items()


def test_answers_are_those_of_the_release(
    broker: Broker, recorded: dict[str, list[Any]], documents: list[Document]
) -> None:
    assert outcomes(broker, documents) == recorded["outcomes"]


def test_searches_come_and_go(broker: Broker, recorded: dict[str, list[Any]], documents: list[Document]) -> None:
    """The removed searches come back, and are then merged with those from the file."""
    gone = recorded["subscriptions"][::5]
    staying = [fields for fields in recorded["subscriptions"] if fields not in gone]
    broker.unregister([fields["subscription_id"] for fields in gone])
    assert not broker.register_many(Subscription(**fields) for fields in recorded["removed"]).refused
    expected = outcomes(naive(staying + recorded["removed"]), documents)
    assert outcomes(broker, documents) == expected
    broker.compact()
    assert outcomes(broker, documents) == expected


def test_the_answers_of_the_release_are_right_and_varied(
    recorded: dict[str, list[Any]], documents: list[Document]
) -> None:
    assert outcomes(naive(recorded["subscriptions"]), documents) == recorded["outcomes"]
    notified = {name for _, names, _ in recorded["outcomes"] for name in names}
    assert len(notified) > len(recorded["subscriptions"]) / 2
    assert any("<area>on request</area>" in each.payload for each in documents), "no cast fails"
    assert any(names for _, names, _ in outcomes(naive(recorded["removed"]), documents))
