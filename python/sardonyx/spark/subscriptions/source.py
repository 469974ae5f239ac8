"""The interface of subscriptions that may change."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import NamedTuple

from sardonyx.broker import Broker
from sardonyx.model import DeadLetter
from sardonyx.settings import BrokerSettings
from sardonyx.subscriptions.tabular import Defaults

__all__ = ["Built", "Source"]


class Built(NamedTuple):
    """The subscriptions of a source at one version."""

    version: object
    broker: Broker
    refused: tuple[DeadLetter, ...] = ()
    warnings: tuple[str, ...] = ()


class Source(ABC):
    """Methods raise `SardonyxError` or `OSError` if the subscriptions cannot be read as a whole. Not thread-safe."""

    name: str
    """For messages; without credentials."""

    @abstractmethod
    def poll(self) -> object:
        """The current version: a value that differs whenever the subscriptions do."""

    @abstractmethod
    def build(self, settings: BrokerSettings, defaults: Defaults | None) -> Built:
        """Index the version that `poll` last returned, or a later one."""

    def digest(self, settings: BrokerSettings, defaults: Defaults | None) -> str | None:  # noqa: ARG002
        """A hash of all inputs of `build`, by which a restart recognises its index; `None` to build it anyway."""
        return None
