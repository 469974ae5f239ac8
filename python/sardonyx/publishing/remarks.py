"""`Remarks`: tells the operator of published documents that queries may have missed."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from sardonyx.model import DeadLetter, Document
from sardonyx.publishing.references import Streams
from sardonyx.store.columns import by_form
from sardonyx.store.records import Published
from sardonyx.store.scope import prefix_in

__all__ = ["Remarks", "Unrecognised"]


class Unrecognised(NamedTuple):
    """The documents of a stream that its profile did not recognise."""

    total: int
    last: Published


class Remarks:
    """Call `note` from one thread; `unrecognised` is replaced whole, so any thread may read it."""

    def __init__(self, streams: Streams) -> None:
        self._streams = streams
        self.unrecognised: dict[str | None, Unrecognised] = {}
        """By stream, since the service started."""

    def note(self, published: Sequence[Published]) -> None:
        """Count and log new unrecognised documents, and documents with undecided subscriptions."""
        objects, _ = by_form(published)
        for each in objects:
            if each.undecided and (undecided := list(filter(_names_subscription, each.undecided))):
                first = undecided[0]
                remark = (
                    f"undecided subscriptions: {len(undecided):,}, such as {first.subscription_id!r}: {first.message}"
                )
                document = Document(each.document_id, None, each.stream)
                self._streams.warn(document, "undecided", remark, "see the dead letters")
            if each.warning is not None and not each.is_duplicate:
                self._streams.warn(Document(each.document_id, None, each.stream), "unrecognised", each.warning)
                total = self._streams.warnings[each.stream, "unrecognised"]
                self.unrecognised = {**self.unrecognised, each.stream: Unrecognised(total, each)}


def _names_subscription(letter: DeadLetter) -> bool:
    """A letter for all joins of a tenant, such as that of a late document, has only the tenant's prefix."""
    return letter.subscription_id not in (None, prefix_in(letter.subscription_id))
