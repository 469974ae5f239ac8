"""A join keeps its state through an edit that changes no meaning, and through no other edit."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker, Document, Subscription

START = datetime(2025, 5, 1, tzinfo=UTC)
ABSENCE = "/order [ id -> a ] [ n > 1 ] NOT FOLLOWED BY { a = b , 1 h } /ship [ other -> b ]"
PAIR = "/order -> o [ id -> a ] FOLLOWED BY { a = b WHERE o / n > 1 , 1 h } /ship [ id -> b ]"
TOTAL = "/* -> o [ n -> v ] GROUP { o / id , 1 h } HAVING sum ( v ) > 3"
SELECTED = "SELECT <r>\n<s>one\ntwo</s>{ string ( $a ) }</r> FROM " + ABSENCE
CHAIN = PAIR + " NOT FOLLOWED BY { b = c , 1 h } /paid [ id -> c ]"
EDITS = {
    "none": lambda it: it,
    "line ends": lambda it: replace(it, query=it.query.replace("\n", "\r\n") + "\r\n"),
    "spaces": lambda it: replace(it, query=it.query.replace(" / ", "/").replace("[ ", "[").replace(" ", "\n\t")),
    "comments": lambda it: replace(it, query=it.query.replace(" ", ' (: "e\u0301" \\ it\'s :) ')),
    "unused prefix": lambda it: replace(it, namespaces={"x": "urn:x", "y": ["urn:y", "urn:z"]}),
}


def begun(join):
    broker = Broker()
    broker.register(join)
    broker.publish(Document("o", "<order><id>1</id><n>2</n></order>", "s", START))
    return broker


def finished(broker):
    ship = Document("s", "<ship><id>1</id><n>2</n></ship>", "s", START + timedelta(minutes=1))
    told = [*broker.publish(ship), *broker.advance(START + timedelta(days=1))]
    return [(each.notification_id, each.result) for each in told]


@pytest.mark.parametrize("edit", EDITS.values(), ids=EDITS)
@pytest.mark.parametrize("query", [ABSENCE, PAIR, TOTAL, SELECTED, CHAIN], ids=range(5))
def test_another_spelling_continues(query, edit, tmp_path):
    join = Subscription("j", query, "xscl", stream="s")
    for old, new in ((join, edit(join)), (edit(join), join)):
        (expected,), broker, restarted = finished(begun(new)), begun(old), Broker()
        broker.save_state(tmp_path / "state")
        broker.register(new, keep_state=True)
        restarted.register(new)
        restarted.restore_state(tmp_path / "state")
        assert broker["j"].query == new.query
        assert finished(broker) == finished(restarted) == [expected]


@pytest.mark.parametrize(
    ("query", "old", "new"),
    [
        (ABSENCE, "1 h", "2 h"),
        (ABSENCE, "n > 1", "n > 0"),
        (ABSENCE, "n > 1", "n >= 1"),
        (ABSENCE, "/ship", "depot/ship"),
        (ABSENCE, "b ]", "b ] PUBLISH late"),
        (ABSENCE, "a ]", "a ] [ x -> unused ]"),
        (ABSENCE + "[x = 'a b']", "a b", "a  b"),
        (ABSENCE + "[x = 'a b']", "a b", "a (: :)b"),
        (PAIR, "n > 1", "n > 0"),
        (TOTAL, "> 3", "> 2"),
        (SELECTED, "one", "one "),
        (CHAIN, "n > 1", "n > 0"),
    ],
)
def test_another_meaning_starts_empty_with_a_warning(query, old, new, tmp_path):
    broker = begun(Subscription("j", query, "xscl"))
    broker.save_state(tmp_path / "state")
    warnings = broker.register_many([("j", query.replace(old, new), "xscl")], keep_state=True).warnings
    assert "starts with an empty state" in warnings[0]
    assert not finished(broker)
    with pytest.warns(UserWarning, match="have changed since"):
        broker.restore_state(tmp_path / "state")


def test_a_prefix_counts_by_its_namespace():
    join = Subscription("j", ABSENCE.replace("ship", "x:ship"), "xscl", {"x": "urn:x"})
    with pytest.warns(UserWarning, match="no longer join$"):
        begun(join).register(replace(join, namespaces={"x": "urn:y"}), keep_state=True)
    assert not begun(join).register_many([replace(join, namespaces={"x": "urn:x", "y": "urn:y"})]).warnings
