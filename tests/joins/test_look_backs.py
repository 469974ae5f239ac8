"""`PRECEDED BY` and other windows that end at 0, and joins that can never have a partner."""

from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings

START = datetime(2026, 5, 1, tzinfo=UTC)
FIRST = "/pay[@card->a] NOT PRECEDED BY{a = b, 1 h} /pay[@card->b]"


def payment(minute, name=None, country="DE"):
    xml = f"<pay card='1' sum='200' country='{country}'/>"
    return Document(name or str(minute), xml, timestamp=START + timedelta(minutes=minute))


def joining(query):
    broker = Broker(BrokerSettings(joins=JoinSettings(lateness="1 d")))
    assert not broker.register_many([("j", query, "xscl")]).warnings
    return broker


def played(query, documents):
    broker = joining(query)
    return [*broker.publish_many(documents), *broker.advance(START + timedelta(days=9))]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("query", "expected"),
    [
        (FIRST, ["0", "123"]),
        ("/pay NOT PRECEDED BY{1 h} /pay", ["0", "123"]),
        (FIRST.replace("/pay", "/pay[@sum > 100]", 1), ["0", "123"]),
        (
            "/pay[@card->a][@country->p] NOT PRECEDED BY{a = b WHERE p = q, 1 h} /pay[@card->b][@country->q]",
            ["0", "1", "123"],
        ),
        (FIRST.replace("NOT ", ""), ["1 0", "2 0", "2 1", "62 2"]),
    ],
)
def test_both_spellings_see_earlier_documents_of_the_same_kind(query, expected, order):
    documents = [payment(0), payment(1, country="FR"), payment(2), payment(62), payment(123)][::order]
    found = played(query, documents)
    assert sorted(" ".join(notification.documents) for notification in found) == expected
    for each in found:
        is_early = each.kind == "absence" and int(each.document_id) < 60
        assert each.uncertainty == ("before_start" if is_early else None)
    assert played(query.replace("PRECEDED", "FOLLOWED").replace("1 h", "-1 h TO 0 s"), documents) == found


def test_documents_with_one_timestamp_do_not_precede_each_other():
    documents = [payment(0, "a"), payment(0, "b")]
    assert len(played(FIRST, documents)) == 1
    assert played(FIRST.replace("NOT ", ""), documents) == []


@pytest.mark.parametrize("quiet", ["", " QUIET{a, 1 h}"])
@pytest.mark.parametrize(
    ("left", "where", "right", "pairs"),
    [
        ("", "", "", 0),
        ("[@sum > 100]", "", "", 0),
        ("[@country->p]", "WHERE p != q", "[@country->q]", 1),
        ("[@country->p]", "WHERE p = q", "[@country->q]", 0),
        ("[@country = 'DE']", "", "[@country = 'FR']", 1),
    ],
)
def test_documents_with_one_timestamp_pair_only_if_their_roles_differ(left, where, right, quiet, pairs):
    query = f"/pay{left}[@card->a] PRECEDED BY{{a = b {where}, 1 h}} /pay{right}[@card->b]{quiet}"
    assert len(played(query, [payment(0, "a"), payment(0, "b", "FR")])) == pairs


@pytest.mark.parametrize("operator", ["PRECEDED BY", "NOT PRECEDED BY", "FOLLOWED BY"])
@pytest.mark.parametrize(("key", "is_warned"), [("b = c", True), ("a = c", False), ("a = c AND b = c", False)])
def test_a_window_that_does_not_start_at_the_compared_document_gives_a_warning(operator, key, is_warned):
    query = f"/ship[@k->a] PRECEDED BY{{a = b, 1 h}} /pay[@k->b] {operator}{{{key}, 1 h}} /order[@k->c]"
    warnings = Broker().register_many([("j", query, "xscl")]).warnings
    assert ("the window of operator 2 is measured from the latest" in str(warnings)) == is_warned


def test_a_predecessor_may_have_its_key_twice():
    twice = Document("twice", "<all><pay card='1'/><pay card='1'/></all>", timestamp=START)
    assert [found.document_id for found in played(FIRST.replace("/", "//"), [twice, payment(1)])] == ["twice"]


@pytest.mark.parametrize("equality", ["a = c", "b = c", "c = a AND b = c", "lower-case(a) = lower-case(c)"])
@pytest.mark.parametrize(("window", "partners"), [("-1 d TO 1 h", []), ("-1 d TO 0 s", ["-1", "-1"])])
def test_equivalent_equalities_give_equal_answers(equality, window, partners):
    chain = (
        f"/order[@card->a] FOLLOWED BY{{a = b, 1 h}} /pay[@card->b] FOLLOWED BY{{{equality}, {window}}} /pay[@card->c]"
    )
    documents = [payment(-1), Document("o", "<order card='1'/>", timestamp=START), payment(1), payment(1, "tied")]
    assert [found.document_id for found in played(chain, documents)] == partners


@pytest.mark.parametrize(
    ("operator", "right", "is_hopeless"),
    [
        ("FOLLOWED BY{a = b, 0 s}", "ship", False),
        ("NEXT{a = b, 0 s}", "ship", True),
        ("NOT FOLLOWED BY{a = b, 0 s}", "pay", True),
        ("PRECEDED BY{a = b, 0 s}", "pay", True),
        ("NOT FOLLOWED BY{a = b, 0 s TO 0 s}", "ship", False),
        ("JOIN{a = b, 0 s}", "pay", False),
        ("NOT PRECEDED BY{a = b WHERE a != b, 1 h}", "pay", True),
        ("JOIN{b = a WHERE a > 0 and b > a, 1 h}", "ship", True),
        ("JOIN{a = b WHERE a != b or a = 1, 1 h}", "ship", False),
        ("JOIN{a = b WHERE a/../@sum != b/../@sum, 1 h}", "ship", False),
        ("JOIN{lower-case(a) = lower-case(b) WHERE a != b, 1 h}", "ship", False),
    ],
)
def test_a_join_that_can_never_have_a_partner_is_reported(operator, right, is_hopeless):
    report = Broker().register_many([("j", f"/pay[@card->a] {operator} /{right}[@card->b]", "xscl")])
    is_refused = is_hopeless and "WHERE" in operator
    assert report.registered == (not is_refused)
    assert ("never have a partner" in str(report.refused if is_refused else report.warnings)) == is_hopeless


def test_the_explanation_names_the_predecessor():
    broker = joining(FIRST)
    preceded, tied = (broker.explain("j", payment(1), other) for other in (payment(0), payment(1, "tied")))
    assert not preceded.matched
    assert "NOT PRECEDED BY within 1 h" in str(preceded)
    assert '"0" is its partner' in str(preceded)
    assert "it is not earlier" in str(tied)


@pytest.mark.parametrize("step", [0, 0.01])
def test_a_document_of_a_hot_key_is_compared_with_few_predecessors(step):
    broker = joining(FIRST)
    documents = [payment(number * step, str(number)) for number in range(1100)]
    broker.publish_many(documents[:100])
    before = broker.stats()["join_pairs"]
    broker.publish_many(documents[100:])
    assert broker.stats()["join_pairs"] - before <= 1000
