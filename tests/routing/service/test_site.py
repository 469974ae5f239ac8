"""What a service writes to the topics of its site, and what it reads of the workers."""

from __future__ import annotations

import asyncio
import os
from contextlib import ExitStack
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest

from sardonyx import Broker, Document, Subscription, routing
from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.routing.kafka.control.registrations import unregister
from sardonyx.routing.kafka.data.outbox import route
from sardonyx.routing.records import SERVICE
from sardonyx.store.service.outbox import Outbox
from tests.routing.kafka_sites import Sites, until
from tests.routing.service.site_checks import frequent_checks as frequent_checks
from tests.routing.service_sites import registered, site_file
from tests.service.conftest import client_of
from tests.service.conftest import make as make_service
from tests.support.servers.kafka import Line

JOIN = "shop//order->o[sku->a] FOLLOWED BY{a = b, 1 h} shop//shipment->s[sku->b] PUBLISH pairs"


def test_registrations_follow_the_store_through_restarts_and_outages(tmp_path: Path, cluster: tuple[str, Line]) -> None:
    servers, line = cluster
    sites = Sites(tmp_path, servers, [("a", "a")])
    sites.register("a", ("by-hand", "/mine"), ("service:another:1", "/theirs"))
    file = site_file(sites, "a", line.settings)

    def wait_for(*queries: str) -> None:
        expected = sorted(["/mine", "/theirs", *queries])
        until(lambda: sorted(each["query"] for each in registered(sites, "a").values()) == expected, str(expected))

    service = make_service(tmp_path, site=file)
    with line.open(), client_of(service) as client:
        client.put("/v1/tenants/acme", json={"streams": ["shop"]}).raise_for_status()
        acme = service.account("acme")
        assert acme is not None
        for account in (service, acme):
            account.register(Subscription("same", "/a", stream="shop"))
        acme.register(Subscription("join", JOIN, language="xscl"))
        acme.register(Subscription("derived", "/*", stream="pairs"))
        service.register(Subscription("told", "/notice", stream="notices"))
        service.register(Subscription("slow", "/slow"), delay=timedelta(hours=1))
        service.register(Subscription("modern", "/m[ends-with(b, 'c')]", language="xpath3"))
        service.register(Subscription("costly", "/costly"))
        join, modern = "//order[sku] or //shipment[sku]", '/m[ends-with(b, "c")]'
        wait_for("/a", join, "/slow", modern, "/costly")
        assert "acme" not in str(registered(sites, "a"))
        acme.register(Subscription("huge", "/a", namespaces={"p": "é" * 300_000}, stream="shop"))  # no record holds it
        wait_for("/a", join, "/slow", modern, "/costly", "/*")
        acme.unregister("huge")

        client.post("/v1/subscriptions/slow/pause").raise_for_status()
        wait_for("/a", join, modern, "/costly")
        client.post("/v1/subscriptions/slow/resume").raise_for_status()
        service.suspend({"costly": "too costly"}, None)
        service.unregister("same")  # the tenant still needs it
        wait_for("/a", join, "/slow", modern)
        unregister(
            sites.settings["a"], [name for name, each in registered(sites, "a").items() if each["query"] == "/a"]
        )
        wait_for("/a", join, "/slow", modern)
        until(lambda: client.get("/readyz?strict=true").status_code == 200, "readiness")

    service = make_service(tmp_path, site=file)
    service.unregister("modern")
    with ExitStack() as opened, client_of(service) as client:
        until(lambda: client.get("/health").text.count("Kafka does not respond") == 3, "the page Health")
        assert client.get("/readyz").text.startswith("ready, but a link to Kafka is down")
        assert client.get("/readyz?strict=true").status_code == 503
        client.delete("/v1/tenants/acme").raise_for_status()
        service.register(Subscription("slow", "/changed"))
        opened.enter_context(line.open())
        wait_for("/changed")


