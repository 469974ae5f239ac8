"""The pages of tenants, and the console as a tenant has it."""

import re

import pytest

from sardonyx.store.service.maintenance import counting
from tests.service.tenants.conftest import on_both
from tests.service.tenants.visitor import Visitor, text_of


def test_a_tenant_is_created_changed_and_removed(site):
    operator = site.start()
    admin = Visitor(site, operator.key)
    assert (
        admin.post("/tenants", tenant_id="acme", streams="shop\r\n news \r\n", endpoints="3").url.path
        == "/tenants/acme"
    )
    for wrong, reason in [
        ({"tenant_id": "acme"}, "already"),
        ({"tenant_id": "a b"}, "not a valid tenant name"),
        ({"keys": "many"}, "quotas.keys is 'many'"),
        ({"keys": "unlimited"}, "quotas.keys"),
        ({"requests_per_second": "nan"}, "quotas.requests_per_second"),
    ]:
        response = admin.post("/tenants", **{"tenant_id": "new", "streams": "typed", **wrong})
        assert (response.status_code, reason in text_of(response), ">typed<" in response.text) == (422, True, True)
    assert 'name="endpoints" value="3"' in admin.get("/tenants/acme").text
    admin.post("/tenants/acme", streams="shop", publish_streams="in", join_window_seconds="unlimited", keys="5")
    stored = operator.get("/v1/tenants/acme")
    assert (stored["streams"], stored["publish_streams"]) == (["shop"], ["in"])
    assert stored["quotas"] == {"join_window_seconds": None, "keys": 5}

    acme = Visitor(site)
    acme.get(text_of(admin.post("/tenants/acme/sign-in-link", scopes="admin"), "link"))
    assert "You can subscribe to: shop." in acme.read("/")
    assert "API keys05" in acme.read("/tenant")
    for page in (acme.get("/"), acme.get("/tenant"), acme.post("/another-browser")):
        assert not re.search("sardonyx serve|curl|Sources|host:|/tenants", page.text)

    assert admin.post("/tenants/acme/remove", confirmation="acm").status_code == 422
    assert "There are none yet" in text_of(admin.post("/tenants/acme/remove", confirmation="acme"))
    assert (acme.get("/").status_code, admin.post("/tenants/acme").status_code) == (401, 404)


def test_tenants_are_paged_and_searched(site):
    admin = Visitor(site, site.start().key)
    for number in range(51):
        site.operator.ok("PUT", f"/v1/tenants/t{number:02}", {})
    assert 'href="/tenants?after=t49"' in admin.get("/tenants").text
    for query, names in (("after=t49", ["t50"]), ("q=T07", ["t07"])):
        assert re.findall(r'href="/tenants/(\w+)"', admin.get(f"/tenants?{query}").text) == names


@on_both
def test_matches_and_suspensions_agree_on_all_pages(site):
    operator = site.start()
    tenant = site.tenant("acme")
    acme = Visitor(site, tenant.key)
    assert acme.post("/endpoints", endpoint_id="hook", url="http://127.0.0.1:9/").status_code == 200
    tenant.subscribe("a/b", "/a", endpoint="hook", expect_every_seconds=600)
    for count in (1, 2):
        operator.publish("shop", str(count), "<a/>")
        for _ in ("before counting", "after"):
            assert re.search(rf"127.0.0.1:9 (just now|\d+ s ago) [^:]*: {count} {count} ", acme.read("/subscriptions"))
            assert re.search(rf"match(just now|\d+ s ago) Matches since saved{count} ", acme.read("/subscriptions/a/b"))
            counting.count_matches(site.service.store, site.service.ends()[1])

    for visitor, name in ((acme, "a/b"), (Visitor(site, operator.key), "@acme:a/b")):
        site.service.suspend({"@acme:a/b": "it costs too much"}, None)
        site.settle()
        assert "silent" not in visitor.read("/subscriptions")
        for path in ("/", "/subscriptions?suspended=true", f"/subscriptions/{name}"):
            assert re.search("suspended[^:]*: it costs too much", visitor.read(path)), path
        assert ">Resume<" in visitor.get(f"/subscriptions/{name}").text
        assert ">Resume<" not in visitor.post(f"/subscriptions/{name}").text
        known = tenant.get("/v1/subscriptions/a/b")
        assert (known["endpoint"], known["expect_every_seconds"], tenant.suspended()) == ("hook", 600, {})
    site.tenant("acme", streams=["news"])
    assert "Not resumed: " in text_of(acme.post("/subscriptions/a/b"))


def test_undecided_subscriptions_are_retried(site):
    operator = site.start()
    tenant = site.tenant("acme")
    acme = Visitor(site, tenant.key)
    tenant.subscribe("sum", "<n>{xs:integer(/a)}</n>", language="xquery")
    tenant.subscribe("gone", "<n>{xs:integer(/a)}</n>", language="xquery")
    for name in "xyz":
        operator.publish("shop", name, f"<a>{name}</a>")
    tenant.ok("DELETE", "/v1/subscriptions/gone")
    oldest = {each["subscription_id"]: each["number"] for each in tenant.get("/v1/dead-letters")}
    assert acme.get("/dead-letters?kind=dynamic_error").text.count(">Retry<") == 3  # none for the removed one
    for name, reason in (("sum", "The retry failed"), ("gone", "it has been removed")):
        response = acme.post(f"/dead-letters/{oldest[name]}", do="publish")
        assert (response.status_code, reason in response.text) == (422, True)
    tenant.subscribe("sum", "<n>{string(/a)}</n>", language="xquery")
    assert acme.post(f"/dead-letters/{oldest['sum']}", do="publish").url.path == "/documents/1"
    said = text_of(acme.post("/dead-letters", kind="dynamic_error", do="publish"))
    assert "2 dead letters evaluated; matches were notified. 3 dead letters could not be resolved" in said
    assert tenant.told("sum") == ["x", "y", "z"]


@pytest.mark.parametrize("streams", [[], ["shop"], ["shop", "news"]], ids=len)
def test_the_try_page_offers_a_tenant_its_streams(site, streams):
    site.start()
    acme = Visitor(site, site.tenant("acme", streams=streams).key)
    for path in ("/try", "/try?stream="):
        options = re.search(r'<select id="stream".*?</select>', acme.get(path).text)[0]
        assert re.findall(r"<option( selected|)[^>]*>(\w+)", options) == [
            (" selected" * (at == 0), name) for at, name in enumerate([*streams, "notices"])
        ]


def test_the_page_of_queries_keeps_or_ends_a_delay_but_sets_none(site):
    site.start()
    a = site.tenant("a")
    form = {"query": "/a", "subscription_id": "s", "do": "save", "stream": "shop"}

    def saved(**fields):
        site.client.post("/try", data=form | fields, headers={"Authorization": f"Bearer {a.key}"})
        return a.get("/v1/subscriptions/s")["delay_seconds"]

    assert saved(delay="3600") is None
    assert 'name="delay"' not in a.get("/try?subscription=s")
    a.subscribe("s", "/a", delay_seconds=3600)
    assert '<option value="kept">after up to 3,600 s' in a.get("/try?subscription=s")
    assert [saved(changes="s", **fields) for fields in ({}, {"delay": "kept"}, {"delay": ""})] == [3600, 3600, None]
