"""How reports look at the end of a notebook's cell: a line of counts, and the first rows of each table."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any
lazy from html import escape

lazy import pyarrow as pa

from sardonyx.wording import cut

__all__ = ["Displayed"]

_ROWS = 10
_CELL_CHARACTERS = 200


class Displayed:
    """A base class that gives IPython a report's `_overview`."""

    __slots__ = ()

    def __init_subclass__(cls) -> None:
        # IPython prefers a class's own `__repr__`, which dataclasses have, to an inherited `_repr_pretty_`.
        cls._repr_pretty_ = Displayed._repr_pretty_  # type: ignore[method-assign]

    def _overview(self) -> Mapping[str, int | pa.Table | Sequence[Any]]:
        """The report's counts, tables, and sequences of dataclasses or texts, by their titles."""
        raise NotImplementedError

    def _headline(self) -> str:
        counts = (
            f"{name}: {part if isinstance(part, int) else len(part):,}" for name, part in self._overview().items()
        )
        return f"{type(self).__name__} ({', '.join(counts)})"

    def _repr_pretty_(self, printer: Any, _is_cycle: bool) -> None:
        printer.text(self._headline())

    def _repr_html_(self) -> str:
        parts = self._overview().items()
        tables = (_table(name, part) for name, part in parts if not isinstance(part, int) and len(part))
        return f"<p>{escape(self._headline())}</p>{''.join(tables)}"


def _table(title: str, part: pa.Table | Sequence[Any]) -> str:
    if isinstance(part, pa.Table):
        rows = part.slice(0, _ROWS).to_pylist()
    else:
        rows = [{title: item} if isinstance(item, str) else dataclasses.asdict(item) for item in part[:_ROWS]]
    names = [name for name in rows[0] if any(row[name] not in (None, (), []) for row in rows)]
    caption = title if len(part) <= _ROWS else f"{title}: the first {_ROWS} of {len(part):,}"
    head = "".join(f"<th>{escape(name)}</th>" for name in names)
    body = "".join(f"<tr>{''.join(_cell(row[name]) for name in names)}</tr>" for row in rows)
    return f"<table><caption>{caption}</caption><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>"


def _cell(value: object) -> str:
    text = "" if value is None else str(value).encode(errors="backslashreplace").decode()
    # Notebooks would typeset the text between the dollar signs of a query as a formula.
    return f"<td><code>{escape(cut(text, _CELL_CHARACTERS))}</code></td>"
