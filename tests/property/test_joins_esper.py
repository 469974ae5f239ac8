"""WHERE, NEXT, absences and totals against Esper, which gets the documents in the order of time.

Nothing here uses the brute-force definition, so that a misreading of the language cannot hide in both.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import groupby
from random import Random
from typing import Any, NamedTuple

import pytest
from lxml import etree

from sardonyx import Broker, Document, Notification
from sardonyx.model import to_microseconds
from tests.property.profiles import SEED
from tests.support.drivers import join_runs
from tests.support.oracles.esper import Answer, Esper, Event, Statement

pytestmark = [pytest.mark.soak, pytest.mark.timeout(1_800)]

POPULATIONS, SUBSCRIPTIONS, DOCUMENTS = 3, 200, 400
END_MS = 1_000_000
FIELDS = {"doc": str, "line": str, "k": str, "v": float, "amount": Decimal}
LATE_FIELDS = {"k": str, "v": float, "watermark": float, "request": float}
"""A line of a late document, with the watermark at its arrival, and the largest `v` of its requests with that key."""
TYPES = {"A": FIELDS, "B": FIELDS, "LateA": LATE_FIELDS, "LateB": LATE_FIELDS, "Probe": {"k": str}}

CONDITIONS = {
    "": "true",
    " WHERE p != q": "a.v != b.v",
    " WHERE q - p >= {c}": "b.v - a.v >= ?:c:double",
    " WHERE p > {c} or q * 2 < p": "(a.v > ?:c:double or b.v * 2 < a.v)",
}
"""WHERE in XSCL and in EPL."""

# Esper's windows exclude their end, so `w` is a millisecond more than the window.
LEFT, PARTNER = "every a=A(v >= ?:low_a:double)", "{right}(k = a.k, t {later} a.t, v >= ?:low_b:double{more})"
PAIRS = "select a.doc, b.doc, a.line, b.line from pattern [{left} -> ({step}) where timer:within(?:w:long msec)] where "
AGGREGATES = {"count()": "count(*)", "count(distinct p)": "count(distinct v)", "sum(m)": "sum(amount)"}


class Line(NamedTuple):
    k: str
    v: int
    amount: str


class Message(NamedTuple):
    id: str
    type: str
    time_ms: int
    lines: tuple[Line, ...]

    @property
    def document(self) -> Document:
        lines = (f'<line n="{n}" k="{one.k}" v="{one.v}" amount="{one.amount}"/>' for n, one in enumerate(self.lines))
        xml = f"<{self.type}>{''.join(lines)}</{self.type}>"
        return Document(self.id, xml, timestamp=join_runs.timestamp(self.time_ms * 1_000))


@dataclass(frozen=True)
class Subscription:
    """The same question in both languages. Esper gives the totals, and `threshold` finds their crossings."""

    kind: str
    query: str
    statement: Statement
    threshold: Decimal = Decimal(0)


def subscription(random: Random) -> Subscription:
    kind = random.choice(("FOLLOWED BY", "NEXT", "NOT FOLLOWED BY", *AGGREGATES))
    window, right = random.choice((0, 1, 10, 19, 20, 21, 50, 100)), random.choice("AB")
    # A pattern of Esper sees only later events. So between documents of one kind, only the strict order is compared.
    start = "1 us TO " if "FOLLOWED" in kind and (right == "A" or random.random() < 0.2) else ""
    window = max(window, 1) if start else window
    later = ">" if start or kind == "NEXT" else ">="
    values = {name: float(random.randint(0, 3)) for name in ("low_a", "low_b", "c")}
    parameters = {"w": window + 1, **values}
    left_block = f"/A/line[@v >= {values['low_a']}][@n->x][@k->a][@v->p][@amount->m]"
    if kind in AGGREGATES:
        threshold = Decimal(random.choice(("0", "1", "2", "3", "0.3", "4.5")))
        total = f"select {AGGREGATES[kind]} from A(v >= ?:low_a:double)#time(?:w:long msec) as a where a.k = p.k"
        statement = Statement(f"select p.k, ({total}) from Probe as p", parameters)
        return Subscription(
            kind, f"{left_block} GROUP{{a, {window} ms}} HAVING {kind} > {threshold}", statement, threshold
        )
    where, condition = random.choice(list(CONDITIONS.items()))
    partner = PARTNER.format(right=right, later=later, more="")
    if kind == "NOT FOLLOWED BY":
        # With a parameter in this filter's condition, Esper misses partners once several such statements are deployed.
        condition = condition.replace("?:c:double", str(values["c"]))
        more = f", {condition.replace('b.', '')}" if where else ""
        fitting = PARTNER.format(right=right, later=later, more=more)
        # A late reply counts while the deadline is open, unless it is a request too.
        counts = f"{more}, watermark <= a.t + {window}, request < {values['low_a']}"
        late = PARTNER.format(right=f"Late{right}", later=later, more=counts)
        silence = f"timer:interval(?:w:long msec) and not {fitting} and not {late}"
        epl = f"select a.doc, a.line, a.t from pattern [{LEFT} -> ({silence})]"
    else:
        # NEXT takes partners until a millisecond after the first, which keeps all that are simultaneous.
        stop = f" and not ({partner} -> timer:interval(1 msec))" if kind == "NEXT" else ""
        epl = PAIRS.format(left=LEFT, step=f"(every b={partner}){stop}") + condition
    select = '<r x="{$x}"/>' if kind == "NOT FOLLOWED BY" else '<r x="{$x}" y="{$y}"/>'
    operator = f"{kind}{{a = b{where.format(**values)}, {start}{window} ms}}"
    query = f"SELECT {select} FROM {left_block} {operator} /{right}/line[@v >= {values['low_b']}][@n->y][@k->b][@v->q]"
    return Subscription(kind, query, Statement(epl, parameters))


def messages(random: Random) -> list[Message]:
    """Documents in the order of arrival: some are behind, and some are duplicates."""
    made: list[Message] = []
    now = 1_000
    for number in range(DOCUMENTS):
        now += random.choice((0, 0, 1, 9, 10, 10, 20))
        amounts = ("0.1", "0.20", "1", "2.5", "-1")
        lines = (
            Line(random.choice("klmn"), random.randint(0, 5), random.choice(amounts))
            for _ in range(random.randint(1, 3))
        )
        made.append(Message(f"m{number}", random.choice("AB"), now - random.choice((0, 0, 0, 10, 40)), tuple(lines)))
        if random.random() < 0.05:
            made.append(random.choice(made[-5:]))
    return made


def events(arrived: Sequence[Message], lateness_ms: int) -> Iterator[Event]:
    """An event for each line of each document. Probes read each key's totals before and after each time.

    At equal times, the documents `A` come first, so that the others can answer them.
    """
    accepted, largest, late = set(), 0, []
    for message in arrived:
        if message.time_ms >= largest - lateness_ms:
            accepted.add(message)
            largest = max(largest, message.time_ms)
            continue
        for line in message.lines:
            request = max(other.v for other in message.lines if other.k == line.k) if message.type == "A" else -1
            values = line.k, *map(float, (line.v, largest - lateness_ms, request))
            late.append(Event(message.time_ms, f"Late{message.type}", values))
    for time_ms, group in groupby(
        sorted(accepted, key=lambda one: (one.time_ms, one.type, one.id)), lambda one: one.time_ms
    ):
        lines = [
            Event(time_ms, message.type, (message.id, str(number), line.k, float(line.v), Decimal(line.amount)))
            for message in group
            for number, line in enumerate(message.lines)
        ]
        probes = [Event(time_ms, "Probe", (key,)) for key in sorted({line.values[2] for line in lines})]
        yield from (*probes, *lines, *probes)
    yield from late


def by_esper(subscriptions: Sequence[Subscription], answers: Sequence[Answer]) -> Iterator[tuple[Any, ...]]:
    before: dict[tuple[int, str, int], Decimal] = {}
    for number, time_ms, values in answers:
        one = subscriptions[number]
        if one.kind in AGGREGATES:
            key, total = values[0], Decimal(values[1].replace("null", "0"))
            if before.setdefault((number, key, time_ms), total) <= one.threshold < total:
                yield number, key, total, time_ms
        elif one.kind == "NOT FOLLOWED BY":
            yield number, *values[:2], time_ms - 1
        else:
            yield number, *values


def by_sardonyx(notifications: Sequence[Notification]) -> Iterator[tuple[Any, ...]]:
    for one in notifications:
        result = etree.fromstring(one.result)
        due = () if one.due is None else (to_microseconds(one.due) // 1_000,)
        if one.kind == "total":
            yield int(one.subscription_id), result.findtext("key"), Decimal(result.findtext("total")), *due
        else:
            yield int(one.subscription_id), *one.documents, *result.attrib.values(), *due


def test_random_populations_agree_with_esper() -> None:
    fired: Counter[str] = Counter()
    with Esper() as esper:
        for seed in range(SEED, SEED + POPULATIONS):
            random = Random(seed)
            subscriptions = [subscription(random) for _ in range(SUBSCRIPTIONS)]
            arrived, lateness_ms = messages(random), (0, 20, 100)[seed % 3]
            in_order = sorted(events(arrived, lateness_ms), key=lambda event: event.time_ms)
            esper.load(TYPES, [one.statement for one in subscriptions], in_order, END_MS)
            wanted = Counter(by_esper(subscriptions, esper.answers()))

            broker = Broker(join_runs.settings(lateness_ms * 1_000))
            assert not broker.register_many((str(n), one.query, "xscl") for n, one in enumerate(subscriptions)).refused
            told = [
                *broker.publish_many((one.document for one in arrived), together=False),
                *broker.advance(join_runs.timestamp(END_MS * 1_000)),
            ]
            found = Counter(by_sardonyx(told))

            differing = [(subscriptions[row[0]].query, row, found[row]) for row in (wanted - found) + (found - wanted)]
            assert differing[:5] == [], seed
            fired.update(subscriptions[row[0]].kind for row in found)
    assert len(fired) == 6 and min(fired.values()) > 500, fired
