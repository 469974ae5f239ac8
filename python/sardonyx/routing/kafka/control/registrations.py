"""Registering subscriptions and sources at a site: records of its topic `registrations`, which all workers follow."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Self

import pyarrow as pa
from pydantic import Field
from pydantic_core import from_json, to_json

from sardonyx import _core
from sardonyx.broker import Broker, QuietBroker
from sardonyx.errors import SardonyxError, from_core
from sardonyx.kafka import clients
from sardonyx.model import DeadLetter, Subscription
from sardonyx.reports import RegisterReport
from sardonyx.routing.changes import SubscriptionChanges, table_of_fields
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.topics import require_registrations
from sardonyx.settings import BrokerSettings, Settings
from sardonyx.subscriptions import tabular

__all__ = [
    "LINGER_MS",
    "Registration",
    "Source",
    "host_of",
    "register",
    "register_held",
    "register_source",
    "subscription_changes",
    "unregister",
    "unregister_source",
    "write_hosts",
]

_SHORTEST_MS, _LONGEST_MS = 30_000, 900_000
"""Bounds of a transaction's timeout; the second is Kafka's default `transaction.max.timeout.ms`."""
_RECORDS_PER_MS = 10
_CHECKED_AT_ONCE = 20_000
_SUBSCRIPTION = b"subscription/"
LINGER_MS = 100
"""How long a producer gathers records into a batch. A commit sends them at once."""


class Source(Settings, frozen=True):
    """Somebody who publishes at a site; all sites know of it.

    >>> Source(source_id="newsroom", stream="news", documents_per_day=2_000).stream
    'news'
    """

    source_id: str = Field(min_length=1, description="What its documents say in the header `source`.")
    stream: str | None = Field(default=None, description="The stream that all its documents belong to.")
    content_type: str = Field(default="application/xml", description="The media type of its documents.")
    schema_url: str | None = Field(default=None, description="Where the DTD or schema of its documents is.")
    documents_per_day: float | None = Field(default=None, ge=0, description="How many documents to expect.")
    document_bytes: int | None = Field(default=None, ge=0, description="How large a document usually is.")

    def said(self) -> dict[str, Any]:
        """What is known of it, without its id."""
        return self.model_dump(exclude={"source_id"}, exclude_none=True)


def register(settings: SiteSettings, subscriptions: Iterable[Subscription]) -> RegisterReport:
    """Register subscriptions at a site, in one transaction; those of the same ids are replaced.

    Those that the workers of the site would refuse are in the report, and change nothing: a former subscription of the
    same id stays. Raises `KafkaException`, and `SettingsError` if the topic is another application's.
    """
    broker = QuietBroker(BrokerSettings(limits=settings.limits))
    report = broker.register_many(subscriptions)
    _write(settings, (("subscription", name, _fields(broker, name)) for name in broker))
    return report


def register_held(settings: SiteSettings, broker: Broker, subscription_ids: Iterable[str]) -> list[DeadLetter]:
    """As `register`, but faster, for subscriptions that a broker holds; returns those that are refused."""
    names, letters = list(subscription_ids), []

    def records() -> Iterator[tuple[str, str, Mapping[str, Any]]]:
        for start in range(0, len(names), _CHECKED_AT_ONCE):
            rows = {name: _fields(broker, name) for name in names[start : start + _CHECKED_AT_ONCE]}
            # The broker may have other limits, or come from a saved index.
            table = table_of_fields(list(rows), list(rows.values()))
            for _, name, error in _core.Index(settings.limits.for_core()).register(table):
                letters.append(DeadLetter.of(from_core(error["kind"], {**error, "subscription_id": name})))
                del rows[str(name)]
            yield from (("subscription", name, row) for name, row in rows.items())

    _write(settings, records())
    return letters


def unregister(settings: SiteSettings, subscription_ids: Iterable[str]) -> None:
    """Remove subscriptions of a site. Raises `KafkaException`."""
    _write(settings, (("subscription", name, None) for name in subscription_ids))


def register_source(settings: SiteSettings, source: Source) -> None:
    """Register a source at a site, or replace the one of the same id. Raises `KafkaException`."""
    _write(settings, [("source", source.source_id, source.said())])


def unregister_source(settings: SiteSettings, source_id: str) -> None:
    """Remove a source of a site: documents that name it will be refused. Raises `KafkaException`."""
    _write(settings, [("source", source_id, None)])


def _fields(broker: Broker, name: str) -> dict[str, Any]:
    """The fields of a subscription that say something."""
    row = {"subscription_id": name, **(broker.index.get(name) or {})}
    return {field: value for field, value in row.items() if value is not None and value is not False}


def _write(settings: SiteSettings, records: Iterable[tuple[str, str, Mapping[str, Any] | None]]) -> None:
    require_registrations(settings)
    encoded = [(f"{kind}/{name}", None if value is None else to_json(value)) for kind, name, value in records]
    # The timeout of a transaction is also how long a writer that dies holds up all readers of the topic.
    timeout_ms = min(_SHORTEST_MS + len(encoded) // _RECORDS_PER_MS, _LONGEST_MS)
    # A name of its own for each call, so that people who register at the same time do not stop each other.
    transactional_id = clients.unique_id(f"{settings.group}-registrations")
    writer = clients.producer({"linger.ms": LINGER_MS} | settings.cluster(), transactional_id, timeout_ms)
    with clients.transaction(writer):
        topic = settings.topic("registrations")
        for key, value in encoded:
            clients.send(writer, topic, value, key)


def write_hosts(settings: SiteSettings, writer: clients.Producer, hosts: Mapping[str, str]) -> None:
    """Write down which other sites host subscriptions, by id, in place of these. Raises `KafkaException`."""
    with clients.transaction(writer):
        for name, site in hosts.items():
            value = json.dumps({"host": site}).encode()
            clients.send(writer, settings.topic("registrations"), value, f"subscription/{name}")


def host_of(value: bytes) -> str | None:
    """The site that hosts a subscription instead of the one that has this record.

    >>> host_of(b'{"host": "oslo"}'), host_of(b'{"query": "//host"}')
    ('oslo', None)
    """
    if b'"host"' not in value:
        return None
    with suppress(ValueError):
        said = json.loads(value)
        return said.get("host") if isinstance(said, dict) else None
    return None


@dataclass(frozen=True, slots=True)
class Registration:
    """What a record of the topic `registrations` says.

    >>> Registration.of(b"subscription/big", b'{"query": "/order[@total > 100]"}').registered.query
    '/order[@total > 100]'
    >>> Registration.of(b"subscription/big", b"[]").problem
    'its value has to be an object'
    """

    kind: str
    """`subscription` or `source`; empty for what is neither."""
    name: str
    """The id."""
    registered: Subscription | Source | None
    """None if it was removed, is hosted elsewhere, or cannot be read: Kafka keeps only the last record of an id."""
    problem: str | None = None
    """Why it cannot be read."""

    @classmethod
    def of(cls, key: bytes, value: bytes | None) -> Self:
        """What a record with this key and value says."""
        kind, _, name = key.decode(errors="replace").partition("/")
        if kind not in ("subscription", "source"):
            return cls("", name, None, f"its key is {key!r}; it has to start with subscription/ or source/")
        try:
            return cls(kind, name, None if value is None or host_of(value) else _read(kind, name, json.loads(value)))
        except (ValueError, RecursionError, SardonyxError) as error:
            return cls(kind, name, None, str(error))


def _read(kind: str, name: str, fields: object) -> Subscription | Source:
    if not isinstance(fields, dict):
        raise ValueError("its value has to be an object")
    if kind == "source":
        return Source(**{**fields, "source_id": name})
    return tabular.check(tabular.subscription_of({**fields, "subscription_id": name}))


def subscription_changes(keys: Sequence[bytes], values: Sequence[bytes | None]) -> SubscriptionChanges:
    """What `Registration.of` finds in many records; the last one of an id counts.

    Raises `ValueError` unless each record is a valid subscription or its removal.
    """
    start = len(_SUBSCRIPTION)
    names = [key[start:].decode() for key in keys if key[:start] == _SUBSCRIPTION]
    present = [name for name, value in zip(names, values, strict=True) if value is not None]
    table = table_of_fields(present, [from_json(value) for value in values if value is not None])
    last = dict(zip(names, values, strict=True))
    if len(last) < len(names):
        rows = {name: row for row, name in enumerate(present) if last[name] is not None}
        table = table.take(pa.array(rows.values(), pa.int64()))
    return SubscriptionChanges(table, [name for name, value in last.items() if value is None])
