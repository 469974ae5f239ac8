"""What feeds and messages show of a notification's document: its title, fields, text and link."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise

from shapely.errors import GEOSException

from sardonyx import _core, json_as_xml
from sardonyx.errors import DocumentError, SubscriptionError
from sardonyx.inputs.feeds import entry_content
from sardonyx.inputs.feeds.entries import ParsedFeed
from sardonyx.inputs.feeds.formats import ENTRIES, ROOTS, evaluate
from sardonyx.joins.outline import outline_of
from sardonyx.model import Document, Hit
from sardonyx.profiles import Facts, Profile
from sardonyx.profiles.display import written
from sardonyx.profiles.prose import with_bullets
from sardonyx.profiles.rule_terms import Record
from sardonyx.publishing.areas.geometry import read_area
from sardonyx.publishing.areas.parts import PartPath, PartSelector
from sardonyx.publishing.areas.selection import document_area, relevant_parts
from sardonyx.publishing.references import References
from sardonyx.publishing.subscriptions import LiveSubscriptions
from sardonyx.service.contracts.transports import Pair
from sardonyx.service.delivery.passages import hits_in, searches_in
from sardonyx.service.delivery.text import cut
from sardonyx.service.summaries.wording import Wording
from sardonyx.service.tenants.registry import Tenants
from sardonyx.store import Store
from sardonyx.store.documents import as_bytes
from sardonyx.store.lookup import Lookup
from sardonyx.store.reading.queries import Queries
from sardonyx.store.records import StoredNotification, StoredSubscription
from sardonyx.store.reference_data.alone import Alone
from sardonyx.store.service.delivery import readers

__all__ = ["FactsReader", "summary", "with_labels"]

_UNKNOWN = Facts(None, None, None, None)
_TITLE_CHARACTERS = 120
"""Of its text, for an entry without a title."""
_PARTS = 10
"""Parts of one document that are shown."""
_LANGUAGE_CHARACTERS = 35
_RECOGNISED_BYTES = 8 * 2**20
"""In a stream without a profile or feeds, a larger document is not read for its format."""
_UNTITLED = "Cancellation"
"""Begins the title that a profile gives a cancellation without one."""


class FactsReader:
    """Reads the documents of notifications, and sees only what their owner may see. Thread-safe; it blocks."""

    def __init__(self, store: Store, tenants: Tenants, population: LiveSubscriptions) -> None:
        self._store, self._tenants, self._population = store, tenants, population

    def pair_of(self, tenant: str | None, notification: StoredNotification) -> Pair | None:
        """What has changed or held, if a notification has the default result of a join with `NEXT` or `WHERE`."""
        result, details = notification.result or "", notification.details
        if not result.startswith("<result") or (details is not None and details.kind != "match"):
            return None
        known = self._subscription(tenant, notification.subscription_id)
        if known is None or known.subscription.language != "xscl":
            return None
        join, settings = known.subscription, self._population.broker.settings
        try:
            outline = outline_of(Alone(join, settings, self._store.lookups, tenant).index, join.subscription_id)
        except SubscriptionError:  # a limit has been lowered since its registration
            return None
        return None if outline is None else Wording(join, outline, settings.limits).pair(result)

    def _subscription(self, tenant: str | None, subscription_id: str) -> StoredSubscription | None:
        owner = self._tenants.get(tenant)
        return None if owner is None else Queries(self._store, scope=owner.scope).subscription(subscription_id)

    def _is_chosen(self, tenant: str | None, notification: StoredNotification) -> bool:
        """Whether its result is all that its recipient is to see, as opposed to the default result of a timed join."""
        if (result := notification.result) is None:
            return False
        if notification.details is None or not result.startswith("<result>"):
            return True
        known = self._subscription(tenant, notification.subscription_id)
        return known is None or "<result" in known.subscription.query  # `SELECT` may construct that element too

    def name_of(self, tenant: str | None, subscription_id: str) -> str | None:
        """The display name of a subscription, if it has one, or had one when it was removed."""
        if (owner := self._tenants.get(tenant)) is None:
            return None
        return Queries(self._store, scope=owner.scope).display_names([subscription_id]).get(subscription_id)

    def searches_of(self, tenant: str | None, subscription_id: str) -> tuple[str, ...]:
        """What a subscription looks for with `sx:search`."""
        if (known := self._subscription(tenant, subscription_id)) is None:
            return ()
        return searches_in(known.subscription.query, known.subscription.language, known.subscription.namespaces)

    def hits_of(self, tenant: str | None, notification: StoredNotification) -> tuple[Hit, ...]:
        """The hits of a notification's filter as it is now; none if its document is gone or very large."""
        known = self._subscription(tenant, notification.subscription_id)
        if known is None or (owner := self._tenants.get(tenant)) is None:
            return ()
        queries = Queries(self._store, scope=owner.scope)
        if queries.document_size(notification.document) > _RECOGNISED_BYTES:
            return ()
        if (payload := _payload(queries, notification)) is None:
            return ()
        settings = self._tenants.budget(owner.scope.stored(notification.subscription_id), len(payload))
        return hits_in(Document("", payload, arrival=notification.notified_at), known.subscription, settings)

    def has_known_format(self, stream: str | None) -> bool:
        """Whether a stream has a profile or feeds, which read the ids of its documents. It does not block."""
        return self._population.profile(stream) is not None or self._has_feeds(stream)

    def _has_feeds(self, stream: str | None) -> bool:
        sources = self._tenants.settings.stream(stream).sources
        return stream in self._population.streams_for_feeds or any(each.connector == "feed" for each in sources)

    def _document_of(
        self, tenant: str | None, notification: StoredNotification
    ) -> tuple[Queries, Profile | None, bytes] | None:
        """The owner's view of the store, the profile and the payload; None if no format is known.

        The profile is None in a stream of feeds. Any other stream without a profile may have documents of all formats.
        """
        if (owner := self._tenants.get(tenant)) is None:
            return None
        queries = Queries(self._store, scope=owner.scope)
        is_shared = owner.scope.tenant is None or notification.stream in owner.scope.tenant.streams
        profile = self._population.profile(notification.stream) if is_shared else None
        is_unknown = profile is None and not self._has_feeds(notification.stream)
        if is_unknown and (
            self._is_chosen(tenant, notification) or queries.document_size(notification.document) > _RECOGNISED_BYTES
        ):
            return None
        payload = _payload(queries, notification)
        if payload is None or (is_unknown and (profile := _recognised(payload)) is None):
            return None
        return queries, profile, payload

    def facts_of(self, tenant: str | None, notification: StoredNotification) -> Facts:
        """What a document says of itself, as far as it is known. Ids are as the tenant or operator writes them.

        Its headline takes the place of its title, unless a query has chosen what the recipient may see.
        """
        if notification.result is not None and notification.document is None and notification.payload is None:
            return self._status_of(tenant, notification)
        facts = self._facts_of(tenant, notification)
        if self._is_chosen(tenant, notification):
            facts = replace(facts, fields=(), headline=None)
        return _labelled(replace(facts, title=facts.headline or facts.title))

    def _status_of(self, tenant: str | None, notification: StoredNotification) -> Facts:
        """For a result without its document: only whether that is cancelled, a test or an exercise, and its end."""
        if self._population.profile(notification.stream) is None:
            return _UNKNOWN
        key = readers.notification_key(self._store, notification.number)
        facts = self._facts_of(tenant, replace(notification, document=key and key.document))
        end = facts.end if notification.result else None
        return replace(_UNKNOWN, is_cancellation=facts.is_cancellation, status=facts.status, end=end)

    def _facts_of(self, tenant: str | None, notification: StoredNotification) -> Facts:
        if (found := self._document_of(tenant, notification)) is None:
            return _UNKNOWN
        queries, profile, payload = found
        try:
            # RSS and Atom mix in one stream.
            if (profile is None or profile.name in ROOTS) and (entry := entry_content(payload)):
                title = entry.title or cut(" ".join((entry.text or "").split()), _TITLE_CHARACTERS)
                own = Profile.of_feed(payload)
                own = profile if profile is not None and own is not None and profile.name == own.name else own
                stated = _UNKNOWN if own is None else own.facts(payload)
                paragraphs = (with_bullets(entry.text),) if entry.text else ()
                return Facts(
                    None, stated.timestamp, title, entry.link, end=stated.end, paragraphs=paragraphs,
                    fields=stated.fields, headline=stated.headline,
                )  # fmt: skip
            if profile is None:
                return _UNKNOWN
            if len(contents := profile.unwrap(payload)) == 1:  # an envelope that was kept whole
                payload = contents[0]
            facts = self._of_parts(queries, notification, profile, payload)
            if facts.is_cancellation and (facts.title or _UNTITLED).startswith(_UNTITLED):
                cancelled = self._cancelled(queries, notification, profile, payload)
                facts = replace(facts, paragraphs=(*cancelled, *facts.paragraphs))
            return facts
        except (DocumentError, GEOSException) as error:
            unread = Document(notification.document_id, payload, notification.stream)
            advice = "messages and feed entries show no title, and at most its raw text"
            self._population.streams.warn(unread, "facts", f"its title and text cannot be read: {error}", advice)
            return _UNKNOWN

    def _cancelled(
        self, queries: Queries, notification: StoredNotification, profile: Profile, payload: bytes
    ) -> list[str]:
        """A line for each title of the stored alerts that a cancellation names only by their ids."""
        references = References(self._population.streams, Lookup(self._store))
        found = references.of(Document(notification.document_id, payload, notification.stream), notification.document)
        payloads = (bytes(as_bytes(each.document.payload)) for each in found[-_PARTS:])
        titles = dict.fromkeys(self._of_parts(queries, notification, profile, each).title for each in payloads)
        return [f"Cancelled: {title}" for title in titles if title]

    def _of_parts(self, queries: Queries, notification: StoredNotification, profile: Profile, payload: bytes) -> Facts:
        """The facts of the parts that the subscription is about: one may warn of drizzle, another of a flood."""
        if not (profile.document.part or profile.record):
            return profile.facts(payload)
        # Pieces of bytes would have to keep the declared encoding, and pieces of JSON their keys and commas.
        is_json = _core.is_json(payload)
        text = json_as_xml(payload, self._population.broker.settings.limits) if is_json else _core.decode(payload)
        if profile.record is not None:
            return self._of_records(queries, notification, profile, profile.record, text)
        parts = document_area(profile, text, self._population.streams.geocodes.get(notification.stream)).parts
        every = shown = sorted(span for part in parts for span in part.spans)
        if len(every) < 2:
            return profile.facts(payload)
        if known := queries.subscription(notification.subscription_id):
            name = queries.scope.stored(notification.subscription_id)
            has_areas = self._population.profile(notification.stream) is not None
            area = read_area(known.area) if has_areas and known.area is not None else None
            document = Document("", text, notification.stream, arrival=notification.notified_at)
            budget, broker = self._tenants.budget, self._population.broker
            selector = PartSelector(lambda _: known.subscription, budget, broker)
            shown = relevant_parts(name, area, document, profile, parts, selector)
        before, after = text[: every[0][0]], text[every[-1][1] :]
        found = [profile.facts(before + text[start:end] + after) for start, end in shown[:_PARTS]]
        lines = _by_language(found)
        if len(shown) > _PARTS:
            lines.append(f"And {len(shown) - _PARTS:,} more.")
        ends = [each.end for each in found]
        return replace(
            found[0],
            paragraphs=tuple(lines),
            fields=tuple(field for field in found[0].fields if all(field in each.fields for each in found)),
            # With their titles, or what to do in a flood could stand under the title of a fire.
            instructions=tuple(
                line for each in found if each.instructions for line in (each.title or "", *each.instructions)
            ),
            link=next((each.link for each in found if each.link), None),
            end=None if None in ends else max(filter(None, ends)),
        )

    def _of_records(
        self, queries: Queries, notification: StoredNotification, profile: Profile, record: Record, text: str
    ) -> Facts:
        """The facts of the first record that the subscription selects, with a line for each further record."""
        broker, path = self._population.broker, PartPath(f"//{record.step}", profile.prefixes())
        every = list(filter(None, _core.Document.parse(text, broker.settings.limits.for_core()).extents(*path)))
        shown = list(range(len(every)))
        if len(every) < 2:
            return profile.facts(text)
        if known := queries.subscription(notification.subscription_id):
            selector = PartSelector(lambda _: known.subscription, self._tenants.budget, broker)
            document = Document("", text, notification.stream, arrival=notification.notified_at)
            groups = selector(document, path, [queries.scope.stored(notification.subscription_id)], len(every)).groups
            shown = sorted({position for positions, _ in groups for position in positions or ()} & {*shown}) or shown
        around = [text[end:start] for (_, end), (start, _) in pairwise([(0, 0), *every, (len(text), 0)])]
        copies = ("".join([*around[: at + 1], text[slice(*every[at])], *around[at + 1 :]]) for at in shown[:_PARTS])
        first, *others = map(profile.facts, copies)
        labels = {field.label for field in record.fields}
        lines = [
            "Also " + ", ".join(": ".join(field) for field in other.fields if field[0] in labels) for other in others
        ]
        lines += [f"And {len(shown) - _PARTS:,} more."] if len(shown) > _PARTS else []
        return replace(first, paragraphs=(*first.paragraphs, *lines))


