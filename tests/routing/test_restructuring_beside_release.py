"""Routers of the last release, built from the git history, stand anywhere among routers that run constructors."""

from __future__ import annotations

import os
import pickle
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack

import pytest

from sardonyx import Subscription
from sardonyx.routing.parts import Part
from sardonyx.subscriptions import tabular
from tests.routing.hops import told_by
from tests.routing.worlds import Constructing, World
from tests.support.generators.pick import RandomPick
from tests.support.release_build import LAST_RELEASE, built

LINKS = [("a", "b"), ("b", "c"), ("c", "d"), ("b", "e")]
ROUTERS = """
import pickle, sys
from dataclasses import replace
sys.path[:0] = sys.argv[1:]
from sardonyx import Broker, Document
from sardonyx.routing import Interests, Router, Sites, parts, router
from sardonyx.routing.records import Arrival

def at_any_size(payload, sites, needs, limits, came=None):
    for way in reversed(parts._ways(needs, came and replace(came, sites=frozenset()), limits)):
        if (part := way.write(payload)) is not None:
            return part, replace(way.part, sites=frozenset(sites)).header()

def start(site, links, table):
    routers[site] = Router(site, Sites(links), Broker())
    routers[site].broker.register_many(table)
    return Interests.of(site, 1, table).queries

def learn(site, other, queries):
    routers[site].learn(Interests(other, 1, queries))

def route(site, payload, time, root, header):
    records = routers[site].route([Arrival(Document("1", payload, arrival=time), root, None, header)])
    return [(one.topic, one.value, dict(one.headers).get("parts", b"").decode()) for one in records]

routers, router.part_of = {}, at_any_size
while sys.stdin.buffer.peek():
    name, *arguments = pickle.load(sys.stdin.buffer)
    pickle.dump(globals()[name](*arguments), sys.stdout.buffer)
    sys.stdout.flush()
"""


@pytest.fixture
def processes():
    """One with the routers of the release, and one with those of today."""
    commands = [[sys.executable, "-c", ROUTERS, *path] for path in ([str(built(LAST_RELEASE))], [])]
    with ExitStack() as stack:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        # `os.environ` lacks the variable that allows misleading queries, which the release does not know.
        yield [
            stack.enter_context(subprocess.Popen(command, env=variables, **pipes))
            for command, variables in zip(commands, (os.environ, None), strict=True)
        ]


def _call(process, *call):
    pickle.dump(call, process.stdin)
    process.stdin.flush()
    return pickle.load(process.stdout)


@pytest.mark.soak
@pytest.mark.timeout(2400)
def test_as_one_broker(processes):
    old, new = processes
    seen = Counter()
    for number in range(500):
        world = World(pick := RandomPick(number), Constructing)
        sites = {site: old if pick.chance(40) else new for site in "abcde"}
        interests = {}
        for site, process in sites.items():
            queries = [pick.of(world.families).query() for _ in range(pick.below(2))]
            own = [Subscription(site, query, "xquery", world.namespaces) for query in queries]
            interests[site] = _call(process, "start", site, LINKS, tabular.table_of(own))
            world.one.register_many(own)
        for site, process in sites.items():
            for other in sites.keys() - {site}:
                _call(process, "learn", site, other, interests[other])
        for root in sites:
            document, told = world.document(), Counter()
            waiting = [(root, document.payload, None)]
            for site, payload, header in waiting:
                for topic, value, parts in _call(sites[site], "route", site, payload, document.arrival, root, header):
                    if topic.startswith("link."):
                        waiting.append((topic.removeprefix("link."), value, parts or None))
                        seen["passes on"] += sites[site] is old and b"2:li" in value
                        seen["runs steps"] += site == root and sites[site] is old and '"steps"' in parts
                    elif topic != "matched":
                        told[value] += 1
                        seen["answers"] += sites[site] is old and bool(header and Part.read(header).steps)
            assert told == told_by(world.one, [document]), (number, root, document, world.shown())
    assert len(seen) == 3 and min(seen.values()) > 10, seen
