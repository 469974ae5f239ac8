"""Many subscriptions that share quiet periods, against the definition applied to their results without `QUIET`."""

from collections import Counter, defaultdict
from random import Random

from tests.joins.readings import START, at, broker_with, reading
from tests.property.profiles import SEED, rounds

RULES = (
    "/r[@v > #][@host->h][@v->v]",
    "/r[@v > #][@v < 1#][@host->h][@v->v]",
    "/r[@v > 15][@host->h][@v->v] FOLLOWED BY{h = g WHERE v > w + 1#, 200 s} /r[@host->g][@v->w]",
    "/r[@host->g][@v->w] JOIN{g = h WHERE v > w + 17, 9# s} /r[@host->h][@v->v]",
    "/r[@host->h][@v->v] NOT FOLLOWED BY{h = g, 1 s} /r[@host->g]",
    "/r[@v > 9][@host->h][@v->v] FOLLOWED BY{lower-case(h) = lower-case(g) WHERE v > w + 14, 9# s} /r[@host->g][@v->w]",
    "/r[@host->h][@v->v] NEXT{h = g, 9 s} /r[@host->g] FOLLOWED BY{g = f WHERE v > w + 14, 99 s} /r[@host->f][@v->w]",
    "/r[@v mod 11 != #][@host->h][@v->v] FOLLOWED BY{h = g WHERE v > w + 15, 200 s} /r[@host->g][@v->w]",
)
CONTENTS = ("{string($v)}", "{string($v)}", "{1 idiv (xs:integer($v) mod 6)}")


def first_of_bursts(results, periods, times):
    by_key, ids = defaultdict(list), []
    for result in results:
        time = (result.due - START).total_seconds() if result.due else max(map(times.get, result.documents))
        by_key[result.subscription_id, result.documents[0][0]].append((time, result.notification_id, result.result))
    for (name, _), burst in by_key.items():
        last = None
        for time, *notification in sorted(burst):
            ids += [tuple(notification)] * (last is None or time - last > periods[name])
            last = time
    return sorted(ids)


@rounds(8, 200)
def test_agrees_with_the_results_without_quiet(tmp_path, count):
    notified = suppressed = 0
    for seed in range(SEED, SEED + count):
        random, periods, times = Random(seed), {}, {}
        lateness, rule = random.choice((0, 4, 30)), RULES[seed % len(RULES)]
        plain, quiet = broker_with(lateness=lateness), broker_with(lateness=lateness)
        choices, reports = random.sample((0, 1, 3, 8, 30, 999), 3), {plain: [], quiet: []}
        for batch in range(8):
            for _ in range(random.choice((0, 1)) if batch else 14):
                name, constant = f"s{len(periods)}", str(random.randrange(10))
                query = f'SELECT <r h="{{$h}}">{random.choice(CONTENTS)}</r> FROM {rule.replace("#", constant)}'
                periods[name] = random.choice(choices)
                plain.register(name, query, language="xscl")
                quiet.register(name, f"{query} QUIET{{h, {periods[name]} s}}", language="xscl")
            documents = []
            for number in range(20 * batch, 20 * batch + 20):
                host, second = (
                    random.choice("AAAaB" if "lower-case" in rule else "AAAAB"),
                    number * 2 // 3 - random.randint(0, lateness),
                )
                times[f"{host}{number}"] = second
                documents.append(reading(second, random.randrange(20), host, f"{host}{number}"))
            for broker, published in reports.items():
                published.append(broker.publish_many(documents, together=False))
                if batch == 4:
                    broker.unregister("s0")
            if random.random() < 0.3:
                quiet.save_state(tmp_path / "state")
                quiet.restore_state(tmp_path / "state")
        results, letters = {}, {}
        for broker, published in reports.items():
            published.append(broker.advance(at(10**6)))
            results[broker] = [result for report in published for result in report if result.subscription_id != "s0"]
            failures = (letter for report in published for letter in report.dead_letters)
            letters[broker] = Counter((letter.subscription_id, letter.document_id) for letter in failures)
        found = sorted((result.notification_id, result.result) for result in results[quiet])
        assert found == first_of_bursts(results[plain], periods, times), seed
        assert letters[quiet] == letters[plain], seed
        notified, suppressed = notified + len(found), suppressed + len(results[plain]) - len(found)
    assert min(notified, suppressed) > 10 * count
