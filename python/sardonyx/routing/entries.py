"""The entries of an aggregated table, as JSON: a routing query, and the links and roots that it counts for.

Beside the columns of `interests.QUERIES`, an entry may have `for` or `not_for`, lists of the announcing site's
neighbours. Where links form cycles it may have `roots`: the fingerprint of the links, and a hexadecimal bit set of the
sites whose documents it counts for.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from json.encoder import encode_basestring_ascii
from typing import Any

import pyarrow as pa
from pydantic_core import from_json

from sardonyx.routing.interests import EVERYTHING, QUERIES
from sardonyx.routing.sites import Sites
from sardonyx.subscriptions import tabular

__all__ = [
    "SILENT",
    "SILENT_KEY",
    "Entries",
    "for_site",
    "key_of",
    "read",
    "read_text",
    "roots_of",
    "rows_of",
    "scope",
    "table_of",
    "text_of",
    "texts_of",
]

Entries = Mapping[str, bytes | None]
"""Changed entries by key; None for one that is withdrawn."""

_LARGEST = 800_000
"""Kafka refuses records of a million bytes."""
_FILTER = {"query": str, "language": str, "namespaces": str, "ignore_namespaces": bool}
_TYPES = {name: bool if name in tabular.FLAGS else str for name in QUERIES.names}
_UNSAID = ("subscription_id", "notify_empty")
_STRING = rb'"(?:[ !#-\[\]-~]++|\\["\\bfnrt]|\\u(?!00[0-7]|d[89a-f])[0-9a-f]{4})*+"'
"""A string as `json.dumps` spells it, without surrogates and rare control characters."""
_USUAL = re.compile(
    rb'(\{"query": %b(?:, "ignore_namespaces": true)?(?:, "namespaces": %b)?(?:, "needs": %b)?)'
    rb'((?:, "sharper": (%b))?(?:, "steps": %b)?(?:, "stream": %b)?)'
    rb'(?:, ("(?:not_)?for": \[[^\]]{0,4000}\]))?(, "roots": "[0-9a-f:]*")?\}' % ((_STRING,) * 6)
)
"""An entry as an `Aggregator` writes it, which needs no respelling. `roots` sorts between the first two groups."""
_ROOTS = re.compile(r', "roots": "([0-9a-f:]*)"(?=(?:, "\w+": %s)*\}$)' % _STRING.decode())  # noqa: UP031


def text_of(row: Mapping[str, Any]) -> str:
    """A routing query without its id, in one spelling.

    >>> text_of({"subscription_id": "1", "query": "/a", "language": "xpath", "stream": None})
    '{"query": "/a"}'
    """
    said = {name: value for name, value in row.items() if value is not None and value is not False}
    for name in _UNSAID:
        said.pop(name, None)
    if said.get("language") == "xpath":
        del said["language"]
    text = json.dumps({"query": said.pop("query"), **dict(sorted(said.items()))})
    if len(text) <= _LARGEST:
        return text
    return text_of({**row, "sharper": None} if row.get("sharper") else {"query": EVERYTHING})


def texts_of(queries: pa.Table) -> list[str]:
    """`text_of` for each row of a table with columns of `interests.QUERIES`."""
    texts = [f'{{"query": {text}' for text in map(encode_basestring_ascii, queries["query"].to_pylist())]
    for name in sorted(set(queries.column_names).difference(_UNSAID, ["query"])):
        values = queries[name].to_pylist()
        said = {
            value: f', "{name}": {json.dumps(value)}'
            for value in set(values)
            if value is not None and value is not False and (name, value) != ("language", "xpath")
        }
        if said:
            texts = [text + said.get(value, "") for text, value in zip(texts, values, strict=True)]
    return [text + "}" if len(text) < _LARGEST else text_of(json.loads(text + "}")) for text in texts]


def rows_of(texts: Iterable[str]) -> list[dict[str, Any]]:
    """The fields of valid entries."""
    rows: list[dict[str, Any]] = json.loads(f"[{','.join(texts)}]")
    return rows


def table_of(rows: Sequence[Mapping[str, Any]], ids: Sequence[str]) -> pa.Table:
    """Routing queries in `interests.QUERIES`, with these ids."""
    given = set[str]().union(*rows)
    columns = [
        pa.array([row.get(name) for row in rows], kind) if name in given else pa.nulls(len(rows), kind)
        for name, kind in zip(QUERIES.names[1:], QUERIES.types[1:], strict=True)
    ]
    return pa.table([pa.array(ids, pa.string()), *columns], schema=QUERIES)


def key_of(text: str) -> str:
    """The key of a query's entry."""
    return hashlib.blake2b(text.encode(), digest_size=12).hexdigest()


