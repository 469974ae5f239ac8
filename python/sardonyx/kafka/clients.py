"""Clients of Kafka as the workers need them, with what must hold for exactly once."""

from __future__ import annotations

import logging
import threading
import time
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from operator import methodcaller
from typing import Any

from sardonyx.errors import MissingExtraError, SettingsError
from sardonyx.kafka import oauth
from sardonyx.kafka.idle_clients import IdleClients
from sardonyx.kafka.records import UNREADABLE, Received

try:
    from confluent_kafka import (
        OFFSET_BEGINNING,
        Consumer,
        KafkaError,
        KafkaException,
        Message,
        Producer,
        TopicCollection,
        TopicPartition,
    )
    from confluent_kafka.admin import AdminClient, ConfigResource, OffsetSpec  # type: ignore[attr-defined]
except ModuleNotFoundError as error:
    raise MissingExtraError(
        f"Kafka needs {error.name}, which is not installed: pip install 'sardonyx[kafka]'"
    ) from error

__all__ = [
    "COMPRESSION",
    "DENIED",
    "FENCED",
    "LOG",
    "OFFSET_BEGINNING",
    "WAIT_S",
    "ConfigResource",
    "Consumer",
    "KafkaError",
    "KafkaException",
    "Message",
    "Producer",
    "TopicCollection",
    "TopicPartition",
    "admin",
    "borrowed_reader",
    "check_replicas",
    "commit_with",
    "committed",
    "concurrently",
    "consumer",
    "describe_group",
    "group_members",
    "high_watermarks",
    "insist",
    "is_end",
    "missing_topics",
    "offset_ranges",
    "partitions",
    "place_of",
    "plain_producer",
    "positions_of",
    "producer",
    "read_all",
    "read_on",
    "reader",
    "received",
    "request_high_watermarks",
    "resume",
    "send",
    "size_limits",
    "tell_if_silent",
    "topic_configs",
    "topic_id",
    "transaction",
    "transaction_timeout_ms",
    "unique_id",
    "warn_of_one_replica",
]


class _Seldom(logging.Filter):
    """Lets librdkafka say once a minute that a server cannot be reached, and not whenever it tries.

    It asks again for the id of a producer until it has one, and `init_transactions` raises if it gets none.
    A transaction that fails for a record's size is reported by its writer, as an exception or a dead letter.
    """

    def __init__(self) -> None:
        super().__init__()
        self._said: dict[str, float] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        text = record.getMessage()
        if text.startswith("GETPID "):
            return False
        if text.startswith("TXNERR ") and text.endswith("(MSG_SIZE_TOO_LARGE)"):
            return False
        if not text.startswith("FAIL "):
            return True
        server = text.partition("]: ")[2].partition(" ")[0]
        is_due = time.monotonic() - self._said.get(server, -60.0) >= 60.0
        if is_due:
            self._said[server] = time.monotonic()
        return is_due


LOG = logging.getLogger("sardonyx.kafka")
LOG.addFilter(_Seldom())

WAIT_S = 30.0
"""How long a call may take to reach Kafka."""

AGAIN_S = 1.0
"""How long to wait before trying again after an error."""

SOON_S = 3.0
"""How long a Kafka may be silent before people hear of it."""

CLOSE_S = 5.0
"""How long closing waits for another site's Kafka."""

SESSION_TIMEOUT_MS = 10_000
"""The default `session.timeout.ms`: how long a dead worker keeps its partitions."""

SIZE_LIMIT = 1_000_000
"""What a record may have in bytes if nobody says otherwise."""

COMPRESSION: Mapping[str, Any] = {"compression.type": "zstd", "compression.level": 1}
"""The default of producers. zstd's usual level takes 50 % more CPU time and saves 3 % of the bytes."""

DENIED = (KafkaError.GROUP_AUTHORIZATION_FAILED, KafkaError.TOPIC_AUTHORIZATION_FAILED)
"""The errors for a missing ACL on a group or topic."""

