"""Chooses the stream of a new feed or an upload, and the profile of a stream that is made for it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from sardonyx.errors import SettingsError
from sardonyx.profiles import Profile
from sardonyx.service.accounts.account import Account
from sardonyx.service.connectors.feed.preview import Finding
from sardonyx.store import feeds
from sardonyx.store.documents import is_storable
from sardonyx.store.reading.queries import Queries

__all__ = [
    "UPLOADS",
    "Place",
    "StreamChoiceError",
    "document_profiles",
    "is_new",
    "make_streams",
    "open_streams",
    "place_of",
    "streams_of_upload",
]

_FEEDS = "feeds"
"""The stream for entries, as with `sardonyx serve --feed`. It has no profile, since RSS and Atom mix there."""
UPLOADS = "uploads"
"""The stream for uploaded documents of no known format."""
_STREAM_CHARACTERS = 200


class Place(NamedTuple):
    """Where a feed is published."""

    stream: str
    profile: str | None
    """The format of the documents that the stream takes from feeds; None if it takes their entries."""
    is_guess: bool = False
    """Whether the place depends on a format that was not stated, and that the feed has no entry to show."""


class StreamChoiceError(SettingsError):
    """The uploader must choose the stream for some of the files."""

    def __init__(self, options: Mapping[str, Sequence[str]]) -> None:
        """`options` has the streams by format. The empty name stands for unknown formats."""
        choices = (f"for {name or 'unknown'} files, one of {', '.join(streams)}" for name, streams in options.items())
        super().__init__(f"choose a stream: {'; '.join(choices)}")
        self.options = options


def open_streams(account: Account) -> list[str]:
    """The streams that are offered for a new feed."""
    return list(account.streams if account.scope.tenant is None else account.scope.tenant.publish_streams)


def document_profiles(account: Account) -> list[Profile]:
    """The formats that entries may carry or link to: those of the account's streams, and the built-in ones."""
    own = filter(None, map(account.stages.intake.profile, open_streams(account)))
    by_name = {each.name: each for each in (*map(Profile.load, Profile.names()), *own)}
    return [each for each in by_name.values() if each.feed is None]


def place_of(account: Account, stream: str | None, profile: str | None, found: Finding | None = None) -> Place:
    """The place for the stream and profile that were asked for, if any, and for what was `found` at the address.

    Raises `SettingsError` if they do not fit, and `InvalidFieldError` for a stream that is not open. Blocks.
    """
    names = {*Profile.names(), *(each.name for each in document_profiles(account))}
    if profile is not None and profile not in names:
        raise SettingsError(f"there is no profile {profile!r}; there are {', '.join(sorted(names))}")
    detected = None if found is None or found.profile is None else found.profile.name
    wanted = next((each.name for each in document_profiles(account) if each.name == (profile or detected)), None)
    is_empty = found is not None and found.is_feed and found.entry_count == 0
    is_guess = is_empty and profile is None and _depends_on_format(account, stream)
    if stream is None:
        stream = _default_stream(account, wanted)
    _check_stream(account, stream)
    taken = _taken_by(account, stream)
    if taken is None and wanted in Profile.names() and is_new(account, stream):
        return Place(stream, wanted)
    # Without a stated profile, the entries of any feed may be published as they are.
    is_known = profile is not None or (taken is not None and found is not None and found.entry_count > 0)
    if is_known and taken != wanted:
        raise SettingsError(
            f"the stream {stream!r} takes {_kind(taken)}, but the feed has {_kind(wanted)}; choose another stream"
        )
    return Place(stream, taken, is_guess)


def _depends_on_format(account: Account, stream: str | None) -> bool:
    """Whether a feed's format would choose its stream, or give that stream a profile."""
    if stream is not None:
        return stream != _FEEDS and is_new(account, stream)
    return account.tenant_id is None or len({_taken_by(account, each) for each in open_streams(account)}) > 1


def _check_stream(account: Account, stream: str) -> None:
    if not 0 < len(stream) <= _STREAM_CHARACTERS or not is_storable(stream) or not stream.isprintable():
        raise SettingsError(f"the name of a stream has 1 to {_STREAM_CHARACTERS} printable characters")
    account.require_publishing(stream)


