"""The values that a dump has outside its records, although the pattern selects all children of its root."""

from __future__ import annotations

import re

from sardonyx.inputs.charsets import own_codec
from sardonyx.inputs.streams import HEAD_BYTES, Stream

__all__ = ["root_attributes", "selects_all_children"]

_PROLOG_BYTES = 4 * 1024 * 1024
"""How far the root is searched for, since a DOCTYPE can be long."""
_ALL_CHILDREN = re.compile(r"\s*/(?:\{[^{}]*\})?[^/|{}]+/\*(?:[\s|]|$)")
_ROOT_TAG = re.compile(
    r"""(?> [^<]+ | <!--.*?--> | <\?.*?\?> | <!(?!--)(?>[^<>"']+|"[^"]*"|'[^']*')*(?=[<>]) )*
    (<(?![!?])(?>[^>"']+|"[^"]*"|'[^']*')*>)""",
    re.DOTALL | re.VERBOSE,
)
_ATTRIBUTE = re.compile(r"""\s([^\s=]++)\s*+=\s*+("[^"]*+"|'[^']*+')""")
_NO_VALUE = re.compile(r"xmlns(?::.*)?|.*:(?:schemaLocation|noNamespaceSchemaLocation)")


def selects_all_children(record: str) -> bool:
    """Whether a pattern is meant to omit nothing, as those of drafts are.

    >>> [selects_all_children(record) for record in ("/a/*", "/a/*|/a/b/* with ancestors", "/a/*/c", "b")]
    [True, True, False, False]
    """
    return _ALL_CHILDREN.match(record) is not None


def root_attributes(content: Stream) -> str:
    """The root's attributes for a message, without namespaces and schema locations. It consumes nothing."""
    for size in (HEAD_BYTES, _PROLOG_BYTES):
        head = content.peek(size)
        if tag := _ROOT_TAG.match(head.decode(own_codec(head) or "latin-1", "replace")):
            attributes = _ATTRIBUTE.findall(tag[1])
            return " ".join(f"{name}={value}" for name, value in attributes if not _NO_VALUE.fullmatch(name))
    return f"unknown, since the first {len(head):,} bytes lack its tag"
