"""A writer notifies as the service does, and stores only what is wanted."""

import gzip
import pickle
from contextlib import aclosing, nullcontext
from datetime import UTC, datetime, timedelta

import pytest

from sardonyx import Document
from sardonyx.errors import InvalidFieldError, SettingsError
from sardonyx.inputs.messages import Message
from sardonyx.profiles import Profile
from sardonyx.publishing.outlines import OUTLINE_TYPE, outline_body
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.publishing.writer import open_store
from sardonyx.service import ServiceSettings
from sardonyx.service.connectors.pipeline import JobSettings
from sardonyx.service.sources.context import Context
from sardonyx.service.sources.memory import Memory
from sardonyx.settings import Limits
from sardonyx.spark.publishing.target import SourceWriter
from sardonyx.store.lookup import Lookup
from sardonyx.store.once import key_paths
from sardonyx.store.outlines import Outlines
from sardonyx.store.pipelines import Key, Run, load
from sardonyx.store.service.maintenance import retention
from tests.publishing.conftest import Rig
from tests.support.databases import sql
from tests.support.feeds import reported
from tests.support.formats import FAR, HERE, NEAR, SEVERE, THERE, alert, cancel, edxl, invoice, refer

CANCELS = "/cap:alert[cap:msgType = 'Cancel']"
MADE = "for $s in //cap:severity[. = 'Severe'] return <s>{$s/text()}</s>"
ALERTS = (
    alert("a", NEAR),
    alert("minor", FAR, severity="Minor"),
    alert("b", FAR, severity="Minor", kind="Update", references=refer("a")),
    cancel("c", "b"),
    cancel("early", "late"),
    cancel("of-minor", "minor"),
    alert("reused", NEAR, severity="Minor"),
    gzip.compress(alert("late", NEAR).encode()),
    alert("reused", FAR),
    "<alert",
    edxl(alert("wrapped", FAR), alert("unwanted", NEAR, severity="Minor")),
    cancel("of-unwanted", "unwanted"),
    alert("a", NEAR),
    Message(None, "empty"),
)
SHIPPED = "/order->o[@id->a] FOLLOWED BY{a = b, 1 h} /shipment->s[@order->b]"


def subscribe_to_alerts(rig: Rig) -> None:
    acme = rig.tenant("acme")
    rig.subscribe("here", SEVERE, area=HERE)
    rig.subscribe("there", SEVERE, area=THERE, owner=acme)
    rig.subscribe("cancelled there", CANCELS, area=THERE)
    rig.subscribe("cancelled here", CANCELS, area=HERE, owner=acme)
    rig.subscribe("once", SEVERE, once_per="//cap:severity")
    rig.subscribe("made", MADE, language="xquery")
    rig.subscribe("later", SEVERE, delay=timedelta(microseconds=1))


@pytest.mark.parametrize("size", [1, len(ALERTS)])
def test_alerts_give_the_notifications_of_the_service(rig, make_rig, size):
    alone = make_rig(None)
    for each in (rig, alone):
        subscribe_to_alerts(each)
    executor = rig.executor()
    for start in range(0, len(ALERTS), size):
        alone.send(*ALERTS[start : start + size])
        executor.send(*ALERTS[start : start + size])
    expected = alone.log()
    assert rig.log() == expected
    assert "of-minor" in rig.received("cancelled there")
    assert "of-minor" not in rig.received("@acme:cancelled here")
    assert any(name.startswith("reused#") for name in rig.received("@acme:there"))
    letters = "SELECT kind FROM dead_letter ORDER BY 1"
    assert rig.column(letters) == alone.column(letters) != []
    assert rig.column("SELECT document_id FROM sardonyx_alert_outline ORDER BY 1") == ["minor", "reused", "unwanted"]
    assert rig.column("SELECT count(*) + 3 FROM document") == alone.column("SELECT count(*) FROM document")

    # A retried task, and the service when it takes the source back.
    again = rig.executor().send(*ALERTS)
    rig.send(*ALERTS)
    assert (again.documents, again.stored, again.unwanted, again.dead_letters, again.duplicates) == (15, 0, 3, 2, 10)
    assert (rig.log(), rig.column(letters)) == (expected, alone.column(letters))


