"""The reader of a mail opens its match, and stops its alert, without an API key."""

import asyncio
import re
from datetime import timedelta

import pytest

from sardonyx.profiles import Profile
from sardonyx.service import ServiceSettings
from sardonyx.service.access import responses
from sardonyx.service.console import digests
from sardonyx.service.operations.backup import restore
from sardonyx.store import tables
from sardonyx.store.service.maintenance.backup import copy_store
from tests.service.channels.alerts import until
from tests.service.clock import SimulatedClock
from tests.service.tenants.conftest import on_both, site  # noqa: F401
from tests.service.tenants.visitor import Visitor, text_of

ANA = {"channel": "mail", "recipient": "ana@example.org", "reader_links": True}


def payload(name):
    return f"<order><item>fox {name}</item><price>&lt;b>secret</price></order>"


def matches(mail):
    return re.findall(r"/digest/match-\S+", mail.text)


def stops(mail):
    return re.findall(r"/unsubscribe/alert-\S+", mail.text)


class Desk:
    """A service whose subscription `orders` is mailed to Ana."""

    def __init__(self, running, mailbox):
        self.site, self.mailbox, self.clock = running, mailbox, SimulatedClock()
        self.start()
        self.endpoint("ana")
        self.subscribe("orders")

    def start(self, **channel):
        channels = {"mail": {"url": self.mailbox.url(), "tenants": ["*"], **channel}}
        self.owner, self.reader = self.site.start(self.clock, channels=channels), Visitor(self.site)

    def endpoint(self, name, **fields):
        return self.owner.ok("PUT", f"/v1/endpoints/{name}", ANA | fields)

    def subscribe(self, name, query="/order", endpoint="ana", **fields):
        self.owner.subscribe(name, query, endpoint=endpoint, stream="shop", **fields)

    def remove(self, name, way):
        if way == "api":
            self.owner.ok("DELETE", f"/v1/subscriptions/{name}")
        elif way == "store":  # as the command line does
            self.site.service.store.unregister(name)
        else:
            with self.site.service.store.writing() as connection:
                connection.execute(tables.subscription.delete().filter_by(subscription_id=name))

    def publish(self, *names):
        self.site.operator.publish_many("shop", {name: payload(name) for name in names})

    def mails(self, *names):
        """Publish orders, wait for delivery, and take the new mails."""
        if names:
            self.publish(*names)
        until(lambda: not any(endpoint.waiting for endpoint in self.site.service.endpoints()))
        mails, self.mailbox.mails = self.mailbox.mails, []
        return sorted(mails, key=lambda mail: mail.recipients)

    def save_alert(self, **fields):
        form = {"words": "fox", "stream": "shop", "to": "channel:mail", "address": "ana@example.org", "do": "save"}
        return self.site.client.post("/alerts/new", data=form | fields, follow_redirects=False).status_code

    def faults(self):
        self.site.client.portal.call(self.site.service.watch)
        self.clock.move(timedelta(minutes=1))
        return [fault["title"] for fault in self.owner.get("/v1/notices/conditions") if fault["until"] is None]


@pytest.fixture
def desk(site, mailbox):  # noqa: F811
    return Desk(site, mailbox)


@on_both
def test_a_link_opens_one_match_until_it_expires(desk):
    (mail,) = desk.mails("A", "B")
    first, _ = matches(mail)
    assert not re.search("/(documents|subscriptions)/", mail.text + mail.html)
    page = desk.reader.get(first)
    assert re.search("item: fox A ?price: <b>secret", text_of(page))
    assert not re.search("fox B|<b>secret", page.text)
    assert (page.headers["referrer-policy"], page.headers["cache-control"]) == ("same-origin", "no-store")
    download = desk.reader.get(f"{first}?download=true")
    assert (download.text, download.headers["content-type"]) == (payload("A"), "application/octet-stream")
    desk.clock.move(timedelta(days=29))
    assert desk.reader.get(first).status_code == 200
    desk.clock.move(timedelta(days=1))
    assert {desk.reader.get(first + query).status_code for query in ("", "?download=true")} == {404}
    desk.clock.move(timedelta(days=3650))
    assert "Stop this alert?" in desk.reader.read(stops(mail)[0])


