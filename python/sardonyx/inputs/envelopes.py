"""Taking documents out of transport envelopes. Profiles describe the envelopes of their format.

Which subscriptions see an envelope goes by the characters of a query, not by its tokens. That choice decides
notifications, so a closer reading would change the answers of stored subscriptions.
"""

from __future__ import annotations

import codecs
import re
from collections.abc import Sequence
from fnmatch import fnmatchcase

import pyarrow as pa
import pyarrow.compute as pc
from pydantic import Field

from sardonyx._core import is_json
from sardonyx.errors import DocumentError
from sardonyx.inputs.parsed import PARSED, parsed
from sardonyx.inputs.splitting import split
from sardonyx.model import Subscription
from sardonyx.settings import Limits, Settings

__all__ = ["Envelope", "envelope_rows", "header_of", "reaches_any_namespace", "root_name", "unwrap"]

_PROLOG_BYTES = 16_384
_HEADER_BYTES = 65_536
_MARKUP = re.compile(r"<!--.*?(?:-->|\Z)|<\?.*?(?:\?>|\Z)|<([^\s!/<>]+)", re.DOTALL)
_PLAIN_START = re.compile(rb"(?:<\?[^<>?]*\?>)?\s*<(?:[\w.-]++:)?([\w.-]++)[ \t\r\n/>]")
"""How most documents begin; it is found without decoding them."""
_PLAIN_TEXT_START = re.compile(_PLAIN_START.pattern.decode(), re.ASCII)
_BEFORE_LOCAL_NAME = rb"^(?:\xef\xbb\xbf)?(?:[ \t\r\n]|<\?[^<>?]*\?>|<!--(?:-?[^-])*-->)*<(?:[\w.-]+:)?"
"""As `_PLAIN_START`, with comments, for Arrow's regular expressions."""
_WITHOUT_NAMESPACE = re.compile(
    r"""name\( | \*:                                        # a name in any namespace
    | (?:^|\bin\s) \s* /\* (?: / | \s*\[\s*(?:\./)?\* )     # a child of any root
    | (?:^|[.(\[\s]) // (?:[*@]|text\(|node\()              # any descendant
    | \.\./+\* | (?:ancestor|parent|preceding|following)[\w-]*::\*  # any element above or beside
    | ^ (?:[^:'"]|'[^']*'|"[^"]*")* $                       # no prefix outside string literals
    """,
    re.VERBOSE,
)


class Envelope(Settings, frozen=True):
    """An XML wrapper around one or more documents."""

    root: str = Field(description="The local name of its first element.")
    namespace: str = Field("", description="Its namespace, which may end in `*`. The prefix `env` stands for it.")
    documents: str = Field(description="An XPath for the elements that become documents.")
    is_header: bool = Field(False, description="Whether it precedes the documents instead of enclosing them.")
    header: str | None = Field(
        None, description="An XPath for the element that the service stores beside the first document."
    )

    def is_read_by(self, subscription: Subscription) -> bool:
        """Whether a query names this envelope's root or uses its namespace."""
        if self.is_header:
            return False  # with two roots, no query can be evaluated on it
        query = subscription.query
        if re.search(rf"(?<!<)[/:]{re.escape(self.root)}(?![\w.-])", query):
            return True
        used = re.findall(r"""[^\s"'{}]+""", query)
        for prefix, uris in (subscription.namespaces or {}).items():
            if not prefix or f"{prefix}:" in query:
                used += [uris] if isinstance(uris, str) else uris
        return any(uri and fnmatchcase(uri, self.namespace) for uri in used)


def reaches_any_namespace(subscription: Subscription) -> bool:
    """Whether a query may reach into an envelope without naming it."""
    return subscription.ignore_namespaces or _WITHOUT_NAMESPACE.search(subscription.query) is not None


