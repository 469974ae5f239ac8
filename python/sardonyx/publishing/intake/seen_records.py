"""Tells the new records of a source from the records that it brings again."""

from __future__ import annotations

import hashlib
import json
import re
from abc import ABC, abstractmethod
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import islice
from operator import itemgetter
from typing import IO, NamedTuple

from sardonyx._core import is_json
from sardonyx.inputs.containers import HEAD_BYTES, unpack
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.envelopes import root_name
from sardonyx.inputs.messages import Message
from sardonyx.model import Document
from sardonyx.settings import Limits
from sardonyx.store import Store, seen
from sardonyx.store.once import digest_of
from sardonyx.store.reading.queries import Queries
from sardonyx.store.seen import Seen
from sardonyx.store.withholding import SourceKey

__all__ = [
    "DeliveredRecords",
    "ListedRecords",
    "RecordSource",
    "SeenRecords",
    "SnapshotMembers",
    "SnapshotRecords",
    "digest_without_formatting",
    "root_digest",
]

_START_TAG = re.compile(rb"""<[^\s!?/>]++(?:[^"'>]++|"[^"]*+"|'[^']*+')*+>""")
_ATTRIBUTE = re.compile(rb"""\s++([^\s=]++)\s*+=\s*+("[^"]*+"|'[^']*+')""")
_DAY = 86_400
_KEPT_SECONDS = 7 * _DAY
"""A record that no message has had for longer is new when it returns, unless its document is still stored."""
_COUNTED_RECORDS = 1_000_000
"""Beyond so many different records of a snapshot, a record that equals an earlier one counts as a repeat."""
_SUMMARY = 0
"""In place of a digest, the row that describes the snapshots of a part. Its `content` is the number of the newest
document after the last complete snapshot, `published_s` the stamp of that snapshot, and `seen_s` the latest stamp."""
_ROOT = 1
"""In place of a digest, the row whose `content` is the `root_digest` of the last complete snapshot."""
_AT_A_TIME, _BYTES = 500, 4 * 1024 * 1024


def digest_without_formatting(payload: bytes | str, salt: str = "") -> int:
    """A hash of a record that the setting `ignore_formatting` describes. It is stored.

    >>> len(set(map(digest_without_formatting, ['{"a": 1, "b": [2]}', '{"b":[2],"a":1}', '{"a": "1", "b": [2]}'])))
    2
    >>> len(set(map(digest_without_formatting, ['<a xmlns:x="1" xmlns:y="2">x:b</a>', "<a xmlns:x='1'>x:b</a>"])))
    1
    """
    data = as_bytes(payload)
    if is_json(data):
        with suppress(ValueError, RecursionError):
            data = repr(json.loads(data, object_pairs_hook=_members, parse_int=_number, parse_float=_number)).encode()
    elif b"xmlns" in data and (tag := _START_TAG.search(data)):
        declared = [each for each in _ATTRIBUTE.findall(tag[0]) if _is_declaration(each[0])]
        bare = _ATTRIBUTE.sub(lambda each: b"" if _is_declaration(each[1]) else each[0], tag[0])
        data = data[: tag.start()] + bare + data[tag.end() :]
        used = [(name, uri[1:-1]) for name, uri in declared if name == b"xmlns" or name[6:] + b":" in data]
        data += repr(sorted(used)).encode() if used else b""
    return _digest(salt.encode(errors="replace") + b"\0" + data)


def root_digest(snapshot: IO[bytes] | bytes | str, limits: Limits) -> int:
    """A hash of the name of the first element. Without records, another name shows an error page or a stray file.

    Of an archive, the first member counts. It blocks.
    """
    if isinstance(snapshot, str):
        head: bytes | str = snapshot
    else:
        members = unpack(snapshot, limits, lambda *_: None)
        head = b"" if (first := next(members, None)) is None else first.content.peek(HEAD_BYTES)
    return _digest((root_name(head) or "").encode(errors="replace"))


class RecordSource(NamedTuple):
    """A source whose records are remembered."""

    store: Store
    key: SourceKey
    ignores_formatting: bool
    now: Callable[[], datetime]
    on_reformatted: Callable[[int], object] | None = None
    """Gets how many records were published again for their formatting alone."""


