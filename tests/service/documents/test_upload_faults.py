"""An upload loses and misfiles nothing."""

import io
import zipfile
from datetime import UTC, datetime

import pytest
from lxml import html
from pypdf import PdfWriter

from sardonyx.profiles import Profile
from sardonyx.store.joins.lookup import JoinLookup
from tests.service.documents.conftest import index, invoice, names, upload
from tests.service.tenants.conftest import User, on_both
from tests.service.tenants.visitor import text_of

STATEMENT = Profile.load("camt").sample("statement.xml")
UBL, CAMT = {"profile": "ubl"}, {"profile": "camt"}


def streams_of(site):
    return sorted(document.stream for document in site.service.documents(with_samples=True))


def letter_page(user):
    (letter,) = user.get("/v1/dead-letters")
    return f"/dead-letters/{letter['number']}"


def correct(user, old, new, **fields):
    page = letter_page(user)
    (form,) = html.fromstring(user.get(page)).xpath("//form[.//textarea]")
    values = dict(form.form_values()) | fields
    values["text"] = values["text"].removeprefix("\n").replace(old, new)
    return user.ask("POST", page, data=values | {"do": "correct"})


@on_both
@pytest.mark.parametrize("mode", ["samples", "publish"])
def test_a_broken_file_is_a_dead_letter_and_is_corrected_into_its_stream(site, mode):
    user = site.start()
    user.subscribe("all", "/*")
    broken = invoice("R-1", supplier="Black and White").replace(" and ", " & ")
    for _ in range(2):
        assert "kept under Dead letters" in text_of(upload(user, broken, mode=mode))
    (letter,) = user.get("/v1/dead-letters")
    assert (letter["document_id"], letter["kind"]) == ("file-0.xml", "not_well_formed")
    assert user.get(f"{letter_page(user)}/payload") == broken
    assert user.ask("POST", letter_page(user), data={"do": "publish"}).status_code == 422
    assert correct(user, " & ", " &amp; ").status_code == 200
    assert (streams_of(site), user.get("/v1/dead-letters")) == (["ubl"], [])
    assert (len(user.told("all")), names(user, "show=samples")) == ((0, ["R-1"]) if mode == "samples" else (1, []))


def test_the_corrected_sample_of_a_tenant_stays_its_own(site):
    operator = site.start(streams={"in": UBL, "out": UBL})
    acme = site.tenant("acme", ["in", "out"], publish_streams=["in", "out"])
    assert "kept under Dead letters" in text_of(upload(acme, invoice("R-1") + "<cut"))
    assert "one of in, out" in text_of(correct(operator, "<cut", ""))
    correct(operator, "<cut", "", stream="out")
    assert names(acme, "show=samples&stream=out") == ["R-1"]


@on_both
def test_the_broken_sample_of_a_tenant_is_private(site):
    operator = site.start(streams={"bills": UBL})
    acme = site.tenant("acme", ["bills"], publish_streams=["bills"])
    upload(acme, invoice("R-1") + "<cut", stream="bills")
    page = letter_page(acme)
    clerk = User(site, site.service.keys.make("clerk", ["read"]))
    for other in (clerk, site.tenant("other", ["bills"], publish_streams=["bills"])):
        assert (other.get("/v1/dead-letters"), other.ask("GET", f"{page}/payload").status_code) == ([], 404)
        assert "was refused" not in other.get("/documents?q=R-1")
    assert "/subscriptions/%40acme" not in operator.get(page) + operator.get("/dead-letters")

    subscriber = User(site, site.service.keys.make("subscriber", ["subscribe"], tenant="acme"))
    assert "needs the scope 'publish'" in text_of(correct(subscriber, "<cut", ""))
    correct(acme, "<cut", "")
    assert (names(acme, "show=samples"), names(clerk, "show=samples")) == (["R-1"], [])


