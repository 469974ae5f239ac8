"""The records of a snapshot that come again: in another formatting, or after retention has deleted them."""

from __future__ import annotations

import hashlib
import json
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import islice
from operator import itemgetter
from typing import NamedTuple

from sardonyx._core import is_json
from sardonyx.inputs.encoding import as_bytes
from sardonyx.inputs.messages import Message
from sardonyx.model import Document
from sardonyx.store import Store, seen
from sardonyx.store.seen import Seen
from sardonyx.store.withholding import SourceKey

__all__ = ["DeliveredRecords", "RecordSource", "SeenRecords", "digest_without_formatting"]

_START_TAG = re.compile(rb"""<[^\s!?/>]++(?:[^"'>]++|"[^"]*+"|'[^']*+')*+>""")
_ATTRIBUTE = re.compile(rb"""\s++([^\s=]++)\s*+=\s*+("[^"]*+"|'[^']*+')""")
_DAY = 86_400
_KEPT_SECONDS = 7 * _DAY
"""A record that has left its file for longer is new when it returns, unless its document is still stored."""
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


class RecordSource(NamedTuple):
    """A source whose records are remembered."""

    store: Store
    key: SourceKey
    keep_days: float | None
    """The retention of its stream."""
    ignores_formatting: bool
    now: Callable[[], datetime]
    on_reformatted: Callable[[int], object] | None = None
    """Gets how many records were published again for their formatting alone."""


class SeenRecords:
    """The records that a source has published. Its methods block; for one thread at a time."""

    def __init__(self, source: RecordSource) -> None:
        self._store, self._source, days, self._ignores, self._clock, self._on_reformatted = source
        self._stored_seconds = float("inf") if days is None else days * _DAY / 2
        """A younger record is left to the intake, which tells when a join loses an equal event."""
        self._unsaved: dict[str, dict[int, Seen]] = defaultdict(dict)
        self._reformatted = 0

    def unseen(self, part: str, records: Iterable[tuple[Message, str]]) -> Iterator[tuple[Message, bool]]:
        """Each message, and whether to publish it. It comes with what tells it from equal records of that `part`."""
        rest = iter(records)
        while chunk := list(_chunk(rest)):
            digests = {
                at: digest_without_formatting(each.payload, salt)
                for at, (each, salt) in enumerate(chunk)
                if each.payload and each.idempotency_key
            }
            found, now = seen.find(self._store, self._source, part, digests.values()), self._now()
            for at, (each, _) in enumerate(chunk):
                yield each, at not in digests or self._is_new(part, digests[at], each, found.get(digests[at]), now)

    def _is_new(self, part: str, digest: int, record: Message, known: Seen | None, now: int) -> bool:
        if not part:  # all snapshots share this part, and a backlog brings several before the next `save`
            known = self._unsaved[part].get(digest, known)
        content = _digest(as_bytes(record.payload))
        if known is None or not (self._ignores or known.content == content):
            self._unsaved[part][digest] = Seen(content, now, now)
            self._reformatted += known is not None
            return True
        if now - known.seen_s >= _DAY:
            self._unsaved[part][digest] = known._replace(seen_s=now)
        return known.content == content and now - known.published_s < self._stored_seconds

    def save(self, complete: Collection[str]) -> int:
        """Call it when all that `unseen` has yielded is published, with the parts that were read to their ends.

        Returns what `on_reformatted` gets.
        """
        seen.note(self._store, self._source, self._unsaved)
        seen.forget(self._store, self._source, complete, self._now() - _KEPT_SECONDS)
        count = self._reformatted
        if self._on_reformatted is not None:
            self._on_reformatted(count)
        self.discard()
        return count

    def discard(self) -> None:
        """Forget what is not saved, since publishing it may have failed."""
        self._unsaved, self._reformatted = defaultdict(dict), 0

    def forget(self, parts: Collection[str]) -> None:
        """Forget the records of files that are gone."""
        seen.forget(self._store, self._source, parts, self._now() + _DAY)

    def _now(self) -> int:
        return int(self._clock().timestamp())


class DeliveredRecords(SeenRecords):
    """For a source whose messages a `Decoder` splits. It cannot tell where a snapshot ends, so it has one part."""

    def __init__(self, source: RecordSource, record_key: str) -> None:
        """`record_key` is the `idempotency_key` of the records whose repeats are skipped."""
        super().__init__(source)
        self._record_key = record_key
        self._pruned_s: int | None = None

    def without_repeats(self, portion: Sequence[Message | Document]) -> list[Message | Document]:
        """The messages to publish, in their order."""
        records = {
            at: (each, each.stream or "")
            for at, each in enumerate(portion)
            if isinstance(each, Message) and each.idempotency_key == self._record_key
        }
        repeats = {at for at, (_, is_new) in zip(records, self.unseen("", records.values()), strict=True) if not is_new}
        return [each for at, each in enumerate(portion) if at not in repeats]

    def commit(self) -> int:
        """As `save`, when all that `without_repeats` has returned is published.

        A record is forgotten after a week of deliveries without it, so an outage or a monthly snapshot forgets none.
        """
        if self._pruned_s is None or abs(self._now() - self._pruned_s) >= _DAY:
            self._pruned_s = self._now()
            if (earlier_s := seen.latest(self._store, self._source, self._pruned_s - _DAY)) is not None:
                seen.forget(self._store, self._source, [""], earlier_s - _KEPT_SECONDS)
        return self.save(())


def _chunk(records: Iterator[tuple[Message, str]]) -> Iterator[tuple[Message, str]]:
    size = 0
    for each in islice(records, _AT_A_TIME):
        yield each
        if (size := size + len(each[0].payload or b"")) > _BYTES:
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