class SeenRecords(ABC):
    """The records that a source has published. Its methods block; for one thread at a time."""

    def __init__(self, source: RecordSource, record_key: str) -> None:
        """`record_key` is the `idempotency_key` of the records whose repeats are skipped."""
        self._store, self._source, self._ignores, self._clock, self._on_reformatted = source
        self._record_key = record_key
        self._part = ""
        self._pruned_s: int | None = None
        self._unsaved: dict[str, dict[int, Seen]] = defaultdict(dict)
        self._reformatted = 0

    def without_repeats(self, portion: Sequence[Message | Document]) -> list[Message | Document]:
        """The messages to publish, in their order."""
        return [each for each, is_new in self.compared(portion) if is_new]

    def compared[Given: Message | Document](self, messages: Iterable[Given]) -> Iterator[tuple[Given | Message, bool]]:
        """Each message as it is to be published, and whether it is new."""
        rest = iter(messages)
        while chunk := list(_chunk(rest)):
            records = {
                at: self._identified(each)
                for at, each in enumerate(chunk)
                if isinstance(each, Message) and each.payload and self._is_compared(each)
            }
            found = self._find([digest for _, digest in records.values()])
            now = self._now()
            for at, each in enumerate(chunk):
                if at in records:
                    record, digest = records[at]
                    yield record, self._is_new(digest, record, found.get(digest), now)
                else:
                    yield each, True

    def _is_compared(self, message: Message, /) -> bool:
        return message.idempotency_key == self._record_key

    def _find(self, digests: Collection[int]) -> dict[int, Seen]:
        return seen.find(self._store, self._source, self._part, digests)

    def _is_new(self, digest: int, record: Message, stored: Seen | None, now: int) -> bool:
        unsaved = self._unsaved[self._part]
        known = unsaved.get(digest) or (stored if stored is not None and self._counts_as_seen(stored) else None)
        content = _digest(as_bytes(record.payload))
        if known is None or not (self._ignores or known.content == content):
            unsaved[digest] = Seen(content, now, self._seen_s(None, now))
            self._reformatted += known is not None
            return True
        if (seen_s := self._seen_s(known, now)) != known.seen_s:
            unsaved[digest] = known._replace(seen_s=seen_s)
        return False

    @abstractmethod
    def _identified(self, record: Message) -> tuple[Message, int]:
        """A record as it is published if it is new, and its digest."""

    @abstractmethod
    def _seen_s(self, known: Seen | None, now: int, /) -> int:
        """The time to store for a record that has just come."""

    def _counts_as_seen(self, _stored: Seen, /) -> bool:
        return True

    def save(self) -> int:
        """Call it when all new records are published. Returns the count for `on_reformatted`."""
        seen.note(self._store, self._source, self._unsaved)
        count = self._reformatted
        if self._on_reformatted is not None:
            self._on_reformatted(count)
        self.discard()
        return count

    def discard(self) -> None:
        """Forget what is not saved, since publishing it may have failed."""
        self._unsaved = defaultdict(dict)
        self._reformatted = 0

    def prune(self) -> None:
        """A record is forgotten after a week of deliveries without it, so that an outage forgets none."""
        if self._pruned_s is None or abs(self._now() - self._pruned_s) >= _DAY:
            self._pruned_s = self._now()
            if (earlier_s := seen.latest(self._store, self._source, self._pruned_s - _DAY)) is not None:
                seen.forget(self._store, self._source, [""], earlier_s - _KEPT_SECONDS)

    def _now(self) -> int:
        return int(self._clock().timestamp())


class DeliveredRecords(SeenRecords):
    """For a pushed source. It cannot tell where a snapshot ends, so it compares with all recent messages."""

    def _identified(self, record: Message) -> tuple[Message, int]:
        return record, digest_without_formatting(record.payload or b"", record.stream or "")

    def _seen_s(self, known: Seen | None, now: int, /) -> int:
        return now if known is None or now - known.seen_s >= _DAY else known.seen_s

    def save(self) -> int:
        """Also `prune`."""
        self.prune()
        return super().save()


