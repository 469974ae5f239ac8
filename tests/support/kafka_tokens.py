"""OAuth tokens for the tests' Kafka: a token server on loopback, and a token callback."""

import base64
import hmac
import json
import threading
import time
import uuid
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from sardonyx.kafka import clients, group_offsets
from tests.support.servers import kafka

OAUTH = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}
CALLBACK_NAME = f"{__name__}:callback"

_PROVIDERS = {}


def callback(provider_name):
    """Like the signer of Amazon MSK, it takes one text and returns the expiry in milliseconds."""
    token, expires_at = _PROVIDERS[provider_name].issue()
    return token, 1000 * expires_at


class Provider:
    """Issues the tokens of a user, by default of the administrator. `oidc` and `callback` are settings of clients."""

    def __init__(self, url, servers):
        self.url, self.name = url, uuid.uuid4().hex
        self.user, self.lifetime_s, self.failure = "ANONYMOUS", 3600, None
        self.signs = False
        """Kafka's Java client needs a signature, which only the listener `USERS` accepts."""
        self.expiries = []
        """Of all tokens so far."""
        self.requests = []
        """The credentials and the body of each request to the server."""
        common = {"bootstrap.servers": servers, **OAUTH}
        oidc = {"method": "oidc", "token.endpoint.url": url, "client.id": "me", "client.secret": "s3cret"}
        self.oidc = common | {f"sasl.oauthbearer.{name}": value for name, value in oidc.items()}
        self.callback = common | {"oauth_cb": CALLBACK_NAME, "sasl.oauthbearer.config": self.name}

    def issue(self):
        if self.failure is not None:
            raise self.failure
        now = int(time.time())
        self.expiries.append(expires_at := now + self.lifetime_s)
        header = {"alg": "HS256", "kid": "tests"} if self.signs else {"alg": "none"}
        claims = {"sub": self.user, "iss": "tests", "aud": "kafka", "iat": now - 1, "exp": expires_at}
        content = ".".join(_encoded(json.dumps(part).encode()) for part in (header, claims))
        signature = hmac.digest(kafka.TOKEN_KEY, content.encode(), "sha256") if self.signs else b""
        return f"{content}.{_encoded(signature)}", expires_at


def _encoded(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


@contextmanager
def providing(servers=""):
    """A `Provider` for the Kafka at `servers`. The clients that were kept for reuse end with it."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            credentials = base64.b64decode(self.headers["Authorization"].removeprefix("Basic ")).decode()
            provider.requests.append((credentials, self.rfile.read(int(self.headers["Content-Length"])).decode()))
            body = json.dumps({"access_token": provider.issue()[0]}).encode()
            self.send_response(200)
            self.send_header("Content-Type", "application/json")
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        provider = Provider(f"http://127.0.0.1:{server.server_port}", servers)
        _PROVIDERS[provider.name] = provider
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield provider
        finally:
            clients._READERS.close_unused(0)
            group_offsets._OAUTH_CONSUMERS.close_unused(0)
            clients._ADMINS.close_unused(0)
            clients._GROUP_ADMINS.close_unused(0)
            server.shutdown()
