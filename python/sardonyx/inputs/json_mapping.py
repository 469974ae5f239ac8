"""Shows a JSON document as queries see it."""

from __future__ import annotations

from sardonyx import _core
from sardonyx.settings import Limits

__all__ = ["json_as_xml"]


def json_as_xml(payload: bytes | str, limits: Limits | None = None) -> str:
    """The tree of a JSON document as XML, which shows the names that queries must use. Thread-safe.

    An XML document is written out again. `limits.json_documents` need not be on. Raises `DocumentError` if the document
    is malformed or beyond the `limits`.

    >>> json_as_xml('{"@id": 7, "tags": ["a", "b"], "flux": 1e-3}')
    '<json><_x0040_id>7</_x0040_id><tags>a</tags><tags>b</tags><flux>0.001</flux></json>'
    """
    given = {} if limits is None else limits.for_core()
    return _core.Document.parse(payload, {**given, "json_documents": True}).serialize()
