"""A key with hundreds of documents, which is searched through an index, against the definition of joins."""

from datetime import timedelta
from functools import partial
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings
from tests.property.profiles import SEED, rounds
from tests.support.drivers import join_runs
from tests.support.generators.joins import Action, Scenario
from tests.support.oracles.join_queries import Message, Subscription
from tests.support.oracles.join_reader import read

SECOND_US = 1_000_000
CONDITIONS = (
    "q > p * #", "q < p - #", "q - p >= #", "p div q > #", "- q > p + #", "not(q <= p + #)",
    "not(p >= q * #) and q > 90",
    "q = p + 50 or q * q < #", "q > # * p and p != q", "not(p != q) and p < #", "p = q and q > 120", "not(q >= 0)",
    "q/../* > p + #", "count(q/../*) + # < count(p/../*) * 1.5", "q != p and p > 140", "number(q) = 150", "q = 'x'",
)  # fmt: skip
MOMENTS = {
    "date": lambda n: f"2026-{1 + n // 28:02}-{1 + n % 28:02}",
    "dateTime": lambda n: f"2026-01-{1 + n // 6:02}T{n % 6 * 4:02}:00:00{'.0000001' * (n % 7 == 0)}",
    "time": lambda n: f"{n // 5:02}:{n % 5}0:00",
    "dayTimeDuration": lambda n: f"PT{n}H",
    "yearMonthDuration": lambda n: f"P{n}M",
}
OFFSETS = (
    *(f"xs:dayTimeDuration('{length}')" for length in ("PT4H", "PT19H", "P3D", "P14DT1H", "P70D")),
    *(f"xs:yearMonthDuration('{length}')" for length in ("P1M", "P3M", "P80M")),
)
ODD_VALUES = ("0", "-40", "1", "50", "150", "150.0", "400", "x", "")


def query(random):
    kind = random.choice(("JOIN", "FOLLOWED BY", "NEXT", "NOT FOLLOWED BY", "NOT FOLLOWED BY"))
    lower = random.choice(("", "", "0 s TO ", "-20 s TO ", "25 s TO ")) if "FOLLOWED" in kind else ""
    has_condition = kind in ("JOIN", "FOLLOWED BY") or random.random() < 0.7
    where = f" WHERE {random.choice(CONDITIONS)}" * has_condition
    left, right = (random.choice(("m", "n", "*")) for _ in range(2))
    where = where or " WHERE true()" * (
        left == right and "NOT" in kind
    )  # the definition reports each witness of a pause
    key = random.choice(("a = b", "a = b", "a = b AND c = d"))
    window = random.choice((0, 0, 100) if lower.startswith("-") else (30, 100, 900))
    operator = f"{kind}{{{key}{where}, {lower}{window} s}}"
    return f"S/{left}[id->a][@c->c][v->p] {operator} S/{right}[id->b][@c->d][v->q]"


