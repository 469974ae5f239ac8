"""The interface of subscriptions that may change."""

from __future__ import annotations

import math
import re
from abc import ABC, abstractmethod
from collections.abc import Iterable
from typing import NamedTuple

from sardonyx.broker import Broker
from sardonyx.model import DeadLetter
from sardonyx.reports import RegisterReport
from sardonyx.settings import BrokerSettings
from sardonyx.spark.subscriptions.areas import SubscriptionAreas
from sardonyx.subscriptions.restrictions import is_unapplied
from sardonyx.subscriptions.tabular import Defaults

__all__ = ["Built", "Source", "withdrawn_in", "writer_in"]

_IN_PROGRESS = re.compile(r"_temporary|\.spark-staging-.*|\.hive-staging.*|.*\._COPYING_")


class Built(NamedTuple):
    """The subscriptions of a source at one version."""

    version: object
    broker: Broker
    refused: tuple[DeadLetter, ...] = ()
    warnings: tuple[str, ...] = ()
    quiet_s: float = math.inf
    """How long the source is known to be unchanged; infinite if its readers never see a part of a change."""
    writer: str | None = None
    """A sign that another program is writing the source, with the remedy in case that is wrong."""
    empty_file: str | None = None
    """A file without a byte in a folder of subscriptions, as a shell's redirection leaves it at first."""
    areas: SubscriptionAreas | None = None
    withdrawn: frozenset[str] = frozenset()
    """The ids that are switched off, or refused for a field that Spark does not apply. They lose their queries."""
    has_versions: bool = False
    """Whether each version is complete, although an empty one may be the first half of a replacement."""


def withdrawn_in(report: RegisterReport) -> frozenset[str]:
    """`Built.withdrawn` of a registration."""
    unapplied = (letter.subscription_id for letter in filter(is_unapplied, report.refused))
    return frozenset((*report.switched_off, *filter(None, unapplied)))


def writer_in(folder: str, names: Iterable[str]) -> str | None:
    """`Built.writer` for the names in a folder, among which Hadoop's writers stage their files."""
    name = next(filter(_IN_PROGRESS.fullmatch, sorted(names)), None)
    return name and f"a job is writing {folder}; if none is, delete {name} there"


class Source(ABC):
    """Methods raise `SardonyxError` or `OSError` if the subscriptions cannot be read as a whole. Not thread-safe."""

    name: str
    """For messages; without credentials."""
    is_store = False
    """Whether subscriptions change only by `register` and `unregister`, so that an empty source is no accident."""
    has_stated_version = False
    """Whether the user states the version, which may then be ahead of the subscriptions that are read."""

    @abstractmethod
    def poll(self) -> object:
        """The current version: a value that differs whenever the subscriptions do."""

    @abstractmethod
    def build(self, settings: BrokerSettings, defaults: Defaults | None) -> Built:
        """Index the version that `poll` last returned, or a later one."""

    def digest(self, settings: BrokerSettings, defaults: Defaults | None) -> str | None:  # noqa: ARG002
        """A hash of all inputs of `build`, by which a restart recognises its index; `None` to build it anyway."""
        return None
