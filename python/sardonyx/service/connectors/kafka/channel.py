"""`TopicChannel`: a Kafka topic that the operator has opened to endpoints."""

from __future__ import annotations

from sardonyx.errors import SettingsError
from sardonyx.service.connectors.apprise.settings import TENANT, ChannelSettings
from sardonyx.service.connectors.kafka.settings import is_topic

__all__ = ["TopicChannel"]


class TopicChannel:
    """Nothing that an endpoint says changes the cluster or the topic. Immutable.

    >>> channel = TopicChannel("bus", ChannelSettings(kafka="main", topic="customers.{tenant}"))
    >>> channel.topic("acme"), channel.allows(None)
    ('customers.acme', False)
    """

    takes_recipient = False

    def __init__(self, name: str, settings: ChannelSettings) -> None:
        self.name, self.cluster = name, settings.kafka or ""
        self._topic, self._tenants = settings.topic or "", settings.tenants

    def allows(self, tenant: str | None) -> bool:
        """Whether a tenant may use it; None is the operator."""
        if tenant is None:
            return TENANT not in self._topic
        return TENANT in self._topic if self._tenants is None else tenant in self._tenants

    def check(self, recipient: str | None) -> None:
        """Raise `SettingsError` for any recipient."""
        if recipient is not None:
            raise SettingsError(f"the channel {self.name!r} takes no recipient")

    def topic(self, tenant: str | None) -> str:
        """The topic of a tenant's endpoints. Raises `SettingsError` if it may write to none."""
        topic = self._topic.replace(TENANT, tenant or "")
        if not self.allows(tenant) or not is_topic(topic):
            raise SettingsError(f"the channel {self.name!r} has no topic for this endpoint")
        return topic