class SnapshotRecords(SeenRecords):
    """For a polled source. It compares a snapshot with the previous complete one of the same part, such as a file.

    Each snapshot has a stamp, which its records get as their time. Equal records of one snapshot are numbered: the
    second is known if the previous snapshot had two.
    """

    def __init__(self, source: RecordSource, record_key: str, *, has_events: bool, is_folder: bool = False) -> None:
        """Unless its stream `has_events`, a record that returns is left to the intake, which drops a stored one."""
        super().__init__(source, record_key)
        self._has_events = has_events
        self._is_folder = is_folder
        self._summary = Seen(0, 0, 0)
        self._is_inherited = False
        """Whether the part is remembered as all of its recent records, without a summary, as up to release 0.7.0."""
        self._has_fault = False
        self._has_records = False
        self._counts = Counter[int]()
        self._unsaved_counts = Counter[int]()
        self._ended: dict[str, int] = {}
        """By part, the stamp of a complete snapshot that is not saved yet."""

    def begin(self, part: str, *, was_in_source: bool = False) -> None:
        """A snapshot begins. The previous one of its part must be saved.

        If the part `was_in_source`, an earlier release may have remembered its records for the whole source.
        """
        self._part = part
        stored = seen.find(self._store, self._source, part, [_SUMMARY]).get(_SUMMARY)
        may_inherit = stored is None and (was_in_source or not part)
        inherited_s = seen.latest(self._store, self._source, 2**62) if may_inherit else None
        self._is_inherited = inherited_s is not None
        summary = stored or Seen(0, 0, inherited_s or 0)
        self._summary = summary._replace(seen_s=max(self._now(), summary.seen_s + 1))
        self._counts = Counter()
        self._unsaved_counts = Counter()
        self._has_fault = False
        self._has_records = False

    @property
    def has_previous(self) -> bool:
        """Whether a complete snapshot of this part is remembered."""
        return bool(self._summary.published_s)

    @property
    def is_complete(self) -> bool:
        """After `end`, whether the snapshot was not damaged."""
        return not self._has_fault

    def end(self, root: int) -> None:
        """The snapshot with a `root_digest` was read to its end. If it is damaged, no record has left."""
        if not self._has_records:
            known = seen.find(self._store, self._source, self._part, [_ROOT]).get(_ROOT)
            self._has_fault |= known is None or known.content != root
            if self._part and not self._is_inherited:  # without a summary, its next version could count as inherited
                self._unsaved[self._part][_SUMMARY] = self._summary
        if not self._has_fault:
            self._ended[self._part] = self._summary.seen_s
            self._unsaved[self._part][_ROOT] = Seen(root, 0, self._summary.seen_s)

    def note_faults(self, messages: Sequence[Message | Document]) -> None:
        """Take messages of the snapshot that may never be `compared`."""
        self._has_fault |= any(isinstance(each, Message) and each.fault is not None for each in messages)

    def compared[Given: Message | Document](self, messages: Iterable[Given]) -> Iterator[tuple[Given | Message, bool]]:
        """The next messages of the snapshot."""
        for message, is_new in super().compared(messages):
            self._has_fault |= isinstance(message, Message) and message.fault is not None
            yield message, is_new

    def _identified(self, record: Message) -> tuple[Message, int]:
        self._has_records = True
        place = 1
        if self._has_events or self._part:
            content = hash(record.payload)
            is_counted = content in self._counts or content in self._unsaved_counts
            if is_counted or len(self._counts) + len(self._unsaved_counts) < _COUNTED_RECORDS:
                self._unsaved_counts[content] += 1
                place = self._counts[content] + self._unsaved_counts[content]
        # The salt, and the key of a first snapshot, are stored formats.
        salt = f"{record.stream or ''}{place if self._is_folder or place > 1 else ''}"
        key = self._record_key
        if not self._is_inherited:
            self._unsaved[self._part][_SUMMARY] = self._summary
            key += f"/{self._part} {place}" if self._part or place > 1 else ""
        since, previous_stamp, _ = self._summary if self._has_events else (0, 0, 0)
        key += f" {previous_stamp}" if previous_stamp else ""
        return record._replace(idempotency_key=key, since=since), digest_without_formatting(record.payload or b"", salt)

    def _find(self, digests: Collection[int]) -> dict[int, Seen]:
        inherited = seen.find(self._store, self._source, "", digests) if self._is_inherited and self._part else {}
        return inherited | super()._find(digests)

    def _seen_s(self, _known: Seen | None, _now: int, /) -> int:
        return self._summary.seen_s

    def _counts_as_seen(self, stored: Seen, /) -> bool:
        return stored.seen_s >= self._summary.published_s

    def save(self) -> int:
        """Also delete the records that the complete snapshots lack."""
        ended = self._ended
        newest = Queries(self._store).documents(limit=1) if ended else []
        for part, stamp in ended.items():
            self._unsaved[part][_SUMMARY] = Seen(newest[0].number if newest else 0, stamp, stamp)
        self._counts.update(self._unsaved_counts)
        count = super().save()
        for stamp in set(ended.values()):
            seen.forget(self._store, self._source, [part for part in ended if ended[part] == stamp], stamp)
        return count

    def save_baseline(self) -> None:
        """As `save`, for a snapshot that was published earlier."""
        self._reformatted = 0
        self.save()

    def discard(self) -> None:
        """Also forget how often the unsaved records have come."""
        super().discard()
        self._unsaved_counts = Counter()
        self._ended = {}

    def forget(self, parts: Collection[str]) -> None:
        """Forget the records of files that are gone."""
        seen.forget(self._store, self._source, parts, self._now() + _DAY)


