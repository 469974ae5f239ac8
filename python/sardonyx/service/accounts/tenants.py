"""Creates, changes and removes tenants."""

from __future__ import annotations

import asyncio
import re

from sardonyx.errors import SettingsError
from sardonyx.service.accounts import channels, sources
from sardonyx.service.accounts.account import Account
from sardonyx.service.settings import ServiceSettings
from sardonyx.store import suspension, tenants
from sardonyx.store.documents import is_storable
from sardonyx.store.scope import NOTICES, Scope, Tenant
from sardonyx.store.service.counters.periods import forget_tenant
from sardonyx.store.service.delivery import endpoints
from sardonyx.store.tenants import Holdings

__all__ = ["NAME", "put", "remove"]

NAME = r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}"
_STREAMS = 100
_PAGE = 5_000
_NOTHING = {"subscriptions": 0, "endpoints": 0, "keys": 0, "feeds": 0}
"""The quotas of a tenant that is being removed, whose requests may still be under way."""


async def put(operator: Account, tenant: Tenant) -> Account:
    """Create or replace a tenant. Its subscriptions and feeds are suspended where it loses a stream.

    Lower quotas remove nothing. Raises `SettingsError` for an invalid name, stream or quota, and for a name whose
    prefix is in use.
    """
    _check(tenant)
    operator.settings.quotas_of(tenant)
    async with operator.stages.tenants.changing, operator.stages.feeds.changing:
        account = await asyncio.to_thread(_put, operator, tenant)
        await operator.stages.feeds.follow(tenant.tenant_id)
        return account


def _put(operator: Account, tenant: Tenant) -> Account:
    stages, publishing = operator.stages, operator.stages.publishing
    scope, known = Scope(tenant), stages.tenants.get(tenant.tenant_id)
    former = None if known is None else Account(stages, known)
    joins = stages.joins.status.tenant_extents(scope.prefix)
    if clash := {each.publishes for each in joins.values()}.intersection(tenant.streams):
        raise SettingsError(f"a join of the tenant publishes a stream {clash.pop()!r} of its own; remove it first")
    lost = set(former.streams if former else ()).difference(tenant.streams)
    with operator.store.writing() as connection:
        tenant, holdings = tenants.save(connection, tenant, operator.clock.now()), Holdings(connection)
        if former is None and (name := holdings.clash(scope) or _configured(operator, scope)):
            raise SettingsError(f"the store has the id {name!r}, which the tenant would own; choose another name")
        readers = holdings.readers(scope.prefix, lost) if lost else []
        readers += [name for name, each in joins.items() if lost.intersection(each.reads)]
        reason = f"the operator withdrew the stream {' and '.join(map(repr, sorted(lost)))}"
        suspension.suspend(connection, dict.fromkeys(readers, reason), operator.clock.now(), None)
    stages.tenants.adopt(tenant)
    if former is not None:
        publishing.refresh([scope.prefix])
    if readers:
        publishing.population.has_suspensions = True
    return operator.account_of(scope.prefix)


async def remove(operator: Account, tenant_id: str) -> bool:
    """Remove a tenant with all that it owns; False if there is none. After an interruption, call it again.

    Raises `SettingsError` while the settings name the tenant, since a later one of that name would get its grants.
    """
    stages = operator.stages
    async with stages.tenants.changing:
        if stages.tenants.get(tenant_id) is None:
            return False
        if places := _named_in(operator.settings, tenant_id):
            raise SettingsError(
                f"the settings name the tenant {tenant_id!r} in {', '.join(places)}; remove it there and restart first"
            )
        account = await asyncio.to_thread(_put, operator, Tenant(tenant_id, quotas=_NOTHING))
        await sources.remove_all(account)
        await asyncio.to_thread(stages.keys.remove_tenant, tenant_id, account.scope.prefix)
        await asyncio.to_thread(_unregister_all, operator, account)
        async with stages.changing_endpoints[account.scope.prefix]:
            for each in await asyncio.to_thread(account.endpoints):
                await stages.delivery.change(account.scope.stored(each.endpoint_id), endpoints.delete, discard=True)
        await channels.forget_tenant(stages, tenant_id)
        await asyncio.to_thread(tenants.delete_history, operator.store, account.scope)
        await asyncio.to_thread(forget_tenant, operator.store, account.scope)
        await asyncio.to_thread(tenants.delete, operator.store, tenant_id)
        stages.tenants.forget(tenant_id)
        stages.publishing.conditions.forget(account.scope.prefix)  # a later tenant may get the same name
        await asyncio.to_thread(stages.publishing.conditions.save)
    return True


def _named_in(settings: ServiceSettings, tenant_id: str) -> list[str]:
    """The settings that grant a tenant something."""
    grants = {f"channels.{name}.tenants": each.tenants or () for name, each in settings.channels.items()}
    grants |= {f"lookups.{name}.tenants": each.tenants for name, each in settings.lookups.items()}
    return [place for place, tenants in grants.items() if tenant_id in tenants]


def _configured(operator: Account, scope: Scope) -> str | None:
    return next((name for name in operator.settings.streams if name.startswith(scope.prefix)), None)


def _unregister_all(operator: Account, account: Account) -> None:
    while page := account.subscriptions(limit=_PAGE):
        operator.store.unregister([account.scope.stored(each.subscription.subscription_id) for each in page])
    operator.stages.publishing.refresh([account.scope.prefix])


def _check(tenant: Tenant) -> None:
    if not re.fullmatch(NAME, tenant.tenant_id):
        raise SettingsError(
            f"{tenant.tenant_id!r} is not a valid tenant name: up to 64 letters, digits, '.', '_' or '-'"
        )
    for streams in (tenant.streams, tenant.publish_streams):
        if len(streams) > _STREAMS:
            raise SettingsError(f"a tenant may have {_STREAMS} streams; {len(streams):,} are given")
        for stream in streams:
            if not stream or stream == NOTICES or stream.startswith("@") or not is_storable(stream):
                raise SettingsError(f"{stream!r} cannot be a shared stream; each tenant has its own {NOTICES!r}")
