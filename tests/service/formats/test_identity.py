"""Which format a document is in, and which id it gets."""

import hashlib

import pytest
from fastapi.testclient import TestClient

from sardonyx import Document
from sardonyx.inputs.messages import Message
from sardonyx.inputs.trimmed import fingerprint
from sardonyx.profiles import Profile
from sardonyx.publishing.intake.policy import FILES
from sardonyx.service import Service
from tests.service.formats.conftest import Driver
from tests.support.formats import alert, invoice, sbdh, statement
from tests.support.shared_data import DATA, needs_data

CII = Profile.load("ubl").sample("crane-cii.xml").decode()
ORDER = invoice(root="Order").replace("AccountingSupplierParty", "BuyerCustomerParty")
PAGE = statement().replace("</MsgId>", "</MsgId><MsgPgntn><PgNb>1</PgNb></MsgPgntn>")


@pytest.mark.parametrize(
    ("stream", "name", "first", "second"),
    [
        pytest.param("cap", "1", alert("1"), alert("1", sender="other"), id="senders"),
        pytest.param("ubl", "1", invoice(), invoice(supplier="forge"), id="suppliers"),
        pytest.param("ubl", "1", invoice(), invoice(root="CreditNote"), id="types"),
        pytest.param("ubl", "Morven Crane Hire/C-2026-31", CII, CII.replace(">380<", ">381<"), id="type codes"),
        pytest.param("camt", "S-7", statement(), statement(account="815"), id="accounts"),
        pytest.param("camt", "S-7", PAGE, PAGE.replace("<PgNb>1", "<PgNb>2"), id="pages"),
        pytest.param("ubl", "1", ORDER, ORDER.replace("mill", "forge"), id="buyers"),
    ],
)
def test_equal_numbers(driver: Driver, stream: str, name: str, first: str, second: str) -> None:
    one, two = driver.post(first, second, stream=stream)
    assert (one.document_id, one.number, two.number) == (name, 1, 2)
    assert two.document_id.startswith(f"{name}~")
    driver.restart()
    again = driver.post(second, first, stream=stream)
    assert [(each.document_id, each.is_duplicate) for each in again] == [(two.document_id, True), (name, True)]
    changed = driver.post(first + "<!-- new -->", second + "<!-- new -->", stream=stream)
    assert [each.refused and each.refused.kind for each in changed] == ["document_differs"] * 2
    driver.run(driver.service.intake.publish([Message(second, "file.xml")], stream, FILES))
    assert len(driver.service.documents()) == 2


@pytest.mark.parametrize("part", ["Rpt", "Stmt", "Ntfctn"])
def test_pages_that_are_numbered_outside_the_group_header(driver: Driver, part: str) -> None:
    page = statement().replace("<Acct>", "<StmtPgntn><PgNb>{}</PgNb></StmtPgntn><Acct>").replace("Stmt", part)
    published = driver.post(page.format(1), page.format(2), stream="camt")
    assert [(each.number, each.refused) for each in published] == [(1, None), (2, None)]


def test_the_longer_id_outlives_the_short_one(driver: Driver) -> None:
    driver.post(alert("1"), alert("1", sender="other"))
    with driver.service.store.writing() as connection:
        connection.exec_driver_sql("DELETE FROM document WHERE document_id = '1'")
    assert driver.post(alert("1", sender="other"))[0].is_duplicate


def test_an_id_of_the_publisher_is_final(client: TestClient) -> None:
    url = "/v1/streams/ubl/documents/1"
    assert [client.put(url, content=invoice(supplier=each)).status_code for each in "ab"] == [200, 409]


def test_a_refused_namesake_can_be_replayed(driver: Driver) -> None:
    documents = [Document("1", invoice(supplier=each), "ubl") for each in "ab"]
    _, refused = driver.run(driver.service.publish_many(documents))
    replayed = driver.run(driver.service.replay(refused.dead_letter or 0))
    assert replayed is not None
    assert (replayed.refused, replayed.document_id[:2]) == (None, "1~")


def test_documents_stored_under_a_hash_keep_that_id(client: TestClient, service: Service) -> None:
    assert client.portal is not None
    other = invoice(supplier="forge")
    stored = {hashlib.blake2b(each.encode(), digest_size=16).hexdigest(): each for each in (CII, sbdh(invoice("2")))}
    for name, payload in (stored | {"1": invoice(), f"1#{fingerprint(other)}": other}).items():
        client.portal.call(service.publish, Document(name, payload, "ubl"))  # stores it whole
        response = client.post("/v1/streams/ubl/documents", content=payload).json()
        assert (response["document_id"], response["duplicate"]) == (name, True)


@pytest.mark.parametrize(
    "namespace",
    [
        "ISO:camt.053.001.02:APC:STUZZA:payments:003",
        "http://www.six-interbank-clearing.com/de/camt.052.001.02.ch.01",
        "urn:swift:xsd:camt.053.001.02",
    ],
)
def test_national_camt(driver: Driver, namespace: str) -> None:
    driver.subscribe("entries", "//camt:Ntry", stream="camt")
    (published,) = driver.post(statement(namespace), stream="camt")
    assert (published.document_id, published.subscriptions, published.warning) == ("S-7", ("entries",), None)


def test_an_unrecognised_document_is_shown(client: TestClient, caplog: pytest.LogCaptureFixture) -> None:
    url, warning = "/v1/streams/camt/documents", "the profile camt does not recognise"
    assert "warning" not in client.post(url, content=statement()).json()
    for _ in range(2):
        assert (
            warning
            in client.post(url, content=statement("urn:other"), headers={"Idempotency-Key": "1"}).json()["warning"]
        )
        response = client.put(f"{url}/named", content=invoice()).json()
    assert f"{warning} <Invoice>" in response["warning"]
    assert warning in caplog.text
    assert warning in client.get(f"/documents/{response['number']}").text
    assert "2 unrecognised documents" in client.get("/health").text
    assert 'sardonyx_documents_unrecognised_total{stream="camt"} 2.0' in client.get("/metrics").text


@needs_data
def test_real_invoices_and_statements() -> None:
    invoices = [Profile.load("ubl").facts(path.read_bytes()) for path in DATA.glob("docs/invoices-xrechnung/**/*.xml")]
    assert {each.qualifiers[0] for each in invoices} == {"Invoice", "CrossIndustryInvoice"}
    assert all(each.document_id and each.sender and each.timestamp and each.title for each in invoices)
    messages = [path.read_bytes() for path in DATA.glob("docs/iso20022/**/*.xml")]
    outcomes = {(Profile.load("camt").facts(each).is_recognised, b"xsd:camt." in each) for each in messages}
    assert outcomes == {(True, True), (False, False)}
