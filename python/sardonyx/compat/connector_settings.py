"""`SourceSettings` and `ChannelSettings` of `sardonyx.service.settings`: each has the fields of several connectors.

`ServiceSettings` holds these for the connectors that the releases had. The connector's own class checks the values,
and supplies every attribute that is not a field.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, Self

from pydantic import Field, model_validator

from sardonyx.service import contracts
from sardonyx.service.contracts import registry
from sardonyx.service.contracts.settings import ConnectorSettings
from sardonyx.settings import Settings


class _Released(Settings, frozen=True):
    _contract: ClassVar[type[ConnectorSettings]]
    _connectors: ClassVar[tuple[str, ...]]
    """The first of these fields that is set names the connector; otherwise the last."""

    @classmethod
    def accept(cls, given: Any, validate: Callable[[Any], Any]) -> Any:
        """The validator of a field of `ServiceSettings`."""
        if isinstance(given, cls):
            validate(cls._effective(vars(given)))
            return given
        if not isinstance(given, Mapping) or not given.keys() <= cls.model_fields.keys():
            return validate(given)
        checked = validate(cls._effective(given))
        is_released = not isinstance(getattr(checked, "topic", None), tuple)
        return cls.model_construct(set(given), **vars(checked)) if is_released else checked

    @classmethod
    def _effective(cls, values: Mapping[str, Any]) -> dict[str, Any]:
        """Without defaults, which were accepted beside any connector, and without the fields of a user's subclass."""
        released = next(each for each in cls.__mro__ if _Released in each.__bases__)
        fields = released.model_fields  # type: ignore[attr-defined]
        return {
            key: value
            for key, value in values.items()
            if key in fields and value != fields[key].get_default(call_default_factory=True)
        }

    if not TYPE_CHECKING:  # type checkers would accept any name

        def __getattr__(self, name: str) -> Any:
            if name.startswith("_"):
                return super().__getattr__(name)
            values = vars(self)
            key = next((each for each in self._connectors if values[each] is not None), self._connectors[-1])
            own = registry.load(self._contract.entry_point_group, key)
            return getattr(
                own.model_construct(**{each: values[each] for each in own.model_fields if each in values}), name
            )


class SourceSettings(_Released, frozen=True):
    """Where the documents of a stream come from: a feed, a folder or a Kafka topic.

    >>> SourceSettings(feed="https://example.org/alerts.rss").seconds
    60.0
    """

    _contract = contracts.SourceSettings
    _connectors = ("kafka", "feed", "folder")

    feed: str | None = Field(default=None, repr=False)
    folder: Path | None = None
    kafka: str | None = None
    topic: str | None = None
    group: str | None = None
    record: str | None = None
    every_seconds: float | None = None
    repair: bool = True
    ignore_counters: bool = True
    headers: Mapping[str, str] = Field(default_factory=dict, repr=False)
    proxy: str | None = Field(default=None, repr=False)
    ca_file: Path | None = None

    @model_validator(mode="after")
    def _check(self) -> Self:
        checked = self._contract(**self._effective(vars(self)))
        vars(self).update({key: getattr(checked, key) for key in checked.model_fields_set})
        return self

    @classmethod
    def _effective(cls, values: Mapping[str, Any]) -> dict[str, Any]:
        """A folder ignored the switches of feeds, and an empty topic counted as none."""
        ignored = ("repair", "ignore_counters") if values.get("folder") is not None else ()
        effective = super()._effective(values).items()
        return {key: value for key, value in effective if key not in ignored and (key, value) != ("topic", "")}

    @property
    def seconds(self) -> float:
        """The polling interval in seconds."""
        return getattr(self, "poll_seconds", None) or 1.0


class ChannelSettings(_Released, frozen=True):
    """A mail server, chat, push service or Kafka topic that endpoints can name."""

    _contract = contracts.ChannelSettings
    _connectors = ("kafka", "url")

    url: str = Field(default="", repr=False)
    kafka: str | None = None
    topic: str | None = None
    tenants: tuple[str, ...] | None = None
    sender_name: str | None = None
    confirm_all: bool = False
    confirmations_per_day: int = Field(default=100, ge=1)
    message_bytes: int | None = Field(default=None, ge=100)
    concurrency: int = Field(default=8, ge=1, le=256)
    timeout_seconds: float = Field(default=60, gt=0)
    oauth: Any = Field(default=None, repr=False)
