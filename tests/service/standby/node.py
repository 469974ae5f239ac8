"""`sardonyx serve --standby` as a process of its own."""

import asyncio
import signal
import sys
from contextlib import contextmanager

import yaml

from sardonyx.store.db.namespace import Lock, Namespace
from tests.service.conftest import soon
from tests.support import forking
from tests.support.databases import sql


class Node:
    def __init__(self, folder, **settings):
        folder.mkdir()
        self.data, self._output = folder / "data", folder / "output"
        config = folder / "service.yaml"
        networks = {"allowed_networks": ["127.0.0.0/8"], "tenant_networks": ["127.0.0.0/8"]}
        given = {"data": str(self.data), "port": 0, **networks, **settings}
        config.write_text(yaml.safe_dump(given))
        command = [sys.executable, "-m", "sardonyx", "serve", "--standby", "--config", str(config)]
        with open(self._output, "wb") as output:
            self.process = forking.Popen(command, stdout=output, stderr=output)
        self.url = ""

    @property
    def output(self):
        return self._output.read_text()

    @property
    def key(self):
        return (self.data / "key").read_text().strip()

    async def says(self, text, times=1):
        await soon(lambda: self.output.count(text) >= times or self.process.poll() is not None)
        assert text in self.output, self.output
        self.url = next(word for word in self.output.split() if word.startswith("http://")).rstrip(":")

    async def waits(self):
        await self.says("another process serves the store")

    async def serves(self):
        await self.says("Stop it with Ctrl-C")

    async def ends(self, kind=None):
        """The exit code, after a signal or by itself."""
        if kind is not None:
            self.process.send_signal(kind)
        return await asyncio.to_thread(self.process.wait, 60)


@contextmanager
def nodes(folder, **settings):
    """A function that starts one more node, in an empty folder; all are killed at the end."""
    started = []

    def start():
        started.append(Node(folder / f"node-{len(started)}", **settings))
        return started[-1]

    try:
        yield start
    finally:
        for node in started:
            node.process.send_signal(signal.SIGKILL)
            node.process.wait()


def holders(database, lock=Lock.DELIVERY):
    return [pid for (pid,) in sql(database, Namespace("sardonyx").select_holders(lock))]


def end_lock_session(database):
    """What PostgreSQL does when the lease runs out."""
    (pid,) = holders(database)
    sql(database, f"SELECT pg_terminate_backend({pid}, 60000)")