@pytest.mark.parametrize("size", [1, 10])
def test_unwanted_documents_hold_their_ids(rig, make_rig, size):
    sent = (
        Message(b"<no/>", "t-0-1", "key", place="1"),
        Message(b"<yes/>", "t-0-2", "key", place="2"),
        Message(b"<no/>", "t-0-3", place="3"),
        Message(b"<no/>", "t-0-4", place="4", idempotency_key="k"),
        *(Message(invoice("1", *each).encode(), stream="bills") for each in [("mill",), ("farm", "Invoice", "yes")]),
        Message(invoice("1", note="yes").encode(), stream="bills"),
    )
    alone = make_rig(None)
    for each, writer in ((rig, rig.executor()), (alone, alone)):
        each.subscribe("shop", "/yes", "shop")
        each.subscribe("bills", "//*[. = 'yes']", "bills")
        for start in range(0, len(sent), size):
            writer.send(*sent[start : start + size], stream="shop")
        each.subscribe("later", "/no", "shop")
        writer.send(sent[0], Message(b"<no/>", "t-0-5", place="5", idempotency_key="k"), stream="shop")
    assert rig.log() == alone.log()
    assert [name[:4] for name in rig.received("shop")] == ["key#"]
    assert [name[:2] for name in rig.received("bills")] == ["1~", "1#"]
    assert rig.column("SELECT document_id FROM sardonyx_alert_outline ORDER BY 1") == ["1", "key", "t-0-4"]


@pytest.mark.combinations_in_soak
@pytest.mark.parametrize("expressions", [1, 17])
@pytest.mark.parametrize("kind", ["Cancel", "Update"])
def test_the_key_of_an_unwanted_alert_ends_as_in_the_service(rig, make_rig, kind, expressions):
    sent = (
        alert("a", NEAR),
        alert("minor", NEAR, severity="Minor"),
        alert("repeat", NEAR),
        alert("end", FAR, kind=kind, references=refer("minor")),
        alert("news", NEAR),
    )
    for each, writer in ((rig, rig.executor()), (alone := make_rig(None), alone)):
        for number in range(expressions):
            each.subscribe(str(number), SEVERE, once_per=f"concat(//cap:circle, {number})")
        for message in sent:
            writer.send(message)
    assert rig.received("0") == ["a", "end", "news"]
    assert rig.log() == alone.log()
    assert rig.column("SELECT document_id FROM sardonyx_alert_outline") == (["minor"] if expressions == 1 else [])


@pytest.mark.parametrize("kind", ["Cancel", "Update"])
@pytest.mark.parametrize("is_registered_first", [True, False])
def test_an_outline_ends_its_key_or_gives_a_dead_letter(make_rig, kind, is_registered_first):
    rig = make_rig(None)
    rig.subscribe("s", SEVERE, once_per="//cap:circle" if is_registered_first else None)
    with rig.service.store.reading() as connection:
        paths = key_paths(connection).get("cap", ())
    body = outline_body(Profile.load("cap"), alert("minor", NEAR, severity="Minor"), Limits(), paths)
    rig.send(Message(body, "record", content_type=OUTLINE_TYPE))
    rig.subscribe("s", SEVERE, once_per="//cap:circle")
    for each in (alert("a", NEAR), alert("end", FAR, kind=kind, references=refer("minor")), alert("news", NEAR)):
        rig.send(each)
    letters = [(it.kind, it.subscription_id, it.can_retry) for it in rig.service.dead_letters()]
    expected = (["a", "end", "news"], []) if is_registered_first else (["a", "end"], [("once_per", "s", False)])
    assert (rig.received("s"), letters) == expected


@pytest.mark.parametrize("kind", ["Cancel", "Update"])
def test_ending_an_alert_that_a_prefilter_has_left_out_gives_a_dead_letter(make_rig, kind):
    rig = make_rig(None)
    rig.subscribe("s", SEVERE, once_per="//cap:circle")
    rig.send(alert("a", NEAR), alert("direct", FAR, kind=kind, references=refer("unknown")))
    rig.service.intake.references.streams.filtered.add("cap")
    for name, ended in {"known": refer("a"), "later": "x,y,2999-01-01T00:00:00+00:00", "end": refer("minor")}.items():
        rig.send(alert(name, FAR, kind=kind, references=ended))
    assert [(it.kind, it.document_id, "'minor'" in it.message) for it in rig.service.dead_letters()] == [
        ("once_per", "end", True)
    ]


