"""Spark's buckets refuse the same times as a broker, and mark the same absences."""

from datetime import UTC, datetime, timedelta

import pytest

pytest.importorskip("pyspark")

from sardonyx import Document, JoinSettings, Subscription
from sardonyx.model import to_microseconds
from tests.support.drivers.join_buckets import Cluster

UNANSWERED = "/sent[@id->a] NOT FOLLOWED BY{a = b, 1 h} /ack[@id->b]"
END_US = to_microseconds(datetime(2026, 6, 1, tzinfo=UTC))


def event(name, time, key=1):
    return Document(f"{name} {key}", f"<{name} id='{key}' at='{time}'/>", "lab")


def rows_of(folder, query, batches, *, as_table=False):
    cluster = Cluster(folder, JoinSettings(timestamps={"lab": "/*/@at"}), buckets=5)
    cluster.change([Subscription("join", query, "xscl")])
    if as_table:
        cluster.publish([each for batch in batches for each in batch], as_table=True, advance_us=END_US)
        return cluster.rows
    rows = []
    for batch in batches:
        cluster.publish(batch)
        rows += cluster.rows
    cluster.advance(END_US)
    return rows + cluster.rows


def marks(rows):
    return {row["document_id"]: row["uncertainty"] for row in rows if not row["error"]}


def refused(rows):
    return [row["document_id"] for row in rows if row["error"]]


@pytest.mark.parametrize("as_table", [False, True])
@pytest.mark.parametrize(
    "time", ["soon", "260504", "2126-05-04T14:10:00Z", "2026-05-04T23:10:00", "2026-05-04", "2026-05-04T00:00:00"]
)
def test_a_reply_with_an_unusable_time_marks_the_absence(tmp_path, as_table, time):
    requests = [event("sent", "2026-05-04T14:00:00Z", key) for key in (1, 2)]
    rows = rows_of(tmp_path, UNANSWERED, [requests, [event("ack", time)]], as_table=as_table)
    assert marks(rows) == {"sent 1": "unread_input", "sent 2": None}
    assert len(refused(rows)) == 1


@pytest.mark.parametrize("time", ["soon", "260504", "2126-05-04T14:10:00Z"])
def test_a_refused_reply_in_the_first_batch_marks_a_later_request(tmp_path, time):
    requests = [event("sent", "2026-05-04T14:00:00Z", key) for key in (1, 2)]
    rows = rows_of(tmp_path, UNANSWERED, [[event("ack", time)], requests])
    assert marks(rows) == {"sent 1": "unread_input", "sent 2": None}


def test_all_buckets_remember_that_the_times_are_local(tmp_path):
    zoned = [event("sent", "2026-05-04T14:00:00Z", key) for key in range(2, 12)]
    batches = [[event("sent", "2026-05-04T09:00:00")], zoned, [event("ack", "2026-05-04T09:10:00")]]
    rows = rows_of(tmp_path, UNANSWERED, batches)
    assert (marks(rows), sorted(refused(rows))) == ({}, sorted(each.document_id for each in zoned))


def test_a_recent_local_time_is_refused(tmp_path):
    batch = [event("sent", f"{datetime.now(UTC) + timedelta(hours=hours):%FT%T}", hours) for hours in (-5, 9)]
    rows = rows_of(tmp_path, UNANSWERED, [batch])
    assert ["Set time_zone" in row["error"]["message"] for row in rows] == [True, True]


def test_a_later_batch_finds_the_date_of_its_day(tmp_path):
    batches = [[event("ack", "2026-05-04")], *([event("sent", "2026-05-04T14:00:00Z", key)] for key in (2, 1))]
    (row,) = rows_of(tmp_path, UNANSWERED.replace("NOT ", ""), batches)
    assert (row["document_id"], "only the date" in row["error"]["message"]) == ("sent 1", True)


@pytest.mark.parametrize(
    ("later", "mark"),
    [
        (event("ack", "2026-05-04T09:00:00Z", 2), "unread_input"),
        (event("stock", "2026-05-04T09:00:00Z"), "unread_input"),
        (event("stock", "2026-05-04T09:00:00"), "unread_input"),
        (event("ack", "2026-05-05", 2), None),
    ],
)
def test_the_absence_of_a_date_is_marked_if_a_time_of_that_day_may_answer_it(tmp_path, later, mark):
    assert marks(rows_of(tmp_path, UNANSWERED, [[event("sent", "2026-05-04")], [later]])) == {"sent 1": mark}
