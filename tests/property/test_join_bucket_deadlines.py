"""WHERE, NEXT, absences and totals in hash buckets give the rows of a `Broker`, with bounded work and state."""

from collections import Counter
from dataclasses import replace
from datetime import timedelta
from random import Random

import pytest

pytest.importorskip("pyspark")
from sardonyx import Broker, Document, JoinSettings, Limits, Subscription
from sardonyx.joins.progress import InputProgress
from sardonyx.spark.joins.buckets.results import warnings_of
from sardonyx.spark.joins.timing import Advance
from tests.property.profiles import SEED, rounds
from tests.support.drivers import join_runs
from tests.support.drivers.bucket_deadlines import IN_ORDER, Both, at, documents
from tests.support.drivers.join_buckets import Cluster
from tests.support.generators import quiet_joins
from tests.support.generators.join_rules import scenario_with_rules, without_ties
from tests.support.generators.joins_over_time import scenario_over_time
from tests.support.generators.mixed_joins import START
from tests.support.oracles.joins import TooManyError

UNSHIPPED = "S/order[id->a] NOT FOLLOWED BY{a = b, 10 s} S/ship[id->b]"
CHANGED = "S/order[id->a][n->p] NEXT{a = b WHERE p != q, 1 min} S/order[id->b][n->q]"
TWICE = "S/order[id->k] GROUP{k, 1 min} HAVING count() >= 2"
RESPELLED_TOTAL = 344
"""The seed of a scenario that registers a running total again, in another spelling."""
RESENT_TO_A_NEW_JOIN = 724
"""The seed of a scenario that sends a document again after a join of a slower stream was added."""
READER_AHEAD = 111, 147
"""The seeds of scenarios in which the streams of a chain's last step are ahead of those of its first step."""
SAME_FAILURE_TWICE = 880
"""The seed of a scenario with rules, in which two documents with one id lead to the same dead letter."""


each_generator = pytest.mark.parametrize("make", [scenario_over_time, scenario_with_rules])


def scenarios(count, make):
    known = (RESPELLED_TOTAL, RESENT_TO_A_NEW_JOIN, *READER_AHEAD, SAME_FAILURE_TWICE)
    for seed in dict.fromkeys((*range(SEED, SEED + count), *known)):
        made = make(seed, pauses=True)
        try:
            without_ties(made, most=600)
        except TooManyError:
            continue
        yield seed, made


def changed(active, action):
    if action.subscription is None:
        return {name: one for name, one in active.items() if name != action.name}
    new = Subscription(**join_runs.subscribed(action.subscription, action.text), language="xscl")
    wanted = active | {new.subscription_id: new}
    return active if Broker().register_many(list(wanted.values())).refused else wanted


def distinct(messages):
    """A batch without revisions of its own documents, since it would not show which of them a stream refuses."""
    seen = {}
    return [seen.setdefault((d.stream, d.document_id, d.timestamp), d) for d in map(join_runs.document, messages)]


@each_generator
@rounds(12, 1500, few=10)
def test_random_streams(tmp_path, count, make):
    met = Counter()
    for seed, made in scenarios(count, make):
        settings, random = join_runs.settings(made.lateness_us).joins, Random(seed)
        both, active, earlier = Both(tmp_path / str(seed), settings=settings, buckets=1 + seed % 5), {}, []
        has_published = False
        for action in made.actions:
            if action.kind in ("register", "unregister"):
                both.change(list((active := changed(active, action)).values()))
                if both.cluster.progress:
                    # A new join starts at the hold. It may or may not get the repetition of an expired document.
                    earlier = []
            elif active and action.kind == "advance" and has_published:
                both.report()  # a stream advances only when it has caught up
                met.update(advanced=both.advance(action.time_us).total())
            elif active and action.messages:
                conflict = [replace(random.choice(earlier), xml=random.choice(earlier).xml)] if earlier else []
                # A dead letter names only the id, so it must not fit two revisions of one batch.
                conflict = [one for one in conflict if all(one.id != other.id for other in action.messages)]
                batch = distinct([*action.messages, *conflict[: random.random() < 0.6]])
                if seed % 3 == 0:
                    stream, read_us = random.choice((None, "S", "T")), random.choice(made.messages).timestamp_us
                    both.report(*[InputProgress(stream, random.choice((None, read_us)))] * (random.random() < 0.6))
                first = both.cluster.attempt(batch) if random.random() < 0.1 else None
                put_off = both.put_off
                met.update(row[-2] for row in both.publish(batch).elements() if isinstance(row[-1], int))
                assert first in (None, both.cluster.stores) or both.put_off > put_off, "a retry writes the same state"
                earlier, has_published = [*earlier, *action.messages][-6:], True
        met.update(put_off=both.put_off)
    assert min(met[name] for name in ("advanced", "absence", "total", "put_off")) > 0, met


