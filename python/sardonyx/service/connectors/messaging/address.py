"""`Address`: where a message broker is, and how the service logs in there."""

from __future__ import annotations

import ssl
from dataclasses import dataclass, field
from pathlib import Path

from sardonyx.errors import SettingsError
from sardonyx.system.tls import ClientCertificate

__all__ = ["Address"]


@dataclass(frozen=True, slots=True)
class Address:
    """The settings of a connection, with the values of their environment variables."""

    host: str
    port: int
    virtual_host: str | None
    uses_tls: bool
    username: str | None
    password: str | None = field(repr=False)
    ca_file: Path | None
    certificate: ClientCertificate | None

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def tls_context(self) -> ssl.SSLContext | None:
        """A context that verifies the broker's certificate and name. It reads files, and raises `SettingsError`."""
        if not self.uses_tls:
            return None
        try:
            context = ssl.create_default_context(cafile=self.ca_file)
        except OSError as error:
            raise SettingsError(f"ca_file {self.ca_file} cannot be read: {error.strerror}") from None
        if self.certificate is not None:
            self.certificate.load_into(context)
        return context