def _payload(queries: Queries, notification: StoredNotification) -> bytes | None:
    if notification.payload is not None or notification.document is None:  # what a join published has no number
        return notification.payload
    document = queries.document(notification.document)
    return None if document is None else document.payload


def _recognised(payload: bytes) -> Profile | None:
    """The format of a document. A whole feed has none, since any of its entries may be the one that matched."""
    with suppress(DocumentError):
        profile = Profile.of_document(payload)
        is_feed = profile is not None and profile.name in ROOTS
        if profile is not None and not (is_feed and _entry_count(profile, payload) != 1):
            return profile
    return None


def _entry_count(profile: Profile, payload: bytes) -> int:
    return int(evaluate(ParsedFeed(payload).document, f"count({ENTRIES[profile.name]})"))


def _by_language(parts: Sequence[Facts]) -> list[str]:
    """Titles and paragraphs, each once and without the first title; with a heading for each of several languages."""
    seen = {parts[0].title}
    sections: dict[str, list[str]] = {}
    for part in parts:
        language = (part.language or "?")[:_LANGUAGE_CHARACTERS]
        language = next((each for each in sections if each.lower() == language.lower()), language)
        for line in (part.title, *part.paragraphs):
            if line and line not in seen:
                seen.add(line)
                sections.setdefault(language, []).append(line)
    if len(sections) < 2:
        return next(iter(sections.values()), [])
    return [line for language, lines in sections.items() for line in ("", f"[{language}]", *lines)][1:]


def _labelled(facts: Facts) -> Facts:
    return facts if facts.title is None else replace(facts, title=with_labels(facts, facts.title))


def with_labels(facts: Facts, title: str) -> str:
    """A title after the document's status. A cancellation or an exercise may have the very words of a real alert."""
    labels = [facts.status] if facts.status not in (None, "Actual") else []
    if facts.is_cancellation and not title.startswith(_UNTITLED):
        labels.append("Cancelled")
    return ": ".join(filter(None, (*labels, title)))


def summary(facts: Facts) -> str:
    """The fields behind a document's headline, its text, and until when it is valid."""
    end = [] if facts.end is None else [f"Until {written(facts.end)}"]
    fields = map(": ".join, facts.fields if facts.headline else ())
    return "\n".join((*fields, *facts.paragraphs, *end))
