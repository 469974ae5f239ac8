"""Why Apprise failed. It returns only False, and logs the reason along with URLs and tokens."""

from __future__ import annotations

import logging
import smtplib
import socket
import ssl
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import cache

__all__ = ["Report", "capturing"]

_current: ContextVar[Report | None] = ContextVar("report", default=None)


@dataclass(slots=True)
class Report:
    """What Apprise logged during one call. Its texts may hold secrets."""

    warnings: list[str] = field(default_factory=list)
    error: BaseException | None = None
    """The exception that it last handled."""

    def smtp_reply(self) -> tuple[int, str] | None:
        """Code and text, if a mail server refused."""
        reply: tuple[int, bytes | str]
        if isinstance(self.error, smtplib.SMTPRecipientsRefused):
            reply = next(iter(self.error.recipients.values()))
        elif isinstance(self.error, smtplib.SMTPResponseException):
            reply = self.error.smtp_code, self.error.smtp_error
        else:
            return None
        code, text = reply
        return (code, text.decode(errors="replace") if isinstance(text, bytes) else text) if code >= 300 else None

    def is_unconnected(self) -> bool:
        """Whether no connection came about."""
        from urllib3.exceptions import ConnectTimeoutError  # also for a refusal, and a name that is not found

        kinds = ConnectionRefusedError | socket.gaierror | ssl.SSLCertVerificationError | ConnectTimeoutError
        return any(isinstance(error, kinds) for error in self._errors())

    def _errors(self) -> list[BaseException]:
        """The error, followed by its causes."""
        chain: list[BaseException] = []
        error = self.error
        while error is not None and error not in chain:
            chain.append(error)
            error = error.__cause__ or error.__context__
        return chain

    def reason(self) -> str:
        """The innermost network error, or else Apprise's first warning."""
        for error in reversed(self._errors()):
            if isinstance(error, TimeoutError):
                return "the server did not respond in time"
            if isinstance(error, ssl.SSLError):
                return f"TLS: {getattr(error, 'verify_message', None) or error.reason or error}"
            if isinstance(error, OSError):
                return error.strerror or str(error)
        return next(iter(self.warnings), None) or str(self.error or "the service did not accept the message")


@contextmanager
def capturing() -> Iterator[Report]:
    """Divert what Apprise and urllib3 log in this thread into a report; no handler sees it."""
    _install()
    token = _current.set(report := Report())
    try:
        yield report
    finally:
        _current.reset(token)


@cache
def _install() -> None:
    logger = logging.getLogger("apprise")
    level = logger.level

    def divert(record: logging.LogRecord) -> bool:
        report = _current.get()
        if report is None:  # the application's own use of Apprise
            return record.levelno >= (level or logging.getLogger().level)
        report.error = sys.exception() or report.error
        if record.levelno >= logging.WARNING:
            report.warnings.append(record.getMessage())
        return False

    logger.addFilter(divert)
    logger.setLevel(logging.DEBUG)  # some plugins log an exception at no higher level
    for name in ("urllib3.connection", "urllib3.connectionpool"):
        logging.getLogger(name).addFilter(lambda _: _current.get() is None)
