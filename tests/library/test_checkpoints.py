"""`save_state` appends to the file that the broker wrote last, and replaces it whenever that would be wrong."""

import errno
import os
import shutil
import stat
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from sardonyx import Broker, BrokerSettings, Document
from sardonyx.errors import IndexFormatError
from sardonyx.joins import state_file

ABSENCE = "/order[@id->a] NOT FOLLOWED BY{a = b, 1 h} /ship[@id->b]"
START = datetime(2026, 5, 4, tzinfo=UTC)
FILE = Path("state")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def joining(settings=None, **options):
    broker = Broker(settings, **options)
    broker.register("unshipped", ABSENCE, language="xscl")
    return broker


def order(number, seconds=0):
    return Document(str(number), f"<order id='{number}'/>", timestamp=START + timedelta(seconds=seconds))


def saved(broker, *numbers, file=FILE):
    """Publish orders and save. Returns whether that has appended."""
    before = file.read_bytes() if file.exists() else None
    broker.publish_many(list(map(order, numbers)))
    broker.save_state(file)
    return bool(before) and file.read_bytes().startswith(before)


def overdue(broker):
    return sorted(int(each.document_id) for each in broker.advance(START + timedelta(days=1)))


def waiting(file=FILE):
    (broker := joining()).restore_state(file)
    return overdue(broker)


def test_a_save_writes_only_the_change():
    saved(broker := joining(), *range(500))
    whole = FILE.stat().st_size
    assert saved(broker, 500)
    assert whole < (size := FILE.stat().st_size) < whole * 1.05
    broker.register("filter", "/a")
    assert saved(broker)
    assert (FILE.stat().st_size, stat.S_IMODE(FILE.stat().st_mode), os.listdir()) == (size, 0o600, ["state"])
    assert waiting() == list(range(501))


def test_save_appends_too():
    (broker := joining()).publish(order(1))
    broker.save("a.sdx")
    before = Path("a.sdx.join-state").read_bytes()
    broker.publish(order(2))
    broker.save("a.sdx")
    assert Path("a.sdx.join-state").read_bytes().startswith(before)
    assert overdue(Broker.load("a.sdx")) == [1, 2]


def restored_offsets():
    return joining().restore_state(FILE)


def test_offsets_are_saved_with_the_state():
    broker = joining()
    for number in range(3):
        before = FILE.read_bytes() if number else b""
        broker.publish(order(number))
        broker.save_state(FILE, {"orders/0": number + 1})
        assert FILE.read_bytes().startswith(before)
        assert (restored_offsets(), waiting()) == ({"orders/0": number + 1}, list(range(number + 1)))
    size = FILE.stat().st_size
    broker.save_state(FILE, {"orders/0": 3})
    assert FILE.stat().st_size == size
    broker.save_state(FILE, {"orders/0": 9})  # the records in between have concerned no join
    assert (restored_offsets(), waiting()) == ({"orders/0": 9}, [0, 1, 2])


def test_an_unfinished_save_leaves_the_offsets_of_the_restored_state():
    broker = joining()
    broker.publish(order(1))
    broker.save_state(FILE, {"orders/0": 1})
    first_size = FILE.stat().st_size
    broker.publish(order(2))
    broker.save_state(FILE, {"orders/0": 2})
    content = FILE.read_bytes()
    for size in (first_size + 1, first_size + 50, len(content) - 1):
        FILE.write_bytes(content[:size])
        assert (restored_offsets(), waiting()) == ({"orders/0": 1}, [1])
    FILE.write_bytes(content[: first_size - 1])
    with pytest.raises(IndexFormatError, match="its offsets are missing"):
        restored_offsets()


def test_saves_with_and_without_offsets_can_follow_each_other():
    broker = joining()
    for number, offsets in enumerate([None, {"orders/0": 2}, None, {}, {"orders/0": 5}]):
        broker.publish(order(number))
        broker.save_state(FILE, offsets)
        assert (restored_offsets(), waiting()) == (offsets, list(range(number + 1)))


@pytest.mark.parametrize("offsets", [{0: 17}, {("orders", 0): 17}, {"orders/0": None}])
def test_offsets_that_would_not_come_back_are_refused(offsets):
    with pytest.raises(TypeError, match="must map strings to integers"):
        joining().save_state(FILE, offsets)


def test_what_was_reported_is_not_reported_again():
    saved(broker := joining(), 1)
    assert overdue(broker) == [1]
    assert saved(broker)
    assert waiting() == []


def test_a_torn_tail_restores_the_save_before(caplog):
    saved(broker := joining(), 1)
    saved(broker, 2)
    complete = FILE.stat().st_size
    saved(broker, 3)
    content = FILE.read_bytes()
    for size in range(complete, len(content) - 8, 13):
        for rest in (b"", b"\0" * (len(content) - size)):  # a power cut may leave the new size without its bytes
            FILE.write_bytes(content[:size] + rest)
            assert waiting() == [1, 2]
    assert caplog.messages == []


def test_damage_before_the_last_save_is_an_error():
    saved(broker := joining(), 1)
    whole = FILE.stat().st_size
    saved(broker, 2)
    complete = FILE.stat().st_size
    saved(broker, 3)
    content = FILE.read_bytes()
    for at in (9, 25, 40, whole - 1, whole, whole + 17, whole + 30, whole + 50, complete - 1):
        FILE.write_bytes(content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :])
        with pytest.raises(IndexFormatError, match="damaged"):
            waiting()
    for size in (10, 32, whole - 1):
        FILE.write_bytes(content[:size])
        with pytest.raises(IndexFormatError, match="cut off"):
            waiting()