def test_no_file_of_a_removed_tenant_is_uploaded_with_the_operators_rights(site):
    operator = site.start(streams={"bills": UBL})
    acme = site.tenant("acme", [], publish_streams=["bills"])
    upload(acme, invoice("R-1") + "<cut")
    assert "operator of this service has a copy" in text_of(upload(acme, invoice("R-2") + "<cut", mode="publish"))
    operator.ok("DELETE", "/v1/tenants/acme")
    assert ("has been removed" in text_of(correct(operator, "<cut", "")), streams_of(site)) == (True, [])


def test_each_uploader_has_a_dead_letter_of_the_same_file(site):
    operator = site.start()
    upload(operator, "<cut>")
    for user in (operator, site.tenant("acme", [], publish_streams=["bills"]), site.tenant("reader")):
        upload(user, "<cut>", mode="publish")
    assert len(operator.get("/v1/dead-letters")) == 3, "none for the tenant that may publish to no stream"


def test_the_api_does_not_publish_a_refused_sample(site):
    upload(site.start(broker={"limits": {"depth": 2}}), "<a><b><c><d/></c></b></a>")
    user = site.start()
    assert "is an uploaded file" in user.refused(422, "POST", f"/v1{letter_page(user)}")
    user.ok("POST", letter_page(user), data={"do": "publish"})
    assert [document.is_sample for document in site.service.documents(with_samples=True)] == [True]


@pytest.mark.parametrize(("mode", "missed"), [("samples", 0), ("publish", 1)])
def test_joins_miss_no_broken_sample(site, mode, missed):
    upload(site.start(), "<cut>", stream="shop", mode=mode)
    assert len(JoinLookup(site.service.store).missed(datetime(2000, 1, 1, tzinfo=UTC))) == missed


def test_a_damaged_member_costs_no_other_member(site):
    user = site.start()
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        archive.writestr("1.xml", invoice("R-1"))
        archive.writestr("2.xml", invoice("R-2"))
        archive.writestr("3.xml", invoice("R-3"))
        archive.writestr("photo.png", b"\x89PNG\r\n\x1a\n")
    damaged = file.getvalue().replace(b">R-2<", b">R-7<")
    text = text_of(user.ask("POST", "/upload", files={"files": ("may.zip", damaged)}))
    assert ("may.zip: 2.xml" in text, "may.zip!/photo.png" in text, "upload!" in text) == (True, True, False)
    assert sorted(names(user)) == ["R-1", "R-3"]
    assert user.ask("GET", f"{letter_page(user)}/payload").content == damaged
    assert "cannot be corrected here" in user.get(letter_page(user))


def test_a_pdf_file_without_an_invoice_is_a_dead_letter(site):
    user = site.start()
    PdfWriter().write(file := io.BytesIO())
    assert upload(user, file.getvalue()).status_code == 422
    assert "no attachment" in user.get(letter_page(user))


@pytest.mark.parametrize(
    ("name", "written", "declared", "corrected"),
    [
        ("Müller & Söhne €", "cp1252", "UTF-8", "windows-1252"),
        ("Müller", "latin-1", "UTF-8", "ISO-8859-1"),
        ("Müller", "latin-1", "UTF-8", "UTF-8"),
        ("Łódź", "iso8859-2", "UTF-8", "ISO-8859-2"),
        ("Москва", "cp1251", "UTF-8", "windows-1251"),
        ("Łódź", "utf-8", "unknown", "UTF-8"),
    ],
)
def test_a_correction_keeps_the_letters(site, name, written, declared, corrected):
    user = site.start()
    text = f'<?xml version="1.0" encoding="{declared}"?><a>{name.replace("&", "&amp;")}</a>'
    assert user.ask("PUT", "/v1/streams/shop/documents/a", text.encode(written)).status_code == 422
    user.subscribe("named", f"/a[. = '{name}']")
    correct(user, declared, corrected)
    assert user.told("named") == ["a"]


