"""Three sites in one process, with the links and subscriptions of the files beside this one: python try_it.py."""

from pathlib import Path

import yaml

from sardonyx import Broker, Document
from sardonyx.routing import Network

HERE = Path(__file__).parent
ALERTS = {
    "storm": "<alert><severity>Severe</severity></alert>",
    "minor": "<alert><severity>Minor</severity></alert>",
}

network = Network(yaml.safe_load((HERE / "paris.yaml").read_text())["links"])
for site in ("london", "oslo"):
    subscriptions = Broker.open(HERE / f"{site}-subscriptions.yaml")
    for name in subscriptions:
        network.register(site, subscriptions[name])

delivery = network.publish("paris", *(Document(name, text) for name, text in ALERTS.items()))
for name in ALERTS:
    print(f"{name}: " + " -> ".join(["paris", *(to for _, to, document in delivery.forwarded if document == name)]))
for site, notifications in delivery.notifications.items():
    print(f"{site}: " + ", ".join(f"{each.subscription_id} of {each.document_id}" for each in notifications))
