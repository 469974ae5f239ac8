"""How the operator declares a look-up."""

from __future__ import annotations

from pydantic import Field

from sardonyx.settings import Settings

__all__ = ["LookupSettings"]


class LookupSettings(Settings, frozen=True):
    """Reference data that filters read with `sx:lookup('name', key)`.

    >>> LookupSettings(query="SELECT id, credit_limit FROM customer").timeout_seconds
    2.0
    """

    query: str = Field(min_length=1, description="A `SELECT` of two columns, the key and the value. It runs read-only.")
    database: str | None = Field(
        default=None, repr=False, description="A SQLite file or a PostgreSQL URL. By default the store's database."
    )
    timeout_seconds: float = Field(
        default=2.0,
        ge=0.001,
        le=3600,
        description="How long one query may take. After a timeout, the service pauses the look-up for five times as "
        "long, and documents that need it get dead letters.",
    )
    tenants: tuple[str, ...] = Field(default=(), description="The tenants that may use it, and so read any value.")
