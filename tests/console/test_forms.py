"""The forms of the console, as a browser without JavaScript sends them."""

from __future__ import annotations

import re
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import sqlalchemy as sa
from fastapi.testclient import TestClient

from sardonyx import Subscription
from sardonyx.profiles import Profile
from sardonyx.publishing.areas.geometry import as_geojson
from sardonyx.service import Service, ServiceSettings, create_app, outgoing
from sardonyx.store import Delivery, tables
from tests.support import manual

STORM = Profile.load("cap").sample("storm.xml")
SEVERE = "//cap:info[cap:severity = 'Severe']"


def make(folder: Path) -> Service:
    streams = {"alerts": {"profile": "cap"}}
    return Service(ServiceSettings(data=folder, streams=streams, allowed_networks=["127.0.0.0/8"]))


@pytest.fixture(scope="module")
def service(tmp_path_factory: pytest.TempPathFactory) -> Service:
    return make(tmp_path_factory.mktemp("forms"))


@pytest.fixture(scope="module")
def _client(service: Service) -> Iterator[TestClient]:
    with TestClient(create_app(service)) as client:
        client.headers["sec-fetch-site"] = "same-origin"
        yield client


@pytest.fixture
def browser(_client: TestClient, service: Service) -> TestClient:
    """A client that is signed in, and follows redirects."""
    _client.get("/sign-in", params={"code": service.keys.sign_in_code()})
    return _client


def test_a_new_service_publishes_samples_with_one_click(tmp_path: Path) -> None:
    new = make(tmp_path)
    with TestClient(create_app(new)) as client:
        client.headers["Authorization"] = f"Bearer {new.keys.make('test', ['admin'])}"
        assert "Publish samples of alerts" in client.get("/").text
        assert "Severe thunderstorms over Lake Morven" in client.post("/samples", data={"stream": "alerts"}).text
        assert len(new.documents()) == 5


def test_a_subscription_is_saved_changed_and_removed(browser: TestClient, service: Service) -> None:
    fields = {"do": "save", "stream": "alerts", "query": SEVERE, "subscription_id": "home/lake"}
    page = browser.post("/try", data={**fields, "area": "47.6, 9.3 20"})
    assert page.url.path == "/subscriptions/home/lake"
    known = service.subscription("home/lake")
    assert known is not None
    assert (known.area or "").startswith('{"type":"Polygon"')
    change = re.search(r'href="(/try\?subscription=[^"]+)"', page.text)
    assert change is not None
    form = browser.get(change[1]).text
    assert "cap:severity = &#39;Severe&#39;" in form
    assert ">47.6,9.3 20</textarea>" in form
    assert browser.post("/remove-subscription/home%2Flake").url.path == "/subscriptions"
    assert service.subscription("home/lake") is None
    assert browser.post("/remove-subscription/home%2Flake").status_code == 404


def test_a_subscription_keeps_its_stream_and_area_when_it_is_changed(browser: TestClient, service: Service) -> None:
    fields = {
        "do": "save",
        "stream": "elsewhere",
        "query": "//event",
        "subscription_id": "far",
        "area": "47.65,9.48 10",
    }
    assert "an area cannot apply" in browser.post("/try", data=fields).text
    far = Subscription("far", "//event", stream="elsewhere")
    service.store.register_many([far], delivery=Delivery(area=as_geojson(fields["area"])))
    assert browser.post("/try", data=fields | {"changes": "far"}).status_code == 200
    form = browser.get("/try?subscription=far").text
    assert "<option selected>elsewhere</option>" in form
    assert ">47.65,9.48 10</textarea>" in form
    assert "Another name saves a copy" in form
    assert "No document of the stream elsewhere has been received yet" in form
    browser.put("/v1/streams/more/documents/1", content=b"<event/>")
    assert "<option>more</option>" in browser.get("/live").text


def test_a_document_of_another_stream_does_not_match(browser: TestClient, service: Service) -> None:
    browser.put("/v1/streams/others/documents/1", content=b"<event/>")
    number = service.document_number("others", "1")
    fields = {"query": "//event", "document": str(number)}
    assert "This document matches" in browser.post("/try", data={**fields, "stream": "others"}).text
    page = browser.post("/try", data={**fields, "stream": "alerts"}).text
    assert "This document does not match" in page
    assert "the document is in the stream others" in page


