"""Writes a service that owes notifications and remembers its sources, and how the release continues from it.

In the repository's root, with the Python of the release: `python -m tests.releases.writers.backlogs FOLDER URL`.
URL names an empty database of a new PostgreSQL server, whose `pg_dump` is on the path. The server stamps some rows, so
its clock must stand at the start of the simulated time: run it with `faketime -f '2025-05-01 00:00:00'`, in UTC.

The service runs once on SQLite, and once in PostgreSQL's schema `public`. It has the default settings, apart from
`keep_days` in two streams. Its documents are from feeds, folders, `sardonyx publish` and HTTP requests. The operator's
endpoint is paused, and a tenant's endpoint, which is within `allowed_networks`, is failing. One join is paused, and the
store also has the queries of `doubtful.py`.
"""

import contextlib
import json
import os
import socket
import sys
import tempfile
import threading
from collections.abc import Iterator
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

import uvicorn
from click.testing import CliRunner

from sardonyx.cli import main as command_line
from sardonyx.service import ServiceSettings
from tests.releases.archives import extract, pack, write_lists
from tests.releases.stores import replace_in_store
from tests.releases.writers import doubtful
from tests.releases.writers.invoices import Session, serving, ubl, wait_for_replay
from tests.releases.writers.service import wait_until
from tests.releases.writers.spark import ROOT, START_S
from tests.releases.writers.sql import dump
from tests.service.tenants.conftest import ROOMY
from tests.support.databases import Database, empty_database, sql
from tests.support.feeds import item, rss

RESUMED_S = 200
"""So many seconds after `START`, and soon after its stop, the service continues."""
UNSHIPPED = "shop/order[id->a] NOT FOLLOWED BY{a = b, 2 min} depot/ship[id->b]"
SUBSCRIPTIONS = {
    "all": {"query": "/*", "endpoint": "desk"},
    "numbers": {"query": "for $o in /order return $o/id", "language": "xquery", "endpoint": "desk"},
    "shipped": {"query": UNSHIPPED.replace("NOT ", "").replace("2 min", "1 h"), "language": "xscl", "endpoint": "desk"},
    "unshipped": {"query": UNSHIPPED, "language": "xscl", "endpoint": "desk"},
    "paused": {"query": UNSHIPPED, "language": "xscl"},
    "unshipped for long": {"query": UNSHIPPED.replace("2 min", "60 d"), "language": "xscl"},
    "unanswered invoices": {"query": "invoices/* NOT FOLLOWED BY{30 d} invoices/answer", "language": "xscl"},
}
"""The operator's."""
FILES = {
    "inbox/a.xml": "<memo>a</memo>",
    "inbox/day 1/a.xml": "<memo>a of day 1</memo>",
    "inbox/b.xml": "<memo>b, corrected</memo>",
    "dumps/sales.xml": "<sales><sale>1</sale><sale>1</sale><sale>2</sale></sales>",
    "outbox/1.xml": "<letter>1</letter>",
    "outbox/2.xml": "<letter>2</letter>",
    "outbox/copy of 2.xml": "<letter>2</letter>",
    "named/3.xml": "<letter>3</letter>",
    "letters.xml": "<letters><letter>4</letter><letter>4</letter><letter>5</letter></letters>",
}
"""When the service stops. The first two folders are sources, and `COMMANDS` publish the other files."""
COMMANDS = [["outbox"], ["--ids", "names", "named"], ["--record", "letter", "letters.xml"]]
ENTRIES = [item("1", "Bridge open"), item("2", "Market")]
PAGES = {"/news": rss(*ENTRIES), "/roads": "<roads><road>A closed</road><road>B open</road></roads>"}
"""When the service stops. Before, entry 1 and road A had another text, and the feed had an entry 3."""


