"""`Plans`: the topic `partitioning`, which holds every partitioning of a site under the hash of its content."""

from __future__ import annotations

import hashlib

from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG, TopicPartition
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.partitions import Partitions

__all__ = ["Plans"]

_BY_ID = "by-id-"
"""With a count, names the partitioning that a site starts with: every document visits every shard."""


class Plans:
    """Methods raise `KafkaException`. Not thread-safe; close it."""

    def __init__(self, settings: SiteSettings) -> None:
        self._settings, self._topic = settings, settings.topic("partitioning")
        self._reader = clients.reader(settings.cluster(), settings.group)
        self._known: dict[str, Partitions] = {}
        self._newest: dict[int, str] = {}
        self._end = 0

    def close(self) -> None:
        """Leave Kafka."""
        self._reader.close()

    def current(self, count: int) -> tuple[str, Partitions]:
        """The newest partitioning into so many shards, with its id."""
        self._refresh()
        name = self._newest.get(count, f"{_BY_ID}{count}")
        partitions = self.get(name)
        assert partitions is not None
        return name, partitions

    def get(self, name: str) -> Partitions | None:
        """The partitioning with this id; None if the topic has lost it."""
        if (digits := name.removeprefix(_BY_ID)) != name and digits.isdecimal() and int(digits):
            return Partitions(int(digits), int(digits), ())
        if name not in self._known:
            self._end = -1
            self._refresh()
        return self._known.get(name)

    def store(self, partitions: Partitions) -> None:
        """Make a partitioning the current one."""
        value = partitions.to_json().encode()
        writer = clients.producer(self._settings.cluster(), f"{self._settings.group}-partitioning")
        with clients.transaction(writer):
            clients.send(writer, self._topic, value, _id_of(value))

    def _refresh(self) -> None:
        _, end = self._reader.get_watermark_offsets(TopicPartition(self._topic, 0), clients.WAIT_S)
        if end == self._end:
            return
        newest = {}
        for message in clients.read_on(self._reader, self._topic, 0, clients.OFFSET_BEGINNING):
            value = message.value() or b""
            try:
                partitions = self._known[_id_of(value)] = Partitions.from_json(value)
                newest[partitions.count] = _id_of(value)
            except ValueError as error:
                LOG.error("%s, offset %s, is skipped: %s", self._topic, message.offset(), error)
        self._reader.unassign()
        self._newest, self._end = newest, end


def _id_of(value: bytes) -> str:
    return hashlib.blake2b(value, digest_size=8).hexdigest()
