"""A read-only SQLite store opens whole, stays as it is, and refuses writes."""

import json
import os
import shutil
import sqlite3
import subprocess
import sys
import tempfile
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import sqlalchemy as sa

from sardonyx import Document
from sardonyx.errors import SettingsError
from sardonyx.relational import Matcher
from sardonyx.store import Store
from sardonyx.store.db import copies
from tests.releases.archives import extract
from tests.support.databases import sql, unchanged

PROGRAM = """
import json, sys
from pathlib import Path
import sqlalchemy as sa
from sardonyx.errors import SettingsError
from sardonyx.store import Store
from sardonyx.store.service.maintenance.backup import copy_store
from sardonyx.store.service.maintenance.opening import open_store

restored, *files = sys.argv[1:]
for file in files:
    with Store(file) as store:
        found = {"ids": [each.notification_id for _, each in store.notifications()], "subscriptions": len(store)}
        try:
            store.register_many([("new", "/a")])
        except sa.exc.OperationalError as error:
            found["write"] = str(error.orig)
    print(json.dumps(found))
copy_store(Path(files[0]), Path(restored))
try:
    open_store(files[1], None, is_in_data_folder=False)
except SettingsError as error:
    print(json.dumps(str(error)))
"""
BOUND_BY_PERMISSIONS = ["setpriv", "--bounding-set", "-dac_override"] if os.geteuid() == 0 else []


@pytest.fixture
def file(tmp_path, repository) -> Path:
    """The store of a service that was killed, so its last commits are only in the write-ahead log."""
    extract(repository / "tests/releases/fixtures/65502f1/tenants/service.tar.xz", tmp_path)
    return tmp_path / "data/sardonyx.db"


@pytest.fixture
def temporary(tmp_path, monkeypatch) -> Path:
    (folder := tmp_path / "temporary").mkdir()
    monkeypatch.setenv("TMPDIR", str(folder))
    monkeypatch.setattr(tempfile, "tempdir", str(folder))
    return folder


def read_only(file):
    return f"sqlite:///file:{file}?mode=ro&uri=true"


def test_files_and_folders_without_the_permission_to_write(file, tmp_path, temporary):
    def laid_out(name, source, endings, file_mode, folder_mode):
        (folder := tmp_path / "stores" / name).mkdir(parents=True)
        for ending in ("", *endings):
            Path(shutil.copy(f"{source}{ending}", folder / f"store.db{ending}")).chmod(file_mode)
        folder.chmod(folder_mode)
        return folder / "store.db"

    def contents():
        return {path: path.read_bytes() for path in (tmp_path / "stores").glob("*/*")}

    def summary(path):
        with Store(path) as store:
            return {"ids": [each.notification_id for _, each in store.notifications()], "subscriptions": len(store)}

    with closing(sqlite3.connect(file)) as service:
        service.execute("DELETE FROM subscription WHERE number = (SELECT min(number) FROM subscription)")
        service.commit()  # only the WAL has it
        files = [
            laid_out("wal alone", file, ["-wal"], 0o444, 0o555),
            laid_out("wal and shm", file, ["-wal", "-shm"], 0o444, 0o555),
            laid_out("wal in a writable folder", file, ["-wal"], 0o444, 0o755),
        ]
    files += [laid_out("file", file, [], 0o444, 0o755), laid_out("folder", file, [], 0o644, 0o555)]
    expected = summary(file)
    files.append(laid_out("current", file, [], 0o444, 0o555))
    sql(file, "PRAGMA journal_mode = delete")
    files.append(laid_out("current backup", file, [], 0o444, 0o555))
    before = contents()

    command = [*BOUND_BY_PERMISSIONS, sys.executable, "-c", PROGRAM, tmp_path / "restored.db", *files]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stderr == ""
    *found, of_service = map(json.loads, done.stdout.splitlines())
    assert expected["ids"]
    assert found == [expected | {"write": "attempt to write a readonly database"}] * len(files)
    assert "its file or folder is read-only" in of_service
    assert summary(tmp_path / "restored.db") == expected
    assert contents() == before
    assert list(temporary.iterdir()) == []


def test_the_copy_is_private_and_takes_no_write(file, temporary, caplog):
    sql(file, "CREATE TABLE customer AS SELECT 'a' AS name")
    with unchanged(file, may_add=False), Store(read_only(file)) as store:
        (folder,) = temporary.iterdir()
        assert {path.stat().st_mode & 0o077 for path in (folder, *folder.iterdir())} == {0}
        with store.reading() as connection:
            assert connection.exec_driver_sql("SELECT name FROM customer").all() == [("a",)]
        with pytest.raises(sa.exc.OperationalError, match="readonly"):
            store.publish([Document("new", "<a/>")], store.broker())
        with pytest.raises(sqlite3.OperationalError, match="readonly"):
            Matcher(store)
    assert list(temporary.iterdir()) == []
    assert "read-only" not in caplog.text


def test_a_change_of_the_original_is_reported_once(file, caplog):
    with Store(read_only(file)) as store:
        count = len(store)
        sql(file, "DELETE FROM subscription")
        assert len(store) == len(store) == count > 0
    assert caplog.text.count("open the store again") == 1


def test_another_working_folder_is_no_change_of_the_original(file, tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(file.parent)
    with Store(read_only(file.name)) as store:
        monkeypatch.chdir(tmp_path)
        assert len(store) > 0
    assert "has changed" not in caplog.text


@pytest.mark.parametrize("journal_mode", ["delete", "wal"])
def test_a_commit_just_before_the_copy(file, tmp_path, monkeypatch, journal_mode):
    """With a rollback journal the reader takes a lock. In WAL mode it cannot while nobody has the file open."""
    sql(file, "CREATE TABLE customer (name)", f"PRAGMA journal_mode = {journal_mode}")
    reading = copies.reading

    @contextmanager
    def reading_beside_an_application(source):
        with reading(source) as connection:
            sql(file, "INSERT INTO customer VALUES (zeroblob(100000))")
            yield connection

    monkeypatch.setattr(copies, "is_writable", lambda _: False)
    monkeypatch.setattr(copies, "reading", reading_beside_an_application)
    if journal_mode == "wal":
        with pytest.raises(SettingsError, match="another process wrote"):
            copies.write_copy(file, tmp_path / "copy.db")
    else:
        copies.write_copy(file, tmp_path / "copy.db")
        assert sql(tmp_path / "copy.db", "SELECT count(*) FROM customer") == [(1,)]


def test_a_current_store_is_read_in_place(tmp_path, temporary):
    with Store(tmp_path / "store.db") as owner, Store(read_only(tmp_path / "store.db")) as reader:
        owner.register_many([("new", "/a")])
        assert (len(reader), list(temporary.iterdir())) == (1, [])


def test_a_copy_that_fails_names_the_remedy(file, temporary, monkeypatch):
    def fill_disk(_connection):
        raise sqlite3.OperationalError("database or disk is full")

    monkeypatch.setattr(copies, "_mark_stopped", fill_disk)
    with pytest.raises(SettingsError, match=r"disk is full.*TMPDIR"):
        Store(read_only(file))
    assert list(temporary.iterdir()) == []


def test_a_later_release_and_another_database_get_no_copy(file, tmp_path):
    sql(file, "UPDATE sardonyx_version SET version_num = '9999'")
    with pytest.raises(SettingsError, match="has the version 9999"):
        Store(read_only(file))
    sql(other := tmp_path / "other.db", "CREATE TABLE customer (name)")
    with pytest.raises(sa.exc.OperationalError, match="readonly"):
        Store(read_only(other))
