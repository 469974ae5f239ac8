"""Sites on Kafka: each is a cluster with its topics, and one or more workers that route its documents.

Needs the extra `kafka`. `sardonyx route` is the command line of all this.
"""

from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["SiteSettings"]