FENCED = (KafkaError._FENCED, KafkaError._FATAL, KafkaError.PRODUCER_FENCED, KafkaError.INVALID_PRODUCER_EPOCH)
"""The errors of a producer whose transactional id was taken over, or whose transaction has timed out."""

_ABORT_STEP_S = 0.5


_NO_ANSWER = (KafkaError._TIMED_OUT, KafkaError._TRANSPORT, KafkaError.REQUEST_TIMED_OUT)

_COORDINATOR_MOVING = (
    KafkaError.NOT_COORDINATOR,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
)

_CONSUMERS_ONLY = ("auto.offset.", "check.crcs", "fetch.", "group.", "heartbeat.", "max.poll.", "partition.assignment.",
                   "queued.", "session.")  # fmt: skip
_PRODUCERS_ONLY = (
    "acks",
    "batch.",
    "compression.",
    "delivery.",
    "linger.",
    "message.send.",
    "message.timeout.",
    "partitioner",
    "queue.buffering.",
    "request.required.",
    "retries",
    "sticky.",
    "transaction.",
)

_READERS: IdleClients[Consumer] = IdleClients(methodcaller("close"))
_ADMINS: IdleClients[AdminClient] = IdleClients(lambda _: None)  # one disconnects when its last user drops it
_GROUP_ADMINS: IdleClients[AdminClient] = IdleClients(lambda _: None)


def _for(cluster: Mapping[str, Any], others: tuple[str, ...]) -> dict[str, Any]:
    """The settings without those that are for another kind of client, of which librdkafka would warn.

    A token callback that they name is imported and tried, which raises `SettingsError` and `KafkaException`.
    """
    settings = oauth.for_librdkafka(cluster)
    if isinstance(callback := settings.get(oauth.CALLBACK), oauth.TokenCallback):
        try:
            if cluster.get(oauth.MAY_START_WITHOUT_TOKEN):
                settings[oauth.CALLBACK] = callback.with_placeholder(SOON_S)
            else:
                callback()  # a new client would wait for ten seconds, and then fail without the cause
        except oauth.TokenError as error:
            raise KafkaException(KafkaError(KafkaError._AUTHENTICATION, str(error))) from None
    # A `transactional.id` in copied settings belongs to another application.
    return {name: value for name, value in settings.items() if not name.startswith((*others, "transactional.id"))}


def _dotted(own: Mapping[str, Any]) -> dict[str, Any]:
    return {name.replace("_", "."): value for name, value in own.items()}


def consumer(cluster: Mapping[str, Any], group: str, **own: Any) -> Consumer:
    """A consumer that sees committed records only and commits nothing by itself.

    Raises `SettingsError` for a group protocol other than `classic`.
    """
    if cluster.get("group.protocol", "classic") != "classic":
        raise SettingsError(
            f"group.protocol={cluster['group.protocol']} is not supported, because workers need eager rebalancing: "
            "remove the setting"
        )
    defaults = {
        "session.timeout.ms": SESSION_TIMEOUT_MS,
        "heartbeat.interval.ms": 2_000,
        # All that has arrived may be taken at once.
        "queued.max.messages.kbytes": 16 * 1024,
        # With librdkafka's second, a backlog is read no faster than one such queue per second.
        "fetch.queue.backoff.ms": 20,
    }
    needed = {
        "group.id": group,
        "group.protocol": "classic",  # librdkafka has announced another default
        "enable.auto.commit": False,
        # After retention has overtaken a reader, `latest` would also skip the records that are left.
        "auto.offset.reset": "error",
        "allow.auto.create.topics": False,
        "isolation.level": "read_committed",
        # With this one a worker is told of all its partitions at once.
        "partition.assignment.strategy": "range",
    }
    settings = defaults | _for(cluster, _PRODUCERS_ONLY) | needed
    return Consumer(settings | _dotted(own), logger=LOG)


def reader(cluster: Mapping[str, Any], group: str, **own: Any) -> Consumer:
    """A consumer for a short look, which is soon told that there is no more."""
    return consumer(cluster, group, **{"enable_partition_eof": True, "fetch_wait_max_ms": 10, **own})


