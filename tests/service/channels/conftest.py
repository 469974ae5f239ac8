"""A mail server, and a listener that stands for ntfy and other HTTP services."""

from __future__ import annotations

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest
from requests.adapters import HTTPAdapter

from tests.support.servers.smtp import mail_server


@pytest.fixture
def mailbox(monkeypatch):
    monkeypatch.setattr("socket.getfqdn", lambda name="": "client.example.org")  # for EHLO, smtplib would ask DNS
    with mail_server() as made:
        yield made


@pytest.fixture
def listener():
    """Its `taken` has the accepted JSON bodies, `paths` all paths; `respond` maps a body to status and response."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            server.paths.append(self.path)
            status, response = server.respond(body)
            if status == 200:
                server.taken.append(body)
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(response).encode())

        def log_message(self, *_):
            """Say nothing."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.taken, server.paths, server.respond = [], [], lambda body: (200, {})
        server.host = f"127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()


@pytest.fixture
def vendor(monkeypatch):
    """One loopback server in place of every host that a plugin names.

    Its `requests` has each request's text: the strings of a JSON body, or the values of a form and of the query.
    `respond` maps that list of strings to status, body and headers.
    """

    def strings(value):
        if isinstance(value, dict | list):
            return [text for each in (value.values() if isinstance(value, dict) else value) for text in strings(each)]
        return [value] if isinstance(value, str) else []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()
            fields = json.loads(body) if body.startswith(("{", "[")) else parse_qs(body)
            server.requests.append(texts := strings([fields, parse_qs(urlsplit(self.path).query)]))
            status, response, headers = server.respond(texts)
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write((response if isinstance(response, str) else json.dumps(response)).encode())

        do_GET = do_PUT = do_POST

        def log_message(self, *_):
            """Say nothing."""

    send = HTTPAdapter.send

    def send_to_loopback(adapter, request, **options):
        local = request.copy()
        local.url = f"http://127.0.0.1:{server.server_port}{request.path_url}"
        response = send(adapter, local, **{**options, "proxies": {}})
        response.url = request.url
        return response

    monkeypatch.setattr(HTTPAdapter, "send", send_to_loopback)
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.requests, server.respond = [], lambda texts: (200, "ok", {})
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield server
        server.shutdown()
        thread.join()