def overwrite():
    saved(joining(), 7, file=Path("other"))
    shutil.copyfile("other", FILE)


def spoil():
    with FILE.open("r+b") as file:
        file.seek(50)
        file.write(b"spoilt")
    os.utime(FILE, (0, 0))  # the clock of files may not have moved yet


@pytest.mark.parametrize(
    "disturb",
    [
        FILE.unlink,
        lambda: FILE.rename("moved"),
        lambda: os.truncate(FILE, FILE.stat().st_size - 1),
        lambda: FILE.write_bytes(FILE.read_bytes() + b"more"),
        lambda: saved(joining(), 7),
        overwrite,
        spoil,
        lambda: FILE.chmod(0o644),
    ],
)
def test_a_file_that_has_changed_is_replaced(disturb):
    saved(broker := joining(), 1)
    saved(broker, 2)
    disturb()
    assert not saved(broker, 3)
    assert saved(broker, 4)
    assert (waiting(), stat.S_IMODE(FILE.stat().st_mode)) == ([1, 2, 3, 4], 0o600)


def test_a_hard_link_keeps_its_state():
    saved(broker := joining(), 1)
    os.link(FILE, "backup")
    saved(broker, 2)
    assert (waiting("backup"), waiting()) == ([1], [1, 2])


def test_two_files_in_turns():
    broker, other = joining(), Path("other")
    for number, file in enumerate([FILE, other, FILE, other, other]):
        saved(broker, number, file=file)
    assert (waiting(), waiting(other)) == ([0, 1, 2], [0, 1, 2, 3, 4])


def test_a_restore_between_saves():
    saved(broker := joining(), 1)
    shutil.copyfile(FILE, "earlier")
    saved(broker, 2)
    broker.restore_state("earlier")
    saved(broker, 3)
    assert waiting() == [1, 3]


def failing(number):
    def fail(*_arguments):
        raise OSError(number, os.strerror(number))

    return fail


def test_a_failed_save_leaves_the_last_one_and_loses_nothing(monkeypatch):
    saved(broker := joining(), 1)
    with monkeypatch.context() as patch, pytest.raises(OSError, match="No space"):
        patch.setattr(os, "fsync", failing(errno.ENOSPC))
        saved(broker, 2)
    assert waiting() == [1]
    saved(broker, 3)
    assert waiting() == [1, 2, 3]


def test_storage_that_cannot_append_gets_whole_files(monkeypatch):
    monkeypatch.setattr(state_file, "_append", failing(errno.EOPNOTSUPP))
    broker = joining()
    assert [saved(broker, number) for number in range(3)] == [False] * 3
    assert waiting() == [0, 1, 2]


def test_an_edit_of_joins_replaces_the_file():
    saved(broker := joining(), 1)
    broker.register("later", ABSENCE, language="xscl")
    assert not saved(broker, 2)
    assert saved(broker, 3)
    (restored := joining()).register("later", ABSENCE, language="xscl")
    restored.restore_state(FILE)
    assert overdue(restored) == [1, 2, 2, 3, 3]


def test_the_changes_are_replayed_with_the_joins_and_settings_of_their_time():
    broker = Broker(lateness="1 h")
    broker.register("gone", "/a[@x->a] JOIN{a = b, 1 h} /order[@y->b]", language="xscl")
    broker.register("unshipped", ABSENCE, language="xscl")
    broker.register("dropped", ABSENCE.replace("/ship", "/bill"), language="xscl")
    broker.unregister("gone")
    broker.publish(order(1, seconds=600))
    broker.save_state(FILE)
    assert saved(broker, 2)
    restored = joining(lateness="1 s")
    restored.register("new", ABSENCE, language="xscl")
    with pytest.warns(UserWarning, match="'dropped'"):
        restored.restore_state(FILE)
    assert overdue(restored) == [1, 2]


def test_the_hold_of_an_iterator_is_replayed():
    saved(broker := joining(lateness="1 s"), 0)
    before = FILE.read_bytes()
    assert not broker.publish_many(order(number, seconds=1200 - number) for number in range(1, 1100)).dead_letters
    broker.save_state(FILE)
    assert FILE.read_bytes().startswith(before)
    assert waiting() == list(range(1100))


@pytest.mark.parametrize(
    "limits", [{"_SMALL_BYTES": 2000}, {"_REPLAY_WORK": 0, "_REPLAY_WORK_PER_BYTE": 0}], ids=["bytes", "work"]
)
def test_the_file_is_compacted(monkeypatch, limits):
    for name, value in limits.items():
        monkeypatch.setattr(state_file, name, value)
    saved(broker := joining(), 0)
    assert not all([saved(broker, number) for number in range(1, 12)])  # noqa: C419
    assert waiting() == list(range(12))


def test_changes_take_bounded_memory_and_none_without_a_save(monkeypatch):
    monkeypatch.setattr(state_file, "_WAITING_BYTES", 1000)
    (broker := joining()).publish(order(0))
    assert broker.joins.take_changes() is None
    saved(broker)
    assert saved(broker, 1)
    assert not saved(broker, *range(2, 30))
    assert waiting() == list(range(30))


def test_a_state_at_its_limit_is_written_whole():
    saved(broker := joining(BrokerSettings(joins={"state_bytes": 100_000})), 0)
    report = broker.publish_many([order(number) for number in range(1, 400)])
    assert {letter.kind for letter in report.dead_letters} == {"state_limit"}
    assert not saved(broker)
    assert waiting() == overdue(broker)


def test_threads_publish_and_save_at_once():
    broker = joining()

    def work(number):
        broker.publish(order(number))
        broker.save_state(FILE)

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, range(40)))
    assert waiting() == list(range(40))
