"""The type of a field, guessed from its name and from sample values. Where a type could change a value, it is text."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from datetime import date, datetime

import pyarrow as pa

from sardonyx import _core
from sardonyx.fields.declarations import Field, is_numbering
from sardonyx.fields.drafts.naming import snake_case
from sardonyx.fields.drafts.outline import ValueType
from sardonyx.model import parse_time

__all__ = ["TypeGuess", "is_amount", "lost_spelling", "shortened"]

_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(?:\.([0-9]+))?([eE][+-]?[0-9]{1,2})?")
_DIGITS = re.compile(r"[+-]?0*([0-9]*)(?:\.([0-9]*))?")
_POWER = re.compile(r"[0-9]+[eE][0-9]+")
"""A part number such as 12E3, unless other values show that these are measurements."""
_DATE = re.compile(r"([0-9]{4}-[0-9]{2}-[0-9]{2})(?:Z|[+-][0-9]{2}:[0-9]{2})?")
_ISO_TIME = re.compile(
    r"[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}(?::[0-9]{2}(?:\.[0-9]{1,9}0*)?)?(Z|[+-][0-9:]+)?"
)
_MAIL_TIME = re.compile(r"[A-Z][a-z]{2}, [0-9]{1,2} [A-Z][a-z]{2} [0-9]{4} [0-9:]{5,8} (?:[+-][0-9]{4}|GMT|UTC?|Z)")
_CODE = re.compile(
    r"(?:^|_)(?:id|uid|identifier|code|cd|number|nb|no|nr|ref|reference|key|zip|zone|postcode|postalcode|zipcode|phone"
    r"|telephone|fax|iban|isbn|issn|ean|gtin|sku|release|revision|vrsn|format|name)$|(?<!con)version$"
)
"""Names of codes. Their samples may happen to lack a leading zero or a letter."""
_FRACTIONAL = re.compile(r"(?:^|_)(?:amount|amt|price|cost|fee|balance|discount|percent|rate)$")
"""Names of values with fractions. Their samples may happen to be whole."""
_BIGINT_DIGITS, _DECIMAL_DIGITS, _USUAL_SCALE, _GROWTH_DIGITS = 18, 38, 2, 4
_QUANTITY = re.compile(
    r"(?:^|_)(?:count|quantity|qty|total|sum|size|length|width|height|weight|volume|area|distance|duration|population"
    r"|salary|revenue|score|views|shares|bytes|seconds|millis|date|time|timestamp|year)(?:_|$)"
)
"""Names of quantities. Their samples may happen to have one width."""
_MONEY = re.compile(r"amount|price|total|(?:^|_)(?:amt|cost|fee|net|gross|tax|vat|charge|paid|due|eur|usd|gbp)(?:_|$)")
"""Further names under which 3.10 is no version. They have no effect on types."""
_MEASURE = re.compile(
    r"(?:^|_)(?:probability|confidence|importance|priority|rating|ratio|factor|fraction|error|accuracy|average|avg|mean"
    r"|lat|latitude|lon|lng|longitude|ele|elevation|altitude|depth|angle|speed|temperature|pressure|magnitude)(?:_|$)"
)
"""The same for measurements."""
_YEAR_OR_ROUND = re.compile(r"1[0-9]{3}|20[0-9]{2}|[0-9]{1,4}000")
_TELLING_VALUES = {4: 8, 5: 3, 6: 3, 7: 3, 8: 1}
"""For each width in digits, how many different values of just that width suggest a code. Greater widths count as 8."""
_YEAR, _MONTH, _DAY = "(?P<year>[12][0-9]{3})", "(?P<month>[0-9]{2})", "(?P<day>[0-9]{2})"
_SHORT_MONTH, _SHORT_DAY = "(?P<month>[0-9]{1,2})", "(?P<day>[0-9]{1,2})"
_DATE_FORMATS = {
    "yyyy-MM-dd": re.compile(f"{_YEAR}-{_MONTH}-{_DAY}"),
    "yyyy/MM/dd": re.compile(f"{_YEAR}/{_MONTH}/{_DAY}"),
    "dd.MM.yyyy": re.compile(rf"{_DAY}\.{_MONTH}\.{_YEAR}"),
    "d/M/yyyy": re.compile(f"{_SHORT_DAY}/{_SHORT_MONTH}/{_YEAR}"),
    "M/d/yyyy": re.compile(f"{_SHORT_MONTH}/{_SHORT_DAY}/{_YEAR}"),
    "yyyyMMdd": re.compile(f"{_YEAR}{_MONTH}{_DAY}"),
    "yyyy-MM": re.compile(f"{_YEAR}-{_MONTH}"),
}
_SHOWN_CHARACTERS = 40
_KNOWN_VALUES = 64
_KNOWN_CHARACTERS = 64


class TypeGuess:
    """Collects the values of one element or attribute.

    >>> guess = TypeGuess("amount")
    >>> guess.add("12"), guess.add("0.125"), guess.type().name
    (None, None, 'decimal(18,3)')
    >>> guess.add("007"), guess.type().name
    (None, 'string')
    """

    def __init__(self, path: str, commas: set[str] | None = None, *, is_exact: bool = False) -> None:
        """The guesses for the same samples share `commas`: the names with a decimal comma.

        Unless the guess `is_exact`, the first values alone decide whether digits of one width are years.
        """
        name = snake_case(path.rpartition("/")[2])
        self._is_exact, self.is_numbering = is_exact, is_numbering(path)
        self.is_amount = is_amount(path)
        self._spellings: dict[str, str] = {}
        self._name, self._commas = name, set() if commas is None else commas
        self._is_code, self._is_date = _CODE.search(name) is not None, "date" in name.split("_")
        self._known: set[str] = set()
        """The first short values, which are skipped when they occur again."""
        self._kinds: set[str] = set()
        self._digits = self._scale = 0
        self._written_digits = 0, 0
        self._same_width: set[str] | None = set()
        """A few different values, as long as all are digits of one width."""
        self._fitting_formats: set[tuple[str, ...]] = set()
        """For each value, the date formats that read it."""
        self.example: str | None = None
        """The first value that is not blank."""

    def add(self, text: str) -> None:
        """Count a value."""
        if (text := text.strip(" \t\r\n")) and text not in self._known:
            if len(self._known) < _KNOWN_VALUES and len(text) <= _KNOWN_CHARACTERS:
                self._known.add(text)
            self.example = self.example or text
            for spelling in _core.FieldReader.spellings(text):
                self._spellings.setdefault(spelling, text)
            if "comma" in self._spellings:
                self._commas.add(self._name)
            if digits := _DIGITS.fullmatch(text):
                whole, fraction = self._written_digits
                self._written_digits = max(whole, len(digits[1])), max(fraction, len(digits[2] or ""))
            if "string" not in self._kinds:
                self._kinds.add(self._kind(text))
            if () not in self._fitting_formats:
                self._fitting_formats.add(tuple(name for name in _DATE_FORMATS if _is_date(text, name)))
            if not text.isdecimal() or len(text) != len(self.example):
                self._same_width = None
            elif self._same_width is not None and self._is_telling(text, self._same_width):
                self._same_width.add(text)

    def _is_telling(self, digits: str, known: set[str]) -> bool:
        if len(known) < max(_TELLING_VALUES.values()):
            return True
        return self._is_exact and not _YEAR_OR_ROUND.fullmatch(digits) and all(map(_YEAR_OR_ROUND.fullmatch, known))

    def _kind(self, text: str) -> str:
        if text in ("true", "false"):
            return "boolean"
        with suppress(ValueError):
            if day := _DATE.fullmatch(text) or (self._is_date and re.fullmatch(r"([12][0-9]{7})", text)):
                datetime.fromisoformat(day[1])
                parse_time(text)
                return "date"
            if time := _ISO_TIME.fullmatch(text) or _MAIL_TIME.fullmatch(text):
                parse_time(text)
                return "timestamp_ntz" if time.re is _ISO_TIME and time[1] is None else "timestamp"
        if self._is_code or (number := _NUMBER.fullmatch(text)) is None:
            return "string"
        self._digits, self._scale = max(self._digits, len(number[1])), max(self._scale, len(number[2] or ""))
        return "number" if not number[3] else "power" if _POWER.fullmatch(text) else "double"

    def keep_string(self) -> None:
        """If the values so far are strings, let no further value change that."""
        if self.example is not None and self.type().name == "string":
            self.make_string()

    def make_string(self) -> None:
        """Guess a string, whatever the values are."""
        self._kinds.add("string")
        self._fitting_formats.add(())

    def _is_tentative(self, name: str) -> bool:
        """Whether further values might change the type `name`, although they fit it."""
        if name == "string":
            may_be_dates = () not in self._fitting_formats and not self._is_code
            return self.example is None or may_be_dates or not self._has_text
        return name == "bigint" and self._same_width is not None and self._digits >= min(_TELLING_VALUES)

    @property
    def _has_text(self) -> bool:
        """Whether some value is no number, boolean or time. A version such as 2.10 is no number."""
        has_fraction = self._scale > 0 or not self._kinds.isdisjoint(("double", "power"))
        return "string" in self._kinds or (self.is_numbering and has_fraction)

    @property
    def _needs_decimal_mark(self) -> bool:
        """Whether it has a decimal comma, or has only points as in `20.000` beside another value with a comma."""
        if self._kinds == {"number"} and not self.is_numbering and _may_be_grouped(self._spellings):
            return bool(self._commas)
        return self._spellings.get("comma", "") == self.example

    def _has_width_of_code(self) -> bool:
        """Whether the values are digits of one width, as postcodes are, so that later values may begin with a zero."""
        values = self._same_width
        if not values or _QUANTITY.search(self._name) or all(map(_YEAR_OR_ROUND.fullmatch, values)):
            return False
        width = min(len(min(values)), max(_TELLING_VALUES))
        return width in _TELLING_VALUES and len(values) >= _TELLING_VALUES[width]

    def _date_formats(self) -> tuple[str, ...]:
        """The formats that read all values as dates; none if these may be no dates, or day and month are ambiguous."""
        needed = {formats[0] for formats in self._fitting_formats if len(formats) == 1}
        if self._is_code or {"d/M/yyyy", "M/d/yyyy"} <= needed or any(map(needed.isdisjoint, self._fitting_formats)):
            return ()
        doubtful = set() if self._is_date else {"yyyy-MM", "yyyyMMdd"}
        return () if needed <= doubtful else tuple(name for name in _DATE_FORMATS if name in needed)

    def type(self) -> ValueType:
        """The type of a field for these values, with an example as its remark."""
        guessed = replace(self._type(), spellings=dict(self._spellings))
        return replace(guessed, is_tentative=self._is_tentative(guessed.name), digits=self._written_digits)

    def _type(self) -> ValueType:
        name, remark = self.plain_type(), shortened(self.example or "")
        if name == "bigint" and self._has_width_of_code():
            return ValueType(remark=f"{remark}; digits of constant width, so probably a code")
        is_fractional = name == "double" or name.startswith("decimal")
        if is_fractional and not self.is_amount and _may_be_versions(self._spellings, name.endswith(",2)")):
            return ValueType(remark=f"{remark}; {self._spellings['padded_tenth']} may be a version or a code")
        if name == "string" and (formats := self._date_formats()):
            is_partial = any("d" not in pattern for pattern in formats)
            return ValueType("date", formats, remark + "; a missing day becomes 1" * is_partial)
        return ValueType(name, remark=remark + "; as a number, it needs a decimal_mark" * self._needs_decimal_mark)

    def plain_type(self) -> str:
        """Spark's name of a type that holds all values so far without a format, with room for larger values."""
        if self._has_text or self._needs_decimal_mark:
            return "string"
        if (others := self._kinds - {"number"}) and others <= {"double", "power"}:
            is_measured = "double" in others or self._scale > 0
            return "double" if is_measured and self._digits <= _BIGINT_DIGITS else "string"
        if self._kinds != {"number"}:
            return next(iter(self._kinds)) if len(self._kinds) == 1 else "string"
        if not self._scale and not _FRACTIONAL.search(self._name):
            return "bigint" if self._digits <= _BIGINT_DIGITS else "string"
        scale = max(self._scale, _USUAL_SCALE)
        needed = self._digits + _GROWTH_DIGITS + scale
        fitting = (f"decimal({digits},{scale})" for digits in (_BIGINT_DIGITS, _DECIMAL_DIGITS) if needed <= digits)
        return next(fitting, "string")


