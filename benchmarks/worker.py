"""Sardonyx as a `contenders.Process`. Other installations run this file too, so it uses only the public API."""

from __future__ import annotations

import json
import sys
import time
from pathlib import Path

import pyarrow as pa

from sardonyx import Broker


def _register(subscriptions: pa.Table) -> None:
    """The one answer is the number of registered subscriptions. The CPU time is that of all threads."""
    print(json.dumps([[Broker().register_many(subscriptions).registered]]), flush=True)
    for line in sys.stdin:
        brokers = [Broker() for _ in range(int(line))]
        began = time.process_time()
        for broker in brokers:
            broker.register_many(subscriptions)
        print(time.process_time() - began, flush=True)


def main(folder: Path, method: str) -> None:
    """Match the documents in `folder` against its subscriptions, with `match_batch`, `match` or `publish`.

    With `hits`, call `match_batch` of a broker that gives hits. With `register_many`, only register the subscriptions.
    """
    subscriptions = pa.ipc.open_file(folder / "subscriptions").read_all()
    if method == "register_many":
        _register(subscriptions)
        return
    if method == "hits":
        broker = Broker(hits=True)
        method = "match_batch"
    else:
        broker = Broker()
    report = broker.register_many(subscriptions)
    assert not report.refused, report.refused[0]
    broker.compact()
    payloads = pa.ipc.open_file(folder / "documents").read_all()["payload"]
    documents = payloads.to_pylist()
    print(json.dumps([[int(each) for each in broker.match(document)] for document in documents]), flush=True)
    call = getattr(broker, method)
    for line in sys.stdin:
        began = time.thread_time()
        for _ in range(int(line)):
            if method == "match_batch":
                call(payloads, threads=1)
            else:
                for document in documents:
                    call(document)
        print(time.thread_time() - began, flush=True)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
