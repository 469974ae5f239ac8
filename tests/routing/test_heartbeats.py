"""Watermarks travel outwards and acknowledgements back; a site trusts only what its own router has learned."""

import json
import random
import time
from dataclasses import replace

import pytest

from sardonyx.routing import Sites
from sardonyx.routing.heartbeats import Heartbeat, Watermark
from sardonyx.routing.kafka import SiteSettings
from sardonyx.routing.kafka.admin.propagation import End, Propagation
from sardonyx.routing.kafka.control.announcements import Announcements, state_key
from sardonyx.routing.kafka.control.liveness import Liveness, heartbeat_record
from tests.routing.networks import NAMES, random_links

PAIR = SiteSettings(site="a", links=(("a", "b"),), clusters={"a": {}, "b": {"bootstrap.servers": "b"}})
LINKS = PAIR.sites.fingerprint


@pytest.mark.parametrize("seed", range(30))
def test_a_stopped_site_hides_exactly_the_sites_behind_it(seed):
    pick = random.Random(seed)
    sites = Sites(random_links(pick))
    last = {site: Heartbeat(0, sites.fingerprint) for site in NAMES}
    stopped = pick.choice(NAMES)
    for second in range(1, 41):
        before, offset = dict(last), 1 if second <= 20 else 2
        for site in NAMES if second <= 20 else NAMES.replace(stopped, ""):
            own = replace(
                last[site], time=second, watermarks={**last[site].watermarks, site: Watermark(second, offset)}
            )
            merged = own.merged(site, sites, {name: before[name] for name in sites.neighbours[site]}, [])
            last[site] = Heartbeat.from_bytes(merged.to_bytes())
        if second == 20:
            assert not any(last[site].stale(site, sites, 21, 2) for site in NAMES)
    for site in NAMES.replace(stopped, ""):
        assert last[site].stale(site, sites, 41, 2) == {one for one in NAMES if stopped in sites.path(site, one)}
        expected = {one: 1 if stopped in (one, *sites.path(one, site)) else 2 for one in NAMES}
        assert last[site].acknowledged(site, sites) == expected


def test_a_heartbeat_lists_no_outdated_site():
    """Sites of 0.7.0 ask for whole documents beside a site whose heartbeat lacks the list."""
    assert json.loads(Heartbeat(1, LINKS).to_bytes())["outdated"] == []


def test_an_outdated_site_counts_as_silent():
    written = json.loads(Heartbeat(1, LINKS, {"a": Watermark(1, 9), "b": Watermark(1, 3)}).to_bytes())
    assert not Heartbeat.from_bytes(json.dumps(written).encode()).stale("a", PAIR.sites, 1, 5)
    naming = Heartbeat.from_bytes(json.dumps(written | {"outdated": ["b"]}).encode())
    assert naming.stale("a", PAIR.sites, 1, 5) == {"b"}
    del written["outdated"]
    assert Heartbeat.from_bytes(json.dumps(written).encode()) is None


def test_the_slowest_worker_counts():
    own = Heartbeat(1, LINKS, {"a": Watermark(1, 9)})
    workers = [Heartbeat(1, LINKS, {"a": Watermark(0, offset)}) for offset in (7, 4, 12)]
    assert own.merged("a", PAIR.sites, {"b": own}, workers).acknowledged("a", PAIR.sites) == {"a": 4, "b": 4}


def test_a_neighbour_with_other_links_vouches_for_nothing():
    own = Heartbeat(1, LINKS, {"a": Watermark(1, 9), "b": Watermark(1, 3)})
    merged = own.merged("a", PAIR.sites, {"b": replace(own, links="other")}, [])
    assert merged.stale("a", PAIR.sites, 1, 5) == {"b"}
    assert merged.acknowledged("a", PAIR.sites) == {"a": 9, "b": -1}


def test_acknowledgements_of_a_former_topic_do_not_count():
    heartbeat = Heartbeat(1, LINKS, {"a": Watermark(1, 1000)}, topic_id="old")
    assert [Propagation.of(PAIR, heartbeat, End(name, 5)).waiting for name in ("old", "new")] == [(), ("a", "b")]


def test_the_heartbeat_of_a_hub_stays_small_and_claims_nothing():
    sites = Sites(("hub", f"leaf-{number}") for number in range(300))
    own = Heartbeat(1, sites.fingerprint, dict.fromkeys(sites.neighbours, Watermark(1, 9)))
    merged = own.merged("hub", sites, {}, [])
    assert len(merged.to_bytes()) < 30_000
    acknowledged = own.merged("leaf-0", sites, {"hub": merged}, []).acknowledged("leaf-0", sites)
    assert [site for site, offset in acknowledged.items() if offset == 9] == ["leaf-0"]


def test_a_clock_that_is_ahead_does_not_hide_an_outage():
    heartbeat = Heartbeat(3600, LINKS, {"b": Watermark(3600, 1)}).received_at(0)
    assert [heartbeat.stale("a", PAIR.sites, now, 5) for now in (5, 6)] == [set(), {"b"}]


def test_a_heartbeat_counts_only_after_its_table():
    known, liveness = Announcements(), Liveness(PAIR, PAIR.sites)
    assert liveness.stale() == {"b"}
    known.take(*heartbeat_record(Heartbeat(0, LINKS, {"b": Watermark(time.time() + 3600, 1)}, generations={"b": 8})))
    liveness.follow(known, 0, {"b": 7})
    assert liveness.stale() == {"b"}
    liveness.follow(known, 0, {"b": 8})
    assert liveness.stale() == set()


@pytest.mark.parametrize("value", [b"", b"[]", b'{"time": 1}', b"\xff"])
def test_an_unreadable_heartbeat_is_none(value):
    known = Announcements()
    known.take(state_key("heartbeat"), value)
    assert known.heartbeat() is None
