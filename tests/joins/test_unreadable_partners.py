"""An absence is marked if a possible partner has a value that cannot be cast, and every output shows the mark."""

import json
from dataclasses import asdict, fields
from datetime import UTC, datetime, timedelta

import pyarrow as pa
import pytest

from sardonyx import Broker, BrokerSettings, Document, JoinSettings, Notification, Subscription
from sardonyx.model import JOIN_FIELDS, to_microseconds
from sardonyx.routing import records
from sardonyx.routing.interests import conditions
from sardonyx.service.api import models
from sardonyx.store.details import Details

START = datetime(2026, 5, 1, tzinfo=UTC)
END = START + timedelta(days=9)
MARK = "unreadable_value"


def overdue(block="", where=""):
    return f"/order[id->a] NOT FOLLOWED BY{{a = b {where and 'WHERE'} {where}, 1 h}} /ship->s{block}[id->b]"


def event(name, key, minute, content=""):
    xml = f"<{name}><id>{key}</id>{content}</{name}>"
    return Document(f"{name}{key}", xml, timestamp=START + timedelta(minutes=minute))


def joining(*queries):
    broker = Broker(BrokerSettings(joins=JoinSettings(lateness="1 d")))
    for number, query in enumerate(queries):
        broker.register(str(number), query, language="xscl")
    return broker


def played(broker, documents):
    """The notifications and the dead letters."""
    first, last = broker.publish_many(documents), broker.advance(END)
    return [*first, *last], [*first.dead_letters, *last.dead_letters]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("query", "content", "quoted"),
    [
        (overdue("[v->v]", "xs:date(v) <= xs:date('2026-05-04')"), "<v>2026-05-03T10:00:00</v>", "2026-05-03T10:00"),
        (overdue("[v->v]", "not(xs:decimal(v) < 1) or v = 'all'"), "<v/>", '""'),
        (overdue("", "sum(s/v/xs:decimal(.)) > 1"), "<v>1,5</v>", "1,5"),
        (overdue("", "s/v[xs:decimal(.) > 1]"), "<v>1,5</v>", "1,5"),
        (overdue("[xs:date(v) <= xs:date('2026-05-04')]"), "<v>2026-05-03T10:00:00</v>", "2026-05-03T10:00"),
        (overdue("[xs:decimal(v) > 0]"), "<v>1.5</v><v>2</v>", '"1.5", "2"'),
        (overdue("[xs:integer(v) = 7]"), "<v>7.0</v>", "7.0"),
        (overdue("[v[xs:decimal(.) > 1]]"), "<v>0</v><v>1,5</v>", "1,5"),
        (overdue("[v[xs:decimal(.) > 1]->v]", "v != '3'"), "<v>1,5</v>", "1,5"),
        (overdue("[xs:decimal(v) > 0]") + " QUIET{a, 1 h}", "<v>1,5</v>", "1,5"),
    ],
)
def test_only_the_absence_of_that_key_is_marked(query, content, quoted, order):
    ship = event("ship", 1, 5, content)
    found, (letter,) = played(joining(query), [event("order", 1, 0), event("order", 2, 0), ship][::order])
    assert {absence.document_id: absence.uncertainty for absence in found} == {"order1": MARK, "order2": None}
    assert (letter.kind, letter.document_id, letter.subscription_id) == ("dynamic_error", "ship1", "0")
    assert quoted in letter.message
    # Sites, prefilters and Spark's writers must not drop the shipment.
    router = Broker()
    router.register_many(conditions(pa.table({"subscription_id": ["j"], "query": [query], "language": ["xscl"]})))
    assert router.match(ship.payload)


@pytest.mark.parametrize(
    "query",
    [
        overdue("[v castable as xs:decimal][xs:decimal(v) > 0]"),
        overdue("[xs:decimal(v) > 0][@express]"),
        overdue("[xs:decimal(v) > 0 and string-length(v) > 5]"),
        overdue("[v->v]", "xs:decimal(v) > 0 and v castable as xs:decimal"),
        overdue("[v->v]", "xs:decimal(v) > 0 and string-length(v) > 5"),
    ],
)
def test_a_condition_that_is_false_anyway_leaves_no_doubt(query):
    (absence,), letters = played(joining(query), [event("order", 1, 0), event("ship", 1, 5, "<v>1,5</v>")])
    assert (absence.uncertainty, letters) == (None, [])


