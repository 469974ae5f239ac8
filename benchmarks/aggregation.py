"""Aggregated routing tables (Diao, Rizvi and Franklin, VLDB 2004, 4.2.1) in simulated networks, beside flooding."""

from __future__ import annotations

import random
import re
import statistics
from collections import Counter
from collections.abc import Iterator

from benchmarks.measure import Figure
from sardonyx import BrokerSettings, Document, Subscription
from sardonyx.routing import Network, entries
from sardonyx.routing.kafka.control.tables import InterestsTopic

__all__ = ["run"]

_SETTINGS = BrokerSettings(threads=1)
_REGIONS, _EVENTS = 100, 5


def _network(sites: int, cycles: int, rng: random.Random, most_queries: int | None = None) -> Network:
    """A random recursive tree, and so many more links."""
    names = [f"site-{number}" for number in range(sites)]
    links = [(name, rng.choice(names[:at])) for at, name in enumerate(names) if at]
    links += [(rng.choice(names), rng.choice(names)) for _ in range(cycles)]
    return Network(links, _SETTINGS, most_queries, aggregate=True)


def _figure(name: str, value: float, unit: str) -> Figure:
    return Figure("aggregation", name, value, unit)


def _equal_filters(sites: int, filters: int) -> Iterator[Figure]:
    network = _network(sites, 0, random.Random(1))
    own = [Subscription(str(number), f"/order[customer = {number}][total > 10]") for number in range(filters)]
    network.register_many(dict.fromkeys(network.routers, own))
    leaf = next(site for site, others in network.sites.neighbours.items() if len(others) == 1)
    name = f"{sites} sites with the same {filters:,} filters"
    yield _figure(f"{name}: queries at a leaf", len(network.routers[leaf].wanted), "queries")
    yield _figure(f"{name}: queries at a leaf, flooding", (sites - 1) * filters, "queries")
    topic, generation = InterestsTopic(), 2 * 10**12
    framing = topic.update({"key": b""}, generation) + topic.acknowledge(leaf, generation)
    framing_bytes = sum(len(key) + len(value or b"") for key, value in framing)
    for kind, query in (("covered", "/order[customer = 7][total > 500]/item"), ("new", "/offer[@new]")):
        before = network.announced_bytes.copy()
        network.register(leaf, kind, query)
        sent = network.announced_bytes - before
        both_ways = (size + sent[other, one] + 2 * framing_bytes for (one, other), size in sent.items())
        yield _figure(f"{name}: a {kind} subscription, most on one link", max(both_ways, default=0), "bytes")


def _query(rng: random.Random) -> str:
    """Regions follow Zipf's law; a third of the subscriptions names no event, and a third no level."""
    (region,) = rng.choices(range(_REGIONS), [1 / (rank + 1) for rank in range(_REGIONS)])
    event = f"[event = 'e{rng.randrange(_EVENTS)}']" if rng.random() < 2 / 3 else ""
    level = f"[level >= {rng.randrange(2, 5)}]" if rng.random() < 2 / 3 else ""
    return f"/alert[region = 'r{region}']{event}{level}"


def _populated(
    sites: int, cycles: int, subscriptions: int, rng: random.Random, most_queries: int | None = None
) -> tuple[Network, dict[str, list[Subscription]]]:
    network = _network(sites, cycles, rng, most_queries)
    own = {site: [Subscription(str(at), _query(rng)) for at in range(subscriptions)] for site in network.routers}
    network.register_many(own)
    return network, own


def _traffic(network: Network, documents: int, rng: random.Random) -> tuple[int, Counter[tuple[str, str]]]:
    """The links that random documents cross, and the site and id of each notification."""
    crossed, heard = 0, Counter[tuple[str, str]]()
    for number in range(documents):
        fields = rng.randrange(_REGIONS), rng.randrange(_EVENTS), rng.randrange(1, 5)
        payload = "<alert><region>r{}</region><event>e{}</event><level>{}</level></alert>".format(*fields)
        delivery = network.publish(rng.choice(list(network.routers)), Document(str(number), payload))
        crossed += len(delivery.forwarded)
        heard.update((site, each.notification_id) for site, its in delivery.notifications.items() for each in its)
    return crossed, heard


def _largest_table(network: Network) -> int:
    """The most queries that a site holds for one link; their ids begin with the link's target."""
    links = ((site, re.split(r"[:\s]", name)[0]) for site, router in network.routers.items() for name in router.wanted)
    return max(Counter(links).values())


def _simulation(sites: int, cycles: int, subscriptions: int, documents: int, most_queries: int) -> Iterator[Figure]:
    rng = random.Random(2)
    network, own = _populated(sites, cycles, subscriptions, rng)
    name = f"{sites:,} sites, {f'{cycles} cycles' if cycles else 'a tree'}"
    sizes = [len(router.wanted) for router in network.routers.values()]
    yield _figure(f"{name}: queries at a site, median", statistics.median(sizes), "queries")
    yield _figure(f"{name}: queries at a site, most", max(sizes), "queries")
    yield _figure(f"{name}: queries at a site, flooding", (sites - 1) * subscriptions, "queries")
    yield _figure(f"{name}: announcements on all links", network.announced_bytes.total() / 1e6, "MB")
    # Flooding copies every site's queries to every topic `interests`, which each neighbour reads.
    texts = (entries.text_of({"query": each.query}) for its in own.values() for each in its)
    flooded = sum(len(entries.key_of(text)) + len(text) for text in texts)
    links = sum(map(len, network.sites.neighbours.values()))
    yield _figure(f"{name}: announcements on all links, flooding", flooded * links / 1e6, "MB")
    crossed, heard = _traffic(network, documents, rng)
    yield _figure(f"{name}: links that a document crosses, mean", crossed / documents, "links")
    yield _figure(f"{name}: links that a document crosses, flooding", sites - 1, "links")
    yield _figure(f"{name}: queries for one link, most", _largest_table(network), "queries")
    rng, capped = random.Random(2), f"{name}, most_queries {most_queries}"
    network, _ = _populated(sites, cycles, subscriptions, rng, most_queries)
    largest, (more, same) = _largest_table(network), _traffic(network, documents, rng)
    if largest > most_queries or same != heard:
        raise AssertionError(f"{capped}: a table has {largest} queries, or the notifications differ")
    yield _figure(f"{capped}: queries for one link, most", largest, "queries")
    yield _figure(f"{capped}: announcements on all links", network.announced_bytes.total() / 1e6, "MB")
    yield _figure(f"{capped}: links that a document crosses, mean", more / documents, "links")
    yield _figure(f"{capped}: extra traffic", 100 * (more / crossed - 1), "%")


def run(full: bool) -> Iterator[Figure]:
    """Table sizes and traffic; all are counts, and the same on every machine."""
    yield from _equal_filters(*((200, 2_000) if full else (20, 200)))
    for cycles in (0, 10):
        yield from _simulation(1_000 if full else 100, cycles, 20, 200, 100 if full else 20)
