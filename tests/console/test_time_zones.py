"""Pages show and read times in the user's zone."""

from contextvars import copy_context
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from starlette.requests import Request

from sardonyx.profiles import Profile
from sardonyx.service.console import times
from sardonyx.store import tables
from tests.service.documents.conftest import index
from tests.service.tenants.conftest import site as site
from tests.service.tenants.visitor import text_of

TOKYO = {"Cookie": "sardonyx_zone=Asia/Tokyo|540"}
EVENING = datetime(2026, 5, 1, 20, tzinfo=UTC)


def in_zone(zone, convert, text):
    context = copy_context()
    context.run(times.adopt_zone, Request({"type": "http", "headers": []}), zone)
    return context.run(convert, text)


def set_times(site, table, **values):
    with site.service.store.writing() as connection:
        connection.execute(table.update().values(values))


@pytest.mark.parametrize(
    ("cookie", "zone", "time"),
    [
        ("Asia/Tokyo|540", "Asia/Tokyo", "2 May 2026, 05:00"),
        ("Asia/Unknown|330", "UTC+05:30", "2 May 2026, 01:30"),
        ("", "America/New_York", "1 May 2026, 16:00"),
        ("../etc|x", "America/New_York", "1 May 2026, 16:00"),
    ],
)
def test_the_list_of_documents_has_the_zone_of_the_footer(site, cookie, zone, time):
    user = site.start(time_zone="America/New_York")
    user.publish("shop", "first", "<order/>")
    set_times(site, tables.document, received_at=EVENING)
    index(site)

    def read(path):
        return text_of(user.ask("GET", path, headers={"Cookie": f"sardonyx_zone={cookie}"}))

    assert f"Times are in {zone}" in read("/documents")
    assert f"Per hour ({zone})" in read("/health")
    for day in "12":
        listed = read(f"/documents?since=2026-05-0{day}&until=2026-05-0{day}")
        assert (f"{time} in shop" in listed) == time.startswith(day)


def test_no_page_shows_a_time_in_utc(site):
    user = site.start(streams={"alerts": {"profile": "cap"}})
    user.subscribe("all", "/*")
    user.subscribe("late", "shop/order[@id->a] NOT FOLLOWED BY{a = b, 1 d} shop/shipment[@id->b]", language="xscl")
    user.publish("alerts", "storm", Profile.load("cap").sample("storm.xml"))
    user.publish("shop", "order", "<order id='1'/>")
    conditions = site.service.stages.publishing.conditions
    conditions.about().event("join-order", "It has waited since 2026-05-01 20:00 UTC.", logs=False)
    pages = "/ /documents /documents/1 /documents/2 /matches /subscriptions/all /subscriptions/late /keys /health"
    for path in (*pages.split(), "/documents?subscription=late&waiting=true", "/documents?q=none"):
        assert "UTC" not in user.ok("GET", path, headers=TOKYO), path
    assert "since 2026-05-02 05:00 JST" in user.ok("GET", "/health", headers=TOKYO)
    due = datetime.fromisoformat(user.get("/v1/deadlines")["next_due"]).astimezone(ZoneInfo("Asia/Tokyo"))
    page = user.ask("GET", "/documents?subscription=late&waiting=true", headers=TOKYO)
    assert f"Deadline {due:%-d %b %Y, %H:%M}" in text_of(page)


@pytest.mark.parametrize(("since", "replayed"), [("2026-05-02T04:59", 1), ("2026-05-02T05:01", 0)])
def test_delivering_again_reads_the_users_time(site, since, replayed):
    user = site.start()
    user.ok("PUT", "/v1/endpoints/hook", {"url": "http://127.0.0.1:9/"})
    user.subscribe("all", "/*", endpoint="hook")
    user.publish("shop", "first", "<order/>")
    set_times(site, tables.notification, notified_at=EVENING)
    user.ok("POST", "/endpoints/hook/resume", data={"start": "since", "since": since}, headers=TOKYO)
    assert user.get("/v1/endpoints/hook")["waiting"] == replayed


@pytest.mark.parametrize(
    ("convert", "text", "shown"),
    [
        (times.local_times, "was 2026-05-01 20:00:07 UTC.", "was 2026-05-02 05:00:07 JST."),
        (times.local_times, "1 May 2026, 20:00 UTC", "2 May 2026, 05:00 JST"),
        (
            times.local_times,
            "2026-05-01 01:00 until about 2026-05-01 02:00 UTC",
            "2026-05-01 10:00 until about 2026-05-01 11:00 JST",
        ),
        (times.local_times, "2026-05-01 20:00 UTC+02:00", "2026-05-01 20:00 UTC+02:00"),
        (times.own_times, "1 May 2026, 20:00 UTC -5", "1 May 2026, 20:00 UTC -5"),
        (times.local_times, "2026-13-01 20:00 UTC", "2026-13-01 20:00 UTC"),
        (times.local_times, "9999-12-31 23:00 UTC", "9999-12-31 23:00 UTC"),
        (
            times.own_times,
            "Seen at 2026-05-01 20:00 UTC. Until 1 May 2026, 20:00 UTC",
            "Seen at 2026-05-01 20:00 UTC. Until 2 May 2026, 05:00 JST",
        ),
    ],
)
def test_the_times_in_messages(convert, text, shown):
    assert in_zone("Asia/Tokyo", convert, text) == shown


def test_a_period_across_a_change_of_the_clocks_names_both_zones():
    shown = in_zone("Europe/Zurich", times.local_times, "2026-10-25 00:45 until about 2026-10-25 01:15 UTC")
    assert shown == "2026-10-25 02:45 CEST until about 2026-10-25 02:15 CET"


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("2026-01-15T02:30", "2026-01-15T01:30Z"),
        ("2026-03-29T02:30", "2026-03-29T00:30Z"),
        ("2026-03-29T03:00", "2026-03-29T01:00Z"),
        ("2026-10-25T02:30", "2026-10-25T00:30Z"),
        ("2026-10-25T02:30+01:00", "2026-10-25T01:30Z"),
    ],
)
def test_a_skipped_or_repeated_time_has_its_earlier_reading(typed, meant):
    assert in_zone("Europe/Zurich", times.read_time, typed) == datetime.fromisoformat(meant)
