"""Numbers and days as people type them into a rule, and as documents write them."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import date

from sardonyx.errors import InvalidFieldError

__all__ = ["notations_in_document", "notations_of", "read_day", "read_number", "readings_of"]

_WRITTEN = {
    "1234.50": re.compile(r"-?(?:[0-9]+\.?[0-9]*|\.[0-9]+)"),
    "1,234.50": re.compile(r"-?(?:[1-9][0-9]{0,2}(?:[, ][0-9]{3})+|[0-9]+)(?:\.[0-9]+)?"),
    "1.234,50": re.compile(r"-?(?:[1-9][0-9]{0,2}(?:[. ][0-9]{3})+|[0-9]+)(?:,[0-9]+)?"),
}
"""By the keys of `rules.NOTATIONS`, in the order in which they are tried."""
_OF_DOCUMENTS = re.compile(r"[-+]?(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][-+]?[0-9]+)?")
"""A document may write the first notation with a plus sign or an exponent."""
_DIGITS = 30


def notations_of(text: str) -> list[str]:
    """The notations in which a text is a number.

    >>> notations_of("12,5"), notations_of("1,250"), notations_of("12 EUR")
    (['1.234,50'], ['1,234.50', '1.234,50'], [])
    """
    return [name for name, pattern in _WRITTEN.items() if pattern.fullmatch(text)]


def notations_in_document(text: str) -> list[str]:
    """As `notations_of`, for the value of a document.

    >>> notations_in_document("3.99e-09"), notations_in_document("+5")
    (['1234.50'], ['1234.50'])
    """
    return notations_of(text) or (list(_WRITTEN)[:1] if _OF_DOCUMENTS.fullmatch(text) else [])


def readings_of(typed: str) -> list[str]:
    """The plain decimal numbers that a text can mean, in the order of the notations.

    >>> readings_of("3.000,50"), readings_of("3.000"), readings_of("R-17")
    (['3000.50'], ['3.000', '3000'], [])
    """
    text = re.sub(r"[\s'’]", " ", typed.strip().removeprefix("+").replace("−", "-"))
    return list(dict.fromkeys(_plain(text, each) for each in notations_of(text))) if len(text) <= _DIGITS else []


def read_number(typed: str, what: str) -> tuple[str, str | None]:
    """A plain decimal number, and a note if the text has a second reading. Raises `InvalidFieldError`.

    >>> [read_number(each, "the amount")[0] for each in ("1,000", "1.000,50", "0,5", "1 000", "007", "-.5")]
    ['1000', '1000.50', '0.5', '1000', '7', '-0.5']
    """
    readings = readings_of(typed)
    if not readings:
        given = f"“{typed[:_DIGITS]}” is no number" if typed else "type a number"
        raise InvalidFieldError(f"{what}: {given}; write it like 1000 or 12.50, without a unit")
    if len(readings) == 1:
        return readings[0], None
    chosen, other = (reading.rstrip("0").rstrip(".") if "." in reading else reading for reading in readings[:2])
    return chosen, f"{typed} is read as {chosen}. If you mean {other}, type {other}."


def _plain(text: str, notation: str) -> str:
    whole, _, fraction = text.partition(notation[-3])
    digits = re.sub("[^0-9]", "", whole).lstrip("0") or "0"
    return f"{'-' if text.startswith('-') else ''}{digits}{fraction and '.'}{fraction}"


def read_day(typed: str, what: str) -> str:
    """A day in ISO 8601. Raises `InvalidFieldError`."""
    with suppress(ValueError):
        return date.fromisoformat(typed).isoformat()
    raise InvalidFieldError(f"{what}: type a day like 2026-06-30")