@contextmanager
def borrowed_reader(cluster: Mapping[str, Any], group: str, topic: str, **own: Any) -> Iterator[Consumer]:
    """A `reader` of a topic for a block that runs often. With OAuth, later blocks reuse the reader and its token.

    A reader whose block raises `KafkaException` is closed, so that a retry signs in again. Thread-safe.
    """
    settings, is_reusable = {**cluster, "group.id": group, **own}, oauth.uses_oauth(cluster)
    kept = _READERS.take(settings) if is_reusable else None
    client = reader(cluster, group, **own) if kept is None else kept
    try:
        if kept is not None:
            while client.poll(0) is not None:  # errors from its idle time say nothing about this block
                pass
            client.list_topics(topic, WAIT_S)  # the topic may have new partitions, or have been re-created
        yield client
    except KafkaException:
        is_reusable = False
        raise
    finally:
        if is_reusable:
            client.unassign()
            _READERS.keep(settings, client)
        else:
            client.close()


def producer(cluster: Mapping[str, Any], transactional_id: str, timeout_ms: int = 30_000, **own: Any) -> Producer:
    """A transactional producer. It fences earlier ones of the same id, and aborts what they left open.

    `timeout_ms` is the default of `transaction.timeout.ms`.
    """
    defaults = {
        **COMPRESSION,
        # The broker would create a deleted topic with its default settings.
        "allow.auto.create.topics": False,
        "linger.ms": 0,
        "retry.backoff.ms": 5,
        "transaction.timeout.ms": transaction_timeout_ms(cluster, timeout_ms),
    }
    settings = defaults | _for(cluster, _CONSUMERS_ONLY) | {"transactional.id": transactional_id} | _dotted(own)
    made = Producer(settings, logger=LOG)
    try:
        insist(lambda: made.init_transactions(WAIT_S))
    except KafkaException as failure:
        if failure.args[0].code() != KafkaError.INVALID_TRANSACTION_TIMEOUT:
            raise
        remedy = (
            f"transaction.timeout.ms is {settings['transaction.timeout.ms']}, which exceeds the broker's setting "
            "transaction.max.timeout.ms; lower it in the client settings"
        )
        raise KafkaException(KafkaError(KafkaError.INVALID_TRANSACTION_TIMEOUT, remedy, fatal=True)) from failure
    return made


def transaction_timeout_ms(cluster: Mapping[str, Any], default_ms: int = 30_000) -> int:
    """The `transaction.timeout.ms` of a `producer`."""
    if (given := str(cluster.get("transaction.timeout.ms"))).isdecimal():
        return int(given)
    # librdkafka refuses a transaction timeout below any of these.
    others = (str(cluster.get(f"{name}.timeout.ms")) for name in ("socket", "message", "delivery"))
    return max([default_ms, *map(int, filter(str.isdecimal, others))])


def plain_producer(cluster: Mapping[str, Any]) -> Producer:
    """A producer without transactions, for records that soon lose their value: it keeps few, and retries none."""
    own = {"allow.auto.create.topics": False, "linger.ms": 0, "retries": 0, "queue.buffering.max.messages": 100}
    return Producer(_for(cluster, (*_CONSUMERS_ONLY, *_PRODUCERS_ONLY, "enable.idempotence")) | own, logger=LOG)


def admin(cluster: Mapping[str, Any]) -> AdminClient:
    """A client for topics, but not for groups: see `describe_group`. Keep it until its futures are done.

    With OAuth, callers share a client and its token, unless they ask for its errors with an `error_cb`.
    """
    if not oauth.uses_oauth(cluster) or "error_cb" in cluster:
        return _new_admin(cluster)
    if (client := _ADMINS.take(cluster)) is None:
        client = _new_admin(cluster)
    _ADMINS.keep(cluster, client)
    client.poll(0)  # drains its log queue
    return client


def _new_admin(cluster: Mapping[str, Any]) -> AdminClient:
    settings = _for(cluster, _CONSUMERS_ONLY + _PRODUCERS_ONLY)
    # Its requests go to the broker that the last metadata named as controller. If that one dies, they all time out
    # until the next refresh, which by default is five minutes away.
    own = {"allow.auto.create.topics": False, "topic.metadata.refresh.interval.ms": 5_000}
    return AdminClient(settings | own, logger=LOG)


