"""Documents are taken out of their envelopes, however they arrive."""

import json
import os
from datetime import UTC, datetime
from pathlib import Path

import pytest
from fastapi.testclient import TestClient

from sardonyx.inputs.messages import Message
from sardonyx.profiles import Profile
from sardonyx.service import Service
from sardonyx.store import tables
from tests.service.conftest import client_of, make
from tests.service.formats.conftest import STREAMS, Driver
from tests.support.feeds import Poller, Site, folder_poller, run, stored
from tests.support.formats import FAR, HEADER, HERE, NEAR, SBDH, alert, atom, cancel, edxl, invoice, sbdh, statement

ROUTED = "/h:*[.//h:Receiver = 'harbour']"
PREFIXES = {**Profile.load("ubl").namespaces, "h": SBDH}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16", "shift_jis"])
@pytest.mark.parametrize("version", ["1.0", "2.0"])
def test_contents_are_cut_out_unchanged(encoding: str, version: str) -> None:
    alerts = [alert("津波"), alert("表")]
    envelope = edxl(*alerts).replace("DE:1.0", f"DE:{version}")
    payload = f"<?xml version='1.0' encoding='{encoding}'?><!-- <alert> -->{envelope}".encode(encoding)
    assert Profile.load("cap").unwrap(payload) == [each.encode() for each in alerts]


def test_edxl_2_has_its_own_element_names(driver: Driver) -> None:
    driver.subscribe("alerts", "/cap:alert")
    published = driver.post(
        "<edxlDistribution xmlns='urn:oasis:names:tc:emergency:EDXL:DE:2.0'><content><contentObject><contentXML>"
        f"<embeddedXMLContent>{alert('a')}</embeddedXMLContent></contentXML></contentObject><contentObject>"
        "<otherContent><mimeType>image/png</mimeType></otherContent></contentObject></content></edxlDistribution>"
    )
    assert [each.warning is not None for each in published] == [False, True]
    assert driver.received("alerts") == ["a"]


def test_each_alert_has_its_own_area_and_other_content_is_reported(driver: Driver) -> None:
    driver.subscribe("here", "/cap:alert[cap:status = 'Actual']", HERE)
    published = driver.post(edxl(alert("near", NEAR), alert("far", FAR), "<beds xmlns='urn:b'/>"), edxl())
    assert [each.warning is not None for each in published] == [False, False, True, True]
    assert driver.received("here") == ["near"]


@pytest.mark.parametrize("kind", ["edxl", "atom"])
def test_a_feed_publishes_each_alert_once(tmp_path: Path, kind: str) -> None:
    wrap = {"edxl": edxl, "atom": atom}[kind]

    async def test(service: Service, reader: Poller, site: Site) -> None:
        for alerts in ([alert("a")], [cancel("c", "b"), alert("b"), alert("a")]):
            site.put("/feed", wrap(*alerts))
            await reader.look()
        assert sorted(each.document_id for each in stored(service)) == ["a", "b", "c"]

    run(tmp_path, test, "cap")


@pytest.mark.parametrize(
    ("stream", "payload", "query", "name"),
    [
        pytest.param("ubl", sbdh(invoice("77")), "/ubl:Invoice", "77", id="invoice"),
        pytest.param("ubl", sbdh(invoice("77", root="CreditNote")), "/ubl:CreditNote", "77", id="credit note"),
        pytest.param("camt", HEADER + statement(), "/camt:Document", "S-7", id="header"),
        pytest.param("camt", f"<m>{HEADER}{statement()}</m>", "/m//camt:Ntry", "S-7", id="enclosed header"),
    ],
)
def test_folders(driver: Driver, tmp_path: Path, stream: str, payload: str, query: str, name: str) -> None:
    driver.subscribe("s", query, stream=stream)
    file = tmp_path / "inbox" / "message.xml"
    file.parent.mkdir()
    file.write_text(payload)
    os.utime(file, (1, 1))
    driver.run(folder_poller(driver.service, stream, file.parent).look())
    assert driver.received("s") == [name]


def test_a_posted_envelope_has_one_response(client: TestClient) -> None:
    url, envelope = "/v1/streams/cap/documents", edxl(alert("a"), alert("b"))
    response = client.post(url, content=envelope).json()
    assert (response["document_id"], [each["document_id"] for each in response["documents"]]) == ("a", ["a", "b"])
    headers = {"Content-Type": "application/x-ndjson"}
    (line,) = client.post(url, content=json.dumps({"payload": envelope}), headers=headers).json()
    assert line["duplicate"]
    assert client.post(url, content=envelope[:-3]).status_code == 422


@pytest.mark.parametrize("unwrap", [False, True])
def test_uploads_are_unwrapped_unless_the_stream_keeps_them_whole(tmp_path: Path, unwrap: bool) -> None:
    service = make(
        tmp_path, streams=STREAMS if unwrap else {name: {**own, "unwrap": False} for name, own in STREAMS.items()}
    )
    with client_of(service) as client:
        for method, path, content, wrap in (
            ("PUT", "ubl/documents/own", invoice("1"), sbdh),
            ("POST", "ubl/documents", invoice("2"), sbdh),
            ("PUT", "cap/documents/own", alert("a"), edxl),
        ):
            response = client.request(method, f"/v1/streams/{path}", content=wrap(content)).json()
            assert client.get(f"/v1/documents/{response['number']}").text == (content if unwrap else wrap(content))
            assert ("`unwrap`" in response.get("warning", "")) == (not unwrap)
            header = client.get(f"/v1/documents/{response['number']}/header")
            has_header = unwrap and wrap is sbdh
            assert (header.status_code, "harbour" in header.text) == ((200, True) if has_header else (404, False))
        assert client.put("/v1/streams/camt/documents/own", content=HEADER + statement()).is_success == unwrap


