"""From a notification to what people read of it."""

from __future__ import annotations

import re
from dataclasses import replace
from urllib.parse import quote
from xml.etree.ElementTree import fromstring

from sardonyx._core import is_json
from sardonyx.inputs.envelopes import root_name
from sardonyx.profiles.display import written
from sardonyx.service.connectors.apprise.messages import TEXT_CHARACTERS, TITLE_CHARACTERS, Item
from sardonyx.service.contracts.transports import ReaderLinks, TransportContext
from sardonyx.service.delivery import timed
from sardonyx.service.delivery.facts import with_labels
from sardonyx.service.delivery.log import as_fields
from sardonyx.service.delivery.passages import passage, passage_of_hits, search_for, spans
from sardonyx.service.delivery.text import excerpt, one_line, plain, readable, readable_json, web_link
from sardonyx.store.records import StoredNotification
from sardonyx.store.scope import NOTICES

__all__ = ["item_of", "outside_link", "with_reader_links"]

_HASH = re.compile(r"\A[0-9a-f]{32}\Z|[#~][0-9a-f]{16,32}\Z")
"""What the service makes of a document's content, if it has no id of its own or that id is taken."""
_READER_TITLES = {
    "subscription-silent": "Nothing has matched “{}”",
    "subscription-skipped": "“{}” cannot read some documents",
}
_IDENTIFIER = re.compile(r"^(?:id|identifier|key|number): (.{1,60})$", re.IGNORECASE | re.MULTILINE)


def item_of(
    context: TransportContext,
    tenant: str | None,
    shown: StoredNotification,
    searches: tuple[str, ...] = (),
    name: str | None = None,
) -> Item:
    """Title and link of the document's profile; the text is the result, the profile's text, or the document's.

    An expired document says so in the title too, since a digest may have no room for texts. `searches` are those
    of the subscription, and `name` is its display name.
    """
    payload: str = as_fields(shown).get("payload", "")
    if shown.stream == NOTICES and shown.result is None and payload.startswith("<notice "):
        return _notice(context, tenant, shown.document_id, payload)
    facts = context.facts_of(tenant, shown)
    own = "\n".join(facts.paragraphs)
    as_lines = readable_json if is_json(payload) else readable
    text = readable(shown.result) if shown.result else own or ("" if facts.title or facts.fields else as_lines(payload))
    text = "" if shown.result == "" else text  # the query has chosen to show nothing of the document
    name, link = name or shown.subscription_id, web_link(facts.link) or ""
    if not (has_link := bool(link)):
        link = "" if shown.document is None else f"{context.base_url}/documents/{shown.document}"
    title = facts.title or with_labels(facts, ": ".join(filter(None, (name, _name(shown, payload, text)))))
    if records := (context.excerpt_of(tenant, shown) if shown.result is None and not searches else ""):
        has_more = len(text.splitlines()) > len(records.splitlines())
        text = f"{records}\n\nThe document:\n{text}" if has_more else records
    if facts.headline and (records or context.is_finished_filter(tenant, shown.stream, name)):
        title = f"{name}: {title}"  # a headline names the document, and not what is wrong with it
    fields = tuple((one_line(label), one_line(value)) for label, value in facts.fields)
    if (pair := context.pair_of(tenant, shown)) is not None:
        sides = (f"{label}:\n{readable(xml)}" for label, xml in pair.sides)
        title, text = pair.title, "\n\n".join([*([f"Document: {facts.title}"] if facts.title else []), *sides])
        fields = ()
    essential = set() if shown.result else set(filter(None, plain("\n".join(facts.instructions)).split("\n")))
    if (details := shown.details) is not None:
        said = timed.lines(details)
        essential.update(plain(line) for line in said if line != details.caveat)
        # The fields of an unanswered document say more than its XML. A total is about more than its last document.
        fields = fields if details.kind == "absence" else ()
        said += (
            [f"Document: {facts.title}"] if details.summary and facts.title and not (fields and facts.headline) else []
        )
        title = timed.heading(details, title)
        title = title.replace(f" {shown.document_id}", "") if _HASH.match(shown.document_id) else title
        if facts.headline and (subject := timed.heading_for_request(details, facts.headline)):
            said.insert(0, f"{title}.")
            title = subject
        title = timed.with_amount_owed(details, title, TITLE_CHARACTERS)
        text = "\n\n".join(filter(None, ("\n".join(said), "" if details.total else own if fields else text)))
    elif facts.end is not None and not facts.is_cancellation:
        has_expired = facts.end <= context.clock.now()
        title = f"Expired: {title}" if has_expired else title
        if not shown.result:
            expiry = f"{'Expired' if has_expired else 'Expires'} {written(facts.end)}"
            text = f"{expiry}\n{text}"
            essential.add(expiry)
    if one_line(text) == one_line(title) and len(text) <= TITLE_CHARACTERS:  # as for an entry without a title
        text = ""
    is_hit = bool(searches) and has_link and not (shown.result or essential or facts.status)
    # A transformation has chosen what its recipient may see of the document.
    hits = context.hits_of(tenant, shown) if searches and shown.result is None else ()
    searches = (search_for(hits),) if hits else searches
    matched = passage(plain(text), searches) if searches else ""
    if hits and not (matched or spans(plain(f"{title}\n{text}"), searches)):
        matched = passage_of_hits(hits)
    # More than is shown, so that the message says that it is shortened.
    text = excerpt(plain(text), 2 * TEXT_CHARACTERS, essential) if essential else text[: TEXT_CHARACTERS + 1]
    return Item(
        title, text, link, name, shown.document_id, frozenset(essential), searches, matched, is_hit,
        fields, f"{context.base_url}/subscriptions/{quote(shown.subscription_id, safe='')}", facts.timestamp,
    )  # fmt: skip


