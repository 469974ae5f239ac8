"""PgBouncer in transaction mode, in front of a test database."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import psycopg

from tests.support.shared_data import unavailable

POOL_SIZE = 6

_STATE = """
SELECT name FROM pg_settings WHERE source = 'session' AND setting <> reset_val
UNION ALL SELECT relname FROM pg_class WHERE relnamespace = pg_my_temp_schema()
UNION ALL SELECT statement FROM pg_prepared_statements
UNION ALL SELECT name FROM pg_cursors
UNION ALL SELECT pg_listening_channels()
UNION ALL SELECT 'advisory lock' FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()
"""


def in_all_sessions(url: str, statement: str) -> list[Any]:
    """Run a statement once in each server session of the pool; returns all rows."""
    rows = []
    with ExitStack() as stack:
        for _ in range(POOL_SIZE):
            cursor = stack.enter_context(psycopg.connect(url)).execute(statement)
            rows += cursor.fetchall() if cursor.description else []
    return rows


@contextmanager
def pooled(database: str) -> Iterator[str]:
    """The URL of a pool that rotates through its server sessions. At the end none of them may have any state."""
    program = shutil.which("pgbouncer") or shutil.which("pgbouncer", path="/usr/sbin")
    if program is None:
        unavailable("pgbouncer is not installed")
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    target = " ".join(f"{key}={value}" for key, value in psycopg.conninfo.conninfo_to_dict(database).items())
    url = f"postgresql://postgres@127.0.0.1:{port}/shop"
    with tempfile.TemporaryDirectory() as folder:
        settings = Path(folder, "pgbouncer.ini")
        settings.write_text(
            f"[databases]\nshop = {target}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n"
            "unix_socket_dir =\nauth_type = any\npool_mode = transaction\nserver_round_robin = 1\n"
            f"default_pool_size = {POOL_SIZE}\nlog_connections = 0\nlog_disconnections = 0\n"
        )
        # It refuses to run as root.
        with subprocess.Popen([program, *(["-u", "nobody"] if os.getuid() == 0 else []), settings]) as process:
            try:
                while True:
                    try:
                        in_all_sessions(url, "SELECT 1")
                        break
                    except psycopg.OperationalError:
                        assert process.poll() is None, "pgbouncer did not start"
                        time.sleep(0.05)
                yield url
                leaked = in_all_sessions(url, _STATE)
                assert not leaked, leaked
            finally:
                process.kill()
