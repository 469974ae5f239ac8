"""A network of sites tells everybody what one broker with all subscriptions would, each thing once."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import Any

import pytest

from sardonyx import Broker, BrokerSettings, Document, Notification, Subscription
from sardonyx.errors import SubscriptionError
from sardonyx.routing import Network, parts, router
from tests.property.profiles import PROFILE, SEED
from tests.support.drivers.mixed_runs import JOINS
from tests.support.generators.mixed import NOON, STEP, STREAMS, Mixed
from tests.support.generators.pick import Pick, RandomPick

SETTINGS = BrokerSettings(joins=JOINS, threads=1)


def links(pick: Pick) -> list[tuple[str, str]]:
    """A tree of two to six sites, and often further links, which close circles."""
    sites = "abcdef"[: 2 + pick.below(5)]
    found = [(site, sites[pick.below(at)]) for at, site in enumerate(sites) if at]
    return found + [(pick.of(sites), pick.of(sites)) for _ in range(pick.below(4))]


class Compared:
    """A network, whose sites may announce few queries only, and one broker with the same subscriptions."""

    def __init__(self, pick: Pick, transformations: int = 0) -> None:
        """So many of a hundred subscriptions are transformations in any case."""
        self.pick, self.mixed, self.transformations = pick, Mixed(pick), transformations
        self.network = Network(links(pick), SETTINGS, pick.of((None, None, 3)), aggregate=pick.chance(50))
        self.single = Broker(SETTINGS)
        self.sites = tuple(self.network.routers)
        self.home: dict[str, str] = {}
        self.documents = 0
        self.told: Counter[str] = Counter()

    def register(self, name: str | None = None) -> None:
        name = name or f"s{self.pick.below(30)}"
        if name in self.home and self.pick.chance(50):
            assert self.network.unregister(self.home.pop(name), name) == []
            assert self.single.unregister(name) == []
        made = self.mixed.subscription(name)
        if self.pick.chance(self.transformations):
            while made.language != "xquery":
                made = self.mixed.subscription(name)
        site = self.home.get(name) or self.pick.of(self.sites)
        try:
            self.single.register(made)
        except SubscriptionError as error:
            with pytest.raises(type(error)):
                self.network.register(site, made)
        else:
            self.network.register(site, made)
            self.home[name] = site

    def publish(self) -> None:
        """Every notification and dead letter is the same, and notifications arise where their subscribers are."""
        self.documents += 1
        moment = NOON + self.documents * STEP
        document = Document(
            f"d{self.documents}", self.pick.of(self.mixed.payloads), self.pick.of((*STREAMS, None)), moment
        )
        expected, root = self.single.publish(document), self.pick.of(self.sites)
        delivery = self.network.publish(root, document)
        assert all(
            self.home[one.subscription_id] == at for at, heard in delivery.notifications.items() for one in heard
        )
        found = Counter(one for heard in delivery.notifications.values() for one in heard)
        assert found == Counter(expected.notifications), self.shown(document, root, expected.notifications, found)
        letters = Counter(letter for letters in delivery.dead_letters.values() for letter in letters)
        assert Counter(replace(letter, offset=None) for letter in expected.dead_letters) == letters
        reached = [to for _, to, _ in delivery.forwarded]
        assert len(set(reached)) == len(reached), "a site gets a document once"
        self.told["notifications"] += len(expected.notifications)
        self.told["links"] += len(reached)
        self.told["all links"] += len(self.sites) - 1

    def shown(
        self, document: Document, root: str, expected: tuple[Notification, ...], found: Counter[Notification]
    ) -> str:
        wrong = Counter(expected) - found or found - Counter(expected)
        queries = {one.subscription_id: self.single[one.subscription_id] for one in wrong}
        return f"{document} published at {root} of {self.network.sites.links}: {wrong}, {queries}"


def test_as_one_broker() -> None:
    """Random networks, subscriptions in all languages that come and go, and documents published anywhere."""
    told: Counter[str] = Counter()
    for number in range(PROFILE.populations // 3):
        compared = Compared(RandomPick(SEED * 1_000_003 + number))
        for _ in range(10):
            compared.register()
        for _ in range(25):
            compared.publish()
            if compared.pick.chance(50):
                compared.register()
        told += compared.told
    assert told["notifications"] > 150
    assert told["links"] < told["all links"] * 0.9, "most documents are not wanted everywhere"


def test_parts_of_documents(monkeypatch) -> None:
    """Where links carry parts, also of documents that are so small that it is not worth it, nobody notices."""
    made: Counter[str] = Counter()

    def counted(*given: Any) -> Any:
        found = parts.part_of(*given)
        made["parts" if found else "whole"] += 1
        return found

    monkeypatch.setattr(parts, "_WORTH", 1000)
    monkeypatch.setattr(router, "part_of", counted)
    for number in range(PROFILE.populations // 3):
        compared = Compared(RandomPick(SEED * 1_000_003 + number), transformations=90)
        for _ in range(6):
            compared.register()
        for _ in range(15):
            compared.publish()
            if compared.pick.chance(30):
                compared.register()
    assert made["parts"] > PROFILE.populations, made


def test_what_is_not_well_formed_stays() -> None:
    network = Network([("a", "b")])
    network.register("b", "1", "/*")
    delivery = network.publish("a", Document("bad", b"<a>"), Document("none", None), Document("good", "<a/>"))
    assert [(site, letter.document_id) for site, told in delivery.dead_letters.items() for letter in told] == [
        ("a", "bad"),
        ("a", "none"),
    ]
    assert delivery.forwarded == (("a", "b", "good"),)


def test_text_in_another_encoding() -> None:
    network = Network([("a", "b")])
    network.register("b", Subscription("1", "/a = 'é'"))
    delivery = network.publish("a", Document("1", "<?xml version='1.0' encoding='latin-1'?><a>é</a>"))
    assert list(delivery.notifications) == ["b"]


def test_whole_and_projected_documents_keep_their_order() -> None:
    network = Network([("paris", "london"), ("london", "oslo")])
    for site in ("london", "oslo"):
        network.register(site, Subscription("state", "for $a in /alert return $a/state", language="xquery"))
    sizes = [200, 0, 0, 200, 200, 0, 200]
    alerts = [
        Document(str(n), f"<alert><state/><text>{'storm ' * size}</text></alert>") for n, size in enumerate(sizes)
    ]
    heard = network.publish("paris", *alerts).notifications
    for site in ("london", "oslo"):
        assert [news.document_id for news in heard[site]] == list("0123456")