def _notice(context: TransportContext, tenant: str | None, document_id: str, payload: str) -> Item:
    notice = fromstring(payload)  # noqa: S314  it has no prolog, so no DTD
    kind, text = notice.get("kind", "notice"), notice.text or ""
    if title := notice.get("title"):  # the console lists the kinds with a title
        text, link = text.removeprefix(f"{title}.\n"), f"{context.base_url}/notices"
        return Item(f"Sardonyx: {title}", text, link, document_id=document_id, link_label="Open the console")
    if kind in _READER_TITLES and (name := notice.get("subscription")):
        name = context.name_of(tenant, name) or name
        return Item(f"Sardonyx: {_READER_TITLES[kind].format(name)}", text, "", name, document_id)
    return Item(f"Sardonyx: {kind.replace('-', ' ')}", text, document_id=document_id)


def with_reader_links(
    context: TransportContext, item: Item, shown: StoredNotification, links: ReaderLinks | None
) -> Item:
    """An item with reader links in place of its links to the console. An article keeps the link to its website."""
    if links is None or not item.subscription_id:
        return item
    item = replace(item, alert_link="", stop_link=links.stop)
    if outside_link(context, item) or (shown.stream == NOTICES and not item.link):
        return item
    label = "Open the document" if shown.result is None else "Open this match"
    return replace(item, link=links.match, link_label=label, replaced_link=item.link)


def outside_link(context: TransportContext, item: Item) -> str:
    """The link of an item, unless `item_of` has led it to a page of the console, which needs a sign-in."""
    return "" if item.link.startswith((f"{context.base_url}/documents/", f"{context.base_url}/notices")) else item.link


def _name(shown: StoredNotification, payload: str, text: str) -> str:
    """The id of a document without a title. In the place of a hash, the root and the first id in the message's text."""
    if name := _HASH.sub("", shown.document_id):
        return name
    found = _IDENTIFIER.search(text[:TEXT_CHARACTERS])
    root = root_name(payload) if shown.result is None else None
    return " ".join(filter(None, (root, found and found[1])))
