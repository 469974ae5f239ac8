"""The topics of a site: the settings that they need, creating missing ones, and checking existing ones."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping

from confluent_kafka.cimpl import NewTopic

from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.kafka.clients import LOG
from sardonyx.routing.kafka.ownership import foreign_group, foreign_topics
from sardonyx.routing.kafka.progress import INELIGIBLE, METADATA_BYTES, Progress
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = [
    "PART_BYTES",
    "accepts_projections",
    "compaction_lag_s",
    "create_topics",
    "keeps_records",
    "registrations_lag_s",
    "require_registrations",
    "require_topics",
    "requirements",
    "topic_problems",
]

PART_BYTES = 900_000
"""The largest record of a routing table. Kafka refuses records of a million bytes."""

_TABLES = ("registrations", "interests", "routes", "partitioning")
_HEADER_BYTES = 16_384
"""Room for the headers that a document gets between the stages."""
_UNLIMITED = 3 * 10**12
"""A retention of 95 years or 3 TB, or more, is another way to say -1."""
_LAG_MS = 7 * 24 * 3_600_000
"""For shards and projections, `registrations` keeps former versions as long as Kafka keeps documents by default."""
_SHORT_LAG_S = 3_600
_SEGMENT_MS = 3_600_000
_COMPACT = {"cleanup.policy": "compact"}
_DELETE = {"cleanup.policy": "delete"}
_CONFIGS = {
    **dict.fromkeys(_TABLES, _COMPACT),
    "registrations": _COMPACT | {"min.compaction.lag.ms": str(_LAG_MS)},
    # Only the newest heartbeat or snapshot counts, and Kafka never compacts the active segment.
    "interests": _COMPACT | {"segment.ms": str(_SEGMENT_MS)},
    "links": _COMPACT | {"segment.bytes": str(64 * 1024 * 1024)},
}


def requirements(settings: SiteSettings) -> dict[str, str]:
    """The settings that topics need, by topic name, for people who create them."""
    needs = dict.fromkeys(_TABLES, "cleanup.policy=compact, 1 partition")
    needs["interests"] += f", segment.ms={_SEGMENT_MS}"
    if settings.shards or (settings.neighbours and settings.projection is not False):
        needs["registrations"] += f", min.compaction.lag.ms={_LAG_MS}"
    needs["links"] = "cleanup.policy=compact, as many partitions as documents"
    needs |= dict.fromkeys(_links(settings), "cleanup.policy=delete")
    needs |= dict.fromkeys(_queues(settings), "cleanup.policy=delete, as many partitions as documents")
    return {settings.topic(kind): text for kind, text in needs.items() if kind in settings.topic_kinds()}


def create_topics(settings: SiteSettings, partitions: int = 1, replicas: int = -1) -> list[str]:
    """Create the missing topics of a site, and return their names. Existing topics are never changed.

    `partitions` is how many workers can share the documents. `replicas` is that of Kafka's own setting by default.
    Raises `KafkaException`, and `SettingsError`, before creating any, if another application uses one of the names.
    """
    there = _partition_counts(settings)
    _refuse(list(foreign_topics(settings, there)))
    counts, configs = dict.fromkeys(_TABLES, 1), dict(_CONFIGS)
    if queues := [kind for kind in _queues(settings) if kind not in there and "documents" in there]:
        # A running site gets them later, and they must not narrow what it can do.
        counts |= dict.fromkeys(queues, there["documents"])
        found = clients.topic_configs(settings.cluster(), map(settings.topic, ("documents", "matched")))
        if sizes := [int(config["max.message.bytes"]) for config in found.values()]:
            room = {"max.message.bytes": str(min(max(sizes) + _HEADER_BYTES, 2**31 - 1))}
            configs |= dict.fromkeys(queues, _DELETE | room)
    missing = [
        NewTopic(settings.topic(kind), counts.get(kind, partitions), replicas, config=configs.get(kind, _DELETE))
        for kind in settings.topic_kinds()
        if kind not in there
    ]
    if missing:
        maker = clients.admin(settings.cluster())
        for made in maker.create_topics(missing).values():
            made.result()
    return [topic.topic for topic in missing]


def require_topics(settings: SiteSettings) -> None:
    """Raise `SettingsError` unless a site can run without losing data or disturbing another application.

    Logs a warning for lesser risks. Raises `KafkaException` if Kafka does not respond.
    """
    _refuse(list(topic_problems(settings)))


def require_registrations(settings: SiteSettings) -> None:
    """Raise `SettingsError` if `registrations` is another application's, or has to be re-created.

    Raises `KafkaException` if it is missing. Only warns of its retention, which can still be changed after the write.
    """
    _refuse(list(foreign_topics(settings, ["registrations"])))
    if (count := _partition_counts(settings).get("registrations", 1)) != 1:
        raise SettingsError(_partitioned(settings.topic("registrations"), "registrations", count))
    for topic, config in clients.topic_configs(settings.cluster(), [settings.topic("registrations")]).items():
        if not keeps_records(config):
            LOG.warning("%s", _expires(topic, config))


def topic_problems(settings: SiteSettings) -> Iterator[str]:
    """Why a site cannot run on its topics; lesser risks are logged as warnings. Raises `KafkaException`."""
    replicas = _replica_counts(settings)
    there = {kind: len(counts) for kind, counts in replicas.items()}
    optional = {"routes"} if settings.shards else {"routes", "shard.0"}
    if missing := [settings.topic(kind) for kind in settings.topic_kinds() if kind not in {*there, *optional}]:
        yield (
            f"the Kafka of {settings.site} has no topic {', '.join(missing)}, or its ACLs hide it; "
            "`sardonyx route topics FILE --create` creates missing topics"
        )
    if foreign := [*foreign_topics(settings, there), *foreign_group(settings)]:
        yield from foreign
        return  # nobody should be advised to compact another application's topic
    found = clients.topic_configs(settings.cluster(), map(settings.topic, there))
    configs = {kind: found[settings.topic(kind)] for kind in there if settings.topic(kind) in found}
    for kind in _TABLES:
        topic = settings.topic(kind)
        if there.get(kind, 1) != 1:
            yield _partitioned(topic, kind, there[kind])
        if kind in configs and not keeps_records(configs[kind]):
            yield _expires(topic, configs[kind])
        elif kind in there and kind not in configs:
            LOG.warning("cannot check that %s has cleanup.policy=compact without the ACL DescribeConfigs", topic)
    for kind in _queues(settings):
        if "compact" in configs.get(kind, _DELETE)["cleanup.policy"]:
            yield f"the topic {settings.topic(kind)} needs cleanup.policy=delete: compaction would drop unread records"
    if len({there[kind] for kind in _queues(settings) if kind in there}) > 1:
        LOG.warning(
            "the topics of all shards need the same number of partitions, or repartitioning may reorder notifications"
        )
    single = (kind for kind, counts in replicas.items() if 1 in counts and kind != "documents")
    clients.warn_of_one_replica(map(settings.topic, single))
    for risk in _risks(settings, there, configs):
        LOG.warning("%s", risk)


def keeps_records(config: Mapping[str, str]) -> bool:
    """Whether a topic with this configuration keeps the last record of each key forever.

    >>> keeps_records({"cleanup.policy": "compact,delete", "retention.ms": "604800000", "retention.bytes": "-1"})
    False
    """
    limits = (int(config.get(name, -1)) for name in ("retention.ms", "retention.bytes"))
    return "delete" not in config["cleanup.policy"] or all(limit < 0 or limit >= _UNLIMITED for limit in limits)


def compaction_lag_s(config: Mapping[str, str] | None) -> float:
    """For how long a record does not displace the earlier ones of its key; 0 if the configuration is unknown.

    >>> compaction_lag_s({"cleanup.policy": "compact", "min.compaction.lag.ms": "1500"})
    1.5
    """
    if config is not None and "compact" not in config["cleanup.policy"]:
        return math.inf
    return int((config or {}).get("min.compaction.lag.ms", 0)) / 1000


def registrations_lag_s(settings: SiteSettings) -> float:
    """The `compaction_lag_s` of a site's topic `registrations`. Raises `KafkaException`."""
    topic = settings.topic("registrations")
    return compaction_lag_s(clients.topic_configs(settings.cluster(), [topic]).get(topic))


