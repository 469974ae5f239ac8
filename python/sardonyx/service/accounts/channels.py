"""The operator's channels: listed, added, changed, tested and removed while the service runs. No rights are checked."""

from __future__ import annotations

import asyncio
import re
from dataclasses import dataclass, replace
from datetime import datetime
from types import SimpleNamespace

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.service.connectors.apprise.fields import ChannelFields, MailFields, fields_of
from sardonyx.service.contracts.transports import Destination, Endpoint, OutgoingMessage
from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.delivery.channels import OpenChannel
from sardonyx.service.wiring import Stages
from sardonyx.store.scope import tenant_of
from sardonyx.store.service import channels
from sardonyx.store.service.channels import StoredChannel
from sardonyx.store.service.delivery import endpoints

__all__ = ["NAME", "ChannelConflictError", "Described", "described", "forget_tenant", "put", "remove", "test"]

NAME = r"[A-Za-z0-9._-]{1,100}"
_MOST = 100
_TEST_SECONDS = 15.0
"""Somebody waits for the answer, and a port with another encryption gives none."""


class ChannelConflictError(SettingsError):
    """A channel is in the settings file, or endpoints need it as it is."""

    kinds = ("channel_conflict",)


@dataclass(frozen=True, slots=True)
class Described:
    """A channel without its secret."""

    name: str
    in_settings: bool
    """Whether the settings file defines it. That definition is used even if a stored one has the same name."""
    service: str
    takes_recipient: bool
    endpoints: int
    fields: ChannelFields | None
    """Of the stored definition."""
    has_secret: bool
    changed_at: datetime | None
    problem: str | None
    """Why it cannot be used."""


def described(stages: Stages) -> dict[str, Described]:
    """All channels by name. It blocks."""
    stored, counts = channels.load(stages.store), channels.endpoint_counts(stages.store)
    found = {}
    for name in sorted({*stored, *stages.settings.channels}):
        row, opened = stored.get(name), stages.channels.get(name)
        found[name] = Described(
            name,
            in_settings=name in stages.settings.channels,
            service="" if opened is None else opened.service,
            takes_recipient=opened is not None and opened.channel.transport.takes_recipient,
            endpoints=counts.get(name, 0),
            fields=None if row is None else fields_of(row.fields),
            has_secret=row is not None and bool(row.secret),
            changed_at=None if row is None else row.changed_at,
            problem=stages.channels.problems.get(name),
        )
    return found


async def put(stages: Stages, name: str, fields: ChannelFields, *, only_new: bool = False) -> bool:
    """Add a channel, or replace it; returns whether it is new. Its failing endpoints are then retried at once.

    Raises `SettingsError`, and `ChannelConflictError` also if an endpoint could no longer be served.
    """

    def write() -> bool:
        stored = channels.load(stages.store)
        if not re.fullmatch(NAME, name) or not name.strip("."):
            raise SettingsError("a channel needs a name of letters, digits, '.', '_' and '-'")
        if name in stages.settings.channels:
            raise ChannelConflictError(
                f"the settings file has a channel {name!r}; change it there, or use another name"
            )
        if only_new and name in stored:
            raise ChannelConflictError(f"there is a channel {name!r} already; change it, or use another name")
        if name not in stored and len(stored) >= _MOST:
            raise SettingsError(f"{_MOST} channels are stored, which is the limit; the settings file can have more")
        opened, secret = _open(stages, name, fields, stored.get(name))
        _check_endpoints(stages, opened, fields, stored.get(name))
        channels.put(stages.store, StoredChannel(name, fields.model_dump(), secret, stages.clock.now()))
        stages.channels.put(opened)  # here, so that a cancelled request leaves both alike
        return name not in stored

    async with stages.channels.changing:
        is_new = await asyncio.to_thread(write)
    await stages.delivery.retry_now(name)
    for row in await asyncio.to_thread(endpoints.load, stages.store, channel=name):
        # Without a recipient, only the channel can have been at fault.
        if row.recipient is None and row.paused_at is not None and row.paused_reason != endpoints.PAUSED_BY_USER:
            await stages.delivery.change(row.endpoint_id, endpoints.resume)
    return is_new


async def forget_tenant(stages: Stages, tenant_id: str) -> None:
    """Take a tenant off the stored channels, so that a later tenant of that name cannot write to its chats."""

    def write() -> None:
        for name, stored in channels.load(stages.store).items():
            if tenant_id in (stored.fields["tenants"] or ()):
                others = tuple(each for each in stored.fields["tenants"] if each != tenant_id)
                channels.put(stages.store, replace(stored, fields=stored.fields | {"tenants": others}))
                if name not in stages.settings.channels and (opened := stages.channels.get(name)) is not None:
                    stages.channels.put(replace(opened, tenants=others))

    async with stages.channels.changing:
        await asyncio.to_thread(write)


