"""Searching, filtering and exporting documents. No search says "no" about documents that it has not seen."""

import asyncio
from datetime import UTC, datetime, timedelta
from functools import partial
from itertools import count
from types import SimpleNamespace

import pytest
import sqlalchemy as sa

from sardonyx import _core
from sardonyx.errors import CostLimitError
from sardonyx.service.console.listing import export, routes, search
from sardonyx.service.intake import indexing
from sardonyx.settings import Limits
from sardonyx.store import tables
from sardonyx.store.service import following
from tests.service.clock import SimulatedClock
from tests.service.conftest import stop_jobs
from tests.service.documents.conftest import STREAMS, UBL, exported, index, invoice, names, pages, said, upload
from tests.service.tenants.conftest import on_both
from tests.support.databases import store_in_encoding
from tests.support.formats import sbdh


def insert(connection, name, payload, **columns):
    """Store a document as Spark, an earlier release or another program does."""
    connection.execute(sa.insert(tables.document).values(document_id=name, stream="old", payload=payload, **columns))


@on_both
def test_the_answers_are_the_same_with_and_without_the_index(site):
    user = site.start(streams=STREAMS)
    user.publish_many("bills", {f"d{n}": invoice(f"R-{n}", issued=f"2026-0{n % 3 + 1}-01+02:00") for n in range(30)})
    with site.service.store.writing() as connection:
        payload = invoice("X/1", "Müller & Söhne", "1200.5").replace("UTF-8", "UTF-16").encode("utf-16")
        insert(connection, "x", payload, received_at=datetime(2026, 5, 31, 23, 59, tzinfo=UTC))
    user.publish("shop", "order-7", "<order note='100%_sure'/>")
    upload(user, invoice("S-1", issued="2026-02-28"))
    february = ["S-1", *(f"R-{n}" for n in range(28, 0, -3))]
    expected = {
        "": ["S-1", "order-7", "X/1", *(f"R-{n}" for n in reversed(range(30)))],
        "q=r+2&since=&until=&show=": ["R-2"],
        "q=R-2&in_text=true": [*(f"R-{n}" for n in range(29, 19, -1)), "R-2"],
        "q=Invoice+R-17": ["R-17"],
        "q=x1": ["X/1"],
        "q=s1": ["S-1"],
        "q=d1": ["R-1"],
        "q=MÜLLER+%26+1,200.50": ["X/1"],
        "q=%25_": ["order-7"],
        "q=PayableAmount": [],
        "q=R-2&stream=old": [],
        "since=2026-05-31&until=2026-05-31": ["X/1"],
        "since=2026-02-01&until=2026-02-28&dates=stated": february,
    }
    for _ in range(2):
        assert {query: names(user, query) for query in expected} == expected
        assert [row["Invoice"] for row in exported(user, list(expected)[-1])] == february
        index(site)
    assert next(pages(user)).xpath("//th/text()")[:4] == ["Document", "Supplier", "Amount", "Issued"]
    assert "old has no document that arrived before 31 May 2026" in said(user, "q=R-99")
    before = _core.parse_count()
    assert (names(user, "q=R-3"), _core.parse_count() - before) == (["R-3"], 1)
    assert user.ask("GET", "/documents?since=2026-02-02&until=2026-02-01").status_code == 422


def test_a_search_that_stops_early_says_so_and_can_go_on(site, monkeypatch):
    for module, name in ((routes, "_FIRST_PAGE"), (routes, "_LATER_PAGE"), (export, "_BUDGET")):
        monkeypatch.setattr(module, name, search.Budget(100, 3, 10**6))
    monkeypatch.setattr(search, "_UNINDEXED_ROWS", 2)
    user = site.start()
    user.publish_many("bills", {f"d{n}": invoice(f"R-{n}") for n in range(8)})
    assert "The search is not finished" in (text := said(user, "q=R-0"))
    assert "No " not in text
    assert "still being indexed" in text
    assert user.ask("GET", "/documents.csv?dates=stated&until=2020-01-01").status_code == 409
    assert names(user, "q=R-0") == ["R-0"]
    assert "not indexed yet" in said(user, "q=R-7")
    assert [user.ask("GET", f"/documents.csv?q={text}").status_code for text in ("", "R-7")] == [422, 409]
    index(site)
    assert "Invoice R-0" in said(user, "q=R-0")
    assert "No older document in a known format has the number" in said(user, "q=R-9")
    user = site.start(streams=STREAMS)
    assert "not indexed yet" in said(user, "q=R-7"), "other profiles may find other numbers"
    index(site)
    assert "Invoice R-0" in said(user, "q=R-0")


