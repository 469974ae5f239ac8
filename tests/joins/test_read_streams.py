"""Only the streams that a join reads move its time. A join that names none reads those in which its paths occur."""

import random
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker, Document, JoinSettings
from sardonyx.joins.progress import InputProgress
from sardonyx.model import to_microseconds
from tests.support.drivers.bucket_deadlines import Both

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)
UNSHIPPED = "/order[id->a] NOT FOLLOWED BY{a = b, 1 h} /ship[id->b]"
SHIPPED = UNSHIPPED.replace("NOT ", "")
NAMED = UNSHIPPED.replace("/", "shop/")


def at(minute):
    return NOON + timedelta(minutes=minute)


def event(name, minute, stream, key=1, total=500):
    return Document(f"{name} {minute}", f"<{name}><id>{key}</id><total>{total}</total></{name}>", stream, at(minute))


def broker_of(*queries):
    broker = Broker()
    for query in queries:
        broker.register(query, query, language="xscl")
    return broker


@pytest.fixture(params=["runs on", "restarts", "buckets"])
def joining(request, tmp_path):
    """Registers joins with the default settings. The result publishes a batch, and returns the notified documents."""

    def register(*queries):
        broker = broker_of(*queries)
        both = Both(tmp_path, *queries, settings=JoinSettings()) if request.param == "buckets" else None

        def publish(*documents):
            nonlocal broker
            if both is not None:
                both.publish(list(documents))
                report = both.oracle.report
            else:
                report = broker.publish_many(documents)
            if request.param == "restarts":
                saved = broker.joins.save()
                broker = broker_of(*queries)
                broker.joins.restore(saved)
            letters = [(letter.kind, letter.document_id) for letter in report.dead_letters]
            return letters + [(each.kind, *each.documents) for each in report]

        return publish

    return register


@pytest.mark.parametrize(("query", "stream"), [(NAMED, "shop"), (UNSHIPPED, "shop"), (UNSHIPPED, None)])
def test_another_stream_fires_no_deadline(joining, query, stream):
    publish = joining(query)
    assert publish(event("order", 0, stream), event("order", 1, stream, key=2)) == []
    assert publish(event("rain", 120, "weather")) == []
    assert publish(event("ship", 10, stream)) == []
    assert publish(event("stock", 70, stream)) == [("absence", "order 1")]


@pytest.mark.parametrize("other", ["weather", None])
def test_another_stream_makes_no_document_late(joining, other):
    publish = joining(SHIPPED)
    assert publish(event("rain", 600, other)) == []
    assert publish(event("order", 0, "shop")) == []
    assert publish(event("rain", 601, other)) == []
    assert publish(event("ship", 10, "depot")) == [("match", "order 0", "ship 10")]


def test_a_stream_is_read_whatever_the_conditions(joining):
    publish = joining(UNSHIPPED.replace("/order", "/order[total > 100][id != 7]"))
    assert publish(event("order", 0, "shop")) == []
    assert publish(event("stock", 70, "kiosk")) == []
    assert publish(event("order", 71, "kiosk", key=7, total=5)) == [("absence", "order 0")]


def test_the_paths_of_another_join_move_no_time(joining):
    publish = joining(UNSHIPPED, "/order[id->a] JOIN{a = b, 1 min} /rain[id->b]")
    assert publish(event("order", 0, "shop")) == []
    assert publish(event("rain", 120, "weather")) == []
    assert publish(event("ship", 10, "shop")) == []
    assert publish(event("stock", 70, "shop")) == []


@pytest.mark.parametrize("query", [SHIPPED, SHIPPED.replace("/", "shop/")])
def test_a_join_starts_at_the_time_of_its_first_stream(joining, query):
    publish = joining(query)
    assert publish(event("stock", 600, "shop")) == []
    assert publish(event("order", 0, "shop")) == [("late_document", "order 0")]


def test_the_reader_of_a_derived_stream_follows_the_streams_of_its_publisher(joining):
    publish = joining(
        f"{UNSHIPPED} PUBLISH overdue", "overdue//order[id->a] NOT FOLLOWED BY{a = b, 1 h} desk/call[id->b]"
    )
    assert publish(event("order", 0, "shop")) == []
    assert publish(event("rain", 600, "weather")) == []
    assert [kind for kind, *_ in publish(event("stock", 200, "shop"))] == ["absence", "absence"]


