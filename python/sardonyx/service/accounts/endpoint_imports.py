"""Many endpoints at once: the checks of a single one, with a few statements for each part of the rows."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple

import pyarrow as pa

from sardonyx.errors import QuotaError, SardonyxError, SettingsError
from sardonyx.service.accounts import endpoints
from sardonyx.service.accounts.account import Account
from sardonyx.service.accounts.destination import Destination, check_destination
from sardonyx.service.accounts.imports import with_options
from sardonyx.service.accounts.moving import on_new_thread
from sardonyx.store import Store
from sardonyx.store.scope import prefix_in
from sardonyx.store.service.delivery import endpoints as stored
from sardonyx.subscriptions.tabular import SubscriptionBatch, table_of

__all__ = ["EndpointRow", "Imported", "Refused", "put_many"]

_PART_ROWS = 1000
_CHECKING_THREADS = 8
"""Checking a URL may wait for a name server."""
_SHOWN_CHARACTERS = 500
"""Of each end of a refusal, which may quote a cell of megabytes."""


class EndpointRow(NamedTuple):
    """An endpoint to make or change, with its id as the account writes it."""

    endpoint_id: str
    destination: Destination
    options: Mapping[str, Any]
    """The given values of `owner`, the `SWITCHES` and the schedule; the other options keep their values."""
    source: str
    """Where it came from, as `FILE:LINE`."""
    had_headers: bool = False
    """Whether it names headers without their values, as an export does."""


class Refused(NamedTuple):
    """Why a row was not imported."""

    kind: str
    message: str
    endpoint_id: str | None
    source: str | None


@dataclass(slots=True)
class Imported:
    """What became of many endpoints."""

    count: int = 0
    refused: list[Refused] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    secrets: dict[str, str] = field(default_factory=dict)
    """By id, the secrets that were made for new webhooks."""


async def put_many(account: Account, rows: Mapping[str, EndpointRow], report: Imported) -> None:
    """Make or change endpoints, given by id, and add what becomes of each to `report`.

    Owners are set last, so a row may name a later one. An owner that cannot be set then is a warning.
    """
    by_prefix: dict[str, list[EndpointRow]] = {}
    for row in rows.values():
        by_prefix.setdefault(prefix_in(account.scope.stored(row.endpoint_id)), []).append(row)
    for prefix, own in by_prefix.items():
        await _Import(account, prefix, rows, report).run(own)


class _Import:
    """The rows of one tenant, or those of the operator."""

    def __init__(self, account: Account, prefix: str, rows: Mapping[str, EndpointRow], report: Imported) -> None:
        self._account, self._prefix, self._rows, self._report = account, prefix, rows, report
        self._new_owners: list[EndpointRow] = []

    async def run(self, rows: Sequence[EndpointRow]) -> None:
        turn = self._account.stages.changing_endpoints[self._prefix]
        for part in _parts(rows):
            async with turn:
                unconfirmed = await self._put(part)
            # Each request counts against the limits of the next, so these go one by one.
            for row in unconfirmed:
                async with turn:
                    before = self._report.count
                    await self._put([row], may_ask=True)
                if self._report.count > before:
                    await self._ask_to_confirm(row)
        for part in _parts(self._new_owners):
            async with turn:
                await on_new_thread(partial(self._set_owners, part))

    async def _put(self, rows: Sequence[EndpointRow], *, may_ask: bool = False) -> list[EndpointRow]:
        """Write rows. Without `may_ask`, those whose recipient must be asked to confirm are returned instead."""
        new, changed, unconfirmed = await asyncio.to_thread(self._plan, rows, may_ask)

        def write(store: Store, names: Sequence[str]) -> None:
            stored.write(store, *({it: each[it] for it in names if it in each} for each in (new, changed)))

        await self._account.stages.delivery.change_many([*new, *changed], write)
        self._report.count += len(new) + len(changed)
        return unconfirmed

    def _plan(
        self, rows: Sequence[EndpointRow], may_ask: bool
    ) -> tuple[stored.Columns, stored.Columns, list[EndpointRow]]:
        """By stored id the columns of new endpoints and of known ones, and the rows that are left for `may_ask`."""
        account, scope = self._account, self._account.scope
        with ThreadPoolExecutor(_CHECKING_THREADS, "sardonyx-import") as pool:
            shares = (rows[first::_CHECKING_THREADS] for first in range(min(_CHECKING_THREADS, len(rows))))
            errors = {name: error for found in pool.map(self._check, shares) for name, error in found}
        names = [each for row in rows for each in (row.endpoint_id, row.options.get("owner")) if each]
        known = {row.endpoint_id: row for row in stored.named(account.store, map(scope.stored, names))}
        planner = endpoints.Planner(account, self._prefix)
        new: stored.Columns = {}
        changed: stored.Columns = {}
        unconfirmed = []
        for row in rows:
            name, owner = scope.stored(row.endpoint_id), row.options.get("owner")
            before = known.get(name)
            try:
                if row.endpoint_id in errors:
                    raise errors[row.endpoint_id]
                schedule = planner.schedule(row.options, before)
                planner.check_names(row.endpoint_id, owner, owner in self._rows or scope.stored(owner) in known)
                values = planner.columns(name, row.destination, schedule, before, row.options)
                if values.get("confirmation", before and before.confirmation) == "unsent" and not may_ask:
                    unconfirmed.append(row)
                    continue
                planner.take_room(values, before)
            except (SettingsError, QuotaError) as error:
                message = _shortened(error.message)
                self._report.refused.append(Refused(error.kind, message, row.endpoint_id[:200], row.source))
                continue
            (new if before is None else changed)[name] = values
            self._note(row, before, values)
        return new, changed, unconfirmed

    def _check(self, rows: Sequence[EndpointRow]) -> list[tuple[str, SettingsError]]:
        errors = []
        for row in rows:
            try:
                check_destination(self._account.stages, self._account.scope.stored(row.endpoint_id), row.destination)
            except SettingsError as error:
                errors.append((row.endpoint_id, error))
        return errors

    def _note(self, row: EndpointRow, before: Any, values: Mapping[str, Any]) -> None:
        if values.get("secret") and row.destination.secret is None:
            self._report.secrets[row.endpoint_id] = values["secret"]
        if row.had_headers and row.destination.headers is None and (before and before.headers) in (None, "{}"):
            self._warn(row, "has no headers, since an export does not show their values; give them in `headers`")
        if "owner" in row.options and self._account.scope.stored(row.options["owner"]) != (before and before.owner):
            self._new_owners.append(row)

    def _warn(self, row: EndpointRow, text: str) -> None:
        self._report.warnings.append(f"{row.source}: the endpoint {row.endpoint_id!r} {text}")

    async def _ask_to_confirm(self, row: EndpointRow) -> None:
        try:
            attempt = await endpoints.ask_to_confirm(self._account, row.endpoint_id)
        except (SettingsError, QuotaError) as error:
            self._warn(row, f"was not asked to confirm: {error.message}")
        else:
            if not attempt.is_taken:
                self._warn(row, f"was not asked to confirm: {attempt}")

    def _set_owners(self, rows: Sequence[EndpointRow]) -> None:
        """Subscribe owners to the notices about their endpoints, and store those for whom that succeeds."""
        scope = self._account.scope
        wanted = {scope.stored(row.endpoint_id): row for row in rows}
        owners = {
            each.endpoint_id: scope.stored(wanted[each.endpoint_id].options["owner"])
            for each in stored.named(self._account.store, wanted)
        }
        for name, reason in self._subscribe({name: owner for name, owner in owners.items() if owner}).items():
            self._warn(wanted[name], f"is imported, but its owner is not set: {reason}")
            del owners[name]
        for name in (name for name, owner in owners.items() if owner is None):
            endpoints.tell_owner(self._account, name, None)
        # No worker reads this column.
        stored.write(self._account.store, {}, {name: {"owner": owner} for name, owner in owners.items()})

    def _subscribe(self, owners: Mapping[str, str]) -> dict[str, str]:
        """Both ids are stored ones. Returns by endpoint why its owner is not subscribed."""
        if not owners:
            return {}
        holder = self._account.account_of(self._prefix)
        notices = {name: endpoints.notices_about(holder.scope.shown(name)) for name in owners}
        shown = pa.array(map(holder.scope.shown, owners.values()), pa.string())
        batch = SubscriptionBatch(table_of(list(notices.values())).append_column("endpoint", shown))
        try:
            refused = {
                each.subscription_id: each.message for each in holder.register_many(with_options([batch])).refused
            }
        except SardonyxError as error:
            return dict.fromkeys(owners, error.message)
        return {
            name: refused[each.subscription_id] for name, each in notices.items() if each.subscription_id in refused
        }


def _shortened(message: str) -> str:
    is_short = len(message) <= 2 * _SHOWN_CHARACTERS
    return message if is_short else f"{message[:_SHOWN_CHARACTERS]}...{message[-_SHOWN_CHARACTERS:]}"


def _parts(rows: Sequence[EndpointRow]) -> Iterator[Sequence[EndpointRow]]:
    return (rows[start : start + _PART_ROWS] for start in range(0, len(rows), _PART_ROWS))
