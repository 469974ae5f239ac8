"""Joins with `QUIET` that differ in their constants, against the definition applied to their results without `QUIET`."""

import re
from collections import Counter, defaultdict
from random import Random

from sardonyx import Document
from tests.joins.readings import START, at, broker_with
from tests.property.profiles import SEED, rounds

# Each `#` becomes a digit of the subscription, and each `%` a 1 or a 2.
TESTS = ("", "", "[@v > #]", "[@v > #][@v < 1#]", "[@v mod 11 != #]", "[p[@n > #][@k->KEY]]", "[xs:integer(@v) > #]")
CONDITIONS = (
    *("", "", "w - v > #", "w > v * 0.#5", "w - v > # or w = #", "w != # and not(v > w + #)", "w mod 2 = % - 1"),
    *("w = 1% and v > #", "contains(w, '%') or w > v + #", "xs:integer(w) > xs:integer(v) - #", "n > v - #"),
    *("not(xs:integer(w) > 1#) or (v > # and w != '#')", "w > v - # and w < v + #"),
)
OPERATORS = {
    "JOIN": ("9 s", "1# s", "9# s"),
    "FOLLOWED BY": ("1# s", "9# s", "# s TO 1# s", "-# s TO 1# s"),
    "PRECEDED BY": ("9 s", "1# s"),
    "NEXT": ("9 s", "% s", "1# s"),
    "NOT FOLLOWED BY": ("3 s", "% s", "0.# s TO 3 s", "-% s TO 2 s"),
    "NOT PRECEDED BY": ("3 s", "1.# s"),
}
HAVINGS = ("count() > #", "sum(v) >= #.#", "avg(v) > #.#", "max(v) < 1# or count() > #", "avg(v) < 9.000000#")


def rule(random):
    left_test, right_test = random.choices(TESTS, k=2)
    left = f"/l{left_test.replace('KEY', 'j')}[@host->h][@v->v]"
    operator = random.choice([*OPERATORS, "NOT FOLLOWED BY", "GROUP"])
    if operator == "GROUP":
        return f"{left} GROUP{{h, {random.choice(('4', '%', '3.#'))} s}} HAVING {random.choice(HAVINGS)}"
    if random.random() < 0.2:
        left += f" {random.choice(('NEXT', 'FOLLOWED BY'))}{{h = f WHERE u > #, 2.# s}} /r[@host->f][@v->u]"
    if random.random() < 0.2:
        left = left.replace("/l", "/*", 1)
    condition = random.choice(CONDITIONS)
    right = f"/{random.choice('rrl*')}{right_test.replace('KEY', 'k')}[@host->g][@v->w]" + "[p/@n->n]" * (
        "n >" in condition
    )
    equalities = random.choice(("h = g", "h = g", "lower-case(h) = lower-case(g)"))
    if "KEY" in left_test:
        equalities += " AND j = k" if "KEY" in right_test else " AND j = g"
    where = f" WHERE {condition}" * bool(condition)
    contents = ("{string($v)}", "{string($v)}", "%", "{1 idiv (xs:integer($v) mod 6)}")
    select = f'SELECT <r h="{{$h}}">{random.choice(contents)}</r> FROM '
    return f"{select}{left} {operator}{{{equalities}{where}, {random.choice(OPERATORS[operator])}}} {right}"


def with_constants(text, random):
    return re.sub("[#%]", lambda found: random.choice("0123456789" if found[0] == "#" else "12"), text)


def document(random, number, second):
    """The id begins with the host."""
    host, name = random.choice("AAAAaB"), random.choice("lr")
    parts = "".join(f'<p n="{random.randrange(14)}" k="{random.choice("AAB")}"/>' for _ in range(random.randrange(4)))
    value = "n/a" if random.random() < 0.03 else random.randrange(20)
    return Document(f"{host}{number}", f'<{name} host="{host}" v="{value}">{parts}</{name}>', timestamp=at(second))


def content(result):
    return result.notification_id, result.result, tuple(result.documents), result.uncertainty


def first_of_bursts(results, periods, times):
    by_key, first = defaultdict(list), Counter()
    for result in results:
        time = result.due - START if result.due else max(map(times.get, result.documents)) - START
        by_key[result.subscription_id, result.documents[0][0]].append((time, content(result)))
    for (name, _), burst in by_key.items():
        last = None
        for time, notification in sorted(burst):
            first[notification] += last is None or (time - last).total_seconds() > periods[name]
            last = time
    return +first


def compare(seed, state):
    """Returns the numbers of notified and of suppressed results."""
    random, periods, times, registered = Random(seed), {}, {}, {}
    text, lateness, choices = rule(random), random.choice((0, 4, 30)), random.choices((0, 1, 3, 8, 30, 999), k=2)
    plain, quiet = broker_with(lateness=lateness), broker_with(lateness=lateness)
    expected, found = [], []
    for batch in range(6):
        for _ in range(random.randrange(3) if batch else 24):
            name, query = f"s{len(periods)}", with_constants(text, random)
            periods[name] = random.choice(choices)
            registered[name] = f"{query} QUIET{{h, {periods[name]} s}}"
            assert not plain.register_many([(name, query, "xscl")]).refused
            assert not quiet.register_many([(name, registered[name], "xscl")]).refused
        numbers = range(20 * batch, 20 * batch + 20)
        documents = [document(random, number, number * 2 // 3 - random.randint(0, lateness)) for number in numbers]
        times |= {each.document_id: each.timestamp for each in documents}
        expected.append(plain.publish_many(documents))
        found.append(quiet.publish_many(documents))
        del registered[name := random.choice(list(registered))]
        plain.unregister(name)
        quiet.unregister(name)
        if random.random() < 0.25:
            quiet.save_state(state)
            quiet = broker_with(lateness=lateness)
            quiet.register_many((name, query, "xscl") for name, query in reversed(registered.items()))
            quiet.restore_state(state)
    expected.append(plain.advance(at(10**6)))
    found.append(quiet.advance(at(10**6)))

    def results(reports):
        return [result for report in reports for result in report if result.subscription_id in registered]

    def letters(reports):
        return Counter((each.subscription_id, each.kind) for report in reports for each in report.dead_letters)

    assert Counter(map(content, results(found))) == first_of_bursts(results(expected), periods, times), (seed, text)
    assert letters(found) == letters(expected), (seed, text)
    return len(results(found)), len(results(expected)) - len(results(found))


@rounds(24, 1500)
def test_agrees_with_the_results_without_quiet(tmp_path, count):
    counts = [compare(seed, tmp_path / "state") for seed in range(SEED, SEED + count)]
    assert min(map(sum, zip(*counts, strict=True))) > 30 * count
