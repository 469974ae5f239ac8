"""Scenarios of joins played through what Spark's driver keeps: with and without Spark, and many at once."""

from __future__ import annotations

import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from random import Random
from typing import Any

import pyarrow as pa
import pyarrow.compute as pc
import pytest

from sardonyx import Broker, Limits, errors
from sardonyx.generations import pin, publish_generation, unpin
from sardonyx.joins.undated import are_undated
from sardonyx.model import Notification
from sardonyx.notification_ids import NotificationIds
from sardonyx.settings import JoinSettings
from sardonyx.spark.column.task import WitnessTask
from sardonyx.spark.joins import state as join_state
from sardonyx.spark.joins.rows import joined_rows
from sardonyx.spark.joins.state import DurableJoins
from sardonyx.spark.joins.state_files import oldest_batch
from sardonyx.spark.joins.timing import Timing
from sardonyx.spark.schemas import JOINED, WITNESSES, arrow_type
from sardonyx.spark.streams.upgrade import upgrade
from sardonyx.spark.worker import IndexReference
from sardonyx.system.storage import open_folder
from tests.support.drivers import join_runs
from tests.support.generators.join_text import to_text
from tests.support.generators.joins import Action, Scenario
from tests.support.oracles.join_queries import Message

LIMITS = Limits()


@dataclass
class Told:
    """What batches gave, by their numbers; a batch that is given again takes the place of what it gave before."""

    rows: dict[int, pa.Table] = field(default_factory=dict)
    """Rows of `schemas.JOINED`."""
    repetitions: dict[int, int] = field(default_factory=dict)

    def notifications(self, batch: int) -> list[dict[str, Any]]:
        return [row for row in self.rows[batch].to_pylist() if row["document_ids"] is not None]

    def faults(self, batch: int) -> list[dict[str, Any]]:
        return [row for row in self.rows[batch].to_pylist() if row["error"] is not None]

    def outcome(self) -> join_runs.Outcome:
        """As `tests.support.drivers.join_runs` writes it, an entry a batch."""
        numbers = sorted(self.rows)
        made = {
            number: [
                Notification(
                    row["document_id"],
                    row["subscription_id"],
                    row["notification_id"],
                    row["result"],
                    tuple(row["document_ids"]),
                )
                for row in self.notifications(number)
            ]
            for number in numbers
        }
        faults = [self.faults(number) for number in numbers]
        known = {one.notification_id: one for told in made.values() for one in told}
        return join_runs.Outcome(
            told=[Counter(join_runs.signature(one, known) for one in made[number]) for number in numbers],
            late=[sorted(row["document_id"] for row in own if not _is_of_a_result(row)) for own in faults],
            late_results=Counter(at for at, own in enumerate(faults) for row in own if _is_of_a_result(row)),
            repetitions=[self.repetitions.get(number, 0) for number in numbers],
            ids=[one.notification_id for number in numbers for one in made[number]],
        )


def _is_of_a_result(row: dict[str, Any]) -> bool:
    return "derived stream" in row["error"]["message"]


def batches_of(scenario: Scenario) -> list[tuple[list[Action], tuple[Message, ...]]]:
    """The batches of documents, each with what is registered and unregistered before it."""
    found: list[tuple[list[Action], tuple[Message, ...]]] = []
    before: list[Action] = []
    for action in scenario.actions:
        if action.messages:
            found.append((before, action.messages))
            before = []
        else:
            before.append(action)
    return found


def expected(scenario: Scenario, most: int = 20_000) -> join_runs.Outcome:
    """What the definition says of each batch of documents; raises `TooManyError` beyond `most` combinations."""
    outcome = join_runs.expected(scenario, most=most)
    published = [number for number, action in enumerate(scenario.actions) if action.messages]
    for name in ("told", "late", "repetitions", "open"):
        setattr(outcome, name, [getattr(outcome, name)[number] for number in published])
    outcome.late_results = Counter({published.index(number): count for number, count in outcome.late_results.items()})
    return outcome


def apply(broker: Broker, actions: Iterable[Action]) -> list[str]:
    """Register and unregister; gives what was refused."""
    refused = []
    for action in actions:
        if action.subscription is None:
            broker.unregister(action.name)
            continue
        try:
            join_runs.register(broker, join_runs.subscribed(action.subscription, action.text))
        except errors.SubscriptionError:
            refused.append(action.subscription.id)
    return refused


def documents_of(messages: Sequence[Message]) -> pa.RecordBatch:
    """Documents as Spark hands them to a worker."""
    return pa.record_batch(
        {
            "document_id": pa.array([message.id for message in messages], pa.string()),
            "payload": pa.array([message.xml for message in messages], pa.string()),
            "stream": pa.array([message.stream for message in messages], pa.string()),
            "timestamp": pa.array([message.timestamp_us for message in messages], pa.timestamp("us", tz="UTC")),
        }
    )


