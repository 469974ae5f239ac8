"""Notices entries that left a feed before they could be published."""

from __future__ import annotations

import json
import logging
from collections.abc import Collection, Mapping

from sardonyx.inputs.messages import Message
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.model import DeadLetter
from sardonyx.service.notices.conditions import Reporter
from sardonyx.service.sources.health import printable
from sardonyx.service.sources.masking import Secrets

__all__ = ["Losses", "abandoned", "failing_marks"]

_logger = logging.getLogger("sardonyx")
_CHARACTERS = 400
_FEW_ENTRIES = 5
"""A shorter feed often replaces all its entries without any others in between, so a loss is not likely."""
_FEWEST_ENTRIES = 3
"""A still shorter feed does that as a rule, so only the log mentions it."""
_LINK = "link "
"""Begins the key of the mark of a link whose document is not published yet."""


class Losses:
    """Compares the polls of one feed. Not thread-safe."""

    def __init__(self, reporter: Reporter) -> None:
        self._reporter, self._has_logged = reporter, False
        self._was_replaced = False
        """Whether the last poll found all entries changed."""

    def check_overlap(self, before: Collection[str], now: Collection[str]) -> bool:
        """Report if a feed has none of the last poll's entries: others may have passed through unseen.

        A feed that has shrunk to less than half had room for them. Returns whether a loss is likely.
        """
        before = {key for key in before if not key.startswith(_LINK)}
        is_replaced = 2 * len(now) >= len(before) > 0 and not any(key in before for key in now)
        is_likely = self._was_replaced or len(before) >= _FEW_ENTRIES
        self._was_replaced = is_replaced
        changed = f"all {len(now)} entries" if len(now) > 1 else "its only entry"
        text = f"{changed} changed between two polls, so others may have been missed; poll the feed more often"
        if is_replaced and (is_likely or len(before) >= _FEWEST_ENTRIES):
            self._reporter.event("source-loss", text, cause="replaced")
        elif is_replaced and not self._has_logged:
            self._has_logged = True
            _logger.warning("%s (stream %s): %s", shown_url(self._reporter.subject), self._reporter.stream, text)
        return is_replaced and is_likely

    def note_overlap(self) -> None:
        """The feed still has entries of the last poll."""
        self._was_replaced = False


def abandoned(marks: Mapping[str, str], links: Collection[str]) -> list[Message]:
    """Dead letters for the failing links among a source's marks that the present poll's `links` do not include."""
    present, said = set(map(_key, links)), "its entry left the feed before the document could be fetched"
    failing = (json.loads(mark) for key, mark in marks.items() if key.startswith(_LINK) and key not in present)
    return [Message(None, name, fault=DeadLetter("missing_payload", f"{said}: {error}")) for name, error in failing]


def failing_marks(marks: Mapping[str, str], errors: Mapping[str, str], secrets: Secrets) -> dict[str, str | None]:
    """The changes to a source's marks after which they name only the links that fail at present, with their errors."""
    changes: dict[str, str | None] = {key: None for key in marks if key.startswith(_LINK)}
    for link, error in errors.items():
        texts = (secrets.name_of(link), error)
        changes[_key(link)] = json.dumps([secrets.mask(printable(text, _CHARACTERS)) for text in texts])
    return changes


def _key(link: str) -> str:
    return _LINK + fingerprint(link)
