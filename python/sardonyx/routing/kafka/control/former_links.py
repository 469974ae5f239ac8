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
    for site in former_neighbours(settings, known):
        topic, offsets = settings.topic(f"link.{site}"), _rerouted_offsets(settings, known, site) or {}
        with closing(clients.reader(settings.cluster(), settings.group)) as reader:
            ranges = clients.offset_ranges(reader, topic)
        if any(max(oldest, offsets.get(number, 0)) < end for number, (oldest, end) in ranges.items()):
            yield (
                f"documents may wait in {topic}, but {site} is no longer a neighbour: when all sites run with the new "
                "`links`, run `sardonyx route reroute FILE`"
            )


def reused_topics(settings: SiteSettings, known: Announcements) -> Iterator[str]:
    """A message for each link that was added again on a rerouted topic. Raises `KafkaException`."""
    for site in settings.neighbours:
        if _rerouted_offsets(settings, known, site) is not None:
            yield (
                f"the documents of {settings.topic(f'link.{site}')} were rerouted, and {site} would repeat them: "
                "delete the link's topics at both sites, and run `sardonyx route topics FILE --create`"
            )


def require_new_topics(settings: SiteSettings, known: Announcements) -> None:
    """Raise `SettingsError` for `reused_topics`."""
    if problems := list(reused_topics(settings, known)):
        raise SettingsError("\n".join(problems))


def _rerouted_offsets(settings: SiteSettings, known: Announcements, site: str) -> dict[int, int] | None:
    topic, positions = settings.topic(f"link.{site}"), rerouted(known, site)
    if not positions or clients.missing_topics(settings.cluster(), [topic]):
        return None
    return positions.get(f"{settings.site} {clients.topic_id(settings.cluster(), topic)}")
