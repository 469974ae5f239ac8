"""Writes a service folder and its backup, and how the release continues from them: `python service.py FOLDER`."""

import asyncio
import json
import sys
import tarfile
import tempfile
import threading
import time
from contextlib import contextmanager
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from fastapi.testclient import TestClient
from standardwebhooks import Webhook

from sardonyx import Document
from sardonyx.profiles import Profile
from sardonyx.service import Service, ServiceSettings, create_app

SECRET = "whsec_" + "dGVzdCB0ZXN0" * 4
NOON = datetime(2026, 1, 5, 12, tzinfo=UTC)
STORM = Profile.load("cap").sample("storm.xml")


def square(west, south, size):
    corners = [(0, 0), (size, 0), (size, size), (0, size), (0, 0)]
    return {"type": "Polygon", "coordinates": [[[west + x, south + y] for x, y in corners]]}


SUBSCRIPTIONS = {
    "große Bestellung": {"query": "/order[@total > 100]", "stream": "shop", "endpoint": "desk"},
    "ids": {"query": "<r>{for $i in /order/id return $i}</r>", "language": "xquery"},
    "shipped": {"query": "/order[id->a] JOIN{a = b, 1 d} /ship[order->b]", "language": "xscl", "endpoint": "desk"},
    "digest": {"query": "/n:note", "namespaces": {"n": "urn:notes"}, "delay_seconds": 1},
    "near": {"query": "//cap:info", "stream": "alerts", "area": square(0, 40, 20)},
    "far": {"query": "//cap:info", "stream": "alerts", "area": square(100, -40, 5)},
    "removed": {"query": "/order"},
}


def settings_of(data):
    streams = {"shop": {"keep_days": None}, "alerts": {"profile": "cap", "keep_days": None}}
    return ServiceSettings(data=data, streams=streams, allowed_networks=["127.0.0.0/8"])


def order(number):
    return Document(f"o{number}", f"<order total='250'><id>{number}</id></order>", "shop", NOON)


def wait_until(is_true):
    deadline = time.monotonic() + 120
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.05)


@contextmanager
def receiving(now=None):
    """The URL of a webhook receiver that checks signatures, and the notifications that it got.

    `now` is the time of a service whose clock stands still.
    """
    received = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if now is None:
                Webhook(SECRET).verify(body, dict(self.headers))
            else:
                signature = Webhook(SECRET).sign(self.headers["webhook-id"], now, body.decode())
                assert self.headers["webhook-signature"] == signature
            received.extend(json.loads(body)["data"])
            self.send_response(204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/", received
        finally:
            server.shutdown()


@contextmanager
def serving(data, key_file):
    """A function that calls the API, and one that publishes documents."""
    service = Service(settings_of(data))
    with TestClient(create_app(service), headers={"Authorization": f"Bearer {key_file.read_text().strip()}"}) as client:

        def call(method, path, body=None):
            response = client.request(method, f"/v1/{path}", json=body)
            assert response.is_success, response.text
            return response.json() if response.content else None

        yield call, lambda *documents: [client.portal.call(service.publish, each) for each in documents]


def fill(folder):
    """Leave a delivered notification, an undelivered one, a delayed one, two open joins and a dead letter."""
    data = folder / "data"
    with receiving() as (url, received), serving(data, data / "key") as (call, publish):
        call("PUT", "endpoints/desk", {"url": url, "secret": SECRET})
        call("POST", "keys", {"name": "reader", "scopes": ["read"]})
        for name, subscription in SUBSCRIPTIONS.items():
            call("PUT", f"subscriptions/{name}", subscription)
        publish(order(1), Document("storm", STORM, "alerts", NOON), Document("broken", "<order>", "shop", NOON))
        wait_until(lambda: received and call("GET", "endpoints/desk")["waiting"] == 0)
        call("POST", "endpoints/desk/pause")
        call("DELETE", "subscriptions/removed")
        publish(order(2))

    async def publish_without_delivery():
        service = Service(settings_of(data))
        await service.publish(Document("note", "<note xmlns='urn:notes'/>", "shop", NOON))
        await service.close()

    asyncio.run(publish_without_delivery())
    from sardonyx.service.backup import backup  # where the release has it

    backup(settings_of(data), folder / "backup.db")


def resume(data, key_file):
    """Continue from what `fill` left; returns the webhooks and the API's lists."""
    with receiving() as (url, received), serving(data, key_file) as (call, publish):
        wait_until(lambda: call("GET", "notifications?subscription_id=digest"))
        call("PUT", "endpoints/desk", {"url": url})
        call("POST", "endpoints/desk/resume", {})
        ships = [Document(f"s{number}", f"<ship><order>{number}</order></ship>", "shop", NOON) for number in (1, 2)]
        publish(order(1), *ships, Document("storm again", STORM, "alerts", NOON), order(3))
        wait_until(lambda: received and received[-1]["document_id"] == "o3")
        lists = {name: call("GET", name) for name in ("subscriptions", "documents", "notifications", "dead-letters")}
        return {**lists, "keys": call("GET", "keys")[:2], "webhooks": received}


if __name__ == "__main__":
    target = Path(sys.argv[1])
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as name:
        fill(Path(name))
        with tarfile.open(target / "service.tar.xz", "w:xz") as archive:
            archive.add(name, ".")
        expected = resume(Path(name, "data"), Path(name, "data", "key"))
    (target / "expected.json").write_text(json.dumps(expected, indent=1) + "\n")
