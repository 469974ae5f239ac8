"""From a published document to a mail or push message, and the consent of its recipient."""

from __future__ import annotations

import asyncio
import re
from contextlib import asynccontextmanager
from datetime import timedelta

import aiohttp
import pytest
import sqlalchemy as sa

from sardonyx import Document, Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.store import Delivery, tables
from tests.service.channels.alerts import alert, subscribe
from tests.service.channels.alerts import settings as settings
from tests.service.clock import SimulatedClock
from tests.service.conftest import listening, make, soon

HOSTILE = "Storm\r\nBcc: eve@example.org\n=?utf-8?b?QQ==?= <b>*now*</b> <!channel> @everyone [a](https://example.org)"


def test_a_mail_is_readable_and_a_document_adds_no_header(opened, settings, mailbox):
    async def run():
        async with opened(**settings) as service:
            await subscribe(service, "mail", "ana@example.org")
            await service.publish(alert("a", "Hail in Zürich"))
            await soon(lambda: mailbox.mails)
            await service.publish(alert("b", HOSTILE + "😀" * 500, HOSTILE))
            await soon(lambda: len(mailbox.mails) == 2)
            await service.publish(alert("c", "=?utf-8?b?QQ==?="))
            await soon(lambda: len(mailbox.mails) == 3)
            # Without a profile, nothing has normalised the white space.
            service.register(Subscription("notes", "/note"), Delivery(endpoint="ana"))
            await service.publish(Document(HOSTILE, "<note>a\n.\nQUIT</note>"))
            await soon(lambda: len(mailbox.mails) == 4)

    asyncio.run(run())
    first, second, third, fourth = mailbox.mails
    assert (first["Subject"], first["To"]) == ("Hail in Zürich", "ana@example.org")
    assert first["From"] == "Sardonyx <alerts@example.org>"
    link = "Open the alert: http://127.0.0.1:8484/subscriptions/storms"
    assert first.text == f"Stay inside.\n\nhttps://example.org/a\n\nSubscription: storms\n{link}"
    assert second.keys() == fourth.keys() == first.keys()
    assert fourth.text.startswith("note: a\n.\nQUIT")
    assert (second.recipients, second.get_content_type()) == (["ana@example.org"], "multipart/alternative")
    assert second.text.startswith(HOSTILE.replace("\r", "").replace("<b>*now*</b>", "*now*"))
    assert max(map(len, second.raw.splitlines())) <= 998
    assert third["Subject"].replace("\u200b", "") == "=?utf-8?b?QQ==?="


def test_a_push_message_has_no_markup_or_mention(opened, settings, listener):
    async def run():
        async with opened(**settings) as service:
            await subscribe(service, "push", "ana")
            await service.publish(alert("a", HOSTILE, HOSTILE))
            await soon(lambda: listener.taken)

    asyncio.run(run())
    (message,) = listener.taken
    assert message["topic"] == "ana"
    assert message["title"].startswith("Storm Bcc")
    assert not re.search(r"<\S|\*|@\w|\]\(", message["title"] + message["message"])


def test_a_delay_gives_one_digest(opened, settings, mailbox):
    async def run():
        async with opened(**settings) as service:
            await subscribe(service, "mail", "ana@example.org", delay=timedelta(seconds=0.2))
            await service.publish_many([alert(f"a{number}", text="word " * 3000) for number in range(30)])
            while not mailbox.mails:
                await service.match_waiting()
                await asyncio.sleep(0.05)
            await soon(lambda: service.endpoint("ana").waiting == 0)

    asyncio.run(run())
    assert mailbox.subjects() == ["a0 (and 29 more)"]
    assert re.findall(r"example.org/a(\d+)", mailbox.mails[0].text) == [str(each) for each in range(30)]


def test_what_does_not_fit_follows_in_order_also_after_a_failure(opened, settings, listener):
    settings["channels"]["push"]["message_bytes"] = 200
    clock = SimulatedClock()
    listener.respond = lambda body: (503 if len(listener.paths) == 2 else 200, {})

    async def run():
        async with opened(clock, **settings) as service:
            await subscribe(service, "push", "ana")
            await service.publish_many([alert(f"a{number}") for number in range(20)])
            await soon(lambda: service.endpoint("ana").attempts)
            assert service.attempts("ana")[0].status == 503
            clock.move(timedelta(seconds=5))
            await soon(lambda: service.endpoint("ana").waiting == 0)

    asyncio.run(run())
    texts = [each["title"] + each["message"] for each in listener.taken]
    assert 2 < len(texts) < 10
    assert max(map(len, texts)) <= 200
    assert re.findall(r"example.org/a(\d+)", " ".join(texts)) == [str(each) for each in range(20)]


