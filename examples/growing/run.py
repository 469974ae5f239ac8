"""The service on Spark, with a Kafka and a PostgreSQL that last as long as this program: python run.py [--keep]."""

import json
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from contextlib import ExitStack, suppress
from pathlib import Path

import yaml

from sardonyx.profiles import Profile

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1]))  # the servers are those of the project's tests

from tests.support.kafka_admin import Administrator  # noqa: E402
from tests.support.servers import kafka, postgresql  # noqa: E402

ALERTS = 2000
SUBSCRIPTIONS = {
    "severe-at-the-lake": {
        "query": "//cap:info[cap:severity = 'Severe']",
        "area": {"type": "Point", "coordinates": [9.3, 47.6]},
    },
    "floods-once": {"query": "//cap:info[cap:severity = 'Severe'][cap:event = 'Flood']", "once_per": "//cap:event"},
}


def alerts():
    """One in a hundred is severe, a storm at the lake or a flood elsewhere. The last message cancels the first."""
    storm, cancellation = (Profile.load("cap").sample(name).decode() for name in ("storm.xml", "storm-cancelled.xml"))
    for number in range(ALERTS):
        text = storm.replace("morven-2026-0412", f"alert-{number}")
        text = text.replace(">Severe<", ">Minor<") if number % 100 else text
        yield text.replace("47.", "57.").replace(">Severe thunderstorm<", ">Flood<") if number % 200 else text
    yield cancellation.replace("morven-2026-0412", "alert-0")


def start(stack, folder, *arguments, **options):
    """Run a command of Sardonyx until the stack ends."""
    process = subprocess.Popen([sys.executable, "-u", "-m", "sardonyx", *arguments], cwd=folder, text=True, **options)
    stack.enter_context(process)
    stack.callback(process.send_signal, signal.SIGINT)
    return process


def main():
    """Start everything, publish the alerts, and print what became of them."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        print("Starting Kafka and PostgreSQL; the first run downloads them", file=sys.stderr)
        admin = Administrator(stack.enter_context(kafka.running(folder)))
        admin.create("alerts", partitions=4)
        settings = yaml.safe_load((HERE / "service.yaml").read_text())
        settings |= {"store": stack.enter_context(postgresql.running()), "kafka": {"main": admin.cluster}, "port": 0}
        (folder / "service.yaml").write_text(yaml.safe_dump(settings))

        service = start(stack, folder, "serve", "--config", "service.yaml", stdout=subprocess.PIPE)
        address, link = (service.stdout.readline().split()[-1] for _ in range(2))
        key = (folder / "sardonyx-data" / "key").read_text().strip()

        def ask(path, body=None):
            headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
            data, method = (None, "GET") if body is None else (json.dumps(body).encode(), "PUT")
            request = urllib.request.Request(f"{address}/v1/{path}", data, headers, method=method)
            with urllib.request.urlopen(request) as response:
                return json.load(response)

        for name, fields in SUBSCRIPTIONS.items():
            ask(f"subscriptions/{name}", {"stream": "alerts", **fields})
        admin.send("alerts", ((None, each) for each in alerts()))

        spark = start(stack, folder, "run", "--service", "service.yaml")
        while (counts := ask("sources")[0]["pipeline"] or {}).get("documents", 0) <= ALERTS:
            if spark.poll() is not None:
                sys.exit("Spark has ended")
            time.sleep(0.5)
        print(f"Spark has read {counts['documents']:,} alerts, and stored {counts['stored']}")
        for name, count in sorted(Counter(each["subscription_id"] for each in ask("notifications?limit=100")).items()):
            print(f"{name}: {count}")
        if "--keep" in sys.argv:
            print(f"The console, until Ctrl-C: {link}")
            with suppress(KeyboardInterrupt):
                service.wait()


if __name__ == "__main__":
    main()
