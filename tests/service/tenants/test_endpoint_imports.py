"""Tenants import and export their own endpoints, within their quotas."""

import json

from tests.service.tenants.conftest import on_both

HOOK = "http://127.0.0.1:9/"
CSV = {"Content-Type": "text/csv"}


def load(user, *rows):
    answer = user.ok("POST", "/v1/endpoints", "\n".join(["id,url,owner", *rows]), headers=CSV)
    return {each["endpoint_id"]: each["message"] for each in answer["refused"]}


def exported(user):
    rows = map(json.loads, user.ask("GET", "/v1/endpoints.jsonl").text.splitlines())
    return {row["endpoint_id"]: row["owner"] for row in rows}


@on_both
def test_an_import_reaches_no_other_tenant(site):
    operator = site.start()
    a, b = site.tenant("a"), site.tenant("b")
    assert not load(a, f"hook,{HOOK}a,desk", f"desk,{HOOK}a,")
    before = a.get("/v1/endpoints")
    refused = load(b, f"hook,{HOOK}b,", f"@a:hook,{HOOK}b,", f"x,{HOOK},desk", f"y,{HOOK},@a:desk")
    assert refused.keys() == {"@a:hook", "x", "y"}
    assert a.get("/v1/endpoints") == before
    assert (exported(a), exported(b)) == ({"desk": None, "hook": "desk"}, {"hook": None})
    assert load(operator, f"@b:more,{HOOK},@b:hook", f"own,{HOOK},@a:desk", f"@a:z,{HOOK},@b:more").keys() == {
        "own",
        "@a:z",
    }
    assert exported(operator) == {"@a:desk": None, "@a:hook": "@a:desk", "@b:hook": None, "@b:more": "@b:hook"}
    assert [(each["subscription_id"], each["endpoint"]) for each in b.get("/v1/subscriptions")] == [
        ("notices about more", "hook")
    ]
    assert site.tenant("c", scopes=["read"]).ask("POST", "/v1/endpoints", "id,url", headers=CSV).status_code == 403


def test_quotas_count_the_earlier_rows_of_an_import(site):
    operator = site.start()
    few, small = site.tenant("few", endpoints=2), site.tenant("small", subscription_bytes=100_000)
    (reason,) = load(few, *(f"{name},{HOOK}," for name in "abc")).values()
    assert "quotas.endpoints" in reason
    assert load(few, f"c,{HOOK},", f"a,{HOOK}changed,").keys() == {"c"}
    assert load(operator, f"@few:c,{HOOK},").keys() == {"@few:c"}
    refused = load(small, *(f"{name},{HOOK}{40_000 * 'x'}," for name in "abc"), f"d,{HOOK},")
    assert refused.keys() == {"c"}
    assert "quotas.subscription_bytes" in refused["c"]
    many = "id,url\n" + 2000 * f"a,{HOOK}\n"
    assert few.ask("POST", "/v1/endpoints", many, headers=CSV).status_code == 413
