"""The ids that two services make for different documents stay apart at sites."""

from __future__ import annotations

import json

import pytest

from sardonyx import Broker, Document, routing
from sardonyx.inputs.shown_urls import shown_url
from sardonyx.kafka.records import Received
from sardonyx.profiles import Profile
from sardonyx.routing.kafka.data.outbox import route
from sardonyx.routing.records import SERVICE
from sardonyx.service.contracts.sources import SourceSettings
from sardonyx.service.site.naming import ExportedIds, without_prefix
from tests.support import feeds

ALERT = b'<alert xmlns="urn:oasis:names:tc:emergency:cap:1.2"><identifier>flood-1</identifier></alert>'
URL = "http://localhost/door.xml"
SHOWN = shown_url(URL)


def exported(service_id, name, stream):
    sources = {
        "topic": [SourceSettings(kafka="main", topic="doors")],
        "job": [SourceSettings(pipeline="job")],
        "polled": [SourceSettings(feed=URL)],
        "folder": [SourceSettings(folder="in")],
        "alerts": [SourceSettings(folder="in")],
    }
    ids = ExportedIds(service_id, sources, lambda stream: Profile.load("cap") if stream == "alerts" else None)
    return ids.of(Document(name, ALERT, stream))


def test_made_ids_differ_at_a_site_and_return_to_their_service():
    router = routing.Router("a", routing.Sites([("a", "a")]), Broker())
    router.broker.register("all", "/*")
    made = [(name, "topic") for name in ("doors-0-7", "doors-0-7#2", "other/doors-11-0")]
    made += [("doors-0-7", "by-header"), ("any-0-7", "job")]
    made += [(SHOWN + suffix, "polled") for suffix in ("", "#3", "#1700000000#2", "#3!/a.xml")]
    made += [("http://localhost/", "added-feed")]
    made += [("monday/1.xml", "folder"), ("1.xml", "alerts")]
    for name, stream in made:
        records = [
            Received(exported(service_id, name, stream).encode(), ALERT, [(SERVICE, b"mark")], 0, 0)
            for service_id in ("first", "second")
        ]
        written = route(router, records, {})
        assert len({json.loads(one.value)["notification_id"] for one in written if one.topic == "notifications"}) == 2
        matched = [Received(one.key, one.value, one.headers, 0, 0) for one in written if one.topic == "matched"]
        returned = [dict(without_prefix(one, "first").headers)["document-id"].decode() for one in matched]
        assert returned == [name, f"second/{name}"]


def test_the_id_of_a_polled_document_gets_the_prefix(tmp_path):
    async def test(service, poller, site):
        site.put("/feed", "<door/>")
        await poller.look()
        (document,) = feeds.stored(service)
        sources = {"s": service.settings.streams["s"].sources}
        ids = ExportedIds("first", sources, lambda _: None)
        assert ids.of(Document(document.document_id, b"<door/>", "s")) == f"first/{document.document_id}"

    feeds.run(tmp_path, test, None)


@pytest.mark.parametrize(
    ("name", "stream"),
    [
        ("INV-20-17", "topic"),
        ("INV-2026-17", "job"),
        (f"{SHOWN}#0a1b2c3d", "polled"),
        (URL, "polled"),
        ("flood-1", "alerts"),
        ("1.xml", "put"),
    ],
)
def test_ids_that_are_stated_or_cover_the_content_stay(name, stream):
    assert exported("first", name, stream) == name
