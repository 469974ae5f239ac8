"""`Supervisor`: runs all sources of a service, and knows how they fare."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from contextlib import aclosing
from dataclasses import replace

from sardonyx.service.clock import Clock
from sardonyx.service.contracts.sources import SourceSettings
from sardonyx.service.intake.intake import Intake
from sardonyx.service.publishing.outages import Progress
from sardonyx.service.settings import ServiceSettings
from sardonyx.service.sources.context import Shared
from sardonyx.service.sources.runner import Runner
from sardonyx.store.db.failures import DATABASE_ERRORS
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.records import SourceState
from sardonyx.store.sources import set_followed
from sardonyx.store.store import Store

__all__ = ["Supervisor"]

_logger = logging.getLogger("sardonyx")
_WORKERS = 4
"""For the polled sources of each connector, so that thousands of feeds delay neither folders nor requests."""


class Supervisor:
    """Each source has a `Runner` with a task of its own. `run` is for one event loop; any thread may call the rest."""

    def __init__(self, settings: ServiceSettings, store: Store, clock: Clock, intake: Intake) -> None:
        self.shared = Shared(settings, store, clock, intake)
        self.runners: list[Runner] = []
        """Those of the settings. Others, such as the link to a site, are added before `run`."""
        self._is_running = False
        self._workers: dict[str, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(_WORKERS))
        for stream, each in settings.streams.items():
            counts: Counter[str] = Counter()
            for source in (part for given in each.sources for part in given.parts()):
                # One URL may serve different feeds to different accounts.
                counts[name := source.name] += 1
                is_first = source.equal_names != "numbered" or counts[name] == 1
                self.add(name if is_first else f"{name} ({counts[name]})", stream, source)

    def add(self, name: str, stream: str, source: SourceSettings) -> Runner:
        """Make the runner of a source, whose state the store keeps under `name`."""
        workers = None if source.poll_seconds is None else self._workers[source.connector]
        decoder = None if source.is_decoded_by_connector else self.shared.intake.decoder(name, source)
        runner = Runner(self.shared, name, stream, source.source, source.peer, source.poll_seconds, workers, decoder)
        self.runners.append(runner)
        return runner

    async def run(self) -> None:
        """Follow all sources until this is cancelled."""
        self._is_running = True
        try:
            async with aclosing(self.shared), asyncio.TaskGroup() as tasks:
                for runner in self.runners:
                    tasks.create_task(runner.run())
        except Exception:
            _logger.exception("sources ended, and are not read until the service is restarted")

    @property
    def disconnected(self) -> list[Runner]:
        """The pushed sources that fail or are still connecting."""
        return [each for each in self.runners if self._is_running and each.health.is_disconnected]

    def faults(self) -> Iterator[str]:
        """What `/readyz` says of the sources."""
        for peer in sorted({each.peer for each in self.disconnected}):
            yield f"a link to {peer} is down or still connecting; the console's overview has the cause"

    def progress(self) -> list[Progress]:
        """How far the sources have been read."""
        now = self.shared.clock.now()
        return [progress for each in self.runners if each.is_inbound for progress in each.progress(now)]

    def with_quiet_polls(self, stored: Sequence[SourceState]) -> list[SourceState]:
        """The stored states, with the times of later polls that found nothing new and were not stored."""
        quiet = {(each.name, each.stream): each.memory.quiet_poll for each in self.runners if each.memory is not None}
        states = list(stored)
        for at, each in enumerate(states):
            if times := quiet.get((each.source_id, each.stream)):
                states[at] = replace(each, checked_at=times[0], succeeded_at=times[0], due_at=times[1])
        return states

    def retire_others(self) -> None:
        """Take the sources of earlier runs off the overview and the metrics, unless they still have a runner."""
        followed, shared = {(each.name, each.stream) for each in self.runners}, self.shared
        try:
            ended = set_followed(shared.store, lambda name, stream: (name, stream) in followed, shared.clock.now())
        except DisplacedError:
            return  # its successor's settings count
        except DATABASE_ERRORS as error:  # the service has to start on a full disk too
            _logger.error("the list of sources is outdated until the next start: %s", getattr(error, "orig", error))
            return
        for name, stream in ended:
            into = f" (stream {stream})" if stream else ""
            _logger.warning("%s%s is no longer followed, since the settings and options do not name it", name, into)
