"""Many lines or records stay in Arrow, and are answered, stored and charged as documents that are objects."""

import json
import re

import pyarrow as pa
import pytest
import sqlalchemy as sa

from sardonyx import Broker, Document
from sardonyx.inputs.columns import DocumentColumns
from sardonyx.service.api import uploads
from sardonyx.service.api.lines import read_columns
from sardonyx.store import documents, notifications, tables
from sardonyx.store.matching import Matches
from sardonyx.store.records import Published
from tests.service.clock import SimulatedClock
from tests.service.conftest import stop_jobs
from tests.service.tenants.conftest import JOIN, Site, on_both
from tests.support.containers import zipped
from tests.support.databases import empty_database

PATH, LINES = "/v1/streams/shop/documents", {"Content-Type": "application/x-ndjson"}
FILTERS = {"z": "/o", 'é "\\,\n': "/o[@n mod 2 = 0]", "10": "/o[@n mod 3 = 0]", "9": "/o[@n = 7]", "\\.": "/o[@n > 5]"}
FILTERS |= {f"many{at}": "/o[@n = 3]" for at in range(110)} | {"a\n\\.\nb\r": "/o[@n = 8]"}


def lines(first, count, **changes):
    """`changes` replace the lines with some numbers."""
    times = [None, "2026-05-04T12:00:00.25+02:00", "0987-01-01"]
    rows = (
        {"document_id": f'd{n} é"\t,' if n % 5 else None, "payload": f"<o n='{n}'>é\n</o>", "timestamp": times[n % 3]}
        | changes.get(f"n{n}", {})
        for n in range(first, first + count)
    )
    return "\n".join(map(json.dumps, rows))


def dump(first, count):
    return "<all>{}</all>".format("".join(f"<o n='{n}'/>" for n in range(first, first + count))).encode()


def subscribe(user):
    user.load([{"id": name, "query": query} for name, query in FILTERS.items()])


def ordinary(operator):
    return [
        operator.ok("POST", PATH, lines(0, 700), headers=LINES),
        operator.ok("POST", f"{PATH}?record=o&timestamp=2026-01-02T00:00:00Z", dump(0, 100)),
        operator.ok("POST", f"{PATH}?record=o", zipped({"a.xml": dump(100, 70), "é.xml": dump(200, 3)})),
    ]


def unusual(operator):
    changes = [
        {"payload": "<o>"},
        {"document_id": "a\0"},
        {"document_id": "x" * 1001},
        {"document_id": 'd1 é"\t,'},
        {"payload": f"<o>{'x' * 50_000}</o>"},
    ]
    bodies = [lines(1000 * at, 70, **{f"n{1000 * at + 9}": each}) for at, each in enumerate(changes, 1)]
    found = [
        operator.ok("POST", PATH, body, headers=LINES)
        for body in (*bodies, lines(690, 70), "\n".join([lines(9000, 40)] * 2))
    ]
    found.append(operator.ok("POST", f"{PATH}?record=o", dump(0, 100)))
    operator.subscribe("copy", "<r>{/o[@n mod 9 = 0]}</r>", language="xquery")
    operator.subscribe("later", "/o", delay_seconds=3600)
    found.append(operator.ok("POST", PATH, lines(10_000, 70), headers=LINES))
    operator.ok("DELETE", "/v1/subscriptions/copy")
    return [*found, operator.ok("POST", PATH, lines(11_000, 70), headers=LINES)]


def stored(site):
    site.settle()
    wanted = {
        tables.document: ("number", "document_id", "stream", "timestamp", "payload"),
        tables.notification: ("document", "document_id", "subscription_id", "endpoint", "result", "notification_id"),
        tables.dead_letter: ("document_id", "subscription_id", "kind", "message"),
    }
    with site.service.store.reading() as connection:
        rows = [
            connection.execute(sa.select(*(table.c[name] for name in names)).order_by(table.c.number)).all()
            for table, names in wanted.items()
        ]
        rows.append(sorted(connection.scalars(sa.select(tables.waiting_document.c.document))))
    counted = r"^sardonyx_(?:documents|notifications)_total.*"
    return rows, sorted(re.findall(counted, site.operator.get("/metrics"), re.MULTILINE))


@pytest.fixture(autouse=True)
def _no_periodic_writes(monkeypatch):
    """Notices are documents too, and would come at any step."""
    stop_jobs(monkeypatch, "matching delayed subscriptions", "reporting suspensions", "reporting conditions")


@pytest.fixture
def made(monkeypatch):
    """The objects that are made of documents and their outcomes."""
    made = []
    for kind in (Document, Published):
        monkeypatch.setattr(kind, "__init__", lambda *a, own=kind.__init__, **k: (made.append(a[0]), own(*a, **k))[1])
    return made


