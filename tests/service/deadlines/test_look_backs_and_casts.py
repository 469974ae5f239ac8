"""What the service says of look-backs, and of possible partners that it cannot read."""

from dataclasses import replace

import pytest

from sardonyx.service.delivery import timed
from tests.service.deadlines.conftest import GRACE, UNSHIPPED, order, ship

FIRST = "shop/order[id->a] NOT PRECEDED BY{a = b, 1 h} shop/order[id->b]"


def test_a_predecessor_counts_after_a_crash(rig):
    rig.start()
    rig.subscribe(FIRST)
    rig.publish(order(1))
    rig.idle(2 + GRACE)
    rig.crash()
    rig.start()
    rig.publish(replace(order(1, 60), document_id="again"))
    rig.idle(2 + GRACE)
    (first,) = rig.told()
    assert (first.document_id, first.details.summary) == ("o1", "No order preceded order 1 within 1 hour")


@pytest.mark.parametrize("tenant", [None, "acme"])
@pytest.mark.parametrize(
    "query", [UNSHIPPED + "[xs:integer(order) > 0]", UNSHIPPED.replace("a = b", "a = b WHERE xs:integer(b) > 0")]
)
def test_an_unreadable_partner_gives_a_mark_and_a_dead_letter(rig, query, tenant):
    rig.start()
    rig.become(tenant)
    rig.subscribe(query)
    rig.publish(order("X7"), order(2))
    rig.publish(ship("X7", 5))
    rig.idle(62 + GRACE)
    told = {absence.document_id: absence.details for absence in rig.told()}
    assert (told["oX7"].uncertainty, told["o2"].is_uncertain) == ("unreadable_value", False)
    assert "A dead letter names" in timed.doubts(told["oX7"])[0]
    (letter,) = rig.account.dead_letters()
    assert (letter.document_id, letter.subscription_id) == ("sX7", "watch")
    assert '"X7" is no xs:integer' in letter.message
