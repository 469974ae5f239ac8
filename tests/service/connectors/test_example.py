"""The connector of `examples/connector` is installed as a package of its own, and works as source and as channel."""

import ast
import json
import os
import shutil
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from urllib.request import Request, urlopen

import pytest
import yaml

from sardonyx.service import contracts
from tests.service.process import Process, serving
from tests.support import manual

QUEUE = "CREATE TABLE queue (id INTEGER PRIMARY KEY AUTOINCREMENT, body)"


@pytest.fixture
def example(repository: Path) -> Path:
    return repository / "examples" / "connector"


def execute(file: Path | str, statement: str, *values: object) -> list[tuple]:
    with closing(sqlite3.connect(file, timeout=30)) as connection, connection:
        return connection.execute(statement, values).fetchall()


def until(is_true: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not is_true():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def call(service: Process, path: str, fields: object = None) -> str:
    body, method = (None, "GET") if fields is None else (json.dumps(fields).encode(), "PUT")
    headers = {**service.headers, "Content-Type": "application/json"}
    with urlopen(Request(service.url + path, body, headers, method=method)) as response:
        return response.read().decode()


def test_an_installed_connector_is_source_and_channel(example, tmp_path, monkeypatch):
    shutil.copytree(example, tmp_path / "package")
    install = "-m pip install --quiet --no-index --no-build-isolation --disable-pip-version-check --target"
    subprocess.run([sys.executable, *install.split(), tmp_path / "installed", tmp_path / "package"], check=True)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "installed"), prepend=os.pathsep)
    monkeypatch.chdir(tmp_path)
    execute("inbox.db", QUEUE)
    store = tmp_path / "service" / "data" / "sardonyx.db"

    def ids() -> list[str]:
        return [name for (name,) in execute(store, "SELECT document_id FROM document WHERE stream = 'orders'")]

    def waiting() -> int:
        return len(execute("inbox.db", "SELECT id FROM queue"))

    with serving(tmp_path / "service", **yaml.safe_load((example / "service.yaml").read_text())) as service:
        call(service, "/v1/endpoints/warehouse", {"channel": "outbox"})
        call(service, "/v1/subscriptions/large", {"query": "/order[@total > 100]", "endpoint": "warehouse"})

        # While the store takes no document, nothing is acknowledged.
        execute(store, "CREATE TRIGGER away BEFORE INSERT ON document BEGIN INSERT INTO missing VALUES (1); END")
        execute(
            "inbox.db", "INSERT INTO queue (body) VALUES (?), (?), (?)", "<order total='250'/>", "<torn", "<order/>"
        )
        until(lambda: "no such table" in call(service, "/sources"))
        assert (ids(), waiting()) == ([], 3)

        # While the acknowledgement fails, the batch comes again, and is not published twice.
        execute("inbox.db", "CREATE TRIGGER kept BEFORE DELETE ON queue BEGIN SELECT RAISE(ABORT, 'read-only'); END")
        execute(store, "DROP TRIGGER away")
        until(lambda: "inbox.db: read-only" in call(service, "/sources"))
        assert (sorted(ids()), waiting()) == (["inbox-1", "inbox-3"], 3)
        execute("inbox.db", "DROP TRIGGER kept")
        until(lambda: not waiting())
        assert sorted(ids()) == ["inbox-1", "inbox-3"]
        assert execute(store, "SELECT document_id, kind FROM dead_letter") == [("inbox-2", "not_well_formed")]
        until(lambda: 'timestamp_seconds{source="sqlite_queue:inbox.db"} 1' in call(service, "/metrics"))

        # The channel's file is missing at first, so the notification is sent again.
        until(lambda: "unable to open database file" in call(service, "/v1/endpoints/warehouse/attempts"))
        execute("outbox.db", QUEUE)
        until(lambda: execute("outbox.db", "SELECT body FROM queue"))
        assert service.end() == 0
    ((line,),) = execute("outbox.db", "SELECT body FROM queue")
    assert (json.loads(line)["subscription_id"], json.loads(line)["document_id"]) == ("large", "inbox-1")


def test_the_example_imports_only_public_names_of_the_contracts(example):
    nodes = ast.walk(ast.parse((example / "sardonyx_sqlite_queue.py").read_text()))
    (imported,) = (
        node for node in nodes if isinstance(node, ast.Import | ast.ImportFrom) and "sardonyx" in ast.dump(node)
    )
    assert imported.module == contracts.__name__
    assert {each.name for each in imported.names} <= set(contracts.__all__)


def test_the_guide_shows_the_code_of_the_example(example):
    files = {"toml": "pyproject.toml", "yaml": "service.yaml", "python": "sardonyx_sqlite_queue.py"}
    blocks = manual.blocks(manual.read("guides/connectors.md"))
    assert [language for language, _ in blocks] == ["toml", "yaml", "python", "python"]
    for language, text in blocks:
        assert text in (example / files[language]).read_text()
