"""Look-alike characters in queries: typographic quotes, special spaces and unnormalised Unicode.

Word processors and web pages put them there. Queries compare code points, so they are reported and never replaced.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator

lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from sardonyx._core import query_summary
from sardonyx.errors import SardonyxError

__all__ = ["add_hint", "explain_miss", "suspects", "warning"]

_PLAIN = {
    **dict.fromkeys("‘’‚‛´′＇", "'"),
    **dict.fromkeys("“”„‟«»″＂", '"'),
    **dict.fromkeys("\u00a0\u2002\u2003\u2007\u2009\u200a\u202f\u3000", " "),
    **dict.fromkeys("\u00ad\u200b\u200e\u200f\u2060\ufeff", ""),
    **dict.fromkeys("‐‑–—−", "-"),
}
_KINDS = {
    "'": "a typographic quote",
    '"': "a typographic quote",
    " ": "a special space",
    "": "an invisible character",
    "-": "a typographic dash",
}
_FOLD = str.maketrans(_PLAIN)
_MISLEADING = re.compile("[‘’‚“”„＇＂\u00a0\u2007\u202f\u00ad\u200b\u2060\ufeff]")
"""Those worth a warning in a valid query; the others are usually meant."""
_UNUSUAL = r"[^\x00-\x9f\xa1-\xac\xae-\x{2ff}\x{400}-\x{482}\x{4e00}-\x{9fff}]"
"""RE2 prefilter: text without such a character is in NFC and has nothing misleading."""
_COMPARED_BYTES = 1 << 20
_COMPARED_LITERALS = 100


def _named(character: str) -> str:
    return f"U+{ord(character):04X} {unicodedata.name(character, '')}".rstrip()


def _described(character: str) -> str:
    return f"{_KINDS[_PLAIN[character]]} ({_named(character)})"


def _remedy(character: str) -> str:
    plain = _PLAIN[character]
    return {"": "delete it", " ": "type a plain space instead"}.get(plain, f"type {plain} instead")


def add_hint(error: SardonyxError, query: str | None) -> SardonyxError:
    """Extend the message of a syntax error that a look-alike character probably caused; returns the same error."""
    if error.kind != "query_syntax" or query is None or query.isascii():
        return error
    lines = query.split("\n")
    line = lines[min(error.line or 1, len(lines)) - 1]
    at = (error.column or 1) - 1
    candidates = line[at : at + 1]
    if query.count("'") % 2 or query.count('"') % 2:
        # A literal that one of them was meant to close swallows text, so the error lies elsewhere.
        candidates += "".join(each for each in query if _PLAIN.get(each) in ("'", '"'))
    if found := next((each for each in candidates if each in _PLAIN), None):
        error.message += f"; the query has {_described(found)}: {_remedy(found)}"
        error.args = (error.message,)
    return error


def warning(query: str, language: str | None = None) -> str | None:
    """Why a valid query may miss text that looks the same, or None.

    >>> warning("//city[. = 'Köln']"), warning("//city[. = 'Ko\\u0308ln']")[:38]
    (None, 'the query has unnormalised Unicode (U+')
    """
    if query.isascii():
        return None
    if "sx:" in query:
        # Searches see only words, whatever their normal form and the characters between them.
        for literal in query_summary(query, language)["searched"][:_COMPARED_LITERALS]:
            query = query.replace(literal, "''", 1)
    causes = []
    if not unicodedata.is_normalized("NFC", query):
        composed = unicodedata.normalize("NFC", query)
        at = next(at for at, pair in enumerate(zip(query, composed, strict=False)) if pair[0] != pair[1])
        at += unicodedata.is_normalized("NFC", query[at])  # then the mark after it is the cause
        causes.append(f"unnormalised Unicode ({_named(query[at])}): convert it to NFC")
    if found := _misleading(query, language):
        causes.append(f"{_described(found)}: {_remedy(found)}")
    return f"the query has {'; and '.join(causes)}, unless documents have the same code points" if causes else None


def _misleading(query: str, language: str | None) -> str | None:
    """The first look-alike character in a string literal or a name, unless the query uses `translate()`."""
    if not _MISLEADING.search(query):
        return None
    summary = query_summary(query, language)
    # Names may have U+FEFF and full-width quotes, so what looks like a string may be a step.
    found = _MISLEADING.search("".join([*(value for _, value in summary["strings"]), *summary["names"]]))
    return found[0] if found and {"translate", "fn:translate"}.isdisjoint(summary["functions"]) else None


def suspects(table: pa.Table) -> Iterator[tuple[int, str]]:
    """The rows of a table of subscriptions that get a `warning`, each with it."""
    queries = table["query"]
    if pc.all(pc.string_is_ascii(queries)).as_py() is not False:
        return
    languages = table["language"] if "language" in table.column_names else None
    rows = pc.indices_nonzero(pc.match_substring_regex(queries, _UNUSUAL))
    for row, query in zip(rows.to_pylist(), queries.take(rows).to_pylist(), strict=True):
        if found := warning(query, None if languages is None else languages[row].as_py()):
            yield row, found


def explain_miss(query: str, language: str, payload: bytes | str = "") -> tuple[str, ...]:
    """Look-alike characters that may be why a query missed: in the query, or in the start of a UTF-8 document."""
    if found := warning(query, language):
        return (found,)
    start = payload[:_COMPARED_BYTES]
    text = start if isinstance(start, str) else str(start, "utf-8", "replace")
    if text.isascii() and query.isascii():
        return ()
    composed = unicodedata.normalize("NFC", text)
    folded = composed.translate(_FOLD)
    return tuple(
        f"the document has {literal} only "
        + ("in unnormalised Unicode" if value in composed else "with other quotes, spaces or dashes")
        + ", and queries compare code points"
        for literal, value in dict.fromkeys(query_summary(query, language)["strings"][:_COMPARED_LITERALS])
        if value not in text and value.translate(_FOLD) in folded
    )