def test_a_notice_tells_of_documents_that_were_stored_without_once_per(make_rig):
    def look():
        rig.run(rig.service.stages.publishing.look_for_bypasses())
        return reported(rig.service)

    rig = make_rig(None)
    rig.subscribe("s", "/a", "shop", once_per="/a/@k")
    look()
    rig.send("<a k='1'/>", stream="shop")
    store = rig.service.store
    store.publish([Document("other", "<a k='1'/>", "other")], store.broker())
    assert look() == []
    store.publish([Document("repeat", "<a k='1'/>", "shop")], store.broker())
    assert look() == ["stream-warning bypassed"]


def test_an_unwanted_document_holds_its_id_against_uploads(rig, make_rig):
    """Otherwise the source's second document, which is stored under a longer id, would notify twice."""
    for each, writer in ((rig, rig.executor()), (alone := make_rig(None), alone)):
        each.subscribe("s", "/yes", "shop")
        writer.send(Message(b"<no/>", "t-0-1", "key"), Message(b"<yes/>", "t-0-2", "key"), stream="shop")
        (published,) = each.run(each.service.intake.accept([Document("key", "<yes/>", "shop")]))
        assert published.refused.kind == "document_differs"
    assert rig.log() == alone.log() != {}


def test_the_cancellation_of_an_unwanted_alert_spares_its_namesake(rig, make_rig):
    sent = (alert("a", NEAR, sent="2026-03-01T08:00:00+01:00"), alert("a", NEAR, severity="Minor"), cancel("c", "a"))
    for each, writer in ((rig, rig.executor()), (alone := make_rig(None), alone)):
        each.subscribe("s", SEVERE)
        for message in sent:
            writer.send(message)
    assert rig.received("s") == alone.received("s") == ["a"]


def test_joins_delays_and_look_ups_get_their_documents(database, make_rig):
    rig = make_rig(database, lookups={"limit": {"query": "SELECT 'c1', '100'"}})
    rig.subscribe("shipped", SHIPPED, language="xscl")
    rig.subscribe("later", "/note", "shop", delay=timedelta(microseconds=1))
    rig.subscribe("over", "/bill[@total > sx:lookup('limit', @customer)]", "shop")
    calls, at = [], datetime(2026, 1, 1, tzinfo=UTC)
    sent = [
        Message(b"<order id='1'/>", "order", timestamp=at),
        Message(b"<other/>", "other"),
        Message(b"<note/>", "note"),
        Message(b"<bill customer='c1' total='250'/>", "bill"),
        Message(b"<shipment order='1'/>", "shipment"),
    ]
    executor = rig.executor()
    for _ in range(2):
        executor.send(*sent, stream="shop", on_stored=lambda _, *given: calls.append(given))
    ((numbers, (order, shipment)),) = calls
    assert rig.column("SELECT document_id FROM document ORDER BY number") == ["order", "note", "bill", "shipment"]
    assert (order, shipment.number) == ((numbers[0], "shop", at.timestamp() * 1e6), numbers[3])
    assert shipment.time_us == pytest.approx(datetime.now(UTC).timestamp() * 1e6, abs=60e6)
    assert {name: rig.received(name) for name in rig.log()} == {"later": ["note"], "over": ["bill"]}
    rig.service.unregister("shipped")
    assert executor.send("<order id='2'/>", stream="shop").unwanted == 1
    with pytest.raises(InvalidFieldError, match="only the service"):
        executor.send("<a/>", stream="notices")


def test_the_service_takes_outlines_from_a_prefilter_and_forgets_them(make_rig):
    rig = make_rig(None)
    rig.subscribe("here", CANCELS, area=HERE)
    rig.subscribe("there", CANCELS, area=THERE)
    body = outline_body(Profile.load("cap"), edxl(alert("near", NEAR), alert("far", FAR)), Limits())
    outlined = Message(body, "record", content_type=OUTLINE_TYPE)
    rig.send(outlined, outlined, Message(b"[1]", "wrong", content_type=OUTLINE_TYPE))
    rig.send(cancel("1", "near"), cancel("2", "far"))
    assert (rig.received("here"), rig.received("there")) == (["1"], ["2"])
    assert rig.column("SELECT document_id FROM dead_letter") == ["wrong"]
    assert outline_body(Profile.load("cap"), cancel("1", "near"), Limits()) is None
    for days, left in ((29, 2), (31, 0)):
        retention.delete_old(rig.service.store, {"cap": 30}, datetime.now(UTC) + timedelta(days=days), {})
        assert rig.column("SELECT count(*) FROM sardonyx_alert_outline") == [left]


