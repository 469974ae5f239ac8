"""Adapters that keep programs written for earlier releases running; docs/upgrading.md lists them.

They translate names, arguments and results, and leave the work to today's code. This module, `names`, `members` and
`settings` are imported with the library; the others load when an old name is first used.
"""

from __future__ import annotations

import functools
import sys
import warnings
from collections.abc import Callable
from operator import attrgetter
from pkgutil import resolve_name
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])

_NOT_THE_CALLER = {"sardonyx", "pydantic", "pydantic_settings", "dataclasses", "contextlib"}


def caller_level() -> int:
    """The `stacklevel` of the user's line: the nearest one outside Sardonyx and what it calls through."""
    frame, level = sys._getframe(1), 1
    while frame.f_back is not None:
        if not frame.f_code.co_filename.startswith("<frozen importlib"):  # `stacklevel` does not count these
            if frame.f_globals.get("__name__", "").partition(".")[0] not in _NOT_THE_CALLER:
                break
            level += 1
        frame = frame.f_back
    return level


def warn(old: str, new: str) -> None:
    """Issue a `DeprecationWarning` at the user's line."""
    warnings.warn(f"{old} is deprecated; use {new}", DeprecationWarning, stacklevel=caller_level())


def attribute(old: str, new: str, get: Callable[[Any], Any] | None = None) -> Any:
    """A deprecated property that gives the attribute `new`, or what `get` makes of the object."""

    def read(self: Any) -> Any:
        value = (get or attrgetter(new))(self)
        warn(f"{type(self).__name__}.{old}", new)
        return value

    return property(read, doc=f"Deprecated; use {new}.")


def keywords(**renamed: str | tuple[str, Callable[[Any], Any]]) -> Callable[[F], F]:
    """Let a function or class accept old keywords: `old="new"`, or `old=("new", convert)`.

    An old keyword overrides the new one, since `dataclasses.replace` passes both.
    """

    def translate(function: Any, /, *args: Any, **given: Any) -> Any:
        for old, rule in renamed.items():
            if old in given:
                new, value = (rule, given.pop(old)) if isinstance(rule, str) else (rule[0], rule[1](given.pop(old)))
                warn(f"{function.__qualname__.removesuffix('.__init__')}({old}=...)", new)
                given[new] = value
        return function(*args, **given)

    return adapter(translate, " ".join(renamed))


def adapter(route: str | Callable[..., Any], parameters: str) -> Callable[[F], F]:
    """Route calls through a function, or one at `module:name` in this package, which gets the original first.

    For signatures that changed by more than a name; `parameters` are the old ones, in their order.
    """

    def decorate(target: Any) -> Any:
        function = vars(target)["__init__"] if isinstance(target, type) else target

        @functools.wraps(function)
        def call(*args: Any, **given: Any) -> Any:
            adapt = resolve_name(f"{__name__}.{route}") if isinstance(route, str) else route
            return adapt(function, *args, **given)

        return _install(target, call, tuple(parameters.split()))

    return decorate


def _install(target: F, call: Callable[..., Any], parameters: tuple[str, ...]) -> F:
    adapted: Any = target if isinstance(target, type) else call
    if isinstance(target, type):
        adapted.__init__ = call
    adapted.__deprecated_parameters__ = parameters
    return cast("F", adapted)


def deprecated_parameters(target: Any) -> tuple[str, ...]:
    """The parameters that a function or class accepts for old programs, though its signature may not show them."""
    return getattr(target, "__deprecated_parameters__", ())