class Driver:
    """What a stream does with each micro-batch, without Spark: the tasks run here."""

    def __init__(
        self, folder: Path, settings: JoinSettings, monkeypatch: pytest.MonkeyPatch, snapshot_batches: int = 3
    ) -> None:
        self.store, self.checkpoint = folder / "store", folder / "checkpoint"
        self.settings = settings
        self.told = Told()
        self.now_us = time.time_ns() // 1000
        monkeypatch.setattr(join_state, "SNAPSHOT_BATCHES", snapshot_batches)
        monkeypatch.setattr("pyspark.SparkFiles.get", str)
        self.restart()

    def restart(self) -> None:
        """Forget everything that is not on disk."""
        upgrade(open_folder(self.checkpoint, "checkpoint"), open_folder(self.store, "store"), LIMITS, marks_new=True)
        self.joins = DurableJoins(self.store, self.checkpoint, self.settings, LIMITS)

    @property
    def watermark_us(self) -> int | None:
        """The watermark after the last batch."""
        assert self.joins._engine is not None
        return self.joins._engine.watermark_us

    def publish(self, broker: Broker) -> None:
        publish_generation(broker, self.store)

    def batch(self, number: int, documents: pa.RecordBatch, timing: Timing | None = None) -> None:
        generation = pin(self.store, self.checkpoint, number)
        if not generation.joins and oldest_batch(self.checkpoint) is None:
            self.told.rows[number] = pa.schema(list(arrow_type(JOINED))).empty_table()
            return
        index = IndexReference(LIMITS, generation.path, generation.content_hash)
        placements = self.joins.placements(number, generation)
        task = WitnessTask(
            index, {"cost_limit": LIMITS.cost_limit, **self.settings.for_core()}, self.now_us, placements
        )
        columns = [documents[name] for name in ("payload", "document_id", "stream", "timestamp")]
        columns.append(pa.nulls(documents.num_rows, pa.string()))
        parts = pa.chunked_array(list(task([tuple(columns)])), arrow_type(WITNESSES)).combine_chunks()
        found = dict(zip(("timestamp_us", "witnesses", "errors"), parts.flatten(), strict=True))
        rows = pa.table({"document_id": documents["document_id"], "stream": documents["stream"], **found})
        rows = rows.append_column("undated", are_undated(documents, self.settings.timestamps))
        assert pc.sum(pc.list_value_length(rows["errors"]), min_count=0).as_py() == 0
        joined = self.joins.join(number, generation, self.now_us, rows, timing or Timing())
        output, ids = joined.output, joined.witnesses["document_id"].combine_chunks()
        self.told.rows[number] = pa.Table.from_batches(
            batch
            for each in (output, *joined.advanced)
            for batch in joined_rows(joined.engine.index, ids, each, NotificationIds(), self.now_us)
        )
        self.told.repetitions[number] = output.repetitions
        unpin(self.checkpoint, oldest_batch(self.checkpoint) or 0)


def merged(scenarios: Sequence[Scenario], lateness_us: int) -> Scenario:
    """Many scenarios as one, in which their batches come together, one or a few of each at a time.

    Streams and names are their own; blocks that hear every stream hear one of their scenario's instead.
    """
    changes: defaultdict[int, list[Action]] = defaultdict(list)
    messages: defaultdict[int, list[Message]] = defaultdict(list)
    for number, scenario in enumerate(scenarios):
        own = Own(f"x{number}-", sorted({m.stream or "none" for m in scenario.messages}))
        random = Random(number)
        at = 0
        for action in map(own.action, scenario.actions):
            if action.messages:
                messages[at] += action.messages
                at += random.random() < 0.5
            else:
                changes[at].append(action)
    made: list[Action] = []
    for at in sorted(messages):
        made += [*changes[at], Action("publish", messages=tuple(messages[at]))]
    return Scenario(0, lateness_us, True, tuple(made))


@dataclass(frozen=True)
class Own:
    """Gives names and streams of one scenario a prefix."""

    prefix: str
    streams: list[str]

    def stream(self, name: str | None) -> str:
        return f"{self.prefix}{name or 'none'}"

    def action(self, action: Action) -> Action:
        if action.messages:
            return replace(action, messages=tuple(map(self.message, action.messages)))
        if action.subscription is None:
            return replace(action, name=self.prefix + action.name)
        subscription = action.subscription
        heard = subscription.stream or self.streams[len(action.text) % len(self.streams)]
        query = subscription.query
        blocks = tuple(
            block if block.stream is None else replace(block, stream=self.stream(block.stream))
            for block in query.blocks
        )
        publish = None if query.publish is None else self.stream(query.publish)
        query = replace(query, blocks=blocks, publish=publish)
        own = replace(subscription, id=self.prefix + subscription.id, stream=self.stream(heard), query=query)
        return replace(action, subscription=own, text=to_text(query))

    def message(self, message: Message) -> Message:
        return replace(message, id=self.prefix + message.id, stream=self.stream(message.stream))
