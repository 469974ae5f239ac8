"""JSON that people write, in which a repeated name would silently replace the first value."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Sequence
from typing import Any

__all__ = ["DECODER", "RepeatedNameError", "check_names", "object_of"]


class RepeatedNameError(ValueError):
    """A name occurs twice in one object. The message quotes no value."""


def object_of(pairs: Sequence[Any]) -> dict[str, Any]:
    """The object with these pairs of a name and a value. Raises `RepeatedNameError`."""
    members = dict(pairs)
    if len(members) != len(pairs):
        ((name, _),) = Counter(name for name, _ in pairs).most_common(1)
        raise RepeatedNameError(f"the name {name!r:.100} occurs twice in one object")
    return members


DECODER = json.JSONDecoder(object_pairs_hook=object_of)
"""Refuses a repeated name."""


def check_names(text: str) -> None:
    """Raise `RepeatedNameError` for JSON that repeats a name. Other faults are left to the reader of the text."""
    try:
        DECODER.decode(text)
    except (ValueError, RecursionError) as error:
        if isinstance(error, RepeatedNameError):
            raise
