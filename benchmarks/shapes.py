"""What a document costs with many subscriptions of one shape, of which few or none match: each shape on its own.

The shapes of this file are what people ask for in forums, in the guides of formats such as CAP, UBL, ISO 20022 and
NITF, and in the use cases of XQuery. Each is a query with a number in it, so that no two subscriptions are equal. Those
of `everyday_shapes.py` and `costly_shapes.py` draw several constants each, and are measured at two sizes.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count as numbers
from random import Random

from benchmarks.costly_shapes import COSTLY_SHAPES
from benchmarks.data import table
from benchmarks.everyday_shapes import EVERYDAY_SHAPES, EverydayShape
from benchmarks.measure import Figure
from benchmarks.population import bare_parse
from sardonyx import Broker, Document

__all__ = ["DOCUMENT", "SHAPES", "run"]

DOCUMENT = b"""<?xml version="1.0" encoding="UTF-8"?>
<alert id="A-1" xml:lang="en">
  <identifier>urn:oid:2.49.0.1.840.0.1a2b3c</identifier>
  <sender>w-nws.webmaster@example.org</sender>
  <sent>2026-05-04T10:15:00-05:00</sent>
  <status>Actual</status><msgType>Alert</msgType><scope>Public</scope>
  <info>
    <language>en-US</language><category>Met</category><event>Flood Warning</event>
    <urgency>Immediate</urgency><severity>Severe</severity><certainty>Observed</certainty>
    <effective>2026-05-04T10:15:00-05:00</effective><expires>2026-05-05T10:15:00-05:00</expires>
    <headline>Flood Warning issued for  the Green River until Tuesday morning</headline>
    <description>The river was at 21.3 feet. Flood stage is 19 feet. It will fall below that tonight.</description>
    <parameter><valueName>stage</valueName><value>21.3</value></parameter>
    <parameter><valueName>crest</valueName><value>22.1</value></parameter>
    <parameter><valueName>VTEC</valueName><value>/O.EXT.KLMK.FL.W.0042/</value></parameter>
    <resource size="20480"><mimeType>image/png</mimeType><uri>https://example.org/a/gauge.png</uri></resource>
    <resource size="1024"><mimeType>text/html</mimeType><uri>https://example.org/a/index.html</uri></resource>
    <area>
      <areaDesc>Greene County</areaDesc><polygon>38.47,-87.14 38.34,-87.23 38.19,-87.34 38.47,-87.14</polygon>
      <geocode><valueName>SAME</valueName><value>018055</value></geocode>
      <geocode><valueName>UGC</valueName><value>INC055</value></geocode>
    </area>
    <area>
      <areaDesc>Knox County</areaDesc><polygon>38.90,-87.50 38.50,-87.60 38.40,-87.40 38.90,-87.50</polygon>
      <geocode><valueName>SAME</valueName><value>018083</value></geocode>
    </area>
  </info>
