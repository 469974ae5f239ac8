"""Upgrading the checkpoints of the releases, without a JVM: what a replay gives, kills, and refusals."""

from __future__ import annotations

import hashlib
import itertools
import json
import os
import pickle
import shutil
from pathlib import Path
from types import SimpleNamespace

import pyarrow.parquet as pq
import pytest

pytest.importorskip("pyspark")
from pyspark import cloudpickle

from sardonyx import Broker, JoinSettings, _core
from sardonyx.errors import GenerationError, JoinStateError
from sardonyx.generations import clean, pin, pinned, pinned_arrival, pinned_batches, publish_generation
from sardonyx.notification_ids import NotificationIds
from sardonyx.spark import match_each_batch
from sardonyx.spark.joins.buckets.batches import BatchLog
from sardonyx.spark.joins.rows import joined_rows
from sardonyx.spark.joins.state import DurableJoins, load_index
from sardonyx.spark.joins.state_files import WITNESSES, StateFiles
from sardonyx.spark.joins.timing import Timing
from sardonyx.spark.sinks.kafka import checkpoint_id
from sardonyx.spark.sources.skipped.own_readers import OwnReaders
from sardonyx.spark.streams import each_batch
from sardonyx.spark.streams import upgrade as door
from sardonyx.spark.streams.checkpoint import FORMAT, RECORD, Checkpoint
from sardonyx.system.storage import Folder, LocalFolder, open_folder
from tests.releases.archives import extract
from tests.spark.joins.join_support import LIMITS
from tests.spark.spark_support import contents
from tests.support.storage import Crash, MemoryFileSystem, crash, lose_local_disk

FIXTURES = Path(__file__).parents[2] / "releases" / "fixtures"
ON_DRIVER = ["3cc8c1a/spark", "f61aa92/spark", "9a070ee/driver/run.tar.xz"]
ON_DRIVER += sorted(str(file.relative_to(FIXTURES)) for file in FIXTURES.glob("*/spark/driver.tar.xz"))
IN_BUCKETS = ["9a070ee/buckets/run.tar.xz"]
IN_BUCKETS += sorted(str(file.relative_to(FIXTURES)) for file in FIXTURES.glob("*/spark/executors.tar.xz"))


@pytest.fixture(autouse=True)
def _no_power_cuts(monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _descriptor: None)


def restored(fixture: str, folder: Path) -> LocalFolder:
    if fixture.endswith(".xz"):
        extract(FIXTURES / fixture, folder)
    else:
        shutil.copytree(FIXTURES / fixture, folder, dirs_exist_ok=True)
    return LocalFolder(folder / "checkpoint")


def upgrade(home: Folder) -> None:
    door.upgrade(home, home / "sardonyx-index", LIMITS)


@pytest.mark.parametrize("fixture", ON_DRIVER)
def test_a_logged_batch_gives_the_notifications_that_its_release_has_written(tmp_path, fixture):
    upgrade(home := restored(fixture, tmp_path))
    files, compared = StateFiles(home), 0
    for batch_id in reversed(files.batches()):  # going back deletes the later states
        logged, generation = files.read_batch(batch_id), pinned(home / "sardonyx-index", home, batch_id)
        joins = DurableJoins(home / "sardonyx-index", home, JoinSettings(), LIMITS)
        assert joins.placements(batch_id, generation) == logged.placements
        engine, witnesses, output, arrival_us, advanced = joins.join(batch_id, generation, 0, logged.witnesses)
        ids = witnesses["document_id"].combine_chunks() if witnesses else None
        parts = (joined_rows(engine.index, ids, each, NotificationIds(), arrival_us) for each in (output, *advanced))
        found = [row for part in itertools.chain(*parts) for row in part.to_pylist()]
        results = (tmp_path / "out" / f"batch_id={batch_id}").rglob("*.parquet")
        written = [row for file in results for row in pq.read_table(file).to_pylist()]
        assert of_joins(found) == of_joins(written)
        compared += len(of_joins(found))
    assert compared > 1


def of_joins(rows: list[dict]) -> list[tuple]:
    return sorted((row["notification_id"], row["document_ids"], row["result"]) for row in rows if row["document_ids"])