@on_both
def test_documents_that_are_not_stored_are_accounted_for(site):
    streams = STREAMS | {"bills": STREAMS["bills"] | {"keep_days": 30}}
    user = site.start(clock := SimulatedClock(), streams=streams)
    reader, stranger = site.tenant("acme", ["bills"]), site.tenant("other")
    user.publish("bills", "a", invoice("R-1"))
    upload(user, invoice("R-2"))
    index(site)
    assert (names(reader, "q=R-1"), names(stranger, "q=R-1"), names(stranger, "q=a&stream=bills")) == (["R-1"], [], [])
    user.refused(422, "PUT", "/v1/streams/bills/documents/b", invoice("R-17")[:-30])
    user.refused(409, "PUT", "/v1/streams/bills/documents/a", invoice("R-18"))
    with site.service.store.writing() as connection:
        connection.execute(sa.insert(tables.alert_outline).values(["bills", "mill/R-19", "", "{}", clock.now()]))
    assert all("and was refused" in said(user, f"q={number}") for number in ("R-17", "R-18"))
    assert "and was refused" not in said(reader, "q=R-17") + said(user, "q=R-20")
    assert "Only the operator sees documents that were refused" in said(reader, "q=R-17")
    assert "mill/R-19 arrived" in said(reader, "q=r-19")
    assert not any(word in said(stranger, "q=R-19") for word in ("mill", "bills"))
    clock.move(timedelta(days=31))
    site.client.portal.call(site.service.tidy)
    assert names(user) == []
    assert "Documents in bills are deleted 30 days after they arrive" in said(user, "q=R-1")
    with site.service.store.reading() as connection:
        assert connection.execute(sa.select(tables.document_key)).all() == []


@pytest.mark.parametrize("site", ["postgresql"], indirect=True)
def test_a_document_that_commits_late_is_indexed(site):
    user = site.start()
    with site.service.store.engine.begin() as slow:
        insert(slow, "slow", invoice("R-1").encode())
        user.publish("old", "fast", invoice("R-2"))
        index(site)
        assert names(user, "q=r2") == ["R-2"]
    index(site)
    assert (site.service.stages.document_index.last_number(), names(user, "q=r1")) == (2, ["R-1"])


@pytest.mark.parametrize("site", ["postgresql"], indirect=True)
def test_an_open_transaction_does_not_stop_the_indexing_of_a_backlog(site, monkeypatch):
    monkeypatch.setattr(following, "_BATCH_BYTES", 1)
    user = site.start()
    user.publish_many("old", {f"d{n}": invoice(f"R-{n}") for n in range(3)})
    assert site.service.stages.document_index.extend()
    with site.service.store.engine.begin() as slow:
        insert(slow, "slow", invoice("R-3").encode())
        upload(user, invoice("S-1"), stream="old")
        user.publish("old", "fast", invoice("R-4"))
        for _ in range(2):
            index(site)
            assert site.service.stages.document_index.last_number() == 3
    index(site)
    assert (site.service.stages.document_index.last_number(), names(user, "q=r3")) == (6, ["R-3"])


@on_both
def test_the_index_uses_the_parse_of_a_bulk_request(site, monkeypatch):
    def indexed():
        before = _core.parse_count()
        index(site)
        with site.service.store.reading() as connection:
            return _core.parse_count() - before, sorted(connection.execute(sa.select(tables.document_key)))

    stop_jobs(monkeypatch, "indexing documents")
    monkeypatch.setattr(following, "_BATCH_ROWS", 70)
    user = site.start(streams=STREAMS)
    invoices = {f"d{n}": invoice(f" R-{n}", issued=f"2026-04-{n % 28 + 1:02}") for n in range(400)}
    user.publish_many("bills", dict(list(invoices.items())[:100]))
    parses, keys = indexed()
    assert (parses, len(keys)) == (0, 100)
    wrapped = sbdh(invoice("W-1").split("?>")[-1])
    user.publish_many("bills", invoices | {"d150": "<a>", "d151": "<a/>", "d250": wrapped})
    with site.service.store.writing() as connection:
        connection.execute(sa.delete(tables.document).filter_by(document_id="d398"))
    parses, keys = indexed()
    assert (parses < 70, len(keys), site.service.stages.document_index._noted) == (True, 397, {})
    with site.service.store.writing() as connection:
        connection.execute(sa.delete(tables.indexed))
    parses, from_payloads = indexed()
    assert (parses > 397, from_payloads) == (True, keys)


