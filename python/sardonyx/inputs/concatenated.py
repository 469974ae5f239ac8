"""Recognising a file in which one document follows another, without parsing the many files that hold only one."""

from __future__ import annotations

import io
import re
from collections.abc import Iterator
from contextlib import suppress

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.inputs.encoding import DECLARATION_START
from sardonyx.setting_values import LimitValues

__all__ = ["is_concatenated", "may_be_concatenated"]

_MISC = rb"\s++ | <\?[^?]*+.*?\?> | <!--.*?-->"
_ROOT_NAME = re.compile(
    rb"(?:\xef\xbb\xbf)? (?> %b | <!DOCTYPE[^\[>]*+(?:\[.*?]\s*+)?> )*+ <([^\s/>!?\0]++)(?=[\s/>])" % _MISC,
    re.DOTALL | re.VERBOSE,
)
_EPILOG = re.compile(rb"(?> %b )*+" % _MISC, re.DOTALL | re.VERBOSE)
_SECTION_OR_TAG = rf"""(?P<declaration>{DECLARATION_START})
    | <(?: !--.*?(?:-->|\Z) | !\[CDATA\[.*?(?:]]>|\Z) | \?.*?(?:\?>|\Z)
    | (?P<slash>/?) %b (?=[\s/>]) [^<>]*+> )""".encode()
_RUN_BYTES = 64 * 1024


def may_be_concatenated(content: bytes) -> bool:
    """False if the content is no XML, or if its root element seems to end where it does. It looks only at root tags.

    A root element without an end is a truncated first document if an XML declaration and the same root follow.

    >>> [may_be_concatenated(each) for each in (b"<a>1</a> <!---->", b"<a/>", b"{}", b"<a><a/><a>1</a></a>")]
    [False, False, False, False]
    >>> [may_be_concatenated(each) for each in (b"<a/><a>1</a>", b"<a>1</a><b/>", b"<a><a>1</a></a><a/>")]
    [True, True, True]
    """
    if (root := _ROOT_NAME.match(content)) is None:
        return 0 in content[:4]  # UTF-16
    end = content.find(b">", root.end()) + 1
    if content.endswith(b"/>", 0, end):
        return not _EPILOG.fullmatch(content, end)
    start = content.find(end_tag := b"</%b>" % root[1], end)
    mark = content.find(b"?", root.end())  # a search for one byte is much faster
    has_declaration = mark >= 0 and content.find(b"<?xml", mark - 1) >= 0
    if start >= 0 and not has_declaration and _EPILOG.fullmatch(content, start + len(end_tag)):
        return False
    depth = 1
    next_declaration = None
    for tag in re.compile(_SECTION_OR_TAG % re.escape(root[1]), re.DOTALL | re.VERBOSE).finditer(content, root.end()):
        if tag["declaration"]:
            next_declaration = next_declaration or tag.start()
        elif tag["slash"] is not None:
            depth += -1 if tag["slash"] else not tag[0].endswith(b"/>")
            if not depth:
                return not _EPILOG.fullmatch(content, tag.end())
    return next_declaration is not None and _root_name(content, next_declaration) == root[1]


def is_concatenated(content: bytes, limits: LimitValues) -> bool:
    """Whether a file, or its start, holds several documents.

    An end tag that comes too early also leaves elements after the root. So unless a later document has the same root
    as the first, the first must be whole, and there must be no text or stray tag between the documents.

    >>> from sardonyx import Limits
    >>> [is_concatenated(each, Limits()) for each in (b"<a/><b/>", b"<a/><a/>?", b"<a><a/></a>", b"<a></a><b/></a>")]
    [True, True, False, False]
    """
    if not may_be_concatenated(content):
        return False
    splitter = _core.Splitter(io.BytesIO(content), "*", _RUN_BYTES, limits.for_core())
    with suppress(DocumentError):
        roots = _roots(splitter)
        whole_first = next(roots, None)
        if (first := whole_first or _root_name(content)) is None:
            return False
        is_followed = False
        for root in roots:
            if root == first:
                return True
            is_followed = True
        return is_followed and whole_first is not None and splitter.skipped is None
    return False


def _roots(splitter: _core.Splitter) -> Iterator[bytes | None]:
    """The name of each document's root element, or None for a damaged document."""
    for batch in splitter:
        for payload in batch["payload"].to_pylist():
            yield _root_name(payload) if payload else None


def _root_name(content: bytes, start: int = 0) -> bytes | None:
    return root[1] if (root := _ROOT_NAME.match(content, start)) else None