@each_generator
@rounds(12, 1000)
def test_random_tables(tmp_path, count, make):
    compared = 0
    for seed, made in scenarios(count, make):
        active = {}
        for action in filter(lambda action: action.kind == "register", made.actions):
            active = changed(active, action)
        both = Both(tmp_path, settings=JoinSettings(), buckets=1 + seed % 5)
        both.change(list(active.values()))
        if active and (table := list(map(join_runs.document, made.messages))):
            end_us = max(message.timestamp_us for message in made.messages) + 1
            given_us = (None, end_us + 3_000_000)[seed % 2]
            found = both.cluster.publish(table, as_table=True, advance_us=given_us)
            wanted = both.oracle.publish(table) + both.oracle.advance(given_us or end_us)
            assert (found - wanted, wanted - found) == ({}, {}), seed
            compared += found.total()
    assert compared > count


def test_a_refused_revision_suppresses_no_absence_and_counts_in_no_total(tmp_path):
    both = Both(tmp_path, UNSHIPPED, TWICE, f"{TWICE} PUBLISH other")
    both.publish(documents("order", range(20), 0) + documents("order", range(100, 120), 1))
    both.publish(documents("ship", range(200, 220), 2))
    revisions = documents("order", range(20), 1) + documents("ship", range(20), 2)
    found = both.publish(revisions + documents("other", [0], 30))
    assert both.put_off == 1
    assert {row[1] for row in found} == {UNSHIPPED, TWICE, f"{TWICE} PUBLISH other"}, "some have their original's route"


def test_deadlines_that_were_put_off_fire_although_each_batch_has_a_conflict(tmp_path):
    cluster, found = Cluster(tmp_path, IN_ORDER, 5), []
    cluster.change([Subscription("j", UNSHIPPED, "xscl")])
    for second in range(0, 100, 20):
        conflicts = documents("ship", range(9), second) + documents("ship", range(9, 18), second)
        found.append(cluster.publish(documents("order", ["x"], second) + conflicts))
        assert cluster.fires_again
    absences = [[row[0] for row in rows if row[2] != "document_differs"] for rows in found]
    assert absences == [[], [], ["order0-0"], ["order20-0"], ["order40-0"]]


def test_each_revision_in_a_table_has_its_own_deadline_and_answers_one(tmp_path):
    cluster = Cluster(tmp_path, JoinSettings(), 5)
    cluster.change([Subscription("j", UNSHIPPED, "xscl")])
    orders = documents("order", range(30), 0) + documents("order", range(30, 60), 0)
    ships = documents("ship", range(10), 1) + documents("ship", range(30, 40), 1)
    found = cluster.publish(orders + ships, as_table=True, advance_us=at(11))
    assert Counter(row[0] for row in found.elements()) == {f"order0-{n}": 2 for n in range(10, 30)}
    assert len({row[2] for row in found}) == 40


def test_each_document_with_values_that_are_no_numbers_is_one_dead_letter(tmp_path):
    both = Both(tmp_path, "S//line[id->k][n->v] GROUP{k, 1 min} HAVING sum(v) > 5")
    lines = "".join(f"<line><id>{n}</id><n>x{9 - n}</n></line>" for n in range(10))
    ((told, count),) = both.publish(
        [Document("same", f"<a>{lines}</a>", "S", START + timedelta(seconds=n)) for n in range(2)]
    ).items()
    assert ('"x0"' in told[-1], count) == (True, 2)


def test_a_table_counts_its_open_deadlines(tmp_path):
    cluster = Cluster(tmp_path, JoinSettings(), 5)
    cluster.change([Subscription("j", UNSHIPPED, "xscl")])
    table = documents("order", range(5), 0) + documents("order", range(5, 25), 1) + documents("ship", range(8, 11), 10)
    assert cluster.publish(table, as_table=True).total() == 5
    assert sum(report["open_deadlines"] for report in cluster.reports) == 17


def test_each_key_of_a_document_is_decided_by_itself(tmp_path):
    both = Both(tmp_path, UNSHIPPED, CHANGED, TWICE, buckets=2)
    many = "".join(f"<id>{n}</id>" for n in range(1, 12))
    both.publish(documents("order", [0], 0, f"{many}<n>1</n>"))
    both.publish(documents("ship", range(6), 1) + documents("order", [3], 2, "<id>4</id><id>5</id><n>2</n>"))
    found = both.publish(documents("order", [7], 20, "<n>3</n>")) + both.advance(at(100))
    assert Counter(row[1] for row in found.elements()) == {UNSHIPPED: 6 + 3 + 1, CHANGED: 2, TWICE: 4}


def test_what_an_advance_has_reported_is_not_repeated(tmp_path):
    chain = f"{CHANGED} FOLLOWED BY{{b = c, 1 min}} S/ship[id->c]"
    both = Both(tmp_path, UNSHIPPED, CHANGED, TWICE, chain)
    both.publish(documents("order", range(9), 0, "<n>1</n>") + documents("order", range(9), 1, "<n>2</n>"))
    assert both.advance(at(20)).total() == 18 + 9 + 9
    assert both.publish(documents("ship", range(9), 2)).total() == 9
    assert not both.advance(at(21))
    assert both.publish(documents("ship", range(9), 30)).total() == 9


