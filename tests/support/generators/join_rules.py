"""Random scenarios with any condition in HAVING, with operators without a key, and with quiet periods."""

from dataclasses import replace
from random import Random

from tests.support.drivers import join_runs
from tests.support.generators.joins import Scenario
from tests.support.generators.joins_over_time import (
    THRESHOLDS,
    PlainMaker,
    for_each_witness,
    reports_pauses,
    with_queries,
)
from tests.support.oracles.join_queries import (
    Aggregate,
    Comparison,
    Content,
    Element,
    Group,
    Junction,
    Query,
    Quiet,
    Subscription,
    variables_of,
)
from tests.support.oracles.joins import TiedError
from tests.support.oracles.totals import needs_whole_window

FUNCTIONS = ("count", "distinct", "sum", "avg", "min", "min", "max")


def scenario_with_rules(seed: int, pauses: bool = False) -> Scenario:
    """The scenario of a seed. Without `pauses`, each witness of a pause is reported."""
    maker = _RulesMaker(seed)
    made = maker.scenario()
    made = with_queries(made, maker.with_lower_bounds) if seed % 4 == 3 else made
    made = made if pauses else with_queries(made, for_each_witness)
    return with_queries(made, lambda subscription: maker.with_rules(subscription, pauses))


def without_ties(made: Scenario, most: int) -> tuple[Scenario, join_runs.Outcome]:
    """A scenario without the quiet periods that would have to choose by ids, and what the definition says of it."""
    while True:
        try:
            return made, join_runs.expected(made, most=most)
        except TiedError as tied:
            (name,) = tied.args
            made = with_queries(made, lambda own, name=name: _less_tied(own.query) if own.id == name else own.query)


def _less_tied(query: Query) -> Query:
    """A query whose plain FOLLOWED BY is strict or, if it has none, without its quiet period."""
    strict = tuple(
        replace(each, lower_us=1)
        if (each.kind, each.lower_us) == ("FOLLOWED BY", None) and each.window_us != 0
        else each
        for each in query.operators
    )
    return replace(query, quiet=None) if strict == query.operators else replace(query, operators=strict)


class _RulesMaker(PlainMaker):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.windows = [self.window_us(finite=True) for _ in range(2)]

    def family(self) -> tuple[list[str], Query]:
        texts, query = super().family()
        return super().family() if query.group is None and self.chance(0.4) else (texts, query)

    def with_rules(self, subscription: Subscription, pauses: bool) -> Query:
        query = subscription.query
        if query.group is not None and self.chance(0.85):
            query = self.with_having(query, query.group)
        elif query.is_absence and self.chance(0.4):
            *others, last = query.operators
            unkeyed = replace(query, operators=(*others, replace(last, equalities=(), where=None)))
            query = query if not pauses and reports_pauses(replace(subscription, query=unkeyed)) else unkeyed
        if self.chance(0.4 if query.group else 0.8):
            query = replace(query, quiet=Quiet(self.quiet_keys(query), self.window_us()))
        return query

    def quiet_keys(self, query: Query) -> tuple[str, ...]:
        """Mostly the keys of the last operator."""
        if query.group is not None:
            return tuple(key for key in query.group.keys if self.chance(0.85))
        if self.chance(0.7):
            is_left = query.is_absence or self.chance(0.5)
            return tuple((each.left if is_left else each.right).variable for each in query.operators[-1].equalities)
        present = query.blocks[: len(query.blocks) - query.is_absence]
        return tuple(name for block in present for name in variables_of(block.steps) if self.chance(0.3))

    def with_having(self, query: Query, group: Group) -> Query:
        # Subscriptions with one seed differ only in their thresholds.
        form = Random(f"{self.windows} {self.random.randrange(3)}")
        having = self.having(form, [name for name in variables_of(query.blocks[0].steps) if name != "k0"], 2)
        is_endless = self.chance(0.1) and not any(map(needs_whole_window, having.comparisons))
        group = Group(() if self.chance(0.2) else group.keys, None if is_endless else form.choice(self.windows), having)
        if query.select is None:
            return replace(query, group=group)
        names = ["total", "count", *["sum", "avg", "min", "max"] * any(own.reads_numbers for own in group.aggregates)]
        values = (("id", next(iter(group.keys), "count")), ("n", self.random.choice(names)))
        parts = tuple(Element(name, (), (Content("string", each),)) for name, each in values)
        return replace(query, group=group, select=Element("out", (), parts))

    def having(self, form: Random, variables: list[str], depth: int) -> Comparison | Junction:
        if depth and form.random() < 0.4:
            return Junction(form.choice(("and", "or")), tuple(self.having(form, variables, depth - 1) for _ in "ab"))
        function = form.choice(FUNCTIONS)
        aggregate = Aggregate(function, None if function == "count" else form.choice(variables))
        return Comparison(aggregate, form.choice("<>") + self.random.choice(("", "=")), self.random.choice(THRESHOLDS))