SILENT = text_of({"query": EVERYTHING, "silent": True}).encode()
"""Stands for a site that has announced no table, and so gets everything."""
SILENT_KEY = key_of(SILENT.decode())


def scope(roots: int, site: str, sites: Sites) -> str:
    """The fields that restrict an entry of `site` to the documents of these roots, each after a comma."""
    links = {other: sites.roots(other, site) for other in sites.neighbours[site]}
    takers = [other for other, inbound in links.items() if inbound & roots]
    others = [other for other, inbound in links.items() if not inbound & roots]
    fields: dict[str, object] = {}
    if others:
        fields = {"for": takers} if len(takers) < len(others) else {"not_for": others}
    if any(links[other] & ~roots for other in takers):
        fields["roots"] = f"{sites.fingerprint}:{roots:x}"
    return f", {json.dumps(fields)[1:-1]}" if fields else ""


def for_site(value: bytes | None, site: str) -> bytes | None:
    """A neighbour's entry without the lists of sites; None if it is not for `site`. Raises `ValueError` if invalid.

    >>> for_site(b'{"query": "/a", "not_for": ["oslo"]}', "paris"), for_site(b'{"query": "/a", "for": []}', "paris")
    (b'{"query": "/a"}', None)
    """
    if value is None:
        return None
    try:
        if len(value) <= _LARGEST and (usual := _USUAL.fullmatch(value)):
            start, end, sharper, sites, roots = usual.groups(b"")
            if sites and not _is_listed_for(sites, site):
                return None
            if not sharper or _is_known_filter(from_json(from_json(sharper))):
                return start + roots + end + b"}"
        row = json.loads(value)
        if not _is_for(row, site):
            return None
        _check(row, _TYPES)
        if "sharper" in row and not _is_known_filter(json.loads(row["sharper"])):
            del row["sharper"]
        return text_of(row).encode()
    except (TypeError, AttributeError, LookupError, RecursionError) as error:
        raise ValueError(f"invalid routing query: {error!r}") from None


def _is_for(row: dict[str, Any], site: str) -> bool:
    """Takes the lists of sites out of `row`."""
    return site not in row.pop("not_for", ()) and site in row.pop("for", (site,))


@lru_cache(maxsize=1024)
def _is_listed_for(field: bytes, site: str) -> bool:
    return _is_for(json.loads(b"{%b}" % field), site)


def _is_known_filter(sharper: Mapping[str, Any]) -> bool:
    _check(sharper, _FILTER)
    return sharper.keys() <= _FILTER.keys()


def _check(row: Mapping[str, Any], types: Mapping[str, type]) -> None:
    for name, value in row.items():
        if value is not None and not isinstance(value, types.get(name, object)):
            raise TypeError(f"{name} is {value!r}")
        if isinstance(value, str):
            value.encode()  # Arrow refuses lone surrogates


def read(value: bytes, site: str, neighbour: str, sites: Sites) -> tuple[dict[str, Any], int]:
    """The query of an entry that `for_site` gave, and the roots for which `site` sends `neighbour` its documents."""
    row: dict[str, Any] = json.loads(value)
    return row, sites.roots(site, neighbour) & roots_of(row.pop("roots", ""), sites)


def read_text(value: bytes, sites: Sites) -> tuple[str, int]:
    """The `text_of` and the `roots_of` of an entry that `for_site` gave."""
    text = value.decode()
    if '"roots"' not in text:
        return text, -1
    if usual := _ROOTS.search(text):
        return text[: usual.start()] + text[usual.end() :], roots_of(usual[1], sites)
    row = json.loads(text)
    return text_of(row | {"roots": None}), roots_of(row.get("roots"), sites)


def roots_of(field: object, sites: Sites) -> int:
    """The bit set that an entry's field `roots` restricts it to; -1, which has all bits, if it does not."""
    fingerprint, _, bits = str(field).partition(":")
    if fingerprint == sites.fingerprint:  # else the bits stand for other sites
        with suppress(ValueError):
            return int(bits, 16)
    return -1