@pytest.mark.parametrize("fixture", IN_BUCKETS)
def test_the_records_of_buckets_get_all_fields_and_the_plan_that_the_workers_have_used(tmp_path, fixture):
    home = restored(fixture, tmp_path)
    log = BatchLog(home, {}, allow_state_loss=False)
    batches = pinned_batches(home)
    before = {number: log.read(number) for number in batches}
    upgrade(home)
    for number in batches:
        index, record = load_index(pinned(home / "sardonyx-index", home, number), LIMITS), log.read(number)
        former, renewed = (log.plan(each["plan"]) for each in (before[number], record))
        assert [_core.JoinPlan(index, each, may_change=True).saved for each in (former, renewed)] == [renewed] * 2
        assert record.items() >= (before[number] | {"plan": record["plan"]}).items()
        assert record["due"] == before[number].get("due", {})
        assert Timing.of_logged(record).advance_us == before[number].get("advance_us")


@pytest.mark.parametrize("fixture", ["3cc8c1a/spark", "9a070ee/buckets/run.tar.xz"])
def test_a_kill_at_any_write_to_an_object_store_changes_nothing(tmp_path, monkeypatch, fixture):
    local = restored(fixture, tmp_path).path
    stored = {str(file.relative_to(local)): file.read_bytes() for file in local.rglob("*") if file.is_file()}
    registration = hashlib.sha256(b"memory://lake/state").hexdigest()[:16]
    stored[f"sardonyx-index/users/{registration}.json"] = b'{"checkpoint": "memory://lake/state"}'
    stored.setdefault("sardonyx-pins/identity", b'{"id": "1"}')
    monkeypatch.setattr(door.time, "time_ns", lambda: 10**18)

    def opened() -> Folder:
        lose_local_disk()
        return open_folder("memory://lake/state", "checkpoint", exclusive=True)

    def after_a_kill(step: int) -> tuple[dict, bool]:
        lake = MemoryFileSystem(monkeypatch)
        for name, content in stored.items():
            lake.put(f"memory://lake/state/{name}", content)
        lake.interrupt(step, crash)
        try:
            upgrade(opened())
        except Crash:
            upgrade(opened())
        return files_below(opened()), lake.action is None

    expected, _ = after_a_kill(10**6)
    for step in itertools.count():
        found, was_killed = after_a_kill(step)
        if not was_killed:
            break
        assert found == expected, step
    assert step > 30


def files_below(folder: Folder) -> dict:
    return {name: folder.read(name) or files_below(folder / name) for name in folder.names()}


@pytest.mark.parametrize("fixture", ["3cc8c1a/spark", "9a070ee/buckets/run.tar.xz"])
def test_the_steps_run_once_and_would_change_nothing_again(tmp_path, monkeypatch, fixture):
    upgrade(home := restored(fixture, tmp_path))
    before = contents(home.path)
    home.write_json(RECORD, home.read_json(RECORD) | {"format": 0})
    upgrade(home)
    assert contents(home.path) == before
    monkeypatch.setattr(door, "_STEPS", {})
    upgrade(home)
    assert home.read_json(RECORD)["format"] == FORMAT


def test_a_later_format_adds_only_its_own_steps(tmp_path, monkeypatch):
    assert list(door._STEPS) == list(range(1, FORMAT + 1))
    home, seen = restored("f61aa92/spark", tmp_path), []

    def fail_once(stored) -> None:
        seen.append(stored.home.read_json(RECORD)["format"])
        if len(seen) == 1:
            raise Crash

    monkeypatch.setattr(door, "FORMAT", FORMAT + 1)
    monkeypatch.setattr(door, "_STEPS", {**door._STEPS, FORMAT + 1: [fail_once]})
    with pytest.raises(Crash):
        upgrade(home)
    monkeypatch.setattr(door, "_STEPS", {FORMAT + 1: [fail_once]})
    upgrade(home)
    assert (seen, home.read_json(RECORD)["format"]) == ([FORMAT] * 2, FORMAT + 1)


def test_the_first_release_keeps_its_id_and_joins_on_the_driver(tmp_path):
    home = restored("3cc8c1a/spark", tmp_path)
    (tmp_path / "s.txt").write_text("/a")
    each = match_each_batch(tmp_path / "s.txt", home.path, print, write_joined=print, joins_on="executors")
    assert each.checkpoint.stream_id == home.read_json("sardonyx-run.json")["run"]
    assert each.checkpoint.joins_on == "driver"
    assert all(pinned_arrival(home, batch_id) > 0 for batch_id in range(4))
    shutil.rmtree(home.path / "sardonyx-joins")
    with pytest.raises(JoinStateError, match=r"join state .* is missing"):
        each.checkpoint.check_start()


