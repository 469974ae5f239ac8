"""A late document hides no silence, and leaves no false result unmarked, in the library and in buckets."""

from datetime import UTC, datetime, timedelta

import pytest

pytest.importorskip("pyspark")
from sardonyx import Document, Subscription
from sardonyx.model import to_microseconds
from tests.support.drivers.bucket_deadlines import IN_ORDER
from tests.support.drivers.join_buckets import Cluster, Oracle

START = datetime(2026, 5, 1, tzinfo=UTC)
END_US = to_microseconds(START + timedelta(days=1))
MARK = "unread_input"
CLEAN = "SELECT <p k='{$k}'/> FROM S/p[@k < 5][@k->k] PUBLISH C"


@pytest.fixture
def marks(tmp_path):
    """Publishes events such as `p1@50` (element, key and second), and returns the marks of the first query."""

    def run(events, *queries):
        library, cluster = Oracle(IN_ORDER), Cluster(tmp_path, IN_ORDER, 3)
        found, rows = [], []
        for runner in (library, cluster):
            runner.change([Subscription(f"j{number}", query, "xscl") for number, query in enumerate(queries)])
        for event in events.split():
            document = Document(event, f"<{event[0]} k='{event[1]}'/>", "S", START + timedelta(seconds=int(event[3:])))
            library.publish([document])
            cluster.publish([document])
            found += library.report
            rows += cluster.rows
            library.broker.joins.restore(library.broker.joins.save())
        library.advance(END_US)
        cluster.advance(END_US)
        found += library.report
        rows = [row for row in rows + cluster.rows if row["subscription_id"] == "j0" and not row["error"]]
        by_document = {each.document_id: each.uncertainty for each in found if each.subscription_id == "j0"}
        assert {row["document_id"]: row.get("uncertainty") for row in rows} == by_document
        return by_document

    return run


@pytest.mark.parametrize("quiet", ["", " QUIET{a, 1 s}"])
@pytest.mark.parametrize("window", ["100", "5 TO 100"])
@pytest.mark.parametrize("reply", ["q", "*"])
def test_the_silence_after_a_late_heartbeat_is_reported(marks, reply, window, quiet):
    query = f"S/q[@k->a] NOT FOLLOWED BY{{a = b, {window}}} S/{reply}[@k->b]{quiet}"
    found = marks("q1@10 q3@10 q2@51 q1@50 q3@50 q3@100 q3@190", query, query.replace("100", "120"))
    assert found == {"q1@10": MARK, "q2@51": None, "q3@190": None}


def test_a_late_heartbeat_marks_only_the_windows_that_it_is_in(marks):
    queries = (f"S/q[@k->a] NOT FOLLOWED BY{{a = b, {lower} TO 100}} S/q[@k->b]" for lower in (45, 5))
    assert marks("q1@10 t0@90 q1@50", *queries) == {"q1@10": None}


def test_a_late_reply_that_is_no_heartbeat_ends_the_deadline(marks):
    assert marks("q1@10 t0@90 p1@50", "S/q[@k->a] NOT FOLLOWED BY{a = b, 100} S/*[@k->b]") == {}


def test_a_chain_reports_the_silence_after_a_late_heartbeat(marks):
    query = "S/p[@k->p] FOLLOWED BY{p = a, 1 h} S/q[@k->a] NOT FOLLOWED BY{a = b, 100} S/q[@k->b]"
    assert marks("p1@0 q1@10 t0@90 q1@50", query) == {"q1@10": MARK}


@pytest.mark.parametrize(("late", "mark"), [("p1@50", MARK), ("p1@5", None), ("p7@50", None), ("q1@50", None)])
@pytest.mark.parametrize("awaited", ["C/p", "D//p"])
def test_a_late_reply_that_is_not_published_marks_the_absence(marks, awaited, late, mark):
    query = f"S/q[@k->a] NOT FOLLOWED BY{{a = b, 100}} {awaited}[@k->b]"
    others = (CLEAN, "C/p PUBLISH D", "S/p[@k < 9][@k->k]", "S/q")
    assert marks(f"q1@10 q2@90 {late}", query, *others) == {"q1@10": mark, "q2@90": None}


def test_a_missing_pair_may_be_later_than_its_late_document(marks):
    pairs = "S/o[@k->a] FOLLOWED BY{a = b, 60} S/p[@k->b] PUBLISH C"
    query = "S/q[@k->a] NOT FOLLOWED BY{a = b, 100} C//p[@k->b]"
    assert marks("q1@10 o1@5 p1@50 q2@70", query, pairs) == {"q1@10": MARK, "q2@70": None}


@pytest.mark.parametrize("stream", "SC")
@pytest.mark.parametrize(
    "query",
    [
        "S/q[@k->a] NEXT{a = b, 100} #/p[@k->b]",
        "#/p[@k->a] GROUP{a, 100} HAVING count() >= 1",
        "#/p[@k->a] QUIET{a, 100}",
    ],
)
def test_a_result_that_has_skipped_a_late_document_is_marked(marks, query, stream):
    found = marks("q1@10 t0@90 p1@50 p1@95 q1@500 p1@510", query.replace("#", stream), CLEAN)
    assert list(found.values()) == [MARK, None]


def test_a_count_that_lacks_a_late_document_is_marked(marks):
    found = marks("p1@0 p2@0 p1@60 p2@60 t0@90 p1@80", "S/p[@k->a] GROUP{a, 100} HAVING count() < 2")
    assert found == {"p1@0": MARK, "p2@0": None}
