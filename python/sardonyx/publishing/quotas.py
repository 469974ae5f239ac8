"""The quotas of a tenant."""

from __future__ import annotations

import math

from pydantic import Field

from sardonyx.errors import QuotaError
from sardonyx.settings import BrokerSettings, Settings

__all__ = ["Quotas", "exceeded", "within"]

_MIB = 2**20


class Quotas(Settings, frozen=True):
    """What one tenant may use. The operator's own keys and subscriptions have no quotas."""

    subscriptions: int = Field(
        default=10_000,
        ge=0,
        le=10**9,
        description="Subscriptions, suspended ones included. An import may have twice as many rows plus 1,000, and "
        "2 KiB for each subscription, or 8 MiB if that is more.",
    )
    endpoints: int = Field(default=100, ge=0, le=10**9, description="Endpoints.")
    feeds: int = Field(
        default=0,
        ge=0,
        le=10**9,
        description="Feeds that it adds to its `publish_streams`. With 0 it may add none, and those that it has rest.",
    )
    feed_interval_seconds: float = Field(
        default=60, ge=1, le=7 * 86_400, description="The shortest polling interval of its feeds."
    )
    joins: int = Field(
        default=100, ge=0, le=10**9, description="Of the subscriptions: joins, and readers of its derived streams."
    )
    keys: int = Field(default=100, ge=0, le=10**9, description="API keys, without browser sessions and feed keys.")
    event_streams: int = Field(default=100, ge=0, le=10**9, description="Concurrent event streams.")
    requests_per_second: float = Field(
        default=50,
        ge=0.001,
        le=10**9,
        description="Requests of all its API keys, and polls of its feeds; a burst may use ten seconds' worth.",
    )
    cpu_seconds_per_minute: float = Field(
        default=15,
        ge=0.001,
        le=10**9,
        description="CPU time of its registrations, backtests, explanations, retries, feeds and over-budget "
        "subscriptions.",
    )
    cost_limit: int = Field(
        default=10_000_000,
        ge=1000,
        le=10**12,
        description="`broker.limits.cost_limit` for its subscriptions together. For filters and transformations it "
        "applies per MiB of a larger document. At least 1,000.",
    )
    delay_seconds: float = Field(
        default=86_400, ge=0, le=10**12, description="The longest delay. Retention may keep all documents that long."
    )
    once_per_seconds: float = Field(
        default=31 * 86_400, ge=0, le=10**12, description="The longest time for which `once_per` keeps a key."
    )
    join_window_seconds: float | None = Field(
        default=90 * 86_400, ge=0, le=10**12, description="The longest window of a join. `null` allows `INF`."
    )
    join_state_bytes: int = Field(default=64 * _MIB, ge=1024, le=2**50, description="The state of all its joins.")
    subscription_bytes: int = Field(
        default=64 * _MIB,
        ge=0,
        le=2**50,
        description="The size of its subscriptions and endpoints. A query counts 32 times its text, for its compiled "
        "form, so the default holds 10,000 queries of about 150 characters. One subscription may take an "
        "eighth, even if it is only tried and not registered.",
    )
    notification_bytes_per_day: int = Field(
        default=512 * _MIB,
        ge=1,
        le=2**50,
        description="Stored notifications with their results, dead letters, and the keys and suppressed repeats of "
        "`once_per`; a burst may use a day's worth. A notification counts as its result and its ids, plus 200 bytes.",
    )
    backlog_bytes: int = Field(
        default=4096 * _MIB,
        ge=1,
        le=2**50,
        description="Notifications that its endpoints have not received, with the documents that these keep past "
        "`keep_days`. Beyond it, the oldest are deleted, and their endpoints get a `gap`. Its joins may keep as many "
        "bytes of documents past `keep_days`, and lose the oldest beyond that. Its rules for missing payments may "
        "store as many bytes of balances, and stop beyond that.",
    )
    buffered_bytes: int = Field(
        default=16 * _MIB,
        ge=1,
        le=2**50,
        description="Notifications in memory for its responses and event streams; its endpoints have as much again.",
    )


def exceeded(name: str, limit: float | None, what: str) -> QuotaError:
    """The error for a quota that is a count or a size."""
    return QuotaError(f"{what}: quotas.{name} allows {limit:,.0f}")


def within(settings: BrokerSettings, quotas: Quotas, document_bytes: int = 0) -> BrokerSettings:
    """Broker settings with a tenant's budgets, for a document of some size."""
    most = max(quotas.cost_limit, settings.limits.cost_limit)
    cost = min(quotas.cost_limit * max(1, math.ceil(document_bytes / _MIB)), most)
    output = settings.limits.output_bytes * cost // most
    memory = min(settings.joins.memory_bytes, quotas.join_state_bytes // 16)
    return settings.model_copy(
        update={
            "limits": settings.limits.model_copy(
                update={"cost_limit": cost, "output_bytes": max(output, min(_MIB, settings.limits.output_bytes))}
            ),
            "joins": settings.joins.model_copy(update={"state_bytes": quotas.join_state_bytes, "memory_bytes": memory}),
        }
    )
