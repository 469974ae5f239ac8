"""Subscriptions beyond XPath 1.0, and documents for them, that every way to run is tried with."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from sardonyx import Document, Subscription

NOON = datetime(2020, 5, 1, 12, tzinfo=UTC)
HOUR = timedelta(hours=1)
SENT = "<m><sent>2020-05-01T13:30:00+02:00</sent></m>"
"""Half an hour before `NOON`."""

FRESH = Subscription("fresh", "/m[xs:dateTime(sent) > current-dateTime() - xs:dayTimeDuration('PT1H')]", "xpath3")
NOW = Subscription("now", "for $m in /m[sent] return <now>{current-dateTime()}</now>", "xquery")
FILTERS = (
    FRESH,
    Subscription("case", "/m[contains(lower-case(title), 'python')]"),
    Subscription("ending", "/m[ends-with(title, 'York') and not(exists(price))]"),
    Subscription("large", "/m[price > 100]", "xpath3"),
    Subscription("pattern", "/m[matches(title, '^new\\s+\\w+$', 'i')]"),
    Subscription("plain", "/m[title = 'New York']", "xpath3"),
    Subscription("search", """/m[sx:search(*, 'python "new york" -snake OR yörksh*', 'prefixes')]"""),
    Subscription("sum", "/m[xs:decimal(price) + 0.2 eq 0.3]", "xpath3"),
    Subscription("words", "/m[sx:contains-words(title, 'new york')]"),
)
DOCUMENTS = (
    Document("1", SENT, arrival=NOON),
    Document("2", SENT, timestamp=NOON, arrival=NOON + HOUR),
    Document("3", "<m><title>PYTHON in New-York</title><price>1e3</price></m>", arrival=NOON),
    Document("4", "<m><title>New York</title></m>", arrival=NOON),
    Document("5", "<m><title>Renew Yorkshire</title><price>0.1</price></m>", arrival=NOON),
)
EXPECTED = [
    ["fresh"],
    [],
    ["case", "large", "search", "words"],
    ["ending", "pattern", "plain", "words"],
    ["search", "sum"],
]
"""The `FILTERS` that each of `DOCUMENTS` satisfies."""
