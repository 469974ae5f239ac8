"""The topics of links that a site no longer has, and how far `route reroute` has sent on their documents."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

from sardonyx.errors import SettingsError
from sardonyx.kafka import clients
from sardonyx.routing.kafka.control.announcements import Announcements, Positions, state_key
from sardonyx.routing.kafka.progress import Progress
from sardonyx.routing.kafka.settings import SiteSettings

__all__ = ["former_neighbours", "require_new_topics", "rerouted", "rerouted_record", "reused_topics", "unrerouted"]

_REROUTED = "rerouted-"


def former_neighbours(settings: SiteSettings, known: Announcements) -> list[str]:
    """The sites that are no neighbours, but for which this site has a topic `link.SITE`. Raises `KafkaException`."""
    heard_of = {site for one in list(known.by_site.values()) for link in one.links for site in link}
    others = (heard_of | known.by_site.keys() | settings.clusters.keys()) - {settings.site, *settings.neighbours}
    topics = {site: settings.topic(f"link.{site}") for site in sorted(others)}
    missing = clients.missing_topics(settings.cluster(), topics.values()) if topics else []
    return [site for site, topic in topics.items() if topic not in missing]


def rerouted(known: Announcements, site: str) -> dict[str, dict[int, int]]:
    """How far the topics of the former link to a site are rerouted, named as in `Progress.positions`."""
    return Progress.read(known.state.get(_REROUTED + site, b"").decode()).positions


def rerouted_record(site: str, positions: Positions) -> tuple[bytes, bytes]:
    """The record of `interests` that `rerouted` reads."""
    progress = Progress({link: dict(offsets) for link, offsets in positions.items()})
    return state_key(_REROUTED + site), progress.said().encode()


def unrerouted(settings: SiteSettings, known: Announcements) -> Iterator[str]:
    """A message for each former link in whose topic documents may wait. Raises `KafkaException`."""
    own = known.by_site.get(settings.site)
    for site in former_neighbours(settings, known):
        topic, offsets = settings.topic(f"link.{site}"), _rerouted_offsets(settings, known, site)
        # A site that has left may also hold documents for this one.
        has_left = site not in settings.sites.neighbours and own is not None and own.unlinked is not None
        with closing(clients.reader(settings.cluster(), settings.group)) as reader:
            ranges = clients.offset_ranges(reader, topic)
        has_backlog = any(max(oldest, (offsets or {}).get(number, 0)) < end for number, (oldest, end) in ranges.items())
        if has_backlog or (has_left and offsets is None):
            yield (
                f"documents may wait in {topic} or at {site}, which is no longer a neighbour: when all sites run with "
                "the new `links`, run `sardonyx route reroute FILE`"
            )


def reused_topics(settings: SiteSettings, known: Announcements) -> Iterator[str]:
    """A message for each link that was added again on a rerouted topic. Raises `KafkaException`."""
    for site in settings.neighbours:
        if _rerouted_offsets(settings, known, site) is not None or _is_inbound_rerouted(settings, known, site):
            yield (
                f"the documents of the link to {site} were rerouted, and would be repeated: "
                "delete the link's topics at both sites, and run `sardonyx route topics FILE --create`"
            )


def require_new_topics(settings: SiteSettings, known: Announcements) -> None:
    """Raise `SettingsError` for `reused_topics`."""
    if problems := list(reused_topics(settings, known)):
        raise SettingsError("\n".join(problems))


def _is_inbound_rerouted(settings: SiteSettings, known: Announcements, site: str) -> bool:
    names = [name for name in rerouted(known, site) if name.startswith(f"{site} ")]
    topic = settings.topic(f"link.{settings.site}", site)
    try:
        return bool(names) and f"{site} {clients.topic_id(settings.cluster(site), topic, clients.SOON_S)}" in names
    except clients.KafkaException:  # a neighbour's outage must not keep this site from starting
        return False


def _rerouted_offsets(settings: SiteSettings, known: Announcements, site: str) -> dict[int, int] | None:
    topic, positions = settings.topic(f"link.{site}"), rerouted(known, site)
    if not positions or clients.missing_topics(settings.cluster(), [topic]):
        return None
    return positions.get(f"{settings.site} {clients.topic_id(settings.cluster(), topic)}")
