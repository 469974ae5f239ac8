"""Writes a release's SQL fixtures. Run it with that release's Python:

    python sql.py FOLDER URL

URL names an empty database of a new PostgreSQL server, whose `pg_dump` is on the path.
"""

from __future__ import annotations

import asyncio
import json
import lzma
import subprocess
import sys
import tempfile
from contextlib import closing
from datetime import timedelta
from pathlib import Path

import psycopg
from aiohttp import web

from sardonyx import Document, Subscription
from sardonyx.relational import Matcher, install, listen
from sardonyx.service import Service, ServiceSettings
from sardonyx.store import Delivery, Store

SUBSCRIPTIONS = [
    Subscription("big", "/order[@total > 100]"),
    Subscription("open", "/order[not(paid)]"),
    Subscription("swiss", "//c:country[. = 'CH']", namespaces={"c": "urn:customer"}),
    Subscription("shop", "/order", stream="shop"),
    Subscription("removed", "/order"),
]
ORDER = '<order total="250"><country xmlns="urn:customer">CH</country></order>'


def insert(name: str) -> str:
    """The statement that publishes `ORDER` under an id."""
    return f"INSERT INTO document (document_id, stream, payload) VALUES ('{name}', 'shop', '{ORDER}')"


def dump(url: str) -> bytes:
    """A database as SQL statements, without commands for psql."""
    script = subprocess.run(["pg_dump", "--no-owner", "--inserts", url], check=True, capture_output=True).stdout
    return b"\n".join(line for line in script.split(b"\n") if not line.startswith(b"\\"))


def register(store: Store) -> None:
    """Register `SUBSCRIPTIONS` and a subscription with a delay, and remove one."""
    store.register_many(SUBSCRIPTIONS)
    store.register_many([("late", "/order")], delay=timedelta(microseconds=1))
    store.unregister("removed")


def _write_files(folder: Path, work: Path) -> list[str]:
    with Store(work / "store.db") as store:
        register(store)
        for name, database in (("o1", None), ("o2", work / "copy.duckdb")):
            with closing(Matcher(store, database)) as matcher:
                store.publish([Document(name, ORDER, "shop"), Document(f"bad-{name}", "<order>")], matcher)
        ids = [each.notification_id for _, each in store.notifications()]
    for name in ("store.db", "copy.duckdb"):
        (folder / f"{name}.xz").write_bytes(lzma.compress((work / name).read_bytes()))
    return ids


async def _deliver_one(url: str, work: Path) -> None:
    from sardonyx.service import endpoints  # where the release has it

    async def accept(_request: web.BaseRequest) -> web.Response:
        return web.Response(status=204)

    receiver = await asyncio.get_running_loop().create_server(web.Server(accept), "127.0.0.1", 0)
    service = Service(ServiceSettings(data=work / "data", store=url, allowed_networks=["127.0.0.0/8"]))
    await service.start()
    await endpoints.put(service, "hook", f"http://127.0.0.1:{receiver.sockets[0].getsockname()[1]}/")
    service.register(Subscription("hooked", "/order"), Delivery(endpoint="hook"))
    await service.publish(Document("delivered", ORDER))
    while not service.endpoint("hook").cursor:
        await asyncio.sleep(0.05)
    await service.close()
    receiver.close()


def _write_postgresql(folder: Path, url: str, work: Path) -> list[object]:
    asyncio.run(_deliver_one(url, work))
    with Store(url) as store:
        register(store)
        install(store)
        # The older transaction draws the greater numbers.
        with psycopg.connect(url, autocommit=True) as newer:
            with psycopg.connect(url) as older:
                older.execute("SELECT pg_current_xact_id()")
                newer.execute(insert("o1"))
                older.execute(insert("o2"))
            newer.execute(insert("o3"))
            newer.execute("INSERT INTO document (document_id, payload) VALUES ('bad', '<order>')")
        heard: list[object] = [[position, each.notification_id] for position, each in listen(store, timeout=1)]
    (folder / "postgresql.sql.xz").write_bytes(lzma.compress(dump(url)))
    return heard


if __name__ == "__main__":
    target = Path(sys.argv[1])
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        expected = {
            "sqlite": _write_files(target, Path(temporary)),
            "listen": _write_postgresql(target, sys.argv[2], Path(temporary)),
        }
    (target / "expected.json").write_text(json.dumps(expected) + "\n")
