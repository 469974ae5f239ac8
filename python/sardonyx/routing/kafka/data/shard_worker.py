"""`ShardWorker`: the second stage of a site, which matches the documents that the routing stage hands over."""

from __future__ import annotations

import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import groupby

from sardonyx.broker import QuietBroker
from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG
from sardonyx.kafka.records import Received, Record
from sardonyx.routing.kafka.control.subscriptions import LocalSubscriptions
from sardonyx.routing.kafka.data.outbox import routed
from sardonyx.routing.kafka.data.plans import Plans
from sardonyx.routing.kafka.data.shard_index import ShardIndex
from sardonyx.routing.kafka.data.stage import Stage
from sardonyx.routing.kafka.progress import Progress
from sardonyx.routing.kafka.queues import Position, Queues, runs_on
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.topics import require_topics
from sardonyx.routing.records import Arrival, dead_letter
from sardonyx.routing.router import Router
from sardonyx.routing.shards import PLAN, VERSION, Match, Tickets, header, match_handed

__all__ = ["Offload", "ShardWorker"]

Offload = Callable[[list[Received], Match], list[Record]]
"""Matches documents against all subscriptions of a site elsewhere, or with the local function that it is given."""

PLAN_S = 1.0
"""How often an idle shard looks for a new partitioning."""
UNUSED_S = 10.0
"""After so long without a document, the index of a former partitioning is dropped."""
WARN_S = 30.0
"""How often to say that a shard waits for another one."""


class ShardWorker:
    """Matches the documents of some shards, each on a thread; with shard 0 it also collects the results of all."""

    def __init__(
        self,
        settings: SiteSettings,
        shards: Iterable[int],
        whole: LocalSubscriptions | None = None,
        offload: Offload | None = None,
    ) -> None:
        """`whole` are all subscriptions of the site, if this process holds them anyway; `offload` matches them."""
        self.settings = settings
        self.matchers = {shard: _Matcher(settings, shard, whole, offload) for shard in shards}
        self._stages: list[Stage] = list(self.matchers.values())
        self._threads: list[threading.Thread] = []
        self._failure: BaseException | None = None
        self._stop = threading.Event()

    @property
    def progress(self) -> Progress:
        """What this worker has written since it began."""
        return Progress(counts=sum((stage.counts for stage in self._stages), Counter[str]()))

    @property
    def lag(self) -> Mapping[str, int]:
        """How many records wait in this worker's partitions of each queue."""
        return {stage.queue: stage.lag for stage in self._stages}

    def stop(self) -> None:
        """Let the transactions in hand end, and leave the groups."""
        self._stop.set()

    def run(self) -> None:
        """Match until `stop` is called. Raises `SettingsError` for missing topics and ACLs, and `KafkaException`."""
        require_topics(self.settings)
        try:
            self.start()
            self._stop.wait()
        finally:
            self.close()
        self.check()

    def start(self) -> None:
        """As `run`, in the background; call `check` regularly, and `close`."""
        queues = Queues(self.settings)
        try:
            there = queues.partition_counts()
            if 0 in self.matchers and "verdicts" in there:
                self._stages.append(_Collector(self.settings, "verdicts"))
            for stage in self._stages:
                if stage.queue not in there:
                    known = f"its shards are 0 to {(self.settings.shards or 1) - 1}"
                    raise SettingsError(
                        f"{self.settings.site} has no topic {self.settings.topic(stage.queue)}: {known}"
                    )
                if (denied := queues.denied(stage.queue)) is not None:
                    raise SettingsError(denied)
        finally:
            queues.close()
        for stage in self._stages:
            self._threads.append(threading.Thread(target=self._run, args=(stage,), name=stage.queue, daemon=True))
            self._threads[-1].start()

    def check(self) -> None:
        """Raise the error that ended a thread, if one did."""
        if self._failure is not None:
            raise self._failure

    def close(self) -> None:
        """Stop, and wait for the threads."""
        self.stop()
        for thread in self._threads:
            thread.join()
        for matcher in self.matchers.values():
            matcher.close()

    def _run(self, stage: Stage) -> None:
        try:
            stage.run(self._stop)
        except BaseException as error:  # noqa: BLE001  `check` raises it
            self._failure = error
            self.stop()