@pytest.mark.parametrize("kind", ["sqlite", pytest.param("postgresql", marks=pytest.mark.soak)])
def test_documents_leave_once_and_received_ones_never(
    tmp_path: Path,
    cluster: tuple[str, Line],
    monkeypatch: pytest.MonkeyPatch,
    request: pytest.FixtureRequest,
    kind: str,
) -> None:
    make = partial(make_service, store=request.getfixturevalue("store_database") if kind == "postgresql" else None)
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    admin, topic, file = sites.admin, sites.settings["a"].topic, site_file(sites, "a")
    admin.configure(topic("documents"), {"max.message.bytes": "20000"})
    admin.send(topic("matched"), [("for-others", "<a/>")])
    with client_of(make(tmp_path)) as client:
        client.put("/v1/streams/shop/documents/earlier", content="<a/>").raise_for_status()

    def sent() -> list[str]:
        return [(each.key() or b"").decode() for each in sites.records("a", "documents")]

    def crash(*_given: object) -> None:
        raise OSError("between the commits of Kafka and the store")

    service = make(tmp_path, site=file)
    with monkeypatch.context() as patched, client_of(service) as client:
        patched.setattr(Outbox, "advance", crash)
        client.put("/v1/streams/shop/documents/first", content="<a/>").raise_for_status()
        until(lambda: any("between the commits" in (each.error or "") for each in service.sources()), "the crash")
        until(lambda: len(service.stages.supervisor.disconnected) == 1, "the offsets in matched")

    service = make(tmp_path, site=file)
    for name in ("first", "remote"):
        admin.send(topic("matched"), [(name, "<a/>")], headers={"document-id": name, "stream": "shop"})
    with client_of(service) as client:
        until(lambda: service.document_number("shop", "remote"), "the received document")
        assert client.portal is not None
        client.portal.call(service.accept, [Document("n", "<notice/>", each) for each in ("notices", "@acme:notices")])
        payloads = {"second": "<a/>", "huge": f"<a>{os.urandom(40_000).hex()}</a>", "third": "<a/>"}
        client.portal.call(service.publish_many, [Document(*each, "shop") for each in payloads.items()])
        until(lambda: "third" in sent(), "the last document")
        assert sent() == ["first", "second", "third"]
        times = [dict(each.headers() or ())["timestamp"] for each in sites.records("a", "documents")]
        assert times == sorted(set(times))
        (letter,) = service.dead_letters()
        assert letter.document_id == "huge"
        assert "did not reach other sites" in letter.message
        assert {each.document_id for each in service.documents()} == {"earlier", "first", "remote", "n", *payloads}


def test_retention_keeps_what_is_not_exported(tmp_path: Path, refusing_address: str) -> None:
    file = tmp_path / "site.yaml"
    file.write_text(f"{{site: a, clusters: {{a: {{bootstrap.servers: '{refusing_address}'}}}}}}")

    async def left(name: str, **settings: object) -> list[str]:
        service = make_service(tmp_path, streams={"shop": {"keep_days": 1e-12}}, **settings)
        await service.start()
        await service.publish(Document(name, "<a/>", "shop"))
        await service.tidy()
        found = [each.document_id for each in service.documents()]
        await service.close()
        return found

    assert asyncio.run(left("waits", site=file)) == ["waits"]
    assert asyncio.run(left("alone")) == []


def test_a_missing_file_is_refused(tmp_path: Path) -> None:
    with pytest.raises(SettingsError, match=r"site: .*nowhere.yaml cannot be read: No such file"):
        make_service(tmp_path, site=tmp_path / "nowhere.yaml")


def test_a_returned_document_that_has_expired_is_not_published_again(tmp_path: Path, cluster: tuple[str, Line]) -> None:
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    service = make_service(tmp_path, site=site_file(sites, "a"), streams={"shop": {"keep_days": 1e-12}})
    router = routing.Router("a", routing.Sites([("a", "a")]), Broker())
    router.broker.register("all", "/a")
    with client_of(service) as client:
        client.put("/v1/streams/shop/documents/own", content="<a/>").raise_for_status()
        until(lambda: service.stages.exported_up_to and not service.stages.supervisor.disconnected, "the export")
        assert client.portal is not None
        client.portal.call(service.tidy)
        assert service.documents() == []
        until(lambda: sites.records("a", "documents"), "the commit marker")
        (own,) = map(clients.received, sites.records("a", "documents"))
        said = dict(own.headers or ())
        foreign = own._replace(key=b"foreign", headers=(said | {SERVICE: b"another:0"}).items())
        # A store that was restored from a backup lacks it.
        lacking = own._replace(key=b"lacking", headers=(said | {"stream": b"kept"}).items())
        for topic, key, value, headers in route(router, [own, foreign, lacking], {}):
            if topic == "matched":
                sites.admin.send(sites.settings["a"].topic(topic), [(key, value)], headers=list(headers))
        until(lambda: service.document_number("kept", "lacking"), "the last document")
        assert {each.document_id for each in service.documents()} == {"foreign", "lacking"}


