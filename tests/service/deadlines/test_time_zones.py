"""Local times in the service: they are refused while their zone is missing, and a new zone is reported."""

from dataclasses import replace
from datetime import timedelta

import pytest

from sardonyx import Document
from sardonyx.inputs.messages import MessageReader
from tests.service.deadlines.conftest import GRACE, at, order, ship
from tests.support.feeds import reported

TIMESTAMPS = {"shop": "//@at", "depot": "//@at"}


def start(rig, **joins):
    rig.start(broker={"joins": {"timestamps": TIMESTAMPS, **joins}})


def local_order(name, seconds=0):
    """An order from five hours west of UTC."""
    return Document(f"o{name}", f"<order at='{at(seconds) - timedelta(hours=5):%FT%T}'><id>{name}</id></order>", "shop")


def zoned_ship(name, seconds):
    return Document(f"s{name}", f"<ship at='{at(seconds).isoformat()}'><order>{name}</order></ship>", "depot")


def warnings_of(rig):
    rig.run(rig.service.stages.joins.report_warnings())
    return reported(rig.service)


def test_a_time_zone_makes_local_times_pair(past):
    start(past, time_zone={"shop": "-05:00"})
    past.subscribe()
    past.publish(local_order(1), local_order(2, 1), zoned_ship(1, 5))
    past.idle(122 + GRACE)
    assert (past.absent(), warnings_of(past)) == (["o2"], [])


def test_a_local_time_beside_zoned_times_and_several_times_are_refused(past):
    start(past)
    past.subscribe()
    several = f"<ship at='{at(6).isoformat()}'><order at='{at(7).isoformat()}'>2</order></ship>"
    past.publish(zoned_ship(1, 5), local_order(1), Document("s2", several, "depot"))
    assert [each.kind for each in past.account.dead_letters()] == ["timestamp"] * 2
    assert warnings_of(past) == []


@pytest.mark.parametrize("time_zone", [None, "-05:00"])
def test_the_header_timestamp_is_judged_alike_after_a_crash(past, time_zone):
    past.start(broker={"joins": {"time_zone": time_zone}})
    past.subscribe()
    past.publish(order(1))
    reader = past.service.intake.message_reader(MessageReader(), "depot")
    message = reader.read(b"", {"timestamp": f"{at(5) - timedelta(hours=5):%FT%T}"}, "s1").message
    past.publish(replace(ship(1, 0), timestamp=message.timestamp))
    past.crash()
    past.start()
    past.idle(300)
    assert [each.details.uncertainty for each in past.told()] == ([] if time_zone else ["unread_input"])


def test_a_new_zone_for_a_running_join_is_reported(past):
    start(past)
    past.subscribe()
    past.publish(local_order(1))
    assert warnings_of(past) == []
    past.stop()
    start(past, time_zone="+02:00")
    past.publish(local_order(2, 1))
    assert "stream-warning time_zone_changed" in warnings_of(past)
