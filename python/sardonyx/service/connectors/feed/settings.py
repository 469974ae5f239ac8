"""`PolledSettings`: what the sources that poll over HTTP have in common."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Self

from pydantic import Field, model_validator

from sardonyx.service.contracts.sources import SourceSettings
from sardonyx.service.sources.fetching import FeedPool, Fetcher
from sardonyx.service.sources.masking import Secrets
from sardonyx.system.tls import ClientCertificate

__all__ = ["PolledSettings"]


class PolledSettings(SourceSettings, frozen=True):
    """The interval, and how requests are made."""

    every_seconds: float | None = Field(default=None, ge=1, description="The polling interval; by default 60 seconds.")
    headers: Mapping[str, str] = Field(
        default_factory=dict, repr=False, description="Request headers, sent only to the origin of the URL."
    )
    proxy: str | None = Field(
        default=None, repr=False, description="The URL of an HTTP proxy for all requests of the source."
    )
    ca_file: Path | None = Field(default=None, description="PEM certificates to trust, besides those of the system.")
    certificate_file: Path | None = Field(
        default=None, description="A client certificate, as a PEM file. It is shown only to the origin of the URL."
    )
    key_file: Path | None = Field(default=None, description="Its private key, unless `certificate_file` has it.")
    key_password: str | None = Field(default=None, repr=False, description="For an encrypted key.")
    mask_secrets: bool = Field(
        default=True, description="Whether the source's own tokens and passwords become `***` in its documents."
    )

    @model_validator(mode="after")
    def _check_requests(self) -> Self:
        if self.proxy is not None and not re.fullmatch(r"https?://[^/?#\s]+/?", self.proxy):
            raise self._refusal("proxy must be like http://host:3128, a password percent-encoded")
        if (self.key_file or self.key_password) and not self.certificate_file:
            raise self._refusal("key_file and key_password need a certificate_file")
        for name, value in self.headers.items():
            if not re.fullmatch(r"[\w!#$%&'*+.^`|~-]+", name, re.ASCII) or not value.isprintable():
                raise self._refusal(f"the header {name!r} has a character that HTTP forbids")
        return self

    @property
    def poll_seconds(self) -> float:
        """The polling interval."""
        return self.every_seconds or 60.0

    @property
    def secrets(self) -> Secrets:
        """What is masked in the source's documents and errors."""
        urls = filter(None, (getattr(self, self.connector), getattr(self, "state", None)))
        return Secrets(urls, self.headers) if self.mask_secrets else Secrets()

    def fetcher(self, pool: FeedPool, url: str, tenant: str = "") -> Fetcher:
        """Fetches a URL, and what that leads to, for the operator or the tenant with a prefix."""
        certificate = ClientCertificate.of(self.certificate_file, self.key_file, self.key_password)
        return Fetcher(pool, url, self.headers, self.proxy, self.ca_file, certificate, tenant=tenant)
