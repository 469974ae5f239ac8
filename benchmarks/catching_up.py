"""The peak join state of a service that catches up on two orderly sources, with a backlog and with ten times as much.

The payments come among six times as many status messages, so the invoices are read far ahead of them.
"""

from __future__ import annotations

import asyncio
import tempfile
import time
from collections.abc import AsyncGenerator, Iterator
from datetime import UTC, datetime, timedelta
from itertools import islice
from pathlib import Path
from unittest.mock import patch

from tests.service.scripted_sources import Given

from benchmarks.measure import Figure
from sardonyx import Document, Subscription
from sardonyx.service import Service, ServiceSettings
from sardonyx.service.accounts import tenants
from sardonyx.service.contracts.sources import MessageBatch, Source
from sardonyx.service.joins.commits import JoinCommits
from sardonyx.store.scope import Tenant

__all__ = ["run"]

_QUERY = "bills/invoice[id->a] NOT FOLLOWED BY{a = b, 30 min} bank/payment[@ref->b]"
_LINES = "".join(f"<line><item>Item {number}</item><price>{number}.50</price></line>" for number in range(160))
_START, _STEP = datetime(2025, 1, 1, tzinfo=UTC), timedelta(seconds=24)
_UNPAID = 100
"""One of so many invoices has no payment."""


class _Backlog(Source):
    """A pushed source that has some documents, and is quiet afterwards."""

    def __init__(self, documents: Iterator[Document]) -> None:
        self._documents = documents

    async def batches(self) -> AsyncGenerator[MessageBatch]:
        while True:
            yield MessageBatch(documents := list(islice(self._documents, 100)))
            await asyncio.sleep(0 if documents else 0.2)


def _bills(count: int) -> Iterator[Document]:
    for number in range(count):
        yield Document(str(number), f"<invoice><id>{number}</id>{_LINES}</invoice>", "bills", _START + number * _STEP)


def _bank(count: int) -> Iterator[Document]:
    for number in range(count):
        moment = _START + number * _STEP + timedelta(minutes=1)
        yield from (Document(f"s{number}-{part}", "<status/>", "bank", moment) for part in range(6))
        if number % _UNPAID:
            yield Document(f"p{number}", f"<payment ref='{number}'/>", "bank", moment)


async def _peak_bytes(folder: Path, count: int, tenant: str | None) -> int:
    """Catch up on so many invoices, check the absences, and return the largest state after any transaction."""
    streams = {
        "bills": {"sources": [Given(label="bills", make=lambda _: _Backlog(_bills(count)))]},
        "bank": {"sources": [Given(label="bank", make=lambda _: _Backlog(_bank(count)))]},
    }
    service = Service(ServiceSettings.model_validate({"data": folder, "streams": streams}))
    await service.start()
    if tenant is not None:
        await tenants.put(service, Tenant(tenant, tuple(streams)))
    account = service.account(tenant)
    assert account is not None
    account.register(Subscription("unpaid", _QUERY, "xscl"))
    unpaid = [str(number) for number in range(0, count, _UNPAID)]
    sizes, committed = list[int](), JoinCommits.keep_changes

    def measure(commits: JoinCommits, last_document: int) -> None:
        sizes.extend(engine.stats()["join_state_bytes"] for _, engine in commits.deadlines.engines())
        committed(commits, last_document)

    with patch.object(JoinCommits, "keep_changes", measure):
        reading = asyncio.create_task(service.stages.supervisor.run())
        try:
            while len(told := account.notifications(subscription_id="unpaid", limit=count)) < len(unpaid):
                assert not account.dead_letters()
                await asyncio.sleep(0.5)
        finally:
            reading.cancel()
            await asyncio.wait([reading])
            await service.close()
    assert [notification.document_id for notification in told] == unpaid
    return max(sizes)


def run(full: bool) -> Iterator[Figure]:
    """Invoices of 9 kB, of which a window holds 75, with the default settings and quotas."""
    smaller = 5000 if full else 1000  # a shorter backlog can end before any document has to wait
    for owner, tenant in (("the operator", None), ("a tenant", "acme")):
        title, peaks = f"catching up, join of {owner}", []
        for count in (smaller, 10 * smaller):
            began = time.process_time()
            with tempfile.TemporaryDirectory() as folder:
                peaks.append(asyncio.run(_peak_bytes(Path(folder), count, tenant)))
            details = {"cpu_seconds": time.process_time() - began}
            yield Figure(title, f"peak state with {count:,} invoices", peaks[-1] / 1e6, "MB", details=details)
        yield Figure(title, "peak state with ten times the backlog", peaks[1] / peaks[0], "times", bar=1.5)
