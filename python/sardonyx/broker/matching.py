"""The calls of a broker that answer for filters and transformations, and change no state."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from datetime import datetime
from typing import Any, Literal, overload
from warnings import warn

lazy import pyarrow as pa

from sardonyx.broker.internals import BrokerInternals
from sardonyx.errors import DocumentError
from sardonyx.fields import GivenFields, SomeFields
from sardonyx.inputs import payloads
from sardonyx.inputs.payloads import GivenDocument
from sardonyx.model import Document, MatchedNode
from sardonyx.reports import MatchReport, MatchResult
lazy from sardonyx.fields.tally import FieldTally

__all__ = ["BrokerMatching"]


class BrokerMatching(BrokerInternals):
    """The members of `Broker` that match documents without running joins."""

    @overload
    def match(self, document: GivenDocument, nodes: Literal[False] = False, *, fields: None = None) -> list[str]: ...
    @overload
    def match(self, document: GivenDocument, nodes: Literal[True], *, fields: None = None) -> list[MatchResult]: ...
    @overload
    def match(self, document: GivenDocument, *, fields: SomeFields) -> tuple[list[str], dict[str, Any]]: ...
    def match(
        self, document: GivenDocument, nodes: bool = False, *, fields: GivenFields = None
    ) -> list[str] | list[MatchResult] | tuple[list[str], dict[str, Any]]:
        """The ids of the filters and transformations that a document satisfies, sorted. Joins need `publish`.

        With `nodes`, each comes with the nodes that its query selected. `transform` gives the results of
        transformations. Raises `DocumentError` if the document cannot be processed, `OSError` for an unreadable file,
        and `CostLimitError` if the nodes exceed `Limits.output_bytes` or a query costs too much (`match_batch` reports
        that query, and evaluates all others).

        With `fields`, as in `match_batch`, it returns a pair: the ids, and the value of each field by name. A value
        that cannot be cast raises `CastError`; `publish` reports it, and returns all others. Raises `TypeError` for
        both `nodes` and `fields`.

        >>> broker = Broker()
        >>> broker.register("cheap", "/shop/item[price < 10]")
        >>> broker.match("<shop><item><price>5</price></item></shop>", nodes=True)[0].nodes[0].path
        '/shop/item'
        >>> broker.match("<shop><item><price>5</price></item></shop>", fields={"price": ("//price", "int")})
        (['cheap'], {'price': 5})
        """
        if type(document) is not bytes:
            document = payloads.converted(document, self._settings.limits)
        if fields is not None:
            if nodes:
                raise TypeError("match gives either nodes or fields; call it once for each")
            typed = self._fields.compiled(fields)
            return (self.match(document), {}) if typed is None else self._match_with_fields(document, typed)
        if nodes:
            return self._first_nodes(document, sys.maxsize)
        payload, stream, _, arrival = payloads.single(document)
        try:
            ids = self._index.match(payload, stream, self._matcher, arrival)
        except DocumentError as error:
            return self.match(self._repaired(document, error))
        if self._is_watching:
            self._note_answer("match", payload, stream, ids)
        return ids

    def _first_nodes(self, document: Document | bytes | str, most: int) -> list[MatchResult]:
        """The matches, each with at most so many of its nodes. Previews need only the first."""
        payload, stream, _, arrival = payloads.single(document)
        try:
            found = self._index.match_nodes(payload, stream, self._matcher, most, arrival)
        except DocumentError as error:
            return self._first_nodes(self._repaired(document, error), most)
        if self._is_watching:
            self._note_answer("match", payload, stream, found)
        return [MatchResult(who, tuple(MatchedNode(**node) for node in own)) for who, own, _ in found]

    def transform(self, document: GivenDocument) -> dict[str, str]:
        """The results of the transformations for a document: XML text by subscription id, in the order of the ids.

        A subscription that selects nothing of the document has no entry, unless it has `notify_empty`. Raises
        `DocumentError`, and `DynamicError` or `CostLimitError` if one of the transformations fails (`match_batch`
        reports that one and evaluates all others).

        >>> broker = Broker()
        >>> query = "<cheap>{for $i in /shop/item where $i/price < 10 return $i/name}</cheap>"
        >>> broker.register("cheap", query, language="xquery")
        >>> broker.transform("<shop><item><name>pen</name><price>5</price></item></shop>")
        {'cheap': '<cheap><name>pen</name></cheap>'}
        >>> broker.transform("<shop><item><name>pen</name><price>50</price></item></shop>")
        {}
        """
        if type(document) is not bytes:
            document = payloads.converted(document, self._settings.limits)
        payload, stream, _, arrival = payloads.single(document)
        try:
            results = dict(self._index.transform(payload, stream, arrival))
        except DocumentError as error:
            return self.transform(self._repaired(document, error))
        if self._is_watching:
            self._note_answer("transform", payload, stream, results)
        return results

    def match_batch(
        self,
        documents: Any,
        *,
        streams: Sequence[str | None] | None = None,
        threads: int | None = None,
        arrival: datetime | Sequence[datetime] | None = None,
        shares: int = 1,
        fields: GivenFields = None,
    ) -> MatchReport:
        """Match many documents at once, on several threads and without the GIL. Joins need `publish_batch`.

        `documents` is an iterable of documents, such as `read_documents` gives; a column of Arrow, pandas or Polars; or
        a table or dict of columns. Its columns are the fields of `Document`: `payload` (binary or string), and
        optionally `document_id` and `stream` (string), `timestamp` and `arrival` (timestamp). Raises `TypeError` for
        anything else. A document that cannot be read or processed is a row of the report's `errors`.

        `streams` has the stream of each document, in place of its own. `arrival` is their `Document.arrival`, if they
        have none: one for all or one for each; by default the clock is read once.
        `fields` is a `Fields`, its mapping or its file: typed columns that the same parse reads into the report's
        `fields`. Raises `SettingsError` for a wrong field, and warns of a field that is in none of the documents.

        >>> broker = Broker()
        >>> broker.register("1", "/a")
        >>> report = broker.match_batch([b"<a/>", b"<b/>", b"<a>"])
        >>> report.ids(), report.errors["document"].to_pylist()
        ([['1'], [], []], [2])
        >>> broker.match_batch([b"<a n='7'/>", b"<b/>"], fields={"n": ("/a/@n", "int")}).fields.to_pydict()
        {'n': [7, None]}
        """
        typed = self._fields.compiled(fields)
        columns = payloads.as_arrow(documents)
        if isinstance(columns, pa.Table):
            report = self._batches.match_table(columns, streams, arrival, threads, shares, typed)
        else:
            given = documents if columns is None else columns
            report = self._batches.match(given, streams, arrival, threads, self._index.view(), shares, None, typed)
        if self._is_watching:
            self._warn_of_joins("match_batch")
        self._losses.match_report(report)
        if typed is not None:
            tally = FieldTally(typed)
            tally.add(report.fields, report.errors, report.field_errors)
            tally.share_seen_paths(self._seen_field_paths)
            has_unseen_fields = bool(tally.unseen)
            for warning in tally.warnings():
                warn(warning, stacklevel=2)
            if has_unseen_fields and (change := tally.namespace_change()) and change.explains_missing_fields:
                warn(f"the values of documents were rescued: {change}", stacklevel=2)
            report.rescued_paths.update(tally.rescued_paths(None))
        return report
