"""Joins with `sx:mentions` against their definition: in the library, across saved states, and in Spark's buckets."""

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
END_US = to_microseconds(START + timedelta(days=1))
SETTINGS = JoinSettings(lateness="9 s", grace="0 s")
WORDS = ["k1", "k2", "k3", "k4", "k5", "k6"]


class Message(NamedTuple):
    """It is a request if it has the root `m` or `both`, and a reply if it has the root `n` or `both`."""

    name: str
    second: int
    root: str
    names: list[str]
    texts: list[str]
    value: int

    @property
    def document(self):
        children = (f"<{tag}>{it.upper()}</{tag}>" for tag, own in (("k", self.names), ("t", self.texts)) for it in own)
        payload = f"<{self.root} v='{self.value}'>{''.join(children)}</{self.root}>"
        return Document(self.name, payload, "S", START + timedelta(seconds=self.second))


class Join(NamedTuple):
    operator: str
    lower: int
    upper: int
    least: int
    has_condition: bool
    end: str

    @property
    def query(self):
        window = f"{self.upper} s" if self.operator == "JOIN" else f"{self.lower} s TO {self.upper} s"
        link = f"sx:mentions(n/t, m/k){' WHERE n/@v >= m/@v' * self.has_condition}, {window}"
        return f"S/*[not(self::n)][@v >= {self.least}]->m {self.operator}{{{link}}} S/*[not(self::m)]->n {self.end}"

    def results(self, messages):
        lower = -self.upper if self.operator == "JOIN" else self.lower
        for request in (message for message in messages if message.root != "n" and message.value >= self.least):
            partners = [
                reply
                for reply in messages
                if reply.root != "m"
                and reply is not request
                and lower <= reply.second - request.second <= self.upper
                and any(f" {name} " in f" {text} " for name in request.names for text in reply.texts)
                and (reply.value >= request.value or not self.has_condition)
            ]
            if not self.operator.startswith("NOT"):
                yield from ((request.name, reply.name) for reply in partners)
            elif not partners:
                yield (request.name,)


def scenario(random):
    choice = random.choice

    def phrases(*lengths):
        return [" ".join(random.choices(WORDS, k=choice(lengths))) for _ in range(choice([0, 1, 2, 2, 3]))]

    def message(number):
        second, root = number - choice([0, 0, 3, 8]), choice(["m", "m", "n", "n", "both"])
        return Message(f"d{number}", second, root, phrases(1, 1, 2), phrases(1, 2, 3), random.randrange(5))

    def join():
        operator, end = choice(["JOIN", "FOLLOWED BY", *["NOT FOLLOWED BY"] * 3]), choice(["", "", "QUIET{m/@v, 2 s}"])
        return Join(operator, choice([-9, -2, 1]), choice([0, 2, 5, 40]) + 1, choice([0, 1, 2]), choice([0, 1]), end)

    return [join() for _ in range(6)], [message(number) for number in range(choice([30, 30, 200]))]


@rounds(10, 300)
def test_every_runner_gives_the_results_of_the_definition(tmp_path, count):
    for seed in range(SEED, SEED + count):
        joins, messages = scenario(random := Random(seed))
        subscriptions = [Subscription(str(number), join.query, "xscl") for number, join in enumerate(joins)]
        library, cluster, found, rows = Oracle(SETTINGS), Cluster(tmp_path / str(seed), SETTINGS, 3), [], []
        library.change(subscriptions)
        cluster.change(subscriptions)
        for start in range(0, len(messages), size := len(messages) // random.choice([3, 10])):
            documents = [message.document for message in messages[start : start + size]]
            library.publish(documents)
            library.broker.joins.restore(library.broker.joins.save())
            cluster.publish(documents)
            found, rows = [*found, *library.report], rows + cluster.rows
            if cluster.fires_again:
                cluster.advance(None)
                rows += cluster.rows
        library.advance(END_US)
        cluster.advance(END_US)
        found, rows = [*found, *library.report], rows + cluster.rows
        for number, join in enumerate(joins):
            actual = Counter(each.documents for each in found if each.subscription_id == str(number))
            expected = Counter(join.results(messages))
            assert actual <= expected if join.end else actual == expected, (seed, join.query)
        assert Counter(row["notification_id"] for row in rows) == Counter(each.notification_id for each in found), seed
