"""Inserting documents into a store, and reading what came of them."""

from __future__ import annotations

import re
from collections.abc import Iterable
from xml.sax.saxutils import escape

from sardonyx import Document
from sardonyx.store import Store
from tests.support.generators.mixed import DECLARATION


def insert(store: Store, documents: Iterable[Document]) -> None:
    """Insert documents as any program would, in one transaction."""
    with store.writing() as connection:
        for document in documents:
            payload = document.payload.encode() if isinstance(document.payload, str) else document.payload
            connection.exec_driver_sql(
                "INSERT INTO document (document_id, stream, payload) VALUES (%s, %s, %s)",
                (document.document_id, document.stream or "", payload),
            )


def notified(store: Store) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for _, news in store.notifications(limit=1_000_000):
        found.setdefault(news.document_id, []).append(news.subscription_id)
    return {name: sorted(ids) for name, ids in found.items()}


def letters(store: Store) -> list[tuple[str, ...]]:
    with store.reading() as connection:
        return [tuple(row) for row in connection.exec_driver_sql("SELECT kind, subscription_id FROM dead_letter")]


def plain(text: str) -> str:
    """A document without that to which libxml2 gives other answers, as docs/guides/relational.md lists it."""
    text = DECLARATION.sub("", text)
    # Comparing an element with a text, it takes what a comment says for text if only one character is before it.
    text = re.sub(r"<!--.*?-->", "<!---->", text, flags=re.DOTALL)
    text = re.sub(r"<\?(\w+) .*?\?>", r"<?\1?>", text, flags=re.DOTALL)
    text = re.sub(r"<!\[CDATA\[(.*?)\]\]>", lambda found: escape(found[1]), text, flags=re.DOTALL)
    # Elements that an entity stands for.
    text = text.replace("&m;", "y<b k='7'>&e;</b>x")
    # Attributes that the DTD gives by default.
    return re.sub(r"""(CDATA|NMTOKEN) (["']).*?\2""", r"\1 #IMPLIED", text)
