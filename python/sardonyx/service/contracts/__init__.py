"""What a connector implements, and what the service promises it. Other packages import these names from here."""

from sardonyx.inputs.messages import Message
from sardonyx.service.contracts.backoff import Backoff
from sardonyx.service.contracts.sources import Batch, Source, SourceContext, SourceError, SourceSettings
from sardonyx.service.contracts.transports import ChannelSettings, Outcome, OutgoingMessage, Transport, TransportContext

__all__ = [
    "Backoff",
    "Batch",
    "ChannelSettings",
    "Message",
    "Outcome",
    "OutgoingMessage",
    "Source",
    "SourceContext",
    "SourceError",
    "SourceSettings",
    "Transport",
    "TransportContext",
]