class Site(ThreadingHTTPServer):
    """Serves pages, also as a proxy, and receives webhooks."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.pages = dict(PAGES)
        self.failing: set[str] = set()
        """The paths of the webhooks that answer with an error."""
        self.failures = 0
        self.received: list[list[Any]] = []


class _Handler(BaseHTTPRequestHandler):
    server: Site

    def do_GET(self) -> None:
        self._answer(200, self.server.pages[urlsplit(self.path).path].encode())

    def do_POST(self) -> None:
        path, body = urlsplit(self.path).path, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if path in self.server.failing:
            self.server.failures += 1
            self._answer(503)
        else:
            self.server.received += [[path, *_row(each)] for each in body["data"]]
            self._answer(200)

    def _answer(self, status: int, body: bytes = b"") -> None:
        self.send_response(status)
        self.send_header("Content-Type", "text/xml")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_arguments: object) -> None:
        pass


@contextlib.contextmanager
def _site() -> Iterator[Site]:
    with Site() as site:
        threading.Thread(target=site.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield site
        finally:
            site.shutdown()


def settings_of(
    folder: Path, url: str | None, feeds_address: str, site: Site, *, grants: bool = True
) -> ServiceSettings:
    """The feeds keep the address that they had in the release, for which the `site` answers as a proxy."""
    proxy = {} if feeds_address == site.address else {"proxy": f"http://{site.address}"}
    streams = {
        "news": {"profile": "rss", "sources": [{"feed": f"http://{feeds_address}/news", **proxy}]},
        "roads": {"sources": [{"feed": f"http://{feeds_address}/roads", "record": "road", **proxy}]},
        "memos": {"sources": [{"folder": folder / "inbox"}], "keep_days": 30},
        "sales": {"sources": [{"folder": folder / "dumps", "record": "sale"}]},
        "invoices": {"profile": "ubl"},
        "shop": {},
        "depot": {"keep_days": None},
    }
    settings = {"allowed_networks": ["127.0.0.0/8"], "quotas": ROOMY}
    if grants and "tenant_networks" in ServiceSettings.model_fields:
        settings["tenant_networks"] = ["127.0.0.1/32"]
    return ServiceSettings(data=folder / "data", store=url, streams=streams, **settings)


def put(folder: Path, files: dict[str, str], seconds: int = 0) -> None:
    """Write files whose modification times are so many seconds after `START_S`."""
    for name, text in files.items():
        (file := folder / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        os.utime(file, (START_S + seconds,) * 2)


def poll(session: Session) -> None:
    """Read every source once."""
    session.step()
    for runner in session.runners.values():
        session.client.portal.call(runner.read)


def run_commands(session: Session, folder: Path) -> None:
    """Run `sardonyx publish` with each of the `COMMANDS`."""
    server = uvicorn.Server(uvicorn.Config(session.client.app, lifespan="off", log_config=None))
    with socket.create_server(("127.0.0.1", 0)) as listener, contextlib.chdir(folder):
        options = ["--stream", "letters", "--url", f"http://127.0.0.1:{listener.getsockname()[1]}"]
        running = session.client.portal.start_task_soon(server.serve, [listener])
        try:
            for arguments in COMMANDS:
                environment = {"SARDONYX_API_KEY": session.operator.key}
                result = CliRunner().invoke(command_line, ["publish", *options, *arguments], env=environment)
                assert result.exit_code == 0, result.output
        finally:
            server.should_exit = True
            running.result()


def _post_with_key(session: Session) -> None:
    session.operator.ok("POST", "/v1/streams/shop/documents", "<door>open</door>", headers={"Idempotency-Key": "first"})


def _subscribe(session: Session, site: Site, keys: dict[str, str]) -> None:
    operator = session.operator
    operator.ok("PUT", "/v1/endpoints/desk", {"url": f"http://ana:password@{site.address}/desk?token=token"})
    for name, fields in SUBSCRIPTIONS.items():
        operator.subscribe(name, **fields)
    for each in doubtful.SUBSCRIPTIONS:
        operator.subscribe(quote(each.subscription_id), each.query, language=each.language, stream=each.stream)
    operator.ok("PUT", "/v1/tenants/acme", {"streams": ["shop", "depot"]})
    key = {"name": "app", "tenant": "acme", "scopes": ["admin"]}
    keys["acme"] = session.tenant.key = operator.ok("POST", "/v1/keys", key)["key"]
    session.tenant.ok("PUT", "/v1/endpoints/hook", {"url": f"http://{site.address}/acme"})
    session.tenant.subscribe("orders", "/order", stream="shop", endpoint="hook")
    session.tenant.subscribe("unshipped", UNSHIPPED, language="xscl", endpoint="hook")


def _order(session: Session, number: int) -> None:
    session.publish("shop", str(number), f"<order><id>{number}</id></order>")


def _ship(session: Session, number: int) -> None:
    """A shipment has the id of its order, in another stream."""
    session.publish("depot", str(number), f"<ship><id>{number}</id></ship>")


def fill(folder: Path, url: str | None) -> None:
    """Order 1 is shipped, order 2 has just been reported, and orders 3 and 4 are open."""
    keys: dict[str, str] = {}
    with (
        _site() as site,
        serving(folder / "data", keys, 0, settings_of(folder, url, site.address, site)) as session,
    ):
        _subscribe(session, site, keys)
        site.pages["/news"] = rss(item("1", "Bridge closed"), ENTRIES[1], item("3", "Concert"))
        site.pages["/roads"] = PAGES["/roads"].replace("A closed", "A open")
        put(folder, FILES)
        put(folder, {"inbox/b.xml": "<memo>b</memo>", "inbox/gone.xml": "<memo>gone</memo>"}, -60)
        poll(session)
        _order(session, 1)
        session.wait_for_mail()

        session.operator.ok("POST", "/v1/endpoints/desk/pause")
        site.failing.add("/acme")
        site.pages = PAGES
        put(folder, FILES)
        (folder / "inbox/gone.xml").unlink()
        poll(session)
        run_commands(session, folder)
        _post_with_key(session)
        session.operator.ok("POST", "/v1/streams/shop/documents", "<door>closed</door>")
        session.operator.publish("invoices", "R-1", ubl("R-1", "Mill", "10.00"))
        _ship(session, 1)
        _order(session, 2)
        for _ in range(10):
            session.step()
        _order(session, 3)
        session.operator.ok("POST", "/v1/subscriptions/paused/pause")
        _order(session, 4)
        while not session.operator.told("unshipped"):
            session.step()
        wait_until(lambda: site.failures)
    (folder / "keys.json").write_text(json.dumps(keys | {"address": site.address}))
    for name in FILES:
        (folder / name).unlink()


def _row(notification: dict[str, Any]) -> list[Any]:
    return [notification[field] for field in ("subscription_id", "stream", "document_id", "notification_id")]


def _notifications(session: Session) -> list[list[Any]]:
    """Those of the operator and of the tenant, without the notices."""
    rows = session.operator.get("/v1/notifications?limit=1000")
    return sorted(_row(each) for each in rows if "notices" not in each["stream"])


def _documents(session: Session) -> set[tuple[str, str]]:
    return {(each["stream"], each["document_id"]) for each in session.operator.get("/v1/documents?limit=1000")}


def _send_all_again(session: Session, folder: Path) -> None:
    poll(session)
    run_commands(session, folder)
    _post_with_key(session)


def _let_deadlines_pass(session: Session) -> None:
    """Order 3 is shipped in time."""
    _ship(session, 3)
    session.operator.ok("POST", "/v1/subscriptions/paused/resume")
    wait_for_replay(session, "paused")
    for _ in range(100):  # so long that all of the downtime could pass again
        session.step()
        if not any(map(session.pending, ("unshipped", "paused", "@acme:unshipped"))):
            break


def _send_new_documents(session: Session, folder: Path, site: Site) -> None:
    site.pages["/news"] = rss(item("4", "Fair"), *ENTRIES)
    site.pages["/roads"] = PAGES["/roads"].replace("B open", "B closed")
    sales = FILES["dumps/sales.xml"].replace("</sales>", "<sale>3</sale></sales>")
    put(folder, {"inbox/c.xml": "<memo>c</memo>", "dumps/sales.xml": sales, "outbox/6.xml": "<letter>6</letter>"}, 60)
    _send_all_again(session, folder)


def _continue(session: Session, folder: Path, site: Site) -> dict[str, list[Any]]:
    added = {"stored": _notifications(session)}

    def record(step: str) -> None:
        earlier = [row for rows in added.values() for row in rows]
        added[step] = [row for row in _notifications(session) if row not in earlier]

    absences = ("unshipped", "@acme:unshipped", "unshipped for long", "unanswered invoices")
    open_requests = sorted(
        [name, each["documents"], each["due"]] for name in absences for each in session.pending(name)
    )
    documents = _documents(session)
    _send_all_again(session, folder)
    record("after the same input")
    repeated = sorted(list(each) for each in _documents(session) - documents if each[0] != "notices")
    _let_deadlines_pass(session)
    record("after the deadlines")
    session.operator.ok("POST", "/v1/endpoints/desk/resume", {})
    session.client.portal.call(session.service.clock.move, timedelta(hours=1))  # the tenant's endpoint is tried again
    session.wait_for_mail()
    delivered = sorted(site.received)
    _send_new_documents(session, folder, site)
    record("after new documents")
    session.operator.ok("DELETE", "/v1/subscriptions/all")
    for document in doubtful.DOCUMENTS:
        session.publish(doubtful.STREAM, document.document_id, document.payload)
    record("of the doubtful queries")
    session.wait_for_mail()
    return {f"notifications {step}": rows for step, rows in added.items()} | {
        "open requests": open_requests,
        "published again": repeated,
        "delivered": delivered,
        "subscriptions": session.rules(),
        "dead letters": session.operator.get("/v1/dead-letters"),
    }


@contextlib.contextmanager
def resumed(folder: Path, url: str | None, *, grants: bool = True) -> Iterator[tuple[Session, Site]]:
    """The service of an extracted fixture, with its files. For the dump, `url` names an empty database."""
    keys = json.loads((folder / "keys.json").read_text())
    store: Database = url or folder / "data" / "sardonyx.db"
    if url:
        sql(url, (folder / "postgresql.sql").read_text())
    replace_in_store(store, ROOT, str(folder))
    put(folder, FILES)
    with _site() as site:
        replace_in_store(store, keys["address"], site.address, only_table="endpoint")
        assert all(site.address in endpoint for (endpoint,) in sql(store, "SELECT url FROM endpoint"))
        settings = settings_of(folder, url, keys["address"], site, grants=grants)
        with serving(folder / "data", keys, RESUMED_S, settings) as session:
            yield session, site


def resume(folder: Path, url: str | None) -> dict[str, list[Any]]:
    """Returns the stored notifications, the notifications that each step adds, and the webhooks for the backlog."""
    with resumed(folder, url) as (session, site):
        return _continue(session, folder, site)


def main(target: Path, url: str) -> None:
    for name, store in {"sqlite": None, "postgresql": url}.items():
        with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
            fill(folder := Path(first), store)
            replace_in_store(store or folder / "data" / "sardonyx.db", first, ROOT)
            if store:
                (folder / "postgresql.sql").write_bytes(dump(store))
            pack(folder, archive := target / f"{name}.tar.xz")
            extract(archive, Path(second))
            write_lists(resume(Path(second), store and empty_database(store)), target / f"{name}.json")


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute(), sys.argv[2])
