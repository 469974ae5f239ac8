"""A digest is one message with a link to the rest, and it comes when the endpoint's schedule says."""

import asyncio
import re
from contextlib import nullcontext
from datetime import timedelta

import aiohttp
import pytest

from sardonyx import Document, Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.service.connectors.apprise.messages import Item, Layout, compose_digest
from sardonyx.store import Delivery, waiting
from tests.service.channels.alerts import alert, settings, subscribe, until  # noqa: F401
from tests.service.clock import SimulatedClock
from tests.service.conftest import client_of, listening, make, soon
from tests.service.tenants.conftest import site  # noqa: F401
from tests.service.tenants.visitor import Visitor

ANA = {"channel": "mail", "recipient": "ana@example.org"}


def in_hours(clock, hours):
    return f"{clock.now() + timedelta(hours=hours):%H:%M}"


def alerts(count, start=0):
    return [alert(f"a{number}") for number in range(start, start + count)]


def numbers(text):
    return [int(each) for each in re.findall(r"example.org/a(\d+)", text)]


async def scheduled(service, **schedule):
    await endpoints.put(service, "ana", **ANA, **schedule)
    service.register(Subscription("storms", "/cap:alert", stream="alerts"), Delivery(endpoint="ana"))


def test_a_delay_gives_one_mail_although_it_is_logged_in_parts(opened, settings, mailbox, monkeypatch):  # noqa: F811
    monkeypatch.setattr(waiting, "_DOCUMENTS", 20)

    async def run():
        async with opened(**settings) as service:
            await subscribe(service, "mail", "ana@example.org", delay=timedelta(seconds=0.01))
            await service.publish_many(alerts(250))
            while not mailbox.mails:
                await service.match_waiting()
                await asyncio.sleep(0.05)
            await soon(lambda: service.endpoint("ana").waiting == 0)

    asyncio.run(run())
    assert mailbox.subjects() == ["a0 (and 249 more)"]
    assert numbers(mailbox.mails[0].text) == numbers(mailbox.mails[0].html) == list(range(250))


async def hourly_and_urgent(service):
    """Two delayed subscriptions that share the alerts, and one of notes without a delay."""
    await endpoints.put(service, "ana", **ANA)
    for name, test in (("even", "="), ("odd", "!=")):
        query = f"/cap:alert[substring(cap:identifier, 2) mod 2 {test} 0]"
        service.register(Subscription(name, query, stream="alerts"), Delivery(endpoint="ana"), timedelta(seconds=1e-6))
    service.register(Subscription("urgent", "/note"), Delivery(endpoint="ana"))


@pytest.mark.parametrize("store", ["sqlite", "postgresql"])
@pytest.mark.parametrize("event", ["notification", "crash"])
def test_nothing_amid_its_release_splits_a_digest(request, tmp_path, settings, mailbox, monkeypatch, event, store):  # noqa: F811
    settings["store"] = request.getfixturevalue("store_database") if store == "postgresql" else None
    monkeypatch.setattr(waiting, "_DOCUMENTS", 20)
    monkeypatch.setattr(waiting, "_SUBSCRIPTIONS", 1)
    match = waiting._Round._match

    async def run():
        def interrupted(own, documents):
            match(own, documents)
            monkeypatch.setattr(waiting._Round, "_match", match)
            if event == "crash":
                raise InterruptedError
            asyncio.run_coroutine_threadsafe(service.publish(Document("n1", "<note/>")), loop).result()

        service, loop = make(tmp_path, **settings), asyncio.get_running_loop()
        await hourly_and_urgent(service)
        await service.publish_many(alerts(50))
        monkeypatch.setattr(waiting._Round, "_match", interrupted)
        with pytest.raises(InterruptedError) if event == "crash" else nullcontext():
            await service.match_waiting()
        await service.close()
        service = make(tmp_path, **settings)
        monkeypatch.setattr(service.stages.publishing.delayed, "match_waiting", lambda: None)
        await service.start()
        await soon(lambda: service.endpoint("ana").waiting == 0)
        await asyncio.to_thread(
            type(service.stages.publishing.delayed).match_waiting, service.stages.publishing.delayed
        )
        await soon(lambda: service.endpoint("ana").waiting == 0)
        await service.close()

    asyncio.run(run())
    assert mailbox.subjects() == ["urgent: n1"] * (event == "notification") + ["a0 (and 49 more: odd, even)"]
    assert numbers(mailbox.mails[-1].text) == list(range(50))


