"""`broker.limits.repair` in the service: it stores and delivers the repaired document, and tells the operator."""

import pytest

from tests.service.conftest import client_of, make
from tests.service.records import KINDS, deliver

ON = {"limits": {"repair": True}}
URL, QUERY = "/v1/streams/books/documents", "/v[. = 'Q&A']"


def test_requests_and_the_retry_of_a_dead_letter(tmp_path, store_file):
    with client_of(make(tmp_path)) as client:
        assert "limits.repair" in client.put(f"{URL}/refused", content="<v>Q&A</v>").json()["detail"]
    with client_of(service := make(tmp_path, broker=ON)) as client:
        client.put("/v1/subscriptions/s", json={"query": QUERY})
        client.post("/v1/dead-letters/1")
        client.put(f"{URL}/named", content="<v>Q&A</v>")
        client.post(URL, content="<v>&#4;Q&A</v>")
        client.post(f"{URL}?record=v", content="<v n=''>Q&A</v>" + "".join(f"<v>{n}</v>" for n in range(70)))
        assert client.put(f"{URL}/cut", content="<v>Q&A").status_code == 422
        payloads = [notification["payload"] for notification in client.get("/v1/notifications").json()]
        assert payloads == ["<v>Q&amp;A</v>"] * 3 + ["<v n=''>Q&amp;A</v>"]
        counts = {key.cause: condition.events for key, condition in service.intake.conditions.of("", "books").items()}
        assert counts == {"repaired bare_ampersand": 4, "repaired control_character": 1}


@pytest.mark.parametrize("kind", KINDS)
def test_each_source_repairs(tmp_path, kind, caplog):
    assert deliver(tmp_path, kind, [b"<v>Q&A</v>"], QUERY, broker=ON) == ([[b"<v>Q&amp;A</v>"]], [])
    assert caplog.text.count("repaired: bare_ampersand") == 1
