"""`sardonyx route demo`: three sites in one process, over real alerts that come with the package."""

from __future__ import annotations

import warnings
from collections import Counter
from importlib.resources import as_file, files

import click
from rich.table import Table
from rich.text import Text

from sardonyx.broker import open_broker
from sardonyx.cli import common
from sardonyx.model import Document

SITES = {
    "greenbelt": ("fermi", "tests"),
    "geneva": ("bright-bursts", "sky-report"),
    "paranal": ("southern-sky", "neutrinos"),
}
"""Who sits where, by the ids of subscriptions in `demo/subscriptions.yaml`."""
LINKS = [("greenbelt", "geneva"), ("geneva", "paranal")]


@click.command()
def demo() -> None:
    """Publish 100 astronomical alerts at one of three sites, and show who received what.

    The sites are in this process: neither Kafka nor Spark is needed.

    \b
    Examples:
      sardonyx route demo
    """
    from sardonyx.routing import Network

    out = common.console()
    with common.failures(), as_file(files("sardonyx") / "demo") as data:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            broker, _ = open_broker(data / "subscriptions.yaml")
        network = Network(LINKS)
        for site, names in SITES.items():
            for name in names:
                network.register(site, broker[name])
        alerts = [Document(file.name, file.read_bytes()) for file in sorted((data / "alerts").iterdir())]
        delivery = network.publish("greenbelt", *alerts)
    out.print(f"{len(alerts)} documents are published at greenbelt. Links: greenbelt - geneva - paranal\n")
    carried = Counter((one, other) for one, other, _ in delivery.forwarded)
    links = Table("link", "documents that it carried", title="Forwarded to matching subscribers")
    for one, other in LINKS:
        links.add_row(f"{one} -> {other}", f"{carried[one, other]} of {len(alerts)}")
    out.print(links)
    heard = Table("site", "subscription", "query", "notifications", title="Who received what")
    for site, names in SITES.items():
        counts = Counter(news.subscription_id for news in delivery.notifications.get(site, ()))
        for name in names:
            heard.add_row(site, name, Text(" ".join(broker[name].query.split())[:70]), str(counts[name]))
    out.print(heard)
    for site, letters in delivery.dead_letters.items():
        out.print(common.refusals(f"Dead letters at {site}", letters))
