"""The part of the service's settings that decides how documents are published."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Literal, Self

from pydantic import Field, model_validator

from sardonyx.errors import SettingsError
from sardonyx.publishing.quotas import Quotas
from sardonyx.settings import BrokerSettings, Settings
from sardonyx.store.feeds import AddedStream
from sardonyx.store.reference_data.settings import LookupSettings
from sardonyx.store.scope import Tenant
from sardonyx.system.yaml_files import read_mapping

__all__ = ["PublishingSettings", "StreamRules"]

_COPIES_BYTES, _TENANT_COPIES_BYTES = 64 * 2**20, 2**20
"""The defaults of `result_copies_bytes` in the data folder."""


class StreamRules(Settings, frozen=True):
    """A stream: the format of its documents, and how they are published and kept."""

    profile: str | None = Field(default=None, description="The format of its documents, such as `cap`.")
    keep_days: float | None = Field(
        default=None,
        gt=0,
        description="Retention of its documents, alarms and dead letters, in days. Undelivered notifications and the "
        "documents within a join's window stay longer. `null`: unlimited.",
    )
    clock: Literal["document", "arrival"] | None = Field(
        default=None,
        description="The time of its documents in joins. `document`: the timestamp that a document or its message "
        "brings, if any. `arrival`: always the time at which the service takes it. `null`: `arrival` if its profile "
        "has business dates, as `ubl` and `camt` do, unless it has `timestamps` or joins already follow its dates.",
    )
    events: bool | None = Field(
        default=None,
        description="Whether equal messages are separate events. A retry then needs an id or an idempotency key. "
        "`null`: no, and a dead letter says when a join may have lost an event.",
    )
    unwrap: bool | None = Field(
        default=None,
        description="Whether the profile's envelopes are unwrapped. `null`: yes, except that HTTP "
        "publishing keeps an SBDH whole, and any envelope for which the publisher gives an id.",
    )
    follow_references: bool = Field(
        default=True, description="Whether updates and cancellations reach the recipients of their public alert."
    )
    geocodes: Path | None = Field(default=None, description="A GeoJSON file with the areas that geocodes stand for.")
    geocode_properties: Mapping[str, str] = Field(
        default_factory=dict, description="For a code system, the property that holds its codes, if the names differ."
    )


_DEFAULT_STREAM = StreamRules()


class PublishingSettings(Settings, frozen=True):
    """What all processes that publish into one store must agree on. `ServiceSettings` extends it."""

    streams: Mapping[str, StreamRules] = Field(default_factory=dict, description="Streams by name.")
    quotas: Quotas = Field(default_factory=Quotas, description="The default quotas of each tenant.")
    lookups: Mapping[str, LookupSettings] = Field(
        default_factory=dict, description="Reference data by name, which filters read with `sx:lookup`."
    )
    result_copies_bytes: int | None = Field(
        default=None,
        ge=0,
        description="If the copies of equal results would take more bytes for one document and owner, each is stored "
        "once, and `notification.result` is null there for readers in SQL. None: no limit in a `store`; in the data "
        "folder 64 MiB, and 1 MiB for a tenant.",
    )
    broker: BrokerSettings = Field(default_factory=BrokerSettings, description="How documents are matched.")

    @model_validator(mode="after")
    def _streams_have_one_clock(self) -> Self:
        for name in self.broker.joins.timestamps or ():
            if self.stream(name).clock == "arrival":
                raise SettingsError(
                    f"streams.{name}.clock is arrival, but broker.joins.timestamps names a time in the documents of "
                    "that stream; remove one of the two"
                )
        return self

    @property
    def is_in_data_folder(self) -> bool:
        """Whether the store is the service's own file, which no other program reads."""
        return False

    def copies_bytes(self, *, of_tenant: bool = False) -> int | None:
        """`result_copies_bytes` with its defaults."""
        if self.result_copies_bytes is None and self.is_in_data_folder:
            return _TENANT_COPIES_BYTES if of_tenant else _COPIES_BYTES
        return self.result_copies_bytes

    @property
    def keep_days(self) -> dict[str, float | None]:
        """The retention of each stream that has settings."""
        return {name: stream.keep_days for name, stream in self.streams.items()}

    @property
    def event_streams(self) -> frozenset[str]:
        """The streams in which equal messages are separate events."""
        return frozenset(name for name, stream in self.streams.items() if stream.events)

    def stream(self, name: str | None) -> StreamRules:
        """The settings of a stream; the default ones for a stream that has none."""
        return self.streams.get(name or "", _DEFAULT_STREAM)

    def with_stored(self, added_streams: Iterable[AddedStream]) -> Self:
        """These settings, in which a stream keeps its stored profile, retention and `clock: arrival` by default.

        A stored stream without a clock loses its profile, because settings files of earlier releases rely on that.
        """
        completed = {}
        for added in added_streams:
            if (stream := self.streams.get(added.stream)) is None:
                continue
            unstated = {"profile", "keep_days", "clock"} - stream.model_fields_set
            if added.clock is None:
                unstated &= set() if added.keep_days is None else {"keep_days"}
            if added.clock != "arrival" or added.stream in (self.broker.joins.timestamps or ()):
                unstated.discard("clock")
            completed[added.stream] = stream.model_copy(update={key: getattr(added, key) for key in unstated})
        return self.model_copy(update={"streams": {**self.streams, **completed}}) if completed else self

    def quotas_of(self, tenant: Tenant) -> Quotas:
        """The default quotas with a tenant's own. Raises `SettingsError` for an invalid one."""
        if not tenant.quotas:
            return self.quotas
        try:
            return Quotas(**{**self.quotas.model_dump(), **tenant.quotas})
        except SettingsError as error:
            raise SettingsError(f"quotas.{error.message}") from None

    @classmethod
    def read(cls, path: str | os.PathLike[str]) -> Self:
        """This part of the service's YAML file; the rest is left for the service to check. Raises `SettingsError`."""
        said = {name: value for name, value in read_mapping(path).items() if name in cls.model_fields}
        if isinstance(streams := said.get("streams"), dict):
            for stream in streams.values():
                if isinstance(stream, dict):
                    stream.pop("sources", None)
        return cls(**said)