</alert>
"""

_LOWER = "'ABCDEFGHIJKLMNOPQRSTUVWXYZ', 'abcdefghijklmnopqrstuvwxyz'"

SHAPES: dict[str, str] = {
    # Paths and values.
    "path that is not there": "/alert/info/part{n}",
    "element anywhere": "//part{n}",
    "element = text": "/alert/info/event = 'Event {n}'",
    "element = number": "//value = {n}000",
    "attribute = text": "//resource[@size = '{n}x']/uri",
    "two conditions": "//geocode[valueName = 'SAME' and value = 'x{n}']",
    "three conditions": "//info[severity = 'Severe'][urgency = 'Immediate'][event = 'Event {n}']",
    "conditions in two places": "//info[event = 'Flood Warning']/area[areaDesc = 'County {n}']",
    "range": "//resource[@size > 1{n}00000]",
    "two ranges": "//resource[@size > {n}000 and @size < {n}001]",
    "range of a named parameter": "//parameter[valueName = 'stage' and value > 10{n}]",
    "one or the other": "//info[event = 'Event {n}' or category = 'C{n}']",
    "one of three": "//event[. = 'A{n}' or . = 'B{n}' or . = 'C{n}']",
    "not one, but another": "//info[not(severity = 'Minor') and event = 'Event {n}']",
    "not equal and equal": "//geocode[valueName != 'UGC' and value = 'x{n}']",
    "text()": "//areaDesc[text() = 'County {n}']",
    # Text functions.
    "contains": "//headline[contains(., 'word{n}')]",
    "contains, of a child": "//info[contains(headline, 'word{n}')]",
    "contains, all text": "contains(/, 'word{n}')",
    "contains, any element": "//*[contains(text(), 'word{n}')]",
    "starts-with": "//value[starts-with(., 'x{n}')]",
    "normalize-space =": "//headline[normalize-space(.) = 'Headline {n}']",
    "normalize-space of a child =": "//info[normalize-space(headline) = 'Headline {n}']",
    "normalize-space contains": "//headline[contains(normalize-space(.), 'word{n}')]",
    "case ignored": f"//info[contains(translate(headline, {_LOWER}), 'word{{n}}')]",
    "case ignored, equal": f"//event[translate(., {_LOWER}) = 'event {{n}}']",
    "ends-with": "//uri[substring(., string-length(.) - 3) = 'x{n}']",
    "substring": "//sent[substring(., 1, 10) = '{n}']",
    "substring-after": "//uri[substring-after(., '://') = 'host{n}']",
    "substring-before": "//sender[substring-before(., '@') = 'user{n}']",
    "string-length": "//headline[string-length(.) > 1{n}00]",
    "string() =": "string(//event) = 'Event {n}'",
    "concat": "//geocode[concat(valueName, ':', value) = 'SAME:x{n}']",
    # Names.
    "local-name": "//*[local-name() = 'part{n}']",
    "local-name and text": "//*[local-name() = 'event' and . = 'Event {n}']",
    "local-name path": "/*[local-name() = 'alert']/*[local-name() = 'info']/*[local-name() = 'part{n}']",
    "name": "//*[name() = 'p:part{n}']",
    "namespace-uri": "//*[namespace-uri() = 'urn:x{n}']",
    "attribute by local-name": "//@*[local-name() = 'part{n}']",
    # Numbers and counts.
    "arithmetic": "//parameter[value * 2 > 1{n}00]",
    "sum": "sum(//resource/@size) > 1{n}00000",
    "count": "count(//area) > 1{n}",
    "count of a child": "//info[count(area) = 1{n}]",
    "difference of two": "//info[resource[1]/@size - resource[2]/@size > 1{n}00000]",
    "number()": "//value[number(.) = {n}000]",
    "round": "//value[round(.) = {n}000]",
    # Positions and other axes.
    "first one =": "//info/area[1][areaDesc = 'County {n}']",
    "first one in a path =": "//info[area[1]/areaDesc = 'County {n}']",
    "last one =": "//info[area[last()]/areaDesc = 'County {n}']",
    "position": "//area[1{n}]",
    "parent": "//area[../event = 'Event {n}']",
    "ancestor": "//polygon[ancestor::info/event = 'Event {n}']",
    "following sibling": "//valueName[. = 'stage']/following-sibling::value[. = 'x{n}']",
    "preceding sibling": "//value[preceding-sibling::valueName = 'name{n}']",
    "value after a label": "//valueName[. = 'name{n}']/following-sibling::value",
    "text of any child": "//info[* = 'Text {n}']",
    "attribute of any name": "//*[@* = 'x{n}']",
    "two documents' parts": "//area[areaDesc = //info/event and geocode/value = 'x{n}']",
    "union": "(//event | //headline) = 'Event {n}'",
    # Transformations.
    "XQuery: where =": "for $i in //info where $i/event = 'Event {n}' return <e>{{$i/headline}}</e>",
    "XQuery: where and": (
        "for $g in //geocode where $g/valueName = 'SAME' and $g/value = 'x{n}' return <g>{{$g/value}}</g>"
    ),
    "XQuery: condition in a path": "for $i in //info[event = 'Event {n}']/area return <a>{{$i/areaDesc}}</a>",
    "XQuery: path alone": "//info[event = 'Event {n}']/headline",
    "XQuery: where range": "for $r in //resource where $r/@size > 1{n}00000 return $r/uri",
    "XQuery: where two ranges": (
        "for $r in //resource where $r/@size > {n}000 and $r/@size < {n}001 return <r>{{$r/uri}}</r>"
    ),
    "XQuery: where or": (
        "for $i in //info where $i/event = 'Event {n}' or $i/category = 'C{n}' return <e>{{$i/headline}}</e>"
    ),
    "XQuery: where contains": "for $i in //info where contains($i/headline, 'word{n}') return $i/event",
    "XQuery: where count": "for $i in //info where count($i/area) > 1{n} return $i/event",
    "XQuery: where lower-case": "for $i in //info where lower-case($i/event) = 'event {n}' return $i/event",
    "XQuery: let and where": (
        "for $i in //info let $a := $i/area where $a/areaDesc = 'County {n}' return <c>{{$a/areaDesc}}</c>"
    ),
    "XQuery: if": "for $i in //info return if ($i/event = 'Event {n}') then <e/> else ()",
    "XQuery: some": "for $i in //info where some $a in $i/area satisfies $a/areaDesc = 'x{n}' return $i/event",
}
"""Queries with `{n}` for the number; braces are doubled."""

_BAR = 10.0
"""How many times the bare parse 100,000 subscriptions may cost, for nine shapes in ten."""


_DRAWN_BAR, _RANGE_BAR, _GROWTH_BAR = 100.0, 20.0, 4.0
"""The bars for 10,000 subscriptions with drawn constants: any, those that a range can express, ten times as many."""


def cpu_us(work: Callable[[], object], seconds: float = 0.25) -> float:
    """CPU time of some work, in microseconds: the least of several rounds."""
    work()
    rounds, least, began = 1, float("inf"), time.perf_counter()
    while time.perf_counter() - began < seconds:
        start = time.process_time()
        for _ in range(rounds):
            work()
        spent = time.process_time() - start
        least = min(least, spent / rounds)
        if spent < 0.01:
            rounds *= 2
    return least * 1e6


def _parse_us(documents: list[bytes]) -> float:
    return cpu_us(bare_parse(documents)) / len(documents)


def drawn_us(shape: EverydayShape, count: int, documents: list[bytes]) -> tuple[float, float]:
    """CPU time in microseconds, and matches, for each document with so many subscriptions of a shape."""
    broker, random = Broker(), Random(shape.name)
    queries = [shape.query(random) for _ in range(count)]
    report = broker.register_many(table(queries).append_column("language", [[shape.language] * count]))
    assert not report.refused, (shape.name, report.refused[:1])
    # Documents are a day apart, so that the state of joins stays as small as their windows.
    days = ((f"d{number}", datetime(2026, 5, 4, tzinfo=UTC) + timedelta(days=number)) for number in numbers())

    def work() -> int:
        if shape.language == "xscl":
            batch = [Document(name, text, timestamp=day) for text, (name, day) in zip(documents, days, strict=False)]
            return len(broker.publish_many(batch, threads=1))
        matched = broker.match_batch(documents, threads=1)
        assert not matched.errors.num_rows, shape.name
        return int(matched.matches.num_rows)

    return cpu_us(work) / len(documents), work() / len(documents)


def drawn_figures(shape: EverydayShape, full: bool) -> Iterator[Figure]:
    """A shape with 10,000 subscriptions, and if `full` how its cost grows up to 100,000."""
    random = Random(0)
    documents = [shape.document(random).encode() for _ in range(50)]
    taken, matches = drawn_us(shape, 10_000, documents)
    bar = _RANGE_BAR if shape.is_range else _DRAWN_BAR
    details = {"us": taken, "matches": matches}
    yield Figure("shapes", shape.name, taken / _parse_us(documents), "times the bare parse", bar, details=details)
    if full:
        more, matches = drawn_us(shape, 100_000, documents)
        name, details = f"{shape.name}: ten times the subscriptions", {"us": more, "matches": matches}
        yield Figure("shapes", name, more / taken, "times the cost", _GROWTH_BAR, details=details)


def run(full: bool) -> Iterator[Figure]:
    """Each shape alone, and how many of those with one number keep to the bar."""
    for drawn in COSTLY_SHAPES + EVERYDAY_SHAPES:
        yield from drawn_figures(drawn, full)
    count = 100_000 if full else 20_000
    bare = _parse_us([DOCUMENT] * 100)
    within = 0
    for shape, query in SHAPES.items():
        broker = Broker()
        language = "xquery" if shape.startswith("XQuery") else "xpath"
        queries = [query.format(n=number) for number in range(count)]
        report = broker.register_many(table(queries).append_column("language", [[language] * count]))
        assert not report.refused, (shape, report.refused[:1])
        taken = cpu_us(partial(broker.match, DOCUMENT))
        assert not broker.match(DOCUMENT), shape
        within += taken <= _BAR * bare
        yield Figure("shapes", shape, taken / bare, "times the bare parse", details={"ns_each": taken * 1000 / count})
    yield Figure("shapes", f"at most {_BAR:g} times the bare parse", within / len(SHAPES), "", bar=0.9, at_least=True)