def concurrently[Item, Result](call: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    """`map` on several threads, for calls that mostly wait for Kafka."""
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(call, items))


def close_in_time(close: Callable[[], None], site: str) -> None:
    """Close a client of a site's Kafka. That call has no timeout, so after `CLOSE_S` it goes on in the background."""
    thread = threading.Thread(target=close, name=f"closing-{site}", daemon=True)
    thread.start()
    thread.join(CLOSE_S)
    if thread.is_alive():
        LOG.warning("%s does not respond; the connection is closed in the background", site)


def tell_if_silent(cluster: Mapping[str, Any], site: str) -> None:
    """Log soon that the Kafka of a site does not answer, and why: other calls wait for `WAIT_S` and say nothing.

    Raises `KafkaException` for other errors, such as unknown settings.
    """
    asked = admin(cluster)
    try:
        asked.list_topics(timeout=SOON_S)
    except KafkaException as error:
        if error.args[0].code() not in _NO_ANSWER:
            raise
        servers = cluster.get("bootstrap.servers")
        LOG.warning("the Kafka of %s does not respond at %s; waiting %.0f seconds more", site, servers, WAIT_S)
        asked.poll(0)  # hands over what the client has logged


def missing_topics(cluster: Mapping[str, Any], topics: Iterable[str]) -> list[str]:
    """Those of some topics that a cluster lacks. Raises `KafkaException` if it cannot be reached."""
    there = admin(cluster).list_topics(timeout=WAIT_S).topics
    return [topic for topic in topics if topic not in there]


def topic_id(cluster: Mapping[str, Any], topic: str, wait_s: float = WAIT_S) -> str:
    """The id that Kafka gave to a topic: another one if the topic is made anew. Raises `KafkaException`."""
    asked = admin(cluster)
    # The client ends the request in time, with an error of Kafka; a `TimeoutError` before that would stop a worker.
    found = asked.describe_topics(TopicCollection([topic]), request_timeout=wait_s)[topic].result(2 * wait_s)
    return str(found.topic_id)


def size_limits(cluster: Mapping[str, Any], topics: Iterable[str]) -> dict[str, int]:
    """How large a record of each topic may be, in bytes: its setting `max.message.bytes`, if that may be read.

    Raises `KafkaException` if Kafka does not answer.
    """
    limits = dict.fromkeys(topics, SIZE_LIMIT)
    configs = topic_configs(cluster, limits)
    if unknown := [topic for topic in limits if topic not in configs]:
        LOG.warning("cannot read max.message.bytes of %s; assuming %s", ", ".join(unknown), SIZE_LIMIT)
    return limits | {topic: int(config["max.message.bytes"]) for topic, config in configs.items()}


def topic_configs(cluster: Mapping[str, Any], topics: Iterable[str]) -> dict[str, dict[str, str]]:
    """The configuration of those topics that exist and whose ACLs allow reading it.

    Raises `KafkaException` if Kafka does not respond.
    """
    resources = [ConfigResource("topic", topic) for topic in topics]
    if not resources:
        return {}
    asked = admin(cluster)
    found = {}
    for resource, future in asked.describe_configs(resources, request_timeout=WAIT_S).items():
        try:
            found[resource.name] = {name: entry.value for name, entry in future.result().items()}
        except KafkaException as error:
            if error.args[0].code() in _NO_ANSWER:
                raise
    return found


def describe_group(cluster: Mapping[str, Any], group: str, wait_s: float) -> Any:
    """The `ConsumerGroupDescription` of a group. Raises `KafkaException`. Thread-safe.

    An admin client whose request to a group's coordinator has timed out aborts the process once it reaches the
    coordinator (https://github.com/confluentinc/librdkafka/issues/4605). So this call shares its client with no
    other thread, and destroys it after a timeout.
    """
    if (client := _GROUP_ADMINS.take(cluster)) is None:
        client = _new_admin(cluster)
    future = client.describe_consumer_groups([group], request_timeout=wait_s)[group]
    error = future.exception()
    if oauth.uses_oauth(cluster) and not (isinstance(error, KafkaException) and error.args[0].code() in _NO_ANSWER):
        client.poll(0)  # drains its log queue
        _GROUP_ADMINS.keep(cluster, client)
    del client  # a traceback would keep it alive
    return future.result()


