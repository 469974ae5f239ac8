"""A network of sites tells everybody what one broker with all subscriptions would, each thing once."""

from __future__ import annotations

from collections import Counter
from typing import Any

from sardonyx import Document, Subscription
from sardonyx.routing import Network, parts, router
from tests.property.profiles import PROFILE, SEED, few_or
from tests.routing.networks import Compared
from tests.support.generators.pick import RandomPick


def test_as_one_broker() -> None:
    """Random networks, subscriptions in all languages that come and go, and documents published anywhere."""
    told: Counter[str] = Counter()
    for number in range(few_or(4, PROFILE.populations // 3)):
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
