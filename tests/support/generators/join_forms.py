"""Random scenarios of joins from a search form: each subscriber fills in some fields, in any order and on either side.

The fields of the documents are often missing, repeated, empty or not numbers.
"""

import re
from collections.abc import Callable, Sequence
from random import Random

from tests.support.generators.joins import Action, Scenario
from tests.support.oracles import join_reader
from tests.support.oracles.join_queries import Message, Subscription

FormField = Callable[[Random], str]
"""Draws the condition that one subscriber enters into a field."""

SECOND_US = 1_000_000
START_US = 1_700_000_000 * SECOND_US
_LIST = re.compile(r"(@?\w+) = \(('\w*'(?:, '\w*')*)\)")


def _listed(random: Random) -> str:
    return "(" + ", ".join(f"'v{number}'" for number in random.sample(range(4), random.randint(1, 3))) + ")"


FIELDS: tuple[FormField, ...] = (
    lambda random: f"team = {_listed(random)}",
    lambda random: f"not(tag = {_listed(random)})",
    lambda random: f"@kind = 'v{random.randrange(2)}'",
    lambda random: f"tag = 'v{random.randrange(3)}'",
    lambda random: f"team != 'v{random.randrange(4)}'",
    lambda random: f"value > {random.randrange(-3, 6)}",
    lambda random: f"value <= {random.randrange(3, 10)}",
    lambda random: f"{random.randrange(2, 10)} > age",
    lambda random: f"not(age < {random.randrange(4)} or age > {random.randrange(5, 9)})",
    lambda random: f"value * {random.randint(2, 3)} >= {random.randrange(12)}",
    lambda random: f"(value > {random.randrange(9)} or age < {random.randrange(9)})",
    lambda random: f"part[@kind = 'v{random.randrange(2)}'] > {random.randrange(4)}",
    lambda random: f"contains(team, '{random.choice('v12')}')",
    lambda random: random.choice(("urgent", "not(urgent)")),
    lambda random: f"not(../value > {random.randrange(9)})",
    lambda random: f"count(preceding-sibling::line[tag = ../tag]) < {random.randint(1, 2)}",
    lambda random: f"contains(../team, '{random.choice('v12')}')",
    lambda random: f"/*/team != 'v{random.randrange(4)}'",
)
CASTING_FIELDS: tuple[FormField, ...] = (
    lambda random: f"xs:decimal(value) > {random.randrange(-3, 6)}",
    lambda random: f"not(xs:integer(age) gt {random.randrange(3, 9)})",
    lambda random: f"xs:integer(age) != {random.randrange(9)}",
    lambda random: f"xs:integer(value) = {random.randrange(3)}",
)
"""Conditions in `xpath3`, which fail for some documents. The definition cannot evaluate them."""

RULES = {
    "pair": "/ticket#[id->a] FOLLOWED BY{a = b, WINDOW} /reply#[id->b]",
    "pair of lines": "/*#/line#[id->a] JOIN{a = b, WINDOW} /*/line#[id->b]",
    "inner nodes": "/ticket#[line#/id->a] FOLLOWED BY{a = b, -2 s TO WINDOW} /*[line#/id->b]",
    "next": "/*#[id->a] NEXT{a = b, WINDOW} /*#[id->b]",
    "absence": "/ticket#[id->a] NOT FOLLOWED BY{a = b, WINDOW} /reply#[id->b]",
    "absence of lines": "/ticket/line#[id->a] NOT FOLLOWED BY{a = b, -2 s TO WINDOW} /*/line#[id->b]",
    "silence": "/*#[id->a] NOT FOLLOWED BY{a = b, -2 s TO WINDOW} /*#[id->b]",
    "chain": "/*#[id->a] FOLLOWED BY{a = b, 4 s} /*#[id->b] NOT FOLLOWED BY{b = c, WINDOW} /reply#[id->c]",
    "one block": "/*#//line#[id->a]",
    "count without a key": "/*# GROUP{WINDOW} HAVING count() >= LIMIT",
    "sum": "/*/line#[id->a][amount->v] GROUP{a, WINDOW} HAVING sum(v) > LIMIT",
    "average without a key": "/*#[amount->v] GROUP{WINDOW} HAVING avg(v) > LIMIT or count() < 1",
    "quiet pair": "/ticket#[id->a] FOLLOWED BY{a = b, 5 s} /reply#[id->b] QUIET{a, WINDOW}",
    "quiet absence": "/ticket#[id->a] NOT FOLLOWED BY{a = b, 2 s} /reply#[id->b] QUIET{a, WINDOW}",
    "quiet block": "/*#[id->a] QUIET{a, WINDOW}",
}
"""Each `#` stands for the conditions of one form."""