def streams_of_upload(
    account: Account, stream: str, files: Sequence[tuple[Profile | None, bytes]], chosen: Mapping[str, str]
) -> list[str]:
    """The stream for each uploaded file, given with its format. It blocks.

    A file goes to `stream`, unless that is empty or takes another format. It then goes to the account's stream of the
    file's format. `chosen` has the answers to an earlier `StreamChoiceError`.
    Raises that error, `SettingsError` if no stream fits, and `InvalidFieldError` for a stream that is not open.
    """
    if stream:
        _check_stream(account, stream)
    elif account.tenant_id is not None and not open_streams(account):
        raise SettingsError("you may publish to no stream; ask the operator for one")
    own = account.stages.intake.profile(stream) if stream else None
    formats = {profile.name for profile, _ in files if profile is not None}
    is_contested = bool(stream) and stream != _FEEDS and len(formats) > 1 and is_new(account, stream)
    placed: dict[str, str] = {}
    questions: dict[str, list[str]] = {}

    def place(profile: Profile | None, payload: bytes) -> str:
        if stream and (profile is None or (not is_contested and _takes(own, profile, payload))):
            return stream
        name = "" if profile is None else profile.name
        if name not in placed:
            options = list(dict.fromkeys([*([stream] if is_contested else []), *_streams_for(account, name)]))
            placed[name] = chosen[name] if chosen.get(name) in options else options[0]
            _check_stream(account, placed[name])
            # A tenant's stream without a profile may be meant for other documents, and other tenants may read it.
            is_guess = bool(stream and account.tenant_id) and account.stages.intake.profile(options[0]) is None
            if len(options) > 1 or is_guess:
                questions[name] = options
        return placed[name]

    streams = [place(*file) for file in files]
    if any(chosen.get(name) not in options for name, options in questions.items()):
        raise StreamChoiceError(questions)
    return streams


def _takes(own: Profile | None, profile: Profile, payload: bytes) -> bool:
    """Whether a stream with the profile `own` takes a file of a format. RSS and Atom mix in one stream."""
    if own is None or own.name == profile.name or (own.feed is not None and profile.feed is not None):
        return True
    return own.mismatch(payload) is None or bool(own.unwrap(payload))


def _streams_for(account: Account, profile: str) -> list[str]:
    """The streams to which an account may upload files of a format; an empty `profile` stands for unknown formats."""
    offered = open_streams(account)
    profiles = {name: own.name for name in offered if (own := account.stages.intake.profile(name))}
    fitting = [name for name in profiles if profiles[name] == profile]
    if account.tenant_id is None:
        return fitting or [profile or UPLOADS]
    fitting = fitting or [name for name in offered if name not in profiles] or ([] if profile else offered)
    if not fitting:
        kind = f"files of the format {profile}" if profile else "such files"
        raise SettingsError(f"none of your streams takes {kind}; leave them out, or ask the operator for a stream")
    return fitting


def make_streams(account: Account, formats: Mapping[str, Sequence[Profile | None]]) -> None:
    """Give each new stream the included profile that most of its uploaded documents have.

    These streams get no retention, not even from a feed that is added later. It blocks. Hold `AddedFeeds.changing`.
    """
    made, population = [], account.stages.publishing.population
    for stream, profiles in formats.items():
        ((name, _),) = Counter(profile.name if profile else "" for profile in profiles).most_common(1)
        profile = Profile.load(name) if name in Profile.names() else None
        if profile is None or stream == _FEEDS or not is_new(account, stream):
            if stream not in population.keep_days:
                feeds.keep_without_limit(account.store, stream)
        else:
            clock = "arrival" if profile.time_is_business_date else "document"
            made.append(feeds.AddedStream(stream, name, None, clock))
    if made:
        feeds.add(account.store, [], made)
    population.load_streams()


def _default_stream(account: Account, wanted: str | None) -> str:
    offered = open_streams(account)
    fitting = [each for each in offered if _taken_by(account, each) == wanted]
    if account.tenant_id is not None:
        return (fitting or [each for each in offered if _taken_by(account, each) is None] or offered or [_FEEDS])[0]
    if wanted is not None and not fitting and not is_new(account, wanted):
        raise SettingsError(f"the stream {wanted!r} exists without that profile; name a new stream for this feed")
    return _FEEDS if wanted is None else fitting[0] if fitting else wanted


def _taken_by(account: Account, stream: str) -> str | None:
    own = account.stages.intake.profile(stream)
    return own.name if own is not None and own.feed is None else None


def is_new(account: Account, stream: str) -> bool:
    """Whether a feed would make the stream. One that has documents gets neither a profile nor a retention."""
    is_unknown = account.tenant_id is None and stream not in account.streams
    return is_unknown and not Queries(account.store).documents(stream=stream, limit=1)


def _kind(profile: str | None) -> str:
    return "entries of RSS or Atom" if profile is None else f"documents of the profile {profile}"
