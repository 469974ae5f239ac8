"""The charts show the true counts, whether the rows are counted, not yet counted, or deleted by retention."""

import random
import sqlite3
from bisect import bisect_right
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import psycopg
import pytest
import sqlalchemy as sa
from lxml import html

from sardonyx.service.console.charts import RANGES, TimeAxis
from sardonyx.service.maintenance import _every
from sardonyx.store import tables
from sardonyx.store.details import Details
from sardonyx.store.service.counters import histograms, periods, writing
from sardonyx.store.service.delivery.redirecting import redirect
from sardonyx.store.service.maintenance import retention
from tests.service.channels.alerts import until
from tests.service.conftest import stop_jobs
from tests.service.tenants.conftest import on_both, site

__all__ = ["site"]


@pytest.fixture(autouse=True)
def _counting_on_request(monkeypatch):
    stop_jobs(monkeypatch, "counting for the charts", "merging the counters of the charts", "retention")


def count(site):
    site.client.portal.call(site.service._maintenance.update_counters)


def insert(site, table, *rows):
    with site.service.store.writing(publishes=True) as connection:
        connection.execute(sa.insert(table), list(rows))


def column(site, selected):
    with site.service.store.reading() as connection:
        return connection.scalars(sa.select(selected).order_by(selected)).all()


def totals(user, path):
    return html.fromstring(user.get(path)).xpath("//figcaption//b/text() | //*[@class = 'small-chart']/b/text()")


def bars(starts, moments):
    places = [bisect_right(starts, moment) - 1 for moment in moments]
    return [places.count(place) for place in range(len(starts))]


def attempt(endpoint, moment, status):
    numbers = {"first_notification": 1, "last_notification": 1, "duration_ms": 1}
    return {"endpoint": endpoint, "attempted_at": moment, "status": status, **numbers}


@on_both
def test_every_bar_equals_the_count_of_the_rows(site, monkeypatch):
    """Notifications come long after their documents, in other steps, and some name their document only in details."""
    monkeypatch.setattr(writing, "_AT_A_TIME", 37)
    monkeypatch.setattr(periods, "_AT_A_TIME", 3)
    site.start()
    site.tenant("acme")
    site.tenant("other", streams=("shop", "hr"))
    chance = random.Random(5)
    zone = ZoneInfo("Asia/Kathmandu")  # its hours start at a quarter past those of UTC
    now = datetime.now(UTC)
    axes = [TimeAxis.until(now, name, zone).starts for name in RANGES]
    edges = [start for starts in axes for start in (starts[0], starts[-1])]
    moments = [edge + timedelta(seconds=seconds) for edge in edges for seconds in (-1, 0, 61, 1000)]
    moments.append(now - timedelta(days=40))
    names = ["a", "b", "@acme:a", "@acme:b", "@other:a"]
    documents = {}
    notifications = []
    attempts = []

    def add_rows():
        for number in range(len(documents) + 1, len(documents) + 41):
            documents[number] = (chance.choice(["shop", "shop", "hr", "notices"]), chance.choice(moments))
            stream, moment = documents[number]
            row = {"number": number, "document_id": str(number), "stream": stream, "received_at": moment}
            insert(site, tables.document, row | {"payload": b"<a/>"})
        rows = []
        for _ in range(60):
            number = chance.choice(list(documents))
            row = {"document_id": str(number), "subscription_id": chance.choice(names), "details": None}
            row |= {"document": number, "notified_at": chance.choice(moments)}
            if documents[number][0] != "notices":
                notifications.append((number, row["subscription_id"], row["notified_at"]))
                if chance.random() < 0.3:
                    row |= {"document": None, "details": Details("absence", document=number).json()}
            rows.append(row)
        insert(site, tables.notification, *rows)
        made = [(chance.choice(names), chance.choice(moments), chance.choice([200, 500, None])) for _ in range(40)]
        attempts.extend(made)
        insert(site, tables.attempt, *(attempt(*each) for each in made))

    def check(starts, account, prefix, streams):
        def arrivals(wanted, numbers):
            return bars(starts, [documents[number][1] for number in numbers if documents[number][0] in wanted])

        matched = {number for number, name, _ in notifications if name.startswith(prefix)}
        assert histograms.of_documents(account, starts) == (arrivals(streams, documents), arrivals(streams, matched))
        assert histograms.of_documents(account, starts, "hr").marked == arrivals(streams & {"hr"}, matched)
        by_stream = {name: arrivals(streams & {name}, documents) for name in ("shop", "hr")}
        assert histograms.of_streams(account, starts, ["shop", "hr"]) == by_stream
        for shown, found in histograms.of_matches(account, starts, "ab").items():
            assert found == bars(starts, [moment for _, name, moment in notifications if name == prefix + shown])
        own = [(moment, status) for name, moment, status in attempts if name == prefix + "a"]
        failed = bars(starts, [moment for moment, status in own if status != 200])
        assert histograms.of_attempts(account, starts, "a") == (bars(starts, [moment for moment, _ in own]), failed)

    def check_all():
        for starts in axes:
            check(starts, site.service, "", {"shop", "hr"})
            check(starts, site.service.account("acme"), "@acme:", {"shop"})

    for _ in range(2):
        add_rows()
        count(site)
    add_rows()
    check_all()
    count(site)
    list(periods.tidy_steps(site.service.store, now, zone))
    with site.service.store.writing() as connection:
        for table in (tables.notification, tables.document, tables.attempt):
            connection.execute(sa.delete(table))
    check_all()
    starts = [datetime.fromtimestamp(60 * minute, zone) for minute in column(site, tables.counter.c.minute)]
    assert {start.minute for start in starts if start < now - timedelta(minutes=63)} == {0}
    list(periods.tidy_steps(site.service.store, now + timedelta(days=32), zone))
    assert column(site, tables.counter.c.minute) == []


