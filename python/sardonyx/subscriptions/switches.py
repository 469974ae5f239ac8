"""Columns such as `enabled` and `paused`, which switch subscriptions off."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx.subscriptions.tabular import FALSE_WORDS, TRUE_WORDS

__all__ = ["Switches", "is_status", "is_switch", "says_off"]

_ON_STATES = ("enabled", "active", "activated")
_OFF_STATES = ("paused", "disabled", "inactive", "deactivated", "suspended", "archived", "deleted")
_YES = (*TRUE_WORDS, "1.0", "ja", "oui")
_NO = (*filter(None, FALSE_WORDS), "0.0", "nein", "non")
_STATES = dict.fromkeys(_ON_STATES, False) | dict.fromkeys(_OFF_STATES, True)
_ENABLING = _STATES | dict.fromkeys(_YES, False) | dict.fromkeys(_NO, True)
_DISABLING = _STATES | dict.fromkeys(_YES, True) | dict.fromkeys((*_NO, ""), False)
_STATUS = _STATES | {"on": False, "off": True}
_MEANINGS = {
    **dict.fromkeys((*_ON_STATES, "enable"), _ENABLING),
    **dict.fromkeys((*_OFF_STATES, "pause", "disable"), _DISABLING),
    **dict.fromkeys(("status", "state"), _STATUS),
}
"""For each name of a switch, whether a value turns a subscription off."""
_MARK = "x"
"""In a column of such marks, an empty cell means no."""


@lru_cache(maxsize=256)
def _meanings(column: str) -> Mapping[str, bool]:
    return _MEANINGS.get(re.sub(r"[\W_]+", "", column).lower().removeprefix("is"), {})


def is_switch(column: str) -> bool:
    """Whether the name of a column or key is that of a switch.

    >>> [is_switch(name) for name in ("enabled", "Is Active?", "isPaused", "active_since")]
    [True, True, True, False]
    """
    return len(column) <= 100 and bool(_meanings(column))


def is_status(column: str) -> bool:
    """Whether a switch is named `status` or `state`. Such a column may also hold anything else, such as `Texas`."""
    return _meanings(column) is _STATUS


def says_off(row: Mapping[Any, object]) -> bool:
    """Whether any switch of one row is off.

    >>> says_off({"id": "a", "Enabled": False}), says_off({"enabled": "soon"})
    (True, False)
    """
    return any(_meanings(str(column)).get(str(value).strip().lower()) for column, value in row.items())


class Switches:
    """Reads the switches of one file, table or cursor. Not thread-safe."""

    def __init__(self) -> None:
        self._marked: set[str] = set()
        """The columns in which there has been a mark."""

    def read(self, cells: Mapping[str, pa.Array]) -> tuple[pa.Array, dict[int, str]]:
        """Whether each row is off, or null if it does not say; and by row, why its switch cannot be read.

        `cells` has the text of at least one switch, which is null in a row that lacks the column.

        >>> is_off, faults = Switches().read({"enabled": pa.array(["No", "yes", None, "soon"])})
        >>> is_off.to_pylist(), faults
        ([True, False, None, None], {3: "enabled is 'soon'; it must be true or false"})
        """
        is_off: Any = None
        faults: dict[int, str] = {}
        for column, texts in cells.items():
            words = pc.utf8_lower(pc.utf8_trim_whitespace(texts)).dictionary_encode()
            distinct = words.dictionary.to_pylist()
            if _MARK in distinct:
                self._marked.add(column)
            meanings = _meanings(column)
            if meanings is _ENABLING and column in self._marked:
                meanings = _ENABLING | {"": True}
            column_off = pa.array(map(meanings.get, distinct), pa.bool_()).take(words.indices)
            if not is_status(column):
                for row in pc.indices_nonzero(pc.and_(column_off.is_null(), texts.is_valid())).to_pylist():
                    text = texts[row].as_py().strip()
                    faults[row] = f"{column} is {repr(text[:60]) if text else 'empty'}; it must be true or false"
            is_off = column_off if is_off is None else pc.coalesce(pc.or_(is_off, column_off), is_off, column_off)
        return is_off, faults
