"""The matching phase of publishing, which touches no table."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from sardonyx.broker import Broker
from sardonyx.errors import SardonyxError
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.reports import PublishReport

_FEW = 32
"""So many documents are matched faster one by one than as a batch."""

Select = Callable[[Document, Sequence[str]], Sequence[str]]
"""Given a document and the subscriptions that it satisfies, names those to notify."""


@dataclass(slots=True)
class Matches:
    """What documents with distinct ids satisfy."""

    ids: dict[str, Sequence[str]] = field(default_factory=dict)
    """Subscriptions by document id. Their notification ids are computed when somebody reads them."""
    results: dict[str, dict[str, str]] = field(default_factory=dict)
    """By document id, what the transformations among `ids` made."""
    notifications: Sequence[Notification] = ()
    """Complete notifications, in place of `ids` and `results`."""
    letters: Sequence[DeadLetter] = ()

    @classmethod
    def of(cls, report: PublishReport) -> Matches:
        """The content of a report."""
        return cls(notifications=report.notifications, letters=report.dead_letters)


def match(broker: Broker, documents: Sequence[Document]) -> Matches:
    """Match documents in the cheapest way."""
    if broker.index.view().joins:
        return Matches.of(broker.publish_many(documents))
    found = Matches()
    for document in documents if len(documents) <= _FEW else ():
        with suppress(SardonyxError):  # a batch reports errors by subscription
            pairs = broker.results(document)
            found.ids[document.document_id] = [name for name, _ in pairs]
            found.results[document.document_id] = {name: result for name, result in pairs if result is not None}
    if rest := [document for document in documents if document.document_id not in found.ids]:
        names, report = [document.document_id for document in rest], broker.match_batch(rest)
        found.ids.update(zip(names, report.ids(), strict=True))
        found.results.update(zip(names, report.results(), strict=True))
        found.letters = report.dead_letters(names)
    return found
