"""Names the likely cause when a query is refused, or is valid but was probably written by mistake."""

from __future__ import annotations

import re

lazy import pyarrow as pa
lazy import pyarrow.compute as pc

from sardonyx._core import query_summary
from sardonyx.errors import SardonyxError
from sardonyx.losses import LossLog
from sardonyx.model import FILTER_LANGUAGES
from sardonyx.subscriptions import typography
from sardonyx.system.arrays import array_of, scalar_of

__all__ = ["add_hints", "log_mistake", "log_mistakes"]

_LIKE_QUERY = r"^\s*\.?/|\w\[.+\]"
_MOST_SUSPECTS = 1000
_SEARCHED_CHARACTERS = 2000
_FOREIGN_SYNTAX = {
    r"==|&&|\|\|": "XPath writes `=`, `and` and `or`",
    r"(^|[/\[@])\{[^{}]*:[^{}]*\}\w": "for lxml's {uri}name, write prefix:name and bind the prefix in `namespaces`",
}
_WITHOUT_BRACES = (
    r"<[A-Za-z_][^<>{}$]*(?:>[^<>{}$]*(\$[A-Za-z_][^<>{}]*)</"  # <n>$o/name</n>
    r"|>\s*((?:[\w-]+\(/|//)[^<>{}.]+)</"  # <n>count(//item)</n>
    r"""|=["'](\$[A-Za-z_][^"']*))"""  # <n id="$o/@id"/>
)
_LIKE_ID = re.compile(r"[\w .:@-]+")
_LIKE_XQUERY = re.compile(r"\s*(<[^\W\d]|(for|let)\s+\$|declare\s+\w|xquery\s+version\b)")


def add_hints(error: SardonyxError, query: str | None, language: str | None) -> SardonyxError:
    """Extend the message if the query is in another language, is swapped with its id, or has a look-alike character."""
    if cause := _likely_cause(error, query or "", language or "xpath"):
        error.message += f"; {cause}"
        error.args = (error.message,)
    return typography.add_hint(error, query)


def _likely_cause(error: SardonyxError, query: str, language: str) -> str | None:
    if _are_swapped(str(error.subscription_id or ""), query):
        return "the id and the query look swapped: the id comes first"
    if error.kind not in ("query_syntax", "not_xpath_1") or language == "xscl":
        return None
    if query_summary(query, "xscl")["has_join_operator"]:
        return "the query looks like a join, which needs the language `xscl`"
    if language != "xquery" and _LIKE_XQUERY.match(query) and "is valid in" not in error.message:
        return "the query looks like a transformation, which needs the language `xquery`"
    return next((advice for sign, advice in _FOREIGN_SYNTAX.items() if re.search(sign, query)), None)


def _are_swapped(subscription_id: str, query: str) -> bool:
    return bool(_LIKE_ID.fullmatch(query) and re.search(_LIKE_QUERY, subscription_id))


def _copied_expression(query: str) -> str | None:
    """A path, or a variable of the query, that stands in a constructor without braces."""
    for found in re.finditer(_WITHOUT_BRACES, re.sub(r"(?s)\(:.*?:\)", "", query)):
        variable = re.match(r"\$(\w+)", text := "".join(found.groups("")))
        if variable is None or re.search(rf"\${variable[1]}(\s+(in|at|as)\b|\s*:=)|->\s*{variable[1]}\b", query):
            return text
    return None


def log_mistake(subscription_id: str, query: str, language: str | None, losses: LossLog) -> None:
    """Warn of a valid subscription whose id and query look swapped, or whose query probably means something else."""
    if _are_swapped(subscription_id, query):
        losses.mistake("swapped", subscription_id, query)
    elif (language or "xpath") in FILTER_LANGUAGES:
        return
    elif expression := _copied_expression(query[:_SEARCHED_CHARACTERS]):
        losses.mistake("no_braces", subscription_id, expression[:200])


def log_mistakes(ids: pa.ChunkedArray, table: pa.Table, skipped: frozenset[int], losses: LossLog) -> None:
    """`log_mistake` for the first suspects in a table of subscriptions with these `ids`, except the `skipped` rows."""
    if not any(map(losses.wants, ("swapped", "no_braces"))):
        return
    queries = table["query"]
    is_unusual = pc.invert(pc.starts_with(queries, "/"))
    languages = (
        table["language"].fill_null(scalar_of("xpath", pa.string())) if "language" in table.column_names else None
    )
    if (
        languages is not None
        and not pc.all(is_filter := pc.is_in(languages, array_of(FILTER_LANGUAGES, pa.string()))).as_py()
    ):
        is_unusual = pc.if_else(is_filter, is_unusual, pc.match_substring_regex(queries, _WITHOUT_BRACES))
    for row in pc.indices_nonzero(is_unusual)[:_MOST_SUSPECTS].to_pylist():
        if row not in skipped:
            log_mistake(ids[row].as_py(), queries[row].as_py(), languages and languages[row].as_py(), losses)
