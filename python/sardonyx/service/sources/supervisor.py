"""`Supervisor`: runs all sources of a service, and knows how they fare."""

from __future__ import annotations

import asyncio
import contextvars
import logging
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace
from functools import partial
from itertools import takewhile
from os.path import isabs

from sardonyx.inputs.messages import Message
from sardonyx.inputs.shown_urls import hide_url, shown_url
from sardonyx.service.clock import Clock
from sardonyx.service.contracts.sources import SourceSettings
from sardonyx.service.intake.intake import Intake
from sardonyx.service.joins import SourceProgress
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.sources.context import Shared, Tenancy
from sardonyx.service.sources.extractor import Extractor
from sardonyx.service.sources.masking import Masker, secrets_of
from sardonyx.service.sources.pipelines import retire_pipelines
from sardonyx.service.sources.runner import Runner
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.records import PipelineStatus, SourceState
from sardonyx.store.scope import prefix_in
from sardonyx.store.sources import set_followed, succeed
from sardonyx.store.store import Store
from sardonyx.store.withholding import SourceKey

__all__ = ["Supervisor"]

_logger = logging.getLogger("sardonyx")
_WORKERS = 4
"""For the polled sources of each connector, so that thousands of feeds delay neither folders nor requests."""


class Supervisor:
    """Each source has a `Runner` with a task of its own. The methods that change runners are for one event loop."""

    def __init__(self, settings: ServiceSettings, store: Store, clock: Clock, intake: Intake) -> None:
        self.shared = Shared(settings, store, clock, intake)
        self.runners: list[Runner] = []
        """Those of the settings. Others, such as the link to a site, are added before `run`. The list is
        replaced when one is removed, since other threads read it."""
        self.paused: Mapping[tuple[str, str], SourceProgress] = {}
        """The paused feeds, which have no runner, by name and stream. It is replaced too."""
        self._tasks: dict[Runner, asyncio.Task[None]] = {}
        self._group: asyncio.TaskGroup | None = None
        self.is_running = False
        self._workers: dict[str, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(_WORKERS))
        for stream, each in settings.streams.items():
            counts: Counter[str] = Counter()
            for source in (part for given in each.sources for part in given.parts()):
                # One URL may serve different feeds to different accounts.
                counts[name := source.name] += 1
                is_first = source.equal_names != "numbered" or counts[name] == 1
                self.add(name if is_first else f"{name} ({counts[name]})", stream, source)

    def add(
        self, name: str, stream: str, source: SourceSettings, tenancy: Tenancy | None = None, *, is_added: bool = False
    ) -> Runner:
        """Make the runner of a source, whose state the store keeps under `name`. During `run` it starts at once.

        A tenant's feed takes no worker from the operator's, and only that tenant's joins wait for it.
        """
        workers = None if source.poll_seconds is None else self._workers["" if tenancy else source.connector]
        skips = source.skip_repeated_records
        if skips is None and source.lists_events and self.shared.intake.has_events(stream):
            skips = False
        decoder = self.shared.intake.decoder(name, source.record, skips)
        extractor = None
        decoder.mask = masker = Masker(secrets_of(source))
        if source.extract is not None:
            extractor = Extractor(self.shared, source, decoder, masker)
        own = None if source.is_decoded_by_connector and extractor is None else decoder
        make, interval = source.source, source.poll_seconds
        runner = Runner(
            self.shared, name, stream, make, source.peer, interval, workers, own, extractor,
            notifies_backlog=source.notify_backlog, is_added=is_added, tenancy=tenancy, masker=masker,
            ignore_formatting=source.ignore_formatting,
        )  # fmt: skip
        self.runners.append(runner)
        if self._group is not None:
            self._tasks[runner] = self._group.create_task(runner.run(), context=contextvars.Context())
        return runner

    async def remove(self, runners: Collection[Runner]) -> None:
        """Stop some runners, and wait until they have closed their sources."""
        ended = set(runners)
        self.runners = [each for each in self.runners if each not in ended]
        if tasks := [self._tasks.pop(each) for each in ended if each in self._tasks]:
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)

    async def run(self) -> None:
        """Follow all sources until this is cancelled."""
        self.is_running = True
        try:
            async with aclosing(self.shared), asyncio.TaskGroup() as tasks:
                self._group, self._tasks = tasks, {each: tasks.create_task(each.run()) for each in self.runners}
                try:
                    await retire_pipelines(self.shared, {(each.name, each.stream) for each in self.runners})
                    await asyncio.Event().wait()
                finally:
                    self._group = None
        except Exception:
            _logger.exception("sources ended, and are not read until the service is restarted")

    @property
    def disconnected(self) -> list[Runner]:
        """The pushed sources that fail or are still connecting."""
        return [each for each in self.runners if self.is_running and each.health.is_disconnected]

    def extracting(self, stream: str | None, fault: str) -> Runner | None:
        """The source with `extract` that wrote a dead letter with this stream and text, if it is still followed."""
        extracting = (each for each in self.runners if each.extractor is not None)
        named = [each for each in extracting if hide_url(fault, each.name).startswith(f"{shown_url(each.name)}: ")]
        return _of_stream(named, stream)

    def unpacking(self, name: str | None, message: Message) -> Runner | None:
        """The source with a name, if it is still followed, and would unpack or split a message. Does not block."""
        return _of_stream(
            [each for each in self.runners if each.name == name and each.unpacks(message)], message.stream
        )

    def faults(self) -> Iterator[str]:
        """What `/readyz` says of the sources."""
        for peer in sorted({each.peer if each.pipeline is None else "Spark" for each in self.disconnected}):
            yield f"a link to {peer} is down or still connecting; the console's page Health has the cause"

    def progress(self, tenants: Collection[str] = ()) -> list[SourceProgress]:
        """How far the sources have been read: the operator's, and those of the tenants with some prefixes."""
        return self._progress({"", *tenants}.__contains__)

    def progress_of_tenants(self) -> list[SourceProgress]:
        """How far the feeds of all tenants have been read."""
        return self._progress(bool)

    def _progress(self, is_wanted: Callable[[str], bool]) -> list[SourceProgress]:
        now = self.shared.clock.now()
        runners = (each for each in self.runners if each.is_inbound and is_wanted(prefix_in(each.name)))
        paused = (each for each in self.paused.values() if is_wanted(each.owner))
        return [*(progress for each in runners for progress in each.progress(now)), *paused]

    def with_quiet_polls(self, stored: Sequence[SourceState]) -> list[SourceState]:
        """The stored states with what is not in them: warnings, lags, and the times of polls that found nothing new."""
        quiet = {(each.name, each.stream): each.memory.quiet_poll for each in self.runners if each.memory is not None}
        warned = {each.key: self.warnings_of(each) for each in self.runners}
        states = [replace(each, warnings=warned.get((each.source_id, each.stream), ())) for each in stored]
        on_spark = {(each.name, each.stream): state for each in self.runners if (state := each.pipeline) is not None}
        for at, each in enumerate(states):
            if (state := on_spark.get((each.source_id, each.stream))) is not None:
                lag = (state.lag_seconds(self.shared.clock.now()), state.lag_records)
                each = states[at] = replace(each, pipeline=PipelineStatus(*lag, *state.counts))
            if times := quiet.get((each.source_id, each.stream)):
                states[at] = replace(each, checked_at=times[0], succeeded_at=times[0], due_at=times[1])
        return states

    def warnings_of(self, runner: Runner) -> tuple[str, ...]:
        """What the API and the console show as the warnings of a source."""
        return (*runner.health.warnings, *self._reported(runner))

    def _reported(self, runner: Runner) -> Iterator[str]:
        """What a source has reported: its events of the last week, and its lasting states other than errors."""
        for key, each in self.shared.intake.conditions.of(*runner.key).items():
            if each.text in runner.health.warnings or key.kind == "source-failing" or key.cause == "entries":
                continue
            if each.events:
                yield f"at {each.until:%Y-%m-%d %H:%M:%S} UTC: {each.text}"
            elif each.until is None:
                yield each.text

    def record_followed(self) -> list[tuple[str, str]]:
        """Keep only the sources that have a runner in the console and in the metrics; returns those taken off."""
        followed, shared = {(each.name, each.stream) for each in self.runners}, self.shared
        return set_followed(shared.store, lambda name, stream: (name, stream) in followed, shared.clock.now())

    def retire_others(self) -> None:
        """Take the sources of earlier runs out of the console and the metrics, unless they still have a runner."""
        try:
            ended = self.record_followed()
            succeed(self.shared.store, self._predecessors(ended))
        except DisplacedError:
            return  # its successor's settings count
        except DATABASE_ERRORS as error:  # the service has to start on a full disk too
            _logger.error("the list of sources is outdated until the next start: %s", getattr(error, "orig", error))
            return
        for name, stream in ended:
            into = f" (stream {stream})" if stream else ""
            _logger.warning(
                "%s%s is no longer followed, since the settings and options do not name it", shown_url(name), into
            )

    def _predecessors(self, ended: Collection[SourceKey]) -> dict[SourceKey, list[SourceKey]]:
        """For each source that would withhold a backlog, the `ended` ones that it may replace, the likeliest first."""
        found = {}
        for new in (each.key for each in self.runners if not each.notifies_backlog):
            alike = (old for old in ended if (old[0] == new[0] or old[1] == new[1]) and isabs(old[0]) == isabs(new[0]))
            found[new] = sorted(alike, key=partial(_likeness, new), reverse=True)
        return found


def _likeness(one: SourceKey, other: SourceKey) -> int:
    """How many characters the two names share at their starts and at their ends."""
    ends = (map(str.__eq__, one[0][::step], other[0][::step], strict=False) for step in (1, -1))
    return sum(sum(takewhile(bool, are_equal)) for are_equal in ends)


def _of_stream(runners: Sequence[Runner], stream: str | None) -> Runner | None:
    """A header may have named another stream than the source's."""
    return next((each for each in runners if each.stream == stream), runners[0] if runners else None)
