"""Recognising dumps by their heads.

The pattern for a dump selects all children of the element around its records, and all siblings of that element and of
its ancestors. So a header, a trailer and other kinds of records become documents too, even if the head lacks them.
Each root element is decided by itself. A root that is not split is named in the pattern, as in `/posts/*|/note`.
"""

from __future__ import annotations

import io
import os
import re
import stat
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice, pairwise
from typing import NamedTuple

from sardonyx.errors import DocumentError
from sardonyx.fields.drafts.naming import snake_case
from sardonyx.inputs.charsets import own_codec
from sardonyx.inputs.containers import HEAD_BYTES, Member, unpack
from sardonyx.inputs.documents import WITH_ANCESTORS, FileReader
from sardonyx.inputs.json_records import begins_like_json
from sardonyx.inputs.streams import Stream, chunks
from sardonyx.settings import Limits

__all__ = [
    "FoundDump",
    "WholeFiles",
    "find_dump",
    "is_kind",
    "is_record",
    "names_its_records",
    "records_with_ancestors",
    "selects_any_child",
    "whole_roots",
    "with_roots",
]

type _Source = str | os.PathLike[str] | bytes

_MOST_FILES, _MOST_TAGS, _MOST_LEVELS = 8, 20_000, 6
_MOST_MEMBERS = 1000
"""The most files and members of archives whose root element is looked up: the largest files, and the first members."""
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
    header: str
    """The local name of an element that stands before the records and is no record like them; otherwise empty."""

    @property
    def note(self) -> str:
        """A comment for the draft."""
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
    follows_itself: bool = False
    """Whether two of the elements are neighbours."""
    last_child: str = ""
    children: dict[str, _Kind] = field(default_factory=dict)

    def has_descendant(self, name: str) -> bool:
        return any(child.name == name or child.has_descendant(name) for child in self.children.values())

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
    def root(self) -> str:
        return self.path[0].name

    def headers(self) -> Iterator[str]:
        """The siblings before the records or their ancestors, except those that come in runs as records do."""
        for parent, child in pairwise(self.path):
            for sibling in list(parent.children.values())[: list(parent.children).index(child.name)]:
                if not (sibling.follows_itself and sibling.may_be_records):
                    yield sibling.name

    def is_exploded_by(self, explode: str | None) -> bool:
        """Whether the file can stay whole, and `explode` names its records, rather than an array inside them."""
        records = self.path[-1]
        is_named = explode in (records.name, snake_case(records.name))
        return is_named and not self.is_large and not records.has_descendant(records.name)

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


def find_dump(
    sources: Sequence[_Source],
    reader: FileReader,
    explode: str | None = None,
    *,
    is_stable: bool = False,
    linked: bool = False,
) -> FoundDump | None:
    """How to split the files of each root element for which some file is a dump. Unreadable files are passed over.

    It looks at the largest files of each root, and at the first files. A pattern that `is_stable` depends only on the
    former, and always keeps the ancestors. Small files stay whole if `explode` names their records. With a stable
    pattern they do so for any `explode` and for `linked` tables, since only a whole file links a record to its headers.
    Gives None if `reader` already splits files or extracts from them. Thread-safe.

    >>> find_dump([b"<posts><post id='1'/><post id='2'/></posts>", b"<note/>"], FileReader())[:2]
    ('post', '/posts/*|/note with ancestors')
    """
    if reader.record is not None or reader.extract is not None:
        return None
    prober = _Prober(reader.limits)
    probed = list(islice((head for source in sources for head in prober.first_heads(source)), _MOST_FILES))
    first = [head for head in probed if head is not None]
    heads = [*([] if is_stable else first), *prober.largest_heads(sources)]
    dumps = [head for head in heads if head.is_dump and not head.is_exploded_by(explode)]
    if is_stable and (linked or explode):
        dumps = [head for head in dumps if head.is_large]
    large_roots = {head.root for head in dumps if head.is_large}
    if not (dumps := [head for head in dumps if head.is_large or head.root not in large_roots]):
        return None
    containers = {tuple(kind.name for kind in head.path[:end]) for head in dumps for end in range(1, len(head.path))}
    unsplit = {head.root for head in heads} - {head.root for head in dumps}
    paths = [*(f"/{'/'.join(names)}/*" for names in sorted(containers)), *(f"/{root}" for root in sorted(unsplit))]
    # Files that were not probed may have attributes around their records, and so may the rest of a nested dump.
    is_unsure = len(probed) == _MOST_FILES or len(first) < len(probed) or len(paths) > 1
    has_ancestors = is_stable or is_unsure or any(head.path[0].has_attributes for head in first)
    element = max(dumps, key=lambda head: head.is_large).path[-1].name
    record = "|".join(paths) + WITH_ANCESTORS * has_ancestors
    header = next((name for head in dumps for name in head.headers()), "")
    return FoundDump(element, record, header)


