"""Joins whose state a release shared between subscribers continue with its answers, ids and marks."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from sardonyx import Broker
from tests.releases.archives import extract
from tests.releases.writers import shared_joins
from tests.releases.writers.deadlines import event, joins, play
from tests.releases.writers.shared_joins import (
    FAMILIES,
    FAMILIES_OF_0_5,
    FAMILIES_SINCE_0_6,
    IN_BUCKETS,
    ORIGINS,
    SETTINGS,
    UPGRADED_STEPS,
    newcomers_to,
    steps_after,
    subscription,
    subscriptions,
)

FIXTURES = Path(__file__).with_name("fixtures")
FORMATS = {"49b9b82": b"SDXJOIN6", "cc5db0b": b"SDXJOIN7", "30c70b4": b"SDXJOIN8"}
CASES = [(release, name) for release in FORMATS for name in (FAMILIES_OF_0_5 if release == "49b9b82" else FAMILIES)]
UPGRADES = [(title, name) for title, origin in ORIGINS.items() for name in origin.families]

each_family = pytest.mark.parametrize(("release", "name"), CASES)
each_family_in_buckets = pytest.mark.parametrize(
    ("release", "name"), [(release, name) for release, name in CASES if name in IN_BUCKETS]
)


@pytest.fixture(scope="module")
def families(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("families")
    for release in FORMATS:
        extract(FIXTURES / release / "shared_joins" / "states.tar.xz", folder / release)
    extract(FIXTURES / "30c70b4" / "shared_joins" / "upgraded.tar.xz", folder / "upgraded")
    return folder


@pytest.fixture
def folder(families: Path, release: str, name: str) -> Path:
    """The files of one family. The tests share them."""
    return families / release / name


@pytest.fixture
def expected(folder: Path) -> list[list[Any]]:
    return json.loads((folder / "expected.json").read_text())["broker"]


@each_family
def test_a_state_continues_with_its_index(release: str, name: str, folder: Path, expected: list[list[Any]]) -> None:
    assert (folder / "joins.state").read_bytes().startswith(FORMATS[release])
    broker = Broker.load(folder / "index.sdx", SETTINGS)
    broker.restore_state(folder / "joins.state")
    assert play(broker, steps_after(name)) == expected


@each_family
def test_a_state_continues_when_registered_in_another_order_and_saved_again(
    name: str, folder: Path, expected: list[list[Any]], tmp_path: Path
) -> None:
    """It is saved in the middle, when it holds documents of both releases."""
    first, second = Broker(SETTINGS), Broker(SETTINGS)
    assert not first.register_many(reversed(subscriptions(name))).refused
    first.restore_state(folder / "joins.state")
    found = play(first, steps_after(name)[:3])
    first.save_state(tmp_path / "joins.state")
    play(second, subscriptions(name))
    second.restore_state(tmp_path / "joins.state")
    assert found + [[step + 3, *row] for step, *row in play(second, steps_after(name)[3:])] == expected


@each_family
def test_a_state_continues_while_subscribers_come_and_go(name: str, folder: Path, expected: list[list[Any]]) -> None:
    """The newcomers get the answers of a broker that begins with them."""
    broker, alone = Broker.load(folder / "index.sdx", SETTINGS), Broker(SETTINGS)
    broker.restore_state(folder / "joins.state")
    gone, newcomers = ["s0", "s9", "s25"], [subscription(name, number) for number in range(28, 32)]
    broker.unregister(gone)
    for each in (broker, alone):
        assert not each.register_many(newcomers).refused
    staying = [row for row in expected if row[1] not in gone]
    assert sorted(play(broker, steps_after(name)), key=str) == sorted(staying + play(alone, steps_after(name)), key=str)


@pytest.mark.parametrize("name", FAMILIES_OF_0_5)
def test_a_state_continues_after_two_upgrades(name: str, families: Path) -> None:
    """Release cc5db0b has continued the state of 49b9b82, whose joins keep their earlier layout."""
    broker = Broker.load(families / "49b9b82" / name / "index.sdx", SETTINGS)
    broker.restore_state(families / "cc5db0b" / name / "upgraded.state")
    found = [[step + UPGRADED_STEPS, *row] for step, *row in play(broker, steps_after(name)[UPGRADED_STEPS:])]
    expected = json.loads((families / "49b9b82" / name / "expected.json").read_text())["broker"]
    assert found == [row for row in expected if row[0] >= UPGRADED_STEPS] != []


@pytest.mark.parametrize("is_registered_again", [False, True])
@pytest.mark.parametrize(("origin", "name"), UPGRADES)
def test_a_state_with_the_layouts_of_several_releases_continues(
    origin: str, name: str, is_registered_again: bool, families: Path, tmp_path: Path
) -> None:
    """Release 30c70b4 has continued an earlier state beside new joins. The earlier joins keep their first answers."""
    folder, saved_after = families / "upgraded" / name / origin, ORIGINS[origin].saved_after
    assert (folder / "joins.state").read_bytes().startswith(FORMATS["30c70b4"])
    broker = Broker(SETTINGS) if is_registered_again else Broker.load(folder / "index.sdx", SETTINGS)
    if is_registered_again:
        assert not broker.register_many(reversed(subscriptions(name) + newcomers_to(name))).refused
    broker.restore_state(folder / "joins.state")
    if is_registered_again:
        broker.save_state(tmp_path / "joins.state")
        broker.restore_state(tmp_path / "joins.state")
    found = play(broker, steps_after(name)[saved_after:])
    assert found == json.loads((folder / "expected.json").read_text())["broker"]
    first_answers = json.loads((families / ORIGINS[origin].index_release / name / "expected.json").read_text())
    earlier_ids = {each.subscription_id for each in subscriptions(name)}
    of_earlier_joins = [[step + saved_after, *row] for step, *row in found if row[0] in earlier_ids]
    assert of_earlier_joins == [row for row in first_answers["broker"] if row[0] >= saved_after] != []


@pytest.mark.parametrize(("origin", "name"), [case for case in UPGRADES if ORIGINS[case[0]].has_buckets(case[1])])
def test_buckets_with_the_layouts_of_several_releases_continue(
    origin: str, name: str, families: Path, tmp_path: Path
) -> None:
    pytest.importorskip("pyspark")
    folder = families / "upgraded" / name / origin
    buckets = shutil.copytree(folder / "buckets", tmp_path / "buckets")
    found = shared_joins.resume_buckets(name, buckets, newcomers_to(name), ORIGINS[origin].saved_after)
    assert found == json.loads((folder / "expected.json").read_text())["buckets"] != []


@pytest.mark.parametrize("release", ["cc5db0b", "30c70b4"])
@pytest.mark.parametrize("name", FAMILIES_SINCE_0_6)
def test_a_state_continues_until_its_windows_have_passed(name: str, folder: Path, tmp_path: Path) -> None:
    """With a restart after every ten documents, it gives the answers of a broker that has never stopped."""
    running = shared_joins.filled(name)
    state = folder / "joins.state"
    for first_hour in range(shared_joins.SAVED, 58, 10):
        restarted = Broker.load(folder / "index.sdx", SETTINGS)
        restarted.restore_state(state)
        documents = shared_joins.documents(name, range(first_hour, first_hour + 10))
        assert play(restarted, documents) == play(running, documents)
        state = tmp_path / "joins.state"
        restarted.save_state(state)


@each_family
def test_a_replay_of_all_documents_gives_the_ids_of_the_release(name: str, expected: list[list[Any]]) -> None:
    """Only the marks, which are the last field, may differ from those of a restored state."""
    assert [row[:-1] for row in play(shared_joins.filled(name), steps_after(name))] == [row[:-1] for row in expected]


@each_family
def test_the_answers_depend_on_the_state_and_on_the_constants(
    name: str, folder: Path, expected: list[list[Any]]
) -> None:
    without_state = play(Broker.load(folder / "index.sdx", SETTINGS), steps_after(name))
    changed = {tuple(row[:4]) for row in expected} ^ {tuple(row[:4]) for row in without_state}
    assert len({subscription_id for _, subscription_id, *_ in changed}) >= 10
    told = {str([row[4] for row in expected if row[1] == each.subscription_id]) for each in subscriptions(name)}
    assert len(told) >= 5


@each_family_in_buckets
def test_buckets_continue(name: str, folder: Path, tmp_path: Path) -> None:
    pytest.importorskip("pyspark")
    found = shared_joins.resume_buckets(name, shutil.copytree(folder / "buckets", tmp_path / "buckets"))
    answers = json.loads((folder / "expected.json").read_text())
    assert found == answers["buckets"]
    assert sorted(row[3] for row in found) == sorted(row[3] for row in answers["broker"])


@pytest.mark.parametrize("release", FORMATS)
@pytest.mark.parametrize("name", ["averages", "quiet pairs"])
def test_a_join_that_buckets_get_with_the_upgrade_knows_its_beginning(name: str, folder: Path, tmp_path: Path) -> None:
    pytest.importorskip("pyspark")
    cluster = shared_joins.restored_buckets(shutil.copytree(folder / "buckets", tmp_path / "buckets"))
    cluster.change(subscriptions(name) + joins({"new": "/ship[id->a] NOT PRECEDED BY{a = b, 9 h} /order[id->b]"}))
    cluster.publish([event("ship", 20, id=1), event("ship", 29, id=2), event("bill", 40, id=0)])
    marks = {row["document_id"]: row["uncertainty"] for row in cluster.rows if row["subscription_id"] == "new"}
    assert marks == {"ship 1 at 20": "before_start", "ship 2 at 29": None}


@each_family_in_buckets
def test_buckets_share_the_nodes_of_newcomers_beside_their_earlier_joins(
    name: str, folder: Path, tmp_path: Path
) -> None:
    pytest.importorskip("pyspark")
    newcomers, alone = [subscription(name, number) for number in range(28, 36)], Broker(SETTINGS)
    assert not alone.register_many(newcomers).refused
    found = shared_joins.resume_buckets(name, shutil.copytree(folder / "buckets", tmp_path / "buckets"), newcomers)
    expected = json.loads((folder / "expected.json").read_text())["buckets"] + play(alone, steps_after(name))
    assert sorted(row[3] for row in found) == sorted(row[3] for row in expected)
