"""Chains on busy keys, whose pairs are formed only when a later step comes, against the definition of joins."""

import re
from collections import Counter
from datetime import timedelta
from functools import partial
from random import Random

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits
from tests.joins.readings import at, broker_with, reading
from tests.property.profiles import SEED, rounds
from tests.support.drivers import join_runs
from tests.support.generators.busy_chains import SECOND_US, chain, message, message_with_outliers, selective_chain
from tests.support.generators.joins import Action, Scenario
from tests.support.oracles.join_queries import Subscription
from tests.support.oracles.join_reader import read

CHAIN = "/t[k->a] FOLLOWED BY{a = b, 1 h} /t[k->b] FOLLOWED BY{a = c, 1 h} /z[k->c]"


def register(name, text):
    return Action("register", Subscription(name, read(text)), text)


def with_other_constants(random, template):
    text = re.sub("#", lambda _: str(random.randrange(7)), template)
    return re.sub(r"(\d+) s}", lambda window: f"{random.randint(1, int(window[1]))} s}}", text)


def scenario(seed, variants=0, chain=chain, message=message):
    random = Random(seed)
    templates = [chain(random) for _ in range(random.choice((1, 1, 2)))]
    texts = sorted({each.replace("#", str(n)) for each in templates for n in random.sample(range(7), 2)})
    texts[:0] = [with_other_constants(random, templates[0]) for _ in range(variants)]
    texts.append("S/x PUBLISH D")
    lateness = random.choice((0, 0, 2, 20))
    messages = [message(random, number, lateness) for number in range(90)]
    later = [Action("publish", messages=tuple(messages[start : start + 10])) for start in range(0, 90, 10)]
    for edit in (register("new", texts[0]), register("other", chain(random).replace("#", "2"))):
        later.insert(random.randrange(len(later)), edit)
    later.insert(random.randrange(len(later)), Action("unregister", name=random.choice(("s0", "s1", "new"))))
    actions = (*(register(f"s{n}", text) for n, text in enumerate(texts)), *later, Action("advance", time_us=10**12))
    return Scenario(seed, lateness * SECOND_US, seed % 2 == 0, actions)


@rounds(8, 300, few=8)
@pytest.mark.parametrize("variants", [0, 6], ids=["separate", "step groups"])
@pytest.mark.parametrize(
    "generators", [(chain, message), (selective_chain, message_with_outliers)], ids=["rare end", "selective end"]
)
def test_agrees_with_definition(tmp_path, count, variants, generators):
    notified = 0
    for seed in range(SEED, SEED + count):
        made = scenario(seed, variants, *generators)
        told = join_runs.expected(made, most=10**6)
        play = partial(join_runs.played, restart=tmp_path / "state" if seed % 3 == 0 else None, restarts=3)
        assert join_runs.fault(made, told, play) is None, (seed, [action.text for action in made.actions])
        notified += sum(each.total() for each in told.told)
    assert notified > 20 * count


def readings(numbers, name="t", stream=None):
    return [
        Document(f"{name}{n}", f"<{name}><k>A</k></{name}>", stream, join_runs.timestamp(n * SECOND_US))
        for n in numbers
    ]


@pytest.mark.parametrize("text", [CHAIN, CHAIN.replace("/z[k->c]", "/t[k->c] FOLLOWED BY{a = d, 1 h} /z[k->d]")])
def test_a_busy_key_stores_documents_and_not_pairs(text):
    broker = Broker()
    broker.register("chain", text, language="xscl")
    report = broker.publish_many(readings(range(2000)))
    assert not (report.notifications or report.dead_letters)
    stats = broker.stats()
    assert stats["join_state_units"] < 2100
    assert stats["join_pairs"] < 3 * 2000


def test_the_last_step_gets_every_pair_once_and_the_state_shrinks():
    broker = Broker()
    broker.register("chain", CHAIN, language="xscl")
    broker.publish_many(readings(range(100)))
    for last, count in ((100, 100), (151, 150)):
        found = Counter(each.documents for each in broker.publish_many(readings([last], "z")).notifications)
        numbers = [n for n in range(last) if n != 100]
        assert found == Counter((f"t{a}", f"t{b}", f"z{last}") for a in numbers for b in numbers if a < b)
        assert len(numbers) == count
        broker.publish_many(readings(range(last + 1, last + 51)))
    assert broker.stats()["join_state_deferred"] > 0
    broker.publish_many(readings([10**5], "z"))
    assert [broker.stats()[f"join_state_{name}"] for name in ("units", "deferred")] == [1, 0]


@pytest.mark.parametrize("arrival", [150, 299], ids=["last step is early", "in order"])
def test_a_last_step_forms_only_the_pairs_of_the_documents_that_it_selects(arrival):
    broker = broker_with(
        "/r[@host->a] FOLLOWED BY{a = b, 1 h} /r[@host->b][@v->x] FOLLOWED BY{a = c WHERE x = y, 1 h} /z[k->c][v->y]",
        lateness=300,
    )
    documents = [reading(n, f"part {n}") for n in range(299)]
    documents.insert(arrival, Document("z", "<z><k>A</k><v>part 200</v></z>", timestamp=at(300)))
    found = Counter(result.documents for result in broker.publish_many(documents, together=False))
    assert found == Counter((f"A{n}", "A200", "z") for n in range(200))
    assert broker.stats()["join_state_units"] < 600


def test_short_first_steps_are_not_compared_with_all_that_a_long_last_step_keeps():
    broker = Broker()
    broker.register("chain", CHAIN.replace("b, 1 h", "b, 10 s"), language="xscl")
    broker.publish_many(readings(range(1000)))
    assert len(broker.publish_many(readings([1000], "z")).notifications) == 10 * 1000 - 55
    assert broker.stats()["join_pairs"] < 50 * 1000


