"""A Kafka topic for each input of a world, as the source of a pipeline."""

import uuid

from tests.support.simulator.runners import records

_NEED_OWN_TOPICS = {"partitions", "batches", "backlogs", "slow_clock", "fast_clock"}
"""Without these switches all inputs share one topic, so that a runner which needs a total order can be tested too."""


class Topics:
    def __init__(self, cluster, scenario):
        self._servers, self._scenario, prefix = cluster.servers, scenario, uuid.uuid4().hex
        is_shared = scenario.switches.isdisjoint(_NEED_OWN_TOPICS)
        self._names = {each.name: prefix if is_shared else f"{prefix}-{each.name}" for each in scenario.world.inputs}
        cluster.admin.create(*set(self._names.values()))

    def append(self, events):
        """Returns the settings of a source that reads the topics, in batches that suit these events."""
        records.produce(self._servers, events, lambda name: (self._names[name], 0))
        options = {
            "kafka.bootstrap.servers": self._servers,
            "subscribe": ",".join(sorted(set(self._names.values()))),
            "startingOffsets": "earliest",
        }
        if size := records.batch_size(self._scenario, events):
            options["maxOffsetsPerTrigger"] = size
        return {"format": "kafka", "options": options, "stream": "shop"}
