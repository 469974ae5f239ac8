"""Writes a service folder with tenants and channels, its backup, and how the release continues from them.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.tenants FOLDER`.
"""

import asyncio
import json
import re
import sys
import tempfile
from contextlib import contextmanager
from datetime import timedelta
from pathlib import Path
from unittest.mock import patch

from fastapi.testclient import TestClient

from sardonyx import Document, __version__
from sardonyx.service import Service, ServiceSettings, create_app
from sardonyx.service.operations.backup import backup
from tests.releases.archives import pack, write_lists
from tests.releases.writers.constants import INVALID_PATTERN
from tests.releases.writers.service import NOON, SECRET, STORM, order, receiving, square, wait_until
from tests.service.clock import SimulatedClock
from tests.support.servers.smtp import mail_server

PUBLIC_URL = "http://testserver"
SHIPPED = "/order[id->a] JOIN{a = b, 1 d} /ship[order->b]"
SENT = f"SELECT <sent>{{$a}}</sent> FROM {SHIPPED} PUBLISH sent"
IDS = {"query": "<r>{for $i in /order/id return $i}</r>", "language": "xquery"}
TENANTS = {
    "acme": {
        "streams": ["shop", "alerts"],
        "publish_streams": ["shop"],
        "quotas": {"subscriptions": 8, "join_window_seconds": None},
    },
    "tiny": {"streams": ["shop"], "quotas": {"cost_limit": 1000, "endpoints": 1}},
}
SUBSCRIPTIONS = {
    "operator": {
        "ids": IDS,
        "shipped": {"query": SHIPPED, "language": "xscl", "endpoint": "desk"},
        "words": {"query": "/memo[sx:contains-words(., 'CO₂')]", "endpoint": "desk"},
    },
    "acme": {
        "ids": {**IDS, "stream": "shop", "endpoint": "ana"},
        "ids again": {**IDS, "stream": "shop"},
        "orders": {"query": "/order", "stream": "shop", "endpoint": "bo"},
        "sent": {"query": SENT, "language": "xscl", "stream": "shop"},
        "derived": {"query": "/sent", "stream": "sent"},
        "delayed": {"query": "/note", "stream": "shop", "delay_seconds": 1},
        "near": {"query": "//cap:info", "stream": "alerts", "area": square(0, 40, 20)},
        "far": {"query": "//cap:info", "stream": "alerts", "area": square(100, -40, 5)},
    },
    "tiny": {
        "costly": {"query": "/list/x[count(following::*[count(preceding::*[. = ../*]) > position()]) < 0]"},
        "ships": {"query": "/ship"},
    },
}
if __version__ == "0.2.0":  # later releases refuse the pattern
    SUBSCRIPTIONS["operator"]["invalid pattern"] = {"query": INVALID_PATTERN.query, "language": "xpath3"}
LISTS = ("subscriptions", "endpoints", "notifications", "dead-letters")


def settings_of(data, mail_url=None):
    return ServiceSettings(
        data=data,
        streams={"shop": {"keep_days": None}, "alerts": {"profile": "cap", "keep_days": None}},
        allowed_networks=["127.0.0.0/8"],
        public_url=PUBLIC_URL,
        channels={"mail": {"url": mail_url, "tenants": ["acme"]}} if mail_url else {},
        broker={"limits": {"cost_limit": 2_000_000}},
        result_copies_bytes=0,  # equal results are stored once
    )


def ship(number):
    return Document(f"s{number}", f"<ship><order>{number}</order></ship>", "shop", NOON)


class Session:
    """A running service, with its mail server, its webhook receiver and the API key of each account."""

    def __init__(self, service, client, keys, mailbox, webhook):
        self.service, self.client, self.keys, self.mailbox = service, client, keys, mailbox
        self.url, self.webhooks = webhook

    def request(self, account, method, path, body=None):
        headers = {"Authorization": f"Bearer {self.keys[account]}"}
        return self.client.request(method, f"/v1/{path}", json=body, headers=headers)

    def call(self, account, method, path, body=None):
        response = self.request(account, method, path, body)
        assert response.is_success, response.text
        return response.json() if response.content else None

    def publish(self, *documents):
        for each in documents:
            self.client.portal.call(self.service.publish, each)

    def wait_for_delivery(self, *endpoint_ids):
        wait_until(lambda: not any(self.call("operator", "GET", f"endpoints/{e}")["waiting"] for e in endpoint_ids))

    def follow(self, link):
        assert self.client.post(link).is_success


