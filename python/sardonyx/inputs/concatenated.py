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

_ROOT_TAG = re.compile(
    rb"""(?:\xef\xbb\xbf)? (?> \s++ | <\?.*?\?> | <!--.*?--> | <!DOCTYPE[^\[>]*+(?:\[.*?]\s*+)?> )*+
    <([^\s/>!?]++) [^>]*+>""",
    re.DOTALL | re.VERBOSE,
)
_RUN_BYTES = 64 * 1024


def may_be_concatenated(content: bytes) -> bool:
    """False if the content is no XML, or if the first end tag of its root element is its end.

    >>> [may_be_concatenated(each) for each in (b"<a>1</a> ", b"<a/>", b"{}", b"<a/><a>1</a>", b"<a><a>1</a></a>")]
    [False, False, False, True, True]
    """
    if (root := _ROOT_TAG.match(content)) is None or 0 in root[1]:
        return 0 in content[:4]  # UTF-16
    end = root.end()
    if not content.endswith(b"/>", 0, end):
        if (start := content.find(b"</%b>" % root[1], end)) < 0:
            return True
        end = start + len(root[1]) + len(b"</>")
    return end < len(content) and not content[end:].isspace()


def is_concatenated(content: bytes, limits: LimitValues) -> bool:
    """Whether a file, or its start, holds several documents.

    An end tag that comes too early also leaves elements after the root. So unless a later document repeats the first
    root, the first document must be complete, and there must be no text or stray tag between the documents.

    >>> from sardonyx import Limits
    >>> [is_concatenated(each, Limits()) for each in (b"<a/><b/>", b"<a/><a/>?", b"<a><a/></a>", b"<a></a><b/></a>")]
    [True, True, False, False]
    """
    if not may_be_concatenated(content):
        return False
    splitter = _core.Splitter(io.BytesIO(content), "*", _RUN_BYTES, limits.for_core())
    with suppress(DocumentError):
        roots = _roots(splitter)
        first = next(roots, None)
        is_followed = False
        earlier = first
        for root in roots:
            if root is not None and root == earlier:
                return True
            earlier = earlier or root
            is_followed = True
        return first is not None and is_followed and splitter.skipped is None
    return False


def _roots(splitter: _core.Splitter) -> Iterator[bytes | None]:
    """The name of each document's root element, or None for a damaged document."""
    for batch in splitter:
        for payload in batch["payload"].to_pylist():
            yield root[1] if payload and (root := _ROOT_TAG.match(payload)) else None