def test_a_registration_by_path_is_replaced_by_one_with_the_pinned_files(tmp_path):
    home, directory = restored("f61aa92/spark", tmp_path), tmp_path / "published" / "generations"
    directory.parent.mkdir()
    (home.path / "sardonyx-index").rename(directory)
    shutil.rmtree(directory / "users")
    former = f"{hashlib.sha256(str(home.path.resolve()).encode()).hexdigest()[:16]}.json"
    LocalFolder(directory / "users").write_json(former, {"checkpoint": str(home)})
    door.upgrade(home, LocalFolder(directory), LIMITS)
    (registration,) = (directory / "users").iterdir()
    needed = Path(pinned(directory, home, 3).path)
    assert json.loads(registration.read_text())["files"] == [needed.name]
    publish_generation(Broker(), directory)
    clean(directory, keep=1)
    assert needed.exists()


def test_a_new_checkpoint_has_the_current_format_and_a_newer_one_is_refused(tmp_path):
    upgrade(home := LocalFolder(tmp_path / "state"))
    assert not home.path.exists()
    Checkpoint(door.locate(home.path), joins=False, allow_state_loss=False).enter(None, 0)
    assert home.read_json(RECORD)["format"] == FORMAT
    home.write_json(RECORD, {"format": FORMAT + 1})
    (tmp_path / "s.txt").write_text("/a")
    before = contents(tmp_path)
    with pytest.raises(GenerationError, match=rf"a newer release .* {home}: .* Upgrade Sardonyx"):
        match_each_batch(tmp_path / "s.txt", home.path, print)
    assert contents(tmp_path) == before


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("sardonyx-pins/2.json", None, "the pin of batch 2 is missing"),
        ("sardonyx-joins/batch-2.arrow", b"ARROW1 and no more", "batch-2.arrow: the file is damaged"),
        ("sardonyx-joins/state-2.bin", b"SDXJOIN1", "batch 2 cannot be upgraded"),
    ],
)
def test_an_upgrade_that_lacks_a_file_continues_once_it_is_restored(tmp_path, name, content, message):
    upgrade(whole := restored("3cc8c1a/spark", tmp_path / "whole"))
    home = restored("3cc8c1a/spark", tmp_path / "damaged")
    file, original = home.path / name, (home.path / name).read_bytes()
    file.unlink()
    if content is not None:
        file.write_bytes(content)
    with pytest.raises(JoinStateError, match=f"{message}.*Restore a copy"):
        upgrade(home)
    file.write_bytes(original)
    upgrade(home)
    assert files_below(home / "sardonyx-joins") == files_below(whole / "sardonyx-joins")


def test_a_stream_that_has_turned_its_joins_off_needs_no_index_for_their_log(tmp_path):
    home = restored("9a070ee/driver/run.tar.xz", tmp_path)
    shutil.rmtree(home.path / "sardonyx-index")
    with pytest.raises(JoinStateError, match="or its index is"):
        upgrade(home)
    home.write_json(RECORD, home.read_json(RECORD) | {"joins_from": None})
    upgrade(home)
    assert home.read_json(RECORD)["format"] == FORMAT


def test_a_batch_that_an_earlier_release_logs_after_the_upgrade_is_refused(tmp_path):
    home = restored("9a070ee/driver/run.tar.xz", tmp_path)
    former = (home / "sardonyx-joins").read("batch-3.arrow")
    upgrade(home)
    (home / "sardonyx-joins").write("batch-3.arrow", former)
    with pytest.raises(JoinStateError, match=r"batch-3\.arrow: another release has written it"):
        StateFiles(home).read_batch(3)


def test_the_next_start_converts_what_a_process_that_was_still_running_has_logged(tmp_path):
    home = restored("9a070ee/driver/run.tar.xz", tmp_path)
    joins = home / "sardonyx-joins"
    former = joins.read("batch-3.arrow")
    upgrade(home)
    expected = files_below(home)
    joins.write("batch-3.arrow", former)
    upgrade(home)
    assert files_below(home) == expected


