"""Many lines or records stay in Arrow, and are answered, stored and charged as documents that are objects."""

import asyncio
import json
import re
from copy import deepcopy
from datetime import timedelta

import pyarrow as pa
import pytest
import sqlalchemy as sa

from sardonyx import Broker, Document, _core
from sardonyx.inputs.columns import DocumentColumns
from sardonyx.publishing.intake.columns import identified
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
from tests.support.formats import invoice, sbdh

PATH, LINES = "/v1/streams/shop/documents", {"Content-Type": "application/x-ndjson"}
FILTERS = {"z": "/o", 'é "\\,\n': "/o[@n mod 2 = 0]", "10": "/o[@n mod 3 = 0]", "9": "/o[@n = 7]", "\\.": "/o[@n > 5]"}
FILTERS |= {f"many{at}": "/o[@n = 3]" for at in range(110)} | {"a\n\\.\nb\r": "/o[@n = 8]"}
HASHED = {"events": False}
"""The settings with which two services give equal ids to documents that have none."""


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
    prologs = ("\r\n\t ", "<!-- é -->", "<!DOCTYPE o>", "<?xml version='1.0' standalone='yes' ?>")
    with_prologs = {f"n{n}": {"payload": f"{prolog}<o n='{n}'>é</o>"} for n, prolog in enumerate(prologs, 19)}
    return [
        operator.ok("POST", PATH, lines(0, 700, **with_prologs), headers=LINES),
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
    bodies.append(lines(6000, 500, **{f"n{6000 + 70 * at}": each for at, each in enumerate(changes[:4], 1)}))
    found = [
        operator.ok("POST", PATH, body, headers=LINES)
        for body in (*bodies, lines(690, 70), "\n".join([lines(9000, 40)] * 2))
    ]
    found.append(operator.ok("POST", f"{PATH}?record=o", dump(0, 100)))
    operator.subscribe("copy", "<r>{/o[@n mod 9 = 0]}</r>", language="xquery")
    operator.subscribe("fails", "/o[@n = 10005][xs:integer(.) = 1]", language="xpath3")
    operator.subscribe("later", "/o", delay_seconds=3600)
    found.append(operator.ok("POST", PATH, lines(10_000, 170), headers=LINES))
    operator.ok("DELETE", "/v1/subscriptions/copy")
    return [*found, operator.ok("POST", PATH, lines(11_000, 70), headers=LINES)]


def stored(site):
    site.settle()
    wanted = {
        tables.document: ("number", "document_id", "stream", "timestamp", "time_form", "payload"),
        tables.notification: ("document", "document_id", "subscription_id", "endpoint", "result", "notification_id"),
        tables.shared_result: ("document", "notifications", "result"),
        tables.dead_letter: ("document_id", "subscription_id", "kind", "message"),
    }
    with site.service.store.reading() as connection:
        rows = [
            connection.execute(sa.select(*(table.c[name] for name in names)).order_by(*table.primary_key)).all()
            for table, names in wanted.items()
        ]
        rows.append(sorted(connection.scalars(sa.select(tables.waiting_document.c.document))))
    if site.service.stages.joins.status.has_joins:  # objects then store the ids that readers would compute
        streams, ids = {row.number: row.stream for row in rows[0]}, site.service.store.notification_ids
        rows[1] = [(*row[:-1], row.notification_id or ids.make(*row[1:3], streams[row.document])) for row in rows[1]]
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
@pytest.mark.combinations_in_soak
def test_columns_are_answered_and_stored_as_objects_are(site, request, monkeypatch, made, has_tenants):
    def run(site):
        operator = site.start(SimulatedClock(), streams={"shop": HASHED}, broker={"limits": {"document_bytes": 50_000}})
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
    monkeypatch.setattr(uploads, "FEW_DOCUMENTS", 10_000)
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


def on_both_paths(site, request, monkeypatch, run):
    """What `run` gives in Arrow, after it was compared with what it gives with objects on another service."""

    def outcome(site):
        answers = run(site)
        for each in (each for answer in answers if isinstance(answer, list) for each in answer):
            each.pop("generation", None)
        return answers, stored(site)

    in_arrow = outcome(site)
    monkeypatch.setattr(uploads, "FEW_DOCUMENTS", 10_000)
    other = Site(site.folder / "other", site.store and empty_database(request.getfixturevalue("server")))
    with other.running:
        assert outcome(other) == in_arrow
    return in_arrow[0]


def post(user, rows, stream="shop", **headers):
    body = "\n".join(json.dumps(it if isinstance(it, dict) else {"payload": it}, ensure_ascii=False) for it in rows)
    return user.ok("POST", f"/v1/streams/{stream}/documents", body, headers=LINES | headers)


def invoices(first, count, **changes):
    return [changes.get(f"n{n}") or invoice(f" No.\n {n}\u00a0", f"mill {n % 3}") for n in range(first, first + count)]


@on_both
def test_ids_that_a_profile_reads(site, request, monkeypatch, made):
    costs = []

    def run(site):
        limits = {"limits": {"document_bytes": 900_000}}
        operator = site.start(SimulatedClock(), streams={"shop": {"profile": "ubl", **HASHED}}, broker=limits)
        operator.subscribe("all", "/*")
        operator.subscribe("rare", "/*[*:Note = 'late']", language="xpath3", once_per="//*[local-name() = 'Party']")
        made.clear()
        before = _core.parse_count()
        answers = [post(operator, invoices(0, 200))]
        answers.append(operator.ok("POST", f"{PATH}?record=/all/*", f"<all>{''.join(invoices(200, 100))}</all>"))
        costs.append((len(made), _core.parse_count() - before))
        odd = [
            invoice("No. 5", "another"),  # its id belongs to another sender
            invoices(6, 1)[0],  # a duplicate
            invoice("No. 7", "mill 1", "CreditNote"),
            invoice("No. 8", "mill 2", note="other content"),
            invoices(1003, 1)[0],  # twice in the request
            invoice("No. 1004", "another"),
            "<order/>",
            "<Invoice>",
            invoice(""),
            invoice("x" * 990),
            invoice("x" * 1001),
            invoice("large", note="x" * 900_000),
            {"document_id": "own", "payload": invoice("No. 9")},
            {"document_id": "No. 1990", "payload": invoice("No. 10")},
            {"document_id": "No. 2199", "payload": "<Invoice>"},  # it is refused, and still lengthens the last id
        ]
        spread = {f"n{1070 + 70 * at}": each for at, each in enumerate(odd)}
        answers += [post(operator, invoices(1000, 1200, **spread)) for _ in range(2)]
        late = {f"n{n}": invoice(str(n), note="late") for n in (3010, 3090)}
        answers.append(post(operator, invoices(3000, 100, **late)))
        answers.append(post(operator, invoices(5000, 70, n5001=invoice("wide", note="é" * 500_000))))
        return [*answers, post(operator, invoices(4000, 100, n4050=sbdh(invoice("wrapped"))))]

    ordinary, records, dirty, again, repeats, *_ = on_both_paths(site, request, monkeypatch, run)
    assert [each["document_id"] for each in ordinary + records] == [f"No. {n}" for n in range(300)]
    assert dirty[70]["document_id"].startswith("No. 5~")
    assert dirty[-1]["document_id"].startswith("No. 2199~")
    assert "does not recognise <order>" in dirty[490]["warning"]
    assert all(each["duplicate"] for each in again if "status" not in each)
    assert (repeats[10]["subscriptions"], repeats[90]["subscriptions"]) == (["all", "rare"], ["all"])
    (objects, parses), (as_objects, parses_of_objects) = costs
    assert objects < 20 < 600 <= as_objects
    assert parses == parses_of_objects


@pytest.mark.parametrize("is_queued", [False, True])
def test_a_join_that_comes_after_a_profile_has_read_the_ids(site, monkeypatch, is_queued):
    operator = site.start(streams={"shop": {"profile": "ubl"}})
    post(operator, [invoice("No. 5", "another")])
    stages = site.service.stages
    if is_queued:  # the request waits while a join gets many deadlines
        monkeypatch.setattr(type(stages.joins._deadlines), "is_crowded", True)
    else:
        operator.subscribe("join", JOIN, language="xscl")
    assert post(operator, invoices(0, 70))[5]["document_id"].startswith("No. 5~")


@on_both
def test_events_and_a_tenant_that_publishes(site, request, monkeypatch, made):
    objects = []

    def run(site):
        operator = site.start(SimulatedClock(), streams={"shop": {}}, result_copies_bytes=1000)
        user, other = site.tenant("acme", publish_streams=["shop"]), site.tenant("acme2")
        for each in (operator, user, other):
            each.subscribe("odd", "/o[@n mod 2 = 1]")
            each.subscribe("copy", "<r>{/o[@n mod 3 = 0]}</r>", language="xquery")
            each.subscribe("same", "<r>{/o[@n mod 3 = 0]}</r>", language="xquery")
        rows = [{"document_id": "own", "payload": "<o/>"}, *(f"<o n='{n % 6}'>é,\"\n</o>" for n in range(99))]
        made.clear()
        answers = [post(user, rows, **{"Idempotency-Key": "first"})]
        objects.append(len(made))
        answers.append(post(user, rows, **{"Idempotency-Key": "first"}))
        answers.append(post(user, [f"<o n='3'>{'x' * 1500}</o>", *rows[1:]], **{"Idempotency-Key": "shared"}))
        return [*answers, user.get("/v1/tenant")["usage"]["notification_bytes_per_day"]]

    first, again, _, _ = on_both_paths(site, request, monkeypatch, run)
    assert [each["subscriptions"] for each in first[2:5]] == [["odd"], [], ["copy", "odd", "same"]]
    assert [(it["document_id"], it["duplicate"]) for it in again] == [(it["document_id"], True) for it in first]
    assert objects[0] < 20 < 200 < objects[1]


LATIN = "<?xml version='1.0' encoding='latin1'?>"
PAIRS = "shop/order[@id->a] FOLLOWED BY{a = b, 1 h} shop/ship[@order->b]"


@on_both
@pytest.mark.parametrize("setting", ["plain", "repair", "events", "once_per", "join"])
@pytest.mark.combinations_in_soak
def test_unusual_lines_leave_the_others_in_arrow(site, request, monkeypatch, made, setting):
    odd = [
        f"{LATIN}<o>é</o>",
        f"{LATIN}<o>é & </p>",
        f"{LATIN}<o>{'x' * 49_960}</o>",  # too large only with its declaration
        "\ufeff<o>é</o>",
        '{"o": "é"}',
        "",
        {"document_id": "no payload", "payload": None},
        {"document_id": "dated", "payload": "<?pi?><o/>", "timestamp": "2020-01-01"},
    ]
    rows, costs = [f"<o n='{n}'/>" for n in range(1000)], []
    rows[0:800:100], clock = odd, SimulatedClock()

    def run(site):
        limits = {"document_bytes": 50_000, "repair": setting == "repair", "json_documents": True}
        streams = {"shop": {"events": setting == "events"}}
        operator = site.start(deepcopy(clock), streams=streams, broker={"limits": limits})
        operator.subscribe("accent", "//o[. = 'é']")
        if setting == "once_per":
            operator.subscribe("rare", "/p", once_per="/p")
        if setting == "join":
            operator.subscribe("pairs", PAIRS, language="xscl")
        made.clear()
        before = _core.parse_count()
        answer = post(operator, rows, **{"Idempotency-Key": "first"})
        costs.append((len(made), _core.parse_count() - before))
        return [answer, post(operator, rows, **{"Idempotency-Key": "first"})]

    first, _ = on_both_paths(site, request, monkeypatch, run)
    assert [n for n, answer in enumerate(first) if answer.get("subscriptions")] == [0, 300, 400]
    (objects, parses), (as_objects, parses_of_objects) = costs
    assert objects < 100 < 2000 < as_objects
    assert parses <= parses_of_objects


@on_both
@pytest.mark.parametrize("time_zone", [None, "Europe/Berlin"])
def test_local_times_stay_in_arrow_and_are_judged_as_in_objects(site, request, monkeypatch, made, time_zone):
    rows = [{"payload": f"<order id='{n}'/>", "timestamp": "2020-05-04T09:00:00Z"} for n in range(200)]
    rows[198] = {"payload": "<ship order='1'/>", "timestamp": "2020-05-04 11:30"}
    rows[199] = {"payload": f"{LATIN}<ship order='2'/>", "timestamp": "2020-05-04 11:40"}
    objects = []

    def run(site):
        operator = site.start(SimulatedClock(), streams={"shop": HASHED}, broker={"joins": {"time_zone": time_zone}})
        operator.subscribe("pairs", PAIRS, language="xscl")
        answers = [post(operator, rows)]
        assert len(operator.told("pairs")) == (2 if time_zone else 0)
        assert [each["kind"] for each in operator.get("/v1/dead-letters")] == ([] if time_zone else ["timestamp"] * 2)
        made.clear()
        answers.append(operator.ok("POST", f"{PATH}?record=o&timestamp=2020-05-04T11:50:00", dump(0, 100)))
        objects.append(len(made))
        return answers

    on_both_paths(site, request, monkeypatch, run)
    assert objects[0] < 100 <= objects[1]


def test_a_long_run_of_empty_lines_is_refused_line_by_line(site, request, monkeypatch):
    rows = [{"document_id": str(n), "payload": "<o/>" if n < 448 else ""} for n in range(512)]
    rows[448]["document_id"] = "0"  # a repeated id begins a new run

    def run(site):
        return [post(site.start(SimulatedClock(), streams={"shop": HASHED}), rows)]

    (answers,) = on_both_paths(site, request, monkeypatch, run)
    assert [answer.get("status") for answer in answers] == [None] * 448 + [409] + [422] * 63


@on_both
def test_envelopes_leave_the_others_in_arrow(site, request, monkeypatch, made):
    objects = []

    def run(site):
        operator = site.start(SimulatedClock(), streams={"shop": {"profile": "ubl", **HASHED}})
        operator.subscribe("all", "/*")
        two = sbdh(invoice("No. 400", "another") + invoice("second"))
        named = {"document_id": "own", "payload": sbdh(invoice("a") + invoice("b"))}
        made.clear()
        answer = post(operator, invoices(0, 500, n0=two, n200=LATIN + invoice("é"), n201=named, n499=sbdh("<a>")))
        objects.append(len(made))
        records = "".join(invoices(1000, 200, n1100=sbdh(invoice("c") + invoice("d"))))
        return [
            without_generations(own)
            for own in (answer, operator.ok("POST", f"{PATH}?record=/all/*", f"<all>{records}</all>"))
        ]

    def without_generations(answers):
        for answer in answers:
            for inner in answer.get("documents", ()):
                del inner["generation"]
        return answers

    of_lines, of_records = on_both_paths(site, request, monkeypatch, run)
    assert [answer["document_id"] for answer in of_lines[0]["documents"]] == ["No. 400", "second"]
    assert of_lines[400]["document_id"].startswith("No. 400~")
    assert [len(answer.get("documents", "1")) for answer in of_records] == [1] * 100 + [2] + [1] * 99
    assert objects[0] < 50 < 1000 < objects[1]


@on_both
@pytest.mark.parametrize("owners", [["operator"], ["tenant"], ["operator", "idle tenant"], ["operator", "tenant"]])
@pytest.mark.combinations_in_soak
def test_joins_leave_the_other_documents_in_arrow(site, request, monkeypatch, made, owners):
    rows, objects = [f"<o n='{n}'/>" for n in range(1200)], []
    late = {"payload": "<order id='3'/>", "timestamp": "2020-01-01"}
    rows[100:800:100] = ["<order id='1'/>", "<ship order='1'/>", "<o>", f"{LATIN}<order id='é'/>", "<p/>", late, "<q/>"]
    rows[-1] = "<ship order='é'/>"
    clock, later = SimulatedClock(), SimulatedClock()
    later._now += timedelta(seconds=1)

    def run(site):
        operator = site.start(deepcopy(clock), streams={"shop": HASHED})
        users = {owner: operator if owner == "operator" else site.tenant("acme") for owner in owners}
        for owner, user in users.items():
            user.load([{"id": "a", "query": "/*[not(@n mod 50)]"}, {"id": "z", "query": "/ship"}])
            if owner != "idle tenant":
                user.subscribe("pairs", f"{PAIRS} PUBLISH shipped" if user is operator else PAIRS, language="xscl")
        made.clear()
        answers = [post(operator, rows)]
        objects.append(len(made))
        answers.append(post(operator, [*(f"<r n='{n}'/>" for n in range(100)), rows[0], rows[100]]))
        site.start(deepcopy(later), streams={"shop": HASHED})
        answers.append(post(site.operator, ["<ship order='1' again=''/>"]))
        log = site.operator.get("/v1/notifications?limit=1000")
        return [*answers, tuple((entry["number"], entry["notification_id"]) for entry in log)]

    first, repeated, (restarted,), _ = on_both_paths(site, request, monkeypatch, run)
    assert [n for n, answer in enumerate(first) if "pairs" in str(answer.get("subscriptions"))] == [200, 1199]
    assert [n for n, answer in enumerate(repeated) if answer["duplicate"]] == [100, 101]
    assert "pairs" in str(restarted["subscriptions"])
    if owners != ["operator", "tenant"]:  # with both, the documents are objects throughout
        # Each document that is routed to a tenant becomes one object, while its outcome stays in Arrow.
        assert objects[0] < 100 + len(rows) * (owners == ["tenant"]) < 2400 < objects[1]


def test_joins_on_another_stream_cost_few_objects_and_no_parse(site, made):
    operator = site.start(streams={"shop": {}, "news": {}})
    for user in (operator, site.tenant("acme")):
        user.subscribe("pairs", PAIRS, language="xscl")
    operator.subscribe("all", "/o")
    made.clear()
    before = _core.parse_count()
    answers = post(operator, [f"<o n='{n}'/>" for n in range(600)], "news")
    assert len(made) < 20
    assert _core.parse_count() - before == 600
    assert [answer["subscriptions"] for answer in answers] == [["all"]] * 600


def test_events_without_a_key_are_never_duplicates(site):
    operator = site.start(streams={"shop": {}})
    ids = [each["document_id"] for _ in range(2) for each in post(operator, ["<o/>"] * 70)]
    assert len(set(ids)) == 140
    assert all(re.fullmatch("[0-9a-f]{32}", each) for each in ids)


def test_a_few_bad_or_repeated_documents_leave_the_others_in_arrow(site, made):
    operator = site.start(streams={"shop": HASHED})
    operator.subscribe("all", "/o")
    operator.subscribe("rare", "/p", once_per="/p")
    post(operator, ["<o n='700'/>"])
    bypass_reporter = site.service.stages.publishing._publisher.bypass_reporter
    bypass_reporter.streams()
    made.clear()
    answers = post(operator, ["<o>" if n == 300 else f"<o n='{n}'/>" for n in range(1000)])
    assert [n for n, each in enumerate(answers) if "status" in each or each["duplicate"]] == [300, 700]
    assert len(made) < 20
    assert bypass_reporter.streams() == []


@on_both
def test_a_retried_request_takes_few_statements(site):
    operator = site.start(streams={"shop": {}})
    for name, query in {"b": "/o", "a": "/o[@n mod 2 = 0]"}.items():
        operator.subscribe(name, query)
    rows = [{"document_id": f"é{n}", "payload": f"<o n='{n}'/>"} for n in range(600)]
    rows[7]["payload"] = f"<o>{'x' * 70_000}</o>"
    first, statements = post(operator, rows), []
    rows[5]["payload"] = "<o n='6'/>"  # other bytes of the same length
    sa.event.listen(site.service.store.engine, "before_cursor_execute", lambda *given: statements.append(given[2]))
    again = post(operator, rows)
    assert sum("FROM notification" in each or "FROM document" in each for each in statements) < 100
    assert again.pop(5)["status"] == 409
    assert again == [each | {"duplicate": True} for each in first[:5] + first[6:]]


@on_both
def test_requests_that_share_a_commit(site, made):
    operator = site.start(streams={"shop": {}, "bills": {"profile": "ubl"}})
    operator.subscribe("all", "/*")
    intake = site.service.stages.intake
    columns = [intake.read_columns(read_columns(lines(n, 100).encode(), "shop", 100)[0], None) for n in (0, 100)]
    single = [[Document(name, invoice(name), "bills")] for name in "abc"]
    requests = [single[0], columns[0], single[1], single[2], columns[1]]

    async def together():
        return await asyncio.gather(*map(intake.accept, requests))

    made.clear()
    answers = site.client.portal.call(together)
    assert len(made) < 30
    ids = [[each.document_id for each in own] for own in requests]
    assert [[each.document_id for each in own] for own in answers] == ids
    assert operator.told("all") == [name for own in ids for name in own]


def test_large_fan_outs_share_the_ids_of_their_subscriptions():
    broker, names = Broker(), [f"{n:0100}" for n in range(500)]
    broker.register_many({"subscription_id": name, "query": "/o"} for name in names)
    columns = identified(read_columns(lines(0, 100).encode(), "shop", 100)[0], None, are_events=False)
    before = pa.total_allocated_bytes()
    matches = Matches.of_batch(broker, columns)
    assert pa.total_allocated_bytes() - before < 1_000_000
    assert list(matches.ids.values()) == [names] * 100