WRONG = [
    ({"query": "//cap:info["}, "the expression ends"),
    ({"subscription_id": " "}, "needs a name"),
    ({"area": "200,9.3 20"}, "the latitude comes first"),
    ({"area": "Lake Morven"}, "cannot be read"),
    ({"prefixes": "cap"}, "has no namespace"),
    ({"endpoint": "nowhere"}, "there is no endpoint"),
]


def test_what_cannot_be_saved_is_said_and_stays_in_the_form(browser: TestClient, service: Service) -> None:
    for wrong, reason in WRONG:
        fields = {"do": "save", "stream": "alerts", "query": SEVERE, "subscription_id": "wrong", **wrong}
        page = browser.post("/try", data=fields)
        assert page.status_code == 422, wrong
        assert "Not saved" in page.text
        assert reason in page.text
    assert service.subscription("wrong") is None


def test_changing_a_subscription_keeps_what_the_page_does_not_show(browser: TestClient, service: Service) -> None:
    given = {
        "query": "//severity",
        "stream": "alerts",
        "delay_seconds": 5,
        "expect_every_seconds": 600,
        "ignore_namespaces": True,
    }
    browser.put("/v1/subscriptions/kept", json=given)
    page = browser.get("/try?subscription=kept").text
    assert 'name="changes" value="kept"' in page
    fields = {"do": "save", "stream": "alerts", "subscription_id": "kept", "query": "//event"}
    refused = browser.post("/try", data=fields)
    assert refused.status_code == 422
    assert "there is an alert &#39;kept&#39; already" in refused.text
    assert browser.post("/try", data={**fields, "changes": "kept"}).url.path == "/subscriptions/kept"
    known = service.subscription("kept")
    assert known is not None
    assert (known.subscription.query, known.subscription.ignore_namespaces) == ("//event", True)
    assert (known.delay_seconds, known.expect_every_seconds) == (5, 600)


def test_transformations_show_what_they_make_and_joins_where_to_try_them(browser: TestClient) -> None:
    query = "for $i in //item return <found>{$i/text()}</found>"
    said = browser.post("/try", data={"query": query, "language": "xquery", "pasted": "<a><item>5</item></a>"}).text
    assert "&lt;found&gt;5&lt;/found&gt;" in said
    join = {"query": "//order->o[sku->a] JOIN{a = b, 1 h} //ship->s[sku->b]", "language": "xscl"}
    assert browser.put("/v1/subscriptions/joined", json=join).status_code == 201
    page = browser.get("/try?subscription=joined&document=0")
    assert page.status_code == 200
    assert "A join needs several documents" in page.text
    assert browser.get("/subscriptions/joined").status_code == 200


def test_a_document_of_ones_own_can_be_tried(browser: TestClient, service: Service) -> None:
    fields = {"stream": "alerts", "query": SEVERE}
    assert "This document matches" in browser.post("/try", data=fields, files={"file": ("a.xml", STORM)}).text
    assert "cannot be read" in browser.post("/try", data={**fields, "pasted": "<alert>"}).text
    added = browser.post("/try", data={"pasted": "<a><b c='1'/></a>", "add": str("<a><b c='1'/></a>".index("c="))})
    assert "//b[@c = &#39;1&#39;]" in added.text


HINTS = [
    ({"query": "//cap:info[cap:severity = 'severe']"}, "Is the spelling right?"),
    ({"query": "//info[severity = 'Severe']"}, "would match if namespaces were ignored"),
    ({"query": SEVERE, "area": "0,0 5"}, "would match, but none of them is about this area.</span>"),
    ({"query": SEVERE, "area": "9.3,47.6 5"}, "Are latitude and longitude swapped?"),
]


def test_a_query_that_finds_nothing_gets_a_hint(browser: TestClient) -> None:
    browser.put("/v1/streams/alerts/documents/hinted", content=STORM)
    # One without an area is for everybody, and does not hide that the area is wrong.
    everywhere = b"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><info><severity>Severe</severity></info></alert>"
    browser.put("/v1/streams/alerts/documents/everywhere", content=everywhere)
    for fields, hint in HINTS:
        assert hint in browser.post("/try", data={"stream": "alerts", **fields}).text


