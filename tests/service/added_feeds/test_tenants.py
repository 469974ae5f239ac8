"""The feeds of tenants: only where the operator allows them, and apart from all others."""

from datetime import timedelta

import pytest
import sqlalchemy as sa

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.profiles import Profile
from sardonyx.store import tables
from tests.service.added_feeds.conftest import add, news, poll_again, polled, running, told, until
from tests.service.added_feeds.tenants import tenant
from tests.service.clock import SimulatedClock
from tests.service.tenants.conftest import on_both
from tests.support.feeds import item, rss


def rows(site, table):
    with site.service.store.reading() as connection:
        return connection.scalar(sa.select(sa.func.count()).select_from(table))


def test_a_tenant_needs_the_quota_and_a_stream_to_publish_to(site, web):
    site.start()
    web.put("/feed", news(1))
    for user in (site.tenant("a", publish_streams=["shop"]), site.tenant("b", feeds=5)):
        for path in ("/v1/sources", "/v1/sources/preview"):
            assert "you may not add feeds" in user.refused(422, "POST", path, {"url": f"{web.url}/feed"})
        assert "you may not add feeds" in user.refused(422, "POST", "/v1/sources.opml", "<opml></opml>")
    for stream in ("shop", "notices", "@a:notices"):
        tenant(site).refused(403, "POST", "/v1/sources", {"url": f"{web.url}/feed", "stream": stream})
    assert web.asked == []


def test_quotas_bound_the_number_and_the_interval(site, web):
    site.start()
    acme = tenant(site)
    web.put("/feed", news(1))
    url = f"{web.url}/feed"
    assert "feed_interval_seconds" in acme.refused(422, "POST", "/v1/sources", {"url": url, "every_seconds": 59})
    first, _ = add(acme, url), add(acme, f"{url}?2")
    acme.ok("POST", f"/v1/sources/{first['id']}/pause")
    assert "quotas.feeds allows 2" in acme.refused(422, "POST", "/v1/sources", {"url": f"{url}?3"})
    assert (acme.get("/v1/tenant")["usage"]["feeds"], first["stream"], told(acme)) == (2, "news", ["n1"])
    tenant(site, feed_interval_seconds=600)
    assert [each.poll_seconds for each in site.service.stages.supervisor.runners] == [600]
    for number in range(3, 8):
        acme.ok("DELETE", f"/v1/sources/{first['id']}")
        first = acme.ok("POST", "/v1/sources", {"url": f"{url}?{number}"})
    assert (rows(site, tables.feed), rows(site, tables.source)) == (4, 4)


def test_a_tenants_address_allows_no_internal_network(site, web):
    operator = site.start(tenant_networks=())
    acme = tenant(site)
    web.put("/feed", news(1))
    for url in (f"{web.url}/feed", f"{web.url}/feed".replace("127.0.0.1", "localhost")):
        for path in ("/v1/sources", "/v1/sources/preview"):
            assert "is an internal address" in acme.refused(422, "POST", path, {"url": url})
    report = acme.ok("POST", "/v1/sources.opml", f"<opml><outline xmlUrl='{web.url}/feed'/></opml>")
    assert (report["added"], web.asked) == (0, [])
    add(operator, f"{web.url}/feed")  # its open connection is not the tenant's
    acme.refused(422, "POST", "/v1/sources/preview", {"url": f"{web.url}/feed"})


def test_polls_and_links_are_checked_too(site, web):
    site.start(tenant_networks=["127.0.0.1/32"], streams={"alerts": {"profile": "cap"}})
    acme, elsewhere = tenant(site, streams=("alerts",)), web.url.replace("127.0.0.1", "127.0.0.2")
    web.put("/feed", rss())
    source = add(acme, f"{web.url}/feed")
    web.put("/feed", rss(item("1", link=f"{elsewhere}/a.xml")))
    poll_again(acme, source)
    assert "127.0.0.2 is an internal address" in polled(acme, source, "entries_failing")["error"]
    site.start(tenant_networks=())
    assert "127.0.0.1 is an internal address" in polled(acme, source, "failing")["error"]
    assert site.service.stages.supervisor.progress() == []  # no deadline waits for it