def test_long_windows_behind_an_advance_give_the_crossings_of_a_broker(tmp_path):
    total = "S/order[id->k][n->v] GROUP{k, 30 s} HAVING "
    both = Both(tmp_path, total + "avg(v) > 3", total + "count() < 10", total + "max(v) < 3 or sum(v) > 70")
    found = 0
    for second in range(45):
        found += both.publish(documents("order", "ab", second, f"<n>{second * second % 7}</n>")).total()
        found += both.advance(at(1000 * (1 + second))).total()
    assert found > 45


def test_open_deadlines_move_to_the_serial_bucket(tmp_path):
    both = Both(tmp_path, UNSHIPPED, TWICE)
    both.publish(documents("order", range(20), 0) + documents("order", range(20), 5))
    assert both.advance(at(12)).total() == 20 + 20
    both.change(
        [*both.oracle.subscriptions, Subscription("p", "SELECT <ship>{$x/*}</ship> FROM T/draft->x PUBLISH S", "xscl")]
    )
    assert len(both.cluster.plan.moved) == 2
    both.publish(documents("draft", range(5), 6, stream="T"))
    assert both.publish(documents("other", [0], 30)).total() == 15


@pytest.mark.parametrize("cause", ["cost_limit", "state_limit"])
def test_a_partner_that_met_a_limit_elsewhere_leaves_absences_undecided(tmp_path, cause):
    settings = JoinSettings(state_bytes=100_000) if cause == "state_limit" else JoinSettings()
    cluster = Cluster(tmp_path, settings, 5, Limits(cost_limit=5000) if cause == "cost_limit" else None)
    cluster.change([Subscription("j", UNSHIPPED, "xscl")])
    cluster.publish(documents("order", range(20), 0))
    cluster.publish(documents("ship", [0], 1, "".join(f"<id>{n}</id>" for n in range(1, 9000))))
    cluster.publish(documents("order", range(20), 2))
    found = cluster.advance(at(60))
    undecided = {row[0] for row in found if row[2] == cause}
    assert undecided == {f"order0-{n}" for n in range(20)}
    assert {row[0] for row in found} - undecided == {f"order2-{n}" for n in range(20)}


def test_a_batch_loads_only_its_own_keys_and_those_that_are_due(tmp_path):
    both = Both(tmp_path, UNSHIPPED.replace("10 s", "100 s"), settings=IN_ORDER)
    for second in range(20):
        both.publish(documents("order", range(50 * second, 50 * second + 50), second))
    assert both.cluster.counts["join_loaded_units"] == 0
    for second in range(5):
        assert both.advance(at(100 + second) + 1).total() == 50
    assert both.cluster.counts["join_loaded_units"] == 5 * 50


@pytest.mark.parametrize("having", ["count() >= 2", "count() < 2 QUIET{k, 5 s}"])
def test_the_state_stays_flat_with_ever_new_keys(tmp_path, having):
    both, sizes = Both(tmp_path, UNSHIPPED, f"S/order[id->k] GROUP{{k, 10 s}} HAVING {having}", buckets=2), []
    for second in range(0, 240, 4):
        both.publish(documents("order", range(10 * second, 10 * second + 20), second))
        sizes.append(both.cluster.counts["join_state_bytes"])
    assert max(sizes[30:]) <= 1.2 * max(sizes[:30])


RESTATED = [
    CHANGED,
    "S/order[id->a] NOT FOLLOWED BY{a = b, 2 s} S/order[id->b]",
    "S/order[id->a][n->p] NOT FOLLOWED BY{a = b WHERE q > p, 5 s} S/order[id->b][n->q]",
    "S/order[id->k][n->v] GROUP{k, 4 s} HAVING sum(v) > 12",
    "S/order[id->a][n->p] NEXT{a = b AND p = q, INF} S/order[id->b][n->q]",
    "S/order[id->a][n->p] NEXT{a = b AND p = q, INF} S/order[id->b][n->q] FOLLOWED BY{b = c, 2 s} S/ship[id->c]",
    "S/ship[id->a] JOIN{a = b, 1 s} S/order[id->b][n->p] NOT FOLLOWED BY{b = c AND p = q, 3 s} S/order[id->c][n->q]",
]
MONITORING = [
    "S/order[id->k][n->v] GROUP{k, 2 s} HAVING count() < 4",
    "S/order[id->k][n->v] GROUP{k, 1 s} HAVING avg(v) > 2 or min(v) >= 2 QUIET{k, 1 s}",
    "S/order GROUP{1 s} HAVING count() <= 2",
    "S/ship NOT FOLLOWED BY{1 s} S/ship QUIET{2 s}",
    "S/order[id->a] JOIN{a = b, 500 ms} S/ship[id->b] QUIET{b, 500 ms}",
    "S/order[id->a][n->p] FOLLOWED BY{a = b AND p = q, 1 s} S/order[id->b][n->q] QUIET{a, q, INF}",
    "S/order[id->a][n->p] QUIET{a, p, 1 s}",
    f"{RESTATED[0]} QUIET{{a, 500 ms}}",
    f"{RESTATED[5]} QUIET{{b, 1 s}}",
    f"{RESTATED[6]} QUIET{{b, p, 2 s}}",
]
PUBLISHER = "SELECT <ship>{$x/id}</ship> FROM T/draft->x[id->a] NOT FOLLOWED BY{a = b, 1 s} T/draft[id->b] PUBLISH S"


