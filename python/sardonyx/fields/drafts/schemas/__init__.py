"""Outlines from XML schemas (XSD), alone or with samples. Only `Schemas` needs the extra `xsd`."""

from __future__ import annotations

import os
from collections.abc import Sequence
from importlib.util import find_spec

from sardonyx.errors import MissingExtraError
from sardonyx.fields.drafts.outline import Outline
from sardonyx.fields.drafts.samples import Draft

__all__ = ["Schemas", "is_schema"]


def is_schema(source: object) -> bool:
    """Whether a source of documents names a schema instead."""
    return isinstance(source, str | os.PathLike) and os.fsdecode(source).lower().endswith(".xsd")


class Schemas:
    """The files of a schema, which are read once for any number of outlines. Not thread-safe."""

    def __init__(self, files: Sequence[str]) -> None:
        """Raises `SettingsError` and `MissingExtraError`."""
        if find_spec("xmlschema") is None:
            advice = "pip install '.[xsd]' (see docs/install.md)"
            raise MissingExtraError(f"{files[0]}: reading it needs xmlschema: {advice}")
        from sardonyx.fields.drafts.schemas.loading import load

        self._schemas, self._notes = load(files)

    def outline(self, draft: Draft, record: str | None = None, root: str | None = None) -> Outline:
        """The outline of the documents that the schema describes, and of the samples in `draft`, if any.

        `record` is the pattern that splits the files. Without samples, it or `root` chooses the root element.
        Raises `SettingsError`.
        """
        from sardonyx.fields.drafts.schemas.expansion import expand
        from sardonyx.fields.drafts.schemas.grammar import Grammar
        from sardonyx.fields.drafts.schemas.roots import chosen_roots, sampled_roots

        samples, notes = draft.outline(record) if draft.documents else None, list(self._notes)
        grammar = Grammar(self._schemas, samples.namespaces if samples else {})
        roots = sampled_roots(grammar, draft.roots, notes) if samples else chosen_roots(grammar, root or record, notes)
        outline = expand(grammar, roots, samples)
        for kind in samples.kinds if samples else ():
            declarations = [element for element in roots if grammar.step(element.name) == kind.step]
            expanded = expand(grammar, declarations, Outline(kind, record=record))
            outline.kinds.append(expanded.root)
            outline.namespaces |= expanded.namespaces
        outline.notes[:0] = notes
        return outline
