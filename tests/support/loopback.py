"""Keeps tests on loopback: Python sockets refuse other addresses, and the system's resolver and c-ares other names.

Each refusal is appended to the file that `LOG_VARIABLE` names, so that a test fails even if the code under test
swallows the error or runs in a child process. A child without that variable, such as a package installer, is not
guarded. Neither are native clients (the JVM, librdkafka, libpq), which only get the addresses of the fixtures' servers.

Child processes load this file at start-up, so it imports only the standard library.
"""

import errno
import functools
import ipaddress
import os
import socket
import sys
from importlib.machinery import PathFinder

LOG_VARIABLE = "LOOPBACK_GUARD_LOG"


def _literal(host):
    """The IP address that a host spells, or None for a name."""
    try:
        address = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        try:
            return ipaddress.IPv4Address(socket.inet_aton(host))  # such as 127.1
        except OSError, ValueError:
            return None
    return getattr(address, "ipv4_mapped", None) or address


def _is_local(host):
    address = _literal(host)
    return host.lower() in ("", "localhost") if address is None else address.is_loopback or address.is_unspecified


def _refuse(action, error_class, code):
    with open(os.environ[LOG_VARIABLE], "a", encoding="utf-8") as log:
        log.write(f"{action}\n")
    raise error_class(code, f"tests stay on loopback: refused {action}")


def guard_socket_method(method):
    """Guard a socket method whose last argument is the peer's address."""

    @functools.wraps(method)
    def guarded(self, *arguments):
        if self.family in (socket.AF_INET, socket.AF_INET6) and isinstance(arguments[-1], tuple):
            host = os.fsdecode(arguments[-1][0])
            if not _is_local(host):
                _refuse(f"a connection to {host!r}", OSError, errno.ENETUNREACH)
        return method(self, *arguments)

    return guarded


def guard_resolver(function, *, reverse=False):
    """Guard a resolver function. A forward look-up of an IP literal sends no query, and is allowed."""

    @functools.wraps(function)
    def guarded(host, *arguments, **options):
        name = os.fsdecode(host[0] if isinstance(host, tuple) else host or "")
        if not _is_local(name) and (reverse or _literal(name) is None):
            _refuse(f"a look-up of {name!r}", socket.gaierror, socket.EAI_NONAME)
        return function(host, *arguments, **options)

    return guarded


def guard_cares(method, *, knows_localhost=False):
    """Guard a method of `pycares.Channel`: only a test's own name server is asked. One on port 53 may forward."""

    @functools.wraps(method)
    def guarded(channel, host, *arguments, **options):
        servers = [server.rpartition(":") for server in channel.servers]
        is_own = servers and all(address == "127.0.0.1" and port != "53" for address, _, port in servers)
        if not is_own and not (knows_localhost and host == "localhost"):
            _refuse(f"a look-up of {host!r}", socket.gaierror, socket.EAI_NONAME)
        return method(channel, host, *arguments, **options)

    return guarded


def _guard_channel(channel):
    for name in ("getaddrinfo", "gethostbyaddr", "getnameinfo", "query", "search"):
        setattr(channel, name, guard_cares(getattr(channel, name), knows_localhost=name == "getaddrinfo"))


class _CaresFinder:
    """Guards pycares when it is imported. Every aiohttp client resolves with it by default."""

    @staticmethod
    def find_spec(name, path=None, target=None):
        if name != "pycares" or (spec := PathFinder.find_spec(name, path, target)) is None:
            return None
        execute = spec.loader.exec_module

        def execute_and_guard(module):
            execute(module)
            _guard_channel(module.Channel)

        spec.loader.exec_module = execute_and_guard
        return spec


def is_installed():
    """Whether this process is guarded."""
    return hasattr(socket.socket.connect, "__wrapped__") and hasattr(socket.getaddrinfo, "__wrapped__")


def install():
    """Guard this process for the rest of its life, if `LOG_VARIABLE` is set."""
    if LOG_VARIABLE not in os.environ or is_installed():
        return
    for name in ("connect", "connect_ex", "sendto"):
        setattr(socket.socket, name, guard_socket_method(getattr(socket.socket, name)))
    for name in ("getaddrinfo", "gethostbyname", "gethostbyname_ex"):
        setattr(socket, name, guard_resolver(getattr(socket, name)))
    for name in ("gethostbyaddr", "getnameinfo"):
        setattr(socket, name, guard_resolver(getattr(socket, name), reverse=True))
    if "pycares" in sys.modules:
        _guard_channel(sys.modules["pycares"].Channel)
    else:
        sys.meta_path.insert(0, _CaresFinder)