def test_the_block_may_be_shared_with_an_earlier_pair():
    query = overdue("[xs:decimal(v) > 0]")
    (absence,), (letter,) = played(
        joining(query.replace("NOT ", ""), query), [event("order", 1, 0), event("ship", 1, 5, "<v>1,5</v>")]
    )
    assert (absence.subscription_id, absence.uncertainty, letter.subscription_id) == ("1", MARK, "1")


def test_the_partner_may_be_a_derived_document():
    query = overdue("[xs:decimal(v) > 0]").replace("/ship", "copies//ship")
    found, _ = played(joining(query, "/ship PUBLISH copies"), [event("order", 1, 0), event("ship", 1, 5, "<v>x</v>")])
    assert [notification.uncertainty for notification in found] == [None, MARK]


@pytest.mark.parametrize("output", ["objects", "table", "buckets"])
def test_readers_of_a_derived_stream_inherit_the_mark(output, tmp_path):
    subscriptions = [
        Subscription("absence", overdue("[xs:decimal(v) > 0]") + " PUBLISH lost", "xscl"),
        Subscription("join", "lost//order[id = 1] PUBLISH escalated", "xscl"),
        Subscription("filter", "//order", stream="escalated"),
        Subscription("certain join", "lost//order[id = 2]", "xscl"),
        Subscription("certain filter", "//order[id = 2]", stream="lost"),
    ]
    documents = [event("order", 1, 0), event("order", 2, 0), event("ship", 1, 5, "<v>x</v>")]
    broker = joining()
    broker.register_many(subscriptions)
    broker.publish_many(documents)
    if output == "objects":
        rows = [asdict(notification) for notification in broker.advance(END)]
    elif output == "table":
        rows = broker.advance_batch(END).notifications.to_pylist()
    else:
        cluster = pytest.importorskip("tests.support.drivers.join_buckets").Cluster(tmp_path, broker.settings.joins, 2)
        cluster.change(subscriptions)
        cluster.publish(documents)
        cluster.advance(to_microseconds(END))
        rows = cluster.rows
    marks = {row["subscription_id"]: row["uncertainty"] for row in rows if row["subscription_id"] != "absence"}
    assert marks == {"join": MARK, "filter": MARK, "certain join": None, "certain filter": None}


READERS = {
    "absence": "lost//order[id->a] NOT FOLLOWED BY{a = b, 5 h} /refund[id->b]",
    "pair": "lost//order[id->a] FOLLOWED BY{a = b, 2 d} /call[id->b]",
    "next": "lost//order[id->a] NEXT{a = b, 2 d} /call[id->b]",
    "chain": "/order[id->a] FOLLOWED BY{a = b, 2 h} lost//order[id->b] FOLLOWED BY{b = c, 2 d} /call[id->c]",
    "count": "lost//order[id->a] GROUP{a, 5 h} HAVING count() > 0",
    "average": "lost//order[id->a] GROUP{a, 5 h} HAVING avg(a) > 0",
}


@pytest.mark.parametrize("runner", ["restarts", "buckets"])
@pytest.mark.parametrize("reader", READERS)
def test_later_results_inherit_the_mark_of_their_derived_document(reader, runner, tmp_path):
    subscriptions = [
        Subscription("publisher", overdue("[xs:decimal(v) > 0]") + " PUBLISH lost", "xscl"),
        Subscription("reader", READERS[reader], "xscl"),
    ]
    orders = [event("order", key, key) for key in (1, 2, 3)]
    batches = [
        [*orders, event("ship", 3, 2.9, "<v>1</v>"), event("ship", 1, 5, "<v>x</v>")],
        [event("tick", 1, 90)],
        [event("tick", 2, 1000)],
        [event("call", key, 2000 + key) for key in (1, 2, 3)],
        [event("tick", 3, 9000)],
    ]
    if runner == "buckets":
        cluster = pytest.importorskip("tests.support.drivers.join_buckets").Cluster(tmp_path, JoinSettings(), 2)
        cluster.change(subscriptions)
    rows = []
    for batch in batches:
        if runner == "buckets":
            cluster.publish(batch)
            rows += cluster.rows
        else:
            broker = Broker()
            broker.register_many(subscriptions)
            if batch is not batches[0]:
                broker.restore_state(tmp_path / "state")
            rows += map(asdict, broker.publish_many(batch))
            broker.save_state(tmp_path / "state")
    assert [row["uncertainty"] for row in rows if row["subscription_id"] == "reader"] == [MARK, None, "tie"]