def group_members(cluster: Mapping[str, Any], group: str) -> list[Any] | None:
    """A `MemberDescription` for each member of a consumer group; None if Kafka does not say."""
    try:
        return list(describe_group(cluster, group, WAIT_S).members)
    except KafkaException as error:
        return [] if error.args[0].code() == KafkaError.GROUP_ID_NOT_FOUND else None


def committed(
    reader: Consumer, topic: str, partitions: Iterable[int], wait_s: float | None = None
) -> dict[int, TopicPartition]:
    """What the group of a consumer has committed; waits for open transactions, and for the group coordinator.

    Raises `KafkaException`.
    """
    places = [TopicPartition(topic, number) for number in partitions]
    wait_s = wait_s or WAIT_S
    deadline = time.monotonic() + wait_s
    while True:
        try:
            found = reader.committed(places, wait_s) if places else []
            for place in found:
                if place.error is not None:
                    raise KafkaException(place.error)
            return {place.partition: place for place in found}
        except KafkaException as error:
            if error.args[0].code() not in _COORDINATOR_MOVING or time.monotonic() > deadline:
                raise
        time.sleep(0.1)


def partitions(client: Consumer | Producer, topic: str, wait_s: float = WAIT_S) -> range:
    """The partitions of a topic. Raises `KafkaException`, also if there is no such topic."""
    found = client.list_topics(topic, wait_s).topics[topic]
    if found.error is None:
        return range(len(found.partitions))
    text = f"{topic}: {found.error.str()}"
    if found.error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART:
        text = f"there is no topic {topic}; `sardonyx route topics FILE --create` creates missing topics"
    raise KafkaException(KafkaError(found.error.code(), text))


def warn_of_one_replica(topics: Iterable[str]) -> None:
    """Log the risk of writing transactions to these topics, if there are any."""
    if names := ", ".join(topics):
        LOG.warning(
            "these topics have only one replica: %s. Kafka 4.3 and 4.4 can lose committed records while a partition "
            "has no leader, even in a graceful restart (KAFKA-20734). In production, give each topic three replicas",
            names,
        )


def check_replicas(client: Producer, topic: str) -> None:
    """Warn if a partition of a topic has one replica, or if Kafka does not tell. Raises nothing."""
    try:
        found = client.list_topics(topic, WAIT_S).topics[topic].partitions.values()
    except KafkaException as failure:
        LOG.warning("cannot check the replicas of the topic %s: %s", topic, failure.args[0].str())
    else:
        warn_of_one_replica({topic for partition in found if len(partition.replicas) == 1})


def offset_ranges(client: Consumer, topic: str) -> dict[int, tuple[int, int]]:
    """The oldest and the last stable offset of each partition of a topic. Raises `KafkaException`."""
    numbers = partitions(client, topic)
    return {number: client.get_watermark_offsets(TopicPartition(topic, number), WAIT_S) for number in numbers}


def high_watermarks(asked: AdminClient, topic: str, numbers: Iterable[int]) -> dict[int, int]:
    """The end of some partitions, with open transactions; a consumer gets the last stable offset instead.

    Raises `KafkaException`.
    """
    found = request_high_watermarks(asked, [TopicPartition(topic, number) for number in numbers], WAIT_S)
    return {place.partition: future.result().offset for place, future in found.items()}


def request_high_watermarks(
    asked: AdminClient, places: Iterable[TopicPartition], wait_s: float
) -> dict[TopicPartition, Future[Any]]:
    """The same for partitions of any topics, as futures of `ListOffsetsResultInfo`. Does not block."""
    latest = OffsetSpec.latest()  # type: ignore[no-untyped-call]
    return asked.list_offsets(dict.fromkeys(places, latest), request_timeout=wait_s)


