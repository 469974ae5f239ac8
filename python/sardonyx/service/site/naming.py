"""The ids under which a service's documents travel through sites."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from itertools import chain

from sardonyx.kafka.records import Received
from sardonyx.model import Document
from sardonyx.profiles import Profile
from sardonyx.publishing.identity import facts_of
from sardonyx.service.connectors.folder import FolderSettings
from sardonyx.service.connectors.kafka.settings import TopicSettings
from sardonyx.service.connectors.pipeline import JobSettings
from sardonyx.service.contracts.sources import SourceSettings

__all__ = ["ExportedIds", "without_prefix"]

_POSITION = r"(~[0-9a-f]{8})?-(0|[1-9]\d{0,2})-(0|[1-9]\d*)([#!].*)?"
"""Follows the topic in the id of a Kafka record, or of a document in that record."""
_POLLED = r"(?i:https?)://[^/?#]*(/(\*\*\*[0-9a-f]{8})?)?(#\d{1,15})*(!.*)?"
"""The `shown_url` of a polled source, with the numbers of a file or record, or a member's name, but without a hash of
the content."""


class ExportedIds:
    """Puts the service's id before an id that is made from a Kafka position, a file's name or a polled URL.

    Another service may make the same id for another document. All other ids are stated, random, or cover the content.
    The store does not say where an id comes from, so its form and the settings of the sources decide.
    """

    def __init__(
        self,
        service_id: str,
        sources: Mapping[str, list[SourceSettings]],
        profile_of: Callable[[str | None], Profile | None],
    ) -> None:
        """`sources` are by stream."""
        self._prefix = _prefix(service_id)
        self._profile_of = profile_of
        # The header `stream` can send a record to any stream, and the settings lack the feeds that the API adds.
        topics = {str(each.topic) for each in chain(*sources.values()) if isinstance(each, TopicSettings)}
        positions = [f"([^/]+/)?{re.escape(topic)}{_POSITION}" for topic in sorted(topics)]
        self._in_any_stream = re.compile("|".join([*positions, _POLLED]), re.DOTALL)
        self._by_stream = {
            stream: re.compile("|".join(patterns), re.DOTALL)
            for stream, of_stream in sources.items()
            if (patterns := list(filter(None, map(_pattern, of_stream))))
        }

    def of(self, document: Document) -> str:
        """The id of a stored document at the sites."""
        name = document.document_id
        in_stream = self._by_stream.get(document.stream or "")
        if not (self._in_any_stream.fullmatch(name) or (in_stream and in_stream.fullmatch(name))):
            return name
        facts = facts_of(document, self._profile_of(document.stream))
        is_stated = facts is not None and facts.document_id and name.startswith(facts.document_id)
        return name if is_stated else self._prefix + name


def without_prefix(record: Received, service_id: str) -> Received:
    """A record of `matched` with the id under which this service has stored its document."""
    prefix = _prefix(service_id).encode()
    if record.key is None or not record.key.startswith(prefix):
        return record
    key = record.key.removeprefix(prefix)
    headers = [(name, key if name == "document-id" else value) for name, value in record.headers or ()]
    return record._replace(key=key, headers=headers)


def _prefix(service_id: str) -> str:
    return f"{service_id}/"


def _pattern(source: SourceSettings) -> str | None:
    """Matches the ids that a folder or a Spark job makes in its stream."""
    if isinstance(source, FolderSettings):
        return ".*"
    return rf"[\w.-]+{_POSITION}" if isinstance(source, JobSettings) else None
