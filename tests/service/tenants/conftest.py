"""A running service on each database, and clients with the keys of its tenants."""

import json
from contextlib import ExitStack

import pytest

from tests.service.conftest import client_of, make, nothing_waits_for_the_database, stop_jobs

ROOMY = {"requests_per_second": 100_000, "cpu_seconds_per_minute": 100_000}
JOIN = "//order->o[sku->a] FOLLOWED BY{a = b, 1 h} //ship->s[sku->b]"
COSTLY = "//*[count(following::*[count(preceding::*[count(following::*[. = ../*]) > position()]) > position()]) < 0]"


def order(items):
    return "<order>" + "".join(f"<item><sku>{n % (items - 1)}</sku></item>" for n in range(items)) + "</order>"


class User:
    """Requests with one API key."""

    def __init__(self, site, key):
        self.site, self.key = site, key

    def ask(self, method, path, body=None, **options):
        options["json" if isinstance(body, dict) else "content"] = body
        headers = {"Authorization": f"Bearer {self.key}" if self.key else "", **options.pop("headers", {})}
        return self.site.client.request(method, path, headers=headers, **options)

    def ok(self, method, path, body=None, **options):
        response = self.ask(method, path, body, **options)
        assert response.is_success, response.text
        return (
            response.json() if "json" in response.headers.get("content-type", "") and response.text else response.text
        )

    def get(self, path):
        return self.ok("GET", path)

    def refused(self, status, method, path, body=None):
        response = self.ask(method, path, body)
        assert response.status_code == status, response.text
        return response.json()["detail"]

    def subscribe(self, name, query, **fields):
        return self.ok("PUT", f"/v1/subscriptions/{name}", {"query": query, **fields})

    def cannot_subscribe(self, query, name="refused", **fields):
        return self.refused(422, "PUT", f"/v1/subscriptions/{name}", {"query": query, **fields})

    def load(self, rows, query=""):
        text = "".join(f"{json.dumps(row)}\n" for row in rows)
        return self.ok("POST", f"/v1/subscriptions{query}", text, headers={"Content-Type": "application/x-ndjson"})

    def publish(self, stream, name, payload):
        return self.ok("PUT", f"/v1/streams/{stream}/documents/{name}", payload)

    def publish_many(self, stream, payloads):
        text = "".join(f"{json.dumps({'document_id': name, 'payload': each})}\n" for name, each in payloads.items())
        return self.ok(
            "POST", f"/v1/streams/{stream}/documents", text, headers={"Content-Type": "application/x-ndjson"}
        )

    def told(self, name):
        return [each["document_id"] for each in self.get(f"/v1/notifications?limit=1000&subscription_id={name}")]

    def suspended(self):
        found = self.get("/v1/subscriptions?suspended=true&limit=1000")
        return {each["subscription_id"]: each["suspended_reason"] for each in found}


class Site:
    """A service that can be restarted."""

    def __init__(self, folder, store):
        self.folder, self.store, self.running = folder, store, ExitStack()

    def start(self, clock=None, **settings):
        self.running.close()
        settings["quotas"] = ROOMY | settings.get("quotas", {})
        self.service = make(self.folder, clock, store=self.store, **settings)
        self.running.enter_context(nothing_waits_for_the_database(self.service))
        self.client = self.running.enter_context(client_of(self.service))
        self.operator = User(self, (self.service.settings.data / "key").read_text().strip())
        return self.operator

    def tenant(self, name, streams=("shop",), scopes=("admin",), publish_streams=(), **quotas):
        fields = {"streams": streams, "publish_streams": publish_streams, "quotas": quotas}
        self.operator.ok("PUT", f"/v1/tenants/{name}", fields)
        return User(self, self.operator.ok("POST", "/v1/keys", {"name": name, "scopes": scopes, "tenant": name})["key"])

    def settle(self):
        """Do now what the service does every few seconds."""
        for work in (
            self.service.match_waiting,
            self.service.stages.publishing.notices.report_suspensions,
            self.service.write_batches,
        ):
            self.client.portal.call(work)


@pytest.fixture
def site(tmp_path, request):
    """Not started. On SQLite, unless the test is marked `on_both`."""
    store = request.getfixturevalue("store_database") if getattr(request, "param", None) == "postgresql" else None
    made = Site(tmp_path, store)
    with made.running:
        yield made


@pytest.fixture
def only_settle(monkeypatch):
    """Only `Site.settle` matches delayed subscriptions and reports suspensions."""
    stop_jobs(monkeypatch, "matching delayed subscriptions", "reporting suspensions")


on_both = pytest.mark.parametrize("site", ["sqlite", "postgresql"], indirect=True)
