"""Fills the small file system at a path through a service, lets the documents expire, and publishes again."""

import asyncio
import os
import shutil
import sys
from contextlib import suppress
from datetime import timedelta
from itertools import count
from pathlib import Path

from sardonyx import Document, Subscription
from sardonyx.service import Service, ServiceSettings, maintenance
from tests.service.clock import SimulatedClock


async def main(folder, left_bytes):
    maintenance._SHORT_SECONDS = 0
    service = Service(ServiceSettings(data=folder / "data", streams={"s": {"keep_days": 1}}), clock := SimulatedClock())
    service.register(Subscription("all", "/a"))
    payload = f"<a>{'x' * 300_000}</a>"
    with suppress(OSError):
        for number in count():
            await service.publish_many([Document(f"{number}-{each}", payload, "s") for each in range(3)])
            service.store.checkpoint()
    assert len(service.documents(limit=1000)) > 400
    await service.start()
    with (folder / "of another program").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, shutil.disk_usage(folder).free - left_bytes)
    clock.move(timedelta(days=2))
    async with asyncio.timeout(120):
        while service.documents(stream="s", limit=1):  # the notice of the full disk stays
            await asyncio.sleep(0.05)
    service.store.checkpoint()
    assert (await service.publish(Document("new", payload, "s"))).refused is None
    await service.close()


if __name__ == "__main__":
    asyncio.run(main(Path(sys.argv[1]), int(sys.argv[2])))
