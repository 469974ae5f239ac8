"""Recognising a file in which one document follows another, without parsing the many files that hold only one."""

from __future__ import annotations

import io
import re
from collections.abc import Iterator
from contextlib import suppress

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.setting_values import LimitValues

__all__ = ["is_concatenated", "may_be_concatenated"]

_MISC = rb"\s++ | <\?[^?]*+.*?\?> | <!--.*?-->"
_ROOT_NAME = re.compile(
    rb"(?:\xef\xbb\xbf)? (?> %b | <!DOCTYPE[^\[>]*+(?:\[.*?]\s*+)?> )*+ <([^\s/>!?\0]++)(?=[\s/>])" % _MISC,
    re.DOTALL | re.VERBOSE,
)
_EPILOG = re.compile(rb"(?> %b )*+" % _MISC, re.DOTALL | re.VERBOSE)
_RUN_BYTES = 64 * 1024


def may_be_concatenated(content: bytes) -> bool:
    """False if the content is no XML, or if its root element seems to end where it does. It looks only at root tags.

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
    if start >= 0 and _EPILOG.fullmatch(content, start + len(end_tag)):
        return False
    depth = 1
    for tag in re.compile(rb"<(/?)%b(?=[\s/>])[^<>]*+>" % re.escape(root[1])).finditer(content, end):
        depth += -1 if tag[1] else not tag[0].endswith(b"/>")
        if not depth:
            return not _EPILOG.fullmatch(content, tag.end())
    return False


def is_concatenated(content: bytes, limits: LimitValues) -> bool:
    """Whether a file, or its start, holds several documents.

    The first document must be complete, since the splitter would take the children of a truncated root for documents.
    An end tag that comes too early also leaves elements after the root. So unless a later document has the same root
    as the first, there must be no text or stray tag between the documents.

    >>> from sardonyx import Limits
    >>> [is_concatenated(each, Limits()) for each in (b"<a/><b/>", b"<a/><a/>?", b"<a><a/></a>", b"<a></a><b/></a>")]
    [True, True, False, False]
    """
    if not may_be_concatenated(content):
        return False
    splitter = _core.Splitter(io.BytesIO(content), "*", _RUN_BYTES, limits.for_core())
    with suppress(DocumentError):
        roots = _roots(splitter)
        if (first := next(roots, None)) is None:
            return False
        is_followed = False
        for root in roots:
            if root == first:
                return True
            is_followed = True
        return is_followed and splitter.skipped is None
    return False


def _roots(splitter: _core.Splitter) -> Iterator[bytes | None]:
    """The name of each document's root element, or None for a damaged document."""
    for batch in splitter:
        for payload in batch["payload"].to_pylist():
            yield root[1] if payload and (root := _ROOT_NAME.match(payload)) else None
