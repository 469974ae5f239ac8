"""How the segments of a registration with several batches are merged."""

import time

import pytest

from sardonyx import Broker, BrokerSettings

BATCH = 100
BATCHES = 9
LANGUAGES = ("xpath", "xquery")


def subscriptions():
    for number in range(BATCH * BATCHES):
        yield {"id": str(number), "query": f"/order[@id = '{number // 2}']", "language": LANGUAGES[number % 2]}


@pytest.fixture
def broker():
    return Broker(BrokerSettings(register_rows=BATCH))


def test_the_batches_of_one_call_are_merged_once_at_its_end(broker):
    segments = []
    broker.register_many(subscriptions(), on_progress=lambda _: segments.append(broker.stats()["segments"]))
    assert segments == list(range(1, BATCHES + 1))
    assert (broker.stats()["segments"], broker.stats()["generation"]) == (1, 2 * BATCHES)
    assert sorted(broker.match("<order id='400'/>")) == ["800", "801"]


def test_segments_do_not_pile_up_while_documents_are_matched(broker):
    segments = []

    def match(_):
        assert sorted(broker.match("<order id='0'/>")) == ["0", "1"]
        segments.append(broker.stats()["segments"])

    broker.register_many(subscriptions(), on_progress=match)
    assert max(segments) <= 2


def test_after_an_interruption_the_registered_batches_are_merged_in_the_background(broker):
    def interrupt(handled):
        if handled == 7 * BATCH:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        broker.register_many(subscriptions(), on_progress=interrupt)
    assert len(broker) == 7 * BATCH
    while broker.stats()["segments"] > 1:
        time.sleep(0.01)
    assert sorted(broker.match("<order id='349'/>")) == ["698", "699"]
