"""`RowKind`: what the rows of a file are, and how their fields may be spelled. The service also imports endpoints."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from difflib import get_close_matches

from sardonyx.subscriptions.tabular import FIELDS

__all__ = ["DELIVERY_FIELDS", "MAX_COLUMNS", "MISSPELLED", "SERVICE_FIELDS", "SUBSCRIPTIONS", "RowKind"]

MAX_COLUMNS = 16_384
MISSPELLED = 0.87
"""How alike a name must be to a column to be taken for a slip (`difflib`): `steam` is, `language_id` is not."""
SERVICE_FIELDS = (
    *("endpoint", "area", "delay_seconds", "expect_every_seconds", "once_per", "once_per_seconds"),
    *("display_name", "paused", "reader_links"),
)
"""What only the service acts on. Readers give them as text: null if a row lacks the field, empty for "none"."""
DELIVERY_FIELDS = frozenset(("endpoint", "delay_seconds", "expect_every_seconds"))
"""The fields of the service that change where or when a notification arrives, and that other runners ignore."""
_MISTYPED = 0.83
"""`MISSPELLED` for a name of the same length as the field, so that one wrong or swapped letter in `stream` counts."""
_SPACING = re.compile(r"[\s_.*:\-\ufeff\u200b]+")


class RowKind:
    """The fields of a kind of row. Readers give all fields of a kind other than `SUBSCRIPTIONS` as `SERVICE_FIELDS`."""

    def __init__(
        self, name: str, fields: Sequence[str], needed: Sequence[str], ignored: Iterable[str], extra: Sequence[str] = ()
    ) -> None:
        """The first of the `fields` is the id. A header has one of `needed`, and only the service reads `extra`."""
        self.name, self.plural = name, f"{name}s"
        self.fields, self.needed, self.extra, self.ignored = fields, needed, extra, frozenset(ignored)
        self.ids, self.columns = frozenset(("id", fields[0])), ("id", *fields)
        self.known = frozenset((*self.columns, *extra, *self.ignored))
        self._by_letters = {each.replace("_", ""): each for each in self.known}

    def field_name(self, written: str) -> str:
        """The field that a name stands for in any case or spacing, or else the name itself.

        >>> [SUBSCRIPTIONS.field_name(each) for each in (" Subscription ID", "notifyEmpty", "Owner")]
        ['subscription_id', 'notify_empty', 'Owner']
        """
        return written if written in self.known else self._by_letters.get(_SPACING.sub("", written).lower(), written)

    def field_names(self, columns: Sequence[str]) -> list[str]:
        """`field_name` for each column. Beside the exact name of a field, another spelling of it is no field.

        >>> SUBSCRIPTIONS.field_names(["ID", "Query", "query", "Stream"])
        ['id', 'Query', 'query', 'stream']
        """
        taken = {*columns, *(self.ids if self.ids.intersection(columns) else ())}
        return [column if (name := self.field_name(column)) in taken else name for column in columns]

    def resembled_field(self, written: str, extra: Sequence[str] = ()) -> str | None:
        """The field, or name in `extra`, of which a name looks like another spelling or a misspelling, if any.

        >>> [SUBSCRIPTIONS.resembled_field(each) for each in ("Stream", "languge", "straem", "upstream")]
        ['stream', 'language', 'stream', None]

        A name in `extra` needs a closer likeness, since ordinary words differ from it by one letter.

        >>> [SUBSCRIPTIONS.resembled_field(each, SERVICE_FIELDS) for each in ("endpont", "pasued", "passed")]
        ['endpoint', 'paused', None]
        """
        name = self.field_name(written).strip().lower()
        for field in self.fields:
            if get_close_matches(name, [field], 1, _MISTYPED if len(name) == len(field) else MISSPELLED):
                return field
        for field in extra:
            if sorted(name) == sorted(field) or get_close_matches(name, [field], 1, MISSPELLED):
                return field
        return None

    def is_header(self, cells: Sequence[str]) -> bool:
        """Whether a row names an id column and one of the needed ones."""
        names = set(map(self.field_name, cells[:MAX_COLUMNS]))
        return not (names.isdisjoint(self.needed) or names.isdisjoint(self.ids))

    @property
    def ids_in_words(self) -> str:
        """The names of the id column, for a message."""
        return f"{self.fields[0]!r} or 'id'"

    @property
    def needed_in_words(self) -> str:
        """The needed columns, for a message."""
        return " or ".join(map(repr, self.needed))


SUBSCRIPTIONS = RowKind(
    "subscription",
    FIELDS,
    needed=("query",),
    # A comment, and the read-only fields of the service's responses.
    ignored=(
        "description",
        "number",
        "changed_at",
        "match_count",
        "last_matched_at",
        "silence_told_at",
        "paused_at",
        "suspended_at",
        "suspended_reason",
        "suppressed_count",
        "last_suppressed_at",
    ),
    extra=SERVICE_FIELDS,
)
