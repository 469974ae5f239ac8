"""Without a readable snapshot, the joins of the operator and of tenants are rebuilt from the stored documents."""

import json
import random
import sqlite3
import time
from contextlib import closing
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from sardonyx.joins import reception
from tests.service.tenants.conftest import JOIN, ROOMY, Site
from tests.support.databases import sql

OWNERS = ("operator", "acme", "zenith")
PAIRS = "/order[@c != {0}]->o[sku->a] FOLLOWED BY{{a = b, 20 s}} /ship->s[sku->b] PUBLISH pairs{0}"
ORDER, SHIP = "<order><sku>1</sku></order>", "<ship><sku>1</sku></ship>"
LOSSES = {
    "unreadable": "UPDATE sardonyx_join_snapshot SET content = substr(content, 1, 30)",
    "missing": "DELETE FROM sardonyx_join_snapshot",
}
for_each_owner = pytest.mark.parametrize("owner", OWNERS[:2])


def change(site, statement):
    if site.store is None:
        with closing(sqlite3.connect(site.service.settings.store_url)) as database, database:
            database.execute(statement)
    else:
        sql(site.store, statement)


def lose_snapshots(site, loss="unreadable"):
    """Stop the service, and damage or remove all snapshots."""
    site.running.close()
    change(site, LOSSES[loss])
    for path in (site.service.settings.data / "joins").glob("*.state"):
        if loss == "missing":
            path.unlink()
        else:
            path.write_bytes(path.read_bytes()[:30])


def user_of(site, owner, **quotas):
    return site.operator if owner == "operator" else site.tenant(owner, **quotas)


def history(site, interrupt):
    """What each owner is told in a run in which joins come at different times; `interrupt` is called in its middle."""
    site.start()
    users, draw = {name: user_of(site, name) for name in OWNERS}, random.Random(7)
    clock = datetime(2026, 1, 1, tzinfo=UTC)

    def publish(count):
        nonlocal clock
        rows = []
        for _ in range(count):
            clock += timedelta(seconds=1)
            kind, late = draw.choice(["order", "ship", "other"]), timedelta(seconds=draw.choice([0] * 9 + [5]))
            payload = f"<{kind} c='{draw.randrange(3)}'><sku>{draw.randrange(3)}</sku></{kind}>"
            rows.append({"document_id": f"{clock:%M%S}", "payload": payload, "timestamp": (clock - late).isoformat()})
        stream = draw.choice(["shop", "shop", "depot"]) if count < 3 else "shop"
        lines, headers = "\n".join(map(json.dumps, rows)), {"Content-Type": "application/x-ndjson"}
        site.operator.ok("POST", f"/v1/streams/{stream}/documents", lines, headers=headers)

    def subscribe(name, query):
        for number, user in enumerate(users.values()):
            user.subscribe(name, query.format(number), language="xscl", stream="shop")

    publish(10)
    subscribe("first", PAIRS)
    publish(60)
    subscribe("second", JOIN.replace("{", "{{").replace("}", "}}"))
    subscribe("first", PAIRS)  # unchanged, so it keeps its state
    for _ in range(8):
        publish(2)
    interrupt(site)
    publish(30)
    return {
        (name, join): [
            (each["document_id"], each["notification_id"], each["result"])
            for each in user.get(f"/v1/notifications?limit=1000&subscription_id={join}")
        ]
        for name, user in users.items()
        for join in ("first", "second")
    }


@pytest.fixture(scope="module")
def uninterrupted(tmp_path_factory):
    site = Site(tmp_path_factory.mktemp("uninterrupted"), None)
    with site.running:
        told = history(site, lambda _: None)
    assert all(told.values())
    return told


@pytest.mark.parametrize(
    ("site", "loss"), [("sqlite", "unreadable"), ("sqlite", "missing"), ("postgresql", "unreadable")], indirect=["site"]
)
def test_rebuilt_joins_notify_as_in_an_uninterrupted_run(site, loss, uninterrupted, caplog):
    def interrupt(site):
        lose_snapshots(site, loss)
        site.start()
        for name in ("the operator", "the tenant acme", "the tenant zenith"):
            assert f"rebuilt the join state of {name}" in caplog.text
        caplog.clear()
        site.start()
        assert "join state" not in caplog.text

    assert history(site, interrupt) == uninterrupted
    assert [each for each in site.operator.get("/v1/dead-letters?limit=1000") if each["kind"] == "join_state"] == []