@pytest.mark.parametrize("queries", [RESTATED, MONITORING], ids=["deadlines", "rules"])
@rounds(2, 150)
def test_random_streams_that_restate_few_keys(tmp_path, count, queries):
    """With floors, chains whose key is a part of an operator's, conflicts, and joins that move to the serial bucket."""
    for seed in range(SEED, SEED + count):
        random, earlier = Random(seed), []
        both = Both(tmp_path / str(seed), *random.sample(queries, len(queries) - 3), buckets=1 + seed % 3)
        for second in range(0, 36, 3):
            if random.random() < 0.25 or second == 24:
                toggled = Subscription(query := PUBLISHER if second == 24 else random.choice(queries), query, "xscl")
                known = both.oracle.subscriptions
                both.change([one for one in known if one != toggled] + [toggled] * (toggled not in known))
            batch = []
            for number in range(16):
                name, stream = random.choice([("order", "S")] * 6 + [("ship", "S"), ("draft", "T")])
                content = "".join(f"<id>{key}</id>" for key in random.sample(range(3), random.choice((1, 1, 2))))
                time = START + timedelta(seconds=second + random.randint(-4, 12) / 4)
                xml = f"<{name}>{content}<n>{random.randint(1, 3)}</n></{name}>"
                batch.append(Document(f"{second}-{number}", xml, stream, time))
            conflict = [replace(random.choice(earlier), payload=batch[0].payload)] if earlier else []
            # T keeps up with S. Otherwise the publisher's deadlines that an advance has fired could delay the readers
            # in buckets until the next advance.
            tick = Document(f"tick {second}", "<tick/>", "T", max(each.timestamp for each in batch))
            both.publish([*batch, tick, *conflict[: random.random() < 0.3]])
            if random.random() < 0.2:
                both.advance(at(second + random.randint(0, 6)))
            earlier = batch
        both.advance(at(100))


@rounds(10, 600)
def test_random_streams_whose_quiet_periods_are_shared(tmp_path, count):
    """With edits, advances, conflicts, and groups that move to the serial bucket."""
    assert sum(compare_quiet_stream(tmp_path / str(seed), seed) for seed in range(SEED, SEED + count)) > count


