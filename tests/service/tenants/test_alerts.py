"""Areas, envelopes and cancellations keep tenants apart too."""

import feedparser
import pytest

from sardonyx.profiles import Profile
from tests.service.tenants.conftest import COSTLY

SETTINGS = {"streams": {"cap": {"profile": "cap", "unwrap": True}}, "quotas": {"cost_limit": 200_000}}
HERE = {"type": "Point", "coordinates": [9.2, 47.6]}
EDXL = "urn:oasis:names:tc:emergency:EDXL:DE:1.0"


def alert(name, content=""):
    return f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>{name}</identifier>{content}</alert>"


def test_one_tenants_queries_cause_no_alert_for_anothers_area(site):
    operator = site.start(**SETTINGS)
    a, b = site.tenant("a", ["cap"]), site.tenant("b", ["cap"])
    for user, event, count in ((a, "Fog", 150), (b, "Tornado", 20)):
        queries = (f"//cap:info[cap:event = '{event}' or cap:event = 'x{n}']" for n in range(count))
        user.load([{"id": str(n), "query": query, "area": HERE} for n, query in enumerate(queries)])
    places = {"Fog": "47.6,9.2", "Tornado": "10,10"}
    parts = (
        f"<info><event>{event}</event><area><circle>{at} 20</circle></area></info>" for event, at in places.items()
    )
    operator.ok("POST", "/v1/streams/cap/documents", alert(1, "".join(parts)))
    assert [len(user.get("/v1/notifications?limit=1000")) for user in (a, b)] == [150, 0]


def test_a_query_that_is_costly_on_envelopes_is_suspended(site):
    operator = site.start(**SETTINGS)
    a, b = site.tenant("a", ["cap"]), site.tenant("b", ["cap"])
    a.subscribe("costly", COSTLY)
    b.subscribe("e", "//e:keyword[e:value = following::e:keyword[last()]/e:value]", namespaces={"e": EDXL})
    keywords = "".join(f"<keyword><value>{n % 59}</value></keyword>" for n in range(60))
    for n in range(3):
        assert a.suspended() == {}
        content = f"<xmlContent><embeddedXMLContent>{alert(n)}</embeddedXMLContent></xmlContent>"
        content = f"<contentObject>{content}</contentObject>"
        operator.ok(
            "POST",
            "/v1/streams/cap/documents",
            f"<EDXLDistribution xmlns='{EDXL}'>{keywords}{content}</EDXLDistribution>",
        )
    assert (list(a.suspended()), b.told("e")) == (["costly"], ["0", "1", "2"])


def test_a_retried_alert_is_followed_by_its_cancellation(site):
    operator, cap = site.start(**SETTINGS), Profile.load("cap")
    a = site.tenant("a", ["cap"])
    a.subscribe("s", f"/cap:alert[cap:msgType = 'Alert'][not({COSTLY})]")
    padded = cap.sample("storm.xml").replace(b"</info>", 100 * b"<parameter><value>1</value></parameter>" + b"</info>")
    published = [
        operator.ok("POST", "/v1/streams/cap/documents", each) for each in (padded, cap.sample("storm-cancelled.xml"))
    ]
    assert a.told("s") == []
    a.subscribe("s", "/cap:alert[cap:msgType = 'Alert']")
    a.ok("POST", f"/v1/dead-letters/{a.get('/v1/dead-letters')[-1]['number']}")
    assert a.told("s") == [each["document_id"] for each in published]


@pytest.mark.parametrize("encoding", ["utf-8", "iso-8859-1", "utf-16"])
def test_readers_get_the_part_of_an_alert_that_they_asked_for(site, encoding):
    operator = site.start(**SETTINGS)
    a = site.tenant("a", ["cap"])
    blocks = [("Minor", "Nieselregen über Höhen", "10,10"), ("Severe", "Flood", "10,10"), ("Minor", "Fog", "47.6,9.2")]
    content = "".join(
        f"<info><severity>{severity}</severity><headline>{title}</headline><instruction>{title}: act</instruction>"
        f"<area><circle>{at} 20</circle></area></info>"
        for severity, title, at in blocks
    )
    a.subscribe("severe", "//cap:info[cap:severity = 'Severe']")
    a.subscribe("here", "/cap:alert", area=HERE)
    a.subscribe("all", "/cap:alert")
    heads = ["<status>Actual</status>", "<status>Exercise</status>", "<status>Actual</status><msgType>Cancel</msgType>"]
    for n, head in enumerate(heads):
        operator.publish(
            "cap", n, f"<?xml version='1.0' encoding='{encoding}'?>{alert(n, head + content)}".encode(encoding)
        )
    feeds = {
        name: feedparser.parse(a.get(f"/v1/feed.atom?subscription_id={name}")) for name in ("severe", "here", "all")
    }
    assert [each.title for each in feeds["severe"].entries] == ["Cancelled: Flood", "Exercise: Flood", "Flood"]
    shown = {name: (feed.entries[-1].title, feed.entries[-1].summary.splitlines()) for name, feed in feeds.items()}
    assert shown == {
        "severe": ("Flood", ["Flood: act"]),
        "here": ("Fog", ["Fog: act"]),
        "all": (blocks[0][1], [f"{blocks[0][1]}: act", "Flood", "Flood: act", "Fog", "Fog: act"]),
    }
