"""`Losses`: what a source tells its operator of messages that the broker has lost or may have repeated."""

from __future__ import annotations

import json
from datetime import datetime, timedelta

__all__ = ["Losses"]

_SHOWN = timedelta(days=7)


class Losses:
    """The latest report of each kind, which is shown for a week, also after a restart."""

    def __init__(self, saved: str = "") -> None:
        """`saved` is a result of `to_save`."""
        self._reports: dict[str, list[str]] = json.loads(saved or "{}")

    def report(self, kind: str, text: str, now: datetime) -> None:
        """Replace the report of a kind."""
        self._reports[kind] = [now.isoformat(), f"at {now:%Y-%m-%d %H:%M:%S} UTC: {text}"]

    def shown(self, now: datetime) -> list[str]:
        """The recent reports."""
        return [text for at, text in self._reports.values() if now - datetime.fromisoformat(at) < _SHOWN]

    def to_save(self) -> str:
        """The reports as a mark."""
        return json.dumps(self._reports) if self._reports else ""
