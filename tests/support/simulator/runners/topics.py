"""A Kafka topic for each input of a world, as the source of a pipeline."""

import uuid

from tests.support.simulator.runners import records

_NEED_OWN_TOPICS = {"partitions", "batches", "backlogs", "slow_clock", "fast_clock", "catching_up", "open_transactions"}
"""Without these switches all inputs share one topic, so that a runner which needs a total order can be tested too."""


class Topics:
    def __init__(self, cluster, scenario):
        self._servers, self._scenario, prefix = cluster.servers, scenario, uuid.uuid4().hex
        is_shared = scenario.switches.isdisjoint(_NEED_OWN_TOPICS)
        self._names = {each.name: prefix if is_shared else f"{prefix}-{each.name}" for each in scenario.world.inputs}
        cluster.admin.create(*set(self._names.values()))
        self.log = records.Log(cluster.admin, scenario, lambda name: (self._names[name], 0))

    def append(self, events):
        """Returns the settings of a source that reads the topics, in batches that suit these events."""
        self.log.append(events)
        options = source_options(self._servers, self._names.values(), records.batch_size(self._scenario, events))
        return {"format": "kafka", "options": options, "stream": "shop"}


def source_options(servers, topics, batch_size):
    """The options of Spark's Kafka source."""
    options = {
        "kafka.bootstrap.servers": servers,
        "subscribe": ",".join(sorted(set(topics))),
        "startingOffsets": "earliest",
    }
    return options | ({"maxOffsetsPerTrigger": batch_size} if batch_size else {})


def read_stream(options):
    """Kafka's DataFrame for a user's own job. Call it in the process that has the Spark session."""
    from sardonyx.spark import local_session

    options = options | {"includeHeaders": "true", "kafka.isolation.level": "read_committed"}
    return local_session().readStream.format("kafka").options(**options).load()