def place_of(message: Message) -> tuple[str, int, int]:
    """Topic, partition and offset of a message."""
    topic, partition, offset = message.topic(), message.partition(), message.offset()
    assert topic is not None
    assert partition is not None
    assert offset is not None
    return topic, partition, offset


_headers_of = methodcaller("headers")
"""For a name that is not UTF-8, the binding sets an exception but returns a list with a NULL in it. The interpreter's
specialised calls do not check for that, and using the list crashes the process; this call always checks."""


def received(message: Message, neighbour: str | None = None) -> Received:
    """A message as a record of `documents`, or of the link from `neighbour`."""
    _, partition, offset = place_of(message)
    _, sent_ms = message.timestamp()
    try:
        headers = _headers_of(message)
    except SystemError, UnicodeDecodeError:  # the binding wraps the second in the first; brokers accept any name
        headers = UNREADABLE
    return Received(message.key(), message.value(), headers, partition, offset, sent_ms * 1000, neighbour)


def read_all(cluster: Mapping[str, Any], topic: str, group: str = "sardonyx") -> Iterator[tuple[bytes, bytes | None]]:
    """Keys and values of the first partition of a topic, up to its present end. `group` is not joined.

    Raises `KafkaException`, also if there is no such topic: a client would wait for it without end.
    """
    with closing(reader(cluster, group)) as short:
        partitions(short, topic)
        for message in read_on(short, topic, 0, OFFSET_BEGINNING):
            yield message.key() or b"", message.value()


def read_on(short: Consumer, topic: str, partition: int, offset: int, end: int | None = None) -> Iterator[Message]:
    """The records from an offset on, up to `end` or the partition EOF. `short` is a `reader`.

    A partition that is written without a pause has no EOF. Raises `KafkaException`, also after `WAIT_S` of silence.
    """
    short.assign([TopicPartition(topic, partition, offset)])
    silent_s = 0.0
    while True:
        messages = short.consume(10_000, 0.02)
        silent_s = 0.0 if messages else silent_s + 0.02
        if silent_s > WAIT_S:
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT, f"timed out reading {topic}"))
        for message in messages:
            error = message.error()
            if error is None:
                if end is not None and place_of(message)[2] >= end:
                    return
                yield message
            elif error.code() == KafkaError._PARTITION_EOF:
                return
            # librdkafka looks up the group's coordinator even after `assign`, but reads without it.
            elif error.code() != KafkaError.GROUP_AUTHORIZATION_FAILED:
                raise KafkaException(error)


def positions_of(link: str, known: Mapping[str, Mapping[int, int]]) -> Mapping[int, int]:
    """What was read of a link, which is named as in `Progress.positions`; tells if that was of a former topic."""
    neighbour = link.partition(" ")[0]
    if link not in known and any(other.startswith(f"{neighbour} ") for other in known):
        LOG.error("%s has re-created its link to this site, which is read from the earliest offset", neighbour)
    return known.get(link, {})


def resume(
    client: Consumer,
    topic: str,
    positions: Mapping[int, int | None],
    *,
    transactional: bool = False,
    cluster: Mapping[str, Any] | None = None,
) -> list[TopicPartition]:
    """Partitions of a topic with the offsets to go on from: None begins with the oldest record.

    Tells of records that were deleted before they were read. The last offset of a `transactional` topic is a commit
    marker, and no loss. Give the `cluster` where Kafka's tools may have set the offsets: these can lie in an open
    transaction, beyond the end that `client` sees. Raises `KafkaException`.
    """
    places = []
    for partition, position in positions.items():
        oldest, end = client.get_watermark_offsets(TopicPartition(topic, partition), WAIT_S)
        if cluster is not None and position is not None and position > end:
            asked = admin(cluster)
            end = high_watermarks(asked, topic, [partition])[partition]
        deleted = 0 if position is None else oldest - position - (transactional and oldest == end)
        if deleted > 0:
            LOG.error(
                "%s, partition %s: up to %s records were deleted before they were read; its retention must exceed "
                "this site's longest downtime", topic, partition, f"{deleted:,}",
            )  # fmt: skip
        elif position is not None and position > end:
            LOG.error(
                "%s, partition %s: it was re-created, and is read from the earliest offset; documents without a key "
                "or id may get the ids of earlier documents", topic, partition,
            )  # fmt: skip
        within = position is not None and oldest <= position <= end
        places.append(TopicPartition(topic, partition, position if within and position is not None else oldest))
    return places