def message(random, number, lateness):
    values = [random.choice(ODD_VALUES) if random.random() < 0.04 else 100 + number % 3]
    values += [random.choice((101, 170))] * (random.random() < 0.03)
    name, content = random.choice("mmn"), "".join(f"<v>{each}</v>" for each in values)
    xml = f"<{name} c='{random.choice('1112')}'><id>7</id>{content}</{name}>"
    return Message(f"d{number}", "S", (number * 2 // 3 - random.randint(0, lateness)) * SECOND_US, xml)


def scenario(seed):
    random, texts = Random(seed), []
    for template in (query(random), query(random)):
        texts += [template.replace("25 s TO", "9 s TO").replace("#", "3")] * ("25 s TO" in template)
        texts += {template.replace("#", constant) for constant in random.sample(("1.5", "3", "20"), 2)}
    lateness = random.choice((0, 3, 80))
    messages = [message(random, number, lateness) for number in range(200)]
    actions = [Action("register", Subscription(f"s{n}", read(text)), text) for n, text in enumerate(sorted(texts))]
    actions += [Action("publish", messages=tuple(messages[start : start + 25])) for start in range(0, 200, 25)]
    return Scenario(seed, lateness * SECOND_US, seed % 2 == 0, (*actions, Action("advance", time_us=10**12)))


@rounds(6, 200)
def test_agrees_with_definition(tmp_path, count):
    notified = 0
    for seed in range(SEED, SEED + count):
        made = scenario(seed)
        told = join_runs.expected(made, most=10**6)
        play = partial(join_runs.played, restart=tmp_path / "state" if seed % 3 == 0 else None)
        assert join_runs.fault(made, told, play) is None, (seed, [action.text for action in made.actions])
        notified += sum(each.total() for each in told.told)
    assert notified > 20 * count


@pytest.mark.parametrize(
    ("operator", "lateness"),
    [
        ("JOIN{a = b WHERE q > p * 1.5, 1 d}", 0),
        ("FOLLOWED BY{a = b WHERE q - p > 50 or q < p div 2, 1 d}", 0),
        ("FOLLOWED BY{a = b WHERE a != b, 1 d}", 0),
        ("NOT FOLLOWED BY{a = b WHERE q > p * 1.5, 1 d}", 0),
        ("NEXT{a = b WHERE q > p * 1.5, 1 d}", 3),
    ],
)
def test_a_document_of_a_hot_key_is_compared_with_few_others(operator, lateness):
    broker = Broker(BrokerSettings(joins=JoinSettings(lateness=timedelta(hours=lateness))))
    broker.register("j", f"/m[id->a][v->p] {operator} /m[id->b][v->q]", language="xscl")

    def publish(numbers):
        before = broker.stats()["join_pairs"]
        report = broker.publish_many(
            Document(f"m{n}", f"<m><id>7</id><v>{100 + n % 10}</v></m>", None, join_runs.timestamp(n * SECOND_US))
            for n in numbers
        )
        assert not (report.notifications or report.dead_letters)
        return broker.stats()["join_pairs"] - before

    publish(range(100))
    assert publish(range(100, 3000)) <= 2900


@rounds(5, 400)
def test_intervals_of_dates_and_durations_rule_out_no_partner(count):
    """`head()` makes a value a projection. With values of both sides, it hides them from interval arithmetic."""
    for seed in range(SEED, SEED + count):
        random, kind = Random(seed), list(MOMENTS)[seed % len(MOMENTS)]
        comparison, offset = random.choice(("<", "<=", "=", ">=", ">")), random.choice(OFFSETS)
        sides = random.choice(("Q ? P", "Q ? P + D", "Q - D ? P", "Q - P ? D", "P ? Q - D * 1.5", "(Q - P) div D ? 1"))
        condition = random.choice(("{}", "not({})")).format(sides.translate(
            {ord("Q"): f"xs:{kind}(#(q))", ord("P"): f"xs:{kind}(#(p))", ord("D"): offset, ord("?"): comparison}
        ))  # fmt: skip
        suffixes = ["", *random.sample(("", "", "", "+13:00", "-05:00", "?"), 2)]
        values = (MOMENTS[kind](n + random.randrange(9)) + random.choices(suffixes, (20, 1, 1))[0] for n in range(100))
        documents = [
            Document(f"d{n}", f"<m k='A' v='{value}'/>", None, join_runs.timestamp(n * SECOND_US))
            for n, value in enumerate(values)
        ]
        outcomes = []
        hidden = condition.replace("#(q)", "head((q, p))").replace("#(p)", "head((p, q))")
        for where in (hidden, condition.replace("#", random.choice(("", "head")))):
            broker = Broker()
            for operator in ("FOLLOWED BY", "NOT FOLLOWED BY"):
                text = f"/m[@k->a][@v->p] {operator}{{a = b WHERE {where}, 60 s TO 1 h}} /m[@k->b][@v->q]"
                broker.register(operator, text, language="xscl")
            found = [*broker.publish_many(documents), *broker.advance(join_runs.timestamp(10**12))]
            outcomes.append({result.notification_id: result.uncertainty for result in found})
        assert outcomes[0] == outcomes[1] != {}, (seed, condition)
