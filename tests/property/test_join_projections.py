"""Any `WHERE`, and replies that answer in part: one hot key against copies that are too small for an index."""

from collections import Counter
from random import Random

import pytest

from sardonyx import Document
from tests.joins.readings import at, broker_with
from tests.property.profiles import SEED, rounds

NUMBERS = (
    "$", "$ mod 7", "string-length($)", "xs:integer($) idiv 3", "xs:decimal($) * 0.1", "$/../v", "xs:float($)",
    "number(substring($, 2))", "max($/../v)", "(if ($ > 20) then xs:integer($) else ())",
    "year-from-date(xs:date(concat('20', $, '-01-01')))", "string-to-codepoints($)",
)  # fmt: skip
TEXTS = ("$", "$/../v", "lower-case($)", "substring($, 1, 1)", "tokenize($, '2')", "string(xs:integer($))")
RELATIONS = (
    (NUMBERS, ("Q > P + #", "P - Q >= #", "P = Q", "P = Q + #", "P = 1#", "Q = 1#", "Q != P", "abs(P - Q) > 1#")),
    (NUMBERS, ("max((P, Q)) < #", "(if (P > 9) then Q > 2# else Q < #)", "Q > (if (Q > P) then P else 30) + #")),
    (TEXTS, ("P = Q", "P != Q", "P eq Q", "P = '1#'", "Q = '1#'", "P != '#'", "P = ('#', '2#')", "contains(P, '#')")),
    (("xs:date(concat('2026-01-', $))",), ("P = Q", "Q > P + xs:dayTimeDuration('%#D')", "P = xs:date('2026-01-1#')")),
)
BANDS = (
    (
        NUMBERS[:1] * 6 + NUMBERS,
        ("abs(P - Q) < #", "(Q > P - # and Q < P + #)", "abs(P div Q - 1) < 0.0#", "P - Q = #"),
    ),
)
LONG_TEXT = f"concat('{'é' * 63}-', $)"
TEXT_ORDERS = (
    ((*TEXTS, LONG_TEXT), ("P lt Q", "Q le P", "P > (Q, ())", "P ge Q", "compare(P, Q) = 1", "compare(Q, P) < 1")),
)
OPERATORS = ("FOLLOWED BY", "NOT FOLLOWED BY", "NOT FOLLOWED BY", "NOT PRECEDED BY", "NEXT")
LEFTS_OF_COPY, COPIES, RIGHTS = 13, 6, 50


def relation(random, kinds):
    terms, relations = random.choice(kinds)
    term = random.choice(terms)
    text = random.choice(relations).replace("P", term.replace("$", "$p")).replace("%", "P")
    return random.choice(("{}", "{}", "{}", "not({})")).format(text.replace("Q", term.replace("$", "$q")))


def queries(random, kinds):
    for operator in random.sample(OPERATORS, 3):
        condition = random.choice((" and ", " or ")).join(
            relation(random, kinds) for _ in range(random.choice((1, 1, 2)))
        )
        where = random.choice(("", *[f" WHERE {condition}"] * 5))
        lower = random.choice(("", "", "# s TO ", "-# s TO ")) * ("FOLLOWED" in operator)
        block, window = random.choice(("", "", "[@n > #]", "[@n = #]")), random.choice(("1 h", "#0 s"))
        source = random.choice(("/l", "/l[@n != #]"))
        template = f"{source}[@k->a][v->p] {operator}{{a = b{where}, {lower}{window}}} /r{block}[@k->b][v->q]"
        for _ in range(random.choice((1, 3, 11))):
            yield "".join(str(random.randint(1, 9)) if letter == "#" else letter for letter in template)


def events(random, lateness, spreads):
    """The side, the number within that side, the second, the threshold's measure and the content of each document."""
    sides = random.sample("lr", k=LEFTS_OF_COPY * COPIES + RIGHTS, counts=(LEFTS_OF_COPY * COPIES, RIGHTS))
    faults, spread = random.choice((0, 0.04)), random.choice(spreads)
    for position, side in enumerate(sides):
        values = [random.randrange(spread) + position // 6 for _ in range(1 + (random.random() < faults))]
        values = [random.choice(("", "X", "12.0")) if random.random() < faults else value for value in values]
        second, content = position * 2 // 3 - random.randint(0, lateness), "".join(f"<v>{v}</v>" for v in values)
        yield side, sides[:position].count(side), second, random.randrange(3 + position // 14), content


def outcome(texts, stream, lateness, copies):
    broker, documents = broker_with(*texts, lateness=lateness), []
    for side, number, second, measure, content in stream:
        for key in [number % copies] if side == "l" else range(copies):
            xml = f"<{side} k='K{key}' n='{measure}'>{content}</{side}>"
            documents.append(Document(f"{side}{number}/{key}", xml, timestamp=at(second)))
    return Counter(
        (result.subscription_id, result.uncertainty, *(name.split("/")[0] for name in result.documents))
        for result in [*broker.publish_many(documents, together=False), *broker.advance(at(10**6))]
    )


@rounds(5, 400)
@pytest.mark.parametrize(
    ("kinds", "spreads"),
    [(RELATIONS, (2, 30)), (BANDS, (200, 900)), (TEXT_ORDERS, (2, 30))],
    ids=["any", "bands", "texts"],
)
def test_an_index_rules_out_no_partner(count, kinds, spreads):
    results = 0
    for seed in range(SEED, SEED + count):
        random = Random(seed)
        texts, lateness = list(queries(random, kinds)), random.choice((0, 3, 40))
        stream = list(events(random, lateness, spreads))
        hot, cold = (outcome(texts, stream, lateness, copies) for copies in (1, COPIES))
        differences = [(texts[int(row[0][1:])], row, hot[row], cold[row]) for row in (hot - cold) + (cold - hot)]
        assert not differences, (seed, differences[:3])
        results += hot.total()
    assert results > 20 * count
