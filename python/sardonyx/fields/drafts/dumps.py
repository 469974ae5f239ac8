"""Recognising dumps by their heads.

The pattern for a dump selects all children of the element around its records, and all siblings of that element and of
its ancestors. So a header, a trailer and other kinds of records become documents too, even if the head lacks them.
"""

from __future__ import annotations

import io
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from typing import NamedTuple

from sardonyx.errors import DocumentError
from sardonyx.inputs.charsets import own_codec
from sardonyx.inputs.containers import unpack
from sardonyx.inputs.documents import WITH_ANCESTORS, FileReader
from sardonyx.inputs.streams import Stream, chunks
from sardonyx.settings import Limits

__all__ = ["FoundDump", "find_dump"]

_MOST_FILES, _MOST_TAGS, _MOST_LEVELS = 8, 20_000, 6
_HEAD_BYTES = 4 * 1024 * 1024
"""A file with more bytes is large: as one row, it may exceed the limits."""
_MANY_RECORDS, _VERY_MANY_RECORDS = 20, 500
_MOST_HEADERS = 3
"""With more kinds of elements beside the repeated kind, a file is one document, such as an invoice."""
_MARKUP = re.compile(
    r"""<!--.*?(?:-->|\Z) | <!\[CDATA\[.*?(?:]]>|\Z) | <\?.*?(?:\?>|\Z) | <!(?:[^<>"']++|"[^"]*+"|'[^']*+')*+
    | <(?P<end>/?)(?:[\w.-]++:)?(?P<name>[^\s<>/|{}\[\]()@*,="']++)(?P<rest>(?:[^<>"']++|"[^"<]*+"|'[^'<]*+')*+)>""",
    re.DOTALL | re.VERBOSE,
)
"""A parser would stop at the first broken record or undeclared entity, which the splitter survives."""
_ATTRIBUTE = re.compile(r"""\s([^\s=]++)\s*+=\s*+(?:"[^"]*+"|'[^']*+')""")
_NO_VALUE = re.compile(r"xmlns(?::.*)?|xsi:(?:schemaLocation|noNamespaceSchemaLocation)")


class FoundDump(NamedTuple):
    """How to split files that are dumps."""

    element: str
    """The local name of the main kind of records."""
    record: str
    """The pattern for `FileReader`."""

    @property
    def note(self) -> str:
        """A sentence for the user."""
        return (
            f"the input is a dump of <{self.element}> records, and is split with --record '{self.record}', so a "
            f"header or any other element gets a row too; --record {self.element} omits those, and --record '/*' "
            "splits nothing"
        )


@dataclass
class _Kind:
    """The elements with one path in the head of a file."""

    name: str
    count: int = 0
    elements: int = 0
    """Their number together with their descendants."""
    has_attributes: bool = False
    children: dict[str, _Kind] = field(default_factory=dict)

    @property
    def may_be_records(self) -> bool:
        return self.count > 1 and (self.has_attributes or self.elements > self.count)


class _Head(NamedTuple):
    """The structure found at the start of a file."""

    path: list[_Kind]
    """From the root through the largest kind of children, up to the first kind that repeats."""
    is_large: bool
    exceeds_limit: bool = False

    @property
    def has_records(self) -> bool:
        return len(self.path) > 1 and self.path[-1].may_be_records

    @property
    def is_dump(self) -> bool:
        if not self.has_records or self.exceeds_limit:
            return self.has_records
        *ancestors, records = self.path
        siblings = [child for kind in ancestors for child in kind.children.values()]
        headers = sum(not kind.may_be_records for kind in siblings) - (len(ancestors) - 1)
        if _is_plural(ancestors[0].name, records.name):
            return self.is_large or headers <= _MOST_HEADERS
        if records.name.lower().endswith("line"):
            return False
        if self.is_large or records.count >= _VERY_MANY_RECORDS:
            return headers <= _MOST_HEADERS
        return records.count >= _MANY_RECORDS and not headers and not any(kind.has_attributes for kind in ancestors)


