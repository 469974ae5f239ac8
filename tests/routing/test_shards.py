"""Sites with shards say what one broker would, and their partitioning follows the subscriptions."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest

from sardonyx import Broker, Document, Subscription
from sardonyx.kafka.records import Received
from sardonyx.routing import Arrival, Network, Partitions, Record, Router, Sites, parts, planner
from sardonyx.routing.planner import Planner
from sardonyx.routing.sharded_router import ShardedRouter
from sardonyx.routing.shards import Handover, Tickets, match_handed
from sardonyx.subscriptions.tabular import table_of
from tests.property.profiles import PROFILE, SEED
from tests.routing.networks import SETTINGS, Compared, links
from tests.routing.orders import of, orders
from tests.support.generators.mixed import Mixed
from tests.support.generators.pick import Pick, RandomPick

ALONE = Sites([("a", "a")])


def subscriptions(queries: list[str]) -> dict[str, Subscription]:
    return {f"s{number}": Subscription(f"s{number}", query) for number, query in enumerate(queries)}


class WithoutJoins(Mixed):
    def subscription(self, name: str) -> Subscription:
        while (made := super().subscription(name)).language == "xscl":
            pass
        return made


def sharded(pick: Pick, transformations: int) -> Compared:
    compared = Compared(pick, transformations)
    compared.mixed = WithoutJoins(pick)
    compared.network = Network(links(pick), SETTINGS, aggregate=pick.chance(70), shards=2 + pick.below(7))
    compared.sites = tuple(compared.network.routers)
    return compared


@pytest.mark.parametrize("transformations", [0, 90])
def test_networks_with_shards_are_as_one_broker(monkeypatch: pytest.MonkeyPatch, transformations: int) -> None:
    """With aggregation, and with transformations whose documents travel in part."""
    handed: Counter[str] = Counter()
    records = Handover.records

    def counted(handover: Handover, arrived: list[Arrival], *more: Any) -> list[Record]:
        made = records(handover, arrived, *more)
        assert handover.partitions is not None
        handed.update(possible=len(arrived) * handover.partitions.count, parts=sum(bool(one.parts) for one in arrived))
        handed.update(record.topic[:5] for record in made)
        return made

    monkeypatch.setattr(Handover, "records", counted)
    monkeypatch.setattr(parts, "_WORTH", 1000)
    told = 0
    for number in range(max(1, PROFILE.populations // 12)):
        compared = sharded(RandomPick(SEED * 1_000_003 + number), transformations)
        for _ in range(6 if transformations else 20):
            compared.register()
        for _ in range(15):
            compared.publish()
            if compared.pick.chance(20):
                compared.register()
        told += compared.told["notifications"]
    assert told > 30
    assert handed["shard"] < handed["possible"]
    assert handed["parts"] if transformations else handed["verdi"]


def test_aggregation_shards_and_restructuring_together(monkeypatch: pytest.MonkeyPatch) -> None:
    """Sites on the way run steps of the transformations, and shards finish them; a price may make a step fail."""
    steps: Counter[bool] = Counter()
    route = ShardedRouter.route

    def counted(router: ShardedRouter, arrived: list[Arrival]) -> list[Record]:
        steps.update(bool(one.parts and parts.Part.read(one.parts).steps) for one in arrived)
        return route(router, arrived)

    monkeypatch.setattr(ShardedRouter, "route", counted)
    for number in range(5):
        pick = RandomPick(SEED * 1_000_003 + number)
        network, single = Network(links(pick), SETTINGS, aggregate=True, shards=4), Broker(SETTINGS)
        sites = tuple(network.routers)
        made = [Subscription(f"t{at}", of(1 + pick.below(5)), language="xquery") for at in range(8)]
        for one in [*made, Subscription("day", f"/orders[@day = {pick.of((7, 8, 9))}]")]:
            single.register(one)
            network.register(pick.of(sites), one)
        for root in sites:
            document = orders(price=pick.of(("2.5", "2.5", "unknown")))
            delivery, expected = network.publish(root, document), single.publish(document)
            assert Counter(sum(delivery.notifications.values(), ())) == Counter(expected.notifications)
            failed = [letter.subscription_id for letter in sum(delivery.dead_letters.values(), ())]
            assert Counter(failed) == Counter(letter.subscription_id for letter in expected.dead_letters)
    assert steps[True]
    assert steps[False]


def test_every_record_is_that_of_one_router() -> None:
    """`matched` and dead letters too, in batches with repeated ids and documents that are not well-formed."""
    for number in range(PROFILE.populations // 6):
        pick = RandomPick(SEED * 1_000_003 + number)
        mixed, router = WithoutJoins(pick), Router("a", ALONE, Broker(SETTINGS))
        router.broker.register_many([mixed.subscription(f"s{at}") for at in range(60)])
        router.broker.register_many([(f"k{at}", f"/k[v = {at % 9}]") for at in range(20)])
        payloads = [*(text.encode() for text in mixed.payloads), b"<k>", None, b"<k><v>1</v><v>2.0</v><v> 3</v></k>"]
        arrived = [Arrival(Document(f"d{pick.below(8)}", one, pick.of(("x", None)))) for one in payloads]
        found, expected = ShardedRouter(router, 2 + pick.below(7)).route(arrived), router.route(arrived)
        assert sorted((*one[:3], *one.headers) for one in found) == sorted((*one[:3], *one.headers) for one in expected)


@pytest.mark.parametrize("text", ["10", " 10 ", "10.0", "1e1", "+10", "-0", "INF", "NaN", "", "1" * 400])
def test_values_are_found_as_texts_and_as_numbers(text: str) -> None:
    router = Router("a", ALONE, Broker())
    constants = [f"'{text}'", "10", "0", "'10'", *map(str, range(20, 60))]
    router.broker.register_many([(str(at), f"/k[v = {one}]") for at, one in enumerate(constants)])
    arrived = [Arrival(Document("1", f"<k><v>{text}</v></k>".encode()))]
    assert sorted(ShardedRouter(router, 16).route(arrived)) == sorted(router.route(arrived)) != []


POPULATIONS = {
    "one path": (lambda n: f"/o[@k = {n}]", 1),
    "a path with one value": (lambda n: f"/o[@a = 'sale'][@k = {n}]", 1),
    "four values": (lambda n: f"/o[@r = 'r{n % 4}'][@total > {n}]", 2),
    "nine values": (lambda n: f"/o[@r = 'r{n % 9}'][@total > {n}]", 1),
    "half want one value": (lambda n: f"/o[@k = {n if n % 2 else 0}][@total > {n}]", 1),
    "a fifth compares nothing": (lambda n: f"/o[@k = {n}]" if n % 5 else f"/o[@total > {n}]", 3),
    "more paths than shards": (lambda n: f"/o[@f{n % 20} = {n}]", 1),
    "nothing to partition by": (lambda n: f"/o[@total > {n}]", 8),
}


@pytest.mark.parametrize("name", POPULATIONS)
def test_a_site_that_starts_empty_ends_up_balanced(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    """Of eight shards none has a quarter of the subscriptions, although only a sample was seen."""
    monkeypatch.setattr(planner, "SAMPLE", 1_000)
    query, visits = POPULATIONS[name]
    given = list(subscriptions([query(n) for n in range(4_000)]).items())
    planning, current, plans = Planner(8), Partitions(8, 8, ()), 0
    for start, end in ((0, 3), (3, 40), (40, 1_500), (1_500, 3_000), (3_000, 4_000)):
        planning.apply(dict(given[start:end]))
        with planning.proposing(current) as proposed:
            if proposed is not None:
                current, plans = Partitions.from_json(proposed.to_json()), end
    assert plans <= 1_500, "a population that grows evenly is not partitioned again"
    assert not planning.is_due
    assert max(Counter(current.place(table_of([one for _, one in given])).to_pylist()).values()) < 1_000
    handover = Handover("a", 0, "", current, planning.has_rest(current))
    handed = handover.records([Arrival(Document("1", b"<o a='sale' k='7' r='r1' f7='7'/>"))], [0], [])
    assert 1 <= sum(record.topic.startswith("shard.") for record in handed) <= visits


def test_tickets_survive_a_restart_at_any_offset() -> None:
    """Three shards answer at their own pace; a collector that replays from its oldest ticket writes the same."""
    draw, shards = random.Random(SEED), [Router("a", ALONE, Broker()) for _ in range(3)]
    for number, shard in enumerate(shards):
        shard.broker.register(str(number), f"/a[@n mod {number + 2} = 0]")
    arrived = [Arrival(Document(str(n), f"<a n='{n}'/>".encode())) for n in range(24)]
    handed = Handover("a", 0, "", Partitions(3, 3, ())).records(arrived, [0] * 24, [])
    log, queues = [], [[], [], []]
    while handed or any(queues):
        if (at := draw.randrange(4)) == 3 and handed:
            for queue in queues:
                queue.append(Received(*handed.pop(0)[1:], 0, 0))
            log.append(handed.pop(0))
        elif at < 3 and queues[at]:
            log += [
                one for one in match_handed(shards[at].route, "a", [queues[at].pop(0)]) if one.topic == "verdicts:0"
            ]
    verdicts = [Received(*record[1:], 0, offset) for offset, record in enumerate(log)]
    for crash in range(len(verdicts)):
        before, after = Tickets(), Tickets()
        written = [before.take(one) for one in verdicts[:crash]]
        for one in verdicts[crash if before.oldest is None else before.oldest : crash]:
            after.take(one)
        written += [after.take(one) for one in verdicts[crash:]]
        assert sorted(int(one.key) for one in written if one) == [n for n in range(24) if n % 2 == 0 or n % 3 == 0]
        assert after.oldest is None


def test_verdicts_reach_their_ticket_whatever_the_partition_counts_of_shards() -> None:
    """`shard.0` may be from a time when `documents` had fewer partitions."""
    shard = Router("a", ALONE, Broker())
    shard.broker.register("all", "/a")
    *handed, ticket = Handover("a", 0, "", Partitions(2, 2, ())).records([Arrival(Document("1", b"<a/>"))], [3], [])
    verdicts = [ticket]
    for record, partition in zip(handed, (0, 3), strict=True):
        written = match_handed(shard.route, "a", [Received(*record[1:], partition, 0)])
        verdicts += [one for one in written if one.topic != "notifications"]
    assert [one.topic for one in verdicts] == ["verdicts:3"] * 3
