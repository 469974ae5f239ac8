"""What a tenant may reach, and what becomes of masked URLs."""

import errno
import json

import aiohttp
import pytest

from sardonyx.inputs.feeds import entry_content, read_feed
from sardonyx.service import outgoing
from sardonyx.service.accounts.grants import NO_GRANT
from tests.service.tenants import marks
from tests.service.tenants.conftest import User
from tests.support.feeds import item, rss


@pytest.fixture
def web(site):
    with marks.serving() as web, site.running:
        yield web


def test_a_tenant_stays_out_of_the_operators_networks(site, web):
    operator = site.start()
    acme = site.tenant("acme", publish_streams=["shop"], feeds=1)
    acme.ok("PUT", "/v1/endpoints/earlier", {"url": f"{web.url}/acme"})
    operator = site.start(tenant_networks=())
    operator.ok("PUT", "/v1/endpoints/own", {"url": f"{web.url}/operator"})
    assert operator.ok("POST", "/v1/endpoints/own/test")["status"] == 200  # its connection stays open
    line = 'tenant_networks: ["127.0.0.1/32"]'
    assert line in acme.refused(422, "PUT", "/v1/endpoints/probe", {"url": f"{web.url}/acme"})
    assert line in operator.refused(422, "PUT", "/v1/endpoints/@acme:probe", {"url": f"{web.url}/acme"})
    assert line in acme.refused(422, "POST", "/v1/sources/preview", {"url": f"{web.url}/rss"})
    assert line in acme.ok("POST", "/v1/endpoints/earlier/test")["answer"]
    assert [account for account, _ in web.received] == ["operator"]


def test_an_endpoint_waits_until_its_channel_lists_the_tenant(site, web):
    push = {"url": f"json://{web.address}/{{recipient}}"}
    site.start(channels={"push": {**push, "tenants": ["*"]}})
    acme = site.tenant("acme")
    acme.ok("PUT", "/v1/endpoints/phone", {"channel": "push", "recipient": "acme"})
    acme.subscribe("all", "/*", endpoint="phone")

    operator = site.start(channels={"push": push})
    operator.publish("shop", "o1", "<order/>")
    assert "no channel" in acme.refused(422, "PUT", "/v1/endpoints/other", {"channel": "push", "recipient": "desk"})
    assert acme.get("/v1/endpoints/phone").items() >= {"paused_reason": NO_GRANT, "waiting": 1}.items()
    (fault,) = operator.get("/v1/notices/conditions")
    assert fault["text"].endswith('Under channels.push, tenants: ["acme"]')

    operator = site.start(channels={"push": {**push, "tenants": ["acme"]}})
    marks.until(lambda: web.received)
    assert [account for account, _ in web.received] == ["acme"]
    assert [each for each in operator.get("/v1/notices/conditions") if each["until"] is None] == []
    assert "channels.push.tenants" in operator.refused(422, "DELETE", "/v1/tenants/acme")


def test_no_notice_advises_opening_an_address_that_is_closed_to_the_operator(site, web):
    site.start()
    acme = site.tenant("acme")
    acme.ok("PUT", "/v1/endpoints/hook", {"url": f"{web.url}/acme"})
    operator = site.start(allowed_networks=["192.0.2.0/24"], tenant_networks=())
    assert operator.get("/v1/notices/conditions") == []
    assert "internal address" in acme.ok("POST", "/v1/endpoints/hook/test")["answer"]
    assert web.received == []


def test_an_exported_url_does_not_become_a_title(site, web):
    operator = site.start()
    operator.ok("POST", "/v1/sources.opml?stream=a", f"<opml><outline xmlUrl='{web.url}/rss/private'/></opml>")
    operator.ok("POST", "/v1/sources.opml?stream=b", operator.get("/v1/sources.opml"))
    assert [each["title"] for each in operator.get("/v1/sources")] == [None, None]


