"""A stream takes its clock from its profile, unless it has `timestamps`, a stated clock or stored join state."""

import pytest

from sardonyx import Document
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.publishing.shared_settings import SharedSettings
from sardonyx.store import feeds, tables
from tests.service.deadlines.conftest import at, on_both
from tests.service.deadlines.inputs import kinds
from tests.support.invoices import dated_invoice

UNPAID = "invoices/*->a NOT FOLLOWED BY{30 d} bank/*->b"
UBL = {"invoices": {"profile": "ubl"}}


def clock(rig):
    return rig.service.streams["invoices"].clock


def restart(rig, **settings):
    rig.stop()
    rig.start(**settings)
    return clock(rig)


def test_five_invoices_of_five_days_in_a_folder_are_all_watched(rig):
    (inbox := rig.folder / "inbox").mkdir()
    for age in range(5):
        (inbox / f"{age}.xml").write_text(dated_invoice(f"R-{age}", 5 - age))
    streams = {"invoices": {"profile": "ubl", "sources": [{"folder": inbox}]}}
    (runner,) = rig.start(streams=streams).stages.supervisor.runners
    rig.subscribe(UNPAID)
    rig.run(runner.open())
    for _ in range(2):  # a new file is read once it has stopped changing
        rig.run(runner.read())
    assert (rig.account.pending("watch").open, kinds(rig)) == (5, [])
    assert (restart(rig), rig.account.pending("watch").open) == ("arrival", 5)


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"streams": {"invoices": {"profile": "camt"}}}, "arrival"),
        ({"streams": {"invoices": {"profile": "cap"}}}, "document"),
        ({"streams": {"invoices": {"profile": "ubl", "clock": "document"}}}, "document"),
        ({"streams": UBL, "broker": {"joins": {"timestamps": {"invoices": "/*/@at"}}}}, "document"),
    ],
)
def test_the_settings_decide_first_and_spark_gets_the_decision(rig, settings, expected):
    service = rig.start(**settings)
    local = PublishingSettings(**settings)
    shared = SharedSettings.of(service.stages.settings.publishing, None, "salt", {}, [])
    assert (clock(rig), shared.resolve(local, rig.folder).stream("invoices").clock) == (expected, expected)
    assert shared.overridden(local) == []


@pytest.mark.parametrize(
    ("query", "expected"), [(UNPAID, "document"), (UNPAID.replace("invoices", "other"), "arrival")]
)
def test_a_stream_whose_dates_a_join_has_followed_keeps_its_clock(rig, query, expected):
    rig.start(streams={"invoices": {"profile": "ubl", "clock": "document"}})
    rig.subscribe(query)
    rig.publish(Document("R-1", dated_invoice("R-1", 1), "invoices", at(0)))
    with rig.service.store.writing() as connection:  # as after an upgrade
        assert connection.execute(tables.stream_clock.delete()).rowcount == 1
    assert restart(rig, streams=UBL) == expected
    rig.subscribe(UNPAID, "second")
    rig.publish(Document("R-2", dated_invoice("R-2", 2), "invoices"))
    assert restart(rig) == expected


@on_both
def test_a_stored_stream_without_a_clock_gets_that_of_its_profile(rig):
    feeds.add(rig.start().store, [], [feeds.AddedStream("invoices", "ubl", 30)])
    assert restart(rig) == "arrival"
    assert feeds.streams(rig.service.store) == [("invoices", "ubl", 30, "arrival")]
