"""Joins with `QUIET` that differ in constants, against the definition applied to their results without `QUIET`."""

from collections import Counter, defaultdict
from random import Random

from tests.joins.readings import START, at, broker_with
from tests.property.profiles import SEED, rounds
from tests.support.generators.quiet_joins import document, rule, with_constants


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
        documents = [document(random, number, at(number * 2 // 3 - random.randint(0, lateness))) for number in numbers]
        times |= {each.document_id: each.timestamp for each in documents}
        expected.append(plain.publish_many(documents, together=False))
        found.append(quiet.publish_many(documents, together=False))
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
