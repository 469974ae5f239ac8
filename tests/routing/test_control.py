"""What a process of a site makes of the records that it follows, without a Kafka."""

from __future__ import annotations

import json
from typing import Any

import pytest

from sardonyx import Broker, Subscription
from sardonyx.routing import Router
from sardonyx.routing.kafka import SiteSettings, registrations
from sardonyx.routing.kafka.announcements import Announcement
from sardonyx.routing.kafka.control import Control
from sardonyx.routing.kafka.demand import Demand
from sardonyx.settings import BrokerSettings, Limits

SITE = SiteSettings(site="a", clusters={"a": {}}, limits=Limits(query_depth=10))
DEEP = "(" * 20 + "/a" + ")" * 20


class Record:
    """A message of the topic `registrations`."""

    def __init__(self, name: str, value: bytes | None) -> None:
        self._name, self._value = name, value

    def error(self) -> None:
        return None

    def topic(self) -> str:
        return "registrations"

    def partition(self) -> int:
        return 0

    def offset(self) -> int:
        return 0

    def key(self) -> bytes:
        return self._name.encode()

    def value(self) -> bytes | None:
        return self._value


@pytest.mark.parametrize("value", [b'{"query": "/a["}', b"[]", json.dumps({"query": DEEP}).encode()])
def test_what_is_refused_takes_the_place_of_what_was_there(value: bytes) -> None:
    """A worker that starts later finds only the last record of an id; those that run must not know more."""
    settings = BrokerSettings(limits=SITE.limits)
    router, population = Router("a", SITE.sites, Broker(settings)), Broker(settings)
    control: Any = Control(SITE, router, population)
    control._follow([Record(f"subscription/{name}", b'{"query": "/a"}') for name in "st"])
    assert list(router.broker) == list(population) == ["s", "t"]
    control._follow([Record("subscription/s", value)])
    assert list(router.broker) == list(population) == ["t"]


@pytest.mark.parametrize("by_link", [False, True])
@pytest.mark.parametrize("query", ["/a[", DEEP])
def test_nobody_hears_of_a_query_that_is_refused(by_link, query):
    site = SITE.model_copy(update={"links": (("a", "b"),)})
    demand = Demand(site, site.sites, by_link)

    def announced():
        return len(demand.aggregator.held("a") if by_link else demand.own.digests)

    demand.register({name: Subscription(name, f"/{name}") for name in "st"})
    assert announced() == 2
    demand.register({"s": Subscription("s", query)})
    assert announced() == 1


class Announced(Record):
    """A message of the topic `interests`."""

    def topic(self) -> str:
        return "interests"


def test_other_links_are_told_once_and_so_is_their_end(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "sardonyx.kafka")
    links = (("a", "b"), ("b", "c"))
    site = SiteSettings(site="a", links=links, clusters={"a": {}, "b": {"bootstrap.servers": "b"}})
    control: Any = Control(site, Router("a", site.sites, Broker()))
    control._ends = set(control._topics)
    told = []
    for generation, known in enumerate([links, links[:1], links[:1], links, links], 1):
        control._follow([Announced("b", Announcement(generation, links=known).to_bytes())])
        told.append([record.levelname for record in caplog.records])
        caplog.clear()
    assert told == [[], ["WARNING"], [], ["INFO"], []]


def test_registering_writes_nothing_that_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """So a former subscription of the same id stays."""
    written: list[str] = []
    monkeypatch.setattr(registrations, "_write", lambda _, records: written.extend(name for _, name, _ in records))
    given = [Subscription("good", "/a"), Subscription("wrong", "/a["), Subscription("deep", DEEP)]
    report = registrations.register(SITE, given)
    assert written == ["good"]
    assert [letter.subscription_id for letter in report.refused] == ["wrong", "deep"]