def test_an_invoice_that_two_alerts_match_is_shown_once(desk):
    for name in ("first", "second"):
        desk.subscribe(name, "/*")
    desk.owner.publish("shop", "A", Profile.load("ubl").sample("machine.xml"))
    (mail,) = desk.mails()
    assert (len(matches(mail)), len(stops(mail))) == (1, 2)


def test_a_changed_or_withdrawn_link_opens_nothing(desk):
    desk.subscribe("others")
    (mail,) = desk.mails("A")
    (match, _), (stop, _) = matches(mail), stops(mail)
    assert "List-Unsubscribe" not in mail
    for link, method in ((match, "GET"), (stop, "GET"), (stop, "POST")):
        ends = [found.end() - 1 for found in re.finditer(r"-\w+", link)]
        changed = [link[:at] + "21"[link[at] == "2"] + link[at + 1 :] for at in ends]
        for wrong in (*changed, link[:-1], f"{link}é", link.replace("-", "-0", 1)):
            assert desk.reader.send(method, wrong).status_code == 404, wrong
    for change, status in (({"reader_links": False}, 404), ({}, 200), ({"recipient": "bo@example.org"}, 404)):
        desk.endpoint("ana", **change)
        assert desk.reader.get(match).status_code == status
    assert desk.reader.post(stop).status_code == 404


@pytest.mark.parametrize("query", ["<seen>{string(/order/item)}</seen>", "/order/none"])
def test_a_transformation_shows_only_its_result(desk, query):
    desk.subscribe("orders", query, language="xquery", notify_empty=True)
    (mail,) = desk.mails("A")
    for suffix in ("", "?download=true"):
        text = desk.reader.read(matches(mail)[0] + suffix)
        assert ("fox A" in text, "secret" in text) == ("seen" in query, False)


def test_only_new_alerts_of_the_console_have_links_by_default(desk):
    assert desk.endpoint("ana", reader_links=None)["reader_links"]
    assert not desk.endpoint("bo", recipient="bo@example.org", reader_links=None)["reader_links"]
    desk.subscribe("orders", endpoint="bo")
    assert desk.save_alert(words="new", address="bo@example.org") == 303
    assert "Links in messages lead to http://127.0.0.1:" in desk.owner.get("/alerts/new")
    (old,), (new,) = desk.mails("old"), desk.mails("new")
    assert matches(old) + stops(old) == []
    assert "fox new" in desk.reader.read(matches(new)[0])
    assert "Stop the alert “new”" in new.text
    assert desk.owner.get("/v1/subscriptions/new")["expect_every_seconds"] is None
    edit = {"words": "new", "address": "bo@example.org", "changes": "new"}
    assert [desk.save_alert(**edit, silence=text) for text in ("x", "nan", "-1", "86400")] == [422, 422, 422, 303]
    assert desk.reader.get(matches(new)[0]).status_code == 200
    assert desk.save_alert(**edit, links="") == desk.save_alert(**edit) == 303
    assert desk.reader.get(matches(new)[0]).status_code == 404
    assert desk.owner.get("/v1/subscriptions/new")["expect_every_seconds"] == 86400


@on_both
def test_a_reader_stops_one_alert_and_undoes_that(desk):
    (mail,) = desk.mails("A")
    (stop,) = stops(mail)
    assert f"{stop}>" in mail["List-Unsubscribe"]
    desk.reader.read(stop)
    assert len(desk.mails("B")) == 1
    desk.endpoint("bo", recipient="bo@example.org")
    desk.subscribe("for-bo", endpoint="bo")
    desk.subscribe("others")
    for _ in range(2):
        assert "is stopped" in text_of(desk.reader.post(stop))
    assert "is stopped" in desk.reader.read(f"{stop}?undo=true")
    assert [mail["Subject"] for mail in desk.mails("C")] == ["others: C", "for-bo: C"]
    assert desk.faults() == ["The alert “orders” was stopped by its reader"]
    desk.owner.ok("POST", "/v1/endpoints/ana/pause")
    desk.publish("D")
    assert "is on again" in text_of(desk.reader.post(f"{stop}?undo=true"))
    desk.owner.ok("POST", "/v1/endpoints/ana/resume", {})
    assert [mail["Subject"] for mail in desk.mails()] == ["others: D", "for-bo: D"]
    assert stop in stops(desk.mails("E")[0])
    assert (desk.faults(), len(desk.owner.told("orders"))) == ([], 5)