def test_a_correction_keeps_the_letters_beside_a_stray_byte(site):
    user = site.start()
    user.ask("PUT", "/v1/streams/shop/documents/a", "<a>Łódź ".encode() + b"K\xf6ln</a>")
    user.subscribe("named", "/a[. = 'Łódź Köln']")
    assert "replace or delete it" in text_of(correct(user, "ö", "\ufffd"))
    correct(user, "", "")
    assert user.told("named") == ["a"]


@pytest.mark.parametrize("streams", [{"ubl": UBL}, {"ubl": UBL, "ubl-sent": UBL, "bank": CAMT}], ids=len)
def test_a_statement_does_not_land_among_invoices(site, streams):
    user = site.start(streams=streams)
    stream, bank = ("ubl-sent", "bank") if "bank" in streams else ("ubl", "camt")
    assert "does not recognise" not in text_of(upload(user, invoice("R-1"), STATEMENT, stream=stream, mode="publish"))
    assert streams_of(site) == [bank, stream]


@pytest.mark.parametrize(
    ("streams", "stream", "questions", "answers", "result"),
    [
        ({"in": UBL, "out": UBL}, "", {"ubl": ["in", "out"]}, {"ubl": "out"}, ["camt", "out"]),
        ({"in": UBL, "a": CAMT, "b": CAMT}, "in", {"camt": ["a", "b"]}, {"camt": "b"}, ["b", "in"]),
        ({}, "new", {"ubl": ["new", "ubl"], "camt": ["new", "camt"]}, {"ubl": "new", "camt": "camt"}, ["camt", "new"]),
    ],
)
def test_an_upload_asks_if_several_streams_fit(site, streams, stream, questions, answers, result):
    user = site.start(streams=streams)
    files = invoice("R-1"), STATEMENT, "<cut>"
    menus = html.fromstring(upload(user, *files, stream=stream).text).xpath("//select")
    assert {menu.name.removeprefix("stream_of:"): menu.value_options[1:] for menu in menus} == questions
    assert (streams_of(site), user.get("/v1/dead-letters")) == ([], [])
    upload(user, *files, stream=stream, **{f"stream_of:{name}": answer for name, answer in answers.items()})
    assert (streams_of(site), len(user.get("/v1/dead-letters"))) == (result, 1)


def test_a_tenant_uploads_only_to_its_own_streams(site):
    site.start(streams={"bills": UBL, "bank": CAMT, "other-bank": CAMT})
    narrow = site.tenant("narrow", [], publish_streams=["bills"])
    response = upload(narrow, invoice("R-1"), STATEMENT, stream="bills", **{"stream_of:camt": "bank"})
    assert ("none of your streams takes files of the format camt" in response.text, streams_of(site)) == (True, [])
    upload(site.tenant("wide", [], publish_streams=["bills", "bank"]), invoice("R-1"), STATEMENT, stream="bills")
    assert streams_of(site) == ["bank", "bills"]


def test_a_tenant_is_asked_before_a_statement_goes_to_a_stream_without_a_profile(site):
    site.start(streams={"bills": UBL})
    acme = site.tenant("acme", [], publish_streams=["bills", "orders"])
    (menu,) = html.fromstring(upload(acme, invoice("R-1"), STATEMENT, stream="bills").text).xpath("//select")
    assert (menu.value_options[1:], streams_of(site)) == (["orders"], [])
    upload(acme, invoice("R-1"), STATEMENT, stream="bills", **{menu.name: "orders"})
    assert streams_of(site) == ["bills", "orders"]


@on_both
def test_a_published_file_is_not_counted_as_a_new_sample(site):
    user = site.start()
    upload(user, invoice("R-1"), "<note/>", mode="publish")
    index(site)
    text = text_of(upload(user, invoice("R-1"), invoice("R-2"), "<note/>"))
    assert "Added 1 sample to the stream ubl. 1 was there already" in text
    assert "Added 0 samples to the stream uploads. 1 was there already" in text
    assert names(user, "show=samples") == ["R-2"]
