"""Other content under an id is another document for joins. A copy of a document is not."""

import random
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker, Document, JoinSettings, Subscription, read_documents

START = datetime(2026, 5, 1, tzinfo=UTC)
SHIPPED = "/order[@id->a] FOLLOWED BY{a = b, 1 h} /shipment[@id->b]"
REPEATED = "/order[@id->a] JOIN{a = b, 1 h} /order[@id->b]"
UNSHIPPED = SHIPPED.replace("FOLLOWED", "NOT FOLLOWED")


def document(name, kind, minutes, key=7, total=0):
    return Document(name, f"<{kind} id='{key}' n='{total}'/>", timestamp=START + timedelta(minutes=minutes))


def joining(query):
    return Broker.open([("j", query, "xscl")], lateness="1 d")


@pytest.fixture(params=["list", "restarts", "buckets"])
def pairs(request, tmp_path):
    """The ids of the documents of each notification."""

    def of_list(query, documents):
        return [each.documents for each in joining(query).publish_many(documents)]

    def with_restarts(query, documents):
        broker, found = joining(query), []
        for one in documents:
            found += [each.documents for each in broker.publish(one)]
            broker.save(tmp_path / "index")
            broker = Broker.load(tmp_path / "index")
        return found

    def in_buckets(query, documents):
        buckets = pytest.importorskip("tests.support.drivers.join_buckets")
        cluster = buckets.Cluster(tmp_path / "buckets", JoinSettings(lateness=timedelta(days=1)), 3)
        cluster.change([Subscription("j", query, "xscl")])
        return [row[4:] for one in documents for row in cluster.publish([one]).elements()]

    return {"list": of_list, "restarts": with_restarts, "buckets": in_buckets}[request.param]


@pytest.mark.parametrize("minutes", [0, 5])
def test_an_order_and_its_shipment_pair_under_the_order_number(pairs, minutes, caplog):
    assert pairs(SHIPPED, [document("7", "order", 0), document("7", "shipment", minutes)]) == [("7", "7")]
    assert caplog.messages == []


def test_a_document_does_not_pair_with_its_copy(pairs):
    assert pairs(REPEATED, [document("d", "order", minutes) for minutes in (0, 0, 1)]) == []


def test_a_revision_does_not_pair_with_its_copy(pairs):
    documents = [document("d", "order", minutes, total=total) for minutes, total in ((0, 1), (0, 2), (1, 2))]
    assert len(pairs(REPEATED, documents)) == 4, "the first pairs with each of the others, in both directions"


def test_a_chain_takes_a_revision_in_its_last_step(pairs):
    chain = SHIPPED + " FOLLOWED BY{b = c, 1 h} /invoice[@id->c]"
    documents = [document("7", "order", 0), document("s", "shipment", 1), document("7", "invoice", 2)]
    assert pairs(chain, documents) == [("7", "s", "7")]


def test_two_payments_with_one_id_and_second_add_up():
    broker = joining("/pay[@id->c][@n->v] GROUP{c, 1 h} HAVING sum(v) > 100")
    reports = [broker.publish(document("card", "pay", 0, total=total)) for total in (60, 70, 70, 60)]
    (total,) = broker.advance(START + timedelta(days=2))
    assert [each.repetitions for each in reports] == [0, 0, 1, 1]
    assert (total.documents, "130" in total.result) == (("card", "card"), True)


def test_equal_files_of_one_name_in_two_folders_are_two_documents(tmp_path):
    def read(folder, seconds=0):
        (tmp_path / folder).mkdir(exist_ok=True)
        (tmp_path / folder / "order.xml").write_text("<order id='7' n='0'/>")
        (found,) = read_documents(tmp_path / folder / "order.xml")
        return replace(found, timestamp=START + timedelta(seconds=seconds))

    broker = joining(REPEATED)
    reports = [broker.publish(read(folder)) for folder in ("north", "south", "north", "south")]
    assert [each.repetitions for each in reports] == [0, 0, 1, 1]
    assert {each.documents for each in reports[1]} == {("order.xml", "order.xml")}
    assert len(broker.publish(read("west", 5))) == 2 * len(reports[1])

    broker = joining(REPEATED)
    broker.publish(document("order.xml", "order", 0))
    assert broker.publish(read("north")).repetitions == 1


def test_a_revision_gets_a_new_notification_id_and_the_original_keeps_its_own():
    def absences(*documents):
        broker = joining(UNSHIPPED)
        for one in documents:
            broker.publish(one)
        return {each.key: each.notification_id for each in broker.advance(START + timedelta(days=2))}

    original, revision = document("d", "order", 0), document("d", "order", 0, key=8)
    both = absences(original, revision, revision)
    assert len(set(both.values())) == 2
    assert both.items() > absences(original).items()


@pytest.mark.parametrize("step", [1, -1])
def test_the_batches_do_not_decide_the_ids(step):
    documents = [*[document("d", "order", 0, total=total) for total in range(5)][::step], document("s", "shipment", 1)]
    at_once, singly = (
        {each.notification_id: each.result for each in joining(SHIPPED).publish_many(documents, together=together)}
        for together in (True, False)
    )
    assert at_once == singly
    assert len(at_once) == 5


@pytest.mark.parametrize(("kind", "is_paired"), [("order", False), ("other", True)])
def test_explain_agrees(kind, is_paired):
    broker = joining("/*[@id->a] JOIN{a = b, 1 h} /*[@id->b]")
    explanation = broker.explain("j", document("d", "order", 0), document("d", kind, 1))
    assert (explanation.matched, "never pairs with itself" in str(explanation)) == (is_paired, not is_paired)


def test_every_join_gives_the_results_that_it_gives_with_other_ids():
    operators = ["FOLLOWED BY{%s, 10 min}", "FOLLOWED BY{%s, 5 min TO 20 min}", "FOLLOWED BY{%s, -5 min TO 5 min}"]
    operators += ["PRECEDED BY{%s, 10 min}", "JOIN{%s, 10 min}", "NOT FOLLOWED BY{%s, 10 min}", "NEXT{%s, 10 min}"]
    shapes = [
        f"/order[@id->a][@n->x]{threshold} {operator % condition} /shipment[@id->b][@n->y]{quiet}"
        for operator in operators
        for condition in ("a = b", "a = b WHERE x < y")
        for threshold in ("", "[@n > 1]", "[@n > 2]")
        for quiet in ("", " QUIET{a, 1 h}")
    ]

    def results(documents):
        broker = Broker.open([(str(number), query, "xscl") for number, query in enumerate(shapes)], lateness="1 d")
        found = [*broker.publish_many(documents), *broker.advance(timedelta(days=9))]
        return sorted((each.subscription_id, each.result) for each in found)

    draw, counts = random.Random(3), set()
    for _ in range(20):
        minutes = draw.choice([-30, -8, -3, 0, 0, 3, 8, 15])
        pair = [
            document("d", kind, at, draw.choice([7, 7, 7, 8]), draw.randrange(4))
            for kind, at in (("order", 0), ("shipment", minutes))
        ]
        expected = results([pair[0], replace(pair[1], document_id="e")])
        assert results(pair) == expected
        counts.add(len(expected))
    assert len(counts) > 5