def test_a_large_backlog_is_indexed_only_for_somebody_who_opens_the_page(site, monkeypatch):
    monkeypatch.setattr(indexing, "_UNWANTED_BACKLOG", 2)
    user = site.start()

    def indexed_after(ids):
        user.publish_many("shop", dict.fromkeys(ids, "<a/>"))
        site.client.portal.call(site.service._maintenance.index_documents)
        return site.service.stages.document_index.last_number()

    assert (indexed_after("ab"), indexed_after("cde")) == (2, 2)
    user.get("/documents")
    assert indexed_after("f") == 6


def test_a_document_that_exceeds_the_budget_of_its_profile_stops_nothing(site, tmp_path, monkeypatch):
    (tmp_path / "profile.yaml").write_text("{title: T, about: A, document: {id: '//n[count(../n[. = 1]) != .]'}}")
    user = site.start(streams={"old": {"profile": str(tmp_path)}})
    costly = b"<a>%b</a>" % (20_000 * b"<n>20000</n>")
    with monkeypatch.context() as patch:  # profiles keep their readers, so no other profile may get this limit
        patch.setattr("sardonyx.profiles.profile.Limits", partial(Limits, cost_limit=10_000))
        assert site.service.stages.document_index.keys_of("old", costly) == (None, None)
        with pytest.raises(CostLimitError):
            site.service.profile("old").facts(costly)
    with site.service.store.writing() as connection:
        insert(connection, "costly", costly)
        insert(connection, "plain", b"<a><n>R-1</n></a>")
    index(site)
    assert (names(user), names(user, "q=r1"), len(exported(user))) == (["plain", "costly"], ["plain"], 2)


def test_indexing_yields_to_a_burst_and_catches_up_afterwards(site, monkeypatch):
    site.start().publish_many("shop", {f"d{n}": "<a/>" for n in range(105)})
    pauses = []

    async def sleep(seconds):
        pauses.append(seconds)

    monkeypatch.setattr(following, "_BATCH_ROWS", 15)
    monkeypatch.setattr(indexing, "time", SimpleNamespace(monotonic=count().__next__))
    monkeypatch.setattr(indexing, "asyncio", SimpleNamespace(to_thread=asyncio.to_thread, sleep=sleep))
    site.client.portal.call(site.service._maintenance.index_documents)
    assert (pauses, site.service.stages.document_index.last_number()) == (5 * [19] + [1], 105)


def test_a_database_in_latin_1_finds_any_number(site, server):
    site.store = store_in_encoding(server, "LATIN1")
    user = site.start(streams=STREAMS)
    user.publish("bills", "a", invoice("Ж-1"))
    upload(user, invoice("Ж-2"))
    index(site)
    assert [names(user, f"q=ж{n}") for n in (1, 2, 3)] == [["Ж-1"], ["Ж-2"], []]
    site.running.close()


@on_both
def test_matches_list_a_document_once(site):
    user = site.start(streams=STREAMS)
    for name, least in (("some", 2), ("large", 25)):
        user.subscribe(name, f"//cbc:PayableAmount[. >= {least}]", stream="bills")
    user.publish_many("bills", {f"d{n}": invoice(f"R-{n}", amount=str(n)) for n in range(29)})
    assert names(user, "show=matched") == [f"R-{n}" for n in range(28, 1, -1)]
    assert names(user, "show=alert:large") == ["R-28", "R-27", "R-26", "R-25"]
    assert [row["Invoice"] for row in exported(user, "subscription=large&q=R-26")] == ["R-26"]


def test_the_export_has_plain_values_and_no_formulas(site):
    user = site.start(streams=STREAMS)
    user.publish("bills", "@id", invoice("=1+1", '-x;=2,"<b>', "-1200.50"))
    user.publish("bills", "odd", invoice("2", amount="-1+1", issued="=A1"))
    user.publish("bills", "cii", UBL.sample("crane-cii.xml"))
    cii, odd, first = exported(user)
    cells = {"Invoice": "'=1+1", "Supplier": "'-x;'=2,\"<b>", "Amount": "-1200.50", "Amount unit": "EUR"}
    assert first.items() >= {**cells, "Issued": "2026-04-30", "Document id": "'@id", "Outcome": "no match"}.items()
    assert (odd["Amount"], odd["Issued"], cii["Issued"][:5]) == ("'-1+1", "'=A1", "2026-")
    assert '-x;=2,"<b>' in said(user, "")