def compare_quiet_stream(folder, seed):
    random, active, earlier, total = Random(seed), {}, [], 0
    rule, periods = quiet_joins.rule(random), random.choices(("0 s", "1 s", "3 s", "8 s", "30 s", "INF"), k=2)
    both = Both(folder, buckets=1 + seed % 3)
    for first in range(0, 96, 12):
        for number in range(random.randrange(3) if first else 16):
            query = f"{quiet_joins.with_constants(rule, random)} QUIET{{h, {random.choice(periods)}}}"
            active[name] = Subscription(name := f"s{first}-{number}", query, "xscl", stream="S")
        del active[random.choice(list(active))]
        both.change([*active.values(), *[Subscription("p", PUBLISHER, "xscl")] * (random.random() < 0.15)])
        times = {n: START + timedelta(seconds=n // 2 - random.randint(0, 3)) for n in range(first, first + 12)}
        batch = [quiet_joins.document(random, number, time) for number, time in times.items()]
        conflicts = [
            replace(one, payload=random.choice(batch).payload) for one in earlier[-3:] if random.random() < 0.2
        ]
        total, earlier = total + both.publish(batch + conflicts).total(), batch
        if random.random() < 0.3:
            total += both.advance(at(first // 2 + 3.5)).total()
    return total + both.advance(at(10**4)).total()


@pytest.mark.parametrize(
    "rule",
    [
        "S/order[n > -#][id->a]",
        "S/order[id->a][n->p] FOLLOWED BY{a = b WHERE q > p - #, 9 s} S/order[id->b][n->q]",
        "S/order[n > -#][id->a] NOT FOLLOWED BY{a = b, 1 s} S/ship[id->b]",
    ],
)
def test_a_stream_stores_a_quiet_period_once_for_all_subscribers(tmp_path, rule):
    sizes = []
    for count in (2, 100):
        queries = [rule.replace("#", str(n + 1)) + " QUIET{a, 1 h}" for n in range(count)]
        both = Both(tmp_path / str(count), *queries, buckets=1)
        batches = [[documents("order", [0], start + n, "<n>1</n>")[0] for n in range(10)] for start in (0, 10, 20)]
        assert sum(both.publish(batch).total() for batch in batches) == count
        sizes.append(both.cluster.counts["join_state_bytes"])
    assert sizes[1] <= 1.1 * sizes[0]


def test_a_join_that_is_reworded_into_another_quiet_group_keeps_its_own_period(tmp_path):
    def joins(**equalities):
        rule = "SELECT <r>{$a, $p}</r> FROM S/order[n > #][id->a][n->p]"
        rule += " NOT FOLLOWED BY{@, 1 s} S/ship[id->b][n->q] QUIET{a, p, 1 h}"
        return [
            Subscription(name, rule.replace("#", name[1]).replace("@", text), "xscl")
            for name, text in equalities.items()
        ]

    forward, backward = "a = b AND p = q", "p = q AND a = b"
    (both := Both(tmp_path, buckets=2)).change(joins(s1=forward, s2=forward, s8=backward))
    found = both.publish(documents("order", [0], 0, "<n>5</n>") + documents("order", [1], 9, "<n>9</n>"))
    both.change(joins(s1=forward, s2=backward, s8=forward))
    found += both.publish(documents("order", [0], 20, "<n>5</n>"))
    assert Counter(row[1] for row in (found + both.advance(at(99))).elements()) == {"s1": 2, "s2": 2, "s8": 1}


def test_a_larger_lateness_repeats_no_notification_of_a_running_burst(tmp_path):
    cluster = Both(tmp_path, "S/order[id->a] QUIET{a, 1 h}", buckets=1).cluster
    batches = [[documents("order", [0], first + n)[0] for n in range(10)] for first in range(0, 60, 10)]
    assert sum(cluster.publish(batch).total() for batch in batches) == 1
    cluster.settings |= JoinSettings(lateness=timedelta(minutes=10)).for_core()
    found = cluster.publish([documents("order", [0], second)[0] for second in (5.5, 56.5, 1200)])
    assert [row[:3] for row in found.elements()] == [("order5.5-0", None, "late_document")], "no watermark goes back"


def test_a_quiet_period_is_spread_if_its_keys_determine_the_bucket(tmp_path):
    others = [f"{UNSHIPPED} QUIET{{1 s}}", f"{TWICE} QUIET{{1 s}}", f"{CHANGED} QUIET{{p, 1 s}}"]
    both = Both(tmp_path, *MONITORING, *others)
    assert {name for name, _ in both.cluster.plan.serial} == {MONITORING[6], *others}


def test_the_state_of_a_burst_does_not_grow_with_its_results(tmp_path):
    both, sizes, total = Both(tmp_path, "S/order[id->a] QUIET{a, 1 d}", settings=IN_ORDER, buckets=1), [], 0
    for first in range(0, 1200, 20):
        total += both.publish([documents("order", [0], second)[0] for second in range(first, first + 20)]).total()
        sizes.append(both.cluster.counts["join_state_bytes"])
    assert total == 1
    assert max(sizes[30:]) <= 1.2 * max(sizes[:30])


BURSTS = "S/order[id->a][n->p] FOLLOWED BY{a = b WHERE q > p + 5, 1 h} S/order[id->b][n->q] QUIET{#}"


def test_a_bucket_stores_few_suppressed_pairs(tmp_path):
    both = Both(tmp_path, BURSTS.replace("#", "a, 1 h"), buckets=2)
    both.publish([documents("order", [0], second, f"<n>{second}</n>")[0] for second in range(200)])
    assert both.cluster.counts["join_state_bytes"] < 200 * 3000


@rounds(2, 100)
def test_a_refused_revision_has_hidden_no_pair_of_a_burst(tmp_path, count):
    for seed in range(SEED, SEED + count):
        random, everything, found = Random(seed), [], Counter()
        queries = [BURSTS.replace("#", quiet) for quiet in ("a, 2 s", "a, 4 s", random.choice(("3 s", "a, p, 3 s")))]
        both = Both(tmp_path / str(seed), *queries, buckets=2 + seed % 2)
        for first in range(0, 90, 15):
            batch = []
            for second in range(first, first + 15):
                for key in (0, random.randint(1, 5))[: random.choice((1, 1, 2))]:
                    batch += documents("order", [key], second, f"<n>{random.choice((0, 1, 4, 4, 6, 7))}</n>")
            rows, accepted = both.cluster.publish_accepted(batch)
            found += rows + both.cluster.advance(None)
            everything += accepted
        found += both.cluster.advance(at(10**6))
        assert found == both.cluster.publish(everything, True, at(10**6)) != Counter(), seed
        assert both.cluster.refused_revisions


def test_a_result_that_cannot_be_made_suppresses_nothing(tmp_path):
    both = Both(tmp_path, "SELECT <r>{xs:integer($v)}</r> FROM S/order[id->a][n->v] QUIET{a, 1 h}")
    found = [both.publish(documents("order", [0], second, f"<n>{value}</n>")) for second, value in enumerate("x1y2")]
    assert sum([*found, both.advance(at(100))], Counter()).total() == 3


def test_the_settled_history_of_a_key_is_not_loaded(tmp_path):
    both, loaded = Both(tmp_path, CHANGED.replace("1 min", "1 d"), settings=IN_ORDER, buckets=1), [0]
    for first in range(0, 100, 10):
        states = [documents("order", [0], second, f"<n>{second // 2}</n>")[0] for second in range(first, first + 10)]
        assert both.publish(states).total() == 5 - (first == 0)
        loaded.append(both.cluster.counts["join_loaded_units"])
    assert loaded[-1] - loaded[-2] <= 2


def test_an_earlier_reply_answers_a_request_that_another_key_has_loaded(tmp_path):
    both = Both(tmp_path, UNSHIPPED.replace("10 s", "-5 s TO 10 s"), buckets=1)
    both.publish(
        documents("ship", [1] * 9, 18) + documents("order", [0], 20, "<id>1</id>") + documents("ship", [2], 25)
    )
    assert both.publish(documents("ship", [0], 40)).total() == 1


def test_a_unit_with_too_many_keys_is_decided_in_every_bucket(tmp_path):
    both = Both(tmp_path, "S/order[id->a][n->p] NOT FOLLOWED BY{a = b AND p = q, 10 s} S/ship[id->b][n->q]", buckets=3)
    both.publish(documents("order", [0], 0, "".join(f"<id>{n}</id><n>{n}</n>" for n in range(1, 90))))
    both.publish(documents("ship", [0], 1, "".join(f"<id>{n}</id><n>{n}</n>" for n in range(1, 89))))
    both.publish(documents("ship", range(80), 2, "<n>89</n>"))
    assert both.publish(documents("other", [0], 30)).total() == 10 + 88


def test_deadlines_survive_a_smaller_lateness(tmp_path):
    cluster = Cluster(tmp_path, JoinSettings(lateness=timedelta(seconds=60)), 3)
    cluster.change([Subscription(query, query, "xscl") for query in (UNSHIPPED, TWICE)])
    batch = documents("order", range(9), 0) + documents("ship", range(5), 1) + documents("order", [0], 2)
    assert not cluster.publish(batch + documents("other", [0], 50))
    cluster.settings["lateness_us"] = 0
    assert Counter(row[1] for row in cluster.publish(documents("other", [0], 51))) == {UNSHIPPED: 5, TWICE: 1}


def test_buckets_wait_for_an_input_that_is_behind(tmp_path):
    both = Both(tmp_path, UNSHIPPED, CHANGED, TWICE)

    both.report(InputProgress(None, None))
    assert not both.publish(documents("order", range(20), 0, "<n>1</n>") + documents("order", [0], 50, "<n>2</n>"))
    both.report(InputProgress("S", at(5)))
    assert not both.publish(documents("ship", range(15), 5))
    both.report()
    found = both.publish(documents("ship", range(15, 18), 6) + documents("other", [0], 54))
    assert Counter(row[1] for row in found.elements()) == {UNSHIPPED: 2, CHANGED: 1, TWICE: 1}


def test_a_hold_loads_no_key_whose_deadline_it_holds(tmp_path):
    both = Both(tmp_path, UNSHIPPED)
    both.report(InputProgress(None, None))
    for number in range(4):
        assert not both.publish(documents("order", range(20 * number, 20 * number + 20), 100 * number))
    assert both.cluster.counts["join_loaded_units"] == 0
    both.report()
    assert both.publish(documents("other", [0], 1000)).total() == 80


def of_stream(query, stream):
    return query.replace("S/", f"{stream}/")


def test_another_stream_neither_fires_nor_delays_a_deadline(tmp_path):
    both = Both(tmp_path, UNSHIPPED, of_stream(UNSHIPPED, "T"))
    own = both.oracle.broker.joins.stream_sets_reading(["S"])[0]
    both.publish(documents("order", range(9), 0))
    for second in range(1000, 1100, 20):
        both.publish(documents("order", [second], second, stream="T"))
    assert both.cluster.counts["join_loaded_units"] == 4, "only the keys of T that were due"
    assert not both.cluster.publish(documents("ship", range(5), 1), advances=[Advance(own, at(0), at(11))]), "not idle"
    assert both.cluster.times[own][:2] == (at(1), at(10))
    found = both.cluster.publish(documents("other", [0], 1080, stream="T"), advances=[Advance(own, at(1), at(11))])
    assert sorted(row[0] for row in found.elements()) == [f"order0-{n}" for n in range(5, 9)]


def test_a_quiet_stream_set_needs_no_tick_for_the_deadlines_of_another(tmp_path):
    both = Both(tmp_path, UNSHIPPED, of_stream(UNSHIPPED, "T"))
    own = both.oracle.broker.joins.stream_sets_reading(["S"])[0]
    both.publish(documents("ship", [0], 0))
    for second in range(0, 20, 2):
        both.publish(documents("order", [second], second, stream="T"))
        assert both.cluster.times[own][:2] == (at(0), None)


UNPAID = "NOT FOLLOWED BY{a = c, 5 s} T/pay[id->c]"
READERS = {
    "chain": [f"S/order[id->a] NEXT{{a = b, 1 h}} S/order[id->b] {UNPAID}", UNSHIPPED],
    "published": [f"{UNSHIPPED} PUBLISH overdue", f"overdue/result[.//id->a] {UNPAID}", UNSHIPPED],
}
"""The deadlines of the stream set {S} feed a stream set that also reads T."""


@pytest.mark.parametrize("queries", READERS.values(), ids=READERS)
def test_the_streams_of_a_reader_fire_no_deadline_upstream(tmp_path, queries):
    both = Both(tmp_path, *queries)
    both.publish(documents("order", range(9), 0))
    assert not both.publish(documents("other", [0], 300, stream="T"))
    assert not both.publish(documents("ship", range(7), 1))
    found = both.publish(documents("other", [0], 300))
    assert sorted(row[0] for row in found if row[1] == UNSHIPPED) == ["order0-7", "order0-8"]


def test_answered_deadlines_upstream_do_not_hold_a_reader(tmp_path):
    both = Both(tmp_path, *READERS["published"])
    both.publish(documents("order", [0], 0) + documents("order", range(1, 30), 12))
    assert both.publish(documents("ship", range(1, 29), 14)).total() == 2
    assert both.publish(documents("other", [0], 300, stream="T")).total() == 1, "the open deadline is later"
    assert both.put_off == 1
    assert not both.publish(documents("other", [0], 400, stream="T"))
    assert both.publish(documents("other", [0], 400)).total() == 3


def test_a_stream_far_behind_its_reader_loads_only_its_first_deadlines(tmp_path):
    both = Both(tmp_path, *(query.replace("10 s", "1 h") for query in READERS["published"]), buckets=1)
    for second in range(0, 200, 20):
        both.publish([documents("order", [number], number)[0] for number in range(second, second + 20)])
    before = both.cluster.counts["join_loaded_units"]
    for second in range(10_000, 10_003):
        assert not both.publish(documents("other", [0], second, stream="T"))
    assert both.cluster.counts["join_loaded_units"] - before == 3 * 2, "one order in each of the two buckets"


@pytest.mark.parametrize("queries", READERS.values(), ids=READERS)
def test_deadlines_that_an_advance_has_fired_hold_no_reader(tmp_path, queries):
    both = Both(tmp_path, *queries, buckets=2)
    both.publish(documents("order", [1, 2], 0) + documents("order", [1, 2], 1))
    both.advance(at(2 if "NEXT" in queries[0] else 12))
    assert both.publish(documents("pay", [1], 100, stream="T"))


def test_a_conflict_in_each_batch_of_a_reader_does_not_hold_it(tmp_path):
    both = Both(tmp_path, READERS["chain"][0].replace("5 s", "20 s"))
    both.publish(documents("order", [1], 0) + documents("order", [1], 1) + documents("other", [1], 5))
    both.publish(earlier := documents("pay", [100], 15, stream="T"))
    found = []
    for second in (30, 32, 34):
        keys = "".join(f"<id>{second}-{number}</id>" for number in range(12))
        conflict = replace(earlier[0], payload=f"<pay>{keys}</pay>")
        earlier = documents("pay", [second], second, stream="T")
        found.append(both.cluster.publish_accepted([*earlier, conflict])[0].total())
        assert "void" in both.cluster.due
    assert found == [0, 1, 0]


def test_a_first_dated_document_takes_back_a_watermark_that_was_about_to_rise(tmp_path):
    cluster = Both(tmp_path, READERS["chain"][0]).cluster
    found = Counter()
    for second, name, stream in ((100, "order", "S"), (101, "order", "S"), (102, "other", "S"), (200, "other", "T")):
        cluster.arrival_us = at(second)
        found += cluster.publish([replace(documents(name, [1], second, stream=stream)[0], timestamp=None)])
    assert "raised" in cluster.due
    cluster.arrival_us = at(202)
    found += cluster.publish(documents("other", [9], 50, stream="T"))
    found += cluster.publish(documents("other", [9], 5000, stream="T") + documents("other", [9], 5000))
    assert found.total() == 1


def test_a_reader_that_waits_for_a_deadline_upstream_asks_for_no_tick(tmp_path):
    publisher = f"{UNSHIPPED.replace('10 s', '1 h')} PUBLISH overdue"
    both = Both(tmp_path, publisher, "T/pay[id->c] NOT FOLLOWED BY{c = a, 5 s} overdue/result[.//id->a]", buckets=1)
    both.publish([documents("order", [second], second)[0] for second in range(50)])
    both.publish(documents("pay", ["x"], 10_000, stream="T"))
    reader = max(both.cluster.times, key=lambda set_id: both.cluster.times[set_id].clock_us)
    before = both.cluster.counts["join_loaded_units"]
    assert not both.advance_one(reader, at(10_010))
    assert both.cluster.counts["join_loaded_units"] - before < 5, "the payment, and an order for each search"
    assert (both.cluster.times[reader].due_us, both.cluster.next_deadline_us) == (None, at(3600))
    assert both.advance(at(10_010)).total() == 50 + 1


def test_a_reader_waits_for_the_next_deadline_upstream_if_an_advance_answers_the_first(tmp_path):
    both = Both(
        tmp_path,
        f"{UNSHIPPED} PUBLISH overdue",
        "S/request[id->a] NOT FOLLOWED BY{a = b, 30 s} overdue/result[.//id->b] PUBLISH lost",
        "T/pay[id->c] NOT FOLLOWED BY{c = a, 5 s} lost/result[.//ref->a]",
        buckets=1,
    )
    answered = documents("request", [1], 0) + documents("request", [100], 10) + documents("order", [1, 100], 8)
    both.publish(answered + documents("request", [2], 20, "<ref>9</ref>"))
    both.publish(documents("pay", [9], 48, stream="T") + documents("other", [0], 60, stream="T"))
    upstream_first = sorted(both.oracle.broker.joins.stream_sets(), key=lambda each: len(each.streams))
    advances = [Advance(each.stream_set_id, each.clock_us, each.clock_us + 5_000_000) for each in upstream_first]
    assert Counter(row[0] for row in both.cluster.publish([], advances=advances)) == {"order8-0": 1, "order8-1": 1}


@pytest.mark.parametrize("queries", READERS.values(), ids=READERS)
@rounds(4, 150)
def test_random_streams_whose_readers_are_ahead(tmp_path, count, queries):
    """Each batch has one stream, so S and T take turns to be ahead."""
    total = 0
    for seed in range(SEED, SEED + count):
        random = Random(seed)
        both = Both(tmp_path / str(seed), *queries, buckets=1 + seed % 3)
        seconds = {"S": 0, "T": 0}
        for _ in range(16):
            stream = random.choice("ST")
            seconds[stream] += random.choice((1, 3, 8)) + random.random()
            batch = []
            for name in random.choices(("order", "order", "ship") if stream == "S" else ("pay",), k=3):
                batch += documents(name, [random.randrange(4)], seconds[stream] - random.random(), stream=stream)
            total += both.publish(batch).total()
        total += both.advance(at(1000)).total()
    assert total > count


@pytest.mark.parametrize("pool", [RESTATED[:6], MONITORING], ids=["deadlines", "rules"])
@rounds(3, 200)
def test_random_streams_with_their_own_clocks(tmp_path, count, pool):
    """The streams have the same keys, and T is minutes ahead."""
    met = Counter()
    for seed in range(SEED, SEED + count):
        random, earlier = Random(seed), []
        queries = [of_stream(query, stream) for stream in "ST" for query in random.sample(pool, 2)]
        both = Both(tmp_path / str(seed), *queries, UNSHIPPED.replace("S/ship", "U/ship"), buckets=1 + seed % 3)
        for second in range(0, 36, 3):
            batch = []
            for number in range(10):
                name, stream = random.choice([("order", "S"), ("order", "T")] * 3 + [("ship", each) for each in "STU"])
                time = START + timedelta(seconds=second + 500 * (stream == "T") + random.randint(-4, 12) / 4)
                xml = f"<{name}><id>{random.randrange(6)}</id><n>{random.randint(1, 3)}</n></{name}>"
                batch.append(Document(f"{second}-{number}", xml, stream, time))
            conflict = [replace(random.choice(earlier), payload=batch[0].payload)] if earlier else []
            both.report(*[InputProgress(None, at(second - 5))] * (random.random() < 0.2))
            met.update(published=both.publish(batch + conflict[: random.random() < 0.3]).total())
            set_id, (clock_us, _, _) = random.choice(sorted(both.cluster.times.items()))
            if clock_us is not None and not both.cluster.progress and random.random() < 0.5:
                met.update(advanced=both.advance_one(set_id, clock_us + random.randint(0, 9) * 1_000_000).total())
            earlier = batch
        both.report()
        both.advance(at(1000))
    assert min(met["published"], met["advanced"]) > 0, met


def test_a_heartbeat_that_ties_with_a_reported_pause_does_not_repeat_it(tmp_path):
    both = Both(tmp_path, "S/beat[id->a] NOT FOLLOWED BY{a = b, 10 s} S/beat[id->b]")
    both.publish(documents("beat", "AB", 0))
    assert both.advance(at(20)).total() == 2
    for name in ("again", "once more"):
        tied = [replace(each, document_id=name + each.document_id) for each in documents("beat", "AC", 0)]
        assert (both.publish(tied) + both.advance(at(20))).total() == (name == "again")
    assert not both.publish(documents("beat", "D", 30))


def test_an_advance_may_precede_the_first_document(tmp_path):
    both = Both(tmp_path, TWICE)
    assert not both.cluster.advance(at(0)) + both.cluster.advance(at(1))
    both.publish(documents("order", "AA", 2))
    assert both.advance(at(9)).total() == 1


@pytest.mark.parametrize("batches", [1, 2])
def test_a_chain_keeps_the_uncertainty_of_its_first_step(tmp_path, batches):
    query = "S/a[id->a] NEXT{a = b, 1 h} S/b[id->b] FOLLOWED BY{b = c, 1 h} S/c[id->c]"
    both = Both(tmp_path, query, settings=IN_ORDER, buckets=1)
    both.report(InputProgress(None, at(1), False))
    given = [each for second, name in enumerate("abxc") for each in documents(name, "7", 10 * second)]
    for batch in [given] if batches == 1 else [given[:3], given[3:]]:
        found = both.publish(batch)
    assert found.total() == 1
    assert [row["uncertainty"] for row in both.cluster.rows] == ["unread_input"]


@pytest.mark.parametrize("moves", [False, True])
def test_a_reply_that_comes_after_its_absence_is_warned_of(tmp_path, moves):
    both = Both(tmp_path, UNSHIPPED)
    both.publish(documents("order", range(20), 0))
    assert both.advance(at(60)).total() == 20
    if moves:
        both.change([Subscription(query, query, "xscl") for query in (UNSHIPPED, "T/draft PUBLISH S")])
    for ids, second, count in (([20], 1, 0), ([3, 4], 2, 2), ([5], 11, 0), ([6], 10, 1)):
        both.publish(documents("ship", ids, second))
        assert warnings_of(both.cluster.reports) == Counter({("belated_reply", UNSHIPPED): count})
