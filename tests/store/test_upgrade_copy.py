"""The upgrade of a release's SQLite store is logged, and can be undone."""

import logging
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from sardonyx.errors import SettingsError
from sardonyx.store import Store
from sardonyx.store.db import schema
from sardonyx.store.db.upgrade_copy import without_copies
from tests.releases.archives import extract
from tests.support.databases import snapshot, sql, unchanged

COPY = "sardonyx.db.schema-0015.bak"


@pytest.fixture
def file(tmp_path, repository, request) -> Path:
    """The store of a service that was killed, so its last commits are only in the write-ahead log."""
    release = getattr(request, "param", "65502f1/tenants")
    extract(repository / "tests/releases/fixtures" / release / "service.tar.xz", tmp_path)
    return tmp_path / "data/sardonyx.db"


def begin_with_an_application_table(file):
    """Make the file look like an application's database to which the store was added."""
    first = "UPDATE sqlite_master SET rowid = 0 WHERE name = 'customer'"
    sql(file, "CREATE TABLE customer (name)", "PRAGMA writable_schema = ON", first)


def copies(file):
    return sorted(path.name for path in file.parent.glob("sardonyx.db.*"))


@pytest.mark.parametrize(
    ("file", "revision"), [("f61aa92/service", "0005"), ("65502f1/tenants", "0015")], indirect=["file"]
)
def test_the_copy_is_the_store_of_the_release(file, revision, tmp_path, caplog):
    caplog.set_level(logging.INFO, "sardonyx.lifecycle")
    original = shutil.copytree(file.parent, tmp_path / "original") / file.name
    for _ in range(2):
        Store(file).close()
    copy = file.with_name(f"sardonyx.db.schema-{revision}.bak")
    assert copies(file) == [copy.name]
    assert snapshot(copy) == snapshot(original) | {("setting", "main", "journal_mode"): ("delete", [])}
    assert copy.stat().st_mode & 0o777 == 0o600
    later = [number for number in schema._known_revisions() if number > revision]
    assert re.findall(r"running migration (\d+)", caplog.text) == later
    assert f"from the schema {revision} to {later[-1]}" in caplog.text and str(copy) in caplog.text


def test_a_new_a_read_only_and_a_temporary_store_are_not_copied(file, tmp_path):
    Store(tmp_path / "sardonyx.db").close()
    Store(f"sqlite:///file:{file}?mode=ro&uri=true").close()
    with without_copies():
        Store(file).close()
    assert copies(file) == copies(tmp_path / "sardonyx.db") == []


@pytest.mark.parametrize("choice", ["off", "folder"])
def test_without_room_the_store_is_unchanged_until_the_operator_chooses(file, tmp_path, monkeypatch, choice):
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=0 if path == file.parent else 2**30))
    with (
        unchanged(file, may_add=False),
        pytest.raises(SettingsError, match=r"0\.0 MiB are free.*SARDONYX_UPGRADE_COPY"),
    ):
        Store(file)
    monkeypatch.setenv("SARDONYX_UPGRADE_COPY", "off" if choice == "off" else str(tmp_path))
    Store(file).close()
    assert sql(file, "SELECT * FROM sardonyx_version") == [(schema._known_revisions()[-1],)]
    assert copies(file) == []
    assert (tmp_path / COPY).exists() == (choice == "folder")


def test_tables_that_only_the_application_can_check_are_copied(file):
    with closing(sqlite3.connect(file, isolation_level=None)) as application:
        application.create_collation("dutch", lambda *_: 0)
        application.create_function("is_name", 1, bool, deterministic=True)
        application.execute("CREATE TABLE person (name TEXT COLLATE dutch UNIQUE CHECK (is_name(name)))")
        application.execute("INSERT INTO person VALUES ('Anna')")
    Store(file).close()
    assert sql(file.with_name(COPY), "SELECT name FROM person NOT INDEXED") == [("Anna",)]


@pytest.mark.parametrize("journal_mode", ["wal", "delete"])
def test_concurrent_openers_make_one_copy(file, journal_mode):
    sql(file, f"PRAGMA journal_mode = {journal_mode}")
    if journal_mode == "delete":
        begin_with_an_application_table(file)
    with ThreadPoolExecutor() as threads:
        for store in threads.map(Store, [file] * 3):
            store.close()
    assert copies(file) == [COPY]
    assert sql(file.with_name(COPY), "SELECT * FROM sardonyx_version") == [("0015",)]


@pytest.mark.parametrize(("case", "expected"), [("own file", [COPY]), ("shared", []), ("requested", [COPY])])
def test_a_large_database_of_an_application_is_copied_only_on_request(file, monkeypatch, caplog, case, expected):
    monkeypatch.setattr("sardonyx.store.db.upgrade_copy._LARGE_BYTES", 0)
    if case != "own file":
        begin_with_an_application_table(file)
    if case == "requested":
        monkeypatch.setenv("SARDONYX_UPGRADE_COPY", str(file.parent))
    Store(file).close()
    assert sql(file, "SELECT * FROM sardonyx_version") == [(schema._known_revisions()[-1],)]
    assert copies(file) == expected
    assert ("without a copy" in caplog.text) == (not expected)


def test_a_missing_folder_is_named(file, tmp_path, monkeypatch):
    monkeypatch.setenv("SARDONYX_UPGRADE_COPY", str(tmp_path / "typo"))
    with unchanged(file, may_add=False), pytest.raises(SettingsError, match=r"cannot be copied to .*typo"):
        Store(file)


def test_an_earlier_copy_is_not_overwritten(file):
    file.with_name(COPY).write_text("earlier")
    Store(file).close()
    assert copies(file) == ["sardonyx.db.schema-0015.2.bak", COPY]
    assert file.with_name(COPY).read_text() == "earlier"


@pytest.mark.parametrize("step", ["sardonyx.store.db.copies._mark_stopped", "alembic.migration.MigrationContext.stamp"])
def test_an_interrupted_upgrade_leaves_nothing(file, monkeypatch, step):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr(step, interrupt)
    with unchanged(file, may_add=False), pytest.raises(KeyboardInterrupt):
        Store(file)
    assert copies(file) == []


def test_a_killed_upgrade_is_repeated(file):
    program = (
        "import signal, sys; from alembic.migration import MigrationContext; from sardonyx.store import Store;"
        "MigrationContext.stamp = lambda *_: signal.raise_signal(signal.SIGKILL); Store(sys.argv[1])"
    )
    with unchanged(file, may_add=False):
        assert subprocess.run([sys.executable, "-c", program, file], check=False).returncode == -signal.SIGKILL
    assert [Path(name).suffix for name in copies(file)] == [".partial"]
    Store(file).close()
    assert copies(file) == [COPY]