@dataclass(frozen=True, slots=True)
class WholeFiles:
    """Tells `FileReader` which files the pattern of a draft does not split, so that these keep their plain ids."""

    record: str
    includes_unknown_roots: bool
    """Whether a file with a root that the pattern lacks is read whole, rather than being a dead letter."""
    includes_named_roots: bool = True
    """Whether a file whose root the pattern selects is read whole, rather than as a record with a suffix in its id."""

    def __call__(self, content: Stream) -> bool:
        """Whether the file is one document. It only peeks at the content."""
        if (root := _root_name(content)) is None:
            return False
        paths, has_ancestors = _paths(self.record), self.record.endswith(WITH_ANCESTORS)
        if f"/{root}/*" not in paths:
            return self.includes_unknown_roots or (self.includes_named_roots and root in whole_roots(self.record))
        if any(path.lstrip("/") in (root, "*") for path in paths):  # the root itself is a record
            return False
        if len(start := content.peek(HEAD_BYTES)) == HEAD_BYTES or not (text := _decoded(start)).startswith("<"):
            return False
        root_tag, *children = islice((tag for tag in _MARKUP.finditer(text) if tag["name"] and not tag["end"]), 2)
        if children:
            return False
        # No record would show the attributes or the text of this root.
        has_text = "<![CDATA[" in text or bool(_MARKUP.sub("", text[root_tag.end() :]).strip())
        return has_text or (has_ancestors and _has_values(root_tag["rest"]))


def with_roots(record: str, roots: Iterable[str]) -> str:
    """The pattern of a `FoundDump`, which also takes each file with one of these root elements that it lacks.

    >>> with_roots("/a/* with ancestors", ["p:a", "p:b"])
    '/a/*|/b with ancestors'
    """
    if not record.endswith(WITH_ANCESTORS):  # all files were probed, and the roots are those of the records
        return record
    split = [path for path in _paths(record) if path.endswith("/*")]
    whole = {f"/{name}" for root in roots if f"/{(name := root.rpartition(':')[2])}/*" not in split}
    return "|".join([*split, *sorted(whole | (set(_paths(record)) - set(split)))]) + WITH_ANCESTORS


def whole_roots(record: str | None) -> list[str]:
    """The root elements that the pattern of a dump names beside its records.

    >>> whole_roots("/a/*|/b with ancestors")
    ['b']
    """
    if record is None or not (record.endswith(WITH_ANCESTORS) and selects_any_child(record)):
        return []
    return [path[1:] for path in _paths(record) if re.fullmatch("/[^/*]+", path)]


def is_kind(path: str, record: str | None) -> bool:
    """Whether the array at a path holds the record itself, as a draft's arrays for the kinds of a dump do."""
    if record is None or _paths(record) == ["/*"]:  # the files are not split
        return False
    records = records_with_ancestors(record) or re.compile("^/[^/]+$")
    ancestors = (path[: slash.start()] for slash in re.finditer("(?<!^)/", path))
    return records.search(path) is not None and not any(is_record(each, records) for each in ancestors)


def is_record(path: str, records: re.Pattern[str]) -> bool:
    """Whether `records_with_ancestors` selects the elements at a path, rather than all their children."""
    return records.search(path) is not None and records.search(f"{path}/*") is None


def names_its_records(record: str | None) -> bool:
    """Whether a pattern is like `article|book`, by which a user asks for one kind of row from several elements."""
    if record is None or record.rstrip().endswith(WITH_ANCESTORS):
        return False
    return not any(path.endswith("*") for path in _paths(record))


def selects_any_child(record: str | None) -> bool:
    """Whether a pattern is like `/export/*`, which leaves the kinds of records to the input."""
    return record is not None and any(path.lstrip("/").endswith("/*") for path in _paths(record))


def records_with_ancestors(record: str | None) -> re.Pattern[str] | None:
    """An expression for the paths that a pattern of records selects, if these keep their ancestors."""
    if record is None or not record.rstrip().endswith(WITH_ANCESTORS):
        return None
    expressions = []
    for path in _paths(record):
        names = [step.rpartition(":")[2] for step in path.lstrip("/").split("/")]
        steps = ("/[^/@]+" if name == "*" else f"/(?:[^/@]+:)?{re.escape(name)}" for name in names)
        expressions.append(f"{'^' if re.match('/[^/]', path) else ''}{''.join(steps)}$")
    return re.compile("|".join(expressions))


