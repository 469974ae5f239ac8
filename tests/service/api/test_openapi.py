"""The OpenAPI document has what generators of clients need. `clients/` runs real generators on it."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import Iterator
from datetime import timedelta
from typing import Any, get_args

import jsonschema_rs
import pytest
from fastapi.testclient import TestClient
from pydantic_core import to_jsonable_python

from sardonyx import Document, Subscription
from sardonyx.service import create_app
from sardonyx.service.accounts import endpoints
from sardonyx.service.delivery.timed import fields_of
from sardonyx.store import Delivery
from sardonyx.store.details import Details, Outage, OutageCause
from tests.service.clock import SimulatedClock
from tests.service.conftest import Open, make, soon
from tests.service.deadlines.conftest import SPENT, UNSHIPPED, at, order, payment
from tests.service.receiver import answers, receiving
from tests.service.webhooks import publish, subscribed, without_backlog

Json = dict[str, Any]

BYTES = "application/octet-stream"
JSON = "application/json"


@pytest.fixture(scope="module")
def document(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Json]:
    service = make(tmp_path_factory.mktemp("openapi"))
    yield create_app(service).openapi()
    asyncio.run(service.close())


def operations(document: Json) -> list[Json]:
    return [{**each, "method": method} for methods in document["paths"].values() for method, each in methods.items()]


def named(document: Json, operation_id: str) -> Json:
    (found,) = (each for each in operations(document) if each["operationId"] == operation_id)
    return found


def body_schema(operation: Json) -> Json:
    return operation["requestBody"]["content"][JSON]["schema"]


def resolved(document: Json, schema: Json) -> Json:
    return document["components"]["schemas"][schema["$ref"].rpartition("/")[2]]


def validate_webhook(document: Json, message: Json) -> None:
    schema = {**body_schema(document["webhooks"]["message"]["post"]), "components": document["components"]}
    jsonschema_rs.Draft202012Validator(schema, validate_formats=True).validate(message)


def test_each_schema_has_its_own_title(document: Json) -> None:
    schemas = document["components"]["schemas"]
    assert [schema["title"] for schema in schemas.values()] == list(schemas)


def test_operations_have_short_and_unique_names(document: Json) -> None:
    names = [each["operationId"] for each in operations(document)]
    assert len(set(names)) == len(names) > 60
    assert [name for name in names if not re.fullmatch(r"[a-z_]{1,24}", name)] == []
    assert {"publish_document", "change_subscription", "list_notifications"} <= set(names)


def test_no_field_has_a_default_that_generators_see(document: Json) -> None:
    schemas = document["components"]["schemas"]
    fields = {f"{name}.{key}": field for name, schema in schemas.items() for key, field in schema["properties"].items()}
    assert [name for name, field in fields.items() if "default" in field] == []
    assert fields["SubscriptionFields.language"]["x-default"] == "xpath"


def test_a_change_requires_no_field_and_has_no_defaults(document: Json) -> None:
    patches = [each for each in operations(document) if each["method"] == "patch"]
    assert patches
    for operation in [*patches, named(document, "put_tenant")]:
        schema = resolved(document, body_schema(operation))
        assert "required" not in schema
        assert [name for name, field in schema["properties"].items() if field.keys() & {"default", "x-default"}] == []


def test_each_request_body_has_a_form_that_generators_can_send(document: Json) -> None:
    for operation in operations(document):
        if content := operation.get("requestBody", {}).get("content"):
            assert content.keys() & {BYTES, JSON}, operation["operationId"]
            if JSON in content:  # a string would be sent in quotes, and a schema without a type has no class
                schema = content[JSON]["schema"]
                assert schema.keys() & {"$ref", "anyOf", "oneOf"} or schema.get("type") in ("object", "array")
    for name in ("publish_document", "publish_documents", "import_opml"):
        assert named(document, name)["requestBody"]["content"][BYTES]["schema"] == {
            "type": "string",
            "format": "binary",
        }


def test_each_response_has_a_form_that_generators_can_read(document: Json) -> None:
    for operation in operations(document):
        if content := operation["responses"].get("200", {}).get("content"):
            assert any(kind in (BYTES, JSON) or kind.startswith("text/") for kind in content), operation["operationId"]
    assert next(iter(named(document, "get_document")["responses"]["200"]["content"])) == BYTES
    notifications = named(document, "list_notifications")["responses"]["200"]["content"]
    assert notifications["application/x-ndjson"]["schema"]["items"] == notifications[JSON]["schema"]["items"]


def test_no_header_is_a_list(document: Json) -> None:
    headers = [each for it in operations(document) for each in it.get("parameters", ()) if each["in"] == "header"]
    assert headers
    assert [each["name"] for each in headers if '"array"' in json.dumps(each["schema"])] == []


def test_a_union_lists_the_type_with_more_fields_first(document: Json) -> None:
    """A generated client takes the first type that fits, and drops the fields that this type lacks."""
    unions = re.findall(r'"anyOf": (\[\{"\$ref": "[^"]+"\}, \{"\$ref": "[^"]+"\}\])', json.dumps(document))
    assert unions
    for union in unions:
        first, second = (resolved(document, each)["properties"].keys() for each in json.loads(union))
        assert not first < second, union


def test_documents_can_be_sent_as_bytes(client: TestClient) -> None:
    client.put("/v1/subscriptions/names", json={"query": "/order[. = 'Zoë']"})
    payload = "<?xml version='1.0' encoding='ISO-8859-1'?><order>Zoë</order>".encode("latin-1")
    for method, path in (("PUT", "/v1/streams/a/documents/1"), ("POST", "/v1/streams/b/documents")):
        published = client.request(method, path, content=payload, headers={"Content-Type": BYTES}).json()
        assert published["subscriptions"] == ["names"]
        assert client.get(f"/v1/documents/{published['number']}").content == payload


def test_notifications_of_every_kind_fit_the_schema_of_the_webhook(document: Json, opened: Open) -> None:
    subscriptions = [
        Subscription("filter", "/*"),
        Subscription("transformation", "<id>{/order/id/text()}</id>", "xquery"),
        Subscription("absence", UNSHIPPED, "xscl"),
        Subscription("total", SPENT, "xscl"),
    ]

    async def run() -> list[tuple[dict[str, str], bytes]]:
        async with opened(broker={"limits": {"json_documents": True}}) as service, receiving() as receiver:
            await endpoints.put(service, "hook", receiver.url)
            for subscription in subscriptions:
                await asyncio.to_thread(service.register, subscription, Delivery(endpoint="hook"))
            await service.publish_many([order(1), payment("p1", 2000, 1), Document("json", '{"a": 1}', "other")])
            await service.publish_many([order(2, 600)])
            await soon(lambda: {each.get("kind") for each in receiver.taken} == {None, "absence", "total"})
            assert {each["subscription_id"] for each in receiver.taken} == {it.subscription_id for it in subscriptions}
            assert any("content_type" in each for each in receiver.taken)
            return receiver.requests

    described = {each["name"] for each in document["webhooks"]["message"]["post"]["parameters"]}
    for headers, body in asyncio.run(run()):
        validate_webhook(document, json.loads(body))
        assert described == {name for name in headers if name.startswith("webhook-")}


def test_tests_and_gaps_fit_the_schema_of_the_webhook(document: Json, opened: Open) -> None:
    async def run() -> list[Json]:
        clock = SimulatedClock()
        async with opened(clock) as service, receiving() as receiver:
            await subscribed(tenant := await without_backlog(service), "hook", receiver)
            await endpoints.test(tenant, "hook")
            receiver.behave = answers(500)
            await publish(service, 0, 1)
            await soon(lambda: len(receiver.requests) > 1)
            await service.tidy()
            receiver.behave = answers(200)
            await publish(service, 1, 2)
            async with asyncio.timeout(60):
                while "d1" not in receiver.documents():
                    clock.move(timedelta(minutes=1))
                    await asyncio.sleep(0.02)
            return receiver.others

    messages = asyncio.run(run())
    assert [each["type"] for each in messages] == ["test", "gap"]
    for message in messages:
        validate_webhook(document, message)
    with pytest.raises(jsonschema_rs.ValidationError):
        validate_webhook(document, {**messages[0], "data": [{"number": 1}]})


def test_marks_of_uncertainty_fit_the_schema_of_the_webhook(document: Json) -> None:
    outages = tuple(Outage(cause, at(0), at(5), "feed", "shop") for cause in get_args(OutageCause))
    details = Details("absence", at(60), outages=(*outages, Outage("down", at(0))), uncertainty="unread_input")
    ids = {"number": 1, "notification_id": "n", "subscription_id": "s", "document_id": "d"}
    notification = {**ids, "stream": None, "document": None, "notified_at": at(70), **fields_of(details)}
    validate_webhook(
        document, to_jsonable_python({"type": "notifications", "timestamp": at(70), "data": [notification]})
    )
