"""Documents inside JSON messages: in a field, or behind a link."""

from __future__ import annotations

import base64
import hashlib
import json
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import reduce
from itertools import chain
from typing import IO, Any, NamedTuple
from urllib.parse import quote

from sardonyx.errors import DocumentError, LimitError, SettingsError
from sardonyx.inputs.compression import decompress
from sardonyx.inputs.containers import unpack
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.streams import Stream, unreadable
from sardonyx.settings import Limits

__all__ = ["ANNOUNCEMENTS", "Extracted", "Link", "check_extract", "ends_as_json", "extracted", "with_json"]

ANNOUNCEMENTS = ("wis2", "sarracenia")
"""The formats of messages that announce files by links."""

_METHODS = {"md5", "sha256", "sha384", "sha512", "sha3_256", "sha3_384", "sha3_512"}
_URL = re.compile(r"https?://\S+", re.IGNORECASE)
_BASE64 = re.compile(r"[A-Za-z0-9+/\s]++=?\s*+=?\s*+", re.ASCII)
_NEXT_MESSAGE = re.compile(rb"\n(?=\{)")


class Checksum(NamedTuple):
    """What a message states about its file."""

    method: str
    value: str

    def fits(self, data: bytes) -> bool:
        """The formats prescribe Base64, but some publishers write hexadecimal digits."""
        digest = hashlib.new(self.method, data, usedforsecurity=False).digest()
        return self.value == base64.b64encode(digest).decode() or self.value.lower() == digest.hex()


class Link(NamedTuple):
    """Where a message says that its file is. The URL comes from outside, and is not checked."""

    url: str
    checksum: Checksum | None = None


class Extracted(NamedTuple):
    """What one JSON message holds."""

    suffix: str
    """What its id adds to the name of its file: the member of an archive, and `!/N` for one of several messages."""
    message: bytes | None
    """The JSON, if it could be read."""
    content: bytes | Link | DocumentError
    """The bytes are a file, which may be compressed or hold records."""
    name: str = ""
    """What an announcement calls this version of its file; copies from several servers have the same name."""


class _NoFileError(Exception):
    """A message is in order, but announces no new content."""


def check_extract(extract: str, *, follows_links: bool = False) -> str:
    """Return a value of the setting `extract`; raises `SettingsError` if it is none, or needs a runner with links."""
    if extract in ANNOUNCEMENTS and not follows_links:
        raise SettingsError(
            f"extract is {extract!r}, but such messages link to their documents, and only the sources of "
            "`sardonyx serve` follow links. For documents inside the messages, name their field, such as "
            f"{'/properties' if extract == 'wis2' else ''}/content/value"
        )
    if extract not in ANNOUNCEMENTS and not extract.startswith("/"):
        raise SettingsError(f"extract must be {' or '.join(ANNOUNCEMENTS)}, or the path of a field, such as /data/xml")
    return extract


def with_json(limits: Limits) -> Limits:
    """Limits under which the JSON members of archives are read."""
    return limits if limits.json_documents else limits.model_copy(update={"json_documents": True})


def extracted(
    file: IO[bytes], extract: str, limits: Limits, on_skip: Callable[[str, str], None]
) -> Iterator[Extracted]:
    """The content of each message in a file, which is unpacked first: an object, an array of objects, or JSON Lines.

    A step `*` of the path makes a message of each item of an array.
    `on_skip` gets the suffix of each message or member that is left out, and the reason.

    >>> import io
    >>> [each.content for each in extracted(io.BytesIO(b'{"a": ["<b/>"]}'), "/a/0", Limits(), print)]
    [b'<b/>']
    """
    limit = limits.document_bytes
    for member in unpack(file, with_json(limits), on_skip):
        try:
            if len(data := member.content.read_fully(limit + 1)) > limit:
                raise LimitError(f"the JSON has more than {limit:,} bytes: raise limits.document_bytes")
        except DocumentError as error:
            yield Extracted(member.suffix, None, error.with_traceback(None))
            continue
        for place, text, message in chain.from_iterable(_batch(*each, extract) for each in _messages(data)):
            suffix = member.suffix + place
            try:
                yield Extracted(suffix, text, *_content(message, extract, limit))
            except _NoFileError as reason:
                on_skip(suffix, str(reason))
            except DocumentError as error:
                yield Extracted(suffix, text, error.with_traceback(None))