def lost_spelling(field: Field, spellings: Mapping[str, str], has_comma: bool) -> str:
    """A phrase for the user if the type of a field drops something that its texts spell out; otherwise empty.

    `has_comma` says whether any value of the input has a decimal comma.
    """
    if "offset" in spellings:
        kept = "dates" if pa.types.is_date(field.item_type) else "times in UTC,"
        return f"has its {kept} without offsets as in {spellings['offset']}"
    if "decimal_mark" in field.options:  # the user has confirmed that these are numbers
        return ""
    if has_comma and _may_be_grouped(spellings):
        return f"takes the point in {spellings['grouped']} for a decimal point, but other values have a decimal comma"
    shows_two_places = pa.types.is_decimal(field.item_type) and field.item_type.scale == len("10")
    if is_amount(field.full_path) or not _may_be_versions(spellings, shows_two_places):
        return ""
    values = " and ".join(filter(None, (spellings.get("tenth"), spellings["padded_tenth"])))
    return f"takes {values} for numbers (are they versions or codes? If they are measurements, nothing is lost)"


def is_amount(path: str) -> bool:
    """Whether a path names an amount or a measurement, in which 3.10 is 3.1."""
    name = snake_case(re.sub("(?i)/@?value$", "", path).rpartition("/")[2])
    return any(names.search(name) for names in (_FRACTIONAL, _QUANTITY, _MONEY, _MEASURE))


def _may_be_versions(spellings: Mapping[str, str], shows_two_places: bool) -> bool:
    """Whether a column of numbers would not show if its value was written as 3.1 or as 3.10."""
    return "padded_tenth" in spellings and ("tenth" in spellings or not shows_two_places)


def _may_be_grouped(spellings: Mapping[str, str]) -> bool:
    return "grouped" in spellings and "point" not in spellings


def shortened(example: str) -> str:
    """The start of a value, on one line."""
    line = " ".join(example.lstrip()[: 4 * _SHOWN_CHARACTERS].split())
    return line if len(line) <= _SHOWN_CHARACTERS else f"{line[:_SHOWN_CHARACTERS]}..."


def _is_date(text: str, date_format: str) -> bool:
    if found := _DATE_FORMATS[date_format].fullmatch(text):
        with suppress(ValueError):
            date(*(int(found.groupdict().get(part, 1)) for part in ("year", "month", "day")))
            return True
    return False
