"""Outlines from XML schemas (XSD), alone or with samples. Only `schema_outline` needs the extra `xsd`."""

from __future__ import annotations

import os
from collections.abc import Sequence
from importlib.util import find_spec

from sardonyx.errors import MissingExtraError
from sardonyx.fields.drafts.outline import Outline
from sardonyx.fields.drafts.samples import Draft

__all__ = ["is_schema", "schema_outline"]


def is_schema(source: object) -> bool:
    """Whether a source of documents names a schema instead."""
    return isinstance(source, str | os.PathLike) and os.fsdecode(source).lower().endswith(".xsd")


def schema_outline(files: Sequence[str], draft: Draft, record: str | None = None, root: str | None = None) -> Outline:
    """The outline of the documents that the schema in `files` describes, and of the samples in `draft`, if any.

    `record` is the pattern that splits the files. Without samples, it or `root` chooses the root element.
    Raises `SettingsError` and `MissingExtraError`.
    """
    if find_spec("xmlschema") is None:
        raise MissingExtraError(f"{files[0]}: reading it needs xmlschema: pip install '.[xsd]' (see docs/install.md)")
    from sardonyx.fields.drafts.schemas.expansion import expand
    from sardonyx.fields.drafts.schemas.grammar import Grammar
    from sardonyx.fields.drafts.schemas.loading import load
    from sardonyx.fields.drafts.schemas.roots import chosen_roots, sampled_roots

    schemas, notes = load(files)
    samples = draft.outline(record) if draft.documents else None
    grammar = Grammar(schemas, samples.namespaces if samples else {})
    roots = sampled_roots(grammar, draft.roots, notes) if samples else chosen_roots(grammar, root or record, notes)
    outline = expand(grammar, roots, samples)
    outline.notes[:0] = notes
    return outline
