"""`Validators`: the headers that make a feed's next poll conditional (RFC 9110, section 8.8)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from sardonyx.system.backoff import http_date

__all__ = ["Validators"]


@dataclass(frozen=True, slots=True)
class Validators:
    """The `ETag` and `Last-Modified` of one response. They say nothing of any other URL."""

    url: str
    """After redirects, without credentials."""
    etag: str | None
    last_modified: str | None

    @classmethod
    def of(cls, url: str, headers: Mapping[str, str], now: datetime) -> Validators:
        """Read a response's validators. A `Last-Modified` that is not before `Date` would hide the next change.

        >>> sent = {"ETag": '"7"', "Date": "Fri, 01 May 2026 12:00:01 GMT"}
        >>> for second in range(3):
        ...     headers = sent | {"Last-Modified": f"Fri, 01 May 2026 12:00:0{second} GMT"}
        ...     print(*Validators.of("/feed", headers, datetime.max).conditions("/feed"))
        If-None-Match If-Modified-Since
        If-None-Match
        If-None-Match
        """
        etag, last_modified = (headers.get(name, "") for name in ("ETag", "Last-Modified"))
        modified_at = http_date(last_modified)
        sent_at = http_date(headers.get("Date", "")) or now.replace(microsecond=0)
        is_strong = modified_at is not None and modified_at < sent_at and last_modified.isprintable()
        return cls(url, etag if etag and etag.isprintable() else None, last_modified if is_strong else None)

    def conditions(self, url: str) -> dict[str, str]:
        """The headers for a request to this URL."""
        headers = {"If-None-Match": self.etag, "If-Modified-Since": self.last_modified}
        return {name: value for name, value in headers.items() if value and url == self.url}
