"""`Lookups`: the declared look-ups, and who may use them."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Any

from sardonyx.errors import LookupFailedError, QueryTypeError, SettingsError
from sardonyx.store.reference_data.queries import LookupQuery, Values
from sardonyx.store.reference_data.settings import LookupSettings
from sardonyx.subscriptions.lookups import Use

__all__ = ["Declared", "Lookups", "failure"]

Declared = Mapping[str, LookupSettings | Mapping[str, Any] | str]
"""Look-ups by name: settings, their fields, or only the query."""

_log = logging.getLogger("sardonyx")


class Lookups:
    """Thread-safe. Raises `SettingsError` for an invalid declaration; nothing is queried yet."""

    def __init__(self, declared: Declared | None = None, store_url: str = "") -> None:
        self._settings: dict[str, LookupSettings] = {}
        self._queries: dict[str, LookupQuery] = {}
        for name, given in (declared or {}).items():
            fields = {"query": given} if isinstance(given, str) else given
            try:
                self._settings[name] = fields if isinstance(fields, LookupSettings) else LookupSettings(**fields)
                self._queries[name] = LookupQuery(self._settings[name], store_url)
            except SettingsError as error:
                raise SettingsError(f"look-up {name!r}: {error.message}") from None

    def disconnect(self) -> None:
        """Close their idle connections; the next query opens a new one."""
        for query in self._queries.values():
            query.disconnect()

    def close(self) -> None:
        """Close their connections."""
        for query in self._queries.values():
            query.close()

    def refusal(self, uses: Iterable[Use], tenant: str | None) -> QueryTypeError | None:
        """The error if one is unknown. To a tenant, a look-up that is not granted to it does not exist."""
        known = [name for name, each in self._settings.items() if tenant is None or tenant in each.tenants]
        if not (unknown := {use.lookup for use in uses}.difference(known)):
            return None
        listed = f"the look-ups are {', '.join(map(repr, sorted(known)))}" if known else "none is available"
        return QueryTypeError(f"there is no look-up {min(unknown)!r}; {listed}", kind="unknown_function")

    def timeout_seconds(self, name: str) -> float:
        """How long a query of a look-up may take."""
        return self._settings[name].timeout_seconds

    def values(self, name: str, keys: Collection[str]) -> Values:
        """The current values of keys, by one query. Raises `LookupFailedError`, and logs it."""
        try:
            return self._queries[name].run(keys)
        except LookupFailedError as error:
            _log.warning("%s", failure(name, error.message))
            raise

    def check(self) -> None:
        """Log those whose query fails now."""
        for name in self._queries:
            with suppress(LookupFailedError):
                self.values(name, ())


def failure(name: str, cause: str, tenant: str | None = None) -> str:
    """The message of a look-up that gave no answer. A `tenant` is not told the cause, which names tables and hosts."""
    return f"the look-up {name!r} failed: {cause if tenant is None else 'the operator has the cause in the log'}"
