"""A request that changes one field leaves all other fields as they are."""

import asyncio

from sardonyx.service.api.models import SubscriptionChanges
from sardonyx.service.api.tenants import TenantFields
from tests.service.conftest import listening, make
from tests.service.receiver import receiving


def square(size):
    return {"type": "Polygon", "coordinates": [[[0, 0], [size, 0], [size, size], [0, size], [0, 0]]]}


SUBSCRIPTION = {
    "query": ("/a", "/b"),
    "language": ("xquery", "xpath3"),
    "namespaces": ({"p": "urn:one"}, {"p": "urn:two"}),
    "stream": ("shop", "depot"),
    "ignore_namespaces": (True, False),
    "notify_empty": (True, False),
    "endpoint": ("one", "two"),
    "area": (square(1), square(2)),
    "delay_seconds": (60, 120),
    "expect_every_seconds": (3600, 7200),
    "once_per": ("/*/@id", "/*/@key"),
    "once_per_seconds": (600, 1200),
    "display_name": ("One", "Two"),
    "paused": (True, False),
}
"""For each field, a first value that is not its default, and a second value."""
TENANT = {
    "streams": (["shop"], ["depot"]),
    "publish_streams": (["one"], ["two"]),
    "quotas": ({"subscriptions": 5}, {"subscriptions": 6}),
}


def values(fields, position):
    return {name: both[position] for name, both in fields.items()}


async def ok(client, method, path, body=None):
    async with client.request(method, path, json=body) as response:
        assert response.ok, await response.text()
        return await response.json()


async def assert_stored(client, path, expected):
    stored = await ok(client, "GET", path)
    assert {name: stored[name] for name in expected} == expected


async def change_each_field(client, method, path, fields):
    """Change each field alone and then restore it, so that all other fields have values that a reset would lose."""
    first = values(fields, 0)
    for name, (before, after) in fields.items():
        await ok(client, method, path, {name: after})
        await assert_stored(client, path, first | {name: after})
        await ok(client, method, path, {name: before})


async def change_all_at_once(client, method, path, fields):
    second = values(fields, 1)
    await asyncio.gather(*(ok(client, method, path, {name: value}) for name, value in second.items()))
    await assert_stored(client, path, second)


def test_a_subscription(tmp_path):
    service = make(tmp_path, streams={name: {"profile": "cap"} for name in SUBSCRIPTION["stream"]})
    assert SUBSCRIPTION.keys() == SubscriptionChanges.model_fields.keys()

    async def run():
        async with receiving() as receiver, listening(service) as client:
            for name in SUBSCRIPTION["endpoint"]:
                await ok(client, "PUT", f"/v1/endpoints/{name}", {"url": receiver.url})
            await ok(client, "PUT", "/v1/subscriptions/s", values(SUBSCRIPTION, 0))
            await change_each_field(client, "PATCH", "/v1/subscriptions/s", SUBSCRIPTION)
            await change_all_at_once(client, "PATCH", "/v1/subscriptions/s", SUBSCRIPTION)

    asyncio.run(run())


def test_a_tenant(service):
    assert TENANT.keys() == TenantFields.model_fields.keys()

    async def run():
        async with listening(service) as client:
            await ok(client, "PUT", "/v1/tenants/acme", values(TENANT, 0))
            await change_each_field(client, "PUT", "/v1/tenants/acme", TENANT)
            await change_all_at_once(client, "PUT", "/v1/tenants/acme", TENANT)

    asyncio.run(run())
