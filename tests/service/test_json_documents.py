"""JSON documents in the service: publishing, sources, profiles, delivery and the console."""

import asyncio
import gzip
import html
import json
import re
import sqlite3
from contextlib import aclosing, closing
from datetime import timedelta

import pytest

from sardonyx import Document, Subscription
from sardonyx.inputs.encoding import as_text
from sardonyx.service.accounts import endpoints, tenants
from sardonyx.service.connectors.feed.source import FeedSettings
from sardonyx.service.console.conditions import conditions_of
from sardonyx.service.console.source_text import lines
from sardonyx.store import Delivery
from sardonyx.store.scope import Tenant
from tests.service.conftest import client_of, make, soon
from tests.service.receiver import receiving
from tests.service.records import KINDS, deliver
from tests.support.containers import zipped
from tests.support.feeds import Poller, atom, serving, stored
from tests.support.servers.smtp import mail_server

ON = {"limits": {"json_documents": True}}
JSON, LINES = {"Content-Type": "application/json"}, {"Content-Type": "application/x-ndjson"}
URL = "/v1/streams/quakes/documents"
STRONG = "/json[mag >= 5]"
PROFILE = """
title: Earthquakes
about: Reports of earthquakes.
document: {id: /json/id, time: /json/at, title: /json/place, part: /json/zones, summary: //advice, area: //circle}
"""


def quake(name, mag=6, **more):
    return json.dumps({"id": name, "mag": mag, "place": "Añasco <PR> & around", **more}, ensure_ascii=False).encode()


@pytest.fixture
def streams(tmp_path):
    (tmp_path / "profile.yaml").write_text(PROFILE)
    return {"quakes": {"profile": str(tmp_path)}}


@pytest.fixture
def service(tmp_path, store_file, streams):
    made = make(tmp_path, broker=ON, streams=streams)
    made.register(Subscription("strong", STRONG))
    return made


def test_a_document_is_matched_named_and_given_back_as_it_came(client):
    payload = quake("a", at="2026-05-01T12:00:00Z")
    answer = client.post(URL, content=payload, headers=JSON).json()
    assert (answer["document_id"], answer["subscriptions"]) == ("a", ["strong"])
    back = client.get(f"/v1/documents/{answer['number']}")
    assert (back.content, back.headers["content-type"]) == (payload, "application/json")
    assert 'document-1.json"' in client.get("/documents/1/payload").headers["content-disposition"]
    client.put(f"{URL}/b", content="<json><mag>5</mag></json>")
    assert client.get("/v1/documents/2").headers["content-type"] == "application/xml"
    first, second = client.get("/v1/notifications").json()
    assert (first["payload"], first["content_type"]) == (payload.decode(), "application/json")
    assert "content_type" not in second
    assert "<title>Añasco &lt;PR&gt; &amp; around</title>" in client.get("/v1/feed.atom?subscription_id=strong").text
    assert client.post("/v1/backtest", json={"draft": {"query": "/json[id = 'a']"}}).json()["matched"] == 1
    assert client.post("/v1/explain", json={"subscription_id": "strong", "document": 1}).json()["matched"]


def test_bulk_publishing(client):
    def post(body, headers, query=""):
        answers = client.post(URL + query, content=body, headers=headers).json()
        return [(each.get("member"), each.get("status") or each["document_id"]) for each in answers]

    assert post(json.dumps({"payload": quake("a").decode()}), LINES) == [(None, "a")]
    assert post(zipped({"b.json": quake("b")}), {}) == [("b.json", "b")]
    body = b"\n".join([quake("c"), b'{"mag": NaN}', quake("d")])
    assert post(gzip.compress(body), LINES, "?record=*") == [("#0", "c"), ("#1", 422), ("#2", "d")]
    latin = (b'{"all": [%s]}' % quake("e")).decode().encode("latin-1")
    assert post(latin, {"Content-Type": "application/json; charset=iso-8859-1"}, "?record=all") == [("#0", "e")]
    assert post("<all><json><id>f</id></json></all>", {}, "?record=json") == [("#0", "f")]
    assert [each["payload"].encode() for each in client.get("/v1/notifications").json()] == [*map(quake, "abcde")]
    for query, content, detail in [
        ("", body, "add ?record=*"),
        ("?record=a[1]", body, "without predicates"),
        ("?record=other", quake("g"), "the body has no record 'other'"),
        ("?record=*", quake("g") + b'\n{"id": ', "#1, line 2: the JSON record is cut off"),
    ]:
        refused = client.post(URL + query, content=content, headers=LINES)
        assert (refused.status_code, detail in refused.json()["detail"]) == (422, True), refused.text


