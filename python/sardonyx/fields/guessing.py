"""The type of a field, guessed from its name and from sample values. Where a type could change a value, it is text."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import datetime

from sardonyx.model import parse_time

__all__ = ["TypeGuess"]

_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(?:\.([0-9]+))?([eE][+-]?[0-9]{1,2})?")
_WITH_COMMA = re.compile(r"-?[0-9][0-9.]*,[0-9]+")
_MAY_BE_GROUPED = re.compile(r"-?[1-9][0-9]{0,2}\.[0-9]{3}")
_DATE = re.compile(r"([0-9]{4}-[0-9]{2}-[0-9]{2})(?:Z|[+-][0-9]{2}:[0-9]{2})?")
_ISO_TIME = re.compile(
    r"[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9]{2}:[0-9]{2}(?::[0-9]{2}(?:\.[0-9]{1,6}0*)?)?(Z|[+-][0-9:]+)?"
)
_MAIL_TIME = re.compile(r"[A-Z][a-z]{2}, [0-9]{1,2} [A-Z][a-z]{2} [0-9]{4} [0-9:]{5,8} (?:[+-][0-9]{4}|GMT|UTC?|Z)")
_CODE = re.compile(
    r"(?:^|_)(?:id|uid|identifier|code|cd|number|nb|no|nr|ref|reference|key|zip|zone|postcode|postalcode|zipcode|phone"
    r"|telephone|fax|iban|isbn|issn|ean|gtin|sku|version|format|name)$"
)
"""Names of codes. Their samples may happen to lack a leading zero or a letter."""
_FRACTIONAL = re.compile(r"(?:^|_)(?:amount|amt|price|cost|fee|balance|discount|percent|rate)$")
"""Names of values with fractions. Their samples may happen to be whole."""
_BIGINT_DIGITS, _DECIMAL_DIGITS, _USUAL_SCALE, _GROWTH_DIGITS = 18, 38, 2, 4


class TypeGuess:
    """Collects the values of one element or attribute.

    >>> guess = TypeGuess("amount")
    >>> guess.add("12"), guess.add("0.125"), guess.type()
    (None, None, 'decimal(18,3)')
    >>> guess.add("007"), guess.type()
    (None, 'string')
    """

    def __init__(self, name: str, commas: set[str] | None = None) -> None:
        """`name` is in snake case. The guesses for the same samples share `commas`: the names with a decimal comma."""
        self._name, self._commas = name, set() if commas is None else commas
        self._has_decimal_point = False
        """Whether some value has a point that cannot separate thousands."""
        self._is_code, self._is_date = _CODE.search(name) is not None, "date" in name.split("_")
        self._kinds: set[str] = set()
        self._digits = self._scale = 0
        self.example: str | None = None
        """The first value that is not blank."""

    def add(self, text: str) -> None:
        """Count a value."""
        if text := text.strip(" \t\r\n"):
            self.example = self.example or text
            if "," in text and _WITH_COMMA.fullmatch(text):
                self._commas.add(self._name)
            if "string" not in self._kinds:
                self._kinds.add(self._kind(text))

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
        self._has_decimal_point |= bool(number[2]) and not _MAY_BE_GROUPED.fullmatch(text)
        return "double" if number[3] else "number"

    @property
    def needs_decimal_mark(self) -> bool:
        """Whether it has a decimal comma, or has only points as in `20.000` beside another value with a comma."""
        is_ambiguous = self._kinds == {"number"} and self._scale > 0 and not self._has_decimal_point
        return bool(self._commas) if is_ambiguous else _WITH_COMMA.fullmatch(self.example or "") is not None

    def type(self) -> str:
        """Spark's name of a type that holds all values so far, with room for larger ones."""
        if self.needs_decimal_mark:
            return "string"
        if self._kinds - {"number"} == {"double"}:
            return "double" if self._digits <= _BIGINT_DIGITS else "string"
        if self._kinds != {"number"}:
            return next(iter(self._kinds)) if len(self._kinds) == 1 else "string"
        if not self._scale and not _FRACTIONAL.search(self._name):
            return "bigint" if self._digits <= _BIGINT_DIGITS else "string"
        scale = max(self._scale, _USUAL_SCALE)
        needed = self._digits + _GROWTH_DIGITS + scale
        fitting = (f"decimal({digits},{scale})" for digits in (_BIGINT_DIGITS, _DECIMAL_DIGITS) if needed <= digits)
        return next(fitting, "string")
