"""How far the store has the records of Kafka topics. Unlike a group's offsets, these go back with a restored backup."""

from __future__ import annotations

import json
from collections.abc import Mapping

import sqlalchemy as sa

from sardonyx.inputs.trimmed import fingerprint
from sardonyx.store.store import Store
from sardonyx.store.tables import source_item

__all__ = ["load", "name_in_ids", "save"]

_SOURCE_ID = "kafka:offsets"
"""Marks rows of `source_item` whose `stream` names a consumer group and a topic, and whose `item` is the topic's id."""


def load(store: Store, group: str, topic: str) -> dict[str, dict[int, int]]:
    """The offsets that were saved for a group and a topic, by topic id and partition."""
    key = {"source_id": _SOURCE_ID, "stream": f"{group} {topic}"}
    statement = sa.select(source_item.c.item, source_item.c.mark).filter_by(**key)
    with store.reading() as connection:
        return {topic_id: dict(json.loads(mark)) for topic_id, mark in connection.execute(statement)}


def save(store: Store, group: str, topic: str, topic_id: str, offsets: Mapping[int, int]) -> None:
    """Save offsets of a topic, by partition."""
    key = {"source_id": _SOURCE_ID, "stream": f"{group} {topic}", "item": topic_id}
    mark = json.dumps(sorted(offsets.items()))
    with store.writing() as connection:
        if not connection.execute(sa.update(source_item).filter_by(**key).values(mark=mark)).rowcount:
            connection.execute(sa.insert(source_item).values(**key, mark=mark))


def name_in_ids(store: Store, group: str, topic: str, topic_id: str) -> str:
    """The topic's name in the ids of its records. Ask before the first `save` of the topic id.

    A topic that has replaced another of its name repeats the offsets, so its name gets a hash of its id.
    """
    key = {"source_id": "kafka:recreated", "stream": f"{group} {topic}", "item": topic_id}
    if (saved := load(store, group, topic)) and topic_id not in saved:
        with store.writing() as connection:
            connection.execute(sa.delete(source_item).filter_by(**key))
            connection.execute(sa.insert(source_item).values(**key, mark=""))
    with store.reading() as connection:
        is_recreated = connection.scalar(sa.select(source_item.c.item).filter_by(**key)) is not None
    return f"{topic}~{fingerprint(topic_id)[:8]}" if is_recreated else topic
