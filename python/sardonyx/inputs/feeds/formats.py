"""The versions of RSS and Atom: their namespaces, roots and entries."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from sardonyx import _core

Prefixes = Mapping[str, str | tuple[str, ...]]

EXTENSIONS = {
    "atom": "http://www.w3.org/2005/Atom",
    "cap": "urn:oasis:names:tc:emergency:cap:1.2",
    "content": "http://purl.org/rss/1.0/modules/content/",
    "dc": "http://purl.org/dc/elements/1.1/",
    "gd": "http://schemas.google.com/g/2005",
    "gdacs": "http://www.gdacs.org",
    "geo": "http://www.w3.org/2003/01/geo/wgs84_pos#",
    "georss": "http://www.georss.org/georss",
    "itunes": "http://www.itunes.com/dtds/podcast-1.0.dtd",
    "media": "http://search.yahoo.com/mrss/",
    "rdf": "http://www.w3.org/1999/02/22-rdf-syntax-ns#",
    "slash": "http://purl.org/rss/1.0/modules/slash/",
    "thr": "http://purl.org/syndication/thread/1.0",
    "yt": "http://gdata.youtube.com/schemas/2007",
}
"""What the customary prefixes mean."""

NAMESPACES: Prefixes = {
    **EXTENSIONS,
    "atom": (EXTENSIONS["atom"], "http://purl.org/atom/ns#"),
    "rss": (
        "",
        "http://purl.org/rss/1.0/",
        "http://my.netscape.com/rdf/simple/0.9/",
        "http://channel.netscape.com/rdf/simple/0.9/",
        "http://purl.org/net/rss1.1#",
        "http://backend.userland.com/rss2",
        "http://blogs.law.harvard.edu/tech/rss",
    ),
}
ROOTS = {"rss": "/rss:rss | /rdf:RDF[rss:channel] | /rss:Channel[@rdf:about]", "atom": "/atom:feed"}
ENTRIES = {
    "rss": "/rss:rss//rss:item[not(ancestor::rss:item)] | /rdf:RDF/rss:item | /rss:Channel/rss:items/rss:item",
    "atom": "/atom:feed/atom:entry",
}


def evaluate(document: _core.Document, xpath: str, context: str | None = None, prefixes: Prefixes = NAMESPACES) -> Any:
    """The value of an XPath, by default with the prefixes of feeds."""
    return document.evaluate(xpath, prefixes, context=context)


def format_of(document: _core.Document) -> str | None:
    """`rss` or `atom`; None for other XML."""
    return next((name for name, root in ROOTS.items() if evaluate(document, f"boolean({root})")), None)
