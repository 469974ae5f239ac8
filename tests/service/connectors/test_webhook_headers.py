"""Custom headers reach the webhook, and nobody else."""

from __future__ import annotations

import asyncio
from urllib.parse import urlsplit

import pytest
from aiohttp import web
from standardwebhooks import Webhook

from sardonyx.errors import SettingsError
from sardonyx.service.connectors.webhook.headers import check_headers
from tests.service.conftest import listening
from tests.service.receiver import receiving


@pytest.mark.parametrize(
    "headers",
    [
        *({name: "s3cret"} for name in ("Host", "WEBHOOK-SIGNATURE", "webhook_id", "Content-Length", "Content-Type")),
        *({name: "s3cret"} for name in ("Transfer-Encoding", "Connection", "", "A B", "A: s3cret", "A\n", "Ä")),
        *({"A": f"s3cret{end}"} for end in ("\r\nHost: x", "\0", "é", "x" * 9000)),
        {"A": "s3cret", "a": "s3cret"},
        {f"A{number}": "s3cret" for number in range(21)},
        {"Authorization": "s3cret"},
    ],
)
def test_headers_that_are_refused(headers):
    with pytest.raises(SettingsError) as error:
        check_headers(headers, "https://user:password@example.org")
    assert "s3cret" not in str(error.value)


def test_headers_are_sent_kept_and_never_shown(service):
    async def quotes(request, _message):
        return web.Response(status=401, text=f"bad token {request.headers.get('Authorization', '-').split()[-1]}")

    async def run():
        async with receiving() as receiver, receiving() as other, listening(service) as client:
            receiver.behave, shown = quotes, []

            async def ask(method, path="", status=200, **body):
                async with client.request(method, f"/v1/endpoints/hook{path}", json=body or None) as response:
                    assert response.status == status
                    shown.append(await response.text())
                    return await response.json()

            await ask("PUT", status=422, url=receiver.url, headers={"Host": "s3cret"})
            made = await ask("PUT", url=receiver.url, headers={"Authorization": "Bearer s3cret"})
            assert (await ask("PUT", url=f"{receiver.url}/moved"))["header_names"] == ["Authorization"]
            assert (await ask("POST", "/test"))["answer"] == "bad token ***"
            headers, body = receiver.requests[0]
            assert headers["authorization"] == "Bearer s3cret"
            Webhook(made["secret"]).verify(body, headers)

            assert "another host" in (await ask("PUT", status=422, url=other.url))["detail"]
            for path in ("/v1/endpoints", "/endpoints", "/endpoints/hook"):
                shown.append(await (await client.get(path)).text())
            assert "Authorization</dd>" in shown[-1]
            assert "s3cret" not in "".join(shown)

            await ask("PUT", url=other.url, headers={})
            await ask("POST", "/test")
            assert "authorization" not in other.requests[0][0]

    asyncio.run(run())


def test_a_signed_url_is_sent_as_it_is(service):
    signed = "/a%40b?sp=%2Ftriggers%2Fmanual%2Frun&sig=a%2Bb%7E"
    targets = []

    async def records(request, _message):
        targets.append(request.raw_path)
        return web.Response()

    async def run():
        async with receiving() as receiver, listening(service) as client:
            receiver.behave = records
            async with client.put("/v1/endpoints/hook", json={"url": receiver.url + signed}) as response:
                assert response.ok
            async with client.post("/v1/endpoints/hook/test") as response:
                assert response.ok
            return receiver.url

    path = urlsplit(asyncio.run(run())).path
    assert targets == [path + signed]