def accepts_projections(settings: SiteSettings, lag_s: float) -> bool:
    """Whether a site with this `registrations_lag_s` asks for projections."""
    return lag_s >= _SHORT_LAG_S if settings.projection is None else settings.projection


def _risks(settings: SiteSettings, there: Mapping[str, int], configs: Mapping[str, Mapping[str, str]]) -> Iterator[str]:
    if "routes" not in there and settings.neighbours and settings.aggregate:
        yield (
            f"without the topic {settings.topic('routes')}, every site holds the routing queries of all sites: run "
            "`sardonyx route topics FILE --create`, and restart the workers"
        )
    if settings.shards and "registrations" in there and compaction_lag_s(configs.get("registrations")) < _SHORT_LAG_S:
        yield (
            f"shards that restart or repartition may notify twice: {settings.topic('registrations')} needs "
            f"min.compaction.lag.ms={_LAG_MS} and the ACL DescribeConfigs"
        )
    may_project = settings.neighbours and settings.projection is None and "registrations" in there
    if may_project and not accepts_projections(settings, compaction_lag_s(configs.get("registrations"))):
        yield (
            "this site's transformations get whole documents, because compaction could drop the version that a "
            f"projection was made for: give {settings.topic('registrations')} min.compaction.lag.ms={_LAG_MS} and the "
            "ACL DescribeConfigs and restart the workers, or set `projection: false`"
        )
    interests = configs.get("interests", _COMPACT)
    if "compact" not in interests["cleanup.policy"] or int(interests.get("segment.ms", 0)) > 24 * _SEGMENT_MS:
        yield (
            f"{settings.topic('interests')} keeps old heartbeats, which slow down restarts: set "
            f"cleanup.policy=compact and segment.ms={_SEGMENT_MS}"
        )
    links = [kind for kind in _links(settings) if kind in configs]
    if compacted := [settings.topic(kind) for kind in links if "compact" in configs[kind]["cleanup.policy"]]:
        yield (
            f"{', '.join(compacted)}: compaction may drop an unread document if a later one has the same id; set "
            "cleanup.policy=delete"
        )
    limits = {kind: int(config["max.message.bytes"]) for kind, config in configs.items()}
    needed = dict.fromkeys(("matched", *links, *_queues(settings)), limits.get("documents", 0))
    needed |= dict.fromkeys(_TABLES[1:], PART_BYTES)
    for kind, size in needed.items():
        if limits.get(kind, size) < size:
            yield f"{settings.topic(kind)} may refuse large records: raise its max.message.bytes to {size}"
    keeps_snapshots = "links" in configs and keeps_records(configs["links"])
    if "links" in there and not keeps_snapshots and _progress_bytes(settings, there["links"]) > METADATA_BYTES:
        yield (
            "the offsets of this site's links may outgrow Kafka's offset.metadata.max.bytes, which stops the site: "
            f"{settings.topic('links')} needs cleanup.policy=compact and the ACL DescribeConfigs"
        )


