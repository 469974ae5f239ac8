"""What is wrong with a site and its links."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator

from sardonyx.kafka import clients
from sardonyx.kafka.clients import KafkaException
from sardonyx.routing.kafka.admin.joins import check_joins
from sardonyx.routing.kafka.admin.state import SHORT_S, interests, silence_s, stale_sites
from sardonyx.routing.kafka.control.former_links import reused_topics, unrerouted
from sardonyx.routing.kafka.control.neighbours import NO_HEARTBEAT
from sardonyx.routing.kafka.control.tables import InterestsTopic
from sardonyx.routing.kafka.settings import SiteSettings
from sardonyx.routing.kafka.topics import topic_problems

__all__ = ["check"]


def check(settings: SiteSettings) -> Iterator[str]:
    """The problems of a site: topics, neighbours, heartbeats, differing links, and joins. Logs lesser risks."""

    def problems(site: str) -> list[str]:
        try:
            return list(_problems(settings, site))
        except KafkaException as error:
            verb = "denies access" if error.args[0].code() in clients.DENIED else "cannot be reached"
            return [f"the Kafka of {site} {verb}: {error.args[0].str()}"]

    for found in clients.concurrently(problems, (settings.site, *settings.neighbours)):
        yield from found


def _problems(settings: SiteSettings, site: str) -> Iterator[str]:
    there = clients.admin(settings.cluster(site)).list_topics(timeout=SHORT_S).topics
    if site == settings.site:
        yield from topic_problems(settings)
        counts = [
            len(there[topic].partitions) for topic in map(settings.topic, ("documents", "links")) if topic in there
        ]
        if len(set(counts)) > 1:
            yield f"the topics documents and links need equal partition counts; they have {counts[0]} and {counts[1]}"
        # Neighbours say it themselves; of all others this site has heard.
        others = settings.sites.neighbours.keys() - set(settings.neighbours)
    else:
        for topic in (settings.topic(f"link.{settings.site}", site), settings.topic("interests", site)):
            if topic not in there:
                yield f"the Kafka of {site} has no topic {topic}, or its ACLs hide it"
        others = {site}
    if settings.topic("interests", site) not in there:
        return
    known_at, read_at = interests(settings, site), time.time()
    if site == settings.site and settings.aggregate:
        sites = settings.sites.neighbours.keys() - {site}
        if flooding := sorted(other for other in sites if not known_at.all_aggregate([other])):
            clients.LOG.warning(
                "every site holds the queries of all sites, because of %s: no topic `routes`, or `aggregate: false`",
                ", ".join(flooding),
            )
    for other in sorted(others):
        announced = known_at.by_site.get(other)
        if announced is None:
            yield f"{other} has announced nothing yet: is a worker running there?"
        elif not settings.has_links(announced.links):
            yield _other_links(settings, other, announced.links)
    yield from _outages(settings, site, known_at, read_at)
    if site == settings.site:
        yield from (*reused_topics(settings, known_at), *unrerouted(settings, known_at))
        if settings.topic("registrations") in there:
            yield from check_joins(settings)


def _other_links(settings: SiteSettings, site: str, links: Iterable[tuple[str, str]]) -> str:
    """How the links of the file differ from those that a site has announced, and the remedy."""
    theirs, ours = ({link for link in given if link[0] != link[1]} for given in (links, settings.sorted_links))
    changes = " and ".join(
        f"{verb} {', '.join(f'[{one}, {other}]' for one, other in sorted(changed))}"
        for verb, changed in (("adds", ours - theirs), ("removes", theirs - ours))
        if changed
    )
    if site == settings.site:
        return f"the workers of {site} last ran with other `links`: this file {changes}. Restart them"
    return f"{site} has different `links`: this file {changes}. Give all sites the same `links`, and restart them"


def _outages(settings: SiteSettings, site: str, known: InterestsTopic, now: float) -> Iterator[str]:
    """What the heartbeat of this site or of a neighbour shows."""
    heartbeat = known.heartbeat()
    if heartbeat is None:
        if site in known.by_site:
            yield NO_HEARTBEAT.format(site)
        return
    if (seconds := silence_s(settings, heartbeat, now)) is not None:
        yield f"{site} is silent: no heartbeat for {seconds:,.0f} s. It is stopped or busy, or its clock is behind"
        return
    if heartbeat.links != settings.sites.fingerprint:
        announced = known.by_site.get(site)
        if site == settings.site and (announced is None or settings.has_links(announced.links)):  # else reported
            yield f"the workers of {site} run with other `links` than this file: restart them"
        return
    for other in stale_sites(settings, known, now, site):
        if settings.site not in (site, other):
            continue
        if (mark := heartbeat.watermarks.get(other)) is None:
            if site != settings.site:
                clients.LOG.warning("%s has no heartbeat of %s yet: can it read this site's Kafka?", site, other)
            else:
                clients.LOG.warning("%s has no heartbeat of %s yet, and keeps every document for it", site, other)
        else:
            yield (
                f"the table of {site} for {other} is stale: its last heartbeat there is {now - mark.time:,.0f} s old, "
                f"so the link to {settings.sites.path(site, other)[0]} takes every document"
            )
