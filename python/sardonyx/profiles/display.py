"""The fields of a document that messages show, and the headline that is made of them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from datetime import date, datetime
from typing import Annotated, Literal

from pydantic import BeforeValidator, Field

from sardonyx.model import parse_time
from sardonyx.profiles.prose import laid_out
from sardonyx.settings import Settings
from sardonyx.wording import cut

__all__ = ["MOST_FIELDS", "DisplayField", "XPaths", "displayed", "formatted", "places_of", "value_at", "written"]

MOST_FIELDS = 20
_VALUE_CHARACTERS = 200
_HEADLINE_CHARACTERS = 50
"""Of one value, so that a long name leaves room for the values after it."""
_DECIMAL = re.compile(r"([+-]?)(0|[1-9][0-9]{0,29})(\.[0-9]+)?")
_DECIMALS_OF = {
    currency: decimals
    for decimals, currencies in (
        (2, "AED ARS AUD BGN BRL CAD CHF CNY CZK DKK EGP EUR GBP HKD HUF IDR ILS INR KES MAD MXN MYR"),
        (2, "NGN NOK NZD PHP PLN QAR RON RSD RUB SAR SEK SGD THB TRY TWD UAH USD ZAR"),
        (3, "BHD IQD JOD KWD LYD OMR TND"),
    )
    for currency in currencies.split()
}
"""The minor units of common currencies, as in ISO 4217. With any other unit, a number keeps its decimals."""
_DAY = re.compile(r"([0-9]{4}-[0-9]{2}-[0-9]{2}|[0-9]{8})(?:Z|[+-][0-9]{2}:[0-9]{2}|T.*)?")


def _several(value: object) -> object:
    return (value,) if isinstance(value, str) else value


XPaths = Annotated[tuple[str, ...], BeforeValidator(_several)]
"""One XPath or several."""


class DisplayField(Settings, frozen=True):
    """A value that messages show of a document, if the document has it."""

    label: str = Field(max_length=40, description="The field's name in messages.")
    path: XPaths = Field(description="XPaths of the field's value; the first that has a result is used.")
    type: Literal["text", "number", "date", "time"] = Field(
        "text", description="`text`, `number`, `date` or `time`. A value of another type is shown as it is."
    )
    negative: XPaths = Field((), description="XPaths of a number that gets a minus sign, if `path` has no result.")
    unit: XPaths = Field((), description="XPaths of its currency or unit; the first that has a result is used.")
    headline: str = Field("", description="Its part of the subject, with `{}` for the value, such as `, due {}`.")
    in_rules: bool = Field(default=True, description="Whether the console's rules offer it.")


def places_of(fields: Sequence[DisplayField]) -> Iterator[tuple[str, tuple[str, ...]]]:
    """A name for each group of XPaths in some fields."""
    for number, each in enumerate(fields):
        yield f"display.{number}.path", each.path
        yield f"display.{number}.unit", each.unit
        yield f"display.{number}.negative", each.negative


def value_at(number: int, texts: Mapping[str, str]) -> str:
    """The value of a field with its sign, or an empty text. `texts` has the values by the names of `places_of`."""
    negative = texts.get(f"display.{number}.negative", "")
    return texts.get(f"display.{number}.path") or (negative and f"-{negative}")


def displayed(fields: Sequence[DisplayField], texts: Mapping[str, str]) -> tuple[str | None, list[tuple[str, str]]]:
    """The headline, and each label with its value. `texts` has the values by the names of `places_of`.

    >>> due = DisplayField(label="Due", path="//due", type="date", headline=", due {}")
    >>> total = DisplayField(label="Total", path="//total", type="number", headline="Order of {}")
    >>> displayed([total, due], {"display.0.path": "1200.5", "display.0.unit": "EUR", "display.1.path": "20260603"})
    ('Order of 1,200.50 EUR, due 3 June 2026', [('Total', '1,200.50 EUR'), ('Due', '3 June 2026')])
    """
    headline, shown = "", []
    for number, each in enumerate(fields):
        text = value_at(number, texts)[: 10 * _VALUE_CHARACTERS]
        if value := formatted(text, each.type, texts.get(f"display.{number}.unit", "")):
            shown.append((each.label, cut(value, _VALUE_CHARACTERS)))
            headline += each.headline.replace("{}", cut(value, _HEADLINE_CHARACTERS))
    return headline.lstrip(" ,:;") or None, shown


def formatted(text: str, kind: str, unit: str = "") -> str:
    """A value of one of the types of `DisplayField` with its unit, written for people; empty for a blank value.

    >>> formatted("9336.9", "number", "EUR"), formatted("20260603", "date")
    ('9,336.90 EUR', '3 June 2026')
    """
    value = _typed(text, kind)
    if kind == "number" and (amount := _DECIMAL.fullmatch(text)) and amount[3]:
        value += "0" * (_DECIMALS_OF.get(unit, 0) - len(amount[3][1:]))
    return value and f"{value} {unit}".rstrip()


def _typed(text: str, kind: str) -> str:
    """A number keeps its digits, and a date its day, whatever its zone."""
    with suppress(ValueError):
        if kind == "number" and (number := _DECIMAL.fullmatch(text)):
            return f"{number[1]}{int(number[2]):,}{number[3] or ''}"
        if (day := _DAY.fullmatch(text)) and (kind == "date" or (kind == "time" and "T" not in text)):
            return _written_day(date.fromisoformat(day[1]))
        if kind == "time":
            return written(parse_time(text, small_numbers=False))
    return " ".join(laid_out(text).split())


def written(moment: datetime) -> str:
    """A time in UTC, for people."""
    return f"{_written_day(moment)}, {moment:%H:%M} UTC"


def _written_day(day: date) -> str:
    return f"{day.day} {day:%B %Y}"  # Windows has no format for a day without a leading zero