def test_plain_words_get_the_offer_of_a_search(browser: TestClient) -> None:
    feed = "<rss><channel><title>Rust</title><item><title>Python isn't out</title></item></channel></rss>"
    for words, is_found in {
        "python": True,
        '"python"': True,
        "'python out'": False,
        "isn't out": True,
        "rust": False,
    }.items():
        fields = {"query": words, "format": "rss", "pasted": feed}
        assert "Search for these words" in browser.post("/try", data=fields).text
        searched = browser.post("/try", data={**fields, "do": "search"}).text
        assert "Search for these words" not in searched
        assert ("This document matches" in searched) == is_found
        assert ("found in &#34;Python isn&#39;t out&#34;" in searched) == is_found
    assert "is true for every document" in browser.post("/try", data={"query": '"python"'}).text


def test_prefixes_of_ones_own_are_kept(browser: TestClient, service: Service) -> None:
    prefixes = 'o = urn:orders:1 urn:orders:2\nany = "" urn:any'
    fields = {"do": "save", "query": "//o:order | //any:thing", "subscription_id": "orders", "prefixes": prefixes}
    assert browser.post("/try", data=fields).status_code == 200
    known = service.subscription("orders")
    assert known is not None
    assert known.subscription.namespaces == {"o": ["urn:orders:1", "urn:orders:2"], "any": ["", "urn:any"]}
    assert "any = &#34;&#34; urn:any" in browser.get("/try?subscription=orders").text


def test_an_endpoint_is_made_tested_moved_and_removed(browser: TestClient, service: Service) -> None:
    page = browser.post("/endpoints", data={"endpoint_id": "desk", "url": "http://[::1]:9/hook"})
    assert page.status_code == 422
    assert "internal address" in page.text
    page = browser.post("/endpoints", data={"endpoint_id": "desk", "url": "http://127.0.0.1:9/hook"})
    assert page.url.path == "/endpoints/desk"
    again = browser.post("/endpoints", data={"endpoint_id": "desk", "url": "http://127.0.0.1:10/other"})
    assert again.status_code == 422
    assert "there is an endpoint &#39;desk&#39; already" in again.text
    assert browser.post("/endpoints/desk/change", data={"url": "ftp://127.0.0.1"}).status_code == 422
    assert "127.0.0.1:8/***" in browser.post("/endpoints/desk/change", data={"url": "http://127.0.0.1:8/hook"}).text
    assert "The test was not delivered" in browser.post("/endpoints/desk/test").text
    assert "Connection refused" in browser.post("/endpoints/desk/test").text
    for start in ("all", "newest", "since"):
        data = {"start": start, "since": "2026-05-04T10:00"}
        assert browser.post("/endpoints/desk/resume", data=data).url.path == "/endpoints/desk"
    assert browser.post("/endpoints/desk/resume", data={"start": "since", "since": "noon"}).status_code == 422
    assert browser.post("/endpoints/desk/remove").url.path == "/endpoints"
    assert service.endpoints() == []


def test_a_paused_endpoint_is_on_the_first_page(browser: TestClient, service: Service) -> None:
    browser.post("/endpoints", data={"endpoint_id": "away", "url": "http://127.0.0.1:9"})
    paused = {"paused_at": service.clock.now(), "paused_reason": "it answered 410"}
    text = b"<notice kind='endpoint-paused' endpoint='away'>The endpoint away is paused: 410 &amp; gone</notice>"
    notice = {"document_id": "paused", "stream": "notices", "payload": text}
    with service.store.writing() as connection:
        connection.execute(sa.update(tables.endpoint).values(paused))
        connection.execute(sa.insert(tables.document).values(notice))
    assert "attention" in browser.get("/").text
    page = browser.get("/health").text
    assert re.search(r'(?s)do not reach 127.0.0.1:9<.*it answered 410.*href="/endpoints/away"', page)
    assert ">The endpoint away is paused: 410 &amp; gone</a>" in page
    browser.post("/endpoints/away/remove")


def test_the_receiver_of_the_guide_takes_what_is_sent(browser: TestClient, service: Service, tmp_path: Path) -> None:
    page = manual.read("guides/public-alerts.md")
    code = re.search(r"```python\n(.*?)```", page, re.DOTALL)
    settings = re.search(r"```yaml\n(.*?)```", page, re.DOTALL)
    assert code is not None
    assert settings is not None
    (tmp_path / "service.yaml").write_text(settings[1])
    assert outgoing.is_allowed("127.0.0.1", ServiceSettings.read(tmp_path / "service.yaml").allowed_networks)
    with socket.create_server(("127.0.0.1", 0)) as place:
        port = str(place.getsockname()[1])
    browser.post("/endpoints", data={"endpoint_id": "mine", "url": f"http://127.0.0.1:{port}"})
    known = service.endpoint("mine")
    assert known is not None
    program = code[1].replace("9000", port).replace("whsec_...", known.secret or "")
    with subprocess.Popen([sys.executable, "-c", program], stderr=subprocess.DEVNULL) as receiver:
        try:
            while "The test was delivered" not in (said := browser.post("/endpoints/mine/test").text):
                assert "Connection refused" in said, "it is not there yet, or it fails"
                assert receiver.poll() is None
        finally:
            receiver.terminate()
    browser.post("/endpoints/mine/remove")