def test_a_stop_follows_the_alert_and_the_address_but_not_the_id(desk):
    (stop,) = stops(*desk.mails("A"))
    desk.endpoint("second", recipient="Ana@example.org")
    desk.endpoint("bo", recipient="bo@example.org")
    desk.reader.post(stop)
    desk.subscribe("orders", "/order[item]", "second")
    desk.owner.ok("DELETE", "/v1/endpoints/ana")
    assert desk.mails("B") == []
    assert "is stopped" in desk.reader.read(stop)
    desk.subscribe("orders", endpoint="bo")
    assert (len(desk.mails("C")), desk.reader.post(stop).status_code, desk.faults()) == (1, 404, [])
    desk.subscribe("orders", endpoint="second")
    assert desk.mails("D") == []
    desk.owner.ok("DELETE", "/v1/subscriptions/orders")
    desk.subscribe("orders", endpoint="second")
    assert (desk.reader.post(stop).status_code, len(desk.mails("E")), desk.faults()) == (404, 1, [])


@on_both
@pytest.mark.combinations_in_soak
@pytest.mark.parametrize("delay_seconds", [None, 3600])
@pytest.mark.parametrize("way", ["api", "store", "sql"])
def test_waiting_matches_stay_stopped_when_the_id_is_reused(desk, way, delay_seconds):
    desk.reader.post(*stops(*desk.mails("A")))
    desk.owner.ok("POST", "/v1/endpoints/ana/pause")
    desk.subscribe("orders", delay_seconds=delay_seconds)
    desk.publish("B")
    desk.remove("orders", way)
    desk.subscribe("orders")
    desk.publish("C")
    desk.clock.move(timedelta(hours=2))
    desk.site.client.portal.call(desk.site.service.match_waiting)
    if delay_seconds:
        desk.faults()
    desk.owner.ok("POST", "/v1/endpoints/ana/resume", {})
    assert ([mail["Subject"] for mail in desk.mails()], len(desk.owner.told("orders"))) == (["orders: C"], 3)


def test_a_removed_namesake_does_not_inherit_a_stop(desk):
    desk.reader.post(*stops(*desk.mails("A")))
    desk.owner.ok("POST", "/v1/endpoints/ana/pause")
    desk.remove("orders", "sql")
    desk.subscribe("orders")
    desk.publish("B")
    desk.remove("orders", "store")
    desk.faults()
    desk.owner.ok("POST", "/v1/endpoints/ana/resume", {})
    assert [mail["Subject"] for mail in desk.mails()] == ["orders: B"]


@on_both
def test_exports_keep_the_links_of_endpoints_and_alerts(desk):
    desk.save_alert(address="bo@example.org")
    exports = {kind: desk.site.client.get(f"/v1/{kind}.jsonl").text for kind in ("endpoints", "subscriptions")}
    desk.endpoint("ana", reader_links=False)
    desk.remove("fox", "api")
    for kind, lines in exports.items():
        report = desk.site.client.post(f"/v1/{kind}", content=lines, headers={"content-type": "application/x-ndjson"})
        assert (lines.count('"reader_links":true'), report.json()["refused"]) == (1, [])
    assert [len(stops(mail)) for mail in desk.mails("A")] == [1, 1]


def test_a_link_does_not_open_another_match_with_its_number(desk):
    (link,) = matches(*desk.mails("A"))
    desk.mails("B")
    for change in ("DELETE FROM document WHERE document_id = 'A'", "UPDATE notification SET number = 1"):
        with desk.site.service.store.writing() as connection:
            connection.exec_driver_sql(change)
        assert ("match-1-" in link, desk.reader.get(link).status_code) == (True, 404)