def test_an_envelope_that_is_stored_whole_does_not_notify_again(tmp_path: Path) -> None:
    """Release 0.7.0 stored Peppol's envelopes as the first settings do."""
    for settings, is_duplicate in (({"unwrap": False, "events": False}, False), ({}, True)):
        with client_of(service := make(tmp_path, streams={"ubl": {"profile": "ubl", **settings}})) as client:
            posted = client.post("/v1/streams/ubl/documents", content=sbdh(invoice("1")))
            put = client.put("/v1/streams/ubl/documents/own", content=sbdh(invoice("2")))
            assert [each.json()["duplicate"] for each in (posted, put)] == [is_duplicate] * 2
            message = Message(sbdh(invoice("3")), document_id="sent", timestamp=datetime.now(UTC))
            client.portal.call(service.intake.publish, [message], "ubl")
            assert len(service.documents()) == 3


def test_a_header_is_deleted_with_its_document_and_hidden_from_other_tenants(
    client: TestClient, service: Service
) -> None:
    number = client.post("/v1/streams/ubl/documents", content=sbdh(invoice())).json()["number"]
    client.put("/v1/tenants/acme", json={"streams": ["cap"]}).raise_for_status()
    key = client.post("/v1/keys", json={"name": "app", "tenant": "acme", "scopes": ["read"]}).json()["key"]
    assert client.get(f"/v1/documents/{number}/header", headers={"Authorization": f"Bearer {key}"}).status_code == 404
    with service.store.writing() as connection:
        connection.execute(tables.document.delete())
        assert connection.execute(tables.document_header.select()).all() == []


@pytest.mark.parametrize(
    "query",
    [
        "//*[. = 'harbour']",
        "/*[contains(., 'harbour')]",
        "//text()[. = 'harbour']",
        "/*[contains(., 'harbour') or contains(., '0088:123')]",
        "/*[*/* = 'harbour'][ubl:Invoice]",
        "//ubl:Invoice[../*/* = 'harbour']",
        "//ubl:Invoice[preceding-sibling::*/* = 'harbour']",
    ],
)
def test_wildcards_reach_the_header(driver: Driver, query: str) -> None:
    driver.subscribe("s", query, stream="ubl")
    driver.post(sbdh(invoice("1")), sbdh(invoice("2"), "farm"), stream="ubl")
    assert driver.received("s") == ["1"]


@pytest.mark.parametrize("has_join", [False, True])
def test_subscriptions_to_the_envelope_keep_matching(driver: Driver, has_join: bool) -> None:
    if has_join:
        query = "SELECT <twice/> FROM //cbc:Note->a FOLLOWED BY{a = b, 1 d} //cbc:Note->b"
        driver.subscribe("join", query, stream="ubl", language="xscl")
    driver.subscribe("routed", ROUTED, stream="ubl", namespaces=PREFIXES)
    driver.subscribe("plain", "//Receiver[. = 'harbour']", stream="ubl", ignore_namespaces=True)
    driver.subscribe("below", "/*/ubl:Invoice", stream="ubl")
    driver.subscribe("negated", "/*[not(cbc:ID)]", stream="ubl")
    made = "for $i in //ubl:Invoice return <to>{//h:Receiver/text()}</to>"
    driver.subscribe("made", made, stream="ubl", namespaces=PREFIXES, language="xquery")
    driver.post(sbdh(invoice("1", note="x")), sbdh(invoice("2", note="y"), "farm"), stream="ubl")
    received = [driver.received(name) for name in ("routed", "plain", "below", "negated", "join")]
    assert received == [["1"], ["1"], ["1", "2"], [], []]
    assert driver.log("made") == [("1", "<to>harbour</to>"), ("2", "<to>farm</to>")]


def test_the_subscriptions_that_see_an_envelope_are_those_of_the_release(driver: Driver) -> None:
    """Release 0.3.0 goes by the characters of a filter's canonical form, and of a transformation as it is written."""
    expected = {
        ("xpath", "/cbc:a|//*[. = 'harbour']"): ["1"],
        ("xpath", "//ubl:Invoice[../* = 'harbour']"): ["1"],
        ("xpath", "//ubl:Invoice[ancestor :: *]"): ["1"],
        ("xpath", f"//ubl:Invoice and contains('urn:other {SBDH}', namespace-uri(/*))"): ["1"],
        ("xquery", "(/cbc:a | //*[. = 'harbour'])[1]"): ["1"],
        ("xquery", "(/cbc:a|//*[. = 'harbour'])[1]"): [],
        ("xquery", "(/*/*[. = 'harbour'])[1]"): ["1"],
        ("xquery", "(/*/*[. = 'harbour'])[1] (: to us :)"): [],
    }
    for number, (language, query) in enumerate(expected):
        driver.subscribe(str(number), query, stream="ubl", language=language)
    driver.post(sbdh(invoice("1")), stream="ubl")
    assert {case: driver.received(str(number)) for number, case in enumerate(expected)} == expected


def test_a_delayed_subscription_to_the_envelope_is_warned(driver: Driver, caplog: pytest.LogCaptureFixture) -> None:
    assert not driver.subscribe("inside", "//ubl:Invoice", stream="ubl", namespaces=PREFIXES, delayed=True).warnings
    (warning,) = driver.subscribe("routed", ROUTED, stream="ubl", namespaces=PREFIXES, delayed=True).warnings
    assert "unwrap: false" in warning
    driver.post(sbdh(invoice()), stream="ubl")
    assert caplog.messages == [warning]
    driver.restart(unwrap=False)
    driver.post(sbdh(invoice()), stream="ubl")
    assert driver.received("routed") == ["body"]
