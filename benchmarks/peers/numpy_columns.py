"""Saved searches matched by hand: for each key, a NumPy column for each field of the form."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from benchmarks.forms import ORDERS, Values, Workload

__all__ = ["NumpyColumns"]

_Column = Callable[[Any], NDArray[np.bool_]]
"""Takes what was extracted from a document, and tells which rows pass."""

_FAR = 2**31 - 1
"""The magnitude of the bound in a row that leaves the field empty."""
_FROM_THE_BOUND = {">=": np.less_equal, ">": np.less, "<=": np.greater_equal, "<": np.greater}


class _Bounds:
    """An order comparison with integers."""

    def __init__(self, test: str) -> None:
        self._test = test
        self._is_lower = test.startswith(">")

    def column(self, constants: Mapping[int, int], rows: int) -> _Column:
        bounds = np.full(rows, -_FAR if self._is_lower else _FAR, np.int32)
        bounds[list(constants)] = list(constants.values())
        return partial(_FROM_THE_BOUND[self._test], bounds)

    def extract(self, values: Sequence[float]) -> np.int32:
        """The value that passes most bounds, rounded so that no comparison with an integer changes."""
        best = max(values, default=1 - _FAR) if self._is_lower else min(values, default=_FAR - 1)
        return np.int32(math.floor(best) if self._test in (">=", "<") else math.ceil(best))


class _Lists:
    """A list of options or a flag. The column has a mask of the rows for each option, and one for any other value."""

    def __init__(self, options: set[str]) -> None:
        self._codes = {option: code for code, option in enumerate(options, 1)}

    def column(self, constants: Mapping[int, Sequence[str]], rows: int) -> _Column:
        table = np.ones((len(self._codes) + 1, rows), np.bool_)
        table[:, list(constants)] = False
        for row, options in constants.items():
            for option in options:
                table[self._codes[option], row] = True
        masks = list(table)
        return lambda codes: masks[codes[0]] if len(codes) == 1 else table[codes].any(axis=0)

    def extract(self, values: Sequence[str]) -> list[int]:
        return list({self._codes.get(value, 0) for value in values}) or [0]


class _Words:
    """A wanted or an excluded word. The column has the code of each row's word, or 0 for none."""

    def __init__(self, words: set[str], are_wanted: bool) -> None:
        self._codes = {word: code for code, word in enumerate(words, 1)}
        self._are_wanted = are_wanted

    def column(self, constants: Mapping[int, str], rows: int) -> _Column:
        codes = np.zeros(rows, np.intp)
        codes[list(constants)] = [self._codes[word] for word in constants.values()]
        return lambda passes: passes[codes]

    def extract(self, values: Sequence[str]) -> NDArray[np.bool_]:
        return np.array([True, *(any(word in text for text in values) == self._are_wanted for word in self._codes)])


def _matcher(test: str, constants: set[Any]) -> _Bounds | _Lists | _Words:
    if test in ORDERS:
        return _Bounds(test)
    if test == "in":
        return _Lists({option for options in constants for option in options})
    return _Words(constants, are_wanted=test == "has")


class NumpyColumns:
    """Matches the documents of one workload. It extracts their values and finds their words beforehand."""

    def __init__(self, workload: Workload) -> None:
        numbers: dict[str | None, list[int]] = defaultdict(list)
        constants: dict[tuple[str, str], dict[str | None, dict[int, Any]]] = defaultdict(lambda: defaultdict(dict))
        for number, (key, conditions) in enumerate(workload.searches):
            for name, test, constant in conditions:
                constants[name, test][key][len(numbers[key])] = constant
            numbers[key].append(number)
        matchers = {
            (name, test): _matcher(test, {constant for rows in by_key.values() for constant in rows.values()})
            for (name, test), by_key in constants.items()
        }
        self._groups = {
            key: (np.array(own), [each.column(constants[place][key], len(own)) for place, each in matchers.items()])
            for key, own in numbers.items()
        }

        def extract(values: Values) -> tuple[list[str | None], list[Any]]:
            keys = [key for key in (*values[workload.key_field], None) if key in self._groups]
            return keys, [each.extract(values[name]) for (name, _), each in matchers.items()]

        self._documents = [extract(values) for values in workload.values]

    def match_all(self) -> list[list[NDArray[np.intp]]]:
        """For each document, the numbers of the matching searches: an array for its key, and one for those without."""
        return [[self._match(key, extracted) for key in keys] for keys, extracted in self._documents]

    def answers(self) -> list[list[int]]:
        """For each document, the numbers of the matching searches in ascending order."""
        return [sorted(number for numbers in groups for number in numbers.tolist()) for groups in self.match_all()]

    def _match(self, key: str | None, extracted: Sequence[Any]) -> NDArray[np.intp]:
        numbers, columns = self._groups[key]
        passed = np.ones(len(numbers), np.bool_)
        for column, value in zip(columns, extracted, strict=True):
            passed &= column(value)
        return numbers[passed]
