"""Engines that read the same documents share their parse and texts, and answer as each would alone."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Limits, _core
from sardonyx.joins.engine import join_in_step
from sardonyx.joins.reception import Reception

NOON = datetime(2026, 5, 1, 12, tzinfo=UTC)
WHOLE = "/order[id->a] FOLLOWED BY{a = b, 1 h} /ship[id->b]"
ITEMS = "//item[sku->a] FOLLOWED BY{a = b, 1 h} /ship[sku->b]"
_ITEMS = "".join(f"<item><sku>{n}</sku><note>{'x' * 2000}</note></item>" for n in range(3))
DOCUMENTS = [
    Document("o", f"<order><id>1</id>{_ITEMS}</order>".encode(), None, NOON),
    Document("s", b"<ship><id>1</id><sku>0</sku><sku>2</sku></ship>", None, NOON + timedelta(seconds=1)),
]


def _broker(query: str, **settings) -> Broker:
    broker = Broker(BrokerSettings(**settings))
    broker.register("join", query, language="xscl")
    return broker


def _in_step(brokers: list[Broker], documents: list[Document] = DOCUMENTS):
    arrived = Reception(JoinSettings()).receive(documents, NOON)
    readers = [list(range(len(brokers)))] * len(documents)
    outputs = join_in_step([each.joins for each in brokers], readers, arrived, 2**30, 100)[1]
    return {place: each.objects(arrived) for place, each in outputs.items()}


def test_a_document_is_parsed_once_for_all_readers():
    brokers = [_broker(query) for query in (WHOLE, ITEMS, WHOLE)]
    before = _core.parse_count()
    answers = _in_step(brokers)
    assert _core.parse_count() - before == len(DOCUMENTS)
    assert [len(each.notifications) for each in answers.values()] == [1, 2, 1]


def test_readers_whose_patterns_differ_a_little_keep_their_own_witnesses():
    queries = [
        "/order[id > 5][id->a] FOLLOWED BY{a = b, 1 h} /ship[id->b]",
        "/order[id > 0][id->a] FOLLOWED BY{a = b, 1 h} /ship[id->b]",
        "/order[id->a] FOLLOWED BY{a = b, 1 h} /ship[sku->b]",
        "other/order[id->a] FOLLOWED BY{a = b, 1 h} /ship[id->b]",
        "/order[id->a] FOLLOWED BY{a = b, 1 ms} /ship[id->b]",
        WHOLE,
    ]
    brokers = [_broker(query) for query in queries]
    assert [len(each.notifications) for each in _in_step(brokers).values()] == [0, 1, 0, 0, 0, 1]
    changed = _broker(queries[0])
    _in_step([changed], [Document("early", b"<order/>", None, NOON)])
    changed.register("wider", queries[1], language="xscl")
    assert [len(each.notifications) for each in _in_step([_broker(queries[0]), changed]).values()] == [0, 1]


def test_each_reader_has_its_own_limits_and_pays_for_shared_texts():
    def brokers() -> list[Broker]:
        return [
            _broker(WHOLE),
            _broker(ITEMS),
            _broker(WHOLE, joins=JoinSettings(results=False)),
            _broker(WHOLE, joins=JoinSettings(state_bytes=4000)),
            _broker(WHOLE, limits=Limits(cost_limit=600)),
            _broker(WHOLE, limits=Limits(depth=2)),
        ]

    together = brokers()
    answers = _in_step(together)
    for number, alone in enumerate(brokers()):
        own, expected = answers[number], _in_step([alone])[0]
        assert (own.notifications, own.dead_letters) == (expected.notifications, expected.dead_letters)
        assert together[number].stats()["join_state_bytes"] == alone.stats()["join_state_bytes"]
    assert [len(each.notifications) for each in answers.values()] == [1, 2, 1, 0, 0, 0]
    assert [answers[at].dead_letters[0].kind for at in (3, 4)] == ["state_limit", "cost_limit"]
