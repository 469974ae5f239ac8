"""The fields of a conversion that was given none: drafted from a sample, and extended by later documents."""

from __future__ import annotations

import logging
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial

import pyarrow as pa

from sardonyx.errors import SettingsError
from sardonyx.fields import Fields
from sardonyx.fields.drafts import Columns, Draft, Naming, find_dump
from sardonyx.fields.drafts.dumps import WholeFiles, selects_any_child, with_roots
from sardonyx.fields.drafts.outline import MOST_KINDS
from sardonyx.fields.drafts.path_names import stable_prefix
from sardonyx.fields.drafts.schemas import Schemas
from sardonyx.inputs.documents import FileReader
from sardonyx.inputs.file_batches import Batch
from sardonyx.inputs.files import with_hints
from sardonyx.inputs.items import each_document
from sardonyx.inputs.repair import Repairer
from sardonyx.model import DeadLetter, Document
from sardonyx.settings import Limits
from sardonyx.tables.converter import Converter
from sardonyx.tables.layouts import Layout, LinkedTables, OneTable
from sardonyx.tables.sources import Source

__all__ = ["Drafter", "new_draft"]

_RECORD_ID = re.compile("[@#][0-9]+$")
_MOST_PATHS, _MOST_FACTS = 20_000, 400
"""How many paths, and facts about each, lead to a look at a document. Names that are data would have no end."""
_NUMBER_SPELLINGS = {"comma", "grouped", "point", "tenth", "padded_tenth"}
"""The spellings that decide whether `20.000` and `1.10` are drafted as numbers."""


def new_draft(limits: Limits, naming: Naming) -> Draft:
    """An empty draft. For names by path, it does not depend on the order of the documents."""
    new = partial(Draft, limits, null_values=naming.null_values, all_strings=naming.all_strings)
    return new(stable_prefix, is_exact=True) if naming.style == "path" else new()


