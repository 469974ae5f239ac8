"""Rules with WHERE on one kind of document against brute force: whole seconds, many ties, and disorder.

The brute force shares nothing with the definition in `tests/support/oracles/`, and knows only these rules.
"""

from collections import Counter
from datetime import UTC, datetime, timedelta
from random import Random
from typing import NamedTuple

import pytest

from sardonyx import Broker, Document, JoinSettings, Subscription
from sardonyx.model import to_microseconds
from tests.property.profiles import SEED, rounds
from tests.support.drivers.join_buckets import Cluster

START = datetime(2026, 5, 4, tzinfo=UTC)
END = START + timedelta(days=1)
CONDITIONS = {
    "y = x - 1": lambda x, y, _: y == x - 1,
    "y = x + 1": lambda x, y, _: y == x + 1,
    "x != y": lambda x, y, _: x != y,
    "x = y": lambda x, y, _: x == y,
    "x + y = #": lambda x, y, constant: x + y == constant,
    "y - x > # - 4": lambda x, y, constant: y - x > constant - 4,
    "x != y and y > #": lambda x, y, constant: x != y and y > constant,
    "x = # or y * 2 > x + #": lambda x, y, constant: x == constant or y * 2 > x + constant,
}
WINDOWS = {
    "FOLLOWED BY{#, 2 s}": (0, 2),
    "FOLLOWED BY{#, 0 s TO 5 s}": (0, 5),
    "FOLLOWED BY{#, 0 s}": (0, 0),
    "FOLLOWED BY{#, 1 us TO 2 s}": (1, 2),
    "FOLLOWED BY{#, -2 s TO 1 s}": (-2, 1),
    "PRECEDED BY{#, 2 s}": (-2, 0),
}


class Line(NamedTuple):
    key: int
    value: int


class Message(NamedTuple):
    id: str
    second: int
    lines: tuple[Line, ...]

    @property
    def document(self):
        lines = "".join(f'<m k="{line.key}" v="{line.value}"/>' for line in self.lines)
        return Document(self.id, f"<log>{lines}</log>", timestamp=START + timedelta(seconds=self.second))


class Rule(NamedTuple):
    """`floors` are the least values of the two blocks. A chain begins with a message whose value is 0."""

    is_absence: bool
    window: str
    condition: str
    constant: int
    floors: tuple[int, int]
    right_path: str
    is_chain: bool

    @property
    def query(self):
        low, right_low = (f"[@v >= {floor}]" if floor else "" for floor in self.floors)
        link = self.window.replace("#", f"a = b WHERE {self.condition.replace('#', str(self.constant))}")
        first = "/log/m[@v = 0][@k->c] FOLLOWED BY{c = a, 1 s TO 3 s} " * self.is_chain
        operator = "NOT " * self.is_absence + link
        return f"{first}/log/m{low}[@k->a][@v->x] {operator} {self.right_path}{right_low}[@k->b][@v->y]"

    def satisfies(self, left, right):
        passes = left.value >= self.floors[0] and right.value >= self.floors[1] and left.key == right.key
        return passes and CONDITIONS[self.condition](left.value, right.value, self.constant)

    def is_partner(self, first, left, second, right):
        lower, upper = WINDOWS[self.window]
        if first is second or not lower <= second.second - first.second <= upper or not self.satisfies(left, right):
            return False
        if first.second != second.second or lower < 0 < upper:
            return True
        if self.is_chain:
            is_mutual = self.satisfies(right, left)
        else:
            is_mutual = any(
                own.key == left.key and self.satisfies(other, own) for own in first.lines for other in second.lines
            )
        return not is_mutual or (second.id < first.id if lower < 0 else first.id < second.id)

    def results(self, messages):
        """The ids of the documents of each notification."""
        lines = [(message, line) for message in messages for line in message.lines]
        for first, left in lines:
            if left.value < self.floors[0]:
                continue
            starts = [
                (message.id,)
                for message, line in lines
                if line == (left.key, 0) and 1 <= first.second - message.second <= 3
            ]
            partners = [second.id for second, right in lines if self.is_partner(first, left, second, right)]
            for start in starts if self.is_chain else [()]:
                others = [(partner,) for partner in partners if partner not in start]
                for end in [()] * (not others) if self.is_absence else others:
                    yield *start, first.id, *end


