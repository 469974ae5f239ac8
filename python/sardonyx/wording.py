"""Texts, counts, durations and sizes as messages and pages show them, and the numbering of names that are taken."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import count

__all__ = ["byte_size", "counted", "cut", "duration", "numbered"]

_TIME_UNITS = ((86_400, "day"), (3600, "hour"), (60, "minute"), (1, "second"))
_BINARY_UNITS = ((2**30, "GiB"), (2**20, "MiB"), (2**10, "KiB"))
_DECIMAL_UNITS = ((10**9, "GB"), (10**6, "MB"), (10**3, "kB"))


def cut(text: str, characters: int) -> str:
    """A text within so many characters. `textwrap.shorten` would drop a long word whole, and join the lines.

    >>> cut("abcd", 4), cut("abcde", 4), cut("ab cde", 4)
    ('abcd', 'abc…', 'ab…')
    """
    return text if len(text) <= characters else f"{text[: characters - 1].rstrip()}…"


def counted(number: float, noun: str) -> str:
    """A number with its noun, whose plural must end in s.

    >>> counted(1, "dead letter"), counted(1200, "document"), counted(0, "document")
    ('1 dead letter', '1,200 documents', '0 documents')
    """
    return f"{number:,.15g} {noun}{'' if number == 1 else 's'}"


def duration(seconds: float) -> str:
    """An exact duration in its largest whole unit.

    >>> duration(172_800), duration(5400), duration(3600), duration(0.25)
    ('2 days', '90 minutes', '1 hour', '0.25 seconds')
    """
    whole_units = ((size, unit) for size, unit in _TIME_UNITS if seconds >= size and not seconds % size)
    size, unit = next(whole_units, _TIME_UNITS[-1])
    return counted(seconds / size, unit)


def byte_size(size: int) -> str:
    """A rounded number of bytes. A multiple of 1,024, such as a limit, gets the binary unit that the manual uses.

    >>> byte_size(812), byte_size(4100), byte_size(20_000), byte_size(3_500_000), byte_size(64 * 2**20)
    ('812 bytes', '4.1 kB', '20 kB', '3.5 MB', '64 MiB')
    """
    units = _BINARY_UNITS if size % 1024 == 0 and size % 1000 else _DECIMAL_UNITS
    rounded = (f"{round(size / factor, 1):,g} {unit}" for factor, unit in units if size >= factor)
    return next(rounded, counted(size, "byte"))


def numbered(name: str, separator: str = "") -> Iterator[str]:
    """The endless candidates for a free name. Stored columns and streams are named in this order.

    >>> next(name for name in numbered("a", "-") if name not in {"a", "a-2"})
    'a-3'
    """
    yield name
    yield from (f"{name}{separator}{number}" for number in count(2))
