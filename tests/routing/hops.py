"""Documents on their way through a `Network`, hop by hop, with all that links carry."""

from __future__ import annotations

import json
from collections import Counter, deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field

from sardonyx import Broker, Document
from sardonyx.kafka.records import Received, Record
from sardonyx.routing import Network
from sardonyx.routing.parts import Part
from sardonyx.routing.records import Arrival, arrivals, notification, refusal


@dataclass
class Journey:
    """What became of a document."""

    told: Counter[bytes] = field(default_factory=Counter)
    """The values of its notifications and dead letters at all sites."""
    links: dict[str, Record] = field(default_factory=dict)
    """What each site got."""
    origins: dict[str, str] = field(default_factory=dict)
    """From which neighbour."""

    def part(self, site: str) -> Part | None:
        """The header of what a site got; None for the whole document."""
        header = dict(self.links[site].headers).get("parts") if site in self.links else None
        return None if header is None else Part.read(header.decode())

    def steps(self, site: str) -> int:
        """How many steps had been run on what a site got."""
        part = self.part(site)
        return 0 if part is None else len(part.steps)

    def subscribers(self) -> list[str]:
        return sorted(json.loads(value)["subscription_id"] for value in self.told.elements())


def travel(
    network: Network, root: str, document: Document, on_the_way: Callable[[str], object] = lambda _: None
) -> Journey:
    """Publish a document; `on_the_way` is called with each site that it is about to reach."""
    journey, waiting = Journey(), deque([(root, [Arrival(document)])])
    while waiting:
        site, arrived = waiting.popleft()
        if site != root:
            on_the_way(site)
        for record in network.routers[site].route(arrived):
            if record.topic.startswith("link."):
                to = record.topic.removeprefix("link.")
                assert to not in journey.links, "a site gets a document once"
                journey.links[to], journey.origins[to] = record, site
                waiting.append((to, arrivals([Received(*record[1:], 0, 0, None, site)], to, {})[0]))
            elif record.topic != "matched":
                journey.told[record.value] += 1
    return journey


def told_by(broker: Broker, documents: Iterable[Document]) -> Counter[bytes]:
    """`Journey.told` of one broker."""
    report = broker.publish_many(documents)
    return Counter(record.value for record in (*map(notification, report), *map(refusal, report.dead_letters)))
