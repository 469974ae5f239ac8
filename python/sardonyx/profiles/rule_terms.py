"""The keys of a profile that only the console's rules use."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from sardonyx.profiles.display import XPaths
from sardonyx.settings import Settings

__all__ = ["DocumentType", "Record", "RuleField"]

_Role = Literal["filter", "total", "absence", "reply"]


class DocumentType(Settings, frozen=True):
    """Documents that a rule can be about, in all their syntaxes."""

    name: str = Field(min_length=2, max_length=40, description="A singular noun, such as `credit note`.")
    test: XPaths = Field(min_length=1, description="Absolute XPaths that such a document satisfies together.")
    default_for: tuple[_Role, ...] = Field(
        default=(), description="Where the form preselects it: `filter`, `total`, `absence` (the request) or `reply`."
    )
    caveats: dict[_Role, str] = Field(default={}, description="By the same words, a sentence on what does not count.")
    states: dict[Literal["answered", "waiting", "overdue"], str] = Field(
        default={},
        description="What pages call a request that awaits this type of reply, if not `answered`, `waiting` and "
        "`overdue`.",
    )


class RuleField(Settings, frozen=True):
    """A value that rules can test, but that messages do not show."""

    label: str = Field(max_length=40, description="Its name. In rules, it replaces a displayed field of that name.")
    path: XPaths = Field(min_length=1, description="Its XPaths; the first that has a result is used.")
    type: Literal["text", "number", "date", "time"] = Field("text", description="As in `display`.")
    negative: XPaths = Field((), description="As in `display`.")
    unit: XPaths = Field((), description="As in `display`.")
    repeats: bool = Field(default=False, description="Whether every result of every path counts instead.")
    caveat: str = Field("", description="A sentence on what does not count, shown with each rule that uses the field.")


class Record(Settings, frozen=True):
    """An element that a document may repeat, and that rules test by itself, such as a statement in a bank message."""

    name: str = Field(min_length=2, max_length=40, description="A singular noun.")
    elements: XPaths = Field(min_length=1, description="The names that the element may have, with their prefixes.")
    fields: tuple[RuleField, ...] = Field(
        min_length=1,
        description="The fields above that each record has, written as in `rule_fields`, with relative XPaths.",
    )

    @property
    def step(self) -> str:
        """The XPath step that selects such elements."""
        return f"*[{' or '.join(f'self::{name}' for name in self.elements)}]"
