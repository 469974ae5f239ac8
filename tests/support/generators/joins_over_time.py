"""Random scenarios with WHERE, NEXT, NOT FOLLOWED BY and GROUP, and with advances of time.

Half of the seeds use the varied patterns of `joins`. The others use a few plain blocks about orders and shipments, so
that many subscriptions share a shape and differ only in windows, thresholds and constants.
"""

import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from random import Random

from tests.support.generators.join_text import to_text
from tests.support.generators.joins import URI, Action, BlockDraft, Maker, Scenario
from tests.support.oracles.join_queries import (
    Aggregate,
    Block,
    Comparison,
    Content,
    Element,
    Equality,
    Group,
    Operand,
    Operator,
    Query,
    Subscription,
    variables_of,
)
from tests.support.oracles.join_reader import read
from tests.support.oracles.join_witnesses import Plan

NUMBERS = (("1", "2"), ("1", "2", "3"), ("1", "1.0", "2.50", "-1"), ("2", " 2 ", "x", ""))
AMOUNTS = ("1", "1", "2", "3", "0.1", "0.20", "-1", "-2.5", "0", "+2", " 1 ", "1e1", "5e-1", "2.", ".5", "n/a", "")
THRESHOLDS = ("0", "1", "1", "2", "2", "2", "3", "4", "0.3", "2.50", "-1")
LONG_KEY = "K" * 70  # longer than the values that the state keeps as they are

CONDITIONS = (
    "{l} != {r}", "{l} != {r}", "{l} = {r}", "{r} < {l}", "{r} >= {l}", "{r} > #", "{l} <= #", "{r} = '#'",
    "{r} - {l} >= #", "{r} * 2 > {l} + #", "{l} != {r} and {r} > #", "{l} > # or {r} < #", "not({r} < {l})",
    "{l} >= # and {r} <= #", "# < {r}", "{r} != #", "{r} mod 2 = 1", "contains({l}, {r})", "{l} + {r} = #",
    "string-length(concat({l}, {r})) > #", "normalize-space({l}) != normalize-space({r})", "number({r})",
    "{r} < {l} * #", "{r} >= {l} * #", "{r} > {l} - #",
)  # fmt: skip
"""`{l}` and `{r}` stand for variables on the left and on the right, and `#` for a constant."""

PATH_CONDITIONS = (
    "{l}/../n != {r}/../n", "count({l}/../*) > count({r}/../*)", "{r}/../n > #", "{l}/..//n < {r}/../n[. >= #]",
    "sum({r}/..//n) - {l}/../n >= #", "name({l}/..) != name({r}/..)", "not({r}/../line)",
)  # fmt: skip
"""Conditions whose variables are elements."""

BLOCKS = (
    "/*[id->k{n}][n->v{n}]",
    "/*[id->k{n}][n->v{n}][amount->w{n}]",
    "/order[id->k{n}][n->v{n}]",
    "/ship[id->k{n}][n->v{n}]",
    "/*[n > #][id->k{n}][@c->v{n}]",
    "/*[n <= #][id->k{n}][amount->w{n}][n->v{n}]",
    "/*[id->k{n}][n[. >= #]->v{n}]",
    "/*[line/id->k{n}][line/n->v{n}]",
    "/*[line[id->k{n}][n->v{n}]]",
    "/*[line[n > #]/id->k{n}][@c->v{n}][.//amount->w{n}]",
    "//line[id->k{n}][n->v{n}][amount->w{n}]",
    "//*[id->k{n}][.//amount->w{n}][.//n->v{n}]",
)
"""`k` is a key, `v` a small number, `w` a summand, and `#` a threshold."""

DERIVED_BLOCKS = ("/*[.//id->k{n}][.//n->v{n}]", "/*[*[self::id or self::key][1]->k{n}][*[last()]->v{n}]")
"""Blocks for results: the first for copies of roots and for `SELECT`, the second for totals and for `SELECT`."""


