"""The counts of repaired documents, and the sentence that reports them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field

__all__ = ["RepairTally"]


@dataclass(slots=True)
class RepairTally:
    """Picklable, and not thread-safe."""

    documents: int = 0
    kinds: Counter[str] = field(default_factory=Counter)
    """How many documents needed each kind of repair."""
    example: str | None = None
    """The id of a repaired document."""

    def add(self, kinds: Iterable[str], document_id: str | None) -> None:
        """Count a repaired document."""
        self.merge(RepairTally(1, Counter(kinds), document_id))

    def merge(self, other: RepairTally) -> None:
        """Add the counts of another tally."""
        self.documents += other.documents
        self.kinds.update(other.kinds)
        self.example = self.example or other.example

    def warnings(self, scope: str = "") -> list[str]:
        """One message if any document was repaired. `scope` says which documents were counted.

        >>> RepairTally(2, Counter(encoding=2, html_entity=1), "a.xml").warnings(" so far")
        ["2 malformed documents were repaired so far, such as 'a.xml': encoding in 2, html_entity in 1"]
        """
        if not self.documents:
            return []
        count = "1 malformed document was" if self.documents == 1 else f"{self.documents:,} malformed documents were"
        example = f", {'such as ' * (self.documents > 1)}{self.example!r}" if self.example else ""
        kinds = ", ".join(f"{kind} in {documents:,}" for kind, documents in sorted(self.kinds.items()))
        return [f"{count} repaired{scope}{example}: {kinds}"]
