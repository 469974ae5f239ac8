"""The values of a document that can be clicked, on the rule form and on the page Try."""

from __future__ import annotations

from dataclasses import dataclass

from sardonyx.service.console.source_text import Line
from sardonyx.service.value_paths import Choice

__all__ = ["Picker"]


@dataclass(frozen=True, slots=True)
class Picker:
    """The data for the template `picker.html`."""

    lines: list[Line]
    left_out: int
    choices: list[Choice]

    @property
    def by_position(self) -> dict[int, Choice]:
        """The choices by where their values stand."""
        return {choice.at: choice for choice in self.choices}

    @property
    def groups(self) -> dict[str, list[Choice]]:
        """The distinct choices of each group, for a menu."""
        groups: dict[str, dict[str, Choice]] = {}
        for choice in self.choices:
            groups.setdefault(choice.group, {}).setdefault(choice.text, choice)
        return {group: list(choices.values()) for group, choices in groups.items()}
