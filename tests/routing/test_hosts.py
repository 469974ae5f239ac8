"""The site that is chosen for a subscription is the one for which links carry fewest documents more."""

from __future__ import annotations

import pyarrow as pa

from sardonyx import Broker, Document, Subscription
from sardonyx.routing import Network, Sites
from sardonyx.routing.hosts import choose_hosts
from sardonyx.routing.interests import conditions
from sardonyx.subscriptions.tabular import SCHEMA, row_of
from tests.property.profiles import PROFILE, SEED
from tests.routing.networks import SETTINGS, links
from tests.support.generators.mixed import Mixed
from tests.support.generators.pick import RandomPick


def test_no_other_site_costs_links_less() -> None:
    """Random sites, subscriptions and documents: registered at each site in turn, it costs what was expected."""
    compared = 0
    for number in range(PROFILE.populations // 4):
        pick = RandomPick(SEED * 1_000_003 + number)
        mixed, network = Mixed(pick), Network(links(pick), SETTINGS)
        sites = tuple(network.routers)
        made = [mixed.subscription(f"s{at}") for at in range(12)]
        accepted = [one for one in made if one.language != "xscl" and not Broker(SETTINGS).register_many([one]).refused]
        if not accepted:
            continue
        *there, new = accepted
        for one in there:
            network.register(pick.of(sites), one)
        published = [(pick.of(sites), Document(f"d{at}", payload)) for at, payload in enumerate(mixed.payloads[:30])]

        def steps(network: Network = network, published: list[tuple[str, Document]] = published) -> int:
            return sum(len(network.publish(site, document).forwarded) for site, document in published)

        asking = Broker(SETTINGS)
        asking.register_many(conditions(pa.Table.from_pylist([row_of(new)], schema=SCHEMA)))
        documents = [document for _, document in published]
        report = asking.match_batch(documents)
        if report.errors.num_rows:
            continue
        wanted = [row for row, ids in enumerate(report.ids()) if ids]
        # What a site itself wants, all others know.
        takers = [set[str]().union(*sets) for sets in zip(*(
            router.interested(documents) for router in network.routers.values()), strict=True)]  # fmt: skip
        known = [(site, wanted_by) for (site, _), wanted_by in zip(published, takers, strict=True)]
        (host,) = choose_hosts(network.sites, known, [wanted], dict.fromkeys(sites))
        before, costs = steps(), {}
        for site in sites:
            network.register(site, new)
            costs[site] = steps() - before
            network.unregister(site, new.subscription_id)
        assert costs[host.site] == min(costs.values()), (number, host, costs)
        compared += len(set(costs.values())) > 1
    assert compared, "sites differ"


def test_a_refusing_site_is_chosen_only_if_there_is_no_other() -> None:
    refusing = {1: {"a"}, 2: {"a", "b"}}
    found = choose_hosts(Sites([("a", "b")]), [("a", set())], [[0]] * 3, dict.fromkeys("ab"), refusing)
    assert [host.site for host in found] == ["a", "b", "a"]


def test_those_who_want_the_same_come_together() -> None:
    network = Network([("hub", "a"), ("hub", "b")])
    documents = [("hub", set[str]()) for _ in range(4)]
    found = choose_hosts(network.sites, documents, [[0, 1], [2], [1], [0]], {"a": None, "b": None})
    assert [host.there for host in found] == [0, 0, 1, 1]
    assert len({found[at].site for at in (0, 2, 3)}) == 1


def test_a_subscription_of_a_site_on_the_way_costs_nothing() -> None:
    network = Network([("a", "b"), ("b", "c")])
    network.register("c", Subscription("all", "/*"))
    (host,) = choose_hosts(network.sites, [("a", {"c"})], [[0]], {"c": 1.0, "b": 2.0})
    assert (host.site, host.there) == ("c", 1)
    (host,) = choose_hosts(network.sites, [("a", {"c"})], [[0]], {"b": 2.0, "c": 1.0})
    assert (host.site, host.there) == ("b", 1)
