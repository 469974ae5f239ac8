"""Between sites: which document goes where, by its content.

Each site announces what its subscribers want (`Interests`). A `Router` decides with it, for each document, which
neighbours take it and which local subscriptions it satisfies. The functions here are pure; Kafka and Spark run them,
and a `Network` runs them in one process.
"""

from sardonyx.kafka.records import Record
from sardonyx.routing.interests import Change, Interests
from sardonyx.routing.network import Delivery, Network
from sardonyx.routing.partitions import Partitions
from sardonyx.routing.parts import Cargo
from sardonyx.routing.records import Arrival
from sardonyx.routing.router import Router
from sardonyx.routing.sites import Sites

__all__ = [
    "Arrival",
    "Cargo",
    "Change",
    "Delivery",
    "Interests",
    "Network",
    "Partitions",
    "Record",
    "Router",
    "Sites",
]
