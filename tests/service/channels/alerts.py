"""A service with channels, and alerts for it to deliver."""

from __future__ import annotations

import time
from xml.sax.saxutils import escape

import pytest

from sardonyx import Document, Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.store import Delivery


def alert(name, headline=None, text="Stay inside."):
    info = f"<headline>{escape(headline or name)}</headline><description>{escape(text)}</description>"
    return Document(
        name,
        f"<alert xmlns='urn:oasis:names:tc:emergency:cap:1.2'><identifier>{name}</identifier>"
        f"<info>{info}<web>https://example.org/{name}</web></info></alert>",
        "alerts",
    )


@pytest.fixture
def settings(mailbox, listener):
    channels = {
        "mail": {"url": mailbox.url(), "tenants": ["*"]},
        "push": {"url": f"ntfy://{listener.host}/{{recipient}}", "tenants": ["*"]},
        "desk": {"url": f"json://{listener.host}/s3cret"},
    }
    return {"channels": channels, "streams": {"alerts": {"profile": "cap"}}}


async def subscribe(service, channel, recipient, query="/cap:alert", delay=None, **options):
    await endpoints.put(service, "ana", channel=channel, recipient=recipient)
    service.register(Subscription("storms", query, stream="alerts", **options), Delivery(endpoint="ana"), delay)


def until(holds):
    end = time.monotonic() + 60
    while not holds():
        assert time.monotonic() < end
        time.sleep(0.01)