class SnapshotMembers(SnapshotRecords):
    """For the archives of a folder. A member is compared with the member of its name in the previous version."""

    def _identified(self, record: Message) -> tuple[Message, int]:
        self._has_records = True
        member = record.name.partition("!/")[2]
        since, previous_stamp, _ = self._summary
        key = f"{self._record_key}/{record.name} {previous_stamp}"
        digest = _digest(member.encode(errors="replace") + b"\0" + as_bytes(record.payload))
        return record._replace(idempotency_key=key, since=since), digest


class ListedRecords(SnapshotRecords):
    """For a polled list of JSON messages. The records of all its messages are one snapshot, or else their files are.

    A known link is not followed again. So each record has a hash of its `Message.listed_as` as its `published_s`, and
    stays in the snapshot while that message does.
    """

    unchanged: Collection[str] = ()
    """The messages of the current list that are not read again."""
    only_remembers = False
    """Whether the next messages were published by an earlier release, which gave them other ids."""

    def save_without_messages(self) -> None:
        """The list has only `unchanged` messages. Other records have left, if the last list was a complete snapshot."""
        stored = seen.find(self._store, self._source, "", [_SUMMARY]).get(_SUMMARY)
        if stored is not None and stored.published_s == stored.seen_s:
            self.begin("")
            self._ended[""] = self._summary.seen_s
            self.save()

    def _is_compared(self, message: Message, /) -> bool:
        return super()._is_compared(message) or (message.listed_as is not None and message.fault is None)

    def _identified(self, record: Message) -> tuple[Message, int]:
        if record.idempotency_key == self._record_key:
            return super()._identified(record)
        self._has_records = True
        self._unsaved[""][_SUMMARY] = self._summary
        since, previous_stamp, _ = self._summary
        if record.idempotency_key and previous_stamp:
            record = record._replace(idempotency_key=f"{record.idempotency_key} {previous_stamp}", since=since)
        return record, digest_without_formatting(record.payload or b"")

    def _is_new(self, digest: int, record: Message, stored: Seen | None, now: int) -> bool:
        """A file without an `idempotency_key` is an event, which is only remembered."""
        reformatted = self._reformatted
        is_new = super()._is_new(digest, record, stored, now)
        if record.listed_as is not None and (row := self._unsaved[""].get(digest)) is not None:
            self._unsaved[""][digest] = row._replace(published_s=digest_of(record.listed_as))
        if self.only_remembers or not (record.idempotency_key or "").startswith(self._record_key):
            self._reformatted = reformatted
        return not self.only_remembers and (is_new or record.idempotency_key is None)

    def save(self) -> int:
        """The records of the `unchanged` messages stay."""
        if self.unchanged and (stamp := self._ended.get("")) is not None:
            seen.renew(self._store, self._source, "", map(digest_of, self.unchanged), stamp)
        return super().save()


def _chunk[Given: Message | Document](messages: Iterator[Given]) -> Iterator[Given]:
    size = 0
    for each in islice(messages, _AT_A_TIME):
        yield each
        if (size := size + len(each.payload or b"")) > _BYTES:
            return


def _is_declaration(name: bytes) -> bool:
    return name.partition(b":")[0] == b"xmlns"


def _members(pairs: list[tuple[str, object]]) -> tuple[object, ...]:
    return tuple(sorted(pairs, key=itemgetter(0)))


def _number(digits: str) -> bytes:
    """Queries see a number as it is written."""
    return digits.encode()


def _digest(data: bytes) -> int:
    return int.from_bytes(hashlib.blake2b(data, digest_size=8).digest(), signed=True)
