"""The ids of uploaded documents that stay in Arrow, as `DocumentPreparer.read` gives them under `UPLOADS`."""

from __future__ import annotations

import secrets
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx._core import concatenated, content_ids
from sardonyx.inputs.columns import DocumentColumns, stretches
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.given_times import TimeForm, form_of
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.model import Document, to_microseconds
from sardonyx.profiles import Profile
from sardonyx.profiles.columns import stated_ids
from sardonyx.publishing.identity import LONGEST_STEM, Incoming, ProfileOf, facts_of, longer_id
from sardonyx.publishing.references import References
from sardonyx.settings import Limits

__all__ = ["as_objects", "identified", "undisputed_parts", "with_originals", "with_stated_ids"]


def identified(documents: DocumentColumns, retry_keys: pa.Array | None, *, are_events: bool) -> DocumentColumns:
    """Give the documents with null ids their `content_id`, or their `event_name`. Either all have a key, or none."""
    if not (count := documents.ids.null_count):
        return documents
    is_unnamed = documents.ids.is_null()
    if are_events and retry_keys is None:
        digits = pa.py_buffer(secrets.token_hex(16 * count).encode())
        names = pa.Array.from_buffers(pa.binary(32), count, [None, digits]).cast(pa.large_binary())
    else:
        names = content_ids(documents.payloads.filter(is_unnamed)).fill_null("")
        if are_events and retry_keys is not None:
            keys = concatenated([retry_keys.filter(is_unnamed), "\n", names.cast(pa.large_string())])
            names = content_ids(keys.view(pa.large_binary()))
    return replace(documents, ids=pc.replace_with_mask(documents.ids, is_unnamed, names.cast(pa.large_string())))


def with_stated_ids(
    documents: DocumentColumns, is_unnamed: pa.BooleanArray, profile: Profile, limits: Limits
) -> DocumentColumns:
    """`identified` documents with their trees and `facts`. The unnamed documents get the ids that they state."""
    documents = documents.with_trees(limits)
    stated = stated_ids(profile, documents.payloads, documents.trees or ())
    is_read = pc.and_(is_unnamed, pc.less_equal(documents.sizes(), limits.document_bytes))
    has_stated_id = pc.and_kleene(is_read, stated.ids.is_valid())
    ids, origins = pc.if_else(has_stated_id, stated.ids, documents.ids), pc.dictionary_encode(stated.origins)
    suffixes = pa.array(map(fingerprint, origins.dictionary.to_pylist()), pa.large_string()).take(origins.indices)
    hashes = content_ids(documents.payloads).cast(pa.large_string()) if has_stated_id.true_count else documents.ids
    facts = {
        "former_id": pc.if_else(has_stated_id, hashes, None),
        "longer_id": pc.if_else(has_stated_id, concatenated([ids, "~", suffixes]), None),
        "is_recognised": stated.is_recognised,
    }
    return replace(documents, ids=ids, facts=pa.record_batch(facts | stated.key_texts))


def with_originals(documents: DocumentColumns, by_row: Mapping[int, Sequence[Document]]) -> DocumentColumns:
    """Replace some rows, given in ascending order, by the documents that `DocumentPreparer.read` has made of each."""

    def pieces(column: Any, value_of: Callable[[Document], object]) -> Iterator[Any]:
        start = 0
        for row, originals in by_row.items():
            yield from (column[start:row], list(map(value_of, originals)))
            start = row + 1
        yield column[start:]

    def merged(column: pa.Array, value_of: Callable[[Document], object]) -> pa.Array:
        return pa.concat_arrays([pa.array(piece, column.type) for piece in pieces(column, value_of)])

    if (facts := documents.facts) is not None:
        facts = pa.record_batch({name: merged(facts[name], partial(_fact, name)) for name in facts.schema.names})
    forms = documents.time_forms or pa.repeat(pa.scalar(TimeForm.INSTANT, pa.uint8()), len(documents))
    forms = merged(forms, lambda own: form_of(own.timestamp) if own.timestamp else TimeForm.INSTANT)
    return replace(
        documents,
        ids=merged(documents.ids, lambda own: own.document_id),
        payloads=merged(documents.payloads, lambda own: as_bytes(own.payload)),
        times_us=merged(documents.times_us, lambda own: own.timestamp and to_microseconds(own.timestamp)),
        time_forms=forms if pc.max(forms).as_py() else None,
        trees=documents.trees and list(chain(*pieces(documents.trees, lambda _: None))),
        facts=facts,
        originals=list(chain(*pieces([None] * len(documents), lambda own: own))),
    )


def _fact(name: str, original: Document) -> object:
    """An original's value in a column of `facts`. It counts as unrecognised, so that it is published as an object."""
    if name in ("former_id", "longer_id") and isinstance(original, Incoming) and original.has_stated_id:
        return original.former_id if name == "former_id" else longer_id(original)
    return False if name == "is_recognised" else None


def undisputed_parts(documents: DocumentColumns, references: References) -> Iterator[tuple[DocumentColumns, bool]]:
    """Documents `with_stated_ids` in parts. True marks a part in which no document can be renamed or get a warning."""
    assert documents.facts is not None
    facts, stream = documents.facts, documents.stream
    has_stated_id = facts["former_id"].is_valid()
    names = [pc.if_else(has_stated_id, documents.ids, None), facts["former_id"], facts["longer_id"]]
    counted = pc.value_counts(pa.concat_arrays([documents.ids, *names[1:]]).drop_null())
    repeated = counted.field("values").filter(pc.greater(counted.field("counts"), 1))
    asked = pa.concat_arrays(names).drop_null().to_pylist()
    held = [*references.lookup.known_ids(stream, asked), *references.outlines(stream, asked)]
    taken = pa.concat_arrays([repeated, pa.array(held, pa.large_string())])
    is_disputed = pc.or_(pc.invert(facts["is_recognised"]), pc.greater(pc.binary_length(documents.ids), LONGEST_STEM))
    for each in (documents.ids, *names[1:]):
        is_disputed = pc.or_(is_disputed, pc.is_in(each, taken))
    for rows, is_long in stretches(len(documents), pc.indices_nonzero(is_disputed).to_pylist()):
        yield documents[rows], is_long


def as_objects(documents: Sequence[Document], profile_of: ProfileOf) -> list[Document]:
    """Documents as a list. Unlike `list`, it keeps what `disambiguate` needs of the documents `with_stated_ids`."""
    if not isinstance(documents, DocumentColumns) or documents.facts is None:
        return list(documents)
    profile, former_ids = profile_of(documents.stream), documents.facts["former_id"].to_pylist()
    return [_incoming(*each, profile) for each in zip(documents, former_ids, strict=True)]


def _incoming(document: Document, former_id: str | None, profile: Profile | None) -> Incoming:
    if isinstance(document, Incoming):
        return document
    given = (document.document_id, document.payload, document.stream, document.timestamp)
    facts = facts_of(document, profile)
    return Incoming(*given, facts, former_id is not None, former_id=former_id, arrival=document.arrival)
