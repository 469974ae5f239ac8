"""Uses a service through the generated Python client. Arguments: its URL, an API key, and the URL of a stub server."""

import json
import sys
import time
from datetime import datetime
from importlib import import_module
from io import BytesIO
from pathlib import Path

import httpx
from sardonyx_client import AuthenticatedClient, models
from sardonyx_client.types import File

URL, KEY, STUB = sys.argv[1:]
OPERATOR = AuthenticatedClient(URL, token=KEY, raise_on_unexpected_status=True)
OPERATIONS = {
    operation["operationId"]: {**operation, "method": method}
    for methods in json.loads(Path("openapi.json").read_text())["paths"].values()
    for method, operation in methods.items()
}
MODULES = {name: import_module(f"sardonyx_client.api.{each['tags'][0]}.{name}") for name, each in OPERATIONS.items()}
ORDER = "<?xml version='1.0' encoding='ISO-8859-1'?><order xmlns='urn:shop' total='250'>Zoë</order>".encode("latin-1")


def comparable(value):
    """JSON with its times parsed, since the client writes them in another notation."""
    if isinstance(value, list):
        return [comparable(each) for each in value]
    if isinstance(value, dict):
        return {name: comparable(each) for name, each in value.items()}
    if isinstance(value, str) and value.endswith(("Z", "+00:00")) and value[:4].isdigit():
        return datetime.fromisoformat(value)
    return value


def assert_complete(parsed, body):
    """The client's objects hold everything that a JSON body has."""
    kept = [each.to_dict() for each in parsed] if isinstance(parsed, list) else parsed.to_dict()
    assert comparable(kept) == comparable(json.loads(body)), (kept, body)


def call(operation, *arguments, client=OPERATOR, status=None, **options):
    response = MODULES[operation].sync_detailed(*arguments, client=client, **options)
    assert response.status_code in ([status] if status else [200, 201]), (operation, response.content)
    if isinstance(response.parsed, File):
        return response.parsed.payload.read()
    if not isinstance(response.parsed, str):
        assert_complete(response.parsed, response.content)
    return response.parsed


def publish():
    call("put_endpoint", "hook", body=models.EndpointFields(url=f"{STUB}/hook"))
    fields = models.SubscriptionFields(query="/order[@total > 100]", language="xpath3", ignore_namespaces=True)
    call("register_subscription", "big/orders", body=fields)
    total = "/order[@total->v][@card->c] GROUP{c, 1 h} HAVING sum(v) > 10"
    call("register_subscription", "spent", body=models.SubscriptionFields(total, language="xscl", endpoint="hook"))
    first = call("publish_document", "shop", "a/1", body=File(BytesIO(ORDER)))
    assert (first.document_id, first.subscriptions) == ("a/1", ["big/orders"])
    assert call("get_document", first.number) == ORDER
    records = File(BytesIO(b"<all><order total='20' card='7'/><order total='2' card='8'/></all>"))
    counted, _ = call("publish_documents", "shop", body=records, record="order")
    assert call("publish_documents", "shop", body=File(BytesIO(b"<order total='300'/>"))).notifications == 1
    as_json = models.PublishDocumentJsonBody.from_dict({"total": 1})
    assert json.loads(call("get_document", call("publish_document", "shop", "json", body=as_json).number)) == {
        "total": 1
    }
    assert call("publish_document", "shop", "broken", body=File(BytesIO(b"<order>")), status=422).dead_letter
    row = models.ImportSubscriptionsJsonBodyItem.from_dict({"subscription_id": "imported", "query": "/other"})
    assert call("import_subscriptions", body=[row]).registered == 1
    row = models.ImportEndpointsJsonBodyItem.from_dict({"endpoint_id": "imported", "url": f"{STUB}/other"})
    assert call("import_endpoints", body=[row]).imported == 1
    opml = f"<opml version='2.0'><body><outline text='Other' xmlUrl='{STUB}/other.rss'/></body></opml>"
    assert call("import_opml", body=File(BytesIO(opml.encode()))).added == 1
    return counted["number"]


def edit():
    for changes in ({"query": "/order[@total > 200]"}, {"display_name": "Big"}):
        call("change_subscription", "big/orders", body=models.SubscriptionChanges(**changes))
    edited = call("get_subscription", "big/orders")
    assert (edited.query, edited.display_name) == ("/order[@total > 200]", "Big")
    assert (edited.language, edited.ignore_namespaces) == ("xpath3", True)

    source = call("add_source", body=models.SourceFields(f"{STUB}/news.rss", every_seconds=900, notify_backlog=False))
    edited = call("change_source", source.id, body=models.SourceChanges(title="Renamed"))
    assert (edited.title, edited.every_seconds, edited.notify_backlog) == ("Renamed", 900, False)

    call("put_tenant", "acme", body=models.TenantFields(streams=["shop"]))
    edited = call("put_tenant", "acme", body=models.TenantFields(publish_streams=["own"]))
    assert (edited.streams, edited.publish_streams) == (["shop"], ["own"])

    port = int(STUB.rpartition(":")[2])
    mail = models.MailFields("mail", "127.0.0.1", "alerts@example.org", port=port, user="ana", password="secret")
    fields = call("put_channel", "mail", body=mail).fields
    fields.sender_name = "Shop"
    edited = call("put_channel", "mail", body=fields)
    assert (edited.fields.sender_name, edited.fields.user, edited.has_secret) == ("Shop", "ana", True)
    return source.id


def read_everything(document_number, source_id):
    call("put_channel", "push", body=models.PushFields("push", STUB))
    call("put_notice_address", body=models.NoticeAddress("push", "notices"))
    key = call("create_key", body=models.KeyFields("reader", [models.KeyFieldsScopesItem.READ], tenant="acme")).key
    deadline = time.monotonic() + 60
    while not call("list_attempts", "hook"):
        assert time.monotonic() < deadline
        time.sleep(0.1)
    values = {
        "number": document_number,
        "subscription_id": "spent",
        "endpoint_id": "hook",
        "source_id": source_id,
        "tenant_id": "acme",
        "name": "mail",
    }
    special = {
        "get_own_tenant": {"client": AuthenticatedClient(URL, token=key)},
        "get_site": {"status": 404},
        "get_header": {"status": 404},
    }
    for name, operation in OPERATIONS.items():
        if operation["method"] == "get" and name != "follow_events":
            required = {
                each["name"]: values[each["name"]] for each in operation.get("parameters", ()) if each["required"]
            }
            found = call(name, **required, **special.get(name, {}))
            assert found or name == "list_conditions", name
            print(name)
    assert call("get_story", document_number).notifications[0].kind == "total"
    question = models.Question(draft=models.Draft("/order"), document=document_number)
    assert call("explain", body=question).matched
    assert call("backtest", body=models.Test(models.Draft("/order"))).matched == 3


def read_webhooks():
    call("test_endpoint", "hook")
    bodies = httpx.get(f"{STUB}/received").json()
    messages = [models.WebhookMessage.from_dict(body) for body in bodies]
    assert_complete(messages, json.dumps(bodies))
    assert [message.type_ for message in messages] == ["notifications", "test"]


read_everything(publish(), edit())
read_webhooks()
