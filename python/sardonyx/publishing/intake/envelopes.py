"""`EnvelopeMatcher`: lets subscriptions see an envelope before it is removed."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Sequence
from contextlib import suppress

from sardonyx.errors import UnknownSubscriptionError
from sardonyx.inputs.envelopes import Envelope, reaches_any_namespace
from sardonyx.model import Document, Subscription
from sardonyx.profiles.naming import Content
from sardonyx.publishing.references import Streams
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.publishing.tenants.budgets import FairMatcher
from sardonyx.publishing.tenants.owners import Owner, Owners
from sardonyx.store.matching import Matches
from sardonyx.store.reading.queries import Queries
from sardonyx.store.subscription_search import SubscriptionSearch

__all__ = ["EnvelopeMatcher", "deferred_warnings"]

_logger = logging.getLogger("sardonyx")
_MOST_LOGGED = 1000


class EnvelopeMatcher:
    """Thread-safe. At a stream's first envelope, it logs the stored subscriptions that cannot see envelopes."""

    def __init__(self, population: LiveSubscriptions, tenants: Owners[Owner]) -> None:
        self._population, self._tenants = population, tenants
        self._checked: set[str] = set()

    def matches(self, stream: str, envelope: bytes | str, contents: Sequence[Content]) -> dict[str, str | None]:
        """The subscriptions that are written against an envelope and match it, with their results."""
        population = self._population
        if stream not in self._checked:
            self._checked.add(stream)
            _log_deferred(population.streams, Queries(population.store), stream)
        broker, envelopes = population.broker, _removed_envelopes(population.streams, stream)
        payloads = (envelope, *(each.payload for each in contents))
        matches = self._match([Document(str(at), each, stream) for at, each in enumerate(payloads)])
        outer, inner, results = matches.ids.pop("0"), matches.ids.values(), matches.results["0"]
        only_outer = set(outer).difference(*inner)
        found = {}
        for name in sorted(only_outer | results.keys()):
            with suppress(UnknownSubscriptionError):
                subscription = broker[name]
                may_read = name in only_outer and reaches_any_namespace(subscription)
                if may_read or any(each.is_read_by(subscription) for each in envelopes):
                    found[name] = results.get(name)
        return found

    def _match(self, documents: Sequence[Document]) -> Matches:
        """Only the envelope, the first, counts against a subscription: its contents do when they are published."""
        population, version = self._population, self._population.index.version

        def withhold(due: dict[str, str]) -> None:
            population.suspend(due, self._tenants.now(), version)
            population.refresh()

        def counts(_subscription_id: str, document: Document) -> bool:
            return document is documents[0]

        return FairMatcher(population.broker, self._tenants, withhold, counts=counts, only_filters=True)(documents)


def deferred_warnings(streams: Streams, subscription: Subscription, visible: Iterable[str]) -> list[str]:
    """Warnings for a join or delayed subscription that reads an envelope: these see only stored documents.

    `visible` are the streams that it reads if it names none.
    """
    return [
        f"the subscription {subscription.subscription_id!r} reads the envelope {envelope.root}, which the stream "
        f"{stream!r} may remove before joins, look-ups and delayed subscriptions are matched; "
        "query the document inside, or set `unwrap: false` for the stream"
        for stream in ([subscription.stream] if subscription.stream else visible)
        for envelope in _removed_envelopes(streams, stream)
        if envelope.is_read_by(subscription)
    ]


def _log_deferred(streams: Streams, queries: Queries, stream: str) -> None:
    """Log the `deferred_warnings` of a stream's stored subscriptions."""
    envelopes = _removed_envelopes(streams, stream)
    words = [word for each in envelopes for word in (each.root, each.namespace.rstrip("*")) if word]
    for name in SubscriptionSearch(queries.store).deferred(stream, words, _MOST_LOGGED):
        known = queries.subscription(name)
        for warning in deferred_warnings(streams, known.subscription, streams.known) if known else ():
            _logger.warning("%s", warning)


def _removed_envelopes(streams: Streams, stream: str) -> Sequence[Envelope]:
    """The envelopes that a stream may remove."""
    profile = streams.profile(stream)
    return profile.envelopes if profile is not None and streams.settings.stream(stream).unwrap else ()
