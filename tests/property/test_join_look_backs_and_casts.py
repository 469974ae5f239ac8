"""Look-backs and unreadable values on busy keys: a restarted broker and hash buckets against brute force."""

from collections import Counter
from datetime import UTC, datetime, timedelta
from random import Random
from typing import NamedTuple

import pytest

pytest.importorskip("pyspark")
from sardonyx import Document, JoinSettings, Subscription
from sardonyx.model import to_microseconds
from tests.property.profiles import SEED, rounds
from tests.support.drivers.join_buckets import Cluster, Oracle

START = datetime(2026, 5, 1, tzinfo=UTC)
SETTINGS = JoinSettings(lateness="6 s", grace="0 s")


class Event(NamedTuple):
    name: str
    kind: str
    key: int
    second: int
    size: int
    value: str

    def document(self):
        xml = f"<{self.kind} key='{self.key}' size='{self.size}' value='{self.value}'/>"
        return Document(self.name, xml, "S", START + timedelta(seconds=self.second))


class Rule(NamedTuple):
    awaited: str
    looks_back: bool
    window: int
    size: int
    value: int
    is_in_block: bool

    def query(self):
        test = f"xs:integer(@value) > {self.value} and @size > {self.size}"
        where, block = ("", f"[{test}]") if self.is_in_block else (f"WHERE {test}", "[@value->value][@size->size]")
        operator, lower = ("PRECEDED", "") if self.looks_back else ("FOLLOWED", "1 s TO ")
        link = f"{{a = b {where.replace('@', '')}, {lower}{self.window} s}}"
        return f"S/m[@key->a] NOT {operator} BY{link} S/{self.awaited}{block}[@key->b]"

    def is_in_time(self, left, right):
        gap = right.second - left.second
        if not self.looks_back:
            return 0 < gap <= self.window
        # The mark for a failed block ignores the rule about heartbeats.
        may_tie = right.kind != "m" or (self.is_in_block and not right.value.isdigit())
        return -self.window <= gap < 0 or (gap == 0 and may_tie)

    def absences(self, events):
        """The name and uncertainty of each."""
        rights = [right for right in events if right.kind == self.awaited and right.size > self.size]
        began = min(event.second for event in events)
        for left in (event for event in events if event.kind == "m"):
            values = [right.value for right in rights if right.key == left.key and self.is_in_time(left, right)]
            if not any(value.isdigit() and int(value) > self.value for value in values):
                mark = "before_start" if self.looks_back and left.second - self.window < began else None
                yield left.name, mark if all(map(str.isdigit, values)) else "unreadable_value"


def scenario(random):
    choice = random.choice
    rules = {
        Rule(awaited, looks_back, choice((2, 9, 90)), choice((0, 2)), choice((3, 7)), is_in_block)
        for awaited, looks_back, is_in_block in [(choice("mn"), choice((0, 1)), choice((0, 1))) for _ in range(3)] * 2
    }
    values = ["1"] * 40 + ["5", "9", "x", "1.0", ""]
    events = [
        Event(f"d{n}", choice("mmn"), choice([1] * 8 + [2, 3]), n // 2 - choice((0, 5)), choice((1, 3)), choice(values))
        for n in range(160)
    ]
    return sorted(rules), events


@rounds(3, 60, few=2)
def test_marks_agree_with_brute_force(tmp_path, count):
    met = Counter()
    for seed in range(SEED, SEED + count):
        rules, events = scenario(Random(seed))
        library, cluster = Oracle(SETTINGS), Cluster(tmp_path / str(seed), SETTINGS, 3)
        subscriptions = [Subscription(rule.query(), rule.query(), "xscl") for rule in rules]
        library.change(subscriptions)
        cluster.change(subscriptions)
        found, rows = [], []
        for start in range(0, len(events), 40):
            batch = [event.document() for event in events[start : start + 40]]
            found += library.broker.publish_many(batch, together=False)
            saved, library = library.broker.joins.save(), Oracle(SETTINGS)
            library.change(subscriptions[::-1])
            library.broker.joins.restore(saved)
            cluster.publish(batch)
            rows += cluster.rows
        found += library.broker.advance(end := START + timedelta(days=1))
        cluster.advance(to_microseconds(end))
        expected = Counter((rule.query(), *absence) for rule in rules for absence in rule.absences(events))
        names = ("subscription_id", "document_id", "uncertainty")
        in_library = Counter(tuple(getattr(absence, name) for name in names) for absence in found)
        in_buckets = Counter(tuple(map(row.get, names)) for row in rows + cluster.rows if not row["error"])
        for actual in (in_library, in_buckets):
            assert (actual - expected, expected - actual) == ({}, {}), seed
        met.update(uncertainty for *_, uncertainty in expected)
    assert min(met[None], met["unreadable_value"]) > count, met
