"""`Worker`: one process of a site, with its control plane and its data plane."""

from __future__ import annotations

import threading
from collections.abc import Mapping
from functools import partial

from sardonyx.broker import QuietBroker
from sardonyx.kafka.clients import LOG
from sardonyx.routing.kafka.control.plane import Control
from sardonyx.routing.kafka.control.subscriptions import held_by_router
from sardonyx.routing.kafka.data.dispatcher import Dispatcher
from sardonyx.routing.kafka.data.routing_stage import RoutingStage
from sardonyx.routing.kafka.ledger import committed_progress
from sardonyx.routing.kafka.progress import Progress
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.topics import require_topics
from sardonyx.routing.router import Router

__all__ = ["Worker"]


class Worker:
    """One of the workers of a site; `run` returns when `stop` is called, or raises what cannot be mended."""

    def __init__(self, settings: SiteSettings) -> None:
        """Raises `SettingsError` and `confluent_kafka.KafkaException`, also where topics are missing."""
        self.settings = settings
        self.router = Router(settings.site, settings.sites, QuietBroker(settings.for_broker()))
        subscriptions, progress = held_by_router(settings, self.router.broker), partial(committed_progress, settings)
        self.control = Control(settings, self.router, subscriptions=subscriptions, progress=progress)
        self.dispatcher = Dispatcher(settings, self.control.subscriptions, lambda: self.control.leads)
        self._stage: RoutingStage | None = None
        self._stop = threading.Event()

    @property
    def progress(self) -> Progress:
        """What this worker has done since it began."""
        return (Progress() if self._stage is None else self._stage.progress).moved({}, self.dispatcher.counts)

    @property
    def lag(self) -> Mapping[str, int]:
        """How many documents wait: `here`, at each neighbour, and for the second stage."""
        return {**({} if self._stage is None else self._stage.lag), **self.dispatcher.lag}

    def stop(self) -> None:
        """Let the transaction in hand end, and leave the group."""
        self._stop.set()

    def run(self) -> None:
        """Route documents until `stop` is called.

        Raises `SettingsError` for unsafe topics, and if another worker takes over this one's `group.instance.id`.
        """
        require_topics(self.settings)
        self._stage = RoutingStage(self.settings, self.router, self.control, self.dispatcher)
        try:
            self.control.start()
            LOG.info(
                "%s: started, waiting for partitions; a dead worker's are reassigned after session.timeout.ms",
                self.settings.site,
            )
            self.dispatcher.start()
            self._stage.run(self._stop)
        finally:
            for warning in self.router.broker._repairer.tally.warnings(" since this worker started"):
                LOG.warning("%s: %s", self.settings.site, warning)
            self.dispatcher.close()
            self.control.close()
