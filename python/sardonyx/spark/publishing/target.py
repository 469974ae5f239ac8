"""`Target`: what a task needs to publish into the service's store. Its `PipelinePublisher` outlives the task."""

from __future__ import annotations

import logging
import os
import tempfile
import time
from collections import OrderedDict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar, NamedTuple

import sqlalchemy as sa

from sardonyx.inputs.messages import TOPICS, Message, MessageReader, Reading
from sardonyx.notification_ids import DEFAULT_RULE, NotificationIds
from sardonyx.publishing.settings import PublishingSettings
from sardonyx.publishing.shared_settings import Alias, SettingsMismatchError, SharedSettings
from sardonyx.publishing.writer import PipelinePublisher, Witness, open_store
from sardonyx.spark.accumulators import relaying
from sardonyx.spark.task_overhead import reduce_task_overhead
from sardonyx.store import Store, shared_settings
from sardonyx.store.pipelines import Counts, Options, Pipeline, Run, add_reformatted, add_repaired, add_replays
from sardonyx.store.shared_settings import SettingsChangedError, SettingsFence

if TYPE_CHECKING:
    from pyspark import Accumulator, Broadcast

__all__ = ["SourceWriter", "Target", "current_state"]

_CACHED_WRITERS = 2
_WRITERS: OrderedDict[str, _CachedWriter] = OrderedDict()
"""Those of this Python worker, which runs one task at a time, by `Target.name`."""


class _WarningReader(MessageReader):
    """Logs the first unreadable time that a worker meets."""

    _has_warned: ClassVar[bool] = False

    def read(self, *given: Any, **named: Any) -> Reading:
        reading = super().read(*given, **named)
        for header in reading.ignored:
            if header.kind == "timestamp" and not _WarningReader._has_warned:
                _WarningReader._has_warned = True
                logging.getLogger("sardonyx").warning("the time of a record is ignored: %s", header.message)
        return reading


class _CachedWriter(NamedTuple):
    resources: ExitStack
    """Closes the store, and removes the files of the settings."""
    store: Store
    writer: PipelinePublisher
    token: str
    local: PublishingSettings


def current_state(store: Store, run: Run) -> tuple[str, Pipeline]:
    """The token of the service's settings, and the state of a source. Raises `RevokedError`, `SettingsMismatchError`.

    The token is read first, so that old options never get past the fence of new settings.
    """
    token, state = shared_settings.current_token(store), run.state(store)
    if token is None:
        raise SettingsMismatchError("the service has not finished storing its settings; start or restart it")
    return token, state


class SourceWriter(NamedTuple):
    """Publishes the messages of one source. Raises `RevokedError`, `SettingsChangedError` and database errors."""

    store: Store
    writer: PipelinePublisher
    run: Run
    options: Options

    @property
    def reader(self) -> MessageReader:
        """Reads the keys, headers and times of Kafka's records as the service does."""
        reader = _WarningReader(**asdict(TOPICS) | {"obeys_stream": self.options.obey_stream_header})
        return self.writer.intake.message_reader(reader, self.run.key.stream)

    def publish(self, messages: Sequence[Message]) -> Counts:
        """Publish messages in their order. Those that are stored already count as duplicates."""
        if not messages:
            return Counts()
        (source, stream), (record, skips, _, ignores, _) = self.run.key, self.options
        written = self.writer.publish(
            messages, stream, source=source, record=record, skip_repeated_records=skips, ignore_formatting=ignores,
            on_stored=self._note,
        )  # fmt: skip
        if written.reformatted:
            add_reformatted(self.store, self.run.key, written.reformatted)
        if written.repaired:
            add_repaired(self.store, self.run.key, written.repaired)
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
    local: PublishingSettings = field(repr=False)
    """The settings of the driver's file. They supply only what the store does not hold, such as passwords."""
    token: str = ""
    """Names the version of the service's settings that tasks publish by, and that `index` was built with."""
    index: tuple[str, Broadcast[Any]] | None = None
    """The name and the content of a saved index, which spares a new worker reading all subscriptions."""
    aliases: Mapping[str, Alias] = field(default_factory=dict, repr=False)
    """By look-up, the service's database and the local one when the driver first saw both."""
    warnings: Accumulator[Any] | None = field(default=None, repr=False)
    """Takes the warnings of tasks to the driver's log, if the service repairs documents."""

    @contextmanager
    def writing(self, run: Run, options: Options) -> Iterator[SourceWriter]:
        """For one task. Spark keeps idle workers, so the connections end with the task.

        Raises `SettingsChangedError` if the `token` is outdated, and `SettingsMismatchError`.
        """
        if (cached := _WRITERS.get(self.name)) and (cached.token, cached.local) != (self.token, self.local):
            _WRITERS.pop(self.name).resources.close()
        del cached  # frees the former index before the next one is built
        if self.name not in _WRITERS:
            _WRITERS[self.name] = self._open()
            while len(_WRITERS) > _CACHED_WRITERS:
                _WRITERS.popitem(last=False)[1].resources.close()
        reduce_task_overhead()
        store, writer = _WRITERS[self.name].store, _WRITERS[self.name].writer
        try:
            with nullcontext() if self.warnings is None else relaying(self.warnings, self.name):
                yield SourceWriter(store, writer, run, options)
        except SettingsChangedError:
            _WRITERS.pop(self.name).resources.close()
            raise
        finally:
            store.engine.dispose()
            store.lookups.disconnect()

    def renewed(self, run: Run, *, is_retry: bool) -> tuple[Target, Options]:
        """The target and a source's options under the service's current settings. Raises as `current_state`.

        If the task `is_retry`, an earlier attempt may have published its rows by the former settings, so the service
        is told.
        """
        with open_store(self.url, self.schema) as store:
            token, state = current_state(store, run)
            if is_retry:
                add_replays(store, run.key, 1)
        return replace(self, token=token, index=None), state.options

    def _open(self) -> _CachedWriter:
        with ExitStack() as resources, ExitStack() as files:
            store = resources.enter_context(open_store(self.url, self.schema))
            shared = SharedSettings.from_json(shared_settings.load(store, self.token))
            settings_folder = resources.enter_context(tempfile.TemporaryDirectory(prefix="sardonyx-settings-"))
            settings = shared.resolve(self.local, Path(settings_folder), self.aliases)
            SettingsFence(store.engine, store.namespace, self.token).install()
            # The service's rule applies, whatever the executor's environment says.
            store.notification_ids = NotificationIds(settings.broker.notification_ids or DEFAULT_RULE)
            folder = files.enter_context(tempfile.TemporaryDirectory(prefix="sardonyx-index-"))
            if self.index is not None:
                from sardonyx.spark.jvm.broadcast import broadcast_file

                name, content = self.index
                os.symlink(files.enter_context(broadcast_file(content)), os.path.join(folder, name))
            writer = PipelinePublisher(settings, store, folder)
            return _CachedWriter(resources.pop_all(), store, writer, self.token, self.local)