@for_each_owner
def test_a_document_from_the_future_stays_refused(site, owner, monkeypatch):
    """By the time of the rebuild its timestamp has come, and it would make the order behind it late."""
    operator, now = site.start(), datetime.now(UTC)
    user = user_of(site, owner)
    user.subscribe("j", JOIN, language="xscl")
    operator.publish("shop", f"future?timestamp={now + timedelta(hours=5):%Y-%m-%dT%H:%M:%SZ}", ORDER)
    operator.publish("shop", "o", ORDER)
    lose_snapshots(site)
    with monkeypatch.context() as tomorrow:
        tomorrow.setattr(reception, "time", SimpleNamespace(time_ns=lambda: time.time_ns() + 86_400 * 10**9))
        site.start()
    operator.publish("shop", "s", SHIP)
    assert user.told("j") == ["s"]


@for_each_owner
@pytest.mark.parametrize("is_rebuilt", [False, True])
def test_a_join_keeps_its_documents_when_it_is_registered_again(site, owner, is_rebuilt):
    operator = site.start()
    user = user_of(site, owner)
    fields = {"language": "xscl", "stream": "shop", "namespaces": {"p": "urn:p", "a": "urn:a"}}
    for name in ("option", "imported", "changed"):
        user.subscribe(name, JOIN, **fields)
    operator.publish("shop", "o", ORDER)
    kept = user.subscribe("option", JOIN, expect_every_seconds=3600, **fields)
    user.load([{"id": "imported", "query": JOIN, **fields}])
    changed = user.subscribe("changed", JOIN.replace("1 h", "2 h"), **fields)
    assert ["no longer join" in str(each.get("warnings")) for each in (kept, changed)] == [False, False]
    if is_rebuilt:
        lose_snapshots(site)
        site.start()
    operator.publish("shop", "s", SHIP)
    site.client.portal.call(
        site.service.fire_deadlines
    )  # without a snapshot, the edited join is replayed in the background
    assert [user.told(name) for name in ("option", "imported", "changed")] == [["s"], ["s"], ["s"]]


def test_a_rebuild_keeps_to_the_quotas_and_streams_of_a_tenant(site):
    operator = site.start()
    acme = site.tenant("acme")
    acme.subscribe("j", JOIN, language="xscl")
    operator.publish("depot", "foreign", ORDER.replace("1", "foreign"))
    operator.publish_many("shop", {f"o{n}": f"<order><sku>{n}</sku>{'x' * 2000}</order>" for n in range(100)})
    site.tenant("acme", join_state_bytes=50_000)
    lose_snapshots(site)
    site.start()
    operator.publish_many("shop", {f"s{n}": f"<ship><sku>{n}</sku></ship>" for n in ("foreign", 0, 99)})
    assert acme.told("j") == ["s0"]
    assert [each["kind"] for each in acme.get("/v1/dead-letters")] == ["join_state"]


@for_each_owner
@pytest.mark.parametrize(("window", "is_cut"), [("1 h", False), ("5 d", False), ("INF", True)])
def test_the_owner_is_told_if_retention_has_deleted_what_the_window_needs(site, owner, window, is_cut, caplog):
    settings = {"streams": {"shop": {"keep_days": 1}}, "quotas": ROOMY | {"join_window_seconds": None}}
    operator = site.start(**settings)
    user = user_of(site, owner)
    user.subscribe("j", JOIN.replace("1 h", window), language="xscl", stream="shop")
    operator.publish("shop", "old", ORDER)
    change(site, "UPDATE subscription SET changed_at = datetime('now', '-3 days')")
    change(site, "UPDATE document SET received_at = datetime('now', '-2 days')")
    site.client.portal.call(site.service.tidy)
    assert len(site.service.documents(stream="shop")) == (window == "5 d")
    operator.publish("shop", "new", ORDER)
    lose_snapshots(site)
    site.start(**settings)
    letters = [(each["kind"], each["subscription_id"]) for each in user.get("/v1/dead-letters")]
    assert letters == [("join_state", "j")] * is_cut
    assert ("of the stream 'shop' from before" in caplog.text) == is_cut
    operator.publish("shop", "s", SHIP)
    assert user.told("j") == ["s"]


def test_matches_in_the_second_of_a_joins_registration_are_counted(site):
    operator = site.start()
    operator.subscribe("j", JOIN, language="xscl")
    operator.publish_many("shop", {"o": ORDER, "s": SHIP})
    site.client.portal.call(site.service.log.catch_up)
    site.client.portal.call(site.service.watch)
    assert operator.get("/v1/subscriptions/j")["match_count"] == 1
