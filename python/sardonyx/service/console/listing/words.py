"""`Words`: decides whether a document contains the user's search words."""

from __future__ import annotations

import html
import re
import unicodedata

from sardonyx import _core
from sardonyx.errors import DocumentError
from sardonyx.inputs.encoding import as_text
from sardonyx.service.rules import readings_of

__all__ = ["Words"]

_DASHES = re.compile("[\u2010-\u2015\u2212]")
_ATTRIBUTE = re.compile(r' (?!xmlns[:=])[^ ="]+="([^"]*)"')
"""An attribute's value in canonical XML, where text has no quotation marks."""
_LEADING_ZERO = re.compile(r"-?0[0-9]")


def _folded(text: str) -> str:
    return text.lower() if text.isascii() else _DASHES.sub("-", unicodedata.normalize("NFC", text).casefold())


def _spellings(word: str) -> set[str]:
    """An amount may be typed as in the rule form, or as the page shows it: 1,200.50 finds 1200.5.

    >>> sorted(_spellings("3.000,50")), sorted(_spellings("1,200")), _spellings("007")
    (['3.000,50', '3000.5'], ['1,200', '1200'], {'007'})
    """
    if _LEADING_ZERO.match(word) or not (readings := readings_of(word)):
        return {word}
    plain = min(readings, key=len)  # of two readings, the one with a separator of thousands
    return {word, plain.removesuffix("0") if "." in plain else plain}


class Words:
    """All words must occur in the values of a document, also as parts of words, in any case.

    >>> payload = "<bill to='M&#252;ller &amp; Co'><sum>1200.5</sum></bill>".encode()
    >>> [Words(text).are_in("R-17", payload) for text in ("MÜLLER & co", "r-17 1,200.50", "sum")]
    [True, True, False]
    """

    def __init__(self, text: str) -> None:
        self._words = [_spellings(word.strip('"') or word) for word in _folded(text).split()]

    def are_in(self, name: str, payload: bytes) -> bool:
        """Whether a document has the words in its name or its values. If it is malformed, its markup counts too."""
        source = as_text(payload).replace("\0", "")
        text = f"{source}\n{html.unescape(source)}" if "&" in source else source
        is_in_source = self._are_in_text(f"{name}\n{text}")
        if not (is_in_source or "<!ENTITY" in source or "\\" in source):  # entities and JSON's escapes hide words
            return False
        try:
            tree = _core.Document.parse(payload, {"json_documents": True})
            values = str(tree.evaluate("string(/)"))
            values = f"{name}\n{values}\n{html.unescape(values)}"
            if self._are_in_text(values):
                return True
            attributes = "\n".join(_ATTRIBUTE.findall(tree.canonical().decode()))
        except DocumentError:
            return is_in_source
        return self._are_in_text(f"{values}\n{html.unescape(attributes)}")

    def _are_in_text(self, text: str) -> bool:
        folded = _folded(text)
        return all(any(spelling in folded for spelling in word) for word in self._words)
