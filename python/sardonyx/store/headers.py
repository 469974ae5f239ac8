"""`Headers`: the headers of the envelopes that stored documents were taken out of."""

from __future__ import annotations

from collections.abc import Mapping

import sqlalchemy as sa

from sardonyx.store import tables
from sardonyx.store.scope import Scope
from sardonyx.store.statements import Statements

__all__ = ["Headers"]


class Headers(Statements):
    """A header is deleted with its document."""

    def add(self, by_number: Mapping[int, bytes]) -> None:
        """Store the headers of new documents."""
        if rows := [{"document": number, "header": header} for number, header in by_number.items()]:
            with self._connection(writes=True) as connection:
                connection.execute(sa.insert(tables.document_header), rows)

    def of(self, number: int, scope: Scope) -> bytes | None:
        """None if a document has no header, or if the scope may not read that document."""
        asked = sa.select(tables.document_header.c.header).join(tables.document)
        with self._connection() as connection:
            header: bytes | None = connection.scalar(asked.where(tables.document.c.number == number, scope.documents()))
        return header
