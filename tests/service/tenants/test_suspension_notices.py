"""A tenant is told of each suspension once."""

from sardonyx.store.service.maintenance.counting import count_matches
from tests.service.tenants.conftest import on_both


@on_both
def test_counting_earlier_matches_does_not_repeat_the_notice(site):
    operator, acme = site.start(), site.tenant("acme")
    for name in ("first", "second"):
        acme.subscribe(name, "/*", stream="shop")
    acme.subscribe("notices", "/*", stream="notices")
    operator.publish("shop", "d", "<a/>")
    for name in ("first", "second"):
        site.service.suspend({f"@acme:{name}": f"the cause of the {name}"}, None)
        site.settle()
        count_matches(site.service.store, operator.get("/v1/notifications")[-1]["number"])
        state = acme.get(f"/v1/subscriptions/{name}")
        assert state["match_count"] == 1
        assert state["silence_told_at"] is not None
    assert len(acme.told("notices")) == 2
