"""Envelopes, references and longer ids on a store that f61aa92 wrote."""

import lzma
from pathlib import Path

import pytest

from sardonyx import Subscription
from tests.releases.writers.profiles import QUERIES, REQUESTS, opened, send
from tests.support.formats import NEAR, alert, cancel, invoice

FIXTURE = Path(__file__).with_name("fixtures") / "f61aa92" / "profiles" / "sardonyx.db.xz"


@pytest.fixture
def old(tmp_path):
    (tmp_path / "sardonyx.db").write_bytes(lzma.decompress(FIXTURE.read_bytes()))
    return tmp_path


def test_resent_documents_are_duplicates_and_namesakes_are_new(old):
    with opened(old)[1] as client:
        for number, request in enumerate(REQUESTS, 1):
            response = send(client, *request)
            assert (response["number"], response["duplicate"]) == (number, True)
            assert client.get(f"/v1/documents/{number}").text == request[2]
        assert send(client, "POST", "ubl/documents", invoice("1", "forge"))["document_id"].startswith("1~")


def test_references_reach_across_the_upgrade(old):
    service, client = opened(old)
    with client:
        for name in ("posted", "put"):
            assert send(client, "POST", "cap/documents", cancel(f"no-{name}", name))["subscriptions"] == ["cap"]
        send(client, "POST", "cap/documents", alert("late", NEAR))
        assert [each.document_id for _, each in service.store.notifications()][-2:] == ["late", "early"]


def test_subscriptions_with_the_former_camt_prefix_are_named_until_registered_again(old, caplog):
    for _ in range(2):
        service, client = opened(old)
        with client:
            service.register(Subscription("camt", QUERIES["camt"], stream="camt"))
        assert caplog.text.count("register them again without `namespaces`: 'camt'") == 1
