"""Keeps the user's Spark session active while Sardonyx works in a private session."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

__all__ = ["keeping_active_session"]


@contextmanager
def keeping_active_session(spark: Any) -> Iterator[None]:
    """Restore the active session of Python and of the JVM, which a classic session's `createDataFrame` replaces."""
    sessions, java = type(spark), vars(spark).get("_jsparkSession")
    if java is None:  # Spark Connect
        yield
        return
    active, java_active = sessions._activeSession, java.getActiveSession()
    try:
        yield
    finally:
        sessions._activeSession = active
        java.setActiveSession(java_active.get() if java_active.isDefined() else None)