def ends_as_json(data: bytes) -> bool:
    r"""Whether the last message of an unpacked file is complete.

    >>> ends_as_json(b"[1]\n[2]\n"), ends_as_json(b"{}\n[2")
    (True, False)
    """
    last = data[max(data.rfind(b"\n{"), data.rfind(b"\n[")) + 1 :]
    return any(not isinstance(_parsed(each), DocumentError) for each in (data, last))


def _messages(data: bytes) -> Iterator[tuple[str, bytes, Any]]:
    """The suffix, the text, and the value or error of each message."""
    whole = _parsed(data)
    if isinstance(whole, list):
        yield from ((f"!/{number}", json.dumps(each).encode(), each) for number, each in enumerate(whole, 1))
    elif isinstance(whole, DocumentError) and len(lines := _NEXT_MESSAGE.split(data.strip())) > 1:
        yield from ((f"!/{number}", line.strip(), _parsed(line)) for number, line in enumerate(lines, 1))
    else:
        yield "", data, whole


def _batch(place: str, text: bytes, message: Any, extract: str) -> Iterator[tuple[str, bytes, Any]]:
    """A message for each item that the steps `*` select. It has only that item, so it can be extracted again."""
    steps = _steps(extract)
    if "*" not in steps or isinstance(message, DocumentError):
        yield place, text, message
        return
    number = 0
    for number, each in enumerate(_narrowed(message, steps), 1):
        yield (place, text, each) if each is message else (f"{place}!/{number}", json.dumps(each).encode(), each)
    if not number:
        yield place, text, _NoFileError(f"the array in {extract} is empty")


def _narrowed(value: Any, steps: list[str]) -> Iterator[Any]:
    """For each item that `*` selects, the objects that lead to it, with `*` as a key; else the value itself."""
    if "*" not in steps or not isinstance(value, dict | list):
        yield value
    elif steps[0] == "*" and isinstance(value, list):
        yield from ({"*": each} for item in value for each in _narrowed(item, steps[1:]))
    else:
        child = _child(value, steps[0])
        yield from (value if each is child else {steps[0]: each} for each in _narrowed(child, steps[1:]))


def _parsed(text: bytes) -> Any:
    try:
        return json.loads(text)
    except (ValueError, RecursionError) as error:
        return unreadable(f"extract needs JSON, but the message is not valid JSON: {error}")


def _content(message: Any, extract: str, limit: int) -> tuple[bytes | Link, str]:
    """The content and its name. Raises `DocumentError`, `_NoFileError`."""
    if isinstance(message, DocumentError | _NoFileError):
        raise message
    if extract in ANNOUNCEMENTS:
        return (_wis2 if extract == "wis2" else _sarracenia)(message, limit)
    if not (text := _text(message, extract)).strip():
        advice = "; each item of a top-level array is a message, so leave out /*" if extract.startswith("/*/") else ""
        raise unreadable(f"the message has no text in the field {extract}{advice}")
    if _URL.fullmatch(text.strip()):
        return Link(text.strip()), ""
    return _from_base64(text) if _BASE64.fullmatch(text) else as_bytes(text), ""


