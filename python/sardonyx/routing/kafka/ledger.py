"""Stores the `Progress` of each partition of `links`, whatever its size.

While it fits, it is the JSON metadata of the partition's committed offset. Otherwise it is written to that partition
as a snapshot record, and the metadata is `snapshot OFFSET JSON`: where the record is, and what has changed since. Both
are part of the transaction that writes the results. The second form is deliberately not JSON, so that no reader can
take the changes for the whole and route documents twice.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from contextlib import closing
from dataclasses import replace
from functools import cached_property
from typing import NamedTuple

from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.kafka.clients import Consumer, KafkaError, KafkaException, TopicPartition, committed
from sardonyx.routing.kafka.progress import METADATA_BYTES, Progress
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.topics import keeps_records

__all__ = ["Ledger", "committed_progress", "document_offsets"]

_SNAPSHOT = "snapshot"


class _Entry(NamedTuple):
    """The progress of one partition: the snapshot at an offset, if there is one, and the changes since."""

    offset: int | None
    snapshot: Progress
    changes: Progress

    def whole(self) -> Progress:
        return replace(self.snapshot.moved(self.changes.positions, self.changes.counts), batches=self.changes.batches)

    def metadata(self) -> str:
        return self.changes.said() if self.offset is None else f"{_SNAPSHOT} {self.offset} {self.changes.said()}"


class Ledger:
    """The committed progress of a site. Only the owner of a partition may change it. Not thread-safe."""

    def __init__(self, settings: SiteSettings, reader: Consumer) -> None:
        """Load it through `reader`, a consumer of the site's group.

        Raises `KafkaException`, and `SettingsError` if a snapshot was deleted.
        """
        self._settings, self._topic = settings, settings.topic("links")
        self._entries: dict[int, _Entry] = {}
        self._staged: dict[int, _Entry] = {}
        for number, place in committed(reader, self._topic, clients.partitions(reader, self._topic)).items():
            offset, changes = None, place.metadata or ""
            if changes.startswith(_SNAPSHOT):
                _, digits, changes = changes.split(" ", 2)
                offset = int(digits)
            self._entries[number] = _Entry(offset, Progress(), Progress.read(changes))
        self.partitions = len(self._entries)
        """The partition count of `links`."""
        if offsets := {number: entry.offset for number, entry in self._entries.items() if entry.offset is not None}:
            self._load_snapshots(offsets)

    def total(self) -> Progress:
        """All partitions together."""
        return Progress.total(entry.whole() for entry in self._entries.values())

    def stage(self, number: int, step: Progress, append: Callable[[int, bytes], int]) -> TopicPartition:
        """The offset to commit for partition `number` after `step`; call `accept` once it is committed.

        `append` writes a snapshot in the open transaction, see `Outbox.snapshot`. Raises `KafkaException`.
        """
        entry = self._entries[number]
        batches = step.batches or entry.changes.batches
        entry = entry._replace(changes=replace(entry.changes.moved(step.positions, step.counts), batches=batches))
        metadata = entry.metadata()
        # Where a snapshot would expire, the broker decides: its `offset.metadata.max.bytes` may have been raised.
        if len(metadata) > METADATA_BYTES and self._keeps_snapshots:
            whole = entry.whole()
            entry = _Entry(append(number, whole.said().encode()), whole, Progress(batches=batches))
            metadata = entry.metadata()
        self._staged[number] = entry
        # Past the snapshot and its commit marker, so that monitoring shows no lag.
        return TopicPartition(self._topic, number, 0 if entry.offset is None else entry.offset + 2, metadata)

    def accept(self) -> None:
        """Take over what was staged."""
        self._entries |= self._staged
        self._staged = {}

    @cached_property
    def _keeps_snapshots(self) -> bool:
        config = clients.topic_configs(self._settings.cluster(), [self._topic]).get(self._topic)
        return config is not None and keeps_records(config)

    def _load_snapshots(self, offsets: dict[int, int]) -> None:
        # These records are known to be committed, and an open transaction before them must not hide them.
        options = {"isolation_level": "read_uncommitted", "enable_partition_eof": False}
        with clients.borrowed_reader(self._settings.cluster(), self._settings.group, self._topic, **options) as reader:
            reader.assign([TopicPartition(self._topic, number, offset) for number, offset in offsets.items()])
            deadline = time.monotonic() + clients.WAIT_S
            while offsets:
                message = reader.poll(max(0.0, deadline - time.monotonic()))
                if message is None:
                    raise KafkaException(KafkaError(KafkaError._TIMED_OUT, f"timed out reading {self._topic}"))
                if (error := message.error()) is not None:
                    raise self._lost() if error.code() == KafkaError._AUTO_OFFSET_RESET else KafkaException(error)
                _, number, offset = clients.place_of(message)
                if number not in offsets:
                    continue
                if offset != offsets.pop(number):
                    raise self._lost()
                snapshot = Progress.read((message.value() or b"").decode())
                self._entries[number] = self._entries[number]._replace(snapshot=snapshot)

    def _lost(self) -> SettingsError:
        return SettingsError(
            f"a record of {self._topic} with the offsets of this site's links was deleted; the topic needs "
            f"cleanup.policy=compact. To read the links again from their beginning, with duplicates, delete the "
            f"offsets of the group {self._settings.group} for {self._topic}"
        )


def committed_progress(settings: SiteSettings) -> Progress:
    """What all workers of a site have committed. Raises `KafkaException` and `SettingsError`."""
    with closing(clients.reader(settings.cluster(), settings.group)) as reader:
        return Ledger(settings, reader).total()


def document_offsets(places: Mapping[int, TopicPartition], topic_id: str) -> dict[int, int]:
    """The committed offsets of `documents` that belong to the topic with this id.

    Kafka drops the offsets of a deleted topic, but a commit may arrive after that. So its metadata names the topic id;
    an offset without metadata is trusted.
    """
    offsets = {}
    for number, place in places.items():
        if place.metadata and place.metadata != topic_id:
            clients.LOG.warning(
                "%s, partition %s is read from its beginning: its committed offset is for the topic id %r, not %r; "
                "documents without a key or id may get the ids of earlier documents",
                place.topic, number, place.metadata, topic_id,
            )  # fmt: skip
        elif place.offset >= 0:
            offsets[number] = place.offset
    return offsets
