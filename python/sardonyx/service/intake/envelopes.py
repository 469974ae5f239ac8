"""`EnvelopeMatcher`: lets subscriptions see an envelope before it is removed."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from sardonyx.errors import UnknownSubscriptionError
from sardonyx.inputs.envelopes import reaches_any_namespace
from sardonyx.model import Document
from sardonyx.profiles.naming import Content
from sardonyx.service.publishing.registration_warnings import log_deferred, removed_envelopes
from sardonyx.service.publishing.stage import Publishing
from sardonyx.store.reading.queries import Queries

__all__ = ["EnvelopeMatcher"]


class EnvelopeMatcher:
    """Thread-safe. At a stream's first envelope, it logs the stored subscriptions that cannot see envelopes."""

    def __init__(self, queries: Queries, publishing: Publishing) -> None:
        self._queries, self._publishing = queries, publishing
        self._checked: set[str] = set()

    def matches(self, stream: str, envelope: bytes | str, contents: Sequence[Content]) -> dict[str, str | None]:
        """The subscriptions that are written against an envelope and match it, with their results."""
        population = self._publishing.population
        if stream not in self._checked:
            self._checked.add(stream)
            log_deferred(population.streams, self._queries, stream)
        broker, envelopes = population.broker, removed_envelopes(population.streams, stream)
        payloads = (envelope, *(each.payload for each in contents))
        matches = self._publishing.match_envelope([Document(str(at), each, stream) for at, each in enumerate(payloads)])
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
