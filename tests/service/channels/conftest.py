"""A mail server, and a listener that stands for ntfy and other HTTP services."""

from __future__ import annotations

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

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