def _progress_bytes(settings: SiteSettings, partitions: int) -> int:
    """The size of a busy site's progress, if each link has so many partitions."""
    progress, large = Progress(), 10**12
    for site in settings.neighbours:
        progress.positions[f"{site} {'topic id':22}"] = dict.fromkeys(range(partitions), large)
        progress.counts.update({f"from {site}": large, f"to {site}": large})
        if settings.sites.has_cycles:
            progress.counts[INELIGIBLE + site] = large
    return len(progress.said())


def _partitioned(topic: str, kind: str, count: int) -> str:
    then = ", and then register its subscriptions and sources again" if kind == "registrations" else ""
    return f"the topic {topic} needs one partition and has {count}: re-create it{then}"


def _expires(topic: str, config: Mapping[str, str]) -> str:
    return (
        f"the topic {topic} has cleanup.policy={config['cleanup.policy']}, so retention would delete subscriptions: "
        f"run `kafka-configs.sh --bootstrap-server SERVER --alter --topic {topic} --add-config cleanup.policy=compact`"
    )


def _links(settings: SiteSettings) -> list[str]:
    return [f"link.{site}" for site in settings.neighbours]


def _queues(settings: SiteSettings) -> list[str]:
    return [kind for kind in settings.topic_kinds() if kind.startswith("shard.") or kind == "verdicts"]


def _partition_counts(settings: SiteSettings) -> dict[str, int]:
    """Of each of the site's topics that exists, by its name without the `topics` pattern."""
    return {kind: len(counts) for kind, counts in _replica_counts(settings).items()}


def _replica_counts(settings: SiteSettings) -> dict[str, list[int]]:
    """The number of replicas of each partition, for the topics of `_partition_counts`."""
    there = clients.admin(settings.cluster()).list_topics(timeout=clients.WAIT_S).topics
    names = {kind: settings.topic(kind) for kind in settings.topic_kinds()}
    found = {kind: there[topic].partitions.values() for kind, topic in names.items() if topic in there}
    return {kind: [len(partition.replicas) for partition in partitions] for kind, partitions in found.items()}


def _refuse(problems: list[str]) -> None:
    if problems:
        raise SettingsError("\n".join(problems))
