"""The fields of a conversion that was given none."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sardonyx.errors import SettingsError
from sardonyx.fields.drafts import Draft, Outline, find_dump
from sardonyx.fields.drafts.schemas import schema_outline
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.files import with_hints
from sardonyx.inputs.items import each_document
from sardonyx.inputs.repair import Repairer
from sardonyx.tables.sources import Source

__all__ = ["draft_outline"]


def draft_outline(source: Source, reader: FileReader, schemas: Sequence[str], samples: int) -> Outline:
    """Draft from the first documents and the schemas, if any. The outline names the records of a dump.

    Raises `SettingsError` if there is nothing to draft from, and `MissingExtraError`.
    """
    if samples < 1:
        raise SettingsError(f"samples is {samples}; it must be at least 1")
    if reader.record is None and (dump := find_dump(source.heads(), reader)):
        reader = replace(reader, record=dump.record)
    draft = Draft(reader.limits)
    letters = draft.sample(Repairer(reader.limits).documents(each_document(source.sample(reader))), samples)
    if not draft.documents and not schemas:
        cause = f": {with_hints(letters[0], reader)}" if letters else ""
        raise SettingsError(f"no document could be read, so there is nothing to draft the fields from{cause}")
    outline = schema_outline(schemas, draft, reader.record) if schemas else draft.outline()
    return replace(outline, record=reader.record)
