"""Kafka endpoints: channels that lead to a topic, and the sender of an endpoint that names one."""

from __future__ import annotations

import logging
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from sardonyx.errors import SettingsError
from sardonyx.service.clock import Clock
from sardonyx.service.connectors.kafka.channel import TopicChannel
from sardonyx.service.connectors.kafka.cluster import Cluster
from sardonyx.service.connectors.webhook.transport import Answer, Message
from sardonyx.service.delivery.log import Entry
from sardonyx.store.scope import tenant_of

__all__ = ["TopicSender", "TopicWriters"]

_TAKEN, _REFUSED = 200, 413
"""The statuses that a `Worker` understands."""
_LOG_SECONDS = 60.0
_log = logging.getLogger("sardonyx")


@dataclass(frozen=True, slots=True)
class _KafkaAnswer(Answer):
    def __str__(self) -> str:
        return self.text


class TopicWriters:
    """A `WriterPool` for each channel, made on first use. For one event loop."""

    def __init__(self, clusters: Mapping[str, Cluster], identity: str) -> None:
        self._clusters, self._identity = clusters, identity
        self._open: dict[str, Any] = {}
        self._logged_at: dict[str, float] = {}

    async def write(
        self, channel: TopicChannel, endpoint_id: str, kind: str, values: list[bytes]
    ) -> tuple[int | None, str]:
        """Commit records for an endpoint, all or none; returns a status and a text that its owner may read."""
        # These need the extra `kafka`.
        from sardonyx.kafka.records import Record
        from sardonyx.service.connectors.kafka.pool import WriterPool
        from sardonyx.service.connectors.kafka.writer import RecordRefusedError

        cluster, tenant = self._clusters[channel.cluster], tenant_of(endpoint_id)
        if channel.name not in self._open:
            self._open[channel.name] = WriterPool(cluster, f"sardonyx-service-{self._identity}-{channel.name}")
        try:
            topic = channel.topic(tenant)
            # One key, so one partition keeps the order.
            records = [Record(topic, endpoint_id.encode(), value, [("type", kind.encode())]) for value in values]
            await self._open[channel.name].write(records)
        except RecordRefusedError as error:
            return _REFUSED, f"Kafka refuses it: {error}"
        except SettingsError as error:
            return None, str(error)
        except Exception as error:  # noqa: BLE001  it is in the answer
            reason = cluster.explain(error)
            if time.monotonic() - self._logged_at.get(channel.name, -_LOG_SECONDS) >= _LOG_SECONDS:
                self._logged_at[channel.name] = time.monotonic()
                _log.warning("the channel %s cannot write: %s", channel.name, reason)
            return None, reason if tenant is None else "Kafka did not accept it; the operator's log has the cause"
        return _TAKEN, f"committed to {topic}"

    async def close(self) -> None:
        """Disconnect."""
        while self._open:
            await self._open.popitem()[1].close()


class TopicSender:
    """Writes the notifications of one endpoint, a record each."""

    batch_bytes: int | None = 512 * 1024

    def __init__(self, writers: TopicWriters, channel: TopicChannel, clock: Clock, endpoint_id: str) -> None:
        self._writers, self._channel, self._clock, self._endpoint_id = writers, channel, clock, endpoint_id

    async def compose(self, entries: Sequence[Entry]) -> Message:
        """All of some notifications, as JSON lines."""
        body = b"\n".join(entry.json for entry in entries)
        return Message("notification", body, entries[0].number, entries[-1].number)

    async def saying(self, kind: str, place: int = 0) -> Message:
        """A `test`, or a `gap` up to some place in the log."""
        return Message.saying(kind, kind, self._clock.now(), place)

    async def post(self, message: Message) -> Answer:
        """Send a message; it is taken once Kafka has committed it. Whatever goes wrong is in the answer."""
        started, began = self._clock.now(), time.monotonic()
        values = message.body.split(b"\n")
        status, text = await self._writers.write(self._channel, self._endpoint_id, message.message_id, values)
        return _KafkaAnswer(status, text, started, timedelta(seconds=time.monotonic() - began))
