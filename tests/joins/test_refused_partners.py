"""A pair of `NEXT` is marked if a limit may have hidden an earlier partner."""

import secrets
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Broker, BrokerSettings, JoinSettings

NOON = datetime(2026, 5, 4, 12, tzinfo=UTC)
NEXT = "/order[id->a] NEXT{a = b, 1 h} /ship[id->b]"


@pytest.mark.parametrize("suffix", ["", " QUIET{a, 1 s}"])
@pytest.mark.parametrize(
    ("key", "minute", "mark"),
    [("7", 1, "unread_input"), ("8", 1, None), ("7", 3, None)],
    ids=["rival", "other", "later"],
)
def test_a_partner_for_which_the_state_has_no_room(key, minute, mark, suffix):
    broker = Broker(BrokerSettings(joins=JoinSettings(state_bytes=200_000, lateness="5 min")))
    broker.register("first", NEXT + suffix, language="xscl")
    broker.publish("<order><id>7</id></order>", timestamp=NOON)
    large = f"<ship><id>{key}</id><scan>{secrets.token_hex(300_000)}</scan></ship>"
    refused = broker.publish(large, timestamp=NOON + timedelta(minutes=minute))
    assert [letter.kind for letter in refused.dead_letters] == ["state_limit"]
    broker.publish("<ship><id>7</id></ship>", timestamp=NOON + timedelta(minutes=2))
    assert [pair.uncertainty for pair in broker.advance(NOON + timedelta(days=1))] == [mark]
