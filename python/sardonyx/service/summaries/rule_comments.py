"""The comment at the end of a rule's query, which records the names and choices that the query cannot show.

Since the comment is part of the query, it survives exports, imports and backups. Its checksum covers the query, so the
comment is ignored once somebody has edited either by hand.
"""

from __future__ import annotations

import re
from typing import Literal
from zlib import crc32

from pydantic import BaseModel, ValidationError

__all__ = ["NAMED", "RuleComment", "SelectionComment", "comment_in", "with_comment", "without_comment"]

NAMED = "$"
"""Followed by the label of a profile's field, it takes the place of a path in a rule."""
_COMMENT = re.compile(r"\(: rule ([0-9a-f]{8}) (\{.{0,50000}\}) :\)")
_ESCAPES = {ord(character): f"\\u{ord(character):04x}" for character in "()<"}
"""Keeps a user's text from opening or closing a comment, and from looking like an element constructor."""


class SelectionComment(BaseModel, frozen=True):
    """The members of a `rules.Selection`. This is a stored format, so the defaults must not change."""

    root: str = ""
    stream: str | None = None
    profile: str = ""
    type: str = ""
    conditions: tuple[tuple[str, str, str], ...] = ()
    key: str = ""
    currency: str = ""
    labels: dict[str, str] = {}
    record: str = ""

    def label(self, path: str) -> str | None:
        """The name that the profile or the user has given to a field."""
        return path.removeprefix(NAMED) if path.startswith(NAMED) else self.labels.get(path)


class RuleComment(BaseModel, frozen=True):
    """The members of a `rules.Rule`. This is a stored format, so the defaults must not change."""

    kind: Literal["filter", "absence", "total"]
    documents: SelectionComment
    replies: SelectionComment | None = None
    window: str = "1"
    unit: str = "d"
    earlier: str = ""
    aggregate: str = "sum"
    summand: str = ""
    comparison: str = "above"
    threshold: str = "0"
    notation: str = "1234.50"
    direction: str = ""
    discount: str = ""
    total_unit: str = ""
    """The currency or unit in which messages state a total."""


def with_comment(query: str, comment: RuleComment) -> str:
    """A query in `xpath3` or XSCL, followed by a comment."""
    text = comment.model_dump_json(exclude_defaults=True).translate(_ESCAPES)
    return f"{query}\n(: rule {_checksum(query, text)} {text} :)"


def comment_in(query: str) -> RuleComment | None:
    """The comment that `with_comment` has added; None if there is none, or if the query has been edited since."""
    body, _, last_line = query.replace("\r\n", "\n").strip().rpartition("\n")
    found = _COMMENT.fullmatch(last_line)
    if found is None or found[1] != _checksum(body, found[2]):
        return None
    try:
        return RuleComment.model_validate_json(found[2])
    except ValidationError:
        return None


def without_comment(query: str) -> str:
    """A query without the comment that `with_comment` has added, even if the query has been edited since."""
    body, _, last_line = query.strip().rpartition("\n")
    return body if _COMMENT.fullmatch(last_line) else query


def _checksum(query: str, text: str) -> str:
    return f"{crc32((query + text).encode(errors='replace')):08x}"
