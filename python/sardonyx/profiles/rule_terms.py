"""The keys of a profile that only the console's rules use."""

from __future__ import annotations

from typing import Literal

from pydantic import Field

from sardonyx.profiles.display import XPaths
from sardonyx.settings import Settings

__all__ = ["DocumentType", "RuleField"]

_Role = Literal["filter", "total", "absence", "reply"]


class DocumentType(Settings, frozen=True):
    """Documents that a rule can be about, in all their syntaxes."""

    name: str = Field(min_length=2, max_length=40, description="A singular noun, such as `credit note`.")
    test: XPaths = Field(min_length=1, description="Absolute XPaths that such a document satisfies together.")
    default_for: tuple[_Role, ...] = Field(
        default=(), description="Where the form preselects it: `filter`, `total`, `absence` (the request) or `reply`."
    )
    caveats: dict[_Role, str] = Field(default={}, description="By the same words, a sentence on what does not count.")


class RuleField(Settings, frozen=True):
    """A text that rules can test, but that messages do not show."""

    label: str = Field(max_length=40, description="Its name. In rules, it replaces a displayed field of that name.")
    path: XPaths = Field(min_length=1, description="Absolute XPaths; the first that has a result is used.")
    repeats: bool = Field(default=False, description="Whether every result of every path counts instead.")
    caveat: str = Field("", description="A sentence on what does not count, shown with each rule that uses the field.")
