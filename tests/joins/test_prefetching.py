"""A batch reads ahead in a large plan and state, where edits have left stale ids. That must not change any answer."""

from __future__ import annotations

from random import Random

from sardonyx import Broker, Document
from sardonyx.model import from_microseconds

OPERATORS = ("FOLLOWED BY{a = b", "FOLLOWED BY{a = b WHERE p > q", "NEXT{a = b WHERE p > q", "NOT FOLLOWED BY{a = b")


def join_of(customer: int, kind: int) -> tuple[str, str, str]:
    query = f"/order[@by = 'c{customer}'][@id->a][@n->p] {OPERATORS[kind % 4]}, 20 s}} /ship[@id->b][@n->q]"
    return str(customer), query, "xscl"


def test_batches_equal_single_documents_while_joins_are_replaced() -> None:
    random, batched, single = Random(1), Broker(), Broker()
    for broker in (batched, single):
        assert not broker.register_many(join_of(customer, customer) for customer in range(140)).refused
    for turn in range(4):
        documents = []
        for second in range(70 * turn, 70 * (turn + 1)):
            name, key = random.choice(["order", "ship"]), "k" * random.choice([1, 23, 24, 25, 64, 65])
            payload = f"<{name} by='c{random.randrange(8)}' id='{key}' n='{random.randrange(9)}'/>"
            documents.append(Document(f"d{second}", payload, timestamp=from_microseconds(second * 1_000_000)))
        expected = [found for document in documents for found in single.publish_many([document]).notifications]
        assert expected
        assert list(batched.publish_many(documents).notifications) == expected
        for broker in (batched, single):
            broker.unregister(str(turn))
            broker.unregister(str(turn + 4))
            assert not broker.register_many([join_of(turn, turn + 1)]).refused
