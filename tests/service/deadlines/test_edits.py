"""Open deadlines and totals survive an edit that changes no meaning, and the console saves any other edit at once."""

import pytest
import sqlalchemy as sa

from sardonyx import Subscription
from sardonyx.store import Store, tables
from tests.service.deadlines.conftest import (
    GRACE,
    SPENT,
    UNSHIPPED,
    for_both_owners,
    on_both,
    order,
    payment,
    without_lateness,
)
from tests.service.tenants.conftest import site as site
from tests.support.kafka_admin import until

RULE = UNSHIPPED.replace("1 min", "1 h")


def reworded(query):
    return "(: ask Ana :)\r\n" + query.replace(" ", "\n  ") + "\n"


@without_lateness
@pytest.mark.combinations_in_soak
@on_both
@for_both_owners
@pytest.mark.parametrize("then", ["nothing", "crash", "rebuild"])
def test_deadlines_and_totals_continue(rig, tenant, then):
    rig.start()
    rig.become(tenant)
    rig.subscribe()
    rig.subscribe(SPENT, "spent")
    rig.publish(order(1), payment("p1", 600, 1))
    warnings = rig.account.register(Subscription("watch", reworded(UNSHIPPED), "xscl")).warnings
    warnings += rig.account.register_many([("spent", reworded(SPENT), "xscl")]).warnings
    assert "no longer join" not in str(warnings)
    if then == "rebuild":
        with rig.service.store.writing() as connection:
            connection.execute(sa.delete(tables.join_snapshot))
    if then != "nothing":
        rig.crash()
        for file in rig.folder.rglob("*.state") if then == "rebuild" else ():
            file.unlink()
        rig.start()
    assert rig.account.subscription("watch").subscription.query == reworded(UNSHIPPED)
    rig.publish(payment("p2", 600, 2))
    rig.idle(61 + GRACE)
    assert (rig.absent(), len(rig.told("spent"))) == (["o1"], 1)


@without_lateness
def test_an_import_while_the_service_is_down(rig):
    rig.start()
    rig.subscribe()
    rig.subscribe(name="changed")
    rig.publish(order(1))
    rig.stop()
    with Store(rig.folder / "data" / "sardonyx.db") as store:
        (warning,) = store.register_many([("watch", reworded(UNSHIPPED), "xscl"), ("changed", RULE, "xscl")]).warnings
    assert warning.startswith("subscription 'changed' is registered, but note: it replaces a different join")
    rig.start()
    assert [rig.account.pending(name).open for name in ("watch", "changed")] == [1, 0]
    rig.idle(61 + GRACE)
    assert (rig.absent(), rig.absent("changed"), rig.account.pending("changed").open) == (["o1"], [], 1)


@for_both_owners
def test_the_console_and_the_api_keep_open_deadlines(site, tenant):
    operator = site.start()
    user = site.tenant(tenant, ["shop", "depot"]) if tenant else operator
    user.ok("PUT", "/v1/endpoints/ops", {"url": "http://127.0.0.1:9/"})
    user.subscribe("watch", RULE + "\n", language="xscl")
    for number in range(3):
        operator.publish("shop", number, order(number).payload)

    def open_deadlines(name):
        """A registration waits only a moment for its replay."""
        until(lambda: not user.get("/v1/deadlines")["is_rebuilding"], "the end of the replay")
        return user.get(f"/v1/subscriptions/{name}")["deadlines"]["open"]

    def save(query, name="watch", **more):
        form = {"query": query, "language": "xscl", "subscription_id": name, "changes": name, "do": "save"}
        response = user.ask("POST", "/try", data=form | more, follow_redirects=False)
        return response.status_code, open_deadlines("watch"), response.text

    assert save(RULE + "\r\n", endpoint="ops") == (303, 3, "")
    assert user.get("/v1/subscriptions/watch").items() >= {"endpoint": "ops", "query": RULE + "\n"}.items()
    assert save(reworded(RULE), format="rss") == (303, 3, "")
    longer = RULE.replace("1 h", "2 h")
    assert save(longer) == (303, 3, "")
    assert save(RULE + "[")[:2] == (422, 3)
    assert save(RULE, drop_state="yes") == (303, 3, "")  # the field of a form that an earlier release has served
    assert "no longer join" not in str(user.subscribe("watch", longer, language="xscl")["warnings"])

    assert 'name="replay"' in user.ask("GET", "/try?language=xscl").text
    save(RULE, "empty", changes="", replay="")
    save(RULE, "form", changes="")
    user.ok("PUT", "/v1/subscriptions/api?replay=true", {"query": RULE, "language": "xscl"})
    assert list(map(open_deadlines, ("watch", "empty", "form", "api"))) == [3, 0, 3, 3]
    warnings = user.subscribe("watch", "/order", stream="shop")["warnings"]
    assert "it replaces a different join, so the documents published before no longer join" in warnings
