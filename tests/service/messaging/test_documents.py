"""A channel with `body: document` sends the documents themselves."""

import asyncio
from datetime import UTC, datetime

import pytest

from sardonyx import Document, Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.service.connectors.bodies import records_of
from sardonyx.service.connectors.messaging.transport import BrokerTransport
from sardonyx.service.contracts.transports import Endpoint, OutgoingMessage
from sardonyx.service.delivery import log
from sardonyx.store import Delivery
from sardonyx.store.details import Details, Outage
from sardonyx.store.records import StoredNotification
from tests.service.conftest import soon
from tests.service.messaging.conftest import documents, following, payloads, warnings
from tests.support.queues import SCHEMES, Queue, rabbitmq_channel
from tests.support.servers.message_brokers import MESSAGE_BYTES

NOW = datetime(2026, 5, 4, tzinfo=UTC)


def sized(size):
    return b"<a>%s</a>" % (b"x" * size)


async def subscribe(service, **queries):
    """Each keyword is a language, and the id of its subscription."""
    await endpoints.put(service, "e", channel="c")
    for language, query in queries.items():
        stream = None if language == "xscl" else "in"
        service.register(Subscription(language, query, language=language, stream=stream), Delivery(endpoint="e"))


def test_a_source_reads_back_the_bytes_and_the_ids_whatever_the_size(queue, tmp_path):
    sent = {
        "latin:é": "<?xml version='1.0' encoding='ISO-8859-1'?>\r\n<a>é</a>".encode("latin-1"),
        "wide": "<a>é</a>".encode("utf-16"),
        "medium": sized(30_000),
        "large": sized(3_000_000),
        "tab\t": b"<a/>",
        "equal": b"<a/>",
    }

    async def run():
        source = queue.create().source(assume_durable=True)
        async with following(tmp_path, source, channels={"c": queue.channel(body="document")}) as service:
            await subscribe(service, xpath="/a")
            await service.publish_many([Document(name, body, "in", NOW) for name, body in sent.items()])
            await soon(lambda: len(documents(service)) == len(sent))
            assert payloads(service) == list(sent.values())
            assert [each.document_id for each in documents(service)] == [each.replace("\t", "%09") for each in sent]
            assert {each.timestamp == NOW for each in documents(service)} == {queue.protocol != "stomp"}
            assert (warnings(service), service.dead_letters()) == ("", [])

    asyncio.run(run())


def test_the_headers_of_documents_results_and_tests(rabbitmq, opened):
    queue = Queue(rabbitmq, "amqp091").create()
    settings = {"channels": {"c": queue.channel(body="document")}, "broker": {"limits": {"json_documents": True}}}
    sent = {"j": '{"a": 1}', "t": "<t>é</t>", "o": "<o><id>1</id></o>", "p": "<p><id>1</id></p>"}

    async def run():
        async with opened(**settings) as service:
            join = "in/o[id->a] FOLLOWED BY{a = b, 1 h} in/p[id->b]"
            await subscribe(service, xpath="/json", xquery="for $t in /t return <u>{string($t)}</u>", xscl=join)
            assert (await endpoints.test(service, "e")).is_taken
            for name, body in sent.items():
                await service.publish(Document(name, body, "in", NOW if name == "j" else None))
            await soon(lambda: service.endpoint("e").waiting == 0)
            return sorted(service.notifications(), key=lambda each: each.number)

    logged = asyncio.run(run())
    with rabbitmq_channel(rabbitmq) as channel:
        (_, test, notice), *messages = [channel.basic_get(queue.name, auto_ack=True) for _ in range(4)]
    assert (test.headers, notice.startswith(b'<notice kind="test" at=')) == ({"type": "test"}, True)
    expected = [
        (sent["j"], "application/json", {"type": "document", "document-id": "j", "timestamp": NOW.isoformat()}),
        ("<u>é</u>", "application/xml", {"type": "result", "source-document-id": "t"}),
        (logged[2].result, "application/xml", {"type": "result", "source-document-id": "p"}),
    ]
    for (_, got, body), (text, content_type, headers), each in zip(messages, expected, logged, strict=True):
        assert (body.decode(), got.content_type, got.message_id) == (text, content_type, each.notification_id)
        ids = {"notification-id": each.notification_id, "notification-number": str(each.number)}
        assert got.headers == {"document-id": each.notification_id} | headers | ids | {
            "subscription-id": each.subscription_id,
            "source-stream": "in",
        }


@pytest.mark.parametrize("protocol", SCHEMES)
def test_a_document_above_the_brokers_limit_is_a_dead_letter(rabbitmq, protocol, opened):
    """Only over STOMP, where the broker gives no reason, that needs a later document."""
    queue = Queue(rabbitmq, protocol).create(to_take=True)

    async def run():
        async with opened(channels={"c": queue.channel(body="document")}) as service:
            await subscribe(service, xpath="/a")
            await service.publish_many([Document("1", sized(1), "in"), Document("2", sized(MESSAGE_BYTES), "in")])
            await soon(lambda: protocol == "stomp" or service.dead_letters())
            await service.publish(Document("3", sized(3), "in"))
            await soon(lambda: service.dead_letters() and service.endpoint("e").waiting == 0)
            assert [(each.document_id, each.endpoint) for each in service.dead_letters()] == [("2", "e")]

    asyncio.run(run())
    assert queue.take(2) == [sized(1), sized(3)]


def test_a_backlog_is_read_a_few_documents_at_a_time(mosquitto, opened, monkeypatch):
    queue, read, pages = Queue(mosquitto, "mqtt").create(to_take=True), log.Log.read, []
    bodies = [sized(1_000_000 + number) for number in range(8)]

    async def watched(*given, **named):
        page = await read(*given, **named)
        pages.append(sum(len(each.payload) for each in page.notifications))
        return page

    async def run():
        async with opened(channels={"c": queue.channel(body="document")}) as service:
            await subscribe(service, xpath="/a")
            await service.publish_many([Document(str(len(each)), each, "in") for each in bodies])
            await soon(lambda: service.endpoint("e").waiting == 0)

    monkeypatch.setattr(log.Log, "read", watched)
    asyncio.run(run())
    assert queue.take(len(bodies)) == bodies
    assert 0 < max(pages) <= log._TAKEN_BYTES


def test_an_absence_keeps_its_doubt_and_a_deleted_document_is_refused():
    details = Details("absence", NOW, outages=(Outage("lost", NOW),))
    absence, deleted = (
        log.Entry(StoredNotification(1, "n", None, "d", "in", "s", "e", result, NOW, None, details))
        for result in ("<late/>", None)
    )
    (record,) = records_of(
        OutgoingMessage("notifications", Endpoint("e"), NOW, [absence, deleted]), sends_documents=True
    )
    assert record.headers.items() >= {"kind": "absence", "uncertain": "true", "due": NOW.isoformat()}.items()
    transport = BrokerTransport(pytest.fail, sends_documents=True)
    outcome = asyncio.run(transport.send(OutgoingMessage("notifications", Endpoint("e"), NOW, [deleted, absence])))
    assert (outcome.verdict, outcome.is_final, outcome.count) == ("refused", True, 1)
