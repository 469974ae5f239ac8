"""`Connection`: runs blocking Kafka calls for one task, and checks that a topic can be reached."""

from __future__ import annotations

import asyncio
import queue
import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple, TypeVar

from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaError, KafkaException
from sardonyx.kafka.cluster import Cluster
from sardonyx.kafka.group_offsets import GroupOffsets

__all__ = ["CALL_SECONDS", "CHECK_SECONDS", "Connection", "Topic"]

CHECK_SECONDS = 5.0
"""The interval between two checks that Kafka responds, and the timeout of each."""
CALL_SECONDS = 45.0
"""The timeout of a call."""
_CLOSE_SECONDS = 2.0
_UNREACHABLE = (KafkaError._TIMED_OUT, KafkaError._TRANSPORT)

_Result = TypeVar("_Result")


class Topic(NamedTuple):
    """A topic as Kafka describes it."""

    topic_id: str
    """Changes if the topic is re-created."""
    partitions: int


class Connection:
    """Calls run in order on one daemon thread, so a Kafka that hangs delays neither other work nor the exit."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self._calls: queue.SimpleQueue[tuple[Future[Any], Callable[[], Any]] | None] = queue.SimpleQueue()
        self._admin: Any = None
        self._offsets: GroupOffsets | None = None
        self._last_error: str | None = None
        threading.Thread(target=self._work, name="sardonyx-kafka", daemon=True).start()

    async def call(self, work: Callable[..., _Result], *arguments: Any, seconds: float = CALL_SECONDS) -> _Result:
        """Run `work`. After `TimeoutError` or cancellation it still finishes if it has begun, before any later call."""
        async with asyncio.timeout(seconds):
            return await asyncio.wrap_future(self.submit(partial(work, *arguments)))

    def submit(self, work: Callable[[], _Result]) -> Future[_Result]:
        """Run `work` after the earlier calls, without waiting for it."""
        future: Future[_Result] = Future()
        self._calls.put((future, work))
        return future

    async def close(self, *last: Callable[[], object]) -> None:
        """Make the last calls, and end the thread. Waits only briefly."""
        for work in last:
            self.submit(work)
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.shield(asyncio.wrap_future(self.end())), _CLOSE_SECONDS)

    def end(self) -> Future[None]:
        """Disconnect after the earlier calls, and end the thread, without waiting for that."""
        done = self.submit(self._disconnect)
        self._calls.put(None)
        return done

    def describe(self, topic: str) -> Topic:
        """For `call`. Raises `KafkaException` with the cause, such as a refused connection or password."""
        if self._admin is None:
            self._admin = clients.admin({**self.cluster.config, "error_cb": self._note})
        try:
            asked = self._admin.describe_topics(clients.TopicCollection([topic]), request_timeout=CHECK_SECONDS)
            found = asked[topic].result(2 * CHECK_SECONDS)
        except KafkaException as failure:
            self._admin.poll(0)  # calls `_note`
            error = failure.args[0]
            text = f"the topic {topic}: {error.str()}"
            if error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
                text = f"there is no topic {topic}"
            elif error.code() in _UNREACHABLE:
                text = self.cluster.explain(TimeoutError()) + (f": {self._last_error}" if self._last_error else "")
            raise KafkaException(KafkaError(error.code(), text)) from None
        self._admin.poll(0)
        self._last_error = None
        return Topic(str(found.topic_id), len(found.partitions))

    def high_watermarks(self, topic: str, partitions: int, seconds: float) -> dict[int, int]:
        """For `call`, after `describe`: the ends, with open transactions, of the partitions whose leaders answer."""
        places = [clients.TopicPartition(topic, number) for number in range(partitions)]
        futures = clients.request_high_watermarks(self._admin, places, seconds)
        answered = {future for future in wait(futures.values(), 2 * seconds).done if future.exception() is None}
        ends = {place.partition: future.result().offset for place, future in futures.items() if future in answered}
        return {number: end for number, end in ends.items() if end >= 0}

    def cleanup_policy(self, topic: str) -> str | None:
        """For `call`, after `describe`. None without the ACL `DescribeConfigs`. Raises `KafkaException`."""
        resource = clients.ConfigResource("topic", topic)
        asked = self._admin.describe_configs([resource], request_timeout=CHECK_SECONDS)
        try:
            entry = asked[resource].result(2 * CHECK_SECONDS).get("cleanup.policy")
        except KafkaException as failure:
            if failure.args[0].code() in (*clients.DENIED, KafkaError._UNSUPPORTED_FEATURE):
                return None
            raise
        return None if entry is None else str(entry.value)

    def committed(self, group: str, topic: str, partition: int) -> clients.TopicPartition | None:
        """For `call`, after `describe`: what a group has committed, if anything. Raises `KafkaException`."""
        if self._offsets is None:
            self._offsets = GroupOffsets(self.cluster.config, CHECK_SECONDS)
        return self._offsets.read(group, topic, [partition]).get(partition)

    def _note(self, error: KafkaError) -> None:
        if error.code() != KafkaError._ALL_BROKERS_DOWN:
            self._last_error = error.str().partition(" (after ")[0]

    def _disconnect(self) -> None:
        if self._offsets is not None:
            self._offsets.close()
        self._admin = self._offsets = None

    def _work(self) -> None:
        for future, work in iter(self._calls.get, None):
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(work())
                except Exception as error:  # noqa: BLE001  the caller gets it
                    future.set_exception(error)