@on_both
def test_the_pages_keep_their_counts_after_retention_and_a_restart(site):
    def check():
        assert totals(operator, "/health") == ["1,100", "600"]
        assert totals(operator, "/") == ["600", "3"]
        assert totals(operator, "/subscriptions/big?range=hour") == ["600"]
        assert totals(tenant, "/health?range=month") == ["1,100", "3"]
        assert totals(tenant, "/") == ["3"]

    settings = {"streams": {"shop": {"keep_days": 1}}}
    operator = site.start(**settings)
    tenant = site.tenant("acme")
    operator.subscribe("big", "/order[@total < 600]")
    tenant.subscribe("big", "/order[@total < 3]")
    operator.publish_many("shop", {str(total): f"<order total='{total}'/>" for total in range(1100)})
    check()
    assert totals(operator, "/sources") == ["1,100"]
    later = datetime.now(UTC) + timedelta(days=2)
    site.client.portal.call(site.service._maintenance._delete_old, later, 60)
    assert column(site, tables.document.c.number) == []
    site.start(**settings)
    check()


@on_both
def test_a_count_that_fails_before_its_commit_is_repeated_once(site, monkeypatch):
    def fail(connection, counts):
        add(connection, counts)
        raise InterruptedError

    add = writing.add
    user = site.start()
    user.subscribe("all", "/a")
    user.publish_many("shop", dict.fromkeys("123", "<a/>"))
    with monkeypatch.context() as patched, pytest.raises(InterruptedError):
        patched.setattr(writing, "add", fail)
        count(site)
    for _ in range(3):
        assert (totals(user, "/health"), totals(user, "/")) == (["3", "3"], ["3"])
        count(site)


def test_a_backlog_is_counted_in_the_background(site, monkeypatch):
    monkeypatch.setattr("sardonyx.service.maintenance._every", _every)
    monkeypatch.setattr("sardonyx.service.maintenance._UNCOUNTED_ROWS", 2)
    stop_jobs(monkeypatch, "retention")
    site.start().publish_many("shop", dict.fromkeys("12", "<a/>"))
    until(lambda: column(site, tables.counter.c.total) == [2])


def test_retention_goes_on_if_the_disk_has_no_room_for_the_counters(site, monkeypatch, caplog):
    def fail(*_):
        full = sqlite3.OperationalError("database or disk is full")
        full.sqlite_errorcode = sqlite3.SQLITE_FULL
        full.sqlite_errorname = "SQLITE_FULL"
        raise sa.exc.OperationalError("INSERT", (), full)

    site.start(streams={"shop": {"keep_days": 1}}).publish("shop", "1", "<a/>")
    monkeypatch.setattr(writing, "add", fail)
    site.client.portal.call(site.service._maintenance._delete_old, datetime.now(UTC) + timedelta(days=2), 60)
    assert column(site, tables.document.c.number) == []
    assert "the charts may lack documents" in caplog.text


@on_both
def test_retention_keeps_what_is_not_counted(site):
    def delete_old():
        later = datetime.now(UTC) + timedelta(days=4)
        retention.delete_old(site.service.store, {"shop": 1}, later, {}, keeps_uncounted=True)
        return column(site, tables.document.c.document_id), len(column(site, tables.attempt.c.number))

    user = site.start()
    user.publish_many("shop", dict.fromkeys(["counted", "notified later"], "<a/>"))
    count(site)
    user.publish("shop", "new", "<a/>")
    insert(site, tables.notification, {"document": 2, "document_id": "notified later", "subscription_id": "a"})
    insert(site, tables.attempt, attempt("hook", datetime.now(UTC), 200))
    assert delete_old() == (["new", "notified later"], 1)
    count(site)
    assert delete_old() == ([], 0)
    assert totals(user, "/health") == ["3", "1"]


