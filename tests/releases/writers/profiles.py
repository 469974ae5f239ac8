"""Writes a store of alerts, invoices and statements with the installed release.

In the repository's root: `python -m tests.releases.writers.profiles FOLDER`.
"""

import lzma
import sys
import tempfile
from pathlib import Path

from fastapi.testclient import TestClient

from sardonyx import Subscription
from sardonyx.service import Service, ServiceSettings, create_app
from tests.support.formats import NEAR, SEVERE, alert, cancel, edxl, invoice, sbdh, statement

QUERIES = {"cap": SEVERE, "ubl": "//ubl:Invoice", "camt": "//camt:Ntry"}
REQUESTS = [
    ("POST", "cap/documents", alert("posted", NEAR)),
    ("PUT", "cap/documents/own", alert("put", NEAR)),
    ("POST", "cap/documents", cancel("early", "late")),
    ("POST", "cap/documents", edxl(alert("wrapped", NEAR))),
    ("POST", "ubl/documents", invoice("1")),
    ("POST", "ubl/documents", sbdh(invoice("2"))),
    ("PUT", "ubl/documents/own", sbdh(invoice("3"))),
    ("POST", "camt/documents", statement("ISO:camt.053.001.02:APC:STUZZA:payments:003")),
]


def opened(folder, **options):
    """The service of a data folder, and a client that runs it."""
    service = Service(ServiceSettings(data=folder, streams={name: {"profile": name, **options} for name in QUERIES}))
    headers = {"Authorization": f"Bearer {Path(folder, 'key').read_text().strip()}"}
    return service, TestClient(create_app(service), headers=headers)


def send(client, method, path, payload):
    return client.request(method, f"/v1/streams/{path}", content=payload).raise_for_status().json()


def main(target):
    with tempfile.TemporaryDirectory() as folder:
        service, client = opened(folder)
        with client:
            for name, query in QUERIES.items():
                service.register(Subscription(name, query, stream=name))
            for request in REQUESTS:
                send(client, *request)
        target.mkdir(parents=True, exist_ok=True)
        (target / "sardonyx.db.xz").write_bytes(lzma.compress(Path(folder, "sardonyx.db").read_bytes()))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
