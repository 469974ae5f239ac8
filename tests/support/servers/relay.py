"""A TCP address on loopback for the tests' PostgreSQL, whose open connections can vanish as those of a dead host do."""

from __future__ import annotations

import ctypes
import socket
import struct
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import sqlalchemy as sa

_SO_ATTACH_FILTER = 26
_DISCARD_ALL = ctypes.c_uint64(0x06)
"""One instruction of Linux's packet filter, on a little-endian machine: return 0."""


class Relay:
    def __init__(self, database: str) -> None:
        url = sa.make_url(database)
        self._path = f"{url.query['host']}/.s.PGSQL.5432"
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"postgresql://{url.username}@127.0.0.1:{self.listener.getsockname()[1]}/{url.database}"
        self.pairs: list[tuple[socket.socket, socket.socket]] = []
        self._vanished: set[socket.socket] = set()

    def vanish(self) -> None:
        """End the sessions, and let the clients' packets go unanswered. New connections work."""
        program = struct.pack("HP", 1, ctypes.addressof(_DISCARD_ALL))
        for client, server in list(self.pairs):
            self._vanished.add(client)
            with suppress(OSError):
                client.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, program)
                server.shutdown(socket.SHUT_RDWR)

    def accept(self) -> None:
        with suppress(OSError):
            while True:
                pair = self.listener.accept()[0], socket.socket(socket.AF_UNIX)
                pair[1].connect(self._path)
                self.pairs.append(pair)
                for ends in (pair, pair[::-1]):
                    threading.Thread(target=self._copy, args=ends, daemon=True).start()

    def _copy(self, source: socket.socket, target: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(65_536):
                target.sendall(data)
            if target not in self._vanished:
                target.shutdown(socket.SHUT_RDWR)


@contextmanager
def relaying(database: str) -> Iterator[Relay]:
    relay = Relay(database)
    threading.Thread(target=relay.accept, daemon=True).start()
    try:
        yield relay
    finally:
        for each in (relay.listener, *(end for pair in relay.pairs for end in pair)):
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()
