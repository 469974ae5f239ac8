"""Subscribers say where they are, and the best site hosts their subscriptions."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from click.testing import CliRunner

from sardonyx import Document, Subscription
from sardonyx.cli import main
from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.routing.hosts import Host
from sardonyx.routing.kafka.admin import hosts, state
from sardonyx.routing.kafka.admin.explain import explain
from tests.routing.kafka_sites import Sites, until
from tests.support.kafka_acls import USUAL
from tests.support.servers import kafka

LOCATIONS = {"a": (48.9, 2.4), "b": (51.5, -0.1), "c": (59.9, 10.7)}
PARIS, TROMSO = "48.9,2.4", "69.6,18.9"


@pytest.fixture(scope="module")
def sites(cluster: tuple[str, kafka.Line], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Sites]:
    """Three in a row. The one in the middle wants orders, and the last one publishes."""
    found = Sites(
        tmp_path_factory.mktemp("hosts"),
        cluster[0],
        [("a", "b"), ("b", "c")],
        locations=LOCATIONS,
        purposes=(*USUAL, "--near"),
    )
    found.register("b", ("orders", "/order"))
    found.register("c", ("taken", "/x"))
    payloads = ["<order n='1'/>", "<order n='2'/>", "<order n='3'/>", "<alert/>", "<alert/>", "<broken>"]
    found.publish("c", [Document(str(n), payload.encode()) for n, payload in enumerate(payloads)])
    with found.running():
        yield found


def subscribe(sites: Sites, site: str, queries: dict[str, str], *options: str, code: int = 0) -> str:
    """The output of the command, with the short names of sites."""
    file = sites.folder / "queries.yaml"
    file.write_text(yaml.safe_dump([{"id": name, "query": query} for name, query in queries.items()]))
    done = CliRunner().invoke(main, ["route", "subscribe", str(sites.files[site]), "-s", str(file), *options])
    assert done.exit_code == code, done.output
    return done.output.replace(sites.prefix, "")


def at(sites: Sites, site: str) -> dict[str, str]:
    broker = state.registered(sites.settings[site])
    return {name: broker[name].query for name in broker}


def test_near_and_by_content(sites: Sites) -> None:
    """Of two sites near the subscriber the one that gets the documents anyway; where nothing fits, the nearest."""
    new = {"big": "/order[@n > 1]", "alerts": "/alert", "rare": "/rare"}
    assert set(subscribe(sites, "c", new, "--near", PARIS, "--dry-run").splitlines()) == {
        "big: b, 339 km away; already gets 2 of 2 recent documents that match",
        "alerts: b, 339 km away; already gets 0 of 2 recent documents that match",
        "rare: a, 0 km away; no recent document matches",
    }
    assert set(at(sites, "b")) == {"orders"}
    said = subscribe(sites, "c", new, "--near", PARIS)
    assert "2 subscriptions registered at b" in said
    assert "1 subscription registered at a" in said
    rare = Document("r", b"<rare/>")
    until(lambda: bool(explain(sites.settings["c"], rare)), "the publishing site knows of the subscription")
    sites.publish("c", [rare])
    until(lambda: ("r", "rare") in sites.heard("a"), "a notification at the host")

    # It stays there, whoever changes it in whichever way.
    assert "registered at a" in subscribe(sites, "c", {"rare": "/rarer"})
    assert "rare: a, where it is already" in subscribe(sites, "c", {"rare": "/rarest"}, "--near", TROMSO)
    assert (at(sites, "a"), set(at(sites, "c"))) == ({"rare": "/rarest"}, {"taken"})

    def unsubscribe(*names: str) -> int:
        return CliRunner().invoke(main, ["route", "unsubscribe", str(sites.files["c"]), *names]).exit_code

    assert unsubscribe("rare", "big") == 0
    assert unsubscribe("rare") == 3
    assert (at(sites, "a"), set(at(sites, "b"))) == ({}, {"orders", "alerts"})
    assert "registered at c" in subscribe(sites, "c", {"rare": "/rare"}, "--near", TROMSO)
    assert "rare" in at(sites, "c")

    subscribe(sites, "c", {"acme/far": "/alert"}, "--near", PARIS)
    subscribe(sites, "c", {"acme/here": "/a", "not acme/": "/a"})
    assert "acme/far" in at(sites, "a") | at(sites, "b")
    assert [unsubscribe("--prefix", prefix) for prefix in ("", "acme/", "acme/")] == [2, 0, 3]
    assert [name for site in "abc" for name in at(sites, site) if "acme" in name] == ["not acme/"]
    assert unsubscribe() == 2


def test_anywhere_is_where_the_documents_are(sites: Sites) -> None:
    said = subscribe(sites, "a", {"found": "/alert"}, "--anywhere", "--dry-run")
    assert "; already gets 2 of 2 recent documents that match" in said


def test_a_join_goes_to_a_site_that_can_run_it(sites: Sites, monkeypatch: pytest.MonkeyPatch) -> None:
    on_spark = sites.prefix + "a"
    runs_on_workers = hosts.runs_on_workers
    monkeypatch.setattr(hosts, "runs_on_workers", lambda there: there.site != on_spark and runs_on_workers(there))
    join = Subscription("join", "/alert->a[id->x] FOLLOWED BY{x = y, 1 h} /alert->b[id->y]", "xscl")
    found = hosts.find_hosts(sites.settings["c"], [Subscription("filter", "/unheard-of"), join])
    assert {name: host.site for name, host in found.items()} == {"filter": sites.prefix + "c", "join": on_spark}


def test_an_id_of_somebody_else_is_refused(sites: Sites) -> None:
    said = subscribe(sites, "a", {"taken": "/order"}, "--near", PARIS, code=2)
    assert "this id was registered at c" in said
    assert at(sites, "c")["taken"] == "/x"

    sites.register("c", Subscription("made", "<m>{/x/y}</m>", language="xquery"))
    assert "this id was registered at c, and" in subscribe(sites, "a", {"made": "/m"}, "--near", PARIS, code=2)


def test_a_site_that_cannot_be_reached_from_here(sites: Sites, tmp_path: Path) -> None:
    given = yaml.safe_load(sites.files["a"].read_text())
    del given["clusters"][sites.prefix + "c"]
    file = tmp_path / "a.yaml"
    file.write_text(yaml.safe_dump(given))
    sites.files["short"] = file
    assert "add the Kafka of c to `clusters`" in subscribe(sites, "short", {"new": "/n"}, "--near", TROMSO, code=2)
    assert "new: a, 0 km" in subscribe(sites, "short", {"new": "/n"}, "--near", PARIS, "--dry-run")


def test_two_who_choose_at_once(sites: Sites, monkeypatch: pytest.MonkeyPatch) -> None:
    """Only one of them can write; the next one finds what is written."""
    here, one = sites.settings["a"], Subscription("one", "/one")
    first, second = (Host(sites.settings[name].site) for name in "bc")
    assert hosts.subscribe(here, [one], {"one": first}) == {first.site: 1}
    assert hosts.subscribe(here, [one], {"one": second}) == {first.site: 1}
    read = hosts.known_hosts

    def slowly(settings: hosts.SiteSettings) -> dict[str, str]:
        found = read(settings)
        clients.producer(settings.cluster(), f"{settings.group}-hosts")
        return found

    monkeypatch.setattr(hosts, "known_hosts", slowly)
    with pytest.raises(SettingsError, match="another client is registering"):
        hosts.subscribe(here, [Subscription("two", "/two")], {"two": first})
    monkeypatch.undo()
    assert "two" not in hosts.known_hosts(here)
