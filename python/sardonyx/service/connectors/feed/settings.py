"""`FeedSettings`: a source with the key `feed`."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

from pydantic import Field, model_validator

from sardonyx.inputs.feeds.links import public_url
from sardonyx.service.contracts.sources import Source, SourceSettings

__all__ = ["FeedSettings"]


class FeedSettings(SourceSettings, frozen=True):
    """A URL that is polled."""

    feed: str = Field(repr=False, description="The URL of a feed, a document or an archive.")
    every_seconds: float | None = Field(default=None, ge=1, description="The polling interval; by default 60 seconds.")
    repair: bool = Field(default=True, description="Whether a feed that is not well-formed is repaired.")
    ignore_counters: bool = Field(
        default=True, description="Whether an entry stays the same when only its views, ratings or comments change."
    )
    headers: Mapping[str, str] = Field(
        default_factory=dict, repr=False, description="Request headers, sent only to the origin of `feed`."
    )
    proxy: str | None = Field(
        default=None, repr=False, description="The URL of an HTTP proxy for a feed and its links."
    )
    ca_file: Path | None = Field(default=None, description="PEM certificates to trust, besides those of the system.")

    @model_validator(mode="after")
    def _check(self) -> Self:
        if self.proxy is not None and not re.fullmatch(r"https?://[^/?#\s]+/?", self.proxy):
            raise self._refusal("proxy must be like http://host:3128, a password percent-encoded")
        for name, value in self.headers.items():
            if not re.fullmatch(r"[\w!#$%&'*+.^`|~-]+", name, re.ASCII) or not value.isprintable():
                raise self._refusal(f"the header {name!r} has a character that HTTP forbids")
        return self

    @property
    def name(self) -> str:
        """The URL without credentials."""
        return public_url(self.feed)

    @property
    def poll_seconds(self) -> float:
        """The polling interval."""
        return self.every_seconds or 60.0

    def source(self, context: Any) -> Source:
        """The source that polls the URL."""
        from sardonyx.service.connectors.feed.source import FeedSource

        return FeedSource(self, context)