def scenario_over_time(seed: int, pauses: bool = False) -> Scenario:
    """The scenario of a seed. Two of three have advances between their batches, and most end with an advance.

    Half have windows with lower bounds. The definition does not know the ids by which one witness of a pause is chosen,
    so without `pauses` each witness is reported.
    """
    maker = (VariedMaker if seed % 2 else PlainMaker)(seed)
    made = maker.scenario()
    made = with_queries(made, maker.with_lower_bounds) if seed % 4 >= 2 else made
    return made if pauses else with_queries(made, for_each_witness)


def with_queries(made: Scenario, change: Callable[[Subscription], Query]) -> Scenario:
    """A scenario with another query for each subscription."""

    def changed(action: Action) -> Action:
        if action.subscription is None or (query := change(action.subscription)) == action.subscription.query:
            return action
        text = to_text(query, Random(action.text))
        return replace(action, subscription=replace(action.subscription, query=query), text=text)

    return replace(made, actions=tuple(map(changed, made.actions)))


def reports_pauses(subscription: Subscription) -> bool:
    """Whether it is an absence without WHERE, whose two blocks select the same nodes and key."""
    query = subscription.query
    is_plain = query.is_absence and len(query.blocks) == 2 and query.operators[0].where is None
    return is_plain and Plan(query).is_reflexive(1, subscription)


def for_each_witness(subscription: Subscription) -> Query:
    """The query of a subscription, such that each witness of a pause is reported."""
    query = subscription.query
    if not reports_pauses(subscription):
        return query
    return replace(query, operators=(replace(query.operators[0], where="true()"),))


def among_released(seed: int) -> tuple[Scenario, Scenario]:
    """A scenario of JOIN and FOLLOWED BY, and the same with advances and with further subscriptions `new...`."""
    released, maker = Maker(seed).scenario(), VariedMaker(seed, numbers=False)
    actions = list(released.actions)
    # The watermark stands still until the first join is registered, so nothing new may come before that.
    first = next((at + 1 for at, action in enumerate(actions) if action.subscription is not None), len(actions))
    for number in range(6):
        subscription = Subscription(f"new{number}", replace(maker.query(9), publish=None))
        actions.insert(
            maker.random.choice((first, maker.random.randint(first, len(actions)))), maker.registration(subscription)
        )
    return released, maker.with_advances(replace(released, actions=tuple(actions)))


class _OverTime(Maker):
    """What both kinds of scenarios have in common."""

    def scenario(self) -> Scenario:
        return self.with_advances(super().scenario())

    def with_advances(self, made: Scenario) -> Scenario:
        random = self.random
        share, largest_us = random.choice((0, 0.1, 0.4)), self.base_us
        actions = []
        for action in made.actions:
            actions.append(action)
            largest_us = max([largest_us, *(message.timestamp_us for message in action.messages)])
            if self.chance(share):
                ahead_us = random.choice((-1, 0, 0, 1, 2, 3, 6)) * self.unit_us + random.choice((0, 1))
                actions.append(Action("advance", time_us=largest_us + ahead_us))
        if self.chance(0.9):
            actions.append(Action("advance", time_us=largest_us + random.choice((1, 200 * self.unit_us))))
        return replace(made, actions=tuple(actions))

    def window_us(self, finite: bool = False) -> int | None:
        steps = self.random.choice((0, 1, 1, 2, 2, 3, 3, 5, 10))
        window_us = steps * self.unit_us + self.random.choice((0, 0, 0, 0, 1, -1 if steps else 0))
        return None if not finite and self.chance(0.1) else window_us

    def with_lower_bounds(self, subscription: Subscription) -> Query:
        def bounded(operator: Operator) -> Operator:
            if "FOLLOWED" not in operator.kind or self.chance(0.3):
                return operator
            lower_us = self.random.choice((-5, -2, -1, 0, 0, 0, 1, 2)) * self.unit_us + self.random.choice((0, 0, 0, 1))
            if lower_us < 0 and self.chance(0.6):
                return replace(operator, lower_us=lower_us, window_us=0)
            return replace(
                operator, lower_us=min(lower_us, 10**18 if operator.window_us is None else operator.window_us)
            )

        return replace(subscription.query, operators=tuple(map(bounded, subscription.query.operators)))

    def constants(self, text: str) -> str:
        return re.sub("#", lambda _: self.random.choice(("0", "1", "1", "2", "2", "1.5", "3")), text)

    def kind(self, is_last: bool) -> str:
        kinds = ("JOIN", "FOLLOWED BY", "NEXT", "NEXT")
        return self.random.choice((*kinds, *["NOT FOLLOWED BY"] * 3) if is_last else kinds)

    def where(self, left: Sequence[str], right: Sequence[str]) -> str | None:
        """A condition that still has `#` for its constants."""
        if self.chance(0.45):
            return None
        return self.random.choice(CONDITIONS).format(
            l=f"${self.random.choice(left)}", r=f"${self.random.choice(right)}"
        )

    def group(self, keys: Sequence[str], variable: str) -> Group:
        aggregate = self.random.choice(("count", "distinct", "sum"))
        return Group(
            tuple(dict.fromkeys(keys)),
            0,
            Comparison(Aggregate(aggregate, None if aggregate == "count" else variable), "", ""),
        )

    def varied(self, query: Query) -> Query:
        """The query with windows, and with constants in the place of `#`."""
        operators = tuple(
            replace(
                each,
                window_us=self.window_us(finite=each.kind == "NOT FOLLOWED BY"),
                where=each.where and self.constants(each.where),
            )
            for each in query.operators
        )
        group = query.group and replace(
            query.group,
            window_us=self.window_us(),
            having=Comparison(
                query.group.aggregates[0], self.random.choice((">", ">=")), self.random.choice(THRESHOLDS)
            ),
        )
        return replace(query, operators=operators, group=group)


