"""Joins: workers extract witnesses, which are joined in hash buckets on the executors, or on the driver."""

from typing import Literal, get_args

from sardonyx.errors import SettingsError

JoinsOn = Literal["driver", "executors"]


def check_joins_on(given: str | None) -> None:
    """Raise `SettingsError` for an unknown value."""
    if given not in get_args(JoinsOn):
        raise SettingsError(f'joins_on is {given!r}; it must be "driver" or "executors"')
