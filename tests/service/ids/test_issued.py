"""Every origin gives the ids that the last release gave. tests/routing/test_issued_ids.py has those of Kafka."""

from __future__ import annotations

import asyncio
import json
import os
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pyarrow as pa
import pytest
from fastapi.testclient import TestClient

from sardonyx import Broker
from sardonyx.profiles import Profile
from sardonyx.service import create_app
from sardonyx.settings import Limits
from tests.service.conftest import client_of, soon
from tests.service.ids import cases as table
from tests.service.ids.cases import CASES, RETURNING, Step, outcome, rounds, service_of, steps, stream_of
from tests.support.containers import zipped
from tests.support.feeds import Site, atom, item, rss, serving
from tests.support.formats import SENT


def line(step: Step, **fields: str) -> dict[str, Any]:
    content = json.dumps({"payload": step.payload, **fields})
    return {"content": content, "headers": {"Content-Type": "application/x-ndjson"}}


def archive(step: Step) -> bytes:
    return zipped({"member.xml": step.payload.encode()})


REQUESTS: dict[str, Callable[[TestClient, str, Step], object]] = {
    "post": lambda client, path, step: client.post(path, content=step.payload),
    "post as a form with a time": lambda client, path, step: client.post(
        path,
        content=step.payload,
        params={"timestamp": SENT},
        headers={"Content-Type": "application/x-www-form-urlencoded"},
    ),
    "put": lambda client, path, step: client.put(f"{path}/{step.given}", content=step.payload),
    "line": lambda client, path, step: client.post(path, **line(step)),
    "line with id": lambda client, path, step: client.post(path, **line(step, document_id=step.given, timestamp=SENT)),
    "posted archive": lambda client, path, step: client.post(path, content=archive(step)),
    "put archive": lambda client, path, step: client.put(f"{path}/{step.given}", content=archive(step)),
}


def test_requests(tmp_path: Path) -> None:
    cases = CASES | RETURNING
    for current in rounds(cases):
        streams = {stream_of(origin, case): step.settings for origin in REQUESTS for case, step in current.items()}
        service = service_of(tmp_path, streams)
        with client_of(service) as client:
            for origin, send in REQUESTS.items():
                for case, step in current.items():
                    send(client, f"/v1/streams/{stream_of(origin, case)}/documents", step)
    service = service_of(tmp_path, {})
    found = {origin: {case: outcome(service, stream_of(origin, case)) for case in cases} for origin in REQUESTS}
    asyncio.run(service.close())
    table.assert_issued(found)


@pytest.mark.parametrize("origin", ["replay", "correction in the console"])
def test_dead_letters(tmp_path: Path, origin: str) -> None:
    """The payloads are refused whole, for their depth, and are published again once the limit is raised."""
    last = {stream_of(origin, case): own[-1].settings for case, own in CASES.items()}
    whole = {stream: {**settings, "unwrap": False} for stream, settings in last.items()}
    with client_of(service_of(tmp_path, whole, {"depth": 1})) as client:
        for case, own in CASES.items():
            for step in own:
                client.post(f"/v1/streams/{stream_of(origin, case)}/documents", content=step.payload)
    service = service_of(tmp_path, last)
    with client_of(service) as client:
        for letter in reversed(service.dead_letters(limit=1000)):
            if origin == "replay":
                client.post(f"/v1/dead-letters/{letter.number}")
            elif letter.document_id:
                form = {"do": "correct", "text": client.get(f"/dead-letters/{letter.number}/payload").text + " "}
                client.post(f"/dead-letters/{letter.number}", data=form, follow_redirects=False)
        table.assert_issued({origin: {case: outcome(service, stream_of(origin, case)) for case in CASES}})


