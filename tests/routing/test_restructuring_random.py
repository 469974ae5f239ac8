"""Random networks of random transformations with steps tell what one broker would."""

from __future__ import annotations

import json
from collections import Counter

import pytest

from sardonyx import Document
from sardonyx.routing import router
from tests.property.profiles import SEED, rounds
from tests.routing.hops import Journey, told_by, travel
from tests.routing.worlds import Constructing, Family, World, at_any_size
from tests.support.generators.pick import RandomPick


def subscribers(told: Counter[bytes]) -> set[str]:
    return {json.loads(value)["subscription_id"] for value in told}


def tally(journey: Journey) -> Counter[str]:
    found = Counter(told=journey.told.total())
    for site, origin in journey.origins.items():
        before, part = journey.part(origin), journey.part(site)
        found["restructured"] += journey.steps(site) > 0
        found["constructed"] += b"2:li" in journey.links[site].value
        if before is not None and part is not None:
            found["projected again"] += len(journey.links[site].value) < len(journey.links[origin].value)
            found["further steps"] += not part.steps <= before.steps
    return found


@rounds(10, 1000, few=8)
@pytest.mark.parametrize("family", [Family, Constructing])
def test_as_one_broker(count: int, family: type[Family], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(router, "part_of", at_any_size)
    seen: Counter[str] = Counter()
    for number in range(count):
        world = World(RandomPick(SEED * 1_000_003 + number), family)
        for _ in range(6):
            world.register()
            for root in world.sites[:3]:
                document = world.document()
                journey = travel(world.network, root, document)
                assert journey.told == told_by(world.one, [document]), (number, root, document, world.shown())
                seen += tally(journey)
    assert seen["restructured"] > 3 * count and seen["projected again"] > count, seen
    assert seen["further steps"] > count // 10, seen
    assert family is Family or seen["constructed"] > 2 * count, seen


@rounds(4, 500, few=3)
@pytest.mark.parametrize("family", [Family, Constructing])
def test_subscriptions_that_change_on_the_way_get_the_result_of_one_version(
    count: int, family: type[Family], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(router, "part_of", at_any_size)
    seen: Counter[str] = Counter()
    for number in range(count):
        world = World(RandomPick(SEED * 1_000_003 + number), family)
        for _ in range(5):
            world.register()
        for _ in range(6):
            world.changed.clear()
            document, root = world.document(), world.pick.of(world.sites)
            right = told_by(world.one, [document])
            always = subscribers(right)

            def change(
                _: str,
                world: World = world,
                document: Document = document,
                right: Counter[bytes] = right,
                always: set[str] = always,
            ) -> None:
                world.register()
                right |= (now := told_by(world.one, [document]))
                always &= subscribers(now)

            journey = travel(world.network, root, document, change)
            assert always <= subscribers(journey.told & right), (number, root, document, world.shown())
            for letter in map(json.loads, journey.told - right):
                assert "changed after" in letter.get("error", {}).get("message", ""), (number, letter, world.shown())
                assert letter["subscription_id"] in world.changed & {
                    json.loads(one)["subscription_id"] for one in right
                }
            seen += tally(journey)
    assert seen["restructured"] > count and seen["told"] > 5 * count, seen
