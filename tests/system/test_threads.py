"""Connectors of other packages get their own threads, and the application keeps its executor."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import uvloop

from sardonyx.system.threads import OwnThreads


@pytest.mark.parametrize("new_loop", [asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def test_the_applications_default_executor_serves_all_but_the_connector(new_loop):
    def thread_name():
        return threading.current_thread().name

    async def run():
        loop, threads = asyncio.get_running_loop(), OwnThreads("connector")
        for name in ("earlier", "later"):
            with ThreadPoolExecutor(1, name) as executor:
                loop.set_default_executor(executor)
                with threads.used_by(object()):
                    assert await asyncio.to_thread(thread_name) == "connector"
                    assert await loop.run_in_executor(executor, thread_name) == f"{name}_0"
                assert await asyncio.to_thread(thread_name) == f"{name}_0"

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(run())