def test_a_file_is_exported_with_the_id_of_its_service_and_returns_as_a_duplicate(tmp_path, cluster):
    sites = Sites(tmp_path, cluster[0], [("a", "a")])
    (inbox := tmp_path / "inbox").mkdir()
    service = make_service(tmp_path, site=site_file(sites, "a"), streams={"shop": {"sources": [{"folder": inbox}]}})
    router = routing.Router("a", routing.Sites([("a", "a")]), Broker())
    router.broker.register("all", "/a")
    with client_of(service):
        until(lambda: service.stages.exported_up_to is not None and not service.stages.supervisor.disconnected, "Kafka")
        (inbox / "1.xml").write_text("<a/>")
        until(lambda: sites.records("a", "documents"), "the export")
        (exported,) = map(clients.received, sites.records("a", "documents"))
        assert exported.key == f"{service.stages.identity}/1.xml".encode()
        for topic, key, value, headers in route(router, [exported, exported._replace(key=b"other/1.xml")], {}):
            if topic == "matched":
                sites.admin.send(sites.settings["a"].topic(topic), [(key, value)], headers=list(headers), partition=0)
        until(lambda: service.document_number("shop", "other/1.xml"), "the other service's file")
        assert {each.document_id for each in service.documents()} == {"1.xml", "other/1.xml"}


def test_the_service_says_where_its_subscriptions_are_in_force(tmp_path, cluster):
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    a, b = (sites.prefix + name for name in "ab")
    with sites.running("a"), client_of(make_service(tmp_path, site=site_file(sites, "a"))) as client:
        with sites.running("b"):
            client.put("/v1/subscriptions/first", json={"query": "/first"}).raise_for_status()
            found = client.get("/v1/site?wait_seconds=60").json()
            (key,) = (each.key() for each in sites.records("a", "registrations"))
            assert key.decode().rpartition(":")[0] + ":" == f"subscription/{found.pop('prefix')}"
            assert found == {"site": a, "in_force": True, "not_in_force_at": [], "problem": None}
            assert "in force at all sites" in client.get("/health").text
            sites.publish("b", [Document("1", b"<first/>")])
            until(lambda: sites.matched("a") == ["1"], "the document")
        client.put("/v1/subscriptions/second", json={"query": "/second"}).raise_for_status()
        assert client.get("/v1/site").json()["in_force"] is False
        until(lambda: client.get("/v1/site").json()["not_in_force_at"] == [b], "the stopped site alone")
        assert f"not yet in force at {b}<" in client.get("/health").text


def test_a_transformation_that_is_edited_in_an_outage_gets_the_waiting_document(tmp_path, cluster):
    sites = Sites(tmp_path, cluster[0], [("a", "b")])
    order = f"<order><id>1</id><name>N</name><note>{'x' * 2000}</note></order>".encode()
    with sites.running("b"), client_of(make_service(tmp_path, site=site_file(sites, "a"))) as client:

        def subscribe(field):
            given = {"query": f"for $o in /order[{field}] return $o/{field}", "language": "xquery"}
            client.put("/v1/subscriptions/s", json=given).raise_for_status()
            until(lambda: [field in one["query"] for one in registered(sites, "a").values()] == [True], "its filter")

        with sites.running("a"):
            subscribe("id")
            until(lambda: client.get("/v1/site").json()["in_force"], "in force")
        sites.publish("b", [Document("1", order)])
        until(lambda: sites.records("b", f"link.{sites.prefix}a"), "the order waits")
        subscribe("name")
        with sites.running("a"):
            until(lambda: "<name>N</name>" in client.get("/v1/notifications").text, "the new result")
