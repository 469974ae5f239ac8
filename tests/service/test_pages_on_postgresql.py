"""The console and the sources work on PostgreSQL as on SQLite."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from fastapi.testclient import TestClient

from sardonyx.profiles import Profile
from sardonyx.service import create_app
from sardonyx.service.sources.memory import Memory
from sardonyx.store import Store, sources
from tests.service.conftest import make
from tests.support.feeds import folder_poller

CAP = Profile.load("cap")
PATHS = (
    "/",
    "/health",
    "/sources",
    "/try?stream=alerts",
    "/live",
    "/subscriptions?q=sever",
    "/endpoints",
    "/dead-letters",
    "/documents/1",
)


def test_every_page_and_a_folder(database: str, tmp_path: Path) -> None:
    folder = tmp_path / "in"
    folder.mkdir()
    alerts = {"profile": "cap", "sources": [{"folder": folder}]}
    service = make(tmp_path, store=database, schema="sardonyx", streams={"alerts": alerts})
    key = (service.settings.data / "key").read_text().strip()
    with TestClient(create_app(service), headers={"Authorization": f"Bearer {key}"}) as client:
        fields = {"do": "save", "stream": "alerts", "query": "//cap:severity", "subscription_id": "severity"}
        assert client.post("/try", data={**fields, "area": "47.6,9.3 20"}).status_code == 200
        for sample in CAP.samples():
            (folder / sample).write_bytes(CAP.sample(sample))
        reader = folder_poller(service, "alerts", folder)
        assert client.portal is not None
        for _ in range(3):
            client.portal.call(reader.runner.poll_now)
        documents = service.documents()
        assert len(documents) == len(CAP.samples())
        # One is in the area, one cancels it, and one says none.
        assert sorted(each.document_id for each in documents if each.notifications) == [
            "morven-2026-0412",
            "morven-2026-0413",
            "morven-test-2026-05",
        ]
        assert Memory(service.store, service.clock, str(folder), "alerts").items.keys() == set(CAP.samples())
        for path in PATHS:
            assert client.get(path).status_code == 200, path


def test_threads_that_open_a_new_source_at_once_share_its_row(database):
    with Store(database) as store, ThreadPoolExecutor(4) as pool:
        names = [str(number) for number in range(30) for _ in range(4)]
        assert [row.source_id for row, _ in pool.map(lambda name: sources.load(store, name, "s"), names)] == names