class Sources:
    """Puts a payload where a source finds it. Each method returns the settings of that source."""

    def __init__(self, folder: Path, site: Site) -> None:
        self._folder, self._site, self._version = folder, site, 0

    def file(self, stream: str, step: Step) -> dict[str, Any]:
        return self._write(stream, "file.xml", step.payload.encode())

    def archive_in_folder(self, stream: str, step: Step) -> dict[str, Any]:
        return self._write(stream, "file.zip", archive(step))

    def record_in_folder(self, stream: str, step: Step) -> dict[str, Any]:
        root = re.findall(r"\w+", step.payload)[0]
        return self._write(stream, "dump.xml", f"<dump>{step.payload}</dump>".encode()) | {"record": root}

    def url(self, stream: str, step: Step) -> dict[str, Any]:
        return self._serve(stream, step.payload)

    def archive_at_url(self, stream: str, step: Step) -> dict[str, Any]:
        return self._serve(stream, archive(step))

    def link(self, stream: str, step: Step) -> dict[str, Any]:
        self._version += 1
        self._serve(f"{stream}/linked", step.payload)
        return self._serve(stream, rss(item(str(self._version), link=f"/{stream}/linked")))

    def inline(self, stream: str, step: Step) -> dict[str, Any]:
        return self._serve(stream, atom(f"<id>entry</id><content type='text/xml'>{step.payload}</content>"))

    def _write(self, stream: str, name: str, content: bytes) -> dict[str, Any]:
        self._version += 1
        file = self._folder / stream / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
        os.utime(file, (self._version, self._version))  # long ago, so that the source does not wait for more
        return {"folder": file.parent}

    def _serve(self, path: str, content: bytes | str) -> dict[str, Any]:
        self._site.put(f"/{path}", content)
        return {"feed": f"{self._site.url}/{path}"}


async def poll_once(folder: Path, streams: Mapping[str, Any]) -> None:
    """Run a service until it has looked at each source."""
    service, start = service_of(folder, streams), datetime.now(UTC)
    app = create_app(service)
    async with app.router.lifespan_context(app):
        await soon(
            lambda: {each.stream for each in service.sources() if (each.checked_at or start) > start} >= {*streams}
        )


async def polled(folder: Path, tables: Mapping[str, Mapping[str, list[Step]]]) -> dict[str, dict[str, str]]:
    """The outcomes of the cases of each origin, which is named by a method of `Sources`."""
    cases = {(origin, case): own for origin, each in tables.items() for case, own in each.items()}
    async with serving() as site:
        sources = Sources(folder, site)
        for current in rounds(cases):
            streams = {}
            for (origin, case), step in current.items():
                stream = stream_of(origin, case)
                source = getattr(sources, origin.replace(" ", "_"))(stream, step)
                streams[stream] = {**step.settings, "sources": [{**source, "every_seconds": 1}]}
            await poll_once(folder, streams)
    service = service_of(folder, {})
    found = {
        origin: {case: outcome(service, stream_of(origin, case), site.url) for case in each}
        for origin, each in tables.items()
    }
    await service.close()
    return found


DATED = "<pubDate>Mon, 02 Mar 2026 08:00:00 GMT</pubDate>"
FEEDS = {
    "entries": steps(rss(item("2", more=DATED), item("1")), profile="rss"),
    "entries, no profile": steps(rss(item("2", more=DATED), item("1"))),
    "entries, other profile": steps(atom("<id>1</id><title>A</title>"), profile="rss"),
    "entry without id": steps(rss("<item><title>A</title></item>"), profile="rss"),
    "entry, id of 990 bytes": steps(rss(item("x" * 990)), profile="rss"),
    "entry, changed": steps(rss(item("1")), rss(item("1", "B")), profile="rss"),
    "entry, feed changed": steps(rss(item("1")), rss(item("1"), title="Others"), profile="rss"),
}


def test_feeds_and_folders(tmp_path: Path) -> None:
    with_profile = {case: own for case, own in CASES.items() if all(step.settings for step in own)}
    tables = dict.fromkeys(["file", "archive in folder", "record in folder", "archive at url"], CASES)
    tables |= {"url": CASES | FEEDS, "link": with_profile, "inline": with_profile}
    table.assert_issued(asyncio.run(polled(tmp_path, tables)))


@pytest.mark.parametrize("origin", ["file", "archive in folder", "url"])
def test_a_source_that_returns_to_earlier_content(tmp_path: Path, origin: str) -> None:
    table.assert_issued(asyncio.run(polled(tmp_path, {origin: RETURNING})))


def test_the_prefilter_leaves_stated_ids_to_the_service() -> None:
    """A record without a key is named by the service. The others keep the id of Spark's source."""
    task = pytest.importorskip("sardonyx.spark.pipeline.prefilter.task")
    broker = Broker()
    broker.register_many([(f"{task.WANTED}all", "/*")])
    reference = SimpleNamespace(index=lambda: broker.index, limits=Limits().model_dump(), unpacking={})

    def stated_id(step: Step) -> str:
        naming = Profile.load(step.settings["profile"]).model_dump() if step.settings else None
        columns = pa.array([step.payload]), pa.array(["file.xml"]), pa.array(["stream"])
        (rows,) = task.WantedTask(reference, [], Limits(), naming)([columns])
        return table.abridged(rows[0]["stated_id"].as_py() or "")

    table.assert_issued({"prefilter": {case: stated_id(own[-1]) for case, own in CASES.items()}})
