"""What a connector implements, and what the service promises it. Other packages import these names from here.

The service is a pipeline of *stages*, and a connector is a plug-in that only speaks one protocol. Retries, health, ids,
acknowledgements and cursors belong to the stages, so a new connector cannot get them wrong.

Rejected alternatives: Reading ids during matching would match duplicates before they are recognised. One id rule for
all origins would give stored documents new ids, and so publish them again after an upgrade.
"""

from sardonyx.inputs.messages import Message
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceContext, SourceError, SourceSettings
from sardonyx.service.contracts.transports import ChannelSettings, Outcome, OutgoingMessage, Transport, TransportContext
from sardonyx.system.backoff import Backoff

Batch = MessageBatch
"""The former name of `MessageBatch`."""

__all__ = [
    "Backoff",
    "Batch",
    "ChannelSettings",
    "Message",
    "MessageBatch",
    "Outcome",
    "OutgoingMessage",
    "Source",
    "SourceContext",
    "SourceError",
    "SourceSettings",
    "Transport",
    "TransportContext",
]
