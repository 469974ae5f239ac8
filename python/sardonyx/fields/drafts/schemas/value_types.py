"""The types of fields for the simple types of a schema."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from xmlschema import names

__all__ = ["field_type"]

_MOST_DIGITS, _BIGINT_DIGITS = 38, 18
_OPEN_SCALE = 18
"""The decimal places of a decimal whose schema does not limit them, as in Spark."""
_PLAIN = {"boolean": "boolean", "float": "double", "double": "double", "date": "date", "dateTime": "timestamp"}
"""A `float` would change values such as 16777217, which documents write all the same."""
_INTEGER_DIGITS = {"int": 9, "unsignedShort": 9, "unsignedInt": 18, "long": 18, "unsignedLong": 20}
"""For integer types and their subtypes, digits that choose a wide enough type: up to 9 `int`, up to 18 `bigint`."""


class _Digits(NamedTuple):
    """How many digits a number can have on each side of the point."""

    whole: int
    fraction: int


def field_type(simple_types: Iterable[Any]) -> str | None:
    """The name of a type that takes the values of all these types; None if they say nothing about their values."""
    kinds = {kind for simple_type in simple_types for kind in _kinds(simple_type)}
    numbers = [kind for kind in kinds if isinstance(kind, _Digits)]
    if numbers and len(numbers) == len(kinds):
        return _number_type(max(number.whole for number in numbers), max(number.fraction for number in numbers))
    if len(kinds) > 1:
        return "string"
    return next((kind for kind in kinds if isinstance(kind, str)), None)


def _kinds(simple_type: Any) -> Iterator[str | _Digits | None]:
    """The kind of a type, or of each member of a union."""
    lineage = list(_lineage(simple_type))
    built_in = [base.local_name for base in lineage if base.target_namespace == names.XSD_NAMESPACE]
    if members := getattr(lineage[-1], "member_types", None):
        # Every type of fields takes an empty text as null.
        for member in members:
            if member.enumeration != [""] and member.max_length != 0:
                yield from _kinds(member)
    elif simple_type.name in (names.XSD_ANY_SIMPLE_TYPE, names.XSD_ANY_ATOMIC_TYPE):
        yield None
    elif "decimal" in built_in:
        is_code = "integer" in built_in and any(base.patterns for base in lineage[: -len(built_in)])
        yield "string" if is_code else _digits(lineage, built_in)  # a pattern such as \d{5} asks for leading zeros
    elif "dateTime" in built_in and _facet(lineage, names.XSD_EXPLICIT_TIMEZONE) == "prohibited":
        yield "timestamp_ntz"
    else:
        yield next((_PLAIN[name] for name in built_in if name in _PLAIN), "string")


def _lineage(simple_type: Any) -> Iterator[Any]:
    """A type and the types that it restricts, up to a primitive type, a list or a union."""
    while simple_type is not None and simple_type.is_simple():
        yield simple_type
        base = None if simple_type.is_list() else simple_type.base_type
        simple_type = base.content if base is not None and base.is_complex() and base.has_simple_content() else base


def _facet(lineage: list[Any], name: str) -> Any:
    return next((base.facets[name].value for base in lineage if name in base.facets), None)


def _digits(lineage: list[Any], built_in: list[str]) -> _Digits:
    """All of `totalDigits` may stand before the point, unlike the precision of a decimal in SQL."""
    total, fraction = _facet(lineage, names.XSD_TOTAL_DIGITS), _facet(lineage, names.XSD_FRACTION_DIGITS)
    if "integer" in built_in:
        usual = next((_INTEGER_DIGITS[name] for name in built_in if name in _INTEGER_DIGITS), _BIGINT_DIGITS)
        return _Digits(total or usual, 0)
    return _Digits(total or _MOST_DIGITS, min(total or _OPEN_SCALE, _OPEN_SCALE) if fraction is None else fraction)


def _number_type(whole: int, fraction: int) -> str:
    if whole > _MOST_DIGITS or fraction >= _MOST_DIGITS:
        return "string"
    if not fraction and whole <= _BIGINT_DIGITS:
        return "int" if whole <= _INTEGER_DIGITS["int"] else "bigint"
    return f"decimal({min(whole + fraction, _MOST_DIGITS)},{fraction})"
