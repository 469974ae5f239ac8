"""Editing a feed, and checking it now."""

from datetime import UTC, datetime, timedelta
from email.utils import format_datetime

import pytest

from sardonyx.inputs.shown_urls import shown_url
from sardonyx.service.api.sources import SourceChanges
from tests.service.added_feeds.conftest import add, news, running, told
from tests.service.tenants.conftest import on_both
from tests.support.feeds import item, rss

NOW = datetime.now(UTC)


@pytest.fixture
def operator(site):
    operator = site.start(allowed_networks=())
    operator.subscribe("all", "/*", stream="feeds")
    return operator


def checked(user, source):
    return user.ok("POST", f"/v1/sources/{source['id']}/check")


def edited(user, source, **fields):
    return user.ok("PATCH", f"/v1/sources/{source['id']}", fields)


def posts(host, **hours_old):
    dates = {name: format_datetime(NOW - timedelta(hours=hours)) for name, hours in hours_old.items()}
    return rss(*(item(f"{host}-{name}", name, more=f"<pubDate>{date}</pubDate>") for name, date in dates.items()))


def test_a_check_polls_at_once_and_gives_the_result(operator, web):
    web.put("/feed", news(1))
    source = add(operator, f"{web.url}/feed", notify_backlog=False, every_seconds=3600)
    web.put("/feed", "", 404)
    assert "404" in checked(operator, source)["error"]
    web.put("/feed", news(1, 2))
    assert (checked(operator, source)["status"], told(operator)) == ("healthy", ["n2"])
    operator.ok("POST", f"/v1/sources/{source['id']}/pause")
    assert "paused" in operator.refused(409, "POST", f"/v1/sources/{source['id']}/check")


@on_both
def test_a_new_address_neither_floods_nor_loses(site, operator, web):
    web.put("/a", news(1, 2))
    source = add(operator, f"{web.url}/a", notify_backlog=False)
    operator.ok("POST", f"/v1/sources/{source['id']}/pause")
    web.put("/b", news(1, 2, 3))
    moved = edited(operator, source, url=f"{web.url}/b")
    assert (moved["status"], moved["title"], moved["added_at"]) == ("paused", "News", source["added_at"])
    operator = site.start(allowed_networks=())
    operator.ok("POST", f"/v1/sources/{moved['id']}/resume")
    assert (checked(operator, moved)["status"], told(operator)) == ("healthy", ["n3"])
    assert running(site) == [f"{web.url}/b"]
    assert [each["address"] for each in operator.get("/v1/sources")] == [shown_url(f"{web.url}/b")]


@pytest.mark.parametrize("notify_backlog", [False, True])
def test_a_site_that_has_moved_and_another_site_send_only_their_news(operator, web, notify_backlog):
    web.put("/a", posts("a", one=2, two=5000))
    source = add(operator, f"{web.url}/a", notify_backlog=notify_backlog)
    before = told(operator)
    web.put("/b", posts("b", new=1, one=2, two=5000, three=6000))
    web.put("/c", posts("c", next=-1, own=3, other=900))
    for path in "bc":
        source = checked(operator, edited(operator, source, url=f"{web.url}/{path}"))
    assert (told(operator), source["status"]) == ([*before, "b-new", "c-next"], "healthy")


def test_a_document_at_a_new_address_notifies_only_if_it_has_changed(operator, web):
    for path, state in zip("abc", ("up", "up", "down"), strict=True):
        web.put(f"/{path}", f"<status>{state}</status>")
    source = add(operator, f"{web.url}/a", notify_backlog=False)
    for path in "bc":
        source = checked(operator, edited(operator, source, url=f"{web.url}/{path}"))
    assert told(operator) == [shown_url(f"{web.url}/c")]


def test_entries_that_cannot_be_told_from_news_are_reported(operator, web):
    web.put("/a", news(1))
    web.put("/b", news(2, 3))
    source = checked(operator, edited(operator, add(operator, f"{web.url}/a"), url=f"{web.url}/b"))
    assert (told(operator), source["withheld_count"]) == (["n1"], 2)
    assert "without a date were stored without notifying: 2" in source["warnings"][0]


def test_other_edits_keep_the_id_the_token_and_the_news(operator, web):
    web.put("/feed", news(1))
    source = add(operator, f"{web.url}/feed?token=first-secret")
    web.put("/feed", news(1, 2))
    new = edited(operator, source, url=source["address"], title="Mine", every_seconds=300, notify_backlog=False)
    assert (new["id"], new["title"], new["every_seconds"], new["notify_backlog"]) == (source["id"], "Mine", 300, False)
    checked(operator, new)
    assert (told(operator), web.queries[-1]) == (["n1", "n2"], "token=first-secret")
    web.put("/feed", news(1, 2, 3))
    checked(operator, edited(operator, new, url=f"{web.url}/feed?token=other-secret"))
    assert (told(operator), web.queries[-1]) == (["n1", "n2", "n3"], "token=other-secret")


def test_a_refused_edit_changes_nothing(operator, web):
    for path in "ab":
        web.put(f"/{path}", news(1))
    source, _ = (add(operator, f"{web.url}/{path}") for path in "ab")
    path = f"/v1/sources/{source['id']}"
    assert "404" in operator.refused(422, "PATCH", path, {"url": f"{web.url}/gone", "title": "Lost"})
    assert "already a source" in operator.refused(409, "PATCH", path, {"url": f"{web.url}/b"})
    assert checked(operator, source)["title"] == "News"


def test_a_change_of_one_field_keeps_the_others(operator, web):
    web.put("/a", news(1))
    web.put("/b", news(1))
    expected = {"title": "Mine", "every_seconds": 900, "notify_backlog": False}
    source = add(operator, f"{web.url}/a", **expected)
    expected["address"] = shown_url(f"{web.url}/a")
    changes = {"title": "Yours", "url": f"{web.url}/b", "every_seconds": 600, "notify_backlog": True}
    assert changes.keys() == SourceChanges.model_fields.keys()
    for name, value in changes.items():
        source = edited(operator, source, **{name: value})
        expected |= {"address": shown_url(value)} if name == "url" else {name: value}
        assert source.items() >= expected.items()
