"""The ACLs of a site, read from docs/guides/routing.md, so that tests run with exactly what its table grants."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

from confluent_kafka.admin import AclBinding

from sardonyx.routing.kafka import SiteSettings
from tests.support import manual

USUAL = ("routing", "checking settings", "--create", "route status")
"""Words of the table's last column."""

_ROW = re.compile(
    r"^\| (this site|a neighbour|a host) \| (topic|group|transactional id)(.*?) \| (.*?) \| (.*?) \|$", re.MULTILINE
)


def documented_acls(settings: SiteSettings, home: str, guest: str, purposes: Iterable[str]) -> Iterator[AclBinding]:
    """The rows for these purposes, for the user `home` in the site's own Kafka and for `guest` in the others."""
    clusters = {
        "this site": [settings.site],
        "a neighbour": settings.neighbours,
        "a host": settings.clusters.keys() - {settings.site},
    }
    for where, kind, listed, operations, purpose in _ROW.findall(
        manual.read("guides/routing.md", "Prepare Kafka: topics and ACLs")
    ):
        if not any(word in purpose for word in purposes):
            continue
        user = f"User:{home if where == 'this site' else guest}"
        for name in {name for site in clusters[where] for name in _names(settings, site, kind, listed)}:
            resource = (kind.replace(" ", "_"), name.removesuffix("*"), "PREFIXED" if "*" in name else "LITERAL")
            for operation in operations.split(", "):
                yield AclBinding(*resource, user, "*", re.sub(r"\B(?=[A-Z])", "_", operation), "ALLOW")


def _names(settings: SiteSettings, site: str, kind: str, listed: str) -> Iterator[str]:
    if listed == ": all of the site":
        yield from settings.own_topics()
    for pattern in re.findall("`(.*?)`", listed):
        name = pattern.replace("SITE", settings.site).replace("HOST", site)
        if "NEIGHBOUR" in name:
            yield from (name.replace("NEIGHBOUR", neighbour) for neighbour in settings.neighbours)
        else:
            yield settings.topic(name, site) if kind == "topic" else name