def test_dead_letters_get_another_chance(browser: TestClient, service: Service) -> None:
    for name in ("1", "2", "3"):
        browser.put(f"/v1/streams/alerts/documents/bad-{name}", content=b"<alert>")
    assert "not well formed" in browser.get("/dead-letters").text
    refused = browser.post("/dead-letters/1", data={"do": "publish"})
    assert refused.status_code == 422
    assert "It is refused again" in refused.text
    assert browser.get("/dead-letters/1/payload").content == b"<alert>"
    corrected = browser.post("/dead-letters/1", data={"do": "correct", "text": "<alert><b></alert>"})
    assert corrected.status_code == 422
    assert "&lt;alert&gt;&lt;b&gt;&lt;/alert&gt;</textarea>" in corrected.text
    assert len(service.dead_letters()) == 3
    browser.post("/dead-letters/3", data={"do": "correct", "text": "<alert/>"})
    assert service.document_number("alerts", "bad-3") is not None
    assert len(service.dead_letters()) == 2
    assert (
        "2 dead letters could not be resolved"
        in browser.post("/dead-letters", data={"kind": "not_well_formed", "do": "publish"}).text
    )
    browser.post("/dead-letters/1", data={"do": "discard"})
    assert browser.get("/dead-letters/1").status_code == 404
    browser.post("/dead-letters", data={"kind": "not_well_formed", "do": "discard"})
    assert service.dead_letters() == []


def test_the_address_for_feed_readers_works_without_signing_in(browser: TestClient, service: Service) -> None:
    browser.post("/try", data={"do": "save", "stream": "alerts", "query": SEVERE, "subscription_id": "severe"})
    browser.put("/v1/streams/alerts/documents/1", content=STORM)
    page = browser.post("/feed-address/severe").text
    address = re.search(r'id="feed">([^<]+)<', page)
    assert address is not None
    browser.cookies.clear()
    feed = browser.get(address[1].replace("&amp;", "&"))
    assert feed.status_code == 200
    assert "Severe thunderstorms over Lake Morven" in feed.text
    assert "Until 4 May 2026, 15:00 UTC</summary>" in feed.text
    assert "key=" not in feed.text
    assert browser.get("/subscriptions").status_code == 401


def test_another_browser_can_sign_in(browser: TestClient) -> None:
    page = browser.post("/another-browser").text
    link = re.search(r'id="link">([^<]+)<', page)
    assert link is not None
    browser.cookies.clear()
    assert browser.post("/another-browser").status_code == 401
    assert browser.get(link[1]).url.path == "/"


def test_addresses_that_lead_nowhere_have_a_page(browser: TestClient) -> None:
    page = browser.get("/subscription")
    assert (page.status_code, page.headers["content-type"][:9]) == (404, "text/html")
    assert browser.get("/v1/subscription").headers["content-type"] == "application/problem+json"
    assert browser.get("/favicon.ico").headers["content-type"] == "image/svg+xml"


def test_other_sites_cannot_use_the_forms(browser: TestClient, service: Service) -> None:
    fields = {"do": "save", "stream": "alerts", "query": SEVERE, "subscription_id": "theirs"}
    assert browser.post("/try", data=fields, headers={"sec-fetch-site": "cross-site"}).status_code == 403
    assert service.subscription("theirs") is None


def test_pages_load_nothing_from_elsewhere(browser: TestClient) -> None:
    for path in ("/", "/try", "/live", "/subscriptions", "/endpoints", "/dead-letters", "/documents/999999"):
        page = browser.get(path)
        assert page.headers["content-security-policy"].startswith("default-src 'self';")
        assert re.findall(r'(?:src|<link [^>]*href)="(?:https?:)?//[^"]*"', page.text) == []
        assert "<script>" not in page.text
        assert " style=" not in page.text
