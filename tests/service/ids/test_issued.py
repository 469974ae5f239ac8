"""Every origin gives the ids that the last release gave. tests/routing/test_issued_ids.py has those of Kafka."""

from __future__ import annotations

import asyncio
import json
import os
import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from fastapi.testclient import TestClient

from sardonyx.inputs.messages import NAME, MessageReader
from sardonyx.publishing.identity import has_stated_id
from sardonyx.publishing.intake.policy import MESSAGES
from sardonyx.service import Service, create_app
from tests.service.conftest import client_of, make
from tests.service.ids.cases import (
    CASES,
    RETURNING,
    Step,
    abridged,
    assert_issued,
    outcomes,
    rounds,
    service_of,
    steps,
    stream_of,
)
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
    """Only a stream without events names documents by their hashes."""
    for current in rounds(CASES):
        streams = {
            stream_of(origin, case): {**step.settings, "events": False}
            for origin in REQUESTS
            for case, step in current.items()
        }
        service = service_of(tmp_path, streams)
        with client_of(service) as client:
            for origin, send in REQUESTS.items():
                for case, step in current.items():
                    send(client, f"/v1/streams/{stream_of(origin, case)}/documents", step)
            found = outcomes(service)
    assert_issued(found, dict.fromkeys(REQUESTS, CASES))


def test_dead_letters(tmp_path: Path) -> None:
    """The payloads are refused whole, for their depth, and are published again once the limit is raised."""
    origins = ("replay", "correction in the console")
    cases = {stream_of(origin, case): own for origin in origins for case, own in CASES.items()}
    whole = {stream: {**own[-1].settings, "unwrap": False, "events": False} for stream, own in cases.items()}
    with client_of(service_of(tmp_path, whole, {"depth": 1})) as client:
        for stream, own in cases.items():
            for step in own:
                client.post(f"/v1/streams/{stream}/documents", content=step.payload)
    service = service_of(tmp_path, {stream: own[-1].settings for stream, own in cases.items()})
    with client_of(service) as client:
        for letter in reversed([each for each in service.dead_letters(limit=1000) if each.document_id]):
            if str(letter.stream).startswith("replay"):
                client.post(f"/v1/dead-letters/{letter.number}")
            else:
                form = {"do": "correct", "text": client.get(f"/dead-letters/{letter.number}/payload").text + " "}
                client.post(f"/dead-letters/{letter.number}", data=form, follow_redirects=False)
        assert_issued(outcomes(service), dict.fromkeys(origins, CASES))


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
        return {"folder": file.parent, "every_seconds": 2}

    def _serve(self, path: str, content: bytes | str) -> dict[str, Any]:
        self._site.put(f"/{path}", content)
        return {"feed": f"{self._site.url}/{path}", "every_seconds": 2}


async def poll_once(service: Service, url: str) -> Mapping[str | None, str]:
    """Run a service until it has looked at each source; returns the `outcomes`."""
    app, start = create_app(service), datetime.now(UTC)
    async with app.router.lifespan_context(app), asyncio.timeout(120):
        waiting = set(service.settings.streams)
        while waiting:
            await asyncio.sleep(0.1)
            waiting -= {each.stream for each in service.sources() if (each.checked_at or start) > start}
        return outcomes(service, url)


async def check_sources(folder: Path, tables: Mapping[str, Mapping[str, list[Step]]]) -> None:
    """Each origin is named by a method of `Sources`, and has its table of cases."""
    cases = {(origin, case): own for origin, each in tables.items() for case, own in each.items()}
    async with serving() as site:
        sources = Sources(folder, site)
        for current in rounds(cases):
            streams = {}
            for (origin, case), step in current.items():
                stream = stream_of(origin, case)
                source = getattr(sources, origin.replace(" ", "_"))(stream, step)
                streams[stream] = {**step.settings, "sources": [source]}
            found = await poll_once(service_of(folder, streams), site.url)
    assert_issued(found, tables)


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
    asyncio.run(check_sources(tmp_path, tables))


@pytest.mark.parametrize("origin", ["file", "archive in folder", "url"])
def test_a_source_that_returns_to_earlier_content(tmp_path: Path, origin: str) -> None:
    asyncio.run(check_sources(tmp_path, {origin: RETURNING}))


def test_the_prefilter_leaves_stated_ids_to_the_service(tmp_path: Path) -> None:
    """The first id that a forwarded message states. The other messages keep the id of Spark's source."""
    last = {stream_of("prefilter", case): own[-1] for case, own in CASES.items()}
    service = make(tmp_path, streams={name: {"profile": step.settings.get("profile")} for name, step in last.items()})

    def stated_id(stream: str) -> str:
        message = MessageReader().read(last[stream].payload, {NAME: "file.xml"}, "wanted-0-0").message
        documents = service.intake.documents(message, stream, MESSAGES)
        assert all(has_stated_id(each) or each.document_id.startswith("file.xml") for each in documents)
        return abridged(next((each.facts.document_id for each in documents if has_stated_id(each)), ""))

    assert_issued({stream: stated_id(stream) for stream in last}, {"prefilter": CASES})
    service.store.close()
