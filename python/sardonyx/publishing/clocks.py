"""The clock of a stream: whether its documents keep the time that they bring, or are timed by their arrival.

Under `clock: arrival`, a document loses its timestamp before it is stored. From then on it is an ordinary undated
document, which the service stamps just before the joins get it.

Only the service stamps these documents, also those that Spark has stored: several executors' clocks would not be in
order. The clock belongs to the stream, because all joins share a document's one timestamp. A large `lateness` would
instead delay every total by as much.

A stream whose profile has business dates gets that clock by default, when the service starts. Spark's executors get the
decision with the service's settings, or with the stored stream.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from sardonyx.inputs.batch import as_batch
from sardonyx.model import DeadLetter, Document
from sardonyx.profiles import Profile
from sardonyx.publishing.identity import Incoming, incoming
from sardonyx.publishing.references import Streams
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.store import Store, feeds
from sardonyx.store.joins import stream_clocks
from sardonyx.store.matching import Matches

__all__ = ["PROFILE_DATE", "apply_clocks", "arrival_setting", "has_business_dates", "with_clock_advice", "with_clocks"]

PROFILE_DATE = "That timestamp is the date that the profile finds in the document"
"""Begins the advice that `with_clock_advice` adds to a dead letter."""
_UNTIMELY = ("late_document", "future_timestamp")
_LATENESS_ADVICE = ". If it repeats an earlier document"
"""Begins the last sentence of the core's message about a late document."""


def has_business_dates(profile: str | None) -> bool:
    """Whether the documents of a profile usually arrive out of the order of their dates. Raises `SettingsError`."""
    return profile is not None and Profile.load(profile).time_is_business_date


def with_clocks[S: PublishingSettings](settings: S, store: Store) -> S:
    """The settings with a clock for each of their streams. It also decides the clocks of the stored streams."""
    declared = settings.broker.joins.timestamps or ()
    stated: dict[str, stream_clocks.Clock | None] = {
        name: "document" if name in declared else stream.clock
        for name, stream in settings.streams.items()
        if has_business_dates(stream.profile)
    }
    stored = [
        added.stream
        for added in feeds.streams(store)
        if added.clock is None and added.stream not in (*settings.streams, *declared)
        if has_business_dates(added.profile)
    ]
    clocks = stream_clocks.decide(store, stated | dict.fromkeys(stored))
    feeds.use_arrival_clock(store, [name for name in stored if clocks[name] == "arrival"])
    streams = {
        name: stream.model_copy(update={"clock": clocks.get(name, stream.clock or "document")})
        for name, stream in settings.streams.items()
    }
    return settings.model_copy(update={"streams": streams})


def apply_clocks(streams: Streams, documents: Sequence[Document]) -> Sequence[Document]:
    """The documents, without a timestamp where their stream's clock is arrival. Thread-safe; does not block."""
    by_arrival = streams.by_arrival
    return as_batch(documents).without_timestamps(by_arrival) if by_arrival else documents


def arrival_setting(streams: Streams, stream: str) -> str:
    """A phrase that tells the operator how to make arrival the clock of a stream."""
    added = None if stream in streams.settings.streams else streams.added.get(stream)
    # An entry in the settings file may replace all stored settings of a stream that was made for a feed.
    profile = f"`profile: {added.profile}` and " if added and added.profile else ""
    return f"set {profile}`clock: arrival` under `streams.{stream}` in the service's settings"


def with_clock_advice(streams: Streams, documents: Sequence[Document], matches: Matches) -> Matches:
    """Name the service's settings in the dead letters of untimely documents: `clock` if a profile's date is late."""
    untimely = {letter.document_id or "" for letter in matches.letters if letter.kind in _UNTIMELY}
    if not untimely:
        return matches
    stream_by_id = {
        document.document_id: document.stream
        for document in as_batch(documents).among(untimely)
        if _has_profile_date(streams, document)
    }

    def advised(letter: DeadLetter) -> DeadLetter:
        if letter.kind not in _UNTIMELY:
            return letter
        if letter.kind != "late_document" or not (stream := stream_by_id.get(letter.document_id or "")):
            return replace(letter, message=letter.message.replace("JoinSettings.", "broker.joins."))
        advice = (
            f"{PROFILE_DATE}. If documents do not arrive in the order of their dates, "
            f"{arrival_setting(streams, stream)}; for a slight disorder, raise `broker.joins.lateness`"
        )
        return replace(letter, message=f"{letter.message.partition(_LATENESS_ADVICE)[0]}. {advice}")

    matches.letters = [advised(letter) for letter in matches.letters]
    return matches


def _has_profile_date(streams: Streams, document: Document) -> bool:
    read = incoming(document, streams.profile(document.stream), streams.settings.broker.limits)
    facts = read.facts if isinstance(read, Incoming) else None
    return facts is not None and facts.timestamp is not None and facts.timestamp == document.timestamp
