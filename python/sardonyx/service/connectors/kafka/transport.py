"""Kafka endpoints: channels that lead to a topic."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Self

from pydantic import Field, model_validator
from pydantic_core import PydanticCustomError

from sardonyx.errors import SettingsError
from sardonyx.kafka.cluster import Cluster
from sardonyx.service.connectors import bodies
from sardonyx.service.connectors.kafka.settings import is_topic
from sardonyx.service.contracts.transports import ChannelSettings, Outcome, OutgoingMessage, Transport, TransportContext
from sardonyx.settings import UNQUOTED

if TYPE_CHECKING:
    from sardonyx.kafka.pool import WriterPool

__all__ = ["KafkaChannelSettings", "KafkaTransport"]

_TENANT = "{tenant}"


class KafkaChannelSettings(ChannelSettings, frozen=True):
    """A Kafka topic that the operator has opened to endpoints."""

    kafka: str = Field(description="Instead of `url`: the name of a cluster in `kafka`.")
    topic: str | None = Field(default=None, description="The Kafka topic. `{tenant}` gives each tenant its own.")
    body: bodies.Body = "notification"

    @model_validator(mode="after")
    def _check_topic(self) -> Self:
        if not is_topic((self.topic or "").replace(_TENANT, "x")):
            reason = f"it needs a topic of letters, digits, '.', '_', '-' and {_TENANT}"
            raise PydanticCustomError(UNQUOTED, "{reason}", {"reason": reason})
        return self

    def check_in(self, name: str, service_settings: Any) -> None:
        """Raise `SettingsError` for an unknown cluster."""
        if self.kafka not in service_settings.kafka:
            raise SettingsError(f"channels.{name}: the setting kafka has no cluster {self.kafka!r}")

    def transport(self, name: str, context: TransportContext) -> Transport:
        """The transport of this topic. Raises as `Cluster`."""
        cluster = Cluster(f"kafka.{self.kafka}", context.settings.kafka[self.kafka])
        return KafkaTransport(name, cluster, self.topic or "", context, sends_documents=self.body == "document")


class KafkaTransport(Transport):
    """Writes a record for each notification. Nothing that an endpoint says changes the cluster or the topic."""

    batch_bytes = 512 * 1024
    timeout_seconds = None  # the pool has its own

    def __init__(
        self, name: str, cluster: Cluster, topic: str, context: TransportContext, *, sends_documents: bool = False
    ) -> None:
        self._name, self._cluster, self._topic, self._context = name, cluster, topic, context
        self.is_per_tenant, self.sends_documents = _TENANT in topic, sends_documents
        self._pool: WriterPool | None = None

    async def send(self, message: OutgoingMessage) -> Outcome:
        """Write the records of a message in one transaction; they are accepted once Kafka has committed it."""
        # These need the extra `kafka`, which reading the settings does not.
        from sardonyx.kafka.pool import WriterPool
        from sardonyx.kafka.records import Record
        from sardonyx.kafka.writer import RecordRefusedError

        endpoint = message.endpoint
        topic = self._topic.replace(_TENANT, endpoint.tenant or "")
        if not is_topic(topic):
            return Outcome("retry", f"the channel {self._name!r} has no topic for this endpoint")
        if self._pool is None:
            self._pool = WriterPool(self._cluster, f"sardonyx-service-{self._context.identity}-{self._name}")
        if not (records := bodies.records_of(message, sends_documents=self.sends_documents)):
            return bodies.DELETED
        key = endpoint.endpoint_id.encode()  # one key, so one partition keeps the order
        try:
            await self._pool.write([Record(topic, key, each.body, self._headers(each)) for each in records])
        except RecordRefusedError as error:
            # Attempts and metrics show a 4xx.
            return Outcome("refused", f"Kafka refuses it: {error}", status=413, is_final=self.sends_documents)
        except Exception as error:  # noqa: BLE001  it is in the outcome
            cause = self._cluster.explain(error)
            text = cause if endpoint.tenant is None else "Kafka did not accept it; the operator's log has the cause"
            return Outcome("retry", text, cause=cause, is_channel_fault=True)
        count = len(records) if len(records) < len(message.notifications) else None
        return Outcome("accepted", f"committed to {topic}", count=count)

    def _headers(self, record: bodies.Record) -> list[tuple[str, bytes]]:
        headers = dict(record.headers)
        if self.sends_documents:  # Kafka has no properties for these
            headers |= {"content-type": record.content_type, "idempotency-key": record.message_id}
        return [(name, value.encode()) for name, value in headers.items()]

    async def close(self) -> None:
        """Disconnect."""
        pool, self._pool = self._pool, None
        if pool is not None:
            await pool.close()