def test_an_undelayed_notification_among_delayed_ones_leads_their_digest(tmp_path, settings, mailbox):  # noqa: F811
    settings["channels"]["mail"]["message_bytes"] = 1000

    async def run():
        service = make(tmp_path, **settings)
        await hourly_and_urgent(service)
        for start in (0, 60):
            await service.publish_many(alerts(60, start))
            await service.match_waiting()
            await service.publish(Document(f"n{start}", "<note/>"))
        await service.close()
        async with listening(service := make(tmp_path, **settings)) as client:
            await soon(lambda: service.endpoint("ana").waiting == 0)
            link = re.search(r"/digest/\S+", mailbox.mails[0].text)[0]
            seen, query = numbers(mailbox.mails[0].text), ""
            while query is not None:
                page = await (await client.get(link + query)).text()
                assert "Deleted" not in page
                seen += numbers(page)
                query = next(iter(re.findall(r'rel="next" href="(.*?)"', page)), None)
            assert seen == list(range(120))

    asyncio.run(run())
    assert mailbox.subjects() == ["urgent: n0 (and 120 more: even, odd)", "urgent: n60"]


def test_a_tenants_long_backlog_is_one_mail_with_a_link(site, settings, mailbox):  # noqa: F811
    settings["channels"]["mail"]["message_bytes"] = 5000
    operator, acme = site.start(**settings), site.tenant("acme", ["alerts"])
    acme.ok("PUT", "/v1/endpoints/ana", ANA)
    acme.subscribe("storms", "/cap:alert", stream="alerts", endpoint="ana")
    operator.subscribe("of-the-operator", "/cap:alert", stream="alerts")
    operator.publish_many("alerts", {each.document_id: each.payload for each in alerts(150)})
    until(lambda: site.service.log.end == 300)
    visitor = Visitor(site)
    visitor.post(re.search("/confirm/.*", mailbox.link("confirm"))[0])
    until(lambda: acme.get("/v1/endpoints/ana")["waiting"] == 0)
    assert mailbox.subjects() == ["Confirm your notifications", "a0 (and 149 more)"]
    link = re.search(r"/digest/\S+", mailbox.mails[1].text)[0]
    page = visitor.get(link).text
    assert numbers(mailbox.mails[1].text) + numbers(page) == list(range(150))
    assert "@acme" not in page + mailbox.mails[1].text
    assert "of-the-operator" not in page
    operator.ok("DELETE", "/v1/tenants/acme")
    assert visitor.get(link).status_code == 404


@pytest.mark.parametrize("store", ["sqlite", "postgresql"])
def test_the_link_shows_the_rest_and_nothing_else(request, tmp_path, settings, mailbox, store):  # noqa: F811
    settings["store"] = request.getfixturevalue("store_database") if store == "postgresql" else None
    settings["channels"]["mail"]["message_bytes"] = 12_000
    settings["streams"]["alerts"]["keep_days"] = 30
    clock = SimulatedClock()

    async def run():
        async with listening(service := make(tmp_path, clock, **settings)), aiohttp.ClientSession() as visitor:
            await scheduled(service, digest_at=[in_hours(clock, 2)])
            await service.publish_many(alerts(250))
            await soon(lambda: service.endpoint("ana").held_until and service.delivery_totals().held == 250)
            assert (service.delivery_totals().waiting, service.delivery_totals().unhealthy) == (0, 0)
            clock.move(timedelta(hours=2))
            await soon(lambda: service.endpoint("ana").waiting == 0)
            await service.publish(alert("a999"))
            await soon(lambda: service.endpoint("ana").held_until)
            (mail,) = mailbox.mails
            more, link = re.search(r"And (\d+) more: (\S+)", mail.text).groups()
            seen, query = numbers(mail.text), ""
            assert 20 < len(seen) == 250 - int(more)
            assert len(mail.raw.partition(b"\r\n\r\n")[2]) <= 12_000
            assert f'href="{link}"' in mail.html
            while query is not None:
                page = await (await visitor.get(link + query)).text()
                seen += numbers(page)
                query = next(iter(re.findall(r'rel="next" href="(.*?)"', page)), None)
            assert seen == list(range(250))
            async with visitor.get(link.replace("-250-", "-251-")) as altered:
                assert altered.status == 404
            clock.move(timedelta(days=31))
            await soon(lambda: service.endpoint("ana").waiting == 0)
            await service.tidy()
            assert f"Deleted as too old: {more} of {more}" in await (await visitor.get(link)).text()
            await endpoints.put(service, "ana", channel="mail", recipient="bo@example.org")
            async with visitor.get(link) as ended:
                assert ended.status == 404

    asyncio.run(run())