@pytest.mark.parametrize("name", ["sardonyx-pins/1.json", "sardonyx-joins/batch-1.arrow", "sardonyx-joins/state-0.bin"])
def test_a_fault_before_the_newest_state_does_not_stop_the_upgrade(tmp_path, name):
    upgrade(whole := restored("3cc8c1a/spark", tmp_path / "whole"))
    home = restored("3cc8c1a/spark", tmp_path / "damaged")
    (home.path / name).unlink()
    if "joins" in name:
        (home.path / name).write_bytes(b"damaged")
    upgrade(home)
    files = StateFiles(home)
    assert (files.states(), files.batches()) == ([0, 2], [2, 3])
    assert [files.read_batch(number) for number in (2, 3)] == [StateFiles(whole).read_batch(n) for n in (2, 3)]


def test_batches_that_an_interrupted_cleaning_has_left_are_deleted(tmp_path):
    home = restored("3cc8c1a/spark", tmp_path)
    joins = home / "sardonyx-joins"
    joins.delete("batch-0.arrow")
    upgrade(home)
    assert StateFiles(home).batches() == [2, 3]


@pytest.mark.parametrize("is_pinned_again", [False, True])
def test_the_last_batch_takes_the_current_generation_if_its_pin_was_deleted(tmp_path, is_pinned_again):
    home = restored("3cc8c1a/spark", tmp_path)
    (home / "sardonyx-pins").delete("3.json")
    (home / "commits").write("3", b"v1")
    with pytest.raises(JoinStateError, match="the pin of batch 3 is missing"):
        upgrade(home)
    (home / "commits").delete("3")
    publish_generation(Broker(), home / "sardonyx-index")
    if is_pinned_again:
        pin(home / "sardonyx-index", home, 3)
    upgrade(home)
    joins = DurableJoins(home / "sardonyx-index", home, JoinSettings(), LIMITS)
    generation = pin(home / "sardonyx-index", home, 3)
    joins.join(3, generation, 0, WITNESSES.empty_table())
    assert StateFiles(home).read_batch(3).content_hash == generation.content_hash


def test_buckets_need_neither_the_plan_nor_the_index_of_an_old_batch(tmp_path):
    home = restored("9a070ee/buckets/run.tar.xz", tmp_path)
    records, log = home / "sardonyx-buckets", BatchLog(home, {}, allow_state_loss=False)
    (home / "sardonyx-index").write("damaged.sdx", b"damaged")
    pins = home / "sardonyx-pins"
    pins.write_json("1.json", pins.read_json("1.json") | {"file": "damaged.sdx"})
    records.write_json("batch-0.json", log.read(0) | {"plan": "plan-deleted.bin"})
    upgrade(home)
    assert home.read_json(RECORD)["format"] == FORMAT
    assert log.read(0)["plan"] == "plan-deleted.bin"


def test_a_checkpoint_that_only_a_kafka_writer_has_named_is_new(tmp_path):
    checkpoint_id(tmp_path / "state")
    (tmp_path / "s.txt").write_text("/a")
    each = match_each_batch(tmp_path / "s.txt", tmp_path / "state", print)
    assert "created_ms" in each.checkpoint.folder.read_json(RECORD)


def test_the_server_of_spark_connect_upgrades_a_checkpoint_that_the_client_cannot_see(tmp_path, monkeypatch):
    monkeypatch.setattr(each_batch, "uses_connect", lambda: True)
    monkeypatch.setattr(OwnReaders, "check", lambda *_, **__: None)
    monkeypatch.setattr("sardonyx.spark.streams.handlers.check_readers", lambda *_, **__: True)
    (tmp_path / "s.txt").write_text("/a")
    columns = {"payload": "payload", "document_id": "id"}
    each = match_each_batch(tmp_path / "s.txt", tmp_path / "checkpoint", print, write_joined=print, **columns)
    on_server = pickle.loads(cloudpickle.dumps(each))
    shutil.rmtree(tmp_path / "checkpoint")
    home = restored("3cc8c1a/spark", tmp_path)
    on_server._enter(SimpleNamespace(sparkSession=None, isStreaming=False), 3)
    assert home.read_json(RECORD)["stream_id"] == home.read_json("sardonyx-run.json")["run"]
    assert StateFiles(home).read_batch(3).placements
