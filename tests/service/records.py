"""The same records through every kind of source, and the state that a source shows."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import json
import os
import re
from contextlib import aclosing

from fastapi.testclient import TestClient

from sardonyx import Subscription
from sardonyx.inputs.messages import Message
from sardonyx.service import create_app
from sardonyx.service.connectors.feed.source import FeedSettings
from sardonyx.service.connectors.folder import FolderSettings
from sardonyx.service.contracts.sources import MessageBatch, Source, SourceSettings
from tests.service.clock import SimulatedClock
from tests.service.conftest import make
from tests.support.databases import sql
from tests.support.feeds import Poller, serving, stored

KINDS = ["feed", "folder", "queue"]
WAITING = []


class Queue(Source):
    async def batches(self):
        yield MessageBatch([WAITING.pop()])


class QueueSettings(SourceSettings, frozen=True):
    name = property(lambda _: "queue")
    poll_seconds = property(lambda _: 1)

    def source(self, _context):
        return Queue()


def deliver(tmp_path, kind, payloads, query="/*", is_renamed=False, broker=None, after=None, profile=None, **options):
    """After each payload, the documents that have notified; and in the end the dead letters.

    `after` is awaited with the service after each payload.
    """
    (folder := tmp_path / "in").mkdir()

    clock, streams = (None, {}) if after is None else (SimulatedClock(), {"s": {"keep_days": 30}})
    streams = streams if profile is None else {"s": {"profile": profile}}

    async def run():
        service, notified, last = make(tmp_path, clock, broker=broker or {}, streams=streams), [], 0
        service.register(Subscription("s", query, "xpath3"))
        async with serving() as site, aclosing(service.stages.supervisor.shared):
            given = {"feed": {"feed": site.url}, "folder": {"folder": folder}, "queue": {}}[kind]
            settings = {"feed": FeedSettings, "folder": FolderSettings, "queue": QueueSettings}[kind]
            poller = Poller(service, "s", settings(**given, **options))
            for number, payload in enumerate(payloads):
                site.put("/", payload)
                WAITING[:] = [Message(payload, f"m{number}")]
                (file := folder / f"{number if is_renamed else 0}.xml").write_bytes(payload)
                os.utime(file, (number, number))
                await poller.look()
                await service.write_batches()
                matched = {each.document_id for _, each in service.store.notifications(limit=1000)}
                found = [each.number for each in stored(service) if each.document_id in matched]
                notified.append([service.document(each).payload for each in found if each > last])
                last = max([last, *found])
                if after is not None:
                    await after(service)
        letters = [each.kind for each in service.dead_letters()]
        await service.close()
        return notified, letters

    return asyncio.run(run())


def forget_summaries(tmp_path):
    """Up to release 0.7.0, the store did not say which snapshot of a source was the previous one."""
    sql(tmp_path / "data" / "sardonyx.db", "DELETE FROM sardonyx_seen WHERE digest = 0")


def snapshot(minute, *records):
    return b"<payload><time>10:0%d</time>%s</payload>" % (minute, b"".join(records))


ONE, TWO, THREE, CHANGED = (b"<situation n='%s'/>" % name for name in (b"1", b"2", b"3", b"1 cleared"))


def announcement(url, content=None, name=None):
    properties = {"data_id": name or url.rpartition("/")[2], "pubtime": "T1"}
    if content is not None:
        properties["integrity"] = {
            "method": "sha512",
            "value": base64.b64encode(hashlib.sha512(content).digest()).decode(),
        }
    return json.dumps({"properties": properties, "links": [{"rel": "canonical", "href": url}]}).encode()


def shown(service):
    """The console's text on the source, without its name."""
    client = TestClient(create_app(service))
    client.get("/sign-in", params={"code": service.keys.sign_in_code()})
    text = re.search(r'<ul id="followed" class="sources">(.*?)</ul>', client.get("/sources").text, re.DOTALL)[1]
    return " ".join(re.sub(r'"(name|hidden)">[^<]*', ">", text).split())
