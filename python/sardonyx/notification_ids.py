"""The two rules for notification ids.

- `without_stream` hashes the ids of document and subscription. It is the default everywhere but in the service.
- `with_stream` hashes the document's stream, if it has one, with that hash. It is the service's default.

The id of a join's notification is made by the core, covers the streams already, and is the same under both rules.
While no rule is chosen, the service hashes it with the stream again, unless it has waited for time to pass.

The defaults differ because unifying them would change ids that receivers have already seen. The library gives a
document without an id a random id, since with a hash of its content, joins would skip the second of two equal messages.

A hash needs no coordination and is the same in a replay, so receivers can deduplicate.
"""

from __future__ import annotations

import hashlib
import logging
import os
import struct
from collections.abc import Iterable, Sequence
from typing import Any, Literal, cast, get_args

import pyarrow as pa
import pyarrow.compute as pc

from sardonyx import _core
from sardonyx.errors import SettingsError

IdRule = Literal["without_stream", "with_stream"]
"""Whether a notification's id depends on the stream of its document."""

_REMEMBERED = 10_000
"""Document ids among which a collision is noticed."""

_u64 = struct.Struct("<Q").pack
_log = logging.getLogger("sardonyx")


def notification_id(document_id: str, subscription_id: str, position: int = 0) -> str:
    """A hash of document, subscription and result position that is equal in every process and on every machine.

    BLAKE2b with 128 bits, as 32 hexadecimal digits, over the UTF-8 of both ids, each preceded by its length in bytes,
    and the position; lengths and position are 8 bytes, little endian. The lengths keep ("a", "bc") and ("ab", "c")
    apart. Lone surrogates, which ids made from file names can hold, are encoded as if they were characters.
    """
    first, second = document_id.encode("utf-8", "surrogatepass"), subscription_id.encode("utf-8", "surrogatepass")
    data = b"".join((_u64(len(first)), first, _u64(len(second)), second, _u64(position)))
    return hashlib.blake2b(data, digest_size=16).hexdigest()


def chosen_rule(given: IdRule | None) -> IdRule | None:
    """The given rule, else that of `SARDONYX_NOTIFICATION_IDS`, else None. Raises `SettingsError`."""
    rule = given or os.environ.get("SARDONYX_NOTIFICATION_IDS") or None
    if rule not in (None, *get_args(IdRule)):
        raise SettingsError(f"notification_ids is {rule!r}; it must be one of {', '.join(get_args(IdRule))}")
    return cast("IdRule | None", rule)


class NotificationIds:
    """Makes ids by a rule, and warns once if documents of two streams get the same ones. Thread-safe.

    >>> [NotificationIds(rule).make("m1", "s1", "shop")[:4] == "2675" for rule in ("without_stream", "with_stream")]
    [True, False]
    """

    def __init__(self, rule: IdRule | None = None) -> None:
        self.rule = chosen_rule(rule)
        """None: nobody chose one."""
        self.warns = self.rule != "with_stream"
        self.history: list[tuple[int, IdRule | None]] | None = None
        """In the service: each change of the rule, with the number of the last notification before it."""
        self._streams: dict[int, str | None] = {}

    def make(self, document_id: str, subscription_id: str, stream: str | None) -> str:
        """The id of a filter's or transformation's notification."""
        plain = notification_id(document_id, subscription_id)
        return _with_stream(plain, stream) if self.rule == "with_stream" else plain

    def make_list(self, document_id: str, subscription_ids: Sequence[str], stream: str | None) -> list[str]:
        """`make` for one document and many subscriptions."""
        plain = _core.document_notification_ids(document_id.encode("utf-8", "surrogatepass"), subscription_ids)
        if self.rule != "with_stream" or not stream:
            return plain
        return _core.document_notification_ids(stream.encode("utf-8", "surrogatepass"), plain)

    def make_array(self, document_ids: pa.Array, subscription_ids: pa.Array, streams: pa.Array) -> pa.Array:
        """`make` for string arrays of equal length."""
        plain = _core.notification_ids(document_ids, subscription_ids)
        if self.rule != "with_stream":
            return plain
        streams = pc.fill_null(streams.cast(pa.string()), "")
        return pc.if_else(pc.equal(streams, ""), plain, _core.notification_ids(streams, plain))

    def of_stored(self, stored: str | None, document_id: str, subscription_id: str, stream: str | None) -> str:
        """The id of a row of the log, whose own is null, a join's, or made by either rule."""
        return _of_stored(self.rule, stored, notification_id(document_id, subscription_id), self.rule and stream)

    def issued(self, row: Any, stream: str | None, *, is_reordered: bool = False) -> str:
        """The id of a row of the log in the service: by the rule of the time when it was logged."""
        history = [(0, self.rule)] if self.history is None else self.history
        rule = next((each for after, each in reversed(history) if row.number > after), None)
        if rule is None and row.document is None and not is_reordered:
            stream = None  # by default that of a derived document does not count
        return _of_stored(rule, row.notification_id, notification_id(row.document_id, row.subscription_id), stream)

    def observe(self, documents: Iterable[tuple[str, str | None]]) -> None:
        """Take note of the ids and streams of documents that have notifications."""
        for document_id, stream in documents if self.warns else ():
            if len(self._streams) >= _REMEMBERED:
                self._streams.clear()
            first = self._streams.setdefault(hash(document_id), stream or None)
            if first != (stream or None):
                self.warns = False
                _log.warning(
                    "the streams %r and %r both have a document %r: a subscription to both gets the same notification "
                    "id twice, and a consumer that deduplicates drops one; set notification_ids to 'with_stream'",
                    first,
                    stream,
                    document_id,
                )
                return


def _of_stored(rule: IdRule | None, stored: str | None, plain: str, stream: str | None) -> str:
    qualified = _with_stream(plain, stream)
    if stored is None or stored in (plain, qualified):
        return plain if rule == "without_stream" else qualified
    # By default the service hashes the stream into a join's id too, and issued ids must stay.
    return _with_stream(stored, stream) if rule is None else stored


def _with_stream(plain: str, stream: str | None) -> str:
    return notification_id(stream, plain) if stream else plain
