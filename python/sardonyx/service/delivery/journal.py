"""`Journal`: buffers the outcomes of delivery, and saves them in batches."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from operator import attrgetter

from sardonyx.service.delivery.attempts import Attempt
from sardonyx.service.delivery.failure_log import FailureLog
from sardonyx.service.delivery.log import Entry
from sardonyx.service.delivery.stalls import Stalls
from sardonyx.store import Store
from sardonyx.store.db.fence import DisplacedError
from sardonyx.store.service.delivery import endpoints
from sardonyx.store.service.delivery.endpoints import Outcomes, Progress
from sardonyx.system.backoff import Backoff

_WRITE_SECONDS = 0.1
"""After a crash, what was delivered in this time is delivered again."""
_REFUSES = "refuses the notification, but accepts later ones"
_FIELDS = attrgetter(*Progress.__dataclass_fields__)
"""`dataclasses.replace` takes several times as long."""
_REPAIR = Backoff(5)


class Journal:
    """Collects what workers did, and writes it together."""

    def __init__(
        self, store: Store, on_attempt: Callable[[Attempt], None], stalls: Stalls, failures: FailureLog
    ) -> None:
        self._store = store
        self._stalls = stalls
        self._failures = failures
        self._on_attempt = on_attempt
        self._new = Outcomes()
        self._unsaved: deque[Outcomes] = deque()
        self._news = asyncio.Event()
        self._writing = asyncio.Lock()
        self._is_closed = False

    def note(self, progress: Progress) -> None:
        """Keep how far delivery is."""
        self._new.progress[progress.endpoint_id] = Progress(*_FIELDS(progress))
        self._news.set()

    def record(self, endpoint_id: str, attempt: Attempt) -> None:
        """Keep an attempt."""
        self._on_attempt(attempt)
        self._new.attempts.append(
            {
                "endpoint": endpoint_id,
                "first_notification": attempt.first,
                "last_notification": attempt.last,
                "attempted_at": attempt.started,
                "duration_ms": attempt.duration.total_seconds() * 1000,
                "status": attempt.status,
                "answer": attempt.text,
            }
        )
        self._news.set()

    def told_gap(self, endpoint_id: str, up_to: int) -> None:
        """Keep that the endpoint knows of a gap."""
        self._new.reported_gaps[endpoint_id] = up_to

    def give_up(self, endpoint_id: str, entry: Entry, attempt: Attempt) -> None:
        """Keep a notification that the endpoint refuses as a dead letter."""
        told = entry.notification
        what = "cannot get the notification" if attempt.outcome.is_final else _REFUSES
        self._new.dead_letters.append(
            {
                "document": told.document,
                "subscription_id": told.subscription_id,
                "kind": "refused_by_endpoint",
                "message": f"the endpoint {endpoint_id} {what}: {attempt}",
                "document_id": told.document_id,
                "stream": told.stream,
                "endpoint": endpoint_id,
                "notification": told.number,
            }
        )
        self._news.set()

    async def run(self) -> None:
        """Write what there is from time to time, until it is closed."""
        while not self._is_closed:
            await self._news.wait()
            await asyncio.sleep(_WRITE_SECONDS)
            try:
                await self.write()
            except DisplacedError:
                return
            except Exception as error:  # noqa: BLE001  it is tried again, and logged
                self._failures.report(error, "delivery continues, but its cursors cannot be saved")
                await asyncio.sleep(_REPAIR.seconds())

    def close(self) -> None:
        """Let `run` end when it has written."""
        self._is_closed = True
        self._news.set()

    async def write(self) -> None:
        """Write what there is; after an error it is kept for the next time."""
        async with self._writing:
            self._news.clear()
            if self._new != Outcomes():
                self._unsaved.append(self._new)
                self._new = Outcomes()
            try:
                while self._unsaved:
                    await self._stalls.run("saving the cursors", endpoints.save, self._store, self._unsaved[0])
                    self._unsaved.popleft()
            except BaseException:
                self._news.set()
                raise
