"""`Target`: what a task needs to publish into the service's store. Its `Writer` outlives the task."""

from __future__ import annotations

import os
import tempfile
import time
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

import sqlalchemy as sa

from sardonyx.inputs.messages import Message, MessageReader
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.publishing.writer import Witness, Writer, open_store
from sardonyx.spark.task_overhead import reduce_task_overhead
from sardonyx.store import Store
from sardonyx.store.pipelines import Counts, Options, Run, add_reformatted

if TYPE_CHECKING:
    from pyspark import Broadcast

__all__ = ["SourceWriter", "Target"]

_CACHED_WRITERS = 2
_WRITERS: OrderedDict[str, tuple[Store, Writer]] = OrderedDict()
"""Those of this Python worker, which runs one task at a time, by `Target.name`."""


class SourceWriter(NamedTuple):
    """Publishes the messages of one source. Its methods raise `RevokedError`, and the errors of the database."""

    store: Store
    writer: Writer
    run: Run
    options: Options

    @property
    def reader(self) -> MessageReader:
        """Reads the keys, headers and times of Kafka's records as the service does."""
        return self.writer.intake.message_reader(MessageReader(), self.run.key.stream)

    def publish(self, messages: Sequence[Message]) -> Counts:
        """Publish messages in their order. Those that are stored already count as duplicates."""
        if not messages:
            return Counts()
        (source, stream), (record, skips, _, ignores) = self.run.key, self.options
        written = self.writer.publish(
            messages, stream, source=source, record=record, skip_repeated_records=skips, ignore_formatting=ignores,
            on_stored=self._note,
        )  # fmt: skip
        if written.reformatted:
            add_reformatted(self.store, self.run.key, written.reformatted)
        return Counts(*(getattr(written, name) for name in Counts._fields))

    def _note(self, connection: sa.Connection, numbers: Sequence[int], witnesses: Sequence[Witness]) -> None:
        now_us = time.time_ns() // 1000
        times_us = {each.number: now_us if each.time_us is None else each.time_us for each in witnesses}
        self.run.note_stored(connection, numbers, times_us)


@dataclass(frozen=True, slots=True)
class Target:
    """The service's store. It travels inside a task's function, which no plan, log or checkpoint shows."""

    name: str
    """Unique to a driver, so that a worker keeps no subscriptions of a store that was restored since."""
    url: str = field(repr=False)
    schema: str | None
    settings: PublishingSettings = field(repr=False)
    index: tuple[str, Broadcast[Any]] | None = None
    """The name and the content of a saved index, which spares a new worker reading all subscriptions."""

    @contextmanager
    def writing(self, run: Run, options: Options) -> Iterator[SourceWriter]:
        """For one task. Spark keeps idle workers, so the connections end with the task."""
        if self.name not in _WRITERS:
            _WRITERS[self.name] = self._open()
            while len(_WRITERS) > _CACHED_WRITERS:
                _WRITERS.popitem(last=False)[1][0].close()
        reduce_task_overhead()
        store, writer = _WRITERS[self.name]
        try:
            yield SourceWriter(store, writer, run, options)
        finally:
            store.engine.dispose()
            store.lookups.disconnect()

    def _open(self) -> tuple[Store, Writer]:
        with ExitStack() as on_error, ExitStack() as files:
            store = on_error.enter_context(open_store(self.url, self.schema))
            folder = files.enter_context(tempfile.TemporaryDirectory(prefix="sardonyx-index-"))
            if self.index is not None:
                from sardonyx.spark.jvm.broadcast import broadcast_file

                name, content = self.index
                os.symlink(files.enter_context(broadcast_file(content)), os.path.join(folder, name))
            writer = Writer(self.settings, store, folder)
            on_error.pop_all()
        return store, writer