def test_without_the_setting_each_refusal_names_it_and_the_dead_letter_can_be_retried_with_it(tmp_path):
    with client_of(make(tmp_path)) as client:
        for query, body in [("", quake("a")), ("?record=*", quake("a")), ("", zipped({"a.json": quake("a")}))]:
            refused = client.post(URL + query, content=body, headers=JSON)
            assert (refused.status_code, "json_documents" in refused.json()["detail"]) == (422, True)
    with client_of(make(tmp_path, broker=ON)) as client:
        client.put("/v1/subscriptions/strong", json={"query": STRONG})
        assert client.post("/v1/dead-letters/1").json()["subscriptions"] == ["strong"]


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("record", ["features", "*"])
def test_a_record_notifies_once(tmp_path, kind, record):
    one, two, weak, revised = quake("1"), quake("2"), quake("3", 2), quake("3", 5.1)
    versions = [(one,), (two, weak, one), (two, weak, one), (revised, two)]
    payloads = [
        b"\n".join(each) if record == "*" else b'{"generated": %d, "features": [%s]}' % (minute, b",".join(each))
        for minute, each in enumerate(versions)
    ]
    assert deliver(tmp_path, kind, payloads, STRONG, broker=ON, record=record) == ([[one], [two], [], [revised]], [])


@pytest.mark.parametrize("kind", KINDS)
def test_a_whole_document_comes_from_each_source(tmp_path, kind):
    payloads = [quake("1"), quake("2", 1), gzip.compress(quake("3"))]
    assert deliver(tmp_path, kind, payloads, STRONG, broker=ON) == ([[quake("1")], [], [quake("3")]], [])


@pytest.mark.parametrize("record", [None, "*"])
@pytest.mark.parametrize("kind", ["folder", "queue"])
def test_without_the_setting_a_source_makes_a_dead_letter(tmp_path, kind, record):
    assert deliver(tmp_path, kind, [quake("1")], record=record) == ([[]], ["not_well_formed"])


@pytest.mark.parametrize("is_on", [True, False])
def test_a_url_may_serve_json_feed_or_plain_json_or_link_to_json(tmp_path, streams, is_on):
    async def run():
        service = make(tmp_path, broker=ON if is_on else {}, streams=streams)
        async with serving() as site, aclosing(service.stages.supervisor.shared):
            site.put("/feed", json.dumps({"version": "https://jsonfeed.org/version/1.1", "items": [{"id": "1"}]}))
            site.put("/plain", quake("<p>"), Content_Type="text/html")
            site.put("/linked", quake("l"))
            site.put("/links", atom(f"<id>1</id><link href='{site.url}/linked'/>"))
            for stream, path in [("news", "/feed"), ("plain", "/plain"), ("quakes", "/links")]:
                await Poller(service, stream, FeedSettings(feed=site.url + path)).look()
        payloads = [service.document(each.number).payload for each in stored(service)]
        errors = [each.error for each in service.sources() if each.error]
        await service.close()
        return payloads, errors

    (entry, *others), errors = asyncio.run(run())
    assert entry.startswith(b"<feed")
    assert others == ([quake("<p>"), quake("l")] if is_on else [])
    assert ["json_documents" in each for each in errors] == ([] if is_on else [True, True])


def test_a_tenant_gets_filters_transformations_and_joins_by_the_time_in_the_documents(opened):
    join = "quakes/json->a[./id->x] FOLLOWED BY{x = y, 60} quakes/json->b[./after->y]"

    async def run():
        broker = {**ON, "joins": {"timestamps": {"quakes": "/json/at"}}}
        async with opened(broker=broker, streams={"quakes": {}}) as service:
            await tenants.put(service, Tenant("acme", ("quakes",)))
            service.register(Subscription("@acme:filter", "/json[not(after)]", stream="quakes"))
            service.register(Subscription("@acme:shape", "/json[mag > 6]/mag", "xquery", stream="quakes"))
            service.register(Subscription("@acme:join", join, "xscl"))
            for name, second, more in [("a", 0, {"mag": 7}), ("b", 30, {"after": "a"}), ("c", 90, {"after": "a"})]:
                await service.publish(Document(name, quake(name, at=1_700_000_000 + second, **more), "quakes"))
            return {(each.subscription_id, each.document_id): each.result for each in service.notifications()}

    found = asyncio.run(run())
    assert found.keys() == {("@acme:filter", "a"), ("@acme:shape", "a"), ("@acme:join", "b")}
    assert found["@acme:shape", "a"] == "<mag>7</mag>"


