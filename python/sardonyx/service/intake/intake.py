"""`Intake`: turns a payload into the documents of a stream, and counts those in another format."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime
from difflib import get_close_matches
from typing import NamedTuple

from sardonyx.errors import UnknownSubscriptionError
from sardonyx.inputs.envelopes import Envelope, root_name
from sardonyx.model import Document, Subscription
from sardonyx.service.publishing.identity import Incoming, facts_of, fingerprint
from sardonyx.service.publishing.subscriptions import LiveSubscriptions
from sardonyx.service.settings import ServiceSettings
from sardonyx.settings import Limits
from sardonyx.store.documents import LONGEST_NAME
from sardonyx.store.lookup import Lookup
from sardonyx.store.maintenance.counting import NOTICES
from sardonyx.store.matching import Matcher
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import Published

__all__ = ["Intake", "Unrecognised"]

_logger = logging.getLogger("sardonyx")
_CHECKED = 1000
_WITHOUT_NAMESPACE = re.compile(r"name\(|\*:|(?:^|\bin\s)\s*/\*/|(?:^|[.(\[\s])//(?:[*@]|text\(|node\()|^[^:]*$")
"""Ways for a query to reach into an envelope without naming it."""


class Unrecognised(NamedTuple):
    """The documents of a stream that its profile did not recognise."""

    total: int
    last: Published


class Intake:
    """Reads payloads with the profiles of their streams. Thread-safe, except for `count`."""

    def __init__(
        self, queries: Queries, population: LiveSubscriptions, settings: ServiceSettings, match: Matcher
    ) -> None:
        """`match` gets an envelope and then its contents, and must be thread-safe."""
        self._match = match
        self._queries, self._population, self._settings = queries, population, settings
        self._checked: set[str] = set()
        self.unrecognised: dict[str | None, Unrecognised] = {}
        """By stream, since the service started."""
        self.quiet_polls: dict[tuple[str, str], tuple[datetime, datetime]] = {}
        """By source and stream: when a poll found nothing new and was not stored, and when the next is due."""

    def documents(self, stream: str, payload: bytes | str, name: str, limits: Limits | None = None) -> list[Document]:
        """The contents of an envelope, or else the payload itself, with the ids and times that they state.

        `name` is the fallback id. Raises `DocumentError` if the stream's profile cannot read the payload.
        """
        profile = self._population.profile(stream)
        if profile is None:
            return [Document(name, payload, stream)]
        contents = profile.unwrap(payload, limits or self._settings.broker.limits) if self._envelopes(stream) else []
        if not contents:
            facts = profile.facts(payload, brief=True)
            stated = facts.document_id
            return [Incoming(stated or name, payload, stream, facts.timestamp, facts, stated is not None)]
        self._check_deferred(stream)
        matches = self._envelope_matches(stream, payload, contents)
        documents: list[Document] = []
        for content in contents:
            facts = profile.facts(content, brief=True)
            stated = facts.document_id
            own = stated or f"{name[: LONGEST_NAME // 5]}#{fingerprint(content)}"
            documents.append(
                Incoming(own, content, stream, facts.timestamp, facts, bool(stated), matches, was_wrapped=True)
            )
        return documents

    def may_be_envelope(self, stream: str, payload: bytes | str) -> bool:
        """Whether the first element has the name of one of the stream's envelopes; nothing is parsed."""
        roots = [each.root for each in self._envelopes(stream)]
        return bool(roots) and root_name(payload) in roots

    def keeps_upload(self, stream: str, envelope: bytes | str, has_id: bool) -> bool:
        """Whether an envelope from a request stays whole. An id from the publisher names exactly the bytes sent."""
        root = root_name(envelope)
        return self._settings.stream(stream).unwrap is None and any(
            each.root == root and not each.is_header and (has_id or each.keep_uploads)
            for each in self._envelopes(stream)
        )

    def again(self, document: Document) -> Document:
        """The document of a dead letter, whose id may be lengthened if it is the one that it states."""
        facts = facts_of(document, self._population.profile(document.stream))
        if facts is None or facts.document_id != document.document_id:
            return document
        return Incoming(document.document_id, document.payload, document.stream, None, facts, has_stated_id=True)

    def deferred_warnings(self, subscription: Subscription, streams: Iterable[str]) -> list[str]:
        """Warnings for a join or delayed subscription that reads an envelope: these see only stored documents."""
        return [
            f"the subscription {subscription.subscription_id!r} reads the envelope {envelope.root}, which the stream "
            f"{stream!r} may remove before joins, look-ups and delayed subscriptions are matched; "
            "query the document inside, or set `unwrap: false` for the stream"
            for stream in ([subscription.stream] if subscription.stream else streams)
            for envelope in self._envelopes(stream)
            if envelope.is_read_by(subscription)
        ]

    def stream_warning(self, stream: str | None, has_area: bool, is_checked: bool) -> str | None:
        """A warning for a subscription whose stream looks mistyped, unless that `is_checked`, or whose area is idle."""
        configured = list(self._settings.streams)
        is_unknown = configured and not is_checked and stream not in (*configured, NOTICES)
        if stream and is_unknown and not self._queries.documents(stream=stream, limit=1):
            meant = get_close_matches(stream.lower(), configured, 1)
            advice = f"did you mean {meant[0]!r}?" if meant else "check its name, unless it is new or a join feeds it"
            also = ", and the area is ignored there" if has_area else ""
            return f"the stream {stream!r} is not configured and has no documents{also}; {advice}"
        profiles = map(self._population.profile, [stream] if stream else configured)
        if has_area and not any(each and (each.document.area or each.document.geocode) for each in profiles):
            cause = f"the stream {stream!r} has no" if stream else "no stream has a"
            return f"the area is ignored: {cause} profile with areas, such as cap"
        return None

    def count(self, published: Iterable[Published]) -> None:
        """Count new unrecognised documents, and those with undecided subscriptions; log the 1st, 2nd, 4th and so on."""
        for each in published:
            if undecided := [letter for letter in each.undecided if letter.subscription_id is not None]:
                first = undecided[0]
                remark = (
                    f"undecided subscriptions: {len(undecided):,}, such as {first.subscription_id!r}: {first.message}"
                )
                document = Document(each.document_id, None, each.stream)
                self._population.streams.warn(document, "undecided", remark, "see the dead letters")
            if each.warning is not None and not each.is_duplicate:
                total = self.unrecognised.get(each.stream, (0,))[0] + 1
                self.unrecognised = {**self.unrecognised, each.stream: Unrecognised(total, each)}
                if total.bit_count() == 1:
                    _logger.warning("%r in %r: %s (%d so far)", each.document_id, each.stream, each.warning, total)

    def _envelopes(self, stream: str) -> Sequence[Envelope]:
        profile = self._population.profile(stream)
        return profile.envelopes if profile is not None and self._settings.stream(stream).unwrap is not False else ()

    def _envelope_matches(self, stream: str, envelope: bytes | str, contents: Sequence[bytes]) -> dict[str, str | None]:
        """The subscriptions that are written against an envelope and match it, with their results."""
        broker, envelopes = self._population.broker, self._envelopes(stream)
        matches = self._match([Document(str(at), each, stream) for at, each in enumerate((envelope, *contents))])
        outer, inner, results = matches.ids.pop("0"), matches.ids.values(), matches.results["0"]
        only_outer = set(outer).difference(*inner)
        found = {}
        for name in sorted(only_outer | results.keys()):
            with suppress(UnknownSubscriptionError):
                subscription = broker[name]
                may_read = subscription.ignore_namespaces or _WITHOUT_NAMESPACE.search(subscription.query)
                if (may_read and name in only_outer) or any(each.is_read_by(subscription) for each in envelopes):
                    found[name] = results.get(name)
        return found

    def _check_deferred(self, stream: str) -> None:
        """At a stream's first envelope, log the stored subscriptions that will not see it."""
        if stream in self._checked:
            return
        self._checked.add(stream)
        words = [word for each in self._envelopes(stream) for word in (each.root, each.namespace.rstrip("*")) if word]
        for name in Lookup(self._queries.store).deferred_subscriptions(stream, words, _CHECKED):
            known = self._queries.subscription(name)
            for warning in self.deferred_warnings(known.subscription, self._settings.streams) if known else ():
                _logger.warning("%s", warning)
