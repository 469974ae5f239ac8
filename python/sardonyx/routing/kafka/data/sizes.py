"""Whether a record fits into its topic. Kafka applies `max.message.bytes` after compression."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import pyarrow as pa

from sardonyx.kafka import clients
from sardonyx.kafka.records import Record

__all__ = ["OVERHEAD_BYTES", "SizeLimits"]

OVERHEAD_BYTES = 500
"""What Kafka adds to a record, at most."""

UNCOMPRESSED_BYTES = 32_000_000
"""Largest record that relies on compression to fit. A consumer is stuck at one that it cannot decompress within
`receive.message.max.bytes` (100 MB), and librdkafka triples its buffer at each attempt."""

_CODECS = ("gzip", "lz4", "snappy", "zstd")


class SizeLimits:
    """The size limits of some topics. Methods raise `KafkaException` if Kafka does not respond. Not thread-safe."""

    def __init__(self, cluster: Mapping[str, Any], topics: Iterable[str]) -> None:
        self._cluster = cluster
        self.limits = clients.size_limits(cluster, topics)
        """`max.message.bytes` by topic."""
        self._configs: dict[str, dict[str, str]] | None = None
        self._ceilings: dict[str, int] = {}
        self._measured: tuple[object, int] = (None, 0)

    def reset(self) -> None:
        """Start a new batch: the next large record reads the limits again, since they may have been raised."""
        self._configs, self._ceilings, self._measured = None, {}, (None, 0)

    def compressed(self, topic: str, record: Record) -> int | None:
        """The estimated size of a record in a topic, or None if it fits even without compression."""
        size = OVERHEAD_BYTES + len(record.key) + len(record.value)
        for name, text in record.headers:
            size += len(name) + len(text)
        if size <= self.limits[topic]:
            return None
        if self._configs is None:
            self._configs = clients.topic_configs(self._cluster, self.limits)
            self.limits |= {name: int(config["max.message.bytes"]) for name, config in self._configs.items()}
        if size > UNCOMPRESSED_BYTES:
            return size
        stored = self._configs.get(topic, {}).get("compression.type", "producer")
        content = (stored, *record[1:])
        if content != self._measured[0]:  # a document often goes to many links
            self._measured = content, self._measure(record, stored)
        return self._measured[1]

    def limit(self, topic: str) -> int:
        """The largest result of `compressed` that is worth sending."""
        return self._ceilings.get(topic, self.limits[topic])

    def refused(self, topic: str, size: int) -> None:
        """The broker refused a record of this estimated size: until `reset`, such records do not fit."""
        self._ceilings[topic] = min(self.limit(topic), size - size // 100 - 1)

    def _measure(self, record: Record, stored: str) -> int:
        """The broker checks a batch as it was sent, and again if the topic has a codec of its own."""
        data = b"".join([record.key, record.value, *(name.encode() + text for name, text in record.headers)])
        producer = {**clients.COMPRESSION, **self._cluster}
        sent = producer.get("compression.codec", producer["compression.type"])
        size = _packed(data, sent, int(producer["compression.level"]))
        return OVERHEAD_BYTES + (size if stored in ("producer", sent) else max(size, _packed(data, stored)))


def _packed(data: bytes, codec: str, level: int = -1) -> int:
    if codec not in _CODECS:
        return len(data)
    has_level = level > 0 and pa.Codec.supports_compression_level(codec)
    chosen = min(level, pa.Codec.maximum_compression_level(codec)) if has_level else None
    return len(pa.Codec(codec, chosen).compress(data))