def test_a_result_continues_the_pairs_of_its_own_document():
    broker = Broker()
    broker.register("copy", "SELECT <z><k>A</k></z> FROM S/t[k->a][last] PUBLISH D", language="xscl")
    text = "S/t[k->a] FOLLOWED BY{a = b, 1 h} S/t[k->b] JOIN{a = c, 1 h} D/z[k->c]"
    broker.register("chain", text, language="xscl")
    broker.publish_many(readings(range(30), stream="S"))
    report = broker.publish(Document("last", "<t><k>A</k><last/></t>", "S", join_runs.timestamp(30 * SECOND_US)))
    assert Counter(each.subscription_id for each in report.notifications) == {"copy": 1, "chain": 31 * 30 // 2}


def test_each_deferred_document_has_its_own_budget():
    """The pairs cost more than one document may, and the last step passes none of them."""
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=1_000_000)))
    broker.register("chain", CHAIN.replace("a = c,", "a = c AND lower-case(a) = c,"), language="xscl")
    broker.publish_many(readings(range(200)))
    report = broker.publish_many(readings([200], "z"))
    assert (report.notifications, report.dead_letters) == ((), ())
    assert broker.stats()["join_state_units"] > 200 * 199 // 2


def test_pairs_that_have_no_room_give_one_dead_letter():
    broker = Broker(BrokerSettings(joins=JoinSettings(state_bytes=1_000_000, lateness=timedelta(0))))
    broker.register("chain", CHAIN, language="xscl")
    assert not broker.publish_many(readings(range(200))).dead_letters
    letters = broker.publish_many(readings([200], "z")).dead_letters
    assert [(each.kind, each.subscription_id, each.document_id) for each in letters] == [
        ("state_limit", "chain", "z200")
    ]


LONG_LAST_STEP = CHAIN.replace("b, 1 h", "b, 10 s").replace("c, 1 h", "c, 1000 h")


def test_a_key_that_was_busy_once_keeps_no_later_documents():
    broker = Broker()
    broker.register("chain", LONG_LAST_STEP, language="xscl")
    broker.publish_many(readings([*range(10), *range(100, 100 + 60 * 1000, 60)]))
    assert broker.stats()["join_state_units"] < 100
    assert len(broker.publish_many(readings([10**5], "z")).notifications) == 45


def test_deferring_costs_no_document_its_room():
    """Each burst has a few pairs, and holds many documents that have none."""
    broker = Broker(BrokerSettings(joins=JoinSettings(state_bytes=1_000_000)))
    broker.register(
        "chain",
        LONG_LAST_STEP.replace("a = b,", "a = b WHERE p < q,").replace("a]", "a][v->p]").replace("b]", "b][v->q]"),
        language="xscl",
    )
    for burst in range(30):
        values = [0] * 8 + [9] * 200
        documents = [
            Document(
                f"{burst}-{n}", f"<t><k>A</k><v>{value}</v></t>", None, join_runs.timestamp(burst * 100 * SECOND_US + n)
            )
            for n, value in enumerate([*reversed(values), 1])
        ]
        assert not broker.publish_many(documents).dead_letters
    assert len(broker.publish_many(readings([10**5], "z")).notifications) == 30 * 8


def test_the_pairs_of_an_early_step_may_use_the_budgets_of_later_documents():
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=1_000_000)))
    steps = "/a[k->a] FOLLOWED BY{a = b, 1 h} /b[k->b] FOLLOWED BY{a = c, 1 h} /c[k->c]"
    broker.register("chain", steps + " FOLLOWED BY{a = d AND lower-case(a) = d, 1 h} /z[k->d]", language="xscl")
    broker.publish_many([*readings(range(100), "a"), *readings([100], "b"), *readings(range(101, 201), "c")])
    assert not broker.publish_many(readings([201], "z")).dead_letters
    assert broker.stats()["join_state_units"] > 100 * 100


def test_a_short_chain_that_needs_shared_pairs_leaves_a_longer_chain_its_budgets():
    broker = Broker(BrokerSettings(limits=Limits(cost_limit=1_000_000)))
    steps = "/a[k->a] FOLLOWED BY{a = b, 1 h} /b[k->b] FOLLOWED BY{a = c, 1 h}"
    broker.register("long", steps + " /c[k->c] FOLLOWED BY{a = d, 1 h} /z[k->d]", language="xscl")
    broker.register("short", steps + " /y[k->c]", language="xscl")
    broker.publish_many([*readings(range(100), "a"), *readings([100], "b"), *readings(range(101, 301), "c")])
    report = broker.publish_many(readings([301], "y"))
    assert (len(report.notifications), report.dead_letters) == (100, ())


def test_results_that_continue_many_keys_are_made_twice_at_most():
    broker, keys = Broker(), range(50)
    broker.register("copy", "S/batch/i PUBLISH D", language="xscl")
    text = "S/t[k->a] FOLLOWED BY{a = b, 1 h} S/t[k->b] FOLLOWED BY{a = c, 1 h} D//i[k->c]"
    broker.register("chain", text, language="xscl")
    broker.publish_many(
        Document(f"{key}-{n}", f"<t><k>{key}</k></t>", "S", join_runs.timestamp(n * SECOND_US))
        for n in range(10)
        for key in keys
    )
    before = broker.stats()["join_decision_hits"]
    batch = f"<batch>{''.join(f'<i><k>{key}</k></i>' for key in keys)}</batch>"
    report = broker.publish(Document("batch", batch, "S", join_runs.timestamp(10 * SECOND_US)))
    assert Counter(each.subscription_id for each in report.notifications) == {"copy": 50, "chain": 50 * 45}
    assert broker.stats()["join_decision_hits"] - before < 50 * 10
