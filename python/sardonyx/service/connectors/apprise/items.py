"""From a notification to what people read of it."""

from __future__ import annotations

import re
from xml.etree.ElementTree import fromstring

from sardonyx._core import is_json
from sardonyx.service.connectors.apprise.messages import TEXT_CHARACTERS, TITLE_CHARACTERS, Item
from sardonyx.service.contracts.transports import TransportContext
from sardonyx.service.delivery import timed
from sardonyx.service.delivery.facts import written
from sardonyx.service.delivery.log import as_fields
from sardonyx.service.delivery.passages import passage, spans
from sardonyx.service.delivery.text import excerpt, one_line, plain, readable, readable_json
from sardonyx.store.records import StoredNotification
from sardonyx.store.scope import NOTICES

__all__ = ["item_of"]

_LINK = re.compile(r"https?://[^\s<>\"]{1,2000}", re.IGNORECASE)


def item_of(
    context: TransportContext, tenant: str | None, shown: StoredNotification, searches: tuple[str, ...] = ()
) -> Item:
    """Title and link of the document's profile; the text is the result, the profile's text, or the document's.

    An expired document says so in the title too, since a digest may have no room for texts. `searches` are those
    of the subscription.
    """
    payload: str = as_fields(shown).get("payload", "")
    if shown.stream == NOTICES and shown.result is None and payload.startswith("<notice "):
        notice = fromstring(payload)  # noqa: S314  it has no prolog, so no DTD
        title = f"Sardonyx: {notice.get('kind', 'notice').replace('-', ' ')}"
        return Item(title, notice.text or "", document_id=shown.document_id)
    facts = context.facts_of(tenant, shown)
    own = "\n".join(facts.paragraphs)
    as_lines = readable_json if is_json(payload) else readable
    text = readable(shown.result) if shown.result else own or ("" if facts.title else as_lines(payload))
    link = (facts.link or "").strip()
    if not (has_link := bool(_LINK.fullmatch(link)) and link.isprintable()):
        link = "" if shown.document is None else f"{context.base_url}/documents/{shown.document}"
    title = facts.title or f"{shown.subscription_id}: {shown.document_id}"
    if (pair := context.pair_of(tenant, shown)) is not None:
        sides = (f"{label}:\n{readable(xml)}" for label, xml in pair.sides)
        title, text = pair.title, "\n\n".join([*([f"Document: {facts.title}"] if facts.title else []), *sides])
    essential = set() if shown.result else set(filter(None, plain("\n".join(facts.instructions)).split("\n")))
    if (details := shown.details) is not None:
        said = timed.lines(details)
        essential.update(map(plain, said))
        said += [f"Document: {facts.title}"] if details.summary and facts.title else []
        title = timed.heading(details, title)
        text = "\n\n".join(filter(None, ("\n".join(said), "" if details.total else text)))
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
    matched = passage(plain(text), searches) if searches else ""
    # A transformation has chosen what its recipient may see of the document.
    if searches and not (matched or shown.result is not None or spans(plain(f"{title}\n{text}"), searches)):
        matched = context.passage_of(tenant, shown, searches)
    # More than is shown, so that the message says that it is shortened.
    text = excerpt(plain(text), 2 * TEXT_CHARACTERS, essential) if essential else text[: TEXT_CHARACTERS + 1]
    return Item(
        title, text, link, shown.subscription_id, shown.document_id, frozenset(essential), searches, matched, is_hit
    )
