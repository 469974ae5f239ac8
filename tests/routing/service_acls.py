"""The ACLs of the service, read from the table in its guide, so that tests run with exactly what it grants."""

from __future__ import annotations

import re
from collections.abc import Iterator

from confluent_kafka.admin import AclBinding

from tests.support import manual

_ROW = re.compile(r"^\| (.*?) \| (topic|group|transactional id) `(.*?)` \| (.*?) \|$", re.MULTILINE)


def service_acls(user: str, purpose: str, **names: str) -> Iterator[AclBinding]:
    """The rows of one purpose; `names` replace parts of the resources' names."""
    for own, kind, name, operations in _ROW.findall(manual.read("guides/brokers.md", "Read from Kafka")):
        filled = re.sub("|".join(names), lambda found: names[found[0]], name)
        resource = (kind.replace(" ", "_"), filled.removesuffix("*"), "PREFIXED" if "*" in filled else "LITERAL")
        for operation in operations.split(", ") if own == purpose else ():
            yield AclBinding(*resource, f"User:{user}", "*", re.sub(r"\B(?=[A-Z])", "_", operation), "ALLOW")