@on_both
def test_redirected_notifications_are_counted_once(site):
    user = site.start()
    for name in ("former", "next"):
        insert(site, tables.endpoint, {"endpoint_id": name, "url": "", "secret": "", "cursor": 0})
    user.subscribe("moved", "/*")
    user.subscribe("stays", "/a")
    user.publish_many("shop", {"1": "<a/>", "2": "<b/>"})
    count(site)
    user.publish("shop", "3", "<b/>")
    with site.service.store.writing() as connection:
        connection.execute(sa.update(tables.notification).filter_by(subscription_id="moved").values(endpoint="former"))
        connection.execute(sa.update(tables.subscription).filter_by(subscription_id="moved").values(endpoint="next"))
        redirect(connection, {"moved": "former"})
    assert column(site, tables.notification.c.number)[1:] == [5, 6, 7]
    for _ in ("before counting", "after"):
        assert (totals(user, "/health"), totals(user, "/")) == (["3", "3"], ["3", "1"])
        count(site)


@on_both
def test_a_new_tenant_of_the_same_name_starts_without_counts(site):
    operator = site.start()
    tenants = {name: site.tenant(name) for name in ("acme", "acme2")}
    for tenant in tenants.values():
        tenant.subscribe("all", "/a")
    operator.publish("shop", "1", "<a/>")
    insert(site, tables.attempt, attempt("@acme:hook", datetime.now(UTC), 200))
    count(site)
    operator.ok("DELETE", "/v1/tenants/acme")
    assert set(column(site, tables.counter.c.name)) == {"", "@acme2:", "@acme2:all"}
    again = site.tenant("acme")
    again.subscribe("all", "/a")
    assert (totals(again, "/health"), totals(again, "/")) == (["1", "0"], ["0"])
    tenants["acme2"].ok("DELETE", "/v1/subscriptions/all")
    assert totals(tenants["acme2"], "/health") == totals(operator, "/health") == ["1", "1"]


@on_both
def test_a_count_does_not_bring_back_a_tenant_that_was_deleted_meanwhile(site, monkeypatch):
    def delete_after_reading(connection, counts, first_minute):
        text = read(connection, counts, first_minute)
        if "@acme:all" in (text or ""):
            operator.ok("DELETE", "/v1/tenants/acme")
        return text

    operator = site.start()
    site.tenant("acme").subscribe("all", "/a")
    operator.publish("shop", "1", "<a/>")
    read = writing._read_as_json
    monkeypatch.setattr(writing, "_read_as_json", delete_after_reading)
    count(site)
    assert column(site, tables.tenant.c.tenant_id) == []
    assert set(column(site, tables.counter.c.name)) == {""}


@on_both
def test_the_notices_of_a_tenant_are_not_counted(site):
    operator = site.start()
    tenant = site.tenant("acme")
    tenant.subscribe("all", "/a")
    insert(site, tables.document, {"document_id": "n", "stream": "@acme:notices", "payload": b"<notice/>"})
    insert(site, tables.notification, {"document": 1, "document_id": "n", "subscription_id": "@acme:all"})
    operator.publish("shop", "1", "<a/>")
    for _ in ("before counting", "after"):
        assert (totals(tenant, "/health"), totals(tenant, "/")) == (["1", "1"], ["1"])
        count(site)


@pytest.mark.parametrize("site", ["postgresql"], indirect=True)
def test_a_writer_that_commits_late_is_counted(site):
    user = site.start()
    user.subscribe("all", "/a")
    with psycopg.connect(site.store) as writer:
        writer.execute("INSERT INTO document (document_id, stream, payload) VALUES ('slow', 'shop', '<a/>')")
        writer.execute("INSERT INTO notification (document, document_id, subscription_id) VALUES (1, 'slow', 'all')")
        user.publish("shop", "fast", "<a/>")
        count(site)
        assert (totals(user, "/health"), totals(user, "/")) == (["1", "1"], ["1"])
    count(site)
    assert column(site, tables.counted.c.document) == column(site, tables.counted.c.notification) == [2]
    assert (totals(user, "/health"), totals(user, "/")) == (["2", "2"], ["2"])


@on_both
def test_a_value_that_is_no_time_stops_no_count(site):
    user = site.start()
    user.publish_many("shop", dict.fromkeys("12", "<a/>"))
    with site.service.store.writing() as connection:
        connection.exec_driver_sql("UPDATE document SET received_at = 'infinity' WHERE document_id = '1'")
    for _ in ("before counting", "after"):
        assert totals(user, "/health") == ["1", "0"]
        count(site)