@pytest.mark.parametrize(("channel", "recipient"), [("mail", "ana@example.org"), ("push", "ana")])
def test_a_refused_message_becomes_a_dead_letter(opened, settings, mailbox, listener, channel, recipient):
    mailbox.refuse_mail = lambda mail: "554 5.7.1 spam" if "/spam" in mail.text else None
    listener.respond = lambda body: (400, {"error": "spam"}) if "/spam" in body["message"] else (200, {})
    clock = SimulatedClock()

    async def run():
        async with opened(clock, **settings) as service:
            await subscribe(service, channel, recipient)
            await service.publish_many([alert("before"), alert("spam"), alert("after")])
            while service.endpoint("ana").waiting:
                clock.move(timedelta(seconds=5))
                await asyncio.sleep(0.02)
            return service.dead_letters()

    (letter,) = asyncio.run(run())
    assert (letter.document_id, letter.kind) == ("spam", "refused_by_endpoint")
    assert re.search("(SMTP 554|HTTP 400) .*spam", letter.message)
    assert mailbox.subjects() + [each["title"] for each in listener.taken] == ["before", "after"]


def test_an_unknown_mailbox_pauses_and_its_owner_reads_why(opened, settings, mailbox, listener):
    mailbox.refuse_recipient = lambda address: "550 5.1.1 no such user"

    async def run():
        async with opened(**settings) as service:
            await subscribe(service, "mail", "ana@example.org")
            await endpoints.put(service, "ops", channel="desk")
            await endpoints.put(service, "ana", channel="mail", recipient="ana@example.org", owner="ops")
            await service.publish(alert("a"))
            await soon(lambda: listener.taken and service.endpoint("ana").paused_at)

    asyncio.run(run())
    assert listener.taken[0]["title"] == "Sardonyx: endpoint paused"
    assert re.fullmatch(
        r"ana@\u200bexample.org .* UTC: SMTP 550 5.1.1 no such user\n.*resume it.", listener.taken[0]["message"]
    )


def test_results_gaps_tests_and_documents_without_a_profile(opened, settings, listener):
    async def run():
        async with opened(**settings) as service:
            query = "for $i in //cap:info return <advice>{string($i/cap:description)}</advice>"
            await subscribe(service, "desk", None, query, language="xquery")
            service.register(Subscription("orders", "/order"), Delivery(endpoint="ana"))
            assert (await endpoints.test(service, "ana")).is_taken
            for count, document in enumerate([alert("a"), Document("o7", "<order><item>Tea</item></order>")], 2):
                await service.publish(document)
                await soon(lambda: len(listener.taken) == count and not service.endpoint("ana").waiting)  # noqa: B023
            with service.store.writing() as connection:
                connection.execute(sa.update(tables.endpoint).values(gap_up_to=2))
            await service.delivery.change("ana")
            await soon(lambda: len(listener.taken) == 4)

    asyncio.run(run())
    assert [(each["title"], each["message"].partition("\n")[0][:37]) for each in listener.taken] == [
        ("Test from Sardonyx", "Notifications will arrive here."),
        ("storms", "advice: Stay inside."),
        ("orders: o7", "item: Tea"),
        ("Notifications were lost", "Too many notifications were waiting, "),
    ]


def test_notifications_wait_while_their_channel_is_not_configured(opened, settings, mailbox):
    async def run():
        async with opened(**settings) as service:
            await subscribe(service, "mail", "ana@example.org")
        async with opened(streams=settings["streams"]) as service:
            await service.publish(alert("a"))
            await soon(lambda: service.attempts("ana"))
            assert service.attempts("ana")[0].answer.startswith("there is no channel 'mail'")
        async with opened(**settings) as service:
            await endpoints.resume(service, "ana")
            await soon(lambda: mailbox.subjects() == ["a"])

    asyncio.run(run())


class Tenant:
    """A tenant's client of a listening service, and a visitor without a key."""

    def __init__(self, operator, visitor, key):
        self.operator, self.visitor, self.headers = operator, visitor, {"Authorization": f"Bearer {key}"}

    async def ask(self, method, path, body=None, status=200):
        # Links must not follow the Host header.
        headers = {**self.headers, "Host": "forged.example.org"}
        async with self.operator.request(method, f"/v1/{path}", json=body, headers=headers) as response:
            assert response.status == status, await response.text()
            return await response.json()

    async def mail_to(self, address, name="ana", status=200):
        return await self.ask("PUT", f"endpoints/{name}", {"channel": "mail", "recipient": address}, status)

    async def state(self):
        return (await self.ask("GET", "endpoints/ana"))["confirmation"]

    async def visit(self, method, link, **options):
        path = re.search(r"/\w+/\w+$", link)[0]
        async with self.visitor.request(method, path, allow_redirects=False, **options) as response:
            return response.status