class _Matcher(Stage):
    """Matches each document under the partitioning that its header names."""

    def __init__(
        self, settings: SiteSettings, shard: int, whole: LocalSubscriptions | None, offload: Offload | None
    ) -> None:
        super().__init__(settings, f"shard.{shard}")
        self._shard, self._whole, self._offload = shard, whole, offload
        self._plans = Plans(settings)
        self.indexes: dict[str, ShardIndex] = {}
        """By the id of their partitioning; more than one only while that changes."""
        self._used_at: dict[str, float] = {}
        self._current: str | None = None
        self._partition_plans: dict[int, bytes] = {}
        self._nothing, self._sites = QuietBroker(settings.for_broker()), settings.sites
        self._look_at = self._warn_at = 0.0
        self._unreached = 0

    def close(self) -> None:
        self._plans.close()
        while self.indexes:
            self.indexes.popitem()[1].close()

    def begin(self, positions: Mapping[int, Position]) -> None:  # noqa: ARG002
        self._partition_plans = {}

    def may_take(self, record: Received, queues: Queues) -> bool:
        """A new partitioning moves subscriptions: other shards first finish the partition's earlier documents."""
        plan, partition = header(record, PLAN), record.partition
        if self._partition_plans.get(partition) == plan:
            return True
        for queue, count in queues.partition_counts().items():
            is_exempt = queue in (self.queue, "verdicts") or partition >= count
            head = None if is_exempt else queues.head(queue, partition)
            if head is not None and header(head, PLAN) != plan and (head.sent_us or 0) < (record.sent_us or 0):
                if plan:  # loaded meanwhile
                    self._index(plan.decode(errors="replace"))
                    self._used_at[plan.decode(errors="replace")] = time.monotonic()
                if time.monotonic() >= self._warn_at:
                    self._warn_at = time.monotonic() + WARN_S
                    LOG.warning(
                        "%s: %s waits until %s has matched the documents of the former partitioning, with %s",
                        self.settings.site, self.queue, queue, runs_on(queue),
                    )  # fmt: skip
                return False
        self._partition_plans[partition] = plan
        return True

    def records(self, received: list[Received]) -> list[Record]:
        records: list[Record] = []
        for (plan, version), run in groupby(received, lambda one: (header(one, PLAN), header(one, VERSION))):
            if not version.isdigit():
                LOG.error("%s has a record that no routing worker wrote; it is skipped", self.queue)
                continue
            held = self._held(plan.decode(errors="replace"), int(version))
            route = self._refuse if held is None else partial(routed, self._router(held))
            match = partial(match_handed, route, self.settings.site)
            handed = list(run)
            records += match(handed) if plan or self._offload is None else self._offload(handed, match)
        self._drop_unused()
        return records

    def idle(self) -> None:
        """Load what the next documents will need."""
        count = self.settings.shards or 0
        if self._shard < count and time.monotonic() >= self._look_at:
            self._current, _ = self._plans.current(count)
            self._index(self._current)
            self._look_at = time.monotonic() + PLAN_S
        self._drop_unused()
        for index in self.indexes.values():
            index.catch_up()

    def _router(self, held: LocalSubscriptions | ShardIndex) -> Router:
        router = Router(self.settings.site, self._sites, held.broker, self._nothing)
        router.versions = held.versions
        return router

    def _held(self, plan: str, version: int) -> LocalSubscriptions | ShardIndex | None:
        if not plan and self._whole is not None:
            # Another worker may have handed it over, for a subscription that this one is about to read.
            if version != self._unreached and not self._whole.wait_for(version, clients.SOON_S):
                self._unreached = version
            return self._whole
        if (index := self._index(plan)) is None:
            return None
        index.seek(version)
        self._used_at[plan] = time.monotonic()
        return index

    def _index(self, plan: str) -> ShardIndex | None:
        if plan not in self.indexes:
            partitions = self._plans.get(plan) if plan else None
            if plan and partitions is None:
                return None
            self.indexes[plan] = index = ShardIndex(self.settings, self._shard, partitions)
            LOG.info("%s: %s has loaded; subscriptions: %s", self.settings.site, self.queue, f"{len(index.broker):,}")
        return self.indexes[plan]

    def _drop_unused(self) -> None:
        for plan in self.indexes.keys() - {self._current}:
            if plan not in self._used_at or time.monotonic() > self._used_at[plan] + UNUSED_S:
                self.indexes.pop(plan).close()
                self._used_at.pop(plan, None)

    def _refuse(self, arrived: Sequence[Arrival]) -> list[Record]:
        reason = f"the topic {self.settings.topic('partitioning')} has lost its partitioning; publish it again"
        return [dead_letter(one.document.document_id, "settings", reason) for one in arrived]


class _Collector(Stage):
    """Writes once what several shards say of a document."""

    def begin(self, positions: Mapping[int, Position]) -> None:
        self._open: defaultdict[int, Tickets] = defaultdict(Tickets)
        """By partition, the documents whose results are not all in."""
        self._replayed = {partition: position.offset or 0 for partition, position in positions.items()}

    def records(self, received: list[Received]) -> list[Record]:
        taken = ((one, self._open[one.partition].take(one)) for one in received)
        return [record for one, record in taken if record is not None and one.offset >= self._replayed[one.partition]]

    def replay(self, partition: int) -> int | None:
        return self._open[partition].oldest