def find_dump(sources: Iterable[str | os.PathLike[str] | bytes], reader: FileReader) -> FoundDump | None:
    """How to split files, if the first few have one root element, and are dumps. Unreadable files are passed over.

    Gives None if `reader` already splits files or extracts from them. Thread-safe.

    >>> find_dump([b"<posts><post id='1'/><post id='2'/></posts>"], FileReader())
    FoundDump(element='post', record='/posts/*')
    """
    if reader.record is not None or reader.extract is not None:
        return None
    probed = list(islice((head for source in sources for head in _heads(source, reader.limits)), _MOST_FILES))
    heads = [head for head in probed if head is not None]
    dump = max((head for head in heads if head.is_dump), key=lambda head: head.is_large, default=None)
    if dump is None or any(head.path[0].name != dump.path[0].name for head in heads):
        return None
    *ancestors, element = (kind.name for kind in dump.path)
    record = "|".join(f"/{'/'.join(ancestors[: level + 1])}/*" for level in range(len(ancestors)))
    # Files that were not probed may have attributes around their records, and so may the rest of a nested dump.
    is_unsure = len(probed) == _MOST_FILES or len(heads) < len(probed) or len(ancestors) > 1
    if is_unsure or any(head.path[0].has_attributes for head in heads):
        record += WITH_ANCESTORS
    return FoundDump(element, record)


def _is_plural(root: str, record: str) -> bool:
    """Whether the root is named for its records, as `entries` or `ArticleSet` is."""
    root, record = (re.sub(r"[\W_]", "", name).lower() for name in (root, record))
    plurals = [record + ending for ending in ("s", "es", "set", "list", "collection")]
    return root.endswith((*plurals, f"{record[:-1]}ies", f"of{record}"))


def _heads(source: str | os.PathLike[str] | bytes, limits: Limits) -> Iterator[_Head | None]:
    """The head of each member of a file, or None for one that is not XML. A pipe is left unread."""
    if not isinstance(source, bytes) and not os.path.isfile(source):
        yield None
        return
    with suppress(OSError), io.BytesIO(source) if isinstance(source, bytes) else open(source, "rb") as file:
        for member in unpack(file, limits, lambda _suffix, _reason: None):
            yield (head := _head(member.content, limits))
            if member.suffix and head is not None and head.is_large:
                yield None  # the further members, which a tar file gives only after all of this one
                return


def _head(content: Stream, limits: Limits) -> _Head | None:
    most_bytes = min(_HEAD_BYTES, limits.document_bytes)
    start = b"".join(_first_chunks(content, most_bytes))
    text = start.decode(own_codec(start) or "latin-1", "replace").lstrip("\ufeff \t\r\n")
    if not text.startswith("<") or not (path := _main_path(_kinds(text))):
        return None
    head = _Head(path, is_large=len(start) > most_bytes)
    if head.is_large and head.has_records and not head.is_dump:
        room = limits.document_bytes - len(start)
        return head._replace(exceeds_limit=sum(map(len, _first_chunks(content, room))) > room)
    return head


def _first_chunks(content: Stream, size: int) -> Iterator[bytes]:
    """Chunks until they have more than `size` bytes, or the content ends or is damaged."""
    with suppress(DocumentError):
        for chunk in chunks(content.read):
            yield chunk
            if (size := size - len(chunk)) < 0:
                return


def _kinds(text: str) -> _Kind:
    """The outer levels of the elements in the start of a file, below a node for the document."""
    document = _Kind("")
    open_kinds = [document]
    for markup in islice(_MARKUP.finditer(text), _MOST_TAGS):
        is_end, name, rest = markup.groups()
        if is_end:  # it also closes the elements inside that lack an end tag
            levels = (level for level in range(len(open_kinds))[::-1][:_MOST_LEVELS] if open_kinds[level].name == name)
            del open_kinds[next(levels, len(open_kinds)) :]
        elif name:
            siblings = open_kinds[-1].children if len(open_kinds) <= _MOST_LEVELS else {}
            kind = siblings.get(name) or siblings.setdefault(name, _Kind(name))
            kind.count += 1
            if rest and not kind.has_attributes:
                kind.has_attributes = not all(map(_NO_VALUE.fullmatch, _ATTRIBUTE.findall(rest)))
            open_kinds.append(kind)
            for outer in open_kinds[1 : _MOST_LEVELS + 1]:
                outer.elements += 1
            if rest.endswith("/"):
                open_kinds.pop()
    return document


def _main_path(kind: _Kind) -> list[_Kind]:
    if kind.count > 1 or not kind.children:
        return []
    largest = max(kind.children.values(), key=lambda child: child.elements)
    return [largest, *_main_path(largest)]
