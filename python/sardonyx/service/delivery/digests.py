"""The notifications of a digest, read a part at a time, and the signed links to those that a message leaves out."""

from __future__ import annotations

import hmac
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from sardonyx.store import Store
from sardonyx.store.records import StoredNotification
from sardonyx.store.scope import prefix_in, without_prefix
from sardonyx.store.service.delivery import endpoints, log

__all__ = ["Rest", "read", "signature"]

_AT_A_TIME = 100
_BYTES = 2**20
_TOKEN = re.compile(r"((?:[2-7][0-9a-f]){1,300})-([0-9]{1,18})-([0-9]{1,18})-([0-9]{1,18})-[0-9a-f]{24}")


def read(
    store: Store, endpoint_id: str, after: int, up_to: int, first: Sequence[int] = ()
) -> Iterator[StoredNotification]:
    """An endpoint's notifications between two numbers, as it gets them. It blocks.

    Those of the numbers `first` come before the others.
    """
    for number in first:
        yield from read(store, endpoint_id, number - 1, number)
    most_bytes = _BYTES
    while after < up_to:
        page = log.read(store, after, up_to, _AT_A_TIME, ("endpoint", endpoint_id), most_bytes)
        if not (page.notifications or page.next_bytes):
            return
        most_bytes = max(_BYTES, page.next_bytes)
        with_document = not page.chosen or any(row.with_document for row in endpoints.named(store, [endpoint_id]))
        for each in page.notifications if with_document else page.results_only(store._has_stated_ids):
            after = each.number
            if after not in first:
                yield without_prefix(each, prefix_in(endpoint_id))


def signature(secret: str, claim: str) -> str:
    """The 24 hexadecimal digits that end the token of a link."""
    return hmac.digest(secret.encode(), claim.encode(), "sha256")[:12].hex()


@dataclass(frozen=True, slots=True)
class Rest:
    """The notifications that a digest had no room for. Its token opens these alone, until the recipient changes."""

    endpoint_id: str
    after: int
    up_to: int
    count: int
    """How many they were when the digest was sent."""

    def token(self, secret: str) -> str:
        """The end of the link, signed with the endpoint's `link_secret`. No chat finds markup in it."""
        claim = f"{self.endpoint_id.encode().hex()}-{self.after}-{self.up_to}-{self.count}"
        return f"{claim}-{signature(secret, claim)}"

    @classmethod
    def of(cls, store: Store, token: str) -> Rest | None:
        """What a token opens; None if it is not valid. It blocks."""
        if not (found := _TOKEN.fullmatch(token)):
            return None
        rest = cls(bytes.fromhex(found[1]).decode(), *map(int, found.groups()[1:]))
        row: Any = next(iter(endpoints.load(store, endpoint_id=rest.endpoint_id)), None)
        is_valid = row is not None and row.link_secret and hmac.compare_digest(rest.token(row.link_secret), token)
        return rest if is_valid else None