@asynccontextmanager
async def tenant_of(service):
    async with listening(service) as operator, aiohttp.ClientSession(operator._base_url) as visitor:
        assert (await operator.put("/v1/tenants/acme", json={"streams": ["alerts"]})).ok
        made = await operator.post("/v1/keys", json={"name": "k", "scopes": ["admin"], "tenant": "acme"})
        yield Tenant(operator, visitor, (await made.json())["key"])


@pytest.mark.parametrize("store", ["sqlite", "postgresql"])
def test_a_tenants_mail_starts_with_a_confirmation_and_ends_with_one_click(request, tmp_path, settings, mailbox, store):
    settings["store"] = request.getfixturevalue("store_database") if store == "postgresql" else None

    async def nothing_gets_through(tenant, reason):
        before = len(mailbox.mails)
        await tenant.ask("POST", "endpoints/ana/resume", {"after": 0})
        await tenant.mail_to("ana@example.org")
        assert reason in (await tenant.ask("POST", "endpoints/ana/test"))["answer"]
        assert len(mailbox.mails) == before

    async def run():
        async with tenant_of(service := make(tmp_path, **settings)) as tenant:
            made = await tenant.mail_to("ana@example.org")
            assert (made["confirmation"], made["url"], made["secret"]) == ("pending", None, None)
            wishes = {"query": "/cap:alert", "stream": "alerts", "endpoint": "ana"}
            await tenant.ask("PUT", "subscriptions/storms", wishes, 201)
            await service.publish(alert("first"))
            link = mailbox.link("confirm")
            assert link.startswith(f"http://127.0.0.1:{tenant.operator._base_url.port}/confirm/")
            assert "ana" not in mailbox.mails[0].text + mailbox.subjects()[0]
            assert [await tenant.visit(method, link) for method in ("GET", "HEAD")] == [200, 200]
            assert await tenant.state() == "pending"
            await nothing_gets_through(tenant, "not confirmed")
            assert await tenant.visit("POST", link) == 200
            await soon(lambda: not service.endpoint("@acme:ana").waiting)

        mail, leave = mailbox.mails[1], mailbox.link("unsubscribe")
        page = link.partition("/confirm/")[0] + "/subscriptions/storms"
        assert mail.text.endswith(f"Subscription: storms\nOpen the alert: {page}\n\nUnsubscribe: {leave}")
        assert f"\r\nList-Unsubscribe: <{leave}>\r\n".encode() in mail.raw
        assert "List-Unsubscribe-Post" not in mail  # the link is not HTTPS

        async with tenant_of(service := make(tmp_path, **settings)) as tenant:
            assert (await tenant.visit("GET", leave), await tenant.state()) == (200, "confirmed")
            assert await tenant.visit("POST", leave, data={"List-Unsubscribe": "One-Click"}) == 200
            await service.publish(alert("second"))
            await nothing_gets_through(tenant, "unsubscribed")
            assert await tenant.visit("POST", link) == 404
            assert await tenant.visit("POST", leave.replace("unsubscribe", "confirm")) == 404
            assert await tenant.state() == "unsubscribed"
            assert mailbox.subjects() == ["Confirm your notifications", "first"]

            await tenant.ask("POST", "endpoints/ana/confirmation")
            assert await tenant.visit("POST", mailbox.link("confirm")) == 200
            await service.publish(alert("third"))
            await soon(lambda: not service.endpoint("@acme:ana").waiting)
            assert mailbox.subjects()[2:] == ["Confirm your notifications", "third"]

    asyncio.run(run())


def test_a_link_confirms_only_its_own_recipient_and_expires(tmp_path, settings, mailbox):
    clock = SimulatedClock()

    async def run():
        async with tenant_of(make(tmp_path, clock, public_url="https://example.org", **settings)) as tenant:
            await tenant.mail_to("own@example.org")
            unused = mailbox.link("confirm")
            assert unused.startswith("https://example.org/confirm/")
            await tenant.ask("POST", "endpoints/ana/confirmation")
            await tenant.visit("POST", mailbox.link("confirm"))
            await tenant.ask("POST", "endpoints/ana/confirmation", status=422)
            assert (await tenant.mail_to("other@example.org"))["confirmation"] == "pending"
            assert await tenant.visit("POST", unused) == 404
            earlier = mailbox.link("confirm")
            await tenant.mail_to("third@example.org")
            assert await tenant.visit("POST", earlier) == 404
            clock.move(timedelta(days=7, seconds=1))
            assert await tenant.visit("POST", mailbox.link("confirm")) == 404
            assert await tenant.state() == "pending"

    asyncio.run(run())


