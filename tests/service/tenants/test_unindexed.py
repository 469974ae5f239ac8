"""Each account hears of its own subscriptions that are tried one by one, however it registers them."""

FORM = "//s[@m > 3 and concat(., 'w{}') = @b]"


def load(user, numbers):
    return user.load([{"id": f"s{n}", "query": FORM.format(n)} for n in numbers])["warnings"]


def test_a_tenant_is_told_of_its_own_crowd_only(site):
    operator = site.start()
    first, second = site.tenant("a"), site.tenant("b")
    assert load(first, range(60)) == load(second, range(100, 160)) == []
    assert load(first, range(60, 99)) == []
    (warning,) = first.subscribe("last", FORM.format(99))["warnings"]
    assert warning.startswith("subscription 'last' is registered, but note: 100 queries have this form")
    (warning,) = load(second, range(160, 210))
    assert warning.startswith("subscription 's160' is registered, but note: 110 queries have this form")
    number = operator.publish("shop", "1", "<s/>")["number"]
    said = first.ok("POST", "/v1/explain", {"subscription_id": "s0", "document": number})
    assert [hint[:26] for hint in said["hints"]] == ["100 queries have this form"]
    told = operator.subscribe("own", FORM.format(500))["warnings"]
    assert sum("211 queries have this form" in warning for warning in told) == 1


def test_a_load_is_warned_once_and_counts_what_was_there(site):
    site.start()
    tenant = site.tenant("a")
    (first,), (second,) = load(tenant, range(150)), load(tenant, range(150, 300))
    assert "note: 150 queries have this form" in first
    assert "note: 300 queries have this form" in second