@pytest.mark.parametrize("password", ["pa[ss", "pa/ss"])
def test_the_password_of_a_tenants_feed_is_not_taken_for_its_host(site, web, password):
    site.start()
    acme = site.tenant("acme", publish_streams=["shop"], feeds=1)
    outline = f"<opml><outline xmlUrl='http://ann:{password}@{web.address}/rss'/></opml>"
    assert acme.ok("POST", "/v1/sources.opml?stream=shop", outline)["refused"] == []
    texts = [each["text"] for each in site.start(tenant_networks=()).get("/v1/notices/conditions")]
    assert any(text.endswith('tenant_networks: ["127.0.0.1/32"]') for text in texts)


@pytest.mark.parametrize(
    "error",
    [
        aiohttp.ClientOSError(errno.EPIPE, "Can not write request body for https://example.org/private"),
        aiohttp.ClientOSError(None, "Can not write request body for https://example.org/private"),
        aiohttp.ServerDisconnectedError("RawResponseMessage(code=301, headers={'Location': '/private/'})"),
    ],
)
def test_the_reason_of_a_lost_connection_has_no_url(error):
    assert "private" not in outgoing.reason(error)


def test_a_key_needs_an_owner_once_there_are_tenants(site):
    operator = site.start()
    fields = {"name": "for acme", "scopes": ["read"]}
    reader = User(site, operator.ok("POST", "/v1/keys", fields)["key"])
    site.tenant("acme").subscribe("big", "/order")
    assert "tenant" in operator.refused(422, "POST", "/v1/keys", fields)
    assert operator.ask("POST", "/keys", data=fields).status_code == 422
    operator.ok("POST", "/keys", data=fields | {"for_operator": "true"})
    operator.ok("POST", "/v1/keys", fields | {"tenant": None})
    assert reader.get("/v1/subscriptions") == []


def test_a_masked_url_keeps_the_stored_one(site, web):
    operator = site.start()
    url = f"http://ann:pass@{web.address}/operator/path?to=me"
    shown = operator.ok("PUT", "/v1/endpoints/hook", {"url": url})["url"]
    assert shown[:-8] == f"{web.url}/***"
    operator.ok("PUT", "/v1/endpoints/hook", {"url": shown, "quiet_hours": "01:00-02:00"})
    operator.ok("POST", "/endpoints/hook/change", data={"url": shown})
    rows = f"id,url\nhook,{shown}\ncopy,{shown}\n"
    report = operator.ok("POST", "/v1/endpoints", rows, headers={"Content-Type": "text/csv"})
    assert [each["endpoint_id"] for each in report["refused"]] == ["copy"]
    for edited in (f"{web.url}/***00000000", shown.replace("//", "//ann:new@"), shown[:-1], f"{shown}?to=you"):
        assert "whole URL" in operator.refused(422, "PUT", "/v1/endpoints/hook", {"url": edited})
    assert json.loads(operator.ask("GET", "/v1/endpoints.jsonl").text)["url"] == url
    found = {
        text: len(operator.get(f"/v1/endpoints?search={text}")) for text in ("0.0.1", shown, "path", "ann", "1/op")
    }
    assert found == {"0.0.1": 1, shown: 1, "path": 0, "ann": 0, "1/op": 0}

    source = operator.ok("POST", "/v1/sources", {"url": f"{web.url}/rss/path"})
    assert operator.ok("PATCH", f"/v1/sources/{source['id']}", {"url": source["address"]})["id"] == source["id"]
    assert "whole URL" in operator.refused(422, "POST", "/v1/sources", {"url": source["address"], "stream": "copy"})


@pytest.mark.parametrize(
    ("link", "base", "resolved"),
    [("/a", "/", "/a"), ("a", "/private/", "/private/a"), ("?id=1", "/private/feed", "/private/feed?id=1")],
)
def test_a_document_gets_only_the_path_that_its_links_need(link, base, resolved):
    feed = read_feed(rss(item("1", link=link)), url="https://a.example/private/feed?appid=1")
    (entry,) = feed.entries()
    assert f'xml:base="https://a.example{base}"'.encode() in entry.payload
    assert entry_content(entry.payload).link == f"https://a.example{resolved}"
