"""Services at sites, each with exactly the ACLs of its guide."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from tests.routing.kafka_sites import Sites
from tests.routing.service_acls import service_acls


def site_file(sites: Sites, name: str, way: Mapping[str, Any] | None = None) -> str:
    """The file of a site for its service; `way` are other settings to reach its Kafka."""
    settings, user = sites.settings[name], sites.admin.new_user()
    topics = {topic: settings.topic(topic) for topic in ("documents", "registrations", "matched", "interests")}
    sites.admin.grant(service_acls(user["sasl.username"], "a site", SITE=settings.site, **topics))
    given = yaml.safe_load(sites.files[name].read_text())
    given["clusters"][settings.site] = {**(way or user), "sasl.username": user["sasl.username"]}
    path = Path(sites.folder, f"{name}-service.yaml")
    path.write_text(yaml.safe_dump(given))
    return str(path)


def registered(sites: Sites, name: str) -> dict[str, dict[str, Any]]:
    """The subscriptions in a site's topic `registrations`."""
    last = {(each.key() or b"").decode(): each.value() for each in sites.records(name, "registrations")}
    return {key.removeprefix("subscription/"): yaml.safe_load(value) for key, value in last.items() if value}


def alert(identifier: str, kind: str = "Alert", refers_to: str = "", severity: str = "", at: str = "") -> str:
    """A CAP message; `at` is the centre of its area."""
    sent = "2026-05-01T10:00:00+00:00"
    references = f"<references>met@example.org,{refers_to},{sent}</references>" if refers_to else ""
    area = f"<area><areaDesc>here</areaDesc><circle>{at} 10</circle></area>" if at else ""
    info = f"<info><event>Storm</event><severity>{severity}</severity>{area}</info>" if severity else ""
    return (
        f'<alert xmlns="urn:oasis:names:tc:emergency:cap:1.2"><identifier>{identifier}</identifier>'
        f"<sender>met@example.org</sender><sent>{sent}</sent><status>Actual</status><msgType>{kind}</msgType>"
        f"<scope>Public</scope>{references}{info}</alert>"
    )
