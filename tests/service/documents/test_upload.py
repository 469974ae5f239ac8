"""Uploading documents in the console, as samples or as new documents."""

import io
import shutil
import zipfile
from datetime import timedelta

import pytest
from lxml import html

from sardonyx.errors import InvalidFieldError
from sardonyx.profiles import Profile
from sardonyx.service import ServiceSettings
from sardonyx.service.delivery.facts import FactsReader
from sardonyx.service.operations.backup import backup, restore
from sardonyx.store import feeds, samples
from sardonyx.store.service.maintenance import retention
from tests.service.clock import SimulatedClock
from tests.service.documents.conftest import STREAMS, UBL, exported, index, invoice, names, said, upload
from tests.service.tenants.conftest import User, on_both
from tests.service.tenants.visitor import text_of

JOINS = {
    "unpaid": "shop/bill[id->a] NOT FOLLOWED BY{a = b, 20 s} shop/payment[id->b]",
    "unknown": "shop/payment[id->b] NOT PRECEDED BY{a = b, 20 s} shop/bill[id->a]",
    "total": "shop/bill GROUP{1 d} HAVING count() >= 2",
}


def archive(*payloads):
    with zipfile.ZipFile(file := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as packed:
        for position, payload in enumerate(payloads):
            packed.writestr(f"{position}.xml", payload)
    return file.getvalue()


def test_an_upload_leads_from_an_empty_service_to_an_alert(site):
    user = site.start()
    assert "Upload a few invoices" in said(user, "")
    envelope = UBL.envelopes[0]
    wrapped = f"<{envelope.root} xmlns='{envelope.namespace}'>{invoice('R-2').partition('?>')[2]}</{envelope.root}>"
    statement = Profile.load("camt").sample("statement.xml")
    response = upload(user, invoice("R-1"), archive(wrapped, "<cut>", invoice("R-1")), statement, "<note/>", "")
    for text in (
        "2 samples to the stream ubl. 1 was there",
        "stream camt",
        "stream uploads",
        "2 files could not",
        "/1.xml:",
    ):
        assert text in text_of(response)
    for link in html.fromstring(response.text).xpath("//*[@id = 'next']/*[1]//a/@href"):
        assert "R-1" in user.get(link)
    assert "Kept as a sample" in user.get("/documents/1")
    user = site.start()
    stream = site.service.streams["ubl"]
    assert (stream.profile, stream.clock, stream.keep_days) == ("ubl", "arrival", None)
    draft = {"query": "/ubl:Invoice", "stream": "ubl"}
    assert user.ok("POST", "/v1/backtest", {"draft": draft})["matched"] == 2
    user.subscribe("all", **draft)
    assert "Published 1 document to the stream ubl; 1 matched" in text_of(upload(user, wrapped, mode="publish"))
    user.publish("ubl", "own-id", invoice("R-1"))
    index(site)
    assert [row["Outcome"] for row in exported(user, "stream=ubl")] == ["matched", "matched"]


def test_a_corrected_invoice_is_kept_beside_the_first_version(site):
    user = site.start()
    user.subscribe("all", "/*")
    first, second, third = (invoice("R-1", amount=amount) for amount in "123")
    for files, new in (((first, second, second), "2 documents"), ((second, third, first), "1 document")):
        text = text_of(upload(user, *files, mode="publish"))
        assert f"Published {new}" in text
        assert "1 file had the number of an earlier document" in text
        assert "missing payments counts only the latest version, and other alerts count both. file-1.xml" in text
    assert [row["Amount"] for row in exported(user)] == ["3", "2", "1"]
    assert (len(user.told("all")), user.get("/v1/dead-letters")) == (3, [])


def test_a_credit_note_is_no_correction_for_a_tenant_that_only_publishes(site):
    site.start(streams={"in": {"profile": "ubl"}})
    user = site.tenant("acme", [], publish_streams=["in"])
    text = text_of(upload(user, invoice("R-1"), invoice("R-1").replace("Invoice", "CreditNote"), mode="publish"))
    assert ("Published 2 documents" in text, "earlier document" in text) == (True, False)


def test_messages_still_recognise_invoices_after_an_upload_to_their_stream(site):
    user = site.start()
    user.subscribe("all", "/*")
    user.publish("older", "first", invoice("R-1"))
    upload(user, invoice("R-2"), stream="older")
    stages, (notification,) = site.service.stages, site.service.notifications()
    reader = FactsReader(site.service.store, stages.tenants, stages.publishing.population)
    assert "R-1" in reader.facts_of(None, notification).title


def test_samples_cause_no_hint_about_namespaces(site):
    user = site.start()
    upload(user, "<order/>")
    user.publish("uploads", "other", "<other/>")
    user.subscribe("orders", "/order")
    assert "namespaces were ignored" not in user.get("/subscriptions/orders")


@on_both
def test_no_alert_sees_a_sample_until_it_really_arrives(site):
    clock = SimulatedClock()
    clock.move(timedelta(hours=-1))  # a timestamp in the future would not move the watermark
    user = site.start(clock)
    bills = [f"<bill><id>{number}</id></bill>" for number in range(3)]
    user.subscribe("all", "/bill")
    for name, query in JOINS.items():
        user.subscribe(name, query, language="xscl")

    def counts_after_the_window():
        for _ in range(6):  # a longer step would count as downtime
            site.client.portal.call(site.service.fire_deadlines)
            clock.move(timedelta(seconds=9))
        return [len(user.told(name)) for name in ("all", *JOINS)]

    user.publish("shop", "first", "<payment><id>9</id></payment>")
    before = counts_after_the_window()
    assert upload(user, *bills, stream="shop").status_code == 200
    site.running.close()
    shutil.rmtree(site.folder / "data" / "joins", ignore_errors=True)  # SQLite then replays the documents
    user = site.start(clock)
    user.publish("shop", "paid", "<payment><id>2</id></payment>")
    assert counts_after_the_window() == [0, 0, before[2] + 1, 0]
    assert not user.ok("POST", "/v1/streams/shop/documents", bills[0])["duplicate"]
    upload(user, bills[1], stream="shop", mode="publish")
    assert counts_after_the_window() == [2, 2, before[2] + 1, 1]
    assert names(user, "show=samples") == ["file-2.xml", "file-0.xml"]
    assert len(names(user, "subscription=unpaid")) == 2


@on_both
def test_samples_belong_to_whoever_uploaded_them(site):
    operator = site.start(streams=STREAMS)
    acme, other = (site.tenant(name, ["bills"], publish_streams=["bills"]) for name in ("acme", "other"))
    upload(acme, invoice("A"), invoice("B"))
    assert "Added 1 sample" in text_of(upload(other, invoice("B")))
    assert (names(acme), names(other), names(other, "q=A&show=samples")) == (["B", "A"], ["B"], ["B"])
    assert other.ask("GET", "/documents/1/payload").status_code == 404
    assert upload(other, "<a/>", stream="new").status_code == 403
    reader = User(site, site.service.keys.make("reader", ["read", "subscribe"]))
    assert upload(reader, "<a/>").status_code == 403
    for user, fields in ((other, {"document": 1}), (other, {}), (operator, {}), (acme, {"document": 2})):
        user.ok("POST", "/remove-samples", data=fields)
    assert names(operator) == ["A"]
    scope = site.service.account_of("@acme:").scope
    operator.ok("DELETE", "/v1/tenants/acme")
    late_upload = [samples.Sample("bills", "digest", "late", None, None, b"<a/>")]
    with pytest.raises(InvalidFieldError, match="no longer"):
        samples.add(site.service.store, scope, late_upload, site.service.clock.now())
    assert names(operator) == []
    supplier = site.tenant("supplier", publish_streams=["bills"])
    upload(operator, invoice("C"), mode="publish")
    upload(supplier, invoice("C"))
    index(site)
    assert names(supplier) == ["C"], "a document that the tenant cannot read hides no sample"


def test_programs_do_not_take_samples_for_published_documents(site):
    user = site.start()
    bill = "<bill><id>1</id></bill>"
    upload(user, bill, f"{bill}<!-- again -->", stream="shop")
    assert site.service.documents() == user.get("/v1/documents") == []
    assert user.get("/v1/documents/1/story")["document"]["is_sample"]
    draft = {"draft": {"query": "shop/bill[id->a] FOLLOWED BY{a = b, 1 d} shop/bill[id->b]", "language": "xscl"}}
    assert [row["is_sample"] for row in user.ok("POST", "/v1/backtest", draft)["documents"]] == [True]
    for hour in (10, 11):
        user.ok("PUT", f"/v1/streams/shop/documents/{hour}?timestamp=2020-01-01T{hour}:00:00Z", bill)
    dated, sample = user.ok("POST", "/v1/backtest", draft)["documents"]
    assert (dated["document_id"], sample["is_sample"]) == ("11", True)
    user.ok("PUT", "/v1/streams/shop/documents/undated", "<note/>")
    assert user.ok("POST", "/v1/backtest", draft)["documents"] == [dated, sample]


def test_an_upload_gives_no_stream_a_retention(site):
    user = site.start()
    assert "without a time limit" in text_of(upload(user, Profile.load("cap").sample("storm.xml")))
    assert "without a time limit" in text_of(upload(user, invoice("R-1")))
    upload(user, "<rss><channel><item><title>News</title></item></channel></rss>", stream="feeds")
    made = {name: (stream.profile, stream.keep_days) for name, stream in site.service.streams.items()}
    assert made == {"cap": ("cap", None), "ubl": ("ubl", None), "feeds": (None, None)}


def test_the_settings_file_overrides_only_the_keys_that_it_states(site):
    user = site.start()
    for stream in ("named", "shortened", "reset", "timed"):
        upload(user, invoice("R-1"), stream=stream, mode="publish")
    upload(user, Profile.load("cap").sample("storm.xml"), "<unknown/>")
    feeds.add(site.service.store, [], [feeds.AddedStream("released", "ubl", 30), feeds.AddedStream("joined")])
    streams = {name: {} for name in ("named", "timed", "cap", "uploads", "released", "joined")}
    streams |= {"shortened": {"keep_days": 30}, "reset": {"profile": None, "clock": "document"}}
    site.start(streams=streams, broker={"joins": {"timestamps": {"timed": "/*/@at"}}})
    shared = site.service.settings.publishing.streams
    assert {name: (stream.profile, stream.keep_days, stream.clock) for name, stream in shared.items()} == {
        "named": ("ubl", None, "arrival"),
        "shortened": ("ubl", 30, "arrival"),
        "reset": (None, None, "document"),
        "timed": ("ubl", None, "document"),
        "cap": ("cap", None, "document"),
        "uploads": (None, None, "document"),
        "released": (None, 30, "document"),
        "joined": (None, None, "document"),
    }
    population = site.service.stages.publishing.population
    assert (population.profile("named"), population.streams.by_arrival) == (UBL, {"named", "shortened"})
    retention.delete_old(site.service.store, population.keep_days, site.service.clock.now() + timedelta(days=31), {})
    assert {document.stream for document in site.service.documents()} == {"named", "reset", "timed"}


def test_documents_that_an_upload_promised_to_keep_outlast_the_settings_file(site):
    user = site.start()
    user.publish("older", "first", "<trip/>")
    feeds.add(site.service.store, [], [feeds.AddedStream("joined")])
    uploaders = {"trips": user, "older": user, "joined": user}
    uploaders["shared"] = site.tenant("acme", ["shared"], publish_streams=["shared"])
    for stream, uploader in uploaders.items():
        assert "without a time limit" in text_of(upload(uploader, "<trip id='2'/>", stream=stream, mode="publish"))
    site.start(streams={stream: {} for stream in uploaders})
    assert site.service.stages.publishing.population.keep_days == dict.fromkeys(uploaders)


def test_an_upload_beyond_a_limit_stores_nothing(site):
    user = site.start(limits={"request_documents": 3}, broker={"limits": {"document_bytes": 20_000}})
    large = f"<a>{' ' * 12_000}</a>"
    for files in ([large, large], [archive(large, large)], [archive(1000 * large)], 3 * ["<a/>"]):
        assert upload(user, invoice("R-1"), *files).status_code == 413
    for stream in ("notices", "a\0b", 201 * "x"):
        assert upload(user, invoice("R-1"), stream=stream).status_code == 422
    assert (names(user), dict(site.service.streams)) == ([], {})


@on_both
def test_a_backup_keeps_samples_and_the_index(site, tmp_path):
    target, site.store = site.store, None
    user = site.start()
    upload(user, invoice("R-1"), mode="publish")
    upload(user, invoice("R-2"))
    index(site)
    site.running.close()
    backup(site.service.settings, tmp_path / "copy")
    site.folder, site.store, options = tmp_path / "new", target, {"schema": "Moved"} if target else {}
    restore(ServiceSettings(data=site.folder / "data", store=target, **options), tmp_path / "copy")
    user = site.start(**options)
    assert site.service.stages.document_index.last_number() == 1
    assert user.publish("ubl", "next", invoice("R-3"))["number"] == 3
    upload(user, invoice("R-4"))
    index(site)
    assert [names(user, f"q=r{n}") for n in range(1, 5)] == [[f"R-{n}"] for n in range(1, 5)]
