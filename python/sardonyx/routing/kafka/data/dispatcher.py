"""`Dispatcher`: decides for a routing worker where the site's own subscriptions are matched.

With the setting `shards`, documents go to the workers of shards. Otherwise the worker matches them as it forwards them,
unless transformations would delay its neighbours: then they go through `shard.0` to a second thread.
"""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import closing

from sardonyx.errors import SettingsError
from sardonyx.kafka.clients import LOG, KafkaException
from sardonyx.routing.kafka.control.subscriptions import LocalSubscriptions, SampledSubscriptions
from sardonyx.routing.kafka.data.plans import Plans
from sardonyx.routing.kafka.data.shard_worker import Offload, ShardWorker
from sardonyx.routing.kafka.queues import Queues, runs_on
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.partitions import Partitions
from sardonyx.routing.shards import Handover

__all__ = ["Dispatcher"]

PLAN_S = 1.0
"""How often to look for a new partitioning, and to judge the current one."""
WATCH_S = 30.0
"""How often to look for shards without workers."""
DRAIN_S = 1.0
"""How often to look whether the second stage is still needed."""


class Dispatcher:
    """Not thread-safe, except for `counts` and `check`. Methods raise `KafkaException` and `SettingsError`."""

    def __init__(
        self,
        settings: SiteSettings,
        subscriptions: LocalSubscriptions,
        leads: Callable[[], bool],
        offload: Offload | None = None,
    ) -> None:
        """`leads` says whether this process repartitions; `offload` does the matching of the second thread."""
        self._defers = bool(settings.neighbours) and settings.shards is None
        self._offload = offload
        self._settings, self._subscriptions, self._leads = settings, subscriptions, leads
        self.partitions: dict[str, int] = {}
        """The partition count of each queue that may be used."""
        self.plan: tuple[str, Partitions] | None = None
        """The current partitioning with its id, if there are shards."""
        self.lag: Mapping[str, int] = {}
        """What waits in each queue; only the leader looks."""
        self._has_backlog = False
        self._look_at = 0.0
        self._second: ShardWorker | None = None
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._supervise, name="sardonyx-shards", daemon=True)
        self._failure: BaseException | None = None

    @property
    def counts(self) -> Counter[str]:
        """What the second thread has written."""
        return Counter() if self._second is None else self._second.progress.counts

    def start(self) -> None:
        """Call it once the subscriptions are loaded."""
        settings = self._settings
        with closing(Queues(settings)) as queues:
            counts = queues.partition_counts()
            denied = queues.denied("shard.0") if "shard.0" in counts else None
            if settings.shards is None and ("shard.0" not in counts or denied is not None):
                if self._defers:
                    missing = f"`sardonyx route topics FILE --create` creates the topic {settings.topic('shard.0')}"
                    LOG.warning("%s: forwarding waits for local transformations: %s", settings.site, denied or missing)
                return
            if denied is not None:
                raise SettingsError(denied)
        self.partitions = counts
        if settings.shards is not None:
            with closing(Plans(settings)) as plans:
                self.plan = plans.current(settings.shards)
            self._thread.start()

    def begin(self) -> None:
        """Call it after taking over partitions: documents that their former owner handed over come first."""
        if self._settings.shards is not None or not self.partitions:
            return
        with closing(Queues(self._settings)) as queues:
            # Kafka drops the offsets of a group without members, so one stays for as long as there are records.
            if used := [queue for queue, count in self.partitions.items() if queues.is_used(queue, count)]:
                self._start_second()
            self._has_backlog = not all(queues.is_drained(queue, self.partitions[queue]) for queue in used)

    def handover(self) -> Handover | None:
        """How to hand over the next documents; None if the routing worker matches them."""
        site, subscriptions = self._settings.site, self._subscriptions
        version = subscriptions.version  # first: `has_rest` must know at least these subscriptions
        if self.plan is not None:
            assert isinstance(subscriptions, SampledSubscriptions)
            name, partitions = self.plan
            has_rest = subscriptions.planner.has_rest(partitions)
            return Handover(site, version, name, partitions, has_rest, self._settings.limits)
        if self._is_costly():
            self._start_second()
            self._has_backlog = True
        return Handover(site, version) if self._has_backlog else None

    def check(self) -> None:
        """Raise the error that ended one of its threads, if one did."""
        if self._failure is not None:
            raise self._failure
        if self._second is not None:
            self._second.check()

    def tend(self) -> None:
        """Call it regularly, but never between `handover` and the commit of its documents. Includes `check`."""
        self.check()
        if self._is_costly():
            self._start_second()
        elif self._has_backlog and time.monotonic() >= self._look_at:
            self.begin()
            self._look_at = time.monotonic() + DRAIN_S

    def close(self) -> None:
        """End its threads."""
        self._stop.set()
        if self._second is not None:
            self._second.close()
        if self._thread.is_alive():
            self._thread.join()

    def _is_costly(self) -> bool:
        return self._defers and bool(self._subscriptions.transformations and self.partitions)

    def _start_second(self) -> None:
        if self._second is None:
            second = ShardWorker(self._settings, [0], self._subscriptions, self._offload)
            second.start()
            self._second = second
            self._thread.start()

    def _supervise(self) -> None:
        watch_at = 0.0
        try:
            with closing(Queues(self._settings)) as queues, closing(Plans(self._settings)) as plans:
                while not self._stop.wait(PLAN_S):
                    try:
                        self._repartition(queues, plans)
                        if not self._leads():
                            self.lag = {}
                        elif time.monotonic() >= watch_at:
                            watch_at = time.monotonic() + WATCH_S
                            self._report(queues)
                    except KafkaException as error:
                        LOG.warning("%s: %s; trying again", self._settings.site, error.args[0].str())
        except BaseException as error:  # noqa: BLE001  `tend` raises it
            self._failure = error

    def _repartition(self, queues: Queues, plans: Plans) -> None:
        if self._settings.shards is None:
            return
        assert isinstance(self._subscriptions, SampledSubscriptions)
        self.plan = plans.current(self._settings.shards)
        planner = self._subscriptions.planner
        # While a shard has no workers, a new partitioning would make all others wait for it.
        if not self._leads() or not planner.is_due or self._stranded(queues):
            return
        with planner.proposing(self.plan[1]) as proposed:
            if proposed is not None:
                plans.store(proposed)
                self.plan = plans.current(self._settings.shards)
                paths = ", ".join(one.path for one in proposed.paths) or "subscription id"
                LOG.info("%s: partitioning the subscriptions by %s", self._settings.site, paths)

    def _stranded(self, queues: Queues) -> list[str]:
        """The queues in which records wait without a worker."""
        self.lag = {queue: queues.waiting(queue, count) for queue, count in self.partitions.items()}
        others = self.lag.keys() - (() if self._second is None else self._second.lag.keys())
        return [queue for queue, lag in self.lag.items() if lag and queue in others and not queues.has_workers(queue)]

    def _report(self, queues: Queues) -> None:
        for queue in self._stranded(queues):
            LOG.warning(
                "%s: documents wait in %s, which has no worker: start %s", self._settings.site, queue, runs_on(queue)
            )
