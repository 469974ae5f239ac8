"""Folder sources with compressed files, archives and dumps."""

from __future__ import annotations

import asyncio
import os
import time
from contextlib import contextmanager

import pytest

from sardonyx.errors import SettingsError
from sardonyx.inputs.documents import FileReader
from sardonyx.profiles import Profile
from sardonyx.service import Service, ServiceSettings
from sardonyx.service.connectors import folder as folders
from sardonyx.service.contracts import SourceSettings
from tests.support.containers import DTD, DUMP_IDS, DUMPS, FILE_IDS, FILES, SHIP, tarred, zipped
from tests.support.feeds import folder_poller


@contextmanager
def watched(tmp_path, record=None, profile=None):
    """A function that writes files, polls, and returns the ids of all documents and the dead letters."""
    folder = tmp_path / "in"
    folder.mkdir()
    service = Service(ServiceSettings(data=tmp_path / "data", streams={"s": {"profile": profile}}, broker={"dtd": DTD}))
    reader = folder_poller(service, "s", folder, record=record)
    with asyncio.Runner() as runner:

        def poll(files, age=100):
            for name, content in files.items():
                (folder / name).write_bytes(content)
                os.utime(folder / name, (0, time.time() - age))
            runner.run(reader.look())
            letters = [(each.document_id, each.message) for each in service.dead_letters()]
            return sorted(each.document_id for each in service.documents(limit=100)), letters

        yield poll
        runner.run(service.close())


def test_members_have_the_ids_of_all_runners(tmp_path, caplog):
    with watched(tmp_path) as poll:
        assert poll(FILES) == poll(FILES) == (FILE_IDS, [("truncated.gz", "the gzip data is truncated")])
    assert caplog.text.count("two.zip!/scan.pdf' is skipped") == 1


def test_a_dump_is_published_in_batches(tmp_path, monkeypatch):
    monkeypatch.setattr(folders, "_BYTES", 1)
    with watched(tmp_path, "ship") as poll:
        assert poll(DUMPS) == (DUMP_IDS, [])


def test_an_archive_waits_until_it_is_complete_and_repeats_no_member(tmp_path):
    two = {"a.xml": SHIP, "b.xml": SHIP}
    with watched(tmp_path) as poll:
        assert poll({"t": tarred(two)[:1100]}, age=3) == ([], [])
        assert poll({"t": tarred(two)}, age=3) == (["t!/a.xml", "t!/b.xml"], [])
        assert poll({"t": tarred({**two, "c.xml": SHIP})}) == (["t!/a.xml", "t!/b.xml", "t!/c.xml"], [])


def test_statements_in_a_zip_get_the_ids_of_their_profile(tmp_path):
    camt = Profile.load("camt")
    statement = camt.sample(camt.samples()[0])
    with watched(tmp_path, profile="camt") as poll:
        ids, letters = poll({"bank.zip": zipped({"1.xml": statement, "2.xml": b"<broken"})}, age=3)
    assert ids == [camt.facts(statement).document_id]
    assert [name for name, _ in letters] == ["bank.zip!/2.xml"]


@pytest.mark.parametrize("given", [{"folder": "in"}, {"feed": "https://example.org"}])
def test_a_wrong_record_is_refused_in_the_settings(given):
    with pytest.raises(SettingsError, match="record"):
        SourceSettings(**given, record="a[1]")


def test_a_file_of_one_document_is_read_once(tmp_path, monkeypatch):
    reads, items = [], FileReader.items
    monkeypatch.setattr(FileReader, "items", lambda *given, **more: reads.append(1) or items(*given, **more))
    with watched(tmp_path) as poll:
        assert poll({"a.xml": SHIP}, age=3) == (["a.xml"], [])
    assert len(reads) == 1
