"""How far a site has read each link, and how many documents took which way.

A transaction of Kafka covers one cluster. So what was read from a neighbour is written down here, in the metadata of
the offsets that the group of this site commits for its topic `links`: together with all that came of it, or not at all.

Kafka rejects that commit if the worker has lost its partitions. A separate topic for positions would need its own
protocol to fence a replaced worker, and Spark's checkpoint cannot cope with expired records, re-created topics or new
neighbours.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

__all__ = ["INELIGIBLE", "METADATA_BYTES", "Progress"]

INELIGIBLE = "ineligible:"
"""With a neighbour's name, counts the documents from other neighbours whose tree does not include its link."""

METADATA_BYTES = 4096
"""Kafka's default `offset.metadata.max.bytes`; `ledger` stores progress that is larger."""


@dataclass(slots=True)
class Progress:
    """What the metadata of one partition of `links` says.

    >>> progress = Progress()
    >>> progress.positions["paris BF5287BnRKeLI6ebe9Mp1Q"] = {0: 17}
    >>> progress.counts["from paris"] += 17
    >>> Progress.read(progress.said()) == progress
    True
    """

    positions: dict[str, dict[int, int]] = field(default_factory=dict)
    """The next offset to read of each partition of a link. A link is named by the neighbour and the id of its topic,
    since offsets say nothing of a topic that was made anew."""
    counts: Counter[str] = field(default_factory=Counter)
    """Documents `from here` and `from SITE`, records `to SITE`, `notifications`, `matched` and `dead-letters`."""
    batches: dict[str, int] = field(default_factory=dict)
    """The last batch of Spark by the name of its checkpoint, where joins have to know what was committed."""

    def eligible(self, neighbour: str) -> int:
        """How many documents could have gone to a neighbour, if its link was always there."""
        arrived = sum(count for name, count in self.counts.items() if name.startswith("from "))
        return arrived - self.counts[f"from {neighbour}"] - self.counts[INELIGIBLE + neighbour]

    def said(self) -> str:
        """As JSON."""
        said = {"positions": self.positions, "counts": self.counts, "batches": self.batches}
        return json.dumps({name: value for name, value in said.items() if value}, separators=(",", ":"))

    @classmethod
    def read(cls, text: str | None) -> Progress:
        """Of such a text; None says nothing."""
        if not text:
            return cls()
        said = json.loads(text)
        positions = {
            site: {int(number): offset for number, offset in offsets.items()}
            for site, offsets in said.get("positions", {}).items()
        }
        return cls(positions, Counter(said.get("counts", {})), said.get("batches", {}))

    @staticmethod
    def total(parts: Iterable[Progress]) -> Progress:
        """All partitions together; of two positions the later one counts."""
        whole = Progress()
        for part in parts:
            whole.counts.update(part.counts)
            whole.batches |= part.batches
            for site, offsets in part.positions.items():
                known = whole.positions.setdefault(site, {})
                for number, offset in offsets.items():
                    known[number] = max(offset, known.get(number, 0))
        return whole

    def moved(self, reached: Mapping[str, Mapping[int, int]], counts: Mapping[str, int]) -> Progress:
        """This progress after some more documents."""
        neighbours = {link.partition(" ")[0] for link in reached}
        positions = {
            link: dict(offsets)
            for link, offsets in self.positions.items()
            if link in reached or link.partition(" ")[0] not in neighbours
        }
        for link, offsets in reached.items():
            positions.setdefault(link, {}).update(offsets)
        return Progress(positions, self.counts + Counter(counts), self.batches)