def test_confirmation_requests_are_limited(tmp_path, settings, mailbox):
    settings["channels"]["mail"]["confirmations_per_day"] = 4
    clock = SimulatedClock()

    async def run():
        async with tenant_of(make(tmp_path, clock, **settings)) as tenant:
            for address in ("ana@example.org", "ANA@example.org", "a.na+x@example.org"):
                await tenant.mail_to(address)
                await tenant.ask("DELETE", "endpoints/ana")
            assert "unanswered" in (await tenant.mail_to("ana@example.org", "other", 429))["detail"]
            assert await tenant.ask("GET", "endpoints") == []
            await tenant.mail_to("bo@example.org")
            refused = await tenant.ask("POST", "endpoints/ana/confirmation", status=429)
            assert "confirmations_per_day" in refused["detail"]
            assert len(mailbox.mails) == 4
            clock.move(timedelta(days=7, seconds=1))
            await tenant.mail_to("ana@example.org")

    asyncio.run(run())


def test_an_import_asks_to_confirm_within_the_same_limits(tmp_path, settings, mailbox):
    settings["channels"]["mail"]["confirmations_per_day"] = 2

    async def run():
        async with tenant_of(make(tmp_path, **settings)) as tenant:
            rows = [{"id": name, "channel": "mail", "recipient": f"{name}@example.org"} for name in ("a", "b", "c")]
            answer = await tenant.ask("POST", "endpoints", rows)
            assert [(each["endpoint_id"], each["kind"]) for each in answer["refused"]] == [
                ("c", "too_many_confirmations")
            ]
            assert (answer["imported"], answer["warnings"], answer["secrets"]) == (2, [], {})
            assert (await tenant.ask("POST", "endpoints", rows[:2]))["imported"] == 2
            assert [each["confirmation"] for each in await tenant.ask("GET", "endpoints")] == ["pending"] * 2
            assert len(mailbox.mails) == 2

    asyncio.run(run())


def test_a_confirmation_that_cannot_be_sent_says_why_and_costs_nothing(tmp_path, settings, mailbox):
    settings["channels"]["mail"]["url"] = mailbox.url("ana:wrong-s3cret@")

    async def run():
        async with tenant_of(make(tmp_path, **settings)) as tenant:
            for _ in range(4):
                assert (await tenant.mail_to("ana@example.org"))["confirmation"] == "unsent"
            return await tenant.ask("GET", "endpoints/ana/attempts")

    assert [(each["status"], each["answer"]) for each in asyncio.run(run())] == [(535, "5.7.8 *** is refused")] * 4


def test_a_tenant_has_only_the_channels_that_are_open_to_it(tmp_path, settings, listener):
    settings["channels"]["mail"]["tenants"] = ["globex"]
    settings["channels"]["asked"] = {**settings["channels"]["push"], "confirm_all": True}

    async def run():
        async with tenant_of(service := make(tmp_path, **settings)) as tenant:
            assert [each["name"] for each in await tenant.ask("GET", "channels")] == ["push", "asked"]
            for fields in ({"channel": "desk"}, {"channel": "mail", "recipient": "a@example.org"}, {"channel": "no"}):
                refused = await tenant.ask("PUT", "endpoints/ana", fields, 422)
                assert refused["detail"] == f"there is no channel {fields['channel']!r}; there are: push, asked"
            push = {"channel": "push", "recipient": "ana"}
            for fields in ({}, {"recipient": "ana"}, {**push, "url": "http://127.0.0.1:9"}, {"channel": "push"}):
                await tenant.ask("PUT", "endpoints/ana", fields, 422)
            assert (await tenant.ask("PUT", "endpoints/ana", push))["confirmation"] is None
            assert (await tenant.ask("POST", "endpoints/ana/test"))["status"] == 200
            assert (await endpoints.put(service, "own", channel="asked", recipient="bo")).confirmation == "pending"
            assert "/confirm/" in listener.taken[-1]["message"]
            assert (await tenant.ask("PUT", "endpoints/ana", {"url": "http://127.0.0.1:9"}))["secret"]

    asyncio.run(run())
