"""Documents as JSON lines."""

from __future__ import annotations

import json
import re
from collections.abc import Container, Iterator, Mapping
from itertools import islice
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
from pydantic import TypeAdapter, ValidationError
from pydantic_core import SchemaValidator, core_schema, from_json

from sardonyx._core import json_lines, parse_timestamps
from sardonyx.inputs.columns import DocumentColumns
from sardonyx.inputs.encoding import PLAIN_UTF8
from sardonyx.inputs.given_times import forms_of, localized, parse_given_time
from sardonyx.model import Document, to_microseconds
from sardonyx.service.problems import Problem

__all__ = ["MEDIA_TYPES", "count_lines", "read_columns", "read_lines"]

MEDIA_TYPES = ("application/x-ndjson", "application/jsonl", "application/json-lines")

_ADVICE = "; if each line is a JSON document, add ?record=* (that needs broker.limits.json_documents)"
_NOT_BLANK = re.compile(rb"\S")
_LONG_BYTES = 1024 * 1024
_USUAL_START = b"^(?:%s)" % PLAIN_UTF8.pattern
_FLAT = re.compile(rb'(?:[^"]{0,1000}"[^"\\]*+(?:\\.[^"\\]*+)*+"){1,8}[^"]{0,1000}')
_FIELDS = TypeAdapter(dict[str, bytes | None])
_OPTIONAL = ("document_id", "timestamp", "idempotency_key")
_TEXT = core_schema.typed_dict_field(core_schema.str_schema(), required=False)
_USUAL = SchemaValidator(
    core_schema.typed_dict_schema(
        {"payload": core_schema.typed_dict_field(core_schema.bytes_schema()), **dict.fromkeys(_OPTIONAL, _TEXT)},
        extra_behavior="forbid",
    )
)
"""Gives a payload as bytes: text would be decoded, only to be encoded again for matching and for the store."""


def _spans(body: bytes) -> Iterator[tuple[int, int]]:
    """Start and end of each non-blank line. `find` is vectorised, unlike a regular expression."""
    end = 0
    while first := _NOT_BLANK.search(body, end):
        if (end := body.find(b"\n", first.end())) < 0:
            end = len(body)
        yield first.start(), end


def count_lines(body: bytes, limit: int) -> int:
    """The number of non-blank lines; counting stops beyond `limit`."""
    return sum(1 for _ in islice(_spans(body), limit + 1))


def read_columns(
    body: bytes,
    stream: str,
    most_lines: int,
    document_bytes: int = _LONG_BYTES,
    time_zone: str | Mapping[str, str] | None = None,
) -> tuple[DocumentColumns, pa.Array] | None:
    """The documents of `read_lines` and their keys in Arrow, with nulls where these are missing; None if unsure.

    An unusual line has a null payload, and is left to `read_lines`.
    """
    if (found := _fields_of_lines(body, most_lines)) is None:
        return None
    texts, ids, moments, keys = found
    if any(pc.greater(pc.binary_length(each), _LONG_BYTES).true_count for each in (ids, moments, keys)):
        return None
    try:
        times_us, forms = _read_times(moments, stream, time_zone)
    except ValueError:
        return None
    payloads = texts.view(pa.large_binary())
    is_short = pc.less_equal(sizes := pc.binary_length(texts), min(document_bytes, _LONG_BYTES))
    is_unusual = pc.invert(pc.and_(pc.match_substring_regex(payloads, _USUAL_START), is_short))
    if is_unusual.true_count:
        if pc.sum(sizes.filter(is_unusual)).as_py() > 4 * _LONG_BYTES:  # they would be held in both forms
            return None
        payloads = pc.if_else(is_unusual, None, payloads)
    ids, keys = (pc.if_else(pc.equal(each, ""), None, each) for each in (ids, keys))
    return DocumentColumns(ids, payloads, times_us, stream, time_forms=forms), keys