def _wis2(message: Any, limit: int) -> tuple[bytes | Link, str]:
    """A WIS2 notification message of the World Meteorological Organization."""
    links = _at(message, "/links")
    # Drafts of the standard wrote `update` and `deletion` as the ends of URIs.
    relations = [
        (_text(each, "/rel").rpartition("/")[2], _text(each, "/href"))
        for each in (links if isinstance(links, list) else ())
    ]
    if any(relation == "deletion" for relation, _ in relations):
        raise _NoFileError("it announces a deletion")
    url = next((href for relation, href in relations if relation in ("canonical", "update")), "")
    content = _file(_at(message, "/properties/content"), url, _at(message, "/properties/integrity"), limit)
    if content is None:
        raise unreadable("the message has neither properties.content nor a link whose rel is canonical or update")
    return content, _name(_text(message, "/properties/data_id"), _text(message, "/properties/pubtime"))


def _sarracenia(message: Any, limit: int) -> tuple[bytes | Link, str]:
    """A Sarracenia message of version 3, as the MSC Datamart sends."""
    checksum, operation = _at(message, "/identity") or _at(message, "/integrity"), _at(message, "/fileOp")
    if isinstance(operation, dict) and operation and (checksum is None or operation.keys() - {"rename"}):
        raise _NoFileError("it announces a removal, a new name, a folder or a symbolic link")
    base, path = _text(message, "/baseUrl"), _text(message, "/relPath").lstrip("/")
    retrieval = _text(message, "/retrievePath") or _text(message, "/retPath")  # its name in early versions
    rest = retrieval.lstrip("/") or quote(path, safe="/+", errors="surrogatepass")
    content = _file(_at(message, "/content"), base and rest and f"{base.rstrip('/')}/{rest}", checksum, limit)
    if content is None:
        raise unreadable("the message has neither content, nor baseUrl and relPath")
    return content, _name(path, _text(message, "/pubTime"))


def _file(inline: Any, url: str, stated: Any, limit: int) -> bytes | Link | None:
    """The inline content of an announcement; its link if that content is missing or damaged."""
    method, value = _text(stated, "/method").lower().replace("-", "_"), _text(stated, "/value").strip()
    checksum = Checksum(method, value) if method in _METHODS and value else None  # other methods only name a version
    if _text(inline, "/value"):
        try:
            return _inline(inline, checksum, limit)
        except DocumentError:
            if not url:
                raise
    return Link(url, checksum) if url else None


def _inline(content: Any, checksum: Checksum | None, limit: int) -> bytes:
    text, encoding = _text(content, "/value"), _text(content, "/encoding").lower()
    if encoding not in ("utf-8", "base64", "gzip"):
        raise unreadable("the encoding of the inline content must be utf-8, base64 or gzip")
    data = text.encode(errors="surrogatepass") if encoding == "utf-8" else _from_base64(text)
    if checksum is not None and not checksum.fits(data):
        unpacked = Stream(decompress("gzip", Stream([data]))).read_fully(limit) if encoding == "gzip" else data
        if not checksum.fits(unpacked):
            raise unreadable(f"the inline content does not have the {checksum.method} checksum that the message states")
    return as_bytes(text) if encoding == "utf-8" else data


def _from_base64(text: str) -> bytes:
    try:
        return base64.b64decode("".join(text.split()), validate=True)
    except ValueError:
        raise unreadable("the content of the message is neither a document nor valid Base64") from None


def _name(file: str, published: str) -> str:
    name = f"{file}@{published}"
    return name if file and published and name.isprintable() else ""


def _at(value: Any, pointer: str) -> Any:
    """What a JSON Pointer (RFC 6901) selects; None if there is nothing."""
    return reduce(_child, _steps(pointer), value)


def _steps(pointer: str) -> list[str]:
    return [step.replace("~1", "/").replace("~0", "~") for step in pointer.split("/")[1:]]


def _child(value: Any, step: str) -> Any:
    if isinstance(value, list):
        with suppress(IndexError, ValueError):
            return value[int(step)]
    return value.get(step) if isinstance(value, dict) else None


def _text(value: Any, pointer: str) -> str:
    found = _at(value, pointer)
    return found if isinstance(found, str) else ""