def unwrap(payload: bytes | str, envelopes: Sequence[Envelope], limits: Limits | None = None) -> list[bytes]:
    """The documents in an envelope, in UTF-8; none for an empty envelope and for any other payload.

    Raises `DocumentError` for an envelope that cannot be read. Other payloads are not parsed. The documents in an
    envelope that is `parsed` are so too.

    >>> parcel = Envelope(root="parcel", documents="/parcel/order")
    >>> unwrap("<parcel><label/><order n='1'/></parcel>", [parcel]), unwrap("<order/>", [parcel])
    ([b"<order n='1'/>"], [])
    """
    root = root_name(payload) if envelopes else None
    for envelope in envelopes:
        if envelope.root == root and (documents := _contents(payload, envelope, limits)):
            return documents
    return []


def header_of(payload: bytes | str, envelopes: Sequence[Envelope], limits: Limits | None = None) -> bytes | None:
    """The `header` of an envelope, in UTF-8. Raises `DocumentError` if it is too large to be stored.

    >>> header_of("<parcel><label/><order/></parcel>", [Envelope(root="parcel", documents="*/order", header="*/label")])
    b'<label/>'
    """
    root = root_name(payload) if any(each.header for each in envelopes) else None
    for envelope in envelopes:
        if envelope.root == root and envelope.header:
            most = (limits or Limits()).archive_members
            for found in split(payload, envelope.header, {"env": (envelope.namespace,)}, limits=limits, max_parts=most):
                if len(found.payload) > _HEADER_BYTES:
                    raise DocumentError(f"the header of the envelope has more than {_HEADER_BYTES:,} bytes")
                return found.payload
    return None


def envelope_rows(payloads: pa.Array, envelopes: Sequence[Envelope]) -> list[int]:
    """The rows of which `unwrap` may make anything, and the rows that begin unusually. Nothing is parsed.

    >>> parcel = Envelope(root="parcel", documents="/parcel/order")
    >>> envelope_rows(pa.array(["<order/>", "<!-- a --><p:parcel/>", "<!-- <parcel> --><order/>", "{}"]), [parcel])
    [1, 3]
    """
    if not envelopes:
        return []
    payloads, roots = payloads.cast(pa.large_binary()), "|".join(re.escape(each.root) for each in envelopes).encode()
    is_usual, is_envelope = (
        pc.match_substring_regex(payloads, rb"%s(?:%s)[ \t\r\n/>]" % (_BEFORE_LOCAL_NAME, name))
        for name in (rb"[\w.-]+", roots)
    )
    return list(pc.indices_nonzero(pc.or_(pc.invert(is_usual), is_envelope).fill_null(True)).to_pylist())


def _contents(payload: bytes | str, envelope: Envelope, limits: Limits | None) -> list[bytes]:
    how, known = getattr(payload, "contents", (None, [])) if isinstance(payload, PARSED) else (None, [])
    if how == (envelope, limits):
        return list(known)
    most = (limits or Limits()).archive_members
    fragments = split(payload, envelope.documents, {"env": (envelope.namespace,)}, limits=limits, max_parts=most)
    documents = [fragment.payload for fragment in fragments]
    if isinstance(payload, PARSED):
        documents = [parsed(each, limits) for each in documents]
        payload.contents = (envelope, limits), list(documents)
    return documents


def root_name(payload: bytes | str) -> str | None:
    """The local name of the first element, found without parsing; None for JSON, or if none is near the start."""
    if isinstance(payload, str):
        if text := _PLAIN_TEXT_START.match(payload, 0, _PROLOG_BYTES):
            return text[1]
    elif binary := _PLAIN_START.match(payload, 0, _PROLOG_BYTES):
        return binary[1].decode()
    if is_json(head := payload[:_PROLOG_BYTES]):
        return None
    if isinstance(head, bytes):
        wide = {codecs.BOM_UTF16_LE: "utf-16", codecs.BOM_UTF16_BE: "utf-16", b"<\0": "utf-16le", b"\0<": "utf-16be"}
        head = head.decode(wide.get(head[:2], "utf-8"), "replace")
    for found in _MARKUP.finditer(head):
        if found[1]:
            return found[1].rpartition(":")[2]
    return None