def test_the_settings_come_from_the_file_of_the_service_without_its_secrets(tmp_path):
    (path := tmp_path / "service.yaml").write_text(
        "store: postgresql://user:secret@host/db\nquotas: {joins: 3}\n"
        "streams: {cap: {profile: cap, sources: [{feed: 'https://user:secret@example.org/feed'}]}}\n"
    )
    settings = ServiceSettings.read(path).publishing
    assert settings == PublishingSettings.read(path) == pickle.loads(pickled := pickle.dumps(settings))
    assert (settings.quotas.joins, settings.stream("cap").profile) == (3, "cap")
    assert b"secret" not in pickled
    assert b"sardonyx.service" not in pickled


def test_the_ids_of_a_new_stream_are_found_without_reading_the_stream(rig):
    """PostgreSQL's statistics know only the other stream."""
    rig.subscribe("s", "/yes", None)
    executor = rig.executor()
    for stream in ("earlier", "shop"):
        executor.send(*(Message(b"<yes/>" if n % 2 else b"<no/>", "t", f"d{n}") for n in range(400)), stream=stream)
        if stream == "earlier":
            sql(rig.url, "ANALYZE")
    with rig.service.store.reading() as connection:
        read = "SELECT sum(seq_tup_read + idx_tup_fetch) FROM pg_stat_xact_user_tables"
        before, lookup, ids = connection.exec_driver_sql(read).scalar(), Lookup(connection), ["d10", "d11x", "d10"]
        assert (lookup.by_ids("shop", ids), list(Outlines(lookup.source).by_ids("shop", ids))) == ({}, ["d10"])
        assert connection.exec_driver_sql(read).scalar() - before < 20


def test_a_writer_creates_no_store(database, tmp_path):
    with pytest.raises(SettingsError, match="move it to PostgreSQL"):
        open_store(str(tmp_path / "sardonyx.db"))
    with pytest.raises(SettingsError, match=r"does not exist; .* start this release's service first"):
        open_store(database, "missing")
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("ignores", [False, True])
def test_a_record_outlasts_retention_and_its_reformatting_is_reported(rig, monkeypatch, ignores):
    async def look():
        async with aclosing(source.batches()) as batches:
            await anext(batches)

    def send(declaration=""):
        executor = rig.executor().writer
        monkeypatch.setattr(executor._tenants, "now", lambda: now)
        writer = SourceWriter(store, executor, run, load(store, key).options)
        counts = writer.publish([Message(f"<all{declaration}><r>1</r></all>".encode())])
        rig.run(look())
        return counts.stored, counts.duplicates

    store, key, now = rig.service.store, Key("job", "shop"), datetime.now(UTC)
    rig.subscribe("s", "//r", "shop")
    context = Context(rig.service.stages.supervisor.shared, Memory(store, rig.service.clock, *key), nullcontext())
    settings = JobSettings(pipeline="job", record="r", skip_repeated_records=True, ignore_formatting=ignores)
    source = settings.source(context)
    rig.run(look())
    run = Run.begin(store, key)
    assert send() == (1, 0)
    sql(rig.url, "DELETE FROM notification; DELETE FROM document")
    now += timedelta(days=40)
    assert (send(), reported(rig.service)) == ((0, 1), [])
    expected = ((0, 1), []) if ignores else ((1, 0), ["source-repeat formatting"])
    assert (send(" xmlns:x='urn:x'"), reported(rig.service)) == expected
    assert load(store, key).reformatted == 0


def test_the_repairs_of_a_task_become_a_notice(store_database, make_rig):
    async def look():
        async with aclosing(JobSettings(pipeline="job").source(context).batches()) as batches:
            await anext(batches)

    rig = make_rig(store_database, broker={"limits": {"repair": True}})
    store, key = rig.service.store, Key("job", "shop")
    rig.subscribe("s", "/v[. = 'Q&A']", "shop")
    context = Context(rig.service.stages.supervisor.shared, Memory(store, rig.service.clock, *key), nullcontext())
    rig.run(look())
    writer = SourceWriter(store, rig.executor().writer, Run.begin(store, key), load(store, key).options)
    replayed = [writer.publish([Message(b"<v>&#4;Q&A</v>", "1"), Message(b"<v/>", "2")]) for _ in range(2)]
    assert [(counts.notifications, counts.duplicates) for counts in replayed] == [(1, 0), (0, 1)]
    assert load(store, key).repaired == 2
    rig.run(look())
    assert (reported(rig.service), load(store, key).repaired) == (["source-warning repaired"], 0)
