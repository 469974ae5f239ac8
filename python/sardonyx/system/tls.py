"""`ClientCertificate`: how a client identifies itself in TLS."""

from __future__ import annotations

import ssl
from dataclasses import dataclass, field
from pathlib import Path

from sardonyx.errors import SettingsError

__all__ = ["ClientCertificate"]


@dataclass(frozen=True, slots=True)
class ClientCertificate:
    """The settings `certificate_file`, `key_file` and `key_password`."""

    file: Path
    key_file: Path | None
    key_password: str | None = field(repr=False)

    @classmethod
    def of(cls, file: Path | None, key_file: Path | None, key_password: str | None) -> ClientCertificate | None:
        """None without a file."""
        return None if file is None else cls(file, key_file, key_password)

    def load_into(self, context: ssl.SSLContext) -> None:
        """Read the files; raises `SettingsError`."""
        try:
            # Without a function, OpenSSL would ask for the password of an encrypted key on the terminal.
            context.load_cert_chain(self.file, self.key_file, lambda: self.key_password or "")
        except OSError as error:
            raise SettingsError(
                f"certificate_file {self.file} cannot be used: {error.strerror}; it must be a PEM file, and fit "
                "key_file and key_password"
            ) from None
