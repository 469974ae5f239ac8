"""The matches of subscriptions as people read them. They say what messages say, because both are made of an `Item`."""

from __future__ import annotations

from dataclasses import dataclass, replace
from datetime import datetime
from functools import cache

from sardonyx.service.accounts.account import Account
from sardonyx.service.connectors.apprise.items import item_of, outside_link
from sardonyx.service.connectors.apprise.mail import Item
from sardonyx.service.delivery import timed
from sardonyx.service.delivery.passages import searches_in
from sardonyx.service.delivery.text import cut, one_line
from sardonyx.store.records import StoredNotification
from sardonyx.store.scope import NOTICES, prefix_in
from sardonyx.store.service.delivery.log import LONGEST_PAYLOAD
from sardonyx.store.sizes import PART_BYTES

__all__ = ["Match", "MatchPage", "match_page"]

_CHARACTERS = 300
"""Of a title, and of a passage."""
_LARGEST_BYTES = 1_000_000
"""Of a larger document or result only the id is shown."""
_READ_BYTES = 4_000_000
"""A page ends once so much of its documents has been read."""
_SOURCE = "Feed"
"""The label of the display field that names where a document is from."""


@dataclass(frozen=True, slots=True)
class Match:
    """One notification. All of its text is plain, and untrusted."""

    number: int
    subscription_id: str
    subscription_name: str
    document: int | None
    document_id: str
    stream: str | None
    notified_at: datetime
    title: str
    source: str | None
    date: datetime
    passage: str
    link: str | None
    fields: dict[str, str]
    doubts: list[str]
    searches: tuple[str, ...]
    """What its subscription looks for with `sx:search`."""


@dataclass(frozen=True, slots=True)
class MatchPage:
    """Matches, the newest first."""

    matches: list[Match]
    next_before: int | None
    """The `before` of the next page; None if this is the last."""


def match_page(
    account: Account,
    subscription_id: str | None = None,
    *,
    before: int | None = None,
    limit: int = 25,
    numbers: list[int] | None = None,
) -> MatchPage:
    """The matches of one subscription or of all, below a number. Those of all leave notices out.

    `numbers` restricts it to these notifications.
    A page with large documents or with notices has fewer than `limit`. It blocks.
    Raises `QuotaError` while a tenant's CPU time is used up.
    """

    @cache
    def describe(name: str) -> tuple[str, tuple[str, ...]]:
        if (known := account.subscription(name)) is None:
            return account.shown_name(name), ()
        stored = known.subscription
        return known.shown_name, searches_in(stored.query, stored.language, stored.namespaces)

    with account.metered():
        page = account.notification_page(
            subscription_id=subscription_id, before=before, limit=limit + 1, newest=True,
            most_bytes=2 * PART_BYTES, longest=_LARGEST_BYTES, payload_bytes=LONGEST_PAYLOAD, numbers=numbers,
        )  # fmt: skip
        found = page.notifications
        sizes = account.document_sizes([each.document for each in found if each.document])
        matches, read, seen = list[Match](), 0, 0
        for each, own_size in zip(found[:limit], page.sizes, strict=False):
            seen += 1
            if subscription_id is None and each.stream == prefix_in(each.stream) + NOTICES:
                continue
            size = sizes.get(each.document or 0, 0)
            is_readable = max(size, own_size) <= _LARGEST_BYTES
            matches.append(_match(account, each, *describe(each.subscription_id), is_readable=is_readable))
            if (read := read + size * is_readable) > _READ_BYTES:
                break
    has_more = seen < len(found) or page.next_bytes > 0
    return MatchPage(matches, found[seen - 1].number if has_more else None)


def _match(
    account: Account, shown: StoredNotification, name: str, searches: tuple[str, ...], *, is_readable: bool
) -> Match:
    context, doubts = account.stages.channels.context, timed.doubts(shown.details)
    item = Item(timed.heading(shown.details, shown.document_id))
    if is_readable:
        item = item_of(context, account.tenant_id, shown, searches, name)
        item = replace(item, text="\n".join(line for line in item.text.split("\n") if line not in doubts))
    fields = dict(item.fields)
    return Match(
        shown.number,
        shown.subscription_id,
        name,
        shown.document,
        shown.document_id,
        shown.stream,
        shown.notified_at,
        title=cut(one_line(item.title), _CHARACTERS),
        source=fields.get(_SOURCE, shown.stream),
        date=item.timestamp or shown.notified_at,
        passage=item.passage or cut(one_line(item.text[: 4 * _CHARACTERS]), _CHARACTERS),
        link=outside_link(context, item) or None,
        fields=fields,
        doubts=doubts,
        searches=item.searches or searches,
    )
