"""`Registrar`: keeps the service's registrations at its site equal to what it wants."""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import AsyncGenerator, Sequence

from sardonyx.kafka import clients
from sardonyx.kafka.connection import CHECK_SECONDS
from sardonyx.routing.kafka.admin.propagation import End, HeartbeatReader, Propagation, registrations_end
from sardonyx.routing.kafka.control.registrations import register, unregister
from sardonyx.service.connectors.kafka.cluster import InForce, Site
from sardonyx.service.connectors.kafka.source import KafkaLink
from sardonyx.service.contracts.sources import MessageBatch
from sardonyx.service.site.filters import SiteFilters
from sardonyx.service.wiring import Stages
from sardonyx.store.service import outbox

__all__ = ["Registrar"]

_AT_A_TIME = 10_000
_POLL_SECONDS = 0.2
_READ_SECONDS = 600.0
_logger = logging.getLogger("sardonyx")


class Registrar(KafkaLink):
    """Compares store and topic, so no crash or outage can lose a change. It touches only ids with its own prefix.

    The registrations stay when the service stops, so that documents wait in `matched`.
    """

    def __init__(self, stages: Stages, site: Site, group: str, has_offsets: asyncio.Event) -> None:
        super().__init__(site.cluster)
        self._settings, self._group = site.settings, group
        self._store, self._has_offsets = stages.store, has_offsets
        self._topic, self._prefix = site.settings.topic("registrations"), site.prefix(stages.identity)
        self._wanted = SiteFilters(stages, self._prefix)
        self._consumer: clients.Consumer | None = None
        self._topic_id, self._offset = "", clients.OFFSET_BEGINNING
        self._registered: set[str] = set()
        self._stages = stages
        self._heartbeats: HeartbeatReader | None = None
        self._end: End | None = None
        """An offset after the service's last registration; None if it has to be looked up."""

    async def batches(self) -> AsyncGenerator[MessageBatch]:
        """Follow the subscriptions until an error is raised. An empty batch reports each step that has worked."""
        if not await asyncio.to_thread(outbox.has_joined, self._store, self._settings.site):
            await self._has_offsets.wait()
        wanted, call, check_at = self._wanted, self._connection.call, 0.0
        found = self._stages.in_force = InForce()
        await call(self._disconnect)
        while True:
            began_at = time.monotonic()
            changed = await asyncio.to_thread(wanted.follow)
            if is_due := time.monotonic() >= check_at:
                changed |= await call(self._read, seconds=_READ_SECONDS)
                check_at = time.monotonic() + CHECK_SECONDS
            new = [name for name in changed if name in wanted and name not in self._registered]
            old = [name for name in changed if name not in wanted and name in self._registered]
            if new:
                self._end, self._stages.in_force = None, InForce()
            # New ones first: a changed subscription misses no document that both of its queries match.
            for start in range(0, len(new), _AT_A_TIME):
                await call(self._register, new[start : start + _AT_A_TIME])
            for start in range(0, len(old), _AT_A_TIME):
                await call(self._unregister, old[start : start + _AT_A_TIME])
            if new or is_due or found.waiting:
                found = await call(self._in_force, seconds=_READ_SECONDS)
            self._stages.in_force = found._replace(checked_at=began_at)
            yield MessageBatch()
            await asyncio.sleep(_POLL_SECONDS)

    def _in_force(self) -> InForce:
        assert self._heartbeats is not None
        topic = self._settings.topic("interests")
        try:
            self._connection.describe(topic)
            self._end = registrations_end(self._settings) if self._end is None else self._end
            heartbeat = self._heartbeats.latest()
        except clients.KafkaException as error:
            if error.args[0].code() not in clients.DENIED:
                raise
            return InForce(problem=f"the service lacks the ACL Read on the topic {topic}")
        return InForce(waiting=Propagation.of(self._settings, heartbeat, self._end).waiting, problem=None)

    def _read(self) -> set[str]:
        """Read the topic to its end; returns the ids that may differ from what is wanted."""
        changed: set[str] = set()
        topic_id = self._connection.describe(self._topic).topic_id
        if self._consumer is None or topic_id != self._topic_id:
            self._disconnect()
            self._consumer = clients.reader(self._connection.cluster.config, self._group)
            self._topic_id, self._offset, self._registered = topic_id, clients.OFFSET_BEGINNING, set()
            self._heartbeats, self._end = HeartbeatReader(self._settings, self._consumer), None
            changed.update(self._wanted)
        prefix = f"subscription/{self._prefix}".encode()
        for message in clients.read_on(self._consumer, self._topic, 0, self._offset):
            self._offset = clients.place_of(message)[2] + 1
            if (key := message.key() or b"").startswith(prefix):
                changed.add(name := key.decode(errors="replace").removeprefix("subscription/"))
                (self._registered.discard if message.value() is None else self._registered.add)(name)
        self._consumer.unassign()
        return changed

    def _register(self, names: Sequence[str]) -> None:
        remaining = {name: self._wanted.candidates(name) for name in names}
        self._connection.describe(self._topic)
        while remaining:
            refused = register(self._settings, [each[0] for each in remaining.values()]).refused
            if refused:
                _logger.warning("the site refuses %d filters, and gets generalised ones: %s", len(refused), refused[0])
            wider = {name: remaining[name][1:] for name in (str(letter.subscription_id) for letter in refused)}
            remaining = {name: each for name, each in wider.items() if each}
        self._registered.update(names)

    def _unregister(self, names: Sequence[str]) -> None:
        self._connection.describe(self._topic)
        unregister(self._settings, names)
        self._registered.difference_update(names)

    def _disconnect(self) -> None:
        consumer, self._consumer = self._consumer, None
        if consumer is not None:
            consumer.close()
