"""The names that keep equal events apart."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Iterable, Iterator

from sardonyx.publishing.identity import content_id

__all__ = ["event_name", "numbered"]


def event_name(payload: bytes | str = b"", retry_key: str | None = None) -> str:
    """The id of an event that has none. Only a retry, which has the same key and payload, gets that id again."""
    return secrets.token_hex(16) if retry_key is None else content_id(f"{retry_key}\n{content_id(payload)}")


def numbered(names: Iterable[str]) -> Iterator[str]:
    """Tells equal events of one message or response apart.

    >>> list(numbered("abaa"))
    ['a', 'b', 'a~2', 'a~3']
    """
    counts = Counter[str]()
    for name in names:
        counts[name] += 1
        yield name if counts[name] == 1 else f"{name}~{counts[name]}"