@contextmanager
def serving(data, keys, hours):
    """A service whose clock stands at some hours after `NOON`."""
    clock = SimulatedClock()
    clock.move(NOON + timedelta(hours=hours) - clock.now())
    # For EHLO, smtplib would ask DNS.
    without_dns = patch("socket.getfqdn", lambda *_: "client.example.org")
    with without_dns, mail_server() as mailbox, receiving(clock.now()) as webhook:
        service = Service(settings_of(data, mailbox.url()), clock)
        keys = keys or {"operator": (data / "key").read_text().strip()}
        with TestClient(create_app(service)) as client:
            yield Session(service, client, keys, mailbox, webhook)


def fill(folder):
    """Leave delivered, undelivered and delayed notifications, open joins, a suspension and an unconfirmed address."""
    with serving(folder / "data", None, hours=0) as session:
        call, links = session.call, {}
        for name, fields in TENANTS.items():
            call("operator", "PUT", f"tenants/{name}", fields)
            key = {"name": "app", "tenant": name, "scopes": ["admin"]}
            session.keys[name] = call("operator", "POST", "keys", key)["key"]
        call("operator", "PUT", "endpoints/desk", {"url": session.url, "secret": SECRET, "headers": {"X-Team": "a"}})
        for name in ("ana", "bo"):
            call("acme", "PUT", f"endpoints/{name}", {"channel": "mail", "recipient": f"{name}@example.org"})
            links[name] = session.mailbox.link("confirm")
        session.follow(links.pop("ana"))
        for account, subscriptions in SUBSCRIPTIONS.items():
            for name, fields in subscriptions.items():
                call(account, "PUT", f"subscriptions/{name}", fields)
        session.publish(order(1), ship(1), Document("storm", STORM, "alerts", NOON))
        session.wait_for_delivery("desk", "@acme:ana")
        links["unsubscribe"] = session.mailbox.link("unsubscribe")
        call("operator", "POST", "endpoints/desk/pause")
        call("acme", "POST", "endpoints/ana/pause")
        items = "".join(f"<x>{number}</x>" for number in range(200))
        session.publish(*(Document(f"list{n}", f"<list>{items}</list>", "shop", NOON) for n in range(3)))
        session.publish(order(2), Document("m1", "<memo>CO₂ level</memo>", "shop", NOON))
        session.publish(Document("broken", "<order>", "shop", NOON))
        wait_until(lambda: call("operator", "GET", "subscriptions?suspended=true"))

    async def publish_without_delivery():
        service = Service(settings_of(folder / "data"))
        await service.publish(Document("note", "<note/>", "shop", NOON))
        await service.close()

    asyncio.run(publish_without_delivery())
    backup(settings_of(folder / "data"), folder / "backup.db")
    (folder / "secrets.json").write_text(json.dumps({"keys": session.keys, "links": links}))


def resume(data, secrets_file):
    """Continue from what `fill` left; returns lists of what was delivered, and of what each account sees."""
    secrets = json.loads(secrets_file.read_text())
    with serving(data, secrets["keys"], hours=2) as session:
        call = session.call
        wait_until(lambda: call("operator", "GET", "notifications?subscription_id=@acme:delayed"))
        call("operator", "PUT", "endpoints/desk", {"url": session.url, "headers": {}})
        call("operator", "POST", "endpoints/desk/resume", {})
        call("acme", "POST", "endpoints/ana/resume", {})
        session.follow(secrets["links"]["bo"])
        session.wait_for_delivery("desk", "@acme:ana", "@acme:bo")
        session.publish(order(1), ship(2), Document("m2", "<memo>less CO₂</memo>", "shop", NOON))
        session.publish(Document("storm again", STORM, "alerts", NOON), order(3))
        session.wait_for_delivery("desk", "@acme:ana", "@acme:bo")
        session.follow(secrets["links"]["unsubscribe"])
        refusal = session.request("acme", "PUT", "subscriptions/ninth", {"query": "/a", "stream": "shop"})
        mails = [
            {"to": mail.recipients, "document": int(number)}
            for mail in sorted(session.mailbox.mails, key=lambda mail: mail.recipients)
            for number in re.findall(r"/documents/(\d+)", mail.text)
        ]
        return {
            **{f"{account} {name}": call(account, "GET", name) for account in SUBSCRIPTIONS for name in LISTS},
            **{name: call("operator", "GET", name) for name in ("documents", "tenants")},
            "keys": call("operator", "GET", "keys")[:3],
            "quota": [{"status": refusal.status_code}],
            "webhooks": session.webhooks,
            "mails": mails,
        }


if __name__ == "__main__":
    target = Path(sys.argv[1])
    with tempfile.TemporaryDirectory() as name:
        fill(Path(name))
        pack(Path(name), target / "service.tar.xz")
        expected = resume(Path(name, "data"), Path(name, "secrets.json"))
    write_lists(expected, target / "expected.json")
