"""Many API keys."""

from __future__ import annotations

from datetime import timedelta
from unittest import mock

from fastapi.testclient import TestClient

from sardonyx.service import Service
from sardonyx.store.service import keys


def test_pages_add_up_to_the_whole_list(client: TestClient, service: Service) -> None:
    for number in range(4):
        service.keys.make(str(number), ["read"])
    first = client.get("/v1/keys?limit=3").json()
    second = client.get(f"/v1/keys?limit=3&after={first[-1]['number']}").json()
    assert (len(first), len(second)) == (3, 2)
    assert first + second == client.get("/v1/keys").json()


def test_changes_rarely_scan_the_table(client: TestClient, service: Service) -> None:
    past = service.clock.now() - timedelta(days=1)
    service.keys.make("expired", ["read"], past)
    with (
        mock.patch.object(keys, "valid", wraps=keys.valid) as loads,
        mock.patch.object(keys, "delete_expired", wraps=keys.delete_expired) as purges,
    ):
        secrets = [service.keys.make("feed", ["read"], subscription_id=str(number % 2)) for number in range(64)]
        service.keys.forget("0")
    assert loads.call_count == 0
    assert purges.call_count <= 7
    assert [service.keys.find(secret) is None for secret in secrets] == 32 * [True, False]
    assert client.delete("/v1/keys/2").status_code == 404
