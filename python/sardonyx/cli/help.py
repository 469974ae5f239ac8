"""Help pages that list options or commands under several headings."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, MutableMapping, Sequence
from pkgutil import resolve_name
from typing import Any, NamedTuple

import click


class SectionedCommand(click.Command):
    """A command whose `sections` map headings to the flags of its options. Options in no section come last."""

    def __init__(self, *args: Any, sections: Mapping[str, Sequence[str]], **extra: Any) -> None:
        super().__init__(*args, **extra)
        self.sections = sections

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write each visible option once."""
        options = [each for each in self.get_params(ctx) if isinstance(each, click.Option)]
        by_flag = {flag: option for option in options for flag in option.opts}
        sections = {heading: [by_flag[flag] for flag in flags] for heading, flags in self.sections.items()}
        others = [option for option in options if not any(option in listed for listed in sections.values())]
        for heading, listed in {**sections, "Other options": others}.items():
            with formatter.section(heading):
                formatter.write_dl([row for option in listed if (row := option.get_help_record(ctx))])


class LazyCommand(NamedTuple):
    """The name and summary with which a help page lists a command without importing it."""

    name: str
    place: str
    """`module:function` below `sardonyx.cli`."""
    summary: str
    """The first sentence of the command's help."""


class _CommandTable(MutableMapping[str, click.Command]):
    """Commands by name. Looking one up imports it."""

    def __init__(self, entries: dict[str, click.Command | LazyCommand]) -> None:
        self._entries = entries

    def __getitem__(self, name: str) -> click.Command:
        entry = self._entries[name]
        return resolve_name(f"sardonyx.cli.{entry.place}") if isinstance(entry, LazyCommand) else entry

    def __setitem__(self, name: str, command: click.Command) -> None:
        self._entries[name] = command

    def __delitem__(self, name: str) -> None:
        del self._entries[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries)

    def __len__(self) -> int:
        return len(self._entries)


class SectionedGroup(click.Group):
    """A group whose `sections` map headings to its commands."""

    def __init__(self, *args: Any, sections: Mapping[str, Sequence[click.Command | LazyCommand]], **extra: Any) -> None:
        super().__init__(*args, **extra)
        self.sections = sections
        self._entries = {str(command.name): command for commands in sections.values() for command in commands}
        self._entries.update(self.commands)
        self.commands = _CommandTable(self._entries)

    def _listed(self) -> dict[str, click.Command]:
        """The commands, with each lazy command replaced by a stand-in that has only its summary."""
        return {
            name: click.Command(name, help=entry.summary) if isinstance(entry, LazyCommand) else entry
            for name, entry in self._entries.items()
        }

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002
        """Write each visible command with its summary. Commands that were added later come last."""
        width = max(map(len, self.commands))
        headings = {command.name: heading for heading, commands in self.sections.items() for command in commands}
        rows: dict[str, list[tuple[str, str]]] = {}
        for name, command in self._listed().items():
            if not command.hidden:
                row = (name.ljust(width), command.get_short_help_str(limit=2 * formatter.width))
                rows.setdefault(headings.get(name, "Other commands"), []).append(row)
        for heading, listed in rows.items():
            with formatter.section(heading):
                formatter.write_dl(listed)
