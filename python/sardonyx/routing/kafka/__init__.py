"""Sites on Kafka: each is a cluster with its topics, and one or more workers that route its documents.

Needs the extra `kafka`. `sardonyx route` is the command line of all this. Imports point down this list:

- `admin`: what the commands read and register, without a worker;
- `worker`: wires the two planes;
- `data`: the data plane, which routes and matches documents in transactions;
- `control`: the control plane, which exchanges subscriptions and routing tables;
- `topics`, `catalog`, `ownership`, `progress` and `settings`: what both planes share.
"""

from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["SiteSettings"]