def rules(random):
    """Variations of a few rules, so that queries share their shapes and families."""
    found = set()
    for _ in range(5):
        is_absence, condition = random.random() < 0.6, random.choice(list(CONDITIONS))
        is_chain = random.random() < 0.2
        right_path = "/log/m" if is_chain else random.choice(("/log/m", "/log/m", "//m"))
        for _ in range(random.choice((1, 4))):
            low = random.choice((0, 0, 2))
            floors = low, low if is_chain else random.choice((low, 0, 3))
            window = random.choice(list(WINDOWS))
            found.add(Rule(is_absence, window, condition, random.randrange(2, 6), floors, right_path, is_chain))
    return {f"rule{number}": rule for number, rule in enumerate(sorted(found))}


def batches(random):
    """Messages in their order of arrival, with up to 30 s of disorder. One key in 90 messages is a hot key."""
    count, keys, most_lines = random.choice(((30, 2, 1), (30, 2, 1), (24, 3, 3), (90, 1, 1)))
    messages = [
        Message(
            f"m{number}",
            random.randrange(count // 3),
            tuple(Line(random.randrange(keys), random.randrange(6)) for _ in range(random.randint(1, most_lines))),
        )
        for number in range(count)
    ]
    disorder = random.choice((0, 3, 30))
    messages.sort(key=lambda message: message.second + random.uniform(0, disorder))
    size = random.choice((1, 7)) if count < 50 else 15
    return [messages[start : start + size] for start in range(0, count, size)]


def in_memory(subscriptions, arriving, folder):
    broker = Broker()
    assert not broker.register_many(subscriptions).refused
    reports = []
    for number, batch in enumerate(arriving):
        reports.append(broker.publish_many([message.document for message in batch]))
        if number == len(arriving) // 2:
            folder.mkdir()
            broker.save_state(folder / "state")
            broker.restore_state(folder / "state")
    reports.append(broker.advance(END))
    assert not any(report.dead_letters for report in reports)
    return Counter((each.subscription_id, *each.documents) for report in reports for each in report)


def in_buckets(subscriptions, arriving, folder):
    cluster = Cluster(folder, JoinSettings(), 2)
    cluster.change(subscriptions)
    rows = []
    for batch in arriving:
        cluster.publish([message.document for message in batch])
        rows += cluster.rows
    cluster.advance(to_microseconds(END))
    rows += cluster.rows
    assert not any(row["error"] for row in rows)
    return Counter((row["subscription_id"], *row["document_ids"]) for row in rows)


@pytest.mark.parametrize("run", [in_memory, in_buckets])
@rounds(20, 1_500, few=16)
def test_rules_on_one_kind_of_document_equal_brute_force(count, run, tmp_path):
    met = Counter()
    for seed in range(SEED, SEED + count):
        random = Random(seed)
        chosen, arriving = rules(random), batches(random)
        messages = [message for batch in arriving for message in batch]
        expected = Counter((name, *ids) for name, rule in chosen.items() for ids in rule.results(messages))
        subscriptions = [Subscription(name, rule.query, "xscl") for name, rule in chosen.items()]
        found = run(subscriptions, arriving, tmp_path / str(seed))
        wrong = sorted((found - expected) + (expected - found))
        assert not wrong, (seed, chosen[wrong[0][0]].query, wrong[0], found[wrong[0]], expected[wrong[0]])
        met.update((chosen[name].is_absence, chosen[name].window) for name, *_ in expected)
    assert len(met) == 2 * len(WINDOWS)