async def remove(stages: Stages, name: str) -> None:
    """Remove a stored channel. Raises `ChannelConflictError` while an endpoint uses it, and `SettingsError`."""

    def delete() -> None:
        in_settings = name in stages.settings.channels
        if name not in channels.load(stages.store):
            if in_settings:
                raise ChannelConflictError(f"the channel {name!r} is in the settings file; remove it there")
            raise SettingsError(f"there is no channel {name!r}")
        if not in_settings and (users := list(channels.recipients(stages.store, name))):
            others = f" and {len(users) - 1:,} more use" if users[1:] else " uses"
            raise ChannelConflictError(f"the endpoint {users[0]!r}{others} this channel; change or remove them first")
        channels.delete(stages.store, name)
        if not in_settings:
            stages.channels.drop(name)

    async with stages.channels.changing:
        await asyncio.to_thread(delete)


async def test(stages: Stages, name: str, recipient: str | None, fields: ChannelFields | None) -> Attempt:
    """Send a test message through a channel, or through what it would be with other `fields`. Nothing is stored.

    A stored mail server sends to its own sender by default. Raises `SettingsError`.
    """

    def prepare() -> tuple[OpenChannel, ChannelFields | None, str | None]:
        stored = None if name in stages.settings.channels else channels.load(stages.store).get(name)
        tried = fields or (None if stored is None else fields_of(stored.fields))
        opened = stages.channels.get(name) if tried is None else _open(stages, name, tried, stored, _TEST_SECONDS)[0]
        if opened is None:
            raise SettingsError(f"there is no channel {name!r}")
        if opened.channel.transport.is_per_tenant:
            raise SettingsError("this channel has a destination for each tenant; test one of their endpoints")
        to = recipient or (tried.sender_address if isinstance(tried, MailFields) else None)
        _check_recipient(opened, to)
        return opened, tried, to

    opened, tried, to = await asyncio.to_thread(prepare)
    now = stages.clock.now()
    row = SimpleNamespace(unsubscribe_token=None, link_secret=None, changed_at=now, channel=name, recipient=to)
    attempt = await opened.channel.send(OutgoingMessage("test", Endpoint("test", to, row), now))
    if attempt.is_taken:
        return attempt
    return replace(attempt, text=str(attempt) if tried is None else tried.explain(attempt.outcome))


def _open(
    stages: Stages, name: str, fields: ChannelFields, former: StoredChannel | None, seconds: float | None = None
) -> tuple[OpenChannel, str]:
    """A channel that nothing uses yet, with its secret. It connects to nothing."""
    secret = fields.secret(None, "") if former is None else fields.secret(fields_of(former.fields), former.secret)
    settings = fields.settings(secret)
    if seconds is not None:
        settings = settings.model_copy(update={"timeout_seconds": seconds})
    try:
        return stages.channels.open(name, settings), secret
    except (SettingsError, MissingExtraError) as error:
        raise SettingsError(str(error).removeprefix(f"channels.{name}.").removeprefix("url: ")) from None


def _check_recipient(opened: OpenChannel, recipient: str | None) -> None:
    transport = opened.channel.transport
    if (recipient is not None) != transport.takes_recipient:
        raise SettingsError(f"the channel {'needs a' if transport.takes_recipient else 'takes no'} recipient")
    transport.check(Destination(channel=opened.channel.name, recipient=recipient))


def _check_endpoints(stages: Stages, opened: OpenChannel, fields: ChannelFields, former: StoredChannel | None) -> None:
    """Raise `ChannelConflictError` unless a channel serves all endpoints that name it."""
    former_kind = None if former is None else former.fields["kind"]
    for endpoint_id, recipient in channels.recipients(stages.store, opened.channel.name).items():
        try:
            if former_kind not in (None, fields.kind):
                raise SettingsError(f"it needs a channel of the kind {former_kind}")
            if not opened.allows(tenant_of(endpoint_id)):
                raise SettingsError("its tenant is not among those that may use the channel")
            if former_kind in (None, "chat"):  # with the other kinds, the same recipients stay valid
                _check_recipient(opened, recipient)
        except SettingsError as error:
            raise ChannelConflictError(f"the endpoint {endpoint_id!r} would get nothing any more: {error}") from None