class Drafter:
    """Owns the draft of one conversion. Not thread-safe.

    Looking at a document in Python takes far longer than converting it. So the first pass converts with
    `surveying_fields`, for which the core reports the features of the documents that the draft does not foresee, and
    `learn` adds only the first document with each feature.
    """

    def __init__(
        self, source: Source, reader: FileReader, schemas: Sequence[str], samples: int, naming: Naming
    ) -> None:
        """Draft from the first documents and the schemas, if any.

        Raises `SettingsError` if there is nothing to draft from, and `MissingExtraError`.
        """
        if samples < 1:
            raise SettingsError(f"samples is {samples}; it must be at least 1")
        self._is_exact = naming.style == "path"
        self._dump = find_dump(source.heads(), reader, naming.explode, is_stable=self._is_exact, linked=naming.linked)
        if self._dump is not None:
            reader = replace(reader, record=self._dump.record, is_whole=WholeFiles(self._dump.record, True))
            naming = replace(naming, dump=self._dump)
        elif reader.record and selects_any_child(reader.record):
            reader = replace(reader, is_whole=WholeFiles(reader.record, False, includes_named_roots=self._is_exact))
        self._reader, self._naming, self._draft = reader, naming, new_draft(reader.limits, naming)
        documents = self._to_learn(each_document(source.sample(reader)))
        letters = self._draft.sample(documents, samples)
        while not (self._draft.documents or source.is_pipe) and (later := next(documents, None)) is not None:
            self._draft.sample(iter([later]))
        if not self._draft.documents and not schemas:
            cause = f": {with_hints(letters[0], reader)}" if letters else ""
            cause = cause or (f": no file has an element {reader.record!r}" if reader.record else "")
            raise SettingsError(f"no document could be read, so there is nothing to draft the fields from{cause}")
        self._sampled_documents = self._draft.documents + len(letters)
        self.covers_input = not (source.is_pipe or self._draft.has_cut_document) and next(documents, None) is None
        """Whether the draft has learnt from all documents."""
        self._schemas = Schemas(schemas) if schemas else None
        self._facts: defaultdict[tuple[str, str], set[str]] = defaultdict(set)
        self.columns = self._drafted_columns()
        self._spellings = self.columns.spellings()
        self._first_notes = self.columns.outline.notes
        if not self._is_exact:
            self._draft.keep_fields()

    def converter(self, arrival: datetime, *, names_flags: bool = False) -> Converter:
        """The converter for the current `columns`. It explodes nothing while these lack the array."""
        fields, explode = self.columns.fields(), self.columns.explode if self.columns.can_explode else None
        layout = LinkedTables(fields, fields._record) if self._naming.linked else OneTable(fields, explode)
        return Converter(fields, layout, self._reader, arrival, names_flags)

    def surveying_fields(self, fields: Fields) -> Fields:
        """The fields of the current `columns`, made to report the findings for `learn`."""
        if self._is_exact:
            return fields._surveying("exact", self.columns.tentative_fields())
        return fields._surveying("rescued")

    def learn(self, batch: Batch, features: pa.Table) -> bool:
        """Add the documents of a batch that have new features. Returns whether the `columns` have changed."""
        rows = set()
        for row, kind, field, path, fact in zip(
            *features.select(["document", "kind", "field", "message", "value"]).to_pydict().values(), strict=True
        ):
            if kind == "detail":
                if path in _NUMBER_SPELLINGS and (field, path) not in self._spellings:
                    self._spellings[field, path] = fact
                    rows.add(row)
            elif (field, path) in self._facts or len(self._facts) < _MOST_PATHS:
                facts = self._facts[field, path]
                if fact not in facts and len(facts) < _MOST_FACTS:
                    facts.add(fact)
                    rows.add(row)
        if not rows:
            return False
        for document in self._to_learn(map(batch.__getitem__, sorted(rows))):
            self._draft.sample(iter([document]), bounds_bytes=False)
        self._draft.has_cut_document = False
        earlier, self._naming = (
            self.columns,
            replace(self._naming, known={**self._naming.known, **self.columns.names()}),
        )
        self.columns = self._drafted_columns()
        if (earlier.specs(), earlier.outline.namespaces) != (self.columns.specs(), self.columns.outline.namespaces):
            self._spellings = self.columns.spellings()
            return True
        earlier.outline.notes = self.columns.outline.notes
        earlier.outline.remarks = self.columns.outline.remarks
        self.columns = earlier  # even the order of columns stays
        return False

    def remedy(self, documents: int) -> str:
        """The remedy for the values that a pass over so many documents has rescued."""
        if self.covers_input or (documents <= self._sampled_documents and not self._draft.has_cut_document):
            return (
                "they fit no drafted column, or the type of their column would change their text. To give them a "
                "column, edit the draft that --save-fields writes"
            )
        return (
            f"the draft knows only the first {self._sampled_documents:,} of {documents:,} documents, since a pipe or a "
            "stream is read only once: raise --samples, or convert files to files, which extends the draft"
        )

    def messages(self, layout: Layout) -> Iterator[tuple[int, str]]:
        """The messages for the end of a pass, with their levels."""
        yield from ((logging.WARNING, note) for note in self.columns.outline.notes if note not in self._first_notes)
        if len(self._facts) >= _MOST_PATHS:
            message = f"the input has over {_MOST_PATHS:,} paths, and the draft was not extended for the later ones"
            yield logging.WARNING, message
        if self._dump is not None and self._dump.header:
            keys = " and ".join(layout.file_keys.names) if isinstance(layout, LinkedTables) else "the offset in the ids"
            message = (
                f"the files are split into records, so each <{self._dump.header}> is a row of its own, and the records "
                f"after it lack its values. Join a record to the last header before it, by {keys}"
            )
            yield logging.WARNING, message
        if (roots := len(self._draft.roots)) > MOST_KINDS:
            yield logging.INFO, f"the records have {roots:,} different names, so they share their columns"
        yield from ((logging.INFO, message) for message in (*self.columns.outline.remarks, *self.columns.advice()))

    def _to_learn(self, documents: Iterable[Document | DeadLetter]) -> Iterator[Document | DeadLetter]:
        """The repaired documents that may shape the draft.

        Beside records without ancestors, a whole file such as `<posts>none</posts>` would become a second kind, and
        move their columns. Under the user's own record, its attributes would take the short names of other columns. The
        values of such a file are rescued instead.
        """
        may_move_columns = not self._reader.has_ancestors or (self._dump is None and not self._is_exact)
        if self._reader.is_whole is not None and may_move_columns:
            documents = (doc for doc in documents if isinstance(doc, DeadLetter) or _RECORD_ID.search(doc.document_id))
        return Repairer(self._reader.limits).documents(documents)

    def _drafted_columns(self) -> Columns:
        record = self._reader.record if self._dump is None else with_roots(self._dump.record, self._draft.roots)
        outline = self._schemas.outline(self._draft, record) if self._schemas else self._draft.outline()
        return Columns(replace(outline, record=record), self._naming)