def test_a_tenant_gets_its_stream_of_the_detected_profile_and_gives_none_a_profile(site, web):
    site.start(streams={"alerts": {"profile": "cap"}})
    web.put("/feed", rss(item("1", link="/storm.xml")))
    web.put("/storm.xml", Profile.load("cap").sample("storm.xml"))
    assert add(tenant(site, streams=("news", "alerts")), f"{web.url}/feed")["stream"] == "alerts"
    other = tenant(site, "other")
    assert "takes entries" in other.refused(422, "POST", "/v1/sources", {"url": f"{web.url}/feed", "profile": "cap"})
    assert (add(other, f"{web.url}/feed")["stream"], site.service.profile("news")) == ("news", None)


@on_both
def test_owners_of_one_address_neither_see_nor_disturb_each_other(site, web):
    operator = site.start()
    acme, other = tenant(site), tenant(site, "other")
    web.put("/feed", news(1))
    theirs = add(acme, f"{web.url}/feed", notify_backlog=False)
    assert other.get("/v1/sources") == []
    for method, action in (("GET", ""), ("DELETE", ""), ("POST", "/pause"), ("POST", "/resume"), ("POST", "/check")):
        other.refused(404, method, f"/v1/sources/{theirs['id']}{action}")
    web.put("/feed", news(1, 2))
    own = add(other, f"{web.url}/feed", notify_backlog=False)
    assert told(acme) == ["n2"]  # the newcomer's first poll has not swallowed it
    other.ok("DELETE", f"/v1/sources/{own['id']}")
    web.put("/feed", news(1, 2, 3))
    poll_again(acme, theirs)
    assert told(acme) == ["n2", "n3"]
    assert [each["tenant"] for each in operator.get("/v1/sources")] == ["acme"]
    assert web.url not in operator.get("/v1/sources.opml")


def test_an_edit_keeps_to_the_tenants_limits_whoever_makes_it(site, web):
    site.start()
    acme = tenant(site, feed_interval_seconds=600)
    web.put("/feed", news(1))
    path = f"/v1/sources/{add(acme, f'{web.url}/feed')['id']}"
    tenant(site, "other").refused(404, "PATCH", path, {"title": "Mine"})
    assert "too short" in acme.refused(422, "PATCH", path, {"every_seconds": 60})
    operator = site.start(tenant_networks=())
    web.put("/inside", news(2))
    assert "internal" in operator.refused(422, "PATCH", path, {"url": f"{web.url}/inside"})
    assert operator.ok("PATCH", path, {"title": "Theirs"})["tenant"] == "acme"


def test_documents_do_not_name_the_tenant(site, web):
    operator = site.start()
    web.put("/status", "<status/>")
    add(tenant(site), f"{web.url}/status")
    assert [each["document_id"] for each in operator.get("/v1/documents")] == [shown_url(f"{web.url}/status")]


@pytest.mark.parametrize("withdrawn", [{"publish_streams": []}, {"quotas": {"feeds": 0}}])
def test_feeds_rest_while_a_right_is_withdrawn(site, web, withdrawn):
    operator = site.start()
    acme = tenant(site)
    web.put("/feed", news(1))
    source = add(acme, f"{web.url}/feed")
    operator.ok("PUT", "/v1/tenants/acme", withdrawn)
    assert running(site) == []
    site.start()
    resumed = acme.ok("POST", f"/v1/sources/{source['id']}/resume")
    assert (resumed["status"], running(site)) == ("suspended", [])
    assert "no longer allows" in resumed["suspended_reason"]
    web.put("/feed", news(1, 2))
    tenant(site)
    until(lambda: told(acme) == ["n1", "n2"])


@on_both
def test_removing_a_tenant_removes_its_feeds(site, web):
    operator = site.start()
    acme = tenant(site)
    web.put("/feed", news(1))
    add(acme, f"{web.url}/feed")
    acme.ok("DELETE", f"/v1/sources/{add(acme, f'{web.url}/feed?2')['id']}")
    operator.ok("DELETE", "/v1/tenants/acme")
    assert (running(site), [rows(site, it) for it in (tables.feed, tables.source, tables.source_item)]) == ([], [0] * 3)


@pytest.mark.parametrize("quota", ["requests_per_second", "cpu_seconds_per_minute"])
def test_polls_are_charged(site, web, quota):
    operator = site.start(SimulatedClock())
    web.put("/feed", news(1))
    source = add(tenant(site), f"{web.url}/feed")
    # That leaves one request, or a millisecond.
    operator.ok("PUT", "/v1/tenants/acme", {"quotas": {"feeds": 1, quota: 0.001}})
    web.put("/feed", news(*range(100)))
    for _ in range(2):
        site.service.clock.move(timedelta(milliseconds=1))
        poll_again(operator, source)
    assert f"quotas.{quota}" in polled(operator, source, "failing")["error"]