class VariedMaker(_OverTime):
    """The patterns, namespaces and constructors of `Maker`, with mostly numbers as values."""

    def __init__(self, seed: int, numbers: bool = True) -> None:
        super().__init__(seed)
        if numbers and self.chance(0.8):
            self.alphabet = self.random.choice(NUMBERS)

    def query(self, number: int) -> Query:
        random = self.random
        self.variables = 0
        heard = (*self.streams, *self.streams, None, *self.published)
        select = self.chance(0.35)
        blocks = [self.block(random.choice(heard), select) for _ in range(random.choice((1, 1, 2, 2, 2, 2, 2, 3, 3)))]
        operators = [self.timed(blocks[:at], blocks[at], at == len(blocks) - 1) for at in range(1, len(blocks))]
        group = element = None
        if not operators:
            group = self.group([self.bound(blocks[0]) for _ in range(random.choice((1, 1, 2)))], self.bound(blocks[0]))
            if select:
                element = Element("out", (("v", group.keys[0]),), (Content("string", "total"),))
        elif select:
            element = self.constructor(blocks[:-1] if operators[-1].kind == "NOT FOLLOWED BY" else blocks)
        publish = f"d{number}" if number < 3 and self.chance(0.35) else None
        self.published += [publish] if publish else []
        namespaces = {} if self.query_prefix is None else {self.query_prefix: URI}
        frozen = tuple(block.frozen() for block in blocks)
        return self.varied(Query(frozen, tuple(operators), element, publish, namespaces, group))

    def bound(self, block: BlockDraft) -> str:
        """A variable of a block, which may be new."""
        while (operand := self.value(block)).path:
            pass
        return operand.variable

    def timed(self, left: Sequence[BlockDraft], right: BlockDraft, is_last: bool) -> Operator:
        equalities = self.operator(left, right).equalities[: self.random.choice((1, 1, 2, 3))]
        where = self.where([self.bound(self.random.choice(left))], [self.bound(right)])
        return Operator(self.kind(is_last), equalities, None, where)


