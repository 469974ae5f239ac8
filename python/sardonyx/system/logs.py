"""The log of a process that runs for long: lines with time and level, as text or JSON."""

from __future__ import annotations

import json
import logging
import sys
import threading
from datetime import UTC, datetime
from typing import Literal

__all__ = ["LIFECYCLE", "LogFormat", "json_line", "start_log"]

LogFormat = Literal["text", "json"]
LIFECYCLE = "sardonyx.lifecycle"
"""The logger of starts, stops and migrations."""


class _Text(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        return f"{_time(record)} {record.levelname} {super().format(record)}"


class _Json(logging.Formatter):
    def format(self, record: logging.LogRecord) -> str:
        line = {"time": _time(record), "level": record.levelname, "logger": record.name, "message": record.getMessage()}
        if record.exc_info:
            line["exception"] = self.formatException(record.exc_info)
        return json.dumps(line)


def _time(record: logging.LogRecord) -> str:
    return datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def json_line(message: str) -> str:
    """A message in the format of the JSON log, for output that must not reach the log's handlers."""
    return _Json().format(logging.makeLogRecord({"name": LIFECYCLE, "levelname": "INFO", "msg": message}))


def _log_uncaught(error: BaseException | None) -> None:
    if not isinstance(error, SystemExit):
        logging.getLogger("sardonyx").error("uncaught exception: %r", error, exc_info=error)


def start_log(log_format: LogFormat) -> None:
    """Write the lifecycle, and all warnings and errors, to standard error, unless the process has set up logging."""
    handler = logging.StreamHandler()
    handler.setFormatter(_Json() if log_format == "json" else _Text())
    logging.basicConfig(handlers=[handler])
    if handler in logging.root.handlers:
        logging.captureWarnings(capture=True)
        logging.getLogger(LIFECYCLE).setLevel(logging.INFO)
        if log_format == "json":  # Python would print these tracebacks as plain text
            sys.excepthook = lambda _kind, error, _traceback: _log_uncaught(error)
            sys.unraisablehook = lambda failure: _log_uncaught(failure.exc_value)
            threading.excepthook = lambda failure: _log_uncaught(failure.exc_value)