AWAITS_LOST = "/order[id->a] NOT FOLLOWED BY{a = b, 5 h} lost//order[id->b]"


@pytest.mark.parametrize(
    ("readers", "value", "warned"),
    [
        ([AWAITS_LOST], "x", "0"),
        ([AWAITS_LOST], "0", ""),
        ([AWAITS_LOST.replace("NOT FOLLOWED BY", "NEXT")], "x", "0"),
        (["lost//order[id->a] QUIET{a, 1 h}"], "x", "0"),
        ([READERS["average"]], "x", "0"),
        (["lost//order PUBLISH copies", AWAITS_LOST.replace("lost", "copies")], "x", "01"),
        ([READERS[name] for name in ("absence", "pair", "next", "count")], "x", ""),
    ],
)
def test_an_uncertain_result_that_can_suppress_a_notification_gives_a_warning(readers, value, warned, caplog):
    broker = joining(overdue("[xs:decimal(v) > 0]") + " PUBLISH lost", *readers)
    played(broker, [event("order", 1, 0), event("ship", 1, 5, f"<v>{value}</v>")])
    assert {subject for kind, subject in broker.joins.for_owners if kind == "uncertain_result"} == set(warned)
    assert ("may therefore omit a true notification" in caplog.text) == bool(warned)


def test_buckets_warn_of_an_uncertain_result_too(tmp_path):
    cluster = pytest.importorskip("tests.support.drivers.join_buckets").Cluster(tmp_path, JoinSettings(), 2)
    publisher = overdue("[xs:decimal(v) > 0]") + " PUBLISH lost"
    cluster.change([Subscription("publisher", publisher, "xscl"), Subscription("reader", AWAITS_LOST, "xscl")])
    cluster.publish([event("order", 1, 0), event("ship", 1, 5, "<v>x</v>")])
    cluster.advance(to_microseconds(END))
    assert [row["subscription_id"] for row in cluster.rows] == ["publisher"]
    warnings = [tuple(warning) for report in cluster.reports for warning in report["warnings"]]
    assert warnings == [("uncertain_result", "publisher", 1)]


def test_a_total_inherits_only_from_the_documents_that_it_counts():
    total = "lost//order[id > {}] GROUP{{{} min}} HAVING count() >= {}"
    publisher = overdue("[xs:decimal(v) > 0]") + " PUBLISH lost"
    broker = joining(publisher, total.format(0, 60, 3), total.format(1, 60, 2), total.format(0, 5, 2))
    orders = [event("order", 1, 0), event("order", 2, 20), event("order", 3, 21)]
    found, _ = played(broker, [*orders, event("ship", 1, 5, "<v>x</v>")])
    marks = {result.subscription_id: result.uncertainty for result in found if result.kind == "total"}
    assert marks == {"1": MARK, "2": None, "3": None}


def test_no_inherited_mark_is_lost_among_very_many():
    broker, keys = joining(overdue() + " PUBLISH lost", READERS["absence"]), range(8300)
    found, _ = played(
        broker, [event(name, key, key / 100 + at) for key in keys for name, at in (("ship", 0), ("order", 0.01))]
    )
    assert [result.uncertainty for result in found if result.subscription_id == "1"] == ["tie"] * len(keys)


def test_a_table_has_the_mark():
    broker = joining(overdue("[xs:decimal(v) > 0]"))
    broker.publish_many([event("order", 1, 0), event("ship", 1, 5, "<v>x</v>")])
    (row,) = broker.advance_batch(END).notifications.to_pylist()
    assert row["uncertainty"] == MARK


def test_every_output_has_all_fields_of_joins():
    plain = {"document_id", "subscription_id", "notification_id", "result", "documents", "key", "hits"}
    assert {field.name for field in fields(Notification)} == {*plain, *JOIN_FIELDS}
    absence = Notification("d", "s", "n", None, ("d",), "absence", END, uncertainty=MARK)
    outputs = [
        json.loads(records.notification(absence).value),
        Broker().publish_batch({"payload": ["<a/>"]}).notifications.column_names,
        Details.__slots__,
        models.NotificationState.model_fields,
        pytest.importorskip("sardonyx.spark.schemas").JOINED_IN_FULL.names,
    ]
    assert [set(JOIN_FIELDS) - set(names) for names in outputs] == [set()] * len(outputs)
