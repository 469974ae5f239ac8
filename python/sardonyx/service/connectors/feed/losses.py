"""`Losses`: notices entries that left a feed before they could be published."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from datetime import datetime, timedelta

from sardonyx.inputs.feeds.links import split_credentials
from sardonyx.model import DeadLetter
from sardonyx.service.clock import Clock
from sardonyx.service.contracts.messages import Message
from sardonyx.service.sources.health import printable

__all__ = ["Losses"]

_logger = logging.getLogger("sardonyx")
_INTERVAL = timedelta(hours=1)
_CHARACTERS = 400
_FEW_ENTRIES = 5
"""A shorter feed often replaces all its entries without any others in between, so it gets fewer warnings."""


class Losses:
    """Compares the polls of one feed. Not thread-safe."""

    def __init__(self, source_id: str, stream: str, clock: Clock) -> None:
        self._name = f"{source_id} (stream {stream})"
        self._clock = clock
        self._logged_at: datetime | None = None
        self._was_replaced = False
        """Whether the last poll found all entries changed."""
        self._failing: dict[str, str] = {}
        """The last error of each link whose document is not published yet."""

    def check_overlap(self, before: Collection[str], now: Collection[str]) -> bool:
        """Warn if a feed of fixed length has none of the last poll's entries: others may have passed through unseen.

        A short feed gets the warning the first time, and later if that happens at two polls in a row.
        Returns whether a loss is likely.
        """
        is_replaced = len(now) >= len(before) > 0 and not any(key in before for key in now)
        is_likely = self._was_replaced or len(before) >= _FEW_ENTRIES
        self._was_replaced, moment = is_replaced, self._clock.now()
        if is_replaced and (self._logged_at is None or (is_likely and abs(moment - self._logged_at) >= _INTERVAL)):
            self._logged_at = moment
            _logger.warning(
                "%s may have had entries that were missed: %s changed between two polls; "
                "lower its every_seconds. This is logged at most hourly",
                self._name,
                f"all {len(now)} entries" if len(now) > 1 else "its only entry",
            )
        return is_replaced and is_likely

    def note_unchanged(self) -> None:
        """The server says that the feed is as at the last poll."""
        self._was_replaced = False

    def abandoned(self, links: Collection[str]) -> list[Message]:
        """Dead letters for the failing links that are not among those of the present poll."""
        said = "its entry left the feed before the document could be fetched"
        return [
            Message(
                None,
                printable(split_credentials(link)[0], _CHARACTERS),
                fault=DeadLetter("missing_payload", f"{said}: {printable(error, _CHARACTERS)}"),
            )
            for link, error in self._failing.items()
            if link not in links
        ]

    def note_failing(self, errors: Mapping[str, str]) -> None:
        """Take the links that fail at present, once the `abandoned` ones are stored."""
        self._failing = dict(errors)
