"""The matching phase of publishing, which touches no table."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from sardonyx.broker import Broker
from sardonyx.errors import LimitError, SardonyxError
from sardonyx.model import DeadLetter, Document, Notification
from sardonyx.reports import PublishReport
from sardonyx.system.memory import release_memory

_FEW = 32
"""So many documents are matched faster one by one than as a batch."""
_CAREFUL_CALLS = 100
"""After a subscription failed, so many calls use a batch: one by one, each failure would be evaluated twice."""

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
    derived: Sequence[Document] = ()

    @classmethod
    def of(cls, report: PublishReport) -> Matches:
        """The content of a report."""
        return cls(notifications=report.notifications, letters=report.dead_letters, derived=report.derived)


class BrokerMatcher:
    """Matches with a broker, for one thread."""

    def __init__(self, broker: Broker) -> None:
        self._broker = broker
        self._careful_calls = 0

    def __call__(self, documents: Sequence[Document]) -> Matches:
        """Match documents in the cheapest way."""
        broker = self._broker
        if broker.index.view().joins:
            return Matches.of(broker.publish_many(documents))
        found = Matches()
        for document in documents if len(documents) <= _FEW and not self._careful_calls else ():
            try:
                pairs = broker.results(document)
            except LimitError as error:  # too costly to parse again
                release_memory()
                found.ids[document.document_id], found.results[document.document_id] = [], {}
                found.letters = [*found.letters, DeadLetter.of(error)]
            except SardonyxError:
                continue  # a batch reports errors by subscription
            else:
                found.ids[document.document_id] = [name for name, _ in pairs]
                found.results[document.document_id] = {name: result for name, result in pairs if result is not None}
        if rest := [document for document in documents if document.document_id not in found.ids]:
            names, report = [document.document_id for document in rest], broker.match_batch(rest)
            found.ids.update(zip(names, report.ids(), strict=True))
            found.results.update(zip(names, report.results(), strict=True))
            found.letters = [*found.letters, *report.dead_letters(names)]
        is_failing = any(letter.subscription_id is not None for letter in found.letters)
        self._careful_calls = _CAREFUL_CALLS if is_failing else max(self._careful_calls - 1, 0)
        return found