def query(random: Random, rule: str, fields: Sequence[FormField]) -> str:
    """A rule with the choices of one subscriber, who may leave out all conditions."""

    def conditions(_: re.Match[str]) -> str:
        count = random.choice((0, 0, 1, 1, 2, 3, len(fields)))
        chosen = [field(random) for field in random.sample(fields, min(count, len(fields)))]
        if chosen and random.random() < 0.3:
            return f"[{' and '.join(chosen)}]"
        return "".join(f"[{condition}]" for condition in chosen)

    rule = rule.replace("WINDOW", f"{random.randint(2, 7)} s").replace("LIMIT", str(random.randint(1, 4)))
    return re.sub("#", conditions, rule)


def _record(random: Random, name: str, content: str = "") -> str:
    def field(name: str, draw: Callable[[], object]) -> str:
        texts = random.choice([[draw()]] * 8 + [[], [""], ["n/a"], [draw(), draw()]])
        return "".join(f"<{name}>{text}</{name}>" for text in texts)

    words = [field(name, lambda: f"v{random.randrange(4)}") for name in ("team", "tag")]
    numbers = [field(name, lambda: random.randrange(-1, 10)) for name in ("value", "age")]
    parts = [f"<part kind='v{kind}'>{random.randrange(8)}</part>" for kind in range(2) if random.random() < 0.8]
    flag = random.choice(("<urgent/>", ""))
    header = f"<id>{random.randrange(2)}</id><amount>{random.randrange(-1, 6)}</amount>"
    return f"<{name} kind='v{random.randrange(2)}'>{header}{''.join(words + numbers + parts)}{flag}{content}</{name}>"


def _message(random: Random, number: int, gap_us: int, delays: Sequence[int]) -> Message:
    lines = "".join(_record(random, "line") for _ in range(random.randrange(3)))
    time_us = START_US + number * (gap_us + 1) - random.choice(delays) * SECOND_US
    return Message(f"d{number}", None, time_us, _record(random, random.choice(("ticket", "reply")), lines))


def _registration(name: str, text: str, is_defined: bool) -> Action:
    in_xpath1 = _LIST.sub(lambda found: f"({found[1]} = {found[2].replace(', ', f' or {found[1]} = ')})", text)
    subscription = Subscription(name, join_reader.read(in_xpath1 if is_defined else "/unused"))
    return Action("register", subscription, text)


def scenario_with_forms(seed: int, has_faults: bool = False, is_busy: bool = False) -> Scenario:
    """Subscribers of two rules who come, change and go between documents.

    With `has_faults`, some casts fail and some documents are late. Only the texts of the queries then have a meaning.
    With `is_busy`, a window has so many documents that their keys become hot.
    """
    random = Random(seed)
    rules = [list(RULES.values())[seed % len(RULES)]] * 3 + [random.choice(list(RULES.values()))]
    fields = random.sample(FIELDS, random.randint(2, 6)) + random.sample(CASTING_FIELDS, 2 * has_faults)
    delays = (0, 0, 0, 1, 6) if has_faults else (0, 0, 0, 1)

    def registration(number: int) -> Action:
        return _registration(f"s{number}", query(random, random.choice(rules), fields), not has_faults)

    actions = [registration(number) for number in range(random.choice((1, 3, 14)))]
    count = 200 if is_busy else 24
    gap_us = SECOND_US // 50 if is_busy else SECOND_US
    for number in range(count):
        for _ in range(random.choice((1, 3)) if random.random() < 10 / count else 0):
            subscriber = random.randrange(18)
            is_leaving = subscriber > 0 and random.random() < 0.35
            actions.append(Action("unregister", name=f"s{subscriber}") if is_leaving else registration(subscriber))
        actions.append(Action("publish", messages=(_message(random, number, gap_us, delays),)))
    actions.append(Action("advance", time_us=START_US + 100 * SECOND_US))
    return Scenario(seed, 2 * SECOND_US, False, tuple(actions))