def test_a_join_waits_for_a_stream_in_which_its_paths_may_yet_occur():
    broker = broker_of(UNSHIPPED)
    broker.joins.report_progress([InputProgress("depot", to_microseconds(at(5)))])
    assert not broker.publish_many([event("order", 0, "shop"), event("stock", 120, "shop")])
    broker.joins.report_progress([])
    report = broker.publish(event("ship", 10, "depot"))
    assert (list(report), report.dead_letters, broker.joins.open_deadlines) == ([], (), 0)


def test_the_end_of_a_hold_does_not_make_the_first_document_late():
    broker = broker_of(SHIPPED)
    broker.joins.report_progress([InputProgress("shop", None)])
    broker.publish(event("stock", 120, "shop"))
    broker.joins.report_progress([])
    broker.joins.restore(broker.joins.save())
    assert len(broker.publish_many([event("order", 0, "shop"), event("ship", 10, "shop")])) == 1


def test_joins_that_differ_in_conditions_share_a_stream_set():
    conditions = ["", "[1]", *(f"[total > {n}]" for n in range(20)), *(f"[shop = 's{n}']" for n in range(20))]
    broker = broker_of(*(UNSHIPPED.replace("/order", f"//order{condition}") for condition in conditions))
    broker.publish_many([event("order", 0, "shop"), event("rain", 1, "weather")])
    (stream_set,) = broker.joins.stream_sets()
    assert (stream_set.found_streams, stream_set.clock_us) == (["shop"], to_microseconds(at(0)))


def test_a_join_without_documents_keeps_no_state_of_another_alive():
    broker = broker_of(SHIPPED, "/call[id->a] JOIN{a = b, 1 h} /answer[id->b]")
    for minute in range(0, 1000, 100):
        broker.publish(event("order", minute, "shop"))
    assert broker.joins.stats()["join_state_units"] == 1


KINDS = [
    "/order{n}[id->a] JOIN{{a = b, 9 min}} /ship{n}[id->b]",
    "/order{n}[id->a] NOT FOLLOWED BY{{a = b, 9 min}} /ship{n}[id->b]",
    "/order{n}[id->a] NEXT{{a = b, 9 min}} /ship{n}[id->b]",
    "/order{n}[id->a] NEXT{{a = b, 9 min}} /ship{n}[id->b] NOT FOLLOWED BY{{a = c, 9 min}} /bill{n}[id->c]",
    "/order{n}[id->a] GROUP{{a, 9 min}} HAVING count() >= 2",
]


@pytest.mark.parametrize("query", KINDS)
def test_a_document_costs_nothing_for_stream_sets_that_have_nothing_to_do(query):
    def steps(count):
        broker = broker_of(*(query.format(n=n) for n in range(count)))
        broker.publish_many([event(f"{name}{n}", 0, "shop") for name in ("order", "ship") for n in range(count)])
        documents = [event(f"order{n % count}", n / 10, "shop", key=n) for n in range(1, 400)]
        broker.publish_many(documents[:200])
        before = broker.joins.stats()["join_time_steps"]
        broker.publish_many(documents[200:])
        return broker.joins.stats()["join_time_steps"] - before

    assert steps(60) <= 2 * steps(1)


@pytest.mark.parametrize("seed", range(6))
def test_stream_sets_that_move_together_notify_and_expire_as_they_do_alone(seed):
    silence = "/order{n}[id->a] NOT FOLLOWED BY{{a = b, 4 min}} /order{n}[id->b]"
    queries = [query.format(n=n) for n, query in enumerate([*KINDS, KINDS[0] + " QUIET{{a, 5 min}}", silence])]
    together = [broker_of(*queries)]
    alone = [broker_of(query) for query in queries]
    rng = random.Random(seed)

    def outcome(brokers, document):
        found = [each for broker in brokers for each in broker.publish(document)]
        stats = [broker.joins.stats() for broker in brokers]
        counts = ("join_state_units", "join_deadlines", "join_state_quiet_periods")
        sums = [sum(each[count] for each in stats) for count in counts]
        return sorted((each.subscription_id, each.documents, str(each.uncertainty)) for each in found), sums

    for number in range(250):
        name = rng.choice(["order", "order", "ship", "bill"])
        stream = "depot" if seed % 2 and name == "ship" else "shop"
        minute = number / 3 - rng.choice([0, 0, 0.5, 3.25])
        document = event(f"{name}{rng.randrange(len(queries))}", minute, stream, key=rng.randrange(2))
        if number % 50 in (0, 10):
            progress = [] if number % 50 else [InputProgress("shop", to_microseconds(at(minute)))]
            for broker in together + alone:
                broker.joins.report_progress(progress)
        assert outcome(together, document) == outcome(alone, document)