class PlainMaker(_OverTime):
    """Families of subscriptions about orders and shipments."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.keys = self.random.choice(
            (("A",), ("A", "B"), ("A", "B"), ("A", "B", "C"), (f"{LONG_KEY}1", f"{LONG_KEY}<2"))
        )
        self.alphabet = self.random.choice((*NUMBERS, NUMBERS[1]))
        self.families: list[tuple[list[str], Query]] = []
        self.queries: list[Query] = []

    def population(self) -> int:
        return self.random.choice((2, 4, 6, 10))

    def document(self) -> str:
        name = self.random.choice(("order", "ship"))
        lines = "".join(f"<line>{self.fields()}</line>" for _ in range(self.random.choice((0, 1, 1, 2, 3))))
        return f'<{name} c="{self.random.choice(self.alphabet)}">{self.fields()}{lines}</{name}>'

    def fields(self) -> str:
        return "".join(
            f"<{name}>{self.random.choice(values).replace('<', '&lt;')}</{name}>"
            for name, values in (("id", self.keys), ("n", self.alphabet), ("amount", AMOUNTS))
            for _ in range(self.random.choices((0, 1, 2), (1, 10, 1))[0])
        )

    def subscription(self, number: int) -> Subscription:
        self.queries.append(self.twin() if self.queries and self.chance(0.25) else self.query(number))
        return Subscription(f"s{number}", self.queries[-1])

    def twin(self) -> Query:
        """An earlier query once more, or with another last operator, or without it."""
        query = replace(self.random.choice(self.queries), publish=None)
        earlier = query.operators[:-1]
        if not earlier or self.chance(0.3):
            return query
        if self.chance(0.3):
            return Query(query.blocks[:-1], earlier)
        return replace(query, operators=(*earlier, self.varied(query).operators[-1]))

    def registers_later(self) -> bool:
        return self.chance(0.3)

    def query(self, number: int) -> Query:
        """A new family's first member, or a further member of a family."""
        if not self.families or self.chance(0.45):
            self.families.append(self.family())
            texts, query = self.families[-1]
        else:
            texts, query = self.random.choice(self.families)
            query = replace(query, publish=query.publish if self.chance(0.3) else None)
        blocks = tuple(
            _block(self.constants(text), block.stream) for text, block in zip(texts, query.blocks, strict=True)
        )
        return self.varied(replace(query, blocks=blocks))

    def family(self) -> tuple[list[str], Query]:
        """The texts of blocks, with `#` for their thresholds, and a query of them."""
        random = self.random
        streams = [
            random.choice(self.published if self.published and self.chance(0.5) else (*self.streams, None))
            for _ in range(random.choice((1, 1, 1, 2, 2, 2, 2, 2, 3, 3)))
        ]
        texts = [
            random.choice(DERIVED_BLOCKS if stream in self.published else BLOCKS).format(n=number)
            for number, stream in enumerate(streams)
        ]
        blocks = tuple(_block(self.constants(text), stream) for text, stream in zip(texts, streams, strict=True))
        operators = tuple(self.link(number, number == len(blocks) - 1) for number in range(1, len(blocks)))
        query = Query(blocks, operators)
        if not operators:
            variable = "w0" if "w0" in variables_of(blocks[0].steps) else "v0"
            query = replace(query, group=self.group(("k0", "v0") if self.chance(0.2) else ("k0",), variable))
        if self.chance(0.4):
            value = "total" if query.group else f"v{random.randrange(len(blocks) - query.is_absence)}"
            parts = (Element(name, (), (Content("string", each),)) for name, each in (("id", "k0"), ("n", value)))
            query = replace(query, select=Element("out", (), tuple(parts)))
        if len(self.published) < 3 and self.chance(0.35):
            self.published.append(f"d{len(self.published)}")
            query = replace(query, publish=self.published[-1])
        return texts, query

    def link(self, number: int, is_last: bool) -> Operator:
        left = number - 1 if self.chance(0.7) else 0
        names = "kv" if self.chance(0.2) else "k"
        equalities = tuple(Equality(Operand(f"{name}{left}"), Operand(f"{name}{number}")) for name in names)
        where = self.where([f"v{each}" for each in range(number)], [f"v{number}"])
        if self.chance(0.12):
            where = self.random.choice(PATH_CONDITIONS).format(l=f"$k{left}", r=f"$k{number}")
        return Operator(self.kind(is_last), equalities, None, where)


def _block(text: str, stream: str | None) -> Block:
    return replace(read(text).blocks[0], stream=stream)