def _paths(record: str) -> list[str]:
    """The alternatives of a pattern, without namespace URIs."""
    return re.sub(r"Q?\{.*?\}|\s", "", record.rstrip().removesuffix(WITH_ANCESTORS)).split("|")


def _is_plural(root: str, record: str) -> bool:
    """Whether the root is named for its records, as `entries` or `ArticleSet` is."""
    root, record = (re.sub(r"[\W_]", "", name).lower() for name in (root, record))
    plurals = [record + ending for ending in ("s", "es", "set", "list", "collection")]
    return root.endswith((*plurals, f"{record[:-1]}ies", f"of{record}"))


class _Prober:
    """Reads the heads of files and of the members of archives, each at most once. A pipe is left unread."""

    def __init__(self, limits: Limits) -> None:
        self._limits, self._most_bytes = limits, min(_HEAD_BYTES, limits.document_bytes)
        self._heads: dict[tuple[_Source, str], _Head | None] = {}

    def first_heads(self, source: _Source) -> Iterator[_Head | None]:
        """The head of each member, up to the first large member. None stands for what is not XML, or is not read."""
        if not _size(source):
            yield None
        for member in self._members(source):
            yield (head := self._head(source, member))
            if member.suffix and head is not None and head.is_large:
                yield None
                return

    def largest_heads(self, sources: Sequence[_Source]) -> Iterator[_Head]:
        """The heads of the largest files of each root element, whatever the order of the sources."""
        by_size = sorted(sources, key=lambda source: (-_size(source), "" if isinstance(source, bytes) else str(source)))
        files, elements, dump_roots = Counter[str](), Counter[str](), set[str]()
        members = ((source, member) for source in by_size for member in self._members(source))
        for source, member in islice(members, _MOST_MEMBERS):
            if (root := _root_name(member.content)) is None or root in dump_roots:
                continue
            is_known = files[root] >= _MOST_FILES and elements[root] >= _MOST_TAGS
            if is_known and not member.suffix:  # but the members of an archive are not sorted by size
                continue
            if (head := self._head(source, member, only_if_large=is_known)) is not None:
                files[root] += 1
                elements[root] += head.path[0].elements
                dump_roots.update([root] * (head.is_large and head.is_dump))
                yield head

    def _members(self, source: _Source) -> Iterator[Member]:
        if _size(source):
            with suppress(OSError), io.BytesIO(source) if isinstance(source, bytes) else open(source, "rb") as file:
                yield from unpack(file, self._limits, lambda _suffix, _reason: None)

    def _head(self, source: _Source, member: Member, *, only_if_large: bool = False) -> _Head | None:
        if (key := (source, member.suffix)) not in self._heads:
            start = b"".join(_first_chunks(member.content, self._most_bytes))
            if only_if_large and len(start) <= self._most_bytes:
                return None
            path = _main_path(_kinds(text)) if (text := _decoded(start)).startswith("<") else []
            head = _Head(path, is_large=len(start) > self._most_bytes) if path else None
            if head is not None and head.is_large and head.has_records and not head.is_dump:
                room = self._limits.document_bytes - len(start)
                head = head._replace(exceeds_limit=sum(map(len, _first_chunks(member.content, room))) > room)
            self._heads[key] = head
        return self._heads[key]


def _size(source: _Source) -> int:
    """0 for a pipe, and for a file that cannot be found."""
    if isinstance(source, bytes):
        return len(source)
    with suppress(OSError):
        if stat.S_ISREG((status := os.stat(source)).st_mode):
            return status.st_size
    return 0


def _decoded(start: bytes) -> str:
    return start.decode(own_codec(start) or "latin-1", "replace").lstrip("\ufeff \t\r\n")


def _root_name(content: Stream) -> str | None:
    """The local name of the root element, or None if the content does not begin like a document. It only peeks."""
    for size in (HEAD_BYTES, _HEAD_BYTES):
        if not (text := _decoded(start := content.peek(size))).startswith("<"):
            return "json" if begins_like_json(start) else None
        for markup in _MARKUP.finditer(text):
            if markup["name"]:
                return markup["name"]
            if markup.end() < len(text) and text[markup.end()] in "\"'":  # the head ends inside a quoted entity
                break
    return None


def _has_values(attributes: str) -> bool:
    return not all(map(_NO_VALUE.fullmatch, _ATTRIBUTE.findall(attributes)))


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
            kind.follows_itself |= open_kinds[-1].last_child == name
            kind.last_child = ""
            open_kinds[-1].last_child = name
            if rest and not kind.has_attributes:
                kind.has_attributes = _has_values(rest)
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
