"""Keeps known secrets out of messages."""

from __future__ import annotations

from collections.abc import Iterable

__all__ = ["redact"]


def redact(text: str, secrets: Iterable[str]) -> str:
    """A text without some secrets.

    >>> redact("bad token s3cret", ["s3cret"])
    'bad token ***'
    """
    for secret in sorted(filter(None, secrets), key=len, reverse=True):
        text = text.replace(secret, "***")
    return text