def insist(call: Callable[[], Any]) -> None:
    """Make a call of a transaction, again and again while Kafka says that it may be repeated."""
    while True:
        try:
            call()
            return
        except KafkaException as failure:
            error = failure.args[0]
            if not error.retriable():
                raise
            LOG.warning("Kafka: %s; trying again", error.str())


@contextmanager
def transaction(writer: Producer) -> Iterator[None]:
    """Write all records of a block or none; readers see them a moment after it ends. Raises `KafkaException`."""
    writer.begin_transaction()
    try:
        yield
        insist(lambda: writer.commit_transaction(WAIT_S))
    except BaseException:
        with suppress(KafkaException):  # who was fenced has nothing to undo
            _abort(writer)
        raise


def _abort(writer: Producer) -> None:
    """Abort a transaction within about `WAIT_S`. Raises `KafkaException`.

    A call purges the producer's queue only once. Records that were in flight behind a refused one return to that
    queue later, and a single call would wait for them until its timeout.
    """
    deadline = time.monotonic() + WAIT_S
    while True:
        try:
            writer.abort_transaction(_ABORT_STEP_S)
            return
        except KafkaException as failure:
            if failure.args[0].code() != KafkaError._TIMED_OUT or time.monotonic() > deadline:
                raise


def commit_with(writer: Producer, reader: Consumer, places: list[TopicPartition]) -> None:
    """Commit how far the group of a consumer is, together with the transaction that a producer writes.

    Raises `KafkaException`. After a timeout the producer is unusable; a new producer with the same transactional id
    aborts the transaction.
    """
    insist(lambda: _send_offsets(writer, places, reader.consumer_group_metadata()))


def _send_offsets(writer: Producer, places: list[TopicPartition], group_metadata: Any) -> None:
    """Call `send_offsets_to_transaction` on a thread, and abandon the thread if the call ignores its timeout.

    The call can hang after the group's coordinator was down (https://github.com/confluentinc/librdkafka/issues/5511
    and 5456). `metadata.recovery.strategy=none` is no remedy: it does not help if one of several brokers fails, and the
    producer would never return to `bootstrap.servers`.
    """
    errors: list[Exception] = []

    def call() -> None:
        try:
            writer.send_offsets_to_transaction(places, group_metadata, WAIT_S)
        except Exception as error:  # noqa: BLE001  the caller gets it
            errors.append(error)

    thread = threading.Thread(target=call, name="sardonyx-offsets", daemon=True)
    thread.start()
    thread.join(WAIT_S + SOON_S)  # librdkafka's own timeout comes first, if it works
    if thread.is_alive():
        text = f"the producer did not reach the group's coordinator in {WAIT_S:.0f} seconds, so nothing was committed"
        raise KafkaException(KafkaError(KafkaError._TIMED_OUT, text))
    if errors:
        raise errors.pop()


def send(writer: Producer, topic: str, value: bytes | None, key: bytes | str | None, **more: Any) -> None:
    """Hand a record to a producer; waits while its queue is full."""
    while True:
        try:
            writer.produce(topic, value, key, **more)
            return
        except BufferError:
            writer.poll(1)


def unique_id(name: str) -> str:
    """A name that nobody else has."""
    return f"{name}-{uuid.uuid4().hex[:12]}"


def is_end(message: Message) -> bool:
    """Whether a message says that there are no more for now; logs other errors that come in place of messages."""
    error = message.error()
    if error is None:
        return False
    if error.code() == KafkaError._PARTITION_EOF:
        return True
    LOG.warning("%s: %s", message.topic() or "Kafka", error.str())
    return False
