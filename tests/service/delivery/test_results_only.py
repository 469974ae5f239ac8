"""A transformation, or a join with `SELECT`, delivers only its result, unless its endpoint asks for the document."""

import asyncio
import json
import re
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Document, Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.store import Delivery
from tests.service.channels.alerts import until
from tests.service.channels.conftest import mailbox as mailbox
from tests.service.clock import SimulatedClock
from tests.service.conftest import soon
from tests.service.receiver import receiving
from tests.service.tenants.conftest import site as site
from tests.service.tenants.visitor import Visitor
from tests.support.formats import alert, cancel

CARD = "4111111111111111"
PAIR = "/order[card->a][item->i] FOLLOWED BY{a = b, 1 h} /ship[card->b]"
CHOSEN = {
    "redaction": Subscription("redaction", "sx:without(/order, //card)", "xquery"),
    "named result": Subscription("named result", "/order/<result>{item}</result>", "xquery"),
    "select": Subscription("select", f"SELECT <result>{{$i}}</result> FROM {PAIR}", "xscl"),
    "comment": Subscription("comment", f"select (: why :) <result>{{$i}}</result> FROM {PAIR}", "xscl"),
    "absence": Subscription(
        "absence",
        "SELECT <late>{$i}</late> FROM /order[card->a][item->i] NOT FOLLOWED BY{a = b, 1 s} /pay[card->b]",
        "xscl",
    ),
}
WHOLE = {
    "filter": Subscription("filter", "/order"),
    "pair": Subscription("pair", PAIR, "xscl"),
    "star": Subscription("star", f"SELECT * FROM {PAIR}", "xscl"),
}


@pytest.mark.parametrize("with_document", [None, True])
def test_a_webhook(opened, with_document):
    start = datetime.now(UTC) - timedelta(minutes=30)

    async def run():
        async with opened(SimulatedClock()) as service, receiving() as hook:
            await endpoints.put(service, "hook", hook.url, with_document=with_document)
            for each in (*CHOSEN.values(), *WHOLE.values()):
                await asyncio.to_thread(service.register, each, Delivery(endpoint="hook"))
            await service.publish_many(
                [
                    Document("o", f"<order><item>pen</item><card>{CARD}</card></order>", "shop", start),
                    Document("s", f"<ship><card>{CARD}</card></ship>", "shop", start + timedelta(minutes=5)),
                    Document("p", "<pay><card>other</card></pay>", "shop", start + timedelta(minutes=20)),
                ]
            )
            await soon(lambda: len(hook.taken) == len(CHOSEN) + len(WHOLE))
            return {each["subscription_id"]: each for each in hook.taken}

    taken = asyncio.run(run())
    with_payload = {name for name, each in taken.items() if CARD in each.get("payload", "") and each["document"]}
    assert with_payload == (set(taken) if with_document else set(WHOLE))
    if not with_document:
        assert CARD not in json.dumps([taken[name] for name in CHOSEN])
        assert {taken[name]["document"] for name in CHOSEN} == {None}
    assert taken["redaction"]["result"] == "<order><item>pen</item></order>"
    assert (taken["absence"]["kind"], taken["absence"]["result"]) == ("absence", "<late><item>pen</item></late>")


@pytest.mark.parametrize(("count", "with_document"), [(1, False), (1, True), (150, False)])
def test_a_mail_its_links_and_a_feed(site, mailbox, count, with_document):
    owner = site.start(
        SimulatedClock(), channels={"mail": {"url": mailbox.url()}}, streams={"shop": {"profile": "rss"}}
    )
    fields = {"channel": "mail", "recipient": "ana@example.org", "reader_links": True, "with_document": with_document}
    assert owner.ok("PUT", "/v1/endpoints/ana", fields)["with_document"] == with_document
    owner.subscribe("kinds", "//category", endpoint="ana", stream="shop", language="xquery")
    entry = f"<item><title>Card {CARD}</title><link>https://example.org/{CARD}</link><category>pens</category></item>"
    site.operator.publish_many("shop", {f"e{n}": f"<rss><channel>{entry}</channel></rss>" for n in range(count)})
    until(lambda: mailbox.mails and not any(each.waiting for each in site.service.endpoints()))
    texts = [mail["Subject"] + mail.text + mail.html for mail in mailbox.mails]
    assert "pens" in texts[0]
    assert (CARD in texts[0]) == with_document
    if not with_document:
        links = re.findall(r"/digest/[\w-]+", "".join(texts))
        pages = [
            Visitor(site).get(link + query).text for link in (links[0], links[-1]) for query in ("", "?download=1")
        ]
        assert all("pens" in page for page in pages)
        assert not re.search(f"{CARD}|/documents/", "".join(texts + pages))
    feed = site.client.get("/v1/feed.atom?subscription_id=kinds").text
    assert "pens" in feed
    assert not re.search(f"{CARD}|/documents/", feed)


def test_an_id_that_the_document_states_is_hidden_too(opened):
    async def run():
        async with opened(streams={"cap": {"profile": "cap"}}) as service, receiving() as hook:
            await endpoints.put(service, "hook", hook.url)
            await asyncio.to_thread(
                service.register, Subscription("kind", "//*:msgType", "xquery"), Delivery(endpoint="hook")
            )
            await service.publish_many([Document(name, alert(CARD), name) for name in ("cap", "plain")])
            await soon(lambda: len(hook.taken) == 2)
            return [each["document_id"] for each in hook.taken]

    hidden, given = asyncio.run(run())
    assert (bool(re.fullmatch("[0-9a-f]{32}", hidden)), given) == (True, "plain")


def test_a_put_that_omits_the_language_keeps_a_transformation(site):
    owner = site.start(SimulatedClock())
    owner.subscribe("total", "/o/total", language="xquery")
    owner.ok("PUT", "/v1/subscriptions/total", {"query": "/o/sum"})
    assert owner.get("/v1/subscriptions/total")["language"] == "xquery"


def test_a_cancellation_and_an_exercise_keep_their_labels(site, mailbox):
    owner = site.start(SimulatedClock(), channels={"mail": {"url": mailbox.url()}}, streams={"cap": {"profile": "cap"}})
    owner.ok("PUT", "/v1/endpoints/ana", {"channel": "mail", "recipient": "ana@example.org"})
    owner.subscribe("kinds", "//cap:info/cap:severity", endpoint="ana", stream="cap", language="xquery")
    payloads = {"a": alert("a", ""), "c": cancel("c", "a"), "e": alert("e", "", status="Exercise")}
    for count, (name, payload) in enumerate(payloads.items(), 1):
        site.operator.publish("cap", name, payload)
        until(lambda count=count: len(mailbox.mails) == count)
    subjects = [mail["Subject"].removeprefix("Expired: ") for mail in mailbox.mails]
    assert subjects == ["kinds", "Cancelled: kinds", "Exercise: kinds"]