@on_both
@pytest.mark.parametrize("has_tenants", [False, True])
def test_columns_are_answered_and_stored_as_objects_are(site, request, monkeypatch, made, has_tenants):
    def run(site):
        operator = site.start(SimulatedClock(), streams={"shop": {}}, broker={"limits": {"document_bytes": 50_000}})
        subscribe(operator)
        operator.ok("PUT", "/v1/endpoints/hook", {"url": "http://127.0.0.1:1/"})
        operator.ok("POST", "/v1/endpoints/hook/pause")
        operator.subscribe("hooked", "/o[@n < 50]", endpoint="hook")
        users = [site.tenant(name) for name in ("acme", "bolt")] if has_tenants else []
        for at, user in enumerate(users):
            subscribe(user) if at else user.subscribe("all", "/o")
        made.clear()
        answers, objects = ordinary(operator), len(made)
        answers += unusual(operator)
        for each in (each for answer in answers for each in answer):
            each.pop("generation", None)
        return objects, (answers, stored(site), [user.get("/v1/tenant")["usage"] for user in users])

    monkeypatch.setattr(documents, "_LARGE_BYTES", 5000)
    monkeypatch.setattr(notifications, "_TEXT_CHARACTERS", 4000)
    objects, in_arrow = run(site)
    assert objects < 20
    assert [each["notifications"] for each in in_arrow[0][0][:3]] == [
        4 + 4 * has_tenants,
        2 + 2 * has_tenants,
        3 + 3 * has_tenants,
    ]
    monkeypatch.setattr(uploads, "_FEW_DOCUMENTS", 10_000)
    other = Site(site.folder / "other", site.store and empty_database(request.getfixturevalue("server")))
    with other.running:
        objects, as_objects = run(other)
    assert objects > 1000
    assert in_arrow == as_objects


@on_both
def test_a_tenant_without_room_for_a_whole_request_gets_what_fits(site):
    operator = site.start(SimulatedClock(), streams={"shop": {}})
    roomy, short = site.tenant("acme"), site.tenant("bolt", notification_bytes_per_day=10_000)
    for user in (roomy, short):
        user.subscribe("all", "/o")
    operator.publish_many("shop", {f"{n:03}": "<o/>" for n in range(100)})
    row_bytes = 200 + 3 + 3 * len("@acme:all")
    assert len(roomy.told("all")) == 100
    assert short.told("all") == [f"{n:03}" for n in range(10_000 // row_bytes)]
    assert roomy.get("/v1/tenant")["usage"]["notification_bytes_per_day"] == 100 * row_bytes


def test_a_large_fan_out_is_queued_and_not_overtaken(site, monkeypatch):
    operator = site.start(streams={"shop": {}})
    subscribe(operator)
    monkeypatch.setattr(notifications, "MANY", 100)
    operator.publish_many("shop", {str(n): f"<o n='{n}'/>" for n in range(100)})
    operator.publish_many("shop", {str(n): f"<o n='{n}'/>" for n in range(100, 200)})
    site.settle()
    assert (operator.told("z"), operator.told("many109")) == (list(map(str, range(200))), ["3"])


@on_both
def test_a_join_that_comes_between_two_parts_of_a_request(site, monkeypatch):
    operator = site.start(streams={"shop": {}})
    user = site.tenant("acme")
    user.subscribe("first", "/o[@n < 8]")
    own = Matches.of_batch

    def of_batch(broker, some, *others):
        found = own(broker, some, *others)
        if isinstance(some, DocumentColumns):  # as another thread does after it has stored the join
            broker.register("join", JOIN, language="xscl")
        return found

    monkeypatch.setattr(Matches, "of_batch", of_batch)
    answers = operator.publish_many("shop", {str(n): f"<o n='{n}'/>" for n in range(100)})
    assert [each["notifications"] for each in answers] == [1] * 8 + [0] * 92
    assert user.told("first") == list(map(str, range(8)))


def test_a_rule_for_single_documents_makes_few_objects(site, made):
    operator = site.start(streams={"shop": {}})
    operator.subscribe("copy", "<r>{/o}</r>", language="xquery")
    for times in (1, 2):  # new documents, and then duplicates
        made.clear()
        operator.ok("POST", PATH, lines(0, 100), headers=LINES)
        assert sum(isinstance(each, Document) for each in made) < 100 * times + 20


def test_large_fan_outs_share_the_ids_of_their_subscriptions():
    broker, names = Broker(), [f"{n:0100}" for n in range(500)]
    broker.register_many({"subscription_id": name, "query": "/o"} for name in names)
    columns = read_columns(lines(0, 100).encode(), "shop", 100)
    before = pa.total_allocated_bytes()
    matches = Matches.of_batch(broker, columns)
    assert pa.total_allocated_bytes() - before < 1_000_000
    assert list(matches.ids.values()) == [names] * 100
