"""Old flags, attributes and JSON keys of the command line."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from pkgutil import resolve_name
from types import ModuleType
from typing import Any

import click

from sardonyx.compat import F

OLD_KEYS = {"document_id": "document", "subscription_id": "subscription"}


def json_line(**line: Any) -> str:
    """A line of JSON output with its ids under their old keys as well."""
    return json.dumps(line | {old: line[new] for new, old in OLD_KEYS.items() if new in line})


def old_flag(old: str, new: str, choices: tuple[str, ...] = ()) -> Callable[[F], F]:
    """A hidden option that warns on standard error: an alias of `new`, or with `choices` an argument of its own."""

    def used(context: click.Context, _option: click.Parameter, value: str | None) -> str | None:
        if value is not None:
            click.echo(f"warning: {old} is deprecated; use {new}", err=True)
            if not choices:
                context.default_map = {**(context.default_map or {}), new[2:].replace("-", "_"): value}
        return value

    kind = click.Choice(choices) if choices else None
    return click.option(old, type=kind, hidden=True, is_eager=True, expose_value=bool(choices), callback=used)


def keep_command_attributes(package: ModuleType, places: Iterable[str]) -> None:
    """Let `from sardonyx.cli import match` give the command, as it did when the package imported all commands.

    `places` are `module:function`. Importing a module assigns it to its package, which the properties ignore.
    """

    def attribute(place: str) -> property:
        return property(lambda _: resolve_name(f"{package.__name__}.{place}"), lambda _, _module: None)

    attributes = {place.partition(":")[2]: attribute(place) for place in places}
    package.__class__ = type("CommandPackage", (ModuleType,), attributes)