def _fields_of_lines(body: bytes, most_lines: int) -> list[pa.Array] | None:
    """The payloads, ids, times and keys. The core reads three fields: keys if the first line has one, or else ids."""
    has_keys = body.find(b'"idempotency_key"', *next(_spans(body), (0, 0))) >= 0
    found = json_lines(body, ("payload", "idempotency_key" if has_keys else "document_id", "timestamp"), most_lines)
    if found is None:
        return None
    texts, names, moments = found
    missing = pa.nulls(len(texts), pa.large_string())
    return [texts, missing, moments, names] if has_keys else [texts, names, moments, missing]


def _read_times(
    texts: pa.Array, stream: str, time_zone: str | Mapping[str, str] | None
) -> tuple[pa.Array, pa.Array | None]:
    """Timestamps in microseconds, and their forms. Raises `ValueError` for a text that is no time."""
    if (instants_us := parse_timestamps(texts)) is not None:
        return instants_us, None
    distinct = pc.dictionary_encode(texts, null_encoding="encode")
    moments = [
        None if text is None else localized(parse_given_time(text), time_zone, stream)
        for text in distinct.dictionary.to_pylist()
    ]
    times_us = pa.array([each and to_microseconds(each) for each in moments], pa.int64())
    forms = forms_of(moments)
    return times_us.take(distinct.indices), forms and forms.take(distinct.indices)


def read_lines(
    body: bytes,
    stream: str,
    document_bytes: int,
    rows: Container[int] | None = None,
    time_zone: str | Mapping[str, str] | None = None,
) -> Iterator[tuple[Document, str | None]]:
    """The document and the idempotency key of each non-blank line, or only of some `rows`. Raises `Problem`.

    A missing id is empty.
    """
    for start, end in (span for row, span in enumerate(_spans(body)) if rows is None or row in rows):
        try:
            is_long = end - start > _LONG_BYTES
            fields = (
                _long_line(body[start:end], document_bytes) if is_long else _short_line(body[start:end], document_bytes)
            )
            payload, name = fields.pop("payload"), fields.pop("document_id", None)
            moment = fields.pop("timestamp", None)
            if not isinstance(key := fields.pop("idempotency_key", None), str | None):
                raise TypeError("`idempotency_key` must be a string")
            if fields:
                raise ValueError(f"unknown field {next(iter(fields))[:100]!r}{_ADVICE}")
            if payload is None and not name:
                raise KeyError
            timestamp = None if moment is None else localized(parse_given_time(str(moment)), time_zone, stream)
            yield Document(name or "", payload, stream, timestamp), key or None
        except (ValueError, TypeError, AttributeError, KeyError, RecursionError) as error:
            reason = f"`payload` is missing{_ADVICE}" if isinstance(error, KeyError) else str(error)
            number = body.count(b"\n", 0, start) + 1
            raise Problem(422, "invalid_line", f"line {number}: {reason}", line=number) from None


def _short_line(line: bytes, document_bytes: int) -> Any:
    try:
        fields = _USUAL.validate_json(line)
        if PLAIN_UTF8.match(fields["payload"]) and len(fields["payload"]) <= document_bytes:
            return fields
    except ValidationError:
        pass
    try:
        return from_json(line, cache_strings="keys")
    except ValueError:
        return json.loads(line)  # slower, but it accepts a byte order mark and lone surrogates


def _long_line(line: bytes, document_bytes: int) -> dict[str, Any]:
    """Parse without building what will be refused: arrays take 24 times their text, a `str` up to 4 times."""
    if not _FLAT.fullmatch(line):
        raise ValueError("it must be a JSON object whose fields, such as `payload`, are strings")
    try:
        fields = _FIELDS.validate_json(line.removeprefix(b"\xef\xbb\xbf"))
    except ValidationError as error:
        raise ValueError(error.errors(include_input=False)[0]["msg"]) from None
    if any(len(value or b"") > _LONG_BYTES for name, value in fields.items() if name != "payload"):
        raise ValueError("only `payload` may be this long")
    return {
        name: value if value is None or len(value) > document_bytes else value.decode()
        for name, value in fields.items()
    }
