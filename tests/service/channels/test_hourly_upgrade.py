"""The console's hourly alerts of release 0.7.0 lose their delay, and each waiting match is still sent once."""

import asyncio
import re
from datetime import UTC, datetime, timedelta

import pytest
import sqlalchemy as sa

from sardonyx import Subscription
from sardonyx.service.accounts import endpoints
from sardonyx.service.schedules import full_hours
from sardonyx.store import Delivery, tables
from sardonyx.store.service.delivery.endpoints import named
from sardonyx.store.status import set_links
from tests.service.channels.alerts import alert, settings  # noqa: F401
from tests.service.clock import SimulatedClock
from tests.service.conftest import make, soon
from tests.support.migrated import BACK_TO_0031

# ruff: noqa: F811

HOUR = timedelta(hours=1)
ANA = "ana-example.org"


def subscribe(service, name, endpoint, delay=HOUR, query="/cap:alert"):
    service.register(Subscription(name, query, stream="alerts"), Delivery(endpoint=endpoint), delay)


def execute(service, *statements):
    with service.store.writing() as connection:
        for statement in statements:
            connection.execute(statement)


async def downgrade(service):
    execute(service, *map(sa.text, BACK_TO_0031))
    await service.close()


@pytest.mark.parametrize("store", ["sqlite", "postgresql"])
@pytest.mark.parametrize("is_shared", [False, True])
def test_each_waiting_match_is_sent_once(request, tmp_path, settings, mailbox, store, is_shared):
    settings["store"] = request.getfixturevalue("store_database") if store == "postgresql" else None
    past = datetime.now(UTC) - HOUR
    expire = [sa.update(table).values(due_at=past) for table in (tables.waiting_document, tables.held_notification)]

    async def run():
        service = make(tmp_path, **settings)
        await endpoints.put(service, ANA, channel="mail", recipient="ana@example.org")
        subscribe(service, "storms", ANA)
        if is_shared:
            subscribe(service, "notes", ANA, None, "/note")
        await service.publish(alert("logged"))
        execute(service, *expire)
        await service.match_waiting()
        await service.publish(alert("held"))
        service.stages.publishing.delayed.catch_up()
        await service.publish(alert("unmatched"))
        await downgrade(service)

        clock = SimulatedClock()
        service = make(tmp_path, clock, **settings)
        await service.start()
        known = service.subscription("storms")
        assert (known.delay, known.endpoint) == (None, f"{ANA}-hourly" if is_shared else ANA)
        assert service.endpoint(known.endpoint).digest_at == tuple(full_hours(None))
        assert bool(service.endpoint(ANA).digest_at) != is_shared
        assert (await service.publish(alert("new"))).subscriptions == ("storms",)
        execute(service, *expire)
        await service.match_waiting()
        await soon(lambda: service.endpoint(known.endpoint).held_until)
        clock.move(2 * HOUR)
        await soon(lambda: not any(endpoint.waiting for endpoint in service.endpoints()))
        await service.close()

    asyncio.run(run())
    sent = re.findall(r"https://example.org/(\w+)", "\n".join(mail.text for mail in mailbox.mails))
    assert sent == ["logged", "held", "unmatched", "new"]


def test_only_the_consoles_alerts_change_and_consent_is_kept(tmp_path, settings):
    async def run():
        service = make(tmp_path, **settings)
        await endpoints.put(service, "api", channel="mail", recipient="bo@example.org", quiet_hours="11:30-08:30")
        await endpoints.put(service, "daily", channel="mail", recipient="bo@example.org", digest_at=["08:00"])
        await endpoints.put(service, "hook", "http://127.0.0.1:9/", headers={"X-Team": "a"})
        of_console = {"quiet": "api", "daily": "daily", "feed": None, "shared hook": "hook"}
        for name, endpoint in {**of_console, "of api": "api", "of hook": "hook"}.items():
            subscribe(service, name, endpoint)
        with service.store.writing() as connection:
            set_links(connection, list(of_console), has_links=True)
        execute(service, sa.update(tables.endpoint).values(confirmation="unsubscribed", unsubscribe_token="token"))
        await downgrade(service)

        service = make(tmp_path, **settings)
        found = {known.shown_name: (known.endpoint, known.delay) for known in service.subscriptions()}
        schedules = {endpoint.endpoint_id: endpoint.digest_at for endpoint in service.endpoints()}
        assert service.endpoint("api-hourly").confirmation == "unsubscribed"
        hook, copy = (named(service.store, [name])[0] for name in ("hook", "hook-hourly"))
        assert (copy.url, copy.secret, copy.headers) == (hook.url, hook.secret, hook.headers)
        assert "X-Team" in copy.headers
        await service.close()
        assert found == {
            "quiet": ("api-hourly", None),
            "daily": ("daily", None),
            "feed": (None, None),
            "shared hook": ("hook-hourly", None),
            "of api": ("api", HOUR),
            "of hook": ("hook", HOUR),
        }
        assert schedules == {
            "api": (),
            "api-hourly": ("09:00", "10:00", "11:00"),
            "daily": ("08:00",),
            "hook": (),
            "hook-hourly": tuple(full_hours(None)),
        }

    asyncio.run(run())
