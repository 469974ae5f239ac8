"""The answers of composed shapes, against `naive` and the definition of joins.

The definition evaluates conditions with libxml2, which lacks `xpath3`. So each condition of a join is replaced with
a call of an extension function, which asks the unshared evaluator.
"""

import re
from collections import Counter
from collections.abc import Sequence
from datetime import timedelta
from typing import Any

from lxml import etree

from sardonyx import Document, _core
from sardonyx.model import to_microseconds
from tests.support.drivers.composed import Population
from tests.support.generators.composed.documents import NOW, damaged, document, events
from tests.support.generators.composed.slots import Shape
from tests.support.oracles import join_reader
from tests.support.oracles.join_queries import Message, Subscription
from tests.support.oracles.joins import Definition

_END = NOW + timedelta(days=9)
_LIST = re.compile(r"(\w+) = \(('\w*'(?:, '\w*')*)\)")
_BLOCK_CONDITION = re.compile(r"(?<=->r\d\[)(?!@?\w+->).*?(?=\]\[@?\w+->)")
_WHERE = re.compile(r"(?<= WHERE )[^}]*(?=,[^,}]*\})")


def _holds(context: Any, encoded: str, *records: list[Any]) -> bool:
    """Whether a block's condition holds for one record, or a `WHERE` for the records `$r0`, `$r1` and so on."""
    condition, elements = bytes.fromhex(encoded).decode(), [record for (record,) in records]
    if len(elements) == 1:
        tree = elements[0].getroottree()
        return bool(_core.evaluate_xpath3(f"{tree.getpath(elements[0])}[{condition}] ! 1", etree.tostring(tree)))
    bindings = ", ".join(f"$r{number} := /all/*[{number + 1}]" for number in range(len(elements)))
    payload = b"<all>" + b"".join(map(etree.tostring, elements)) + b"</all>"
    return bool(_core.evaluate_xpath3(f"let {bindings} return 1[{condition}]", payload))


etree.FunctionNamespace(None)["holds-in-xpath3"] = _holds


def _for_libxml2(query: str) -> str:
    def where(found: re.Match[str]) -> str:
        condition = re.sub(r"\$([a-z]{2,})(\d)", r"$r\2/\1", found[0]).replace("/status", "/@status")
        records = ", ".join(f"$r{block}" for block in range(found.string.count("->r", 0, found.start()) + 1))
        return f"holds-in-xpath3('{condition.encode().hex()}', {records})"

    query = _BLOCK_CONDITION.sub(lambda found: f"holds-in-xpath3('{found[0].encode().hex()}', .)", query)
    query = _WHERE.sub(where, query)
    return _LIST.sub(lambda found: f"({found[1]} = {found[2].replace(', ', f' or {found[1]} = ')})", query)


def _join_rows(shape: Shape, notifications: Sequence[Any]) -> Counter[Any]:
    """A quiet period chooses among simultaneous results by their ids, so only their latest document is compared."""
    is_quiet = "QUIET" in shape.template
    return Counter(
        (item.subscription_id, item.kind, max(item.documents) if is_quiet else tuple(item.documents))
        for item in notifications
    )


def _defined_joins(shape: Shape, count: int, documents: Sequence[Document]) -> Counter[Any]:
    definition = Definition()
    definition.minds_ties = False
    for number, query in enumerate(shape.queries(count)):
        definition.register(Subscription(str(number), join_reader.read(_for_libxml2(query))))
    for item in documents:
        definition.publish([Message(item.document_id, item.stream, to_microseconds(item.timestamp), item.payload)])
    definition.advance(to_microseconds(_END))
    return _join_rows(shape, definition.notifications())


def _joins(shape: Shape, count: int, documents: Sequence[Document]) -> Counter[Any]:
    broker = Population(shape, count).broker
    reports = [broker.publish_many(documents), broker.advance(_END)]
    assert not any(report.dead_letters for report in reports), f"{shape}\n{reports}"
    return _join_rows(shape, [notification for report in reports for notification in report])


def _matches(shape: Shape, count: int, payloads: list[str], **settings: str) -> Counter[Any]:
    report = Population(shape, count, **settings).broker.match_batch(payloads, arrival=NOW)
    failures = report.errors.select(["document", "subscription_id", "kind"])
    return Counter(
        (row["subscription_id"], *row.values()) for table in (report.matches, failures) for row in table.to_pylist()
    )


def assert_answers_agree(shape: Shape, count: int, stream: Sequence[Document] | None = None) -> list[int]:
    """Compare the answers and errors of a population with the oracle's. Returns their number for each subscription.

    Joins get the documents of `stream`. Other languages also get orders with missing, malformed and repeated values.
    """
    if shape.language == "xscl":
        stream = stream or events(21, lines=2, keys=2, gap=timedelta(seconds=30))
        expected, actual = _defined_joins(shape, count, stream), _joins(shape, count, stream)
    else:
        payloads = [document(0, 12), document(1, 1), document(2, 0), *(damaged(shape.seed + step) for step in (0, 1))]
        expected = _matches(shape, count, payloads, matcher="naive", strategy="naive")
        actual = _matches(shape, count, payloads)
    missing, surplus = list(expected - actual), list(actual - expected)
    assert not missing and not surplus, f"{shape}\nmissing: {missing[:5]}\nsurplus: {surplus[:5]}"
    answers = Counter(row[0] for row in expected.elements())
    return [answers[str(number)] for number in range(count)]