def test_a_digest_survives_restarts_downtime_and_retention(opened, settings, mailbox):  # noqa: F811
    settings["streams"]["alerts"]["keep_days"] = 0.01
    clock = SimulatedClock()

    async def run():
        async with opened(clock, **settings) as service:
            await scheduled(service, digest_at=[in_hours(clock, 2)])
            await service.publish_many(alerts(2))
        clock.move(timedelta(hours=1))
        async with opened(clock, **settings) as service:
            await service.publish(alert("a2"))
            await soon(lambda: service.endpoint("ana").held_until)
            await service.tidy()
        assert not mailbox.mails
        clock.move(timedelta(hours=5))
        for _ in range(2):
            async with opened(clock, **settings) as service:
                await soon(lambda: service.endpoint("ana").waiting == 0)

    asyncio.run(run())
    assert mailbox.subjects() == ["a0 (and 2 more)"]


def test_quiet_hours_end_with_one_mail_and_hold_its_retry(opened, settings, mailbox):  # noqa: F811
    clock, tried = SimulatedClock(), []
    mailbox.refuse_mail = lambda mail: tried.append(mail["Message-ID"]) or ("451 later" if len(tried) == 1 else None)

    async def run():
        async with opened(clock, **settings) as service:
            await scheduled(service, quiet_hours=f"{in_hours(clock, -1)}-{in_hours(clock, 2)}")
            await service.publish_many(alerts(150))
            await soon(lambda: service.endpoint("ana").held_until)
            assert (service.attempts("ana"), service.log.stalls.stuck()) == ([], [])
            clock.move(timedelta(hours=2))
            await soon(lambda: service.endpoint("ana").attempts)
            clock.move(timedelta(hours=22))
            await soon(lambda: service.endpoint("ana").held_until)
            assert len(tried) == 1
            clock.move(timedelta(hours=2))
            await soon(lambda: service.endpoint("ana").waiting == 0)
            await service.publish(alert("by day"))
            await soon(lambda: len(mailbox.mails) == 2)

    asyncio.run(run())
    assert mailbox.subjects() == ["a0 (and 149 more)", "by day"]
    assert tried[0] == tried[1]


@pytest.mark.parametrize("place", [0, 5])
def test_a_refused_item_does_not_stop_its_digest(opened, settings, mailbox, place):  # noqa: F811
    mailbox.refuse_mail = lambda mail: "554 5.7.1 spam" if place in numbers(mail.text) else None
    clock = SimulatedClock()

    async def run():
        async with opened(clock, **settings) as service:
            await scheduled(service, digest_at=[in_hours(clock, 2)])
            await service.publish_many(alerts(8))
            await soon(lambda: service.endpoint("ana").held_until and service.log.end == 8)
            clock.move(timedelta(hours=2))
            while service.endpoint("ana").waiting:
                clock.move(timedelta(seconds=5))
                await asyncio.sleep(0.02)
            await service.publish_many(alerts(20, 100))
            await soon(lambda: service.endpoint("ana").held_until)
            clock.move(timedelta(days=1))
            await soon(lambda: service.endpoint("ana").waiting == 0)
            return len(service.dead_letters())

    letters = asyncio.run(run())
    assert numbers(mailbox.mails.pop().text) == list(range(100, 120))  # the next digest is whole again
    text = "\n".join(mail.text for mail in mailbox.mails)
    linked = sum(map(int, re.findall(r"And (\d+) more", text)))
    assert (letters, len(numbers(text)) + linked) == ((0, 8) if place else (1, 7))
    assert place or not linked


def test_a_digest_reads_only_what_a_message_can_hold():
    items = (Item(f"Storm {number}", "word " * 400, document_id=str(number)) for number in range(50_000))
    message = compose_digest(items, 50_000, "https://example.org/{}".format, Layout(2000, 100))
    assert message.title == "Storm 0 (and 49,999 more)"
    assert int(next(items).document_id) < 250


def test_the_api_and_the_console_set_a_schedule(tmp_path, settings):  # noqa: F811
    def schedule():
        state = client.get("/v1/endpoints/ana").json()
        return state["digest_at"], state["quiet_hours"], state["time_zone"]

    with client_of(make(tmp_path, time_zone="Asia/Tokyo", **settings)) as client:
        assert client.put("/v1/endpoints/ana", json={**ANA, "digest_at": ["8:00"]}).is_success
        assert schedule() == (["08:00"], None, "Asia/Tokyo")
        assert client.put("/v1/endpoints/ana", json={**ANA, "time_zone": "Mars"}).status_code == 422
        form = {**ANA, "digest_at": "17:30, 08:00", "quiet_hours": "22:00 - 7:00", "time_zone": "Zurich"}
        assert "such as Europe/Zurich" in client.post("/endpoints/ana/change", data=form).text
        page = client.post("/endpoints/ana/change", data={**form, "time_zone": "Europe/Zurich"}).text
        assert 'value="08:00, 17:30"' in page
        assert schedule() == (["08:00", "17:30"], "22:00-07:00", "Europe/Zurich")
        client.post("/endpoints/ana/change", data=ANA)
        assert schedule() == ([], None, None)