def test_an_unread_download_gives_way_and_its_token_is_not_logged(desk, monkeypatch, caplog):
    monkeypatch.setattr(digests, "_BUFFER_BYTES", 1)
    monkeypatch.setattr(responses, "_STALLED_SECONDS", 0.05)
    desk.start()
    desk.owner.publish("shop", "A", large := payload("x" * 100_000))
    (link,), has_begun = matches(*desk.mails()), []

    async def never_read(message):
        has_begun.append(message["status"])
        await asyncio.Event().wait()

    scope = {"type": "http", "method": "GET", "path": link, "query_string": b"download=true", "headers": []}
    unread = desk.site.client.portal.start_task_soon(desk.site.client.app, scope, None, never_read)
    try:
        until(lambda: has_begun)
        assert desk.reader.get(f"{link}?download=true").text == large
        assert "'/digest/TOKEN' is ended" in caplog.text
    finally:
        unread.cancel()


def test_a_digest_leaves_out_the_waiting_and_later_matches_of_a_stopped_alert(desk):
    desk.start(message_bytes=2000)
    (stop,) = stops(*desk.mails("A"))
    desk.subscribe("others")
    desk.endpoint("ana", digest_at=[f"{desk.clock.now() + timedelta(hours=2):%H:%M}"])
    desk.publish("B")
    desk.reader.post(stop)
    desk.publish("C")
    desk.faults()
    assert desk.owner.get("/v1/endpoints/ana")["waiting"] == 2
    desk.publish(*map(str, range(108)))
    desk.site.client.portal.call(desk.clock.move, timedelta(hours=3))
    (mail,) = desk.mails()
    rest = desk.reader.get(re.search(r"more: \S*(/digest/\S+)", mail.text)[1]).text
    assert mail["Subject"] == "others: B (and 109 more)"
    assert "orders" not in mail.text + rest
    assert stops(mail)[0] in rest
    assert "fox 107" in desk.reader.read(re.findall(r"/digest/match-[\w-]+", rest)[-1])


def test_links_and_stops_survive_a_restart_and_a_restore(desk, tmp_path):
    def restored(name):
        desk.site.folder = tmp_path / name
        restore(ServiceSettings(data=tmp_path / name / "data"), tmp_path / f"{name}.db")
        desk.start()

    copy_store(tmp_path / "data/sardonyx.db", tmp_path / "before.db")
    (mail,) = desk.mails("A")
    desk.reader.post(*stops(mail))
    copy_store(tmp_path / "data/sardonyx.db", tmp_path / "after.db")
    for restart in (desk.start, lambda: restored("after")):
        restart()
        assert (desk.mails("B"), desk.reader.get(*matches(mail)).status_code) == ([], 200)
    restored("before")
    assert (len(desk.mails("C")), desk.reader.get(*matches(mail)).status_code) == (1, 404)
    desk.reader.post(*stops(mail))
    assert desk.mails("D") == []


def test_a_tenants_reader_sees_and_stops_only_that_tenants_alert(desk):
    desk.subscribe("orders", "/order[item = 'fox B']")
    desk.owner = desk.site.tenant("acme")
    desk.endpoint("ana")
    desk.reader.post(re.search("/confirm/.*", desk.mailbox.link("confirm"))[0])
    desk.subscribe("orders")
    _, mail = desk.mails("A")
    assert "@acme" not in desk.reader.read(*matches(mail)) + desk.reader.post(*stops(mail)).text
    assert len(desk.mails("B")) == len(desk.faults()) == 1
    assert desk.site.operator.get("/v1/notices/conditions") == []
    desk.site.tenant("acme", streams=["depot"])
    assert "fox" not in desk.reader.get(*matches(mail)).text
    desk.site.operator.ok("DELETE", "/v1/tenants/acme")
    assert {desk.reader.get(link).status_code for link in matches(mail) + stops(mail)} == {404}


def test_one_of_several_readers_cannot_stop_an_alert_for_all(desk):
    desk.start(url=f"{desk.mailbox.url()}&to=ana@example.org,bo@example.org")
    desk.endpoint("ana", recipient=None)
    for mail in desk.mails("A"):
        assert stops(mail) == []
        assert "Stop" not in desk.reader.read(*matches(mail))


def test_the_reader_of_a_topic_cannot_stop_an_alert_for_all(desk, listener):
    desk.start(url=f"ntfy://{listener.host}/{{recipient}}?mode=private")
    desk.endpoint("ana", recipient="team")
    desk.mails("A")
    assert "Stop" not in desk.reader.read(re.search(r"/digest/match-[\w-]+", listener.taken[0]["message"])[0])
