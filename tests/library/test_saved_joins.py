"""Open deadlines and the settings of time outlast a second registration, and `save` with `load`."""

import shutil
import stat
from datetime import timedelta
from pathlib import Path

import pytest
from click.testing import CliRunner

from sardonyx import Broker, BrokerSettings
from sardonyx.cli import main
from sardonyx.errors import IndexFormatError
from sardonyx.generations import publish_generation
from sardonyx.joins.state_file import StateWriter

ABSENCE = "/order[@id->a] NOT FOLLOWED BY{a = b, 1 h} /ship[@id->b]"
ORDER = '<order id="confidential" at="2026-05-04T09:00:00Z"/>'
STATE = Path("a.sdx.join-state")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def joining(**options):
    broker = Broker(**{"timestamp": "/*/@at"} | options)
    broker.register_many([("unshipped", ABSENCE, "xscl"), ("all", "/*")])
    return broker


def waiting():
    broker = joining()
    broker.publish(ORDER)
    return broker


def absences(broker):
    return len(broker.advance(timedelta(days=1)))


def test_the_same_join_keeps_its_state_unless_it_is_reset(caplog):
    broker = waiting()
    broker.register("unshipped", ABSENCE, language="xscl")
    assert not broker.register_many([("unshipped", f" {ABSENCE}", "xscl")]).warnings
    assert absences(broker) == 1
    broker = waiting()
    broker.register("unshipped", ABSENCE, language="xscl", keep_state=False)
    assert (absences(broker), caplog.messages) == (0, [])


def test_only_load_restores_the_state_from_a_private_file():
    assert waiting().save("a.sdx") == joining().save("without-state.sdx")
    assert stat.S_IMODE(STATE.stat().st_mode) == 0o600
    shutil.copy("a.sdx", "copy.sdx")
    assert [absences(each) for each in (Broker.load("a.sdx"), Broker.open("a.sdx"), Broker.load("copy.sdx"))] == [
        1,
        0,
        0,
    ]


def test_a_generation_has_no_state():
    publish_generation(waiting(), "shipped")
    assert not any(b"confidential" in file.read_bytes() for file in Path("shipped").rglob("*") if file.is_file())


@pytest.mark.parametrize("opening", [Broker.load, Broker.open])
def test_the_index_knows_where_the_time_is(opening):
    joining(timestamp="/*/@s:at", namespaces={"s": "urn:s"}, time_zone="Europe/Berlin").save("a.sdx")
    broker = opening("a.sdx")
    broker.publish('<order xmlns:s="urn:s" id="1" s:at="2026-05-04T09:00:00"/>')
    report = broker.publish('<ship xmlns:s="urn:s" id="1" s:at="2026-05-04T19:00:00"/>')
    assert [str(each.due) for each in report if each.due] == ["2026-05-04 08:00:00+00:00"]


def test_explicit_settings_prevail():
    joins = {"lateness": "5 min", "grace": 1.5, "timestamps": {"s": "/*/@t"}, "ahead_by_stream": {"s": "400 d"}}
    saved = Broker(BrokerSettings(joins=joins), time_zone="+02:00")
    saved.save("a.sdx")
    assert Broker.load("a.sdx").settings.joins == saved.settings.joins
    loaded = Broker.load("a.sdx", BrokerSettings(joins={"grace": "10 s"}), lateness=0, time_zone="UTC").settings.joins
    assert (loaded.lateness, loaded.grace.seconds, loaded.time_zone) == (timedelta(0), 10, "UTC")
    assert loaded.timestamps == joins["timestamps"]
    joining().save("a.sdx")
    assert Broker.load("a.sdx", timestamp="/*/@t").publish(ORDER).dead_letters[0].kind == "timestamp"


def test_restore_state_replaces_what_load_has_restored():
    broker = waiting()
    broker.save("a.sdx")
    broker.publish(ORDER.replace("confidential", "2"))
    broker.save_state("a.state")
    assert stat.S_IMODE(Path("a.state").stat().st_mode) == 0o600
    loaded = Broker.load("a.sdx")
    loaded.restore_state("a.state")
    assert absences(loaded) == 2


def test_a_broker_without_state_leaves_no_stale_state():
    waiting().save("a.sdx")
    joining().save("a.sdx")
    assert not STATE.exists()


def test_a_crash_between_the_two_files_repeats_no_alarm(monkeypatch):
    broker = waiting()
    broker.save("a.sdx")
    assert absences(broker) == 1
    broker.publish('<order id="2" at="2026-05-06T09:00:00Z"/>', document_id="second")
    replacing = StateWriter.save

    def crash(*given):
        replacing(*given)
        raise KeyboardInterrupt

    monkeypatch.setattr(StateWriter, "save", crash)
    with pytest.raises(KeyboardInterrupt):
        broker.save("a.sdx")
    assert [each.document_id for each in Broker.load("a.sdx").advance(timedelta(days=1))] == ["second"]


@pytest.mark.parametrize(
    "command", [["remove", "a.sdx", "all"], ["build", "-s", "a.sdx", "-s", "b.txt", "-o", "a.sdx"]]
)
def test_commands_that_rewrite_an_index_keep_its_time_and_its_state(command):
    waiting().save("a.sdx")
    Path("b.txt").write_text("/b\n")
    assert CliRunner().invoke(main, ["index", *command]).exit_code == 0
    broker = Broker.load("a.sdx")
    report = broker.publish('<ship id="confidential" at="2026-05-04T19:00:00Z"/>')
    assert [str(each.due) for each in report if each.due] == ["2026-05-04 10:00:00+00:00"]


def test_a_changed_join_beside_an_earlier_state_starts_empty():
    waiting().save("a.sdx")
    Broker.open([("unshipped", ABSENCE.replace("1 h", "2 h"), "xscl")]).save("b.sdx")
    shutil.copy("b.sdx", "a.sdx")
    with pytest.warns(UserWarning, match="have changed since.*'unshipped'"):
        assert absences(Broker.load("a.sdx")) == 0


def test_the_state_of_another_index_makes_no_document_late():
    waiting().save("a.sdx")
    Broker.open([("other", ABSENCE.replace("1 h", "2 h"), "xscl")], timestamp="/*/@at").save("b.sdx")
    shutil.copy("b.sdx", "a.sdx")
    with pytest.warns(UserWarning, match="are not registered.*'unshipped'"):
        broker = Broker.load("a.sdx")
    assert not broker.publish(ORDER.replace("2026", "2025")).dead_letters
    assert absences(broker) == 1


def test_a_new_index_does_not_inherit_the_state_of_a_deleted_one():
    waiting().save("a.sdx")
    joining().save("b.sdx")
    Path("a.sdx").unlink()
    assert CliRunner().invoke(main, ["index", "build", "-s", "b.sdx", "-o", "a.sdx"]).exit_code == 0
    assert absences(Broker.load("a.sdx")) == 0


def test_the_state_goes_with_the_last_join():
    waiting().save("a.sdx")
    assert CliRunner().invoke(main, ["index", "remove", "a.sdx", "unshipped"]).exit_code == 0
    assert not STATE.exists()


def test_a_damaged_state_is_refused_with_the_remedy():
    waiting().save("a.sdx")
    STATE.write_bytes(STATE.read_bytes()[:-9])
    with pytest.raises(IndexFormatError, match=r"a\.sdx\.join-state.*Broker\.open"):
        Broker.load("a.sdx")