def test_a_webhook_gets_the_original_text_and_a_mail_its_values(opened, monkeypatch):
    monkeypatch.setattr("socket.getfqdn", lambda name="": "client.example.org")  # for EHLO, smtplib would ask DNS

    async def run(mailbox):
        async with opened(broker=ON, channels={"mail": {"url": mailbox.url()}}) as service, receiving() as receiver:
            await endpoints.put(service, "ana", channel="mail", recipient="ana@example.org")
            service.register(Subscription("all", "/json"), Delivery(endpoint="ana"))
            await endpoints.put(service, "hook", receiver.url)
            service.register(Subscription("strong", STRONG), Delivery(endpoint="hook"))
            await service.publish(Document("a", quake("a"), "quakes"))
            await soon(lambda: receiver.taken and mailbox.mails)
            return receiver.taken[0]

    with mail_server() as mailbox:
        taken = asyncio.run(run(mailbox))
    assert (taken["payload"].encode(), taken["content_type"]) == (quake("a"), "application/json")
    assert mailbox.mails[0].text.splitlines()[:3] == ["id: a", "mag: 6", "place: Añasco <PR> & around"]


def test_areas_and_texts_are_those_of_the_parts_that_a_query_selects(client):
    zones = [{"level": level, "advice": f"Advice {n}", "circle": f"47,{n} 20"} for n, level in enumerate("abb")]
    for n in range(3):
        area = {"type": "Point", "coordinates": [n, 47]}
        client.put(f"/v1/subscriptions/z{n}", json={"query": "//zones[level = 'b']", "area": area, "stream": "quakes"})
    assert client.post(URL, content=quake("a", 1, zones=zones)).json()["subscriptions"] == ["z1", "z2"]
    assert re.findall(r"Advice \d", client.get("/v1/feed.atom?subscription_id=z2").text) == ["Advice 2"]


def test_a_delayed_subscription_matches_the_stored_json(opened):
    async def run():
        async with opened(broker=ON) as service:
            service.register(Subscription("strong", STRONG), Delivery(), timedelta(microseconds=1))
            await service.publish_many([Document("a", quake("a"), "quakes"), Document("b", quake("b", 1), "quakes")])
            await service.match_waiting()
            return [each.document_id for each in service.notifications()]

    assert asyncio.run(run()) == ["a"]


def test_look_ups(tmp_path):
    with closing(sqlite3.connect(tmp_path / "places.db")) as database:
        database.executescript("CREATE TABLE threshold (id, mag); INSERT INTO threshold VALUES ('a', 5), ('b', 7)")
    lookups = {"threshold": {"query": "SELECT id, mag FROM threshold", "database": str(tmp_path / "places.db")}}
    with client_of(make(tmp_path, broker=ON, lookups=lookups)) as client:
        client.put("/v1/subscriptions/over", json={"query": "/json/mag[. > sx:lookup('threshold', ../id)]"})
        assert [client.post(URL, content=quake(name)).json()["subscriptions"] for name in "ab"] == [["over"], []]
        node = client.post("/v1/explain", json={"subscription_id": "over", "document": 1}).json()["parts"][0]["nodes"][
            0
        ]
        assert quake("a")[node["start"] : node["end"]] == b"6"


def test_the_console_shows_the_source_and_the_tree_and_marks_values(client):
    client.post(URL, content=quake("a", **{"first name": 1e-8}))
    page = client.get("/documents/1").text
    assert "<PR>" not in page
    text = html.unescape(re.sub(r"<[^>]*>", "", page))
    assert '"first name": 1e-08' in text
    assert "<first_x0020_name>0.00000001</first_x0020_name>" in text
    tried = client.get("/try", params={"query": "/json[mag > 7]", "document": 1}).text
    assert re.search(r'class="pick value failed last" title="Add mag = [^"]*">6</button>', tried)


def test_the_source_is_shown_whole_with_a_line_for_each_key():
    for text in ['{"a": "\\', '["x\n" :]', '{"a"\n: [1, {"b\\"": null}]}']:
        assert "\n".join("".join(run.text for run in line.runs) for line in lines(text)[0]) == text
    assert as_text('["é"]'.encode("utf-16-be")) == '["é"]'
    shown, _ = lines('{"a":{"b":1},"c":[2]}', is_dense=True)
    assert ["  " * line.depth + "".join(run.text for run in line.runs) for line in shown] == [
        "{",
        '  "a":{',
        '    "b":1},',
        '  "c":[2]}',
    ]
    assert [(each.element, each.text) for each in conditions_of('{"a": {"b": ">"}}', None)] == [("a", "b = '>'")]
